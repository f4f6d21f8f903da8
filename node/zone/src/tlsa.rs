//! Compares the TLSA records of the cluster's hosts with the certificates that its nodes serve (RFC 7671, RFC 7672).
//!
//! Each node may have certificate files of its own, so every node behind a host name is asked. One that does not answer
//! is left out: it takes no mail now, and runs the check itself when it is back.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use admin_api::dns::{DnsFinding, FindingState};
use core_types::{Domain, NodeId};
use dns::RecordType;
use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use listener::ServerCertificate;
use relay::policy::{Dane, Tlsa};
use rustls_pki_types::{CertificateDer, UnixTime};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout_at};

use crate::addresses::{Endpoint, NodeAddresses};
use crate::check::{Checker, Verdict, or_empty};
use crate::record::plain;
use crate::stored::Snapshot;
use crate::{Zones, peers};

/// For all comparisons of a domain. They run beside the other lookups of its check.
const TIMEOUT: Duration = Duration::from_secs(40);
/// RRsets that are compared at once.
const CONCURRENCY: usize = 8;
/// The services for clients whose records are compared. HTTPS is left out, because a reverse proxy may end its TLS.
const CLIENT_SERVICES: &str = "submission submissions imap imaps pop3 pop3s managesieve";

/// What a node serves for one host name. Each chain is in DER, with the host's certificate first.
#[derive(Serialize, Deserialize)]
pub(crate) struct Chains {
    main: Vec<Vec<u8>>,
    /// For clients that cannot use the key of `main`.
    rsa: Option<Vec<Vec<u8>>>,
}

impl Chains {
    /// Those of this node, if it serves clients.
    pub(crate) fn served(zones: &Zones, host: &str) -> Option<Self> {
        let chain = |one: &ServerCertificate| one.certified_key().cert.iter().map(|der| der.to_vec()).collect();
        let certificate = zones.tls.get()?.certificate_for(Some(host));
        Some(Self {
            main: chain(&certificate),
            rsa: certificate.rsa().map(chain),
        })
    }
}

/// The result for the TLSA records of one name.
pub(crate) struct Comparison {
    name: String,
    /// Whether the administrator maintains the records.
    is_own: bool,
    verdict: Result<Verdict, String>,
}

/// Compares each RRset that the domain wants for a mail service of the cluster.
pub(crate) async fn compare(
    zones: &Zones,
    snapshot: &Snapshot,
    checker: &Checker<'_>,
    domain: &Domain,
) -> Vec<Comparison> {
    let mut sets: BTreeMap<String, Option<Vec<Tlsa>>> = BTreeMap::new();
    for entry in checker.wanted {
        // Several hosts may share one RRset by CNAME records.
        if entry.kind() == RecordType::TLSA || entry.is_own && entry.kind() == RecordType::CNAME {
            let own = sets.entry(plain(&entry.name)).or_default();
            if entry.is_own {
                own.get_or_insert_default().extend(Tlsa::new(entry.data.clone()));
            }
        }
    }
    let (members, deadline) = (&peers::members(zones, snapshot), Instant::now() + TIMEOUT);
    let steps = sets.into_iter().map(|(name, own)| async move {
        let target = Target::parse(&name, domain, &checker.view.ports)?;
        let verdict = target.compare(zones, checker, members, own.as_deref().unwrap_or_default());
        let verdict = timeout_at(deadline, verdict).await;
        let verdict = verdict.unwrap_or_else(|_| Err(unanswered("timeout"))).transpose()?;
        let is_own = own.is_some();
        Some(Comparison { name, is_own, verdict })
    });
    let results: Vec<_> = stream::iter(Vec::from_iter(steps))
        .buffered(CONCURRENCY)
        .collect()
        .await;
    results.into_iter().flatten().collect()
}

