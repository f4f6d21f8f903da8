//! Keeps a late merge from repeating a delivery or move that the trunk already has from another node.
//!
//! A UID is assigned once (U1), so a mailbox and a UID identify one arrival. If the trunk reports that UID as vanished,
//! it knows the arrival, and the message's place on the trunk is the later one.

use std::collections::BTreeMap;

use core_types::{KvRead, MailboxGuid, Uid};

use super::steps::uid_at;
use super::{IslandAccount, IslandMessage, Place, place};
use crate::rows::ChangeRow;
use crate::store::{self, ReadError};

impl IslandAccount {
    /// Marks messages as not moved on the island if the trunk knows their last move and has moved them since.
    ///
    /// # Errors
    /// [`ReadError`].
    pub fn skip_known_moves(&mut self, trunk: &dyn KvRead) -> Result<(), ReadError> {
        self.skip_known(trunk, false)
    }

    /// Like [`Self::skip_known_moves`], but also for messages that are still in that mailbox. They keep their trunk
    /// UIDs.
    pub(crate) fn skip_known_arrivals(&mut self, trunk: &dyn KvRead) -> Result<(), ReadError> {
        self.skip_known(trunk, true)
    }

    fn skip_known(&mut self, trunk: &dyn KvRead, includes_unmoved: bool) -> Result<(), ReadError> {
        // Collect the messages that both sides moved, by their mailbox and UID on the island.
        let mut contested: BTreeMap<MailboxGuid, BTreeMap<Uid, &mut IslandMessage>> = BTreeMap::new();
        for message in self.messages.iter_mut().filter(|message| message.place != message.fork) {
            let ours = place(trunk, self.account, message.guid)?;
            if includes_unmoved && ours == message.place {
                message.fork = ours;
            } else if let (Place::In(mailbox, uid), Place::In(now, _) | Place::Gone(now)) = (message.place, ours)
                && ours != message.fork
                && (includes_unmoved || now != mailbox)
            {
                contested.entry(mailbox).or_default().insert(uid, message);
            }
        }
        // The merge ignores the place of a message whose `fork` equals its `place`.
        for mailbox in &self.mailboxes {
            let Some(messages) = contested.get_mut(&mailbox.guid) else {
                continue;
            };
            store::scan(trunk, &mailbox.changes_since_fork(), &mut |key, change: ChangeRow| {
                if let ChangeRow::Vanished(guid) = change
                    && let Some(message) = messages.remove(&uid_at(key, 25)?)
                    && message.guid == guid
                {
                    message.fork = message.place;
                }
                Ok(!messages.is_empty())
            })?;
        }
        Ok(())
    }
}
