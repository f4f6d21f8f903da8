# `just verify` never writes; `just fix` does what can be done by itself.

# Everything that must hold, without the end-to-end tests.
verify:
    .ci/run quick

# Everything, as in CI.
ci:
    .ci/run

# What formats and lints mend by themselves.
fix:
    cargo fmt --all
    cargo clippy --workspace --all-targets --locked --fix --allow-dirty --allow-staged

# One end-to-end program: `just e2e kill_nine --rounds 20`.
e2e name *options:
    cargo build --release --workspace --locked
    python3 node/tests/e2e/{{name}}.py --binary target/release/everpost {{options}}

# What a release has to pass; it goes on after a failure, and ends with what failed. Two cores take some fifteen hours: three for CI with more
# of everything, the rest for so many seeds of each family of the simulation.
release-check seeds="3000":
    #!/usr/bin/env bash
    set -u
    failed=""
    KILL_ROUNDS=20 KILL_POINTS=100 KILL_ALONE=13 SURVIVOR_SECONDS=60 SURVIVOR_STRICT=1 DAMAGE_CASES=1000 MANY_MESSAGES=50000 .ci/run || failed+=" CI"
    cargo build --release --locked --config simtests/.cargo/config.toml --manifest-path simtests/Cargo.toml --target-dir target --bin sim \
        || failed+=" build"
    for family in "" --outbound --survivors --followers --sites; do
        target/release/sim $family --fresh "$(git rev-parse HEAD)" --seeds {{seeds}} --jobs 2 || failed+=" seeds$family"
    done
    # These take a minute or more each.
    for family in --mirrors --wide=4; do
        target/release/sim $family --fresh "$(git rev-parse HEAD)" --seeds $(({{seeds}} / 30 + 1)) --jobs 2 || failed+=" seeds$family"
    done
    python3 node/tests/e2e/uplinks.py --binary target/debug/everpost-optimised --every-order || failed+=" cuts"
    echo "failed:${failed:- nothing}"
    [ -z "$failed" ]

# The figures of docs/performance.md, on a site of three nodes on this machine.
bench *options:
    cargo build --release --workspace --locked
    python3 node/tests/e2e/bench_smoke.py --binary target/release/everpost --seconds 10 {{options}}
