//! The entry points: HTTP, the sockets, and the service for other nodes.

pub(crate) mod group_service;
pub(crate) mod hold_list;
pub(crate) mod http;
pub(crate) mod simulation;
