//! Plans the merge of a large account as ops of bounded size.
//!
//! The trunk is valid after every step, so clients may read and change the account in between, and a merge may stop for
//! good at any step. The order and its reasons are in `docs/design/survivor-mode.md`.
//!
//! Not here: proposing the steps; applying them.

use std::collections::{BTreeSet, VecDeque};

use core_types::limits::ISLAND_PIECE_BYTES;
use core_types::{AccountId, KvRead, MailboxGuid, MailboxName, ModSeq, Uid};
use serde::{Deserialize, Serialize};

use super::{ForkMailbox, IslandAccount, IslandId, IslandMailbox, Place, Shared, SpecialUses};
use crate::command::MailboxOp;
use crate::keys::{self, Space};
use crate::mailbox::Reader;
use crate::rows::{ChangeRow, MessageRow};
use crate::store::{self, ReadError};

/// The content of [`MailboxOp::MergeStep`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MergeStep {
    /// Merges a staged part of an account.
    Part(StagedPart),
    /// Gives messages new UIDs.
    Renumber {
        /// The account.
        account: AccountId,
        /// The mailbox.
        mailbox: MailboxGuid,
        /// Their UIDs. Those that are gone are skipped.
        uids: Vec<Uid>,
    },
    /// Gives changes a new MODSEQ.
    Restamp {
        /// The account.
        account: AccountId,
        /// The mailbox.
        mailbox: MailboxGuid,
        /// The changes. Those that are superseded are skipped.
        changes: Vec<(ModSeq, Uid)>,
    },
    /// Records that merged accounts have not changed on the island up to a later revision.
    Unchanged {
        /// The island.
        island: IslandId,
        /// The later revision.
        revision: u64,
        /// Each account with the revision at which it was merged.
        accounts: Vec<(AccountId, u64)>,
    },
}

/// Identifies a staged part. It is refused unless `merged` and `after` are current, because two nodes may submit one
/// island.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StagedPart {
    /// The island.
    pub island: IslandId,
    /// The account.
    pub account: AccountId,
    /// How many pieces are staged.
    pub pieces: u32,
    /// The BLAKE3 of all pieces.
    pub hash: [u8; 32],
    /// The revision up to which the account is completely merged.
    pub merged: Option<u64>,
    /// The cursor before this step.
    pub after: Option<Cursor>,
    /// The cursor after it.
    pub cursor: Cursor,
}

/// The progress of an account's steps: the island's revision in the upper half, and its merged rows in the lower.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cursor(u64);

impl Cursor {
    /// The row count after the last part.
    const ALL_ROWS: u64 = u32::MAX as u64;

    /// The trunk's cursor for an island's account. It stays when the merge is complete.
    ///
    /// # Errors
    /// [`ReadError`].
    pub fn load(trunk: &dyn KvRead, island: IslandId, account: AccountId) -> Result<Option<Self>, ReadError> {
        store::load(trunk, &keys::merged(&island.of_steps(), account))
    }

    /// The revision of the island that the steps merge.
    #[must_use]
    pub const fn revision(self) -> u64 {
        self.0 >> 32
    }

    const fn rows(self) -> u64 {
        self.0 & Self::ALL_ROWS
    }

    pub(crate) const fn is_last(self) -> bool {
        self.rows() == Self::ALL_ROWS
    }
}

impl IslandId {
    /// The id under which the island's cursors and the pieces of its steps are stored. No log index is that high.
    pub(crate) const fn of_steps(self) -> Self {
        Self {
            fork: self.fork | 1 << 63,
            ..self
        }
    }
}

/// The states that a merge compares.
#[derive(Clone, Copy)]
pub struct Sides<'a> {
    /// The fork point.
    pub fork: &'a dyn KvRead,
    /// The island at the revision to merge.
    pub island: &'a dyn KvRead,
    /// The revision that the trunk has already merged, and the island as it was then.
    pub merged: Option<(u64, &'a dyn KvRead)>,
    /// The trunk, including all earlier steps.
    pub trunk: &'a dyn KvRead,
}

