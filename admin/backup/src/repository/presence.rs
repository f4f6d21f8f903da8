//! A look at whether a target still has a backup. It needs no key, and reads only the header and a list of names.

use admin_client::Failure;

use super::{HEADER, Repository, TEST_RETRY_LIMITS, compact_time, from_store};
use crate::access::Access;

/// What a target's names say about one backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Presence {
    Present,
    /// It is absent, but later snapshots exist. Only their contents tell whether one replaces it.
    OnlyLater,
    Absent,
}

impl Repository {
    /// Looks for the snapshot that began at this time. Nothing is written or created.
    pub(crate) async fn presence(target: &str, access: &Access, began: u64) -> Result<Presence, Failure> {
        let store = Self::new(target, access, TEST_RETRY_LIMITS)?.store;
        if store.get(HEADER).await.map_err(from_store)?.is_none() {
            return Ok(Presence::Absent);
        }

        let prefix = format!("snapshots/{}-", compact_time(began));
        let objects = store.list("snapshots").await.map_err(from_store)?;
        Ok(if objects.iter().any(|object| object.name.starts_with(&prefix)) {
            Presence::Present
        } else if objects.iter().any(|object| object.name > prefix) {
            Presence::OnlyLater
        } else {
            Presence::Absent
        })
    }
}
