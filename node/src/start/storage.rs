//! Attaches the cold tier to the blob store, and starts the workers that apply storage policies.

use std::sync::Arc;

use cluster::StartError;
use management::Backend;
use tier::{Archive, Tier};
use tokio::task::JoinSet;
use transport::{ServiceId, Transport};

/// Only real nodes do this, since the tier's I/O does not pass through the interfaces that a simulation replaces.
pub(super) fn start(backend: &Backend, tasks: &mut JoinSet<()>) -> Result<(), StartError> {
    let cluster = &backend.cluster;
    let key = cluster.config.encryption_key_file.as_deref().map(encryption::Key::load);
    let key = key
        .transpose()
        .map_err(|error| StartError::Configuration(error.to_string()))?;
    let archive = Archive::new(key, Arc::clone(&cluster.entropy), Arc::clone(&backend.pool));
    let rpc = Arc::<Transport>::clone(&cluster.transport);
    let tier = Tier::attach(cluster.store.clone(), rpc, &cluster.identity, archive);
    cluster.transport.register(ServiceId::TIER, tier.service());
    tasks.spawn(Arc::clone(&tier).apply_policies(cluster.workers.register("storage-policy")));
    tasks.spawn(Arc::clone(&tier).delete_released(cluster.workers.register("tier-gc")));
    tasks.spawn(Arc::clone(&tier).record_reads(cluster.workers.register("tier-reads")));
    backend.tier.get_or_init(|| tier);
    Ok(())
}
