# `just verify` changes no source file; `just fix` applies the automatic fixes.

set positional-arguments
set shell := ["bash", "-c"]

# Format, lints and tests, without the end-to-end tests and the simulation.
verify:
    .ci/run quick

# The gate, as in CI.
ci:
    .ci/run

# The tests outside the gate: `just full`, `just full status`, `just full soak --minutes 60`.
full *arguments:
    .ci/full "$@"

# Apply the fixes of rustfmt and clippy.
fix:
    cargo clippy --profile gate --workspace --all-targets --features everpost/failpoints,simtests/simulation \
        --locked --fix --allow-dirty --allow-staged
    cargo fmt --all

# The tests of one crate, on the gate's build: `just t imap idle`.
t crate *options:
    source .ci/lib.sh && unset CI && crate_tests "$@"

# One end-to-end module or program, on the gate's build: `just e2e rooms`, `just e2e kill_nine --rounds 20`.
e2e name *options:
    source .ci/lib.sh && unset CI && cargo_gate build --bins --examples && install_pytest && \
        end_to_end target/gate/everpost "$@"

# The simulation, on the gate's build: `just sim --seed 7`.
sim *options:
    source .ci/lib.sh && cargo_gate build --bin sim && target/gate/sim "$@"

# What a release must pass, on one clean commit.
release-check:
    .ci/run
    .ci/full
    .ci/full status

# The comparison with Dovecot and Postfix, as root: `just bench --big`, `just bench lmtp-8`.
bench *options:
    cargo build --release --workspace --locked
    python3 bench/compare.py {{options}}
