//! The errors that many modules return.

use admin_error::{AdminError, Kind};

pub(crate) fn denied(why: &str) -> AdminError {
    AdminError::new(Kind::NotAllowed, format!("permission denied: {why}"))
}

pub(crate) fn invalid(reason: impl std::fmt::Display) -> AdminError {
    AdminError::new(Kind::Usage, format!("invalid request: {reason}"))
}
