//! The login throttle across nodes: bans, and the networks that accounts have logged in from.
//!
//! Each node keeps that table in a file and asks other nodes for their changes. None of it needs a quorum, and no login
//! waits for it. Nodes pass on what they learn, so one node of each other site is enough to ask. From feature
//! level 6, the nodes of a site ask each other once and then push their changes.

mod bans;
pub(crate) mod pending;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use admin_error::AdminError;
use admin_types::access as api;
use core_types::{BoxFuture, Disk, DiskErrorKind, NodeId, OpenMode, codec, feature_level};
pub use directory::ClientNetwork;
use directory::{Ban, Directory, KnownLogin, LoginCursor};
use futures_util::future::{join_all, join4};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use transport::{Class, Handler, Peers as _, Protocol, Refused, RequestError, Rpc as _, ServiceId};
use worker::Worker;

use crate::{Cluster, files};

struct LoginsProtocol;

impl Protocol for LoginsProtocol {
    type Request = Request;
    type Response = Response;
    const SERVICE: ServiceId = ServiceId::LOGINS;
    const VERSION: u8 = VERSION;
}

#[derive(Debug, Serialize, Deserialize)]
enum Request {
    Changes(LoginCursor),
    Bans,
    ClearBans(Option<ClientNetwork>),
    Merge(Vec<KnownLogin>),
    /// The sender's bans. The response has the recipient's.
    ExchangeBans(Vec<Ban>),
}

#[derive(Debug, Serialize, Deserialize)]
enum Response {
    Changes(Vec<KnownLogin>, LoginCursor),
    Bans(Vec<Ban>),
    Merged,
}

struct LoginsService(Directory, Arc<crate::membership::members::Members>);

impl Handler<LoginsProtocol> for LoginsService {
    async fn handle(&self, from: NodeId, request: Request) -> Result<Response, Refused> {
        if let Request::ExchangeBans(bans) = &request {
            self.0.adopt_bans(bans, self.1.is_remote(from));
        }
        Ok(answer(&self.0, &request).await)
    }
}

transport::impl_service!(LoginsService, LoginsProtocol);

async fn answer(directory: &Directory, request: &Request) -> Response {
    let mut bans = match request {
        Request::Changes(after) => {
            let (logins, next) = directory.known_logins().changes(*after, PAGE_ENTRIES);
            return Response::Changes(logins, next);
        }
        Request::Bans => directory.bans().await,
        Request::ExchangeBans(_) => directory.all_bans().await,
        Request::ClearBans(network) => directory.clear_bans(*network).await,
        Request::Merge(logins) => {
            directory.known_logins().merge(logins);
            return Response::Merged;
        }
    };
    bans.truncate(PAGE_ENTRIES);
    Response::Bans(bans)
}

/// The bans of every member.
///
/// # Errors
/// The directory cannot be read.
pub fn bans(cluster: &Cluster) -> BoxFuture<'_, Result<api::Bans, AdminError>> {
    Box::pin(async move { ask_all(cluster, &Request::Bans).await })
}

/// Ends the ban of one network, or all bans, on every member. Returns those that it ended.
///
/// # Errors
/// The directory cannot be read.
pub fn clear_bans(cluster: &Cluster, network: Option<ClientNetwork>) -> BoxFuture<'_, Result<api::Bans, AdminError>> {
    Box::pin(async move { ask_all(cluster, &Request::ClearBans(network)).await })
}

async fn ask_all(cluster: &Cluster, request: &Request) -> Result<api::Bans, AdminError> {
    let directory = cluster.store.directory();
    let nodes = directory.query(|reader| reader.nodes()).await?;
    let mut enforced = directory.all_bans().await;
    enforced.retain(|ban| !matches!(request, Request::ClearBans(Some(network)) if *network != ban.network));
    let ids: Vec<NodeId> = nodes.iter().map(|row| row.node).collect();
    let asked = ids.into_iter().map(|node| async move {
        if node == cluster.identity.node() {
            return Ok(answer(directory, request).await);
        }
        LoginsProtocol::call(cluster.transport.as_ref(), node, Class::Store, request, TIMEOUT).await
    });
    let responses = join_all(asked).await;
    let mut all = api::Bans::default();
    for (row, response) in nodes.iter().zip(responses) {
        let reason = match response {
            Ok(Response::Bans(bans)) => {
                enforced.retain(|own| bans.iter().all(|ban| ban.network != own.network));
                all.bans.extend(bans.iter().map(|ban| listed(ban, &row.name)));
                continue;
            }
            Ok(Response::Changes(..) | Response::Merged) => "unexpected response".to_owned(),
            Err(RequestError::Starting(_) | RequestError::Unknown(_)) => {
                "it is starting, or runs version 0.1".to_owned()
            }
            Err(error) => error.to_string(),
        };
        all.unanswered.push(format!("{}: {reason}", row.name));
    }
    // The node on which these began is away, or has restarted.
    for row in nodes.iter().filter(|row| row.node == cluster.identity.node()) {
        all.bans.extend(enforced.iter().map(|ban| listed(ban, &row.name)));
    }
    all.bans.sort_by(|one, other| one.network.cmp(&other.network));
    Ok(all)
}

