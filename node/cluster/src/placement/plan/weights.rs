//! The weights by which a large site shares out votes and replicas: each node's disk in eighths of the site's largest.
//!
//! The steps are coarse, so that disks of nearly the same size cause no moves.

use std::collections::BTreeMap;

use core_types::limits::SITE_REPLICAS;
use core_types::{NodeId, SiteId};

/// The weight of the largest disk.
pub(crate) const FULL: usize = 8;
/// A multiple of every weight.
pub(super) const SCALE: usize = 840;

/// The weights of these store nodes, each given with its site and the size of its disk.
///
/// A node that is left out has the full weight: its size is unknown, or every node of its site holds every group anyway.
pub(crate) fn of_disks(disks: &[(SiteId, NodeId, Option<u64>)]) -> BTreeMap<NodeId, usize> {
    let weight = |(site, node, bytes): &(SiteId, NodeId, Option<u64>)| {
        let neighbours = disks.iter().filter(|(other, ..)| other == site);
        let largest = neighbours.clone().filter_map(|(.., bytes)| *bytes).max()?;
        let sixteenths = (*bytes)?.saturating_mul(2 * FULL as u64).checked_div(largest)?;
        let eighths = usize::try_from(sixteenths.div_ceil(2)).ok()?;
        (neighbours.count() > SITE_REPLICAS).then_some((*node, eighths.clamp(1, FULL)))
    };
    disks.iter().filter_map(weight).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_clearly_different_disks_of_a_large_site_weigh_differently() {
        let weights = |sizes: &[Option<u64>]| {
            let disks = (1..).zip(sizes).map(|(node, size)| (SiteId(1), NodeId(node), *size));
            Vec::from_iter(of_disks(&Vec::from_iter(disks)).into_values())
        };
        let sizes = [Some(4000), Some(3840), Some(2000), Some(960), Some(10), None];
        assert_eq!(weights(&sizes), [8, 8, 4, 2, 1]);
        assert!(weights(&sizes[..5]).is_empty());
    }
}
