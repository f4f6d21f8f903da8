//! A message for several groups goes to each node once: their voters are mostly the same nodes.
//!
//! Whoever wants it on a node while it is on its way there waits for that put, and hears what came of it; so does who comes a moment later.
//! After that it is put once more: what is not referred to yet does not stay for ever.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use core_types::{BoxFuture, NodeId};
use futures_util::FutureExt as _;
use futures_util::future::Shared;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::error::BlobError;

/// Ends with when it was there.
pub(crate) type Put = Shared<BoxFuture<'static, Result<Instant, BlobError>>>;

/// See the module. Clones are of the same message.
#[derive(Clone, Default)]
pub(crate) struct Puts(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    puts: BTreeMap<NodeId, Put>,
    /// Set once the message was piggybacked, and closed when that has ended.
    piggyback: Option<watch::Receiver<()>>,
    /// Has a receiver for each caller that waits for a put.
    callers: watch::Sender<()>,
}

impl Puts {
    /// Makes the message durable on a node by `begin`, unless that is under way, or was done a moment ago.
    /// The put goes on whether or not the result is awaited.
    pub(crate) fn put(&self, node: NodeId, begin: impl FnOnce() -> BoxFuture<'static, Result<(), BlobError>>) -> Put {
        let puts = &mut self.0.lock().puts;
        if let Some(known) = puts.get(&node).filter(|known| is_good(known)) {
            return known.clone();
        }
        let begun = begin();
        let task = tokio::spawn(async move { begun.await.map(|()| Instant::now()) });
        let put = async move { task.await.unwrap_or(Err(BlobError::Closed)) };
        let put = put.boxed().shared();
        puts.insert(node, put.clone());
        put
    }

    /// Counts a caller as waiting for the message's puts, until the result is dropped.
    pub(crate) fn register_caller(&self) -> watch::Receiver<()> {
        self.0.lock().callers.subscribe()
    }

    /// Returns a future that ends once no caller waits.
    pub(crate) fn abandoned(&self) -> impl Future<Output = ()> + use<> {
        let callers = self.0.lock().callers.clone();
        async move { callers.closed().await }
    }

    /// Claims the message for a piggybacked proposal, which lasts until the result is dropped. `None` if it was sent before.
    pub(crate) fn begin_piggyback(&self) -> Option<watch::Sender<()>> {
        let mut state = self.0.lock();
        if state.piggyback.is_some() || !state.puts.is_empty() {
            return None;
        }
        let (sender, receiver) = watch::channel(());
        state.piggyback = Some(receiver);
        Some(sender)
    }

    pub(crate) async fn wait_for_piggyback(&self) {
        let piggyback = self.0.lock().piggyback.clone();
        if let Some(mut piggyback) = piggyback {
            // Nothing is ever sent: the error says that it has ended.
            let _ended = piggyback.changed().await;
        }
    }

    /// The message has just become durable on these nodes.
    pub(crate) fn note_stored(&self, nodes: &[NodeId]) {
        let put: Put = std::future::ready(Ok(Instant::now())).boxed().shared();
        self.0.lock().puts.extend(nodes.iter().map(|node| (*node, put.clone())));
    }
}

fn is_good(put: &Put) -> bool {
    // Not `peek`: that knows of an end only when somebody has waited for it.
    match put.clone().now_or_never() {
        None => true,
        Some(Ok(there)) => there.elapsed() < SHARED_FOR,
        Some(Err(_)) => false,
    }
}

/// Reason: groups that get a message together ask within milliseconds; and the grace time of what is not referred to is to be theirs.
const SHARED_FOR: Duration = Duration::from_secs(1);

impl fmt::Debug for Puts {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Puts")
    }
}
