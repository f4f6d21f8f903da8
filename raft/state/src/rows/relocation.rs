//! Rows of accounts that go from one mailbox group to another.

use core_types::{AccountId, Address, GroupId};
use serde::{Deserialize, Serialize};

use crate::island::IslandId;
use crate::rows::AccountRow;

/// An account that is to live in another group, as the directory knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RelocationRow {
    /// The account.
    pub account: AccountId,
    /// Where it lived when it was begun.
    pub from: GroupId,
    /// Where it is to live.
    pub to: GroupId,
    /// Drawn for this move.
    pub number: u64,
    /// It lives there: only what it left behind is still to be cleared away.
    pub is_there: bool,
    /// An administrator wants it to stay: what was brought is to be cleared away.
    pub is_stopped: bool,
}

/// An account that is about to leave its group, or has left it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeavingRow {
    /// Where it goes.
    pub to: GroupId,
    /// Its address, under which mail is sent on that comes to it here.
    pub address: Address,
    /// Who moves it. A later one takes over.
    pub turn: u64,
    /// Changes with each sign of life of who moves it: until it has left, it waits, and people with it.
    pub beat: u64,
    /// The account as it was when it left; `None` before.
    pub left: Option<AccountRow>,
}

/// An account that comes from another group. Its rows are where they will be, and nobody sees them before its own is there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArrivingRow {
    /// Where it comes from.
    pub from: GroupId,
    /// Who moves it. A later one takes over.
    pub turn: u64,
    /// How many messages have come.
    pub messages: u64,
}

/// An island's changes to an account that had left the group before the merge. They wait to be merged in its new group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForwardedRow {
    /// The account.
    pub account: AccountId,
    /// The position among the account's waiting changes.
    pub number: u64,
    /// The id under which the new group stages and merges them. No other changes have it.
    pub island: IslandId,
    /// The island's revision.
    pub revision: u64,
    /// The number of their pieces.
    pub pieces: u32,
    /// They are a step of a large merge, and not its last.
    pub is_step: bool,
}
