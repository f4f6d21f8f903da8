//! All checks of an incoming message, side by side and each with its deadline.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use core_types::{Address, Domain, UnixMillis};
use dns::Dns;
use futures_util::future::join5;

use crate::outage::WatchedDns;
use crate::{Policy, Results, Scan, Verdict, arc, dkim, dmarc, spf};

/// How long DKIM, ARC and the lookup of the DMARC policy may each wait for DNS.
const CHECK_TIME: Duration = Duration::from_secs(10);
/// The same for iprev. Reverse zones are often lame, and no policy depends on the result.
const IPREV_TIME: Duration = Duration::from_secs(3);
/// The same for iprev of a private address. Only a nearby server can know its name, and others often drop the question.
const PRIVATE_IPREV_TIME: Duration = Duration::from_millis(100);
/// The same for DMARC alignment, which follows the other checks.
const ALIGNMENT_TIME: Duration = Duration::from_secs(5);

/// Checks incoming messages.
#[async_trait]
pub trait Verifier: Send + Sync {
    /// Runs all checks in bounded time. Whatever goes wrong is a result.
    async fn verify(&self, request: Request<'_>) -> Results;
}

/// A message to check.
#[derive(Clone, Copy)]
pub struct Request<'a> {
    /// The client's address.
    pub client: IpAddr,
    /// Its EHLO name.
    pub hello: &'a str,
    /// MAIL FROM; `None` is the null reverse-path.
    pub sender: Option<&'a Address>,
    /// What the From fields say.
    pub authors: &'a Authors,
    /// The message.
    pub message: &'a Scan,
    /// Whether DMARC policies are applied, and not only recorded.
    pub enforce: bool,
    /// The time.
    pub now: UnixMillis,
}

/// What the From fields of a message say.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Authors {
    /// The domains of their addresses.
    pub domains: BTreeSet<Domain>,
    /// There may be more than one field or domain.
    pub is_ambiguous: bool,
    /// The fields are too long to be read, so domains may be missing. They then count as ambiguous too.
    pub is_truncated: bool,
}

/// The [`Verifier`] that asks DNS.
pub struct DnsVerifier(Arc<WatchedDns>);

#[async_trait]
impl Verifier for DnsVerifier {
    async fn verify(&self, request: Request<'_>) -> Results {
        self.0.watch(self.check(request)).await
    }
}

impl DnsVerifier {
    /// A verifier that asks this resolver, and stops waiting for it while it answers nothing.
    #[must_use]
    pub fn new(dns: Arc<dyn Dns>) -> Self {
        Self(WatchedDns::new(dns))
    }

    async fn check(&self, request: Request<'_>) -> Results {
        let within = |time| self.0.within(time);
        let (client, header) = (request.client.to_canonical(), request.message.header());
        let iprev_time = if is_private(client) {
            PRIVATE_IPREV_TIME
        } else {
            IPREV_TIME
        };
        let (names, spf, dkim, (arc, arc_sets), policies) = join5(
            within(iprev_time).confirmed_names(client),
            spf::check(within(spf::EVALUATION_TIME), client, request.hello, request.sender),
            dkim::check(within(CHECK_TIME), &request, header.as_ref()),
            arc::check(within(CHECK_TIME), &request, header.as_ref()),
            dmarc::discover(within(CHECK_TIME), request.authors),
        )
        .await;
        let mut dmarc = dmarc::evaluate(within(ALIGNMENT_TIME), request.authors, policies, &spf, &dkim).await;
        // A policy may be in the cache when the keys are not. That is not the author's fault.
        if dmarc.verdict == Verdict::TempError && self.0.is_down() {
            dmarc.requested = Policy::None;
        }
        if request.enforce && dmarc.verdict == Verdict::Fail {
            dmarc.applied = dmarc.requested;
        }
        Results {
            time: request.now,
            client,
            iprev: names.as_ref().map_or_else(|verdict| *verdict, |_| Verdict::Pass),
            client_name: names.into_iter().flatten().next(),
            spf,
            dkim,
            arc,
            arc_sets,
            dmarc,
        }
    }
}

/// Whether a client is on this machine or in a private network, and so probably passes on the mail of others.
#[must_use]
pub fn is_private(client: IpAddr) -> bool {
    match client.to_canonical() {
        IpAddr::V4(client) => client.is_loopback() || client.is_private() || client.is_link_local(),
        IpAddr::V6(client) => client.is_loopback() || client.is_unique_local() || client.is_unicast_link_local(),
    }
}
