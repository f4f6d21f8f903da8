//! What the node shows to its administrator and to nodes that want to join.

mod survey;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use admin::{AdminError, Kind};
use admin_api::{
    self as api, BlobStatus, DiskStatus, GroupStatus, Health, NodeStatus, QueueCounts, QueueStatus, Status,
};
use async_trait::async_trait;
use bytes::Bytes;
use core_types::codec;
use core_types::{Domain, GroupId, NodeId, SiteId, UnixMillis};
use listener::{BoxStream, Listener as _};
use queue::{Counts, Routes, Standing, Survey};
use raft::Role;
use raft::survivor::{Lonely, Merge};
use relay::Relay;
use serde::{Deserialize, Serialize};
use state::rows::{JoinTokenRow, NodeDuty, NodeRow, SealKeyRow, UplinksRow};
use state::{DirectoryOp, Outcome, Refusal};
use tokio::net::UnixListener;
use tokio::task::JoinSet;
use transport::{Authority, JoinService, JoinToken, Refused, Validity};

use crate::files::Places;
use crate::listen::ListenError;
use crate::lives;
use crate::machine::AnyListener;
use crate::report;
use crate::start::{Parts, advertised};
use crate::uplinks;
use crate::{checks, exits};

/// What a node that joins says.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct JoinRequest {
    /// Its public key.
    pub(crate) node_key: [u8; 32],
    /// Where its cluster port is reached, `host:port`.
    pub(crate) address: String,
}

/// What it is told.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct JoinAnswer {
    pub(crate) node: NodeId,
    pub(crate) site: SiteId,
    /// DER.
    pub(crate) certificate: Vec<u8>,
    /// DER.
    pub(crate) authority: Vec<u8>,
    pub(crate) nodes: Vec<(NodeId, String, [u8; 32])>,
    pub(crate) places: Places,
    /// Where there are several sites: the directory may have to come from another one.
    pub(crate) seal_keys: Vec<SealKeyRow>,
}

pub(crate) const JOIN_VERSION: u8 = 2;
/// Of a request by a machine that was a node of the cluster, and has its data still.
pub(crate) const RETURN_VERSION: u8 = 3;
/// Of the answer to either.
pub(crate) const JOINED_VERSION: u8 = 4;
/// Octets of a request or answer.
pub(crate) const JOIN_MESSAGE_BYTES_MAX: u64 = 60 * 1024;

/// What a machine is told that was never removed.
pub(crate) const IS_MEMBER: &str = "this machine is a member of the cluster already";
const IS_UNKNOWN: &str = "no removed node has this machine's key; a new node begins with an empty data directory";
const IS_NOT_TAKEN_BACK: &str = "it was removed too long ago, or from another site, or the token's name is taken";

/// Lets nodes join, and those that were removed join again.
pub(crate) struct Joining(pub(crate) Arc<Parts>);

impl Joining {
    /// Refuses whoever must not get the id that its key has: data goes with the id under which it was written, and with no other.
    async fn check(&self, token_key: [u8; 32], key: [u8; 32], is_back: bool) -> Result<(), String> {
        let directory = self.0.store.directory();
        if is_back {
            directory.confirm().await.map_err(|error| error.to_string())?;
        }
        let read = directory.query(|reader| {
            let was_removed = reader.removed_nodes()?.iter().any(|row| row.key == key);
            let member = reader.nodes()?.into_iter().find(|row| row.key == key);
            let groups = reader.groups()?;
            let votes = |row: &NodeRow| groups.iter().any(|group| group.voters.contains(&row.node));
            // One that was taken back votes nowhere.
            let has_returned = match &member {
                Some(row) => !votes(row) && reader.duty(row.node)? != NodeDuty::Active,
                None => false,
            };
            // The answer may have been lost, and an administrator have decided otherwise since.
            let spent_by =
                |row: &JoinTokenRow| row.token_key == token_key && row.spent.is_some_and(|(by, _)| by == key);
            let has_answer = reader.join_tokens()?.iter().any(spent_by);
            Ok((was_removed, member.map(|_| has_returned || has_answer)))
        });
        let refusal = match read.await.map_err(|error| error.to_string())? {
            (_, Some(false)) if is_back => IS_MEMBER.to_owned(),
            (false, None) if is_back => IS_UNKNOWN.to_owned(),
            (true, _) if !is_back => Refusal::AlreadyExists.to_string(),
            _ => return Ok(()),
        };
        Err(refusal)
    }
}

