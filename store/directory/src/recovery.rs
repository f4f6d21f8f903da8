//! The state of a cluster that is built from a recovery file.
//!
//! Invariant: while that restore is unfinished, no recipient and no login gets a final answer, because the directory
//! may still lack the address. Not here: the restore (crate `backup`).

use admin_types::storage::S3Access;
use core_types::BoxFuture;
use serde::{Deserialize, Serialize};
use state::records::{MergePolicy, Scope};

use crate::{Directory, LoginError, LookupError, RecordError, RecordType};

/// The cluster's one record of this kind. Its name is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Recovery {
    /// Mail and logins are deferred.
    pub is_unfinished: bool,
    /// What opens a cold tier on a node whose environment has no access key.
    pub tier_access: Option<S3Access>,
}

impl RecordType for Recovery {
    const KIND: &'static str = "recovery";
    const POLICY: MergePolicy = MergePolicy::NeedsQuorum;
}

impl Directory {
    /// The record, or its default in a cluster that was not recovered.
    pub fn recovery(&self) -> BoxFuture<'_, Result<Recovery, LookupError>> {
        Box::pin(async move {
            match self.load::<Recovery>(&Scope::Cluster, "").await {
                Ok(record) => Ok(record.value),
                Err(RecordError::Lookup(error)) => Err(error),
                Err(error) => Err(LookupError(error.to_string())),
            }
        })
    }

    /// Defers mail and logins until a restore has ended. It can be repeated.
    pub fn await_restore(&self) -> BoxFuture<'_, Result<(), RecordError>> {
        Box::pin(async move {
            let mut record = self.load::<Recovery>(&Scope::Cluster, "").await?;
            record.value.is_unfinished = true;
            self.save(&Scope::Cluster, record).await
        })
    }

    /// The throttle does not count this failure: clients retry with their right passwords.
    pub(crate) async fn pass_restore(&self) -> Result<(), LoginError> {
        match self.recovery().await?.is_unfinished {
            true => Err(LoginError::Unavailable("the server is being restored".to_owned())),
            false => Ok(()),
        }
    }
}
