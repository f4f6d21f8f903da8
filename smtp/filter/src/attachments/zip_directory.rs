//! The central directory and the local headers of a ZIP archive (PKWARE's APPNOTE.TXT 4.3), one entry at a time.
//!
//! The `zip` crate needs blocking reads, and loads the whole directory before its size can be checked.

use std::ops::Range;

use super::stream::Source;
use super::{Obstacle, Stop};

/// The entries that were not read yet.
pub(super) struct ZipDirectory {
    rest: Range<u64>,
    /// The bytes before the archive, which its offsets do not count.
    pub(super) prefix: u64,
}

pub(super) struct Entry {
    /// Where its local header is.
    pub(super) offset: u64,
    pub(super) compressed_size: u64,
    pub(super) method: u64,
    pub(super) is_encrypted: bool,
}

pub(super) const STORED: u64 = 0;
pub(super) const DEFLATED: u64 = 8;

impl ZipDirectory {
    pub(super) async fn open(source: &mut Source) -> Result<Self, Stop> {
        let tail_start = source.size().saturating_sub(TAIL_BYTES);
        let tail = source.read(tail_start, TAIL_BYTES).await?;
        let mut end = tail
            .windows(22)
            .rposition(|record| record.starts_with(b"PK\x05\x06"))
            .ok_or(DAMAGED)?;
        let (mut size, mut offset) = (number(&tail, end + 12, 4)?, number(&tail, end + 16, 4)?);
        // 4.3.14: a Zip64 record of 56 bytes and its locator of 20.
        if let Some(start) = end.checked_sub(76)
            && tail.get(start..start + 4) == Some(b"PK\x06\x06")
        {
            (end, size, offset) = (start, number(&tail, start + 40, 8)?, number(&tail, start + 48, 8)?);
        }
        let end = tail_start + end as u64;
        let start = end.checked_sub(size).ok_or(DAMAGED)?;
        let prefix = start.checked_sub(offset).ok_or(DAMAGED)?;
        Ok(Self {
            rest: start..end,
            prefix,
        })
    }

    /// The next entry and its names. The declared number of entries is ignored, as most programs do.
    pub(super) async fn next(&mut self, source: &mut Source) -> Result<Option<(Entry, Vec<String>)>, Stop> {
        if self.rest.is_empty() {
            return Ok(None);
        }
        let header = source.read(self.rest.start, 46).await?;
        if !header.starts_with(b"PK\x01\x02") {
            return Err(DAMAGED);
        }
        let field = |at, length| number(&header, at, length);
        let (name_length, extra_length) = (field(28, 2)?, field(30, 2)?);
        let name = source.read(self.rest.start + 46, name_length).await?;
        let extra = source.read(self.rest.start + 46 + name_length, extra_length).await?;
        self.rest.start += 46 + name_length + extra_length + field(32, 2)?;
        // 4.5.3: the Zip64 field has those of the size, the compressed size and the offset that did not fit.
        let mut values = [field(24, 4)?, field(20, 4)?, field(42, 4)?];
        let overflowed = values.iter_mut().filter(|value| **value == u64::from(u32::MAX));
        for (index, value) in overflowed.enumerate() {
            *value = number(extra_field(&extra, 1).ok_or(DAMAGED)?, index * 8, 8)?;
        }
        let [_, compressed_size, offset] = values;
        let entry = Entry {
            offset: offset.saturating_add(self.prefix),
            compressed_size,
            method: field(10, 2)?,
            is_encrypted: field(8, 2)? & 1 != 0,
        };
        Ok(Some((entry, names(&name, &extra))))
    }
}

impl Entry {
    /// Where the data is, and the names in the local header, which some programs prefer.
    pub(super) async fn locate(&self, source: &mut Source) -> Result<(Range<u64>, Vec<String>), Stop> {
        let header = source.read(self.offset, 30).await?;
        if !header.starts_with(b"PK\x03\x04") {
            return Err(DAMAGED);
        }
        let (name_length, extra_length) = (number(&header, 26, 2)?, number(&header, 28, 2)?);
        let name = source.read(self.offset + 30, name_length).await?;
        let extra = source.read(self.offset + 30 + name_length, extra_length).await?;
        let start = self.offset + 30 + name_length + extra_length;
        Ok((start..start.saturating_add(self.compressed_size), names(&name, &extra)))
    }
}

/// A header's name, and that of its Unicode Path field (4.6.9).
fn names(name: &[u8], extra: &[u8]) -> Vec<String> {
    let unicode = extra_field(extra, 0x7075).and_then(|field| field.get(5..));
    let all = unicode.into_iter().chain([name]);
    all.map(|name| String::from_utf8_lossy(name).into_owned()).collect()
}

fn extra_field(mut extra: &[u8], id: u16) -> Option<&[u8]> {
    loop {
        let (&[id_low, id_high, low, high], rest) = extra.split_first_chunk()?;
        let (field, rest) = rest.split_at_checked(usize::from(u16::from_le_bytes([low, high])))?;
        if u16::from_le_bytes([id_low, id_high]) == id {
            return Some(field);
        }
        extra = rest;
    }
}

/// A little-endian number.
fn number(bytes: &[u8], at: usize, length: usize) -> Result<u64, Stop> {
    let bytes = bytes.get(at..at + length).ok_or(DAMAGED)?;
    Ok(bytes.iter().rfold(0, |number, byte| (number << 8) | u64::from(*byte)))
}

const DAMAGED: Stop = Stop::At(Obstacle::Unreadable);
/// The end records with the longest comment.
const TAIL_BYTES: u64 = 76 + 22 + 65_535;
