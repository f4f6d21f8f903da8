//! The check for groups that would lose their quorum with one failure domain, although their site has enough domains.

use std::collections::BTreeSet;

use admin_api::{Check, GroupStatus, HealthCode, NodeStatus};
use core_types::limits::BLOB_COPIES;

pub(crate) fn check(nodes: &[NodeStatus], group: &GroupStatus) -> Option<Check> {
    let voters = || nodes.iter().filter(|node| group.voters.contains(&node.node));
    let sharing = |one: &NodeStatus| {
        let same = voters().filter(|other| (&other.site, &other.failure_domain) == (&one.site, &one.failure_domain));
        same.count()
    };
    let crowded = voters().find(|node| sharing(node) > 1 && node.failure_domain.is_some())?;
    let candidates = nodes.iter().filter(|node| node.site == crowded.site && node.may_vote());
    // A node without a label is a domain of its own.
    let domains: BTreeSet<_> = candidates
        .map(|node| node.failure_domain.as_ref().ok_or(node.node))
        .collect();
    let message = format!(
        "group {} has most of its voters in failure domain {}.",
        group.group,
        crowded.failure_domain.as_ref()?
    );
    (group.voters.len() == BLOB_COPIES && domains.len() >= BLOB_COPIES)
        .then(|| HealthCode::SharedFailureDomain.check(message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shared_domain_is_reported_only_if_it_can_be_avoided() {
        // The first three nodes vote. `-` has no label, and `F` is a front-only node in a domain of its own.
        for (domains, is_reported) in [
            ("abca", false),
            ("aabc", true),
            ("aabb", false),
            ("aab-", true),
            ("aabF", false),
            ("--ab", false),
        ] {
            let node = |(node, domain): (u64, char)| NodeStatus {
                node,
                duty: "active".to_owned(),
                roles: vec![if domain == 'F' { "front" } else { "store" }.to_owned()],
                failure_domain: (domain != '-').then(|| domain.to_string()),
                ..NodeStatus::default()
            };
            let nodes: Vec<NodeStatus> = (1..).zip(domains.chars()).map(node).collect();
            let group = GroupStatus {
                voters: vec![1, 2, 3],
                ..GroupStatus::default()
            };
            assert_eq!(check(&nodes, &group).is_some(), is_reported, "{domains}");
        }
    }
}
