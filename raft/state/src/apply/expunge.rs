//! `Expunge`: messages leave their mailbox for good; their bytes are retained for a while, and their GUIDs remembered.

use core_types::limits::{DELIVERY_MEMORY, RETENTION};
use core_types::mutants::{Mutant, is_planted};
use core_types::{AccountId, Flags, MailboxGuid, MessageGuid};

use crate::apply::find::find;
use crate::apply::tx::{Halt, Tx};
use crate::apply::{messages, millis};
use crate::outcome::Outcome;
use crate::rows::{GuidRow, Prunable, RetainedRow};
use crate::{keys, manifest};

pub(crate) fn apply(
    tx: &mut Tx<'_>,
    account: AccountId,
    mailbox: MailboxGuid,
    guids: &[MessageGuid],
    only_deleted: bool,
) -> Result<Outcome, Halt> {
    messages::check_count(guids)?;
    tx.account(account)?;
    let uid_validity = tx.mailbox(account, mailbox)?.uid_validity;
    let (mut uids, is_ranged) = (Vec::new(), tx.writes_ranges(guids.len()));
    for message in find(tx, account, mailbox, guids)?.decoded()? {
        let guid = message.guid;
        if only_deleted && !message.flags.has(Flags::DELETED) && !is_planted(Mutant::ExpungeIgnoresFlag) {
            continue;
        }
        messages::leave(tx, account, mailbox, &message)?;
        let (uid, modseq) = (message.uid, tx.modseq(account, mailbox)?);
        tx.put(
            keys::guid(account, guid),
            &GuidRow::Gone {
                mailbox,
                uid_validity,
                uid,
                modseq,
            },
        )?;
        tx.prune_at(
            tx.time.saturating_add(millis(DELIVERY_MEMORY)),
            Prunable::Guid(account, guid),
        )?;
        tx.put(
            keys::retained(account, guid),
            &RetainedRow {
                account,
                mailbox,
                expunged: tx.time,
                message,
            },
        )?;
        tx.prune_at(
            tx.time.saturating_add(millis(RETENTION)),
            Prunable::Retained(account, guid),
        )?;
        if !is_ranged {
            tx.manifest(manifest::gone(account, guid));
        }
        uids.push(uid);
    }
    uids.sort_unstable();
    if is_ranged {
        manifest::gone_uids(account, mailbox, &uids).for_each(|line| tx.manifest(line));
    }
    let highest_modseq = tx.mailbox(account, mailbox)?.highest_modseq;
    Ok(Outcome::Expunged { uids, highest_modseq })
}