fn listed(ban: &Ban, node: &str) -> api::Ban {
    api::Ban {
        network: ban.network.to_string(),
        node: node.to_owned(),
        failures: ban.failures,
        seconds_left: ban.seconds_left,
    }
}

/// Loads the table of known networks, and keeps it shared and saved. Also runs [`pending`].
pub(crate) async fn run(cluster: Arc<Cluster>) {
    let directory = cluster.store.directory();
    match on_disk(&cluster, read).await {
        Ok(logins) => directory.known_logins().merge(&logins),
        Err(error) => tracing::warn!(
            error = error.to_string(),
            "cannot read the file `{FILE}`; it is learned again from the other nodes"
        ),
    }
    let service = Arc::new(LoginsService(directory.clone(), Arc::clone(&cluster.members)));
    cluster.transport.register(ServiceId::LOGINS, service);
    let worker = cluster.workers.register("known-logins");
    join4(
        bans::share(&cluster, &worker),
        save_loop(&cluster, &worker),
        exchange_loop(&cluster, &worker),
        pending::run(&cluster),
    )
    .await;
}

/// Saves the table whenever it has changed.
async fn save_loop(cluster: &Cluster, worker: &Worker) -> Infallible {
    let known = cluster.store.directory().known_logins();
    let mut saved = known.cursor();
    loop {
        worker.tick(INTERVAL).await;
        let run = worker.start();
        if known.cursor() == saved {
            continue;
        }
        let (logins, cursor) = known.changes(LoginCursor::default(), usize::MAX);
        let pause = Duration::from_millis(logins.len() as u64);
        match on_disk(cluster, move |disk| write(disk, &logins)).await {
            Ok(()) => saved = cursor,
            Err(error) => run.fail(&error),
        }
        run.finish();
        // The file is written whole. A millisecond for each entry keeps that below 40 kB a second.
        tokio::time::sleep(pause).await;
    }
}

/// Exchanges changes with the other nodes.
async fn exchange_loop(cluster: &Cluster, worker: &Worker) -> Infallible {
    // How far this node has fetched from each peer, and how far it has pushed to each.
    let mut cursors: BTreeMap<NodeId, LoginCursor> = BTreeMap::new();
    let mut pushed: BTreeMap<NodeId, LoginCursor> = BTreeMap::new();
    let mut remote_due = Instant::now();
    loop {
        worker.tick(INTERVAL).await;
        let level = cluster.store.groups().level().await.unwrap_or(0);
        if level < feature_level::LOGIN_SERVICE {
            continue;
        }
        let mut peers = Vec::new();
        // One node of each other site.
        let mut remote = BTreeMap::new();
        for node in cluster.reachable_peers() {
            match cluster.transport.remote_site(node) {
                Some(site) => remote.extend([(site, node)]),
                None => peers.push(node),
            }
        }
        // Only border nodes ask other sites, unless no border node of this site is reachable.
        let members = &cluster.members;
        let asks_other_sites =
            members.is_border(cluster.identity.node()) || !peers.iter().any(|node| members.is_border(*node));
        if level >= feature_level::LOGIN_PUSH {
            let mut pushes = Vec::new();
            for node in &peers {
                pushes.push(push(cluster, *node, pushed.get(node).copied().unwrap_or_default()));
            }
            pushed.extend(join_all(pushes).await);
            // Peers of this site push their changes, so each is asked only until it has answered once.
            peers.retain(|node| cursors.get(node).is_none_or(|cursor| *cursor == LoginCursor::default()));
        }
        if asks_other_sites && remote_due <= Instant::now() {
            remote_due = Instant::now() + REMOTE_INTERVAL;
            peers.extend(remote.into_values());
        }
        let mut fetches = Vec::new();
        for node in peers {
            fetches.push(fetch(cluster, node, cursors.get(&node).copied().unwrap_or_default()));
        }
        cursors.extend(join_all(fetches).await);
    }
}

/// Sends a node the changes after `cursor`. Returns the cursor for the next round.
async fn push(cluster: &Cluster, node: NodeId, mut cursor: LoginCursor) -> (NodeId, LoginCursor) {
    loop {
        let (logins, next) = cluster.store.directory().known_logins().changes(cursor, PAGE_ENTRIES);
        if logins.is_empty() {
            return (node, next);
        }
        let is_last = logins.len() < PAGE_ENTRIES;
        let request = Request::Merge(logins);
        match LoginsProtocol::call(cluster.transport.as_ref(), node, Class::Store, &request, TIMEOUT).await {
            Ok(_) if is_last => return (node, next),
            Ok(_) => cursor = next,
            Err(_) => return (node, cursor),
        }
    }
}

