//! Storage policies per domain: plain or compressed files, and a cold tier in a folder or S3.
//!
//! Each node applies the policies to its own files. The nodes of a site share one object for each cold blob, and
//! `mover` has the protocol that keeps one from deleting what another needs. Not here: stubs and reads (`blobstore`).

mod archive;
mod breaker;
mod mover;
mod old_key;
mod pass;
mod policy;
mod reads;
mod site;
mod wishes;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use admin_types::storage::{DomainStorage, StorageApply, StoragePass, StorageStatus};
use admin_types::{Check, HealthCode};
use blobstore::{BlobError, Fetcher};
use core_types::{BoxFuture, feature_level};
use directory::LookupError;
use mailstore::MailStore;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;
use transport::{NodeIdentity, Rpc, Service};
use worker::Worker;

pub use archive::Archive;
pub use policy::PolicyError;

use crate::mover::Mover;
use crate::pass::{Finished, Pass, Slice};
use crate::policy::Policies;
use crate::site::{ClaimService, Site};

/// The types of stored records, for the test of released formats.
#[doc(hidden)]
pub mod record_types {
    pub use crate::policy::PolicyRecord;
}

/// The storage policies of a node.
pub struct Tier {
    store: MailStore,
    fetcher: Fetcher,
    site: Arc<Site>,
    mover: Mover,
    state: Mutex<State>,
    requested: Notify,
}

#[derive(Default)]
struct State {
    passes_started: u64,
    /// An administrator wants a pass; `true` if it is to verify everything.
    request: Option<bool>,
    /// The ids of the keys whose objects that pass is to delete.
    old_keys: BTreeSet<String>,
    last_pass: Option<StoragePass>,
    sweep_error: Option<String>,
}

impl Tier {
    /// Attaches the tier to the store's blobs. Call it before the node's groups start.
    #[must_use]
    pub fn attach(store: MailStore, rpc: Arc<dyn Rpc>, identity: &NodeIdentity, archive: Archive) -> Arc<Self> {
        let (blobs, archive) = (store.blobs().clone(), Arc::new(archive));
        let site = Arc::new(Site::new(
            store.directory().clone(),
            Arc::clone(&rpc),
            identity,
            Arc::clone(&archive),
        ));
        blobs.set_tier(Arc::<Site>::clone(&site));
        Arc::new(Self {
            fetcher: Fetcher::new(blobs.clone(), rpc),
            mover: Mover::new(blobs, archive, Arc::<Site>::clone(&site)),
            store,
            site,
            state: Mutex::default(),
            requested: Notify::new(),
        })
    }

    /// The service that tells other nodes of this one's claims on objects.
    #[must_use]
    pub fn service(&self) -> Arc<dyn Service> {
        Arc::new(ClaimService(self.store.blobs().clone()))
    }

