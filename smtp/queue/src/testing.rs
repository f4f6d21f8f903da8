//! A relay client that says what a test tells it to, and keeps what it was given.
#![allow(clippy::missing_panics_doc, reason = "only tests use it")]

use std::time::Duration;

use async_trait::async_trait;
use core_types::Domain;
use parking_lot::Mutex;
use relay::{Envelope, Fate, Outcome, Recipient, Relay, Route, Status, Task};

/// What a domain's server does with a recipient.
pub type Script = dyn Fn(&Domain, &Recipient) -> Outcome + Send + Sync;

/// How long a domain's server takes.
pub type Latency = dyn Fn(&Domain) -> Duration + Send + Sync;

/// See the module.
pub struct FakeRelay {
    script: Box<Script>,
    latency: Box<Latency>,
    has_link: Mutex<bool>,
    taken: Mutex<Vec<Taken>>,
    attempts: Mutex<Vec<Domain>>,
}

/// A message that a server took.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Taken {
    /// By which way it came.
    pub route: Route,
    /// With the recipients that were taken.
    pub envelope: Envelope,
    /// Its octets.
    pub bytes: Vec<u8>,
}

impl FakeRelay {
    /// Servers that take a moment and do what the script says.
    pub fn new(script: impl Fn(&Domain, &Recipient) -> Outcome + Send + Sync + 'static) -> Self {
        Self {
            script: Box::new(script),
            latency: Box::new(|_| Duration::from_millis(100)),
            has_link: Mutex::new(true),
            taken: Mutex::default(),
            attempts: Mutex::default(),
        }
    }

    /// Servers that take everything.
    #[must_use]
    pub fn taking() -> Self {
        Self::new(|domain, _| sent(domain, false))
    }

    /// The same with other times.
    #[must_use]
    pub fn with_latency(self, latency: impl Fn(&Domain) -> Duration + Send + Sync + 'static) -> Self {
        Self {
            latency: Box::new(latency),
            ..self
        }
    }

    /// Without a link, every connection fails.
    pub fn set_link(&self, has_link: bool) {
        *self.has_link.lock() = has_link;
    }

    /// What was taken so far.
    #[must_use]
    pub fn taken(&self) -> Vec<Taken> {
        self.taken.lock().clone()
    }

    /// The domains of all attempts so far.
    #[must_use]
    pub fn attempts(&self) -> Vec<Domain> {
        self.attempts.lock().clone()
    }
}

#[async_trait]
impl Relay for FakeRelay {
    async fn can_connect(&self, _: &Domain, _: &Route) -> bool {
        *self.has_link.lock()
    }

    async fn hand_over(&self, task: Task<'_>) -> Vec<Outcome> {
        let attempts = || self.attempts.lock();
        attempts().push(task.destination.clone());
        tokio::time::sleep((self.latency)(task.destination)).await;
        let recipients = &task.envelope.recipients;
        if !*self.has_link.lock() {
            let reply = relay::NO_EXIT.to_owned();
            return vec![Outcome { reply, ..silent() }; recipients.len()];
        }
        let outcomes: Vec<Outcome> = recipients
            .iter()
            .map(|recipient| (self.script)(task.destination, recipient))
            .collect();
        let is_sent = |outcome: &Outcome| matches!(outcome.fate, Fate::Sent { .. });
        if !outcomes.iter().any(is_sent) {
            return outcomes;
        }
        let mut bytes = Vec::new();
        while (bytes.len() as u64) < task.body.size() {
            match task.body.read(bytes.len() as u64..task.body.size()).await {
                Ok(piece) => bytes.extend_from_slice(&piece),
                Err(reason) => return vec![answer(Fate::Later, Status(4, 3, 0), &reason, None); recipients.len()],
            }
        }
        if let Some(mut signer) = task.body.signer() {
            signer.push(&bytes);
            bytes.splice(..0, signer.finish());
        }
        if !task.permission.may_finish().await {
            return vec![answer(Fate::Later, Status(4, 3, 0), "given up", None); recipients.len()];
        }
        let both = recipients.iter().zip(&outcomes);
        let taken = both
            .filter(|(_, outcome)| is_sent(outcome))
            .map(|(recipient, _)| recipient.clone());
        let envelope = Envelope {
            recipients: taken.collect(),
            ..task.envelope.clone()
        };
        let all = || self.taken.lock();
        all().push(Taken {
            route: task.route.clone(),
            envelope,
            bytes,
        });
        // The reply is on its way.
        tokio::time::sleep(Duration::from_millis(100)).await;
        outcomes
    }
}

/// The server takes it.
#[must_use]
pub fn sent(domain: &Domain, reports: bool) -> Outcome {
    answer(Fate::Sent { reports }, Status(2, 0, 0), "250 2.0.0 taken", Some(domain))
}

/// The server does not take it now.
#[must_use]
pub fn deferred(domain: &Domain) -> Outcome {
    answer(Fate::Later, Status(4, 2, 2), "452 4.2.2 mailbox full", Some(domain))
}

/// The server never takes it.
#[must_use]
pub fn refused(domain: &Domain) -> Outcome {
    Outcome {
        is_rcpt_refusal: true,
        ..answer(Fate::Never, Status(5, 1, 1), "550 5.1.1 no such user", Some(domain))
    }
}

/// The server takes nothing now.
#[must_use]
pub fn busy(domain: &Domain) -> Outcome {
    Outcome {
        is_busy: true,
        ..answer(
            Fate::Later,
            Status(4, 7, 0),
            "421 4.7.0 too many connections",
            Some(domain),
        )
    }
}

/// There is no server.
#[must_use]
pub fn silent() -> Outcome {
    Outcome {
        is_unreached: true,
        ..answer(Fate::Later, Status(4, 4, 1), "no server answers", None)
    }
}

fn answer(fate: Fate, status: Status, reply: &str, domain: Option<&Domain>) -> Outcome {
    Outcome {
        fate,
        status,
        reply: reply.to_owned(),
        remote: domain.map(|domain| format!("mx.{} [192.0.2.1]:25", domain.as_str())),
        used_tls: domain.map(|_| true),
        tls_problem: None,
        is_unreached: false,
        is_busy: false,
        is_rcpt_refusal: false,
        is_address_refusal: false,
    }
}
