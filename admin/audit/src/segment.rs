//! Segments: entries that one node wrote to one stream for one [`origin`] on one day (UTC), as lines of JSON.
//!
//! A segment is a file of the journal and, under the same name, a record: a [`Header`] as one line of JSON, then the
//! lines compressed with zstd. Names sort newest first.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use admin_types::Authority;
use admin_types::audit::AuditEntry;
use serde::{Deserialize, Serialize};
use state::records::{Record, Value};

/// Each stream has a size limit of its own, so that a flood in one cannot displace the entries of another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stream {
    Administrators,
    Users,
    Bulk,
    Refusals,
}

impl Stream {
    pub(crate) const ALL: [Self; 4] = [Self::Administrators, Self::Users, Self::Bulk, Self::Refusals];

    /// How the names of its segments end.
    pub(crate) fn suffix(self) -> &'static str {
        match self {
            Self::Administrators => ".administrators",
            Self::Users => ".users",
            Self::Bulk => ".bulk",
            Self::Refusals => ".refusals",
        }
    }

    /// The size of its records, which every node stores: once for the cluster, and once for all tenants.
    pub(crate) fn bytes_max(self) -> usize {
        match self {
            Self::Administrators => 32 << 20,
            Self::Users | Self::Bulk | Self::Refusals => 4 << 20,
        }
    }
}

/// What lets a search skip a segment without decompressing it.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Header {
    /// The length of the lines.
    pub(crate) bytes: usize,
    /// The lowest and the highest id.
    pub(crate) first: String,
    pub(crate) last: String,
    pub(crate) tenants: BTreeSet<String>,
}

/// The name of the segment that starts with this entry.
pub(crate) fn name(first: &AuditEntry, stream: Stream) -> String {
    format!(
        "{}-{}{}{}",
        name_prefix(first.time),
        first.id,
        origin(first),
        stream.suffix()
    )
}

/// Whose space an entry takes: `@` and a hash of the actor's top-level tenant, or nothing for the cluster.
pub(crate) fn origin(entry: &AuditEntry) -> String {
    let tenant = match &entry.authority {
        Some(Authority::Administrator { tenant, .. }) => tenant,
        _ => &entry.tenant,
    };
    let top = tenant.as_deref().and_then(|name| name.split('/').next());
    top.map(|name| format!("@{:.16}", blake3::hash(name.as_bytes()).to_hex().as_str()))
        .unwrap_or_default()
}

/// The segments of a stream that do not fit its limit, given all names and sizes.
///
/// The cluster has the limit to itself. The tenants share it, and those that take the most lose their oldest segments.
pub(crate) fn excess(sizes: &BTreeMap<String, usize>, stream: Stream, limit: usize) -> Vec<&String> {
    let (mut used, mut ranked) = (BTreeMap::<_, usize>::new(), Vec::new());
    for (name, size) in sizes.iter().filter(|(name, _)| name.ends_with(stream.suffix())) {
        let tenant = name.split_once('@').map(|(_, tenant)| tenant);
        let used = used.entry(tenant).or_default();
        *used += size;
        ranked.push((*used, name, size, tenant.is_some()));
    }
    ranked.sort_unstable();
    let (mut cluster, mut tenants, mut excess) = (0, 0, Vec::new());
    for (_, name, size, is_tenant) in ranked {
        let total: &mut usize = if is_tenant { &mut tenants } else { &mut cluster };
        *total += size;
        excess.extend((*total > limit).then_some(name));
    }
    excess
}

/// What sorts just before the segments that start at this time or earlier.
pub(crate) fn name_prefix(time: u64) -> String {
    id_prefix(TIME_MAX.saturating_sub(time))
}

/// How the ids of this time start.
pub(crate) fn id_prefix(time: u64) -> String {
    format!("{:012x}", time.min(TIME_MAX))
}

/// The time of an id.
pub(crate) fn time_of(id: &str) -> Option<u64> {
    u64::from_str_radix(id.get(..12)?, 16).ok()
}

/// The midnight that follows a time.
pub(crate) fn end_of_day(time: u64) -> u64 {
    (time - time % DAY_MILLIS).saturating_add(DAY_MILLIS)
}

/// The midnight that follows all entries of the segment with this name.
pub(crate) fn end_of(name: &str) -> u64 {
    end_of_day(TIME_MAX - time_of(name).unwrap_or_default())
}

/// The record's value. A line that a crash has torn stays in it, and readers skip it.
pub(crate) fn encode(lines: &[u8]) -> io::Result<Vec<u8>> {
    let (mut ids, mut tenants) = (BTreeSet::new(), BTreeSet::new());
    for line in String::from_utf8_lossy(lines).lines() {
        if let Ok(entry) = serde_json::from_str::<AuditEntry>(line) {
            ids.insert(entry.id);
            tenants.extend(entry.tenant);
        }
    }
    let mut value = serde_json::to_vec(&Header {
        bytes: lines.len(),
        first: ids.first().cloned().unwrap_or_default(),
        last: ids.pop_last().unwrap_or_default(),
        tenants,
    })?;
    value.push(b'\n');
    value.extend(zstd::bulk::compress(lines, 0)?);
    Ok(value)
}

/// A record's header and its compressed lines.
pub(crate) fn decode(record: &Record) -> Option<(Header, &[u8])> {
    let value = value_of(record);
    let (header, compressed) = value.split_at(memchr::memchr(b'\n', value)? + 1);
    Some((serde_json::from_slice(header).ok()?, compressed))
}

pub(crate) fn value_of(record: &Record) -> &[u8] {
    match &record.value {
        Value::Bytes(bytes) => bytes,
        Value::Blob { .. } => &[],
    }
}

/// The length at which a segment is closed. With its header it fits a record even if it does not compress.
pub(crate) const SEGMENT_BYTES: usize = 48 * 1024;
/// The most that is read of a segment: more than the longest entry.
pub(crate) const READ_BYTES_MAX: usize = 256 * 1024;
const DAY_MILLIS: u64 = 24 * 3600 * 1000;
const TIME_MAX: u64 = (1 << 48) - 1;
