//! Runs a message through the scanners, with their limits and failure policies.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use admin_types::scanners::{OnFailure, Protocol};
use core_types::BoxFuture;
use directory::LookupError;
use mailstore::{HeaderEdit, MailStore};
use parking_lot::Mutex;
use state::records::{Record, Scope, Value, Version};
use tokio::io::BufStream;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};

use crate::content_filter::{Client, ReturnPath};
use crate::definition::{Definition, KIND, SCANNERS_MAX};
use crate::health::Status;
use crate::wire::{Connection, Failure, Job, Scanned, printable};
use crate::{Outcome, Request, Sockets, Verdict, clamd, milter, rspamd, spamd};

/// Marks a message that a scanner did not scan. Its value is the scanner's name.
const UNSCANNED_FIELD: &str = "X-Everpost-Unscanned";
/// All scanners of one message together. A client waits ten minutes for the reply (RFC 5321 4.5.3.2.6).
pub(crate) const TOTAL_TIMEOUT: Duration = Duration::from_secs(300);

/// The scanners that the cluster's directory lists. Clones share everything.
#[derive(Clone)]
pub struct Scanners(pub(crate) Arc<Shared>);

pub(crate) struct Shared {
    pub(crate) store: MailStore,
    pub(crate) hostname: String,
    sockets: Arc<dyn Sockets>,
    return_path: ReturnPath,
    /// The records as they were last read, by name.
    pub(crate) known: Mutex<BTreeMap<String, Known>>,
}

pub(crate) struct Known {
    version: Version,
    /// `None` if this version cannot read the record.
    pub(crate) entry: Option<Arc<Entry>>,
}

/// A scanner as this node uses it.
pub(crate) struct Entry {
    pub(crate) definition: Definition,
    pub(crate) status: Mutex<Status>,
    permits: Semaphore,
    /// Apart from those for mail, which large files would delay.
    pub(crate) upload_permits: Semaphore,
}

impl Scanners {
    /// The scanners of the store's directory. `hostname` is this node's name in SMTP.
    #[must_use]
    pub fn new(store: MailStore, sockets: Arc<dyn Sockets>, hostname: &str) -> Self {
        Self(Arc::new(Shared {
            return_path: ReturnPath::new(store.clone(), Arc::clone(&sockets), hostname),
            store,
            hostname: hostname.to_owned(),
            sockets,
            known: Mutex::default(),
        }))
    }