impl Sides<'_> {
    /// The submission that merges an account with a single op.
    ///
    /// # Errors
    /// [`ReadError`].
    pub fn whole(&self, (id, revision): (IslandId, u64), account: AccountId) -> Result<IslandAccount, ReadError> {
        let mut part = super::account_changes(id, revision, self.fork, self.island, account)?;
        adjust_base(self, &mut part, |then| {
            super::account_changes(id, 0, self.fork, then, account)
        })?;
        part.skip_known_moves(self.trunk)?;
        Ok(part)
    }

    /// How many messages both sides changed in the mailboxes that the merge covers. Counting stops at `limit`.
    ///
    /// # Errors
    /// [`ReadError`].
    pub fn change_count(&self, account: AccountId, limit: usize) -> Result<usize, ReadError> {
        let mut count = 0;
        for mailbox in super::mailboxes(self.island, account)? {
            for side in [self.island, self.trunk] {
                count += store::keys(side, &mailbox.changes_since_fork(), limit - count)?.len();
            }
        }
        Ok(count)
    }
}

/// The steps that remain of one account's merge.
pub struct Plan {
    /// The template of each step: the account without messages, subscriptions, records and special uses. Its mailboxes
    /// ask for no creation, rename or deletion.
    empty: IslandAccount,
    /// The account without messages.
    outline: IslandAccount,
    tasks: VecDeque<Task>,
    cursor: Option<Cursor>,
    /// How many of the island's rows the scans have read.
    rows_read: u64,
    /// How many of them an earlier attempt has merged.
    rows_to_skip: u64,
    /// The most messages in one step.
    rows_max: usize,
}

enum Task {
    /// Lifts MODSEQs, creates and renames mailboxes, and merges special uses and the records that messages refer to.
    Begin,
    /// Plans the scans of the trunk's own messages and changes, as they are before the island's mail arrives.
    Survey,
    /// Works through a key range of a mailbox, one page for each step.
    Scan(Scan, MailboxGuid, (Vec<u8>, Vec<u8>)),
    /// Deletes mailboxes and raises UIDNEXT.
    Close,
    /// Merges subscriptions and records, and marks the account as merged.
    Finish,
}

#[derive(Clone, Copy)]
enum Scan {
    /// Messages that entered a mailbox on the island. They can keep their UIDs only in ascending order.
    Arrivals,
    /// The island's other changes.
    Changes,
    /// The trunk's mail since the fork point, which gets new UIDs.
    Renumber,
    /// The trunk's changes since the fork point, which get new MODSEQs.
    Restamp,
}

impl Plan {
    /// Plans steps of at most `rows_max` messages. It continues at the trunk's cursor if that is of the same revision.
    ///
    /// # Errors
    /// [`ReadError`].
    pub fn new(
        sides: &Sides<'_>,
        (id, revision): (IslandId, u64),
        account: AccountId,
        rows_max: usize,
    ) -> Result<Self, ReadError> {
        let mut outline = super::outline(id, revision, sides.fork, sides.island, account)?;
        adjust_base(sides, &mut outline, |then| {
            super::outline(id, 0, sides.fork, then, account)
        })?;
        let cursor = Cursor::load(sides.trunk, id, account)?;
        let resumed = cursor.filter(|cursor| cursor.revision() == revision);
        let mut tasks: VecDeque<_> = resumed.is_none().then_some(Task::Begin).into_iter().collect();
        tasks.push_back(Task::Survey);
        if !resumed.is_some_and(Cursor::is_last) {
            for mailbox in outline.mailboxes.iter().filter(|mailbox| !mailbox.is_deleted) {
                let end = Space::Message.range(&[&mailbox.guid.0]).1;
                let range = (keys::message(mailbox.guid, at_fork(mailbox).uid_next), end);
                tasks.push_back(Task::Scan(Scan::Arrivals, mailbox.guid, range));
            }
            for mailbox in &outline.mailboxes {
                tasks.push_back(Task::Scan(Scan::Changes, mailbox.guid, mailbox.changes_since_fork()));
            }
            tasks.push_back(Task::Close);
        }
        let unchanged = |mailbox: &IslandMailbox| IslandMailbox {
            fork: Some(at_fork(mailbox)),
            is_deleted: false,
            ..mailbox.clone()
        };
        let empty = IslandAccount {
            mailboxes: outline.mailboxes.iter().map(unchanged).collect(),
            messages: Vec::new(),
            subscriptions: Vec::new(),
            records: None,
            origin: None,
            special_uses: SpecialUses::new(),
            ..outline
        };
        Ok(Self {
            empty,
            outline,
            tasks,
            cursor,
            rows_read: 0,
            rows_to_skip: resumed.map_or(0, Cursor::rows),
            rows_max,
        })
    }

