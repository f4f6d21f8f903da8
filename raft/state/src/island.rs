//! What an island records about its changes, and what it submits for merge when the quorum returns.
//!
//! An island's state is the fork point plus the ops of [`crate::apply_on_island`]. [`account_changes`] computes the
//! difference for one account. It holds results, not ops: any number of ops on one message are one change, and the
//! merge needs neither the fork point nor the order of events. `docs/design/survivor-mode.md` has the rules.
//!
//! Not here: the merge itself ([`crate::MailboxOp::MergeIsland`]); journals and the detection of quorum loss (crate
//! `raft`).

mod branches;
mod known_moves;
mod queue;
mod records;
mod shared;
mod special_uses;
mod steps;

use std::collections::{BTreeMap, BTreeSet};

use core_types::codec::{self, CodecError};
use core_types::limits::ISLAND_ACCOUNT_BYTES_MAX;
use core_types::{
    AccountId, BlobId, Flags, Incarnation, KvRead, MailboxGuid, MailboxName, MessageGuid, ModSeq, NodeId, Uid,
    UidValidity,
};
use serde::{Deserialize, Serialize};

use crate::keys::{self, Space};
use crate::mailbox::Reader;
use crate::outcome::Effect;
use crate::rows::{ChangeRow, DeletedMailboxRow, GuidRow, MailboxRow, MessageRow, RetainedRow, SpecialUse};
use crate::store::{self, ReadError};

pub use branches::{Branch, JournalHistory};
pub use queue::{IslandEntry, QueuePart, has_sole, queue_changes};
pub use records::IslandRecords;
pub(crate) use records::written as written_records;
pub(crate) use shared::noted as noted_flags;
pub use shared::{Shared, SharedFlagsRow, SharedNameRow, SharedSubscriptionRow};
pub use special_uses::{SpecialUseRow, SpecialUses};
pub use steps::{Cursor, MergeStep, Plan, Sides, StagedPart};

/// Identifies an island within its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct IslandId {
    /// The survivor.
    pub replica: NodeId,
    /// The log index of the fork point.
    pub fork: u64,
    /// Distinguishes the survivor's islands at the same fork point.
    pub number: u32,
}

impl IslandId {
    /// The island that a key names right after its space.
    pub(crate) fn of_key(key: &[u8]) -> Result<Self, ReadError> {
        Ok(Self {
            replica: NodeId(u64::from_be_bytes(store::part(key, 1)?)),
            fork: u64::from_be_bytes(store::part(key, 9)?),
            number: u32::from_be_bytes(store::part(key, 17)?),
        })
    }
}

/// The numbers of the last journal records that changed an account and the queue. The trunk merges each revision once.
#[derive(Clone, Copy, Debug, Default)]
pub struct Revisions {
    /// The last record that changed or showed an account.
    pub accounts: u64,
    /// The last record that changed the queue.
    pub queue: u64,
}

/// A mailbox at the fork point.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForkMailbox {
    /// Its name.
    pub name: MailboxName,
    /// Its UIDNEXT. Lower UIDs were assigned before the fork.
    pub uid_next: Uid,
    /// Its HIGHESTMODSEQ. Higher MODSEQs belong to changes after the fork.
    pub highest_modseq: ModSeq,
}

/// What an island records about a mailbox before it first changes or shows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteRow {
    /// The mailbox at the fork point. `None` if it was created on the island.
    pub fork: Option<ForkMailbox>,
    /// Whether it was shown to a client.
    pub is_shown: bool,
}

