//! Maps store errors so that a client retries a transfer while a group is unavailable.

use admin_error::{AdminError, Kind};
use mailstore::StoreError;

/// The client repeats a request that found no leader or had stale receipts.
pub(crate) fn failed(error: StoreError) -> AdminError {
    match error {
        StoreError::Unavailable(_) => AdminError::new(Kind::TryAgain, error.to_string()),
        error => error.into(),
    }
}
