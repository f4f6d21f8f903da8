//! The SPF and DMARC records of a domain that is in use elsewhere: at its old server, a shop or a newsletter service.
//!
//! The cluster's own records would disown those. So the published senders stay, and so does the published policy.
//! Once the cluster serves the zone, nobody publishes them any more. So they are stored before it is delegated.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use core_types::{Domain, GroupId, feature_level};
use directory::RecordError;
use dns::{RData, RecordType};
use futures_util::future::join_all;
use state::records::Scope;
use tokio::time::{Instant, timeout};

use crate::Zones;
use crate::check::{Checker, host_of, strictness};
use crate::plan::plan;
use crate::record::{Entry, Role, plain, text};
use crate::stored::{PreviousRecords, Snapshot, ZoneSettings};
use crate::workers::{INTERVAL, current};

/// For all lookups. `domain dns` must also work where DNS does not.
const TIMEOUT: Duration = Duration::from_secs(5);
/// MX hosts that are named in SPF. Each costs one of its ten lookups (RFC 7208 4.6.4).
const HOSTS_MAX: usize = 2;
/// Between two lookups of the records to store.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(15 * 60);
/// The same after DNS did not answer.
const LOOKUP_RETRY: Duration = Duration::from_secs(60);
/// Domains that are looked up at a time.
const LOOKUPS_MAX: usize = 64;
/// The text of all stored records of a domain.
const STORED_BYTES_MAX: usize = 4096;
/// How long the old MX hosts stay after a move, for the way back. Later their addresses may be somebody else's.
const KEPT_DAYS: u32 = 30;

/// What the cluster knows about a domain's other senders, before it looks at DNS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    /// Another server has a part of its mail.
    Split,
    /// The cluster's updates keep the published senders.
    Merged,
    Unknown,
}

impl Stage {
    pub(crate) fn of(snapshot: &Snapshot, domain: &Domain) -> Self {
        let settings = snapshot.domains.get(domain).map(|local| &local.settings);
        let is_updated = |settings: &ZoneSettings| settings.target().is_some_and(|target| target.dyndns().is_none());
        if snapshot.split.contains(domain) {
            Self::Split
        } else if settings.is_some_and(|settings| settings.keeps_senders && is_updated(settings)) {
            Self::Merged
        } else {
            Self::Unknown
        }
    }
}

