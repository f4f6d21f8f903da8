//! Builds health checks.

use crate::{Check, Health};

/// A failed health check: its code, what is wrong, and what to do.
#[must_use]
pub fn check(code: &str, severity: Health, message: String, advice: &str) -> Check {
    Check {
        code: code.to_owned(),
        severity,
        message,
        advice: advice.to_owned(),
    }
}
