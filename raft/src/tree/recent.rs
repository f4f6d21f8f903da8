//! The last entries that crossed to a site, by the hashes of their octets: whatever became of terms, lives and disks, a name never stands for
//! another entry.

use std::collections::{BTreeMap, VecDeque};

pub(super) type Name = [u8; 32];

/// What an entry takes here beside its octets.
const OVERHEAD: usize = 192;

pub(super) fn name(entry: &[u8]) -> Name {
    blake3::hash(entry).into()
}

#[derive(Default)]
pub(super) struct Recent<T> {
    values: BTreeMap<Name, T>,
    /// The oldest first, with what each counts.
    order: VecDeque<(Name, usize)>,
    bytes: usize,
}

impl<T> Recent<T> {
    pub(super) fn get(&self, name: &Name) -> Option<&T> {
        self.values.get(name)
    }

    /// Adds an entry of so many octets, and forgets the oldest ones beyond `limit`.
    pub(super) fn put(&mut self, name: Name, value: T, bytes: usize, limit: usize) {
        if self.values.insert(name, value).is_none() {
            self.order.push_back((name, bytes + OVERHEAD));
            self.bytes += bytes + OVERHEAD;
        }
        while self.bytes > limit
            && let Some((oldest, bytes)) = self.order.pop_front()
        {
            self.values.remove(&oldest);
            self.bytes -= bytes;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_are_forgotten_and_none_counts_twice() {
        let mut recent = Recent::default();
        for number in [1, 2, 3, 3, 3] {
            recent.put([number; 32], (), 8, 2 * (8 + OVERHEAD));
        }
        assert_eq!(
            [1, 2, 3].map(|number| recent.get(&[number; 32]).is_some()),
            [false, true, true]
        );
    }
}
