//! Builds and starts the node's part in held mail and the daily report.

use std::io;
use std::sync::{Arc, Weak};

use admin::{GroupService, Node as _};
use admin_api::Status;
use admin_api::daily_report::Counts;
use async_trait::async_trait;
use cluster::{Cluster, StartError};
use core_types::BlockingPool;
use filter::daily_report::{self, DailyReport, Dependencies, Source};
use filter::hold::{self, Holds, Leaders};
use management::Backend;
use tokio::task::JoinSet;
use trace::Recorder;
use transport::Rpc;

/// Builds both, and registers their services and that of the queues before this node can lead a group.
pub(super) fn open(backend: &Arc<Backend>, pool: Arc<dyn BlockingPool>) {
    let cluster = &backend.cluster;
    let rpc: Arc<dyn Rpc> = cluster.transport.clone();
    let holds = Holds::new(cluster.store.clone(), Arc::clone(&rpc), leaders(cluster));
    let report = Arc::new(DailyReport::new(Dependencies {
        store: cluster.store.clone(),
        rpc,
        leaders: leaders(cluster),
        source: Arc::new(ThisNode(Arc::downgrade(backend))),
        disk: Arc::clone(&cluster.disk),
        pool,
    }));
    cluster.transport.register(hold::SERVICE, Arc::new(holds.clone()));
    cluster.transport.register(daily_report::SERVICE, report.clone());
    let (store, node) = (cluster.store.clone(), Arc::<Backend>::downgrade(backend));
    cluster
        .transport
        .register(GroupService::ID, Arc::new(GroupService::new(store, node)));
    backend.hold.get_or_init(|| (holds, report));
}

pub(super) fn start(backend: &Backend, tasks: &mut JoinSet<()>) {
    let Some((holds, report)) = backend.hold.get().cloned() else {
        return;
    };
    let workers = &backend.cluster.workers;
    tasks.spawn(holds.run(workers.register("hold-expiry")));
    // The nodes of a simulation share one log, and count nothing.
    if Recorder::installed().is_some() {
        tasks.spawn(report.run(workers.register("daily-report")));
    }
}

/// Saves the day's counts.
pub(super) async fn close(backend: &Backend) {
    if let Some((_, report)) = backend.hold.get().filter(|_| Recorder::installed().is_some()) {
        report.close().await;
    }
}

/// Opens the socket that can only list held mail, if one is configured. Call it after the admin socket is open.
pub(super) async fn bind_list_socket(backend: &Arc<Backend>, listeners: &mut JoinSet<()>) -> Result<(), StartError> {
    let cluster = &backend.cluster;
    let Some(directory) = &cluster.config.listen.hold_list else {
        return Ok(());
    };
    let path = directory.join(admin_client::SOCKET);
    let listener = crate::listen::bind_unix(&path, 0o660).await.map_err(|error| {
        let advice = "listen.hold_list must name a directory of its own that the node may write to";
        let text = format!("cannot create {}: {error}; {advice}", path.display());
        StartError::AdminSocket(io::Error::new(error.kind(), text))
    })?;
    let node: Arc<dyn admin::Node> = backend.clone();
    let (store, shutdown) = (cluster.store.clone(), cluster.shutdown.clone());
    listeners.spawn(async move {
        let until = async move { shutdown.stopped().await };
        if let Err(error) = admin::serve_hold_list(listener, store, node, until).await {
            tracing::error!(%error, "the socket for listing held mail failed");
        }
    });
    Ok(())
}

fn leaders(cluster: &Arc<Cluster>) -> Leaders {
    let cluster = Arc::clone(cluster);
    Arc::new(move |group| {
        if cluster.store.groups().alone(group).is_some() {
            return Some(cluster.identity.node());
        }
        let mut proxied = cluster.survivors.proxied_groups().into_iter();
        let survivor = proxied.find_map(|(id, survivor)| (id == group).then_some(survivor));
        survivor.or_else(|| cluster.groups.group(group)?.status().leader)
    })
}

/// Weak, because the back end holds the report.
struct ThisNode(Weak<Backend>);

#[async_trait]
impl Source for ThisNode {
    fn take_counts(&self) -> Counts {
        let backend = self.0.upgrade();
        backend.map_or_else(Counts::new, |backend| backend.trace.recorder().tally().take())
    }

    async fn status(&self) -> Option<Status> {
        self.0.upgrade()?.status().await.ok()
    }
}