impl PreviousRecords {
    /// Changes the generated SPF and DMARC records, except those that are published as they are. `is_moving`: another
    /// server still has mail of the domain.
    pub(crate) fn keep_in(&self, entries: &mut [Entry], is_moving: bool) {
        for entry in entries.iter_mut().filter(|entry| !entry.is_own) {
            let is_published = self.spf == [entry.value.clone()];
            let (value, why) = match (entry.role, self.dmarc.as_slice()) {
                (Role::Spf, _) if is_published && (entry.purpose == SPF_PURPOSE || !is_moving) => continue,
                (Role::Spf, _) if self.is_empty() && !is_moving => continue,
                (Role::Spf, _) => (merge_spf(&entry.value, &self.spf, &self.hosts), SPF_PURPOSE),
                (Role::Dmarc, [only]) if is_moving => (only.clone(), MOVING_DMARC_PURPOSE),
                (Role::Dmarc, [only]) if asks_more(only, &entry.value) => (only.clone(), DMARC_PURPOSE),
                (Role::Dmarc, _) if is_moving => (without_policy(&entry.value), MOVING_DMARC_PURPOSE),
                _ => continue,
            };
            if let Ok(changed) = Entry::parse(&plain(&entry.name), RecordType::TXT, &value, entry.ttl, entry.role) {
                let purpose = why.to_owned();
                *entry = Entry {
                    purpose,
                    has_private_sender: Some(entry.has_private_address()),
                    ..changed
                };
            }
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.spf.is_empty() && self.hosts.is_empty()
    }

    /// Takes in what other name servers publish, or `None` if the zone is delegated to the cluster.
    fn update(&mut self, found: Option<Self>, is_split: bool, today: u32) {
        let size = |it: &Self| {
            it.spf
                .iter()
                .chain(&it.dmarc)
                .chain(&it.hosts)
                .map(String::len)
                .sum::<usize>()
        };
        match found.filter(|found| !found.is_empty() && size(found) <= STORED_BYTES_MAX) {
            Some(mut found) => {
                // The MX record may have moved already, which changes what `mx` means.
                if found.hosts.is_empty() {
                    found.hosts = std::mem::take(&mut self.hosts);
                }
                *self = Self { day: today, ..found };
            }
            None if is_split && !self.is_empty() => self.day = today,
            None if today.saturating_sub(self.day) > KEPT_DAYS => self.hosts.clear(),
            None => {}
        }
    }
}

/// Stores the records of the zones that the cluster is about to serve. The directory's leader does it.
pub(crate) async fn run(zones: Arc<Zones>) {
    let worker = zones.cluster.workers.register("dns-previous");
    // When each domain is due, and whether it was split.
    let mut schedule = BTreeMap::<Domain, (Instant, bool)>::new();
    loop {
        worker.tick(INTERVAL).await;
        let leads = cluster::leads(&zones.cluster.groups, GroupId::DIRECTORY);
        let Some(snapshot) = zones.snapshot().filter(|snapshot| leads && snapshot.serves_dns()) else {
            continue;
        };
        let now = Instant::now();
        schedule.retain(|domain, (at, was_split)| now < *at && *was_split == snapshot.split.contains(domain));
        let due = snapshot.domains.keys().filter(|domain| !schedule.contains_key(*domain));
        let due = Vec::from_iter(due.cloned());
        let level = zones.cluster.store.groups().level().await;
        if due.is_empty() || !level.is_ok_and(|level| level >= feature_level::DOMAIN_ROUTING) {
            continue;
        }
        let run = worker.start();
        let answered = store_all(&zones, &due).await.unwrap_or_else(|error| {
            run.fail(&error);
            vec![false; due.len()]
        });
        for (domain, is_answered) in due.into_iter().zip(answered) {
            let pause = if is_answered { LOOKUP_INTERVAL } else { LOOKUP_RETRY };
            let is_split = snapshot.split.contains(&domain);
            schedule.insert(domain, (now + pause, is_split));
        }
    }
}

/// Returns for each domain whether DNS answered.
async fn store_all(zones: &Zones, domains: &[Domain]) -> Result<Vec<bool>, RecordError> {
    let (snapshot, view) = current(zones).await?;
    let (plan, mut answered) = (plan(&snapshot, &view.all_open()), Vec::new());
    for domains in domains.chunks(LOOKUPS_MAX) {
        let lookups = domains.iter().map(|domain| async {
            let checker = Checker {
                dns: zones.dns.as_ref(),
                names: snapshot.names.as_ref()?,
                view: &view,
                has_smart_host: false,
                wanted: plan.get(domain)?,
            };
            timeout(TIMEOUT, checker.published_elsewhere()).await.ok()?.ok()
        });
        for (domain, found) in domains.iter().zip(join_all(lookups).await) {
            answered.push(found.is_some());
            if let Some(found) = found {
                store(zones, &snapshot, domain, found).await?;
            }
        }
    }
    Ok(answered)
}

async fn store(
    zones: &Zones,
    snapshot: &Snapshot,
    domain: &Domain,
    found: Option<PreviousRecords>,
) -> Result<(), RecordError> {
    let (scope, today) = (
        Scope::Domain(domain.clone()),
        zones.cluster.clock.now().seconds() / 86_400,
    );
    let mut stored = zones.directory().load::<PreviousRecords>(&scope, "").await?;
    let before = stored.value.clone();
    let is_kept = snapshot.has_one_plan;
    let found = found.map(|found| PreviousRecords { is_kept, ..found });
    stored.value.update(found, snapshot.split.contains(domain), today);
    if stored.value != before {
        zones.directory().save(&scope, stored).await?;
    }
    Ok(())
}

impl Checker<'_> {
    /// The wanted records, changed to keep the senders and the policy that DNS has now.
    pub(crate) async fn adapted(&self, stage: Stage) -> Vec<Entry> {
        let adapted = timeout(TIMEOUT, self.adapt(stage)).await;
        adapted.ok().and_then(Result::ok).unwrap_or_else(|| {
            let mut entries = self.wanted.to_vec();
            for entry in entries
                .iter_mut()
                .filter(|entry| entry.role == Role::Spf && !entry.is_own)
            {
                entry.purpose += " DNS did not answer: if the domain has other senders, keep them in it.";
            }
            entries
        })
    }

