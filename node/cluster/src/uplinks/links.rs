//! Reports of this node's paths to other sites and of the mail queued for them: for peers, the admin API and metrics.

use std::collections::BTreeMap;
use std::time::Duration;

use admin_types as api;
use core_types::{BoxFuture, GroupId, NodeId, SiteId};
use queue::Routes;
use serde::{Deserialize, Serialize};
use state::rows::{NodeRow, SiteRow};
use transport::{Condition, PathStatus};

use crate::Cluster;
use crate::report;

/// A connection to a node of another site, as nodes report it to each other.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PathInfo {
    pub(super) node: NodeId,
    pub(super) uplink: String,
    pub(super) to: String,
    /// Starts with [`TCP_PREFIX`] on the TCP fallback.
    remote: String,
    pub(super) observed: String,
    pub(super) is_silent: bool,
    is_lossy: bool,
    rtt: Duration,
    pub(super) sent_bytes: u64,
    pub(super) received_bytes: u64,
    /// For how long it has carried the requests, and why it took over.
    used: Option<(Duration, String)>,
}

const TCP_PREFIX: &str = "tcp://";

/// A path with or without a connection: a [`PathInfo`], and the fields that older versions do not report.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Link {
    pub(super) way: PathInfo,
    condition: Condition,
    loss_permille: Option<u64>,
    is_metered: bool,
}

impl From<PathInfo> for Link {
    fn from(way: PathInfo) -> Self {
        let condition = match way {
            PathInfo { is_silent: true, .. } => Condition::Down,
            PathInfo { is_lossy: true, .. } => Condition::Degraded,
            _ => Condition::Up,
        };
        Self {
            way,
            condition,
            loss_permille: None,
            is_metered: false,
        }
    }
}

impl Link {
    pub(super) fn shown(&self, site: Option<String>) -> api::Way {
        let way = &self.way;
        let state = match way {
            PathInfo { is_silent: true, .. } => "silent",
            PathInfo { used: Some(_), .. } => "used",
            PathInfo { is_lossy: true, .. } => "lossy",
            _ => "ready",
        };
        let reason = way.used.as_ref().map(|(_, reason)| reason.clone());
        api::Way {
            node: way.node.0,
            site: site.unwrap_or_default(),
            uplink: way.uplink.clone(),
            to: way.to.clone(),
            state: state.to_owned(),
            condition: self.condition.name().to_owned(),
            loss_permille: self.loss_permille,
            metered: self.is_metered,
            tcp: way.remote.starts_with(TCP_PREFIX),
            remote: way.remote.trim_start_matches(TCP_PREFIX).to_owned(),
            observed: way.observed.clone(),
            rtt_micros: u64::try_from(way.rtt.as_micros()).unwrap_or(u64::MAX),
            sent_bytes: way.sent_bytes,
            received_bytes: way.received_bytes,
            used_seconds: way.used.as_ref().map(|(time, _)| time.as_secs()),
            reason: reason.filter(|reason| !reason.is_empty()),
        }
    }
}

pub(super) fn link(node: NodeId, path: PathStatus) -> Link {
    let way = PathInfo {
        node,
        uplink: path.uplink,
        to: path.to,
        remote: format!("{}{}", if path.is_tcp { TCP_PREFIX } else { "" }, path.remote),
        observed: path.observed,
        is_silent: path.is_silent,
        is_lossy: path.is_lossy,
        rtt: path.rtt,
        sent_bytes: path.sent_bytes,
        received_bytes: path.received_bytes,
        used: path.used.map(|(time, reason)| (time, reason.to_owned())),
    };
    Link {
        way,
        condition: path.condition,
        loss_permille: Some(path.loss_permille),
        is_metered: path.is_metered,
    }
}

/// The paths of this node to other sites that have a connection or should have one.
pub(crate) fn links(cluster: &Cluster) -> Vec<Link> {
    let mut links = Vec::new();
    for peer in cluster.transport.peers_status() {
        let node = peer.node;
        let down = |(uplink, to)| PathInfo {
            node,
            uplink,
            to,
            is_silent: true,
            ..PathInfo::default()
        };
        links.extend(peer.paths.into_iter().map(|path| link(node, path)));
        links.extend(peer.down.into_iter().map(down).map(Link::from));
    }
    links
}

/// The connections of this node to other sites.
pub(crate) fn connected_paths(cluster: &Cluster) -> Vec<PathInfo> {
    let paths = links(cluster).into_iter().map(|link| link.way);
    paths.filter(|way| !way.remote.is_empty()).collect()
}

/// Recipients at other sites whose mail waits, by the group whose queue has it and their site.
pub(crate) type Waiting = BTreeMap<(GroupId, SiteId), u64>;

