//! What a node tells of its paths to other sites and of the mail that waits for them: to other nodes, to administrators, and as metrics.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::time::Duration;

use admin_api as api;
use core_types::{GroupId, NodeId, SiteId};
use queue::Routes;
use serde::{Deserialize, Serialize};
use state::rows::{NodeRow, SiteRow};
use transport::{Condition, PathStatus};

use crate::Cluster;
use crate::report;

/// A connection to a node of another site, as nodes tell each other.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PathInfo {
    pub(super) node: NodeId,
    pub(super) uplink: String,
    to: String,
    remote: String,
    pub(super) observed: String,
    pub(super) is_silent: bool,
    is_lossy: bool,
    rtt: Duration,
    sent_bytes: u64,
    received_bytes: u64,
    /// For how long it has carried the requests, and why it took over.
    used: Option<(Duration, String)>,
}

/// A path with or without a connection: a [`PathInfo`], and what older programs do not tell.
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
            remote: way.remote.clone(),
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
        remote: path.remote,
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
pub(crate) fn ways(cluster: &Cluster) -> Vec<PathInfo> {
    let ways = links(cluster).into_iter().map(|link| link.way);
    ways.filter(|way| !way.remote.is_empty()).collect()
}

/// Recipients at other sites whose mail waits, by the group whose queue has it and their site.
pub(crate) type Waiting = BTreeMap<(GroupId, SiteId), u64>;

/// What waits in those groups of this node that belong to its site.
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

/// What waits at each site of which any node says it, by the name of the site that it waits for.
pub(super) async fn waiting_at_sites(
    cluster: &Cluster,
    nodes: &[NodeRow],
    sites: &[SiteRow],
) -> BTreeMap<SiteId, BTreeMap<String, u64>> {
    let answers = futures_util::future::join_all(nodes.iter().map(|row| report::waiting(cluster, row.node))).await;
    let mut told: BTreeMap<SiteId, Waiting> = BTreeMap::new();
    for (row, answer) in nodes.iter().zip(answers) {
        let Some(answer) = answer else { continue };
        let all = told.entry(row.site).or_default();
        // Each replica of a group tells of the same mail.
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
    told.iter().map(|(site, all)| (*site, named(all))).collect()
}

fn for_site(waiting: &Waiting, site: SiteId) -> u64 {
    let counts = waiting.iter().filter(|((_, home), _)| *home == site);
    counts.fold(0, |sum, (_, count)| sum.saturating_add(*count))
}

/// Uplinks, links and what waits, in the text format of Prometheus; nothing where there is one site.
pub async fn metrics(cluster: &Cluster) -> String {
    let mut text = String::new();
    if cluster.members.gateway_nodes().is_empty() {
        return text;
    }
    let mut family = |name: &str, help: &str, values: Vec<(String, f64)>| {
        let kind = if name.ends_with("_total") { "counter" } else { "gauge" };
        let _ = writeln!(text, "# HELP everpost_{name} {help}\n# TYPE everpost_{name} {kind}");
        for (labels, value) in values {
            let _ = writeln!(text, "everpost_{name}{{{labels}}} {value}");
        }
    };
    let links = links(cluster);
    let uplinks = cluster.config.uplinks.iter().map(|uplink| {
        let works = links
            .iter()
            .any(|link| link.way.uplink == uplink.name && !link.way.is_silent);
        (
            format!("uplink={:?},metered=\"{}\"", uplink.name, uplink.metered),
            f64::from(works),
        )
    });
    family(
        "uplink_up",
        "1 when another site is reachable over it",
        uplinks.collect(),
    );
    // A path has two connections for a moment: the better one counts.
    let mut paths: BTreeMap<String, &Link> = BTreeMap::new();
    for link in &links {
        let labels = format!(
            "node=\"{}\",uplink={:?},to={:?}",
            link.way.node.0, link.way.uplink, link.way.to
        );
        let known = paths.entry(labels).or_insert(link);
        *known = std::cmp::min_by_key(*known, link, |link| (link.condition, link.way.used.is_none()));
    }
    let each = |value: fn(&Link) -> f64| {
        paths
            .iter()
            .map(|(labels, link)| (labels.clone(), value(link)))
            .collect()
    };
    family(
        "link_state",
        "0 up, 1 probation, 2 degraded, 3 suspect, 4 down",
        each(|link| f64::from(link.condition as u8)),
    );
    family(
        "link_used",
        "1 when it carries the requests",
        each(|link| f64::from(link.way.used.is_some())),
    );
    family(
        "link_rtt_seconds",
        "round-trip time",
        each(|link| link.way.rtt.as_secs_f64()),
    );
    family(
        "link_loss_ratio",
        "recent packet loss ratio",
        each(|link| link.loss_permille.unwrap_or(0) as f64 / 1000.0),
    );
    family(
        "link_sent_bytes_total",
        "bytes sent since the connection was established",
        each(|link| link.way.sent_bytes as f64),
    );
    family(
        "link_received_bytes_total",
        "bytes received since the connection was established",
        each(|link| link.way.received_bytes as f64),
    );
    let waiting = waiting(cluster).await.unwrap_or_default();
    let waiting = waiting
        .iter()
        .map(|((group, site), count)| (format!("group=\"{}\",site=\"{}\"", group.0, site.0), *count as f64));
    family(
        "site_waiting_recipients",
        "recipients at another site whose mail waits in a group's queue",
        waiting.collect(),
    );
    text
}
