//! An ordered set whose clones share the chunks that neither has changed.

use std::sync::Arc;

/// The items ascend, and no chunk is empty.
#[derive(Clone)]
pub(crate) struct SortedSet<T> {
    chunks: Vec<Arc<Vec<T>>>,
}

impl<T> Default for SortedSet<T> {
    fn default() -> Self {
        Self { chunks: Vec::new() }
    }
}

impl<T: Copy + Ord> SortedSet<T> {
    /// The items must ascend.
    pub(crate) fn of_sorted(items: impl IntoIterator<Item = T>) -> Self {
        let (mut items, mut chunks) = (items.into_iter().peekable(), Vec::new());
        while items.peek().is_some() {
            let mut chunk = Vec::with_capacity(CHUNK_ITEMS_MAX / 2);
            chunk.extend(items.by_ref().take(CHUNK_ITEMS_MAX / 2));
            chunk.shrink_to_fit();
            chunks.push(Arc::new(chunk));
        }
        Self { chunks }
    }

    pub(crate) fn len(&self) -> usize {
        self.chunks.iter().map(|chunk| chunk.len()).sum()
    }

    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = &T> {
        self.chunks.iter().flat_map(|chunk| chunk.iter())
    }

    /// The items with a key. The key must be the first thing that items are ordered by.
    pub(crate) fn with_key<K: Ord>(&self, key: K, key_of: impl Fn(&T) -> K) -> impl Iterator<Item = &T> {
        let is_before = |item: &T| key_of(item) < key;
        let at = self.chunks.partition_point(|chunk| chunk.last().is_some_and(is_before));
        let first = self
            .chunks
            .get(at)
            .and_then(|chunk| chunk.get(chunk.partition_point(is_before)..));
        let rest = self.chunks.iter().skip(at + 1).flat_map(|chunk| chunk.iter());
        first
            .unwrap_or_default()
            .iter()
            .chain(rest)
            .take_while(move |item| key_of(item) == key)
    }

    /// Inserts or removes an item.
    pub(crate) fn set(&mut self, item: T, is_present: bool) {
        let at = self
            .chunks
            .partition_point(|chunk| chunk.first() <= Some(&item))
            .saturating_sub(1);
        let Some(chunk) = self.chunks.get_mut(at) else {
            self.chunks.extend(is_present.then(|| Arc::new(vec![item])));
            return;
        };
        match (chunk.binary_search(&item), is_present) {
            (Ok(_), true) | (Err(_), false) => {}
            (Ok(_), false) if chunk.len() == 1 => drop(self.chunks.remove(at)),
            (Ok(index), false) => {
                Arc::make_mut(chunk).remove(index);
            }
            (Err(index), true) => {
                let chunk = Arc::make_mut(chunk);
                chunk.insert(index, item);
                if chunk.len() >= CHUNK_ITEMS_MAX {
                    let upper = chunk.split_off(CHUNK_ITEMS_MAX / 2);
                    chunk.shrink_to_fit();
                    self.chunks.insert(at + 1, Arc::new(upper));
                }
            }
        }
    }
}

/// Cost: the first change after a clone copies this many items.
const CHUNK_ITEMS_MAX: usize = 256;
