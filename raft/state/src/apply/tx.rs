//! One command's changes while they are made: rows that are read and changed several times are held here and written once
//! at the end, and the MODSEQ of each mailbox rises once.
//!
//! A command that is refused drops its [`Tx`], and with it all changes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use core_types::codec::CodecError;
use core_types::{
    AccountId, KvError, KvRead, MailboxGuid, MessageGuid, ModSeq, NodeId, OpId, QueueId, Slot, Uid, UnixMillis,
    feature_level,
};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::apply::fork_flags::Fork;
use crate::apply::{ApplyError, millis, resync, schedule};
use crate::digest::MessageSums;
use crate::island::{ForkMailbox, NoteRow};
use crate::outcome::{Effect, ManifestEntry, Refusal};
use crate::overlay::Overlay;
use crate::ranges::{NewRange, Resolved};
use crate::relocation;
use crate::rows::{AccountRow, GuidRow, MailboxRow, MessageRow, Prunable};
use crate::store::{self, ReadError};
use crate::{keys, lanes};

/// Why a command ends before its end.
#[derive(Debug)]
pub(crate) enum Halt {
    /// It does not fit: a fact of the state.
    Refused(Refusal),
    /// This replica cannot go on.
    Failed(ApplyError),
}

impl From<Refusal> for Halt {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

impl From<ApplyError> for Halt {
    fn from(error: ApplyError) -> Self {
        Self::Failed(error)
    }
}

impl From<ReadError> for Halt {
    fn from(error: ReadError) -> Self {
        Self::Failed(error.into())
    }
}

impl From<KvError> for Halt {
    fn from(error: KvError) -> Self {
        Self::Failed(error.into())
    }
}

impl From<CodecError> for ApplyError {
    fn from(error: CodecError) -> Self {
        Self::Corrupt(format!("a row cannot be encoded: {error}"))
    }
}

pub(crate) fn refuse<T>(refusal: Refusal) -> Result<T, Halt> {
    Err(Halt::Refused(refusal))
}

pub(crate) fn encoded<T: Serialize + ?Sized>(row: &T) -> Result<Vec<u8>, ApplyError> {
    Ok(store::encode(row)?)
}

/// A mailbox that the command touches.
struct Edited {
    /// UIDNEXT and HIGHESTMODSEQ before the command.
    before: (Uid, ModSeq),
    row: MailboxRow,
    /// Its MODSEQ was raised.
    changed: bool,
    /// Those who watch must look, though no message changed.
    announced: bool,
}

/// One command's changes. See the module.
pub(crate) struct Tx<'a> {
    /// The rows before the command.
    pub(super) base: &'a Resolved<'a>,
    rows: Overlay<'a>,
    /// The op; all zero in a recovery.
    pub(crate) op_id: OpId,
    /// Who makes the change: the trunk, or an island.
    pub(crate) slot: Slot,
    /// On an island: nobody else was asked for it.
    pub(crate) is_sole: bool,
    /// On an island: the op, if others may carry it out, too.
    pub(crate) shared: Option<OpId>,
    /// The op is from the tail of the log, so the trunk may have applied it after the same ops.
    pub(crate) is_from_tail: bool,
    /// The group's time at this op.
    pub(crate) time: UnixMillis,
    /// The time that the op's maker gave; may be ahead of `time`.
    pub(crate) claimed_time: UnixMillis,
    /// The group's feature level. An existing op may change its behaviour only from a new level on.
    pub(crate) level: u32,
    /// Written at the end. Until then the view shows their messages as they were.
    pub(super) ranges: Vec<NewRange>,
    /// Set by an op that has summed all its changes of message rows.
    pub(crate) message_sums: Option<MessageSums>,
    /// The recent recoveries of the mailboxes that the op has looked at.
    pub(super) forks: BTreeMap<MailboxGuid, Vec<Fork>>,
    accounts: BTreeMap<AccountId, AccountRow>,
    mailboxes: BTreeMap<MailboxGuid, Edited>,
    lists: BTreeSet<AccountId>,
    /// What is scheduled in lists at the end.
    prunable: BTreeMap<UnixMillis, Vec<Prunable>>,
    effects: Vec<Effect>,
}

impl<'a> Tx<'a> {
    pub(crate) fn new(base: &'a Resolved<'a>, slot: Slot, time: UnixMillis, claimed_time: UnixMillis) -> Self {
        Self {
            base,
            rows: Overlay::new(base),
            op_id: OpId {
                node: NodeId(0),
                boot: 0,
                seq: 0,
            },
            slot,
            is_sole: false,
            shared: None,
            is_from_tail: false,
            time,
            claimed_time,
            level: 1,
            ranges: Vec::new(),
            message_sums: None,
            forks: BTreeMap::new(),
            accounts: BTreeMap::new(),
            mailboxes: BTreeMap::new(),
            lists: BTreeSet::new(),
            prunable: BTreeMap::new(),
            effects: Vec::new(),
        }
    }

