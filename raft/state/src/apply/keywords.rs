//! A mailbox's list of keywords: its limit, the spelling of its entries, and `DropKeywords`.
//!
//! The list has every keyword of the mailbox's messages, and unused ones until they are dropped.
//!
//! Not here: finding the unused ones. That reads every message, so `mailstore` does it outside `apply`.

use std::collections::BTreeSet;

use core_types::limits::{KEYWORDS_PER_MAILBOX_MAX, MESSAGES_PER_OP_MAX};
use core_types::{AccountId, Flags, Keyword, MailboxGuid, ModSeq, Uid};

use crate::apply::tx::{Halt, Tx, refuse};
use crate::keys::{self, Space};
use crate::outcome::{Outcome, Refusal};
use crate::rows::{MailboxRow, MessageRow};
use crate::store;

/// Keywords in a mailbox's list after a merge, from level 3. Reason: the full lists of both sides fit, so unused
/// keywords of the trunk do not displace the island's.
pub(crate) const MERGED_KEYWORDS_MAX: usize = 2 * KEYWORDS_PER_MAILBOX_MAX;

impl Refusal {
    /// Whether this may be the refusal for [`KEYWORDS_PER_MAILBOX_MAX`]. That of a repeated op may have lost its text.
    #[must_use]
    pub fn may_be_keyword_limit(&self) -> bool {
        matches!(self, Self::Limit(name) if name == LIMIT_NAME || name.is_empty())
    }
}

pub(crate) fn apply_drop(
    tx: &mut Tx<'_>,
    account: AccountId,
    mailbox: MailboxGuid,
    keywords: &[Keyword],
    since: ModSeq,
) -> Result<Outcome, Halt> {
    tx.account(account)?;
    let highest_modseq = tx.mailbox(account, mailbox)?.highest_modseq;
    let range = (
        keys::change(mailbox, ModSeq(since.0.saturating_add(1)), Uid(0)),
        Space::Change.range(&[&mailbox.0]).1,
    );
    let changes = store::keys(tx.view(), &range, MESSAGES_PER_OP_MAX + 1)?;
    // A MODSEQ that the mailbox has not reached was read on the other side of a fork.
    if since > highest_modseq || changes.len() > MESSAGES_PER_OP_MAX {
        return refuse(Refusal::InUse("the mailbox changed while it was read".to_owned()));
    }
    let mut unused: BTreeSet<&Keyword> = keywords.iter().collect();
    for change in changes {
        let uid = Uid(u32::from_be_bytes(store::part(&change, 25)?));
        if let Some(message) = tx.load::<MessageRow>(&keys::message(mailbox, uid))? {
            unused.retain(|keyword| !message.flags.keywords.contains(*keyword));
        }
    }
    tx.note(account, mailbox, false)?;
    let row = tx.mailbox(account, mailbox)?;
    row.keywords.retain(|keyword| !unused.contains(keyword));
    Ok(Outcome::Done)
}

/// The mailbox's keywords once it has these flags too.
pub(crate) fn with(row: &MailboxRow, flags: &Flags) -> Result<Vec<Keyword>, Refusal> {
    with_at_most(row, flags, KEYWORDS_PER_MAILBOX_MAX)
}

/// Adds the keywords of a merged message to a mailbox's list, and returns its flags as the mailbox can hold them. If
/// the new keywords do not fit, they are left out.
pub(crate) fn merge(tx: &mut Tx<'_>, account: AccountId, mailbox: MailboxGuid, flags: &Flags) -> Result<Flags, Halt> {
    let limit = match tx.level {
        ..3 => KEYWORDS_PER_MAILBOX_MAX,
        _ => MERGED_KEYWORDS_MAX,
    };
    let row = tx.mailbox(account, mailbox)?;
    if let Ok(keywords) = with_at_most(row, flags, limit) {
        row.keywords = keywords;
    }
    let mut flags = spelled(&row.keywords, flags);
    flags
        .keywords
        .retain(|keyword| row.keywords.binary_search(keyword).is_ok());
    Ok(flags)
}

/// The flags with keywords spelled as the mailbox first had them.
pub(crate) fn spelled(keywords: &[Keyword], flags: &Flags) -> Flags {
    let spell = |keyword: &Keyword| {
        let known = keywords
            .binary_search(keyword)
            .ok()
            .and_then(|place| keywords.get(place));
        known.unwrap_or(keyword).clone()
    };
    let mut spelled = Flags::system(flags.system);
    spelled.keywords = flags.keywords.iter().map(spell).collect();
    spelled
}

fn with_at_most(row: &MailboxRow, flags: &Flags, limit: usize) -> Result<Vec<Keyword>, Refusal> {
    let mut keywords = row.keywords.clone();
    for keyword in &flags.keywords {
        if let Err(place) = keywords.binary_search(keyword) {
            keywords.insert(place, keyword.clone());
        }
    }
    // A list that a merge left above the limit refuses only new keywords.
    if keywords.len() > limit.max(row.keywords.len()) {
        return Err(Refusal::Limit(LIMIT_NAME.to_owned()));
    }
    Ok(keywords)
}

const LIMIT_NAME: &str = "KEYWORDS_PER_MAILBOX_MAX";
