//! Subscribed calendars: read-only copies of feeds, which the leader of the account's group refreshes.
//!
//! A feed is read whole before its copy changes, so a bad one leaves the last good state. A node claims a refresh by
//! compare-and-set, so the cluster downloads a feed once.

mod download;

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use core_types::limits::{GROUPWARE_SUBSCRIPTIONS_MAX, SUBSCRIPTION_BYTES_MAX};
use core_types::{BoxFuture, Leads, UnixMillis, feature_level};
use directory::Conflict;
use directory::{Account, RecordType, Typed};
use futures_util::future::join_all;
use outbound::https::Client;
use serde::{Deserialize, Serialize};
use state::records::{Expected, MergePolicy, RecordChange, Version};
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use worker::Worker;

pub use self::download::feed_url;
use self::download::{Failure, download};
use crate::files::{Addition, Mode};
use crate::home::allow_if;
use crate::migration::line;
use crate::records::{COLLECTION, Path, digest, inline, scan};
use crate::{Boxed, Collection, Entry, Error, Groupware, Home, Kind, Object, Properties, Result, Rights, object_name};

/// How the last refresh of a subscribed calendar went, under its path.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct FeedStatus {
    /// A hash of the URL that the rest is about.
    source: String,
    /// When the last refresh began, in Unix milliseconds.
    attempted: u64,
    /// When the last successful one began.
    pub updated: Option<u64>,
    /// Why the last one failed: `unreachable`, `private`, `certificate`, `slow`, `refused`, `too_large`, `invalid`,
    /// `no_room` or `interrupted`.
    pub failure: Option<String>,
    /// The HTTP status or the parser's message.
    pub detail: String,
    /// The invalid entries that the last successful one left out.
    pub skipped: usize,
}

impl RecordType for FeedStatus {
    const KIND: &'static str = "groupware-subscription";
    const POLICY: MergePolicy = MergePolicy::IslandWins;
    const ENFORCE_QUOTA: bool = false;
}

impl FeedStatus {
    fn is_due(&self, now: UnixMillis, is_requested: bool) -> bool {
        let interval = match self.updated == Some(self.attempted) {
            _ if is_requested => REQUESTED_INTERVAL,
            true => REFRESH_INTERVAL,
            false => RETRY_INTERVAL,
        };
        Duration::from_millis(now.0.abs_diff(self.attempted)) >= interval
    }
}

/// A node's means to download feeds.
pub(crate) struct Downloads {
    client: OnceLock<Client>,
    permits: Semaphore,
}

impl Default for Downloads {
    fn default() -> Self {
        Self {
            client: OnceLock::new(),
            permits: Semaphore::new(DOWNLOADS_MAX),
        }
    }
}

impl Collection {
    /// Whether it is the copy of a feed.
    #[must_use]
    pub fn is_subscribed(&self) -> bool {
        self.properties.source.is_some()
    }

    /// The feed's URL. It may be a secret, so only the owner gets it.
    #[must_use]
    pub fn source(&self) -> Option<&str> {
        self.properties
            .source
            .as_deref()
            .filter(|_| self.rights == Rights::Owner)
    }

    /// How the last refresh went, if the user has the [`Self::source`].
    pub fn feed_status(&self) -> Boxed<'_, Option<FeedStatus>> {
        Box::pin(async move {
            let Some(source) = self.source() else { return Ok(None) };
            let mut status = self.home.load_status(&self.path, source).await?.value;
            // A node that has died or lost the store cannot note the cause.
            let age = Duration::from_millis(self.home.now().0.saturating_sub(status.attempted));
            if status.attempted > status.updated.unwrap_or(0) && age >= REFRESH_TIME {
                status.failure.get_or_insert_with(|| INTERRUPTED.to_owned());
            }
            Ok(Some(status))
        })
    }

    /// Starts a refresh, unless one began within the last minute. It goes on if the result is dropped.
    pub fn refresh(&self) -> Result<JoinHandle<()>> {
        allow_if(self.source().is_some())?;
        let (groupware, owner, name) = (self.home.0.groupware.clone(), self.owner().clone(), self.name.clone());
        Ok(tokio::spawn(async move {
            if let Err(error) = groupware.refresh(&owner, &name, true).await {
                let account = owner.address.to_string();
                tracing::warn!(account, %error, "cannot refresh a subscribed calendar");
            }
        }))
    }
}

