//! Groups that were added to a running site. Each starts with one voter, and takes no mail until it has the others.

use core_types::limits::BLOB_COPIES;
use core_types::{GroupId, SiteId};
use directory::RecordType;
use serde::{Deserialize, Serialize};
use state::records::{MergePolicy, Scope};

use crate::{MailStore, StoreError};

/// Stored under a site's number.
#[derive(Default, Serialize, Deserialize)]
pub struct AddedGroups {
    /// The last group that the site was created with.
    after: Option<u32>,
}

impl RecordType for AddedGroups {
    const KIND: &'static str = "added-groups";
    const POLICY: MergePolicy = MergePolicy::NeedsQuorum;
}

impl MailStore {
    /// Records that the site's groups above `last` are added ones. Call it before adding any.
    ///
    /// # Errors
    /// [`StoreError`].
    pub async fn prepare_added_groups(&self, site: SiteId, last: GroupId) -> Result<(), StoreError> {
        let name = site.0.to_string();
        let mut record = self.directory().load::<AddedGroups>(&Scope::Cluster, &name).await?;
        if record.value.after.is_none() {
            record.value.after = Some(last.0);
            self.directory().save(&Scope::Cluster, record).await?;
        }
        Ok(())
    }

    /// How many voters an added group needs before its first account: as many as its site's first group. `None` for
    /// any other group.
    ///
    /// # Errors
    /// [`StoreError`].
    pub async fn voters_needed(&self, group: GroupId) -> Result<Option<usize>, StoreError> {
        let directory = self.directory();
        let row = directory.query(|reader| reader.group(group)).await?;
        let Some(site) = row.filter(|row| row.account_count == 0).and_then(|row| row.site) else {
            return Ok(None);
        };
        let record = directory
            .load::<AddedGroups>(&Scope::Cluster, &site.0.to_string())
            .await?;
        if record.value.after.is_none_or(|last| group.0 <= last) {
            return Ok(None);
        }
        let groups = directory.query(|reader| reader.groups_of(site)).await?;
        Ok(groups.first().map(|first| first.voters.len().min(BLOB_COPIES)))
    }

    /// Refuses while the local replica is of an added group that lacks voters.
    ///
    /// # Errors
    /// [`StoreError::Unavailable`].
    pub async fn check_formed(&self, group: GroupId) -> Result<(), StoreError> {
        let voters = self.groups().membership(group)?.voters.len();
        // Mail must not depend on a readable directory.
        if voters < BLOB_COPIES
            && let Ok(Some(needed)) = Box::pin(self.voters_needed(group)).await
            && voters < needed
        {
            let text = format!("group {group} was just added, and has {voters} of its {needed} voters");
            return Err(StoreError::Unavailable(text));
        }
        Ok(())
    }
}
