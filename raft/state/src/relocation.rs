//! An account on its way from one mailbox group to another: which rows are its own, and how the two groups find out which of them differ.
//!
//! The rows are brought as they are to where they will stand, piece by piece, while people use the account; nobody sees them there. At the
//! end the account is held for a moment, what has changed since is brought, and it lives in the other group: with the same GUIDs, UIDs,
//! UIDVALIDITYs and MODSEQs, its tombstones, and the memory of what was delivered. `docs/design/wan-transport.md` has the steps.
//!
//! Not here: changing anything ([`crate::MailboxOp::Relocate`]), who asks whom (`mailstore`).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use core_types::limits::{DELIVERY_MEMORY, RETENTION};
use core_types::{AccountId, Address, BlobId, GroupId, KvRead, MailboxGuid, UnixMillis};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use crate::apply::{millis, schedule};
use crate::command::Receipts;
use crate::keys::{self, OnMove, Space};
use crate::outcome::Refusal;
use crate::ranges::Resolved;
use crate::rows::{
    AccountRow, ArrivingRow, DeletedMailboxRow, ForwardedRow, LeavingRow, MessageRow, Prunable, RecordRow, RetainedRow,
};
use crate::store::{self, ReadError};

/// A step on the way. The first three are for the group that an account leaves, the next three for the one to which it goes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    /// Has an account take no changes for a moment. `InUse` when it was released since the last one.
    Hold {
        /// The account.
        account: AccountId,
        /// Where it goes.
        to: GroupId,
        /// Its address, under which mail is sent on that comes to it here.
        address: Address,
        /// Who moves it: a number that nobody else drew.
        turn: u64,
        /// With a new number: it is held on. `None` begins.
        beat: Option<u64>,
    },
    /// Ends that, where nothing was heard of who holds it since that beat.
    Release {
        /// The account.
        account: AccountId,
        /// See [`Refusal::Held`].
        beat: u64,
    },
    /// An account that is held lives in the other group from now on. `InUse` when it was released meanwhile.
    Send {
        /// The account.
        account: AccountId,
        /// Who held it.
        turn: u64,
    },
    /// An account is about to come. `AlreadyExists` when it lives here.
    Prepare {
        /// The account.
        account: AccountId,
        /// Where it comes from.
        from: GroupId,
        /// Who brings it: nobody else can from now on.
        turn: u64,
    },
    /// Brings rows of it, which nobody sees before it is there.
    Bring(Brought),
    /// The account lives here from now on.
    Receive {
        /// The account.
        account: AccountId,
        /// Who brought it.
        turn: u64,
        /// As it was when it left.
        row: AccountRow,
    },
    /// Lets go of what is left of an account that does not live here, at most `limit` rows; repeated until nothing is left. `InUse` when
    /// it lives here, or somebody else brings it.
    Clear {
        /// The account.
        account: AccountId,
        /// Who lets go of it. Counts where the account was on its way here.
        turn: u64,
        /// Rows at most.
        limit: u32,
    },
    /// Merges the staged changes that the account's former group has forwarded.
    MergeForwarded(ForwardedRow),
    /// Deletes forwarded changes in the former group, once they are merged.
    DropForwarded(ForwardedRow),
}

/// Rows with `from <= key < to`, all of one space and of one account or mailbox.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Span {
    /// The first key.
    #[serde(with = "serde_bytes")]
    pub from: Vec<u8>,
    /// Behind the last one.
    #[serde(with = "serde_bytes")]
    pub to: Vec<u8>,
}

/// A key and its value.
pub type Row = (ByteBuf, ByteBuf);

/// What one of the groups has of a span.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Known {
    /// The span.
    pub span: Span,
    /// How many rows.
    pub rows: u32,
    /// Their hash.
    pub hash: [u8; 32],
}

/// The bytes of a message that nothing in the group referred to before.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewBytes {
    /// Their name.
    pub blob: BlobId,
    /// See [`crate::command::NewMessage::structure`].
    #[serde(with = "serde_bytes")]
    pub structure: Vec<u8>,
}

