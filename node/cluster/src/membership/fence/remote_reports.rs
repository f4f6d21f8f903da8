//! The choice of the nodes at other sites to which a node reports its log position.
//!
//! All of them need a position that covers the node's votes and entries in groups that span sites. Other writes, such
//! as
//! local mail, are reported to one of them in turn. That still exposes the rollback of a whole site, and keeps the WAN
//! traffic independent of the number of sites (I41).

use bytes::Bytes;
use core_types::NodeId;
use raft::log::{GroupKey, LogMark, LogPosition};

/// The vote and the last entry of each group that has a member at another site.
pub(super) type SharedState = Vec<(GroupKey, Option<Bytes>, Option<LogMark>)>;

/// A node at another site.
pub(super) struct RemotePeer {
    pub(super) node: NodeId,
    pub(super) is_reachable: bool,
    /// The last position that it has acknowledged.
    pub(super) reported: Option<LogPosition>,
}

#[derive(Default)]
pub(super) struct RemoteReports {
    /// The shared state that `required` is known to cover.
    covered: SharedState,
    /// The least position that every remote peer must have.
    required: LogPosition,
    /// Selects the next peer that gets a position which covers only local writes.
    turn: usize,
}

impl RemoteReports {
    /// Notes the state of the log. `is_durable` says whether `position` is known to cover `shared`.
    pub(super) fn observe(&mut self, shared: SharedState, is_durable: bool, position: LogPosition) {
        if shared != self.covered || position.boot != self.required.boot {
            self.required = position;
        }
        if is_durable {
            self.covered = shared;
        }
    }

    /// The peers that get `position` in this round.
    pub(super) fn recipients(&mut self, peers: &[RemotePeer], position: LogPosition) -> Vec<NodeId> {
        let is_due = |peer: &RemotePeer| peer.reported < Some(self.required);
        let mut recipients: Vec<NodeId> = peers.iter().filter(|peer| is_due(peer)).map(|peer| peer.node).collect();
        let reachable: Vec<&RemotePeer> = peers.iter().filter(|peer| peer.is_reachable).collect();
        if reachable.iter().all(|peer| peer.reported != Some(position))
            && let Some(peer) = reachable.get(self.turn % reachable.len().max(1))
        {
            recipients.extend((!is_due(peer)).then_some(peer.node));
            self.turn = self.turn.wrapping_add(1);
        }
        recipients
    }
}

#[cfg(test)]
mod tests {
    use core_types::{GroupId, Incarnation};

    use super::*;

    struct Sites {
        reports: RemoteReports,
        peers: Vec<RemotePeer>,
    }

    impl Sites {
        fn new() -> Self {
            let peer = |node| RemotePeer {
                node: NodeId(node),
                is_reachable: true,
                reported: None,
            };
            let mut sites = Self {
                reports: RemoteReports::default(),
                peers: (4..=6).map(peer).collect(),
            };
            assert_eq!(sites.round(1, true, 1), [4, 5, 6]);
            sites
        }

        fn round(&mut self, vote: u8, is_durable: bool, seq: u64) -> Vec<u64> {
            let key = GroupKey {
                group: GroupId::DIRECTORY,
                incarnation: Incarnation(1),
            };
            let position = LogPosition { boot: 1, nonce: 1, seq };
            self.reports
                .observe(vec![(key, Some(vec![vote].into()), None)], is_durable, position);
            let recipients = self.reports.recipients(&self.peers, position);
            for peer in &mut self.peers {
                if peer.is_reachable && recipients.contains(&peer.node) {
                    peer.reported = Some(position);
                }
            }
            recipients.iter().map(|node| node.0).collect()
        }
    }

    #[test]
    fn local_writes_are_reported_to_one_peer_in_turn() {
        let mut sites = Sites::new();
        assert_eq!([2, 3, 4].map(|seq| sites.round(1, true, seq)), [[5], [6], [4]]);
        assert!(sites.round(1, true, 4).is_empty());
    }

    #[test]
    fn a_shared_write_is_reported_to_all_until_it_is_durable() {
        let mut sites = Sites::new();
        assert_eq!(sites.round(2, false, 2), [4, 5, 6]);
        assert_eq!(sites.round(2, true, 3), [4, 5, 6]);
        assert_eq!(sites.round(2, true, 4).len(), 1);
    }

    #[test]
    fn an_unreachable_peer_takes_no_turn_and_stays_due() {
        let mut sites = Sites::new();
        sites.peers[0].is_reachable = false;
        assert_eq!(sites.round(2, true, 2), [4, 5, 6]);
        assert_eq!([3, 4].map(|seq| sites.round(2, true, seq)), [[4, 5], [4, 6]]);
    }
}