    async fn adapt(&self, stage: Stage) -> Result<Vec<Entry>, String> {
        let mut published = self.published(self.foreign_hosts().await?).await?;
        let is_moving = stage == Stage::Split || !published.hosts.is_empty();
        if !is_moving && stage == Stage::Unknown && self.has_mx().await? {
            // Addresses in a copied record may be the cluster's earlier ones, or those of the old server.
            published.spf = published.spf.iter().filter_map(|record| services_of(record)).collect();
        }

        let mut entries = self.wanted.to_vec();
        published.keep_in(&mut entries, is_moving);
        Ok(entries)
    }

    async fn has_mx(&self) -> Result<bool, String> {
        Ok(!self.texts(Role::Mx).await?.is_empty())
    }

    async fn published(&self, hosts: Vec<String>) -> Result<PreviousRecords, String> {
        Ok(PreviousRecords {
            spf: self.texts(Role::Spf).await?,
            dmarc: self.texts(Role::Dmarc).await?,
            hosts,
            ..PreviousRecords::default()
        })
    }

    async fn texts(&self, role: Role) -> Result<Vec<String>, String> {
        match self.wanted.iter().find(|entry| entry.role == role) {
            Some(entry) => Ok(self.find(entry).await?.iter().map(text).collect()),
            None => Ok(Vec::new()),
        }
    }

    /// `None` if the answers may come from the cluster itself.
    async fn published_elsewhere(&self) -> Result<Option<PreviousRecords>, String> {
        let Some(spf) = self.wanted.iter().find(|entry| entry.role == Role::Spf) else {
            return Ok(None);
        };
        let is_server = |entry: &&Entry| entry.kind() == RecordType::NS && entry.name == spf.name;
        let servers = Vec::from_iter(self.wanted.iter().filter(is_server));
        let Some(first) = servers.first() else {
            return Ok(None);
        };
        let found = self.find(first).await?;
        if servers.iter().any(|server| found.contains(&server.data)) {
            return Ok(None);
        }
        let published = self.published(self.foreign_hosts().await?).await?;
        // A resolver may still have the old NS records in its cache.
        Ok((published.spf != [spf.value.clone()]).then_some(published))
    }

    /// The best MX hosts that are neither the cluster nor added by the administrator.
    async fn foreign_hosts(&self) -> Result<Vec<String>, String> {
        let Some(wanted) = self.wanted.iter().find(|entry| entry.role == Role::Mx) else {
            return Ok(Vec::new());
        };
        let host = |record: &RData| match record {
            RData::MX(mx) if !mx.exchange.is_root() => Some((mx.preference, host_of(&mx.exchange))),
            _ => None,
        };
        let mut found = Vec::from_iter(self.find(wanted).await?.iter().filter_map(host));
        found.sort();
        let (best, mut foreign) = (found.first().map(|(preference, _)| *preference), Vec::new());
        for (preference, name) in found {
            let mut own = self.wanted.iter().filter_map(|entry| host(&entry.data));
            let is_wanted = own.any(|(_, own)| own == name);
            if Some(preference) == best && !is_wanted && !self.is_ours(&name).await? {
                foreign.push(name);
            }
        }
        Ok(foreign)
    }
}

const SPF_PURPOSE: &str = "SPF: the cluster, and the other senders that the domain has now.";
const DMARC_PURPOSE: &str = "DMARC: the policy that the domain has now.";
const MOVING_DMARC_PURPOSE: &str =
    "DMARC: no stricter than now, as the other server's mail may fail it until the move ends.";

