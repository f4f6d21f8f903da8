//! The mark of a room or equipment. Not here: how it answers invitations (crate `scheduling`).

use admin_types::resources::Resource;
use core_types::{AccountId, BoxFuture};
use state::records::{MergePolicy, Scope};

use crate::{Directory, RecordError, RecordType};

impl RecordType for Resource {
    const KIND: &'static str = "resource";
    const POLICY: MergePolicy = MergePolicy::NeedsQuorum;
}

impl Directory {
    /// Whether an account is a room or equipment, and its rules.
    pub fn resource(&self, account: AccountId) -> BoxFuture<'_, Result<Resource, RecordError>> {
        Box::pin(async move { Ok(self.load::<Resource>(&Scope::Account(account), "").await?.value) })
    }

    /// Replaces them. Returns whether they have changed.
    pub fn set_resource(&self, account: AccountId, resource: Resource) -> BoxFuture<'_, Result<bool, RecordError>> {
        Box::pin(async move {
            let scope = Scope::Account(account);
            let mut record = self.load::<Resource>(&scope, "").await?;
            if record.value == resource {
                return Ok(false);
            }
            record.value = resource;
            self.save(&scope, record).await.map(|()| true)
        })
    }
}
