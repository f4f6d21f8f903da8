//! The DNS records that domains need: listing and checking them, serving them with DNSSEC, and sending them to another
//! server by RFC 2136, a provider's API or dyndns2.
//!
//! Each node finds and probes its own public addresses, and other nodes ask it for the result. Every node therefore
//! has its own view of which addresses work, and no answer waits for the directory's quorum. A cluster without a `dns`
//! listener or an update server sends no probes.

mod addresses;
mod authority;
mod check;
mod commands;
mod discovery;
mod dyndns;
mod glue;
mod lookup;
mod office;
mod outdated;
mod own_names;
mod parent;
mod peers;
mod plan;
mod probe;
mod provider;
mod public_view;
mod rate_limit;
mod record;
mod reverse;
mod rollover;
mod server;
mod smart_hosts;
mod stored;
#[cfg(test)]
mod testing;
mod tlsa;
mod transition;
mod tsig;
mod update;
mod workers;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use admin_api::dns::DnsRecord;
use admin_api::{Check, HealthCode};
use cluster::{Cluster, StartError};
use core_types::{BoxFuture, Domain, NodeId};
use directory::Directory;
use dns::{Dns, Dnssec, RecordSource};
use hickory_proto::rr::Name;
use listener::ServerTls;
use outbound::{ClientTls, https};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::Instant;
use uplink::{Caution, Scope};

use crate::addresses::View;
use crate::authority::Catalog;
use crate::peers::Report;
use crate::plan::Plan;
use crate::stored::Snapshot;
use crate::update::SentUpdates;

/// The types of stored records, for the test of released formats.
#[doc(hidden)]
pub mod record_types {
    pub use crate::addresses::NodeAddresses;
    pub use crate::stored::{OwnRecords, ParentServers, PreviousRecords, Published, ZoneSettings};
}

/// This node's part in publishing the cluster's DNS records.
pub struct Zones {
    cluster: Arc<Cluster>,
    dns: Arc<dyn Dns>,
    /// For answers that are stored or published.
    proving_dns: Arc<dyn Dns>,
    sources: Vec<Arc<dyn RecordSource>>,
    /// Set at the start, on a node that serves clients.
    tls: OnceLock<Arc<ServerTls>>,
    shared: Mutex<Shared>,
    /// Has the node find its addresses again at once.
    rediscover: Notify,
}

/// What the background loops share.
#[derive(Default)]
struct Shared {
    /// The last successful read of the directory.
    snapshot: Option<Arc<Snapshot>>,
    /// The last report of each node, including this one, and when it came.
    reports: BTreeMap<NodeId, (Instant, Report)>,
    /// The own report that each node last received, and when.
    told: BTreeMap<NodeId, (Instant, Arc<str>)>,
    /// What `dns.address_lookup` last said over each uplink; `None` until the first requests have ended.
    looked_up: Option<BTreeMap<String, Result<IpAddr, String>>>,
    /// Whether an address has closed or changed since those requests.
    may_have_new_address: bool,
    /// The value of that setting with which this node's report was made.
    reported_lookup: Option<String>,
    /// The value that `looked_up` is from.
    asked_lookup: Option<String>,

    /// The zones that are served.
    catalog: Option<Arc<Catalog>>,
    /// The zones whose keys this node lacks; `None` until it has checked that.
    outdated: Option<BTreeSet<Name>>,
    /// When the replica last had all that a quorum had acknowledged, and the addresses then. Kept only for updates.
    confirmed: Option<(Instant, View)>,
    /// The records to send and what they were made from, while that is this node's job.
    to_update: Option<(Arc<Snapshot>, Arc<Plan>)>,
    /// What was sent and is not in the directory yet.
    unsaved: BTreeMap<Domain, BTreeSet<DnsRecord>>,
    /// The newest status of each domain's dynamic DNS that any node has reported.
    dyndns: BTreeMap<String, dyndns::Status>,
    /// When each host of dynamic DNS is next compared with DNS.
    dyndns_comparisons: BTreeMap<String, dyndns::Comparison>,
    /// `unsaved` and `dyndns` as the node's file has them. After a restart, its statuses may be outdated.
    on_disk: SentUpdates,
    /// When an update of this node last failed, and its [`Report::turn`] since then.
    handed_over: Option<(Instant, u32)>,
    /// Whether this node sends the updates, and none of them fails.
    has_updated: bool,
    /// Updates that keep failing.
    update_errors: BTreeMap<Domain, String>,
    /// The required records that the last check found missing or wrong.
    wrong_records: BTreeMap<Domain, Vec<String>>,
}

impl Shared {
    fn note_dyndns(&mut self, domain: &str, status: &dyndns::Status) {
        if self.dyndns.get(domain).is_none_or(|known| status.is_newer_than(known)) {
            self.dyndns.insert(domain.to_owned(), status.clone());
        }
    }

    fn address_checks(&self, this: NodeId) -> Vec<Check> {
        let (mut changed, mut unproven) = (BTreeSet::new(), BTreeSet::new());
        for (_, (_, report)) in self
            .reports
            .iter()
            .filter(|(node, (at, _))| **node == this || peers::is_fresh(*at))
        {
            changed.extend(report.changed_addresses.iter().cloned());
            unproven.extend(report.unproven_addresses.iter().cloned());
        }

        let changed = changed
            .into_iter()
            .map(|text| HealthCode::DnsAddressChanged.check(text));
        let unproven = unproven
            .into_iter()
            .map(|text| HealthCode::DnsAddressUnproven.check(text));
        changed.chain(unproven).collect()
    }

