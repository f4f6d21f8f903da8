//! The header of a cold message, kept beside its stub so that listing a mailbox needs no object.
//!
//! The file is a cache. Each download writes it if it is missing or corrupt, and it goes when the stub is released.

use bytes::Bytes;
use core_types::{BlobId, BoxFuture, OpenMode};

use crate::BlobStore;
use crate::error::BlobError;
use crate::files::{Files, Stored, directory};
use crate::format;

/// The start of a cold message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ColdHeader {
    /// The header, with the empty line that ends it.
    pub bytes: Bytes,
    /// The size of the whole blob.
    pub size: u64,
}

impl BlobStore {
    /// A cold blob's header, if this node keeps it.
    pub fn cold_header(&self, id: BlobId) -> BoxFuture<'_, Option<ColdHeader>> {
        Box::pin(async move { self.on_files(move |files| Ok(read(files, id))).await.ok()? })
    }

    /// Keeps the header of a blob that has a stub. A failure is only logged, since the object has the header too.
    pub(super) async fn keep_header(&self, stored: &Stored) {
        let Ok(tier) = self.cold().tier() else { return };
        if !tier.may_keep_headers().await {
            return;
        }

        let (id, stored) = (stored.id, stored.clone());
        if let Err(error) = self.on_files(move |files| write(files, &stored)).await {
            tracing::debug!(blob = %id, %error, "cannot keep the header of a cold message");
        }
    }
}

pub(super) fn path(id: BlobId) -> String {
    format!("{}/{id}.header", directory(id))
}

fn read(files: &Files, id: BlobId) -> Option<ColdHeader> {
    let file = files.disk.open(&path(id), OpenMode::Read).ok()?;
    let length = usize::try_from(file.len().ok()?).ok()?;
    let mut bytes = vec![0; length.min(2 * HEADER_BYTES_MAX)];
    file.read_exact_at(0, &mut bytes).ok()?;
    decode(id, &bytes)
}

fn write(files: &Files, stored: &Stored) -> Result<(), BlobError> {
    let (id, size) = (stored.id, stored.table.raw_len);
    if !files.has_stub(id) || read(files, id).is_some() {
        return Ok(());
    }

    let start = stored.frame(0)?;
    let header = start.get(..header_length(&start));
    let Some(header) = header.filter(|header| header.len() <= HEADER_BYTES_MAX) else {
        return Ok(());
    };

    let temp = files.create_temp()?;
    temp.file.write_at(0, &encode(id, header, size)?)?;
    temp.file.sync_data()?;

    // A message that was purged meanwhile must leave no header.
    let _naming = files.naming.lock();
    if files.has_stub(id) {
        temp.name(&path(id))?;
    }
    Ok(())
}

/// Up to the end of the first empty line (RFC 5322 2.1), or else everything.
fn header_length(message: &[u8]) -> usize {
    let mut length = 0;
    for line in message.split_inclusive(|byte| *byte == b'\n') {
        length += line.len();
        if matches!(line, b"\n" | b"\r\n") {
            break;
        }
    }
    length
}

fn encode(id: BlobId, header: &[u8], size: u64) -> Result<Vec<u8>, BlobError> {
    let mut file = MAGIC.to_vec();
    file.extend(size.to_le_bytes());
    file.extend(format::compress(header)?);
    let sum = checksum(id, &file);
    file.extend(sum);
    Ok(file)
}

fn decode(id: BlobId, file: &[u8]) -> Option<ColdHeader> {
    let (content, sum) = file.split_last_chunk::<4>()?;
    if *sum != checksum(id, content) {
        return None;
    }

    let (size, compressed) = content.strip_prefix(MAGIC)?.split_first_chunk::<8>()?;
    let header = zstd::bulk::decompress(compressed, HEADER_BYTES_MAX).ok()?;
    Some(ColdHeader {
        bytes: Bytes::copy_from_slice(&header),
        size: u64::from_le_bytes(*size),
    })
}

/// It covers the id, so that no file passes for another message's.
fn checksum(id: BlobId, content: &[u8]) -> [u8; 4] {
    crc32c::crc32c_append(crc32c::crc32c(&id.0), content).to_le_bytes()
}

const MAGIC: &[u8] = b"EVPHEAD1";
/// A larger header is read from the object. It is less than a frame, so a header that a frame cuts off is never kept.
const HEADER_BYTES_MAX: usize = 128 * 1024;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_ends_with_its_first_empty_line() {
        assert_eq!(header_length(b"A: b\r\n \r\n\r\nbody\r\n\r\n"), 11);
        assert_eq!(header_length(b"A: b\n\nbody"), 6);
        assert_eq!(header_length(b"\r\nbody"), 2);
        assert_eq!(header_length(b"A: b"), 4);
    }

    #[test]
    fn a_file_in_the_documented_format_is_read_for_its_own_blob_only() {
        // The size 9, and a zstd frame with one raw block.
        let mut file = b"EVPHEAD1\x09\0\0\0\0\0\0\0\x28\xb5\x2f\xfd\x20\x06\x31\0\0A: b\n\n".to_vec();
        let sum = crc32c::crc32c(&[&[1_u8; 32][..], &file[..]].concat());
        file.extend(sum.to_le_bytes());

        let header = decode(BlobId([1; 32]), &file).unwrap();
        assert_eq!((header.bytes, header.size), (Bytes::from("A: b\n\n"), 9));
        assert_eq!(decode(BlobId([2; 32]), &file), None);
    }
}
