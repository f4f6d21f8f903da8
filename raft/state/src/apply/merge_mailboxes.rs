//! Creates and names the mailboxes that a merge needs on the trunk. `merge` decides which those are.

use core_types::limits::{DELIVERY_MEMORY, RETENTION};
use core_types::{AccountId, MailboxGuid, MailboxName, ModSeq, Uid};

use crate::apply::merge_steps::Scope;
use crate::apply::tx::{Halt, Tx};
use crate::apply::{mailboxes, recovery};
use crate::island::IslandMailbox;
use crate::rows::{DeletedMailboxRow, MailboxRow, Prunable};
use crate::{keys, manifest, store};

/// The row of an island's mailbox, without messages.
fn empty_row(account: AccountId, theirs: &IslandMailbox) -> MailboxRow {
    MailboxRow {
        guid: theirs.guid,
        account,
        name: theirs.name.clone(),
        special_use: theirs.special_use,
        uid_validity: theirs.uid_validity,
        uid_next: theirs.uid_next,
        highest_modseq: theirs.highest_modseq,
        message_count: 0,
        unseen_count: 0,
        deleted_count: 0,
        size_bytes: 0,
        keywords: Vec::new(),
        forgotten_modseq: ModSeq(0),
        digest: [0; 4],
    }
}

/// Creates a mailbox that the island created. The limit on the number of mailboxes does not apply.
pub(super) fn create_mailbox(
    tx: &mut Tx<'_>,
    account: AccountId,
    theirs: &IslandMailbox,
    scope: Scope,
) -> Result<(), Halt> {
    tx.account(account)?.mailbox_count += 1;
    tx.put(keys::mailbox_name(account, &theirs.name), &theirs.guid)?;
    let mut created = empty_row(account, theirs);
    // After a recovery, other lost nodes may have assigned more numbers in it than this island knows.
    recovery::raise_unknown(tx, &mut created)?;
    // Its mail arrives in later steps, and can keep its UIDs only while UIDNEXT is below them.
    if scope == Scope::Step && created.uid_next == theirs.uid_next {
        created.uid_next = Uid(1);
    }
    tx.add_mailbox(created);
    tx.manifest(manifest::mailbox(account, theirs.guid, &theirs.name));
    Ok(())
}

/// Writes a tombstone for an island's mailbox that the trunk does not get, to remember which numbers were used.
pub(super) fn write_tombstone(tx: &mut Tx<'_>, account: AccountId, theirs: &IslandMailbox) -> Result<(), Halt> {
    tx.prune_after(DELIVERY_MEMORY.max(RETENTION), Prunable::Mailbox(theirs.guid))?;
    let tombstone = DeletedMailboxRow {
        mailbox: empty_row(account, theirs),
        deleted: tx.time,
    };
    tx.put(keys::deleted_mailbox(theirs.guid), &tombstone)?;
    Ok(())
}

/// The first of these names that is free, or else the first one with a number appended.
pub(super) fn free_name(tx: &Tx<'_>, account: AccountId, wanted: &[&MailboxName]) -> Result<MailboxName, Halt> {
    for name in wanted {
        if !tx.exists(&keys::mailbox_name(account, name))? {
            return Ok((*name).clone());
        }
    }
    let first = wanted.first().map_or("", |name| name.as_str());
    for number in 2_u32.. {
        // A name at the length limit has no room for the number.
        let name = MailboxName::parse(&format!("{first} {number}"))
            .or_else(|_| MailboxName::parse(&format!("Renamed {number}")))
            .map_err(|error| store::corrupt(&[], &error.to_string()))?;
        if !tx.exists(&keys::mailbox_name(account, &name))? {
            return Ok(name);
        }
    }
    Ok(MailboxName::inbox())
}

/// Finds or creates the replacement for a mailbox that the trunk has deleted. `None` if no mailbox can be created.
///
/// Its GUID derives from the deleted one's, so that every merge picks the same replacement.
pub(super) fn replacement(
    tx: &mut Tx<'_>,
    account: AccountId,
    theirs: &IslandMailbox,
) -> Result<Option<MailboxGuid>, Halt> {
    let mut guid = theirs.guid;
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
    match mailboxes::create_one(tx, account, &theirs.name, guid, theirs.special_use) {
        Ok(()) => Ok(Some(guid)),
        Err(Halt::Refused(_)) => Ok(None),
        Err(failed) => Err(failed),
    }
}
