//! The rules of survivor mode (`docs/design/survivor-mode.md`) as a small program: one account, several mailboxes, a trunk, islands
//! that leave it at any point of its history, and their merge.
//!
//! It is written to be read, not to be fast: states are copied, nothing is indexed. The state machine of the product is compared
//! with it (`tests/integration/machine.rs`), and clients of all kinds ([`client`]) judge it in random histories
//! ([`history`]).
//!
//! Not here: Raft, journals, disks, bytes of messages.

pub mod client;
pub mod history;
pub mod merge;
pub mod random;

use std::collections::{BTreeMap, BTreeSet};

/// A message, wherever it is. A copy is another one.
pub type Guid = u32;
/// A mailbox, whatever its name.
pub type MailboxId = u32;
/// INBOX, which is always there.
pub const INBOX: MailboxId = 0;

/// One rule at a time can be left out, to see that it is needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    /// Islands give UIDs from blocks of their own.
    Lanes,
    /// These blocks are the same whatever the fork point.
    AbsoluteLanes,
    /// Mail that comes below what the other side's clients were told gets another UID.
    FreshUids,
    /// Each island's MODSEQs lie far above the trunk's, and above those of islands of lower slots.
    ModSeqLift,
    /// What changed on either side since the fork gets a MODSEQ above both.
    ModSeqAfterMerge,
    /// A message that a client saw vanish does not come back under its UID.
    GoneForEver,
    /// A trunk that goes on without its majority begins far above what it knows.
    RecoveryJump,
    /// A merge is seen as a whole or not at all.
    WholeMerge,
    /// A journal stays until its merge is committed.
    KeepJournal,
    /// An island is shown only where its next merge knows of that: not when it is being merged, if nobody had looked before, nor as it was when
    /// it is merged.
    NotedLooks,
    /// Whoever looks at the trunk counts until the island is merged, not only until the others are back.
    LooksUntilMerge,
    /// An island that is merged once more brings only what it did since.
    SinceLastMerge,
}

/// Every rule.
pub const RULES: [Rule; 12] = [
    Rule::Lanes,
    Rule::AbsoluteLanes,
    Rule::FreshUids,
    Rule::ModSeqLift,
    Rule::ModSeqAfterMerge,
    Rule::GoneForEver,
    Rule::RecoveryJump,
    Rule::WholeMerge,
    Rule::KeepJournal,
    Rule::NotedLooks,
    Rule::LooksUntilMerge,
    Rule::SinceLastMerge,
];

/// How numbers are given.
#[derive(Clone, Copy, Debug)]
pub struct Numbering {
    /// UIDs of one block; the product has 4096.
    pub block: u32,
    /// Slots with the trunk's; the product has 32.
    pub slots: u32,
    /// By how much slot 0 would lift a MODSEQ; the product has 2^36.
    pub lift: u64,
    /// How far a recovered trunk jumps: UIDs and MODSEQs.
    pub jump: (u32, u64),
    /// The rule that is left out.
    pub without: Option<Rule>,
}

impl Numbering {
    /// That of the product.
    pub const PRODUCT: Self = Self {
        block: 1 << 12,
        slots: 32,
        lift: 1 << 36,
        jump: (1 << 22, 1 << 42),
        without: None,
    };

    /// Whether a rule holds.
    #[must_use]
    pub fn has(&self, rule: Rule) -> bool {
        self.without != Some(rule)
    }

    /// The least UID of a slot that is not below `next`.
    #[must_use]
    pub fn uid(&self, slot: u32, next: u32, fork: u32) -> u32 {
        if slot == 0 || self.has(Rule::Lanes) && self.has(Rule::AbsoluteLanes) {
            let mut uid = next.max(1);
            while uid / self.block % self.slots != slot {
                let Some(of_next_block) = (uid / self.block + 1).checked_mul(self.block) else {
                    return u32::MAX;
                };
                uid = of_next_block;
            }
            return uid;
        }
        if self.has(Rule::Lanes) {
            // Relative to what the island knew.
            next.max(fork + slot * self.block)
        } else {
            next
        }
    }
}

/// A message in a mailbox.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    /// Its number.
    pub uid: u32,
    /// One bit each.
    pub flags: u8,
    /// Of its last change.
    pub modseq: u64,
}

/// A mailbox.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mailbox {
    /// Its name; no two have one.
    pub name: String,
    /// RFC 9051 2.3.1.1
    pub uid_validity: u32,
    /// No message that comes gets a lower UID.
    pub uid_next: u32,
    /// RFC 7162
    pub highest_modseq: u64,
    /// What is in it.
    pub messages: BTreeMap<Guid, Message>,
    /// Which UIDs left, and when.
    pub vanished: BTreeMap<u32, u64>,
    /// MODSEQs between these were given by a trunk that was lost for good, and mean nothing here.
    pub lost: (u64, u64),
}

