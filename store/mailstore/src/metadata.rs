//! Entries that clients attach to a mailbox or to the server (RFC 5464).
//!
//! Each entry is a record of the mailbox's owner, named `SCOPE/MAILBOX/ENTRY`. The scope is `shared` or the id of the
//! user whose private entry it is. The mailbox is its GUID, so entries follow a rename, or `server`. Both sides of a
//! partition keep their entries, and the island wins where they wrote the same one.

use std::collections::{BTreeMap, BTreeSet};

use core_types::limits::{RECORD_INLINE_BYTES_MAX, RECORDS_PER_OP_MAX, RECORDS_PER_PAGE_MAX};
use core_types::{AccountId, BoxFuture, GroupId, MailboxGuid, feature_level};
use state::records::{Expected, GUEST_MARK, MergePolicy, Record, RecordChange, RecordKey, Value, Version};

use crate::acl::grants;
use crate::{AccountMail, MailStore, Rights, StoreError};

/// Values by entry name, such as `/private/comment`. Names are in lower case.
pub type Metadata = BTreeMap<String, Vec<u8>>;

/// The entries of an account that one user can read.
#[derive(Debug, Default)]
pub struct AccountMetadata {
    /// By mailbox; `None` is the server.
    pub entries: BTreeMap<Option<MailboxGuid>, Metadata>,
    /// For [`AccountMail::has_metadata_changed`].
    pub version: Version,
}

/// Why entries were not set. None of them was.
#[derive(Debug, thiserror::Error)]
pub enum MetadataError {
    /// A value is too long.
    #[error("a metadata value has at most {0} octets")]
    TooLarge(usize),
    /// The account has no room for more.
    #[error("the account has too much metadata; remove some entries")]
    TooMany,
    /// The entry would be visible to every user.
    #[error("shared metadata of the server cannot be set")]
    ReadOnly,
    /// Any other reason.
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl MailStore {
    /// Removes the private entries of former grantees from the accounts of these groups. Shares also end without a
    /// revocation, when an account is removed or changes its domain.
    ///
    /// # Errors
    /// The first [`StoreError`]. An account that fails does not hold up the others.
    pub fn sweep_metadata<'a>(&'a self, groups: &'a [GroupId]) -> BoxFuture<'a, Result<(), StoreError>> {
        let visit = move |account| async move { self.account(&account).forget_unshared_metadata().await };
        Box::pin(self.sweep_accounts(move |group| groups.contains(&group), visit))
    }
}

impl AccountMail {
    /// The shared entries of a mailbox and the user's private ones; without a mailbox, those of the server.
    pub fn metadata(&self, mailbox: Option<MailboxGuid>) -> BoxFuture<'_, Result<Metadata, StoreError>> {
        Box::pin(async move {
            self.require_metadata(mailbox).await?;
            let mut entries = Metadata::new();
            for scope in [self.private_scope(), SHARED.to_owned()] {
                let (records, _) = self.metadata_records(&record_name(&scope, mailbox, "/")).await?;
                entries.extend(
                    records
                        .into_iter()
                        .filter_map(decode)
                        .map(|(_, name, value)| (name, value)),
                );
            }
            Ok(entries)
        })
    }

    /// [`Self::metadata`] of the server and of all mailboxes that the user has the rights for.
    pub async fn all_metadata(&self) -> Result<AccountMetadata, StoreError> {
        let (private, version) = self.metadata_records(&format!("{}/", self.private_scope())).await?;
        let (shared, _) = self.metadata_records(&format!("{SHARED}/")).await?;
        let mut entries: BTreeMap<_, Metadata> = BTreeMap::new();
        for (mailbox, name, value) in private.into_iter().chain(shared).filter_map(decode) {
            entries.entry(mailbox).or_default().insert(name, value);
        }
        let permissions = self.permissions().await?;
        entries.retain(|mailbox, _| mailbox.is_none_or(|mailbox| gives_access(permissions.rights(mailbox))));
        Ok(AccountMetadata { entries, version })
    }

    /// Whether an entry of the account may have changed after `since`. If none has, `since` moves on.
    pub async fn has_metadata_changed(&self, since: &mut Version) -> Result<bool, StoreError> {
        let changes = self.unchecked().record_changes(KIND, "", *since, 1).await?;
        let Some(unchanged) = changes.filter(|found| found.changes.is_empty() && !found.more) else {
            return Ok(true);
        };
        *since = unchanged.version;
        Ok(false)
    }