    /// The rows as the command left them so far; accounts and mailboxes that it holds are not up to date there.
    pub(crate) fn view(&self) -> &dyn KvRead {
        &self.rows
    }

    pub(crate) fn load<T: DeserializeOwned>(&self, key: &[u8]) -> Result<Option<T>, ReadError> {
        store::load(&self.rows, key)
    }

    pub(crate) fn exists(&self, key: &[u8]) -> Result<bool, KvError> {
        Ok(self.rows.get(key)?.is_some())
    }

    pub(crate) fn put<T: Serialize + ?Sized>(&mut self, key: Vec<u8>, row: &T) -> Result<(), ApplyError> {
        self.rows.put(key, encoded(row)?);
        Ok(())
    }

    pub(crate) fn put_bytes(&mut self, key: Vec<u8>, bytes: Vec<u8>) {
        self.rows.put(key, bytes);
    }

    pub(crate) fn delete(&mut self, key: Vec<u8>) {
        self.rows.delete(key);
    }

    pub(crate) fn effect(&mut self, effect: Effect) {
        self.effects.push(effect);
    }

    pub(crate) fn manifest(&mut self, line: String) {
        self.effects.push(Effect::Manifest(ManifestEntry { line }));
    }

    /// Schedules something to be pruned at op time `due`.
    pub(crate) fn prune_at(&mut self, due: UnixMillis, prunable: Prunable) -> Result<(), ApplyError> {
        if self.level >= feature_level::RANGES && schedule::may_be_listed(prunable) {
            self.prunable.entry(due).or_default().push(prunable);
        } else {
            let (key, value) = schedule::row(due, prunable)?;
            self.rows.put(key, value);
        }
        Ok(())
    }

    /// Schedules something to be pruned when `delay` has passed in op time.
    pub(crate) fn prune_after(&mut self, delay: Duration, prunable: Prunable) -> Result<(), ApplyError> {
        self.prune_at(self.time.saturating_add(millis(delay)), prunable)
    }

    /// Whether an op on so many messages writes ranges. An island does not: after a restart it is merged from the rows
    /// that it wrote, without the others.
    pub(super) fn writes_ranges(&self, message_count: usize) -> bool {
        self.level >= feature_level::RANGES && self.slot == lanes::TRUNK && message_count > 1
    }

    /// An account of this group, which takes changes.
    pub(crate) fn account(&mut self, account: AccountId) -> Result<&mut AccountRow, Halt> {
        use std::collections::btree_map::Entry;
        match self.accounts.entry(account) {
            Entry::Occupied(held) => Ok(held.into_mut()),
            Entry::Vacant(free) => {
                if let Some(refusal) = relocation::refusal(&self.rows, account)? {
                    return refuse(refusal);
                }
                let row = store::load(&self.rows, &keys::account(account))?.ok_or(Refusal::NoSuchAccount)?;
                Ok(free.insert(row))
            }
        }
    }

    pub(crate) fn add_account(&mut self, account: AccountId, row: AccountRow) {
        self.accounts.insert(account, row);
    }

    pub(crate) fn remove_account(&mut self, account: AccountId) {
        self.accounts.remove(&account);
        self.delete(keys::account(account));
    }

    /// A mailbox of the account.
    pub(crate) fn mailbox(&mut self, account: AccountId, mailbox: MailboxGuid) -> Result<&mut MailboxRow, Halt> {
        let row = self.any_mailbox(mailbox)?.ok_or(Refusal::NoSuchMailbox)?;
        if row.account == account {
            Ok(row)
        } else {
            refuse(Refusal::NoSuchMailbox)
        }
    }

    /// A mailbox, whosesoever it is.
    pub(crate) fn any_mailbox(&mut self, mailbox: MailboxGuid) -> Result<Option<&mut MailboxRow>, Halt> {
        use std::collections::btree_map::Entry;
        match self.mailboxes.entry(mailbox) {
            Entry::Occupied(held) => Ok(Some(&mut held.into_mut().row)),
            Entry::Vacant(free) => {
                let row: Option<MailboxRow> = store::load(&self.rows, &keys::mailbox(mailbox))?;
                Ok(row.map(|row| {
                    &mut free
                        .insert(Edited {
                            before: (row.uid_next, row.highest_modseq),
                            row,
                            changed: false,
                            announced: false,
                        })
                        .row
                }))
            }
        }
    }

