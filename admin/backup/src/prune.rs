//! Removes old snapshots, and then the objects that no other snapshot refers to.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use admin_client::{Exit, Failure};
use objects::{Object, Retained};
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
    /// against a complete one, and a point never against a backup.
    pub(crate) fn expired(self, snapshots: &[Snapshot], now: u64) -> Vec<String> {
        let mut newer: BTreeMap<_, (Newer, Newer)> = BTreeMap::new();
        let mut expired = Vec::new();
        for snapshot in snapshots.iter().rev() {
            let series = (&snapshot.cluster, &snapshot.scope, snapshot.excluded());
            let (all, backups) = newer.entry(series).or_default();
            let is_complete = snapshot.problems.is_empty();
            let among_all = all.add(is_complete);
            let rank = if snapshot.point {
                among_all
            } else {
                backups.add(is_complete)
            };
            let is_kept =
                rank < self.last.max(1) || Duration::from_millis(now.saturating_sub(snapshot.time)) < self.within;
            if !is_kept {
                expired.push(snapshot.id.clone());
            }
        }
        expired.reverse();
        expired
    }
}

/// Counts snapshots, from the newest on.
#[derive(Default)]
struct Newer {
    all: usize,
    complete: usize,
}

impl Newer {
    /// Counts one more, and returns how many count against it.
    fn add(&mut self, is_complete: bool) -> usize {
        let rank = if is_complete { self.complete } else { self.all };
        self.all += 1;
        self.complete += usize::from(is_complete);
        rank
    }
}

/// The ids of the points to remove from the snapshots of one cluster, given oldest first.
///
/// The `last` newest points stay, all of the past hour, and the last of each hour for a day. After that, the last of
/// each day stays until there is a newer complete backup. An incomplete point never displaces a complete one.
pub(crate) fn thinned(snapshots: &[Snapshot], last: usize, now: u64) -> Vec<String> {
    let (mut newer, mut has_backup) = (Newer::default(), false);
    let (mut hours, mut days) = (BTreeSet::new(), BTreeSet::new());
    let mut removed = Vec::new();
    for snapshot in snapshots.iter().rev() {
        let is_complete = snapshot.problems.is_empty();
        if !snapshot.point {
            has_backup |= is_complete;
            continue;
        }

        let is_kept = match now.saturating_sub(snapshot.time) {
            ..HOUR_MILLIS => true,
            HOUR_MILLIS..DAY_MILLIS => hours.insert((snapshot.time / HOUR_MILLIS, is_complete)),
            _ => !has_backup && days.insert((snapshot.time / DAY_MILLIS, is_complete)),
        };
        if newer.add(is_complete) >= last.max(1) && !is_kept {
            removed.push(snapshot.id.clone());
        }
    }
    removed.reverse();
    removed
}

