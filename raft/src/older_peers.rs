//! The replicas of a group that run version 0.1, as far as their requests and refusals show.
//!
//! This only selects between requests that are all correct, so a wrong guess costs time and nothing else.

use std::collections::BTreeMap;
use std::time::Duration;

use core_types::NodeId;
use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

/// How long a node counts as older. It may have been upgraded since; finding out costs one refused request.
const REMEMBERED_FOR: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(crate) struct OlderPeers(Mutex<BTreeMap<NodeId, Instant>>);

impl OlderPeers {
    pub(crate) fn note(&self, node: NodeId) {
        self.locked().insert(node, Instant::now());
    }

    pub(crate) fn contains(&self, node: NodeId) -> bool {
        self.locked().get(&node).is_some_and(|at| at.elapsed() < REMEMBERED_FOR)
    }

    fn locked(&self) -> MutexGuard<'_, BTreeMap<NodeId, Instant>> {
        self.0.lock()
    }
}
