//! Whether a name server can be believed.
//!
//! An offline router or a captive portal may give every name one address, or deny every name. So a server is asked
//! questions whose answers are known to exist and to differ.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use core_types::Domain;
use dns::{Dns, DnsError, RData, RecordType};
use futures_util::future::{join_all, try_join};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use crate::{Uplink, Uplinks};

/// What a test of a name server has found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Truthful,
    Unproven,
    Lying,
}

/// Where a name server is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Place {
    Internet,
    Lan,
    /// On this machine, and named by the operator. Its name space may have no root.
    Local,
}

/// Name servers that are asked together, over one route.
pub(crate) struct NameServer {
    pub(crate) dns: Arc<dyn Dns>,
    /// Their addresses.
    pub(crate) label: String,
    pub(crate) place: Place,
    /// The name of the uplink on which they depend; `None` for that of the default route.
    pub(crate) line: Option<String>,
    /// The last verdict, and when its test began.
    pub(crate) tested: tokio::sync::Mutex<Option<(Instant, Verdict)>>,
}

/// A question that has had an answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Witness {
    MailExchangers(Domain),
    Addresses(String),
}

/// What all resolvers of a node share.
#[derive(Default)]
pub(crate) struct Memory {
    witnesses: Mutex<VecDeque<Witness>>,
    /// Counts the times that a server has begun or ceased to lie.
    pub(crate) turns: AtomicU64,
    invented_names: AtomicU64,
}

impl Memory {
    pub(crate) fn remember(&self, witness: Witness) {
        let mut witnesses = self.witnesses.lock();
        if !witnesses.contains(&witness) {
            witnesses.push_front(witness);
            witnesses.truncate(WITNESSES_MAX);
        }
    }
}

impl NameServer {
    /// The result of a test that began at `since` or later. A test that takes longer than `limit` proves nothing.
    pub(crate) async fn verdict(
        self: &Arc<Self>,
        uplinks: &Uplinks,
        since: Option<Instant>,
        limit: Duration,
    ) -> Verdict {
        let mut tested = self.tested.lock().await;
        if let Some((begun, verdict)) = *tested
            && since.map_or_else(|| begun.elapsed() < VERDICT_LIFETIME, |since| begun > since)
        {
            return verdict;
        }

        let begun = Instant::now();
        let verdict = timeout(limit, self.test(&uplinks.honesty)).await;
        let verdict = verdict.unwrap_or(Verdict::Unproven);
        *tested = Some((begun, verdict));
        self.report(uplinks, verdict);
        verdict
    }

    /// The addresses that it gives a name that cannot exist (RFC 6761 6.4); `None` without an answer within `limit`.
    ///
    /// The name is new each time, since a router's cache can answer every other test while its ISP lies.
    pub(crate) async fn invented_addresses(&self, uplinks: &Uplinks, limit: Duration) -> Option<Vec<IpAddr>> {
        let name = format!("n{}.invalid", uplinks.honesty.invented_names.fetch_add(1, Relaxed));
        match timeout(limit, self.dns.published(&name, RecordType::A)).await.ok()? {
            Ok(answer) => Some(answer.records.iter().filter_map(RData::ip_addr).collect()),
            Err(DnsError::NoSuchName) => Some(Vec::new()),
            Err(DnsError::Unavailable(_)) => None,
        }
    }

