//! Structures of messages elsewhere, kept for a while: who lists a mailbox asks for one after the other, and each question takes a way to another site
//! and back.

use core_types::{BlobId, LruCache, MessageGuid, Uid};
use parking_lot::Mutex;
use serde_bytes::ByteBuf;
use state::rows::MessageRow;

use super::wire::Query;
use crate::{AccountMail, StoreError};

/// Messages of one answer, and octets of their structures, the last one not counted. Reason: over a line that loses a packet in a hundred it
/// takes two seconds.
const TOGETHER_MAX: usize = 200;
const TOGETHER_BYTES_MAX: usize = 128 * 1024;

/// See the module.
pub(crate) struct Structures(Mutex<LruCache<BlobId, Vec<u8>>>);

impl Structures {
    pub(crate) fn up_to(bytes_max: usize) -> Self {
        Self(Mutex::new(LruCache::new(bytes_max)))
    }

    fn get(&self, blob: BlobId) -> Option<Vec<u8>> {
        let mut kept = self.0.lock();
        kept.get(&blob).cloned()
    }

    fn keep(&self, new: Vec<(BlobId, ByteBuf)>) {
        let mut kept = self.0.lock();
        for (blob, structure) in new {
            let length = structure.len();
            kept.insert(blob, structure.into_vec(), length);
        }
    }
}

impl AccountMail {
    /// The structure of a message whose group is elsewhere; `None` where it is not kept there.
    pub(crate) async fn remote_structure(&self, message: &MessageRow) -> Result<Option<Vec<u8>>, StoreError> {
        let kept = &self.store().inner.structures;
        if let Some(structure) = kept.get(message.blob) {
            return Ok(Some(structure));
        }
        kept.keep(self.structures_from(message.guid).await?);
        Ok(kept.get(message.blob))
    }

    /// The structures of a message and of those behind it in its mailbox, as far as they are kept.
    pub(crate) async fn structures_from(&self, guid: MessageGuid) -> Result<Vec<(BlobId, ByteBuf)>, StoreError> {
        self.look(Query::Structures(guid), |reader| {
            let mut found = Vec::new();
            let Some((mailbox, first)) = reader.message_by_guid(self.account().id, guid)? else {
                return Ok(found);
            };
            let mut bytes = 0;
            for row in reader.messages(mailbox, Uid(first.uid.0), TOGETHER_MAX)? {
                if let Some(structure) = reader.structure_of_blob(row.blob)?.filter(|bytes| !bytes.is_empty()) {
                    bytes += structure.len();
                    found.push((row.blob, ByteBuf::from(structure)));
                }
                if bytes > TOGETHER_BYTES_MAX {
                    break;
                }
            }
            Ok(found)
        })
        .await
    }
}