    /// The ops of the next step, which may be none; `None` at the end. Commit them in order before the next call, and
    /// drop the plan if one fails.
    ///
    /// # Errors
    /// [`ReadError`].
    pub fn next_step(&mut self, sides: &Sides<'_>) -> Result<Option<Vec<MailboxOp>>, ReadError> {
        let ops = match self.tasks.pop_front() {
            None => return Ok(None),
            Some(Task::Begin) => self.begin(sides),
            Some(Task::Survey) => self.survey(sides.trunk).map(|()| Vec::new()),
            Some(Task::Scan(scan, mailbox, range)) => self.scan(sides, scan, mailbox, range),
            Some(Task::Close) => {
                let mut part = self.empty.clone();
                for (mailbox, theirs) in part.mailboxes.iter_mut().zip(&self.outline.mailboxes) {
                    mailbox.is_deleted = theirs.is_deleted;
                }
                self.submit(sides, &part, Cursor::ALL_ROWS)
            }
            Some(Task::Finish) => self.finish(),
        };
        ops.map(Some)
    }

    fn begin(&mut self, sides: &Sides<'_>) -> Result<Vec<MailboxOp>, ReadError> {
        let all = &self.outline.mailboxes;
        let mut part = self.empty.clone();
        for (mailbox, theirs) in part.mailboxes.iter_mut().zip(all) {
            if !theirs.is_deleted {
                mailbox.fork.clone_from(&theirs.fork);
            } else if let Some(row) = Reader::new(sides.trunk).mailbox(theirs.guid)?
                && all.iter().any(|other| !other.is_deleted && other.name == row.name)
                && let Ok(aside) = MailboxName::parse(&format!("{} (deleted {:.8})", row.name, row.guid.to_string()))
                    .or_else(|_| MailboxName::parse(&format!("Deleted {}", row.guid)))
            {
                // It is deleted only after its mail has moved out, but its name is needed now.
                mailbox.name = aside;
            }
        }
        part.special_uses.clone_from(&self.outline.special_uses);
        part.records = self
            .outline
            .records
            .as_ref()
            .and_then(super::IslandRecords::of_messages);
        self.submit(sides, &part, 0)
    }

    fn survey(&mut self, trunk: &dyn KvRead) -> Result<(), ReadError> {
        for theirs in &self.outline.mailboxes {
            let guid = theirs.guid;
            let fork = at_fork(theirs);
            let Some(row) = Reader::new(trunk).mailbox(guid)? else {
                continue;
            };
            if theirs.is_shown {
                let end = row.uid_next.max(theirs.uid_next);
                let range = (keys::message(guid, fork.uid_next), keys::message(guid, end));
                self.tasks.push_back(Task::Scan(Scan::Renumber, guid, range));
            }
            let end = keys::change(guid, ModSeq(row.highest_modseq.0.saturating_add(1)), Uid(0));
            let range = (theirs.changes_since_fork().0, end);
            self.tasks.push_back(Task::Scan(Scan::Restamp, guid, range));
        }
        self.tasks.push_back(Task::Finish);
        Ok(())
    }

