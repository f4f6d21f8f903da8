//! The product's state machine, asked for what the model does and shown in its words.

use std::collections::{BTreeMap, BTreeSet};

use core_types::{
    Batch, BlobId, EmailId, Flags, KvEngine, KvRead, MailboxGuid, MailboxName, MessageGuid, ModSeq, NodeId, OpId, Slot,
    Uid, UnixMillis, codec,
};
use model::{Guid, INBOX, Mailbox, MailboxId, Message, Op, State};
use state::command::{Append, AppendedMessage, Delivery, DeliveryTarget, FlagChange, GroupOp, NewMessage, Receipts};
use state::mailbox::Reader;
use state::rows::{Change, MailboxRow};
use state::{Command, MachineKind, MailboxOp, MemoryEngine, Outcome};

use super::ANN;

/// The product's account on the trunk, or on an island.
pub struct Product {
    pub engine: MemoryEngine,
    pub slot: Slot,
    pub fork: Option<MemoryEngine>,
    /// The rows that an island wrote: its journal has no others.
    pub written: BTreeSet<Vec<u8>>,
    /// MODSEQs that mean nothing since a recovery.
    pub lost: BTreeMap<MailboxGuid, (u64, u64)>,
}

impl Drop for Product {
    /// The digest is a running sum: what went wrong with it at any step shows in the end.
    fn drop(&mut self) {
        assert!(std::thread::panicking() || self.has_its_digest());
    }
}

fn mailbox_guid(mailbox: MailboxId) -> MailboxGuid {
    let mut guid = [9; 16];
    guid[12..].copy_from_slice(&mailbox.to_be_bytes());
    MailboxGuid(guid)
}

fn message_guid(guid: Guid) -> MessageGuid {
    let mut bytes = [7; 16];
    bytes[12..].copy_from_slice(&guid.to_be_bytes());
    MessageGuid(bytes)
}

fn name(text: &str) -> MailboxName {
    MailboxName::parse(text).unwrap()
}

impl Product {
    /// A trunk with this state.
    pub fn trunk(engine: MemoryEngine) -> Self {
        Self {
            engine,
            slot: Slot(0),
            fork: None,
            written: BTreeSet::new(),
            lost: BTreeMap::new(),
        }
    }

    /// An island that leaves the trunk at this state.
    pub fn island(fork: &MemoryEngine, slot: u32) -> Self {
        let mut island = Self::trunk(fork.clone());
        (island.slot, island.fork) = (Slot(u8::try_from(slot).unwrap()), Some(fork.clone()));
        island
    }

    /// A group of so many nodes with one account.
    pub fn new(nodes: usize, seq: &mut u64) -> Self {
        let mut trunk = Self::trunk(MemoryEngine::default());
        for node in 1..=nodes as u64 {
            trunk.ask(seq, state::Op::Group(GroupOp::AssignSlot { replica: NodeId(node) }));
        }
        let founded = trunk.ask(
            seq,
            state::Op::Mailbox(MailboxOp::CreateAccount {
                account: ANN,
                inbox: mailbox_guid(INBOX),
                mailboxes: vec![],
                quota_bytes: None,
            }),
        );
        assert_eq!(founded, Outcome::Done);
        trunk
    }

    /// As if so many messages had come to the INBOX, and gone long ago.
    pub fn set_uid_next(&mut self, uid_next: u32) {
        let mut changed = Batch::default();
        self.engine
            .scan(&[], &[0xFF], &mut |key, value| {
                let row = codec::decode::<MailboxRow>(1, value, 1 << 20);
                if let Some(mut row) = row
                    .ok()
                    .filter(|row| row.guid == mailbox_guid(INBOX) && row.account == ANN)
                {
                    row.uid_next = Uid(uid_next);
                    changed.put(key, codec::encode(1, &row, 1 << 20).unwrap());
                }
                true
            })
            .unwrap();
        assert_eq!(changed.len(), 1);
        self.engine.write(&changed).unwrap();
        let digest = state::digest::recomputed(&self.engine).unwrap();
        let (key, row) = state::digest::row(&digest).unwrap();
        changed.put(key, row);
        self.engine.write(&changed).unwrap();
    }