impl Groupware {
    /// Downloads feeds with this client from now on, but only from public addresses. The future refreshes the
    /// subscriptions in the groups that this node leads, and never returns.
    pub fn run_subscriptions(&self, client: Client, leads: Leads, worker: Worker) -> BoxFuture<'static, ()> {
        self.inner.downloads.client.get_or_init(|| Client {
            timeout: DOWNLOAD_TIMEOUT,
            body_bytes_max: SUBSCRIPTION_BYTES_MAX,
            allow_private: false,
            ..client
        });
        let groupware = self.clone();
        Box::pin(async move {
            for pause in std::iter::once(START_DELAY).chain(std::iter::repeat(SWEEP_INTERVAL)) {
                tokio::time::sleep(pause).await;
                let run = worker.start();
                if let Err(error) = groupware.sweep(&leads).await {
                    run.fail(&error);
                }
            }
        })
    }

    pub(crate) async fn sweep(&self, leads: &Leads) -> Result<()> {
        let visit = |owner| async move { self.refresh_all(&owner).await };
        self.store().sweep_accounts(|group| leads(group), visit).await
    }

    /// It takes one local read if the account has no subscription.
    async fn refresh_all(&self, owner: &Account) -> Result<()> {
        let (mail, mut names) = (self.store().account(owner), Vec::new());
        let read = scan(&mail, COLLECTION, |record| {
            if Properties::decode(inline(&record)).source.is_some() {
                names.extend(Path::parse(&record.name).map(|(path, _)| path.name));
            }
        });
        read.await?;
        if names.is_empty() {
            return Ok(());
        }
        // Each sweep starts elsewhere, so that slow feeds do not always use up the account's time.
        let start = usize::from(u16::from_le_bytes(self.store().entropy().bytes())) % names.len();
        names.rotate_left(start);
        let end = Instant::now() + ACCOUNT_TIME;
        for names in names.chunks(DOWNLOADS_MAX / 2) {
            if Instant::now() >= end {
                break;
            }
            let refreshes: Vec<_> = names.iter().map(|name| self.refresh(owner, name, false)).collect();
            join_all(refreshes).await.into_iter().collect::<Result<()>>()?;
        }
        Ok(())
    }

    fn refresh<'a>(&'a self, owner: &'a Account, name: &'a str, is_requested: bool) -> Boxed<'a, ()> {
        Box::pin(async move {
            let (downloads, path) = (&self.inner.downloads, Path::new(Kind::Calendar, name));
            let (mail, home) = (self.store().account(owner), self.unchecked(owner).await?);
            let source = mail.load::<Properties>(&path.to_string()).await?.value.source;
            let (Some(source), Some(client)) = (source, downloads.client.get()) else {
                return Ok(());
            };
            let (mut status, now) = (home.load_status(&path, &source).await?, home.now());
            if !status.value.is_due(now, is_requested) || self.access(owner).await?.disabled {
                return Ok(());
            }
            status.value.attempted = now.0;
            match mail.save(status).await.map_err(Error::from) {
                Err(error) if error.is_conflict() => return Ok(()),
                claimed => claimed?,
            };
            let _permit = downloads.permits.acquire().await;
            // A user who keeps changing the URL gets only the last one downloaded.
            if mail.load::<Properties>(&path.to_string()).await?.value.source.as_ref() != Some(&source) {
                return Ok(());
            }
            let mut feed = match download(client, &source).await {
                Ok(file) => self.blocking(move || parse(&file)).await,
                Err(failure) => Err(failure),
            };
            // A failover must not leave half of the changes until the next sweep.
            let end = Instant::now() + STORE_TIME;
            loop {
                match self.finish_refresh(owner, name, &source, now, &mut feed).await {
                    Err(Error::Store(_)) if Instant::now() < end => tokio::time::sleep(STORE_PAUSE).await,
                    result => return result,
                }
            }
        })
    }

    /// Stores a downloaded feed and how the refresh went. It can be repeated.
    async fn finish_refresh(
        &self,
        owner: &Account,
        name: &str,
        source: &str,
        began: UnixMillis,
        feed: &mut std::result::Result<Feed, Failure>,
    ) -> Result<()> {
        let (mail, home) = (self.store().account(owner), self.unchecked(owner).await?);
        let calendar = match home.collection(Kind::Calendar, name).await {
            Ok(calendar) if calendar.source() == Some(source) => calendar,
            Ok(_) | Err(Error::NotFound) => return Ok(()),
            Err(error) => return Err(error),
        };
        let (outcome, result) = match feed {
            Ok(feed) => match calendar.mirror(feed).await {
                Ok(()) => (Ok(feed.skipped), Ok(())),
                Err(Error::OverQuota | Error::Limit(_)) => (Err(("no_room", "")), Ok(())),
                Err(error) => (Err((INTERRUPTED, "")), Err(error)),
            },
            Err(failure) => (Err((failure.cause, failure.detail.as_str())), Ok(())),
        };
        mail.sync().await?;
        let mut status = home.load_status(&calendar.path, source).await?;
        let value = &mut status.value;
        match outcome {
            Ok(skipped) => {
                (value.updated, value.skipped) = (Some(began.0), skipped);
                (value.failure, value.detail) = (None, String::new());
            }
            Err((cause, detail)) => (value.failure, value.detail) = (Some(cause.to_owned()), detail.to_owned()),
        }
        mail.save(status).await?;
        result
    }
}