    /// Sets entries, all or none; `None` removes one. A name is private if it begins with `/private/`.
    pub fn set_metadata<'a>(
        &'a self,
        mailbox: Option<MailboxGuid>,
        changes: &'a [(String, Option<Vec<u8>>)],
    ) -> BoxFuture<'a, Result<(), MetadataError>> {
        Box::pin(async move {
            self.require_metadata(mailbox).await?;
            self.permissions().await?.require_writable()?;
            let is_guest = self.is_shared()
                && self
                    .store()
                    .has_level(GroupId::DIRECTORY, feature_level::GUEST_METADATA)
                    .await?;
            let mut scopes: BTreeMap<String, Writes<'_>> = BTreeMap::new();
            for (entry, value) in changes {
                if value
                    .as_ref()
                    .is_some_and(|value| value.len() > RECORD_INLINE_BYTES_MAX)
                {
                    return Err(MetadataError::TooLarge(RECORD_INLINE_BYTES_MAX));
                }
                let entry = entry.to_ascii_lowercase();
                let scope = match entry.starts_with("/private/") {
                    true => self.private_scope(),
                    false => SHARED.to_owned(),
                };
                let name = record_name(&scope, mailbox, &entry);
                let is_exempt = is_guest && scope != SHARED;
                let writes = scopes.entry(scope).or_default();
                if is_exempt {
                    writes.insert(format!("{name}{GUEST_MARK}"), value.as_deref());
                }
                // A guest's entry from a lower feature level has no mark, and is replaced.
                writes.insert(name, value.as_deref().filter(|_| !is_exempt));
            }
            let is_shared = scopes.contains_key(SHARED);
            match mailbox {
                Some(mailbox) if is_shared => self.require(mailbox, Rights::WRITE).await?,
                None if is_shared || self.is_shared() => return Err(MetadataError::ReadOnly),
                _ => {}
            }
            for (scope, writes) in &scopes {
                self.check_metadata_room(scope, writes).await?;
            }
            let changes = scopes.into_values().flatten().map(|(name, value)| change(&name, value));
            let changes: Vec<RecordChange> = changes.collect();
            self.unchecked().change_records(changes).await?;
            Ok(())
        })
    }

    /// Removes every user's entries of a deleted mailbox. After a failure they are unreachable, and go when their room
    /// is needed.
    pub(crate) async fn forget_metadata(&self, mailbox: MailboxGuid) {
        let forget = async {
            let (mut records, _) = self.metadata_records("").await?;
            records.retain(|record| mailbox_of(&record.name) == Some(mailbox));
            self.delete_metadata(&records).await
        };
        if let Err(error) = forget.await {
            tracing::info!(%mailbox, %error, "cannot remove the metadata of a deleted mailbox");
        }
    }

    /// Removes other users' private entries of the mailboxes that are no longer shared with them.
    pub(crate) fn forget_unshared_metadata(&self) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async move {
            let (store, owner) = (self.store(), self.account().id);
            let (records, _) = self.metadata_records("").await?;
            let mut deletions: BTreeMap<(AccountId, MailboxGuid), Vec<RecordChange>> = BTreeMap::new();
            for record in records {
                let user = record.name.split('/').next().and_then(AccountId::parse_hex);
                if let Some(place) = user.filter(|user| *user != owner).zip(mailbox_of(&record.name)) {
                    // An entry that is set meanwhile, under a new share, stays.
                    let (key, expected) = (RecordKey::new(KIND, &record.name), Expected::Version(record.version));
                    let deletion = RecordChange::delete(key, expected, MergePolicy::IslandWins);
                    deletions.entry(place).or_default().push(deletion);
                }
            }
            if deletions.is_empty() || store.groups().alone(self.group()).is_some() {
                return Ok(());
            }
            // The shares must be at least as new as the entries.
            let directory = store.directory();
            directory.confirm().await?;
            for ((user, mailbox), changes) in deletions {
                if !directory
                    .query(|reader| grants::has_ended(reader, owner, user, mailbox))
                    .await?
                {
                    continue;
                }
                let restorable = store.removed_accounts(None).await?;
                if restorable.iter().all(|removed| removed.row.account != user) {
                    for batch in changes.chunks(RECORDS_PER_OP_MAX) {
                        self.unchecked().change_records(batch.to_vec()).await?;
                    }
                }
            }
            Ok(())
        })
    }

    /// Concurrent writers and a merge can pass the limits. A write that adds nothing is always allowed.
    async fn check_metadata_room(&self, scope: &str, writes: &Writes<'_>) -> Result<(), MetadataError> {
        let (records, _) = self.metadata_records(&format!("{scope}/")).await?;
        let bytes_max = if self.is_shared() && scope != SHARED {
            GUEST_BYTES_MAX
        } else {
            SCOPE_BYTES_MAX
        };
        if fits(&records, writes, bytes_max) {
            return Ok(());
        }
        // After the barrier, a mailbox that these records name and the list lacks was deleted.
        self.sync().await?;
        let mailboxes = self.unchecked().mailboxes().await?;
        let existing: BTreeSet<MailboxGuid> = mailboxes.into_iter().map(|row| row.guid).collect();
        let is_live = |record: &Record| mailbox_of(&record.name).is_none_or(|mailbox| existing.contains(&mailbox));
        let (live, orphans): (Vec<_>, Vec<_>) = records.into_iter().partition(is_live);
        self.delete_metadata(&orphans).await?;
        fits(&live, writes, bytes_max)
            .then_some(())
            .ok_or(MetadataError::TooMany)
    }

    async fn delete_metadata(&self, records: &[Record]) -> Result<(), StoreError> {
        for records in records.chunks(RECORDS_PER_OP_MAX) {
            let changes = records.iter().map(|record| change(&record.name, None)).collect();
            self.unchecked().change_records(changes).await?;
        }
        Ok(())
    }

    /// All records with this prefix, and the version of their first page.
    async fn metadata_records(&self, prefix: &str) -> Result<(Vec<Record>, Version), StoreError> {
        let owner = self.unchecked();
        let mut all = owner.records(KIND, prefix, None, RECORDS_PER_PAGE_MAX).await?;
        while all.more {
            let after = all.records.last().map(|last| last.name.as_str());
            let page = owner.records(KIND, prefix, after, RECORDS_PER_PAGE_MAX).await?;
            all.more = page.more;
            all.records.extend(page.records);
        }
        Ok((all.records, all.version))
    }

    async fn require_metadata(&self, mailbox: Option<MailboxGuid>) -> Result<(), StoreError> {
        let Some(mailbox) = mailbox else { return Ok(()) };
        if gives_access(self.rights(mailbox).await?) {
            return Ok(());
        }
        self.require(mailbox, Rights::LOOKUP | Rights::READ).await
    }

    fn private_scope(&self) -> String {
        self.user().id.to_string()
    }
}

