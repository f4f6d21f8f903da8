//! Which records each domain needs: a pure function of the directory and of the addresses.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use core_types::Domain;
use directory::HostNames;
use hickory_proto::rr::{Name, RData, RecordType};

use crate::addresses::{Address, View};
use crate::authority::Key;
use crate::record::{Entry, Role, ancestors, parse_name, parse_type, plain, version_tag};
use crate::stored::{LocalDomain, Snapshot};

/// The TTL of records that follow the uplinks, and of negative answers.
pub(crate) const SHORT_TTL: u32 = 30;
/// The TTL of other records.
pub(crate) const TTL: u32 = 300;
/// The TTL of name servers and keys.
pub(crate) const LONG_TTL: u32 = 3600;
/// Host names in an SPF record. With `mx` they stay below the limit of ten lookups (RFC 7208 4.6.4).
const SPF_NAMES_MAX: usize = 8;

/// The records of each local domain.
pub(crate) type Plan = BTreeMap<Domain, Vec<Entry>>;

/// Each record goes to the closest local domain that encloses it. One outside all of them stays with the domains that
/// need it, for the administrator to publish elsewhere.
pub(crate) fn plan(snapshot: &Snapshot, view: &View) -> Plan {
    let mut plan = Plan::new();
    let Some(names) = &snapshot.names else { return plan };
    let owners: BTreeMap<&Name, &Domain> = snapshot.domains.iter().map(|(key, local)| (&local.name, key)).collect();
    let owner = |name: &Name| ancestors(name).find_map(|name| owners.get(&name).copied());
    let primary = parse_name(names.client.as_str()).ok();
    let home = primary
        .as_ref()
        .and_then(owner)
        .and_then(|home| snapshot.domains.get(home));
    let mut hosts = Records::default();
    hosts.hosts(names, view);
    // Other host names outside the local domains are somebody else's, such as an ISP's.
    hosts
        .0
        .retain(|entry| Some(&entry.name) == primary.as_ref() || owner(&entry.name).is_some());
    hosts.layers(names, view);
    let (spf, mut seen) = (spf(snapshot, names, view), BTreeSet::new());
    for (domain, local) in &snapshot.domains {
        let mut records = Records::default();
        records.mail(domain, names, view);
        records.policies(domain, snapshot, &spf);
        if let Some(previous) = snapshot.previous.get(domain) {
            previous.keep_in(&mut records.0, snapshot.split.contains(domain));
        }
        records.features(local, view);
        records.clients(domain, names, view);
        if let Some(port) = view.ports.get("https").filter(|_| !snapshot.is_dav_off) {
            records.dav(domain, names.of("https"), *port);
        }
        if view.ports.contains_key("dns") {
            records.delegation(local, &home.unwrap_or(local).apex(), view);
        }
        for entry in records.0.into_iter().chain(hosts.0.iter().cloned()) {
            let owner = owner(&entry.name).unwrap_or(domain);
            if seen.insert((owner, entry.name.clone(), entry.kind(), entry.value.clone())) {
                plan.entry(owner.clone()).or_default().push(entry);
            }
        }
    }
    for (domain, local) in &snapshot.domains {
        add_own(plan.entry(domain.clone()).or_default(), local);
    }
    plan
}

#[derive(Default)]
struct Records(Vec<Entry>);

impl Records {
    /// Leaves out a record whose name would be too long.
    fn add(&mut self, role: Role, name: &str, kind: RecordType, value: &str, purpose: &str) {
        let ttl = match (role, kind) {
            (Role::Mx | Role::Address | Role::NodeAddress, _) => SHORT_TTL,
            (_, RecordType::NS | RecordType::DS) => LONG_TTL,
            _ if name.starts_with("_acme-challenge.") => SHORT_TTL,
            _ => TTL,
        };
        let purpose = purpose.to_owned();
        let entry = Entry::parse(name, kind, value, ttl, role);
        self.0.extend(entry.ok().map(|entry| Entry { purpose, ..entry }));
    }

    fn addresses(&mut self, role: Role, name: &str, addresses: BTreeSet<IpAddr>, purpose: &str) {
        for address in addresses {
            let kind = if address.is_ipv6() {
                RecordType::AAAA
            } else {
                RecordType::A
            };
            self.add(role, name, kind, &address.to_string(), purpose);
        }
    }