    pub fn ask(&mut self, seq: &mut u64, op: state::Op) -> Outcome {
        *seq += 1;
        let op_id = OpId {
            node: NodeId(99),
            boot: 1,
            seq: *seq,
        };
        let command = Command {
            op_id,
            settled_below: *seq,
            time: UnixMillis(1_700_000_000_000 + *seq),
            op,
        };
        let applied = match self.fork {
            None => state::apply(&self.engine, MachineKind::Mailbox, &command),
            Some(_) => state::apply_on_island(&self.engine, self.slot, &command),
        };
        let applied = applied.unwrap();
        self.engine.write(&applied.batch).unwrap();
        if self.fork.is_some() {
            self.written.extend(applied.batch.iter().map(|(key, _)| key.to_vec()));
        }
        debug_assert!(self.has_its_digest());
        applied.outcome
    }

    fn has_its_digest(&self) -> bool {
        state::digest::stored(&self.engine).unwrap() == state::digest::recomputed(&self.engine).unwrap()
    }

    /// The rows that an island wrote, as they were before and as they are: what is known of it after a restart, or from a copy.
    pub fn journal(&self) -> (MemoryEngine, MemoryEngine) {
        let rows = |engine: &MemoryEngine| {
            let mut rows = Batch::default();
            for key in &self.written {
                if let Some(row) = engine.get(key).unwrap() {
                    rows.put(key.as_slice(), row);
                }
            }
            let written = MemoryEngine::default();
            written.write(&rows).unwrap();
            written
        };
        (rows(self.fork.as_ref().unwrap()), rows(&self.engine))
    }

    /// How often the log counts a replica as lost.
    pub fn lost_episode(&self, replica: NodeId) -> u64 {
        let row = state::group::Reader::new(&self.engine).replica(replica);
        row.unwrap().lost_episode
    }

    /// The log says that a replica is lost.
    pub fn lose(&mut self, seq: &mut u64, replica: NodeId) {
        let episode = self.lost_episode(replica) + 1;
        let lost = GroupOp::ReplicaLost { replica, episode };
        assert_eq!(self.ask(seq, state::Op::Group(lost)), Outcome::Done);
    }

