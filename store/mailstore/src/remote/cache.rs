//! A cache keyed by blob and bounded in bytes; the oldest entry is evicted first.

use std::collections::{BTreeMap, VecDeque};

use core_types::BlobId;

/// A cache with a limit on the total size of its values.
pub(crate) struct Cache<V> {
    values: BTreeMap<BlobId, (V, usize)>,
    /// The oldest first.
    order: VecDeque<BlobId>,
    bytes: usize,
    bytes_max: usize,
}

impl<V> Cache<V> {
    pub(crate) fn up_to(bytes_max: usize) -> Self {
        Self {
            values: BTreeMap::new(),
            order: VecDeque::new(),
            bytes: 0,
            bytes_max,
        }
    }

    pub(crate) fn get(&self, blob: BlobId) -> Option<&V> {
        self.values.get(&blob).map(|(value, _)| value)
    }

    /// Keeps a value that takes so many octets, in place of the one that there was.
    pub(crate) fn keep(&mut self, blob: BlobId, value: V, bytes: usize) {
        match self.values.insert(blob, (value, bytes)) {
            Some((_, before)) => self.bytes = self.bytes.saturating_sub(before),
            None => self.order.push_back(blob),
        }
        self.bytes = self.bytes.saturating_add(bytes);
        while self.bytes > self.bytes_max
            && let Some(oldest) = self.order.pop_front()
        {
            let gone = self.values.remove(&oldest).map_or(0, |(_, bytes)| bytes);
            self.bytes = self.bytes.saturating_sub(gone);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_more_is_kept_than_may_be() {
        let mut kept = Cache::up_to(16);
        for number in 0..40 {
            kept.keep(BlobId([number; 32]), number, 1);
            kept.keep(BlobId([number; 32]), number, 1);
        }
        assert_eq!((kept.values.len(), kept.order.len(), kept.bytes), (16, 16, 16));
        kept.keep(BlobId([39; 32]), 39, 3);
        assert_eq!((kept.values.len(), kept.order.len(), kept.bytes), (14, 14, 16));
        assert_eq!(kept.get(BlobId([39; 32])), Some(&39));
        assert_eq!(kept.get(BlobId([23; 32])), None);
        // Larger than everything together.
        kept.keep(BlobId([1; 32]), 1, 17);
        assert_eq!((kept.values.len(), kept.order.len(), kept.bytes), (0, 0, 0));
    }
}
