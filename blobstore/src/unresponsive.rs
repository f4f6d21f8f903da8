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
pub(crate) struct UnresponsiveVoters(Mutex<BTreeMap<NodeId, Silence>>);

struct Silence {
    until: Instant,
    /// A put is on its way there.
    is_tried: bool,
}

impl UnresponsiveVoters {
    /// Those of these voters that are not waited for.
    pub(crate) fn among(&self, voters: &[NodeId]) -> BTreeSet<NodeId> {
        let mut silent = self.0.lock();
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
        let mut silent = self.0.lock();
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
        self.0.lock().insert(voter, silence);
    }

    /// It answered a request.
    pub(crate) fn answered(&self, voter: NodeId) {
        self.0.lock().remove(&voter);
    }

    /// A request was not sent: that says nothing new.
    pub(crate) fn not_asked(&self, voter: NodeId) {
        if let Some(silence) = self.0.lock().get_mut(&voter) {
            silence.is_tried = false;
        }
    }
}
