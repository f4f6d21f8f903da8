//! Removes old snapshots, and then the objects that no other snapshot refers to.

use std::collections::BTreeMap;
use std::time::Duration;

use admin_client::{Exit, Failure};
use futures_util::future::try_join_all;
use objects::Retained;
use serde::Serialize;

use crate::catalog::Snapshot;
use crate::repository::{Kind, Lock, Purpose, Repository, fingerprint, from_store};
use crate::verify::Walk;

/// Which snapshots stay. The rules apply to each cluster, scope and set of exclusions separately, and one rule that
/// keeps is enough.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Retention {
    pub(crate) within: Duration,
    pub(crate) last: usize,
}

impl Retention {
    /// The ids of the snapshots to remove, given oldest first. The newest stays. An incomplete one never counts
    /// against a complete one.
    pub(crate) fn expired(self, snapshots: &[Snapshot], now: u64) -> Vec<String> {
        let mut newer: BTreeMap<_, (usize, usize)> = BTreeMap::new();
        let mut expired = Vec::new();
        for snapshot in snapshots.iter().rev() {
            let series = (&snapshot.cluster, &snapshot.scope, snapshot.excluded());
            let (all, complete) = newer.entry(series).or_default();
            let is_complete = snapshot.problems.is_empty();
            let rank = if is_complete { *complete } else { *all };
            let is_kept =
                rank < self.last.max(1) || Duration::from_millis(now.saturating_sub(snapshot.time)) < self.within;
            *all += 1;
            *complete += usize::from(is_complete);
            if !is_kept {
                expired.push(snapshot.id.clone());
            }
        }
        expired.reverse();
        expired
    }
}

/// The result of `backup prune`.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Pruned {
    pub(crate) dry_run: bool,
    pub(crate) removed: Vec<String>,
    pub(crate) kept: Vec<String>,
    pub(crate) files: u64,
    pub(crate) bytes: u64,
    /// Why a versioned bucket still holds deleted files.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) warning: Option<String>,
}

/// Removes these snapshots and all unused objects. Nothing is removed unless the others' catalogs can be read.
pub(crate) async fn prune(repository: &Repository, ids: &[String], dry_run: bool) -> Result<Pruned, Failure> {
    if dry_run {
        return sweep(repository, ids, None).await;
    }
    let lock = Lock::acquire(repository, Purpose::Prune).await?;
    let result = sweep(repository, ids, Some(&lock)).await;
    lock.release().await;
    result
}

/// Whether the schedule may leave these expired snapshots to a later prune.
///
/// A prune reads every catalog and lists the whole target. For a large one, that happens only when the
/// last backup of a week expires.
pub(crate) fn can_wait(snapshots: &[Snapshot], expired: &[String]) -> bool {
    let week = |snapshot: &Snapshot| snapshot.time / WEEK_MILLIS;
    let (gone, kept): (Vec<_>, Vec<_>) = snapshots.iter().partition(|it| expired.contains(&it.id));
    let has_successor = |gone: &&Snapshot| kept.iter().any(|it| it.time > gone.time && week(it) == week(gone));
    gone.iter().all(has_successor) && kept.iter().any(|it| it.messages > SMALL_TARGET_MESSAGES)
}

/// Without a lock it only counts.
pub(crate) async fn sweep(repository: &Repository, ids: &[String], lock: Option<&Lock>) -> Result<Pruned, Failure> {
    let store = &repository.store;
    let mut pruned = Pruned {
        dry_run: lock.is_none(),
        ..Pruned::default()
    };
    let mut walk = Walk::new(repository, false);
    for id in repository.snapshot_ids().await? {
        if ids.contains(&id) {
            pruned.removed.push(id);
            continue;
        }
        let snapshot = repository.snapshot(&id).await;
        if let Some(snapshot) = walk.note(snapshot) {
            walk.snapshot(&snapshot).await;
        }
        if let Some(problem) = walk.problems.first() {
            let text = format!(
                "nothing was pruned, because backup {id} cannot be read: {problem}; to give it up, add --remove {id}"
            );
            return Err(Failure::new(Exit::Failed, text));
        }
        pruned.kept.push(id);
    }
    if let Some(lock) = lock {
        for id in &pruned.removed {
            lock.check()?;
            store.delete(&repository.snapshot_name(id)).await.map_err(from_store)?;
        }
        lock.check()?;
        repository.delete_hidden().await?;
        store.remove_temporary_files().await.map_err(from_store)?;
    }
    for kind in Kind::ALL {
        for shard in 0..=u8::MAX {
            let folder = format!("{}/{shard:02x}", kind.folder());
            let mut unused = store.list(&folder).await.map_err(from_store)?;
            unused.retain(|object| !walk.seen.contains(&fingerprint(&object.name)));
            pruned.files += unused.len() as u64;
            pruned.bytes += unused.iter().map(|object| object.size).sum::<u64>();
            let Some(lock) = lock else { continue };
            for batch in unused.chunks(CONCURRENT_DELETES) {
                lock.check()?;
                let deletes: Vec<_> = batch.iter().map(|object| store.delete(&object.name)).collect();
                try_join_all(deletes).await.map_err(from_store)?;
            }
        }
    }
    if lock.is_some() {
        // A file that a backup needs, and that someone else deleted, stays recoverable.
        let seen = &walk.seen;
        pruned.warning = erase_deleted(repository, &|name| !seen.contains(&fingerprint(name)))
            .await?
            .warning();
    }
    Ok(pruned)
}

