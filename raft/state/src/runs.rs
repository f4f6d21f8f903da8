//! Reading many rows: by a scan where they are neighbours, one by one where they are not.
//!
//! A scanned row costs a fraction of a point read, and starting a scan costs several. The choice never changes a result.

use core_types::{KvError, KvRead};

/// Wanted rows from which on a scan pays.
const RUN_MIN: usize = 16;
/// Unwanted rows in succession after which a scan ends.
pub(crate) const GAP_MAX: usize = 4;
/// Point reads between two attempts to scan, at most.
const BACKOFF_MAX: usize = 64;

/// Decides when to scan. It backs off after scans that found little.
#[derive(Default)]
pub(crate) struct ScanPolicy {
    backoff: usize,
    /// Point reads until the next attempt.
    wait: usize,
}

impl ScanPolicy {
    /// Whether to scan now, with `left` rows still to read.
    pub(crate) fn should_scan(&mut self, left: usize) -> bool {
        let is_due = self.wait == 0;
        self.wait = self.wait.saturating_sub(1);
        is_due && left >= RUN_MIN
    }

    /// Records how many wanted rows a scan covered.
    pub(crate) fn scanned(&mut self, rows: usize) {
        self.backoff = match rows {
            RUN_MIN.. => 0,
            _ => (self.backoff * 4).clamp(1, BACKOFF_MAX),
        };
        self.wait = self.backoff;
    }
}

/// Calls `visit` with each of `wanted`, in order, and the value at its key. The keys must ascend strictly.
pub(crate) fn get_sorted<T>(
    view: &dyn KvRead,
    mut wanted: &[(&[u8], T)],
    mut visit: impl FnMut(&(&[u8], T), Option<&[u8]>),
) -> Result<(), KvError> {
    let mut policy = ScanPolicy::default();
    while let (Some((first, rest)), Some((last, _))) = (wanted.split_first(), wanted.last()) {
        if !policy.should_scan(wanted.len()) {
            visit(first, view.get(first.0)?.as_deref());
            wanted = rest;
            continue;
        }
        let (before, mut gap) = (wanted.len(), 0);
        view.scan(first.0, &[*last, &[0]].concat(), &mut |key, value| {
            gap += 1;
            while let Some((next, rest)) = wanted.split_first().filter(|(next, _)| next.0 <= key) {
                visit(next, (next.0 == key).then_some(value));
                (wanted, gap) = (rest, 0);
            }
            gap < GAP_MAX
        })?;
        if gap < GAP_MAX {
            // The scan reached its end, so the others are absent.
            wanted.iter().for_each(|absent| visit(absent, None));
            break;
        }
        policy.scanned(before - wanted.len());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use core_types::{Batch, KvEngine};
    use proptest::prelude::*;

    use super::*;
    use crate::MemoryEngine;

    proptest! {
        #[test]
        fn sorted_reads_equal_point_reads(
            stored in prop::collection::btree_set(any::<[u8; 1]>(), 0..200),
            keys in prop::collection::btree_set(any::<[u8; 1]>(), 0..120),
        ) {
            let (engine, mut batch) = (MemoryEngine::default(), Batch::default());
            stored.iter().for_each(|key| batch.put(*key, [!key[0]]));
            engine.write(&batch).unwrap();
            let wanted: Vec<(&[u8], u8)> = keys.iter().map(|key| (&key[..], key[0])).collect();
            let mut found = Vec::new();
            get_sorted(&engine, &wanted, |(_, tag), value| found.push((*tag, value.map(<[u8]>::to_vec)))).unwrap();
            let expected: Vec<_> = keys.iter().map(|key| (key[0], engine.get(key).unwrap())).collect();
            prop_assert_eq!(found, expected);
        }
    }
}