    /// Makes the step for the first page of `range`, and schedules the rest of the range as the next task.
    fn scan(
        &mut self,
        sides: &Sides<'_>,
        scan: Scan,
        mailbox: MailboxGuid,
        range: (Vec<u8>, Vec<u8>),
    ) -> Result<Vec<MailboxOp>, ReadError> {
        let account = self.empty.account;
        let side = match scan {
            Scan::Arrivals | Scan::Changes => sides.island,
            Scan::Renumber | Scan::Restamp => sides.trunk,
        };
        if range.0 >= range.1 {
            return Ok(Vec::new());
        }
        let mut page = store::keys(side, &range, self.rows_max)?;
        let ops = match scan {
            _ if page.is_empty() => Vec::new(),
            Scan::Arrivals | Scan::Changes => self.messages(sides, scan, mailbox, &mut page)?,
            Scan::Renumber => {
                let mut uids = Vec::new();
                for key in &page {
                    // No client saw a message vanish that both sides have under one UID.
                    if sides.island.get(key)?.is_none() {
                        uids.push(uid_at(key, 17)?);
                    }
                }
                let step = (!uids.is_empty()).then_some(MergeStep::Renumber { account, mailbox, uids });
                step.into_iter().map(MailboxOp::MergeStep).collect()
            }
            Scan::Restamp => {
                let change = |key: &Vec<u8>| Ok((ModSeq(u64::from_be_bytes(store::part(key, 17)?)), uid_at(key, 25)?));
                let changes = page.iter().map(change).collect::<Result<_, ReadError>>()?;
                vec![MailboxOp::MergeStep(MergeStep::Restamp {
                    account,
                    mailbox,
                    changes,
                })]
            }
        };
        if let Some(mut next) = page.pop() {
            next.push(0);
            self.tasks.push_front(Task::Scan(scan, mailbox, (next, range.1)));
        }
        Ok(ops)
    }

    /// Submits the messages of the island's rows in `page`, and truncates it to those that fit the step.
    fn messages(
        &mut self,
        sides: &Sides<'_>,
        scan: Scan,
        mailbox: MailboxGuid,
        page: &mut Vec<Vec<u8>>,
    ) -> Result<Vec<MailboxOp>, ReadError> {
        let mut part = self.empty.clone();
        let account = self.empty.account;
        let theirs = part.mailboxes.iter().find(|theirs| theirs.guid == mailbox);
        let first_new = theirs.map_or(Uid(0), |theirs| at_fork(theirs).uid_next);
        let mut guids = BTreeSet::new();
        let mut blobs = BTreeSet::new();
        let mut vanished = Vec::new();
        let mut taken = 0;
        let mut bytes = 0;
        while let Some(key) = page.get(taken).filter(|_| bytes < ISLAND_PIECE_BYTES) {
            taken += 1;
            self.rows_read += 1;
            if self.rows_read <= self.rows_to_skip {
                continue;
            }
            let (uid, change) = match scan {
                Scan::Changes => (uid_at(key, 25)?, store::load(sides.island, key)?),
                _ => (uid_at(key, 17)?, None),
            };
            let guid = match change {
                Some(ChangeRow::Vanished(guid)) => guid,
                _ => {
                    let row: Option<MessageRow> = store::load(sides.island, &keys::message(mailbox, uid))?;
                    row.ok_or_else(|| store::corrupt(key, "a change of a missing message"))?
                        .guid
                }
            };
            let place = super::place(sides.island, account, guid)?;
            // Each message is submitted by one scan: as an arrival if its UID is new, and otherwise as a change.
            let is_due = if place == Place::In(mailbox, uid) {
                matches!(scan, Scan::Arrivals) || uid < first_new
            } else {
                vanished.push((uid, guid));
                // A moved message is an arrival in its new mailbox.
                matches!(place, Place::Gone(_))
            };
            if is_due
                && guids.insert(guid)
                && let Some(message) = super::message(sides.fork, sides.island, account, guid, &mut blobs)?
            {
                bytes += message.structure.len();
                part.messages.push(message);
            }
        }
        page.truncate(taken);
        if part.messages.is_empty() && vanished.is_empty() {
            return Ok(Vec::new());
        }
        adjust_base(sides, &mut part, |then| {
            let mut merged = self.empty.clone();
            for guid in guids {
                merged
                    .messages
                    .extend(super::message(sides.fork, then, account, guid, &mut blobs)?);
            }
            Ok(merged)
        })?;
        part.skip_known_moves(sides.trunk)?;
        part.subscriptions.clear();
        // Name only the mailboxes that this step needs, because the merge gives each of them a new MODSEQ.
        let is_named = |theirs: &&IslandMailbox| {
            theirs.guid == mailbox
                || part
                    .messages
                    .iter()
                    .any(|message| message.place == Place::Gone(theirs.guid))
        };
        part.mailboxes = self.empty.mailboxes.iter().filter(is_named).cloned().collect();
        if let Some(theirs) = part.mailboxes.iter_mut().find(|theirs| theirs.guid == mailbox) {
            theirs.vanished = vanished;
        }
        self.submit(sides, &part, self.rows_read)
    }