/// The mail for other sites that is queued in this node's groups. Mirrors are left out.
pub(crate) async fn waiting(cluster: &Cluster) -> Option<Waiting> {
    if cluster.members.gateway_nodes().is_empty() {
        return Some(Waiting::new());
    }
    let (directory, groups) = (cluster.store.directory(), cluster.store.groups());
    let routes = Routes::read(directory).await.ok()?;
    let survey = cluster
        .health
        .queues
        .look(groups.as_ref(), cluster.clock.now(), &routes)
        .await;
    let read = directory.query(|reader| {
        let own = reader.node(cluster.identity.node())?.map(|row| row.site);
        let sites: BTreeMap<_, _> = reader.groups()?.iter().map(|row| (row.group, row.site)).collect();
        let site_of = |group: GroupId| sites.get(&group).copied().flatten();
        let mut waiting = Waiting::new();
        for ((group, account), count) in &survey.for_accounts {
            let home = reader.account(*account)?.and_then(|row| site_of(row.group));
            if let Some(home) = home.filter(|_| site_of(*group) == own && home != own) {
                *waiting.entry((*group, home)).or_default() += count;
            }
        }
        Ok(waiting)
    });
    read.await.ok()
}

/// The queued recipients at each site that has an answering node, by the name of their home site.
pub(super) async fn waiting_at_sites(
    cluster: &Cluster,
    nodes: &[NodeRow],
    sites: &[SiteRow],
) -> BTreeMap<SiteId, BTreeMap<String, u64>> {
    let answers = futures_util::future::join_all(nodes.iter().map(|row| report::waiting(cluster, row.node))).await;
    let mut reported: BTreeMap<SiteId, Waiting> = BTreeMap::new();
    for (row, answer) in nodes.iter().zip(answers) {
        let Some(answer) = answer else { continue };
        let all = reported.entry(row.site).or_default();
        // Each replica of a group reports the same mail.
        for (key, count) in answer {
            let most = all.entry(key).or_default();
            *most = count.max(*most);
        }
    }
    let named = |all: &Waiting| {
        sites
            .iter()
            .map(|row| (row.name.clone(), for_site(all, row.site)))
            .collect()
    };
    reported.iter().map(|(site, all)| (*site, named(all))).collect()
}

fn for_site(waiting: &Waiting, site: SiteId) -> u64 {
    let counts = waiting.iter().filter(|((_, home), _)| *home == site);
    counts.fold(0, |sum, (_, count)| sum.saturating_add(*count))
}

/// A node's uplinks and links, and the mail that waits for other sites.
#[derive(Clone, Debug)]
pub struct WanMetrics {
    /// The configured uplinks.
    pub uplinks: Vec<UplinkMetrics>,
    /// One entry for each combination of node, local uplink and remote uplink.
    pub links: Vec<LinkMetrics>,
    /// Queued recipients, by the group whose queue has them and their site.
    pub waiting: BTreeMap<(GroupId, SiteId), u64>,
}

/// The state of an uplink.
#[derive(Clone, Debug)]
pub struct UplinkMetrics {
    /// Its name.
    pub name: String,
    /// Whether it is metered.
    pub is_metered: bool,
    /// Whether the Internet or another site is reachable over it.
    pub is_up: bool,
}

/// The state of a link to a node of another site.
#[derive(Clone, Debug)]
pub struct LinkMetrics {
    /// The other node.
    pub node: NodeId,
    /// The local uplink.
    pub uplink: String,
    /// The other node's uplink.
    pub to: String,
    /// How well it works.
    pub condition: Condition,
    /// Whether it carries the requests.
    pub is_used: bool,
    /// The round-trip time.
    pub rtt: Duration,
    /// Recent packet loss.
    pub loss_permille: u64,
    /// Bytes sent on the current connection.
    pub sent_bytes: u64,
    /// Bytes received on it.
    pub received_bytes: u64,
}

/// This node's WAN metrics; `None` for a node without uplinks in a cluster with one site.
pub fn metrics(cluster: &Cluster) -> BoxFuture<'_, Option<WanMetrics>> {
    Box::pin(async move {
        if cluster.members.gateway_nodes().is_empty() && cluster.config.uplinks.is_empty() {
            return None;
        }
        let probed = super::states::own(cluster);
        let mut links = links(cluster);
        let uplinks = cluster.config.uplinks.iter().map(|uplink| UplinkMetrics {
            name: uplink.name.clone(),
            is_metered: uplink.metered,
            is_up: probed.iter().any(|state| state.name == uplink.name && state.is_up)
                || links
                    .iter()
                    .any(|link| link.way.uplink == uplink.name && !link.way.is_silent),
        });
        let uplinks = uplinks.collect();
        // A path has two connections for a moment: the better one counts.
        links.sort_by_key(|link| (link.condition, link.way.used.is_none()));
        let mut paths = BTreeMap::new();
        for link in links {
            let way = link.way;
            let path = (way.node, way.uplink.clone(), way.to.clone());
            paths.entry(path).or_insert_with(|| LinkMetrics {
                node: way.node,
                uplink: way.uplink,
                to: way.to,
                condition: link.condition,
                is_used: way.used.is_some(),
                rtt: way.rtt,
                loss_permille: link.loss_permille.unwrap_or(0),
                sent_bytes: way.sent_bytes,
                received_bytes: way.received_bytes,
            });
        }
        Some(WanMetrics {
            uplinks,
            links: paths.into_values().collect(),
            waiting: waiting(cluster).await.unwrap_or_default(),
        })
    })
}
