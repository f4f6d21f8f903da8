//! The tests that run whole simulated clusters, in one executable: `cargo sim-test`.

mod costs;
mod determinism;
mod judged;
mod liveness;
mod mutants;
mod scenarios;
