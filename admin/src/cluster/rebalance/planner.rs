//! Chooses the account moves that even out groups by size and load. A pure function.
//!
//! An account is a vector of its size and load, each as a share of the mean group. Every step makes the move out of
//! the fullest group that most reduces the sum of the groups' squares. So large accounts move first, and few move.

/// An account, as the planner sees it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Item {
    /// The index of its group.
    pub(super) group: usize,
    pub(super) bytes: u64,
    pub(super) load: u64,
    pub(super) is_movable: bool,
}

/// Returns the index of each item's new group.
pub(super) fn plan(group_count: usize, items: &[Item]) -> Vec<usize> {
    let mut bins = fill(group_count, items);
    let (mut steps_left, mut has_moved) = (STEPS_PER_ACCOUNT * items.len(), true);
    while std::mem::take(&mut has_moved) {
        bins.iter_mut().for_each(|bin| bin.is_settled = false);
        while steps_left > 0
            && let Some(source) = least(&bins, |bin| (!bin.is_settled).then(|| -bin.sum.size.max(bin.sum.load)))
        {
            if move_one(&mut bins, source).is_some() {
                (steps_left, has_moved) = (steps_left - 1, true);
            } else if let Some(bin) = bins.get_mut(source) {
                bin.is_settled = true;
            }
        }
    }
    let mut groups: Vec<usize> = items.iter().map(|item| item.group).collect();
    for (index, bin) in bins.iter().enumerate() {
        for (item, _) in &bin.movable {
            if let Some(group) = groups.get_mut(*item) {
                *group = index;
            }
        }
    }
    groups
}

#[derive(Clone, Copy, Default)]
struct Weight {
    size: f64,
    load: f64,
}

impl Weight {
    fn plus(self, factor: f64, other: Self) -> Self {
        Self {
            size: self.size + factor * other.size,
            load: self.load + factor * other.load,
        }
    }

    fn dot(self, other: Self) -> f64 {
        self.size * other.size + self.load * other.load
    }
}

/// A group during planning.
#[derive(Clone, Default)]
struct Bin {
    sum: Weight,
    /// Each with its index among the items.
    movable: Vec<(usize, Weight)>,
    /// No move out of it was worthwhile in this pass.
    is_settled: bool,
}

fn fill(group_count: usize, items: &[Item]) -> Vec<Bin> {
    let absolute = |item: &Item| Weight {
        size: item.bytes as f64 + BASE.size,
        load: item.load as f64 + BASE.load,
    };
    let share = 1.0 / group_count as f64;
    let mean = items
        .iter()
        .fold(Weight::default(), |sum, item| sum.plus(share, absolute(item)));
    let mut bins = vec![Bin::default(); group_count];
    for (index, item) in items.iter().enumerate() {
        let weight = Weight {
            size: absolute(item).size / mean.size,
            load: absolute(item).load / mean.load,
        };
        if let Some(bin) = bins.get_mut(item.group) {
            bin.sum = bin.sum.plus(1.0, weight);
            bin.movable.extend(item.is_movable.then_some((index, weight)));
        }
    }
    bins
}

/// Tries the group that is emptiest overall, then the smallest, then the least loaded.
fn move_one(bins: &mut [Bin], source: usize) -> Option<()> {
    let from = bins.get(source)?;
    let (target, position) = [(1.0, 1.0), (1.0, 0.0), (0.0, 1.0)]
        .into_iter()
        .find_map(|(size, load)| {
            let target = least(bins, |bin| Some(bin.sum.dot(Weight { size, load })))?;
            let gap = from.sum.plus(-1.0, bins.get(target)?.sum);
            Some((target, least(&from.movable, |(_, weight)| Some(-gain(*weight, gap)?))?))
        })?;
    let [from, to] = bins.get_disjoint_mut([source, target]).ok()?;
    let (item, weight) = from.movable.swap_remove(position);
    (from.sum, to.sum) = (from.sum.plus(-1.0, weight), to.sum.plus(1.0, weight));
    to.movable.push((item, weight));
    Some(())
}

/// What a move across `gap` gains, if the gap exceeds both the tolerance and the account, in the account's direction.
fn gain(weight: Weight, gap: Weight) -> Option<f64> {
    let (along, square) = (weight.dot(gap), weight.dot(weight));
    let is_worthwhile = along > (1.0 + TOLERANCE) * square && along * along > TOLERANCE * TOLERANCE * square;
    is_worthwhile.then_some(along - square)
}

