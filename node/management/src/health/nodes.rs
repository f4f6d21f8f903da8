//! Checks of the members: which are unreachable, run without serving or are being filled, and whether this node's
//! address is right.

use std::net::SocketAddr;

use admin_api::status::Impairment;
use admin_api::{Check, Fill, GroupStatus, HealthCode, NodeStatus, Status};
use cluster::{Cluster, report};
use core_types::limits::BLOB_COPIES;
use core_types::{GroupId, NodeId};
use futures_util::future::join_all;
use state::rows::GroupRow;
use transport::{Peers, Rpc};

/// Sets each node's impairment and fill, and puts the checks of nodes before the others.
pub(super) async fn assess(cluster: &Cluster, status: &mut Status) {
    if status.nodes.is_empty() {
        fill_in_without_directory(cluster, status);
    }
    let idle = join_all(status.nodes.iter().map(|node| is_not_serving(cluster, status, node)));
    let (idle, fills) = tokio::join!(idle, join_all(status.nodes.iter().map(|node| fill(cluster, node))));
    let mut checks = Vec::new();
    for ((node, is_idle), fill) in status.nodes.iter_mut().zip(idle).zip(fills) {
        node.fill = fill;
        let id = node.node;
        let name = &node.name;
        if !node.is_reachable() {
            let message = format!("node {id} ({name}) is unreachable from this node.");
            checks.push(HealthCode::NodeUnreachable.check(message).about_node(id));
            continue;
        }
        if is_idle && id != status.node {
            let message = format!("node {id} ({name}) is running, but does not serve all of its groups.");
            checks.push(HealthCode::NodeNotServing.check(message).about_node(id));
        }
        let condition = cluster.groups.health().condition(NodeId(id));
        node.impairment = match (condition.stores_blobs(), is_idle) {
            (false, _) => Some(Impairment::StoresNoMail),
            (true, true) => Some(Impairment::NotServing),
            (true, false) => (!condition.accepts_writes()).then_some(Impairment::RefusesWrites),
        };
    }
    checks.extend(lost_address(cluster).filter(|_| status.nodes.len() > 1));
    status.checks.splice(..0, checks);
}

/// The running nodes that are planned as voters, and lack many files or a vote that a group is short of.
pub(super) fn filling(nodes: &[NodeStatus], groups: &[&GroupStatus], planned: &[GroupRow]) -> Vec<Check> {
    let is_member = |id: &&u64| nodes.iter().any(|node| node.node == **id);
    let lacks_vote_of = |row: &GroupRow, node: u64| {
        let group = groups.iter().find(|group| group.group == row.group.0);
        group.is_some_and(|group| {
            let is_short = group.voters.iter().filter(is_member).count() < row.voters.len().min(BLOB_COPIES);
            group.leader.is_some() && is_short && !group.voters.contains(&node)
        })
    };

    let mut checks = Vec::new();
    for node in nodes.iter().filter(|node| node.is_reachable()) {
        let id = node.node;
        let name = &node.name;
        let its_groups: Vec<&GroupRow> = planned.iter().filter(|row| row.voters.contains(&NodeId(id))).collect();
        let short_groups = its_groups.iter().filter(|row| lacks_vote_of(row, id)).count();
        let message = if short_groups > 0 {
            format!("node {id} ({name}) does not vote yet in {short_groups} groups, which have too few voters.")
        } else if node.fill.is_some() && its_groups.iter().any(|row| row.site.is_some()) {
            format!("node {id} ({name}) is still copying stored mail.")
        } else {
            continue;
        };
        checks.push(HealthCode::NodeFilling.check(message).about_node(id));
    }
    checks
}