/// Whether replacing a DMARC record with ours would lower its policy, or only end its reports.
fn asks_more(published: &str, ours: &str) -> bool {
    let loses_reports = published.contains("rua=") && !ours.contains("rua=");
    strictness(published) > strictness(ours) || (strictness(published) == strictness(ours) && loses_reports)
}

fn without_policy(dmarc: &str) -> String {
    dmarc.replace("p=quarantine", "p=none").replace("p=reject", "p=none")
}

/// An SPF record without its addresses and hosts; `None` if it names no other domain's record.
fn services_of(spf: &str) -> Option<String> {
    let is_kind = |term: &str, kinds: &[&str]| {
        let term = term.trim_start_matches(['+', '-', '~', '?']).to_ascii_lowercase();
        kinds.iter().any(|kind| term.starts_with(kind))
    };
    let is_service = |term: &str| is_kind(term, &["include:", "exists:", "redirect="]);
    let kept = Vec::from_iter(
        spf.split_whitespace()
            .filter(|term| is_service(term) || is_kind(term, &["all"])),
    );
    kept.iter()
        .any(|term| is_service(term))
        .then(|| format!("v=spf1 mx {}", kept.join(" ")))
}

/// An SPF record without the addresses and hosts that the cluster has put there and no longer has.
pub(crate) fn without_former_senders(spf: &str, former: &[&str], present: &str) -> String {
    let has = |record: &str, term: &str| record.split_whitespace().any(|own| own == term);
    let is_former = |term: &&str| {
        let is_host = ["ip4:", "ip6:", "a:"].iter().any(|kind| term.starts_with(kind));
        is_host && former.iter().any(|record| has(record, term)) && !has(present, term)
    };
    Vec::from_iter(spf.split_whitespace().filter(|term| !is_former(term))).join(" ")
}