    fn hosts(&mut self, names: &HostNames, view: &View) {
        let purpose = "The address at which other servers and mail clients reach the cluster.";
        self.addresses(Role::Address, names.client.as_str(), view.mail(), purpose);
        for name in names.mx.iter().skip(1).map(Domain::as_str) {
            // An address that was resolved from this name is kept up to date by someone else, unless it is served here.
            let found = view.best(|one| one.endpoint.hostname.as_deref() == Some(name));
            let is_source = |one: &Address| one.endpoint.resolved_from.as_deref() == Some(name);
            let role = if view.addresses.iter().any(is_source) {
                Role::NodeAddress
            } else {
                Role::Address
            };
            let purpose =
                "The address of an uplink or edge. Ask its ISP for a PTR record that points back to this name.";
            self.addresses(role, name, found, purpose);
        }
        let nodes: BTreeSet<&str> = view.addresses.iter().map(|one| one.node_hostname.as_str()).collect();
        for name in nodes
            .into_iter()
            .filter(|name| !names.all().any(|own| own.as_str() == *name))
        {
            let found = view.best(|one| one.node_hostname == name && !one.endpoint.is_outbound_only);
            let purpose = "The address of a node, whose name other servers see in EHLO.";
            self.addresses(Role::NodeAddress, name, found, purpose);
        }
    }

    /// A layer's name has the nodes with the most of its listeners: all of them, unless no node has all.
    fn layers(&mut self, names: &HostNames, view: &View) {
        for name in BTreeSet::from_iter(names.layers.values().filter(|name| !names.mx.contains(name))) {
            let count = |one: &Address| one.services.iter().filter(|service| names.of(service) == name).count();
            let most = view.addresses.iter().map(count).max().filter(|most| *most > 0);
            let found = view.best(|one| Some(count(one)) == most);
            self.addresses(
                Role::Address,
                name.as_str(),
                found,
                "The address at which clients reach a layer.",
            );
        }
    }

    fn mail(&mut self, domain: &Domain, names: &HostNames, view: &View) {
        let (domain, working) = (domain.as_str(), view.mail());
        let purpose = "MX: tells other servers where to deliver mail for the domain.";
        self.add(
            Role::Mx,
            domain,
            RecordType::MX,
            &format!("10 {}.", names.client),
            purpose,
        );
        for name in names.mx.iter().skip(1) {
            let mut own = view
                .addresses
                .iter()
                .filter(|one| one.endpoint.hostname.as_deref() == Some(name.as_str()));
            let Some(own) = own.find(|one| working.contains(&one.endpoint.address)) else {
                continue;
            };
            if own.is_edge {
                let purpose = "MX: an edge. Senders try it first, because it works over any uplink.";
                self.add(Role::Mx, domain, RecordType::MX, &format!("5 {name}."), purpose);
            } else {
                let purpose = "MX: one uplink, for senders that try few addresses of a host.";
                self.add(Role::Mx, domain, RecordType::MX, &format!("20 {name}."), purpose);
            }
        }
    }

    fn policies(&mut self, domain: &Domain, snapshot: &Snapshot, spf: &str) {
        let mut text = |role, name: &str, value: &str, purpose| self.add(role, name, RecordType::TXT, value, purpose);
        let smart_host = snapshot.smart_hosts.get(domain);
        let purpose = match smart_host.is_some() {
            true => "SPF: lists who may send the domain's mail. Add the include: that your smart host asks for.",
            false => "SPF: lists who may send the domain's mail. Without it, many servers refuse that mail.",
        };
        let spf = smart_host.map_or_else(|| spf.to_owned(), |host| host.add_to(spf));
        // The domain's other server sends from addresses that the cluster does not know.
        let spf = match snapshot.split.contains(domain) {
            true => spf.replace(" ~all", " ?all"),
            false => spf,
        };
        text(Role::Spf, domain.as_str(), &spf, purpose);
        let reports = snapshot
            .reports_address
            .as_deref()
            .and_then(|address| address.rsplit_once('@'));
        let rua = reports.map(|(user, host)| format!("; rua={}", mailto(user, host)));
        let policy = snapshot.dmarc_policy_of(domain);
        let dmarc = format!("v=DMARC1; p={policy}{}", rua.unwrap_or_default());
        let purpose = "DMARC: tells receivers how to treat forged mail. Large providers require a policy.";
        text(Role::Dmarc, &format!("_dmarc.{domain}"), &dmarc, purpose);
        if let Some((_, host)) = reports.filter(|(_, host)| *host != domain.as_str()) {
            // RFC 7489 7.1.
            let purpose = "DMARC: allows reports about another domain to be sent to this one.";
            text(
                Role::Other,
                &format!("{domain}._report._dmarc.{host}"),
                "v=DMARC1",
                purpose,
            );
        }
        let (user, host) = reports.unwrap_or(("postmaster", domain.as_str()));
        let value = format!("v=TLSRPTv1; rua={}", mailto(user, host));
        let purpose = "TLS-RPT: asks senders to report failed TLS connections.";
        text(Role::TlsRpt, &format!("_smtp._tls.{domain}"), &value, purpose);
    }