/// The index of the first element with the least key.
fn least<T>(all: &[T], key: impl Fn(&T) -> Option<f64>) -> Option<usize> {
    let keys = all
        .iter()
        .enumerate()
        .filter_map(|(index, one)| Some((index, key(one)?)));
    keys.min_by(|(_, one), (_, other)| one.total_cmp(other))
        .map(|(index, _)| index)
}

/// Two groups may differ by this share of the mean group.
const TOLERANCE: f64 = 0.15;
/// What an account weighs without mail, so that new accounts are spread too.
const BASE: Weight = Weight {
    size: 1_048_576.0,
    load: 10.0,
};
/// Bounds the planning time.
const STEPS_PER_ACCOUNT: usize = 2;

#[cfg(test)]
mod tests {
    use core_types::Entropy;
    use platform::SeededEntropy;

    use super::*;

    fn item(group: usize, gibibytes: u64, load: u64) -> Item {
        Item {
            group,
            bytes: gibibytes << 30,
            load,
            is_movable: true,
        }
    }

    /// Carries out the plan, and returns the number of moves.
    fn rebalance(group_count: usize, items: &mut [Item]) -> usize {
        let moves = plan(group_count, items).into_iter().zip(items);
        moves
            .map(|(group, item)| usize::from(std::mem::replace(&mut item.group, group) != group))
            .sum()
    }

    fn sums(group_count: usize, items: &[Item], value: fn(&Item) -> u64) -> Vec<u64> {
        let mut sums = vec![0; group_count];
        items.iter().for_each(|item| sums[item.group] += value(item));
        sums
    }

    #[test]
    fn nothing_moves_without_a_gain() {
        assert_eq!(rebalance(3, &mut []), 0);
        assert_eq!(rebalance(3, &mut [item(0, 50, 900)]), 0);
        assert_eq!(rebalance(2, &mut [item(0, 1, 0), item(0, 1, 0), item(1, 1, 0)]), 0);
        assert_eq!(
            rebalance(2, &mut [vec![item(0, 1, 5); 104], vec![item(1, 1, 5); 96]].concat()),
            0
        );
    }

    #[test]
    fn empty_accounts_are_spread_by_number() {
        let mut items = [item(0, 0, 0); 12];
        assert_eq!(rebalance(4, &mut items), 9);
        assert_eq!(sums(4, &items, |_| 1), [3; 4]);
    }

    #[test]
    fn one_large_account_moves_instead_of_many_small_ones() {
        let mut items = [vec![item(0, 1, 1000); 20], vec![item(0, 20, 20_000)]].concat();
        assert_eq!(rebalance(2, &mut items), 1);
    }

    #[test]
    fn busy_accounts_are_spread_although_the_sizes_are_even() {
        let mut items = [[item(0, 1, 1000); 4], [item(1, 1, 0); 4]].concat();
        rebalance(2, &mut items);
        assert_eq!(sums(2, &items, |item| item.load), [2000; 2]);
        assert_eq!(sums(2, &items, |_| 1), [4; 2]);
    }

    #[test]
    fn a_fixed_account_counts_and_stays() {
        let fixed = Item {
            is_movable: false,
            ..item(0, 1, 0)
        };
        assert_eq!(plan(2, &[fixed, fixed, fixed, item(0, 1, 0)]), [0, 0, 0, 1]);
    }

    #[test]
    fn fifty_thousand_accounts_fill_new_groups_and_then_stay() {
        let entropy: &dyn Entropy = &SeededEntropy::new(1);
        let account = |number: usize| item(number % 64, 1 << entropy.below(6), 1 << entropy.below(11));
        let mut items: Vec<Item> = (0..50_000).map(account).collect();
        let moves = rebalance(80, &mut items);
        assert!(moves < 5000, "{moves} moves; a fifth of the accounts would be 10,000");
        for sums in [sums(80, &items, |item| item.bytes), sums(80, &items, |item| item.load)] {
            let mean = sums.iter().sum::<u64>() / 80;
            assert!(sums.iter().all(|sum| sum.abs_diff(mean) < mean * 15 / 100), "{sums:?}");
        }
        assert_eq!(rebalance(80, &mut items), 0);
    }
}