/// Rows for an account that arrives.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Brought {
    /// The account.
    pub account: AccountId,
    /// Who brings them.
    pub turn: u64,
    /// What they replace. Memories of what is to be let go are added, and replace nothing.
    pub span: Span,
    /// The rows, by key.
    pub rows: Vec<Row>,
    /// The bytes that they refer to, and nothing here did.
    pub bytes: Vec<NewBytes>,
    /// Where those are.
    pub receipts: Receipts,
}

impl Span {
    fn of((from, to): (Vec<u8>, Vec<u8>)) -> Self {
        Self { from, to }
    }

    /// Nothing is left of it.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.from >= self.to
    }

    /// The mailbox without whose own row none of its rows changes ([`marks`]), if there is one.
    #[must_use]
    pub fn follows(&self) -> Option<MailboxGuid> {
        let follows = [Space::Message, Space::Change].map(|space| space as u8);
        self.mailbox()
            .filter(|_| self.from.first().is_some_and(|space| follows.contains(space)))
    }

    /// Whether its rows are deleted with their blobs. Bringing an earlier span can then change it.
    #[must_use]
    pub fn depends_on_blobs(&self) -> bool {
        self.from.first() == Some(&(Space::JoinedThread as u8))
    }

    /// The mailbox that its rows are of, if they are of one.
    pub(crate) fn mailbox(&self) -> Option<MailboxGuid> {
        let is_of_mailbox = matches!(Space::of(&self.from)?.class().on_move, OnMove::WithMailbox(_));
        is_of_mailbox.then(|| self.from.get(1..)?.first_chunk().copied().map(MailboxGuid))?
    }

    pub(crate) fn holds(&self, key: &[u8]) -> bool {
        self.from.as_slice() <= key && key < self.to.as_slice()
    }
}

/// The mailboxes of an account of which there are rows: also deleted ones, and those that came with an account that arrives.
///
/// # Errors
/// [`ReadError`].
pub fn mailboxes(view: &dyn KvRead, account: AccountId) -> Result<BTreeSet<MailboxGuid>, ReadError> {
    let named = store::list(view, &Space::MailboxName.range(&[&account.0]), usize::MAX)?;
    let mut mailboxes: BTreeSet<MailboxGuid> = named.into_iter().collect();
    store::scan(
        view,
        &Space::DeletedMailbox.range(&[]),
        &mut |_, row: DeletedMailboxRow| {
            if row.mailbox.account == account {
                mailboxes.insert(row.mailbox.guid);
            }
            Ok(true)
        },
    )?;
    for key in store::keys(view, &Space::ArrivingMailbox.range(&[&account.0]), usize::MAX)? {
        mailboxes.insert(MailboxGuid(store::part(&key, 17)?));
    }
    Ok(mailboxes)
}

/// Everything that goes with an account, in the order in which it is brought. The names of its mailboxes come last: as long as they are
/// there, what belongs to them is found.
#[must_use]
pub fn spans(account: AccountId, mailboxes: &BTreeSet<MailboxGuid>) -> Vec<Span> {
    let (mut of_mailbox, mut of_account) = (Vec::new(), Vec::new());
    for &space in Space::ALL {
        match space.class().on_move {
            OnMove::NotCopied => {}
            OnMove::WithMailbox(position) => of_mailbox.push((position, space)),
            OnMove::WithAccount(position) => of_account.push((position, space)),
        }
    }
    of_mailbox.sort_by_key(|(position, _)| *position);
    of_account.sort_by_key(|(position, _)| *position);
    let owners = mailboxes
        .iter()
        .map(|mailbox| (&of_mailbox, mailbox.0))
        .chain([(&of_account, account.0)]);
    owners
        .flat_map(|(spaces, id)| spaces.iter().map(move |(_, space)| Span::of(space.range(&[&id]))))
        .collect()
}

/// What there is in the first part of a span, of so many rows: all of it, if they are fewer.
///
/// # Errors
/// [`ReadError`].
pub fn known(view: &dyn KvRead, span: &Span, limit: u32) -> Result<Known, ReadError> {
    let mut hasher = blake3::Hasher::new();
    let (mut rows, mut to) = (0, None);
    Resolved::new(view).scan(&span.from, &span.to, &mut |key, value| {
        hash(&mut hasher, key, value);
        rows += 1;
        if rows >= limit {
            to = Some([key, &[0]].concat());
        }
        to.is_none()
    })?;
    Ok(Known {
        span: Span {
            from: span.from.clone(),
            to: to.unwrap_or_else(|| span.to.clone()),
        },
        rows,
        hash: *hasher.finalize().as_bytes(),
    })
}

