//! The feature level check of requests about deleted mail.

use admin_error::AdminError;
use core_types::{GroupId, feature_level};
use mailstore::{MailStore, StoreError};

pub(crate) async fn check_level(store: &MailStore) -> Result<(), AdminError> {
    let checked = store
        .groups()
        .check_level(GroupId::DIRECTORY, feature_level::RETENTION)
        .await;
    checked
        .map_err(StoreError::from)?
        .map_or(Ok(()), |refusal| Err(refusal.into()))
}
