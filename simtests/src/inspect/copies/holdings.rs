//! Which messages a volume holds, read from a copy of it as a node would read it.
//!
//! Snapshots are not read, so a volume may hold more than is found here.

use std::collections::{BTreeMap, BTreeSet};

use core_types::{BlobId, GroupId, KvRead};
use oracle::history::Token;
use oracle::message;
use oracle::recoveries::Holdings;

use super::{BLOB_ROWS, Durable, names, spooled_blob};
use crate::host::{Host, Volume, read_file};
use crate::rot;
use crate::workload::SENDER;

/// What a volume of this computer holds.
#[must_use]
pub fn holdings(host: &Host, volume: &Volume) -> Holdings {
    let Some(disk) = open(host, volume) else {
        return Holdings::default();
    };
    let index = volume.index();
    let indexed = indexed_blobs(&*index);
    let (mut committed, uncommitted) = log_entries(&disk);
    committed.extend(journals_and_spool(&disk));

    let mut holdings = Holdings {
        has_all_groups: has_all_groups(&*index, host.groups()),
        ..Holdings::default()
    };
    for (blob, token) in intact_blobs(&disk) {
        holdings.bodies.insert(token);
        if indexed.contains(&blob) || names(&committed, blob) {
            holdings.committed.insert(token);
        } else if names(&uncommitted, blob) {
            holdings.uncommitted.insert(token);
        }
    }
    holdings
}

/// The messages that have an intact blob on a volume of this computer.
#[must_use]
pub fn bodies(host: &Host, volume: &Volume) -> BTreeMap<BlobId, Token> {
    open(host, volume).map(|disk| intact_blobs(&disk)).unwrap_or_default()
}

fn open(host: &Host, volume: &Volume) -> Option<Durable> {
    Durable::of(volume.node_id?, &volume.disk, host.tuning())
}

fn intact_blobs(disk: &Durable) -> BTreeMap<BlobId, Token> {
    let token = |blob| message::read(&disk.blobs.read(blob).ok()?).token;
    let blobs = disk.ids().into_iter();
    blobs.filter_map(|blob| Some((blob, token(blob)?))).collect()
}

/// The blobs that rows refer to, in any incarnation of any group.
fn indexed_blobs(index: &dyn KvRead) -> BTreeSet<BlobId> {
    let mut blobs = BTreeSet::new();
    let scanned = index.scan(&[], &[u8::MAX], &mut |key, _| {
        if let Some((prefix, id)) = key.split_last_chunk()
            && prefix.last() == Some(&BLOB_ROWS)
        {
            blobs.insert(BlobId(*id));
        }
        true
    });
    scanned.expect("an index in memory does not fail");
    blobs
}

/// The bytes of the readable entries: those that the log knows to be committed, and the others.
fn log_entries(disk: &Durable) -> (Vec<u8>, Vec<u8>) {
    let mut committed = Vec::new();
    let mut uncommitted = Vec::new();
    let Some(log) = disk.open_log() else {
        return (committed, uncommitted);
    };
    for key in log.groups() {
        let Some(state) = log.state(key).filter(|state| state.damage.is_none()) else {
            continue;
        };
        let first = state.purged.map_or(0, |mark| mark.index + 1);
        let end = state.last.map_or(0, |mark| mark.index + 1);
        // An entry that cannot be read is no copy.
        for entry in log.read(key, first..end.max(first), usize::MAX).unwrap_or_default() {
            if state.committed.is_some_and(|mark| entry.mark.index <= mark.index) {
                committed.extend_from_slice(&entry.body);
            } else {
                uncommitted.extend_from_slice(&entry.body);
            }
        }
    }
    (committed, uncommitted)
}

/// The bytes of the survivor-mode journals and the spool files.
fn journals_and_spool(disk: &Durable) -> Vec<u8> {
    let mut paths = disk.copy.paths();
    paths.retain(|path| path.starts_with("islands/") || spooled_blob(path).is_some());
    let files = paths.iter().filter_map(|path| read_file(&disk.copy, path).ok());
    files.flatten().collect()
}

/// Whether an index has rows of each mailbox group, and a directory with the account that is created last.
fn has_all_groups(index: &dyn KvRead, groups: u32) -> bool {
    let local_part = SENDER.split('@').next().unwrap_or(SENDER).as_bytes();
    let directory = rot::rows(index, GroupId::DIRECTORY);
    let mut values = directory.values();
    let has_accounts = values.any(|value| memchr::memmem::find(value, local_part).is_some());
    has_accounts && (1..=groups).all(|group| !rot::rows(index, GroupId(group)).is_empty())
}
