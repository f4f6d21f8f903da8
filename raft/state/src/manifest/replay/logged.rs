//! Adds what the manifest lacks after a crash: the mail in the log entries after its last mark.
//!
//! Without the group's state, the outcome of an op is unknown. So ops only add: rather a message too many than one too few.

use core_types::{AccountId, Flags, Incarnation, MailboxGuid, MessageGuid, Uid};

use super::{Line, Replay};
use crate::command::{AppendedMessage, NewMessage};
use crate::load::Step;
use crate::{DirectoryOp, MailboxOp, Op};

const INBOX: &str = "INBOX";

impl Replay {
    /// The first log index of an incarnation that the lines may not cover.
    #[must_use]
    pub fn first_unapplied(&self, incarnation: Incarnation) -> u64 {
        self.applied.get(&incarnation).map_or(0, |index| index + 1)
    }

    /// Takes the accounts, mailboxes and messages that an op of the log adds, unless they are known.
    pub fn take_logged(&mut self, op: &Op) {
        match op {
            Op::Mailbox(op) => self.take_mailbox_op(op),
            Op::Directory(DirectoryOp::AddAccount { account, address, .. }) => {
                self.addresses.entry(*account).or_insert_with(|| address.to_string());
            }
            Op::Directory(_) | Op::Group(_) => {}
        }
    }

    fn take_mailbox_op(&mut self, op: &MailboxOp) {
        match op {
            MailboxOp::CreateAccount {
                account,
                inbox,
                mailboxes,
                ..
            } => {
                self.add_mailbox(*account, *inbox, INBOX);
                for (name, guid, _) in mailboxes {
                    self.add_mailbox(*account, *guid, name.as_str());
                }
            }
            MailboxOp::CreateMailbox {
                account, name, guid, ..
            } => self.add_mailbox(*account, *guid, name.as_str()),
            MailboxOp::Deliver(delivery)
            | MailboxOp::DeliverAddressed { delivery, .. }
            | MailboxOp::DeliverNamed(delivery, _) => {
                for target in &delivery.targets {
                    let place = (target.account, target.mailbox);
                    self.add_message(place, target.guid, &target.flags, &delivery.message);
                }
            }
            MailboxOp::Append(append) => self.add_all(append.account, append.mailbox, append.messages.iter()),
            MailboxOp::Load(load) => {
                if let Step::Add { messages, .. } = &load.step {
                    self.add_all(
                        load.account,
                        load.mailbox,
                        messages.iter().map(|loaded| &loaded.content),
                    );
                }
            }
            MailboxOp::Conditional(conditional) => self.take_mailbox_op(&conditional.op),
            _ => {}
        }
    }

    fn add_mailbox(&mut self, account: AccountId, mailbox: MailboxGuid, name: &str) {
        if self.mailbox_named(account, name).is_none() {
            let new = (self.round, name.to_owned());
            self.mailboxes.entry((account, mailbox)).or_insert(new);
        }
    }

    fn mailbox_named(&self, account: AccountId, name: &str) -> Option<MailboxGuid> {
        let of_account = (account, MailboxGuid([0; 16]))..=(account, MailboxGuid([0xFF; 16]));
        let mut mailboxes = self.mailboxes.range(of_account);
        mailboxes.find_map(|((_, mailbox), (_, known))| (known == name).then_some(*mailbox))
    }

    fn add_all<'a>(
        &mut self,
        account: AccountId,
        mailbox: MailboxGuid,
        all: impl Iterator<Item = &'a AppendedMessage>,
    ) {
        for one in all {
            self.add_message((account, Some(mailbox)), one.guid, &one.flags, &one.message);
        }
    }

    /// Adds a message at the end of its mailbox, or of INBOX if that mailbox is unknown.
    fn add_message(
        &mut self,
        (account, mailbox): (AccountId, Option<MailboxGuid>),
        guid: MessageGuid,
        flags: &Flags,
        message: &NewMessage,
    ) {
        if self.messages.contains_key(&(account, guid)) {
            return;
        }
        let known = mailbox.and_then(|mailbox| Some((mailbox, self.mailboxes.get(&(account, mailbox))?.1.clone())));
        let (mailbox, name) = known.unwrap_or_else(|| {
            let inbox = self.mailbox_named(account, INBOX);
            (inbox.unwrap_or(MailboxGuid(account.0)), INBOX.to_owned())
        });
        let last = self
            .uids
            .range((mailbox, Uid(0))..=(mailbox, Uid(u32::MAX)))
            .next_back();
        let uid = Uid(last.map_or(1, |((_, uid), _)| uid.0.saturating_add(1)));
        self.take(Line::Add {
            account,
            mailbox,
            name,
            message: guid,
            uid,
            blob: message.blob,
            size: message.size,
            flags: flags.clone(),
            internal_date: message.internal_date,
        });
    }
}
