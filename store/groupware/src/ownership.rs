//! Transfers of ownership: an account's files and collections pass to another account, its heir. See
//! `docs/design/ownership.md`.
//!
//! The two accounts may be in different groups, so a transfer copies, then shares, then clears. Each of these can be
//! repeated. Here is what files and collections have in common. Not here: the job that runs the steps (crate `admin`).

mod collections;
mod heirs;
mod revocations;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use core_types::BlobId;
use directory::{Account, RecordError};
use futures_util::{StreamExt, TryStreamExt, stream};
use mailstore::{AccountMail, StoreError};
use state::Refusal;
use state::records::{DirectoryChange, Expected, MergePolicy, Record, RecordChange, RecordKey, Value};

pub use self::collections::CollectionUsage;
pub use self::heirs::{Heir, Heirs, Transfers};
pub use self::revocations::Revocation;
use crate::deleted::forget;
use crate::files::{OP_BYTES, OP_BYTES_PER_OBJECT};
use crate::object::chunks;
use crate::records::{inline, scan};
use crate::{Boxed, Groupware};

/// The kind of the directory record of a running transfer, under the former owner's id. While it exists, users cannot
/// change that account's files and collections.
pub const TRANSFER: &str = "transfer";
/// The kind of the account records that say how far a transfer has got, under `TRANSFER-ID/STEP`.
const STEP: &str = "transfer-step";

/// One transfer of ownership.
pub struct OwnershipTransfer {
    groupware: Groupware,
    /// 16 random hexadecimal digits, from which the names and ids in the heir's account derive.
    pub id: String,
    /// The former owner.
    pub from: AccountMail,
    /// The heir.
    pub to: AccountMail,
    /// The files and objects that are known to have arrived.
    pub arrived: Arc<AtomicU64>,
}

/// Gives the name and value that a record has in the heir's account, or `None` to leave it out.
type Rewrite<'a> = dyn Fn(Record) -> Option<(String, Value)> + Sync + 'a;

impl OwnershipTransfer {
    /// Open it anew after an error, since an account may have moved.
    #[must_use]
    pub fn new(groupware: &Groupware, id: &str, from: &Account, to: &Account, arrived: Arc<AtomicU64>) -> Self {
        Self {
            groupware: groupware.clone(),
            id: id.to_owned(),
            from: groupware.store().account(from),
            to: groupware.store().account(to),
            arrived,
        }
    }

