//! Rows of accounts that go from one mailbox group to another.

use core_types::{AccountId, Address, GroupId};
use serde::{Deserialize, Serialize};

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
