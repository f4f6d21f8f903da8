//! Opens the data directory and wires the storage, transport and consensus layers into a [`Cluster`].

use std::path::Path;
use std::sync::Arc;

use blobstore::{BlobConfig, BlobService, BlobStore, Fetcher, Manifest, Replicator};
use config::Config;
use core_types::{BlockingPool, BoxFuture, Clock, Disk, DiskError, Entropy, NodeId, WatchedDisk};
use directory::{Directory, OpIds, PasswordCost};
use listener::Stopper;
use mailstore::{MailStore, RemoteService, Spool, SpoolService};
use raft::Groups;
use raft::log::{LogConfig, SharedLog};
use raft::survivor::GroupRouter;
use tokio::sync::{Semaphore, watch};
use transport::{NodeIdentity, Rpc, ServiceId, Transport};

use crate::clocks::Clocks;
use crate::environment::{Environment, Network};
use crate::files::{self, IDENTITY, PLACES, Places, SEED, Seed};
use crate::maintenance::copies::checkpoints::Checkpoints;
use crate::maintenance::manifests::Manifests;
use crate::membership::fence::{Fence, GatedRpc, GatedService};
use crate::membership::members::Members;
use crate::{Cluster, StartError, maintenance, repair, upgrade, uplinks};

/// Ends the cluster's part of a node. Dropping it without [`Cluster::stop`], also during the start, acts like a killed
/// process: nothing is flushed or sent, and sockets and memory are freed.
pub struct ShutdownGuard {
    /// Triggers [`Cluster::shutdown`].
    pub stopper: Stopper,
    transport: Arc<Transport>,
    uplinks: Arc<uplink::Uplinks>,
}

impl Drop for ShutdownGuard {
    fn drop(&mut self) {
        // The services and the transport hold each other, and this breaks the cycle.
        self.transport.abandon();
        // The gateways and edges hold the transport too, and its resolver holds them.
        self.uplinks.set_gateways(Vec::new());
        self.uplinks.set_edges(Vec::new());
    }
}

impl Cluster {
    /// Opens the data directory and the transport. No replica is open yet.
    ///
    /// # Errors
    /// [`StartError`]. Nothing keeps running after an error.
    pub fn open(
        config: Config,
        environment: Environment,
    ) -> BoxFuture<'static, Result<(Arc<Self>, ShutdownGuard), StartError>> {
        Box::pin(async {
            let (cluster, guard) = Self::wire(config, environment).await?;
            crate::logins::pending::open(&cluster);
            Ok((cluster, guard))
        })
    }

    async fn wire(config: Config, environment: Environment) -> Result<(Arc<Self>, ShutdownGuard), StartError> {
        let Environment {
            disk,
            pool,
            clock,
            entropy,
            engine,
            network,
            tuning,
        } = environment;
        let (disk, sync_failure) = watch_sync_failures(disk);
        let (uplinks, network) = uplinks::with_failover(&config, network);
        let identity = load_identity(disk.as_ref(), &config.data_dir)?;
        let node = identity.node();
        let log = open_log(node, &config, tuning.log_segment_bytes, &disk, &pool, entropy.as_ref())?;
        let members = load_members(node, disk.as_ref())?;
        let members = Arc::new(members.with_addresses(config.advertised(), config.listen.cluster_peers.clone()));
        let transport = start_transport(&config, &identity, &members, &clock, &entropy, network.as_ref())?;
        let transport = Arc::new(transport);
        transport.set_edges(crate::sites::lines::saved_edges(disk.as_ref()));
        let rpc: Arc<dyn Rpc> = Arc::clone(&transport) as Arc<dyn Rpc>;
        let (stopper, shutdown) = Stopper::new();
        let guard = ShutdownGuard {
            stopper,
            transport: Arc::clone(&transport),
            uplinks: Arc::clone(&uplinks),
        };

        let fence = Fence::open(disk.as_ref());
        let raft = raft::Dependencies {
            disk: Arc::clone(&disk),
            pool: Arc::clone(&pool),
            engine: Arc::clone(&engine),
            rpc: Arc::clone(&rpc),
            log: log.clone(),
        };
        let groups = open_groups(raft::Config { node, ..tuning.raft }, raft, &transport, &fence);
        let (blobs, manifest, spool) = open_message_stores(tuning.blobs, &disk, &pool, &entropy).await?;

        let clocks = Arc::new(Clocks::new(clock));
        let clock: Arc<dyn Clock> = Arc::<Clocks>::clone(&clocks);
        let survivors = GroupRouter::new(groups.clone(), Arc::clone(&clock), entropy.as_ref());
        let op_ids = OpIds::new(node, entropy.as_ref());
        let directory = open_directory(&config, &survivors, &pool, &clock, &entropy, &op_ids);
        let fetcher = Fetcher::new(blobs.clone(), Arc::clone(&rpc));
        let replicator =
            Replicator::new(blobs.clone(), Arc::clone(&rpc), entropy.as_ref()).with_health(groups.health());
        let blob_sink = replicator.sink();
        log.set_blob_sink(&blob_sink);
        let parts = mailstore::Dependencies {
            groups: Arc::new(survivors.clone()),
            directory,
            blobs: blobs.clone(),
            replicator,
            fetcher: fetcher.clone(),
            spool,
            rpc,
            clock: Arc::clone(&clock),
            entropy: Arc::clone(&entropy),
            op_ids,
        };
        let store = MailStore::with_cache(parts, config.cache_sizes().mailboxes, config.cache_sizes().remote);
        register_store_services(&store, &transport);
        let cluster = Arc::new(Self {
            replica_changes: watch::Sender::new(0),
            uplinks,
            workers: worker::Workers::default(),
            request_memory: memory::Budget::new(config.request_memory_bytes()),
            repair_permits: Semaphore::new(maintenance::copies::CONCURRENT_REPAIRS),
            config,
            identity,
            disk,
            engine,
            log,
            members,
            transport,
            groups,
            survivors,
            store,
            fetcher,
            _blob_sink: blob_sink,
            manifest,
            manifests: Manifests::default(),
            checkpoints: Checkpoints::default(),
            clock,
            clocks,
            entropy,
            network,
            intervals: tuning.intervals,
            health: maintenance::Health::default(),
            sync_failure,
            repairs: repair::Repairs::default(),
            fence,
            shutdown,
        });
        Ok((cluster, guard))
    }
}