/// Where a message is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    /// It was never here.
    Never,
    /// In a mailbox, under a UID.
    In(MailboxId, u32),
    /// It was expunged from a mailbox, or the mailbox was deleted with it.
    Gone(MailboxId),
}

/// What an account has.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct State {
    /// Its mailboxes.
    pub mailboxes: BTreeMap<MailboxId, Mailbox>,
    /// Those that were deleted, as they were.
    pub deleted: BTreeMap<MailboxId, Mailbox>,
    /// What was expunged, and where.
    pub expunged: BTreeMap<Guid, MailboxId>,
    /// The last UIDVALIDITY.
    pub uid_validity: u32,
}

/// A change. What does not fit any more changes nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Op {
    /// A new message, once for each GUID.
    Deliver(Guid, MailboxId, u8),
    /// Adds flags (`true`) or takes them away.
    Flag(Guid, u8, bool),
    /// Removes a message.
    Expunge(Guid),
    /// To another mailbox, where it gets another UID.
    Move(Guid, MailboxId),
    /// Makes a mailbox.
    Create(MailboxId, String),
    /// Gives it another name.
    Rename(MailboxId, String),
    /// Removes it with what is in it.
    Delete(MailboxId),
}

/// Who changes a state: the trunk, or an island.
#[derive(Clone, Debug)]
pub struct Side {
    /// Its state.
    pub state: State,
    /// 0 is the trunk's.
    pub slot: u32,
    /// Where the island left the trunk; for the trunk, nothing.
    pub fork: Option<State>,
    /// Of which mailboxes a client was told something on the island.
    pub shown: BTreeSet<MailboxId>,
    /// Of which mailboxes the island has raised the MODSEQ.
    pub lifted: BTreeSet<MailboxId>,
    /// How far the UIDs and MODSEQs of a recovered trunk begin above what it knows.
    pub jump: (u32, u64),
}

impl Side {
    /// An account with its INBOX.
    #[must_use]
    pub fn trunk() -> Self {
        let mut trunk = Self {
            state: State::default(),
            slot: 0,
            fork: None,
            shown: BTreeSet::new(),
            lifted: BTreeSet::new(),
            jump: (0, 0),
        };
        trunk.make(&Numbering::PRODUCT, INBOX, "INBOX".to_owned());
        trunk
    }

    /// An island that leaves the trunk here.
    #[must_use]
    pub fn island(fork: &State, slot: u32) -> Self {
        Self {
            state: fork.clone(),
            slot,
            fork: Some(fork.clone()),
            shown: BTreeSet::new(),
            lifted: BTreeSet::new(),
            jump: (0, 0),
        }
    }

    /// Makes a change.
    pub fn apply(&mut self, numbering: &Numbering, op: &Op) {
        match op {
            Op::Deliver(guid, mailbox, flags) => {
                if self.state.place(*guid) == Place::Never && self.state.mailboxes.contains_key(mailbox) {
                    self.enter(numbering, *mailbox, *guid, *flags);
                }
            }
            Op::Flag(guid, flags, add) => {
                if let Place::In(mailbox, _) = self.state.place(*guid) {
                    let old = self.state.mailboxes[&mailbox].messages[guid].flags;
                    let new = if *add { old | flags } else { old & !flags };
                    if new != old {
                        let modseq = self.modseq(numbering, mailbox);
                        let message = self.state.message_mut(mailbox, *guid);
                        (message.flags, message.modseq) = (new, modseq);
                    }
                }
            }
            Op::Expunge(guid) => {
                if let Place::In(mailbox, _) = self.state.place(*guid) {
                    self.leave(numbering, mailbox, *guid);
                    self.state.expunged.insert(*guid, mailbox);
                }
            }
            Op::Move(guid, to) => {
                if let Place::In(from, _) = self.state.place(*guid)
                    && self.state.mailboxes.contains_key(to)
                {
                    let flags = self.leave(numbering, from, *guid).flags;
                    self.enter(numbering, *to, *guid, flags);
                }
            }
            Op::Create(mailbox, name) => {
                let is_known = self.state.mailboxes.contains_key(mailbox) || self.state.deleted.contains_key(mailbox);
                if !is_known && self.state.named(name).is_none() {
                    self.make(numbering, *mailbox, name.clone());
                }
            }
            Op::Rename(mailbox, name) => {
                if *mailbox != INBOX
                    && self.state.named(name).is_none()
                    && let Some(renamed) = self.state.mailboxes.get_mut(mailbox)
                {
                    renamed.name.clone_from(name);
                }
            }
            Op::Delete(mailbox) => {
                if *mailbox != INBOX
                    && let Some(deleted) = self.state.mailboxes.remove(mailbox)
                {
                    self.state.deleted.insert(*mailbox, deleted);
                }
            }
        }
    }

