//! The lease that lets one node order at a time.
//!
//! Its holder rewrites the record every few seconds. Another node takes over once it has seen the record unchanged for
//! [`LEASE_TIME`] on its own timer, so no clocks are compared. The holder's writes are conditional on the record, so one
//! that was only slow changes nothing.

use std::time::Duration;

use directory::{Directory, RecordError, RecordType, Typed};
use serde::{Deserialize, Serialize};
use state::records::{MergePolicy, Scope};

use crate::HOUR;
use crate::records::{Certificate, CertificateId, put};

/// The cluster's one lease.
#[derive(Default, Serialize, Deserialize)]
pub struct LeaseRecord {
    pub(crate) holder: Option<Holder>,
    /// When the orders of the last hour began.
    orders: Vec<u64>,
}

impl RecordType for LeaseRecord {
    const KIND: &'static str = "acme-lease";
    const POLICY: MergePolicy = MergePolicy::NeedsQuorum;
}

/// The order in progress.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Holder {
    /// Random, and different for each order.
    pub(crate) id: u64,
    pub(crate) node: u64,
    pub(crate) name: String,
    pub(crate) heartbeats: u64,
    pub(crate) challenge: Option<Challenge>,
    pub(crate) is_rsa: bool,
}

impl Holder {
    pub(crate) fn certificate(&self) -> CertificateId {
        CertificateId::new(&self.name, self.is_rsa)
    }
}

/// What the authority looks for (RFC 8555 8).
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Challenge {
    pub(crate) is_dns: bool,
    pub(crate) token: String,
    /// The body of the HTTP response, or the text of the TXT record.
    pub(crate) response: String,
}

impl LeaseRecord {
    pub(crate) async fn load(directory: &Directory) -> Result<Typed<Self>, RecordError> {
        directory.load(&Scope::Cluster, "").await
    }

    /// Whether one more order stays within the hourly limit.
    pub(crate) fn may_order(&self, now: u64) -> bool {
        self.orders.iter().filter(|began| began.abs_diff(now) < HOUR).count() < ORDERS_PER_HOUR_MAX
    }
}

/// Why the holder could not write.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LeaseError {
    #[error("another node has taken over the order")]
    Lost,
    #[error(transparent)]
    Record(#[from] RecordError),
}

/// The lease, while this node holds it.
pub(crate) struct Lease {
    directory: Directory,
    id: u64,
}

/// A change to the certificate that is being ordered.
type Update<'a> = &'a (dyn Fn(&mut Certificate) + Sync);

impl Lease {
    /// Takes the lease, unless it was written since it was `seen`.
    pub(crate) async fn acquire(
        directory: &Directory,
        mut seen: Typed<LeaseRecord>,
        holder: Holder,
        now: u64,
    ) -> Result<Self, RecordError> {
        let id = holder.id;
        seen.value.holder = Some(holder);
        seen.value.orders.retain(|began| began.abs_diff(now) < HOUR);
        seen.value.orders.push(now);
        directory.save(&Scope::Cluster, seen).await?;
        let directory = directory.clone();
        Ok(Self { directory, id })
    }

    /// Keeps the lease, and returns when it is lost.
    pub(crate) async fn hold(&self) {
        loop {
            tokio::time::sleep(HEARTBEAT_INTERVAL).await;
            if matches!(self.write(None, None).await, Err(LeaseError::Lost)) {
                return;
            }
        }
    }

    /// Lets every node answer a challenge.
    pub(crate) async fn publish(&self, challenge: &Challenge) -> Result<(), LeaseError> {
        self.write(Some(challenge), None).await
    }

    /// Stores the result of the order and releases the lease, both or neither.
    pub(crate) async fn release(&self, update: Update<'_>) -> Result<(), LeaseError> {
        self.write(None, Some(update)).await
    }

    /// Retries, as a heartbeat or a command may write at the same time, and an election may intervene.
    async fn write(&self, challenge: Option<&Challenge>, update: Option<Update<'_>>) -> Result<(), LeaseError> {
        for _ in 1..WRITE_ATTEMPTS {
            match self.try_write(challenge, update).await {
                Err(LeaseError::Record(_)) => tokio::time::sleep(WRITE_PAUSE).await,
                settled => return settled,
            }
        }
        self.try_write(challenge, update).await
    }

    async fn try_write(&self, challenge: Option<&Challenge>, update: Option<Update<'_>>) -> Result<(), LeaseError> {
        self.directory.confirm().await.map_err(RecordError::from)?;
        let mut lease = LeaseRecord::load(&self.directory).await?;
        let holder = lease.value.holder.take().filter(|holder| holder.id == self.id);
        let mut holder = holder.ok_or(LeaseError::Lost)?;
        let mut changes = Vec::new();
        if let Some(update) = update {
            let id = holder.certificate();
            let mut certificate = id.load(&self.directory).await?;
            update(&mut certificate.value);
            changes.push(id.address(put(&certificate)?));
        } else {
            holder.heartbeats += 1;
            holder.challenge = challenge.cloned().or(holder.challenge);
            lease.value.holder = Some(holder);
        }
        changes.push(put(&lease)?);
        self.directory.change_records(changes).await?;
        Ok(())
    }
}

/// How long an unchanged lease counts as held. It outlasts an election.
pub(crate) const LEASE_TIME: Duration = Duration::from_secs(20);
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(5);
const WRITE_ATTEMPTS: u32 = 5;
const WRITE_PAUSE: Duration = Duration::from_millis(500);
/// Orders of the whole cluster. Let's Encrypt allows an account 300 in three hours.
pub(crate) const ORDERS_PER_HOUR_MAX: usize = 90;
