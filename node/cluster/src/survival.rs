//! Whether this node's replicas may go on without their majorities, as the directory says.
//!
//! Not here: how they do it (`raft::survivor`).

use std::sync::Arc;
use std::time::Duration;

use admin_api::settings::SURVIVOR_AFTER;
use raft::survivor::Settings;
use tokio::sync::watch;

use crate::Cluster;

/// Between two looks at the setting, and at what the other nodes say.
const PAUSE: Duration = Duration::from_secs(1);

/// Looks after groups that lose their majority, for as long as the node runs.
pub(crate) async fn run(cluster: Arc<Cluster>) {
    let (tell, settings) = watch::channel(Settings {
        after: None,
        after_if_behind: cluster.intervals.alone_if_behind,
        is_stranger: false,
    });
    let worker = cluster.workers.register("survivor-settings");
    let follow = async {
        loop {
            let run = worker.start();
            let peers = cluster.transport.peers_status();
            let is_stranger = peers.iter().any(|peer| peer.refuses_as_stranger);
            tell.send_modify(|settings| settings.is_stranger = is_stranger);
            let read = cluster
                .store
                .directory()
                .query(|reader| reader.setting(SURVIVOR_AFTER.name));
            // What was known stays known while the directory cannot be read.
            if let Ok(setting) = read.await.inspect_err(|error| run.fail(error)) {
                tell.send_modify(|settings| settings.after = SURVIVOR_AFTER.duration(setting.as_deref()));
            }
            run.finish();
            tokio::time::sleep(PAUSE).await;
        }
    };
    tokio::join!(follow, cluster.survivors.clone().run(settings));
}
