//! Builds the spam and virus filter for the SMTP listeners.

use std::sync::Arc;

use ::filter::{Filter, Parts, Stops};
use cluster::Cluster;
use core_types::BlockingPool;
use tokio::task::JoinSet;

pub(super) fn start(
    cluster: &Cluster,
    pool: Arc<dyn BlockingPool>,
    parts: Parts,
    stops: &Stops,
    tasks: &mut JoinSet<()>,
) -> Filter {
    tasks.spawn(stops.clone().run(cluster.workers.register("filter-stops")));
    Filter::new(cluster.store.clone(), pool, Arc::new(parts), stops.clone())
}
