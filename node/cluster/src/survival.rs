//! Whether this node's replicas may go on without their majorities, as the directory says.
//!
//! Not here: how they do it (`raft::survivor`).

use std::sync::Arc;
use std::time::Duration;

use raft::survivor::Settings;
use tokio::sync::watch;

use crate::Cluster;

/// The setting's name: seconds, or `never`.
pub(crate) const SURVIVOR_AFTER_SETTING: &str = "survivor_after";
/// What it is in a new cluster, in seconds. Reason: longer than a node takes to start again, shorter than a mail program waits.
pub(crate) const SURVIVOR_AFTER_AT_FIRST: &str = "10";
/// Below it an election could be taken for the end of a majority.
pub(crate) const SURVIVOR_AFTER_MIN: Duration = Duration::from_secs(5);
/// Between two looks at the setting, and at what the other nodes say.
const PAUSE: Duration = Duration::from_secs(1);

/// Looks after groups that lose their majority, for as long as the node runs.
pub(crate) async fn run(cluster: Arc<Cluster>) {
    let (tell, settings) = watch::channel(Settings {
        after: None,
        after_if_behind: cluster.intervals.alone_if_behind,
        is_stranger: false,
    });
    let follow = async {
        loop {
            let peers = cluster.transport.peers_status();
            let is_stranger = peers.iter().any(|peer| peer.refuses_as_stranger);
            tell.send_modify(|settings| settings.is_stranger = is_stranger);
            let read = cluster
                .store
                .directory()
                .query(|reader| reader.setting(SURVIVOR_AFTER_SETTING));
            // What was known stays known while the directory cannot be read.
            if let Ok(setting) = read.await {
                let after = setting.and_then(|text| text.parse().ok()).map(Duration::from_secs);
                tell.send_modify(|settings| settings.after = after.map(|after| after.max(SURVIVOR_AFTER_MIN)));
            }
            tokio::time::sleep(PAUSE).await;
        }
    };
    tokio::join!(follow, cluster.survivors.clone().run(settings));
}
