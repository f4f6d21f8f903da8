//! A survivor's changes to an account that moved to another group during the partition.
//!
//! The former group keeps them as rows, and its leader has the new group merge them in order. The move has copied the
//! account's GUIDs and numbers, so the usual three-way merge applies there.

use std::collections::BTreeSet;

use core_types::{BlobId, KvRead};
use serde_bytes::ByteBuf;

use crate::MailboxOp;
use crate::island::{IslandAccount, Place};
use crate::keys::{self, Space};
use crate::records::Value;
use crate::relocation::Step;
use crate::rows::ForwardedRow;
use crate::store::{self, ReadError};

/// The changes that wait in a group, each account's in the order in which they must be merged.
///
/// # Errors
/// [`ReadError`].
pub fn waiting(view: &dyn KvRead) -> Result<Vec<ForwardedRow>, ReadError> {
    store::list(view, &Space::Forwarded.range(&[]), usize::MAX)
}

/// What the new group needs for a merge.
#[derive(Debug)]
pub struct Submission {
    /// The blobs that its voters must have first.
    pub blobs: BTreeSet<BlobId>,
    /// The ops to propose, in order. Repeating them has no effect.
    pub ops: Vec<MailboxOp>,
}

/// Reads the changes of a row.
///
/// # Errors
/// [`ReadError`], also if they have been deleted.
pub fn submission(view: &dyn KvRead, row: &ForwardedRow) -> Result<Submission, ReadError> {
    let mut ops = Vec::new();
    let mut encoded = Vec::new();
    for piece in 0..row.pieces {
        let data: Option<ByteBuf> = store::load(view, &keys::forwarded_piece(row.account, row.number, piece))?;
        let data = data.unwrap_or_default().into_vec();
        encoded.extend_from_slice(&data);
        ops.push(MailboxOp::StageIsland {
            island: row.island,
            account: row.account,
            piece,
            data,
        });
    }
    ops.push(MailboxOp::Relocate(Box::new(Step::MergeForwarded(*row))));
    let part = IslandAccount::decode(&encoded)
        .map_err(|error| store::corrupt(&keys::forwarded(row.account, row.number), &error.to_string()))?;
    Ok(Submission {
        blobs: new_blobs(&part),
        ops,
    })
}

/// The blobs that the move cannot have copied.
pub(crate) fn new_blobs(part: &IslandAccount) -> BTreeSet<BlobId> {
    let messages = part.messages.iter().filter(|message| message.fork == Place::Never);
    let records = part.records.iter().flat_map(|records| &records.written);
    let values = records.filter_map(|(_, row)| row.value.as_ref().and_then(Value::blob));
    messages.map(|message| message.row.blob).chain(values).collect()
}
