//! One pass of following, with the lock on the target and the thinning of points.
//!
//! A provider charges for requests, so the lock on a bucket is kept from one pass to the next. While it is held, no
//! prune deletes what the base refers to. With a new lock, the base is valid if its snapshot still exists.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use admin_client::{Client, Exit, Failure};
use tokio::time::{Instant, timeout};

use crate::access::Access;
use crate::catalog::Snapshot;
use crate::create::{Base, Difference, Suspects, Unread};
use crate::prune::thinned;
use crate::repository::{Lock, PageCache, Repository};
use crate::schedule::Settings;

pub(super) struct Copier {
    client: Client,
    settings: Settings,
    pub(super) target: String,
    cluster: String,
    pages: PageCache,
    base: Option<Base>,
    lease: Option<Lease>,
    /// The snapshots that were published or read, by id, so that thinning reads each once.
    snapshots: BTreeMap<String, Snapshot>,
    thinned: Instant,
    audit_copied: Option<Instant>,
}

/// What a pass has left undone.
#[derive(Debug, Default)]
pub(super) struct Passed {
    /// The ids of the accounts that the next pass must look at.
    pub(super) remaining: BTreeSet<String>,
    /// Why one of them could not be read. `None` if only their groups do not answer.
    pub(super) problem: Option<String>,
}

/// A locked target.
struct Lease {
    repository: Repository,
    lock: Lock,
    /// When it was last asked whether a prune waits.
    reviewed: Instant,
    used: Instant,
    /// Whether it ends with this pass.
    is_wanted: bool,
}

impl Copier {
    pub(super) fn new(client: Client, settings: Settings, target: String, cluster: String) -> Self {
        Self {
            client,
            settings,
            target,
            cluster,
            pages: PageCache::default(),
            base: None,
            lease: None,
            snapshots: BTreeMap::new(),
            thinned: Instant::now(),
            audit_copied: None,
        }
    }

    /// Publishes a point, if anything has changed. `confirmed` is a time that has certainly come.
    pub(super) async fn pass(&mut self, suspects: &Suspects, confirmed: u64) -> Result<Passed, Failure> {
        let mut result = self.attempt(suspects, confirmed).await;
        if matches!(result, Ok(None)) {
            result = self.attempt(suspects, confirmed).await;
        }

        if result.is_err() || self.lease.as_ref().is_some_and(|lease| lease.is_wanted) {
            self.release().await;
        }
        result?.ok_or_else(|| Failure::new(Exit::TryAgain, "the target was pruned meanwhile"))
    }

    /// Releases a lock that has not been used for a while.
    pub(super) async fn rest(&mut self) {
        if self.lease.as_ref().is_some_and(|it| it.used.elapsed() >= IDLE_LEASE) {
            self.release().await;
        }
    }

    /// A lock that cannot be deleted expires.
    pub(super) async fn release(&mut self) {
        if let Some(lease) = self.lease.take() {
            let _ = timeout(RELEASE_TIMEOUT, lease.lock.release()).await;
        }
    }

    /// `None` if the target no longer has the base. The next attempt reads another.
    async fn attempt(&mut self, suspects: &Suspects, confirmed: u64) -> Result<Option<Passed>, Failure> {
        let mut base = match self.base.take() {
            Some(base) => base,
            None => {
                // The lock must be younger than the base, or it would not show that the base is whole.
                self.release().await;
                Base::load(&self.open(true).await?, &self.cluster).await?
            }
        };

        let result = self.follow(&mut base, suspects, confirmed).await;
        if !matches!(result, Ok(None)) {
            self.base = Some(base);
        }
        result
    }

    async fn follow(
        &mut self,
        base: &mut Base,
        suspects: &Suspects,
        confirmed: u64,
    ) -> Result<Option<Passed>, Failure> {
        let mut difference = base.compare(&self.client, self.settings.exclusions(), suspects).await?;
        let mut passed = Passed {
            remaining: std::mem::take(&mut difference.unreadable),
            problem: None,
        };
        if !difference.is_empty {
            let Some(failed) = self.publish(base, difference, confirmed).await? else {
                return Ok(None);
            };
            passed.problem = failed.values().find_map(Clone::clone);
            passed.remaining.extend(failed.into_keys());
        }

        base.is_compared = true;
        Ok(Some(passed))
    }