/// Our senders, then the published ones with their ending. `mx` will stop meaning the old `hosts`, so they are named.
fn merge_spf(ours: &str, published: &[String], hosts: &[String]) -> String {
    let is_ending = |term: &&str| {
        let term = term.trim_start_matches(['+', '-', '~', '?']).to_ascii_lowercase();
        term == "all" || term.starts_with("redirect=")
    };
    let present = published.iter().flat_map(|record| record.split_whitespace().skip(1));
    let (endings, present): (Vec<&str>, Vec<&str>) = present.partition(is_ending);
    let has_mx = published.is_empty() || present.iter().any(|term| term.trim_start_matches('+') == "mx");
    let named = hosts.iter().filter(|_| has_mx).take(HOSTS_MAX);
    let named: Vec<String> = named.map(|host| format!("a:{host}")).collect();
    let mut own = Vec::from_iter(ours.split_whitespace().filter(|term| !is_ending(term)));
    if own.len() > 2 {
        own.retain(|term| *term != "mx");
    }
    // Without a published record, nobody knows the senders.
    let ending = endings.first().copied().unwrap_or("?all");
    let mut terms: Vec<&str> = Vec::new();
    for term in own
        .into_iter()
        .chain(named.iter().map(String::as_str))
        .chain(present)
        .chain([ending])
    {
        if !terms.iter().any(|known| known.eq_ignore_ascii_case(term)) {
            terms.push(term);
        }
    }
    terms.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{FakeDns, domain, snapshot, view};

    /// SPF and DMARC.
    async fn proposed(published: &[&str], is_split: bool) -> String {
        let (snapshot, view) = (snapshot(&["a.test"]), view("192.0.2.1"));
        let wanted = plan(&snapshot, &view).remove(&domain("a.test")).unwrap();
        let checker = Checker {
            dns: &FakeDns::new(published),
            names: snapshot.names.as_ref().unwrap(),
            view: &view,
            has_smart_host: false,
            wanted: &wanted,
        };
        let mut entries = checker
            .adapted(if is_split { Stage::Split } else { Stage::Unknown })
            .await;
        entries.retain(|entry| matches!(entry.role, Role::Spf | Role::Dmarc));
        Vec::from_iter(entries.into_iter().map(|entry| entry.value)).join(" | ")
    }

    #[tokio::test(start_paused = true)]
    async fn a_served_zone_keeps_the_senders_from_before_its_delegation() {
        let (mut snapshot, view, of) = (snapshot(&["a.test"]), view("192.0.2.1"), domain("a.test"));
        let (wanted, names) = (
            plan(&snapshot, &view).remove(&of).unwrap(),
            snapshot.names.clone().unwrap(),
        );
        let (old, new) = ("a.test NS ns.b.test", "a.test NS ns1.a.test");
        let (spf, dmarc) = (
            "a.test TXT v=spf1 mx include:b.test -all",
            "_dmarc.a.test TXT v=DMARC1; p=reject",
        );
        let steps: [&[&str]; 5] = [
            &[old, "a.test MX 10 old.b.test", "a.test TXT v=spf1 mx -all"],
            &[old, "a.test MX 10 mail.a.test", spf, dmarc],
            &[],
            &[old, "a.test TXT v=spf1 ip4:192.0.2.1 mx ~all"],
            &[new, "a.test TXT v=spf1 ip4:192.0.2.9 mx ~all"],
        ];
        let mut previous = PreviousRecords::default();
        for published in steps {
            let checker = Checker {
                dns: &FakeDns::new(published),
                names: &names,
                view: &view,
                has_smart_host: false,
                wanted: &wanted,
            };
            previous.update(checker.published_elsewhere().await.unwrap(), false, 100);
        }
        snapshot.previous.insert(of.clone(), previous.clone());
        let mut served = plan(&snapshot, &view).remove(&of).unwrap();
        served.retain(|entry| matches!(entry.role, Role::Spf | Role::Dmarc));
        let merged = "v=spf1 ip4:192.0.2.1 a:old.b.test mx include:b.test -all";
        assert_eq!(
            Vec::from_iter(served.iter().map(|it| &it.value)),
            [merged, "v=DMARC1; p=reject"]
        );
        for (is_split, day, is_kept) in [(true, 200, true), (false, 230, true), (false, 231, false)] {
            previous.update(None, is_split, day);
            assert_eq!(!previous.hosts.is_empty(), is_kept, "{day}");
            assert_eq!(previous.spf, ["v=spf1 mx include:b.test -all"]);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_present_senders_and_policy_stay_until_the_move_ends() {
        let (old, new) = ("a.test MX 10 old.b.test", "a.test MX 10 mail.a.test");
        let merged = "a.test TXT v=spf1 ip4:192.0.2.1 a:old.b.test mx -all";
        let shop = "a.test TXT v=spf1 ip4:192.0.2.9 include:shop.test -all";
        let cases: [(&[&str], bool, &str); 9] = [
            (
                &[new, shop],
                false,
                "mx include:shop.test -all | v=DMARC1; p=quarantine",
            ),
            (
                &[shop],
                false,
                "ip4:192.0.2.9 include:shop.test -all | v=DMARC1; p=quarantine",
            ),
            (
                &[new, "_dmarc.a.test TXT v=DMARC1; p=reject"],
                false,
                "mx ~all | v=DMARC1; p=reject",
            ),
            (&[old], false, "a:old.b.test ?all | v=DMARC1; p=none"),
            (
                &[old, "a.test TXT v=spf1 mx -all"],
                false,
                "a:old.b.test mx -all | v=DMARC1; p=none",
            ),
            (
                &[
                    old,
                    "a.test TXT v=spf1 redirect=b.test",
                    "_dmarc.a.test TXT v=DMARC1; p=reject",
                ],
                false,
                "redirect=b.test | v=DMARC1; p=reject",
            ),
            (&[new, merged], true, "a:old.b.test mx -all | v=DMARC1; p=none"),
            (&[new, merged], false, "mx ~all | v=DMARC1; p=quarantine"),
            (&["a.test MX 0 ."], false, "mx ~all | v=DMARC1; p=quarantine"),
        ];
        for (published, is_split, expected) in cases {
            assert_eq!(
                proposed(published, is_split).await,
                format!("v=spf1 ip4:192.0.2.1 {expected}")
            );
        }
    }
}
