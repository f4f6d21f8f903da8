//! Repair over several stores: what it costs, what it counts, and that it ends with every blob everywhere.

mod lost;
mod metered;

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use core_types::Entropy;
use parking_lot::Mutex;
use platform::{FaultyDisk, SeededEntropy};
use transport::{CallError, Protocol, Service, ServiceId};

use super::*;
use crate::BlobService;
use crate::testing::{message, open, put};
use crate::wire::BlobProtocol;

const GROUP: GroupId = GroupId(1);

/// What a group refers to. All replicas here have the same state at once; what they hear of it comes when the test says so.
#[derive(Clone, Default)]
struct Listed(Arc<Mutex<BTreeSet<BlobId>>>);

#[async_trait]
impl References for Listed {
    async fn page(&self, after: Option<BlobId>, limit: usize) -> Result<Vec<BlobId>, BlobError> {
        let ids = self.0.lock();
        // Small pages, so that paging is seen; whoever compares gets what he asks for.
        let limit = if limit > BLOB_PAGE_MAX { limit } else { 3 };
        Ok(ids.iter().copied().filter(|id| Some(*id) > after).take(limit).collect())
    }

    async fn are_referenced(&self, ids: &[BlobId]) -> Result<Vec<bool>, BlobError> {
        let referenced = self.0.lock();
        Ok(ids.iter().map(|id| referenced.contains(id)).collect())
    }
}

#[derive(Default)]
struct Net {
    services: Mutex<BTreeMap<NodeId, Arc<BlobService>>>,
    away: Mutex<BTreeSet<NodeId>>,
    asked: Mutex<Vec<Request>>,
    /// Those at a second site.
    mirror: Mutex<BTreeSet<NodeId>>,
}

struct NetRpc(NodeId, Arc<Net>);

#[async_trait]
impl Rpc for NetRpc {
    fn node(&self) -> NodeId {
        self.0
    }

    async fn call(&self, to: NodeId, _: Class, _: ServiceId, bytes: Bytes, _: Duration) -> Result<Bytes, CallError> {
        if !self.is_reachable(to) {
            return Err(CallError::Unreachable(to));
        }
        self.1.asked.lock().push(BlobProtocol::decode_request(&bytes).unwrap());
        let service = self.1.services.lock().get(&to).cloned().unwrap();
        let answer = service.serve(self.0, bytes).await;
        answer.map_err(|refused| CallError::Refused(refused.0))
    }

    fn is_remote(&self, to: NodeId) -> bool {
        let mirror = self.1.mirror.lock();
        mirror.contains(&to) != mirror.contains(&self.0)
    }

    fn is_reachable(&self, to: NodeId) -> bool {
        let away = self.1.away.lock();
        !away.contains(&to) && !away.contains(&self.0)
    }
}

enum Change {
    Added(BlobId, Vec<NodeId>),
    Released(BlobId),
    Missed,
}

struct Node {
    store: BlobStore,
    repair: Repair,
    /// What it has not heard of yet.
    unheard: Vec<Change>,
}

struct Cluster {
    net: Arc<Net>,
    nodes: BTreeMap<NodeId, Node>,
    referenced: Listed,
    voters: BTreeSet<NodeId>,
    learners: BTreeSet<NodeId>,
    messages: u64,
}

impl Cluster {
    async fn new(count: u64) -> Self {
        let (net, referenced) = (Arc::<Net>::default(), Listed::default());
        let voters: BTreeSet<NodeId> = (1..=count).map(NodeId).collect();
        let mut nodes = BTreeMap::new();
        for node in &voters {
            let store = open(&FaultyDisk::new()).await;
            let listed: Arc<dyn References> = Arc::new(referenced.clone());
            let service = BlobService::new(store.clone()).with_references(Arc::new(move |_| Arc::clone(&listed)));
            net.services.lock().insert(*node, Arc::new(service));
            let repair = Repair::new(store.clone(), Arc::new(NetRpc(*node, Arc::clone(&net))), GROUP);
            let unheard = Vec::new();
            nodes.insert(*node, Node { store, repair, unheard });
        }
        let mut cluster = Self {
            net,
            nodes,
            referenced,
            voters,
            learners: BTreeSet::new(),
            messages: 0,
        };
        for node in cluster.voters.clone() {
            cluster.restart(node);
        }
        cluster
    }

