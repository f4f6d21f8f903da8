//! Indexes in which a row is not what was written.
//!
//! A row alone that changed, as a broken disk leaves it, shows by itself: beside the rows stands their digest. A row that
//! changed together with its digests, as a defect that one node alone has would leave it, shows only where replicas are compared.

use std::collections::{BTreeMap, BTreeSet};

use core_types::{Batch, Entropy, GroupId, Incarnation, KvRead};
use state::{KeptEngine, digest};

/// Rows that say how a message is built: nothing that a client of the simulation asks for, and nothing that `apply` goes by.
const STRUCTURE_ROWS: u8 = 0x1A;

/// What the keys of a group's live rows begin with.
#[must_use]
pub fn live(index: &dyn KvRead, group: GroupId) -> Vec<u8> {
    let about = about(index, group);
    let base = index.get(&[&about[..], &[0, 0]].concat()).ok().flatten();
    let base = base.and_then(|value| value.last().copied()).unwrap_or(0);
    [&about[..], &[0x10 | base]].concat()
}

/// The latest life of a group of which an index has anything; the first where it has nothing.
#[must_use]
pub fn life(index: &dyn KvRead, group: GroupId) -> Incarnation {
    let (from, mut life) = (of_group(group.0), None);
    let _ = index.scan_back(&from, &of_group(group.0 + 1), &mut |key, _| {
        life = key.get(from.len()..).and_then(<[u8]>::first_chunk).copied();
        false
    });
    Incarnation(life.map_or(1, u32::from_be_bytes))
}

fn of_group(group: u32) -> Vec<u8> {
    [&[1][..], &group.to_be_bytes()].concat()
}

/// What all keys of a group begin with, in that life.
fn about(index: &dyn KvRead, group: GroupId) -> Vec<u8> {
    [&of_group(group.0)[..], &life(index, group).0.to_be_bytes()].concat()
}

/// The live rows of a group, by logical key.
#[must_use]
pub fn rows(index: &dyn KvRead, group: GroupId) -> BTreeMap<Vec<u8>, Vec<u8>> {
    let from = live(index, group);
    let mut to = from.clone();
    if let Some(last) = to.last_mut() {
        *last += 1;
    }
    let mut rows = BTreeMap::new();
    let _ = index.scan(&from, &to, &mut |key, value| {
        rows.insert(key.get(from.len()..).unwrap_or_default().to_vec(), value.to_vec());
        true
    });
    rows
}

/// What becomes of a row: it is gone, or a bit of it is another.
fn changed(value: &[u8], entropy: &dyn Entropy) -> Option<Vec<u8>> {
    let mut value = value.to_vec();
    let place = usize::try_from(entropy.below(value.len() as u64)).unwrap_or(0);
    let byte = value.get_mut(place).filter(|_| entropy.below(3) > 0)?;
    *byte ^= 1 << entropy.below(8);
    Some(value)
}

fn pick(rows: &BTreeMap<Vec<u8>, Vec<u8>>, entropy: &dyn Entropy) -> Option<(Vec<u8>, Vec<u8>)> {
    let place = usize::try_from(entropy.below(rows.len().max(1) as u64)).unwrap_or(0);
    let (key, value) = rows.iter().nth(place)?;
    Some((key.clone(), value.clone()))
}

/// Changes or drops any row of one of the groups.
pub fn spoil(index: &KeptEngine, groups: u32, entropy: &dyn Entropy) {
    let group = GroupId(u32::try_from(entropy.below(u64::from(groups) + 1)).unwrap_or(0));
    if let Some((key, value)) = pick(&rows(index, group), entropy) {
        let mut batch = Batch::default();
        let key = [live(index, group), key].concat();
        match changed(&value, entropy) {
            Some(value) => batch.put(key, value),
            None => batch.delete(key),
        }
        write(index, &batch);
    }
}