/// An island's changes to one account, as they are submitted for merge. The code calls this a *part*.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IslandAccount {
    /// The island.
    pub island: IslandId,
    /// The number of the island's last op that changed or showed an account.
    pub revision: u64,
    /// The survivor's loss episode at the fork point. If the trunk's differs, clients may have seen the trunk since.
    pub lost_episode: u64,
    /// The account.
    pub account: AccountId,
    /// The last UIDVALIDITY that the account assigned on the island.
    pub uid_validity_last: UidValidity,
    /// The mailboxes that were changed or shown.
    pub mailboxes: Vec<IslandMailbox>,
    /// The messages that were added, expunged, moved or flagged, even if a later op undid the change.
    pub messages: Vec<IslandMessage>,
    /// The names that were subscribed (`true`) or unsubscribed (`false`).
    pub subscriptions: Vec<(MailboxName, bool)>,
    /// The records that it wrote. They are encoded behind the rest, in version 2.
    #[serde(skip)]
    pub records: Option<IslandRecords>,
    /// Set if this is the applied state of an ended incarnation. It is encoded behind the records, in version 3.
    #[serde(skip)]
    pub origin: Option<ReplicaOrigin>,
    /// The mailboxes whose special use it wrote. They are encoded behind the origin, in version 4.
    #[serde(skip)]
    pub special_uses: SpecialUses,
}

/// The replica of an ended incarnation that submits an account.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaOrigin {
    /// Its incarnation.
    pub ended: Incarnation,
    /// How far it and that incarnation have come.
    pub progress: ReplicaProgress,
    /// Whether it has applied the whole log of the recovered replica.
    pub has_tail: bool,
    /// All of the account's subscriptions.
    pub subscriptions: BTreeSet<MailboxName>,
}

/// How far a replica and its ended incarnation have come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaProgress {
    /// The replica's applied index.
    pub applied: u64,
    /// The incarnation has lost its quorum for good, so no client sees it after this merge.
    pub is_final: bool,
}

impl IslandAccount {
    /// Encodes it in the oldest version that can hold it, followed by a hash. [`crate::MailboxOp::StageIsland`] carries
    /// the result in pieces.
    ///
    /// # Errors
    /// [`CodecError`] when it is larger than [`ISLAND_ACCOUNT_BYTES_MAX`].
    pub fn encode(&self) -> Result<Vec<u8>, CodecError> {
        let mut bytes = match (&self.records, &self.origin) {
            (records, origin) if !self.special_uses.is_empty() => {
                let all = (self, records, origin, &self.special_uses);
                codec::encode(VERSION_WITH_SPECIAL_USES, &all, ISLAND_ACCOUNT_BYTES_MAX)?
            }
            (records, Some(origin)) => {
                codec::encode(VERSION_WITH_ORIGIN, &(self, records, origin), ISLAND_ACCOUNT_BYTES_MAX)?
            }
            (None, None) => codec::encode(VERSION, self, ISLAND_ACCOUNT_BYTES_MAX)?,
            (Some(records), None) => codec::encode(VERSION_WITH_RECORDS, &(self, records), ISLAND_ACCOUNT_BYTES_MAX)?,
        };
        let sum = blake3::hash(&bytes);
        bytes.extend_from_slice(sum.as_bytes());
        Ok(bytes)
    }

