//! All checks of an incoming message, side by side and each with its deadline.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use core_types::{Address, Domain, UnixMillis};
use dns::Dns;
use futures_util::future::join5;

use crate::lookup::Lookups;
use crate::{Results, Scan, Verdict, arc, dkim, dmarc, spf};

/// How long SPF, DKIM, ARC and the lookup of the DMARC policy may each wait for DNS.
const CHECK_TIME: Duration = Duration::from_secs(10);
/// The same for iprev. Reverse zones are often lame, and no policy depends on the result.
const IPREV_TIME: Duration = Duration::from_secs(3);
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
    /// There may be more than one field or address.
    pub is_ambiguous: bool,
    /// The fields are too long to be read, so domains may be missing. They then count as ambiguous too.
    pub is_truncated: bool,
}

/// The [`Verifier`] that asks DNS.
pub struct DnsVerifier(pub Arc<dyn Dns>);

#[async_trait]
impl Verifier for DnsVerifier {
    async fn verify(&self, request: Request<'_>) -> Results {
        let within = |time| Lookups::within(self.0.as_ref(), time);
        let (client, header) = (request.client.to_canonical(), request.message.header());
        let (names, spf, dkim, arc, policies) = join5(
            within(IPREV_TIME).confirmed_names(client),
            spf::check(within(CHECK_TIME), client, request.hello, request.sender),
            dkim::check(within(CHECK_TIME), &request, header.as_ref()),
            arc::check(within(CHECK_TIME), &request, header.as_ref()),
            dmarc::discover(within(CHECK_TIME), request.authors),
        )
        .await;
        let mut dmarc = dmarc::evaluate(within(ALIGNMENT_TIME), request.authors, policies, &spf, &dkim).await;
        if request.enforce {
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
            dmarc,
        }
    }
}
