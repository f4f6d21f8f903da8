//! The thread that a message joins when it enters an account (RFC 8621 3). See `docs/design/jmap.md`.
//!
//! A message's *own thread* is a hash of its header. Its *keys* are hashes of its topic with each message id that it
//! names. The proposer computes both and puts them before the structure, so `apply` decodes no text. An account maps
//! keys to threads, and has a row for each email whose thread is not its own. Everything here is stored format.

use core_types::limits::THREAD_KEYS_MAX;
use core_types::{AccountId, BlobId, EmailId, KvRead};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use crate::keys::{self, Space};
use crate::{ReadError, store};

/// A thread, and the keys that lead to it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Links {
    /// The thread's id.
    pub thread: u64,
    /// The first one that the account knows decides the thread of a new message.
    pub keys: Vec<u64>,
}

/// Links of messages that were stored before the group had the feature level.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backfill {
    /// Their account.
    pub account: AccountId,
    /// One for each message.
    pub links: Vec<Links>,
    /// Whether the account has no more.
    pub is_last: bool,
}

/// The thread of an email that is not in its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinedRow {
    /// The thread's id.
    pub thread: u64,
    /// The row is deleted with the last reference to this blob.
    pub blob: BlobId,
}

impl Links {
    /// An encoded structure, which may be empty, behind a message's own thread and keys.
    #[must_use]
    pub fn before(&self, structure: &[u8]) -> Vec<u8> {
        let numbers = std::iter::once(&self.thread).chain(self.keys.iter().take(THREAD_KEYS_MAX));
        let mut bytes = vec![LINKS_MARK, u8::try_from(numbers.clone().count()).unwrap_or(0)];
        bytes.extend(numbers.flat_map(|number| number.to_le_bytes()));
        bytes.extend_from_slice(structure);
        bytes
    }

    /// The inverse of [`Self::before`].
    #[must_use]
    pub fn split(bytes: &[u8]) -> Option<(Self, &[u8])> {
        let [LINKS_MARK, count, rest @ ..] = bytes else {
            return None;
        };
        let (numbers, structure) = rest.split_at_checked(usize::from(*count) * 8)?;
        let mut numbers = numbers.as_chunks().0.iter().copied().map(u64::from_le_bytes);
        let (thread, keys) = (numbers.next()?, numbers.take(THREAD_KEYS_MAX).collect());
        Some((Self { thread, keys }, structure))
    }
}

/// The structure, for an op, of a message that already has a thread. The thread is not stored with the structure.
#[must_use]
pub fn with_kept(thread: u64, structure: &[u8]) -> Vec<u8> {
    [&[KEPT_MARK][..], &thread.to_le_bytes(), structure].concat()
}

/// The inverse of [`with_kept`].
#[must_use]
pub fn split_kept(bytes: &[u8]) -> (Option<u64>, &[u8]) {
    match bytes.strip_prefix(&[KEPT_MARK]).and_then(<[u8]>::split_first_chunk) {
        Some((thread, structure)) => (Some(u64::from_le_bytes(*thread)), structure),
        None => (None, bytes),
    }
}

/// Cuts the structure itself off, and leaves what decides the thread: at most [`LONGEST_PREFIX`].
pub fn drop_structure(bytes: &mut Vec<u8>) {
    let (_, rest) = split_kept(bytes);
    let structure = Links::split(rest).map_or(rest, |(_, structure)| structure);
    bytes.truncate(bytes.len() - structure.len());
}

/// The thread of an email, unless it is in its own.
///
/// # Errors
/// [`ReadError`].
pub fn joined(view: &dyn KvRead, account: AccountId, email: EmailId) -> Result<Option<u64>, ReadError> {
    let row: Option<JoinedRow> = store::load(view, &keys::joined_thread(account, email))?;
    Ok(row.map(|row| row.thread))
}

/// The thread of the first of these keys that the account knows.
///
/// # Errors
/// [`ReadError`].
pub fn relative(view: &dyn KvRead, account: AccountId, keys: &[u64]) -> Result<Option<u64>, ReadError> {
    for &key in keys.iter().take(THREAD_KEYS_MAX) {
        if let Some(thread) = find(&bucket(view, account, key)?, key) {
            return Ok(Some(thread));
        }
    }
    Ok(None)
}

/// The accounts that wait for a [`Backfill`].
///
/// # Errors
/// [`ReadError`].
pub fn unlinked_accounts(view: &dyn KvRead) -> Result<Vec<AccountId>, ReadError> {
    let found = store::keys(view, &Space::UnlinkedAccount.range(&[]), usize::MAX)?;
    found.iter().map(|key| store::part(key, 1).map(AccountId)).collect()
}

/// Pairs of key (8) and thread (8), the oldest first.
pub(crate) fn bucket(view: &dyn KvRead, account: AccountId, key: u64) -> Result<Vec<u8>, ReadError> {
    let bucket: Option<ByteBuf> = store::load(view, &keys::thread_links(account, key))?;
    Ok(bucket.map(ByteBuf::into_vec).unwrap_or_default())
}

pub(crate) fn find(bucket: &[u8], key: u64) -> Option<u64> {
    let mut pairs = bucket.as_chunks::<16>().0.iter();
    let pair = pairs.find(|pair| pair.first_chunk() == Some(&key.to_le_bytes()))?;
    pair.last_chunk().copied().map(u64::from_le_bytes)
}

/// The most octets that the format puts before a structure.
pub const LONGEST_PREFIX: usize = 9 + 2 + 8 * (1 + THREAD_KEYS_MAX);
/// A structure begins with its version, a small number. The crate `mime` skips what follows this mark.
const LINKS_MARK: u8 = 0x80;
const KEPT_MARK: u8 = 0x81;
