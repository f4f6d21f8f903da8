//! The worker: copies the journal into directory records, writes summaries, notes bans and enforces retention.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use admin_types::Source;
use admin_types::audit::KEEP_ENTRIES;
use core_types::BoxFuture;
use core_types::limits::RECORDS_PER_OP_MAX;
use directory::RecordError;
use state::Refusal;
use state::records::{DirectoryChange, Expected, RecordKey, Scope};
use tokio::time::sleep;
use worker::Worker;

use crate::segment::{self, Stream};
use crate::{Error, Event, Log, RECORD_KIND};

impl Log {
    /// Runs the background work, forever.
    pub fn run(self, worker: Worker) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let replicate = async {
                loop {
                    match self.replicate().await {
                        Ok(()) => {
                            worker.start().finish();
                            sleep(BATCH_TIME).await;
                            self.0.appended.notified().await;
                            continue;
                        }
                        // Health checks report a missing quorum and a low feature level already.
                        Err(Error::Record(
                            RecordError::Lookup(_)
                            | RecordError::Propose(_)
                            | RecordError::Refused(Refusal::NeedsLevel(_)),
                        )) => {}
                        Err(error) => worker.start().fail(&error),
                    }
                    sleep(RETRY_TIME).await;
                }
            };
            let summarize = async {
                loop {
                    sleep(BURST_PERIOD).await;
                    self.write_summaries().await;
                    self.0.bursts.lock().end_period();
                }
            };
            let prune = async {
                loop {
                    sleep(PRUNE_INTERVAL).await;
                    if let Err(error) = self.prune().await {
                        tracing::warn!(%error, "cannot prune the audit log");
                    }
                }
            };
            tokio::join!(replicate, summarize, prune, self.note_bans());
        })
    }

    /// Copies what is new in the journal to the directory, and removes the segments that are closed and copied.
    pub fn replicate(&self) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            let mut result = Ok(());
            for name in self.blocking(|journal| Ok(journal.names()?)).await? {
                match self.replicate_file(name).await {
                    // An unreadable file does not hold up the others.
                    Err(error @ Error::Disk(_)) => result = Err(error),
                    other => other?,
                }
            }
            result
        })
    }

    /// Removes the oldest segments of each stream that is over its size, and those of the oldest day if it has expired.
    /// One day at a time, so that a clock that is set wrong does not empty the log at once.
    pub async fn prune(&self) -> Result<(), Error> {
        let directory = &self.0.directory;
        let files = self.blocking(|journal| {
            let names = journal.names()?;
            let counts = names.iter().map(|name| (name.clone(), 1)).collect();
            for stream in Stream::ALL {
                let excess = segment::excess(&counts, stream, JOURNAL_FILES_MAX);
                excess.into_iter().try_for_each(|name| journal.remove(name))?;
            }
            Ok(names)
        });
        let files = files.await?;
        let (mut sizes, mut after) = (BTreeMap::new(), None);
        while let Some(records) = self.next_records(&mut after).await? {
            sizes.extend(
                records
                    .iter()
                    .map(|it| (it.name.clone(), it.name.len() + segment::value_of(it).len())),
            );
        }
        let mut doomed = BTreeSet::new();
        for stream in Stream::ALL {
            doomed.extend(segment::excess(&sizes, stream, stream.bytes_max()));
        }
        let setting = directory.query(|reader| reader.setting(KEEP_ENTRIES.name)).await?;
        let names = || sizes.keys().chain(&files);
        if let Some(keep) = KEEP_ENTRIES.duration(setting.as_deref())
            && let Some(oldest) = names().map(|name| segment::end_of(name)).min()
            && Duration::from_millis(self.0.clock.now().0.saturating_sub(oldest)) >= keep
        {
            doomed.extend(names().filter(|name| segment::end_of(name) == oldest));
        }
        for name in files.iter().filter(|name| doomed.contains(name)) {
            self.remove_file(name.clone()).await?;
        }
        doomed.retain(|name| sizes.contains_key(*name));
        for names in Vec::from_iter(doomed).chunks(RECORDS_PER_OP_MAX) {
            let changes = names.iter().map(|name| change(name, Expected::Any, None)).collect();
            directory.change_records(changes).await?;
        }
        Ok(())
    }

    /// Stores a segment, unless its record is as long already. A record therefore only grows.
    pub(crate) async fn store(&self, name: &str, lines: Vec<u8>) -> Result<(), Error> {
        let directory = &self.0.directory;
        directory.confirm().await?;
        let key = RecordKey::new(RECORD_KIND, name);
        let record = directory.record(&Scope::Cluster, &key).await?;
        let stored = record.as_ref().and_then(segment::decode);
        if stored.map_or(0, |(header, _)| header.bytes) < lines.len() {
            let expected = record.map_or(Expected::Absent, |record| Expected::Version(record.version));
            let value = self.blocking(move |_| Ok(segment::encode(&lines)?)).await?;
            let changes = vec![change(name, expected, Some(value))];
            directory.change_records(changes).await?;
        }
        Ok(())
    }

    async fn replicate_file(&self, name: String) -> Result<(), Error> {
        let file = name.clone();
        let (lines, is_open) = self.blocking(move |journal| Ok(journal.read(&file)?)).await?;
        self.store(&name, lines).await?;
        match is_open {
            true => Ok(()),
            false => self.remove_file(name).await,
        }
    }

    async fn remove_file(&self, name: String) -> Result<(), Error> {
        self.blocking(move |journal| Ok(journal.remove(&name)?)).await
    }

    async fn note_bans(&self) {
        let mut known = BTreeSet::new();
        loop {
            sleep(BAN_INTERVAL).await;
            let bans = self.0.directory.bans().await;
            for ban in bans.iter().filter(|ban| !known.contains(&ban.network)) {
                let event = Event::anonymous("system:throttle", Source::System, None, "ban.add");
                let detail = format!("{} failed logins", ban.failures);
                self.note(event.object(&ban.network.to_string()).detail(&detail));
            }
            known = bans.iter().map(|ban| ban.network).collect();
        }
    }
}

fn change(name: &str, expected: Expected, value: Option<Vec<u8>>) -> DirectoryChange {
    DirectoryChange {
        scope: Scope::Cluster,
        key: RecordKey::new(RECORD_KIND, name),
        expected,
        value,
    }
}

/// The pause after a pass, in which entries gather for the next.
const BATCH_TIME: Duration = Duration::from_millis(500);
const RETRY_TIME: Duration = Duration::from_secs(3);
const BURST_PERIOD: Duration = Duration::from_secs(60);
const BAN_INTERVAL: Duration = Duration::from_secs(5);
const PRUNE_INTERVAL: Duration = Duration::from_secs(3600);
/// The segments of a stream that wait for replication: 47 MiB.
const JOURNAL_FILES_MAX: usize = 1000;
