//! The rows that a group keeps about its recoveries.

use std::collections::BTreeSet;

use core_types::{Flags, GroupId, Incarnation, MailboxGuid, MailboxName, ModSeq, NodeId, UnixMillis};
use serde::{Deserialize, Serialize};

use crate::island::{ForkMailbox, IslandId};

/// How an incarnation started: from one replica, after the quorum was lost for good.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoveryRow {
    /// The incarnation that ended.
    pub ended: Incarnation,
    /// The node whose replica was recovered.
    pub by: NodeId,
    /// That replica's applied index. Other replicas submit what they have beyond it.
    pub applied: u64,
    /// The term and index of that replica's last entry. The new incarnation includes its log up to there, and by log
    /// matching so does any replica that has this entry.
    pub last: (u64, u64),
    /// The index at which the new incarnation's log starts.
    pub begun: u64,
    /// The island that became the trunk, if the replica was in survivor mode.
    pub island: Option<IslandId>,
    /// That replica's loss episode. Another replica with a higher count has served clients without it.
    pub lost_episode: u64,
    /// The time of the recovery, by that node's clock.
    pub time: UnixMillis,
}

/// A mailbox at a recovery, as the base for merging the other replicas of the ended incarnation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoveredRow {
    /// The state that all replicas had in common. `None` if some may not have known the mailbox.
    pub fork: Option<ForkMailbox>,
    /// Its HIGHESTMODSEQ at the start of the new incarnation.
    pub highest_modseq: ModSeq,
}

/// The bases for a three-way merge of a message's flags with the replicas of an ended incarnation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForkFlagsRow {
    /// The flags in the state that the recovered replica had applied.
    pub applied: Option<Flags>,
    /// The flags after the tail of its log.
    pub logged: Option<Flags>,
    /// The latest state of the message that was merged from the ended incarnation.
    pub merged: Option<(MailboxGuid, ModSeq, Flags)>,
}

/// The base for merging an account from the replicas of an ended incarnation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForkAccountRow {
    /// The subscriptions that the recovered replica had applied, or those of the most advanced replica merged since.
    pub subscriptions: BTreeSet<MailboxName>,
    /// The subscriptions after the tail of the recovered replica's log, if they differ. The first merge clears them.
    pub logged: Option<BTreeSet<MailboxName>>,
    /// The applied index of the most advanced replica that was merged.
    pub merged_index: u64,
    /// The mailboxes that were renumbered when the ended incarnation could no longer serve.
    pub renumbered: BTreeSet<MailboxGuid>,
    /// The renames that were merged.
    pub renamed: BTreeSet<(MailboxGuid, MailboxName)>,
}

impl ForkAccountRow {
    /// The subscriptions to compare a replica with.
    pub(crate) fn base(&self, has_tail: bool) -> &BTreeSet<MailboxName> {
        self.logged.as_ref().filter(|_| has_tail).unwrap_or(&self.subscriptions)
    }
}

/// The directory's record of a group's recovery, for the administrator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoveredGroupRow {
    /// The group.
    pub group: GroupId,
    /// The incarnation that the recovery started.
    pub incarnation: Incarnation,
    /// The incarnation that ended.
    pub ended: Incarnation,
    /// The node whose replica was recovered.
    pub by: NodeId,
    /// That replica's applied index.
    pub applied: u64,
    /// The time of the recovery.
    pub time: UnixMillis,
}