    fn features(&mut self, local: &LocalDomain, view: &View) {
        for record in &local.features {
            // Senders would keep the policy that they have cached (RFC 8461 3.3), if the new one cannot be fetched.
            if record.name.starts_with("_mta-sts.") && !view.ports.contains_key("https") {
                continue;
            }
            self.add(Role::Feature, &record.name, record.kind, &record.value, &record.purpose);
        }
    }

    fn clients(&mut self, domain: &Domain, names: &HostNames, view: &View) {
        let host = names.of("https");
        for (label, purpose) in [
            ("mta-sts", "MTA-STS: the host from which senders fetch the policy."),
            (
                "autoconfig",
                "Autoconfig: lets Thunderbird and other clients find their settings.",
            ),
            ("autodiscover", "Autodiscover: lets Outlook find its settings."),
        ] {
            let name = format!("{label}.{domain}");
            if name != host.as_str() && view.ports.contains_key("https") {
                self.add(Role::Alias, &name, RecordType::CNAME, &format!("{host}."), purpose);
            }
        }
        // RFC 6186 3.4 and RFC 8314 5.1: clients prefer the lowest priority, which is IMAP with implicit TLS.
        let services = [
            ("submissions", 0),
            ("submission", 10),
            ("imaps", 0),
            ("imap", 10),
            ("pop3s", 20),
            ("pop3", 30),
            ("managesieve", 0),
            ("https", 0),
        ];
        for (service, priority) in services {
            if let Some(port) = view.ports.get(service) {
                let host = names.of(service);
                // RFC 5804 1.8 and RFC 8620 2.2.
                let service = service.replace("https", "jmap");
                let label = service.replace("managesieve", "sieve");
                let (name, value) = (
                    format!("_{label}._tcp.{domain}"),
                    format!("{priority} 1 {port} {host}."),
                );
                let purpose = format!("SRV: tells mail clients the host and port for {service}.");
                self.add(Role::Srv, &name, RecordType::SRV, &value, &purpose);
            }
        }
    }

    /// RFC 6764 3 and 4.
    fn dav(&mut self, domain: &Domain, host: &Domain, port: u16) {
        for (label, protocol) in [("caldavs", "CalDAV"), ("carddavs", "CardDAV")] {
            let (name, value) = (format!("_{label}._tcp.{domain}"), format!("0 1 {port} {host}."));
            let purpose = format!("SRV: tells clients the host and port for {protocol}.");
            self.add(Role::Dav, &name, RecordType::SRV, &value, &purpose);
            let purpose = format!("{protocol}: tells clients the path on that host.");
            self.add(Role::Dav, &name, RecordType::TXT, "path=/dav/", &purpose);
        }
    }

    /// All zones share the name servers in `home`, so that only one domain needs glue.
    fn delegation(&mut self, local: &LocalDomain, home: &Name, view: &View) {
        let serving = view.addresses.iter().filter(|one| one.serves_dns);
        // Resolvers avoid a dead name server by themselves, so all addresses stay.
        let all = Vec::from_iter(serving.map(|one| one.endpoint.address).collect::<BTreeSet<_>>());
        let (ipv4, ipv6) = all.into_iter().partition::<Vec<_>, _>(IpAddr::is_ipv4);
        let apex = local.apex();
        // Registrars want two names. They stay the same however many addresses there are.
        for index in 0..2 {
            let server = format!("ns{}.{}", index + 1, plain(home));
            let purpose = "NS: delegates the zone to the cluster, so that its addresses follow the uplinks.";
            self.add(
                Role::Delegation,
                &plain(&apex),
                RecordType::NS,
                &format!("{server}."),
                purpose,
            );
            let half = |all: &[IpAddr]| Vec::from_iter(all.iter().copied().skip(index % all.len().max(1)).step_by(2));
            let own = half(&ipv4).into_iter().chain(half(&ipv6)).collect();
            let purpose = "The address of a name server. The parent zone needs it too, as glue.";
            self.addresses(Role::Delegation, &server, own, purpose);
        }
        if let Some(Ok(key)) = local.settings.parent_key().map(|key| Key::load(key, &apex)) {
            let purpose =
                "DS: lets resolvers validate the zone with DNSSEC, which DANE needs. It goes in the parent zone.";
            self.add(
                Role::Delegation,
                &plain(&apex),
                RecordType::DS,
                &key.ds.to_string(),
                purpose,
            );
        }
    }
}