/// Whether the same rows are here.
///
/// # Errors
/// [`ReadError`].
pub fn is_same(view: &dyn KvRead, known: &Known) -> Result<bool, ReadError> {
    let mut hasher = blake3::Hasher::new();
    let mut rows = 0;
    Resolved::new(view).scan(&known.span.from, &known.span.to, &mut |key, value| {
        hash(&mut hasher, key, value);
        rows += 1;
        rows <= known.rows
    })?;
    Ok(rows == known.rows && *hasher.finalize().as_bytes() == known.hash)
}

fn hash(hasher: &mut blake3::Hasher, key: &[u8], value: &[u8]) {
    // Their lengths keep rows apart from any other division of the same bytes.
    hasher.update(&(key.len() as u64).to_le_bytes());
    hasher.update(&(value.len() as u64).to_le_bytes());
    hasher.update(key);
    hasher.update(value);
}

/// The first rows of a span, with at least one more octet than `bytes` where there are so many, and the part of the span that they are
/// all of.
///
/// # Errors
/// [`ReadError`].
pub fn rows(view: &dyn KvRead, span: &Span, bytes: usize) -> Result<(Vec<Row>, Span), ReadError> {
    let (mut rows, mut size, mut to) = (Vec::new(), 0, None);
    Resolved::new(view).scan(&span.from, &span.to, &mut |key, value| {
        rows.push((ByteBuf::from(key), ByteBuf::from(value)));
        size += key.len() + value.len();
        if size > bytes {
            to = Some([key, &[0]].concat());
        }
        to.is_none()
    })?;
    let span = Span {
        from: span.from.clone(),
        to: to.unwrap_or_else(|| span.to.clone()),
    };
    Ok((rows, span))
}

/// What is remembered to let go of an account's rows, in the first part of a span of [`memories_span`], and that part: so many rows of the
/// whole group are looked through at most, and so many found. A list is brought as a row for each entry.
///
/// # Errors
/// [`ReadError`].
pub fn memories(
    view: &dyn KvRead,
    account: AccountId,
    mailboxes: &BTreeSet<MailboxGuid>,
    span: &Span,
    (looked_max, found_max): (usize, usize),
) -> Result<(Vec<Row>, Span), ReadError> {
    let (mut found, mut looked, mut next) = (Vec::new(), 0, None);
    let range = (span.from.clone(), span.to.clone());
    schedule::scan(view, &range, &mut |key, (due, list)| {
        for prunable in list.iter().filter(|prunable| of_account(prunable, account, mailboxes)) {
            let row = schedule::row(due, *prunable).map_err(|error| store::corrupt(key, &error.to_string()))?;
            found.push((ByteBuf::from(row.0), ByteBuf::from(row.1)));
        }
        looked += list.len();
        if looked >= looked_max || found.len() >= found_max {
            next = Some([key, &[0]].concat());
        }
        Ok(next.is_none())
    })?;
    let span = Span {
        from: range.0,
        to: next.unwrap_or(range.1),
    };
    Ok((found, span))
}

/// Where they stand.
#[must_use]
pub fn memories_span() -> Span {
    Span::of(Space::Prune.range(&[]))
}

/// Where those stand that may have come between two times of a group, and those that are due by the second one or soon after.
#[must_use]
pub fn memories_since(begun: UnixMillis, now: UnixMillis) -> Vec<Span> {
    let key = |time: UnixMillis| Space::Prune.key(&[&time.0.to_be_bytes()]);
    let between = |after: Duration| Span {
        from: key(begun.saturating_add(millis(after))),
        to: key(now.saturating_add(millis(after) + 1)),
    };
    let due = Span {
        from: memories_span().from,
        to: key(now.saturating_add(millis(SOON))),
    };
    vec![due, between(RETENTION), between(DELIVERY_MEMORY)]
}

/// How far the times of two groups may lie apart before one lets go of what the other remembers still.
const SOON: Duration = Duration::from_secs(24 * 3600);

