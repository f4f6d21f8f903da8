//! Counts the changes in an island's journal, as an administrator would.
//!
//! The journal also records reads, and the first read of a mailbox rewrites its row with a higher MODSEQ. Neither is a
//! change.

use crate::keys::Space;

/// The records of one journal that changed mail, mailboxes, records or the queue.
#[derive(Clone, Copy, Debug, Default)]
pub struct ChangeCount {
    /// All of them.
    pub all: u64,
    /// Those that only repeat the work of a failed survivor.
    pub inherited: u64,
    /// Whether any record changed or showed something of an account.
    pub has_accounts: bool,
}

impl ChangeCount {
    /// Counts the next record, given the keys of its rows.
    pub fn add<'a>(&mut self, keys: impl Iterator<Item = &'a [u8]>) {
        use Space::*;
        let (mut is_change, mut is_takeover, mut proposer_count) = (false, false, 0);
        for space in keys.filter_map(Space::of) {
            is_change |= matches!(space, Message | Retained | MailboxName | Subscription | Record | Queue);
            is_takeover |= matches!(space, Merged);
            proposer_count += usize::from(matches!(space, OpWindow));
            self.has_accounts |= matches!(space, IslandAccount);
        }
        // Only accounts get `Merged` rows. But an op has one proposer, whereas a takeover has the predecessor's and its
        // own in its first record, and none in the others.
        is_takeover |= is_change && proposer_count != 1;
        self.all += u64::from(is_change);
        if is_takeover {
            self.inherited = self.all;
        }
    }

    /// Counts the inherited changes as the predecessors' journals do. A successor's own has them in a few large records.
    pub fn inherit(&mut self, predecessors: &[Self]) {
        let uncounted = Self::total(predecessors).saturating_sub(self.inherited);
        self.all += uncounted;
        self.inherited += uncounted;
    }

    /// The changes in the journals of a survivor and its successors together.
    #[must_use]
    pub fn total(journals: &[Self]) -> u64 {
        let own = journals.iter().map(|it| it.all - it.inherited).sum();
        // The predecessor's journal may be missing.
        journals.iter().map(|it| it.all).fold(own, u64::max)
    }
}
