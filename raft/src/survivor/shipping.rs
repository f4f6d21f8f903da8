//! Journal shipping: replicates an island's journal to other live nodes, so that it outlives the survivor.
//!
//! Each target is sent the journal from wherever its replica ends. A target that has all acknowledged records is *in
//! sync*. One that takes longer than [`ISLAND_COPY_TIMEOUT`] falls out of sync, and the survivor continues without it.
//!
//! Invariants:
//!
//! - A change is acknowledged only when [`ISLAND_COPIES`] in-sync targets have it, or all if there are fewer (I02).
//! - Only durable bytes are sent, so a replica stays a prefix of the journal whichever node crashes.
//!
//! Not here: the receiving side ([`super::journal_replicas`]); blobs, which in-sync targets store as voters do.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use core_types::NodeId;
use core_types::limits::{CHUNK_BYTES, ISLAND_COPIES, ISLAND_COPY_TIMEOUT};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};
use transport::{Class, Rpc};

use super::error::SurvivorError;
use super::island::Island;
use super::journal::Durable;
use super::wire::{self, Request, Response};

/// How long a target that is out of sync may take for one chunk.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause before another attempt to reach a target.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Ships an island's journal to other nodes, and tracks how much each has.
#[derive(Default)]
pub(crate) struct JournalShipper {
    state: Mutex<State>,
    /// Signals that a target's progress has changed.
    progress: watch::Sender<()>,
    tasks: Mutex<JoinSet<()>>,
}

#[derive(Default)]
struct State {
    targets: BTreeMap<NodeId, ShippingTarget>,
    /// The number of records that may have been acknowledged. A target needs as many to become in sync.
    released: u64,
}

#[derive(Default)]
struct ShippingTarget {
    /// The number of records that the target has.
    copied: u64,
    is_in_sync: bool,
    /// At least one attempt to ship to it has ended.
    was_tried: bool,
}

impl State {
    fn in_sync(&self) -> impl Iterator<Item = (&NodeId, &ShippingTarget)> {
        self.targets.iter().filter(|(_, target)| target.is_in_sync)
    }

    /// Whether enough in-sync targets have `count` records.
    fn has_enough(&self, count: u64) -> bool {
        let wanted = self.in_sync().count().min(ISLAND_COPIES);
        self.in_sync().filter(|(_, target)| target.copied >= count).count() >= wanted
    }
}

impl JournalShipper {
    /// Starts a shipping task for each of these nodes that has none. The tasks end with the island.
    pub(crate) fn add(island: &Arc<Island>, rpc: &Arc<dyn Rpc>, nodes: impl IntoIterator<Item = NodeId>) {
        let mut state = island.shipper.locked();
        let mut tasks = island.shipper.tasks.lock();
        for node in nodes {
            if let Entry::Vacant(new) = state.targets.entry(node) {
                new.insert(ShippingTarget::default());
                tasks.spawn(ship_to(Arc::downgrade(island), Arc::clone(rpc), node));
            }
        }
    }

    /// Waits until enough targets are in sync or all have been tried, but at most [`ISLAND_COPY_TIMEOUT`].
    pub(crate) async fn wait_for_targets(&self) {
        let deadline = Instant::now() + ISLAND_COPY_TIMEOUT;
        self.until(deadline, |state| {
            state.in_sync().count() >= ISLAND_COPIES || state.targets.values().all(|target| target.was_tried)
        })
        .await;
    }

    /// Whether there are no targets, so that no journal replica can exist.
    pub(super) fn is_empty(&self) -> bool {
        self.locked().targets.is_empty()
    }

    /// The targets that are in sync.
    pub(crate) fn in_sync(&self) -> Vec<NodeId> {
        self.locked().in_sync().map(|(node, _)| *node).collect()
    }

    /// Waits until enough in-sync targets have `count` records. At the timeout, those that lag fall out of sync.
    pub(crate) async fn wait(&self, count: u64) {
        let deadline = Instant::now() + ISLAND_COPY_TIMEOUT;
        let is_enough = self.until(deadline, |state| {
            let is_enough = state.has_enough(count);
            if is_enough {
                state.released = state.released.max(count);
            }
            is_enough
        });
        if is_enough.await {
            return;
        }
        let mut state = self.locked();
        for (node, target) in &mut state.targets {
            if target.is_in_sync && target.copied < count {
                tracing::warn!(
                    %node,
                    "a replica of the survivor-mode journal is not keeping up; excluded until it has caught up"
                );
                target.is_in_sync = false;
            }
        }
        debug_assert!(
            state.has_enough(count),
            "I02: the in-sync replicas have each acknowledged record"
        );
        state.released = state.released.max(count);
    }

