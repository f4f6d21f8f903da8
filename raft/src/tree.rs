//! The relay tree: how appends and heartbeats reach the replicas at another site that do not vote.
//!
//! openraft has a stream for each of them. What these streams ask at the same moment in the same words goes as one [`Bundle`] to one node of
//! that site, the relay, which hands it down and brings back what each one said ([`relay`]). The relay keeps the last entries, and a stream
//! that is out of step only names them. Nothing here outlives the process, and nothing is answered in a replica's place: to Raft it is a network,
//! which may bring a request twice.
//!
//! This file is the leader's end. Not here: who votes ([`crate::network`]), snapshots.

mod recent;
mod relay;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use core_types::{NodeId, SiteId, limits};
use openraft::raft::AppendEntriesRequest;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, sleep};
use transport::{CallError, Class, Rpc};

use crate::frame::{self, Bundle, BundleResult, Carried, Reply, Request, Response};
use crate::log::GroupKey;
use crate::network::{WAN_BYTES_PER_SECOND, exchange};
use crate::types::TypeConfig;
use recent::Recent;

type Append = AppendEntriesRequest<TypeConfig>;

/// How long a bundle waits for the other streams, which were woken by the same event.
const LINGER: Duration = Duration::from_millis(2);
/// How long a relay waits for the answers to a small bundle.
const GATHER: Duration = Duration::from_millis(100);
/// And a microsecond more for so many octets: eight copies on each of two levels, at a gigabit.
const BYTES_PER_MICROSECOND: u64 = 5;
/// How long a node stays out of bundles after it was last late, or was not reached by the tree.
const APART: Duration = Duration::from_secs(10);
/// Between two looks whether the relay that is waited for is still there.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Bundles that one append goes with, at most.
const ATTEMPTS: usize = 3;

/// A node's part in the trees of all groups.
pub(crate) struct Tree {
    rpc: Arc<dyn Rpc>,
    timeout: Duration,
    sites: Mutex<BTreeMap<SiteId, Site>>,
    /// As a relay: the entries that came last.
    kept: watch::Sender<Recent<Bytes>>,
}

/// What is known of another site.
#[derive(Default)]
struct Site {
    relay: Option<NodeId>,
    /// It was late or silent when it was chosen, for want of another, and has not answered since.
    is_makeshift: bool,
    /// The relay that failed last: the turn is with the node after it.
    failed: Option<NodeId>,
    /// The entries that the relay was sent last.
    sent: Recent<()>,
    /// Until when a node has bundles of its own.
    slow: BTreeMap<NodeId, Instant>,
    /// Until when a node is asked directly.
    direct: BTreeMap<NodeId, Instant>,
    /// Bundles that have not left yet, by their numbers.
    open: BTreeMap<u64, Open>,
    opened: u64,
}

/// An append, and who waits for what becomes of it.
struct Open {
    key: GroupKey,
    class: Class,
    append: Append,
    waiting: Vec<(NodeId, oneshot::Sender<BundleResult>)>,
    room: usize,
}

impl Open {
    fn takes(&self, key: GroupKey, class: Class, append: &Append) -> bool {
        // In the log of one leader the ends say what is between them.
        let words = |append: &Append| {
            let last = append.entries.last().map(|entry| entry.log_id);
            (append.vote, append.prev_log_id, last, append.leader_commit)
        };
        self.waiting.len() < self.room && (self.key, self.class, words(&self.append)) == (key, class, words(append))
    }
}

impl Tree {
    pub(crate) fn new(rpc: Arc<dyn Rpc>, timeout: Duration) -> Arc<Self> {
        Arc::new(Self {
            rpc,
            timeout,
            sites: Mutex::default(),
            kept: watch::Sender::default(),
        })
    }

