//! Commands that work on this machine: making a node, joining a cluster, running.

use std::io::{BufRead as _, Read as _};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use core_types::{BoxFuture, Clock, Disk, Entropy, NodeId, OpenMode, SiteId, codec};
use platform::{RealDisk, SystemClock, SystemEntropy};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use state::Refusal;
use transport::{Authority, JoinError, JoinToken, Joiner, NodeIdentity, NodeKey, Socket, Validity};

use crate::bootstrap::Volume;
use crate::notify::notify;
use crate::start::Node;
use crate::start::restart::Program;
use crate::system::SystemNetwork;
use admin_client::{Exit, Failure};
use cluster::StartError;
use cluster::environment::Network;
use cluster::files::{self, FOUNDING, Founding, IDENTITY, PLACES, RESTORING, RETURNED, SEAL_KEYS, SEED, Seed};
use cluster::membership::join::{
    ENCRYPTED_FRONT_JOIN_VERSION, ENCRYPTED_JOIN_VERSION, FRONT_JOIN_VERSION, IS_MEMBER, JOIN_MESSAGE_BYTES,
    JOIN_RESPONSE_BYTES, JOIN_VERSION, JOINED_VERSION, JoinRequest, JoinResponse, NEEDS_KEY, RETURN_VERSION,
};
use config::{Config, ConfigError};

/// Reads a configuration with the process's environment over it.
///
/// # Errors
/// [`Exit::Configuration`].
pub fn load_config(path: &Path) -> Result<Config, Failure> {
    Config::load(path, environment()).map_err(|error: ConfigError| Failure::new(Exit::Configuration, error.to_string()))
}

/// The environment of this process, without the command line's own `EVERPOST_DIR`.
pub(crate) fn environment() -> impl Iterator<Item = (String, String)> {
    let text = |text: std::ffi::OsString| text.to_string_lossy().into_owned();
    let variables = std::env::vars_os().map(move |(name, value)| (text(name), text(value)));
    variables.filter(|(name, _)| name != "EVERPOST_DIR")
}

/// Makes the first node of a new cluster. Its first start founds the cluster.
///
/// # Errors
/// [`Exit::Exists`] when the data directory belongs to a cluster already.
pub fn cluster_init(config: &Config, name: &str, site_name: &str, mailbox_groups: u32) -> Result<(), Failure> {
    if config.is_front_only() {
        let text = "roles: a front-only node cannot create a cluster: add the role `store`, or join an existing \
             cluster with `everpost node join`";
        return Err(Failure::new(Exit::Configuration, text));
    }
    check_restore_file(config)?;
    let disk = open(config)?;
    check_empty(&*disk, config)?;
    if config.bootstrap.restore_file.is_some() {
        files::write(&*disk, RESTORING, b"\n").map_err(failed)?;
    } else if disk.open(RESTORING, OpenMode::Read).is_ok() {
        // An earlier attempt has failed.
        files::remove(&*disk, RESTORING).map_err(failed)?;
    }
    let newborn = JoiningNode {
        disk: &*disk,
        clock: Arc::new(SystemClock),
        entropy: &SystemEntropy,
        address: address_of(config)?,
    };
    newborn.bootstrap_cluster(name, site_name, mailbox_groups)
}

/// A cluster cannot take a key once it is founded.
fn check_restore_file(config: &Config) -> Result<(), Failure> {
    let Some(path) = &config.bootstrap.restore_file else {
        return Ok(());
    };
    if backup::recovery_file::read(path)?.encrypted_at_rest && config.encryption_key_file.is_none() {
        let text = "bootstrap.restore_file: the lost cluster required encryption at rest: set `encryption_key_file` to \
             a file from `everpost key generate`";
        return Err(Failure::new(Exit::Configuration, text));
    }
    Ok(())
}

/// What a machine is that has joined.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Joined {
    /// Its number.
    pub node: NodeId,
    /// It had been removed, and is to leave once it has handed in what only it has.
    pub is_back: bool,
}

