# `just verify` changes no source file; `just fix` applies the automatic fixes.

# Format, lints and tests, without the end-to-end tests and the simulation.
verify:
    .ci/run quick

# The gate, as in CI.
ci:
    .ci/run

# The tests outside the gate, oldest result first: `just full status`, `just full --jobs 3 mutants web`.
full *arguments:
    .ci/full {{arguments}}

# Apply the fixes of rustfmt and clippy.
fix:
    cargo clippy --profile gate --workspace --all-targets --features everpost/failpoints,simtests/simulation \
        --locked --fix --allow-dirty --allow-staged
    cargo fmt --all

# The tests of one crate, on the gate's build: `just t imap idle`.
t crate *options:
    cargo test --profile gate --locked -p {{crate}} {{options}}

# One end-to-end module or program, on the gate's build: `just e2e rooms`, `just e2e kill_nine --rounds 20`.
e2e name *options:
    cargo build --profile gate --workspace --locked --features everpost/failpoints,simtests/simulation --bins --examples
    bash -c 'source .ci/lib.sh && unset CI && install_pytest && end_to_end target/gate/everpost "$@"' e2e \
        {{name}} {{options}}

# What a release must pass: both scripts at larger sizes and a seed campaign. About fifteen hours on two cores.
release-check seeds="3000":
    #!/usr/bin/env bash
    export KILL_ROUNDS=20 KILL_POINTS=100 KILL_ALONE=13 SURVIVOR_SECONDS=60 SURVIVOR_STRICT=1 DAMAGE_CASES=1000
    export MANY_MESSAGES=50000 CAMPAIGN_SEEDS={{seeds}}
    failed=""
    TIMEOUT_FACTOR=3 .ci/run || failed+=" run"
    TIMEOUT_FACTOR=12 .ci/full --results target/ci/release-check-{{seeds}}.tsv default campaign cuts || failed+=" full"
    echo "failed:${failed:- nothing}"
    [ -z "$failed" ]

# The comparison with Dovecot and Postfix, as root: `just bench --big`, `just bench lmtp-8`.
bench *options:
    cargo build --release --workspace --locked
    python3 bench/compare.py {{options}}
