//! Which segments the index has, and where each message is in them. In memory: 24 bytes a message.
//!
//! A document is live while the catalog points to it. A merge leaves the others out.

use std::collections::BTreeMap;

use core_types::BlobId;

use crate::segment::Manifest;

/// The first half of a blob's hash.
pub(crate) type BlobKey = [u8; 16];

pub(crate) fn key_of(blob: BlobId) -> BlobKey {
    blob.0.first_chunk().copied().unwrap_or_default()
}

/// A document of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Place {
    pub(crate) segment: u32,
    pub(crate) doc: u32,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct SegmentSize {
    pub(crate) bytes: u64,
    pub(crate) docs: u32,
    pub(crate) live: u32,
}

pub(crate) struct Catalog {
    /// By the first bits of the key, and sorted. A search looks up every message of a mailbox, and a tree is too slow.
    buckets: Vec<Vec<(BlobKey, Place)>>,
    segments: BTreeMap<u32, SegmentSize>,
}

impl Default for Catalog {
    fn default() -> Self {
        Self {
            buckets: vec![Vec::new(); 1 << BUCKET_BITS],
            segments: BTreeMap::new(),
        }
    }
}

impl Catalog {
    pub(crate) fn find(&self, key: BlobKey) -> Option<Place> {
        let bucket = self.buckets.get(bucket_of(key))?;
        Some(bucket.get(position(bucket, key).ok()?)?.1)
    }

    pub(crate) fn segments(&self) -> &BTreeMap<u32, SegmentSize> {
        &self.segments
    }

    /// The number of live documents.
    pub(crate) fn documents(&self) -> u64 {
        self.segments.values().map(|size| u64::from(size.live)).sum()
    }

    /// Adds a segment. Its documents replace others of the same messages.
    pub(crate) fn add(&mut self, segment: u32, manifest: &Manifest) {
        let docs = u32::try_from(manifest.blobs.len()).unwrap_or(u32::MAX);
        let (bytes, live) = (manifest.bytes, docs);
        self.segments.insert(segment, SegmentSize { bytes, docs, live });
        for (doc, key) in (0..docs).zip(&manifest.blobs) {
            let Some(bucket) = self.buckets.get_mut(bucket_of(*key)) else {
                continue;
            };
            let entry = (*key, Place { segment, doc });
            match position(bucket, *key) {
                Ok(at) => {
                    for (_, old) in bucket.splice(at..=at, [entry]) {
                        release(&mut self.segments, old);
                    }
                }
                Err(at) => {
                    if bucket.len() == bucket.capacity() {
                        bucket.reserve_exact(2 + bucket.len() / 8);
                    }
                    bucket.insert(at, entry);
                }
            }
        }
        self.segments.retain(|_, size| size.live > 0);
    }

    /// Forgets the other documents, and the segments that have none left.
    pub(crate) fn retain(&mut self, is_kept: impl Fn(Place) -> bool) {
        for bucket in &mut self.buckets {
            for (_, place) in bucket.extract_if(.., |(_, place)| !is_kept(*place)) {
                release(&mut self.segments, place);
            }
        }
        self.segments.retain(|_, size| size.live > 0);
    }

    /// Segments of about one size, if there are enough of them to merge.
    pub(crate) fn next_merge(&self) -> Option<Vec<u32>> {
        let mut tiers: BTreeMap<u32, Vec<u32>> = BTreeMap::new();
        for (segment, size) in &self.segments {
            // The size that it has after a merge.
            let bytes = size.bytes * u64::from(size.live) / u64::from(size.docs.max(1));
            if bytes < FINAL_BYTES {
                let tier = tiers.entry(bytes.max(1).ilog(MERGE_FACTOR as u64)).or_default();
                tier.push(*segment);
            }
        }
        tiers.values().find_map(|tier| Some(tier.get(..MERGE_FACTOR)?.to_vec()))
    }

    /// The segments to rewrite after a sweep: those that are an eighth dead, and in any case the one with most dead.
    pub(crate) fn wasteful(&self) -> Vec<u32> {
        let dead = |size: &SegmentSize| size.docs - size.live;
        let segments = || self.segments.iter().filter(|(_, size)| dead(size) > 0);
        let worst = segments()
            .max_by_key(|(_, size)| dead(size))
            .map(|(segment, _)| segment);
        let wasteful = segments().filter(|(segment, size)| dead(size) > size.docs / 8 || Some(*segment) == worst);
        wasteful.map(|(segment, _)| *segment).collect()
    }
}

fn release(segments: &mut BTreeMap<u32, SegmentSize>, place: Place) {
    if let Some(size) = segments.get_mut(&place.segment) {
        size.live -= 1;
    }
}

fn bucket_of(key: BlobKey) -> usize {
    (u128::from_be_bytes(key) >> (128 - BUCKET_BITS)) as usize
}

fn position(bucket: &[(BlobKey, Place)], key: BlobKey) -> Result<usize, usize> {
    bucket.binary_search_by_key(&u128::from_be_bytes(key), |(key, _)| u128::from_be_bytes(*key))
}

const BUCKET_BITS: u32 = 14;
/// Segments that are merged into one.
const MERGE_FACTOR: usize = 8;
/// A segment of this size is not merged further. Reason: a merge cannot pause, and should end within seconds.
const FINAL_BYTES: u64 = 16 * 1024 * 1024;
