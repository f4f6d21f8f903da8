//! What both an island and the trunk may have changed by the same op: one at the end of the log when the majority was lost, or one that
//! the majority had been asked for.
//!
//! The merge gives each flag, name and subscription to the side that changed it since the fork. Of an op that both carried out that says
//! nothing: who took a flag away again on the island would find it there, since the trunk seems to have set it. So the island notes what such
//! ops did, and what is handed in is compared with the state that they left, if the trunk has done them; if it has not, they are the island's.

use std::collections::BTreeMap;

use core_types::{AccountId, Flags, KvRead, MailboxGuid, MailboxName, MessageGuid, OpId};
use serde::{Deserialize, Serialize};

use crate::command::FlagChange;
use crate::island::{IslandAccount, IslandMailbox, IslandMessage, Place};
use crate::keys::{self, Space};
use crate::store::{self, ReadError};

const SYSTEM: u8 = 0b1_1111;

/// What an island notes of a message when its flags are changed by an op that the others may carry out, too.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedFlagsRow {
    /// The last of these ops.
    pub op: OpId,
    /// The flags that they set or took away.
    pub touched: Flags,
    /// Those that are set after the last one.
    pub set: Flags,
}

/// What an island notes of a mailbox that such an op renames.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedNameRow {
    /// The last of these ops.
    pub op: OpId,
    /// Its name before the last one.
    pub before: MailboxName,
    /// And after it.
    pub name: MailboxName,
}

/// What an island notes of a name to which such an op subscribes, or ends that.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedSubscriptionRow {
    /// The last of these ops.
    pub op: OpId,
    /// Whether it is subscribed after it.
    pub subscribed: bool,
}

/// All that an island noted of what is in a part.
#[derive(Debug, Default)]
pub struct Shared {
    flags: BTreeMap<MessageGuid, SharedFlagsRow>,
    names: BTreeMap<MailboxGuid, SharedNameRow>,
    /// Also whether it is subscribed on the island now.
    subscriptions: Vec<(MailboxName, SharedSubscriptionRow, bool)>,
}

/// What there is to note after one more of these ops. `before`: the message's flags.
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
    /// Reads it from the island.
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

    /// Leaves out what was noted in the same way when the island was merged before: that merge has settled it.
    pub fn since(&mut self, merged: &Self) {
        self.flags.retain(|message, row| merged.flags.get(message) != Some(row));
        self.names.retain(|mailbox, row| merged.names.get(mailbox) != Some(row));
        let is_settled = |row: &SharedSubscriptionRow| merged.subscriptions.iter().any(|(_, then, _)| then == row);
        self.subscriptions.retain(|(_, row, _)| !is_settled(row));
    }

    /// Puts into the part what it is to be compared with. `trunk` shows the trunk once it has decided everything that stood in the log.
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
            // Its maker may have had its answer from the island alone. Then nothing was done with the message on the trunk.
            let is_applied = group.remembers(row.op)?
                || (has_decided(row.op)? && is_touched(trunk, part.account, &part.mailboxes, message)?);
            let now = if is_applied {
                row.set.clone()
            } else {
                // As if the trunk had had the opposite all the time: then the island changed it.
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
            // In the same way: one of the two is not the name that it has on the island.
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

/// Whether the trunk may have changed a message since the island left it.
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

/// The flags, those of `mask` as they are in `others`.
fn overlaid(flags: &Flags, mask: &Flags, others: &Flags) -> Flags {
    let mut result = flags.clone();
    let mut set = others.clone();
    result.remove(mask);
    set.system &= mask.system;
    set.keywords.retain(|keyword| mask.keywords.contains(keyword));
    result.add(&set);
    result
}
