//! Stores the login changes that wait for the directory's quorum, passes them to every reachable node, and merges them.
//!
//! Every node that has a change does all three, so the change outlives the node that took it. Nothing runs while there
//! is none.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::{Arc, Weak};
use std::time::Duration;

use async_trait::async_trait;
use core_types::NodeId;
use directory::PendingStore;
use futures_util::future::{join, join_all};
use raft::log::GroupKey;
use serde::{Deserialize, Serialize};
use state::directory::logins::{LoginChange, PendingLogins};
use tokio::time::{Instant, sleep};
use transport::{Class, Handler, Protocol, Refused, ServiceId};

use super::{INTERVAL, TIMEOUT, on_disk};
use crate::{Cluster, files};

/// Puts the stored changes in force, and accepts those of other nodes.
pub(crate) fn open(cluster: &Arc<Cluster>) {
    let stored = files::read_value::<PendingLogins>(cluster.disk.as_ref(), FILE).unwrap_or_else(|error| {
        tracing::error!(%error, "cannot read the pending login changes; repeat them unless another node has them");
        None
    });
    let directory = cluster.store.directory();
    directory.set_pending_store(Arc::new(Store(Arc::downgrade(cluster))), stored.unwrap_or_default());
    cluster.transport.register(
        PendingProtocol::SERVICE,
        Arc::new(PendingService(Arc::downgrade(cluster))),
    );
}

/// Learns of the login changes that a starting node has missed, from the peers and from the quorum if there is one.
pub(crate) async fn catch_up(cluster: &Cluster) {
    let (peers, rpc) = (cluster.reachable_peers(), cluster.transport.as_ref());
    let calls = peers
        .iter()
        .map(|node| PendingProtocol::call(rpc, *node, Class::Store, &Request::Share, TIMEOUT));
    join_all(calls).await;
    // After the peers, which forget a change once the directory has it.
    if !peers.is_empty() {
        _ = tokio::time::timeout(2 * INTERVAL, cluster.store.directory().confirm()).await;
    }
}

pub(super) async fn run(cluster: &Cluster) {
    join(share_loop(cluster), merge_loop(cluster)).await;
}

/// Keeps the lockouts and passwords of an ended directory replica in force, in case the link fails before its merge.
/// Returns false while the new replica cannot be compared with it yet.
pub(crate) async fn carry_over(cluster: &Cluster, ended: GroupKey) -> bool {
    let directory = cluster.store.directory();
    if !matches!(directory.query(|reader| reader.cluster()).await, Ok(Some(_))) {
        return false;
    }
    let carried = match cluster.survivors.ended_logins(ended).await {
        Ok(logins) => directory
            .add_pending_logins(logins)
            .await
            .map_err(|error| error.to_string()),
        Err(error) => Err(error.to_string()),
    };
    if let Err(error) = carried {
        tracing::warn!(
            error,
            "login changes from before the directory's recovery do not hold until they are merged"
        );
    }
    true
}

struct PendingProtocol;

impl Protocol for PendingProtocol {
    type Request = Request;
    type Response = ();
    const SERVICE: ServiceId = ServiceId(48);
    const VERSION: u8 = 1;
}

#[derive(Serialize, Deserialize)]
enum Request {
    Store(Vec<LoginChange>),
    /// The caller is starting, and waits until it has been sent what is pending.
    Share,
}

struct PendingService(Weak<Cluster>);

impl Handler<PendingProtocol> for PendingService {
    async fn handle(&self, from: NodeId, request: Request) -> Result<(), Refused> {
        let cluster = self
            .0
            .upgrade()
            .ok_or_else(|| Refused::because("the node is stopping"))?;
        let directory = cluster.store.directory();
        match request {
            Request::Store(changes) => directory.add_pending_logins(changes).await.map_err(Refused::because),
            Request::Share => {
                let changes = Vec::from_iter(directory.pending_logins().values().cloned());
                if !changes.is_empty() {
                    push(&cluster, vec![from], changes).await;
                }
                Ok(())
            }
        }
    }
}

transport::impl_service!(PendingService, PendingProtocol);

struct Store(Weak<Cluster>);

#[async_trait]
impl PendingStore for Store {
    async fn save(&self, pending: Arc<PendingLogins>) -> Result<(), String> {
        let cluster = self.0.upgrade().ok_or("the node is stopping")?;
        let saved = on_disk(&cluster, move |disk| match pending.is_empty() {
            true => Ok(files::remove(disk, FILE)?),
            false => Ok(files::write_value(disk, FILE, &*pending)?),
        });
        saved
            .await
            .map_err(|error| format!("it has no quorum, and this node cannot store the change: {error}"))
    }

    async fn share(&self, change: LoginChange) {
        if let Some(cluster) = self.0.upgrade() {
            push(&cluster, cluster.reachable_peers(), vec![change]).await;
        }
    }
}

/// Pushes the pending changes to each reachable node that does not have the current set.
async fn share_loop(cluster: &Cluster) -> Infallible {
    let directory = cluster.store.directory();
    let mut pushed: BTreeMap<NodeId, Arc<PendingLogins>> = BTreeMap::new();
    loop {
        directory.wait_for_pending_logins().await;
        let pending = directory.pending_logins();
        let mut peers = cluster.reachable_peers();
        pushed.retain(|node, sent| peers.contains(node) && Arc::ptr_eq(sent, &pending));
        peers.retain(|node| !pushed.contains_key(node));
        let changes = pending.values().cloned().collect();
        for node in push(cluster, peers, changes).await {
            pushed.insert(node, Arc::clone(&pending));
        }
        sleep(INTERVAL).await;
    }
}

/// Retries the merge into the directory for as long as changes are pending.
async fn merge_loop(cluster: &Cluster) -> Infallible {
    let directory = cluster.store.directory();
    let worker = cluster.workers.register("pending-logins");
    loop {
        directory.wait_for_pending_logins().await;
        let pending = directory.pending_logins();
        let since = Instant::now();
        while Arc::ptr_eq(&pending, &directory.pending_logins()) && !pending.is_empty() {
            let run = worker.start();
            if let Err(error) = directory
                .merge_pending_logins(since.elapsed() > UNKNOWN_ACCOUNT_GRACE)
                .await
            {
                run.fail(&error);
            }
            run.finish();
            sleep(INTERVAL).await;
        }
    }
}

/// Returns the nodes that have stored the changes.
async fn push(cluster: &Cluster, nodes: Vec<NodeId>, changes: Vec<LoginChange>) -> Vec<NodeId> {
    let request = &Request::Store(changes);
    let calls = nodes.into_iter().map(|node| async move {
        let stored = PendingProtocol::call(cluster.transport.as_ref(), node, Class::Store, request, TIMEOUT).await;
        stored.is_ok().then_some(node)
    });
    join_all(calls).await.into_iter().flatten().collect()
}

const FILE: &str = "pending-logins";
/// How long a change of an unknown account is kept. After a recovery, the account may still return from an old replica.
const UNKNOWN_ACCOUNT_GRACE: Duration = Duration::from_secs(3600);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_formats_are_stable() {
        fixtures::v7!().check::<Request>("pending-logins-request", PendingProtocol::VERSION);
        fixtures::v7!().check::<PendingLogins>("pending-logins-file", 1);
    }
}
