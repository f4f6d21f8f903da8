//! Integration tests of the transport between nodes.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]

mod net;
mod refusals;
mod requests;
mod rotation;
mod routes;
mod uplinks;
