//! Finds the fork between a diverged replica and the trunk by comparing their rows.
//!
//! A recovery remembers the numbers of the replica that it started from. If that replica had taken other entries than
//! the one that is merged, those numbers lie beyond the fork, and both sides have used some of them for different things.
//!
//! Numbers only rise on each side. So of two different states of one thing, the one with the higher number was written
//! after the fork, and so was a thing that only one side knows. The lowest such number bounds the fork from above.
//!
//! Not here: finding out that the histories differ ([`crate::history`]).

use std::collections::BTreeMap;

use core_types::{AccountId, KvRead, MailboxGuid, MessageGuid, ModSeq, Uid};

use crate::group;
use crate::island::{ForkMailbox, IslandRecords};
use crate::keys::Space;
use crate::mailbox::Reader;
use crate::records;
use crate::rows::{ChangeRow, MessageRow, RecordRow};
use crate::store::{self, ReadError};

/// What is known about the fork of a diverged replica.
#[derive(Clone, Debug)]
pub struct Divergence {
    /// See [`crate::history::Fork::branch`].
    branch: u64,
    mailboxes: BTreeMap<MailboxGuid, FirstChange>,
}

/// The lowest numbers of a mailbox that were certainly assigned after the fork.
#[derive(Clone, Copy, Debug)]
struct FirstChange {
    uid: Uid,
    modseq: ModSeq,
}

/// The messages that have left a mailbox, each with the MODSEQ at which it was last reported.
type Vanished = BTreeMap<(Uid, MessageGuid), ModSeq>;

impl Divergence {
    /// A fork of which no mailbox is compared yet.
    #[must_use]
    pub const fn new(branch: u64) -> Self {
        Self {
            branch,
            mailboxes: BTreeMap::new(),
        }
    }

    /// The mailboxes of a replica that have to be compared, including deleted ones.
    ///
    /// # Errors
    /// [`ReadError`].
    pub fn mailboxes_of(replica: &dyn KvRead) -> Result<Vec<MailboxGuid>, ReadError> {
        let mut keys = store::keys(replica, &Space::Mailbox.range(&[]), usize::MAX)?;
        keys.extend(store::keys(replica, &Space::DeletedMailbox.range(&[]), usize::MAX)?);
        keys.iter().map(|key| store::part(key, 1).map(MailboxGuid)).collect()
    }

    /// Compares one mailbox. If the two sides differ, this reads all of its messages on both.
    ///
    /// # Errors
    /// [`ReadError`].
    pub fn compare(&mut self, trunk: &dyn KvRead, replica: &dyn KvRead, mailbox: MailboxGuid) -> Result<(), ReadError> {
        let digest_in = |view| Reader::new(view).mailbox(mailbox).map(|row| row.map(|row| row.digest));
        let digest = digest_in(trunk)?;
        if digest.is_some() && digest == digest_in(replica)? {
            return Ok(());
        }

        let mut first = FirstChange {
            uid: Uid(u32::MAX),
            modseq: ModSeq(u64::MAX),
        };
        first.lower_by(replica, trunk, mailbox)?;
        first.lower_by(trunk, replica, mailbox)?;
        self.mailboxes.insert(mailbox, first);
        Ok(())
    }

    /// A mailbox at the fork, from its state at the recovery.
    pub(super) fn at_fork(&self, mailbox: MailboxGuid, recovered: ForkMailbox) -> ForkMailbox {
        let Some(first) = self.mailboxes.get(&mailbox) else {
            return recovered;
        };
        let before_first = ModSeq(first.modseq.0.saturating_sub(1));
        ForkMailbox {
            name: recovered.name,
            uid_next: recovered.uid_next.min(first.uid),
            highest_modseq: recovered.highest_modseq.min(before_first),
        }
    }