/// While the directory cannot be read, the saved member list has the nodes, without their names.
fn fill_in_without_directory(cluster: &Cluster, status: &mut Status) {
    let this = cluster.identity.node();
    let mut members = report::members(cluster);
    members
        .entry(this)
        .or_insert_with(|| cluster.config.advertised().unwrap_or_default());
    for (node, address) in members {
        let state = match cluster.transport.is_reachable(node) {
            _ if node == this => "self",
            true => "connected",
            false => "unreachable",
        };
        status.nodes.push(NodeStatus {
            node: node.0,
            name: address.clone(),
            address,
            state: state.to_owned(),
            ..NodeStatus::default()
        });
    }
    if !status.groups.iter().any(|group| group.group == 0) {
        status.groups.insert(0, GroupStatus::default());
    }
    for directory in status.groups.iter_mut().filter(|group| group.group == 0) {
        "closed".clone_into(&mut directory.role);
        if directory.closed.is_none() {
            let message = "group 0: this node waits for a current copy of the directory.".to_owned();
            status.checks.push(HealthCode::ReplicaRepairing.check(message));
        }
    }
}

/// Only nodes of this site are asked, so that a status costs no traffic between sites.
async fn is_not_serving(cluster: &Cluster, status: &Status, node: &NodeStatus) -> bool {
    let is_closed_here = status.groups.iter().any(|group| group.role == "closed");
    let voted = status.all_groups().filter(|group| group.voters.contains(&node.node));
    let voted: Vec<GroupId> = voted.map(|group| GroupId(group.group)).collect();
    if node.node == status.node {
        return is_closed_here || status.severity(HealthCode::ReplicaNotOpened).is_some();
    }
    // A closed replica does not know its voters.
    if voted.is_empty() && !is_closed_here || !node.is_reachable() || cluster.members.is_remote(NodeId(node.node)) {
        return false;
    }
    report::fails_to_serve(cluster, NodeId(node.node), &voted).await
}

/// Likewise, only nodes of this site are asked.
async fn fill(cluster: &Cluster, node: &NodeStatus) -> Option<Fill> {
    if !node.is_reachable() || cluster.members.is_remote(NodeId(node.node)) {
        return None;
    }
    report::fill(cluster, NodeId(node.node)).await
}

/// Behind NAT the machine lacks the address too, but there the other nodes see it at that address.
fn lost_address(cluster: &Cluster) -> Option<Check> {
    let address = cluster.config.foreign_advertised(&cluster.network.local_addresses())?;
    let peers = cluster.transport.peers_status().into_iter();
    let mut seen = peers.filter_map(|peer| peer.observed?.parse::<SocketAddr>().ok());
    let node = cluster.identity.node();
    let message = format!("node {node} advertises {address}, which is not an address of its machine.");
    (!seen.any(|seen| seen.ip().to_canonical() == address)).then(|| HealthCode::NodeAddressLost.check(message))
}

#[cfg(test)]
mod tests {
    use core_types::{Incarnation, SiteId};

    use super::*;

    /// The subjects of the checks, when node 4 has replaced node 3 and node 5 is a learner.
    fn filling_nodes(voting: &[u64], copying: &[u64]) -> Vec<String> {
        let nodes = [1, 2, 4, 5].map(|node| NodeStatus {
            node,
            fill: copying.contains(&node).then(Fill::default),
            ..NodeStatus::default()
        });
        let group = GroupStatus {
            group: 1,
            leader: Some(1),
            voters: voting.to_vec(),
            ..GroupStatus::default()
        };
        let planned = GroupRow {
            group: GroupId(1),
            incarnation: Incarnation(1),
            site: Some(SiteId(1)),
            voters: [1, 2, 4].map(NodeId).to_vec(),
            learners: vec![NodeId(5)],
            account_count: 1,
        };
        let checks = filling(&nodes, &[&group], &[planned]);
        checks.into_iter().filter_map(|check| check.subject).collect()
    }

    #[test]
    fn a_replacement_is_reported_until_it_votes_and_has_its_files() {
        assert_eq!(filling_nodes(&[1, 2], &[]), ["node/4"]);
        assert_eq!(filling_nodes(&[1, 2, 3], &[]), ["node/4"], "a removed node still votes");
        assert_eq!(filling_nodes(&[1, 2, 4], &[4]), ["node/4"]);
        assert_eq!(filling_nodes(&[1, 2, 4], &[5]), [""; 0], "nothing depends on a learner");
        assert_eq!(filling_nodes(&[1, 2, 5], &[]), [""; 0], "a vote moves between members");
    }
}
