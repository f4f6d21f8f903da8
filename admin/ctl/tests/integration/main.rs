//! Integration tests of the command line.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]

mod reference;
mod requests;
