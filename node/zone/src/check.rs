//! Compares a domain's records with DNS. A record that does the same job in another way is accepted.
//!
//! Not here: the parent zone's glue (`glue`), and the comparison of TLSA records with certificates (`tlsa`).

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use admin_api::dns::{DnsFinding, DnsMistake, FindingState};
use directory::HostNames;
use dns::{Dns, DnsError, RData, RecordType};
use futures_util::{StreamExt, stream};
use hickory_proto::rr::Name;
use mailauth::{SpfError, spf_allows};
use tokio::time::{Instant, timeout, timeout_at};

use crate::addresses::View;
use crate::record::{Entry, Role, ancestors, plain, text, version_tag};
use crate::reverse::senders;

/// For the whole check: less than the command line waits.
const TIMEOUT: Duration = Duration::from_secs(40);
/// For the lookups that explain its findings.
const DIAGNOSIS_TIMEOUT: Duration = Duration::from_secs(5);
/// RRsets that are looked up at once.
const CONCURRENCY: usize = 16;
/// Records of one answer that are examined and shown.
const RECORDS_MAX: usize = 64;

pub(crate) struct Checker<'a> {
    pub(crate) dns: &'a dyn Dns,
    pub(crate) names: &'a HostNames,
    pub(crate) view: &'a View,
    pub(crate) has_smart_host: bool,
    /// The records that the domain needs.
    pub(crate) wanted: &'a [Entry],
}

/// The worst is the greatest.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Verdict {
    Fine,
    /// Mail works without the record, or with the one that was found.
    Optional(String),
    /// Mail is lost, refused or treated as spam.
    Required(String),
}

impl Verdict {
    fn optional(is_fine: bool, why: &str) -> Self {
        if is_fine {
            Self::Fine
        } else {
            Self::Optional(why.to_owned())
        }
    }

    fn required(is_fine: bool, why: &str) -> Self {
        if is_fine {
            Self::Fine
        } else {
            Self::Required(why.to_owned())
        }
    }
}

