//! A bounded cache that evicts the least recently used entries.
//!
//! Entries are iterated, evicted and dropped in order of use, never in hash order, so the cache is deterministic.
//!
//! Not here: locking and expiry. Do not use it for rate limits or replay guards, where eviction is a security rule.

use std::hash::Hash;

/// A map with a limit on the total weight of its entries.
///
/// An entry's weight is its estimated size, usually in bytes. Where entries have a bounded size, each can weigh 1. The
/// entry that was inserted last stays even if it alone exceeds the limit.
pub struct LruCache<K: Hash + Eq, V> {
    entries: lru::LruCache<K, (V, usize)>,
    weight: usize,
    weight_max: usize,
}

impl<K: Hash + Eq, V> LruCache<K, V> {
    /// An empty cache.
    #[must_use]
    pub fn new(weight_max: usize) -> Self {
        Self {
            entries: lru::LruCache::unbounded(),
            weight: 0,
            weight_max,
        }
    }

    /// Looks up a value and marks it as used.
    pub fn get(&mut self, key: &K) -> Option<&V> {
        self.get_mut(key).map(|value| &*value)
    }

    /// Looks up a value for a change that keeps its weight, and marks it as used.
    pub fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        self.entries.get_mut(key).map(|(value, _)| value)
    }

    /// Looks up a value without marking it as used.
    pub fn peek(&self, key: &K) -> Option<&V> {
        self.entries.peek(key).map(|(value, _)| value)
    }

    /// Adds or replaces an entry. Returns the values evicted for it, so that large ones can be freed outside a lock.
    pub fn insert(&mut self, key: K, value: V, weight: usize) -> Vec<V> {
        self.remove(&key);
        let mut evicted = Vec::new();
        while self.weight > self.weight_max.saturating_sub(weight)
            && let Some((_, (oldest, freed))) = self.entries.pop_lru()
        {
            self.weight -= freed;
            evicted.push(oldest);
        }
        self.weight += weight;
        self.entries.put(key, (value, weight));
        evicted
    }

    /// Removes an entry.
    pub fn remove(&mut self, key: &K) -> Option<V> {
        let (value, weight) = self.entries.pop(key)?;
        self.weight -= weight;
        Some(value)
    }

    /// The entries, the most recently used first.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&K, &V)> {
        self.entries.iter().map(|(key, (value, _))| (key, value))
    }

    /// The total weight of the entries.
    #[must_use]
    pub fn weight(&self) -> usize {
        self.weight
    }

    /// Changes the limit, with effect from the next insertion.
    pub fn set_weight_max(&mut self, weight_max: usize) {
        self.weight_max = weight_max;
    }
}

impl<K: Hash + Eq, V> Drop for LruCache<K, V> {
    fn drop(&mut self) {
        // The library drops in hash order, and dropping a value may wake a task or delete a file.
        while self.entries.pop_lru().is_some() {}
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    fn full() -> LruCache<u8, u8> {
        let mut cache = LruCache::new(8);
        for number in 0..4 {
            assert!(cache.insert(number, number, 2).is_empty());
        }
        cache
    }

    #[test]
    fn the_least_recently_used_entries_are_evicted() {
        let mut cache = full();
        assert_eq!(cache.get(&0), Some(&0));
        assert_eq!(cache.peek(&1), Some(&1));
        assert_eq!(cache.insert(4, 4, 3), [1, 2]);
        assert!(cache.iter().map(|(key, _)| *key).eq([4, 0, 3]));
        assert_eq!(cache.weight(), 7);
    }

    #[test]
    fn replaced_and_removed_entries_release_their_weight() {
        let mut cache = full();
        assert!(cache.insert(3, 30, 2).is_empty());
        assert_eq!(cache.insert(3, 31, 4), [0]);
        assert_eq!((cache.remove(&3), cache.remove(&3)), (Some(31), None));
        assert_eq!(cache.weight(), 4);
    }

    #[test]
    fn an_oversized_entry_stays_alone_until_the_next_insertion() {
        let mut cache = full();
        assert_eq!(cache.insert(4, 4, usize::MAX), [0, 1, 2, 3]);
        assert_eq!(cache.get(&4), Some(&4));
        assert_eq!(cache.insert(5, 5, 1), [4]);
    }

    #[test]
    fn a_new_limit_applies_to_the_next_insertion() {
        let mut cache = full();
        cache.set_weight_max(4);
        assert_eq!(cache.insert(4, 4, 2), [0, 1, 2]);
    }

    #[test]
    fn values_are_dropped_in_order_of_use() {
        struct Logged<'a>(u8, &'a RefCell<Vec<u8>>);
        impl Drop for Logged<'_> {
            fn drop(&mut self) {
                self.1.borrow_mut().push(self.0);
            }
        }
        let dropped = RefCell::default();
        let mut cache = LruCache::new(100);
        for number in 0..100 {
            cache.insert(number, Logged(number, &dropped), 1);
        }
        drop(cache);
        assert!(dropped.take().into_iter().eq(0..100));
    }
}
