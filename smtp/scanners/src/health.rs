//! One node's view of its scanners' health: periodic probes, and the test with sample messages.

use std::io::ErrorKind;
use std::net::Ipv4Addr;
use std::time::Duration;

use admin_types::scanners::{OnFailure, Protocol};
use admin_types::{Check, HealthCode};
use core_types::{Address, BoxFuture};
use futures_util::future::join_all;
use mime::compose::{Body, Composer};
use tokio::time::{Instant, sleep};
use worker::Worker;

use crate::definition::Definition;
use crate::scan::within;
use crate::wire::{Failure, Job, SPAM_SCORE, Scanned};
use crate::{Request, Scanners, Verdict};

const PROBE_INTERVAL: Duration = Duration::from_secs(15);
/// How long a failed scan is reported if no other scan follows.
const FAILURE_MEMORY: Duration = Duration::from_secs(300);
/// The time for a test. It stays below the command line's timeout.
pub(crate) const TEST_TIMEOUT: Duration = Duration::from_secs(40);
/// The EICAR test file in base64, which keeps virus scanners from flagging this program.
const EICAR: &[u8] = b"WDVPIVAlQEFQWzRcUFpYNTQoUF4pN0NDKTd9JEVJQ0FSLVNUQU5EQVJELUFOVElWSVJVUy1URVNULUZJTEUhJEgrSCo=";
const GTUBE: &str = "XJS*C4JDBQADN1.NSBN3*2IDNEN*GTUBE-STANDARD-ANTI-UBE-TEST-EMAIL*C.34X\r\n";
const HARMLESS: &str = "Everpost tests a scanner with this message.\r\n";

/// What went wrong last.
#[derive(Default)]
pub(crate) struct Status {
    probe: Option<String>,
    /// A scanner can answer probes and still fail to scan.
    scan: Option<(Instant, String)>,
}

impl Status {
    pub(crate) fn scanned(&mut self, error: Option<String>) {
        if error.is_none() {
            self.probe = None;
        }
        self.scan = error.map(|error| (Instant::now(), error));
    }

    fn probed(&mut self, error: Option<String>) {
        // The outage that has ended explains the failed scan.
        if self.probe.is_some() && error.is_none() {
            self.scan = None;
        }
        self.probe = error;
    }

    fn error(&self) -> Option<&str> {
        let scan = self.scan.as_ref().filter(|(at, _)| at.elapsed() < FAILURE_MEMORY);
        self.probe.as_deref().or_else(|| scan.map(|(_, error)| error.as_str()))
    }
}

