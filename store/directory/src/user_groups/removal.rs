//! Removes groups, and restores them.
//!
//! Only a group's own record makes its memberships and rights count. So a removal sets that record aside and leaves the
//! others, until a later removal in the domain finds that their time is over.

use core_types::{BoxFuture, Domain};
use serde::{Deserialize, Serialize};
use state::directory::Reader;
use state::records::{DirectoryChange, MergePolicy, RecordKey, Scope};
use state::{ReadError, Refusal};

use super::{OWN_RECORD, UserGroup, UserGroupId, UserGroupName, UserGroupRecord};
use super::{bytes, decode, direct_members, replacement};
use crate::grantee::visit_records;
use crate::{Directory, Grantee, GranteeId, LookupError, RecordError, RecordType, SendAs};

/// A group that can be restored.
#[derive(Clone, Debug)]
pub struct RemovedUserGroup {
    /// The group as it was.
    pub group: UserGroup,
    /// When it was removed, in milliseconds since 1970.
    pub removed: u64,
}

/// A removed group as it is stored, under its id.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RemovedGroupRecord {
    #[serde(flatten)]
    group: UserGroupRecord,
    removed: u64,
}

impl RecordType for RemovedGroupRecord {
    const KIND: &'static str = "removed-user-group";
    const POLICY: MergePolicy = MergePolicy::NeedsQuorum;
}

impl Directory {
    /// Removes a group. One op ends all its rights.
    pub fn remove_user_group<'a>(&'a self, group: &'a UserGroup) -> BoxFuture<'a, Result<(), RecordError>> {
        Box::pin(async move {
            let now = self.inner.clock.now().0;
            let saved = RemovedGroupRecord {
                group: group.record(),
                removed: now,
            };
            let read = self.query(|reader| {
                let mut changes = vec![
                    replacement(reader, (group.id.scope(), group.key()), None)?,
                    replacement(reader, place(&group.id), serde_json::to_vec(&saved).ok())?,
                ];
                changes.extend(group.name_removal(reader)?);
                Ok(changes)
            });
            self.change_records(read.await?).await?;

            if let Err(error) = self.forget_user_groups(group.id.domain(), now).await {
                tracing::warn!(%error, "cannot delete the records of user groups that were removed long ago");
            }
            Ok(())
        })
    }

    /// The removed groups that had this name. The latest comes last.
    pub fn removed_user_groups<'a>(
        &'a self,
        name: &'a UserGroupName,
    ) -> BoxFuture<'a, Result<Vec<RemovedUserGroup>, LookupError>> {
        Box::pin(self.query(|reader| {
            let mut found = Vec::new();
            // The name of an LDAP group may have moved to another domain.
            for row in reader.domains()? {
                found.extend(removed_in(reader, &row.domain)?);
            }
            found.retain(|removed| removed.group.name.folded() == name.folded());
            found.sort_by_key(|removed| removed.removed);
            Ok(found)
        }))
    }

    /// Brings a removed group back with all its rights, and with these of its members. They join anew.
    pub fn restore_user_group<'a>(
        &'a self,
        group: &'a UserGroup,
        members: &'a [GranteeId],
    ) -> BoxFuture<'a, Result<(), RecordError>> {
        Box::pin(async move {
            if self.user_group(&group.name).await?.is_some() {
                return Err(Refusal::AlreadyExists.into());
            }
            let former = Vec::from_iter(self.direct_members(group).await?.iter().map(Grantee::id));
            self.change_members(&group.id, members, &former).await?;

            let read = self.query(|reader| {
                let removal = replacement(reader, place(&group.id), None)?;
                Ok((group.changes(reader, None)?, removal))
            });
            let (changes, removal) = read.await?;
            let mut changes = changes?;
            changes.push(removal);
            self.change_records(changes).await.map(drop)
        })
    }

    async fn forget_user_groups(&self, domain: &Domain, now: u64) -> Result<(), RecordError> {
        let removed = self.query(|reader| removed_in(reader, domain)).await?;
        let expired = removed.iter().filter(|it| now.saturating_sub(it.removed) > KEPT_MILLIS);
        for RemovedUserGroup { group, .. } in Vec::from_iter(expired.take(FORGOTTEN_AT_ONCE)) {
            let deletions = self.query(|reader| deletions(reader, group)).await?;
            self.change_in_steps(deletions).await?;
        }
        Ok(())
    }
}

/// Whether a grantee is a removed group that can come back, so that its shares must stay.
pub fn is_restorable(reader: &Reader<'_>, grantee: &GranteeId) -> Result<bool, ReadError> {
    let GranteeId::Group(id) = grantee else {
        return Ok(false);
    };
    let (scope, key) = place(id);
    Ok(reader.record(&scope, &key)?.is_some())
}

fn removed_in(reader: &Reader<'_>, domain: &Domain) -> Result<Vec<RemovedUserGroup>, ReadError> {
    let scope = Scope::Domain(domain.clone());
    let mut found = Vec::new();
    visit_records(reader, &scope, RemovedGroupRecord::KIND, "", &mut |name, record| {
        let group = UserGroupId::in_domain(domain.clone(), name).and_then(|id| decode(id, record));
        let stored = serde_json::from_slice::<RemovedGroupRecord>(bytes(record));
        if let (Some(group), Ok(RemovedGroupRecord { removed, .. })) = (group, stored) {
            found.push(RemovedUserGroup { group, removed });
        }
        Ok(true)
    })?;
    Ok(found)
}

/// Deletes all records of a removed group. The first fails if the group was restored meanwhile.
fn deletions(reader: &Reader<'_>, group: &UserGroup) -> Result<Vec<DirectoryChange>, ReadError> {
    let id = &group.id;
    let scope = id.scope();
    let mut keys = vec![place(id).1, RecordKey::new(SendAs::KIND, &id.record_name())];
    let prefix = format!("{}/", id.record_name());
    visit_records(reader, &scope, OWN_RECORD, &prefix, &mut |_, record| {
        keys.push(RecordKey::new(OWN_RECORD, &record.name));
        Ok(true)
    })?;

    let mut changes = Vec::new();
    for key in keys {
        changes.push(replacement(reader, (scope.clone(), key), None)?);
    }
    for member in direct_members(reader, group)? {
        changes.push(id.membership(&member.id(), None));
    }
    Ok(changes)
}

fn place(id: &UserGroupId) -> (Scope, RecordKey) {
    (id.scope(), RecordKey::new(RemovedGroupRecord::KIND, &id.record_name()))
}

/// How long a removed group can at least be restored: 90 days. Reason: a quarterly task shows what is missing.
const KEPT_MILLIS: u64 = 90 * 24 * 60 * 60 * 1000;
/// The groups whose records one removal deletes. Cost: each reads all accounts of its tenant.
const FORGOTTEN_AT_ONCE: usize = 4;
