//! The size limit and the usage error of requests about jobs and targets.

use admin_error::{AdminError, Kind};

pub(super) fn check_size(request: &impl serde::Serialize) -> Result<(), AdminError> {
    match serde_json::to_vec(request) {
        Ok(json) if json.len() <= REQUEST_BYTES_MAX => Ok(()),
        _ => Err(usage(format!("the request is longer than {REQUEST_BYTES_MAX} bytes"))),
    }
}

pub(super) fn usage(message: impl Into<String>) -> AdminError {
    AdminError::new(Kind::Usage, message)
}

/// The JSON of a job's request or of a target. Both are stored.
const REQUEST_BYTES_MAX: usize = 16 * 1024;
