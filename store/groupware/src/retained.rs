//! Bounds what an account retains outside its quota: deleted objects and collections, and earlier versions.
//!
//! A node keeps the names and sizes of these records, and follows their changes when it adds one. Versions and
//! deletions have separate limits, so that a client that edits in a loop displaces nothing that was deleted.

use std::collections::BTreeMap;

use core_types::limits::{
    GROUPWARE_COLLECTIONS_MAX, GROUPWARE_OBJECTS_MAX, GROUPWARE_VERSIONS_BYTES_MAX, GROUPWARE_VERSIONS_MAX,
};
use mailstore::AccountMail;
use mailstore::retention::{DELETED_COLLECTION, DELETED_OBJECT};
use state::records::{RecordChange, Version};

use crate::deleted::{PAGE_OBJECTS, forget};
use crate::records::scan;
use crate::versions::object_key;
use crate::{Boxed, Home, Result};

/// One account's retained records.
#[derive(Default)]
pub(crate) struct Retained {
    objects: Sizes,
    collections: Sizes,
}

/// The records of one kind.
#[derive(Default)]
struct Sizes {
    version: Option<Version>,
    /// The newest is first.
    by_name: BTreeMap<String, u64>,
    /// The memory of `by_name`.
    weight: usize,
    /// The records and bytes that were added since the limits were last checked.
    unchecked: (usize, u64),
}

/// What is left of a limit.
struct Room {
    count: usize,
    bytes: u64,
}

impl Home {
    /// The names of an object's earlier versions, from the newest.
    pub(crate) async fn version_names(&self, key: &str) -> Result<Vec<String>> {
        let mut names = Vec::new();
        let mut collect = |retained: &mut Retained| {
            let all = retained.objects.by_name.keys();
            names.extend(all.filter(|name| object_key(name) == Some(key)).cloned());
        };
        self.with_retained(&mut collect).await?;
        Ok(names)
    }

    /// Drops the oldest of what exceeds the limits, unless the account may be under a legal hold.
    pub(crate) fn trim(&self) -> Boxed<'_, ()> {
        Box::pin(async move {
            let (mail, mut excess) = (&self.0.mail, Vec::new());
            let mut check = |it: &mut Retained| {
                if it.start_check() {
                    excess = it.excess(DELETED_BYTES_MIN);
                }
            };
            self.with_retained(&mut check).await?;
            if excess.is_empty() || mail.store().must_preserve(self.owner()).await? {
                return Ok(());
            }
            // All that an account can hold can be deleted at once, and undeleted.
            let quota = mail.quota().await?.limit_bytes.unwrap_or(DELETED_BYTES_DEFAULT);
            self.with_retained(&mut |it| excess = it.excess(quota.max(DELETED_BYTES_MIN)))
                .await?;
            if !excess.is_empty() && mail.store().is_surely_not_held(self.owner().id).await? {
                for op in excess.chunks(PAGE_OBJECTS) {
                    mail.change_records(op.to_vec()).await?;
                }
            }
            Ok(())
        })
    }

    async fn with_retained(&self, visit: &mut (dyn FnMut(&mut Retained) + Send)) -> Result<()> {
        let (cache, mail) = (&self.0.groupware.inner.retained, &self.0.mail);
        let shared = cache.open(self.owner().id);
        let mut retained = shared.lock().await;
        retained.objects.refresh(mail, DELETED_OBJECT).await?;
        retained.collections.refresh(mail, DELETED_COLLECTION).await?;
        cache.charge(self.owner().id, retained.objects.weight + retained.collections.weight);
        visit(&mut retained);
        Ok(())
    }
}

impl Retained {
    /// Whether enough was added to check the limits. A check reads all names, so with many it follows only some writes.
    fn start_check(&mut self) -> bool {
        let is_due = [&self.objects, &self.collections].into_iter().any(|sizes| {
            let (count, bytes) = sizes.unchecked;
            count > sizes.by_name.len() / NAMES_PER_WRITE || bytes >= SLACK_BYTES
        });
        if is_due {
            (self.objects.unchecked, self.collections.unchecked) = Default::default();
        }
        is_due
    }

