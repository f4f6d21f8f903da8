//! Connects mail authentication to a node: the checks of incoming mail, and the worker that looks after DKIM keys.

use std::sync::Arc;
use std::time::Duration;

use cluster::{Cluster, StartError, leads};
use core_types::{BlockingPool, GroupId};
use mailauth::{DnsVerifier, Keyring};

/// Between two passes over all domains.
const PASS_INTERVAL: Duration = Duration::from_secs(60);
/// Between two looks at whether this node leads the directory.
const LEADER_POLL: Duration = Duration::from_secs(5);

/// The checks of incoming mail. They have a resolver of their own, so that strangers cannot empty the queue's cache.
pub(crate) fn checks(cluster: &Cluster, observer: Arc<dyn mailauth::Observer>) -> Result<smtp::Checks, StartError> {
    Ok(smtp::Checks {
        verifier: Arc::new(DnsVerifier::new(resolver(cluster)?)),
        observer: Some(observer),
    })
}

pub(crate) fn keyring(cluster: &Cluster, pool: Arc<dyn BlockingPool>) -> Result<Arc<Keyring>, StartError> {
    let (store, dns) = (cluster.store.clone(), resolver(cluster)?);
    Ok(Arc::new(Keyring { store, dns, pool }))
}

/// The `dkim` worker. It acts on the directory's leader.
pub(crate) async fn maintain_keys(cluster: Arc<Cluster>, keyring: Arc<Keyring>) {
    let worker = cluster.workers.register("dkim");
    loop {
        let run = worker.start();
        let is_leader = leads(&cluster.groups, GroupId::DIRECTORY);
        if is_leader {
            let domains = cluster.store.directory().domains().await;
            for row in domains.inspect_err(|error| run.fail(error)).unwrap_or_default() {
                if let Err(error) = keyring.maintain(&row.domain).await {
                    tracing::warn!(domain = %row.domain, %error, "cannot maintain DKIM keys");
                    run.fail(&error);
                }
            }
        }
        run.finish();
        tokio::time::sleep(if is_leader { PASS_INTERVAL } else { LEADER_POLL }).await;
    }
}

fn resolver(cluster: &Cluster) -> Result<Arc<dyn dns::Dns>, StartError> {
    let dns = cluster.network.dns(&cluster.config.relay.dns);
    dns.map_err(|error| StartError::Configuration(format!("relay.dns: {error}")))
}
