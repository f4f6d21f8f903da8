//! Builds the node's DMARC and TLS reports.

use std::sync::Arc;
use std::time::Duration;

use cluster::Cluster;
use core_types::BlockingPool;
use egress::Egress;
use reports::{Dependencies, Reports};

/// The time for posting a TLS report.
const POST_TIMEOUT: Duration = Duration::from_secs(20);
/// The size of the response, which is not used.
const RESPONSE_BYTES_MAX: usize = 64 * 1024;

pub(super) fn open(cluster: &Cluster, egress: &Egress, pool: Arc<dyn BlockingPool>) -> Arc<Reports> {
    Arc::new(Reports::new(Dependencies {
        store: cluster.store.clone(),
        counters: Arc::clone(&egress.counters),
        https: egress.https(POST_TIMEOUT, RESPONSE_BYTES_MAX),
        disk: Arc::clone(&cluster.disk),
        pool,
        node: cluster.identity.node(),
    }))
}