/// Makes this machine a node of a cluster; one that was removed from it comes back with what it has. Can be repeated with the same token
/// until it succeeds. The token `-` is read from standard input, where the list of processes does not show it.
///
/// # Errors
/// [`Failure`].
pub async fn node_join(config: &Config, token: &str) -> Result<Joined, Failure> {
    let mut line = String::new();
    let token = if token == "-" {
        let read = std::io::stdin().lock().take(JOIN_MESSAGE_BYTES).read_line(&mut line);
        read.map_err(|error| {
            Failure::new(
                Exit::Usage,
                format!("cannot read the token from standard input: {error}"),
            )
        })?;
        line.as_str()
    } else {
        token
    };
    let parsed = parse_token(token)?;
    let disk = open(config)?;
    let is_back = former(&*disk, &parsed).is_some();
    if !is_back {
        check_empty(&*disk, config)?;
    }
    let newborn = JoiningNode {
        disk: &*disk,
        clock: Arc::new(SystemClock),
        entropy: &SystemEntropy,
        address: address_of(config)?,
    };
    let (version, encrypted_version) = match config.is_front_only() {
        true => (FRONT_JOIN_VERSION, ENCRYPTED_FRONT_JOIN_VERSION),
        false => (JOIN_VERSION, ENCRYPTED_JOIN_VERSION),
    };

    // Older members know only the first request.
    let mut joined = newborn.join_as(version, token, join_socket()?, &SystemNetwork).await;
    if config.encryption_key_file.is_some() && joined.as_ref().is_err_and(needs_key) {
        joined = newborn
            .join_as(encrypted_version, token, join_socket()?, &SystemNetwork)
            .await;
    }

    Ok(Joined { node: joined?, is_back })
}

/// Whether the cluster has refused a node because it requires encryption at rest.
pub(crate) fn needs_key(failure: &Failure) -> bool {
    failure.message.contains(NEEDS_KEY)
}

fn join_socket() -> Result<Socket, Failure> {
    SystemNetwork
        .cluster_socket(SocketAddr::from((Ipv6Addr::UNSPECIFIED, 0)))
        .or_else(|_| SystemNetwork.cluster_socket(SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0))))
        .map_err(failed)
}

/// A machine that is about to become a node.
pub struct JoiningNode<'a> {
    /// The data directory: empty, or that of a node that was removed from the cluster that it joins.
    pub disk: &'a dyn Disk,
    /// For the times of certificates.
    pub clock: Arc<dyn Clock>,
    /// For keys.
    pub entropy: &'a dyn Entropy,
    /// Where the other nodes will reach it, `host:port`.
    pub address: String,
}