    /// The changes that drop what exceeds the limits, once that is worth an op.
    fn excess(&self, deleted_bytes: u64) -> Vec<RecordChange> {
        let room = |count, bytes| Room { count, bytes };
        let mut deleted = room(GROUPWARE_OBJECTS_MAX, deleted_bytes);
        let mut versions = room(ACCOUNT_VERSIONS_MAX, GROUPWARE_VERSIONS_BYTES_MAX);
        let mut collections = room(GROUPWARE_COLLECTIONS_MAX, u64::MAX);
        let (mut counts, mut changes, mut bytes) = (BTreeMap::<&str, usize>::new(), Vec::new(), 0);
        for (kind, sizes) in [(DELETED_OBJECT, &self.objects), (DELETED_COLLECTION, &self.collections)] {
            for (name, size) in &sizes.by_name {
                let stays = match object_key(name) {
                    Some(key) => {
                        let count = counts.entry(key).or_default();
                        *count += 1;
                        *count <= GROUPWARE_VERSIONS_MAX && versions.take(name, *size)
                    }
                    None if kind == DELETED_OBJECT => deleted.take(name, *size),
                    None => collections.take(name, *size),
                };
                if !stays {
                    changes.push(forget(kind, name));
                    bytes += *size;
                }
            }
        }
        if changes.len() < SLACK_RECORDS && bytes < SLACK_BYTES {
            changes.clear();
        }
        changes
    }
}

impl Room {
    /// A long name counts several times, since it is in memory.
    fn take(&mut self, name: &str, size: u64) -> bool {
        let left = (self.count.checked_sub(1 + name.len() / 256)).zip(self.bytes.checked_sub(size));
        (self.count, self.bytes) = left.unwrap_or_default();
        left.is_some()
    }
}

impl Sizes {
    async fn refresh(&mut self, mail: &AccountMail, kind: &str) -> Result<()> {
        while let Some(version) = self.version
            && let Some(page) = mail.record_changes(kind, "", version, usize::MAX).await?
        {
            for change in page.changes {
                self.set(change.name, change.value.map(|value| value.size()));
            }
            self.version = Some(page.version);
            if !page.more {
                return Ok(());
            }
        }
        let mut all = Self {
            version: Some(mail.records(kind, "", None, 1).await?.version),
            ..Self::default()
        };
        scan(mail, kind, |record| all.set(record.name, Some(record.value.size()))).await?;
        *self = all;
        Ok(())
    }

    fn set(&mut self, name: String, size: Option<u64>) {
        let weight = name.len() + ENTRY_BYTES;
        if self.by_name.remove(&name).is_some() {
            self.weight -= weight;
        }
        if let Some(size) = size {
            self.by_name.insert(name, size);
            self.weight += weight;
            self.unchecked = (self.unchecked.0 + 1, self.unchecked.1 + size);
        }
    }
}

/// The earlier versions of all objects of an account.
const ACCOUNT_VERSIONS_MAX: usize = 10_000;
/// The room for deleted objects with a smaller quota, and without one.
const DELETED_BYTES_MIN: u64 = 16 << 20;
const DELETED_BYTES_DEFAULT: u64 = 1 << 30;
/// A smaller excess waits, so that few edits cost a second op.
const SLACK_RECORDS: usize = 10;
const SLACK_BYTES: u64 = 1 << 20;
/// The names that checks read for each write, on average.
const NAMES_PER_WRITE: usize = 500;
/// The memory for a record besides its name.
const ENTRY_BYTES: usize = 64;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checks_read_few_names_for_each_write_and_follow_each_large_one() {
        let (mut retained, mut read, writes) = (Retained::default(), 0, 10_000);
        for number in 1..=writes {
            retained.objects.set(number.to_string(), Some(100));
            read += if retained.start_check() { number } else { 0 };
        }
        assert!(
            (NAMES_PER_WRITE / 2..=NAMES_PER_WRITE).contains(&(read / writes)),
            "{read}"
        );
        for _ in 0..2 {
            retained.objects.set("1".to_owned(), Some(SLACK_BYTES));
            assert!(retained.start_check());
        }
        (1..=writes).for_each(|number| retained.objects.set(number.to_string(), None));
        assert_eq!(retained.objects.weight, 0);
    }
}
