//! `StoreFlags` (RFC 9051 6.4.6, RFC 7162 3.1.3).
//!
//! A message whose flags come out as they were keeps its MODSEQ, and a mailbox without a changed message keeps its
//! HIGHESTMODSEQ.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use core_types::{AccountId, Flags, MailboxGuid, MessageGuid, ModSeq};

use crate::apply::messages::FlagUpdate;
use crate::apply::tx::{Halt, Tx};
use crate::apply::{keywords, messages};
use crate::command::FlagChange;
use crate::digest::MessageSums;
use crate::keys::{self, Space};
use crate::outcome::Outcome;
use crate::rows::MessageRow;
use crate::rows::encoded::EncodedMessage;
use crate::runs::{GAP_MAX, ScanPolicy};
use crate::{island, store};

pub(crate) fn apply(
    tx: &mut Tx<'_>,
    account: AccountId,
    mailbox: MailboxGuid,
    guids: &[MessageGuid],
    change: FlagChange,
    flags: &Flags,
    unchanged_since: Option<ModSeq>,
) -> Result<Outcome, Halt> {
    messages::check_count(guids)?;
    tx.account(account)?;
    let row = tx.mailbox(account, mailbox)?;
    let keywords = match change {
        FlagChange::Remove => row.keywords.clone(),
        FlagChange::Replace | FlagChange::Add => keywords::with(row, flags)?,
    };
    let flags = keywords::spelled(&keywords, flags);
    let before = row.digest;

    let Found { rows, missing } = find(tx, account, mailbox, guids)?;
    // Names the rows in an error.
    let prefix = Space::Message.key(&[&mailbox.0]);
    let mut modified = Vec::new();
    let mut keywords = Some(keywords);
    // By encoded flags, of which a mailbox has few: the decoded ones, and their update unless they stay as they are.
    let mut updates: BTreeMap<&[u8], (Flags, Option<FlagUpdate>)> = BTreeMap::new();
    for bytes in &rows {
        let message = EncodedMessage::parse(&prefix, bytes)?;
        let (old, update) = match updates.entry(message.flags) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(free) => {
                let old = store::decode::<MessageRow>(&keys::message(mailbox, message.uid), bytes)?.flags;
                let new = changed(&old, change, &flags);
                let update = (new != old).then(|| FlagUpdate::new(&old, &new));
                free.insert((old, update))
            }
        };
        if unchanged_since.is_some_and(|since| message.modseq > since) {
            modified.push(message.uid);
            continue;
        }
        if let Some(op) = tx.shared {
            let key = keys::island_flags(account, message.guid);
            let noted = island::noted_flags(tx.load(&key)?, op, old, change, &flags);
            tx.put(key, &noted)?;
        }
        if let Some(update) = update {
            if let Some(keywords) = keywords.take() {
                tx.mailbox(account, mailbox)?.keywords = keywords;
            }
            messages::update_flags(tx, account, mailbox, &message, update)?;
        }
    }
    modified.sort_unstable();
    let row = tx.mailbox(account, mailbox)?;
    let (highest_modseq, after) = (row.highest_modseq, row.digest);
    tx.message_sums = Some(MessageSums { before, after });
    Ok(Outcome::Stored {
        highest_modseq,
        modified,
        missing,
    })
}

fn changed(old: &Flags, change: FlagChange, flags: &Flags) -> Flags {
    let mut new = old.clone();
    match change {
        FlagChange::Replace => new.clone_from(flags),
        FlagChange::Add => new.add(flags),
        FlagChange::Remove => new.remove(flags),
    }
    new
}

/// The messages of an op, each once and in the op's order.
#[derive(Default)]
struct Found {
    /// The stored rows of those in the mailbox.
    rows: Vec<Vec<u8>>,
    missing: Vec<MessageGuid>,
}

/// Clients name ranges, so the next message is usually the mailbox's next row. That row holds its GUID, which saves
/// both point reads: a message is in a mailbox exactly if its GUID's row says so.
fn find(tx: &Tx<'_>, account: AccountId, mailbox: MailboxGuid, guids: &[MessageGuid]) -> Result<Found, Halt> {
    let mut seen = BTreeSet::new();
    let mut distinct = guids.to_vec();
    distinct.retain(|guid| seen.insert(u128::from_le_bytes(guid.0)));
    let (mut found, mut policy) = (Found::default(), ScanPolicy::default());
    let mut left = distinct.as_slice();
    while let Some((guid, rest)) = left.split_first() {
        left = rest;
        let Some((uid, bytes)) = tx.encoded_message(account, mailbox, *guid)? else {
            found.missing.push(*guid);
            continue;
        };
        found.rows.push(bytes);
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
                && EncodedMessage::parse(key, bytes).is_ok_and(|row| row.guid == *next)
            {
                found.rows.push(bytes.to_vec());
                (left, gap) = (rest, 0);
            }
            gap < GAP_MAX && !left.is_empty()
        })?;
        policy.scanned(rest.len() - left.len());
    }
    Ok(found)
}