    fn restart(&mut self, node: NodeId) {
        let there = self.nodes.get_mut(&node).unwrap();
        there.unheard.clear();
        there.repair = Repair::new(
            there.store.clone(),
            Arc::new(NetRpc(node, Arc::clone(&self.net))),
            GROUP,
        );
        there.repair.set_members(&self.voters, &self.learners);
    }

    fn set_away(&self, node: u64, away: bool) {
        let mut all = self.net.away.lock();
        if away {
            all.insert(NodeId(node));
        } else {
            all.remove(&NodeId(node));
        }
    }

    /// A message whose receipts name these.
    async fn deliver(&mut self, holders: &[u64]) -> BlobId {
        self.messages += 1;
        let raw = message(300, self.messages);
        let holders: Vec<NodeId> = holders.iter().copied().map(NodeId).collect();
        let mut id = BlobId::of(&raw);
        for node in &holders {
            id = put(&self.nodes[node].store, &raw).await.unwrap();
            self.nodes[node].store.flush().await.unwrap();
        }
        self.referenced.0.lock().insert(id);
        for node in self.nodes.values_mut() {
            node.unheard.push(Change::Added(id, holders.clone()));
        }
        id
    }

    fn release(&mut self, id: BlobId) {
        self.referenced.0.lock().remove(&id);
        for node in self.nodes.values_mut() {
            node.unheard.push(Change::Released(id));
        }
    }

    fn hear(&mut self, node: NodeId) {
        let there = self.nodes.get_mut(&node).unwrap();
        for change in std::mem::take(&mut there.unheard) {
            match change {
                Change::Added(id, holders) => there.repair.added(id, &holders),
                Change::Released(id) => there.repair.released(id),
                Change::Missed => there.repair.missed_changes(),
            }
        }
    }

    async fn repair_missing(&mut self, node: NodeId) {
        self.hear(node);
        let referenced = self.referenced.clone();
        self.nodes
            .get_mut(&node)
            .unwrap()
            .repair
            .repair_missing(&referenced)
            .await
            .unwrap();
    }

    async fn compare(&mut self, node: NodeId) -> Compared {
        self.hear(node);
        let referenced = self.referenced.clone();
        let repair = &mut self.nodes.get_mut(&node).unwrap().repair;
        repair.compare(&referenced).await.unwrap()
    }

    /// Goes through everything once, in the background too.
    async fn round(&mut self, node: NodeId) {
        while self.compare(node).await != Compared::End {}
        self.repair_missing(node).await;
    }

    fn report(&self, node: u64) -> RepairReport {
        self.nodes[&NodeId(node)].repair.report()
    }

    async fn holders(&self, id: BlobId) -> usize {
        let mut count = 0;
        for node in self.nodes.values() {
            count += usize::from(node.store.has(id).await.unwrap());
        }
        count
    }

    /// Of what is referred to: how many have fewer than three copies, and how many none.
    async fn naive(&self) -> (u64, u64) {
        let (mut few, mut none) = (0, 0);
        let referenced = self.referenced.0.lock().clone();
        for id in referenced {
            let copies = self.holders(id).await;
            few += u64::from(copies < 3);
            none += u64::from(copies == 0);
        }
        (few, none)
    }

    async fn without_a_copy(&self) -> Vec<BlobId> {
        let referenced = self.referenced.0.lock().clone();
        let mut lost = Vec::new();
        for id in referenced {
            if self.holders(id).await == 0 {
                lost.push(id);
            }
        }
        lost
    }

    fn has_asked(&self) -> Vec<Request> {
        std::mem::take(&mut *self.net.asked.lock())
    }
}

#[tokio::test(start_paused = true)]
async fn equal_pages_cost_one_small_exchange_with_each_voter() {
    let mut cluster = Cluster::new(3).await;
    for _ in 0..9 {
        cluster.deliver(&[1, 2, 3]).await;
    }
    cluster.round(NodeId(1)).await;
    let asked = cluster.has_asked();
    assert_eq!(
        asked.len(),
        2 * 2 * 3,
        "two others, soon and in the background, three pages"
    );
    assert!(asked.iter().all(|request| matches!(request, Request::Compare { .. })));
    cluster.deliver(&[1, 2, 3]).await;
    cluster.repair_missing(NodeId(1)).await;
    assert!(cluster.has_asked().is_empty(), "a message that all have costs nothing");
    assert_eq!(cluster.report(1), RepairReport::default());
}

