//! Tells the floating address and the edges how well this node can serve clients.
//!
//! It sends no requests, so idle groups stay quiesced.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use cluster::Cluster;
use core_types::NodeId;
use state::rows::GroupRow;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use transport::Rpc as _;
use vip::Health;

/// Competes for the address until the node stops.
pub(super) async fn run(cluster: Arc<Cluster>, address: Ipv4Addr, trouble: Arc<vip::Trouble>) {
    let (sender, health) = watch::channel(Health::Healthy);
    let monitor = async {
        loop {
            let assessed = timeout(ASSESS_TIMEOUT, assess(&cluster)).await;
            sender.send_replace(assessed.ok().flatten().unwrap_or(Health::Failed));
            sleep(ASSESS_INTERVAL).await;
        }
    };
    tokio::select! {
        biased;
        () = vip::run(address, health, trouble, cluster.shutdown.clone()) => {}
        () = monitor => {}
    }
}

/// Lets the edges prefer a healthier node.
pub(super) async fn inform_edges(cluster: Arc<Cluster>, edges: Arc<management::Edges>) {
    loop {
        if !cluster.uplinks.edges().is_empty() {
            edges.set_health(match timeout(ASSESS_TIMEOUT, assess(&cluster)).await {
                Ok(Some(Health::Healthy)) => edge::Health::Healthy,
                Ok(Some(Health::Degraded)) => edge::Health::Degraded,
                _ => edge::Health::Failed,
            });
        }
        sleep(ASSESS_INTERVAL).await;
    }
}

/// `None` if the directory cannot be read or the disk takes no mail.
async fn assess(cluster: &Cluster) -> Option<Health> {
    cluster.store.check_room(0).await.ok()?;
    let is_sick = cluster::maintenance::vitals::should_shed_clients(cluster);
    let mut groups = cluster.store.directory().query(|reader| reader.groups()).await.ok()?;
    groups.retain(|row| row.site == Some(cluster.identity.site()));
    let each = groups.iter().map(|row| of_group(cluster, row));
    let overall = each.reduce(|one, other| if one == other { one } else { Health::Degraded });
    match overall.unwrap_or(Health::Healthy) {
        // Not failed: the healthier node may have no floating address.
        Health::Healthy if is_sick => Some(Health::Degraded),
        overall => Some(overall),
    }
}

/// A group needs no replica on this node: its voters serve it remotely.
fn of_group(cluster: &Cluster, row: &GroupRow) -> Health {
    let groups = cluster.store.groups();
    if groups.alone(row.group).is_some() {
        return Health::Degraded;
    }
    let answers = |node: &&NodeId| match **node == cluster.identity.node() {
        true => groups.can_serve(row.group),
        false => cluster.transport.is_reachable(**node),
    };
    match row.voters.iter().filter(answers).count() {
        count if count > row.voters.len() / 2 => Health::Healthy,
        // The voter may be a survivor.
        1.. if !groups.can_serve(row.group) => Health::Degraded,
        _ => Health::Failed,
    }
}

const ASSESS_INTERVAL: Duration = Duration::from_secs(2);
/// A disk or an index that takes longer counts as failed.
const ASSESS_TIMEOUT: Duration = Duration::from_secs(5);