    /// The ops that stage and merge `part`, and move the cursor to `rows`.
    fn submit(&mut self, sides: &Sides<'_>, part: &IslandAccount, rows: u64) -> Result<Vec<MailboxOp>, ReadError> {
        let (mut ops, pieces, hash) = stage(part.island.of_steps(), part)?;
        let cursor = Cursor(part.revision << 32 | rows);
        ops.push(MailboxOp::MergeStep(MergeStep::Part(StagedPart {
            island: part.island,
            account: part.account,
            pieces,
            hash,
            merged: sides.merged.map(|(revision, _)| revision),
            after: self.cursor.replace(cursor),
            cursor,
        })));
        Ok(ops)
    }

    /// The ops that merge subscriptions and records, and mark the revision as merged.
    fn finish(&mut self) -> Result<Vec<MailboxOp>, ReadError> {
        let part = &mut self.outline;
        part.mailboxes.clear();
        part.special_uses.clear();
        let (mut ops, pieces, _) = stage(part.island, part)?;
        ops.push(MailboxOp::MergeIsland {
            island: part.island,
            account: part.account,
            pieces,
            revision: part.revision,
        });
        Ok(ops)
    }
}

/// Adjusts the base of a part for an earlier merge, and for ops that both sides applied. `merged` computes the
/// corresponding part from the island's state at that merge.
fn adjust_base(
    sides: &Sides<'_>,
    part: &mut IslandAccount,
    merged: impl FnOnce(&dyn KvRead) -> Result<IslandAccount, ReadError>,
) -> Result<(), ReadError> {
    let mut shared = Shared::of(sides.island, part)?;
    if let Some((_, then)) = sides.merged {
        let merged = merged(then)?;
        part.rebase(&merged);
        shared.since(&Shared::of(then, &merged)?);
    }
    shared.settle(sides.trunk, part)
}

/// The ops that stage a part under an id, their number, and the hash of their data.
fn stage(island: IslandId, part: &IslandAccount) -> Result<(Vec<MailboxOp>, u32, [u8; 32]), ReadError> {
    let encoded = part.encode().map_err(|error| store::corrupt(&[], &error.to_string()))?;
    let mut ops = Vec::new();
    let mut piece = 0;
    for data in encoded.chunks(ISLAND_PIECE_BYTES) {
        ops.push(MailboxOp::StageIsland {
            island,
            account: part.account,
            piece,
            data: data.to_vec(),
        });
        piece += 1;
    }
    Ok((ops, piece, *blake3::hash(&encoded).as_bytes()))
}

/// A mailbox's numbers at the fork point, with its current name.
fn at_fork(mailbox: &IslandMailbox) -> ForkMailbox {
    let fork = mailbox.fork.as_ref();
    ForkMailbox {
        name: mailbox.name.clone(),
        uid_next: fork.map_or(Uid(0), |fork| fork.uid_next),
        highest_modseq: fork.map_or(ModSeq(0), |fork| fork.highest_modseq),
    }
}

/// The UID at byte offset `at` of a key.
pub(super) fn uid_at(key: &[u8], at: usize) -> Result<Uid, ReadError> {
    store::part(key, at).map(u32::from_be_bytes).map(Uid)
}