    /// Makes `merged`, an earlier submission of the same island that the trunk has merged, the base of the comparison.
    ///
    /// With the fork point as the base, a second merge would undo what clients have done on the trunk since the first,
    /// and would miss changes that the island has reverted.
    ///
    /// Numbering still uses the fork point, because the island's clients have seen none of the trunk's mail since then.
    /// Records need no rebase, because the trunk's history names the writes that it has merged.
    pub fn rebase(&mut self, merged: &Self) {
        let messages: BTreeMap<_, _> = merged.messages.iter().map(|then| (then.guid, then)).collect();
        for message in &mut self.messages {
            if let Some(then) = messages.get(&message.guid) {
                message.fork = then.place;
                message.fork_flags = then.row.flags.clone();
            }
        }
        let names: BTreeMap<_, _> = merged.mailboxes.iter().map(|then| (then.guid, &then.name)).collect();
        for mailbox in &mut self.mailboxes {
            if let Some(name) = names.get(&mailbox.guid) {
                let fork = mailbox.fork.as_ref();
                mailbox.fork = Some(ForkMailbox {
                    name: (*name).clone(),
                    uid_next: fork.map_or(Uid(1), |fork| fork.uid_next),
                    highest_modseq: fork.map_or(ModSeq(0), |fork| fork.highest_modseq),
                });
            }
        }
        let mut subscriptions: BTreeMap<_, _> = self.subscriptions.drain(..).collect();
        for (name, then) in &merged.subscriptions {
            // A change that is no longer listed was reverted on the island, so the trunk has to revert it too.
            if subscriptions.remove(name) != Some(*then) {
                subscriptions.insert(name.clone(), !then);
            }
        }
        self.subscriptions.extend(subscriptions);
        self.special_uses
            .retain(|mailbox, note| merged.special_uses.get(mailbox) != Some(&*note));
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
        let (encoded, sum) = bytes.split_last_chunk::<32>().ok_or(CodecError::Empty)?;
        if blake3::hash(encoded).as_bytes() != sum {
            // Older nodes send no hash. A submission with a wrong hash fails this decoding too, because bytes are left
            // over. That happens when the survivor and another node stage different revisions at once.
            let old = codec::decode(VERSION, bytes, ISLAND_ACCOUNT_BYTES_MAX);
            return old.map_err(|_| CodecError::Malformed("pieces of different times".to_owned()));
        }
        if codec::version_of(encoded) == Some(VERSION_WITH_RECORDS) {
            let (part, records): (Self, _) = codec::decode(VERSION_WITH_RECORDS, encoded, ISLAND_ACCOUNT_BYTES_MAX)?;
            let records = Some(records);
            return Ok(Self { records, ..part });
        }
        if codec::version_of(encoded) == Some(VERSION_WITH_ORIGIN) {
            let (part, records, origin): (Self, _, _) =
                codec::decode(VERSION_WITH_ORIGIN, encoded, ISLAND_ACCOUNT_BYTES_MAX)?;
            let origin = Some(origin);
            return Ok(Self {
                records,
                origin,
                ..part
            });
        }
        if codec::version_of(encoded) == Some(VERSION_WITH_SPECIAL_USES) {
            let (part, records, origin, special_uses): (Self, _, _, _) =
                codec::decode(VERSION_WITH_SPECIAL_USES, encoded, ISLAND_ACCOUNT_BYTES_MAX)?;
            return Ok(Self {
                records,
                origin,
                special_uses,
                ..part
            });
        }
        codec::decode(VERSION, encoded, ISLAND_ACCOUNT_BYTES_MAX)
    }
}

/// The base version of a submission's encoding.
const VERSION: u8 = 1;
/// The version if the island wrote records, which needs feature level 2.
const VERSION_WITH_RECORDS: u8 = 2;
/// The version with a [`ReplicaOrigin`], which needs feature level 7.
const VERSION_WITH_ORIGIN: u8 = 3;
/// The version if the island wrote special uses, which needs feature level 7.
const VERSION_WITH_SPECIAL_USES: u8 = 4;

/// A mailbox that an island changed or showed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IslandMailbox {
    /// The mailbox.
    pub guid: MailboxGuid,
    /// The mailbox at the fork point. `None` if it was created on the island.
    pub fork: Option<ForkMailbox>,
    /// Its name on the island.
    pub name: MailboxName,
    /// Its special use (RFC 6154).
    pub special_use: Option<SpecialUse>,
    /// Its UIDVALIDITY on the island.
    pub uid_validity: UidValidity,
    /// Its UIDNEXT on the island.
    pub uid_next: Uid,
    /// Its HIGHESTMODSEQ on the island.
    pub highest_modseq: ModSeq,
    /// Whether it was deleted on the island.
    pub is_deleted: bool,
    /// Whether it was shown to a client.
    pub is_shown: bool,
    /// The UIDs that have left it, each with its message. For a deleted mailbox this includes its changed messages.
    pub vanished: Vec<(Uid, MessageGuid)>,
}

impl IslandMailbox {
    /// The key range of the mailbox's changes since the fork point, on either side.
    fn changes_since_fork(&self) -> (Vec<u8>, Vec<u8>) {
        let since = self.fork.as_ref().map_or(ModSeq(0), |fork| fork.highest_modseq);
        (
            keys::change(self.guid, ModSeq(since.0.saturating_add(1)), Uid(0)),
            Space::Change.range(&[&self.guid.0]).1,
        )
    }
}

/// Where a message is on one side.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Place {
    /// This side never had it, or has forgotten it.
    Never,
    /// In a mailbox.
    In(MailboxGuid, Uid),
    /// It was expunged from a mailbox, or the mailbox was deleted with it.
    Gone(MailboxGuid),
}

