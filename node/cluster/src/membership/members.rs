//! The member list and the topology, cached in memory for the transport and refreshed when the directory changes.
//!
//! Invariant: a member is dropped, or its address or key changed, only from a directory state that a quorum has
//! confirmed. An unconfirmed replica may be replaying old entries, so it can only add. While the members match, the
//! topology follows the local replica without a quorum, because a site that is cut off must still find the others.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::ops::RangeInclusive;
use std::sync::Arc;

use core_types::{NodeId, SiteId, UnixMillis, feature_level};
use parking_lot::{RwLock, RwLockReadGuard};
use state::rows::{JoinTokenRow, NodeRow};
use transport::{PeerLocation, Peers, RemoteUplink, SealKey};

use crate::files::{self, Seed};
use crate::sites::seal_keys::Keyring;

/// How many nodes of a site are border nodes by their ids. Nodes with uplinks are border nodes too.
const BORDER_NODES: usize = 3;

/// The cluster's members, their sites and uplinks, and the site encryption keys.
#[derive(Debug, Default)]
pub struct Members {
    snapshot: RwLock<Snapshot>,
    keyring: Keyring,
    /// This node's address by its configuration.
    advertised: Option<String>,
    /// The addresses of other nodes by its configuration.
    configured_peers: Vec<String>,
}

/// Addresses and public keys.
type Nodes = BTreeMap<NodeId, (String, [u8; 32])>;

#[derive(Debug, Default)]
struct Snapshot {
    nodes: Nodes,
    /// The keys of the join tokens that have not expired.
    tokens: BTreeSet<[u8; 32]>,
    places: Topology,
    /// The rows from which `places` was built.
    topology_rows: files::Places,
    /// The cluster's feature level; 0 until it is known.
    level: u32,
    /// Set while the local directory replica may be outdated: the nodes that it knows to be removed.
    removed_if_outdated: Option<BTreeSet<NodeId>>,
}

/// The site of each node, and how it is reached from other sites.
#[derive(Debug, Default, PartialEq, Eq)]
struct Topology {
    this: NodeId,
    sites: BTreeMap<NodeId, SiteId>,
    uplinks: BTreeMap<NodeId, Vec<RemoteUplink>>,
    borders: BTreeMap<SiteId, Arc<[NodeId]>>,
}

impl Topology {
    fn new(this: NodeId, places: &files::Places) -> Self {
        let uplinks = places.uplinks.iter().map(|row| {
            let known = row.uplinks.iter().map(|uplink| RemoteUplink {
                name: uplink.name.clone(),
                address: uplink.address.clone(),
                is_metered: uplink.is_metered,
            });
            (row.node, known.collect())
        });
        let uplinks: BTreeMap<NodeId, Vec<RemoteUplink>> = uplinks.collect();
        let sites: BTreeMap<NodeId, SiteId> = places.sites.iter().copied().collect();
        let mut borders: BTreeMap<SiteId, Vec<NodeId>> = BTreeMap::new();
        for (node, site) in &sites {
            let borders = borders.entry(*site).or_default();
            if borders.len() < BORDER_NODES || uplinks.contains_key(node) {
                borders.push(*node);
            }
        }
        Self {
            this,
            sites,
            uplinks,
            borders: borders.into_iter().map(|(site, nodes)| (site, nodes.into())).collect(),
        }
    }

    /// This node's site.
    fn own_site(&self) -> Option<SiteId> {
        self.sites.get(&self.this).copied()
    }

    /// The site of a node; `None` if that is this node's site, or unknown.
    fn remote_site(&self, node: NodeId) -> Option<SiteId> {
        let own = self.own_site()?;
        self.sites.get(&node).copied().filter(|site| *site != own)
    }

    /// Whether the node has an uplink with an address that other sites can connect to.
    fn accepts_inbound(&self, node: NodeId) -> bool {
        let uplinks = self.uplinks.get(&node);
        uplinks.is_some_and(|uplinks| uplinks.iter().any(|uplink| uplink.address.is_some()))
    }

    fn nodes_at(&self, site: SiteId) -> impl Iterator<Item = NodeId> {
        self.sites
            .iter()
            .filter(move |(_, at)| **at == site)
            .map(|(node, _)| *node)
    }

    fn location(&self, node: NodeId, address: &str) -> PeerLocation {
        let direct = PeerLocation::near(address.to_owned());
        let Some(site) = self.remote_site(node) else {
            return direct;
        };
        let neighbours: Vec<NodeId> = self.nodes_at(site).filter(|other| *other != node).collect();
        // A site without uplinks is reached at its LAN addresses, as over a VPN. If it has uplinks, those addresses are
        // unroutable from here, or belong to other machines.
        if !self.nodes_at(site).any(|node| self.uplinks.contains_key(&node)) {
            return PeerLocation {
                is_far: true,
                neighbours,
                ..direct
            };
        }
        let gateways = neighbours.iter().copied().filter(|other| self.accepts_inbound(*other));
        PeerLocation {
            is_far: true,
            uplinks: self.uplinks.get(&node).cloned().unwrap_or_default(),
            gateways: if self.accepts_inbound(node) {
                Vec::new()
            } else {
                gateways.collect()
            },
            neighbours,
        }
    }
}

