//! Checks of mail that is or may be lost: messages without content, replaced nodes and rolled-back sites.

use std::time::Duration;

use admin_api::lost::LostMessage;
use admin_api::{Check, HealthCode};
use cluster::Cluster;
use cluster::membership::replaced;
use cluster::survey::lost;
use directory::rollbacks;
use parking_lot::Mutex;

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

    let text = format!("no node has the bodies of {count} messages{}.", first_of(&messages));
    Some(HealthCode::MessagesLost.check(text))
}

/// The messages that the cold tier has lost. The tier knows only their blobs.
#[derive(Default)]
pub(crate) struct TierLosses(Mutex<Vec<LostMessage>>);

impl TierLosses {
    /// Looks the messages up whenever the lost blobs change.
    pub(crate) async fn follow(&self, cluster: &Cluster) {
        let worker = cluster.workers.register("tier-losses");
        let mut known = Vec::new();
        loop {
            worker.tick(TIER_LOOK_INTERVAL).await;
            let blobs = Vec::from_iter(cluster.store.blobs().lost_in_tier());
            if blobs != known {
                let _run = worker.start();
                let mut messages = lost::owners_of(cluster, &blobs).await;
                messages.truncate(MESSAGES_NAMED_MAX + 1);
                *self.0.lock() = messages;
                known = blobs;
            }
        }
    }

    /// Adds them to the tier's check.
    pub(crate) fn name_in(&self, checks: &mut [Check]) {
        let messages = self.0.lock();
        let check = checks.iter_mut().find(|check| check.is(HealthCode::TierMessagesLost));
        if let Some(check) = check.filter(|_| !messages.is_empty()) {
            check.message = format!("{} These are affected{}.", check.message, first_of(&messages));
        }
    }
}

/// The end of a sentence that lists the first messages.
fn first_of(messages: &[LostMessage]) -> String {
    let mut text = String::new();
    for (index, message) in messages.iter().enumerate() {
        text.push_str(if index == 0 { ": " } else { "; " });
        match index < MESSAGES_NAMED_MAX {
            true => text.push_str(&message.to_string()),
            false => text.push_str("and more"),
        }
    }
    text
}

const TIER_LOOK_INTERVAL: Duration = Duration::from_secs(10);
const MESSAGES_NAMED_MAX: usize = 5;
const ACCOUNTS_NAMED_MAX: usize = 5;
