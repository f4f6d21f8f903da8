//! Giving new messages their threads ([`crate::threads`]).
//!
//! A link never changes, and outlives its message. An account's links lie in 4,096 buckets, and a full bucket loses its
//! oldest. So they need no reference counts, and their size is bounded.

use core_types::limits::MESSAGES_PER_OP_MAX;
use core_types::limits::THREAD_KEYS_MAX;
use core_types::{AccountId, BlobId, EmailId, NodeId, feature_level};
use serde_bytes::ByteBuf;

use crate::apply::blobs;
use crate::apply::tx::{Halt, Tx, refuse};
use crate::command::NewMessage;
use crate::island::IslandMessage;
use crate::keys::{self, Space};
use crate::outcome::{Outcome, Refusal};
use crate::rows::AccountRow;
use crate::store;
use crate::threads::{self, Backfill, JoinedRow, Links};

/// Refers to the blob of a new message, and puts the message into the thread of a relative.
pub(super) fn refer_new(tx: &mut Tx<'_>, account: AccountId, new: &NewMessage, holders: &[NodeId]) -> Result<(), Halt> {
    let structure = assign(tx, account, (new.email_id, new.blob), &new.structure, true)?;
    blobs::refer(tx, new.blob, holders, structure)
}

/// The same for a message of an island. Clients may have seen its thread there, so it keeps that.
pub(super) fn refer_merged(
    tx: &mut Tx<'_>,
    account: AccountId,
    theirs: &IslandMessage,
    holder: NodeId,
) -> Result<(), Halt> {
    let email = (theirs.row.email_id, theirs.row.blob);
    let structure = assign(tx, account, email, &theirs.structure, false)?;
    blobs::refer(tx, theirs.row.blob, &[holder], structure)
}

pub(super) fn backfill(tx: &mut Tx<'_>, backfill: &Backfill) -> Result<Outcome, Halt> {
    let Backfill { account, links, .. } = backfill;
    if links.len() > MESSAGES_PER_OP_MAX || links.iter().any(|links| links.keys.len() > THREAD_KEYS_MAX) {
        return refuse(Refusal::Limit("MESSAGES_PER_OP_MAX".to_owned()));
    }
    tx.account(*account)?;
    for links in links {
        link(tx, *account, &links.keys, links.thread)?;
    }
    if backfill.is_last {
        tx.delete(keys::unlinked_account(*account));
    }
    Ok(Outcome::Done)
}

/// Marks the accounts that have mail when the group reaches the level.
pub(super) fn mark_unlinked(tx: &mut Tx<'_>) -> Result<(), Halt> {
    let mut accounts = Vec::new();
    store::scan(tx.view(), &Space::Account.range(&[]), &mut |key, row: AccountRow| {
        if row.message_count > 0 {
            accounts.push(AccountId(store::part(key, 1)?));
        }
        Ok(true)
    })?;
    for account in accounts {
        tx.put(keys::unlinked_account(account), &())?;
    }
    Ok(())
}

/// Lets [`release`] find a [`JoinedRow`].
pub(super) fn note_blob(tx: &mut Tx<'_>, key: &[u8], row: &JoinedRow) -> Result<(), Halt> {
    Ok(tx.put(Space::JoinedBlob.key(&[&row.blob.0, key]), &())?)
}

/// Forgets the threads of a blob that nothing refers to.
pub(super) fn release(tx: &mut Tx<'_>, blob: BlobId) -> Result<(), Halt> {
    if tx.level < feature_level::STORED_THREADS {
        return Ok(());
    }
    let range = Space::JoinedBlob.range(&[&blob.0]);
    for key in store::keys(tx.view(), &range, usize::MAX)? {
        tx.delete(key.get(range.0.len()..).unwrap_or_default().to_vec());
        tx.delete(key);
    }
    Ok(())
}

/// Returns the structure to store.
fn assign<'a>(
    tx: &mut Tx<'_>,
    account: AccountId,
    (email, blob): (EmailId, BlobId),
    structure: &'a [u8],
    may_join: bool,
) -> Result<&'a [u8], Halt> {
    if tx.level < feature_level::STORED_THREADS {
        return Ok(structure);
    }
    let (mut thread, structure) = threads::split_kept(structure);
    let links = Links::split(structure).map(|(links, _)| links);
    let (own, keys) = links.map_or((None, Vec::new()), |links| (Some(links.thread), links.keys));
    if thread.is_none() && may_join {
        thread = threads::relative(tx.view(), account, &keys)?;
    }
    let Some(mut thread) = thread.or(own) else {
        return Ok(structure);
    };
    if Some(thread) != own {
        match threads::joined(tx.view(), account, email)? {
            Some(earlier) => thread = earlier,
            None => {
                let (key, row) = (keys::joined_thread(account, email), JoinedRow { thread, blob });
                note_blob(tx, &key, &row)?;
                tx.put(key, &row)?;
            }
        }
    }
    link(tx, account, &keys, thread)?;
    Ok(structure)
}

/// Makes the keys that the account does not know lead to a thread.
fn link(tx: &mut Tx<'_>, account: AccountId, keys: &[u64], thread: u64) -> Result<(), Halt> {
    for &key in keys {
        let mut bucket = threads::bucket(tx.view(), account, key)?;
        if threads::find(&bucket, key).is_none() {
            bucket.extend(key.to_le_bytes().into_iter().chain(thread.to_le_bytes()));
            bucket.drain(..bucket.len().saturating_sub(BUCKET_LINKS_MAX * 16));
            tx.put(keys::thread_links(account, key), &ByteBuf::from(bucket))?;
        }
    }
    Ok(())
}

/// With 4,096 buckets, an account remembers about half a million message ids. Cost: a row of 2 KiB for a delivery.
const BUCKET_LINKS_MAX: usize = 128;