impl Members {
    /// What a node knows before it has the directory.
    pub(crate) fn from_seed(this: NodeId, seed: &Seed, places: &files::Places) -> Self {
        let nodes = seed
            .nodes
            .iter()
            .map(|(node, address, key)| (*node, (address.clone(), *key)))
            .collect();
        Self {
            snapshot: RwLock::new(Snapshot {
                nodes,
                places: Topology::new(this, places),
                topology_rows: places.clone(),
                ..Snapshot::default()
            }),
            ..Self::default()
        }
    }

    /// Adds what finds the others after all of them have moved to another subnet.
    pub(crate) fn with_addresses(self, advertised: Option<String>, configured_peers: Vec<String>) -> Self {
        Self {
            advertised,
            configured_peers,
            ..self
        }
    }

    /// This node's listed and configured address, while they differ.
    pub fn unpublished_address(&self) -> Option<(String, &str)> {
        let snapshot = self.read();
        let (listed, _) = snapshot.nodes.get(&snapshot.places.this)?;
        let advertised = self.advertised.as_deref().filter(|advertised| advertised != listed)?;
        Some((listed.clone(), advertised))
    }

    /// Marks the list as possibly outdated, given the nodes that are known to be removed, or as current.
    pub(crate) fn set_outdated(&self, removed: Option<BTreeSet<NodeId>>) {
        self.snapshot.write().removed_if_outdated = removed;
    }

    /// From now on peers that do not support this feature level are refused.
    pub(crate) fn raise_level(&self, level: u32) {
        let mut snapshot = self.snapshot.write();
        snapshot.level = snapshot.level.max(level);
    }

    /// The site encryption keys.
    pub(crate) const fn keyring(&self) -> &Keyring {
        &self.keyring
    }

    /// Updates the nodes' sites and uplinks. Returns the whole topology if it changed.
    ///
    /// Unless `is_current`, the rows may be old, and only add to what is known.
    pub(crate) fn update_topology(&self, mut places: files::Places, is_current: bool) -> Option<files::Places> {
        let mut snapshot = self.snapshot.write();
        if !is_current {
            let known = snapshot.topology_rows.clone();
            places
                .sites
                .retain(|(node, _)| known.sites.iter().all(|(known, _)| known != node));
            places
                .uplinks
                .retain(|row| known.uplinks.iter().all(|known| known.node != row.node));
            places.sites.extend(known.sites);
            places.uplinks.extend(known.uplinks);
        }
        places.sites.sort();
        places.uplinks.sort_by_key(|row| row.node);
        if snapshot.topology_rows == places {
            return None;
        }
        snapshot.places = Topology::new(snapshot.places.this, &places);
        snapshot.topology_rows = places.clone();
        Some(places)
    }

    /// Whether any node of this site accepts connections from other sites on an uplink.
    pub(crate) fn has_gateway(&self) -> bool {
        let places = &self.read().places;
        places
            .own_site()
            .is_some_and(|own| places.nodes_at(own).any(|node| places.accepts_inbound(node)))
    }

    /// For each other site, the nodes to contact: those that accept connections on an uplink, or all if it has none.
    pub fn gateway_nodes(&self) -> Vec<Vec<NodeId>> {
        let places = &self.read().places;
        let others: BTreeSet<SiteId> = places
            .sites
            .values()
            .copied()
            .filter(|site| Some(*site) != places.own_site())
            .collect();
        let entry_nodes = |site: SiteId| {
            let (gateways, rest): (Vec<NodeId>, Vec<NodeId>) =
                places.nodes_at(site).partition(|node| places.accepts_inbound(*node));
            if gateways.is_empty() { rest } else { gateways }
        };
        others.into_iter().map(entry_nodes).collect()
    }

    /// Replaces the members with the directory's. Returns whether the list changed. An empty list is ignored, since it
    /// comes from a replica that has not received the directory yet.
    pub(crate) fn replace_all(&self, nodes: &[NodeRow], tokens: &[JoinTokenRow], now: UnixMillis) -> bool {
        if nodes.is_empty() {
            return false;
        }
        self.replace(by_node(nodes), tokens, now)
    }

