//! Bounds the time that one command, or the indexing of one message, waits for the text of attachments and for
//! messages that cannot be read.

use std::sync::Arc;
use std::time::Duration;

use mailstore::ReadFailures;
use parking_lot::{Mutex, MutexGuard};

/// The time that is left for extraction, and whether any text was omitted. Clones share both.
#[derive(Clone)]
pub struct Budget(Arc<Mutex<State>>);

struct State {
    left: Duration,
    omission: Option<String>,
    unreadable: ReadFailures,
}

impl Budget {
    /// For one command of a client, however many mailboxes it searches.
    #[must_use]
    pub fn for_command() -> Self {
        Self::new(COMMAND_TIME_MAX)
    }

    /// For one attempt to index a message.
    pub(crate) fn for_indexing() -> Self {
        Self::new(INDEXING_TIME_MAX)
    }

    /// Why an attachment that may have text was not searched, if there was one.
    #[must_use]
    pub fn omission(&self) -> Option<String> {
        self.state().omission.clone()
    }

    /// The messages that were not searched, because they could not be read.
    #[must_use]
    pub fn unreadable(&self) -> ReadFailures {
        self.state().unreadable
    }

    /// Notes a message whose read failed after this time.
    pub fn note_unreadable(&self, waited: Duration) {
        self.state().unreadable.note(waited);
    }

    pub(crate) fn left(&self) -> Duration {
        self.state().left
    }

    pub(crate) fn spend(&self, time: Duration) {
        let mut state = self.state();
        state.left = state.left.saturating_sub(time);
    }

    pub(crate) fn note_omission(&self, reason: String) {
        self.state().omission.get_or_insert(reason);
    }

    fn new(left: Duration) -> Self {
        Self(Arc::new(Mutex::new(State {
            left,
            omission: None,
            unreadable: ReadFailures::default(),
        })))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }
}

/// Hundreds of ordinary documents, and half of the minute after which webmail commonly gives up.
const COMMAND_TIME_MAX: Duration = Duration::from_secs(30);
/// Enough for a child to use up its CPU time on a busy node.
const INDEXING_TIME_MAX: Duration = Duration::from_secs(120);
