//! Shared ops: those that both an island and the trunk may have applied, because they were in the log's tail or in
//! flight when the quorum was lost.
//!
//! The merge takes each flag, name and subscription from the side that changed it since the fork point. A shared op
//! breaks that rule. If it sets a flag and a client then clears it on the island, only the trunk seems to have changed
//! the flag, and it would come back. So the island records what shared ops did. If the trunk applied such an op, its
//! result becomes the base of the comparison. If not, the op counts as a change of the island.

use std::collections::BTreeMap;

use core_types::{AccountId, Flags, KvRead, MailboxGuid, MailboxName, MessageGuid, OpId};
use serde::{Deserialize, Serialize};

use crate::command::FlagChange;
use crate::island::{IslandAccount, IslandMailbox, IslandMessage, Place};
use crate::keys::{self, Space};
use crate::store::{self, ReadError};

/// The mask of all system flags.
const SYSTEM: u8 = 0b1_1111;

/// What an island records about a message whose flags a shared op changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedFlagsRow {
    /// The last such op.
    pub op: OpId,
    /// The flags that those ops set or cleared.
    pub touched: Flags,
    /// Which of them are set after the last op.
    pub set: Flags,
}

/// What an island records about a mailbox that a shared op renames.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedNameRow {
    /// The last such op.
    pub op: OpId,
    /// The name before that op.
    pub before: MailboxName,
    /// The name after it.
    pub name: MailboxName,
}

/// What an island records about a name that a shared op subscribes or unsubscribes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedSubscriptionRow {
    /// The last such op.
    pub op: OpId,
    /// Whether the name is subscribed after that op.
    pub subscribed: bool,
}

/// The records of shared ops that concern one submission.
#[derive(Debug, Default)]
pub struct Shared {
    flags: BTreeMap<MessageGuid, SharedFlagsRow>,
    names: BTreeMap<MailboxGuid, SharedNameRow>,
    /// Each name with its record, and whether it is subscribed on the island now.
    subscriptions: Vec<(MailboxName, SharedSubscriptionRow, bool)>,
}

/// Updates a message's record for another shared op. `before` holds the message's flags before that op.
pub(crate) fn noted(
    known: Option<SharedFlagsRow>,
    op: OpId,
    before: &Flags,
    change: FlagChange,
    flags: &Flags,
) -> SharedFlagsRow {
    let (mut touched, mut set) = known.map_or_else(Default::default, |row| (row.touched, row.set));
    touched.add(flags);
    match change {
        FlagChange::Add => set.add(flags),
        FlagChange::Remove => set.remove(flags),
        FlagChange::Replace => {
            touched.add(before);
            touched.system = SYSTEM;
            set = flags.clone();
        }
    }
    SharedFlagsRow { op, touched, set }
}

impl Shared {
    /// Loads the records that concern `part` from the island.
    ///
    /// # Errors
    /// [`ReadError`].
    pub fn of(island: &dyn KvRead, part: &IslandAccount) -> Result<Self, ReadError> {
        let account = part.account;
        let mut shared = Self::default();
        for message in &part.messages {
            if let Some(row) = store::load(island, &keys::island_flags(account, message.guid))? {
                shared.flags.insert(message.guid, row);
            }
        }
        for mailbox in &part.mailboxes {
            if let Some(row) = store::load(island, &keys::island_name(account, mailbox.guid))? {
                shared.names.insert(mailbox.guid, row);
            }
        }
        let mut subscriptions = Vec::new();
        let range = Space::IslandSubscription.range(&[&account.0]);
        store::scan(island, &range, &mut |key, row: SharedSubscriptionRow| {
            let name = MailboxName::parse(store::text(key, 17)?);
            subscriptions.push((name.map_err(|error| store::corrupt(key, &error.to_string()))?, row));
            Ok(true)
        })?;
        for (name, row) in subscriptions {
            let is_subscribed = island.get(&keys::subscription(account, &name))?.is_some();
            shared.subscriptions.push((name, row, is_subscribed));
        }
        Ok(shared)
    }

    /// Drops the records that are unchanged since an earlier merge, which has already dealt with them.
    pub fn since(&mut self, merged: &Self) {
        self.flags.retain(|message, row| merged.flags.get(message) != Some(row));
        self.names.retain(|mailbox, row| merged.names.get(mailbox) != Some(row));
        let is_settled = |row: &SharedSubscriptionRow| merged.subscriptions.iter().any(|(_, then, _)| then == row);
        self.subscriptions.retain(|(_, row, _)| !is_settled(row));
    }

    /// Adjusts the base that `part` is compared with, according to which shared ops the trunk applied. `trunk` must be
    /// recent enough to have decided all of them.
    ///
    /// # Errors
    /// [`ReadError`].
    pub fn settle(&self, trunk: &dyn KvRead, part: &mut IslandAccount) -> Result<(), ReadError> {
        let group = crate::group::Reader::new(trunk);
        let has_decided = |op| group.has_decided(op);
        for message in &mut part.messages {
            let Some(row) = self.flags.get(&message.guid) else {
                continue;
            };
            // The trunk may have forgotten the op because its proposer got the outcome from the island alone. In that
            // case the message is unchanged on the trunk.
            let is_applied = group.remembers(row.op)?
                || (has_decided(row.op)? && is_touched(trunk, part.account, &part.mailboxes, message)?);
            let now = if is_applied {
                row.set.clone()
            } else {
                // Pretend that the fork point had the opposite of the island's flags, so that they count as changed.
                let mut opposite = row.touched.clone();
                opposite.remove(&message.row.flags);
                opposite
            };
            message.fork_flags = overlaid(&message.fork_flags, &row.touched, &now);
        }
        for mailbox in &mut part.mailboxes {
            let (Some(row), Some(fork)) = (self.names.get(&mailbox.guid), &mut mailbox.fork) else {
                continue;
            };
            // If the trunk did not apply the rename, pick a base that differs from the island's name, so that it wins.
            fork.name = if has_decided(row.op)? || row.before == mailbox.name {
                row.name.clone()
            } else {
                row.before.clone()
            };
        }
        for (name, row, is_subscribed) in &self.subscriptions {
            part.subscriptions.retain(|(known, _)| known != name);
            if !has_decided(row.op)? || row.subscribed != *is_subscribed {
                part.subscriptions.push((name.clone(), *is_subscribed));
            }
        }
        Ok(())
    }
}

/// Whether the trunk may have changed a message since the fork point.
fn is_touched(
    trunk: &dyn KvRead,
    account: AccountId,
    mailboxes: &[IslandMailbox],
    message: &IslandMessage,
) -> Result<bool, ReadError> {
    let Place::In(mailbox, _) = message.fork else {
        return Ok(true);
    };
    let fork = mailboxes.iter().find(|known| known.guid == mailbox);
    let fork = fork.and_then(|known| known.fork.as_ref());
    let now = crate::mailbox::Reader::new(trunk).message_by_guid(account, message.guid)?;
    let same = now
        .zip(fork)
        .filter(|((now, row), fork)| *now == mailbox && row.modseq <= fork.highest_modseq);
    Ok(same.is_none())
}

/// Returns `flags` with those in `mask` taken from `others`.
fn overlaid(flags: &Flags, mask: &Flags, others: &Flags) -> Flags {
    let mut result = flags.clone();
    let mut set = others.clone();
    result.remove(mask);
    set.system &= mask.system;
    set.keywords.retain(|keyword| mask.keywords.contains(keyword));
    result.add(&set);
    result
}