fn of_account(prunable: &Prunable, account: AccountId, mailboxes: &BTreeSet<MailboxGuid>) -> bool {
    match prunable {
        Prunable::Retained(owner, _) | Prunable::Guid(owner, _) | Prunable::RecordTombstone(owner, _) => {
            *owner == account
        }
        Prunable::Vanished(mailbox, ..) | Prunable::Mailbox(mailbox) => mailboxes.contains(mailbox),
        // The group's own.
        Prunable::QueueGone(_)
        | Prunable::Merged(..)
        | Prunable::Staged(..)
        | Prunable::MergedQueue(_)
        | Prunable::JournalHistory(_)
        | Prunable::ForkFlags(..)
        | Prunable::ForkAccount(..)
        | Prunable::Records(_) => false,
    }
}

/// The message whose bytes a row refers to, if it is a row that does.
///
/// # Errors
/// [`ReadError`] when the row does not decode.
pub fn message_of(key: &[u8], value: &[u8]) -> Result<Option<MessageRow>, ReadError> {
    let is_in = |space: Space| key.first() == Some(&(space as u8));
    if is_in(Space::Message) {
        store::decode(key, value).map(Some)
    } else if is_in(Space::Retained) {
        let retained: RetainedRow = store::decode(key, value)?;
        Ok(Some(retained.message))
    } else {
        Ok(None)
    }
}

/// The blob that a message's or record's row refers to, with its size.
///
/// # Errors
/// [`ReadError`] when the row does not decode.
pub fn blob_of(key: &[u8], value: &[u8]) -> Result<Option<(BlobId, u64)>, ReadError> {
    if Space::of(key) == Some(Space::Record) {
        let row: RecordRow = store::decode(key, value)?;
        return Ok(row.value.and_then(|value| Some((value.blob()?, value.size()))));
    }
    Ok(message_of(key, value)?.map(|message| (message.blob, message.size)))
}

/// Hashes of the mailboxes' own rows, of those that are there. A message or a change of a mailbox never changes without it.
///
/// # Errors
/// [`ReadError`].
pub fn marks(
    view: &dyn KvRead,
    mailboxes: &BTreeSet<MailboxGuid>,
) -> Result<BTreeMap<MailboxGuid, [u8; 32]>, ReadError> {
    let mut marks = BTreeMap::new();
    for mailbox in mailboxes {
        if let Some(row) = view.get(&keys::mailbox(*mailbox))? {
            marks.insert(*mailbox, *blake3::hash(&row).as_bytes());
        }
    }
    Ok(marks)
}

/// Why an account takes no changes here: it lives elsewhere, or is on its way. `None` also for one that never was here.
///
/// # Errors
/// [`ReadError`].
pub fn refusal(view: &dyn KvRead, account: AccountId) -> Result<Option<Refusal>, ReadError> {
    let leaving = leaving(view, account)?;
    if view.get(&keys::account(account))?.is_some() {
        return Ok(leaving.map(|leaving| Refusal::Held(leaving.beat)));
    }
    if let Some(leaving) = leaving {
        return Ok(Some(Refusal::Moved(leaving.to)));
    }
    // It has left the other group, and comes in a moment.
    Ok(arriving(view, account)?.map(|arriving| Refusal::Held(arriving.turn)))
}

/// The accounts that are on their way to a group, by id.
///
/// # Errors
/// [`ReadError`].
pub fn all_arriving(view: &dyn KvRead) -> Result<Vec<AccountId>, ReadError> {
    let keys = store::keys(view, &Space::Arriving.range(&[]), usize::MAX)?;
    keys.iter().map(|key| store::part(key, 1).map(AccountId)).collect()
}

/// How far an account is that comes from another group.
///
/// # Errors
/// [`ReadError`].
pub fn arriving(view: &dyn KvRead, account: AccountId) -> Result<Option<ArrivingRow>, ReadError> {
    store::load(view, &keys::arriving(account))
}

/// An account that is about to go to another group, or has gone there.
///
/// # Errors
/// [`ReadError`].
pub fn leaving(view: &dyn KvRead, account: AccountId) -> Result<Option<LeavingRow>, ReadError> {
    store::load(view, &keys::leaving(account))
}
