//! A fixed map from word hashes to values, for the tables in which every word of every message is looked up.
//!
//! A binary search misses the processor's cache at nearly every step. Here a lookup reads one short bucket.

use crate::features::Hash;

/// See the module. A key may have several values.
pub(crate) struct Table<T> {
    /// Ordered by bucket.
    entries: Vec<(Hash, T)>,
    /// Where each bucket begins, and where the last one ends.
    starts: Vec<u32>,
}

impl<T> Table<T> {
    pub(crate) fn new(mut entries: Vec<(Hash, T)>) -> Self {
        let buckets = entries.len().max(1);
        entries.sort_by_key(|(key, _)| bucket(*key, buckets));
        let start = |number| entries.partition_point(|(key, _)| bucket(*key, buckets) < number) as u32;
        let starts = (0..=buckets).map(start).collect();
        Self { entries, starts }
    }

    /// The values of a key, in the order in which they were given.
    pub(crate) fn get(&self, key: Hash) -> impl Iterator<Item = &T> {
        let number = bucket(key, self.starts.len() - 1);
        let entries = match self.starts.get(number..) {
            Some([start, end, ..]) => self.entries.get(*start as usize..*end as usize),
            _ => None,
        };
        let found = entries.into_iter().flatten().filter(move |(known, _)| *known == key);
        found.map(|(_, value)| value)
    }
}

fn bucket(key: Hash, buckets: usize) -> usize {
    ((u64::from(key.mixed()) * buckets as u64) >> 32) as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_key_has_exactly_its_values() {
        let key = |number: u32| Hash::of(&number.to_string());
        for count in [0, 1, 2, 1000] {
            let table = Table::new((0..2 * count).map(|value| (key(value / 2), value)).collect());
            for number in 0..count + 100 {
                let expected = [2 * number, 2 * number + 1].into_iter().filter(|_| number < count);
                assert!(table.get(key(number)).copied().eq(expected), "{number} of {count}");
            }
        }
    }
}
