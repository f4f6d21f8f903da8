//! Notices when the target of the schedule loses its last complete backup, and when it has that backup again.
//!
//! Only the node that makes the backups looks: another node may have another folder under the same path. The cluster
//! is told only of a change. Not here: the contents of a backup, which a verification reads.

use std::path::Path;
use std::time::Duration;

use admin_api::backup::{self as api, BackupEvent, target_name};
use admin_api::endpoints;
use admin_client::{Client, Exit, Failure};
use core_types::BoxFuture;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

use super::{Role, Settings, report};
use crate::access::Access;
use crate::catalog::Snapshot;
use crate::repository::{Presence, Repository};

/// A node's watch over the target of the schedule.
#[derive(Debug)]
pub struct Watch {
    client: Client,
    /// The settings under which the other fields were filled.
    settings: Settings,
    /// When the settings were last read.
    polled: Option<Instant>,
    /// Whether this node makes the backups, and when that was found.
    is_primary: Option<(Instant, bool)>,
    /// When a bucket was last asked.
    bucket_asked: Option<Instant>,
    /// A look at a folder that has not returned. No other begins, so a hung mount holds only one thread.
    hung: Option<JoinHandle<Result<Presence, Failure>>>,
}

impl Watch {
    /// The watch of the node with this data directory.
    #[must_use]
    pub fn new(data_dir: &Path) -> Self {
        Self {
            client: Client::of_node(data_dir),
            settings: Settings::default(),
            polled: None,
            is_primary: None,
            bucket_asked: None,
            hung: None,
        }
    }

    /// Looks at the target if that is due. After a failure, the next look tries again.
    pub fn poll(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            if !is_recent(self.polled, FOLDER_INTERVAL) {
                self.polled = Some(Instant::now());
                self.compare().await;
            }
        })
    }

    /// Compares the target with what the cluster has recorded. `None` if that was not possible, or not this node's job.
    async fn compare(&mut self) -> Option<()> {
        let settings = Settings::read(&self.client).await.ok()?;
        if settings != self.settings {
            self.settings = settings;
            self.is_primary = None;
            self.bucket_asked = None;
            self.hung = None;
        }

        let target = self.settings.text(&api::TARGET)?.to_owned();
        if is_recent(self.bucket_asked, BUCKET_INTERVAL) || !self.is_primary(ROLE_LIFETIME).await? {
            return None;
        }

        let known = self.client.call(endpoints::BACKUPS).await.ok()?;
        let known = known.into_iter().find(|known| known.target == target_name(&target))?;
        let began = known.last?;
        let presence = if target.starts_with('/') {
            self.look_at_folder(&target, began).await
        } else {
            self.look_at_bucket(&target, began).await?
        };
        let is_missing = match presence {
            Presence::Present => false,
            Presence::OnlyLater => !self.has_replacement(&target, began).await?,
            Presence::Absent => true,
        };

        if is_missing == known.is_missing() || !self.is_primary(Duration::ZERO).await? {
            return Some(());
        }
        let event = BackupEvent::Missing(is_missing.then_some(began));
        report(&self.client, &target, event).await.ok()
    }

    /// An answer up to `age_max` old is used again, because the status costs more than a look.
    async fn is_primary(&mut self, age_max: Duration) -> Option<bool> {
        if let Some((found, is_primary)) = self.is_primary
            && found.elapsed() < age_max
        {
            return Some(is_primary);
        }

        let status = self.client.call(endpoints::STATUS).await.ok()?;
        let is_primary = self.settings.role(&status) == Role::Primary;
        self.is_primary = Some((Instant::now(), is_primary));
        Some(is_primary)
    }

    /// A folder that cannot be read is of no use to a restore, so its backup counts as absent.
    async fn look_at_folder(&mut self, target: &str, began: u64) -> Presence {
        let mut look = match self.hung.take() {
            Some(look) if !look.is_finished() => look,
            _ => {
                let target = target.to_owned();
                tokio::spawn(async move { Repository::presence(&target, &Access::default(), began).await })
            }
        };

        match timeout(FOLDER_TIMEOUT, &mut look).await {
            Ok(Ok(Ok(presence))) => presence,
            Ok(_) => Presence::Absent,
            Err(_) => {
                self.hung = Some(look);
                Presence::Absent
            }
        }
    }

    /// `None` for a bucket that cannot be reached, or only over a metered line.
    async fn look_at_bucket(&mut self, target: &str, began: u64) -> Option<Presence> {
        self.bucket_asked = Some(Instant::now());
        if objects::reason_to_wait(target).await.is_some() {
            return None;
        }

        let access = Access::of_schedule(&self.client, &self.settings).await.ok()?;
        let look = Repository::presence(target, &access, began);
        timeout(BUCKET_TIMEOUT, look).await.ok()?.ok()
    }

    /// Whether a later snapshot is a complete backup. Its report may be on its way, or a wrong clock has dated it.
    async fn has_replacement(&self, target: &str, began: u64) -> Option<bool> {
        let access = Access::of_schedule(&self.client, &self.settings).await.ok()?;
        // A point is none: it trusts that the target still has the earlier files.
        let is_complete = |it: &Snapshot| !it.point && it.scope.is_none() && it.problems.is_empty();
        let ends_search = |it: &Snapshot| it.time < began || is_complete(it);
        let newest = async { Repository::open(target, &access).await?.find(None, ends_search).await };

        let newest: Result<Snapshot, Failure> = timeout(BUCKET_TIMEOUT, newest).await.ok()?;
        match newest {
            Ok(snapshot) => Some(snapshot.time >= began),
            // The bucket may have become unreachable.
            Err(failure) if failure.exit == Exit::Failed && !target.starts_with('/') => None,
            Err(_) => Some(false),
        }
    }
}

fn is_recent(time: Option<Instant>, interval: Duration) -> bool {
    time.is_some_and(|time| time.elapsed() < interval)
}

/// The least time between two looks at a folder.
const FOLDER_INTERVAL: Duration = Duration::from_secs(25);
/// The same for a bucket, whose provider charges for requests.
const BUCKET_INTERVAL: Duration = Duration::from_secs(3600);
/// How long a look at a folder may take. It is enough for a disk to spin up.
const FOLDER_TIMEOUT: Duration = Duration::from_secs(25);
/// How long a look at a bucket may delay a backup that is due.
const BUCKET_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a node relies on its role without asking for the status.
const ROLE_LIFETIME: Duration = Duration::from_secs(300);

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_later_backup_replaces_a_missing_one_and_a_point_does_not() {
        let dir = tempfile::tempdir().unwrap();
        let target = dir.path().join("target").to_str().unwrap().to_owned();
        let repository = Repository::open_or_create(&target, &Access::default()).await.unwrap();
        let watch = Watch::new(dir.path());

        for (time, point, is_replaced) in [
            (1000, false, false),
            (3000, true, false),
            (4000, false, true),
            (5000, true, true),
        ] {
            let snapshot = Snapshot {
                time,
                point,
                ..Snapshot::default()
            };
            repository.publish(&snapshot).await.unwrap();
            assert_eq!(watch.has_replacement(&target, 2000).await, Some(is_replaced), "{time}");
        }
    }
}