    /// Adds members from a directory state that may be old, and keeps all that are known. Returns whether the list
    /// changed.
    pub(crate) fn add(&self, nodes: &[NodeRow], tokens: &[JoinTokenRow], now: UnixMillis) -> bool {
        let mut all = by_node(nodes);
        all.extend(self.read().nodes.clone());
        self.replace(all, tokens, now)
    }

    /// Whether these rows lack a known member, or give it another address or key.
    pub(crate) fn conflicts_with(&self, nodes: &[NodeRow]) -> bool {
        let listed = by_node(nodes);
        let known = self.read();
        known.nodes.iter().any(|(node, known)| listed.get(node) != Some(known))
    }

    fn replace(&self, nodes: Nodes, tokens: &[JoinTokenRow], now: UnixMillis) -> bool {
        // A spent token stays valid for its holder until it expires, because the response may have been lost.
        let tokens = tokens
            .iter()
            .filter(|row| row.expires > now)
            .map(|row| row.token_key)
            .collect();
        let mut snapshot = self.snapshot.write();
        let changed = snapshot.nodes != nodes;
        snapshot.nodes = nodes;
        snapshot.tokens = tokens;
        changed
    }

    fn read(&self) -> RwLockReadGuard<'_, Snapshot> {
        self.snapshot.read()
    }

    /// All members.
    pub(crate) fn seed(&self) -> Seed {
        let snapshot = self.snapshot.read();
        Seed {
            nodes: snapshot
                .nodes
                .iter()
                .map(|(node, (address, key))| (*node, address.clone(), *key))
                .collect(),
        }
    }
}

/// A neighbour's address, if it has moved with this node to another /24 or /64 and has kept its host part.
fn moved_along(old: SocketAddr, new: SocketAddr, theirs: SocketAddr) -> Option<SocketAddr> {
    let ip = match (old.ip(), new.ip(), theirs.ip()) {
        (IpAddr::V4(old), IpAddr::V4(new), IpAddr::V4(theirs)) if old.to_bits() >> 8 == theirs.to_bits() >> 8 => {
            IpAddr::V4((theirs.to_bits() ^ ((old.to_bits() ^ new.to_bits()) >> 8 << 8)).into())
        }
        (IpAddr::V6(old), IpAddr::V6(new), IpAddr::V6(theirs)) if old.to_bits() >> 64 == theirs.to_bits() >> 64 => {
            IpAddr::V6((theirs.to_bits() ^ ((old.to_bits() ^ new.to_bits()) >> 64 << 64)).into())
        }
        _ => return None,
    };
    (ip != theirs.ip()).then(|| SocketAddr::new(ip, theirs.port()))
}

fn by_node(nodes: &[NodeRow]) -> Nodes {
    nodes
        .iter()
        .map(|row| (row.node, (row.address.clone(), row.key)))
        .collect()
}

impl Peers for Members {
    fn border_nodes(&self, node: NodeId) -> Option<Arc<[NodeId]>> {
        let snapshot = self.read();
        let borders = snapshot.places.borders.get(snapshot.places.sites.get(&node)?)?;
        (snapshot.level >= feature_level::BORDER_NODES).then(|| Arc::clone(borders))
    }

    fn location(&self, node: NodeId) -> Option<PeerLocation> {
        let snapshot = self.read();
        let (address, _) = snapshot.nodes.get(&node)?;
        Some(snapshot.places.location(node, address))
    }

    fn remote_site(&self, node: NodeId) -> Option<SiteId> {
        self.read().places.remote_site(node)
    }

    fn seal_keys(&self) -> Arc<[SealKey]> {
        self.keyring().keys()
    }

    fn own_uplinks(&self) -> Vec<RemoteUplink> {
        let places = &self.read().places;
        places.uplinks.get(&places.this).cloned().unwrap_or_default()
    }

    fn member_key(&self, node: NodeId) -> Option<[u8; 32]> {
        self.snapshot.read().nodes.get(&node).map(|(_, key)| *key)
    }

    fn other_addresses(&self, node: NodeId) -> Vec<String> {
        let own = self.unpublished_address();
        let snapshot = self.read();
        let guess = || {
            let ((old, new), (theirs, _)) = own.as_ref().zip(snapshot.nodes.get(&node))?;
            Some(moved_along(old.parse().ok()?, new.parse().ok()?, theirs.parse().ok()?)?.to_string())
        };
        let is_unlisted = |address: &&String| {
            self.advertised.as_ref() != Some(*address) && snapshot.nodes.values().all(|(listed, _)| listed != *address)
        };
        let configured = self.configured_peers.iter().filter(is_unlisted).cloned();
        configured.chain(guess()).collect()
    }

    fn may_have_joined(&self, node: NodeId) -> bool {
        let removed = &self.read().removed_if_outdated;
        removed.as_ref().is_some_and(|removed| !removed.contains(&node))
    }

    fn levels(&self) -> RangeInclusive<u32> {
        self.read().level.max(1)..=state::FEATURE_LEVEL
    }