    /// The policies and the last pass.
    ///
    /// # Errors
    /// The directory cannot be read.
    pub fn status(&self) -> BoxFuture<'_, Result<StorageStatus, LookupError>> {
        Box::pin(async move {
            let directory = self.store.directory();
            let policies = policy::read_all(directory).await?;
            let domains = directory.query(|reader| reader.domains()).await?;
            let domains = domains.iter().map(|row| DomainStorage {
                domain: row.domain.to_string(),
                policy: policies.get(&row.domain).cloned().unwrap_or_default(),
            });
            Ok(StorageStatus {
                domains: domains.collect(),
                last_pass: self.state.lock().last_pass.clone(),
                lost: self.store.blobs().lost_in_tier().len() as u64,
            })
        })
    }

    /// Asks for a pass, and returns its number.
    pub fn request_pass(&self, request: StorageApply) -> u64 {
        let mut state = self.state.lock();
        *state.request.get_or_insert(false) |= request.verify;
        state.old_keys.extend(request.erase_key);
        self.requested.notify_one();
        state.passes_started + 1
    }

    /// The health checks that fail.
    #[must_use]
    pub fn checks(&self) -> Vec<Check> {
        let (state, mut checks) = (self.state.lock(), Vec::new());
        let pass_error = state.last_pass.as_ref().and_then(|pass| pass.error.as_ref());
        if let Some(error) = pass_error.or(state.sweep_error.as_ref()) {
            checks.push(
                HealthCode::StoragePolicyFailing.check(format!("this node cannot apply a storage policy: {error}.")),
            );
        }
        let lost = self.store.blobs().lost_in_tier();
        if let Some(first) = lost.first() {
            let message = format!(
                "{} messages are missing or corrupt in the cold tier, such as blob {first}.",
                lost.len()
            );
            checks.push(HealthCode::TierMessagesLost.check(message));
        }
        checks
    }

    /// Runs a pass when a policy changes, on request, and periodically. Does nothing on a node that never had a policy.
    pub fn apply_policies(self: Arc<Self>, worker: Worker) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            if let Err(error) = self.store.blobs().load_lost_in_tier().await {
                tracing::warn!(%error, "cannot read the list of lost objects; run `everpost storage apply --verify`");
            }
            // Clients read cold mail before the first poll.
            let deadline = Instant::now() + POLL;
            while !self.load_access().await && Instant::now() < deadline {
                tokio::time::sleep(START_POLL).await;
            }

            let (mut applied, mut due) = (Policies::new(), Instant::now());
            let mut verified_until = self.store.clock().now();
            loop {
                tokio::select! {
                    biased;
                    () = self.requested.notified() => {}
                    () = worker.tick(POLL) => {}
                }
                let run = worker.start();
                let Ok(policies) = policy::read_all(self.store.directory()).await else {
                    continue;
                };
                self.load_access().await;
                let has_used_tier = !policies.is_empty() || self.store.blobs().has_used_tier().await.unwrap_or(false);
                let is_due = policies != applied || (has_used_tier && Instant::now() >= due);
                let (number, request, old_keys) = {
                    let mut state = self.state.lock();
                    if !is_due && state.request.is_none() {
                        continue;
                    }
                    state.passes_started += 1;
                    (
                        state.passes_started,
                        state.request.take(),
                        std::mem::take(&mut state.old_keys),
                    )
                };
                let (began, now) = (Instant::now(), self.store.clock().now());
                let slice = match request {
                    Some(true) => Slice::All,
                    _ => Slice::between(verified_until, now, self.site.node()),
                };
                let Finished {
                    mut report,
                    has_postponed_verification,
                } = Pass::new(&self, &policies, slice, number).run().await;
                if request == Some(true) || !old_keys.is_empty() {
                    self.review_folders(&policies, &old_keys, &mut report).await;
                }
                let mut pause = began.elapsed().saturating_mul(PAUSE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX);
                if let Some(error) = &report.error {
                    run.fail(error);
                    tracing::warn!(%error, postponed = report.postponed, "cannot apply a storage policy");
                    pause = pause.min(RETRY_MAX);
                }
                if report.moved + report.recalled + report.converted > 0 {
                    let StoragePass {
                        moved,
                        recalled,
                        converted,
                        ..
                    } = report;
                    tracing::info!(moved, recalled, converted, "storage policies applied");
                }
                self.save_lost().await;
                self.state.lock().last_pass = Some(report);
                applied = policies;
                due = Instant::now() + pause;
                if !has_postponed_verification {
                    verified_until = now;
                }
            }
        })
    }

    /// Deletes the objects that no node of the site needs any more.
    pub fn delete_released(self: Arc<Self>, worker: Worker) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let mut pause = POLL;
            loop {
                worker.tick(pause).await;
                let (run, began) = (worker.start(), Instant::now());
                // Clients' reads find lost objects too.
                self.save_lost().await;
                let is_waiting = self.mover.sweep().await;
                // The same stubs can wait for hours.
                let factor = if matches!(is_waiting, Ok(true)) {
                    PAUSE_FACTOR
                } else {
                    0
                };
                pause = began.elapsed().saturating_mul(factor).clamp(POLL, SWEEP_PAUSE_MAX);
                let error = is_waiting.err().map(|error| error.to_string());
                if let Some(error) = &error {
                    run.fail(error);
                }
                self.state.lock().sweep_error = error;
            }
        })
    }

    /// Records what users have read on this node, for the domains whose tier goes by last access.
    pub fn record_reads(self: Arc<Self>, worker: Worker) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            loop {
                worker.tick(READS_INTERVAL).await;
                let run = worker.start();
                if let Err(error) = reads::record(&self.store, self.site.node()).await {
                    run.fail(&error);
                }
            }
        })
    }

    /// Deletes the objects under replaced keys, and reports the folders of other keys and clusters that remain.
    async fn review_folders(&self, policies: &Policies, old_keys: &BTreeSet<String>, report: &mut StoragePass) {
        for key_id in old_keys {
            if let Err(error) = old_key::erase(self, policies, key_id, report).await {
                report.error = Some(error.to_string());
            }
        }

        match old_key::foreign_folders(self, policies, report).await {
            Ok(folders) => report.foreign_folders = folders,
            // A verification needs no right to list the target.
            Err(error) if old_keys.is_empty() => tracing::warn!(%error, "cannot list the folders of a cold tier"),
            Err(error) => {
                report.error.get_or_insert_with(|| error.to_string());
            }
        }
    }

    /// Takes the access key that a recovery has stored. Returns whether the directory could be read.
    async fn load_access(&self) -> bool {
        let Ok(recovery) = self.store.directory().recovery().await else {
            return false;
        };
        self.mover.archive.set_access(recovery.tier_access);
        true
    }

    async fn save_lost(&self) {
        let level = self.store.groups().level().await;
        if level.is_ok_and(|level| level >= feature_level::NODE_HEALTH)
            && let Err(error) = self.store.blobs().save_lost_in_tier().await
        {
            tracing::debug!(%error, "the list of lost objects is not saved yet");
        }
    }
}

/// Fails while background work in a target has to wait for an unmetered uplink.
async fn check_uplink(target: &str) -> Result<(), BlobError> {
    match objects::reason_to_wait(target).await {
        Some(reason) => Err(failed(reason)),
        None => Ok(()),
    }
}

fn failed(error: impl std::fmt::Display) -> BlobError {
    BlobError::Tier(error.to_string())
}

/// Between two looks at the policies, and at the released stubs.
const POLL: Duration = Duration::from_secs(3);
const START_POLL: Duration = Duration::from_millis(50);
/// Reads are batched for this long. A node that stops forgets its last batch.
const READS_INTERVAL: Duration = Duration::from_secs(10);
/// A pass is followed by a pause of this many times its length.
const PAUSE_FACTOR: u32 = 50;
const PAUSE_MIN: Duration = Duration::from_secs(60);
const PAUSE_MAX: Duration = Duration::from_secs(24 * 3600);
const SWEEP_PAUSE_MAX: Duration = Duration::from_secs(30);
const RETRY_MAX: Duration = Duration::from_secs(3600);
