//! Reading and changing Email objects (RFC 8621 4). Queries and changes have their own modules.

mod content;
mod create;
mod get;
mod moves;
mod patch;
mod set;
pub(crate) mod smime;
pub(crate) mod snooze;
mod target;
mod unchanged;
mod update;

pub(crate) use get::{get, parse};
pub(crate) use set::{copy, import, set};