impl Home {
    /// Whether the account may get one more subscription.
    pub(crate) async fn check_subscription(&self, kind: Kind) -> Result<()> {
        allow_if(kind == Kind::Calendar)?;
        self.require_level(feature_level::SUBSCRIBED_CALENDARS).await?;
        let index = self.index().await?;
        let count = index.properties.values().filter(|it| it.source.is_some()).count();
        (count < GROUPWARE_SUBSCRIPTIONS_MAX)
            .then_some(())
            .ok_or(Error::Limit("subscribed calendars"))
    }

    async fn load_status(&self, path: &Path, source: &str) -> Result<Typed<FeedStatus>> {
        let mut status = self.0.mail.load::<FeedStatus>(&path.to_string()).await?;
        let source = digest(source.as_bytes());
        if status.value.source != source {
            status.value = FeedStatus {
                source,
                ..FeedStatus::default()
            };
        }
        Ok(status)
    }
}

/// What a feed holds.
struct Feed {
    title: Option<String>,
    objects: Vec<Addition>,
    skipped: usize,
}

impl Collection {
    /// Makes the calendar equal to a feed, if that fits the account.
    async fn mirror(&self, feed: &mut Feed) -> Result<()> {
        let (home, path) = (&self.home, &self.path);
        feed.objects.retain(|(it, _)| self.check_takes(&it.entry).is_ok());
        let new: Vec<_> = feed.objects.iter().map(|(it, _)| Arc::clone(&it.entry)).collect();
        let index = home.index().await?;
        let mut old = index.select(path, |_| true);
        let total = |entries: &[Arc<Entry>]| {
            let weight: usize = entries.iter().map(|it| it.weight()).sum();
            (weight, entries.iter().map(|it| path.cost(it)).sum::<u64>())
        };
        let (before, after) = (total(&old), total(&new));
        index.check_room(new.len().saturating_sub(old.len()), after.0.saturating_sub(before.0))?;
        drop(index);
        home.make_room(after.1.saturating_sub(before.1)).await?;
        let uids: BTreeSet<_> = new.iter().map(|it| it.summary.uid.as_str()).collect();
        old.retain(|it| !uids.contains(it.summary.uid.as_str()));
        let delete = |entry: &Arc<Entry>| RecordChange {
            expected: Expected::Any,
            ..path.delete(entry)
        };
        let deletions: Vec<_> = old.iter().map(delete).collect();
        for op in deletions.chunks(crate::deleted::PAGE_OBJECTS) {
            home.commit(op.to_vec()).await?;
        }
        home.add_all(path, &feed.objects, Mode::Mirror).await?;
        if self.properties.display_name.is_none() && feed.title.is_some() {
            self.update(|it| it.display_name.clone_from(&feed.title)).await?;
        }
        Ok(())
    }
}

fn parse(file: &[u8]) -> std::result::Result<Feed, Failure> {
    let import = vobject::split_feed(file).map_err(|error| Failure::new("invalid", &error.to_string()))?;
    // Each object has a copy of its time zones.
    if import.objects.iter().map(|it| it.text.len()).sum::<usize>() > 2 * SUBSCRIPTION_BYTES_MAX {
        return Err(Failure::new("too_large", ""));
    }
    let describe = |object: vobject::Imported| {
        let name = object_name(Kind::Calendar, &object.summary.uid);
        (Object::from_value(&name, Version::default(), object.text.into()), None)
    };
    Ok(Feed {
        title: line(import.name.as_deref()),
        skipped: import.rejected.len(),
        objects: import.objects.into_iter().map(describe).collect(),
    })
}

const INTERRUPTED: &str = "interrupted";
/// The intervals end a little before a sweep.
const REFRESH_INTERVAL: Duration = Duration::from_secs(6 * 3600 - 600);
const RETRY_INTERVAL: Duration = Duration::from_secs(3600 - 600);
const SWEEP_INTERVAL: Duration = Duration::from_secs(3600);
const REQUESTED_INTERVAL: Duration = Duration::from_secs(60);
/// Long enough for the groups to elect their leaders.
const START_DELAY: Duration = Duration::from_secs(60);
/// After this time a sweep starts no further download for an account.
const ACCOUNT_TIME: Duration = Duration::from_secs(60);
/// For a feed with its redirects.
const DOWNLOAD_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a downloaded feed waits for the store, and the pause between the attempts.
const STORE_TIME: Duration = Duration::from_secs(60);
const STORE_PAUSE: Duration = Duration::from_secs(5);
/// A refresh that has no result after this time counts as interrupted.
const REFRESH_TIME: Duration = Duration::from_secs(120);
/// Feeds that a node works on at a time. Cost: up to 50 MB each.
const DOWNLOADS_MAX: usize = 4;
