//! Strict durability: a domain's new mail is refused unless three replicas of its group have the blob on disk.
//!
//! The copies are made before the op is proposed. A put pins the blob for longer than an op can take.

use std::collections::BTreeSet;

use core_types::limits::BLOB_COPIES;
use core_types::{Domain, GroupId, NodeId};
use directory::RecordType;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use serde::{Deserialize, Serialize};
use state::records::{MergePolicy, Scope};

use crate::{AccountMail, DeliverTo, EnvelopeFrom, Ingested, MailStore, StoreError};

const ACCOUNTS_PER_READ: usize = 500;

/// The field of a domain's storage policy that delivery needs. The crate `tier` writes the record.
#[derive(Default, Serialize, Deserialize)]
pub struct Policy {
    durability: String,
}

impl RecordType for Policy {
    const KIND: &'static str = "storage";
    const POLICY: MergePolicy = MergePolicy::NeedsQuorum;
}

impl MailStore {
    /// If the submitter or a recipient is in a strict domain, replicates the message for every recipient at this site,
    /// and returns it marked as strict. So a refusal comes before anyone has it, and the client's retry is no duplicate.
    /// `named` has the domains of further addresses, such as lists, that led to the recipients.
    ///
    /// # Errors
    /// [`StoreError::Unavailable`].
    pub async fn replicate_if_strict(
        &self,
        message: &Ingested,
        from: &EnvelopeFrom,
        recipients: &[DeliverTo],
        named: &[Domain],
    ) -> Result<Option<Ingested>, StoreError> {
        let accounts = || recipients.iter().flat_map(|recipient| &recipient.accounts);
        let mut domains = BTreeSet::from_iter(named);
        domains.extend(recipients.iter().map(|recipient| &recipient.address.domain));
        domains.extend(accounts().map(|account| &account.address.domain));
        domains.extend(
            from.submitter
                .and(from.reverse_path.as_ref())
                .map(|sender| &sender.domain),
        );
        if !message.is_strict && !self.is_any_strict(domains).await? {
            return Ok(None);
        }
        let groups: BTreeSet<GroupId> = accounts().map(|account| account.group).collect();
        for group in groups {
            if !self.is_remote(group).await {
                self.require_copies(group, message).await?;
            }
        }
        let mut message = message.clone();
        message.is_strict = true;
        Ok(Some(message))
    }

    /// Stores the blob on the group's replicas at its home site, and returns once three of them have it. Learners
    /// count, so a site of four nodes goes on without one.
    pub(crate) async fn require_copies(&self, group: GroupId, message: &Ingested) -> Result<(), StoreError> {
        let mut puts = FuturesUnordered::new();
        for node in self.home_replicas(group).await? {
            puts.push(self.inner.replicator.put_on(node, &message.sealed));
        }
        let mut copies = 0;
        while let Some(put) = puts.next().await {
            copies += usize::from(put.is_ok());
            if copies == BLOB_COPIES {
                return Ok(());
            }
        }
        tracing::warn!(%group, copies, "too few copies for a domain with strict durability");
        Err(too_few_copies(copies))
    }

    /// Whether the copies could be made now for each of a strict domain's accounts at this site. Writes nothing.
    pub(crate) async fn check_copies_possible(&self, domain: &Domain) -> Result<(), StoreError> {
        if !self.is_any_strict([domain].into()).await? {
            return Ok(());
        }

        let (rpc, health) = (&self.inner.rpc, self.inner.replicator.health());
        let can_store = |node: &NodeId| {
            let is_up = *node == rpc.node() || rpc.is_reachable(*node);
            is_up && health.condition(*node).stores_blobs()
        };
        for group in self.groups_with_accounts().await? {
            let copies = self.home_replicas(group).await?.into_iter().filter(can_store).count();
            if copies < BLOB_COPIES && self.has_account_in(group, domain).await? {
                return Err(too_few_copies(copies));
            }
        }
        Ok(())
    }

    async fn has_account_in(&self, group: GroupId, domain: &Domain) -> Result<bool, StoreError> {
        let mut after = None;
        loop {
            let read = self
                .directory()
                .query(|reader| reader.accounts(after, ACCOUNTS_PER_READ));
            let rows = read.await?;
            if rows
                .iter()
                .any(|row| row.group == group && row.address.domain == *domain)
            {
                return Ok(true);
            }
            match rows.last() {
                Some(last) => after = Some(last.account),
                None => return Ok(false),
            }
        }
    }

    async fn home_replicas(&self, group: GroupId) -> Result<Vec<NodeId>, StoreError> {
        let nodes = self.directory().query(|reader| {
            let mut nodes = Vec::new();
            if let Some(row) = reader.group(group)? {
                for node in row.voters.into_iter().chain(row.learners) {
                    if reader.node(node)?.is_some_and(|member| Some(member.site) == row.site) {
                        nodes.push(node);
                    }
                }
            }
            Ok(nodes)
        });
        Ok(nodes.await?)
    }

    async fn is_any_strict(&self, domains: BTreeSet<&Domain>) -> Result<bool, StoreError> {
        for domain in domains {
            let scope = Scope::Domain(domain.clone());
            let policy = self.directory().load::<Policy>(&scope, "").await;
            let policy = policy.map_err(|error| StoreError::Unavailable(error.to_string()))?;
            if policy.value.durability == "strict" {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

fn too_few_copies(copies: usize) -> StoreError {
    StoreError::Unavailable(format!(
        "strict durability needs {BLOB_COPIES} copies, and only {copies} can be made now"
    ))
}

impl AccountMail {
    /// Makes three copies of a message or blob that is to be stored, if the account's domain is strict.
    pub async fn replicate_if_strict(&self, message: &Ingested) -> Result<(), StoreError> {
        let store = self.store();
        if store.is_any_strict([&self.account().address.domain].into()).await? {
            store.require_copies(self.group(), message).await?;
        }
        Ok(())
    }
}
