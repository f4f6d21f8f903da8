//! The compression of reports: gzip, and the zip files that large providers send.

use std::io::{self, Read, Write};

use flate2::Compression;
use flate2::read::{DeflateDecoder, GzDecoder};
use flate2::write::GzEncoder;

/// The size of a received report after decompression.
pub(crate) const EXPANDED_BYTES_MAX: usize = 10 << 20;

pub(crate) fn gzip(bytes: &[u8]) -> io::Result<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(bytes)?;
    encoder.finish()
}

/// Undoes one layer of compression. The content decides, since senders label attachments carelessly.
pub(crate) fn expand(bytes: &[u8]) -> Result<Vec<u8>, String> {
    let reader: Box<dyn Read + '_> = match bytes {
        [0x1f, 0x8b, ..] => Box::new(GzDecoder::new(bytes)),
        [b'P', b'K', 3, 4, ..] => {
            first_zip_entry(bytes).ok_or("the zip file is corrupt, or not compressed with deflate")?
        }
        _ => Box::new(bytes),
    };
    let mut expanded = Vec::new();
    let read = reader.take(EXPANDED_BYTES_MAX as u64 + 1).read_to_end(&mut expanded);
    read.map_err(|error| format!("it cannot be decompressed: {error}"))?;
    if expanded.len() > EXPANDED_BYTES_MAX {
        return Err(format!("it expands to more than {} MiB", EXPANDED_BYTES_MAX >> 20));
    }
    Ok(expanded)
}

/// Reads the local file header. The central directory, with which zip bombs multiply their entries, is not used.
fn first_zip_entry(bytes: &[u8]) -> Option<Box<dyn Read + '_>> {
    let number = |at: usize| Some(usize::from(u16::from_le_bytes(*bytes.get(at..)?.first_chunk()?)));
    let (method, size) = (number(8)?, number(18)? | (number(20)? << 16));
    let data = bytes.get(30 + number(26)? + number(28)?..)?;
    match method {
        0 => Some(Box::new(data.get(..size)?)),
        8 => Some(Box::new(DeflateDecoder::new(data))),
        _ => None,
    }
}
