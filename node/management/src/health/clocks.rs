//! Health checks of clocks: measured differences, and handshakes that fail because of one.

use admin_api::{Check, HealthCode, NodeStatus};
use cluster::Cluster;
use core_types::NodeId;
use transport::ValidityRefusal;

use super::in_words;

pub(super) fn all(cluster: &Cluster, nodes: &[NodeStatus]) -> Vec<Check> {
    let name = |id: NodeId| match nodes.iter().find(|node| node.node == id.0) {
        Some(node) => format!("node {id} ({})", node.name),
        None => format!("node {id}"),
    };
    let side = |is_ahead| if is_ahead { "ahead of" } else { "behind" };
    let (skews, known) = cluster.clocks.skews();
    // If most clocks differ from this node's in the same direction, this one is wrong.
    let own = [false, true].into_iter().find_map(|is_ahead| {
        let others = || skews.iter().filter(move |skew| skew.is_ahead != is_ahead);
        let by = others().map(|skew| skew.by).min()?;
        (2 * others().count() > known + 1).then_some((is_ahead, by))
    });
    let mut messages: Vec<String> = match own {
        Some((is_ahead, by)) => {
            let (this, by, side) = (name(cluster.identity.node()), in_words(by), side(is_ahead));
            vec![format!(
                "the clock of this node, {this}, is {by} {side} the other nodes'."
            )]
        }
        None => skews
            .iter()
            .map(|skew| {
                let (node, by, side) = (name(skew.node), in_words(skew.by), side(skew.is_ahead));
                format!("the clock of {node} is {by} {side} this node's.")
            })
            .collect(),
    };
    for peer in cluster.transport.peers_status() {
        let node = name(peer.node);
        messages.extend(peer.validity_refusal.map(|refusal| match refusal {
            ValidityRefusal::ByThisNode => format!(
                "this node refuses the certificate of {node} as not valid yet or expired; this node's clock is \
                 probably wrong."
            ),
            ValidityRefusal::ByPeer => format!(
                "{node} refuses this node's certificate as not valid yet or expired; that node's clock is probably \
                 wrong."
            ),
        }));
    }
    let checks = messages.into_iter().map(|message| HealthCode::ClockSkew.check(message));
    checks.collect()
}
