//! Finds what refers to a group's lost blobs: messages, queue entries and records.
//!
//! No row leads from a blob to its messages, so this reads all messages of the group. The repair task does that only
//! while blobs are lost, and keeps the result for `status` and for other nodes.
//!
//! Not here: deciding that a blob is lost (`blobstore::Repair`), and giving messages up (`survey::lost`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use consensus::{Consensus, QueryError};
use core_types::{AccountId, BlobId, GroupId, KvRead, MailboxGuid, MessageGuid, QueueId, Uid};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use state::ReadError;
use state::mailbox::Reader;
use state::retention::{self, Location};

/// A row that refers to a lost blob.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LostReference {
    pub(crate) blob: BlobId,
    pub(crate) owner: Owner,
}

/// What refers to a blob.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Owner {
    Message(Message),
    Queued(QueueId),
    /// The record's kind and name.
    Record(AccountId, String),
    /// No row was found, so it is a record of a removed account.
    Unknown,
}

/// A message in a mailbox, or a deleted one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Message {
    pub(crate) account: AccountId,
    pub(crate) location: Location,
    pub(crate) guid: MessageGuid,
    pub(crate) uid: Uid,
    pub(crate) mailbox_name: Option<String>,
    pub(crate) is_deleted: bool,
}

/// The latest references of each local group that has lost blobs.
#[derive(Debug, Default)]
pub(crate) struct LostReferences(Mutex<BTreeMap<GroupId, Vec<LostReference>>>);

impl LostReferences {
    pub(crate) fn of(&self, group: GroupId) -> Vec<LostReference> {
        self.0.lock().get(&group).cloned().unwrap_or_default()
    }

    pub(super) fn set(&self, group: GroupId, references: Vec<LostReference>) {
        self.0.lock().insert(group, references);
    }

    pub(super) fn clear(&self, group: GroupId) {
        self.0.lock().remove(&group);
    }
}

/// At most [`REFERENCES_MAX`] references to these blobs, from the local replica.
pub(crate) async fn find(
    groups: &Arc<dyn Consensus>,
    group: GroupId,
    blobs: &[BlobId],
) -> Result<Vec<LostReference>, QueryError> {
    let mut search = Search {
        groups,
        group,
        blobs: blobs.iter().copied().take(REFERENCES_MAX).collect(),
        found: Vec::new(),
    };
    search.in_mailboxes().await?;
    search.in_deleted_mail().await?;

    // Other rows are read only for the blobs that no message explains.
    search.drop_explained();
    if !search.blobs.is_empty() {
        search.in_queue().await?;
        search.in_records().await?;
        search.drop_explained();
    }
    for blob in search.blobs.clone() {
        search.note(blob, Owner::Unknown);
    }
    Ok(search.found)
}

struct Search<'a> {
    groups: &'a Arc<dyn Consensus>,
    group: GroupId,
    blobs: BTreeSet<BlobId>,
    found: Vec<LostReference>,
}

impl Search<'_> {
    async fn in_mailboxes(&mut self) -> Result<(), QueryError> {
        let mut after = None;
        loop {
            let page = self
                .read(|view| Reader::new(view).all_mailboxes(after, PAGE_ROWS))
                .await?;
            let Some(last) = page.last() else { return Ok(()) };
            after = Some(last.guid);
            for mailbox in page {
                self.in_messages(mailbox.account, Some(mailbox.guid)).await?;
            }
        }
    }

    async fn in_deleted_mail(&mut self) -> Result<(), QueryError> {
        let mut after = None;
        while let Some(account) = self.read(|view| retention::next_account(view, after)).await? {
            self.in_messages(account, None).await?;
            after = Some(account);
        }

        let mut after = None;
        loop {
            let page = self
                .read(|view| retention::deleted_mailboxes(view, after, PAGE_ROWS))
                .await?;
            let Some(last) = page.last() else { return Ok(()) };
            after = Some(last.mailbox.guid);
            for row in page {
                self.in_messages(row.mailbox.account, Some(row.mailbox.guid)).await?;
            }
        }
    }

    /// Searches one mailbox, or without one the account's expunged messages.
    async fn in_messages(&mut self, account: AccountId, mailbox: Option<MailboxGuid>) -> Result<(), QueryError> {
        let mut after = mailbox.map(|mailbox| Location::Mailbox(mailbox, Uid(0)));
        loop {
            let page = self.read(|view| retention::page(view, account, mailbox.as_slice(), after, PAGE_ROWS));
            let mut page = page.await?;
            let Some(last) = page.last() else { return Ok(()) };
            after = Some(last.location);

            page.retain(|found| self.blobs.contains(&found.message.blob));
            for found in page {
                let message = Message {
                    account,
                    location: found.location,
                    guid: found.message.guid,
                    uid: found.message.uid,
                    mailbox_name: self.read(|view| mailbox_name(view, found.mailbox)).await?,
                    is_deleted: found.deleted.is_some(),
                };
                self.note(found.message.blob, Owner::Message(message));
            }
        }
    }

    async fn in_queue(&mut self) -> Result<(), QueryError> {
        let mut after = None;
        loop {
            let page = self.read(|view| Reader::new(view).queue(after, PAGE_ROWS)).await?;
            let Some(last) = page.last() else { return Ok(()) };
            after = Some(last.id);
            for entry in page {
                self.note(entry.blob, Owner::Queued(entry.id));
            }
        }
    }

    async fn in_records(&mut self) -> Result<(), QueryError> {
        let mut after = None;
        while let Some((account, _)) = self.read(|view| Reader::new(view).accounts(after, 1)).await?.pop() {
            for kind in self.read(|view| Reader::new(view).records(account).kinds()).await? {
                self.in_records_of(account, &kind).await?;
            }
            after = Some(account);
        }
        Ok(())
    }

    async fn in_records_of(&mut self, account: AccountId, kind: &str) -> Result<(), QueryError> {
        let mut after: Option<String> = None;
        loop {
            let page = self.read(|view| {
                let records = Reader::new(view).records(account);
                records.list(kind, "", after.as_deref(), PAGE_ROWS)
            });
            let page = page.await?;
            for record in page.records {
                if let Some(blob) = record.value.blob() {
                    self.note(blob, Owner::Record(account, format!("{kind}/{}", record.name)));
                }
                after = Some(record.name);
            }
            if !page.more {
                return Ok(());
            }
        }
    }

    /// One short read, after which the replica's other work gets its turn.
    async fn read<T: Send>(
        &self,
        read: impl FnOnce(&dyn KvRead) -> Result<T, ReadError> + Send,
    ) -> Result<T, QueryError> {
        tokio::task::yield_now().await;
        self.groups.query(self.group, read).await
    }

    fn note(&mut self, blob: BlobId, owner: Owner) {
        if self.blobs.contains(&blob) && self.found.len() < REFERENCES_MAX {
            self.found.push(LostReference { blob, owner });
        }
    }

    fn drop_explained(&mut self) {
        for reference in &self.found {
            self.blobs.remove(&reference.blob);
        }
    }
}

fn mailbox_name(view: &dyn KvRead, mailbox: MailboxGuid) -> Result<Option<String>, ReadError> {
    let reader = Reader::new(view);
    let row = match reader.mailbox(mailbox)? {
        Some(row) => Some(row),
        None => reader.deleted_mailbox(mailbox)?.map(|deleted| deleted.mailbox),
    };
    Ok(row.map(|row| row.name.to_string()))
}

/// The most references that are kept for one group. The others show once these are given up.
const REFERENCES_MAX: usize = 1000;
/// The rows of one read.
const PAGE_ROWS: usize = 500;
