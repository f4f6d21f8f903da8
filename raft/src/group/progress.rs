//! Single values of a replica's status, for loops that poll every group. None of them allocates.

use openraft::async_runtime::WatchReceiver;

use super::Group;

impl Group {
    /// The last entry that this replica has applied.
    #[must_use]
    pub fn applied_index(&self) -> Option<u64> {
        self.inner.replica.applied()
    }

    /// An entry after which none has had effects, such as the last command before an election. Read after
    /// [`Group::effects`], it bounds what the subscriber has missed.
    #[must_use]
    pub fn changed_index(&self) -> Option<u64> {
        self.inner.replica.changed()
    }

    /// The log index of the current membership.
    #[must_use]
    pub fn membership_index(&self) -> u64 {
        let metrics = self.inner.raft.metrics();
        let now = metrics.borrow_watched();
        now.membership_config.log_id().as_ref().map_or(0, |id| id.index)
    }
}
