//! How far each mailbox is indexed, saved so that a start need not read the row of every message.
//!
//! Like the segments, the file is not synced. If it claims too much, searches scan the messages that the index lacks, and
//! the next sweep has them indexed.

use std::collections::BTreeMap;
use std::io;

use core_types::{GroupId, MailboxGuid, Uid, codec};

use crate::backlog::{Cursor, Mailbox};
use crate::files::Files;

/// The file has the name of a segment that never exists.
pub(crate) const SEGMENT: u32 = 0;
const NAME: &str = "cursors";
const VERSION: u8 = 1;
const BYTES_MAX: u64 = 256 << 20;

/// The documents in the index, and each mailbox with its next UID and the number of messages before that.
type Stored = (u64, Vec<(GroupId, MailboxGuid, Uid, u32)>);

pub(crate) fn write(files: &Files, documents: u64, cursors: &BTreeMap<Mailbox, Cursor>) -> io::Result<()> {
    let complete = cursors
        .iter()
        .filter(|(_, cursor)| cursor.has_ended && cursor.failed == 0);
    let rows = complete.map(|((group, mailbox), cursor)| (*group, *mailbox, cursor.next, cursor.count));
    let stored: Stored = (documents, rows.collect());
    files.write(
        NAME,
        &codec::encode(VERSION, &stored, BYTES_MAX).map_err(io::Error::other)?,
    )
}

/// The saved cursors, unless the index has fewer `documents` than it had then.
pub(crate) fn read(files: &Files, documents: u64) -> Option<BTreeMap<Mailbox, Cursor>> {
    let (saved_documents, rows): Stored = codec::decode(VERSION, &files.read(NAME).ok()?, BYTES_MAX).ok()?;
    let cursor = |next, count| Cursor {
        next,
        count,
        failed: 0,
        has_ended: true,
    };
    let cursors = rows
        .into_iter()
        .map(|(group, mailbox, next, count)| ((group, mailbox), cursor(next, count)));
    (documents >= saved_documents).then(|| cursors.collect())
}
