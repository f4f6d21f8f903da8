//! Integration tests of the model and of the state machine against it.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]

mod machine;
mod rules;
