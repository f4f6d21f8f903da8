//! Starts the worker that orders certificates and gives them to the listeners.

use std::sync::Arc;
use std::time::Duration;

use cluster::{Cluster, StartError};
use listener::ServerTls;
use outbound::https;
use relay::ClientTls;
use tokio::task::JoinSet;

use crate::certificate::Certificate;

/// Returns when `tls` has the certificates of the local replica. A node that serves no clients has no `tls`.
pub(super) async fn start(
    backend: &management::Backend,
    tls: Option<&Arc<ServerTls>>,
    certificate: &Certificate,
    tasks: &mut JoinSet<()>,
) -> Result<(), StartError> {
    let (cluster, keyring) = (&backend.cluster, Arc::clone(&backend.keyring));
    let config = &cluster.config;
    let directory = cluster.store.directory().clone();
    let front = tls.map(|tls| acme::Front {
        tls: Arc::clone(tls),
        has_files: config.tls.is_some(),
        has_http: !config.listen.http.is_empty() || !config.listen.proxied.is_empty(),
        has_https: !config.listen.https.is_empty() || !config.listen.proxied.is_empty(),
    });
    let mut manager = acme::Manager::new(acme::Dependencies {
        authority: Arc::new(acme::Client::new(https_client(cluster)?, directory.clone())),
        directory,
        clock: Arc::clone(&cluster.clock),
        entropy: Arc::clone(&cluster.entropy),
        node: cluster.identity.node(),
        front,
        rsa_keys: Box::new(move || Box::pin(crate::tls::rsa_key(Arc::clone(&keyring)))),
        health: Arc::clone(&certificate.acme),
    });
    manager.load().await;
    tasks.spawn(manager.run(cluster.workers.register("acme")));
    Ok(())
}

/// A client for URLs that the cluster's owner names.
pub(super) fn https_client(cluster: &Cluster) -> Result<https::Client, StartError> {
    let relay = &cluster.config.relay;
    let wrong = |key: &str, error: &dyn std::fmt::Display| StartError::Configuration(format!("relay.{key}: {error}"));
    Ok(https::Client {
        tls: ClientTls::new(None).map_err(|error| wrong("ca", &error))?,
        dns: cluster.network.dns(&relay.dns).map_err(|error| wrong("dns", &error))?,
        outbound: cluster.network.outbound(),
        timeout: REQUEST_TIMEOUT,
        body_bytes_max: RESPONSE_BYTES_MAX,
        // The administrator chooses the URL, and a company's own CA has a private address.
        allow_private: true,
    })
}

/// The time for one request to the CA.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
/// The largest response of the CA. A chain of this size still fits a record.
const RESPONSE_BYTES_MAX: usize = 48 * 1024;
