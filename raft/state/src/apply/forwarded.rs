//! Keeps, merges and deletes [forwarded changes](crate::forwarded).

use core_types::limits::ISLAND_PIECE_BYTES;
use serde_bytes::Bytes;

use crate::apply::merge_steps::Scope;
use crate::apply::tx::{Halt, Tx};
use crate::apply::{blobs, merge};
use crate::forwarded::{new_blobs, submission};
use crate::island::{IslandAccount, IslandId, Place};
use crate::keys::{self, Space};
use crate::outcome::{Outcome, Refusal};
use crate::rows::ForwardedRow;
use crate::store;

/// Keeps an island's changes to an account that has left this group.
pub(super) fn keep(tx: &mut Tx<'_>, part: &IslandAccount, scope: Scope) -> Result<(), Halt> {
    let account = part.account;
    let encode = |part: &IslandAccount| part.encode().map_err(|error| Refusal::Invalid(error.to_string()));
    // The new group may have islands with the same id, and all steps of a merge have one revision. No log index has
    // bit 62, and bit 63 marks the ids of steps.
    let [a, b, c, d, e, f, g, ..] = *blake3::hash(&encode(part)?).as_bytes();
    let island = IslandId {
        fork: u64::from_be_bytes([0x40, a, b, c, d, e, f, g]),
        ..part.island
    };
    let encoded = encode(&IslandAccount {
        island,
        // No replica has this loss episode, so the new group counts as shown, which it was.
        lost_episode: u64::MAX,
        ..part.clone()
    })?;
    let earlier: Vec<ForwardedRow> = store::list(tx.view(), &Space::Forwarded.range(&[&account.0]), usize::MAX)?;
    let mut row = ForwardedRow {
        account,
        number: earlier.last().map_or(0, |row| row.number + 1),
        island,
        revision: part.revision,
        pieces: 0,
        is_step: scope == Scope::Step,
    };
    for data in encoded.chunks(ISLAND_PIECE_BYTES) {
        tx.put(keys::forwarded_piece(account, row.number, row.pieces), Bytes::new(data))?;
        row.pieces += 1;
    }
    for blob in new_blobs(part) {
        blobs::refer(tx, blob, &[part.island.replica], &[])?;
    }
    Ok(tx.put(keys::forwarded(account, row.number), &row)?)
}

/// `MergeForwarded`.
pub(super) fn merge(tx: &mut Tx<'_>, row: &ForwardedRow) -> Result<Outcome, Halt> {
    let Some(mut part) = merge::take_staged(tx, row.island, row.account, row.pieces, row.revision)? else {
        return Ok(Outcome::Done);
    };
    if tx.exists(&keys::account(row.account))? {
        // A move beats an expunge, but cannot bring back a message whose blob this group has released.
        for message in std::mem::take(&mut part.messages) {
            if message.fork == Place::Never || tx.exists(&keys::blob(message.row.blob))? {
                part.messages.push(message);
            }
        }
    }
    // The steps that renumber the trunk's own mail were planned in the former group, so the last part does their work.
    merge::merge_all(tx, &part, if row.is_step { Scope::Step } else { Scope::Whole })
}

/// `DropForwarded`.
pub(super) fn delete(tx: &mut Tx<'_>, row: &ForwardedRow) -> Result<Outcome, Halt> {
    let key = keys::forwarded(row.account, row.number);
    if tx.load(&key)? == Some(*row) {
        for blob in submission(tx.view(), row)?.blobs {
            blobs::release(tx, blob)?;
        }
        for piece in 0..row.pieces {
            tx.delete(keys::forwarded_piece(row.account, row.number, piece));
        }
        tx.delete(key);
    }
    Ok(Outcome::Done)
}