impl JoiningNode<'_> {
    /// Writes down what the first node of a new cluster needs. Its first start founds the cluster.
    ///
    /// # Errors
    /// [`Failure`]; the directory is as empty as before, or can be used for another attempt.
    pub fn bootstrap_cluster(&self, name: &str, site_name: &str, mailbox_groups: u32) -> Result<(), Failure> {
        let entropy = self.entropy;
        let now = self.clock.now();
        let cluster = u128::from_le_bytes(entropy.bytes());
        let (node, site) = (NodeId(1), SiteId(1));
        let authority = Authority::create(cluster, Validity::usual(now), entropy).map_err(failed)?;
        let key = NodeKey::generate(entropy).map_err(failed)?;
        let certificate = authority
            .issue_node_certificate(&key.public(), site, node, Validity::usual(now), entropy)
            .map_err(failed)?;
        let founding = Founding {
            cluster,
            ca_certificate: authority.certificate().to_vec(),
            ca_key: authority.key().to_vec(),
            site,
            site_name: site_name.to_owned(),
            node_name: name.to_owned(),
            node_key: key.public(),
            address: self.address.clone(),
            mailbox_groups,
        };
        let seed = Seed {
            nodes: vec![(node, self.address.clone(), key.public())],
        };
        let identity = NodeIdentity::new(key, &certificate, authority.certificate()).map_err(failed)?;
        files::write_value(self.disk, FOUNDING, &founding).map_err(failed)?;
        files::write_value(self.disk, SEED, &seed).map_err(failed)?;
        // Last: a directory with an identity is one that can be run.
        let bytes = identity.to_bytes().map_err(failed)?;
        files::write_sealed(self.disk, IDENTITY, &bytes).map_err(failed)
    }

    /// Joins the cluster that gave the token. Can be repeated with the same token until it succeeds.
    ///
    /// # Errors
    /// [`Failure`].
    pub async fn join_cluster(&self, token: &str, socket: Socket, network: &dyn Network) -> Result<NodeId, Failure> {
        self.join_as(JOIN_VERSION, token, socket, network).await
    }

    /// [`Self::join_cluster`] with the version of the request that a new node sends.
    async fn join_as(
        &self,
        new_node_version: u8,
        token: &str,
        socket: Socket,
        network: &dyn Network,
    ) -> Result<NodeId, Failure> {
        let token = parse_token(token)?;
        let former = former(self.disk, &token);
        let (key, version) = match &former {
            Some(identity) => (identity.key().clone(), RETURN_VERSION),
            None => (self.new_key()?, new_node_version),
        };
        let request = JoinRequest {
            node_key: former.as_ref().map_or_else(|| key.public(), NodeIdentity::first_key),
            address: self.address.clone(),
        };
        let request = codec::encode(version, &request, JOIN_MESSAGE_BYTES).map_err(failed)?;
        let edges: Vec<String> = token.edges().map(str::to_owned).collect();
        let joiner = Joiner {
            token,
            socket,
            clock: Arc::clone(&self.clock),
            resolver: network.resolver(),
            tuning: network.tuning(),
        };
        let answer = transport::join(joiner, request.into(), JOIN_TIMEOUT)
            .await
            .map_err(|error| self.not_joined(&error))?;
        let answer: JoinResponse = codec::decode(JOINED_VERSION, &answer, JOIN_RESPONSE_BYTES).map_err(failed)?;
        let identity = match &former {
            // The answer certifies its first key. The node renews its own certificate once it runs.
            Some(former) if former.first_key() != key.public() => former.clone(),
            _ => NodeIdentity::new(key, &answer.certificate, &answer.authority).map_err(failed)?,
        };
        if let Some(former) = &former {
            let (old, new) = (former.node(), answer.node);
            if old != new {
                return Err(failed(format!(
                    "the data directory belongs to node {old} and cannot be used for node {new}"
                )));
            }
            if answer
                .nodes
                .iter()
                .any(|(node, _, key)| *node == old && !former.matches(key))
            {
                let text = format!(
                    "the data directory is a copy from before node {old} replaced its key: remove the node again, and \
                     join with an empty data directory"
                );
                return Err(Failure::new(Exit::NotAllowed, text));
            }
            // First: a start without it would believe what the directory here says of the removal.
            files::write_sealed(self.disk, RETURNED, &[]).map_err(failed)?;
        }
        files::write_value(self.disk, SEED, &Seed { nodes: answer.nodes }).map_err(failed)?;
        files::write_value(self.disk, PLACES, &answer.places).map_err(failed)?;
        if !edges.is_empty() {
            files::write_value(self.disk, files::EDGES, &edges).map_err(failed)?;
        }
        if !answer.seal_keys.is_empty() {
            files::write_value(self.disk, SEAL_KEYS, &answer.seal_keys).map_err(failed)?;
        }
        let bytes = identity.to_bytes().map_err(failed)?;
        files::write_sealed(self.disk, IDENTITY, &bytes).map_err(failed)?;
        if former.is_none() {
            files::remove(self.disk, JOIN_KEY).map_err(failed)?;
        }
        Ok(answer.node)
    }

    /// The key of a new node. It is kept before it is shown: a repeated attempt must come with the same one.
    fn new_key(&self) -> Result<NodeKey, Failure> {
        if let Some(pkcs8) = files::read(self.disk, JOIN_KEY).map_err(failed)? {
            return NodeKey::from_pkcs8(&pkcs8).map_err(failed);
        }
        let key = NodeKey::generate(self.entropy).map_err(failed)?;
        files::write(self.disk, JOIN_KEY, key.pkcs8()).map_err(failed)?;
        Ok(key)
    }

    fn not_joined(&self, error: &JoinError) -> Failure {
        if matches!(error, JoinError::Refused(reason) if *reason == Refusal::AlreadyExists.to_string()) {
            // It joined before, and was removed, or stands at another site: the next attempt is another node's.
            let text = "the token's node name or this machine's key is already taken: run the command again to \
                 generate a new key; if that does not help, create a token for another name";
            let removed = files::remove(self.disk, JOIN_KEY);
            return removed.map_or_else(failed, |()| Failure::new(Exit::TryAgain, text));
        }
        if matches!(error, JoinError::Refused(reason) if reason.starts_with(NEEDS_KEY)) {
            // An unencrypted file would keep the directory from taking a key.
            let removed = files::remove(self.disk, JOIN_KEY);
            return removed.map_or_else(failed, |()| Failure::new(Exit::NotAllowed, error.to_string()));
        }
        let exit = match error {
            JoinError::Unreachable(_) => Exit::Unreachable,
            JoinError::Refused(reason) if reason == IS_MEMBER => Exit::Exists,
            JoinError::TokenRefused | JoinError::Refused(_) | JoinError::WrongCluster { .. } => Exit::NotAllowed,
            JoinError::NoAnswer(_) => Exit::TryAgain,
            _ => Exit::Failed,
        };
        Failure::new(exit, error.to_string())
    }
}