impl Checker<'_> {
    /// One finding for each RRset, and for each kind of TXT record within one.
    pub(crate) async fn run(&self) -> Vec<DnsFinding> {
        let mut groups: BTreeMap<_, Vec<&Entry>> = BTreeMap::new();
        for entry in self.wanted.iter().filter(|entry| !is_under(entry, "_acme-challenge")) {
            let key = (&entry.name, entry.kind(), version_tag(&entry.data));
            groups.entry(key).or_default().push(entry);
        }
        let deadline = Instant::now() + TIMEOUT;
        let findings: Vec<_> = groups.values().map(|group| self.finding(group, deadline)).collect();
        let mut findings: Vec<_> = stream::iter(findings).buffered(CONCURRENCY).collect().await;
        let hosts = self.wanted.iter().filter(|entry| entry.role == Role::Address);
        let hosts: BTreeSet<String> = hosts.map(|entry| plain(&entry.name)).collect();
        for host in hosts {
            let tlsa = format!("_25._tcp.{host}");
            findings.push(self.leftover(host, RecordType::AAAA, deadline).await);
            findings.push(self.leftover(tlsa, RecordType::TLSA, deadline).await);
        }
        findings.into_iter().flatten().collect()
    }

    /// Explains the findings that come from a registrar's form, which appends the domain even to a full name.
    pub(crate) async fn diagnose(&self, domain: &str, findings: &mut [DnsFinding]) {
        let deadline = Instant::now() + DIAGNOSIS_TIMEOUT;
        let is_open = |one: &&mut DnsFinding| matches!(one.state, FindingState::Missing | FindingState::Wrong);
        let steps = findings.iter_mut().filter(is_open).map(|finding| async move {
            let (mistake, advice) = timeout_at(deadline, self.mistake(domain, finding)).await.ok()??;
            finding.why = format!("{} {advice}", finding.why).trim().to_owned();
            finding.mistake = Some(mistake);
            Some(())
        });
        let steps = stream::iter(Vec::from_iter(steps)).buffer_unordered(CONCURRENCY);
        steps.count().await;
    }

    async fn mistake(&self, domain: &str, finding: &DnsFinding) -> Option<(DnsMistake, String)> {
        // A priority of the administrator's choice does not matter.
        let essence = |value: &str| match finding.kind.as_str() {
            "TXT" => value.to_owned(),
            _ => value
                .rsplit(' ')
                .next()
                .unwrap_or_default()
                .trim_end_matches('.')
                .to_owned(),
        };
        let wanted = Vec::from_iter(finding.wanted.iter().map(|value| essence(value)));
        let is_appended = |found: &String| wanted.iter().any(|host| essence(found) == format!("{host}.{domain}"));
        if finding.found.iter().any(is_appended) {
            let advice = format!("The DNS provider has added {domain} to the value: end the value with a dot.");
            return Some((DnsMistake::DomainAppendedToValue, advice));
        }
        let short = match finding.name.strip_suffix(domain)? {
            "" => "@",
            rest => rest.strip_suffix('.')?,
        };
        let doubled = format!("{}.{domain}", finding.name);
        let records = self.lookup(&doubled, finding.kind.parse().ok()?).await.ok()?;
        // A wildcard answers for both names alike.
        let is_misplaced = |value: String| wanted.contains(&essence(&value)) && !finding.found.contains(&value);
        let advice =
            format!("It was entered at {doubled}: the DNS provider adds the domain, so enter {short} as the name.");
        let has_it = records.iter().map(text).any(is_misplaced);
        has_it.then_some((DnsMistake::DomainAppendedToName, advice))
    }

    /// A record of an MX host that the cluster does not ask for, such as one of the previous server.
    async fn leftover(&self, name: String, kind: RecordType, deadline: Instant) -> Option<DnsFinding> {
        if self
            .wanted
            .iter()
            .any(|one| one.kind() == kind && plain(&one.name) == name)
        {
            return None;
        }
        let mut found = timeout_at(deadline, self.lookup(&name, kind)).await.ok()?.ok()?;
        let ours = self.view.all();
        found.retain(|record| record.ip_addr().is_none_or(|address| !ours.contains(&address)));
        let why = match kind {
            RecordType::TLSA => {
                "The cluster does not maintain it, and unless it matches the certificate, senders that use DANE hold \
                 mail back: remove it. If you maintain it yourself, enter it with `everpost domain record add`."
            }
            _ => "It is not an address of this cluster, so mail over IPv6 goes elsewhere: remove it.",
        };
        (!found.is_empty()).then(|| DnsFinding {
            required: kind == RecordType::TLSA || self.view.is_public(),
            found: found.iter().map(text).collect(),
            why: why.to_owned(),
            ..finding(&name, &kind.to_string(), FindingState::Wrong)
        })
    }

    async fn finding(&self, group: &[&Entry], deadline: Instant) -> Option<DnsFinding> {
        let (first, mut found) = (*group.first()?, Vec::new());
        let judge = async {
            found = self.find(first).await?;
            self.judge(first, group, &found).await
        };
        let verdict = timeout_at(deadline, judge)
            .await
            .unwrap_or_else(|_| Err("timeout".to_owned()));
        let differs = if found.is_empty() {
            FindingState::Missing
        } else {
            FindingState::Wrong
        };
        let (state, required, detail) = match verdict {
            Ok(Verdict::Fine) => (FindingState::Ok, false, String::new()),
            Ok(Verdict::Optional(why)) => (differs, false, why),
            Ok(Verdict::Required(why)) => (differs, true, why),
            Err(why) => (FindingState::Unknown, false, format!("DNS does not answer: {why}.")),
        };
        let detail = if state == FindingState::Missing { "" } else { &detail };
        let purposes: BTreeSet<&str> = group.iter().map(|entry| entry.purpose.as_str()).collect();
        Some(DnsFinding {
            required,
            found: found.iter().map(text).collect(),
            wanted: group.iter().map(|entry| entry.value.clone()).collect(),
            why: format!("{} {detail}", Vec::from_iter(purposes).join(" "))
                .trim()
                .to_owned(),
            ..finding(&plain(&first.name), &first.kind().to_string(), state)
        })
    }

    pub(crate) async fn lookup(&self, name: &str, kind: RecordType) -> Result<Vec<RData>, String> {
        let mut records = or_empty(self.dns.published(name, kind).await)?.records;
        records.retain(|record| record.record_type() == kind);
        records.truncate(RECORDS_MAX);
        Ok(records)
    }

    /// The published records that compete with `entry`.
    pub(crate) async fn find(&self, entry: &Entry) -> Result<Vec<RData>, String> {
        let mut names = vec![plain(&entry.name)];
        if entry.role == Role::Dmarc {
            // RFC 7489 6.6.3: a subdomain inherits the policy.
            let parents = ancestors(&entry.name).skip(2).filter(|name| name.num_labels() > 1);
            names.extend(parents.map(|name| format!("_dmarc.{}", plain(&name))));
        }
        // A DKIM key needs no version tag (RFC 6376 3.6.1).
        let tag = version_tag(&entry.data).filter(|tag| tag != "dkim1");
        for name in names {
            let mut found = self.lookup(&name, entry.kind()).await?;
            found.retain(|record| tag.is_none() || version_tag(record) == tag);
            if !found.is_empty() {
                return Ok(found);
            }
        }
        Ok(Vec::new())
    }

    async fn judge(&self, first: &Entry, group: &[&Entry], found: &[RData]) -> Result<Verdict, String> {
        let texts: Vec<String> = found.iter().map(text).collect();
        let present = group.iter().filter(|entry| texts.contains(&text(&entry.data))).count();
        let (name, is_complete) = (plain(&first.name), present == group.len());
        if first.role == Role::NodeAddress && found.is_empty() && self.is_named_by_ptr(&name, group).await {
            return Ok(Verdict::Required(String::new()));
        }

        Ok(match (first.role, first.kind()) {
            (Role::Mx, _) => self.judge_mx(&name, found).await?,
            (Role::Address | Role::NodeAddress, _) => self.judge_addresses(first, group, found),
            (Role::Spf, _) => self.judge_spf(&name, found.len()).await?,
            (Role::Dmarc, _) => judge_dmarc(&first.value, &texts),
            (Role::TlsRpt, _) => {
                let is_valid = matches!(texts.as_slice(), [only] if tag(only, "rua").is_some());
                Verdict::optional(is_valid, "There must be one record, with rua=.")
            }
            (Role::Alias, _) => Verdict::optional(is_complete || self.is_ours(&name).await?, "It leads elsewhere."),
            (Role::Srv | Role::Dav, RecordType::SRV) => self.judge_srv(first, found).await?,
            (_, RecordType::TLSA) if present == 0 && !found.is_empty() => Verdict::Required(
                "None of the wanted records is published, so senders that use DANE may hold mail back.".to_owned(),
            ),
            (Role::Feature, RecordType::TXT) => {
                let is_key = is_under(first, "_domainkey");
                let essence = |text: &str| match is_key {
                    true => (tag(text, "p"), tag(text, "k").filter(|kind| kind != "rsa")),
                    false => (tag(text, "id").or_else(|| Some(text.to_owned())), None),
                };
                let is_same = matches!(texts.as_slice(), [only] if essence(only) == essence(&first.value));
                match is_key {
                    true => Verdict::required(is_same, "Signatures do not verify with this key."),
                    false => Verdict::optional(is_same, ""),
                }
            }
            (Role::Delegation, RecordType::DS) if present == 0 && !found.is_empty() => {
                let servers = self.lookup(&name, RecordType::NS).await?;
                match self.wanted.iter().any(|entry| servers.contains(&entry.data)) {
                    true => Verdict::Required("It is for another key, so validating resolvers fail.".to_owned()),
                    false => Verdict::Optional("Leave it while other name servers have the zone.".to_owned()),
                }
            }
            _ => Verdict::optional(is_complete, ""),
        })
    }

    /// Whether the PTR record of a sending address has this name. Receivers then look the name up (RFC 8601 3).
    async fn is_named_by_ptr(&self, name: &str, group: &[&Entry]) -> bool {
        if self.has_smart_host {
            return false;
        }

        let senders = senders(self.view, "");
        for entry in group {
            let Some(address) = entry.data.ip_addr().filter(|address| senders.contains_key(address)) else {
                continue;
            };
            let found = timeout(DIAGNOSIS_TIMEOUT, self.dns.published_names(address)).await;
            if matches!(found, Ok(Ok(names)) if names.iter().any(|found| found == name)) {
                return true;
            }
        }
        false
    }

    /// Whether a host is the cluster, by its name or by its addresses.
    pub(crate) async fn is_ours(&self, host: &str) -> Result<bool, String> {
        let is_node = self.view.addresses.iter().any(|one| one.node_hostname == host);
        if is_node || self.is_mx_name(host) || host.is_empty() {
            return Ok(!host.is_empty());
        }
        let mut ours = self.view.all();
        if !self.view.is_public() {
            ours.extend(or_empty(self.dns.published_addresses(self.names.client.as_str()).await)?.known);
        }
        let found = or_empty(self.dns.published_addresses(host).await)?.known;
        Ok(found.iter().any(|address| ours.contains(address)))
    }

    fn is_mx_name(&self, host: &str) -> bool {
        self.names.mx.iter().any(|name| name.as_str() == host)
    }

    async fn judge_mx(&self, domain: &str, found: &[RData]) -> Result<Verdict, String> {
        let host = |record: &RData| match record {
            RData::MX(mx) => Some((mx.preference, host_of(&mx.exchange))),
            _ => None,
        };
        let hosts: BTreeSet<(u16, String)> = found.iter().filter_map(host).collect();
        // Such as a filter in front of the cluster.
        let own = self
            .wanted
            .iter()
            .filter(|entry| entry.is_own && plain(&entry.name) == domain);
        let added: Vec<String> = own.filter_map(|entry| Some(host(&entry.data)?.1)).collect();
        let best = hosts.first().map(|(preference, _)| *preference);
        let has_policy = self.wanted.iter().any(|entry| is_under(entry, "_mta-sts"))
            && !self
                .lookup(&format!("_mta-sts.{domain}"), RecordType::TXT)
                .await?
                .is_empty();
        // Those of a higher preference are backups.
        for (preference, host) in &hosts {
            if Some(*preference) == best && !added.contains(host) && !self.is_ours(host).await? {
                return Ok(Verdict::Required(format!(
                    "Mail goes to {host:?}, which is not this cluster."
                )));
            } else if Some(*preference) == best && has_policy && !self.is_mx_name(host) {
                return Ok(Verdict::Required(format!("The MTA-STS policy does not list {host:?}.")));
            }
        }
        Ok(Verdict::required(best.is_some(), ""))
    }

    fn judge_addresses(&self, first: &Entry, group: &[&Entry], found: &[RData]) -> Verdict {
        let found: BTreeSet<IpAddr> = found.iter().filter_map(RData::ip_addr).collect();
        if !self.view.is_public() && found.iter().copied().any(outbound::is_public) {
            // Behind NAT, and without `listen.public`.
            return Verdict::Fine;
        }
        let wanted: BTreeSet<IpAddr> = group.iter().filter_map(|entry| entry.data.ip_addr()).collect();
        let (all, working) = (self.view.all(), self.view.mail());
        let has_ipv4 = self
            .wanted
            .iter()
            .any(|entry| entry.name == first.name && entry.kind() == RecordType::A);
        let is_essential = first.role == Role::Address && (first.kind() == RecordType::A || !has_ipv4);
        let absent = wanted.difference(&found).find(|address| working.contains(address));
        match (found.difference(&all).next(), absent) {
            (Some(other), _) if first.role == Role::Address => {
                Verdict::Required(format!("{other} is not an address of this cluster."))
            }
            (_, Some(_)) if found.is_empty() && is_essential => Verdict::Required(String::new()),
            (_, Some(address)) => Verdict::Optional(format!("{address} works, but is not listed.")),
            _ => Verdict::Fine,
        }
    }

    async fn judge_spf(&self, domain: &str, count: usize) -> Result<Verdict, String> {
        let mut senders = self.view.all();
        senders.retain(|address| !self.has_smart_host && outbound::is_public(*address));
        for address in senders.into_iter().filter(|_| count == 1) {
            match spf_allows(self.dns, domain, address).await {
                Ok(true) => {}
                Ok(false) => return Ok(Verdict::Required(format!("It does not allow {address}."))),
                Err(SpfError::Invalid(why)) => return Ok(Verdict::Required(format!("It is invalid: {why}."))),
                Err(error @ SpfError::Unavailable) => return Err(error.to_string()),
            }
        }
        Ok(Verdict::required(
            count == 1,
            "Several records are invalid: merge them.",
        ))
    }

    async fn judge_srv(&self, wanted: &Entry, found: &[RData]) -> Result<Verdict, String> {
        for record in found {
            if let (RData::SRV(found), RData::SRV(wanted)) = (record, &wanted.data)
                // RFC 6186 3.4: the root as the target says that the service is not offered.
                && (found.target.is_root() || found.port == wanted.port && self.is_ours(&host_of(&found.target)).await?)
            {
                return Ok(Verdict::Fine);
            }
        }
        Ok(Verdict::Optional("It names another host or port.".to_owned()))
    }
}