impl Scanners {
    /// Probes the scanners until the future is dropped.
    pub fn watch(self, worker: Worker) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            loop {
                let run = worker.start();
                if let Err(error) = self.refresh().await {
                    run.fail(&error);
                }
                let entries = self.entries();
                let probes = entries.iter().map(async |entry| {
                    let result = within(entry.definition.timeout(), self.ping(&entry.definition)).await;
                    entry
                        .status
                        .lock()
                        .probed(result.err().map(|failure| failure.to_string()));
                });
                join_all(Vec::from_iter(probes)).await;
                run.finish();
                sleep(PROBE_INTERVAL).await;
            }
        })
    }

    /// A health check for each scanner that fails on this node.
    #[must_use]
    pub fn checks(&self) -> Vec<Check> {
        let known = self.0.known.lock();
        let messages = known.iter().filter_map(|(name, known)| {
            let Some(entry) = &known.entry else {
                return Some(format!(
                    "scanner {name} is skipped: this node's version cannot read its definition."
                ));
            };
            let scanner = &entry.definition.scanner;
            let effect = match scanner.on_failure {
                OnFailure::Mark => "accepted without its scan",
                OnFailure::Defer => "deferred",
            };
            let (status, address) = (entry.status.lock(), &scanner.address);
            let error = status.error()?;
            Some(format!(
                "scanner {name} at {address} fails on this node, so mail is {effect}: {error}."
            ))
        });
        messages
            .map(|message| HealthCode::ScannerFailing.check(message))
            .collect()
    }

    /// Scans sample messages. Says what the scanner did, or why it is unusable.
    pub(crate) async fn test(&self, definition: &Definition) -> Result<String, String> {
        let time = definition.timeout().min(TEST_TIMEOUT / 2);
        let scan = async |content| {
            let scanned = within(time, self.scan_sample(definition, content, time)).await;
            scanned.map_err(|failure| format!("{failure}{}", advice(&failure)))
        };
        let harmless = scan(Body::text(HARMLESS)).await?;
        let (sample, name) = match definition.scanner.protocol {
            Protocol::Clamd => {
                let file = mime::decode_transfer(EICAR, &mime::Encoding::Base64).bytes;
                let sample = Body::attachment("application/octet-stream", "eicar.txt", &file);
                (sample, "EICAR test virus")
            }
            Protocol::Rspamd | Protocol::Spamd => (Body::text(GTUBE), "GTUBE test spam"),
            // These may quarantine a sample or report it to someone.
            Protocol::Milter => return Ok(describe(&harmless.verdict)),
            Protocol::Smtp | Protocol::Lmtp if harmless.replacement.is_some() => {
                return Ok("returns the test message".to_owned());
            }
            Protocol::Smtp | Protocol::Lmtp => {
                let port = definition.return_address(None).port();
                let what = describe(&harmless.verdict);
                return Err(format!(
                    "{what}; the filter must send mail back to port {port} before it replies"
                ));
            }
        };
        let is_detected = match scan(sample).await?.verdict {
            Verdict::Clean => false,
            Verdict::Score(score) => score >= SPAM_SCORE,
            _ => true,
        };
        let detects = if is_detected { "detects" } else { "does NOT detect" };
        Ok(format!("{}, and {detects} the {name}", describe(&harmless.verdict)))
    }

    async fn scan_sample(&self, definition: &Definition, content: Body, time: Duration) -> Result<Scanned, Failure> {
        let (store, hostname) = (&self.0.store, self.0.hostname.as_str());
        let (id, now) = (store.new_message_guid().to_string(), store.clock().now());
        let (postmaster, date) = (format!("postmaster@{hostname}"), mime::format_date(now));
        let received = format!("from {hostname} ([127.0.0.1]) by {hostname} with ESMTP id {id}; {date}");
        let bytes = Composer::new()
            .field("Received", &received)
            .from("", &postmaster)
            .to(&postmaster)
            .subject("Scanner test")
            .date(now)
            .message_id(&format!("{id}@{hostname}"))
            .finish(content);
        let mut ingest = store.ingest();
        ingest.write(&bytes).await?;
        let message = store.finish_ingest(ingest).await?;
        let address = Address::parse(&postmaster).or_else(|_| Address::parse("postmaster@localhost"));
        let recipients = Vec::from_iter(address);
        let request = Request {
            id: &id,
            message: &message,
            client: Ipv4Addr::LOCALHOST.into(),
            client_name: Some("localhost"),
            hello: hostname,
            sender: recipients.first(),
            recipients: &recipients,
            user: None,
            is_outbound: !definition.scans(false),
            is_probe: false,
        };
        let job = Job {
            store,
            hostname,
            request,
        };
        self.run(definition, job, time).await
    }
}

fn describe(verdict: &Verdict) -> String {
    match verdict {
        Verdict::Clean => "accepts the test message".to_owned(),
        Verdict::Score(score) => format!("scores the test message {score:.1}"),
        Verdict::Virus(text) | Verdict::Reject(text) => format!("rejects the test message ({text})"),
        Verdict::TooLarge => "finds the test message too large".to_owned(),
        Verdict::Defer(text) | Verdict::Unscanned(text) => format!("defers the test message ({text})"),
        Verdict::Hold(text) => format!("holds the test message ({text})"),
        Verdict::Discard(text) => format!("discards the test message ({text})"),
    }
}

fn advice(failure: &Failure) -> &'static str {
    match failure {
        Failure::Connect(error) if error.kind() == ErrorKind::PermissionDenied => {
            "; give the node's user access to the socket"
        }
        Failure::Connect(_) => "; start the scanner, or correct its address",
        Failure::Closed | Failure::Timeout(_) | Failure::Unexpected(_) | Failure::Endless => {
            "; check the scanner's log, and that it speaks this protocol at this address"
        }
        Failure::Listen(..) => "; choose another with --return",
        Failure::Reported(_) => "; see the scanner's log",
        Failure::Io(_) | Failure::NotReturned(..) | Failure::TooLarge | Failure::Store(_) => "",
    }
}