    pub(crate) fn add_mailbox(&mut self, row: MailboxRow) {
        self.lists.insert(row.account);
        self.mailboxes.insert(
            row.guid,
            Edited {
                before: (row.uid_next, row.highest_modseq),
                row,
                changed: false,
                announced: true,
            },
        );
    }

    /// Takes a mailbox's row away; what is in it stays.
    pub(crate) fn remove_mailbox(&mut self, row: &MailboxRow) {
        self.mailboxes.remove(&row.guid);
        self.delete(keys::mailbox(row.guid));
        self.lists.insert(row.account);
        let (account, mailbox) = (row.account, row.guid);
        self.effect(Effect::Mailbox {
            account,
            mailbox,
            highest_modseq: row.highest_modseq,
        });
    }

    /// The MODSEQ of this op's changes in a mailbox: one above the last, the same for all of them.
    pub(crate) fn modseq(&mut self, account: AccountId, mailbox: MailboxGuid) -> Result<ModSeq, Halt> {
        self.note(account, mailbox, false)?;
        self.mailbox(account, mailbox)?;
        let edited = self.mailboxes.get_mut(&mailbox).ok_or(Refusal::NoSuchMailbox)?;
        if !edited.changed {
            edited.changed = true;
            edited.row.highest_modseq = ModSeq(edited.row.highest_modseq.0.saturating_add(1));
        }
        Ok(edited.row.highest_modseq)
    }

    /// On an island: records a mailbox's state at the fork point before its first change or read, and whether it is
    /// shown (U2). The first call also lifts its MODSEQs (U4).
    pub(crate) fn note(&mut self, account: AccountId, mailbox: MailboxGuid, is_shown: bool) -> Result<(), Halt> {
        if self.slot == lanes::TRUNK {
            return Ok(());
        }
        let key = keys::island_mailbox(account, mailbox);
        match self.load::<NoteRow>(&key)? {
            Some(note) if note.is_shown || !is_shown => {}
            Some(note) => self.put(key, &NoteRow { is_shown, ..note })?,
            None => {
                let slot = self.slot;
                let row = self.mailbox(account, mailbox)?;
                let fork = Some(ForkMailbox {
                    name: row.name.clone(),
                    uid_next: row.uid_next,
                    highest_modseq: row.highest_modseq,
                });
                let at_fork = row.highest_modseq;
                row.highest_modseq = lanes::lifted(slot, at_fork);
                resync::end_epoch(self, mailbox, at_fork, None)?;
                self.put(key, &NoteRow { fork, is_shown })?;
                self.note_account(account)?;
            }
        }
        Ok(())
    }

    /// On an island: records that a mailbox did not exist at the fork point.
    pub(crate) fn note_made(&mut self, account: AccountId, mailbox: MailboxGuid) -> Result<(), ApplyError> {
        if self.slot == lanes::TRUNK {
            return Ok(());
        }
        let note = NoteRow {
            fork: None,
            is_shown: false,
        };
        self.put(keys::island_mailbox(account, mailbox), &note)?;
        self.note_account(account)
    }

    /// On an island: records that an account has changed. The account's row is rewritten even if it is the same,
    /// because a merge after a restart sees only the rows that the island wrote.
    pub(crate) fn note_account(&mut self, account: AccountId) -> Result<(), ApplyError> {
        if self.slot == lanes::TRUNK {
            return Ok(());
        }
        let key = keys::account(account);
        if let Some(row) = self.rows.get(&key)? {
            self.rows.put(key, row);
        }
        self.put(keys::island_account(account), &())
    }

    /// On an island: records that a queue entry has changed. For a new entry, `is_sole` says that no other node can
    /// have it.
    pub(crate) fn note_queued(&mut self, entry: QueueId, is_sole: Option<bool>) -> Result<(), Halt> {
        let key = keys::island_queue(entry);
        if self.slot == lanes::TRUNK || (is_sole.is_none() && self.exists(&key)?) {
            return Ok(());
        }
        Ok(self.put(key, &is_sole.unwrap_or(false))?)
    }

    /// Tells those who watch that the mailbox is not what it was, though no message changed.
    pub(crate) fn announce(&mut self, mailbox: MailboxGuid) {
        if let Some(edited) = self.mailboxes.get_mut(&mailbox) {
            edited.announced = true;
        }
    }

    /// Tells those who watch that the account's list of mailboxes, its subscriptions or its records changed.
    pub(crate) fn announce_list(&mut self, account: AccountId) {
        self.lists.insert(account);
    }

