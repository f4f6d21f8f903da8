//! Renumbers the mail that a mirror lacked while clients read it.
//!
//! A client that saw a message at the home site takes it for deleted if the mirror lacks it, and does not fetch that
//! UID again (U2). So the mirror's node records each account's UIDNEXTs before the first read. When the home site is
//! back, the messages from there on get new UIDs. After a failover the merge does that.

use std::collections::BTreeMap;

use core_types::{
    AccountId, Disk, DiskError, DiskErrorKind, GroupId, Incarnation, MailboxGuid, OpenMode, Uid, codec, feature_level,
};
use serde::{Deserialize, Serialize};
use state::MailboxOp;
use state::island::MergeStep;
use state::mailbox::Reader;
use tokio::sync::{MappedMutexGuard, Mutex, MutexGuard};

use super::GroupRouter;
use super::error::MergeError;
use super::quorum_loss::POLL_INTERVAL;
use consensus::Consensus;

const DIRECTORY: &str = "mirror-reads";
const VERSION: u8 = 1;
const FILE_BYTES_MAX: u64 = 16 * 1024 * 1024;

/// The files of [`DIRECTORY`], once they are loaded.
#[derive(Default)]
pub(super) struct MirrorReads(Mutex<Option<Reads>>);

type Reads = BTreeMap<(GroupId, AccountId), MirrorRead>;

/// The UIDNEXT of each of an account's mailboxes when a client first read the account at the mirror.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct MirrorRead {
    group: GroupId,
    incarnation: Incarnation,
    account: AccountId,
    uid_next: Vec<(MailboxGuid, Uid)>,
}

impl MirrorRead {
    fn path(&self) -> String {
        format!("{DIRECTORY}/{}-{}", self.group.0, self.account)
    }

    /// Writes the record durably, followed by its hash.
    fn save(&self, disk: &dyn Disk) -> Result<(), DiskError> {
        let path = self.path();
        let bytes =
            codec::encode(VERSION, self, FILE_BYTES_MAX).map_err(|error| super::journal::invalid(&path, &error))?;
        disk.create_dir_all(DIRECTORY)?;
        let file = disk.open(&path, OpenMode::CreateOrOpen)?;
        file.set_len(0)?;
        file.write_at(0, &[&bytes[..], blake3::hash(&bytes).as_bytes()].concat())?;
        file.sync_data()?;
        disk.sync_dir(DIRECTORY)
    }
}

fn load(disk: &dyn Disk) -> Result<Reads, DiskError> {
    let names = match disk.list(DIRECTORY) {
        Err(error) if error.kind == DiskErrorKind::NotFound => Vec::new(),
        names => names?,
    };
    let mut reads = Reads::new();
    for path in names.iter().map(|name| format!("{DIRECTORY}/{name}")) {
        let file = disk.open(&path, OpenMode::Read)?;
        let mut bytes = vec![0; usize::try_from(file.len()?.min(FILE_BYTES_MAX)).unwrap_or(0)];
        file.read_exact_at(0, &mut bytes)?;
        let intact = bytes
            .split_last_chunk()
            .filter(|(bytes, hash)| blake3::hash(bytes).as_bytes() == *hash);
        match intact.and_then(|(bytes, _)| codec::decode::<MirrorRead>(VERSION, bytes, FILE_BYTES_MAX).ok()) {
            Some(read) => drop(reads.insert((read.group, read.account), read)),
            // A torn write: the read was never answered.
            None => disk.remove(&path)?,
        }
    }
    Ok(reads)
}

