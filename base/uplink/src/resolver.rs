//! DNS that fails over with the uplinks, and believes an answer only as far as the line that it came by.
//!
//! The node's resolver is always asked first: it may know internal names, and DNS lists may answer only it. A public
//! one is asked over the best uplink. One in the LAN may have died with a line, so during an outage the standbys follow:
//! the other configured resolvers, those of the working lines, and the gateways.

mod judgement;
mod servers;

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use async_trait::async_trait;
use core_types::{BoxFuture, Domain};
use dns::{Addresses, Answer, Dns, DnsError, Dnssec, MailExchanger, RecordType, Validated};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::sleep;

pub use self::judgement::Caution;
use self::judgement::{Content, Judge, Judgement, Kind};
use self::servers::Servers;
use crate::failover::Attempt;
use crate::honesty::Witness;
use crate::stream::SUSPECT_AFTER;
use crate::{Scope, Uplinks};

/// A question, for any name server.
type Query<'a, T> = dyn Fn(Arc<dyn Dns>) -> BoxFuture<'a, Result<T, DnsError>> + Sync + 'a;

/// An answer, with the place of its attempt in the plan.
type PlacedAnswer<T> = (usize, Result<T, DnsError>);

impl Uplinks {
    /// A resolver that asks the `configured` servers, or else the system's.
    ///
    /// # Errors
    /// It cannot be set up.
    pub fn dns(
        self: &Arc<Self>,
        configured: &[SocketAddr],
        dnssec: &Dnssec,
        scope: Scope,
        caution: Caution,
    ) -> io::Result<Arc<dyn Dns>> {
        Ok(Arc::new(Resolver {
            uplinks: Arc::clone(self),
            servers: Servers::new(self, configured, dnssec, scope)?,
            caution,
            is_first_failing: AtomicBool::new(false),
        }))
    }
}

struct Resolver {
    uplinks: Arc<Uplinks>,
    servers: Servers,
    caution: Caution,
    /// Whether the last answer came from a later choice.
    is_first_failing: AtomicBool,
}

/// The first answer that stands only if no other server has a better one.
struct Held<T> {
    answer: Mutex<Option<Result<T, DnsError>>>,
    arrival: Notify,
}

impl Resolver {
    async fn ask<'a, T: Content + 'a>(&'a self, caution: Caution, query: &Query<'a, T>) -> Result<T, DnsError> {
        let held = Held {
            answer: Mutex::new(None),
            arrival: Notify::new(),
        };
        let delay = if self.is_first_failing.load(Relaxed) {
            HEAD_START
        } else {
            SUSPECT_AFTER
        };
        let patience = async {
            held.arrival.notified().await;
            sleep(SECOND_OPINION_TIME).await;
        };
        let raced = tokio::select! {
            biased;
            raced = self.uplinks.race(delay, true, || self.plan(caution, query, &held)) => raced,
            () = patience => Err(None),
        };

        match (raced, held.answer.into_inner()) {
            (Ok((_, answer)), Some(held)) if Kind::of(&answer, &self.uplinks) == Kind::Negative => held,
            (Ok((place, answer)), _) => {
                self.is_first_failing.store(place > 0, Relaxed);
                answer
            }
            (Err(_), Some(held)) => held,
            (Err(Some(error)), None) => Err(error),
            (Err(None), None) => Err(DnsError::Unavailable("no name server is configured".to_owned())),
        }
    }

    fn plan<'a: 'b, 'b, T: Content + 'a>(
        &'a self,
        caution: Caution,
        query: &'b Query<'a, T>,
        held: &'b Held<T>,
    ) -> Vec<Attempt<'b, PlacedAnswer<T>, DnsError>> {
        let mut choices = self.servers.choices(&self.uplinks);
        let usual_count = choices.len();
        if caution == Caution::Delivery && T::NEEDS_SECOND_OPINION {
            self.servers.add_standbys(&self.uplinks, &mut choices);
        }