    /// Brings an append to a replica at that site, and gives what it said.
    ///
    /// # Errors
    /// [`CallError`].
    pub(crate) async fn append(
        self: &Arc<Self>,
        key: GroupKey,
        (site, to): (SiteId, NodeId),
        class: Class,
        append: Append,
    ) -> Result<Reply, CallError> {
        let begun = Instant::now();
        for _ in 0..ATTEMPTS {
            // Heartbeats try the way all the same. Entries would pile up in it, once for each node.
            if !self.rpc.admits(to) || !(append.entries.is_empty() || self.rpc.is_reachable(to)) {
                return Err(CallError::Unreachable(to));
            }
            let fate = match self.join(key, (site, to), class, &append) {
                Some(fate) => fate.await.unwrap_or(BundleResult::Again),
                None => BundleResult::Direct,
            };
            match fate {
                BundleResult::Said(said) => return Ok(said.map(Response::Append)),
                // Newer ones are under way, and what an old heartbeat says was acknowledged may be of a replica that has begun anew.
                _ if class == Class::Control && begun.elapsed() >= self.timeout / 2 => break,
                BundleResult::Direct => {
                    let reply = exchange(&*self.rpc, key, to, class, Request::Append(append), self.timeout).await;
                    if matches!(reply, Err(CallError::NoAnswer(_))) {
                        self.at(site, |site| set_apart(&mut site.slow, to));
                    }
                    return reply;
                }
                BundleResult::Late | BundleResult::Again => {}
            }
        }
        Err(CallError::NoAnswer(to))
    }

    fn sites(&self) -> MutexGuard<'_, BTreeMap<SiteId, Site>> {
        self.sites.lock()
    }

    fn at<T>(&self, site: SiteId, work: impl FnOnce(&mut Site) -> T) -> T {
        work(self.sites().entry(site).or_default())
    }

    /// Puts an append into a bundle; `None` when it is to go directly.
    fn join(
        self: &Arc<Self>,
        key: GroupKey,
        (id, to): (SiteId, NodeId),
        class: Class,
        append: &Append,
    ) -> Option<oneshot::Receiver<BundleResult>> {
        if !self.rpc.is_reachable(to) {
            return None;
        }
        let mut sites = self.sites();
        let site = sites.entry(id).or_default();
        let is_slow = is_apart(&site.slow, to);
        if is_apart(&site.direct, to) || (is_slow && append.entries.is_empty()) {
            return None;
        }
        let (tell, fate) = oneshot::channel();
        if !is_slow && let Some(open) = site.open.values_mut().find(|open| open.takes(key, class, append)) {
            open.waiting.push((to, tell));
            return Some(fate);
        }
        let open = Open {
            key,
            class,
            append: append.clone(),
            waiting: vec![(to, tell)],
            room: if is_slow { 1 } else { limits::TREE_NODES_MAX },
        };
        site.opened += 1;
        site.open.insert(site.opened, open);
        tokio::spawn(Arc::clone(self).dispatch(id, site.opened));
        Some(fate)
    }

    async fn dispatch(self: Arc<Self>, site: SiteId, number: u64) {
        sleep(LINGER).await;
        let Some(mut open) = self.at(site, |site| site.open.remove(&number)) else {
            return;
        };
        open.waiting.sort_by_key(|(node, _)| *node);
        let targets: Vec<NodeId> = open.waiting.iter().map(|(node, _)| *node).collect();
        let fates = self.send(site, &open, &targets).await;
        for (node, tell) in open.waiting {
            let fate = match &fates {
                Ok(fates) => fates.get(&node).unwrap_or(&BundleResult::Direct),
                Err(fate) => fate,
            };
            // Its stream may have ended.
            let _ = tell.send(fate.clone());
        }
    }

    /// What became of each target; the error is what became of all.
    async fn send(
        &self,
        site: SiteId,
        open: &Open,
        targets: &[NodeId],
    ) -> Result<BTreeMap<NodeId, BundleResult>, BundleResult> {
        let (mut entries, mut bytes) = (Vec::new(), 0);
        for entry in &open.append.entries {
            let encoded = frame::encode(entry).map_err(|_| BundleResult::Direct)?;
            bytes += encoded.len() as u64;
            entries.push((recent::name(&encoded), encoded));
        }
        let (relay, entries) = self
            .at(site, |site| {
                Some((site.choose(&*self.rpc, targets)?, site.pack(entries)))
            })
            .ok_or(BundleResult::Direct)?;
        let soon = GATHER + Duration::from_micros(bytes / BYTES_PER_MICROSECOND);
        // One that is alone keeps nobody waiting.
        let time_limit = if targets.len() == 1 { self.timeout } else { soon };
        let bundle = Request::Bundle(Bundle {
            vote: open.append.vote,
            prev_log_id: open.append.prev_log_id,
            leader_commit: open.append.leader_commit,
            entries,
            targets: targets.to_vec(),
            patience: millis(time_limit),
        });
        let reply = tokio::select! {
            biased;
            reply = exchange(&*self.rpc, open.key, relay, open.class, bundle, self.timeout + time_limit) => reply,
            () = self.until_gone(site, relay, bytes) => Err(CallError::NoAnswer(relay)),
        };
        self.at(site, |site| match reply {
            Ok(Ok(Response::Gathered { fates, took })) => {
                site.is_makeshift &= site.relay != Some(relay);
                let was_slow = targets.len() == 1 && took > millis(soon / 2);
                for node in targets {
                    match fates.get(node) {
                        Some(BundleResult::Late) => set_apart(&mut site.slow, *node),
                        Some(BundleResult::Said(_)) if was_slow => set_apart(&mut site.slow, *node),
                        Some(BundleResult::Direct) | None => set_apart(&mut site.direct, *node),
                        Some(BundleResult::Said(_) | BundleResult::Again) => {}
                    }
                }
                Ok(fates)
            }
            Ok(Ok(Response::LacksEntries)) => {
                site.sent = Recent::default();
                Err(BundleResult::Again)
            }
            Err(CallError::NoAnswer(_) | CallError::Unreachable(_) | CallError::Busy(_)) => {
                site.dismiss(relay);
                set_apart(&mut site.slow, relay);
                Err(BundleResult::Again)
            }
            // It may run an older program, and so may the others.
            Ok(_) | Err(CallError::Refused(_) | CallError::TooLarge(_)) => {
                site.dismiss(relay);
                set_apart(&mut site.direct, relay);
                Err(BundleResult::Direct)
            }
        })
    }

    /// Returns when the transport, or another bundle, has found that the relay is gone. A large one goes by the transport alone: it may be
    /// what has made the other one late.
    async fn until_gone(&self, site: SiteId, relay: NodeId, bytes: u64) {
        let is_large = bytes >= WAN_BYTES_PER_SECOND;
        while self.rpc.is_reachable(relay) && (is_large || self.at(site, |site| site.relay == Some(relay))) {
            sleep(POLL_INTERVAL).await;
        }
    }
}

