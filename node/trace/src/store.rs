//! This node's trace: writes the recorded events in the background, and answers the requests of a search.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use admin_types::tenants::Holdings;
use admin_types::trace::TraceEvent;
use core_types::{BlockingPool, BoxFuture, Clock, Disk, DiskError, NodeId, UnixMillis};
use serde::{Deserialize, Serialize};
use tokio::sync::{Mutex, Semaphore, oneshot};
use tokio::time::{Instant, sleep, timeout, timeout_at};
use transport::{Handler, Protocol, Refused, ServiceId};
use worker::Worker;

use crate::recorder::Stream;
use crate::{Query, Recorder, files, tenant};

/// Events are collected for this long and written together. A killed process loses them.
const BATCH_TIME: Duration = Duration::from_millis(100);
/// Events in one write. It bounds how far a segment outgrows its size.
const BATCH_EVENTS: usize = 256;
/// How often an idle node removes expired files.
const PRUNE_INTERVAL: Duration = Duration::from_secs(3600);
/// How long a node reads for one request. It then answers with what it has.
pub(crate) const SCAN_TIME_MAX: Duration = Duration::from_secs(8);
/// Requests that read at the same time.
const SCANS_MAX: usize = 2;
/// The lines of one response: half a frame.
const RESPONSE_BYTES_MAX: usize = 4 << 20;

/// Searches in the trace of another node.
pub(crate) struct TraceProtocol;

impl Protocol for TraceProtocol {
    type Request = Request;
    type Response = Response;
    const SERVICE: ServiceId = ServiceId::TRACE;
    const VERSION: u8 = 1;
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Request {
    /// The latest matching event of the latest `limit` messages, and the latest `limit` matching refusals.
    Find { query: Query, limit: u32 },
    /// The events that have one of these as `blob` or `parent`. Of equal deferrals, only the latest.
    Fetch { blobs: Vec<String> },
    /// Like `Find`, among the events that concern a tenant's domains. Version 0.12 cannot decode it.
    FindWithin {
        query: Query,
        limit: u32,
        domains: Holdings,
    },
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Response {
    /// Events as they are stored, newest first within each stream.
    pub(crate) lines: Vec<String>,
    /// Why events may be missing.
    pub(crate) problem: Option<String>,
}

/// The trace of this node.
pub struct Store {
    recorder: Recorder,
    disk: Arc<dyn Disk>,
    pool: Arc<dyn BlockingPool>,
    clock: Arc<dyn Clock>,
    /// Held by the job that writes. It has the error of the last write, if that failed.
    writer: Arc<Mutex<Option<String>>>,
    scans: Semaphore,
}

impl Store {
    /// The trace in a data directory. Nothing is read or written yet.
    #[must_use]
    pub fn new(recorder: Recorder, disk: Arc<dyn Disk>, pool: Arc<dyn BlockingPool>, clock: Arc<dyn Clock>) -> Self {
        Self {
            recorder,
            disk,
            pool,
            clock,
            writer: Arc::default(),
            scans: Semaphore::new(SCANS_MAX),
        }
    }

    /// The source of its events.
    #[must_use]
    pub const fn recorder(&self) -> &Recorder {
        &self.recorder
    }

    /// Writes events and removes old files, for as long as the node runs.
    pub async fn run(self: Arc<Self>, worker: Worker) {
        let mut next_prune = Instant::now();
        loop {
            let run = worker.start();
            let mut problem = self.flush().await;
            if Instant::now() >= next_prune {
                next_prune = Instant::now() + PRUNE_INTERVAL;
                problem = self.prune().await.err().or(problem);
            }
            if let Some(problem) = problem {
                run.fail(&problem);
            }
            run.finish();
            let _ = timeout_at(next_prune, self.recorder.wait()).await;
            sleep(BATCH_TIME).await;
        }
    }

    /// Writes the buffered events, and drops those that the disk does not take. Returns the error of the last write.
    pub fn flush(&self) -> BoxFuture<'_, Option<String>> {
        Box::pin(async move {
            let mut failure = Arc::clone(&self.writer).lock_owned().await;
            let buffers = self.recorder.take();
            if buffers.is_empty() {
                return failure.clone();
            }
            let (recorder, now) = (self.recorder.clone(), (Instant::now(), self.clock.now()));
            let written = self.blocking(move |disk| {
                let mut error = None;
                for (stream, mut buffer) in buffers {
                    for events in buffer.events.chunks_mut(BATCH_EVENTS) {
                        if let Err(failed) = files::append(disk, stream, &encode(events, now), now.1) {
                            recorder.metrics().count_dropped(events.len());
                            error = Some(failed.to_string());
                        }
                    }
                }
                if let (Some(error), None) = (&error, &*failure) {
                    tracing::warn!(error, "cannot write the message trace; its events are dropped");
                }
                failure.clone_from(&error);
                Ok(error)
            });
            written.await.unwrap_or_else(Some)
        })
    }

    /// [`Self::flush`] for a node that stops, which does not wait long for its disk.
    pub async fn close(&self) {
        let _ = timeout(Duration::from_secs(2), self.flush()).await;
    }

    pub(crate) async fn answer(&self, request: Request) -> Response {
        let mut response = Response::default();
        if timeout(SCAN_TIME_MAX, self.scan(request, &mut response)).await.is_err() {
            response.problem = Some("it ran out of time before it had read its oldest files".to_owned());
        }
        response
    }

    async fn scan(&self, request: Request, response: &mut Response) {
        let _turn = self.scans.acquire().await;
        response.problem = self.flush().await.map(|error| format!("it drops events: {error}"));
        let (streams, since) = match &request {
            Request::Find { query, .. } | Request::FindWithin { query, .. } => (Stream::ALL.as_slice(), query.since),
            Request::Fetch { .. } => ([Stream::Mail].as_slice(), 0),
        };
        let (request, mut bytes) = (Arc::new(request), 0);
        for &stream in streams {
            let mut scan = Scan::default();
            let segments = self.blocking(move |disk| files::segments(disk, stream)).await;
            let mut segments = segments.unwrap_or_else(|error| {
                response.problem = Some(error);
                Vec::new()
            });
            segments.retain(|segment| segment.end() >= since);
            for segment in segments {
                let request = Arc::clone(&request);
                let scanned = self.blocking(move |disk| {
                    let lines = segment.read(disk).map(|text| scan.select(&request, &text));
                    Ok((scan, lines))
                });
                let Ok((rest, lines)) = scanned.await else { return };
                scan = rest;
                let lines = lines.unwrap_or_else(|error| {
                    response.problem = Some(format!("it cannot read {error}"));
                    Vec::new()
                });
                for line in lines {
                    bytes += line.len();
                    if bytes > RESPONSE_BYTES_MAX {
                        response.problem = Some("it has too many events for one answer; lower --limit".to_owned());
                        return;
                    }
                    response.lines.push(line);
                }
                if scan.is_done {
                    break;
                }
            }
        }
    }

    async fn prune(&self) -> Result<(), String> {
        let (turn, now) = (Arc::clone(&self.writer).lock_owned().await, self.clock.confirmed());
        let pruned = self.blocking(move |disk| {
            let _turn = turn;
            Stream::ALL
                .iter()
                .try_for_each(|stream| files::prune(disk, *stream, now))
        });
        pruned.await
    }

    async fn blocking<T: Send + 'static>(
        &self,
        job: impl FnOnce(&dyn Disk) -> Result<T, DiskError> + Send + 'static,
    ) -> Result<T, String> {
        let (disk, (sender, result)) = (Arc::clone(&self.disk), oneshot::channel());
        self.pool.execute(Box::new(move || {
            let _ = sender.send(job(disk.as_ref()).map_err(|error| error.to_string()));
        }));
        result.await.unwrap_or_else(|_| Err("the node is stopping".to_owned()))
    }
}