fn parse_token(text: &str) -> Result<JoinToken, Failure> {
    JoinToken::parse(admin_api::values::trim(text)).map_err(|error| Failure::new(Exit::Usage, error.to_string()))
}

/// Who the machine was in the token's cluster, if it was a node of it.
fn former(disk: &dyn Disk, token: &JoinToken) -> Option<NodeIdentity> {
    read_identity(disk).filter(|identity| identity.cluster() == token.cluster())
}

/// The identity in the data directory of a node that is not running; `None` if it cannot be read.
pub(crate) fn identity(config: &Config) -> Option<NodeIdentity> {
    read_identity(&*open(config).ok()?)
}

fn read_identity(disk: &dyn Disk) -> Option<NodeIdentity> {
    let bytes = files::read_sealed(disk, IDENTITY).ok()??;
    NodeIdentity::from_bytes(&bytes).ok()
}

fn failed(error: impl std::fmt::Display) -> Failure {
    Failure::new(Exit::Failed, error.to_string())
}

/// Runs a node until it is told to stop. `path` is the file that `config` was read from.
///
/// # Errors
/// [`Exit::Configuration`] when it cannot start for a reason that the administrator can mend; [`Exit::NotAllowed`] when it
/// was removed from its cluster; [`Exit::Failed`] when it had to stop.
pub fn run(config: Config, path: &Path) -> BoxFuture<'_, Result<(), Failure>> {
    Box::pin(async move {
        let program = Program::find(path);
        tokio::spawn(crate::notify::feed_watchdog());
        raise_open_files();
        let signal =
            |kind| tokio::signal::unix::signal(kind).map_err(|error| Failure::new(Exit::Failed, error.to_string()));
        // Who says so while the node starts does not end it.
        let mut hangup = signal(tokio::signal::unix::SignalKind::hangup())?;
        let mut terminate = signal(tokio::signal::unix::SignalKind::terminate())?;
        let mut interrupt = signal(tokio::signal::unix::SignalKind::interrupt())?;
        let stop = async {
            tokio::select! {
                biased;
                _ = terminate.recv() => {}
                _ = interrupt.recv() => {}
            }
        };
        notify("STATUS=Starting; this may wait for the other nodes");
        check_writable(&config.data_dir)?;
        let bootstrap = crate::bootstrap::Bootstrap::new(&config)?;
        tokio::pin!(stop);
        let volume = tokio::select! {
            biased;
            joined = bootstrap.become_member() => joined?,
            () = &mut stop => {
                notify(STOPPING);
                return Ok(());
            }
        };
        let start = Node::start(config);
        tokio::pin!(start);
        let started = tokio::select! {
            biased;
            () = &mut stop => {
                notify(STOPPING);
                // An abandoned start is as safe as a crash, but costs a verification of the index.
                match tokio::time::timeout(START_GRACE, start).await {
                    Ok(Ok(node)) => node.stop().await,
                    Ok(Err(error)) => tracing::warn!(%error, "stopped during a start that failed"),
                    Err(_) => tracing::info!("stopped before the start had finished"),
                }
                return Ok(());
            }
            started = &mut start => started,
        };
        let node = match started {
            Ok(node) => node,
            Err(StartError::Removed(reason)) => return Err(after_removal(reason, volume, &program).await),
            Err(error) => return Err(start_failure(&error)),
        };
        notify("READY=1\nSTATUS=Serving");
        let _bootstrap_tasks = bootstrap.spawn_tasks(node.cluster());
        node.measure_stalls();
        node.install_dialer();
        let restarter = node.offer_restart(Arc::clone(&program));
        let mut removed = None;
        let failure = loop {
            tokio::select! {
                biased;
                () = &mut stop => break None,
                reason = node.failed() => break Some(reason),
                reason = node.removed() => {
                    removed = Some(reason);
                    break None;
                }
                () = restarter.requested() => {
                    tracing::info!("restarting on request");
                    notify("RELOADING=1\nSTATUS=Restarting");
                    // No service manager limits this stop. An abandoned one is as safe as a crash.
                    if tokio::time::timeout(RESTART_GRACE, node.stop()).await.is_err() {
                        tracing::warn!("the node did not stop in time; restarting anyway");
                    }
                    // A signal to stop that came meanwhile wins.
                    return futures_util::FutureExt::now_or_never(stop).ok_or_else(|| program.exec());
                }
                // Whoever renewed the certificate says so in this way.
                _ = hangup.recv() => node.certificate.reload(),
            }
        };
        if let Some(reason) = failure {
            // What was written since the last good sync is in an unknown state: nothing more may be acknowledged, and
            // nothing is flushed. The process ends here.
            tracing::error!(reason, "disk failure; the node stops immediately");
            return Err(Failure::new(Exit::Failed, format!("the disk failed: {reason}")));
        }
        notify(STOPPING);
        node.stop().await;
        match removed {
            Some(reason) => Err(after_removal(reason, volume, &program).await),
            None => Ok(()),
        }
    })
}

