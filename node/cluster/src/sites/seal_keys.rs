//! Site encryption keys: copies them from the directory, saves them for the next start, and rotates them.
//!
//! Invariant: a directory replica that is empty or replays old entries never takes a key away. The node may need that
//! key to fetch the directory from another site.
//!
//! Not here: the encryption itself (`transport`).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use core_types::limits::{SEAL_KEY_AGE, SEAL_KEYS_MAX};
use core_types::{Disk, GroupId, UnixMillis};
use parking_lot::RwLock;
use state::DirectoryOp;
use state::rows::{SealKeyRow, Secret};
use transport::SealKey;

use crate::error::ClusterError;
use crate::files::{self, SEAL_KEYS};
use crate::{Cluster, leads};

/// The keys that this node knows: the first one, and the latest ones up to a limit.
#[derive(Debug, Default)]
pub(crate) struct Keyring(RwLock<Ring>);

#[derive(Debug, Default)]
struct Ring {
    rows: Vec<SealKeyRow>,
    keys: Arc<[SealKey]>,
    /// Whether the file has the current `rows`.
    is_saved: bool,
}

impl Keyring {
    /// The keys, oldest first.
    pub(crate) fn keys(&self) -> Arc<[SealKey]> {
        Arc::clone(&self.0.read().keys)
    }

    /// Loads the saved keys. If the file is unreadable, they come from the directory again.
    pub(crate) fn load(&self, disk: &dyn Disk, has_other_sites: bool) {
        if let Ok(Some(rows)) = files::read_value(disk, SEAL_KEYS) {
            self.add(rows);
            self.mark_saved();
        } else if has_other_sites {
            tracing::warn!(
                file = SEAL_KEYS,
                "taking the site encryption keys from the directory; if the directory is lost too, copy the file from \
                 another node"
            );
        }
    }

    /// Adds keys. Returns the whole keyring if it has to be saved.
    fn add(&self, rows: Vec<SealKeyRow>) -> Option<Vec<SealKeyRow>> {
        let mut ring = self.0.write();
        let all: BTreeSet<SealKeyRow> = ring.rows.iter().copied().chain(rows).collect();
        let mut all = Vec::from_iter(all);
        while all.len() > SEAL_KEYS_MAX {
            // The first key stays, because it is the one that every node has.
            all.remove(1);
        }
        if all != ring.rows {
            ring.keys = all.iter().map(|row| SealKey::new(row.secret.0)).collect();
            ring.rows = all;
            ring.is_saved = false;
        }
        (!ring.is_saved).then(|| ring.rows.clone())
    }

    fn mark_saved(&self) {
        self.0.write().is_saved = true;
    }
}

/// Adds the directory's keys to the keyring, and saves it if the cluster has several sites.
pub(crate) async fn renew(cluster: &Cluster) {
    let directory = cluster.store.directory();
    let read = directory.query(|reader| Ok((reader.seal_keys()?, reader.sites()?.len())));
    let Ok((rows, sites)) = read.await else { return };
    let keyring = cluster.members.keyring();
    if let Some(all) = keyring.add(rows).filter(|_| sites > 1) {
        match files::write_value(cluster.disk.as_ref(), SEAL_KEYS, &all) {
            Ok(()) => keyring.mark_saved(),
            Err(error) => tracing::warn!(%error, "cannot save the site encryption keys"),
        }
    }
}

/// Creates a new key when one is due. Only the directory's leader does so, and only in a cluster with several sites.
pub(crate) async fn rotate_if_due(cluster: &Cluster) -> Result<(), ClusterError> {
    if !leads(&cluster.groups, GroupId::DIRECTORY) || cluster.members.gateway_nodes().is_empty() {
        return Ok(());
    }
    let directory = cluster.store.directory();
    let read = directory.query(|reader| Ok((reader.seal_keys()?, reader.removed_nodes()?)));
    let (keys, removed) = read.await?;
    let removals = removed.iter().map(|row| row.removed);
    if keys
        .last()
        .is_some_and(|newest| is_due(newest.made, removals, cluster.clock.now()))
    {
        let secret = Secret(cluster.entropy.bytes());
        directory.propose(DirectoryOp::RotateSealKey { secret }).await?;
        tracing::info!("traffic between sites is encrypted with a new key");
    }
    Ok(())
}

/// Whether the key that was `made` then has expired, or is on the disk of a node that has been removed since.
fn is_due(made: UnixMillis, mut removals: impl Iterator<Item = UnixMillis>, now: UnixMillis) -> bool {
    // A removal that is dated in the future is ignored. It would be later than every new key, and cause endless
    // rotation.
    Duration::from_millis(now.0.saturating_sub(made.0)) >= SEAL_KEY_AGE
        || removals.any(|removed| made < removed && removed <= now)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_rotated_after_a_month_and_after_a_removal() {
        let day = |number: u64| UnixMillis(number * 86_400_000);
        let is_due = |removals: &[u64], now| is_due(day(10), removals.iter().copied().map(day), day(now));
        assert!(!is_due(&[9], 39) && is_due(&[], 40));
        assert!(is_due(&[9, 11], 12) && !is_due(&[13], 12));
    }

    #[test]
    fn an_old_directory_drops_no_key_and_the_first_key_stays() {
        let rows = |versions: std::ops::Range<u8>| -> Vec<SealKeyRow> {
            let row = |version: u8| SealKeyRow {
                version: version.into(),
                made: UnixMillis(0),
                secret: Secret([version; 32]),
            };
            versions.map(row).collect()
        };
        let keyring = Keyring::default();
        assert_eq!(keyring.add(rows(0..3)), Some(rows(0..3)));
        assert_eq!(keyring.add(rows(0..1)), Some(rows(0..3)), "it was not written yet");
        keyring.mark_saved();
        assert_eq!(keyring.add(rows(0..1)), None);
        assert_eq!(keyring.add(rows(3..100)), Some([rows(0..1), rows(37..100)].concat()));
    }
}
