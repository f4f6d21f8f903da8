//! Finding the rows of the messages that an op names.

use std::collections::BTreeSet;
use std::ops::Range;

use core_types::{AccountId, MailboxGuid, MessageGuid, Uid};

use crate::apply::tx::{Halt, Tx};
use crate::keys::{self, Space};
use crate::rows::MessageRow;
use crate::rows::encoded::EncodedMessage;
use crate::runs::{GAP_MAX, ScanPolicy};
use crate::store::{self, ReadError};

/// The messages of an op, each once and in the op's order.
pub(super) struct Found {
    mailbox: MailboxGuid,
    /// Those in the mailbox, and where their rows are in `bytes`.
    rows: Vec<(Uid, Range<usize>)>,
    bytes: Vec<u8>,
    pub(super) missing: Vec<MessageGuid>,
}

impl Found {
    /// The rows of those in the mailbox.
    pub(super) fn encoded(&self) -> impl Iterator<Item = Result<EncodedMessage<'_>, ReadError>> {
        // Names the rows in an error.
        let prefix = Space::Message.key(&[&self.mailbox.0]);
        self.rows
            .iter()
            .map(move |(_, at)| EncodedMessage::parse(&prefix, self.row(at)))
    }

    pub(super) fn decoded(&self) -> Result<Vec<MessageRow>, ReadError> {
        let decode = |(uid, at): &(Uid, Range<usize>)| store::decode(&keys::message(self.mailbox, *uid), self.row(at));
        self.rows.iter().map(decode).collect()
    }

    fn row(&self, at: &Range<usize>) -> &[u8] {
        self.bytes.get(at.clone()).unwrap_or_default()
    }

    fn push(&mut self, uid: Uid, row: &[u8]) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(row);
        self.rows.push((uid, start..self.bytes.len()));
    }

    fn drop_repetitions(&mut self) {
        if !self.rows.is_sorted_by(|one, next| one.0 < next.0) {
            let mut seen = BTreeSet::new();
            self.rows.retain(|(uid, _)| seen.insert(*uid));
        }
        let mut seen = BTreeSet::new();
        self.missing.retain(|guid| seen.insert(*guid));
    }
}

/// Clients name ranges, so the next message is usually the mailbox's next row. That row holds its GUID, which saves
/// both point reads: a message is in a mailbox exactly if its GUID's row says so.
pub(super) fn find(
    tx: &Tx<'_>,
    account: AccountId,
    mailbox: MailboxGuid,
    guids: &[MessageGuid],
) -> Result<Found, Halt> {
    let mut found = Found {
        mailbox,
        rows: Vec::with_capacity(guids.len()),
        bytes: Vec::with_capacity(guids.len() * USUAL_ROW_BYTES),
        missing: Vec::new(),
    };
    let (mut left, mut policy) = (guids, ScanPolicy::default());
    while let Some((guid, rest)) = left.split_first() {
        left = rest;
        let Some((uid, bytes)) = tx.encoded_message(account, mailbox, *guid)? else {
            found.missing.push(*guid);
            continue;
        };
        found.push(uid, &bytes);
        if !policy.should_scan(left.len()) {
            continue;
        }
        let mut from = keys::message(mailbox, uid);
        from.push(0);
        let (_, to) = Space::Message.range(&[&mailbox.0]);
        let mut gap = 0;
        tx.view().scan(&from, &to, &mut |key, bytes| {
            gap += 1;
            if let Some((next, rest)) = left.split_first()
                && let Ok(row) = EncodedMessage::parse(key, bytes)
                && row.guid == *next
            {
                found.push(row.uid, bytes);
                (left, gap) = (rest, 0);
            }
            gap < GAP_MAX && !left.is_empty()
        })?;
        policy.scanned(rest.len() - left.len());
    }
    found.drop_repetitions();
    Ok(found)
}

/// A row with one keyword.
const USUAL_ROW_BYTES: usize = 128;