fn open_directory(
    config: &Config,
    groups: &GroupRouter,
    pool: &Arc<dyn BlockingPool>,
    clock: &Arc<dyn Clock>,
    entropy: &Arc<dyn Entropy>,
    op_ids: &Arc<OpIds>,
) -> Directory {
    let directory = Directory::new(directory::Dependencies {
        groups: Arc::new(groups.clone()),
        pool: Arc::clone(pool),
        clock: Arc::clone(clock),
        entropy: Arc::clone(entropy),
        op_ids: Arc::clone(op_ids),
        cost: PasswordCost {
            memory_kib: config.password.memory_kib,
            passes: config.password.passes,
        },
    });
    directory.limit_hash_memory(config.cache_mib.saturating_mul(1024) / 2);
    directory
}

fn load_identity(disk: &dyn Disk, data_dir: &Path) -> Result<NodeIdentity, StartError> {
    let unusable = |error: String| {
        StartError::File(format!(
            "{error}: this node's identity is unknown. Restore the file `{IDENTITY}` from a backup, or replace the \
             node with a new one that has an empty data directory"
        ))
    };
    match files::read_sealed(disk, IDENTITY) {
        Ok(Some(bytes)) => NodeIdentity::from_bytes(&bytes).map_err(|error| unusable(format!("{IDENTITY}: {error}"))),
        Ok(None) if files::has_data(disk) => Err(unusable(format!(
            "{IDENTITY}: missing, although the directory contains a node's data"
        ))),
        Ok(None) => Err(StartError::NoIdentity(data_dir.display().to_string())),
        Err(files::FileError::Disk(error)) => Err(StartError::File(error.to_string())),
        Err(error) => Err(unusable(error.to_string())),
    }
}

/// Loads the saved member list. A corrupt list counts as empty, because it is written again from the directory's
/// replica.
fn load_seed(disk: &dyn Disk) -> Result<Seed, StartError> {
    let none = Seed { nodes: Vec::new() };
    match files::read_value(disk, SEED) {
        Ok(seed) => Ok(seed.unwrap_or(none)),
        Err(files::FileError::Disk(error)) => Err(StartError::File(error.to_string())),
        Err(error) => {
            tracing::error!(%error, "the saved member list is corrupt; using the directory's");
            Ok(none)
        }
    }
}

/// Loads what is known of the members before the directory is open. An unreadable topology counts as empty, because the
/// directory has it too.
fn load_members(node: NodeId, disk: &dyn Disk) -> Result<Members, StartError> {
    let places: Places = files::read_value(disk, PLACES).ok().flatten().unwrap_or_default();
    let members = Members::from_seed(node, &load_seed(disk)?, &places);
    members.raise_level(upgrade::stored_level(disk).unwrap_or(1));
    members.keyring().load(disk, !members.gateway_nodes().is_empty());
    Ok(members)
}

fn start_transport(
    config: &Config,
    identity: &NodeIdentity,
    members: &Arc<Members>,
    clock: &Arc<dyn Clock>,
    entropy: &Arc<dyn Entropy>,
    network: &dyn Network,
) -> Result<Transport, StartError> {
    let address = config
        .listen
        .cluster
        .ok_or_else(|| StartError::Configuration("listen.cluster has no address".to_owned()))?;
    let socket = network.cluster_socket(address).map_err(|error| StartError::Bind {
        service: "cluster port",
        address,
        error,
    })?;
    let transport = transport::Config {
        identity: identity.clone(),
        socket: socket.with_tcp(uplinks::tcp_fallback(config, address, None)),
        uplinks: uplinks::open(config, network, &[]),
        clock: Arc::clone(clock),
        entropy: Arc::clone(entropy),
        resolver: network.resolver(),
        tuning: network.tuning(),
    };
    Transport::start(transport, Arc::clone(members) as Arc<dyn transport::Peers>)
        .map_err(|error| StartError::Cluster(error.to_string()))
}