/// New values by record name.
type Writes<'a> = BTreeMap<String, Option<&'a [u8]>>;

/// RFC 5464 3.3
fn gives_access(rights: Rights) -> bool {
    let any = Rights::READ | Rights::SEEN | Rights::WRITE | Rights::INSERT | Rights::POST;
    rights.contains(Rights::LOOKUP) && rights.intersects(any)
}

fn fits(records: &[Record], writes: &Writes<'_>, bytes_max: u64) -> bool {
    let size = |record: &Record| record.name.len() as u64 + record.value.size();
    let kept = records.iter().filter(|record| !writes.contains_key(&record.name));
    let written = writes
        .iter()
        .filter_map(|(name, value)| Some((name.len() + (*value)?.len()) as u64));
    let sizes: Vec<u64> = kept.map(size).chain(written).collect();
    sizes.len() <= SCOPE_ENTRIES_MAX.max(records.len())
        && sizes.iter().sum::<u64>() <= bytes_max.max(records.iter().map(size).sum())
}

fn change(name: &str, value: Option<&[u8]>) -> RecordChange {
    let (key, policy) = (RecordKey::new(KIND, name), MergePolicy::IslandWins);
    match value {
        Some(value) => RecordChange::put(key, Expected::Any, Value::Bytes(value.to_vec()), policy),
        None => RecordChange::delete(key, Expected::Any, policy),
    }
}

/// `entry` begins with a slash.
fn record_name(scope: &str, mailbox: Option<MailboxGuid>, entry: &str) -> String {
    match mailbox {
        Some(mailbox) => format!("{scope}/{mailbox}{entry}"),
        None => format!("{scope}/server{entry}"),
    }
}

fn mailbox_of(record_name: &str) -> Option<MailboxGuid> {
    MailboxGuid::parse_hex(record_name.split('/').nth(1)?)
}

fn decode(record: Record) -> Option<(Option<MailboxGuid>, String, Vec<u8>)> {
    let entry = record.name.splitn(3, '/').nth(2)?.trim_end_matches(GUEST_MARK);
    let Value::Bytes(value) = record.value else { return None };
    Some((mailbox_of(&record.name), format!("/{entry}"), value))
}

const KIND: &str = state::records::METADATA;
const SHARED: &str = "shared";
/// An account's shared entries, and again each user's private ones in it.
const SCOPE_ENTRIES_MAX: usize = 10_000;
/// Their names and values together. Cost: a write reads them all.
const SCOPE_BYTES_MAX: u64 = 4 * 1024 * 1024;
/// The same for a user's private entries in another's account, which no quota limits. The largest value fits.
const GUEST_BYTES_MAX: u64 = 80 * 1024;
