//! The directory's generic records: small values of the cluster, a domain or an account that every node has.
//!
//! Reads come from the local replica and never wait. Call [`Directory::confirm`] first where a stale answer would be
//! wrong, as before retrying after a conflict.

use consensus::ProposeError;
use core_types::BoxFuture;
use state::records::{DirectoryChange, Record, RecordKey, RecordPage, Scope, Value, Version};
use state::{DirectoryOp, Outcome, Refusal};

use crate::{Directory, JsonError, LookupError, RecordType, Typed};

/// Why a directory record was not read or written.
#[derive(Clone, Debug, thiserror::Error)]
pub enum RecordError {
    /// The write does not fit the state or the feature level. Nothing was changed.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The write was not committed, or its outcome is unknown.
    #[error(transparent)]
    Propose(#[from] ProposeError),
    /// The local replica cannot be read.
    #[error(transparent)]
    Lookup(#[from] LookupError),
    /// The value does not fit its type.
    #[error(transparent)]
    Json(#[from] JsonError),
}

impl Directory {
    /// A record.
    pub fn record<'a>(
        &'a self,
        scope: &'a Scope,
        key: &'a RecordKey,
    ) -> BoxFuture<'a, Result<Option<Record>, LookupError>> {
        Box::pin(async move { self.query(|reader| reader.record(scope, key)).await })
    }

    /// At most `limit` records of a kind whose names start with `prefix` and follow `after`. The page's version changes
    /// with every write in the scope, so a cache can compare it.
    pub fn records<'a>(
        &'a self,
        scope: &'a Scope,
        kind: &'a str,
        prefix: &'a str,
        after: Option<&'a str>,
        limit: usize,
    ) -> BoxFuture<'a, Result<RecordPage, LookupError>> {
        Box::pin(async move {
            self.query(|reader| reader.records(scope, kind, prefix, after, limit))
                .await
        })
    }

    /// Applies changes in order, all or none. Returns each one's new version, or `None` for a deletion.
    pub fn change_records(
        &self,
        changes: Vec<DirectoryChange>,
    ) -> BoxFuture<'_, Result<Vec<Option<Version>>, RecordError>> {
        Box::pin(async move {
            match self.propose(DirectoryOp::ChangeRecords(changes)).await? {
                Outcome::RecordsChanged(versions) => Ok(versions),
                Outcome::Refused(refusal) => Err(refusal.into()),
                _ => Err(ProposeError::Unknown.into()),
            }
        })
    }

    /// A typed record, with the default value if it does not exist.
    pub async fn load<T: RecordType>(&self, scope: &Scope, name: &str) -> Result<Typed<T>, RecordError> {
        let record = self.record(scope, &RecordKey::new(T::KIND, name)).await?;
        Ok(decode(name, record.as_ref())?)
    }

    /// Stores a typed record, unless it was written since it was loaded ([`Refusal::RecordConflict`]).
    pub async fn save<T: RecordType>(&self, scope: &Scope, record: Typed<T>) -> Result<(), RecordError> {
        let change = record.change(scope.clone())?;
        self.change_records(vec![change]).await.map(drop)
    }
}

pub(crate) fn decode<T: RecordType>(name: &str, record: Option<&Record>) -> Result<Typed<T>, JsonError> {
    let stored = record.and_then(|record| match &record.value {
        Value::Bytes(bytes) => Some((record.version, bytes.as_slice())),
        Value::Blob { .. } => None,
    });
    Typed::decode(name, stored)
}