/// Fetches and merges a node's changes after `cursor`. Returns the cursor for the next round, also after an error.
async fn fetch(cluster: &Cluster, node: NodeId, mut cursor: LoginCursor) -> (NodeId, LoginCursor) {
    let class = match cluster.transport.is_remote(node) {
        true => Class::Bulk,
        false => Class::Store,
    };
    loop {
        let request = Request::Changes(cursor);
        let response = LoginsProtocol::call(cluster.transport.as_ref(), node, class, &request, TIMEOUT).await;
        let Ok(Response::Changes(logins, next)) = response else {
            return (node, cursor);
        };
        cluster.store.directory().known_logins().merge(&logins);
        cursor = next;
        if logins.len() < PAGE_ENTRIES {
            return (node, cursor);
        }
    }
}

/// Runs `job` on the blocking pool.
async fn on_disk<T: Send + 'static>(
    cluster: &Cluster,
    job: impl FnOnce(&dyn Disk) -> Result<T, LoginFileError> + Send + 'static,
) -> Result<T, LoginFileError> {
    let disk = Arc::clone(&cluster.disk);
    let (done, result) = tokio::sync::oneshot::channel();
    cluster.log.pool().execute(Box::new(move || {
        let _ = done.send(job(disk.as_ref()));
    }));
    result.await.map_err(|_| LoginFileError::Stopping)?
}

#[derive(Debug, thiserror::Error)]
enum LoginFileError {
    #[error(transparent)]
    Disk(#[from] core_types::DiskError),
    #[error(transparent)]
    Codec(#[from] codec::CodecError),
    #[error(transparent)]
    File(#[from] files::FileError),
    #[error("checksum mismatch")]
    Checksum,
    #[error("the node is stopping")]
    Stopping,
}

/// Writes the table in its codec form, followed by a CRC-32C. It can be larger than [`files::write_value`] allows.
fn write(disk: &dyn Disk, logins: &[KnownLogin]) -> Result<(), LoginFileError> {
    let mut bytes = codec::encode(VERSION, logins, FILE_BYTES_MAX)?;
    bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());
    Ok(files::write(disk, FILE, &bytes)?)
}

fn read(disk: &dyn Disk) -> Result<Vec<KnownLogin>, LoginFileError> {
    let file = match disk.open(FILE, OpenMode::Read) {
        Err(error) if error.kind == DiskErrorKind::NotFound => return Ok(Vec::new()),
        file => file?,
    };
    let mut bytes = vec![0; usize::try_from(file.len()?.min(FILE_BYTES_MAX)).unwrap_or(0)];
    file.read_exact_at(0, &mut bytes)?;
    match bytes.split_last_chunk() {
        Some((value, checksum)) if crc32c::crc32c(value).to_le_bytes() == *checksum => {
            Ok(codec::decode(VERSION, value, FILE_BYTES_MAX)?)
        }
        _ => Err(LoginFileError::Checksum),
    }
}

/// The table's file in the data directory. Earlier versions ignore it.
const FILE: &str = "logins";
/// A full table has less than 10 MB.
const FILE_BYTES_MAX: u64 = 16 << 20;
/// The codec version of the messages and of the file.
const VERSION: u8 = 1;
/// Entries or bans in one response.
const PAGE_ENTRIES: usize = 4096;
/// Between two exchanges within the site, and between two checks for unsaved changes.
const INTERVAL: Duration = Duration::from_secs(1);
/// How often other sites are asked.
const REMOTE_INTERVAL: Duration = Duration::from_secs(30);
/// How long a node may take to answer.
const TIMEOUT: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use core_types::{AccountId, UnixMillis};
    use platform::FaultyDisk;

    use super::*;

    #[test]
    fn the_formats_are_stable() {
        fixtures::v3!().check::<Request>("logins-request", VERSION);
        fixtures::v3!().check::<Response>("logins-response", VERSION);
        fixtures::v3!().check::<Vec<KnownLogin>>("logins-file", VERSION);
    }

    #[test]
    fn the_file_survives_a_crash_and_damage_is_noticed() {
        let disk = FaultyDisk::new();
        assert_eq!(read(&disk).unwrap(), []);
        let logins = [KnownLogin {
            account: AccountId([1; 16]),
            network: ClientNetwork::V4([192, 0, 2]),
            time: UnixMillis(7),
        }];
        write(&disk, &logins).unwrap();
        disk.crash(1);
        assert_eq!(read(&disk).unwrap(), logins);
        disk.flip_bit(FILE, 20, 3);
        assert!(read(&disk).is_err());
    }
}
