//! Writes with a blob to a group that has no usable replica on this node, from feature level 6.
//!
//! The node does what a learner does: it sends the blob straight to the voters, and proposes the op with their
//! receipts. A replica supplies the membership and forwards the op. Nothing is stored here.

use std::time::Duration;

use consensus::{Membership, ProposeError, Unavailable};
use core_types::{BoxFuture, GroupId, UnixMillis, feature_level};
use state::{Command, Outcome};
use tokio::time::Instant;

use super::QUERY_TIMEOUT;
use super::wire::{GroupState, Operation, Proposed};
use crate::proposal::needs_new_receipts;
use crate::{MailStore, StoreError};

/// How long a group is tried while none of its nodes is known to be reachable.
const UNREACHABLE_TIMEOUT: Duration = Duration::from_secs(2);

impl MailStore {
    /// Whether the cluster has [`feature_level::LARGE_SITES`], as far as this node knows without waiting.
    pub(crate) fn has_partial_replication(&self) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            self.inner
                .groups
                .level()
                .await
                .is_ok_and(|level| level >= feature_level::LARGE_SITES)
        })
    }

    /// Whether the queue and the spool reach this group through another node. A mirror forwards ops itself.
    pub(crate) async fn is_forwarded(&self, group: GroupId) -> bool {
        !self.is_local(group) && self.inner.groups.mirror(group).is_none() && self.has_partial_replication().await
    }

    /// Whether this node sends blobs to the group's voters itself. Otherwise one of the group's nodes fetches them.
    pub(crate) async fn writes_directly(&self, group: GroupId) -> bool {
        self.is_local(group) || (self.is_forwarded(group).await && !self.is_remote(group).await)
    }

    /// The state of a group. Through another node, it follows a read barrier.
    pub(crate) async fn group_state(&self, group: GroupId) -> Result<GroupState, StoreError> {
        if self.is_forwarded(group).await {
            let ask = Operation::State { with_barrier: true };
            return Box::pin(self.call_group(group, ask, QUERY_TIMEOUT)).await;
        }
        self.local_state(group, self.group_time(group).await?)
    }

    pub(super) fn local_state(&self, group: GroupId, time: UnixMillis) -> Result<GroupState, StoreError> {
        let Membership {
            incarnation,
            index,
            voters,
            ..
        } = self.inner.groups.membership(group)?;
        let is_alone = self.inner.groups.alone(group).is_some();
        Ok(GroupState {
            incarnation,
            index,
            voters,
            time,
            is_alone,
        })
    }

    /// The membership for new receipts. It may be stale, since the leader checks them.
    pub(crate) async fn blob_targets(&self, group: GroupId) -> Result<GroupState, StoreError> {
        if !self.is_forwarded(group).await {
            self.check_formed(group).await?;
            return self.local_state(group, UnixMillis::default());
        }
        let timeout = match self.has_holder_nearby(group).await {
            true => QUERY_TIMEOUT,
            false => UNREACHABLE_TIMEOUT,
        };
        Box::pin(self.call_group(group, Operation::State { with_barrier: false }, timeout)).await
    }

    /// Returns once the group's queue can take entries.
    pub(crate) async fn confirm_queue(&self, group: GroupId, timeout: Duration) -> Result<(), StoreError> {
        match self.is_forwarded(group).await {
            true => Box::pin(self.sync_remote(group, timeout)).await,
            false => Ok(self.inner.groups.read_barrier(group, timeout).await?),
        }
    }

    /// Proposes a command with receipts, through the local replica or another node's.
    pub(crate) async fn propose_with_receipts(
        &self,
        group: GroupId,
        command: Command,
        timeout: Duration,
    ) -> Result<Outcome, ProposeError> {
        if !self.is_forwarded(group).await {
            return self.inner.groups.propose(group, command, timeout).await;
        }
        if let Some(refusal) = self.inner.groups.check_level(group, command.op.level()).await? {
            return Ok(Outcome::Refused(refusal));
        }
        let (ask, mut may_be_done) = (Operation::ProposeWithReceipts(command), false);
        let is_sent_once = ask.is_sent_once();
        let answer = self
            .call_until(group, ask, Instant::now() + timeout, &mut may_be_done)
            .await;
        Err(match answer {
            // A survivor may refuse what the quorum has done.
            Ok(Proposed::Done(Outcome::Refused(_))) if may_be_done => ProposeError::Unknown,
            Ok(Proposed::Done(outcome)) => return Ok(outcome),
            Ok(Proposed::NeedsReceipts { is_in_doubt: false }) if !may_be_done => ProposeError::StaleMembership,
            Ok(Proposed::NeedsReceipts { .. }) => ProposeError::StaleAndUnknown,
            // The caller repeats the entries as shared ones.
            Err(_) if may_be_done && is_sent_once => ProposeError::StaleAndUnknown,
            Err(_) if may_be_done => ProposeError::Unknown,
            Err(StoreError::Full) => ProposeError::Full,
            Err(StoreError::TooLarge(_)) => ProposeError::TooLarge,
            Err(error) => Unavailable(group, error.to_string()).into(),
        })
    }

    pub(super) async fn serve_proposal(
        &self,
        group: GroupId,
        command: Command,
        timeout: Duration,
    ) -> Result<Proposed, StoreError> {
        match self.inner.groups.propose(group, command, timeout).await {
            Err(error) if needs_new_receipts(&error) => {
                let is_in_doubt = error == ProposeError::StaleAndUnknown;
                Ok(Proposed::NeedsReceipts { is_in_doubt })
            }
            outcome => Ok(Proposed::Done(outcome?)),
        }
    }
}