/// Changes or drops a row of one of the mailbox groups, with all that is said of it beside: gives the group, if there was
/// such a row. Nothing happens to those that are odd already.
pub fn mislead(index: &KeptEngine, groups: u32, odd: &BTreeSet<GroupId>, entropy: &dyn Entropy) -> Option<GroupId> {
    let of = |group: u32| {
        let mut rows = rows(index, GroupId(group));
        rows.retain(|key, _| key.first() == Some(&STRUCTURE_ROWS));
        (GroupId(group), rows)
    };
    let mut candidates: Vec<_> = (1..=groups)
        .map(of)
        .filter(|(group, rows)| !rows.is_empty() && !odd.contains(group))
        .collect();
    let place = usize::try_from(entropy.below(candidates.len().max(1) as u64)).unwrap_or(0);
    let (group, candidate) = (place < candidates.len()).then(|| candidates.swap_remove(place))?;
    let (key, value) = pick(&candidate, entropy)?;

    let mut all = rows(index, group);
    let mut batch = Batch::default();
    let live = live(index, group);
    match changed(&value, entropy) {
        Some(value) => {
            batch.put([&live[..], &key].concat(), value.clone());
            all.insert(key, value);
        }
        None => {
            batch.delete([&live[..], &key].concat());
            all.remove(&key);
        }
    }
    let mut sum = digest::Sum::default();
    all.iter().for_each(|(key, value)| sum.add(key, value));
    let (key, digest) = digest::row(&sum.digest()).ok()?;
    let old = all.get(&key)?;
    // What the adapter keeps ends in the same digest; both begin with a version.
    let machine = [&about(index, group)[..], &[0, 1]].concat();
    let kept = index.get(&machine).ok().flatten()?;
    let kept = kept.strip_suffix(old.get(1..)?)?;
    batch.put(machine, [kept, digest.get(1..)?].concat());
    batch.put([&live[..], &key].concat(), digest);
    write(index, &batch);
    Some(group)
}

fn write(index: &KeptEngine, batch: &Batch) {
    use core_types::KvEngine;
    index.write(batch).expect("an index in memory does not fail");
}

#[cfg(test)]
mod tests {
    use platform::SeededEntropy;

    use super::*;

    /// An index with a mailbox group: two rows, one of which says how a message is built, their digest, and what the adapter keeps.
    fn index() -> KeptEngine {
        let index = KeptEngine::default();
        let group = GroupId(2);
        let mut sum = digest::Sum::default();
        let mut batch = Batch::default();
        for key in [[0x14, 1], [STRUCTURE_ROWS, 2]] {
            sum.add(&key, b"value");
            batch.put([live(&index, group), key.to_vec()].concat(), *b"value");
        }
        let (key, value) = digest::row(&sum.digest()).unwrap();
        batch.put(
            [&about(&index, group)[..], &[0, 1]].concat(),
            [&b"applied"[..], &value[1..]].concat(),
        );
        batch.put([live(&index, group), key].concat(), value);
        write(&index, &batch);
        index
    }

    /// How many rows are not what they were, and whether the digests are those of the rows.
    fn look(index: &KeptEngine) -> (usize, bool) {
        let group = GroupId(2);
        let (before, after) = (rows(&self::index(), group), rows(index, group));
        let mut sum = digest::Sum::default();
        after.iter().for_each(|(key, value)| sum.add(key, value));
        let (key, value) = digest::row(&sum.digest()).unwrap();
        let machine = index
            .get(&[&about(index, group)[..], &[0, 1]].concat())
            .unwrap()
            .unwrap();
        let differ = before.iter().filter(|(key, value)| after.get(*key) != Some(*value));
        let fits = after.get(&key) == Some(&value) && machine == [&b"applied"[..], &value[1..]].concat();
        (differ.count(), fits)
    }

    #[test]
    fn a_spoilt_row_shows_and_a_changed_state_does_not() {
        assert_eq!(look(&index()), (0, true));
        let mut spoilt = 0;
        for seed in 0..40 {
            let entropy = SeededEntropy::new(seed);
            let changed = index();
            let odd = BTreeSet::from([GroupId(2)]);
            assert_eq!(mislead(&changed, 3, &odd, &entropy), None, "seed {seed}");
            assert_eq!(
                mislead(&changed, 3, &BTreeSet::new(), &entropy),
                Some(GroupId(2)),
                "seed {seed}"
            );
            // The row, and the digest.
            assert_eq!(look(&changed), (2, true), "seed {seed}");
            let damaged = index();
            // Of the other groups there is nothing.
            spoil(&damaged, 3, &entropy);
            let (rows, fits) = look(&damaged);
            assert_eq!(fits, rows == 0, "seed {seed}");
            spoilt += rows;
        }
        assert!(spoilt > 3, "{spoilt}");
    }
}