impl GroupRouter {
    /// Locks the records, and loads them on the first call.
    async fn mirror_reads(&self) -> Result<MappedMutexGuard<'_, Reads>, MergeError> {
        let mut reads = self.inner.mirror_reads.0.lock().await;
        if reads.is_none() {
            *reads = Some(self.on_disk(load).await?);
        }
        Ok(MutexGuard::map(reads, Option::get_or_insert_default))
    }

    /// Durably records an account's UIDNEXTs, unless that is done. Implements [`Consensus::record_mirror_read`].
    pub(super) async fn save_mirror_read(&self, group: GroupId, account: AccountId) -> Result<(), MergeError> {
        let trunk: &dyn Consensus = &self.inner.groups;
        let incarnation = trunk.membership(group)?.incarnation;
        let mut reads = self.mirror_reads().await?;
        let is_known = reads
            .get(&(group, account))
            .is_some_and(|read| read.incarnation == incarnation);
        if is_known || trunk.group_level(group).await? < feature_level::MERGE_STEPS {
            return Ok(());
        }
        let rows = trunk.query(group, |view| Reader::new(view).mailboxes(account)).await?;
        let uid_next = rows.iter().map(|row| (row.guid, row.uid_next)).collect();
        let read = MirrorRead {
            group,
            incarnation,
            account,
            uid_next,
        };
        let saved = self.on_disk(move |disk| read.save(disk).map(|()| read));
        reads.insert((group, account), saved.await?);
        Ok(())
    }

    /// Renumbers the mail that the recorded reads of a group missed, and deletes the records. Does nothing while the
    /// group's quorum is unreachable.
    pub(super) async fn settle_mirror_reads(&self, group: GroupId) -> Result<(), MergeError> {
        let trunk = &self.inner.groups;
        let all = (group, AccountId([0; 16]))..=(group, AccountId([0xFF; 16]));
        loop {
            let next = self
                .mirror_reads()
                .await?
                .range(all.clone())
                .next()
                .map(|(_, read)| read.clone());
            let Some(read) = next else { return Ok(()) };
            let is_away = trunk.mirror(group).is_some_and(|mirror| !mirror.is_reached);
            if is_away || trunk.read_barrier(group, POLL_INTERVAL).await.is_err() {
                return Ok(());
            }
            // The lock makes a read in the next outage wait, and then write a record of its own.
            let mut reads = self.mirror_reads().await?;
            // After a failover the incarnation differs, and its merge has renumbered the mail.
            if trunk.membership(group)?.incarnation == read.incarnation {
                self.renumber_unseen(&read).await?;
            }
            reads.remove(&(group, read.account));
            let remove = move |disk: &dyn Disk| disk.remove(&read.path()).and_then(|()| disk.sync_dir(DIRECTORY));
            self.on_disk(remove).await?;
        }
    }

    /// Gives new UIDs to the messages at or above the recorded UIDNEXTs.
    async fn renumber_unseen(&self, read: &MirrorRead) -> Result<(), MergeError> {
        let trunk: &dyn Consensus = &self.inner.groups;
        let group = read.group;
        let account = read.account;
        let limit = self.inner.groups.inner.config.merge_step_rows;
        let seen: BTreeMap<_, _> = read.uid_next.iter().copied().collect();
        for row in trunk.query(group, |view| Reader::new(view).mailboxes(account)).await? {
            let mailbox = row.guid;
            let mut from = seen.get(&row.guid).copied().unwrap_or_default();
            loop {
                let page = trunk
                    .query(group, move |view| Reader::new(view).messages(mailbox, from, limit))
                    .await?;
                // Messages above `row.uid_next` were renumbered by this loop, or have arrived since.
                let uids: Vec<_> = page
                    .iter()
                    .map(|message| message.uid)
                    .filter(|uid| *uid < row.uid_next)
                    .collect();
                let Some(last) = uids.last() else { break };
                from = Uid(last.0 + 1);
                let step = MergeStep::Renumber { account, mailbox, uids };
                self.commit_merge_op(group, MailboxOp::MergeStep(step)).await?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod format_tests {
    #[test]
    fn a_mirror_read_keeps_its_bytes() {
        fixtures::v6!().check::<super::MirrorRead>("mirror-read", super::VERSION);
    }
}