    /// A client is told what is in a mailbox: on an island, its numbers must be above what was told before.
    pub fn look(&mut self, numbering: &Numbering, mailbox: MailboxId) {
        self.lift(numbering, mailbox);
        self.shown.insert(mailbox);
    }

    /// The first look or change on an island puts a mailbox's MODSEQ where no other side's are.
    fn lift(&mut self, numbering: &Numbering, mailbox: MailboxId) {
        if self.fork.is_some()
            && numbering.has(Rule::ModSeqLift)
            && let Some(row) = self.state.mailboxes.get_mut(&mailbox)
            && self.lifted.insert(mailbox)
        {
            row.highest_modseq += numbering.lift * u64::from(self.slot + 1);
        }
    }

    pub(crate) fn modseq(&mut self, numbering: &Numbering, mailbox: MailboxId) -> u64 {
        self.lift(numbering, mailbox);
        let row = self.state.mailbox_mut(mailbox);
        row.highest_modseq += 1;
        row.highest_modseq
    }

    pub(crate) fn enter(&mut self, numbering: &Numbering, mailbox: MailboxId, guid: Guid, flags: u8) {
        let fork = self.fork.as_ref().and_then(|fork| fork.mailboxes.get(&mailbox));
        let fork = fork.map_or(1, |known| known.uid_next);
        let uid = numbering.uid(self.slot, self.state.mailboxes[&mailbox].uid_next, fork);
        self.enter_at(numbering, mailbox, guid, flags, uid);
    }

    pub(crate) fn enter_at(&mut self, numbering: &Numbering, mailbox: MailboxId, guid: Guid, flags: u8, uid: u32) {
        let modseq = self.modseq(numbering, mailbox);
        self.state.expunged.remove(&guid);
        let row = self.state.mailbox_mut(mailbox);
        row.uid_next = row.uid_next.max(uid + 1);
        row.messages.insert(guid, Message { uid, flags, modseq });
    }

    pub(crate) fn leave(&mut self, numbering: &Numbering, mailbox: MailboxId, guid: Guid) -> Message {
        let modseq = self.modseq(numbering, mailbox);
        let row = self.state.mailbox_mut(mailbox);
        let left = row.messages.remove(&guid).expect("whoever asks has looked");
        row.vanished.insert(left.uid, modseq);
        left
    }

    pub(crate) fn make(&mut self, numbering: &Numbering, mailbox: MailboxId, name: String) {
        // Its residue is the slot's, so that no two sides make one UIDVALIDITY.
        let last = self.state.uid_validity;
        let uid_validity = (last + 1..)
            .find(|validity| validity % numbering.slots == self.slot)
            .expect("there are enough");
        self.state.uid_validity = uid_validity;
        let made = Mailbox {
            name,
            uid_validity,
            uid_next: 1,
            highest_modseq: 1,
            messages: BTreeMap::new(),
            vanished: BTreeMap::new(),
            lost: (0, 0),
        };
        self.state.mailboxes.insert(mailbox, made);
    }
}

impl State {
    /// Where a message is.
    #[must_use]
    pub fn place(&self, guid: Guid) -> Place {
        for (mailbox, row) in &self.mailboxes {
            if let Some(message) = row.messages.get(&guid) {
                return Place::In(*mailbox, message.uid);
            }
        }
        let deleted = self.deleted.iter().find(|(_, row)| row.messages.contains_key(&guid));
        // What went with its mailbox may have come back by a merge, and have been expunged since.
        match self.expunged.get(&guid).or(deleted.map(|(mailbox, _)| mailbox)) {
            Some(mailbox) => Place::Gone(*mailbox),
            None => Place::Never,
        }
    }

    /// The mailbox of a name.
    #[must_use]
    pub fn named(&self, name: &str) -> Option<MailboxId> {
        let found = self.mailboxes.iter().find(|(_, row)| row.name == name);
        found.map(|(mailbox, _)| *mailbox)
    }

    /// Every message that is or was here.
    #[must_use]
    pub fn guids(&self) -> Vec<Guid> {
        let rows = self.mailboxes.values().chain(self.deleted.values());
        let there = rows.flat_map(|row| row.messages.keys());
        there.chain(self.expunged.keys()).copied().collect()
    }

    pub(crate) fn mailbox_mut(&mut self, mailbox: MailboxId) -> &mut Mailbox {
        self.mailboxes.get_mut(&mailbox).expect("whoever asks has looked")
    }

    fn message_mut(&mut self, mailbox: MailboxId, guid: Guid) -> &mut Message {
        let messages = &mut self.mailbox_mut(mailbox).messages;
        messages.get_mut(&guid).expect("whoever asks has looked")
    }
}
