//! Renews this node's cluster certificate once half of its lifetime has passed.
//!
//! The authority's key is in every replica of the directory, so a renewal needs no quorum and no peer. A node that was
//! off until after its certificate expired renews it while it starts.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use core_types::UnixMillis;
use parking_lot::Mutex;
use transport::{Authority, NodeIdentity};

use crate::files::{self, IDENTITY};
use crate::{Cluster, upgrade};

/// How often the certificate's end is compared with the clock. A node with an expired one waits this long to start.
const INTERVAL: Duration = Duration::from_secs(1);

type Failure = Box<dyn Error + Send + Sync>;

/// The state of the renewal.
#[derive(Debug, Default)]
pub struct Renewal {
    error: Mutex<Option<String>>,
    /// Held while the file `identity` is written, so that no write puts an older certificate back.
    file: Mutex<()>,
}

impl Renewal {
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
    }
}

async fn renew(cluster: &Cluster) -> Result<(), Failure> {
    let (identity, now) = (cluster.transport.identity(), latest_time(cluster));
    if !identity.is_due_for_renewal(now) {
        return Ok(());
    }
    let row = cluster.store.directory().query(|reader| reader.cluster()).await?;
    let row = row.ok_or("this node's replica of the directory is empty")?;
    let authority = Authority::load(&row.ca_certificate, &row.ca_key)?;
    let renewed = identity.renewed(&authority, now, cluster.entropy.as_ref())?;
    if renewed.expires() <= identity.expires() {
        return Err("a node's clock is beyond the last date that a certificate can have".into());
    }
    let _file = cluster.health.certificate.file.lock();
    write(cluster, &renewed)?;
    cluster.transport.set_identity(renewed)?;
    tracing::info!("this node's cluster certificate was renewed");
    Ok(())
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
pub(crate) fn rewrite_identity(cluster: &Cluster) -> Result<(), Failure> {
    let _file = cluster.health.certificate.file.lock();
    write(cluster, &cluster.transport.identity())
}

fn write(cluster: &Cluster, identity: &NodeIdentity) -> Result<(), Failure> {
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