    fn wrong_record_checks(&self) -> impl Iterator<Item = Check> {
        self.wrong_records.iter().map(|(domain, records)| {
            let records = records.join(", ");
            HealthCode::DnsRecordsWrong.check(format!("DNS records of {domain} are missing or wrong: {records}."))
        })
    }
}

impl Zones {
    /// Nothing runs until [`Self::start`]. `sources` are the features that need records of their own.
    ///
    /// # Errors
    /// The resolver cannot be set up.
    pub fn new(cluster: &Arc<Cluster>, sources: Vec<Arc<dyn RecordSource>>) -> Result<Arc<Self>, StartError> {
        let servers = &cluster.config.relay.dns;
        let unusable = |error| StartError::Configuration(format!("relay.dns: {error}"));
        let proving_dns = cluster
            .uplinks
            .dns(servers, &Dnssec::default(), Scope::ALL, Caution::Proof);
        let on_disk = SentUpdates::load(cluster.disk.as_ref());
        Ok(Arc::new(Self {
            cluster: Arc::clone(cluster),
            dns: cluster.network.dns(servers).map_err(unusable)?,
            proving_dns: proving_dns.map_err(unusable)?,
            sources,
            tls: OnceLock::new(),
            shared: Mutex::new(Shared {
                unsaved: on_disk.unsaved.clone(),
                on_disk,
                ..Shared::default()
            }),
            rediscover: Notify::new(),
        }))
    }

    /// Binds the `dns` listeners and starts the background loops. Call it once the node accepts mail: its addresses
    /// enter the answers from then on. `tls` has the certificates of its listeners.
    ///
    /// # Errors
    /// [`StartError::Bind`].
    pub fn start<'a>(
        self: &'a Arc<Self>,
        tls: Option<Arc<ServerTls>>,
        tasks: &'a mut JoinSet<()>,
    ) -> BoxFuture<'a, Result<(), StartError>> {
        Box::pin(async move {
            if let Some(tls) = tls {
                self.tls.get_or_init(|| tls);
            }
            if !self.cluster.config.listen.dns.is_empty() {
                tasks.spawn(server::Sockets::bind(self).await?.follow_interfaces());
                tasks.spawn(outdated::watch(Arc::clone(self)));
            }
            peers::register(self);
            tasks.spawn(lookup::run(Arc::clone(self)));
            tasks.spawn(workers::find_parent_servers(Arc::clone(self)));
            tasks.spawn(probe::run(Arc::clone(self)));
            tasks.spawn(workers::follow(Arc::clone(self)));
            tasks.spawn(workers::store(Arc::clone(self)));
            tasks.spawn(workers::check_daily(Arc::clone(self)));
            tasks.spawn(transition::run(Arc::clone(self)));
            tasks.spawn(rollover::run(Arc::clone(self)));
            tasks.spawn(update::run(Arc::clone(self)));
            Ok(())
        })
    }

    /// The failed health checks. Makes no query.
    #[must_use]
    pub fn checks(&self) -> Vec<Check> {
        let waiting = self.snapshot().as_deref().map(rollover::checks).unwrap_or_default();
        let shared = self.shared();
        let wrong = shared.wrong_record_checks();
        let others = shared.reports.iter();
        let others = others.filter(|(node, (at, _))| **node != self.node() && peers::is_fresh(*at));
        let errors = others.flat_map(|(_, (_, report))| &report.update_errors);
        let errors = BTreeSet::from_iter(errors.chain(shared.update_errors.values())).into_iter();
        let failed = errors.map(|error| HealthCode::DnsUpdateFailed.check(error.clone()));
        wrong
            .chain(failed)
            .chain(waiting)
            .chain(shared.address_checks(self.node()))
            .collect()
    }

    /// The public addresses from which this node's mail goes straight to other servers, without metered lines. Empty
    /// if every domain sends through a smart host, and `None` until they are known. Makes no query.
    #[must_use]
    pub fn sending_addresses(&self) -> Option<BTreeSet<IpAddr>> {
        let snapshot = self.snapshot()?;
        if snapshot.domains.keys().all(|domain| snapshot.relayed.contains(domain)) {
            return Some(BTreeSet::new());
        }

        let own: BTreeSet<IpAddr> = {
            let shared = self.shared();
            let (_, report) = shared.reports.get(&self.node())?;
            report.addresses.endpoints.iter().map(|one| one.address).collect()
        };
        Some(reverse::own_senders(&peers::view(self, &snapshot), &own))
    }

    /// A client for URLs that the administrator chose.
    fn https(&self, timeout: Duration, body_bytes_max: usize) -> Result<https::Client, String> {
        Ok(https::Client {
            tls: ClientTls::new(None).map_err(|error| error.to_string())?,
            dns: Arc::clone(&self.dns),
            outbound: self.cluster.uplinks.outbound(),
            timeout,
            body_bytes_max,
            allow_private: true,
        })
    }

    fn shared(&self) -> MutexGuard<'_, Shared> {
        self.shared.lock()
    }

    fn snapshot(&self) -> Option<Arc<Snapshot>> {
        self.shared().snapshot.clone()
    }

    fn node(&self) -> NodeId {
        self.cluster.identity.node()
    }

    fn directory(&self) -> &Directory {
        self.cluster.store.directory()
    }

    /// Whether any published record follows the uplinks.
    fn is_following(&self, snapshot: &Snapshot) -> bool {
        !self.cluster.config.listen.dns.is_empty() || snapshot.serves_dns() || snapshot.sends_updates()
    }
}