fn start_failure(error: &StartError) -> Failure {
    let exit = match error {
        StartError::Storage(..) | StartError::File(_) => Exit::Failed,
        // Whoever starts nodes may be asleep.
        StartError::IndexStuck(reason) => return re_exec(reason),
        _ => Exit::Configuration,
    };

    let mut text = error.to_string();
    if let StartError::Bind {
        service,
        address,
        error,
    } = error
        && error.kind() == std::io::ErrorKind::AddrInUse
        && let Some(holder) = crate::listen::holder::describe(service, *address)
    {
        text = format!("{text}; {holder}");
    }
    Failure::new(exit, text)
}

/// Ends a node that is no member any more. One that was replaced automatically starts again instead, and rejoins: its
/// peers were down when it asked them at its start.
async fn after_removal(reason: String, volume: Option<Volume>, program: &Program) -> Failure {
    if let Some(volume) = volume
        && volume.was_replaced().await
    {
        tracing::warn!("this node was replaced while its volume was away; it restarts to rejoin");
        return program.exec();
    }
    Failure::new(Exit::NotAllowed, reason)
}

/// Lets the process have as many files open as it may: mostly that is 1024 at first, of which each connection takes one.
pub(crate) fn raise_open_files() {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let raised = Rlimit {
        current: maximum,
        maximum,
    };
    if current != maximum
        && let Err(error) = setrlimit(Resource::Nofile, raised)
    {
        tracing::warn!(%error, ?current, "cannot raise the limit on open files");
    }
}

/// Has a new process take the place of this one, with its number, its arguments and none of its threads; returns only where
/// that is not possible.
fn re_exec(reason: &str) -> Failure {
    tracing::error!(reason, "the index was quarantined; the process restarts");
    let error = match std::env::current_exe() {
        Ok(program) => Command::new(program).args(std::env::args_os().skip(1)).exec(),
        Err(error) => error,
    };
    Failure::new(
        Exit::TryAgain,
        format!("the index was quarantined: {reason}; start the node again: {error}"),
    )
}

