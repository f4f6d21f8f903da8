//! Which accounts an island still serves while it is merged.
//!
//! An account is frozen when its turn comes, and stays so until the merge ends. It is not served from the trunk
//! earlier, because a second outage would take its clients back to the island's older state.

use std::collections::{BTreeMap, BTreeSet};

use core_types::{AccountId, KvRead};
use state::mailbox::Reader;
use state::{MailboxOp, Op, ReadError, island};

use super::{Island, Sharing};

/// The progress of a merge through the island's accounts.
#[derive(Default)]
pub(super) struct Turns {
    /// Although the island is sealed, accounts that are not frozen take changes.
    pub(super) is_open: bool,
    /// The merge takes more than one step.
    is_large: bool,
    /// This attempt at a large merge has made progress, so other nodes wait for an account as long as it takes.
    is_active: bool,
    /// Accounts that have not changed since the revision at which they are merged.
    frozen: BTreeMap<AccountId, u64>,
    /// The frozen accounts whose merge is complete.
    done: BTreeSet<AccountId>,
    /// Accounts for which a client waits at another node.
    wanted: BTreeSet<AccountId>,
}

impl Turns {
    /// Decides how a sealed island applies an op. Returns `None` if the op has to wait for the end of the merge.
    pub(super) fn admit(&self, view: &dyn KvRead, op: &Op, sharing: Sharing) -> Result<Option<Sharing>, ReadError> {
        let op = match op {
            Op::Mailbox(op) if self.is_open => op,
            _ => return Ok(None),
        };
        let accounts = match op {
            MailboxOp::Show { mailboxes } => {
                let rows = mailboxes
                    .iter()
                    .filter_map(|guid| Reader::new(view).mailbox(*guid).transpose());
                rows.map(|row| row.map(|row| row.account)).collect::<Result<_, _>>()?
            }
            // The entries are shared, because the queue is merged again at the end.
            MailboxOp::Enqueue(_) | MailboxOp::EnqueueAll(_) | MailboxOp::EnqueueShared(_) | MailboxOp::Submit(_) => {
                return Ok(Some(Sharing::Shared));
            }
            op => match op.unconditional().changed_accounts() {
                accounts if accounts.is_empty() => return Ok(None),
                accounts => accounts,
            },
        };
        Ok((!accounts.iter().any(|account| self.frozen.contains_key(account))).then_some(sharing))
    }
}

impl Island {
    /// Serves the accounts that are not frozen, until the next [`Self::seal`].
    pub(crate) fn open_turns(&self) {
        let mut state = self.locked();
        state.turns.is_open = self.can_serve() && !state.is_loaded_during_merge;
        state.turns.is_large = true;
    }

    /// Records that the trunk has merged something. Until then other nodes do not wait without limit, because a merge
    /// that is stuck, as on a full disk, must not hold reads for good.
    pub(crate) fn note_progress(&self) {
        let turns = &mut self.locked().turns;
        turns.is_active = turns.is_large;
    }

    /// Ends this attempt to merge.
    pub(crate) fn end_turns(&self) {
        let turns = &mut self.locked().turns;
        turns.is_open = false;
        turns.is_active = false;
    }

    /// Whether accounts that are not frozen take changes during the merge.
    pub(crate) fn is_open(&self) -> bool {
        self.locked().turns.is_open
    }

    /// Stops changes of an account, and returns the revision at which it is merged.
    pub(crate) fn freeze(&self, account: AccountId) -> u64 {
        let state = &mut *self.locked();
        *state.turns.frozen.entry(account).or_insert(state.revisions.accounts)
    }

    /// The revision that [`Self::freeze`] would return.
    pub(crate) fn revision_of(&self, account: AccountId) -> u64 {
        let state = self.locked();
        state
            .turns
            .frozen
            .get(&account)
            .copied()
            .unwrap_or(state.revisions.accounts)
    }

    /// Records that the trunk has all changes of a frozen account.
    pub(crate) fn mark_merged(&self, account: AccountId) {
        let mut state = self.locked();
        state.submitted.insert(account);
        state.turns.done.insert(account);
        state.turns.wanted.remove(&account);
    }

    /// The accounts for which a client waits at another node.
    pub(crate) fn wanted(&self) -> BTreeSet<AccountId> {
        self.locked().turns.wanted.clone()
    }

    /// Returns whether the trunk has all changes of an account, and advances its turn if not. `None` outside a large
    /// merge.
    pub(crate) fn request_turn(&self, account: AccountId) -> Option<bool> {
        let mut state = self.locked();
        if !state.turns.is_active {
            return None;
        }
        let is_changed = state
            .changes
            .over_empty(|rows| island::has_account(rows, account))
            .ok()?;
        let is_merged = !is_changed || state.turns.done.contains(&account);
        if !is_merged {
            state.turns.wanted.insert(account);
        }
        Some(is_merged)
    }
}