impl Comparison {
    /// Corrects the finding that the comparison of DNS with the wanted records has made.
    pub(crate) fn apply(self, findings: &mut [DnsFinding]) {
        let is_it = |one: &&mut DnsFinding| one.name == self.name && one.kind == "TLSA";
        let Some(finding) = findings.iter_mut().find(is_it) else {
            return;
        };
        let differs = finding.required;
        (finding.state, finding.required, finding.why) = match self.verdict {
            Ok(Verdict::Required(why)) => (FindingState::Wrong, true, why),
            // The cluster's own records must be published, because only they outlast a change of key.
            _ if differs && !self.is_own || finding.state == FindingState::Unknown => return,
            Ok(Verdict::Optional(_)) if !self.is_own => return,
            Ok(Verdict::Optional(why)) => (FindingState::Wrong, false, why),
            Ok(Verdict::Fine) if !differs => return,
            // Behind the administrator's CNAME record.
            Ok(Verdict::Fine) if finding.wanted.is_empty() => (FindingState::Ok, false, MATCHES.to_owned()),
            Ok(Verdict::Fine) => (
                FindingState::Wrong,
                false,
                format!("{MATCHES} It is not the one that was added."),
            ),
            Err(_) if differs || !self.is_own || finding.found.is_empty() => return,
            Err(why) => (FindingState::Unknown, false, why),
        };
    }
}

/// The host and the service that the name of a TLSA record stands for (RFC 6698 3).
struct Target {
    name: String,
    host: String,
    domain: String,
    /// Its key in `[listen]`.
    service: &'static str,
}

impl Target {
    fn parse(name: &str, domain: &Domain, ports: &BTreeMap<String, u16>) -> Option<Self> {
        let (port, host) = name.strip_prefix('_')?.split_once("._tcp.")?;
        let port: u16 = port.parse().ok()?;
        let mut services = CLIENT_SERVICES.split(' ');
        let service = match port {
            // A router may forward it to another port.
            25 => "smtp",
            _ => services.find(|service| ports.get(*service) == Some(&port))?,
        };
        Some(Self {
            name: name.to_owned(),
            host: host.to_owned(),
            domain: domain.to_string(),
            service,
        })
    }

    /// Judges the published records, and the `own` ones that are to replace them. `None` for another server's host.
    async fn compare(
        &self,
        zones: &Zones,
        checker: &Checker<'_>,
        members: &BTreeMap<NodeId, NodeAddresses>,
        own: &[Tlsa],
    ) -> Result<Option<Verdict>, String> {
        let nodes = self.nodes(checker, members).await.map_err(|why| unanswered(&why))?;
        if nodes.is_empty() {
            return Ok(None);
        }
        let published = checker.lookup(&self.name, RecordType::TLSA).await;
        let published = published.map_err(|why| unanswered(&why))?;
        let published = Vec::from_iter(published.into_iter().filter_map(Tlsa::new));
        let requests = nodes.iter().map(|node| async move {
            let chains = peers::chains(zones, *node, &self.host).await?;
            Some((&members.get(node)?.hostname, chains))
        });
        let served = join_all(Vec::from_iter(requests)).await;
        let now = UnixTime::since_unix_epoch(Duration::from_millis(zones.cluster.clock.now().0));
        let mut worst = None;
        for (node, chains) in served.iter().flatten() {
            for (records, subject) in [(published.as_slice(), "published"), (own, "added")] {
                worst = worst.max(Some(self.judge(records, subject, node, chains, now)));
            }
        }
        let silent = || format!("No node that serves {} tells its certificate.", self.host);
        worst.map(Some).ok_or_else(silent)
    }

