//! Cluster membership: who the members are, and how nodes join, are fenced and leave.

pub(crate) mod decommission;
pub(crate) mod fence;
pub(crate) mod handover;
pub mod join;
pub mod members;
pub mod profile;
pub mod watch;