        let (count, mut attempts) = (choices.len(), Vec::<Attempt<'b, _, _>>::new());
        for (place, choice) in choices.into_iter().enumerate() {
            attempts.push(Box::pin(async move {
                // These are asked only to contradict a denial, since they do not know internal names.
                if place >= usual_count && held.answer.lock().is_none() {
                    return Err(DnsError::Unavailable(format!(
                        "{} from the name server",
                        dns::NO_ANSWER
                    )));
                }
                let judge = Judge {
                    uplinks: &self.uplinks,
                    caution,
                };
                match judge.ask(&choice, query).await? {
                    Judgement::Final(answer) => Ok((place, answer)),
                    Judgement::Provisional(answer) if place + 1 == count => Ok((place, answer)),
                    Judgement::Provisional(answer) => {
                        held.answer.lock().get_or_insert(answer);
                        held.arrival.notify_one();
                        Err(DnsError::Unavailable("another name server is asked".to_owned()))
                    }
                }
            }));
        }
        attempts
    }

    /// For the questions on which no delivery depends.
    fn side_caution(&self) -> Caution {
        match self.caution {
            Caution::Delivery => Caution::Usual,
            other => other,
        }
    }
}

#[async_trait]
impl Dns for Resolver {
    async fn mail_exchangers(&self, domain: &Domain) -> Result<Vec<MailExchanger>, DnsError> {
        let query: &Query<'_, _> = &|dns| Box::pin(async move { dns.mail_exchangers(domain).await });
        let found = self.ask(self.caution, query).await;
        if found.is_ok() && Kind::of(&found, &self.uplinks) == Kind::Positive {
            self.uplinks.honesty.remember(Witness::MailExchangers(domain.clone()));
        }
        found
    }

    async fn addresses(&self, host: &str) -> Result<Addresses, DnsError> {
        let query: &Query<'_, _> = &|dns| Box::pin(async move { dns.addresses(host).await });
        let found = self.ask(self.caution, query).await?;
        if found.known.iter().copied().any(outbound::is_public) {
            self.uplinks.honesty.remember(Witness::Addresses(host.to_owned()));
        }
        Ok(found)
    }

    async fn names(&self, address: IpAddr) -> Result<Vec<String>, DnsError> {
        let query: &Query<'_, _> = &|dns| Box::pin(async move { dns.names(address).await });
        self.ask(self.side_caution(), query).await
    }

    async fn lookup(&self, name: &str, kind: RecordType) -> Result<Answer, DnsError> {
        let query: &Query<'_, _> = &|dns| Box::pin(async move { dns.lookup(name, kind).await });
        self.ask(self.side_caution(), query).await
    }

    async fn published(&self, name: &str, kind: RecordType) -> Result<Answer, DnsError> {
        let query: &Query<'_, _> = &|dns| Box::pin(async move { dns.published(name, kind).await });
        self.ask(self.side_caution(), query).await
    }

    async fn published_addresses(&self, host: &str) -> Result<Addresses, DnsError> {
        let query: &Query<'_, _> = &|dns| Box::pin(async move { dns.published_addresses(host).await });
        self.ask(self.caution, query).await
    }

    async fn published_names(&self, address: IpAddr) -> Result<Vec<String>, DnsError> {
        let query: &Query<'_, _> = &|dns| Box::pin(async move { dns.published_names(address).await });
        self.ask(self.caution, query).await
    }

    async fn validated(&self, name: &str, kind: RecordType) -> Result<Validated, DnsError> {
        let query: &Query<'_, _> = &|dns| Box::pin(async move { dns.validated(name, kind).await });
        self.ask(self.side_caution(), query).await
    }
}

/// The lead of a resolver that is failing: enough for one in the LAN to answer for its own zones.
const HEAD_START: Duration = Duration::from_millis(50);
/// How long the other servers get after a provisional answer.
const SECOND_OPINION_TIME: Duration = Duration::from_secs(2);