    /// Returns what [`Base::advance`] does, or `None` if the target no longer has the base.
    async fn publish(
        &mut self,
        base: &mut Base,
        difference: Difference,
        confirmed: u64,
    ) -> Result<Option<Unread>, Failure> {
        if !self.lock(&base.snapshot.id).await? {
            return Ok(None);
        }
        let Some(lease) = &mut self.lease else { return Ok(None) };

        let copies_audit_log = self.audit_copied.is_none_or(|time| time.elapsed() >= AUDIT_INTERVAL);
        let target = (&lease.repository, &lease.lock);
        let failed = base.advance(&self.client, target, difference, copies_audit_log).await?;
        lease.used = Instant::now();
        if copies_audit_log {
            self.audit_copied = Some(Instant::now());
        }
        self.snapshots.insert(base.snapshot.id.clone(), base.snapshot.clone());

        if self.thinned.elapsed() >= THINNING_INTERVAL {
            self.thinned = Instant::now();
            let repository = lease.repository.clone();
            // The point is safe. If this keeps failing, so does the schedule's prune, which reports it.
            let _ = self.thin(&repository, confirmed).await;
        }
        Ok(Some(failed))
    }

    /// Makes sure of a lock, and returns whether the snapshot with this id is whole under it.
    async fn lock(&mut self, base: &str) -> Result<bool, Failure> {
        if self.lease.as_ref().is_some_and(|lease| lease.lock.check().is_err()) {
            self.release().await;
        }
        if let Some(lease) = &mut self.lease {
            check_uplink(&self.target).await?;
            if lease.reviewed.elapsed() >= REVIEW_INTERVAL {
                lease.is_wanted = lease.lock.is_wanted().await?;
                lease.reviewed = Instant::now();
            }
            return Ok(true);
        }

        // The folder of a disk that is not mounted must not get a lock.
        let is_folder = self.target.starts_with('/');
        let repository = self.open(is_folder).await?;
        let lock = Lock::acquire_yielding(&repository).await?;
        self.lease = Some(Lease {
            repository: repository.clone(),
            lock,
            reviewed: Instant::now(),
            used: Instant::now(),
            is_wanted: is_folder,
        });
        repository.has_snapshot(base).await
    }

    async fn open(&self, checks_header: bool) -> Result<Repository, Failure> {
        check_uplink(&self.target).await?;
        let access = Access::of_schedule(&self.client, &self.settings).await?;
        let mut repository = match checks_header {
            true => Repository::open(&self.target, &access).await?,
            false => Repository::open_unchecked(&self.target, &access)?,
        };
        repository.pages = Some(self.pages.clone());
        Ok(repository)
    }

    /// Deletes the snapshots of old points. That takes nothing from a backup or a restore which has read one of them.
    async fn thin(&mut self, repository: &Repository, confirmed: u64) -> Result<(), Failure> {
        let ids = repository.snapshot_ids().await?;
        self.snapshots.retain(|id, _| ids.contains(id));
        let unknown: Vec<String> = ids.into_iter().filter(|id| !self.snapshots.contains_key(id)).collect();
        for snapshot in repository.read_snapshots(unknown).await?.0 {
            self.snapshots.insert(snapshot.id.clone(), snapshot);
        }

        let mut own: Vec<Snapshot> = self.snapshots.values().cloned().collect();
        own.retain(|it| it.cluster == self.cluster && it.scope.is_none());
        let removed = thinned(&own, self.settings.keep_last(), confirmed);
        repository.delete_snapshots(&removed).await
    }
}

async fn check_uplink(target: &str) -> Result<(), Failure> {
    match objects::reason_to_wait(target).await {
        Some(cause) => {
            let text = format!("it waits for an unmetered uplink, because {cause}");
            Err(Failure::new(Exit::TryAgain, text))
        }
        None => Ok(()),
    }
}

/// Taking and releasing the lock costs five requests, and this bounds how often that happens.
const IDLE_LEASE: Duration = Duration::from_secs(120);
/// Shorter than the usual gap between passes. A survivor's passes are more frequent, and do not ask more often.
const REVIEW_INTERVAL: Duration = Duration::from_secs(30);
const RELEASE_TIMEOUT: Duration = Duration::from_secs(5);
const THINNING_INTERVAL: Duration = Duration::from_secs(20 * 60);
/// The audit log is read whole, so points in between share that of an earlier one.
const AUDIT_INTERVAL: Duration = Duration::from_secs(3600);