    /// Waits until the condition holds. Returns `false` at the deadline.
    async fn until(&self, deadline: Instant, mut holds: impl FnMut(&mut State) -> bool) -> bool {
        let mut progress = self.progress.subscribe();
        loop {
            if holds(&mut self.locked()) {
                return true;
            }
            if !matches!(timeout_at(deadline, progress.changed()).await, Ok(Ok(()))) {
                return false;
            }
        }
    }

    /// Records how many records a target has, or with `None` that the attempt failed. Returns whether it is in sync.
    fn record_attempt(&self, node: NodeId, copied: Option<u64>) -> bool {
        let mut state = self.locked();
        let released = state.released;
        let Some(target) = state.targets.get_mut(&node) else {
            return false;
        };
        target.was_tried = true;
        match copied {
            Some(copied) => {
                target.copied = copied;
                target.is_in_sync |= copied >= released;
            }
            None => target.is_in_sync = false,
        }
        let is_in_sync = target.is_in_sync;
        drop(state);
        self.progress.send_replace(());
        is_in_sync
    }

    fn locked(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

/// Ships the journal to one target until the island is dropped.
async fn ship_to(island: Weak<Island>, rpc: Arc<dyn Rpc>, to: NodeId) {
    let Some(mut durable) = island.upgrade().map(|island| island.watch_durable()) else {
        return;
    };
    // The length of the target's replica in bytes, once it has reported that.
    let mut replica_end = None;
    let mut is_in_sync = false;
    loop {
        let Some(island) = island.upgrade() else { return };
        let now = *durable.borrow_and_update();
        match send(&island, &*rpc, to, &mut replica_end, now, is_in_sync).await {
            Ok(()) => {
                let was_in_sync =
                    std::mem::replace(&mut is_in_sync, island.shipper.record_attempt(to, Some(now.count)));
                if is_in_sync && !was_in_sync {
                    tracing::info!(
                        group = island.header.group.0,
                        node = %to,
                        "another node has a replica of this node's survivor-mode journal"
                    );
                }
                drop(island);
                if durable.changed().await.is_err() {
                    return;
                }
            }
            Err(error) => {
                if is_in_sync {
                    tracing::warn!(
                        group = island.header.group.0,
                        node = %to,
                        error = error.to_string(),
                        "a replica of the survivor-mode journal is excluded until it has caught up"
                    );
                }
                is_in_sync = island.shipper.record_attempt(to, None);
                drop(island);
                replica_end = None;
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        }
    }
}

/// Sends a target the durable bytes that it lacks. If `replica_end` is `None`, an empty request first asks for its
/// length.
async fn send(
    island: &Island,
    rpc: &dyn Rpc,
    to: NodeId,
    replica_end: &mut Option<u64>,
    now: Durable,
    is_in_sync: bool,
) -> Result<(), SurvivorError> {
    let timeout = if is_in_sync {
        ISLAND_COPY_TIMEOUT
    } else {
        CATCH_UP_TIMEOUT
    };
    // A replica may discard an incomplete last record once. If it keeps shrinking, it is of another journal.
    let mut truncations = 0;
    while replica_end.is_none_or(|replica_end| replica_end < now.end) {
        let (offset, bytes) = match *replica_end {
            None => (0, Vec::new()),
            Some(offset) => {
                let upto = now.end.min(offset.saturating_add(CHUNK_BYTES as u64));
                (offset, island.read_journal(offset..upto).await?)
            }
        };
        let upto = offset + bytes.len() as u64;
        let request = Request::Copy {
            header: island.header,
            offset,
            is_whole: upto == now.end,
            bytes: Bytes::from(bytes),
        };
        let answer = wire::ask(rpc, to, Class::Log, &request, timeout).await;
        let Response::Copied(end) = answer? else {
            return Err(SurvivorError::UnexpectedResponse);
        };
        truncations += u32::from(end < upto);
        if end > now.end || truncations > 2 {
            return Err(SurvivorError::ReplicaMismatch { bytes: end });
        }
        *replica_end = Some(end);
    }
    Ok(())
}