/// A message that an island changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IslandMessage {
    /// The message.
    pub guid: MessageGuid,
    /// Its place at the fork point.
    pub fork: Place,
    /// Its flags at the fork point.
    pub fork_flags: Flags,
    /// Its place on the island.
    pub place: Place,
    /// Its row on the island, or its last row if it was expunged.
    pub row: MessageRow,
    /// Its MIME structure ([`crate::command::NewMessage::structure`]), if its blob is new on the island.
    #[serde(with = "serde_bytes")]
    pub structure: Vec<u8>,
}

/// Where a message is in a view.
pub(crate) fn place(view: &dyn KvRead, account: AccountId, message: MessageGuid) -> Result<Place, ReadError> {
    Ok(match store::load(view, &keys::guid(account, message))? {
        None => Place::Never,
        Some(GuidRow::Gone { mailbox, .. }) => Place::Gone(mailbox),
        Some(GuidRow::Live { mailbox, uid }) if view.get(&keys::mailbox(mailbox))?.is_some() => Place::In(mailbox, uid),
        Some(GuidRow::Live { mailbox, .. }) => Place::Gone(mailbox),
    })
}

/// The accounts that an island changed or showed, in ascending order.
///
/// # Errors
/// [`ReadError`].
pub fn accounts(island: &dyn KvRead) -> Result<Vec<AccountId>, ReadError> {
    let keys = store::keys(island, &Space::IslandAccount.range(&[]), usize::MAX)?;
    keys.iter().map(|key| store::part(key, 1).map(AccountId)).collect()
}

/// Whether an account is among the island's [`accounts`].
///
/// # Errors
/// [`ReadError`].
pub fn has_account(island: &dyn KvRead, account: AccountId) -> Result<bool, ReadError> {
    Ok(island.get(&keys::island_account(account))?.is_some())
}

/// The mailbox that reading this key may show to a client, if any.
#[must_use]
pub fn mailbox_of(key: &[u8]) -> Option<MailboxGuid> {
    let shown = [Space::Mailbox, Space::Message, Space::Change];
    let (space, rest) = key.split_first()?;
    let guid = rest.first_chunk::<16>()?;
    shown
        .iter()
        .any(|shown| *shown as u8 == *space)
        .then_some(MailboxGuid(*guid))
}

/// The part of an island's submission that a changed row belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// The row is not submitted.
    None,
    /// The changes to accounts.
    Accounts,
    /// The changes to the queue.
    Queue,
}

/// The part that a change of this key belongs to.
#[must_use]
pub fn part_of(key: &[u8]) -> Part {
    Space::of(key).map_or(Part::None, |space| space.class().part)
}

/// The blob whose references this key counts, if it is such a key.
#[must_use]
pub fn blob_of(key: &[u8]) -> Option<BlobId> {
    let (space, rest) = key.split_first()?;
    (*space == Space::Blob as u8).then(|| rest.try_into().ok().map(BlobId))?
}

/// The effect that a changed row has for watching sessions. A node that proxies needs this, because a journal has only
/// rows.
#[must_use]
pub fn effect_of(key: &[u8], after: Option<&[u8]>) -> Option<Effect> {
    let of = |row: MailboxRow| Effect::Mailbox {
        account: row.account,
        mailbox: row.guid,
        highest_modseq: row.highest_modseq,
    };
    let is_in = |space: Space| key.first() == Some(&(space as u8));
    if is_in(Space::Mailbox) {
        store::decode(key, after?).ok().map(of)
    } else if is_in(Space::DeletedMailbox) {
        let tombstone: DeletedMailboxRow = store::decode(key, after?).ok()?;
        Some(of(tombstone.mailbox))
    } else if [
        Space::MailboxName,
        Space::Subscription,
        Space::RecordHead,
        Space::IslandSpecialUse,
    ]
    .into_iter()
    .any(is_in)
    {
        let account = AccountId(store::part(key, 1).ok()?);
        Some(Effect::MailboxList { account })
    } else {
        None
    }
}