    /// The uplink by which its answers come.
    pub(crate) fn uplink<'a>(&self, uplinks: &'a Uplinks) -> Option<&'a Arc<Uplink>> {
        match &self.line {
            Some(name) => uplinks.get(name),
            None => uplinks.of_default_route(),
        }
    }

    async fn test(&self, memory: &Memory) -> Verdict {
        let dns = self.dns.uncached().unwrap_or_else(|| Arc::clone(&self.dns));
        // A liar may answer nothing but queries for addresses, so the root is not waited for then.
        let root = async { Ok(dns.lookup(".", RecordType::SOA).await) };
        let Ok((root, ())) = try_join(root, reject_wildcard(dns.as_ref())).await else {
            return Verdict::Lying;
        };
        if self.place == Place::Local || root.is_ok_and(|answer| !answer.records.is_empty()) {
            return Verdict::Truthful;
        }

        // Some routers do not pass on queries for the root.
        let witnesses = Vec::from_iter(memory.witnesses.lock().iter().cloned());
        let found = join_all(Vec::from_iter(
            witnesses.iter().map(|witness| exists(dns.as_ref(), witness)),
        ))
        .await;
        if found.contains(&Some(true)) {
            Verdict::Truthful
        } else if !found.is_empty() && !found.contains(&None) {
            Verdict::Lying
        } else {
            Verdict::Unproven
        }
    }

    fn report(self: &Arc<Self>, uplinks: &Uplinks, verdict: Verdict) {
        let Some(line) = self.uplink(uplinks) else { return };
        let mut facts = line.facts.lock();
        let has_changed = match verdict {
            Verdict::Lying => facts.liars.insert(self.label.clone(), Arc::clone(self)).is_none(),
            Verdict::Truthful | Verdict::Unproven => facts.liars.remove(&self.label).is_some(),
        };
        drop(facts);
        if !has_changed {
            return;
        }

        let (uplink, server) = (line.spec.name.as_str(), self.label.as_str());
        match verdict {
            Verdict::Lying => tracing::warn!(uplink, server, "a name server gives false answers"),
            _ => tracing::info!(uplink, server, "a name server no longer gives false answers"),
        }
        uplinks.honesty.turns.fetch_add(1, Relaxed);
        line.suspect();
        line.changes.announce();
    }
}

impl Uplinks {
    fn of_default_route(&self) -> Option<&Arc<Uplink>> {
        let is_default = |line: &&Arc<Uplink>| self.sockets.is_system_route(&line.spec, ANY_PUBLIC_ADDRESS.into());
        self.get("").or_else(|| self.all.iter().find(is_default))
    }

    /// Tests the liars of an uplink again. Returns one that is on the Internet: the line itself then forges its answers.
    pub(crate) async fn retest_liars(&self, line: &Uplink) -> Option<String> {
        let (liars, mut forged) = (line.facts.lock().liars.clone(), None);
        for (label, server) in liars {
            if server.verdict(self, None, RETEST_TIMEOUT).await != Verdict::Lying {
                // The default route may have moved to another line.
                line.facts.lock().liars.remove(&label);
            } else if server.place == Place::Internet {
                forged = Some(label);
            }
        }
        forged
    }
}

/// Fails if two root name servers seem to have one address.
async fn reject_wildcard(dns: &dyn Dns) -> Result<(), ()> {
    let records = |name| async move { dns.published(name, RecordType::A).await.unwrap_or_default().records };
    let first = records("a.root-servers.net").await;
    if first.is_empty() {
        return Ok(());
    }

    let second = records("b.root-servers.net").await;
    match second.iter().any(|record| first.contains(record)) {
        true => Err(()),
        false => Ok(()),
    }
}

/// `None` without an answer.
async fn exists(dns: &dyn Dns, witness: &Witness) -> Option<bool> {
    let found = match witness {
        Witness::MailExchangers(domain) => dns.mail_exchangers(domain).await.map(|records| !records.is_empty()),
        Witness::Addresses(host) => dns.published_addresses(host).await.map(|found| !found.known.is_empty()),
    };
    match found {
        Ok(exists) => Some(exists),
        Err(DnsError::NoSuchName) => Some(false),
        Err(DnsError::Unavailable(_)) => None,
    }
}

const WITNESSES_MAX: usize = 4;
const VERDICT_LIFETIME: Duration = Duration::from_secs(5);
const RETEST_TIMEOUT: Duration = Duration::from_secs(1);
/// For looking up the default route; nothing is sent to it.
const ANY_PUBLIC_ADDRESS: [u8; 4] = [192, 0, 2, 1];
