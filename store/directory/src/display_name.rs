//! The name under which an account appears to its colleagues. The user chooses it, so it proves nothing.

use core_types::AccountId;
use serde::{Deserialize, Serialize};
use state::records::{MergePolicy, Scope};

use crate::{Directory, RecordError, RecordType};

/// The display name of an account.
#[derive(Default, Serialize, Deserialize)]
pub struct DisplayName {
    name: String,
}

impl RecordType for DisplayName {
    const KIND: &'static str = "display-name";
    const POLICY: MergePolicy = MergePolicy::NeedsQuorum;
}

impl Directory {
    /// An account's name, which is empty if it has none.
    pub async fn display_name(&self, account: AccountId) -> Result<String, RecordError> {
        Ok(self.load::<DisplayName>(&Scope::Account(account), "").await?.value.name)
    }

    /// Stores an account's name, shortened and without control characters. An unchanged name costs no write.
    pub async fn set_display_name(&self, account: AccountId, name: &str) -> Result<(), RecordError> {
        let printable = name.trim().chars().filter(|c| !c.is_control());
        let name: String = printable.take(CHARS_MAX).collect();
        let scope = Scope::Account(account);
        let mut record = self.load::<DisplayName>(&scope, "").await?;
        if record.value.name == name {
            return Ok(());
        }
        record.value.name = name;
        self.save(&scope, record).await
    }
}

/// Every node stores every name.
const CHARS_MAX: usize = 100;