/// Names the user, which in a container is not the one who made the directory.
fn check_writable(data_dir: &Path) -> Result<(), Failure> {
    if rustix::fs::access(data_dir, rustix::fs::Access::WRITE_OK) != Err(rustix::io::Errno::ACCESS) {
        return Ok(());
    }
    let (path, uid) = (data_dir.display(), rustix::process::geteuid().as_raw());
    let text = format!(
        "the data directory {path}: Permission denied for uid {uid}: give it to that user with `chown -R {uid}`"
    );
    Err(Failure::new(Exit::Configuration, text))
}

/// Checks that a new node can use the data directory.
pub(crate) fn check_new(config: &Config) -> Result<(), Failure> {
    address_of(config)?;
    check_empty(&*open(config)?, config)
}

fn open(config: &Config) -> Result<Arc<dyn Disk>, Failure> {
    check_writable(&config.data_dir)?;
    let refused = |text: String| Failure::new(Exit::Configuration, text);
    let key = crate::keys::load(config).map_err(refused)?;
    let disk = RealDisk::open(&config.data_dir).map_err(|error| refused(error.to_string()))?;
    crate::keys::open_disk(config, Arc::new(disk), key.as_ref()).map_err(refused)
}

/// Refuses a data directory that is not that of a new node.
fn check_empty(disk: &dyn Disk, config: &Config) -> Result<(), Failure> {
    let what = match disk.open(IDENTITY, OpenMode::Read) {
        Ok(_) => "already belongs to a node: start it with `everpost run`, or choose another `data_dir`",
        // One that has lost its identity: a new node would take over what another one wrote.
        Err(_) if files::has_data(disk) => "contains a node's data; a new node needs an empty directory",
        Err(_) => return Ok(()),
    };
    let text = format!("the data directory {} {what}", config.data_dir.display());
    Err(Failure::new(Exit::Exists, text))
}

fn address_of(config: &Config) -> Result<String, Failure> {
    let lacking = "listen.cluster has no address: other nodes could not reach this one";
    config
        .advertised()
        .ok_or_else(|| Failure::new(Exit::Configuration, lacking))
}

/// Tells the service manager that the node has begun to stop.
const STOPPING: &str = "STOPPING=1\nSTATUS=Stopping";
/// How long a start may go on after a signal to stop.
const START_GRACE: Duration = Duration::from_secs(2);
/// How long the stop before a restart may take: the `TimeoutStopSec` of the systemd unit.
const RESTART_GRACE: Duration = Duration::from_secs(150);
/// The key of an attempt to join that is not finished.
const JOIN_KEY: &str = "joining.key";
/// How long one of the cluster's nodes may take to answer.
const JOIN_TIMEOUT: Duration = Duration::from_secs(15);

#[cfg(test)]
mod tests {
    use super::*;
    use platform::FaultyDisk;

    #[test]
    fn a_machine_comes_back_only_to_the_cluster_whose_node_it_was() {
        let disk = FaultyDisk::new();
        let token = |cluster| JoinToken::generate(cluster, [0; 32], vec!["h:1".to_owned()], &SystemEntropy).unwrap();
        assert!(former(&disk, &token(1)).is_none(), "a new machine");
        let newborn = JoiningNode {
            disk: &disk,
            clock: Arc::new(SystemClock),
            entropy: &SystemEntropy,
            address: "h:1".to_owned(),
        };
        newborn.bootstrap_cluster("node-1", "site-1", 1).unwrap();
        let identity = files::read_sealed(&disk, IDENTITY).unwrap().unwrap();
        let cluster = NodeIdentity::from_bytes(&identity).unwrap().cluster();
        let known = |cluster| former(&disk, &token(cluster)).map(|identity| identity.node());
        assert_eq!(known(cluster), Some(NodeId(1)));
        assert_eq!(known(cluster ^ 1), None, "another cluster");
        disk.flip_bit(IDENTITY, 20, 3);
        assert_eq!(known(cluster), None, "its identity is damaged");
    }
}
