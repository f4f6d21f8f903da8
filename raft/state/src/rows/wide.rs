//! A [`MessageRow`] for the codec, which reads an id byte by byte but a number at once. Both have the same bytes.

use core_types::{BlobId, EmailId, Flags, MessageGuid, ModSeq, Uid, UnixMillis};
use serde::Deserialize;

use crate::rows::MessageRow;

#[derive(Deserialize)]
pub(crate) struct WideMessageRow {
    uid: Uid,
    guid: u128,
    email_id: u128,
    blob: (u128, u128),
    size: u64,
    internal_date: UnixMillis,
    save_date: UnixMillis,
    flags: Flags,
    modseq: ModSeq,
}

impl From<WideMessageRow> for MessageRow {
    fn from(row: WideMessageRow) -> Self {
        let mut blob = [0; 32];
        blob.copy_from_slice([row.blob.0.to_le_bytes(), row.blob.1.to_le_bytes()].as_flattened());
        Self {
            uid: row.uid,
            guid: MessageGuid(row.guid.to_le_bytes()),
            email_id: EmailId(row.email_id.to_le_bytes()),
            blob: BlobId(blob),
            size: row.size,
            internal_date: row.internal_date,
            save_date: row.save_date,
            flags: row.flags,
            modseq: row.modseq,
        }
    }
}