/// The revision up to which the trunk has merged an island's changes to an account. `None` if it remembers no merge.
///
/// # Errors
/// [`ReadError`].
pub fn merged_revision(trunk: &dyn KvRead, island: &IslandId, account: AccountId) -> Result<Option<u64>, ReadError> {
    store::load(trunk, &keys::merged(island, account))
}

/// The revision up to which the trunk has merged an island's queue.
///
/// # Errors
/// [`ReadError`].
pub fn merged_queue_revision(trunk: &dyn KvRead, island: &IslandId) -> Result<Option<u64>, ReadError> {
    store::load(trunk, &keys::merged_queue(island))
}

/// What a successor's island took over ([`crate::MailboxOp::TakeOver`]): each predecessor, account and revision.
/// `changes` must show only the rows that the island wrote.
///
/// # Errors
/// [`ReadError`].
pub fn taken_over(changes: &dyn KvRead) -> Result<Vec<(IslandId, AccountId, u64)>, ReadError> {
    let mut taken = Vec::new();
    store::scan(changes, &Space::Merged.range(&[]), &mut |key, revision| {
        taken.push((IslandId::of_key(key)?, AccountId(store::part(key, 21)?), revision));
        Ok(true)
    })?;
    Ok(taken)
}

/// Whether an island has changed or shown a mailbox.
///
/// # Errors
/// [`ReadError`].
pub fn is_changed(island: &dyn KvRead, mailbox: MailboxGuid) -> Result<bool, ReadError> {
    let reader = Reader::new(island);
    let row = match reader.mailbox(mailbox)? {
        Some(row) => Some(row),
        None => reader.deleted_mailbox(mailbox)?.map(|tombstone| tombstone.mailbox),
    };
    let Some(row) = row else { return Ok(false) };
    let note: Option<NoteRow> = store::load(island, &keys::island_mailbox(row.account, mailbox))?;
    Ok(note.is_some())
}

/// Computes an island's changes to an account since the fork point `fork`, for submission to the merge.
///
/// # Errors
/// [`ReadError`].
pub fn account_changes(
    id: IslandId,
    revision: u64,
    fork: &dyn KvRead,
    island: &dyn KvRead,
    account: AccountId,
) -> Result<IslandAccount, ReadError> {
    let mut part = outline(id, revision, fork, island, account)?;
    let mut touched = BTreeSet::new();
    let mut known = BTreeSet::new();
    for mailbox in &mut part.mailboxes {
        mailbox.vanished = changes(island, mailbox, &mut touched)?;
    }
    for guid in touched {
        part.messages.extend(message(fork, island, account, guid, &mut known)?);
    }
    Ok(part)
}

/// [`account_changes`] without messages and vanished UIDs.
fn outline(
    id: IslandId,
    revision: u64,
    fork: &dyn KvRead,
    island: &dyn KvRead,
    account: AccountId,
) -> Result<IslandAccount, ReadError> {
    // An op in the log's tail may have moved the account to another group.
    let owner = Reader::new(island).account(account)?;
    let mailboxes = mailboxes(island, account)?;
    Ok(IslandAccount {
        island: id,
        revision,
        lost_episode: crate::group::Reader::new(fork).replica(id.replica)?.lost_episode,
        account,
        uid_validity_last: owner.map_or(UidValidity(0), |owner| owner.uid_validity_last),
        special_uses: special_uses::written(island, account, &mailboxes)?,
        mailboxes,
        messages: Vec::new(),
        subscriptions: subscriptions(fork, island, account)?,
        records: written_records(fork, island, account)?,
        origin: None,
    })
}

/// The mailboxes that were changed or shown, without their vanished UIDs.
fn mailboxes(island: &dyn KvRead, account: AccountId) -> Result<Vec<IslandMailbox>, ReadError> {
    let reader = Reader::new(island);
    let mut mailboxes = Vec::new();
    let mut notes: BTreeMap<MailboxGuid, NoteRow> = BTreeMap::new();
    store::scan(island, &Space::IslandMailbox.range(&[&account.0]), &mut |key, note| {
        notes.insert(MailboxGuid(store::part(key, 17)?), note);
        Ok(true)
    })?;
    for (guid, note) in notes {
        let (row, is_deleted) = match reader.mailbox(guid)? {
            Some(row) => (row, false),
            None => match reader.deleted_mailbox(guid)? {
                Some(tombstone) => (tombstone.mailbox, true),
                None => continue,
            },
        };
        mailboxes.push(IslandMailbox {
            guid: row.guid,
            fork: note.fork,
            name: row.name,
            special_use: row.special_use,
            uid_validity: row.uid_validity,
            uid_next: row.uid_next,
            highest_modseq: row.highest_modseq,
            is_deleted,
            is_shown: note.is_shown,
            vanished: Vec::new(),
        });
    }
    Ok(mailboxes)
}