#[async_trait]
impl JoinService for Joining {
    async fn join(&self, token_key: [u8; 32], request: Bytes) -> Result<Bytes, Refused> {
        let parts = &self.0;
        let refused = |error: &dyn std::fmt::Display| Refused(error.to_string());
        let is_back = codec::version_of(&request) == Some(RETURN_VERSION);
        let version = if is_back { RETURN_VERSION } else { JOIN_VERSION };
        let request: JoinRequest =
            codec::decode(version, &request, JOIN_MESSAGE_BYTES_MAX).map_err(|error| refused(&error))?;
        self.check(token_key, request.node_key, is_back)
            .await
            .map_err(Refused)?;
        let directory = parts.store.directory();
        let op = DirectoryOp::JoinNode {
            token_key,
            node_key: request.node_key,
            address: request.address,
        };
        let node = match directory.propose(op).await.map_err(|error| refused(&error))? {
            Outcome::NodeAdded { node } => node,
            Outcome::Refused(Refusal::AlreadyExists) if is_back => return Err(Refused(IS_NOT_TAKEN_BACK.to_owned())),
            Outcome::Refused(refusal) => return Err(refused(&refusal)),
            outcome => return Err(Refused(format!("unexpected outcome {outcome:?}"))),
        };
        let read = directory.query(|reader| {
            let (cluster, row) = (reader.cluster()?, reader.node(node)?);
            let seal_keys = match reader.sites()?.len() {
                0 | 1 => Vec::new(),
                _ => reader.seal_keys()?,
            };
            Ok((cluster, row, reader.nodes()?, reader.uplinks()?, seal_keys))
        });
        let (cluster, row, nodes, uplinks, seal_keys) = read.await.map_err(|error| refused(&error))?;
        let (Some(cluster), Some(row)) = (cluster, row) else {
            return Err(Refused("the directory here is not up to date, try again".to_owned()));
        };
        let authority = Authority::load(&cluster.ca_certificate, &cluster.ca_key).map_err(|error| refused(&error))?;
        let certificate = authority
            .issue_node_certificate(
                &row.key,
                row.site,
                node,
                Validity::usual(parts.clock.now()),
                parts.entropy.as_ref(),
            )
            .map_err(|error| refused(&error))?;
        tracing::info!(%node, name = row.name, address = row.address, "a node joined");
        let places = Places {
            sites: nodes.iter().map(|row| (row.node, row.site)).collect(),
            uplinks,
        };
        let answer = JoinAnswer {
            node,
            site: row.site,
            certificate,
            authority: cluster.ca_certificate,
            nodes: nodes.into_iter().map(|row| (row.node, row.address, row.key)).collect(),
            places,
            seal_keys,
        };
        let bytes = codec::encode(JOINED_VERSION, &answer, JOIN_MESSAGE_BYTES_MAX).map_err(|error| refused(&error))?;
        Ok(bytes.into())
    }
}

/// Opens the admin socket in the data directory.
pub(crate) async fn bind_socket(parts: &Arc<Parts>, listeners: &mut JoinSet<()>) -> Result<(), ListenError> {
    let path = parts.config.data_dir.join(ctl::client::SOCKET);
    // The data directory's lock is held: whoever left this socket is gone.
    match std::fs::remove_file(&path) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => return Err(ListenError::AdminSocket(error)),
        _ => {}
    }
    let listener = UnixListener::bind(&path).map_err(ListenError::AdminSocket)?;
    std::fs::set_permissions(&path, std::os::unix::fs::PermissionsExt::from_mode(0o600))
        .map_err(ListenError::AdminSocket)?;
    serve_admin(parts, listener, listeners);
    Ok(())
}

/// Answers the admin API on a listener.
pub(crate) fn serve_admin<L>(parts: &Arc<Parts>, listener: L, listeners: &mut JoinSet<()>)
where
    L: axum::serve::Listener<Addr: std::fmt::Debug>,
{
    let node: Arc<dyn admin::Node> = Arc::new(Face(Arc::clone(parts)));
    let (store, shutdown) = (parts.store.clone(), parts.shutdown.clone());
    listeners.spawn(async move {
        let until = async move { shutdown.stopped().await };
        if let Err(error) = admin::serve(listener, store, node, until).await {
            tracing::error!(%error, "the admin socket failed");
        }
    });
}

/// A listener of [`Network`](crate::machine::Network) as the admin API's server wants it.
pub(crate) struct AdminListener {
    pub(crate) listener: AnyListener,
    pub(crate) address: SocketAddr,
}

