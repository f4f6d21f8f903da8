//! Keeps this node's identity current: renews its certificate once half of its lifetime has passed, and replaces
//! certificate and key when the directory asks for that.
//!
//! The authority's key is in every replica of the directory, so a renewal needs no quorum and no peer. A node that was
//! off until after its certificate expired renews it while it starts.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use core_types::UnixMillis;
use directory::Typed;
use directory::cluster_keys::{self, AuthorityKey, MemberKey};
use parking_lot::Mutex;
use state::records::Scope;
use transport::{Authority, NodeIdentity};

use crate::error::ClusterError;
use crate::files::{self, IDENTITY};
use crate::{Cluster, upgrade};

/// How often the certificate's expiry is checked. A node with an expired certificate waits this long to start.
const INTERVAL: Duration = Duration::from_secs(1);

/// The state of the renewal.
#[derive(Debug, Default)]
pub struct Renewal {
    error: Mutex<Option<String>>,
    /// Held while the file `identity` is written, so that no write puts an older certificate back.
    file: Mutex<()>,
    /// Whether the directory may ask for a rotation that this node has not done.
    is_unchecked: AtomicBool,
}

impl Renewal {
    /// Makes the next pass compare the identity with the directory.
    pub(crate) fn check_soon(&self) {
        self.is_unchecked.store(true, Ordering::Release);
    }

    /// Why the certificate is not renewed although it is due.
    #[must_use]
    pub fn error(&self) -> Option<String> {
        self.error.lock().clone()
    }
}

/// Renews the certificate whenever it is due.
pub(crate) async fn run(cluster: Arc<Cluster>) {
    let worker = cluster.workers.register("node-certificate");
    loop {
        worker.tick(INTERVAL).await;
        let run = worker.start();
        let error = renew(&cluster).await.err().map(|error| error.to_string());
        let previous = std::mem::replace(&mut *cluster.health.certificate.error.lock(), error.clone());
        if let Some(error) = error {
            run.fail(&error);
            if previous.is_none() {
                tracing::warn!(error, "cannot renew this node's cluster certificate; retrying");
            }
        }
        if cluster.health.certificate.is_unchecked.swap(false, Ordering::AcqRel)
            && let Err(error) = rotate(&cluster).await
        {
            run.fail(&error);
            tracing::debug!(%error, "cannot replace this node's key or certificate; retrying");
            cluster.health.certificate.check_soon();
        }
    }
}

/// Renews the certificate if it is due. The key stays the same.
async fn renew(cluster: &Cluster) -> Result<(), ClusterError> {
    let identity = cluster.transport.identity();
    let now = latest_time(cluster);
    if !identity.is_due_for_renewal(now) {
        return Ok(());
    }
    let stored = cluster.store.directory().query(cluster_keys::authority).await?;
    let stored = stored.ok_or(ClusterError::NoAuthority)?;
    let authority = Authority::load(&stored.certificate, &stored.key)?;
    let renewed = identity.renewed(&authority, now, cluster.entropy.as_ref())?;
    if renewed.expires() <= identity.expires() {
        return Err(ClusterError::ClockBeyondCertificates);
    }
    install(cluster, renewed)?;
    tracing::info!("this node's cluster certificate was renewed");
    Ok(())
}

/// Installs a new key, or a certificate from a new authority, and then records that in the directory.
///
/// After a crash between the two steps, peers accept the new key as the successor of the recorded one, and the next
/// pass records it.
async fn rotate(cluster: &Cluster) -> Result<(), ClusterError> {
    if pending_rotation(cluster).await?.is_none() {
        return Ok(());
    }
    // A replica that is catching up replays old requests and authorities, so only a confirmed state counts.
    let directory = cluster.store.directory();
    directory.confirm().await?;
    let Some((stored, mut record)) = pending_rotation(cluster).await? else {
        return Ok(());
    };
    let authority = Authority::load(&stored.certificate, &stored.key)?;
    let identity = cluster.transport.identity();
    let now = latest_time(cluster);
    let entropy = cluster.entropy.as_ref();
    let recorded = record.value.key.unwrap_or_else(|| identity.first_key());
    // The recorded key is not part of this identity, as after the restore of an old file. Peers refuse such a node.
    if !identity.matches(&recorded) && cluster.members.seed().nodes.len() > 1 {
        return Err(ClusterError::KeyReplaced);
    }
    if record.value.is_due && recorded == identity.key().public() {
        install(cluster, identity.rekeyed(&authority, now, entropy)?)?;
        tracing::info!("this node's key was replaced");
    } else if identity.authority() != authority.certificate() {
        install(cluster, identity.renewed(&authority, now, entropy)?)?;
        tracing::info!("this node has a certificate from the cluster's new authority");
    }
    let key = cluster.transport.identity().key().public();
    if key != recorded {
        record.value.key = Some(key);
        record.value.since = Some(cluster.clock.now().0);
    }
    record.value.is_due = false;
    record.value.issuer = stored.issuer();
    Ok(directory.save(&Scope::Cluster, record).await?)
}

/// The authority and this node's key record, or `None` if the identity in use already matches both.
async fn pending_rotation(cluster: &Cluster) -> Result<Option<(AuthorityKey, Typed<MemberKey>)>, ClusterError> {
    let directory = cluster.store.directory();
    let identity = cluster.transport.identity();
    let Some(authority) = directory.query(cluster_keys::authority).await? else {
        return Ok(None);
    };
    let record = directory
        .load::<MemberKey>(&Scope::Cluster, &identity.node().to_string())
        .await?;
    let is_settled = !record.value.is_due
        && record.value.key.unwrap_or_else(|| identity.first_key()) == identity.key().public()
        && record.value.issuer == authority.issuer()
        && identity.authority() == authority.certificate;
    Ok((!is_settled).then_some((authority, record)))
}

/// Stores an identity and then puts it into use, so that no peer sees an identity that a crash could lose.
fn install(cluster: &Cluster, identity: NodeIdentity) -> Result<(), ClusterError> {
    debug_assert_eq!(identity.node(), cluster.identity.node(), "I26: a node must keep its id");
    let _file = cluster.health.certificate.file.lock();
    write(cluster, &identity)?;
    Ok(cluster.transport.set_identity(identity)?)
}

/// The time by the clock that is furthest ahead. Peers judge the certificate by their clocks, and an early renewal
/// does no harm.
fn latest_time(cluster: &Cluster) -> UnixMillis {
    let (skews, _) = cluster.clocks.skews();
    let lead = skews.iter().filter(|skew| skew.is_ahead).map(|skew| skew.by).max();
    let lead = u64::try_from(lead.unwrap_or_default().as_millis()).unwrap_or(u64::MAX);
    cluster.clocks.system_time().saturating_add(lead)
}

/// Stores the identity in use in the format of the data directory's level.
pub(crate) fn rewrite_identity(cluster: &Cluster) -> Result<(), ClusterError> {
    let _file = cluster.health.certificate.file.lock();
    write(cluster, &cluster.transport.identity())
}

fn write(cluster: &Cluster, identity: &NodeIdentity) -> Result<(), ClusterError> {
    let disk = cluster.disk.as_ref();
    let bytes = match upgrade::stored_level(disk) {
        Some(2..) => identity.to_upgraded_bytes()?,
        _ => identity.to_bytes()?,
    };
    if files::read_sealed(disk, IDENTITY).ok().flatten().as_ref() != Some(&bytes) {
        files::write_sealed(disk, IDENTITY, &bytes)?;
    }
    Ok(())
}