#[tokio::test(start_paused = true)]
async fn whoever_is_known_to_lack_a_blob_is_not_asked_for_it_first() {
    let mut cluster = Cluster::new(3).await;
    cluster.deliver(&[3]).await;
    cluster.repair_missing(NodeId(2)).await;
    let asked = cluster.has_asked();
    let described = asked.iter().filter(|request| matches!(request, Request::Open { .. }));
    assert_eq!(described.count(), 1, "{asked:?}");
}

#[tokio::test(start_paused = true)]
async fn what_came_while_a_voter_was_away_is_counted_and_asked_for_and_nothing_else_is() {
    let mut cluster = Cluster::new(3).await;
    for _ in 0..6 {
        cluster.deliver(&[1, 2, 3]).await;
    }
    for node in cluster.voters.clone() {
        cluster.round(node).await;
    }
    cluster.set_away(3, true);
    let mut new = Vec::new();
    for _ in 0..4 {
        new.push(cluster.deliver(&[1, 2]).await);
    }
    for node in [1, 2] {
        cluster.repair_missing(NodeId(node)).await;
        assert_eq!(cluster.report(node).under_replicated, 4);
    }
    cluster.release(new[0]);
    cluster.repair_missing(NodeId(1)).await;
    assert_eq!(cluster.report(1).under_replicated, 3);
    cluster.set_away(3, false);
    cluster.has_asked();
    cluster.repair_missing(NodeId(1)).await;
    assert_eq!(cluster.report(1).under_replicated, 3, "it does not have them yet");
    assert!(matches!(cluster.has_asked().as_slice(), [Request::Has { ids }] if ids.len() == 3));
    cluster.repair_missing(NodeId(3)).await;
    assert_eq!(cluster.report(3), RepairReport::default());
    let asked = cluster.has_asked();
    let fetched = |request: &Request| matches!(request, Request::Open { .. } | Request::ReadFrame { .. });
    assert!(asked.len() == 6 && asked.iter().all(fetched), "{asked:?}");
    cluster.repair_missing(NodeId(1)).await;
    assert_eq!(cluster.report(1), RepairReport::default());
    for id in &new[1..] {
        assert_eq!(cluster.holders(*id).await, 3);
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_starts_does_not_take_a_voters_copies_on_trust() {
    let mut cluster = Cluster::new(3).await;
    for _ in 0..5 {
        cluster.deliver(&[1, 2, 3]).await;
    }
    cluster.deliver(&[1, 2]).await;
    cluster.set_away(3, true);
    cluster.restart(NodeId(1));
    assert!(!cluster.nodes[&NodeId(1)].repair.is_complete_locally());
    cluster.round(NodeId(1)).await;
    assert!(cluster.nodes[&NodeId(1)].repair.is_complete_locally());
    assert_eq!(cluster.report(1).under_replicated, 6, "nobody knows what the third has");
    cluster.set_away(3, false);
    // It goes away again in the middle.
    assert_eq!(cluster.compare(NodeId(1)).await, Compared::Soon);
    cluster.set_away(3, true);
    cluster.round(NodeId(1)).await;
    assert_eq!(cluster.report(1).under_replicated, 6);
    cluster.set_away(3, false);
    cluster.round(NodeId(1)).await;
    assert_eq!(cluster.report(1).under_replicated, 1);
}

#[tokio::test(start_paused = true)]
async fn what_is_missed_while_everything_is_compared_is_found_by_the_next_comparison() {
    let mut cluster = Cluster::new(3).await;
    for _ in 0..8 {
        cluster.deliver(&[1, 2, 3]).await;
    }
    cluster.compare(NodeId(1)).await;
    cluster.compare(NodeId(1)).await;
    for _ in 0..8 {
        cluster.deliver(&[2, 3]).await;
    }
    let node = cluster.nodes.get_mut(&NodeId(1)).unwrap();
    node.unheard.clear();
    node.unheard.push(Change::Missed);
    while cluster.compare(NodeId(1)).await == Compared::Soon {}
    assert!(!cluster.nodes[&NodeId(1)].repair.is_complete_locally());
    cluster.round(NodeId(1)).await;
    assert!(cluster.nodes[&NodeId(1)].repair.is_complete_locally());
    let first = *cluster.referenced.0.lock().first().unwrap();
    assert_eq!(cluster.holders(first).await, 3);
    assert_eq!(cluster.naive().await, (0, 0));
}

#[tokio::test(start_paused = true)]
async fn a_lost_copy_is_found_in_the_background_and_what_nobody_has_is_missing() {
    let mut cluster = Cluster::new(3).await;
    let mut ids = Vec::new();
    for _ in 0..10 {
        ids.push(cluster.deliver(&[1, 2, 3]).await);
    }
    for node in cluster.voters.clone() {
        cluster.round(node).await;
    }
    cluster.nodes[&NodeId(2)].store.files().remove(ids[4]).unwrap();
    for node in 1..=3 {
        cluster.nodes[&NodeId(node)].store.files().remove(ids[5]).unwrap();
    }
    cluster.round(NodeId(1)).await;
    assert_eq!(cluster.report(1).under_replicated, 2);
    assert_eq!((cluster.report(1).missing, cluster.report(1).lacking_here), (1, 1));
    cluster.round(NodeId(2)).await;
    assert_eq!((cluster.report(2).missing, cluster.report(2).lacking_here), (1, 1));
    assert_eq!((cluster.holders(ids[4]).await, cluster.holders(ids[5]).await), (3, 0));
    cluster.release(ids[5]);
    cluster.repair_missing(NodeId(1)).await;
    assert_eq!(cluster.report(1), RepairReport::default());
}

#[tokio::test(start_paused = true)]
async fn what_comes_and_goes_while_everything_is_counted_is_counted_once() {
    let mut cluster = Cluster::new(3).await;
    let mut ids = Vec::new();
    for _ in 0..7 {
        ids.push(cluster.deliver(&[1, 2]).await);
    }
    // Of the third nothing is known: of each blob one copy is in doubt.
    cluster.set_away(3, true);
    let referenced = cluster.referenced.clone();
    for round in 0..2 {
        // Each page shows what is heard of only after it.
        loop {
            ids.push(cluster.deliver(&[1, 2]).await);
            let gone = ids.remove(round);
            cluster.release(gone);
            let repair = &mut cluster.nodes.get_mut(&NodeId(1)).unwrap().repair;
            let compared = repair.compare(&referenced).await.unwrap();
            cluster.hear(NodeId(1));
            if compared == Compared::End {
                break;
            }
        }
        cluster.repair_missing(NodeId(1)).await;
        assert_eq!(cluster.report(1).under_replicated, cluster.naive().await.0);
    }
}

#[tokio::test(start_paused = true)]
async fn what_only_a_learner_has_is_fetched_from_it() {
    let mut cluster = Cluster::new(4).await;
    cluster.voters.remove(&NodeId(4));
    cluster.learners.insert(NodeId(4));
    for node in (1..=4).map(NodeId) {
        cluster.restart(node);
    }
    let id = cluster.deliver(&[1, 2, 3, 4]).await;
    for node in 1..=3 {
        cluster.nodes[&NodeId(node)].store.files().remove(id).unwrap();
    }
    cluster.round(NodeId(1)).await;
    assert_eq!(cluster.report(1).missing, 0);
    cluster.has_asked();
    cluster.round(NodeId(2)).await;
    let asked = cluster.has_asked();
    let frames = |request: &&Request| matches!(request, Request::ReadFrame { .. });
    assert_eq!(
        asked.iter().filter(frames).count(),
        1,
        "voters are asked first, and one has it now"
    );
    assert_eq!(cluster.holders(id).await, 3);
    // A learner's copy is no copy that counts.
    assert_eq!(cluster.report(1).under_replicated, 1);
}

/// One thing that happens.
async fn happen(cluster: &mut Cluster, entropy: &dyn Entropy) {
    let any = NodeId(1 + entropy.below(cluster.voters.len() as u64));
    let away = cluster.net.away.lock().clone();
    let referenced: Vec<BlobId> = cluster.referenced.0.lock().iter().copied().collect();
    let pick = |ids: &[BlobId]| ids.get(entropy.below(ids.len().max(1) as u64) as usize).copied();
    match entropy.below(12) {
        0..=2 => {
            let mut holders: Vec<u64> = cluster
                .voters
                .iter()
                .filter(|node| !away.contains(node))
                .map(|node| node.0)
                .collect();
            holders.retain(|_| entropy.below(4) > 0);
            if holders.is_empty() {
                holders.push(any.0);
            }
            cluster.deliver(&holders).await;
        }
        3 => {
            if let Some(id) = pick(&referenced) {
                cluster.release(id);
            }
        }
        4 => {
            if let Some(id) = pick(&referenced) {
                cluster.nodes[&any].store.files().remove(id).unwrap();
            }
        }
        5 => cluster.set_away(any.0, away.is_empty()),
        6 => {
            let there = cluster.nodes.get_mut(&any).unwrap();
            there.unheard.clear();
            there.unheard.push(Change::Missed);
        }
        7 => cluster.restart(any),
        8..=9 => cluster.repair_missing(any).await,
        _ => {
            cluster.compare(any).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn whatever_happened_all_is_everywhere_in_the_end_and_the_counts_are_true() {
    for seed in 0..60 {
        let entropy: &dyn Entropy = &SeededEntropy::new(seed);
        let mut cluster = Cluster::new(3 + seed % 2).await;
        for _ in 0..entropy.below(60) {
            happen(&mut cluster, entropy).await;
        }
        cluster.net.away.lock().clear();
        for _ in 0..2 {
            for node in cluster.voters.clone() {
                cluster.round(node).await;
            }
        }
        for node in cluster.voters.clone() {
            cluster.repair_missing(node).await;
        }
        let (few, none) = cluster.naive().await;
        assert_eq!(few, none, "seed {seed}: whatever anybody had, all have");
        for node in cluster.voters.clone() {
            let report = cluster.report(node.0);
            let expected = RepairReport {
                under_replicated: few,
                lacking_here: none,
                missing: none,
                lost: cluster.without_a_copy().await,
            };
            assert_eq!(report, expected, "seed {seed}: {node}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_count_is_true_at_any_time_when_nothing_is_lost_behind_our_backs() {
    for seed in 0..40 {
        let entropy: &dyn Entropy = &SeededEntropy::new(seed);
        let mut cluster = Cluster::new(3).await;
        for node in cluster.voters.clone() {
            cluster.round(node).await;
        }
        for _ in 0..40 {
            // No lost file, no missed change, no restart.
            let away = cluster.net.away.lock().clone();
            let any = NodeId(1 + entropy.below(3));
            match entropy.below(6) {
                0..=1 => {
                    let up: Vec<u64> = (1..=3).filter(|node| !away.contains(&NodeId(*node))).collect();
                    cluster.deliver(&up).await;
                }
                2 => {
                    let first = cluster.referenced.0.lock().first().copied();
                    if let Some(id) = first {
                        cluster.release(id);
                    }
                }
                3 => cluster.set_away(any.0, away.is_empty()),
                4 => cluster.repair_missing(any).await,
                _ => {
                    cluster.compare(any).await;
                }
            }
            let away = cluster.net.away.lock().clone();
            let (few, _) = cluster.naive().await;
            for node in cluster.voters.clone().difference(&away) {
                cluster.repair_missing(*node).await;
                let report = cluster.report(node.0);
                // Who mends may fetch, and makes the count smaller.
                let (fewer, _) = cluster.naive().await;
                assert!(
                    (fewer..=few).contains(&report.under_replicated),
                    "seed {seed}: {node}: {report:?} but {fewer} to {few}"
                );
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn one_node_of_a_mirror_fetches_for_all_unless_it_is_away_or_does_not() {
    let mut cluster = Cluster::new(3).await;
    let (first, second) = (NodeId(2), NodeId(3));
    (cluster.voters, cluster.learners) = ([NodeId(1)].into(), [first, second].into());
    cluster.net.mirror.lock().clone_from(&cluster.learners);
    cluster.restart(first);
    cluster.restart(second);
    let id = cluster.deliver(&[1]).await;
    cluster.round(second).await;
    assert_eq!((cluster.holders(id).await, cluster.report(3).missing), (1, 0));
    cluster.round(first).await;
    cluster.repair_missing(second).await;
    assert_eq!(cluster.holders(id).await, 3);

    let id = cluster.deliver(&[1]).await;
    cluster.repair_missing(second).await;
    tokio::time::advance(NEIGHBOUR_TIMEOUT).await;
    cluster.repair_missing(second).await;
    assert_eq!(cluster.holders(id).await, 2);

    let id = cluster.deliver(&[1]).await;
    cluster.set_away(2, true);
    cluster.repair_missing(second).await;
    assert_eq!(cluster.holders(id).await, 2);
}

#[tokio::test(start_paused = true)]
async fn a_healthy_node_rests_and_seldom_asks_its_peers() {
    let mut cluster = Cluster::new(3).await;
    cluster.deliver(&[1, 2, 3]).await;
    let (net, referenced) = (Arc::clone(&cluster.net), cluster.referenced.clone());
    let repair = &mut cluster.nodes.get_mut(&NodeId(1)).unwrap().repair;
    let pass_after = async |repair: &mut Repair, pause| {
        tokio::time::advance(pause).await;
        net.asked.lock().clear();
        while repair.compare_when_due(&referenced).await.unwrap() != Compared::End {}
        (net.asked.lock().len(), repair.report().lacking_here)
    };
    pass_after(repair, Duration::ZERO).await;
    assert_eq!(pass_after(repair, REST_PER_BLOB).await, (0, 0));
    assert_eq!(pass_after(repair, PEERS_INTERVAL).await, (2, 0));
    repair.missed_changes();
    assert_eq!(pass_after(repair, Duration::ZERO).await, (2, 0));

    referenced.0.lock().insert(BlobId::of(b"lost"));
    assert_eq!(pass_after(repair, Duration::ZERO).await, (0, 0));
    assert_eq!(pass_after(repair, REST_PER_BLOB).await, (0, 1));
    assert_ne!(pass_after(repair, Duration::ZERO).await.0, 0);
}

#[tokio::test(start_paused = true)]
async fn a_large_store_asks_its_peers_in_one_pass_of_ten() {
    const BLOBS: u32 = 2400;
    let mut cluster = Cluster::new(3).await;
    cluster.deliver(&[1, 2, 3]).await;
    cluster.round(NodeId(1)).await;
    let node = cluster.nodes.get_mut(&NodeId(1)).unwrap();
    for number in 1..BLOBS {
        put(&node.store, format!("message {number} of another group").as_bytes())
            .await
            .unwrap();
    }
    let mut with_peers = Vec::new();
    for pass in 1..=30 {
        tokio::time::advance(REST_PER_BLOB * BLOBS).await;
        cluster.net.asked.lock().clear();
        while node.repair.compare_when_due(&cluster.referenced).await.unwrap() != Compared::End {}
        if !cluster.net.asked.lock().is_empty() {
            with_peers.push(pass);
        }
    }
    assert_eq!(with_peers, [5, 15, 25]);
}

#[tokio::test(start_paused = true)]
async fn a_voter_that_receipts_name_in_advance_is_counted_and_fetches_the_blob() {
    let mut cluster = Cluster::new(3).await;
    let id = cluster.deliver(&[1, 2]).await;
    for node in cluster.nodes.values_mut() {
        node.unheard = vec![Change::Added(id, [1, 2, 3].map(NodeId).into())];
    }
    cluster.set_away(3, true);
    cluster.hear(NodeId(1));
    let leader = cluster.nodes.get_mut(&NodeId(1)).unwrap();
    leader.store.health().note_unconfirmed(GROUP, NodeId(3), id);
    leader.repair.compare_when_due(&cluster.referenced).await.unwrap();
    assert_eq!(cluster.report(1).under_replicated, 1);
    cluster.set_away(3, false);
    cluster.repair_missing(NodeId(3)).await;
    assert_eq!(cluster.holders(id).await, 3);
}

#[tokio::test(start_paused = true)]
async fn a_large_group_rests_after_each_page() {
    let mut cluster = Cluster::new(1).await;
    for _ in 0..2 * BLOB_PAGE_MAX {
        cluster.deliver(&[1]).await;
    }
    cluster.round(NodeId(1)).await;
    let repair = &mut cluster.nodes.get_mut(&NodeId(1)).unwrap().repair;
    for _ in 0..3 {
        assert_eq!(
            repair.compare_when_due(&cluster.referenced).await.unwrap(),
            Compared::Page
        );
        tokio::time::advance(REST_PER_BLOB * (BLOB_PAGE_MAX as u32 - 1)).await;
        assert_eq!(
            repair.compare_when_due(&cluster.referenced).await.unwrap(),
            Compared::End
        );
        tokio::time::advance(REST_PER_BLOB).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_empty_node_fetches_small_blobs_in_batches_and_a_bad_one_from_another_node() {
    let mut cluster = Cluster::new(3).await;
    let mut ids = Vec::new();
    for _ in 0..200 {
        ids.push(cluster.deliver(&[1, 2]).await);
    }
    let source = &cluster.nodes[&NodeId(2)].store;
    let file = source
        .files()
        .disk
        .open(&crate::files::compressed_path(ids[7]), core_types::OpenMode::Write);
    file.unwrap().write_at(20, b"spoilt").unwrap();
    cluster.repair_missing(NodeId(3)).await;
    let asked = cluster.has_asked();
    let batches = asked
        .iter()
        .filter(|request| matches!(request, Request::ReadFiles { .. }));
    assert_eq!((batches.count(), asked.len()), (2, 4));
    for id in ids {
        assert_eq!(
            BlobId::of(&crate::testing::get(&cluster.nodes[&NodeId(3)].store, id).await.unwrap()),
            id
        );
    }
}

impl Cluster {
    /// An orderly restart. `meanwhile` runs while the node is down.
    async fn resume(&mut self, node: NodeId, meanwhile: impl FnOnce(&BlobStore)) {
        self.hear(node);
        let checkpoint = self.nodes[&node].repair.checkpoint();
        meanwhile(&self.nodes[&node].store);
        self.restart(node);
        let repair = &mut self.nodes.get_mut(&node).unwrap().repair;
        repair.resume(checkpoint, &self.referenced).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_restart_from_a_checkpoint_compares_nothing_and_forgets_nothing() {
    let (mut cluster, node) = (Cluster::new(3).await, NodeId(1));
    for _ in 0..9 {
        cluster.deliver(&[1, 2, 3]).await;
    }
    cluster.round(node).await;
    cluster.deliver(&[2, 3]).await;
    cluster.deliver(&[1, 2]).await;
    cluster.has_asked();
    cluster.resume(node, |_| ()).await;
    let report = cluster.report(1);
    assert_eq!((report.lacking_here, report.under_replicated), (1, 2));
    assert!(cluster.nodes[&node].repair.is_verified_locally());
    assert_eq!(cluster.has_asked(), []);
}

#[tokio::test(start_paused = true)]
async fn a_checkpoint_is_not_believed_if_files_are_gone() {
    let (mut cluster, node) = (Cluster::new(3).await, NodeId(1));
    for _ in 0..9 {
        cluster.deliver(&[1, 2, 3]).await;
    }
    cluster.round(node).await;
    let last = *cluster.referenced.0.lock().last().unwrap();
    let remove = |store: &BlobStore| _ = store.files().remove(last).unwrap();
    cluster.resume(node, remove).await;
    assert!(!cluster.nodes[&node].repair.is_verified_locally());
    while cluster.compare(node).await == Compared::Soon {}
    assert_eq!(cluster.report(1).lacking_here, 1);
}

#[tokio::test(start_paused = true)]
async fn a_fill_continues_at_its_cursor_and_estimates_what_is_left() {
    let (mut cluster, node) = (Cluster::new(3).await, NodeId(1));
    for _ in 0..300 {
        cluster.deliver(&[2, 3]).await;
    }
    cluster.restart(node);
    for _ in 0..50 {
        assert_eq!(cluster.compare(node).await, Compared::Soon);
    }
    cluster.repair_missing(node).await;
    let progress = cluster.nodes[&node].repair.progress();
    assert_eq!((progress.checked, progress.fetched), (150, 150));
    assert!((100..200).contains(&progress.to_fetch), "{progress:?}");

    cluster.resume(node, |_| ()).await;
    assert!(!cluster.nodes[&node].repair.is_verified_locally());
    let mut pages = 0;
    while cluster.compare(node).await == Compared::Soon {
        pages += 1;
    }
    assert_eq!(pages, 50);
    cluster.repair_missing(node).await;
    let repair = &cluster.nodes[&node].repair;
    assert!(repair.is_complete_locally());
    assert_eq!((repair.progress().total, repair.progress().to_fetch), (300, 0));
}

#[tokio::test(start_paused = true)]
async fn two_new_nodes_fetch_their_batches_from_the_voter() {
    let mut cluster = Cluster::new(3).await;
    (cluster.voters, cluster.learners) = ([NodeId(1)].into(), [NodeId(2), NodeId(3)].into());
    for _ in 0..40 {
        cluster.deliver(&[1]).await;
    }
    cluster.restart(NodeId(2));
    while cluster.compare(NodeId(2)).await == Compared::Soon {}
    cluster.repair_missing(NodeId(2)).await;
    assert_eq!(cluster.report(2).lacking_here, 0);
    let asked = cluster.has_asked();
    assert!(matches!(asked[..], [Request::ReadFiles { .. }]), "{asked:?}");
}