/// Adds a mailbox's changed messages to `touched`, and returns its vanished UIDs.
fn changes(
    island: &dyn KvRead,
    row: &IslandMailbox,
    touched: &mut BTreeSet<MessageGuid>,
) -> Result<Vec<(Uid, MessageGuid)>, ReadError> {
    let mut vanished = Vec::new();
    store::scan(island, &row.changes_since_fork(), &mut |key, change: ChangeRow| {
        let uid = Uid(u32::from_be_bytes(store::part(key, 25)?));
        let (guid, is_live) = match change {
            ChangeRow::Vanished(guid) => (guid, false),
            ChangeRow::Live => {
                let key = keys::message(row.guid, uid);
                let message: Option<MessageRow> = store::load(island, &key)?;
                let message = message.ok_or_else(|| store::corrupt(&key, "a change of a message that is not there"))?;
                (message.guid, !row.is_deleted)
            }
        };
        touched.insert(guid);
        if !is_live {
            vanished.push((uid, guid));
        }
        Ok(true)
    })?;
    Ok(vanished)
}

/// Compares one message on the island with the fork point. `known` collects the blobs whose structure is included.
fn message(
    fork: &dyn KvRead,
    island: &dyn KvRead,
    account: AccountId,
    guid: MessageGuid,
    known: &mut BTreeSet<BlobId>,
) -> Result<Option<IslandMessage>, ReadError> {
    let before = Reader::new(fork).message_by_guid(account, guid)?;
    let place = place(island, account, guid)?;
    let row = match store::load(island, &keys::guid(account, guid))? {
        Some(GuidRow::Live { mailbox, uid }) => store::load(island, &keys::message(mailbox, uid))?,
        _ => {
            let retained: Option<RetainedRow> = store::load(island, &keys::retained(account, guid))?;
            retained.map(|retained| retained.message)
        }
    };
    // Without a row, it was expunged so long ago that it is no longer retained.
    let Some(row) = row else { return Ok(None) };
    // Send a blob's structure only once for all its copies, and not at all if the fork point has it.
    let is_new = before.is_none() && !Reader::new(fork).references_blob(row.blob)? && known.insert(row.blob);
    let structure = if is_new {
        Reader::new(island).structure_of_blob(row.blob)?
    } else {
        None
    };
    let mut structure = structure.unwrap_or_default();
    // If the message joined a thread on the island, the trunk has to put it in the same one.
    if before.is_none()
        && let Some(thread) = crate::threads::joined(island, account, row.email_id)?
        && crate::threads::joined(fork, account, row.email_id)?.is_none()
    {
        structure = crate::threads::with_kept(thread, &structure);
    }
    Ok(Some(IslandMessage {
        guid,
        fork: self::place(fork, account, guid)?,
        fork_flags: before.map(|(_, row)| row.flags).unwrap_or_default(),
        place,
        row,
        structure,
    }))
}

/// The subscriptions that differ between the fork point and the island.
fn subscriptions(
    fork: &dyn KvRead,
    island: &dyn KvRead,
    account: AccountId,
) -> Result<Vec<(MailboxName, bool)>, ReadError> {
    let names = |view| Reader::new(view).subscriptions(account).map(BTreeSet::from_iter);
    let before: BTreeSet<MailboxName> = names(fork)?;
    let now: BTreeSet<MailboxName> = names(island)?;
    let added = now.difference(&before).map(|name| (name.clone(), true));
    let removed = before.difference(&now).map(|name| (name.clone(), false));
    Ok(added.chain(removed).collect())
}