    fn is_pending_token(&self, key: &[u8; 32]) -> bool {
        self.snapshot.read().tokens.contains(key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use state::rows::{NodeUplink, UplinksRow};

    fn row(node: u64, address: &str) -> NodeRow {
        NodeRow {
            node: NodeId(node),
            site: SiteId(1),
            name: String::new(),
            key: [1; 32],
            address: address.to_owned(),
        }
    }

    fn address(members: &Members, node: u64) -> Option<String> {
        members.location(NodeId(node))?.uplinks.first()?.address.clone()
    }

    #[test]
    fn a_node_of_another_site_is_reached_by_its_uplinks_or_through_those_of_others() {
        let nodes: Vec<NodeRow> = (1..=6).map(|node| row(node, "lan")).collect();
        let sites = [1, 1, 2, 2, 2, 3].map(SiteId);
        let places = |uplinks: &[UplinksRow]| files::Places {
            sites: nodes.iter().map(|row| row.node).zip(sites).collect(),
            uplinks: uplinks.to_vec(),
        };
        let uplinks = |node: u64, address: Option<&str>| UplinksRow {
            node: NodeId(node),
            uplinks: vec![NodeUplink {
                name: "fibre".to_owned(),
                address: address.map(str::to_owned),
                is_metered: false,
            }],
        };
        let members = Members::from_seed(NodeId(1), &Seed { nodes: Vec::new() }, &files::Places::default());
        members.replace_all(&nodes, &[], UnixMillis(1));
        let seen = |node: u64| {
            let there = members.location(NodeId(node)).unwrap();
            let gateways: Vec<u64> = there.gateways.iter().map(|node| node.0).collect();
            let addresses: Vec<Option<String>> = there.uplinks.into_iter().map(|uplink| uplink.address).collect();
            (there.is_far, addresses, gateways)
        };
        let lan = || vec![Some("lan".to_owned())];
        assert_eq!(seen(3), (false, lan(), vec![]), "nobody knows yet where it stands");
        assert!(members.update_topology(places(&[]), true).is_some());
        assert_eq!((seen(2), seen(3)), ((false, lan(), vec![]), (true, lan(), vec![])));
        assert_eq!(
            members.gateway_nodes(),
            [vec![NodeId(3), NodeId(4), NodeId(5)], vec![NodeId(6)]]
        );
        let known = places(&[uplinks(2, Some("out2")), uplinks(3, Some("out3")), uplinks(4, None)]);
        assert_eq!(members.update_topology(known.clone(), true), Some(known.clone()));
        assert_eq!(members.update_topology(known.clone(), true), None);
        let old = files::Places {
            sites: vec![(NodeId(1), SiteId(1)), (NodeId(7), SiteId(2))],
            uplinks: vec![uplinks(3, Some("old"))],
        };
        assert_eq!(
            members.update_topology(old, false).unwrap().sites.len(),
            7,
            "it only adds"
        );
        assert_eq!(seen(2), (false, lan(), vec![]), "within a site no uplink is used");
        assert_eq!(seen(3), (true, vec![Some("out3".to_owned())], vec![]));
        assert_eq!(
            (seen(4), seen(5)),
            ((true, vec![None], vec![3]), (true, vec![], vec![3]))
        );
        assert_eq!(seen(6), (true, lan(), vec![]));
        assert_eq!(members.gateway_nodes(), [vec![NodeId(3)], vec![NodeId(6)]]);
        assert!(members.is_remote(NodeId(3)) && !members.is_remote(NodeId(2)));
        assert!(members.remote_site(NodeId(3)).is_some() && members.remote_site(NodeId(2)).is_none());
        members.update_topology(places(&[uplinks(6, None)]), true);
        assert_eq!(
            seen(6),
            (true, vec![None], vec![]),
            "a LAN's address leads nowhere from here"
        );
    }

    #[test]
    fn only_a_confirmed_directory_drops_members() {
        let members = Members::default();
        let now = UnixMillis(1);
        assert!(members.replace_all(&[row(1, "a"), row(2, "b")], &[], now));
        assert!(!members.conflicts_with(&[row(1, "a"), row(2, "b"), row(3, "c")]));
        let old = [row(1, "old"), row(4, "d")];
        assert!(members.conflicts_with(&old));
        assert!(members.add(&old, &[], now));
        assert_eq!(address(&members, 1).as_deref(), Some("a"));
        assert_eq!(address(&members, 2).as_deref(), Some("b"));
        assert_eq!(address(&members, 4).as_deref(), Some("d"));
        assert!(members.replace_all(&[row(1, "new")], &[], now));
        assert_eq!(address(&members, 2), None);
        assert!(!members.replace_all(&[], &[], now));
    }
}
