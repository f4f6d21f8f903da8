//! Installs the Sieve planner, and starts the sweep of its markers.

use std::sync::Arc;

use cluster::{Cluster, leads};
use core_types::BlockingPool;
use groupware::Groupware;
use scripts::SievePlanner;
use tokio::task::JoinSet;

/// Call it before the queue worker and the listeners start.
pub(super) fn start(cluster: &Cluster, groupware: &Groupware, pool: Arc<dyn BlockingPool>, tasks: &mut JoinSet<()>) {
    let planner = SievePlanner::new(
        pool,
        groupware,
        &cluster.config.hostname,
        |directory, submitter, header| {
            Box::pin(async move {
                mailauth::Provenance::of(submitter, header)
                    .forges_local_domain(directory)
                    .await
            })
        },
    );
    cluster.store.set_planner(Arc::new(planner));
    let (groups, worker) = (cluster.groups.clone(), cluster.workers.register("sieve"));
    let leads = Arc::new(move |group| leads(&groups, group));
    tasks.spawn(scripts::sweep_markers(cluster.store.clone(), leads, worker));
}