/// Lists every address, whether it works or not: mail that left by an uplink may be checked after it failed.
fn spf(snapshot: &Snapshot, names: &HostNames, view: &View) -> String {
    let endpoints = || view.addresses.iter().map(|one| &one.endpoint);
    let uplinks = names.mx.iter().skip(1).map(Domain::as_str);
    let unknown = uplinks.filter(|name| !endpoints().any(|one| one.hostname.as_deref() == Some(*name)));
    let dyndns = snapshot.dyndns_hosts();
    // A name of dynamic DNS stays right when its address changes.
    let hosts: BTreeSet<&str> = endpoints()
        .filter_map(|one| one.resolved_from.as_deref())
        .chain(unknown)
        .chain(dyndns.iter().copied())
        .collect();
    let hosts: Vec<&str> = hosts.into_iter().take(SPF_NAMES_MAX).collect();
    let unnamed = endpoints().filter(|one| !one.resolved_from.as_deref().is_some_and(|name| hosts.contains(&name)));
    let stored = snapshot
        .uplinks
        .values()
        .copied()
        .filter(|address| outbound::is_public(*address));
    let mut addresses: BTreeSet<IpAddr> = unnamed.map(|one| one.address).chain(stored).collect();
    // With dyndns2 the record is copied by hand, and would go on to allow the address's next user.
    for one in endpoints().filter(|one| !dyndns.is_empty() && one.is_dynamic() && !one.is_outbound_only) {
        addresses.remove(&one.address);
    }
    let terms = addresses
        .iter()
        .map(|address| format!("ip{}:{address} ", if address.is_ipv6() { 6 } else { 4 }));
    let terms: String = terms.chain(hosts.iter().map(|host| format!("a:{host} "))).collect();
    format!("v=spf1 {terms}mx ~all")
}

/// RFC 6068 2. DMARC and TLS-RPT also reserve the comma, the semicolon and the exclamation mark.
fn mailto(user: &str, host: &str) -> String {
    let escape = |byte: u8| match byte.is_ascii_alphanumeric() || b"-._+".contains(&byte) {
        true => char::from(byte).to_string(),
        false => format!("%{byte:02X}"),
    };
    format!("mailto:{}@{host}", user.bytes().map(escape).collect::<String>())
}

/// Adds the administrator's records. Each replaces the generated ones that it competes with; an MX record, only the one
/// for the same host.
fn add_own(entries: &mut Vec<Entry>, local: &LocalDomain) {
    let mut all = Vec::new();
    for record in &local.own {
        let ttl = record.ttl.unwrap_or(TTL);
        let own =
            parse_type(&record.kind).and_then(|kind| Entry::parse(&record.name, kind, &record.value, ttl, Role::Other));
        let Ok(mut own) = own else { continue };
        (own.is_own, own.purpose) = (true, "Added with `everpost domain record add`.".to_owned());
        let tag = version_tag(&own.data);
        if own.name == local.name && tag.as_deref() == Some("spf1") {
            // It is still checked for all addresses.
            own.role = Role::Spf;
        }
        if own.name == local.name && own.kind() == RecordType::MX {
            // RFC 2181 5.2: an RRset has one TTL.
            own.ttl = SHORT_TTL;
        }
        entries.retain(|generated| {
            let is_alias = [own.kind(), generated.kind()].contains(&RecordType::CNAME);
            let is_rival = match (&own.data, &generated.data) {
                (RData::MX(own), RData::MX(generated)) => own.exchange == generated.exchange,
                (RData::SRV(_), _) if generated.role == Role::Dav => true,
                _ => own.kind() == generated.kind() && tag == version_tag(&generated.data),
            };
            generated.name != own.name || !(is_alias || is_rival)
        });
        all.push(own);
    }
    entries.append(&mut all);
}

#[cfg(test)]
mod tests;