impl Site {
    /// The relay stays while it works, since it has the entries.
    fn choose(&mut self, rpc: &dyn Rpc, targets: &[NodeId]) -> Option<NodeId> {
        let is_slow = |node: NodeId| is_apart(&self.slow, node);
        let has_better = self.is_makeshift && targets.iter().any(|node| !is_slow(*node));
        if has_better || self.relay.is_none_or(|relay| !rpc.is_reachable(relay)) {
            let reached = targets.iter().copied().filter(|node| rpc.is_reachable(*node));
            // After a cut all have been silent, and that is when most has to cross.
            self.relay = reached.min_by_key(|node| (is_slow(*node), Some(*node) <= self.failed, *node));
            self.is_makeshift = self.relay.is_some_and(is_slow);
            self.sent = Recent::default();
        }
        self.relay
    }

    fn dismiss(&mut self, relay: NodeId) {
        if self.relay == Some(relay) {
            tracing::debug!(node = %relay, "another node is to be the relay of its site");
            self.failed = self.relay.take();
        }
    }

    /// What the relay was sent before is only named.
    fn pack(&mut self, entries: Vec<(recent::Name, Bytes)>) -> Vec<Carried> {
        let pack = |(name, entry): (recent::Name, Bytes)| {
            if self.sent.get(&name).is_some() {
                return Carried::Named(name);
            }
            self.sent.put(name, (), entry.len(), limits::TREE_SENT_BYTES_MAX);
            Carried::Whole(entry)
        };
        entries.into_iter().map(pack).collect()
    }
}

fn is_apart(nodes: &BTreeMap<NodeId, Instant>, node: NodeId) -> bool {
    nodes.get(&node).is_some_and(|until| Instant::now() < *until)
}

fn set_apart(nodes: &mut BTreeMap<NodeId, Instant>, node: NodeId) {
    let now = Instant::now();
    nodes.retain(|_, until| now < *until);
    nodes.insert(node, now + APART);
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