    /// The nodes that a client of the host may reach.
    async fn nodes(
        &self,
        checker: &Checker<'_>,
        members: &BTreeMap<NodeId, NodeAddresses>,
    ) -> Result<Vec<NodeId>, String> {
        if !checker.is_ours(&self.host).await? {
            return Ok(Vec::new());
        }
        let serving = members.iter().filter(|(_, node)| node.ports.contains_key(self.service));
        let all = Vec::from_iter(serving.clone().map(|(id, _)| *id));
        if self.host == checker.names.client.as_str() {
            return Ok(all);
        }
        let mut addresses: Vec<IpAddr> = Vec::new();
        if members.values().all(|node| node.hostname != self.host) {
            addresses = or_empty(checker.dns.published_addresses(&self.host).await)?.known;
        }
        let has_name = |one: &Endpoint| one.hostname.as_ref() == Some(&self.host) || addresses.contains(&one.address);
        let named = serving.filter(|(_, node)| node.hostname == self.host || node.endpoints.iter().any(has_name));
        let named = Vec::from_iter(named.map(|(id, _)| *id));
        // An edge or a gateway passes connections on to any node.
        Ok(if named.is_empty() { all } else { named })
    }

    /// `subject` says which records these are.
    fn judge(&self, records: &[Tlsa], subject: &str, node: &str, chains: &Chains, now: UnixTime) -> Verdict {
        let is_smtp = self.service == "smtp";
        let usable = Vec::from_iter(records.iter().filter(|record| record.is_usable()));
        // Outside port 25, the usages 0 and 1 are valid, and depend on the client's trust store.
        if records.is_empty() || !is_smtp && records.iter().any(|record| record.usage < 2) {
            return Verdict::Fine;
        }
        let (fault, effect): (fn(String) -> Verdict, _) = match is_smtp {
            true => (Verdict::Required, "Senders that use DANE hold mail back."),
            false => (Verdict::Optional, "Clients that use DANE refuse to connect."),
        };
        if usable.is_empty() {
            return fault(format!(
                "No {subject} record is usable: it needs usage 2 or 3, selector 0 or 1, and a complete digest."
            ));
        }
        let verify = |chain: &[Vec<u8>], is_used: &dyn Fn(&Tlsa) -> bool| {
            let dane = Dane {
                // RFC 7672 3.2.2.
                names: vec![self.host.clone(), self.domain.clone()],
                records: usable.iter().copied().filter(|one| is_used(one)).cloned().collect(),
            };
            dane.verify(
                &Vec::from_iter(chain.iter().map(|der| CertificateDer::from(der.as_slice()))),
                now,
            )
        };
        // RFC 7671 9: of the digests for one usage and selector, a client uses only the strongest.
        let is_strongest = |one: &Tlsa| {
            let mut alike = usable
                .iter()
                .filter(|it| (it.usage, it.selector) == (one.usage, one.selector));
            one.matching == 0 || alike.all(|it| it.matching <= one.matching)
        };
        if let Err(failure) = verify(&chains.main, &is_strongest) {
            let cause = match verify(&chains.main, &|_| true) {
                Ok(()) => "SHA-512 records override those with SHA-256, and none of them matches",
                Err(_) => failure.detail.as_str(),
            };
            return fault(format!(
                "The {subject} records fail on the node {node}: {cause}. {effect}"
            ));
        }
        // RFC 7671 8: a client may know only some parameters, so each combination must match by itself.
        let parameters = |one: &Tlsa| (one.usage, one.selector, one.matching);
        for combination in BTreeSet::from_iter(usable.iter().copied().map(parameters)) {
            if verify(&chains.main, &|one| parameters(one) == combination).is_err() {
                let (usage, selector, matching) = combination;
                return Verdict::Optional(format!(
                    "No {subject} {usage} {selector} {matching} record matches the certificate of the node {node}, \
                     although another record does."
                ));
            }
        }
        match chains.rsa.as_ref().map(|rsa| verify(rsa, &is_strongest)) {
            Some(Err(_)) => Verdict::Optional(format!(
                "No {subject} record matches the RSA certificate of the node {node}, which is for peers without ECDSA."
            )),
            _ => Verdict::Fine,
        }
    }
}

fn unanswered(why: &str) -> String {
    format!("DNS does not answer: {why}.")
}

const MATCHES: &str = "The published record matches the certificate.";

#[cfg(test)]
mod tests;