    /// Runs the scanners for the message's direction, in the order of their names. Each sees the changes of those
    /// before it. Costs next to nothing if there are none.
    pub fn scan<'a>(&'a self, store: &'a MailStore, request: Request<'a>) -> BoxFuture<'a, Outcome> {
        Box::pin(async move {
            // While the local replica cannot be read, the last known scanners apply.
            let _ = self.refresh().await;
            let (mut outcome, deadline) = (Outcome::default(), Instant::now() + TOTAL_TIMEOUT);
            for entry in self.entries() {
                if !entry.definition.scans(request.is_outbound) {
                    continue;
                }
                let message = outcome.replacement.as_ref().unwrap_or(request.message);
                let job = Job {
                    store,
                    hostname: &self.0.hostname,
                    request: Request { message, ..request },
                };
                let time = entry.definition.timeout().min(deadline - Instant::now());
                // The future is large, and most clusters have no scanner.
                let Scanned { verdict, replacement } = Box::pin(self.apply(&entry, job, time)).await;
                let name = entry.definition.scanner.name.clone();
                if matches!(verdict, Verdict::Unscanned(_)) {
                    outcome.header_edits.push(HeaderEdit::Prepend {
                        name: UNSCANNED_FIELD.to_owned(),
                        value: name.clone(),
                    });
                }
                outcome.replacement = replacement.or(outcome.replacement);
                outcome.verdicts.push((name, verdict));
            }
            outcome
        })
    }

    /// Runs one scanner, and applies its policy if it fails.
    async fn apply(&self, entry: &Entry, job: Job<'_>, time: Duration) -> Scanned {
        let scanner = &entry.definition.scanner;
        if scanner
            .max_size_bytes
            .is_some_and(|max| job.request.message.size() > max)
        {
            return Verdict::Unscanned("the message exceeds the size limit".to_owned()).into();
        }
        let limited = async {
            let _permit = entry.permits.acquire().await;
            self.run(&entry.definition, job, time).await
        };
        let failure = match within(time, limited).await {
            Ok(scanned) if job.request.is_probe => return scanned,
            Ok(scanned) => {
                entry.status.lock().scanned(None);
                return scanned;
            }
            Err(failure) => failure,
        };
        let error = printable(failure.to_string());
        let is_too_large = matches!(failure, Failure::TooLarge);
        if !job.request.is_probe {
            let id = job.request.id;
            tracing::warn!(scanner = scanner.name, id, error, "message not scanned");
            if !is_too_large {
                entry.status.lock().scanned(Some(error.clone()));
            }
        }
        let verdict = match scanner.on_failure {
            OnFailure::Mark => Verdict::Unscanned(error),
            // No later attempt would succeed.
            OnFailure::Defer if is_too_large => Verdict::TooLarge,
            OnFailure::Defer => Verdict::Defer(error),
        };
        verdict.into()
    }

    /// Speaks the scanner's protocol. The caller ends it after `time`.
    pub(crate) async fn run(&self, definition: &Definition, job: Job<'_>, time: Duration) -> Result<Scanned, Failure> {
        let (mut connection, local) = self.connect(definition).await?;
        match definition.scanner.protocol {
            Protocol::Clamd => clamd::scan(&mut connection, job.body()).await.map(Scanned::from),
            Protocol::Spamd => spamd::scan(&mut connection, job).await.map(Scanned::from),
            Protocol::Rspamd => rspamd::scan(&mut connection, job).await,
            Protocol::Milter => milter::scan(&mut connection, job).await,
            protocol @ (Protocol::Smtp | Protocol::Lmtp) => {
                let client = Client::open(&mut connection, protocol == Protocol::Lmtp, job.hostname).await?;
                let address = definition.return_address(local);
                client.scan(job, &self.0.return_path, address, time / 2).await
            }
        }
    }

    /// Checks without a message that the scanner answers in its protocol.
    pub(crate) async fn ping(&self, definition: &Definition) -> Result<(), Failure> {
        let (mut connection, _) = self.connect(definition).await?;
        match definition.scanner.protocol {
            Protocol::Clamd => clamd::ping(&mut connection).await,
            Protocol::Spamd => spamd::ping(&mut connection).await,
            Protocol::Rspamd => rspamd::ping(&mut connection).await,
            Protocol::Milter => milter::ping(&mut connection).await,
            protocol @ (Protocol::Smtp | Protocol::Lmtp) => {
                let client = Client::open(&mut connection, protocol == Protocol::Lmtp, &self.0.hostname).await?;
                client.quit().await;
                Ok(())
            }
        }
    }

    pub(crate) async fn connect(&self, definition: &Definition) -> Result<(Connection, Option<IpAddr>), Failure> {
        let connected = self.0.sockets.connect(&definition.endpoint).await;
        let (stream, local) = connected.map_err(Failure::Connect)?;
        Ok((BufStream::new(stream), local))
    }

    /// Reads the local replica. A scanner whose record is unchanged keeps its state.
    pub(crate) async fn refresh(&self) -> Result<(), LookupError> {
        let directory = self.0.store.directory();
        // Concurrent additions can pass the limit.
        let page = directory
            .records(&Scope::Cluster, KIND, "", None, 2 * SCANNERS_MAX)
            .await?;
        let mut known = self.0.known.lock();
        let mut before = std::mem::take(&mut *known);
        for record in page.records {
            let unchanged = before.remove(&record.name).filter(|it| it.version == record.version);
            let current = unchanged.unwrap_or_else(|| Known {
                version: record.version,
                entry: decode(&record),
            });
            known.insert(record.name, current);
        }
        Ok(())
    }

    pub(crate) fn entries(&self) -> Vec<Arc<Entry>> {
        self.0
            .known
            .lock()
            .values()
            .filter_map(|known| known.entry.clone())
            .collect()
    }
}

fn decode(record: &Record) -> Option<Arc<Entry>> {
    let Value::Bytes(bytes) = &record.value else {
        return None;
    };
    let definition = Definition::new(serde_json::from_slice(bytes).ok()?).ok()?;
    Some(Arc::new(Entry {
        permits: Semaphore::new(definition.scanner.connections as usize),
        upload_permits: Semaphore::new(definition.scanner.connections.div_ceil(2) as usize),
        status: Mutex::default(),
        definition,
    }))
}

pub(crate) async fn within<T>(time: Duration, work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    let result = timeout(time, work).await;
    result.map_err(|_| Failure::Timeout(time.as_secs()))?
}
