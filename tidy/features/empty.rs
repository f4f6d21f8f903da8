//! Has no code. Cargo gives a library the features that the selected packages ask for, so `cargo test -p CRATE` alone
//! would compile many crates a second time. `just t` selects this package too, which asks for those of the gate.