impl Handler<TraceProtocol> for Store {
    async fn handle(&self, _: NodeId, request: Request) -> Result<Response, Refused> {
        Ok(self.answer(request).await)
    }
}

transport::impl_service!(Store, TraceProtocol);

/// The state of one request while it goes through a stream, from the newest segment to the oldest.
#[derive(Default)]
struct Scan {
    /// The messages or deferrals that were selected.
    seen: BTreeSet<String>,
    found: u32,
    is_done: bool,
}

impl Scan {
    /// The lines of a segment that belong in the response, newest first.
    fn select(&mut self, request: &Request, text: &str) -> Vec<String> {
        match request {
            Request::Find { query, limit } => self.find(query, *limit, None, text),
            Request::FindWithin { query, limit, domains } => self.find(query, *limit, Some(domains), text),
            Request::Fetch { blobs } => self.fetch(&blobs.iter().map(String::as_str).collect(), text),
        }
    }

    fn find(&mut self, query: &Query, limit: u32, domains: Option<&Holdings>, text: &str) -> Vec<String> {
        let (may_match, mut lines) = (query.prefilter(), Vec::new());
        let may_concern = |line: &str| domains.is_none_or(|domains| tenant::may_concern(domains, line));
        for line in text.lines().rev().filter(|line| may_concern(line) && may_match(line)) {
            if let Some(event) = decode(line).filter(|event| query.matches(event))
                && domains.is_none_or(|domains| tenant::concerns(domains, &event))
                && event.field("blob").is_none_or(|blob| self.seen.insert(blob.to_owned()))
            {
                lines.push(line.to_owned());
                self.found += 1;
            }
            self.is_done = self.found >= limit;
            if self.is_done {
                break;
            }
        }
        lines
    }

    fn fetch(&mut self, blobs: &BTreeSet<&str>, text: &str) -> Vec<String> {
        // A value cannot imitate a key, since its quotes are escaped.
        let has = |line: &str, key: &str| {
            let value = line.split_once(key).and_then(|(_, rest)| rest.split_once('"'));
            value.is_some_and(|(blob, _)| blobs.contains(blob))
        };
        let lines = text.lines().rev();
        let lines = lines.filter(|line| has(line, "\"blob\":\"") || has(line, "\"parent\":\""));
        let mut is_news = |event: TraceEvent| {
            let key = ["queue_id", "recipient", "account", "status", "remote"].map(|name| event.field(name));
            event.event != "deferred" || self.seen.insert(format!("{key:?}"))
        };
        let lines = lines.filter(|line| decode(line).is_some_and(&mut is_news));
        lines.map(str::to_owned).collect()
    }
}

/// Dates the events by their age, and writes each on a line.
fn encode(events: &mut [(Instant, TraceEvent)], (instant, now): (Instant, UnixMillis)) -> Vec<u8> {
    let mut lines = Vec::new();
    for (at, event) in events {
        let age = u64::try_from(instant.duration_since(*at).as_millis()).unwrap_or(u64::MAX);
        event.time = now.0.saturating_sub(age);
        // Strings and a number always encode.
        let _ = serde_json::to_writer(&mut lines, event);
        lines.push(b'\n');
    }
    lines
}

pub(crate) fn decode(line: &str) -> Option<TraceEvent> {
    serde_json::from_str(line).ok()
}
