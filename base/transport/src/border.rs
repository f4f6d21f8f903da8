//! Border nodes: the few nodes of a site that stay connected to other sites.
//!
//! Any other pair of nodes at two sites connects on demand. Meanwhile its requests pass through a border node of each
//! site. Where the border nodes offer no route, the pair stays connected itself.
//!
//! Not here: which nodes they are ([`crate::Peers::border_nodes`]).

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use core_types::NodeId;

use crate::frame::REACH_NODES_MAX;
use crate::link::Link;
use crate::rpc::Class;
use crate::transport::Inner;

impl Inner {
    /// The first hop of a route through border nodes, if this node and `to` connect on demand.
    ///
    /// A border node relies only on its permanent connections, so no two nodes rely on each other.
    pub(crate) fn border_route(&self, to: NodeId) -> Option<Arc<Link>> {
        if !self.peers_source.connects_on_demand(self.node, to) {
            return None;
        }
        let is_border = self.peers_source.is_border(self.node);
        self.through_border_of(if is_border { to } else { self.node }, Class::Control, to)
    }

    /// The best connection to a border node of `member`'s site that reaches `to`.
    pub(crate) fn through_border_of(&self, member: NodeId, class: Class, to: NodeId) -> Option<Arc<Link>> {
        let borders = self.peers_source.border_nodes(member)?;
        let links = borders
            .iter()
            .filter_map(|node| self.known_peer(*node)?.usable_for(class));
        links
            .filter(|link| link.reaches(to))
            .min_by_key(|link| (link.is_late(), link.is_metered()))
    }

    /// Whether this node dialled a connection that it no longer needs. If the other end needs it, that end dials again.
    pub(crate) fn is_unused(&self, link: &Link) -> bool {
        link.dialled
            && !link.is_through_edge()
            && !link.is_asking()
            && !link.is_serving()
            && self.known_peer(link.node).is_some_and(|peer| !peer.is_wanted())
            && self.border_route(link.node).is_some()
    }

    /// Whether the connection is between border nodes of two sites.
    pub(crate) fn joins_borders(&self, link: &Link) -> bool {
        let peers = &self.peers_source;
        link.far.is_some() && peers.is_border(self.node) && peers.is_border(link.node)
    }

    /// Whether `node` is at the remote site of this connection, and is no border node there.
    pub(crate) fn is_behind(&self, link: &Link, node: NodeId) -> bool {
        let peers = &self.peers_source;
        let site = peers.remote_site(link.node);
        site.is_some() && peers.remote_site(node) == site && !peers.is_border(node)
    }

    /// The nodes for which this one relays requests of its own site: its peers, and the nodes behind other borders.
    pub(crate) fn reach_for_site(&self, links: &[Arc<Link>]) -> BTreeSet<NodeId> {
        let borders = links.iter().filter(|link| self.joins_borders(link));
        let behind = borders.flat_map(|link| link.reached().into_iter().filter(|node| self.is_behind(link, *node)));
        let all: BTreeSet<NodeId> = links.iter().map(|link| link.node).chain(behind).collect();
        all.into_iter().take(REACH_NODES_MAX).collect()
    }
}

/// The body of a request between two border nodes: its sender, then the encrypted request.
pub(crate) fn wrap(from: NodeId, sealed: &[u8]) -> Bytes {
    [from.0.to_le_bytes().as_slice(), sealed].concat().into()
}

/// The reverse of [`wrap`]. The destination verifies the sender when it decrypts the request.
pub(crate) fn unwrap(body: &Bytes) -> Option<(NodeId, Bytes)> {
    let (from, sealed) = body.split_first_chunk()?;
    Some((NodeId(u64::from_le_bytes(*from)), body.slice_ref(sealed)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_body_keeps_its_bytes_and_a_short_one_is_refused() {
        let body = wrap(NodeId(0x0102), b"x");
        assert_eq!(body.as_ref(), b"\x02\x01\0\0\0\0\0\0x");
        assert_eq!(unwrap(&body), Some((NodeId(0x0102), Bytes::from_static(b"x"))));
        assert_eq!(unwrap(&body.slice(..7)), None);
    }
}
