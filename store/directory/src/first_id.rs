//! The id by which an account is recognised after a partial restore has given it another.

use core_types::AccountId;
use serde::{Deserialize, Serialize};
use state::records::{MergePolicy, Scope};

use crate::{Directory, RecordError, RecordType};

/// The first id of an account that a restore has created again under another. Crate `backup` writes it.
#[derive(Default, Serialize, Deserialize)]
pub struct RestoredSubject {
    sub: Option<String>,
}

impl RecordType for RestoredSubject {
    const KIND: &'static str = "oidc-subject";
    const POLICY: MergePolicy = MergePolicy::NeedsQuorum;
}

impl Directory {
    /// The account's first random id, which a later owner of the address does not get.
    pub async fn first_id(&self, account: AccountId) -> Result<String, RecordError> {
        let restored = self.load::<RestoredSubject>(&Scope::Account(account), "").await?;
        Ok(restored.value.sub.unwrap_or_else(|| account.to_string()))
    }
}
