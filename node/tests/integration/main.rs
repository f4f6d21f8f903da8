//! Integration tests of whole nodes.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]

mod admin_listener;
mod collection;
mod disk;
mod load;
mod power_loss;
mod released_records;
mod service;
mod site;
mod spool;
mod stop;
mod two_nodes;
