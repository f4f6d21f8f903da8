//! Tracks unresponsive nodes: those on which a request has timed out.
//!
//! No put waits for them for [`BLOB_SILENT_FOR`]; meanwhile one at a time tries them, so that what waits for a hung node is
//! bounded, and the first answer makes them voters like the others again. Who reads asks them last.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use core_types::NodeId;
use core_types::limits::BLOB_SILENT_FOR;
use parking_lot::Mutex;
use tokio::time::Instant;

/// See the module.
#[derive(Default)]
pub(crate) struct UnresponsiveVoters {
    silent: Mutex<BTreeMap<NodeId, Silence>>,
    last_answers: Mutex<BTreeMap<NodeId, Instant>>,
}

struct Silence {
    until: Instant,
    /// A put is on its way there.
    is_tried: bool,
}

impl UnresponsiveVoters {
    /// Those of these voters that are not waited for.
    pub(crate) fn among(&self, voters: &[NodeId]) -> BTreeSet<NodeId> {
        let mut silent = self.silent.lock();
        let now = Instant::now();
        silent.retain(|_, silence| silence.until > now);
        voters
            .iter()
            .copied()
            .filter(|voter| silent.contains_key(voter))
            .collect()
    }

    /// Whether a put may try this voter, in the background.
    pub(crate) fn begin_to_try(&self, voter: NodeId) -> bool {
        let mut silent = self.silent.lock();
        silent
            .get_mut(&voter)
            .is_none_or(|silence| !std::mem::replace(&mut silence.is_tried, true))
    }

    /// It left a request unanswered for as long as it may.
    pub(crate) fn timed_out(&self, voter: NodeId) {
        self.is_silent_for(voter, BLOB_SILENT_FOR);
    }

    pub(crate) fn is_silent_for(&self, voter: NodeId, time: Duration) {
        let silence = Silence {
            until: Instant::now() + time,
            is_tried: false,
        };
        self.silent.lock().insert(voter, silence);
    }

    /// It answered a request without a long wait.
    pub(crate) fn answered(&self, voter: NodeId) {
        self.silent.lock().remove(&voter);
        self.last_answers.lock().insert(voter, Instant::now());
    }

    pub(crate) fn has_answered_within(&self, voter: NodeId, time: Duration) -> bool {
        let last = self.last_answers.lock().get(&voter).copied();
        last.is_some_and(|last| last.elapsed() < time)
    }

    /// A request was not sent, or was held up by a slow link: that says nothing new.
    pub(crate) fn not_asked(&self, voter: NodeId) {
        if let Some(silence) = self.silent.lock().get_mut(&voter) {
            silence.is_tried = false;
        }
    }
}
