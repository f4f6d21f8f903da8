//! Creates and names the mailboxes that a merge needs on the trunk. `merge` decides which those are.

use core_types::limits::{DELIVERY_MEMORY, RETENTION};
use core_types::{AccountId, MailboxGuid, MailboxName, ModSeq, Uid};

use crate::apply::merge_steps::Scope;
use crate::apply::tx::{Halt, Tx};
use crate::apply::{mailboxes, millis, recovery};
use crate::island::IslandMailbox;
use crate::rows::{DeletedMailboxRow, Doomed, MailboxRow};
use crate::{keys, manifest, store};

/// The row of a mailbox that the island made, without messages.
fn row(account: AccountId, there: &IslandMailbox) -> MailboxRow {
    MailboxRow {
        guid: there.guid,
        account,
        name: there.name.clone(),
        special_use: there.special_use,
        uid_validity: there.uid_validity,
        uid_next: there.uid_next,
        highest_modseq: there.highest_modseq,
        message_count: 0,
        unseen_count: 0,
        deleted_count: 0,
        size_bytes: 0,
        keywords: Vec::new(),
        forgotten_modseq: ModSeq(0),
        digest: [0; 4],
    }
}

/// Brings a mailbox as the island made it. There may be more of them then than one may make.
pub(super) fn make(tx: &mut Tx<'_>, account: AccountId, there: &IslandMailbox, scope: Scope) -> Result<(), Halt> {
    tx.account(account)?.mailbox_count += 1;
    tx.put(keys::mailbox_name(account, &there.name), &there.guid)?;
    let mut made = row(account, there);
    // After a recovery: others that were lost may have given more numbers in it than this one knows.
    recovery::raise_unknown(tx, &mut made)?;
    if scope == Scope::Step && made.uid_next == there.uid_next {
        made.uid_next = Uid(1);
    }
    tx.add_mailbox(made);
    tx.manifest(manifest::mailbox(account, there.guid, &there.name));
    Ok(())
}

/// Remembers a mailbox that the island made and that is not here: its numbers were given.
pub(super) fn bury(tx: &mut Tx<'_>, account: AccountId, there: &IslandMailbox) -> Result<(), Halt> {
    tx.doom(
        tx.time.saturating_add(millis(DELIVERY_MEMORY.max(RETENTION))),
        Doomed::Mailbox(there.guid),
    )?;
    let tombstone = DeletedMailboxRow {
        mailbox: row(account, there),
        deleted: tx.time,
    };
    tx.put(keys::deleted_mailbox(there.guid), &tombstone)?;
    Ok(())
}

/// The first of these names that no mailbox has, or one like the first.
pub(super) fn free_name(tx: &Tx<'_>, account: AccountId, wanted: &[&MailboxName]) -> Result<MailboxName, Halt> {
    for name in wanted {
        if !tx.exists(&keys::mailbox_name(account, name))? {
            return Ok((*name).clone());
        }
    }
    let first = wanted.first().map_or("", |name| name.as_str());
    for number in 2_u32.. {
        // Where the long name has no room for a number, another one has.
        let name = MailboxName::parse(&format!("{first} {number}"))
            .or_else(|_| MailboxName::parse(&format!("Renamed {number}")))
            .map_err(|error| store::corrupt(&[], &error.to_string()))?;
        if !tx.exists(&keys::mailbox_name(account, &name))? {
            return Ok(name);
        }
    }
    Ok(MailboxName::inbox())
}

/// The mailbox that takes the place of one that was deleted here; `None` where there may be no more of them.
pub(super) fn successor(
    tx: &mut Tx<'_>,
    account: AccountId,
    there: &IslandMailbox,
) -> Result<Option<MailboxGuid>, Halt> {
    let mut guid = there.guid;
    loop {
        let mut hasher = blake3::Hasher::new();
        hasher.update(b"everpost mailbox in place of a deleted one 1");
        hasher.update(&guid.0);
        hasher.finalize_xof().fill(&mut guid.0);
        if tx.any_mailbox(guid)?.is_some() {
            return Ok(Some(guid));
        }
        if !tx.exists(&keys::deleted_mailbox(guid))? {
            break;
        }
    }
    match mailboxes::create_one(tx, account, &there.name, guid, there.special_use) {
        Ok(()) => Ok(Some(guid)),
        Err(Halt::Refused(_)) => Ok(None),
        Err(failed) => Err(failed),
    }
}
