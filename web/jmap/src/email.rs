//! Reading and changing Email objects (RFC 8621 4). Queries and changes have their own modules.

mod get;

pub(crate) use get::{get, parse};
