//! Which of the paths between two nodes should have a connection. A path leads from one uplink of this node to one of the other.
//!
//! Not all of them: of 16 uplinks at both ends there are 256. The *cover* has each uplink of both ends at least once, so that
//! any one of them may fail. An uplink for which no path works is tried with all of the other end; one that costs money, only where
//! nothing else leads to the other site.
//!
//! Pure: both ends come to the same cover, since both know the uplinks of both in their order.
//!
//! Not here: dialling (`dial`), which connection carries a request (`selection`).

use std::sync::Arc;

/// One end of a path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct End {
    /// The uplink's name; empty for a node's own socket.
    pub(crate) name: Arc<str>,
    /// Whether what crosses it is paid for.
    pub(crate) is_metered: bool,
    /// Whether it can be dialled.
    pub(crate) lets_in: bool,
}

/// From an uplink of this node to one of the other.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Path {
    pub(crate) ours: Arc<str>,
    pub(crate) theirs: Arc<str>,
    /// The TCP fallback between two uplinks is a path of its own, with its own connection and probation.
    pub(crate) is_tcp: bool,
}

impl Path {
    /// The path between the same uplinks over the other protocol.
    pub(crate) fn twin(&self) -> Self {
        Self {
            is_tcp: !self.is_tcp,
            ..self.clone()
        }
    }
}

/// All paths between two nodes on which one can dial the other.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Paths {
    /// Those that should always have a connection.
    pub(crate) cover: Vec<Path>,
    /// The others that cost nothing.
    pub(crate) rest: Vec<Path>,
    /// Those that cost money at one end at least.
    pub(crate) metered: Vec<Path>,
}

impl Paths {
    pub(crate) fn between(ours: &[End], theirs: &[End]) -> Self {
        let can = |one: &End, other: &End| one.lets_in || other.lets_in;
        let free: Vec<(&End, &End)> = pairs(ours, theirs)
            .filter(|(one, other)| can(one, other) && !one.is_metered && !other.is_metered)
            .collect();
        let all: Vec<(&End, &End)> = pairs(ours, theirs).filter(|(one, other)| can(one, other)).collect();
        // Where there is nothing better, what costs money has to do.
        let base = if free.is_empty() { &all } else { &free };
        let cover = cover(ours, theirs, base);
        let others = |of: &[(&End, &End)], but: &[Path]| -> Vec<Path> {
            let paths = of.iter().map(|(one, other)| path(one, other));
            paths
                .filter(|path| !cover.contains(path) && !but.contains(path))
                .collect()
        };
        let rest = others(base, &[]);
        let metered = others(&all, &rest);
        Self { cover, rest, metered }
    }
}

fn path(one: &End, other: &End) -> Path {
    Path {
        ours: Arc::clone(&one.name),
        theirs: Arc::clone(&other.name),
        is_tcp: false,
    }
}

fn pairs<'a>(ours: &'a [End], theirs: &'a [End]) -> impl Iterator<Item = (&'a End, &'a End)> {
    ours.iter()
        .flat_map(move |one| theirs.iter().map(move |other| (one, other)))
}