    /// Marks the moment before the first copy. What is written later may have been missed, so it is never cleared.
    ///
    /// A survivor cannot write the mark. So a replica that has it also has all that is older.
    pub fn begin_copying(&self) -> Boxed<'_, ()> {
        Box::pin(async move {
            self.arrived.store(0, Ordering::Relaxed);
            if self.start().await?.is_none() {
                let mark = step(self.step_key("start"), Expected::Absent, "");
                self.from.change_records(vec![mark]).await?;
                self.from.sync().await?;
            }
            Ok(())
        })
    }

    /// The highest version counter of the records that are sure to be copied. `None` before [`Self::begin_copying`].
    pub fn start(&self) -> Boxed<'_, Option<u64>> {
        Box::pin(async move {
            self.from.sync().await?;
            let mark = self.from.record(&self.step_key("start")).await?;
            Ok(mark.map(|mark| mark.version.counter))
        })
    }

    /// Fails unless this handle of the former owner reads a replica that has the mark, and no mirror, which may lag.
    pub fn check_source<'a>(&'a self, from: &'a AccountMail) -> Boxed<'a, ()> {
        Box::pin(async move {
            if from.record(&self.step_key("start")).await?.is_none() || from.as_of().is_some() {
                let text = format!("the current data of {} cannot be reached", from.account().address);
                return Err(StoreError::Unavailable(text).into());
            }
            Ok(())
        })
    }

    /// Whether a legal hold may require that the former owner keeps a deleted copy.
    pub fn must_retain(&self) -> Boxed<'_, bool> {
        Box::pin(async move { Ok(!self.from.store().is_surely_not_held(self.from.account().id).await?) })
    }

    /// Copies the records of a kind that the heir lacks, within the heir's quota.
    pub fn copy_records<'a>(&'a self, kind: &'a str, policy: MergePolicy, rewrite: &'a Rewrite<'a>) -> Boxed<'a, ()> {
        Box::pin(async move {
            self.to.sync().await?;
            let (mut present, mut after, mut more) = (BTreeSet::new(), None::<String>, true);
            scan(&self.to, kind, |record| _ = present.insert(record.name)).await?;
            while more {
                let page = self.from.records(kind, "", after.as_deref(), usize::MAX).await?;
                (after, more) = (page.records.last().map(|last| last.name.clone()), page.more);
                self.check_source(&self.from).await?;
                let missing = page.records.into_iter().filter_map(rewrite);
                let puts = missing
                    .filter(|(name, _)| !present.contains(name))
                    .map(|(name, value)| {
                        let key = RecordKey::new(kind, &name);
                        RecordChange {
                            enforce_quota: !key.is_exempt_from_quota(),
                            ..RecordChange::put(key, Expected::Absent, value, policy)
                        }
                    });
                self.write_copies(puts.collect()).await?;
            }
            Ok(())
        })
    }

    /// Whether the heir's group needs its own copy of each blob.
    #[must_use]
    pub fn crosses_groups(&self) -> bool {
        self.from.account().group != self.to.account().group
    }

    /// Writes records of the heir, whose values may be blobs of the former owner.
    pub fn write_copies(&self, changes: Vec<RecordChange>) -> Boxed<'_, ()> {
        Box::pin(async move {
            let (mut plain, mut uploads, mut bytes) = (Vec::new(), Vec::new(), 0);
            for change in changes {
                match change.value {
                    Some(Value::Blob { blob, size }) if self.crosses_groups() => {
                        uploads.push(self.write_with_blob(change, blob));
                        bytes += size;
                    }
                    _ => plain.push(change),
                }
            }
            let at_once = if bytes > LARGE_BYTES { 4 } else { 32 };
            stream::iter(uploads)
                .buffer_unordered(at_once)
                .try_collect::<()>()
                .await?;
            for op in ops(&plain) {
                self.to.change_records(op.to_vec()).await?;
            }
            Ok(())
        })
    }

    fn write_with_blob(&self, change: RecordChange, blob: BlobId) -> Boxed<'_, ()> {
        Box::pin(async move {
            let (store, bytes) = (self.to.store(), self.from.open_value_blob(blob).await?);
            store.check_room(bytes.size()).await?;
            let mut ingest = store.ingest_opaque();
            ingest.copy_from(&bytes, blob, 0).await?;
            let copy = store.finish_ingest(ingest).await?;
            if copy.blob() != blob {
                return Err(StoreError::BlobMissing(blob).into());
            }
            self.to.replicate_if_strict(&copy).await?;
            self.to.change_records_with_blob(vec![change], &copy).await?;
            Ok(())
        })
    }

    /// Writes grants, links and feeds of the heir, each exactly once: a repetition must not undo the heir's revocation.
    /// So every op also stores its last key under `name`, by compare-and-set.
    pub fn grant_once<'a>(&'a self, name: &'a str, mut changes: Vec<RecordChange>) -> Boxed<'a, ()> {
        Box::pin(async move {
            let position = |change: &RecordChange| format!("{}/{}", change.key.kind, change.key.name);
            let key = self.step_key(name);
            self.to.sync().await?;
            let cursor = self.to.record(&key).await?;
            changes.retain(|it| {
                cursor
                    .as_ref()
                    .is_none_or(|last| position(it).as_bytes() > inline(last))
            });
            changes.sort_by_cached_key(position);
            let mut version = cursor.map(|cursor| cursor.version);
            for op in ops(&changes) {
                let last = op.last().map(position).unwrap_or_default();
                let cursor = step(key.clone(), version.map_or(Expected::Absent, Expected::Version), &last);
                let versions = self.to.change_records([op, &[cursor]].concat()).await?;
                version = versions.last().copied().flatten();
            }
            Ok(())
        })
    }

    /// Stores the records by which grantees find the heir's shares. One whose grantee has been removed is refused.
    pub fn add_pointers(&self, pointers: Vec<DirectoryChange>) -> Boxed<'_, ()> {
        Box::pin(async move {
            let directory = self.to.store().directory();
            for op in pointers.chunks(POINTERS_PER_OP) {
                if directory.change_records(op.to_vec()).await.is_ok() {
                    continue;
                }
                for pointer in op {
                    match directory.change_records(vec![pointer.clone()]).await {
                        Err(RecordError::Refused(Refusal::NoSuchObject(_))) => {}
                        written => drop(written?),
                    }
                }
            }
            Ok(())
        })
    }

    /// Deletes the former owner's records of a kind that have been copied. `also` gives further changes for the same op,
    /// or `None` to leave the record.
    pub fn clear_records<'a>(
        &'a self,
        kind: &'a str,
        also: &'a (dyn Fn(Record) -> Option<Vec<RecordChange>> + Sync),
    ) -> Boxed<'a, ()> {
        Box::pin(async move {
            let (start, mut after, mut more) = (self.start().await?, None::<String>, true);
            while more {
                let page = self.from.records(kind, "", after.as_deref(), usize::MAX).await?;
                (after, more) = (page.records.last().map(|last| last.name.clone()), page.more);
                let mut deletions = Vec::new();
                for record in page.records.into_iter().filter(|it| Some(it.version.counter) <= start) {
                    // In a merge, a survivor's change beats this deletion.
                    let deletion = RecordChange {
                        expected: Expected::Version(record.version),
                        policy: MergePolicy::KeepBoth,
                        ..forget(kind, &record.name)
                    };
                    deletions.extend(also(record).map(|others| [others, vec![deletion]].concat()));
                }
                let ops = chunks(&deletions, OP_BYTES, |changes| changes.iter().map(weight).sum());
                for op in ops {
                    self.from.change_records(op.concat()).await?;
                }
            }
            Ok(())
        })
    }

    fn step_key(&self, name: &str) -> RecordKey {
        RecordKey::new(STEP, &format!("{}/{name}", self.id))
    }
}

fn step(key: RecordKey, expected: Expected, value: &str) -> RecordChange {
    RecordChange {
        value: Some(Value::Bytes(value.into())),
        ..RecordChange::delete(key, expected, MergePolicy::NeedsQuorum)
    }
}

fn ops(changes: &[RecordChange]) -> Vec<&[RecordChange]> {
    chunks(changes, OP_BYTES, weight)
}

fn weight(change: &RecordChange) -> usize {
    match &change.value {
        Some(Value::Bytes(bytes)) => bytes.len() + OP_BYTES_PER_OBJECT,
        _ => OP_BYTES_PER_OBJECT,
    }
}

/// Blobs of more bytes than this in total are sent a few at a time, so that none times out on a slow link.
const LARGE_BYTES: u64 = 32 << 20;
const POINTERS_PER_OP: usize = 200;
