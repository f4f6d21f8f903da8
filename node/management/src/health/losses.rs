//! Checks of mail that is or may be lost: messages without content, replaced nodes and rolled-back sites.

use admin_api::{Check, HealthCode};
use cluster::Cluster;
use cluster::membership::replaced;
use cluster::survey::lost;
use directory::rollbacks;

pub(super) async fn all(cluster: &Cluster) -> Vec<Check> {
    let mut checks = Vec::from_iter(lost_messages(cluster).await);
    // A directory that cannot be read has its own check.
    for node in replaced::list(cluster).await.unwrap_or_default() {
        let message = format!(
            "node {} ({}) started with an empty data directory and was replaced; its old volume may hold mail that \
             no other node has.",
            node.node, node.name
        );
        checks.push(HealthCode::NodeReplaced.check(message).about_node(node.node));
    }

    let sites = rollbacks::list(cluster.store.directory(), ACCOUNTS_NAMED_MAX).await;
    let sites = sites.unwrap_or_default();
    let rollback = &cluster.repairs.rollback;
    if sites.is_empty() && rollback.has_unrecorded_loss() && rollback.problem().is_none() {
        let message = "a site was recovered from older disk images, and its later mail is lost. `everpost lost list` \
                       has the details once the directory has a quorum and the cluster is upgraded.";
        checks.push(HealthCode::MailRolledBack.check(message.to_owned()));
    }
    for site in sites {
        let mut check = HealthCode::MailRolledBack.check(format!("{site}."));
        check.subject = Some(format!("site/{}", site.site));
        checks.push(check);
    }
    checks
}

async fn lost_messages(cluster: &Cluster) -> Option<Check> {
    let (count, messages) = lost::local(cluster, MESSAGES_NAMED_MAX + 1).await;
    if count == 0 {
        return None;
    }

    let mut text = format!("no node has the bodies of {count} messages");
    for (index, message) in messages.iter().enumerate() {
        text.push_str(if index == 0 { ": " } else { "; " });
        match index < MESSAGES_NAMED_MAX {
            true => text.push_str(&message.to_string()),
            false => text.push_str("and more"),
        }
    }
    Some(HealthCode::MessagesLost.check(format!("{text}.")))
}

const MESSAGES_NAMED_MAX: usize = 5;
const ACCOUNTS_NAMED_MAX: usize = 5;