impl axum::serve::Listener for AdminListener {
    type Io = BoxStream;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (BoxStream, SocketAddr) {
        loop {
            match self.listener.accept().await {
                Ok(accepted) => return accepted,
                Err(error) => {
                    tracing::warn!(%error, "a connection was not accepted");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    fn local_addr(&self) -> std::io::Result<SocketAddr> {
        Ok(self.address)
    }
}

/// The pause after a failed accept.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// How long `status` waits for the digest of one group.
const DIGEST_PATIENCE: Duration = Duration::from_secs(1);

/// The node as the admin API sees it.
pub(crate) struct Face(pub(crate) Arc<Parts>);

#[async_trait]
impl admin::Node for Face {
    async fn status(&self) -> Result<Status, AdminError> {
        let parts = &self.0;
        let read = parts.store.directory().query(|reader| {
            let rows = reader.nodes()?;
            let mut leaving = std::collections::BTreeSet::new();
            for row in &rows {
                if reader.duty(row.node)? != NodeDuty::Active {
                    leaving.insert(row.node);
                }
            }
            Ok((reader.cluster()?, rows, reader.sites()?, leaving, reader.groups()?))
        });
        let (cluster, rows, sites, leaving, planned) = match read.await {
            Ok(read) => read,
            // The rest is worth saying while the directory here is repaired.
            Err(_) if is_directory_closed(parts).await => Default::default(),
            Err(error) => return Err(error.into()),
        };
        let site_name = |site: SiteId| {
            sites
                .iter()
                .find(|row| row.site == site)
                .map_or_else(|| site.to_string(), |row| row.name.clone())
        };
        let nodes: Vec<NodeStatus> = rows
            .iter()
            .map(|row| self.node_status(row, site_name(row.site), leaving.contains(&row.node)))
            .collect();
        let mut groups: Vec<GroupStatus> = Vec::new();
        for group in parts.groups.list() {
            groups.push(group_status(&group).await);
        }
        for lonely in parts.survivors.lonely() {
            if let Some(group) = groups.iter_mut().find(|group| group.group == lonely.group.0) {
                group.alone = Some(alone_status(&lonely));
            }
        }
        for (id, survivor) in parts.survivors.served_through() {
            if let Some(group) = groups.iter_mut().find(|group| group.group == id.0) {
                group.through = Some(survivor.0);
            }
        }
        for merge in parts.survivors.merges() {
            if let Some(group) = groups.iter_mut().find(|group| group.group == merge.group.0) {
                group.merged = Some(merge_status(&merge));
            }
        }
        for (group, text) in parts.ailments.all() {
            match groups.iter_mut().find(|known| known.group == group.0) {
                Some(known) => known.closed = Some(text),
                None => groups.push(closed_status(group, text)),
            }
        }
        let blobs = self.blob_status();
        let disk = DiskStatus {
            free_bytes: parts.disk.free_bytes().unwrap_or(0),
            index_bytes: parts.engine.size_bytes().unwrap_or(0),
        };
        let routes = Routes::read(parts.store.directory()).await.unwrap_or_default();
        let now = parts.clock.now();
        let queue = parts
            .health
            .queues
            .look(parts.store.groups().as_ref(), now, &routes)
            .await;
        let mut checks = checks::all(parts, &nodes, &groups, &blobs, &disk);
        checks.extend(checks::few_voters(&planned, &sites));
        checks.extend(checks::queue::all(&queue, &routes, &parts.config.hostname));
        checks.extend(parts.health.mirrors.checks());
        checks.extend(checks::addresses::all(parts).await);
        checks.extend(uplinks::checks(parts).await);
        checks.extend(exits::checks(parts).await);
        checks.extend(parts.certificate.checks(now));
        checks.extend(parts.health.floating.check());
        Ok(Status {
            health: checks.iter().map(|check| check.severity).max().unwrap_or(Health::Ok),
            node: parts.identity.node().0,
            cluster: cluster.map_or_else(String::new, |row| format!("{:032x}", row.cluster)),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            nodes,
            groups,
            blobs,
            disk,
            queue: queue.entries(),
            queue_status: queue_status(&queue, parts.queue_counters.counts(), now),
            spool: parts.store.spool().status().messages,
            checks,
        })
    }

    async fn groups(&self) -> Result<Vec<api::Group>, AdminError> {
        survey::groups(&self.0).await
    }

    async fn departure(&self, node: u64) -> Result<api::Departure, AdminError> {
        survey::departure(&self.0, node).await
    }

    async fn mirrors(&self) -> Result<Vec<api::Mirror>, AdminError> {
        crate::sites::mirrors(&self.0).await
    }

    async fn fail_over(&self, group: GroupId) -> Result<(), AdminError> {
        crate::sites::fail_over(&self.0, group).await
    }

    async fn mirror_waits(&self, groups: &[GroupId]) -> Result<api::Closure, AdminError> {
        crate::sites::mirror_waits(&self.0, groups).await
    }

    async fn closure(&self, site: SiteId) -> Result<api::Closure, AdminError> {
        crate::sites::closure(&self.0, site).await
    }

    async fn remains(&self) -> Result<Vec<api::Remains>, AdminError> {
        Ok(lives::remains(&self.0).await)
    }

    async fn recover(&self, group: GroupId) -> Result<api::Recovered, AdminError> {
        lives::recover(&self.0, group).await
    }

    async fn uplinks(&self) -> Result<Vec<api::NodeUplinks>, AdminError> {
        uplinks::of_all(&self.0).await
    }

    async fn ping(&self, site: SiteId) -> Result<Vec<api::Pong>, AdminError> {
        uplinks::ping(&self.0, site).await
    }

    async fn test_uplinks(&self, domain: Domain) -> Result<Vec<api::UplinkTested>, AdminError> {
        Ok(exits::test(&self.0, &domain).await?)
    }

    async fn rest_uplink(&self, node: u64, uplink: String, time: Duration) -> Result<(), AdminError> {
        match report::rest(&self.0, NodeId(node), uplink.clone(), time).await {
            Ok(true) => Ok(()),
            Ok(false) => Err(AdminError::new(
                Kind::NoSuchObject,
                format!("node {node} has no uplink {uplink}"),
            )),
            Err(error) => Err(AdminError::new(Kind::Unreachable, format!("node {node}: {error}"))),
        }
    }

    async fn agreement(&self) -> Result<api::Agreement, AdminError> {
        survey::agreement(&self.0).await
    }

    fn check_setting(&self, name: &str, value: Option<&str>) -> Result<(), AdminError> {
        survey::check_setting(name, value)
    }

    fn relay(&self) -> Arc<dyn Relay> {
        Arc::new(exits::Router(Arc::clone(&self.0)))
    }

    async fn new_join_token(&self, site: SiteId) -> Result<([u8; 32], String), AdminError> {
        let parts = &self.0;
        let failed = |error: &dyn std::fmt::Display| AdminError::new(Kind::Failed, error.to_string());
        let read = parts
            .store
            .directory()
            .query(|reader| Ok((reader.cluster()?, reader.nodes()?, reader.uplinks()?)));
        let (cluster, nodes, uplinks) = read.await?;
        let cluster = cluster.ok_or_else(|| AdminError::new(Kind::Failed, "the cluster is not founded yet"))?;
        let authority = Authority::load(&cluster.ca_certificate, &cluster.ca_key).map_err(|error| failed(&error))?;
        let (this, this_site) = (
            parts.identity.node(),
            nodes.iter().find(|row| row.node == parts.identity.node()),
        );
        let is_far = this_site.is_some_and(|row| row.site != site);
        let (own, others): (Vec<_>, Vec<_>) = uplinks.into_iter().partition(|of| of.node == this);
        let doors = |of: Vec<UplinksRow>| {
            of.into_iter()
                .flat_map(|of| of.uplinks)
                .filter_map(|uplink| uplink.address)
        };
        // This node first: it is alive, and knows the token. From another site it is reached by its uplinks, where it has any.
        let mut addresses: Vec<String> = doors(own).filter(|_| is_far).collect();
        addresses.extend(advertised(&parts.config));
        addresses.extend(
            nodes
                .iter()
                .filter(|row| row.site == site)
                .map(|row| row.address.clone()),
        );
        addresses.extend(doors(others).filter(|_| is_far));
        addresses.extend(nodes.into_iter().map(|row| row.address));
        let mut seen = std::collections::BTreeSet::new();
        addresses.retain(|address| seen.insert(address.clone()));
        addresses.truncate(core_types::limits::JOIN_TOKEN_ADDRESSES_MAX);
        let token = JoinToken::generate(
            cluster.cluster,
            authority.fingerprint(),
            addresses,
            parts.entropy.as_ref(),
        )
        .map_err(|error| failed(&error))?;
        let key = token.key().map_err(|error| failed(&error))?.public();
        Ok((key, token.text().map_err(|error| failed(&error))?))
    }
}

impl Face {
    fn node_status(&self, row: &NodeRow, site: String, leaving: bool) -> NodeStatus {
        let peers = self.0.transport.peers_status();
        let peer = peers.iter().find(|peer| peer.node == row.node);
        let state = match peer {
            _ if row.node == self.0.identity.node() => "self",
            Some(peer) if peer.connected => "connected",
            Some(peer) if peer.via_relay.is_some() => "relayed",
            _ => "unreachable",
        };
        let rtt = peer
            .and_then(|peer| peer.rtt)
            .and_then(|rtt| u64::try_from(rtt.as_micros()).ok());
        NodeStatus {
            node: row.node.0,
            name: row.name.clone(),
            site,
            address: row.address.clone(),
            state: state.to_owned(),
            rtt_micros: rtt,
            duty: if leaving { "leaving" } else { "active" }.to_owned(),
        }
    }

    fn blob_status(&self) -> BlobStatus {
        let status = self.0.store.blobs().status();
        let (under_replicated, _) = self.0.health.repairs();
        BlobStatus {
            count: status.blobs,
            bytes: status.bytes,
            under_replicated,
            corrupt: status.corrupt + status.journal_damage,
            journal_backlog: status.journal_blobs,
        }
    }
}

/// Whether the directory's replica on this node is closed, whoever knows of it already, or begins anew and shows nothing yet.
async fn is_directory_closed(parts: &Parts) -> bool {
    let Some(replica) = parts.groups.group(GroupId::DIRECTORY) else {
        return true;
    };
    parts.ailments.contains(GroupId::DIRECTORY) || replica.read(&mut |_| ()).await.is_err()
}

fn queue_status(survey: &Survey, counts: Counts, now: UnixMillis) -> QueueStatus {
    let count = |standing| survey.counts.get(&standing).copied().unwrap_or(0);
    QueueStatus {
        waiting: count(Standing::Waiting),
        deferred: count(Standing::Deferred),
        under_way: count(Standing::UnderWay),
        held: count(Standing::Held),
        damaged: survey.damaged,
        oldest_seconds: survey.oldest.map(|oldest| now.0.saturating_sub(oldest.0) / 1000),
        done: QueueCounts {
            under_way: counts.under_way,
            sent: counts.sent,
            deferred: counts.deferred,
            bounced: counts.bounced,
            expired: counts.expired,
        },
    }
}

/// A replica that is not open.
fn closed_status(group: GroupId, reason: String) -> GroupStatus {
    GroupStatus {
        group: group.0,
        role: "closed".to_owned(),
        closed: Some(reason),
        ..GroupStatus::default()
    }
}

async fn group_status(group: &raft::Group) -> GroupStatus {
    let status = group.status();
    let mut digest = None;
    // A closed replica's rows are not to be trusted. While a large merge is written they cannot be read for seconds, and the rest is worth saying.
    let _ = tokio::time::timeout(
        DIGEST_PATIENCE,
        group.read(&mut |view| digest = state::digest::stored(view).ok()),
    )
    .await;
    let role = match status.role {
        _ if status.closed.is_some() => "closed",
        Role::Leader => "leader",
        Role::Follower => "follower",
        Role::Learner => "learner",
        Role::Candidate => "candidate",
        _ => "closed",
    };
    let digest = digest.map_or_else(String::new, |digest| {
        digest.iter().map(|word| format!("{word:016x}")).collect()
    });
    GroupStatus {
        group: status.group.0,
        role: role.to_owned(),
        leader: status.leader.map(|leader| leader.0),
        term: status.term,
        last_log: status.last_log.unwrap_or(0),
        applied: status.applied.unwrap_or(0),
        voters: status.membership.voters.iter().map(|node| node.0).collect(),
        learners: status.membership.learners.iter().map(|node| node.0).collect(),
        lag: status.lag.iter().map(|(node, lag)| (node.0, *lag)).collect(),
        digest,
        closed: status.closed.or(status.alarm),
        alone: None,
        through: None,
        merged: None,
    }
}

fn alone_status(lonely: &Lonely) -> api::Alone {
    let (accounts_merged, accounts) = lonely.merged.unwrap_or_default();
    api::Alone {
        since: lonely.begun.map(|time| time.0),
        changes: lonely.ops,
        merging: lonely.is_returning,
        shown: lonely.is_shown,
        accounts_merged,
        accounts,
    }
}

fn merge_status(merge: &Merge) -> api::Merged {
    let counts = &merge.counts;
    api::Merged {
        node: merge.survivor.0,
        time: merge.time.0,
        changes: merge.ops,
        accounts: merge.accounts,
        messages: u64::from(counts.brought) + u64::from(counts.brought_anew),
        renumbered: u64::from(counts.brought_anew) + u64::from(counts.renumbered),
        rehomed: u64::from(counts.rehomed),
    }
}

/// When the join certificate's validity begins, for those who make one outside a running node.
pub(crate) fn validity(now: UnixMillis) -> Validity {
    Validity::usual(now)
}
