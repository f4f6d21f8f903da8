//! The rows that say which mailboxes still have to jump over the UIDs of an unmerged island.

use std::collections::BTreeMap;

use core_types::NodeId;
use serde::{Deserialize, Serialize};

/// The voters that a group goes on without, although they may have an island.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AbsencesRow {
    /// The absences that have not ended, each with its number.
    pub open: BTreeMap<NodeId, u64>,
    /// The totals since the group began.
    pub counts: AbsenceCounts,
    /// How far into its block a jump lands. It depends on the voter that was absent last.
    pub landing: u32,
    /// How many UIDs a mailbox leaves out for [`AbsenceCounts::skips`].
    pub skipped_uids: u32,
}

/// A count of absences. A mailbox has one too: the group's count when the mailbox last jumped or was created.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AbsenceCounts {
    /// The number of the latest absence. The first is 1.
    pub begun: u64,
    /// How many absent voters were given up.
    pub given_up: u32,
    /// How often a survivor has left out UIDs that it may have assigned before its disk went back.
    pub skips: u32,
}
