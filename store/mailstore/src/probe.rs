//! The store's part in the probes with which a node tests itself.
//!
//! Invariant: no probe changes an account. Only [`MailStore::probe_write`] writes at all.

use core_types::{AccountId, BlobId, BoxFuture, Domain, EmailId, GroupId, KvRead, MailboxName, NodeId, Uid};
use directory::Account;
use state::command::{Delivery, NewMessage, Receipts};
use state::{MailboxOp, Refusal};
use tokio::time::Instant;

use crate::deliver::{DELIVER_TIMEOUT, target};
use crate::{GROUP_TIMEOUT, MailStore, StoreError};

/// No account has this id: ids are random.
const NOBODY: AccountId = AccountId([0; 16]);
/// The newest messages of a mailbox are looked for among so many UIDs.
const RECENT_UIDS: u32 = 16;
/// The accounts among which one is looked for that is at this site and is not being moved.
const ACCOUNTS_TRIED: usize = 16;

const PROBE_PREFIX: &str = "everpost probe ";

/// Whether a blob that nothing refers to was written by [`MailStore::probe_write`].
#[must_use]
pub fn is_probe_blob(content: &[u8]) -> bool {
    let guid = content.strip_prefix(PROBE_PREFIX.as_bytes());
    guid.is_some_and(|guid| guid.len() == 32 && guid.iter().all(u8::is_ascii_hexdigit))
}

impl MailStore {
    /// The mailbox groups of this site that have accounts.
    pub(crate) async fn groups_with_accounts(&self) -> Result<Vec<GroupId>, StoreError> {
        let site = self.own_site().await?;
        let rows = self.directory().query(|reader| reader.groups()).await?;
        let rows = rows.into_iter().filter(|row| row.site == site && row.account_count > 0);
        Ok(rows.map(|row| row.group).collect())
    }

    /// The groups that this node holds for its site. A front-only node takes one of the site's.
    pub async fn groups_to_probe(&self) -> Vec<GroupId> {
        let held = self.groups().groups_at_home();
        if !held.is_empty() {
            return held;
        }

        let accounts = self.directory().query(|reader| reader.accounts(None, ACCOUNTS_TRIED));
        for row in accounts.await.unwrap_or_default() {
            if !self.is_remote(row.group).await {
                return vec![row.group];
            }
        }
        Vec::new()
    }

    /// Whether the store would take a message for a domain now.
    ///
    /// # Errors
    /// What a delivery would fail with.
    pub async fn probe_delivery(&self, domain: &Domain) -> Result<(), StoreError> {
        let _admitted = self.admit_delivery()?;
        self.check_copies_possible(domain).await
    }

    /// Reads like a client of one of the group's accounts: the current state of its INBOX, and a recent message there.
    /// Returns false if this node has no such account.
    ///
    /// # Errors
    /// What that client would get.
    pub fn probe_read(&self, group: GroupId) -> BoxFuture<'_, Result<bool, StoreError>> {
        Box::pin(async move {
            let Some(account) = self.some_account_of(group).await? else {
                return Ok(false);
            };
            let mail = self.account(&account);
            mail.sync().await?;

            let Some(inbox) = mail.mailbox_by_name(&MailboxName::inbox()).await? else {
                return Ok(true);
            };
            let from = Uid(inbox.uid_next.0.saturating_sub(RECENT_UIDS));
            let Some(message) = mail.messages(inbox.guid, from, RECENT_UIDS as usize).await?.pop() else {
                return Ok(true);
            };

            // A request to the cold tier would leave the cluster.
            if self.is_local(group) && self.blobs().stub(message.blob).await?.is_none() {
                self.open_blob_in(group, message.blob).await?.read(0..1).await?;
            }
            Ok(true)
        })
    }

    async fn some_account_of(&self, group: GroupId) -> Result<Option<Account>, StoreError> {
        let mut ids = Vec::new();
        if self.is_local(group) {
            let read = |view: &dyn KvRead| state::mailbox::Reader::new(view).accounts(None, ACCOUNTS_TRIED);
            let rows = self.groups().query(group, read).await;
            ids = rows.map_err(|error| StoreError::Unavailable(error.to_string()))?;
        }

        let rows = self.directory().query(|reader| {
            if ids.is_empty() {
                return reader.accounts(None, ACCOUNTS_TRIED);
            }
            ids.iter()
                .filter_map(|(id, _)| reader.account(*id).transpose())
                .collect()
        });
        let row = rows.await?.into_iter().find(|row| row.active && row.group == group);
        Ok(row.map(|row| Account {
            id: row.account,
            address: row.address,
            group,
        }))
    }

    /// Stores a blob on the group's voters, and commits its delivery to an account that does not exist. Nothing refers to
    /// the blob then, so it is collected. Returns it with the nodes that have it.
    ///
    /// # Errors
    /// What a delivery would fail with.
    pub fn probe_write(&self, group: GroupId) -> BoxFuture<'_, Result<(BlobId, Vec<NodeId>), StoreError>> {
        Box::pin(async move {
            let guid = self.new_message_guid();
            let mut ingest = self.ingest_opaque();
            ingest.write(format!("{PROBE_PREFIX}{guid}").as_bytes()).await?;
            let probe = self.finish_ingest(ingest).await?;

            let message = NewMessage {
                blob: probe.blob(),
                size: probe.size(),
                email_id: EmailId(guid.0),
                internal_date: probe.received_at(),
                structure: probe.structure.clone(),
            };
            let holders = parking_lot::Mutex::new(Vec::new());
            let op = |receipts: Receipts, _: bool| {
                holders.lock().clone_from(&receipts.nodes);
                MailboxOp::Deliver(Delivery {
                    message: message.clone(),
                    receipts,
                    targets: vec![target(NOBODY, guid)],
                    enforce_quota: false,
                })
            };

            let deadline = Instant::now() + DELIVER_TIMEOUT;
            match self.store_and_propose(group, &probe, (deadline, false), &op).await {
                Ok(_) | Err(StoreError::Refused(Refusal::NoSuchAccount)) => Ok((probe.blob(), holders.into_inner())),
                Err(error) => Err(error),
            }
        })
    }

    /// Reads what another node's [`Self::probe_write`] has stored, from this node's replica and disk.
    ///
    /// # Errors
    /// The replica does not catch up, or the blob is not here.
    pub fn probe_read_back(&self, group: GroupId, blob: BlobId) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async move {
            let barrier = self.groups().read_barrier(group, GROUP_TIMEOUT).await;
            barrier.map_err(|error| StoreError::Unavailable(error.to_string()))?;

            let bytes = self.open_local(blob).await.ok_or(StoreError::BlobMissing(blob))?;
            bytes.read_all(0..bytes.size()).await.map(drop)
        })
    }
}