    /// A message, if it is in this mailbox.
    pub(crate) fn message(
        &self,
        account: AccountId,
        mailbox: MailboxGuid,
        message: MessageGuid,
    ) -> Result<Option<MessageRow>, Halt> {
        let found = self.encoded_message(account, mailbox, message)?;
        let row = found.map(|(uid, bytes)| store::decode(&keys::message(mailbox, uid), &bytes));
        Ok(row.transpose()?)
    }

    /// The UID and the stored row of a message, if it is in this mailbox.
    pub(crate) fn encoded_message(
        &self,
        account: AccountId,
        mailbox: MailboxGuid,
        message: MessageGuid,
    ) -> Result<Option<(Uid, Vec<u8>)>, Halt> {
        match self.load(&keys::guid(account, message))? {
            Some(GuidRow::Live { mailbox: place, uid }) if place == mailbox => {
                let key = keys::message(mailbox, uid);
                let bytes = self.rows.get(&key)?;
                let bytes = bytes.ok_or_else(|| store::corrupt(&key, "a GUID of a message that is not there"))?;
                Ok(Some((uid, bytes)))
            }
            _ => Ok(None),
        }
    }

    /// Brings the mailbox rows in the view up to date.
    pub(super) fn write_mailboxes(&mut self) -> Result<(), ApplyError> {
        let rows = Vec::from_iter(self.mailboxes.values().map(|edited| edited.row.clone()));
        for row in rows {
            self.put_if_new(keys::mailbox(row.guid), &row)?;
        }
        Ok(())
    }

    /// All changes, and what they cause.
    pub(crate) fn finish(mut self) -> Result<(core_types::Batch, Vec<Effect>), ApplyError> {
        for (account, row) in std::mem::take(&mut self.accounts) {
            self.put_if_new(keys::account(account), &row)?;
        }
        for (guid, edited) in std::mem::take(&mut self.mailboxes) {
            let (uid_next, highest_modseq) = edited.before;
            debug_assert!(edited.row.uid_next >= uid_next, "I09: UIDNEXT never falls");
            debug_assert!(
                edited.row.highest_modseq >= highest_modseq,
                "I10: HIGHESTMODSEQ never falls"
            );
            self.put_if_new(keys::mailbox(guid), &edited.row)?;
            if edited.changed || edited.announced {
                let (account, highest_modseq) = (edited.row.account, edited.row.highest_modseq);
                self.effects.push(Effect::Mailbox {
                    account,
                    mailbox: guid,
                    highest_modseq,
                });
            }
        }
        self.effects.extend(
            self.lists
                .iter()
                .map(|account| Effect::MailboxList { account: *account }),
        );
        for row in self
            .prunable
            .iter()
            .flat_map(|(due, prunable)| schedule::rows(*due, prunable))
        {
            let (key, value) = row?;
            self.rows.put(key, value);
        }
        let mut batch = self.rows.into_batch();
        self.base.write_ranges(&mut batch, &self.ranges)?;
        Ok((batch, self.effects))
    }

    fn put_if_new<T: Serialize>(&mut self, key: Vec<u8>, row: &T) -> Result<(), ApplyError> {
        let bytes = encoded(row)?;
        if self.rows.get(&key)?.as_deref() != Some(bytes.as_slice()) {
            self.rows.put(key, bytes);
        }
        Ok(())
    }
}

impl Prunable {
    /// What keeps it apart from others that are due at the same time.
    pub(super) fn key(&self) -> (u8, Vec<u8>) {
        match self {
            Self::Retained(account, message) => (0, [account.0, message.0].concat()),
            Self::Guid(account, message) => (1, [account.0, message.0].concat()),
            Self::Vanished(mailbox, modseq, uid) => (
                2,
                [mailbox.0.as_slice(), &modseq.0.to_be_bytes(), &uid.0.to_be_bytes()].concat(),
            ),
            Self::Mailbox(mailbox) => (3, mailbox.0.to_vec()),
            Self::QueueGone(entry) => (4, entry.0.to_vec()),
            Self::Merged(island, account) => (5, keys::merged(island, *account)),
            Self::Staged(island, account, piece) => (6, keys::staged(island, *account, *piece)),
            Self::MergedQueue(island) => (7, keys::merged_queue(island)),
            Self::RecordTombstone(account, counter) => (8, keys::record_change(*account, *counter)),
            Self::Records(account) => (9, account.0.to_vec()),
            Self::ForkFlags(account, message, ended) => (10, keys::fork_flags(*account, *message, *ended)),
            Self::ForkAccount(account, ended) => (11, keys::fork_account(*account, *ended)),
            Self::JournalHistory(island) => (12, keys::journal_history(island)),
        }
    }
}
