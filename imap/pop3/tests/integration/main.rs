//! Integration tests of the POP3 server.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]

mod scram;
mod server;
