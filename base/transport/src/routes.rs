//! Routes over several relays, and which routes are metered.
//!
//! The longest route is: a gateway of this site, a node of a third site, a gateway of the destination's site. A relay
//! offers only the rest of that sequence, so there are no loops. The offers are empty, and not sent, while border nodes
//! reach each other directly over unmetered lines.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use core_types::{NodeId, SiteId, feature_level};
use tokio::time::{sleep, timeout};

use crate::frame::{REACH_NODES_MAX, Routes};
use crate::link::Link;
use crate::rpc::Class;
use crate::transport::Inner;

/// Where a relayed request comes from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Origin {
    ThisSite,
    OtherSite,
}

/// Keeps the offers to all peers and the set of metered destinations current, until the transport closes.
pub(crate) async fn maintain(inner: Arc<Inner>) {
    let mut changes = inner.changes.subscribe();
    while !inner.is_closing() {
        changes.mark_unchanged();
        if inner.has_routes() {
            inner.update_routes();
        }
        // The end of a probation and a new feature level come without a signal.
        let _ = timeout(REFRESH_INTERVAL, changes.changed()).await;
        sleep(SETTLE_TIME).await;
    }
}

impl Inner {
    /// Whether the peer of `link` relays requests to `to`.
    pub(crate) fn relays_to(&self, link: &Link, to: NodeId) -> bool {
        // A third site is reached through the edge itself, which spares the peer's line.
        (link.reaches(to) || link.routes.lock().indirect.contains(&to))
            && (!link.is_through_edge() || self.is_at_site_of(link, to))
    }

    /// The next relay for a request that this node cannot deliver directly.
    pub(crate) fn next_relay(&self, origin: Origin, class: Class, to: NodeId) -> Option<Arc<Link>> {
        if !self.peers_source.is_remote(to) {
            return None;
        }
        if !self.has_routes() {
            return self
                .through_border_of(to, class, to)
                .filter(|_| origin == Origin::ThisSite);
        }
        let is_last = |link: &Link| link.reaches(to) && self.is_at_site_of(link, to);
        let links = self.all_peers().into_iter().filter_map(|peer| peer.usable_for(class));
        links
            .filter(|link| link.far.is_some() && self.relays_to(link, to))
            .filter(|link| origin == Origin::ThisSite || is_last(link))
            .min_by_key(|link| (link.is_late(), link.is_metered_to(to), !is_last(link)))
    }

    /// Whether there is a route to any of these nodes.
    pub(crate) fn reaches_any(&self, nodes: &[NodeId]) -> bool {
        let leads = |link: &Arc<Link>| nodes.iter().any(|to| link.node == *to || self.relays_to(link, *to));
        self.usable_links().iter().any(leads)
    }

    /// The best working connection to each peer.
    pub(crate) fn usable_links(&self) -> Vec<Arc<Link>> {
        self.all_peers().iter().filter_map(|peer| peer.usable()).collect()
    }

    fn has_routes(&self) -> bool {
        *self.peers_source.levels().start() >= feature_level::METERED_IDLE
    }

    fn is_at_site_of(&self, link: &Link, node: NodeId) -> bool {
        self.peers_source.remote_site(link.node) == self.peers_source.remote_site(node)
    }

    fn update_routes(&self) {
        let links = self.usable_links();
        let candidates = self.possibly_metered(&links);
        let metered = |relay: &dyn Fn(NodeId) -> Option<Arc<Link>>| -> BTreeSet<NodeId> {
            let is_metered = |to: &NodeId| {
                let direct = links.iter().find(|link| link.node == *to).cloned();
                direct
                    .or_else(|| relay(*to))
                    .is_some_and(|link| link.is_metered_to(*to))
            };
            candidates.iter().copied().filter(is_metered).take(LIST_MAX).collect()
        };
        *self.metered.write() = metered(&|to| self.relay(to, &BTreeSet::new()));
        let for_site = Routes {
            indirect: self.indirect_for_site(&links),
            metered: metered(&|to| self.next_relay(Origin::ThisSite, Class::Control, to)),
        };
        let metered = metered(&|to| self.next_relay(Origin::OtherSite, Class::Control, to));
        let behind = self.behind_gateways(&links);
        for link in self.all_peers().iter().flat_map(|peer| peer.links()) {
            let offer = match link.far {
                None => for_site.clone(),
                Some(_) => Routes {
                    indirect: self.indirect_for_remote(&link, &behind),
                    metered: metered.clone(),
                },
            };
            if *link.offer.borrow() != offer {
                link.offer.send_replace(offer);
            }
        }
    }

    /// The nodes at other sites to which some route is metered.
    fn possibly_metered(&self, links: &[Arc<Link>]) -> BTreeSet<NodeId> {
        let mut nodes = BTreeSet::new();
        for link in links {
            nodes.extend(&link.routes.lock().metered);
            if link.is_metered() {
                nodes.insert(link.node);
                nodes.extend(link.destinations());
            }
        }
        nodes.retain(|node| self.peers_source.is_remote(*node));
        nodes
    }

    /// What this node reaches through other sites' nodes, beyond what its reach notice tells its site.
    fn indirect_for_site(&self, links: &[Arc<Link>]) -> BTreeSet<NodeId> {
        let announced = self.site_reach.borrow().clone();
        let mut nodes = BTreeSet::new();
        for link in links.iter().filter(|link| self.is_permanent(link)) {
            let others = link.destinations().into_iter().filter(|to| !announced.contains(to));
            nodes.extend(others.filter(|to| self.peers_source.is_remote(*to) && self.relays_to(link, *to)));
        }
        nodes.into_iter().take(LIST_MAX).collect()
    }

    /// The nodes of each other site that this node reaches only through a node of that site.
    fn behind_gateways(&self, links: &[Arc<Link>]) -> BTreeMap<SiteId, BTreeSet<NodeId>> {
        let direct: BTreeSet<NodeId> = links.iter().map(|link| link.node).collect();
        let mut sites: BTreeMap<SiteId, BTreeSet<NodeId>> = BTreeMap::new();
        for link in links.iter().filter(|link| self.is_permanent(link)) {
            if let Some(site) = self.peers_source.remote_site(link.node) {
                let mut nodes = link.reached();
                nodes.retain(|to| !direct.contains(to) && self.is_at_site_of(link, *to));
                sites.entry(site).or_default().extend(nodes);
            }
        }
        sites
    }

    /// The part of `behind` for the sites to which the peer has no connection of its own.
    fn indirect_for_remote(&self, link: &Link, behind: &BTreeMap<SiteId, BTreeSet<NodeId>>) -> BTreeSet<NodeId> {
        if !self.joins_borders(link) {
            return BTreeSet::new();
        }
        let reached = link.reached().into_iter().chain([link.node]);
        let connected: BTreeSet<SiteId> = reached.filter_map(|node| self.peers_source.remote_site(node)).collect();
        let lacking = behind.iter().filter(|(site, _)| !connected.contains(site));
        lacking.flat_map(|(_, nodes)| nodes).copied().take(LIST_MAX).collect()
    }

    fn is_permanent(&self, link: &Link) -> bool {
        self.joins_borders(link) || link.is_through_edge()
    }
}

/// Both lists together fit one notice.
const LIST_MAX: usize = REACH_NODES_MAX / 2;
/// One failure causes many changes, which one update covers.
const SETTLE_TIME: Duration = Duration::from_millis(100);
const REFRESH_INTERVAL: Duration = Duration::from_secs(5);