fn open_log(
    node: NodeId,
    config: &Config,
    segment_bytes: u64,
    disk: &Arc<dyn Disk>,
    pool: &Arc<dyn BlockingPool>,
    entropy: &dyn Entropy,
) -> Result<SharedLog, StartError> {
    let config = LogConfig {
        segment_bytes,
        cache_bytes: config.cache_sizes().log,
        ..LogConfig::new(node)
    };
    SharedLog::open(Arc::clone(disk), Arc::clone(pool), entropy, config)
        .map_err(|error| StartError::Storage("log", error.to_string()))
}

/// Opens the blob store, the manifest and the spool.
async fn open_message_stores(
    config: BlobConfig,
    disk: &Arc<dyn Disk>,
    pool: &Arc<dyn BlockingPool>,
    entropy: &Arc<dyn Entropy>,
) -> Result<(BlobStore, Manifest, Spool), StartError> {
    let failed = |what, error: &dyn std::fmt::Display| StartError::Storage(what, error.to_string());
    let blobs = BlobStore::open(config, Arc::clone(disk), Arc::clone(pool), Arc::clone(entropy)).await;
    let manifest = Manifest::open(Arc::clone(disk), Arc::clone(pool)).await;
    let spool = Spool::open(Arc::clone(disk), Arc::clone(pool)).await;
    Ok((
        blobs.map_err(|error| failed("blobs", &error))?,
        manifest.map_err(|error| failed("manifest", &error))?,
        spool.map_err(|error| failed("spool", &error))?,
    ))
}

/// Wraps the disk so that every failed sync is reported on the returned channel, whoever made the call (I30).
fn watch_sync_failures(disk: Arc<dyn Disk>) -> (Arc<dyn Disk>, watch::Sender<Option<String>>) {
    let sync_failure = watch::Sender::new(None);
    let sender = sync_failure.clone();
    let on_failure = move |error: &DiskError| drop(sender.send_replace(Some(error.to_string())));
    (Arc::new(WatchedDisk::new(disk, Box::new(on_failure))), sync_failure)
}

/// Registers the services through which other nodes use this node's blobs, spool and mail store.
fn register_store_services(store: &MailStore, transport: &Transport) {
    let blobs = BlobService::new(store.blobs().clone()).with_references(mailstore::references_of(store.groups()));
    transport.register(ServiceId::BLOB, Arc::new(blobs));
    transport.register(ServiceId::SPOOL, Arc::new(SpoolService(store.clone())));
    transport.register(ServiceId::STORE, Arc::new(RemoteService(store.clone())));
}

/// Creates the set of groups, with no replica open yet. All their Raft traffic passes through the rollback fence.
fn open_groups(
    config: raft::Config,
    dependencies: raft::Dependencies,
    transport: &Transport,
    fence: &Arc<Fence>,
) -> Groups {
    let rpc: Arc<dyn Rpc> = Arc::new(GatedRpc {
        rpc: Arc::clone(&dependencies.rpc),
        fence: Arc::clone(fence),
    });
    let groups = Groups::open(config, raft::Dependencies { rpc, ..dependencies });
    transport.register(ServiceId::FENCE, Arc::clone(fence) as Arc<dyn transport::Service>);
    let gated = GatedService {
        service: groups.clone(),
        fence: Arc::clone(fence),
    };
    transport.register(ServiceId::RAFT, Arc::new(gated));
    groups
}

#[cfg(test)]
mod tests {
    use super::*;
    use core_types::OpenMode;
    use platform::FaultyDisk;

    #[test]
    fn a_missing_identity_beside_existing_data_is_not_a_new_node() {
        let disk = FaultyDisk::new();
        let refused = |disk: &dyn Disk| load_identity(disk, Path::new("/d")).unwrap_err();
        assert!(matches!(refused(&disk), StartError::NoIdentity(_)));
        disk.create_dir_all("log").unwrap();
        disk.open("log/0000000000000001.seg", OpenMode::CreateNew).unwrap();
        let told = refused(&disk).to_string();
        assert!(
            told.starts_with("identity: missing") && told.contains("replace the node"),
            "{told}"
        );
    }

    #[test]
    fn a_corrupt_member_list_counts_as_empty() {
        let disk = FaultyDisk::new();
        files::write(&disk, SEED, b"").unwrap();
        assert!(load_seed(&disk).unwrap().nodes.is_empty());
        let seed = Seed {
            nodes: vec![(NodeId(1), "h:1".to_owned(), [1; 32])],
        };
        files::write_value(&disk, SEED, &seed).unwrap();
        assert_eq!(load_seed(&disk).unwrap(), seed);
        disk.flip_bit(SEED, 20, 3);
        assert!(load_seed(&disk).unwrap().nodes.is_empty());
    }
}
