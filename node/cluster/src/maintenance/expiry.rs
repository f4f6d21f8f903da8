//! Runs the expiry of Trash and Junk in the groups that this node leads.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use admin_types::settings::TRASH_EXPIRE_AFTER;
use core_types::GroupId;
use mailstore::Expiry;
use tokio::time::{Instant, sleep};

use crate::Cluster;

/// Between two passes, unless the lifetime is short. A restart or a change of leader delays expiry by up to this time.
const PASS_INTERVAL: Duration = Duration::from_secs(3600);
/// Between two reads of the setting.
const SETTING_INTERVAL: Duration = Duration::from_secs(5);
/// Between two reads of the setting during a pass.
const RECHECK_INTERVAL: Duration = Duration::from_millis(200);

pub(super) async fn run(cluster: Arc<Cluster>) {
    let worker = cluster.workers.register("trash-expiry");
    let mut expiries = BTreeMap::new();
    let mut last_pass = Instant::now();
    loop {
        worker.tick(SETTING_INTERVAL).await;
        let run = worker.start();
        let Some(wanted) = lifetime(&cluster).await else {
            continue;
        };
        if last_pass.elapsed() < PASS_INTERVAL.min(wanted / 10) {
            continue;
        }
        last_pass = Instant::now();
        for group in cluster.store.groups().groups_at_home() {
            if !leads_mailbox_group(&cluster, group) {
                continue;
            }
            let expiry = expiries
                .entry(group)
                .or_insert_with(|| Expiry::new(cluster.store.clone(), group));
            // An administrator who has set too short a time can stop the pass.
            let outdated = async {
                while leads_mailbox_group(&cluster, group) && lifetime(&cluster).await == Some(wanted) {
                    sleep(RECHECK_INTERVAL).await;
                }
            };
            let result = tokio::select! {
                biased;
                () = outdated => Ok(()),
                result = expiry.pass(wanted) => result,
            };
            if let Err(error) = result {
                run.fail(&format!("group {group}: {error}"));
                tracing::info!(%group, %error, "the expiry of Trash and Junk is postponed");
            }
        }
    }
}

/// How long mail stays in Trash and Junk. `None` if expiry is off or the directory cannot be read.
async fn lifetime(cluster: &Cluster) -> Option<Duration> {
    let stored = cluster.setting(TRASH_EXPIRE_AFTER.name).await;
    TRASH_EXPIRE_AFTER.duration(stored.ok()?.as_deref())
}

fn leads_mailbox_group(cluster: &Cluster, group: GroupId) -> bool {
    group != GroupId::DIRECTORY && crate::leads(&cluster.groups, group)
}
