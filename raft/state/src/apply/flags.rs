//! `StoreFlags` (RFC 9051 6.4.6, RFC 7162 3.1.3).
//!
//! A message whose flags come out as they were keeps its MODSEQ, and a mailbox without a changed message keeps its
//! HIGHESTMODSEQ.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use core_types::mutants::{Mutant, is_planted};
use core_types::{AccountId, Flags, MailboxGuid, MessageGuid, ModSeq};

use crate::apply::find::find;
use crate::apply::messages::FlagUpdate;
use crate::apply::tx::{Halt, Tx};
use crate::apply::{keywords, messages};
use crate::command::FlagChange;
use crate::digest::MessageSums;
use crate::outcome::Outcome;
use crate::rows::MessageRow;
use crate::rows::encoded::EncodedMessage;
use crate::{island, keys, store};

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

    let found = find(tx, account, mailbox, guids)?;
    let mut modified = Vec::new();
    // By encoded flags, of which a mailbox has few.
    let mut groups: BTreeMap<&[u8], Group<'_>> = BTreeMap::new();
    let mut keywords = Some(keywords);
    for message in found.encoded() {
        let message = message?;
        let group = match groups.entry(message.flags) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(free) => {
                let old = store::decode::<MessageRow>(&keys::message(mailbox, message.uid), message.bytes)?.flags;
                let new = changed(&old, change, &flags);
                let update = (new != old).then(|| FlagUpdate::new(&old, &new));
                let ranged = Vec::new();
                free.insert(Group { old, update, ranged })
            }
        };
        if unchanged_since.is_some_and(|since| message.modseq > since) && !is_planted(Mutant::UnchangedSinceIgnored) {
            modified.push(message.uid);
            continue;
        }
        if let Some(op) = tx.shared {
            let key = keys::island_flags(account, message.guid);
            let noted = island::noted_flags(tx.load(&key)?, op, &group.old, change, &flags);
            tx.put(key, &noted)?;
        }
        if let Some(update) = &group.update {
            if let Some(keywords) = keywords.take() {
                tx.mailbox(account, mailbox)?.keywords = keywords;
            }
            if tx.writes_ranges(guids.len()) && update.fits_range() {
                group.ranged.push(message);
            } else {
                messages::update_flags(tx, account, mailbox, &message, update)?;
            }
        }
    }
    let mut sets = Vec::new();
    for group in groups.values_mut().filter(|group| !group.ranged.is_empty()) {
        group.ranged.sort_unstable_by_key(|message| message.uid);
        sets.extend(group.update.as_ref().map(|update| (group.ranged.as_slice(), update)));
    }
    messages::update_ranges(tx, account, mailbox, &sets)?;
    modified.sort_unstable();
    let row = tx.mailbox(account, mailbox)?;
    let (highest_modseq, after) = (row.highest_modseq, row.digest);
    tx.message_sums = Some(MessageSums { before, after });
    Ok(Outcome::Stored {
        highest_modseq,
        modified,
        missing: found.missing,
    })
}

/// The messages that had the same flags.
struct Group<'a> {
    old: Flags,
    /// `None` if they stay as they are.
    update: Option<FlagUpdate>,
    /// Those that get it as a range.
    ranged: Vec<EncodedMessage<'a>>,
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