/// Erases the old versions of deleted files, including those that were still locked at an earlier prune.
async fn erase_deleted(
    repository: &Repository,
    is_unused: &(dyn Fn(&str) -> bool + Sync),
) -> Result<Retained, Failure> {
    let mut total = Retained::default();
    for folder in ["snapshots", "locks"].into_iter().chain(Kind::ALL.map(Kind::folder)) {
        let retained = repository
            .store
            .erase_deleted(&format!("{folder}/"), is_unused)
            .await
            .map_err(from_store)?;
        total.versions += retained.versions;
        total.is_unlisted |= retained.is_unlisted;
        total.is_kept_by_default |= retained.is_kept_by_default;
    }
    Ok(total)
}

const CONCURRENT_DELETES: usize = 16;
/// A target with at most so many messages is pruned after each backup.
const SMALL_TARGET_MESSAGES: u64 = 50_000;
const WEEK_MILLIS: u64 = 7 * 86_400_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_and_the_newest_complete_backup_of_each_scope_stay() {
        let snapshot = |time: u64, scope: Option<&str>, problems: usize| Snapshot {
            id: time.to_string(),
            time,
            scope: scope.map(String::from),
            problems: vec![String::new(); problems],
            ..Snapshot::default()
        };
        let all = [
            snapshot(1, Some("a.example"), 0),
            snapshot(2, None, 0),
            snapshot(3, None, 0),
            snapshot(4, None, 1),
            snapshot(5, None, 1),
        ];
        let expired = |millis, last| {
            let within = Duration::from_millis(millis);
            Retention { within, last }.expired(&all, 10)
        };
        assert_eq!(expired(0, 0), ["2", "4"]);
        assert_eq!(expired(7, 0), ["2"]);
        assert!(expired(0, 4).is_empty());
        assert!(expired(0, 2).is_empty());
    }

    #[test]
    fn the_last_complete_backups_stay_after_a_long_pause() {
        let snapshot = |time: u64| Snapshot {
            id: time.to_string(),
            time,
            problems: vec![String::new(); usize::from(time == 4)],
            ..Snapshot::default()
        };
        let all = [1, 2, 3, 4, 9000].map(snapshot);
        let retention = Retention {
            within: Duration::from_secs(1),
            last: 3,
        };
        assert_eq!(retention.expired(&all, 9000), ["1"]);
    }

    #[test]
    fn a_large_target_is_pruned_once_a_week() {
        let sweeps = |messages, interval_days: u64| {
            let snapshot = |number: u64| Snapshot {
                id: number.to_string(),
                time: number * interval_days * 86_400_000,
                messages,
                ..Snapshot::default()
            };
            let is_swept = |first: &u64| {
                !can_wait(
                    &Vec::from_iter((*first..first + 30).map(snapshot)),
                    &[first.to_string()],
                )
            };
            (0..28).filter(is_swept).count()
        };
        assert_eq!(
            [sweeps(1_000_000, 1), sweeps(1_000_000, 7), sweeps(1000, 1)],
            [4, 28, 28]
        );
    }

    #[test]
    fn a_backup_displaces_only_those_with_the_same_exclusions() {
        const DAY: u64 = 86_400_000;
        let snapshot = |day: u64, folders: &[&str], accounts: &[&str], age: Option<u64>| Snapshot {
            id: day.to_string(),
            time: day * DAY + day,
            exclusions: crate::catalog::Exclusions {
                folders: folders.iter().map(ToString::to_string).collect(),
                accounts: accounts.iter().map(ToString::to_string).collect(),
                before: age.map_or(0, |age| (day - age) * DAY),
            },
            ..Snapshot::default()
        };
        let all = [
            snapshot(11, &[], &[], None),
            snapshot(12, &["Junk", "Trash"], &[], None),
            snapshot(13, &["trash/", "junk"], &[], None),
            snapshot(14, &[], &["ann@*"], None),
            snapshot(15, &[], &[], Some(9)),
            snapshot(16, &[], &[], Some(9)),
            snapshot(17, &[], &[], Some(2)),
        ];
        assert_eq!(Retention::default().expired(&all, 20 * DAY), ["12", "15"]);
    }
}