/// Each end that is in any of the pairs, at least once. The first of one side goes with the first of the other, and so on; one that
/// cannot go with its partner takes the first with which it can.
fn cover(ours: &[End], theirs: &[End], possible: &[(&End, &End)]) -> Vec<Path> {
    let side = |ends: &'_ [End], is_in: &dyn Fn(&End) -> bool| -> Vec<Arc<str>> {
        ends.iter()
            .filter(|end| is_in(end))
            .map(|end| Arc::clone(&end.name))
            .collect()
    };
    let near = side(ours, &|end| possible.iter().any(|(one, _)| *one == end));
    let far = side(theirs, &|end| possible.iter().any(|(_, other)| *other == end));
    let possible: Vec<Path> = possible.iter().map(|(one, other)| path(one, other)).collect();
    let partners = near
        .iter()
        .cycle()
        .zip(far.iter().cycle())
        .take(near.len().max(far.len()));
    let mut cover: Vec<Path> = partners
        .map(|(one, other)| Path {
            ours: Arc::clone(one),
            theirs: Arc::clone(other),
            is_tcp: false,
        })
        .filter(|path| possible.contains(path))
        .collect();
    // Of both sides, before any is added: so that both nodes come to the same.
    let lacking: Vec<Path> = {
        let ours = near.iter().filter(|end| !cover.iter().any(|path| path.ours == **end));
        let theirs = far.iter().filter(|end| !cover.iter().any(|path| path.theirs == **end));
        let first = |fits: &dyn Fn(&Path) -> bool| possible.iter().find(|path| fits(path)).cloned();
        let for_ours = ours.filter_map(|end| first(&|path: &Path| path.ours == *end));
        let for_theirs = theirs.filter_map(|end| first(&|path: &Path| path.theirs == *end));
        for_ours.chain(for_theirs).collect()
    };
    for path in lacking {
        if !cover.contains(&path) {
            cover.push(path);
        }
    }
    cover
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// Ends that cost money or not, and let in or not.
    fn ends(prefix: &str, kinds: &[(bool, bool)]) -> Vec<End> {
        let end = |(number, (is_metered, lets_in)): (usize, &(bool, bool))| End {
            name: format!("{prefix}{number}").into(),
            is_metered: *is_metered,
            lets_in: *lets_in,
        };
        kinds.iter().enumerate().map(end).collect()
    }

    fn turned(paths: &[Path]) -> BTreeSet<Path> {
        let turn = |path: &Path| Path {
            ours: Arc::clone(&path.theirs),
            theirs: Arc::clone(&path.ours),
            is_tcp: false,
        };
        paths.iter().map(turn).collect()
    }

    /// Up to three ends, each metered or not, and letting in or not.
    fn sides() -> Vec<Vec<(bool, bool)>> {
        let kind = |bits: usize| (bits & 1 > 0, bits & 2 > 0);
        let mut sides = vec![Vec::new()];
        for count in 1..=3_u32 {
            let all = 0..4_usize.pow(count);
            sides.extend(all.map(|number| (0..count).map(|place| kind(number >> (2 * place))).collect()));
        }
        sides
    }

    #[test]
    fn each_uplink_that_can_be_is_covered_each_path_named_once_and_both_ends_agree() {
        for (one, other) in sides()
            .iter()
            .flat_map(|one| sides().into_iter().map(move |other| (one.clone(), other)))
        {
            let (ours, theirs) = (ends("a", &one), ends("b", &other));
            let paths = Paths::between(&ours, &theirs);
            let all: Vec<&Path> = [&paths.cover, &paths.rest, &paths.metered]
                .into_iter()
                .flatten()
                .collect();
            let possible: BTreeSet<Path> = pairs(&ours, &theirs)
                .filter(|(one, other)| one.lets_in || other.lets_in)
                .map(|(one, other)| path(one, other))
                .collect();
            assert_eq!(all.len(), possible.len());
            assert_eq!(all.into_iter().cloned().collect::<BTreeSet<_>>(), possible);
            for path in paths.rest.iter().chain(&paths.cover) {
                assert!(paths.cover.iter().any(|covered| covered.ours == path.ours), "{path:?}");
                assert!(
                    paths.cover.iter().any(|covered| covered.theirs == path.theirs),
                    "{path:?}"
                );
            }
            assert!(paths.cover.len() <= ours.len() + theirs.len());
            let there = Paths::between(&theirs, &ours);
            assert_eq!(turned(&there.cover), paths.cover.iter().cloned().collect());
            assert_eq!(turned(&there.metered), paths.metered.iter().cloned().collect());
        }
    }

    #[test]
    fn what_costs_money_is_no_part_of_the_cover_unless_there_is_nothing_else() {
        let (free, metered) = ((false, true), (true, true));
        let paths = Paths::between(&ends("a", &[free, metered]), &ends("b", &[free, free]));
        assert_eq!((paths.cover.len(), paths.rest.len(), paths.metered.len()), (2, 0, 2));
        let paths = Paths::between(&ends("a", &[metered]), &ends("b", &[free, free]));
        assert_eq!((paths.cover.len(), paths.metered.len()), (2, 0));
    }
}