/// Whether the prune after the backup `new` is due for the files of thinned points: daily, or weekly in a large target.
pub(crate) fn has_leftovers(snapshots: &[Snapshot], new: &Snapshot) -> bool {
    let period = match new.messages > SMALL_TARGET_MESSAGES {
        true => WEEK_MILLIS,
        false => DAY_MILLIS,
    };
    let previous = snapshots.iter().rfind(|it| !it.point && it.time < new.time);
    snapshots.iter().any(|it| it.point) && previous.is_some_and(|it| it.time / period != new.time / period)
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

/// As [`prune`], but reads the catalog and lists the target before it takes the lock, which stops following.
pub(crate) async fn prune_briefly(repository: &Repository, ids: &[String]) -> Result<Pruned, Failure> {
    let mut survey = Survey::new(repository);
    let (snapshots, _) = repository.snapshots().await?;
    for snapshot in snapshots {
        if !ids.contains(&snapshot.id) {
            survey.walk.snapshot(&snapshot).await;
            survey.walked.insert(snapshot.id);
        }
    }
    if !survey.walk.problems.is_empty() {
        return prune(repository, ids, false).await;
    }

    let mut unused = Vec::new();
    for folder in Kind::folders(survey.walk.seen.len() as u64) {
        unused.append(&mut survey.list_unused(repository, &folder).await?);
    }
    survey.unused = Some(unused);

    let lock = Lock::acquire(repository, Purpose::Prune).await?;
    let result = finish(repository, ids, Some(&lock), survey).await;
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
    finish(repository, ids, lock, Survey::new(repository)).await
}

/// What is known of a target. Snapshots that were published since can only take objects off `unused`.
struct Survey {
    walk: Walk,
    /// The ids of the snapshots that the walk has visited.
    walked: BTreeSet<String>,
    /// The objects that none of them refers to, if the target was listed.
    unused: Option<Vec<Object>>,
}

impl Survey {
    fn new(repository: &Repository) -> Self {
        Self {
            walk: Walk::new(repository, false),
            walked: BTreeSet::new(),
            unused: None,
        }
    }

    async fn list_unused(&self, repository: &Repository, folder: &str) -> Result<Vec<Object>, Failure> {
        let mut objects = repository.store.list(folder).await.map_err(from_store)?;
        objects.retain(|object| is_in_shard(&object.name) && !self.walk.seen.contains(&fingerprint(&object.name)));
        Ok(objects)
    }
}

/// Whether a name is like `messages/ab/…`. Any other file is not a backup's.
fn is_in_shard(name: &str) -> bool {
    let parts: Vec<&str> = name.splitn(3, '/').collect();
    matches!(parts.as_slice(), [_, shard, _] if shard.len() == 2 && core_types::hex::decode(shard).is_some())
}

async fn finish(
    repository: &Repository,
    ids: &[String],
    lock: Option<&Lock>,
    mut survey: Survey,
) -> Result<Pruned, Failure> {
    let store = &repository.store;
    let mut pruned = Pruned {
        dry_run: lock.is_none(),
        ..Pruned::default()
    };
    for id in repository.snapshot_ids().await? {
        if ids.contains(&id) {
            pruned.removed.push(id);
            continue;
        }
        if !survey.walked.contains(&id) {
            let snapshot = repository.snapshot(&id).await;
            if let Some(snapshot) = survey.walk.note(snapshot) {
                survey.walk.snapshot(&snapshot).await;
            }
        }
        if let Some(problem) = survey.walk.problems.first() {
            let text = format!(
                "nothing was pruned, because backup {id} cannot be read: {problem}; to give it up, add --remove {id}"
            );
            return Err(Failure::new(Exit::Failed, text));
        }
        pruned.kept.push(id);
    }
    if let Some(lock) = lock {
        for batch in pruned.removed.chunks(DELETE_BATCH) {
            lock.check()?;
            repository.delete_snapshots(batch).await?;
        }
        lock.check()?;
        repository.delete_hidden().await?;
        store.remove_temporary_files().await.map_err(from_store)?;
    }
    if let Some(mut unused) = survey.unused.take() {
        unused.retain(|object| !survey.walk.seen.contains(&fingerprint(&object.name)));
        delete(repository, unused, lock, &mut pruned).await?;
    } else {
        for folder in Kind::folders(u64::MAX) {
            let unused = survey.list_unused(repository, &folder).await?;
            delete(repository, unused, lock, &mut pruned).await?;
        }
    }
    if lock.is_some() {
        // A file that a backup needs, and that someone else deleted, stays recoverable.
        let seen = &survey.walk.seen;
        pruned.warning = erase_deleted(repository, &|name| !seen.contains(&fingerprint(name)))
            .await?
            .warning();
    }
    Ok(pruned)
}

/// Counts objects, and with a lock deletes them.
async fn delete(
    repository: &Repository,
    objects: Vec<Object>,
    lock: Option<&Lock>,
    pruned: &mut Pruned,
) -> Result<(), Failure> {
    pruned.files += objects.len() as u64;
    pruned.bytes += objects.iter().map(|object| object.size).sum::<u64>();
    let Some(lock) = lock else { return Ok(()) };

    let names: Vec<String> = objects.into_iter().map(|object| object.name).collect();
    for batch in names.chunks(DELETE_BATCH) {
        lock.check()?;
        repository.store.delete_many(batch).await.map_err(from_store)?;
    }
    Ok(())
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

/// S3 deletes so many objects with one request.
const DELETE_BATCH: usize = 1000;
/// A target with at most so many messages is pruned after each backup.
const SMALL_TARGET_MESSAGES: u64 = 50_000;
const HOUR_MILLIS: u64 = 3_600_000;
const DAY_MILLIS: u64 = 24 * HOUR_MILLIS;
const WEEK_MILLIS: u64 = 7 * DAY_MILLIS;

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

    fn at_minute(minute: u64, point: bool) -> Snapshot {
        Snapshot {
            id: minute.to_string(),
            time: minute * 60_000,
            point,
            ..Snapshot::default()
        }
    }

    #[test]
    fn points_thin_out_to_hours_and_then_to_the_backups() {
        // Three days with a point every minute, and one backup on the second.
        let mut all: Vec<_> = (0..4320).map(|minute| at_minute(minute, minute != 1500)).collect();
        all[4259].problems.push(String::new());
        let removed: BTreeSet<_> = thinned(&all, 3, 4320 * 60_000).into_iter().collect();
        all.retain(|it| !removed.contains(&it.id));

        let kept: Vec<u64> = all.iter().map(|it| it.time / 60_000).collect();
        let mut expected: Vec<u64> = vec![1500, 2879, 2880];
        expected.extend((2939..4258).step_by(60));
        expected.extend(4258..4320);
        assert_eq!(kept, expected);
    }

    #[test]
    fn the_newest_points_stay_at_any_age_and_displace_no_backup() {
        let all = [(1, false), (2, false), (3, true), (4, true), (5, true), (6, false)];
        let all = all.map(|(minute, point)| at_minute(minute, point));
        assert_eq!(thinned(&all, 2, 9 * DAY_MILLIS), ["3"]);

        let expired = |last| {
            let within = Duration::ZERO;
            Retention { within, last }.expired(&all, DAY_MILLIS)
        };
        assert_eq!(expired(3), ["3"]);
        assert_eq!(expired(1), ["1", "2", "3", "4", "5"]);
    }

    #[test]
    fn the_files_of_points_are_pruned_once_a_day() {
        let all = [at_minute(120, false), at_minute(130, true)];
        assert!(!has_leftovers(&all, &at_minute(180, false)));
        assert!(has_leftovers(&all, &at_minute(1560, false)));
        assert!(!has_leftovers(&all[..1], &at_minute(1560, false)));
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