    pub fn reader(&self) -> Reader<'_> {
        Reader::new(&self.engine)
    }

    /// The same change as the model makes, whose state `model` was before it.
    pub fn apply(&mut self, seq: &mut u64, model: &State, op: &Op) {
        let by_name = |mailbox: &MailboxId| {
            let row = model.mailboxes.get(mailbox)?;
            Some(
                self.reader()
                    .mailbox_by_name(ANN, &name(&row.name))
                    .unwrap()
                    .unwrap()
                    .guid,
            )
        };
        let of = |guid: &Guid| {
            let found = self.reader().message_by_guid(ANN, message_guid(*guid)).unwrap();
            found.map(|(mailbox, _)| mailbox)
        };
        let asked = match op {
            Op::Deliver(guid, mailbox, flags) => by_name(mailbox).map(|mailbox| deliver(*guid, mailbox, *flags)),
            Op::Flag(guid, flags, add) => of(guid).map(|mailbox| MailboxOp::StoreFlags {
                account: ANN,
                mailbox,
                messages: vec![message_guid(*guid)],
                change: if *add { FlagChange::Add } else { FlagChange::Remove },
                flags: Flags::system(*flags),
                unchanged_since: None,
            }),
            Op::Expunge(guid) => of(guid).map(|mailbox| MailboxOp::Expunge {
                account: ANN,
                mailbox,
                messages: vec![message_guid(*guid)],
                only_deleted: false,
            }),
            Op::Move(guid, to) => of(guid).zip(by_name(to)).map(|(from, to)| MailboxOp::Move {
                account: ANN,
                from,
                to,
                messages: vec![message_guid(*guid)],
            }),
            Op::Create(mailbox, new) => Some(MailboxOp::CreateMailbox {
                account: ANN,
                name: name(new),
                guid: mailbox_guid(*mailbox),
                special_use: None,
            }),
            // INBOX is not renamed in the model; in the product that moves its messages.
            Op::Rename(INBOX, _) => None,
            Op::Rename(mailbox, new) => by_name(mailbox).map(|mailbox| MailboxOp::RenameMailbox {
                account: ANN,
                mailbox,
                to: name(new),
                new_guid: MailboxGuid([8; 16]),
            }),
            Op::Delete(mailbox) => by_name(mailbox).map(|mailbox| MailboxOp::DeleteMailbox { account: ANN, mailbox }),
        };
        if let Some(op) = asked {
            self.ask(seq, state::Op::Mailbox(op));
        }
    }

    pub fn look(&mut self, seq: &mut u64) {
        if self.fork.is_some() {
            let mailboxes = self.reader().mailboxes(ANN).unwrap().into_iter().map(|row| row.guid);
            let show = MailboxOp::Show {
                mailboxes: mailboxes.collect(),
            };
            assert_eq!(self.ask(seq, state::Op::Mailbox(show)), Outcome::Done);
        }
    }

    /// What clients see, in the words of the model. The numbers of mailboxes are others.
    pub fn state(&self) -> State {
        let mut state = State::default();
        for (row, number) in self.reader().mailboxes(ANN).unwrap().into_iter().zip(1..) {
            let all = self
                .reader()
                .changes_since(row.guid, ModSeq(0), usize::MAX)
                .unwrap()
                .unwrap();
            let mut vanished = BTreeMap::new();
            for change in all.changes {
                if let Change::Vanished { uid, modseq, .. } = change {
                    vanished.insert(uid.0, modseq.0);
                }
            }
            let messages = self.reader().messages(row.guid, Uid(0), usize::MAX).unwrap();
            let messages = messages.into_iter().map(|message| {
                let guid = u32::from_be_bytes(message.guid.0[12..].try_into().unwrap());
                let (uid, flags, modseq) = (message.uid.0, message.flags.system, message.modseq.0);
                (guid, Message { uid, flags, modseq })
            });
            let mailbox = Mailbox {
                name: row.name.to_string(),
                uid_validity: row.uid_validity.0,
                uid_next: row.uid_next.0,
                highest_modseq: row.highest_modseq.0,
                messages: messages.collect(),
                vanished,
                lost: self.lost.get(&row.guid).copied().unwrap_or_default(),
            };
            let is_inbox = mailbox.name == "INBOX";
            state.mailboxes.insert(if is_inbox { INBOX } else { number }, mailbox);
        }
        state
    }
}

/// Every other message comes by `Append`, which has to follow the same rules.
fn deliver(guid: Guid, mailbox: MailboxGuid, flags: u8) -> MailboxOp {
    let message = NewMessage {
        blob: BlobId::of(&guid.to_be_bytes()),
        size: 100,
        email_id: EmailId([1; 16]),
        internal_date: UnixMillis(1),
        structure: vec![1, 2, 3],
    };
    let (is_appended, guid, flags) = (guid.is_multiple_of(2), message_guid(guid), Flags::system(flags));
    if is_appended {
        return MailboxOp::Append(Append {
            account: ANN,
            mailbox,
            messages: vec![AppendedMessage { guid, flags, message }],
            receipts: vec![Receipts::default()],
            replaces: None,
        });
    }
    let target = DeliveryTarget {
        account: ANN,
        guid,
        mailbox: Some(mailbox),
        flags,
    };
    MailboxOp::Deliver(Delivery {
        message,
        receipts: Receipts::default(),
        targets: vec![target],
        enforce_quota: true,
    })
}
