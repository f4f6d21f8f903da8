//! Keeps the knowledge that a recovery may have lost mail, until the directory has it.
//!
//! Invariant: the coordinator writes the file [`ROLLED_BACK`] before the recovery changes a replica, and removes it
//! only after the directory has the record. The directory itself may have no quorum before the recovery.
//!
//! Not here: listing and confirming the records (`directory::rollbacks`).

use std::collections::BTreeMap;
use std::time::Duration;

use core_types::{Disk, KvRead, SiteId, feature_level};
use directory::rollbacks::{self, RolledBack};
use raft::images::Condition;
use tokio::time::timeout;

use super::RollbackError;
use super::plan::{Recovery, Survey};
use crate::files::{self, FileError, ROLLED_BACK};
use crate::{Cluster, upgrade};

/// The content of [`ROLLED_BACK`].
type Losses = BTreeMap<SiteId, RolledBack>;

/// Adds the recoveries that may lose mail to the file.
pub(super) async fn note(cluster: &Cluster, survey: &Survey, plan: &[Recovery]) -> Result<(), RollbackError> {
    let mut found = Losses::new();
    for recovery in plan {
        if let Some(site) = survey.site_that_loses_mail(recovery) {
            found.entry(site).or_default().groups.insert(recovery.key.group.0);
        }
    }
    if found.is_empty() {
        return Ok(());
    }

    let own_site = cluster.identity.site();
    let since = last_change(cluster, survey).await;
    let until = cluster.clock.now().0;
    for (site, loss) in &mut found {
        loss.since = since.filter(|since| *site == own_site && *since < until);
        loss.until = until;
    }

    let written = cluster.survivors.on_disk(move |disk| Ok(add(disk, own_site, found)));
    written.await??;
    cluster.repairs.rollback.state.lock().has_unrecorded_loss = true;
    Ok(())
}

/// Moves the file's content into the directory. Below the feature level, the file waits.
pub(super) async fn publish(cluster: &Cluster) -> Result<(), RollbackError> {
    if upgrade::stored_level(cluster.disk.as_ref()) < Some(feature_level::GOALS) {
        return Ok(());
    }

    let own_site = cluster.identity.site();
    let losses = cluster
        .survivors
        .on_disk(move |disk| Ok(read(disk, own_site)))
        .await??;
    for (site, mut loss) in losses {
        if loss.until == 0 {
            loss.until = cluster.clock.now().0;
        }
        let recorded = rollbacks::record(cluster.store.directory(), site, loss);
        timeout(RECORD_TIMEOUT, recorded).await??;
    }

    let removed = cluster.survivors.on_disk(|disk| files::remove(disk, ROLLED_BACK));
    removed.await?;
    cluster.repairs.rollback.state.lock().has_unrecorded_loss = false;
    Ok(())
}

/// The latest change in this node's fenced replicas. The newest image is at least as recent.
async fn last_change(cluster: &Cluster, survey: &Survey) -> Option<u64> {
    let own = survey.0.get(&cluster.identity.node())?;
    let mut groups = Vec::new();
    for replica in &own.replicas {
        if replica.condition == Condition::Fenced && groups.len() < REPLICAS_READ_MAX {
            groups.push(replica.key.group);
        }
    }

    let mut latest: Option<u64> = None;
    for group in groups {
        let mut time = None;
        let read = &mut |view: &dyn KvRead| {
            time = state::group::Reader::new(view).time().ok().flatten();
        };
        if cluster.groups.read_closed(group, read).await.is_ok() {
            latest = latest.max(time.map(|time| time.0));
        }
    }
    latest
}

fn add(disk: &dyn Disk, own_site: SiteId, found: Losses) -> Result<(), FileError> {
    let mut losses = read(disk, own_site)?;
    for (site, mut loss) in found {
        if let Some(earlier) = losses.get(&site) {
            loss.include(earlier);
        }
        losses.insert(site, loss);
    }
    files::write_value(disk, ROLLED_BACK, &losses)
}

/// A corrupt file still tells that there was a rollback, most likely at this node's site.
fn read(disk: &dyn Disk, own_site: SiteId) -> Result<Losses, FileError> {
    match files::read_value::<Losses>(disk, ROLLED_BACK) {
        Err(FileError::Damaged(..) | FileError::Checksum(_)) => Ok(Losses::from([(own_site, RolledBack::default())])),
        result => result.map(Option::unwrap_or_default),
    }
}

/// Each replica that is read delays the recovery, and only makes the time span more exact.
const REPLICAS_READ_MAX: usize = 8;
/// A directory without a quorum must not hold up the next round of a recovery for longer.
const RECORD_TIMEOUT: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use platform::FaultyDisk;

    use super::*;

    const SITE: SiteId = SiteId(1);

    fn losses(since: Option<u64>, until: u64, groups: &[u32]) -> Losses {
        let groups = groups.iter().copied().collect();
        Losses::from([(SITE, RolledBack { since, until, groups })])
    }

    #[test]
    fn a_recovery_that_resumes_after_a_crash_widens_its_note() {
        let disk = FaultyDisk::new();
        add(&disk, SITE, losses(Some(10), 50, &[1, 2])).unwrap();
        disk.crash(1);
        add(&disk, SITE, losses(Some(40), 60, &[2, 3])).unwrap();
        assert_eq!(read(&disk, SITE).unwrap(), losses(Some(10), 60, &[1, 2, 3]));
    }

    #[test]
    fn a_corrupt_note_is_still_a_loss() {
        let disk = FaultyDisk::new();
        add(&disk, SITE, losses(Some(10), 50, &[1])).unwrap();
        disk.flip_bit(ROLLED_BACK, 6, 0);
        assert_eq!(read(&disk, SITE).unwrap(), losses(None, 0, &[]));
    }

    #[test]
    fn the_file_keeps_its_bytes() {
        fixtures::v9!().check::<Losses>("rolled-back-file", 1);
    }
}