    /// The records that the replica has written since the fork, or `None` if there are none.
    ///
    /// Both sides have continued one epoch. The replica's writes get epochs of their own, as an island's have, so that
    /// the merge does not take them for the trunk's writes of the same version.
    pub(super) fn records(
        &self,
        trunk: &dyn KvRead,
        replica: &dyn KvRead,
        account: AccountId,
    ) -> Result<Option<IslandRecords>, ReadError> {
        let mut history = records::head(replica, account)?.history;
        let first_write = first_own_write(replica, trunk, account)?.min(first_own_write(trunk, replica, account)?);
        let common_epochs = history.fork_point(&records::head(trunk, account)?.history);
        let since = common_epochs.min(first_write.saturating_sub(1));

        let mut written = records::scan_changes(replica, account, since, usize::MAX)?;
        if written.is_empty() {
            return Ok(None);
        }

        history.branch_off(since, self.branch);
        for (_, row) in &mut written {
            let version = history.version_at(row.version.counter);
            if row.origin == row.version {
                row.origin = version;
            }
            row.version = version;
        }
        Ok(Some(IslandRecords {
            history,
            since,
            written,
        }))
    }
}

impl FirstChange {
    /// Takes account of each message that `side` has in the mailbox, and `other` does not have in the same state.
    fn lower_by(&mut self, side: &dyn KvRead, other: &dyn KvRead, mailbox: MailboxGuid) -> Result<(), ReadError> {
        let left_other = vanished(other, mailbox)?;
        store::scan(
            side,
            &Space::Message.range(&[&mailbox.0]),
            &mut |key, row: MessageRow| {
                let there: Option<MessageRow> = store::load(other, key)?;
                let changed = match there.filter(|there| there.guid == row.guid) {
                    Some(there) if there == row => return Ok(true),
                    Some(there) => Some(row.modseq.max(there.modseq)),
                    // A UID never returns, so the message has left after the fork, whatever its MODSEQ is here.
                    None => left_other.get(&(row.uid, row.guid)).copied(),
                };

                match changed {
                    Some(changed) => self.modseq = self.modseq.min(changed),
                    // The other side never had the message under this UID, so it arrived after the fork.
                    None => {
                        self.uid = self.uid.min(row.uid);
                        self.modseq = self.modseq.min(row.modseq);
                    }
                }
                Ok(true)
            },
        )
    }
}

fn vanished(view: &dyn KvRead, mailbox: MailboxGuid) -> Result<Vanished, ReadError> {
    let mut vanished = Vanished::new();
    store::scan(view, &Space::Change.range(&[&mailbox.0]), &mut |key, change| {
        if let ChangeRow::Vanished(guid) = change {
            let modseq = ModSeq(u64::from_be_bytes(store::part(key, 17)?));
            let uid = Uid(u32::from_be_bytes(store::part(key, 25)?));
            vanished.insert((uid, guid), modseq);
        }
        Ok(true)
    })?;
    Ok(vanished)
}

/// The lowest counter of a record that `side` has certainly written after the fork, or `u64::MAX`.
fn first_own_write(side: &dyn KvRead, other: &dyn KvRead, account: AccountId) -> Result<u64, ReadError> {
    let mut first = u64::MAX;
    store::scan(side, &Space::Record.range(&[&account.0]), &mut |key, row: RecordRow| {
        let is_own = match store::load::<RecordRow>(other, key)? {
            Some(there) if there.op == row.op => false,
            Some(there) => row.version.counter >= there.version.counter || is_own_op(side, other, &row)?,
            // The other side may have pruned a tombstone.
            None => row.value.is_some() || is_own_op(side, other, &row)?,
        };
        if is_own {
            first = first.min(row.version.counter);
        }
        Ok(true)
    })?;
    Ok(first)
}

/// Whether only `side` has applied the op that wrote a record.
fn is_own_op(side: &dyn KvRead, other: &dyn KvRead, row: &RecordRow) -> Result<bool, ReadError> {
    Ok(group::Reader::new(side).has_decided(row.op)? && !group::Reader::new(other).has_decided(row.op)?)
}