/// The rank of a DMARC record's policy; `None` if it has none.
pub(crate) fn strictness(record: &str) -> Option<usize> {
    let policy = tag(record, "p")?.to_ascii_lowercase();
    ["none", "quarantine", "reject"]
        .iter()
        .position(|known| *known == policy)
}

fn judge_dmarc(wanted: &str, found: &[String]) -> Verdict {
    let [found] = found else {
        return Verdict::Required("Receivers ignore a policy with several records.".to_owned());
    };
    let reports = |text: &str| tag(text, "rua").unwrap_or_default().to_ascii_lowercase();
    match strictness(found) {
        None => Verdict::Required("It has no valid p= tag.".to_owned()),
        level if level < strictness(wanted) => Verdict::Optional("This policy lets forged mail through.".to_owned()),
        _ => Verdict::optional(
            reports(found).contains(&reports(wanted)),
            "Reports do not go to reports.address.",
        ),
    }
}

/// The value of a tag in a list such as `v=DKIM1; p=...`, without white space (RFC 6376 3.2).
fn tag(text: &str, name: &str) -> Option<String> {
    let mut tags = text.split(';').filter_map(|tag| tag.split_once('='));
    let (_, value) = tags.find(|(key, _)| key.trim().eq_ignore_ascii_case(name))?;
    Some(value.split_whitespace().collect())
}

fn is_under(entry: &Entry, label: &str) -> bool {
    entry.name.iter().any(|own| own == label.as_bytes())
}

/// A finding that is not required, and has no values yet.
pub(crate) fn finding(name: &str, kind: &str, state: FindingState) -> DnsFinding {
    DnsFinding {
        name: name.to_owned(),
        kind: kind.to_owned(),
        state,
        required: false,
        found: Vec::new(),
        wanted: Vec::new(),
        why: String::new(),
        mistake: None,
        omitted_smart_host: None,
    }
}

/// An answer in which a name that does not exist has no records.
pub(crate) fn or_empty<T: Default>(answer: Result<T, DnsError>) -> Result<T, String> {
    answer.or_else(|error| match error {
        DnsError::NoSuchName => Ok(T::default()),
        DnsError::Unavailable(why) => Err(why),
    })
}

pub(crate) fn host_of(name: &Name) -> String {
    plain(&name.to_lowercase())
}

#[cfg(test)]
mod tests;
