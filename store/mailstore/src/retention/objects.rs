//! Expires deleted calendar objects, contacts, collections and files, and abandoned uploads of files. The crates
//! `groupware` and `files` write these records.

use core_types::{AccountId, GroupId, UnixMillis};
use state::mailbox::Reader;
use state::records::{
    DELETED_FILE, DELETED_FILE_ITEM, Expected, FILE_UPLOAD, MergePolicy, RecordBatch, RecordChange, RecordKey,
};
use state::{MailboxOp, ReadError, Refusal};

use super::{PAGE_ROWS, PAUSE};
use crate::{MailStore, StoreError};

/// The kind of a deleted object's record. Its name starts with a [`deletion_stamp`].
pub const DELETED_OBJECT: &str = state::records::DELETED_OBJECT;
/// The same for a collection.
pub const DELETED_COLLECTION: &str = state::records::DELETED_COLLECTION;

/// The [`deletion_stamp`] after which the uploads of files sort that count as abandoned at this time. They are two days
/// old: the largest file needs 100 kbit/s to arrive sooner.
#[must_use]
pub fn abandoned_stamp(now: UnixMillis) -> String {
    deletion_stamp(UnixMillis(now.0.saturating_sub(2 * 24 * 3600 * 1000)))
}

/// A time as 16 hexadecimal digits, inverted so that the newest sorts first.
#[must_use]
pub fn deletion_stamp(time: UnixMillis) -> String {
    format!("{:016x}", !time.0)
}

/// The time of the [`deletion_stamp`] that a name starts with.
#[must_use]
pub fn deletion_time(name: &str) -> Option<UnixMillis> {
    Some(UnixMillis(!u64::from_str_radix(name.get(..16)?, 16).ok()?))
}

impl MailStore {
    /// The accounts without a legal hold that deleted an object before `cutoff`. It reads only the local replicas.
    pub(super) async fn with_expired_objects(&self, group: GroupId, cutoff: u64) -> Result<Vec<AccountId>, StoreError> {
        let (held, mut found, mut after) = (self.held_accounts().await?, Vec::new(), None);
        loop {
            let read = self.groups().query(group, move |view| {
                let reader = Reader::new(view);
                let accounts = reader.accounts(after, PAGE_ROWS)?.into_iter();
                let accounts = accounts.map(|(id, _)| Ok((id, !expired(&reader, id, cutoff, 1)?.is_empty())));
                accounts.collect::<Result<Vec<_>, ReadError>>()
            });
            let page = read.await?;
            let Some((last, _)) = page.last() else { return Ok(found) };
            after = Some(*last);
            let due = page.into_iter().filter(|(id, is_due)| *is_due && !held.contains(id));
            found.extend(due.map(|(id, _)| id));
        }
    }

    pub(super) async fn expire_objects(
        &self,
        group: GroupId,
        account: AccountId,
        cutoff: u64,
    ) -> Result<(), StoreError> {
        while !self.held_accounts().await?.contains(&account) {
            let read = (self.groups()).query(group, move |view| expired(&Reader::new(view), account, cutoff, OP_ROWS));
            let (changes, blob) = (read.await?, None);
            if changes.is_empty() {
                break;
            }
            let op = MailboxOp::ChangeRecords(RecordBatch { account, changes, blob });
            match self.propose(group, op).await {
                Err(StoreError::Refused(Refusal::Held(_) | Refusal::Moved(_) | Refusal::NoSuchAccount)) => break,
                outcome => outcome?,
            };
            tokio::time::sleep(PAUSE).await;
        }
        Ok(())
    }
}

fn expired(reader: &Reader<'_>, account: AccountId, cutoff: u64, limit: usize) -> Result<Vec<RecordChange>, ReadError> {
    let mut changes = Vec::new();
    for kind in [
        DELETED_OBJECT,
        DELETED_COLLECTION,
        DELETED_FILE,
        DELETED_FILE_ITEM,
        FILE_UPLOAD,
    ] {
        let after = match kind {
            // The retention time can be shorter than an upload.
            FILE_UPLOAD => abandoned_stamp(UnixMillis(cutoff)),
            _ => deletion_stamp(UnixMillis(cutoff)),
        };
        for record in reader.records(account).list(kind, "", Some(&after), limit)?.records {
            let key = RecordKey::new(kind, &record.name);
            changes.push(RecordChange::delete(key, Expected::Any, MergePolicy::IslandWins));
        }
    }
    Ok(changes)
}

/// Records of each kind in one op. With the longest names they fit a log entry.
const OP_ROWS: usize = 200;
