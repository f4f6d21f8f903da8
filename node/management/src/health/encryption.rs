//! The check for nodes that store mail unencrypted in a cluster that encrypts.

use admin_api::settings::{ENCRYPTION_REQUIRED, ON, PLAIN_NODES, is_plain_node};
use admin_api::{Check, HealthCode, NodeStatus, Status};
use cluster::Cluster;

pub(super) async fn assess(cluster: &Cluster, status: &mut Status) {
    let required = cluster.setting(ENCRYPTION_REQUIRED.name).await.ok().flatten();
    let plain_nodes = cluster.setting(PLAIN_NODES.name).await.ok().flatten();

    let found = check(&status.nodes, required.as_deref() == Some(ON), plain_nodes.as_deref());
    status.checks.extend(found);
}

fn check(nodes: &[NodeStatus], is_required: bool, plain_nodes: Option<&str>) -> Option<Check> {
    if !is_required && nodes.iter().all(|node| node.encrypted != Some(true)) {
        return None;
    }

    let names: Vec<&str> = nodes
        .iter()
        .filter(|node| node.encrypted == Some(false) && !is_plain_node(plain_nodes, &node.name))
        .map(|node| node.name.as_str())
        .collect();
    if names.is_empty() {
        return None;
    }

    let names = names.join(", ");
    let message = match is_required {
        true => format!("the cluster requires encryption at rest, but mail is stored unencrypted on {names}."),
        false => format!(
            "some nodes encrypt, but mail is stored unencrypted on {names}, and can reach a cold tier from there \
             while `encryption.required` is off."
        ),
    };
    Some(HealthCode::NodeNotEncrypted.check(message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plain_node_is_reported_unless_it_was_chosen_or_nothing_encrypts() {
        // Nodes mx1, mx2 and so on: `e` encrypts, `p` is plain, and `?` has not said.
        for (kinds, is_required, plain_nodes, reported) in [
            ("ppp", false, None, None),
            ("ee?", true, None, None),
            ("pp", true, None, Some("on mx1, mx2.")),
            ("eep", false, None, Some("on mx3, and")),
            ("epp", true, Some("mx30, mx2"), Some("on mx3.")),
            ("epp", true, Some("mx3, mx2"), None),
        ] {
            let node = |(node, kind): (u64, char)| NodeStatus {
                node,
                name: format!("mx{node}"),
                encrypted: (kind != '?').then_some(kind == 'e'),
                ..NodeStatus::default()
            };
            let nodes: Vec<NodeStatus> = (1..).zip(kinds.chars()).map(node).collect();

            let message = check(&nodes, is_required, plain_nodes).map(|check| check.message);
            assert_eq!(message.is_some(), reported.is_some(), "{kinds}");
            assert!(
                message.unwrap_or_default().contains(reported.unwrap_or_default()),
                "{kinds}"
            );
        }
    }
}
