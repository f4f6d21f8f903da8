//! Builds the node's clients of external scanners, and starts their health probes.

use std::sync::Arc;

use cluster::Cluster;
use config::Role;
use scanners::{Manager, Scanners, SystemSockets};
use tokio::task::JoinSet;

pub(super) fn open(cluster: &Cluster) -> Manager {
    let scanners = Scanners::new(cluster.store.clone(), Arc::new(SystemSockets), &cluster.config.hostname);
    let rpc = Arc::<transport::Transport>::clone(&cluster.transport);
    Manager::new(scanners, rpc, cluster.config.has_role(Role::Front))
}

pub(super) fn start(cluster: &Cluster, manager: &Manager, tasks: &mut JoinSet<()>) {
    cluster.transport.register(Manager::SERVICE, manager.service());
    if cluster.config.has_role(Role::Front) {
        tasks.spawn(manager.scanners().watch(cluster.workers.register("scanners")));
    }
}
