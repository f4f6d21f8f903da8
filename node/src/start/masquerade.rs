//! Notices a router that hides the addresses of inbound mail behind its own (`INBOUND_MASQUERADED`).
//!
//! The evidence is mail of other people's domains that fails SPF from a private address. Mail from trusted and exempt
//! networks is not checked, so it never gets here.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use admin_api::{Check, HealthCode};
use cluster::Cluster;
use core_types::Domain;
use mailauth::{Observer, Results, Verdict};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

#[derive(Default)]
pub(super) struct Detector {
    /// Clients and sender domains that have not been examined yet.
    pending: Mutex<BTreeSet<(IpAddr, String)>>,
    has_pending: Notify,
    suspects: Mutex<BTreeMap<IpAddr, Suspect>>,
}

struct Suspect {
    is_router: bool,
    domains: BTreeSet<String>,
    last_seen: Instant,
}

/// Shows each result to the detector and to another observer.
pub(super) struct Tap(pub(super) Arc<Detector>, pub(super) Arc<reports::Counters>);

impl Observer for Tap {
    fn observe(&self, results: &Results) {
        let (Self(detector, next), client) = (self, results.client.to_canonical());
        next.observe(results);
        let fails = matches!(results.spf.verdict, Verdict::Fail | Verdict::SoftFail);
        if fails && mailauth::is_private(client) && !client.is_loopback() {
            let mut pending = detector.pending.lock();
            if pending.len() < ENTRIES_MAX {
                pending.insert((client, results.spf.domain.to_ascii_lowercase()));
                detector.has_pending.notify_one();
            }
        }
    }
}

impl Detector {
    pub(super) async fn run(self: Arc<Self>, cluster: Arc<Cluster>) {
        loop {
            self.has_pending.notified().await;
            let pending = std::mem::take(&mut *self.pending.lock());
            let host = tokio::task::block_in_place(routing::Host::read).unwrap_or_default();
            for (client, domain) in pending {
                if is_foreign(&cluster, &domain).await {
                    self.record(client, domain, host.is_router(client));
                }
            }
            sleep(PAUSE).await;
        }
    }

    pub(super) fn checks(&self) -> Vec<Check> {
        let check = |(client, suspect): (&IpAddr, &Suspect)| {
            let is_certain = suspect.is_router || suspect.domains.len() >= DOMAINS_MIN;
            let domains = Vec::from_iter(suspect.domains.iter().map(String::as_str)).join(", ");
            (is_certain && suspect.last_seen.elapsed() < LIFETIME).then(|| {
                HealthCode::InboundMasqueraded.check(format!(
                    "mail from {domains} arrived from the private address {client} within the last hour, and failed \
                     SPF. If that is a mail gateway, add it to `checks.exempt_networks`."
                ))
            })
        };
        self.suspects.lock().iter().filter_map(check).collect()
    }

    fn record(&self, client: IpAddr, domain: String, is_router: bool) {
        let mut suspects = self.suspects.lock();
        suspects.retain(|_, suspect| suspect.last_seen.elapsed() < LIFETIME);
        let mut domains = suspects
            .remove(&client)
            .map(|suspect| suspect.domains)
            .unwrap_or_default();
        if domains.len() < DOMAINS_MIN {
            domains.insert(domain);
        }
        if suspects.len() < ENTRIES_MAX {
            suspects.insert(
                client,
                Suspect {
                    is_router,
                    domains,
                    last_seen: Instant::now(),
                },
            );
        }
    }
}

/// Whether neither the domain nor a parent of it is hosted here.
async fn is_foreign(cluster: &Cluster, domain: &str) -> bool {
    let names = std::iter::successors(Some(domain), |name| Some(name.split_once('.')?.1));
    let names = Vec::from_iter(names.flat_map(Domain::parse));
    let read = cluster.store.directory().query(|reader| {
        names.iter().try_fold(
            true,
            |is_foreign, name| Ok(is_foreign && !reader.is_local_domain(name)?),
        )
    });
    Domain::parse(domain).is_ok() && read.await.unwrap_or(false)
}

/// For a client that is not a router of this machine. A printer may send under one outside address.
const DOMAINS_MIN: usize = 3;
const ENTRIES_MAX: usize = 16;
const LIFETIME: Duration = Duration::from_secs(3600);
const PAUSE: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_router_is_reported_at_once_and_another_host_after_three_domains() {
        let detector = Detector::default();
        for (host, domain, expected) in [(9, "a", 0), (9, "a", 0), (9, "b", 0), (1, "a", 1), (9, "c", 2)] {
            detector.record([10, 0, 0, host].into(), format!("{domain}.example"), host == 1);
            assert_eq!(detector.checks().len(), expected);
        }
        sleep(LIFETIME).await;
        assert!(detector.checks().is_empty());
    }
}
