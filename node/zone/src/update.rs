//! Keeps a zone on another server up to date by RFC 2136 or a provider's API.
//!
//! The server's records are read and compared first, so that any node can take over, and so that records which someone
//! else put there can stay.

mod senders;
mod sent;
mod session;
mod worker;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use admin_api::dns::{DnsRecord, UpdatePlan};
use core_types::Domain;
use directory::is_reserved_name;
use hickory_proto::rr::{DNSClass, Name, RData, Record, RecordType};
use state::records::Scope;

pub(crate) use self::sent::SentUpdates;
use self::session::Session;
pub(crate) use self::session::Target;
pub(crate) use self::worker::run;
use crate::Zones;
use crate::addresses::View;
use crate::plan::{Plan, SHORT_TTL};
use crate::provider::UpdateError;
use crate::record::{Entry, Role, parse_name, plain, text, version_tag};
use crate::stored::{LocalDomain, Published, Snapshot};

/// What a node may send while its replica may be outdated: the addresses and the MX records of uplinks and edges, whose
/// state it knows first hand. The domains are marked as incomplete, so that their other records are not deleted.
pub(crate) fn addresses_only(snapshot: &Snapshot, plan: &Plan) -> (Arc<Snapshot>, Arc<Plan>) {
    let (mut snapshot, mut plan) = (snapshot.clone(), plan.clone());
    let hosts = snapshot.names.iter().flat_map(|names| &names.mx);
    let hosts = Vec::from_iter(hosts.filter_map(|host| parse_name(host.as_str()).ok()));
    for (domain, local) in &mut snapshot.domains {
        local.error = Some("the directory has no quorum".to_owned());
        let Some(entries) = plan.get_mut(domain) else { continue };
        let is_withdrawn = |host: &&Name| !entries.iter().any(|entry| is_mx_of(&entry.data, host));
        local.withdrawn_mx = hosts
            .first()
            .map(|primary| (primary.clone(), hosts.iter().filter(is_withdrawn).cloned().collect()));
        entries.retain(|entry| match entry.role {
            Role::Mx => hosts.iter().skip(1).any(|host| is_mx_of(&entry.data, host)),
            role => matches!(role, Role::Address | Role::NodeAddress),
        });
    }
    (Arc::new(snapshot), Arc::new(plan))
}

/// Refuses to replace a working zone's records with addresses that nobody can reach.
pub(crate) fn check_addresses(domain: &Domain, view: &View) -> Result<(), String> {
    match is_reserved_name(domain.as_str()) && !view.mail().is_empty() {
        true => Ok(()),
        false => check_public(view),
    }
}

fn check_public(view: &View) -> Result<(), String> {
    match view.is_public() {
        true => Ok(()),
        false => Err(NO_PUBLIC_ADDRESS.to_owned()),
    }
}

/// Refuses to send a private address to a server on the Internet, even for a test domain.
fn check_privacy(session: &Session<'_>, entries: &[Entry]) -> Result<(), UpdateError> {
    let is_outside = matches!(session, Session::Server(session) if session.is_on_internet);
    match is_outside && entries.iter().any(Entry::has_private_address) {
        true => Err(UpdateError::Stopped(NO_PUBLIC_ADDRESS.to_owned())),
        false => Ok(()),
    }
}

const NO_PUBLIC_ADDRESS: &str = "the cluster knows no public IPv4 address of its own: set `listen.public` on its \
    nodes, or `dns.address_lookup` if the address is dynamic";

/// How a server's zone differs from the records that a domain needs.
struct Difference {
    /// The update message; empty if nothing differs.
    changes: Vec<Record>,
    /// The records that it is made from.
    entries: Vec<Entry>,
    /// The changes for the administrator.
    plan: UpdatePlan,
    /// The cluster's records on the server after the update.
    published: BTreeSet<DnsRecord>,
    /// The same as the directory has them now.
    stored: BTreeSet<DnsRecord>,
}

/// Tests the key and the zone, and lists what the first update would change.
pub(crate) async fn preview(
    zones: &Zones,
    target: &Target,
    domain: (&Domain, &LocalDomain),
    entries: &[Entry],
) -> Result<UpdatePlan, UpdateError> {
    let mut session = Session::open(zones, target, &mut Vec::new()).await?;
    check_privacy(&session, entries)?;
    // An empty update changes nothing.
    session.update(Vec::new(), &[]).await?;
    let mut plan = compare(zones, &mut session, domain, &target.zone()?, entries)
        .await?
        .plan;
    if let Session::Provider(session) = &session
        && session.ttl_min() > SHORT_TTL
    {
        let seconds = session.ttl_min();
        plan.notes.push(format!(
            "Resolvers keep an old address for up to {seconds} seconds, the provider's shortest TTL."
        ));
    }
    Ok(plan)
}

async fn synchronise(
    zones: &Zones,
    mut session: Session<'_>,
    (domain, local): (&Domain, &LocalDomain),
    zone: &Name,
    entries: &[Entry],
) -> Result<(), UpdateError> {
    check_privacy(&session, entries)?;
    let difference = compare(zones, &mut session, (domain, local), zone, entries).await?;
    if !difference.changes.is_empty() {
        // An update that fails may have been made in part. Its records must not pass for someone else's later.
        if !difference.published.is_subset(&difference.stored) {
            let all = difference.published.union(&difference.stored).cloned();
            zones.shared().unsaved.entry(domain.clone()).or_default().extend(all);
        }
        if session.update(difference.changes, &difference.entries).await? {
            tracing::info!(%domain, "DNS records updated");
        }
    }
    let records = difference.published;
    match records == difference.stored {
        true => zones.shared().unsaved.remove(domain),
        false => zones.shared().unsaved.insert(domain.clone(), records),
    };
    Ok(())
}

async fn compare(
    zones: &Zones,
    session: &mut Session<'_>,
    (domain, local): (&Domain, &LocalDomain),
    zone: &Name,
    entries: &[Entry],
) -> Result<Difference, String> {
    let stored = zones
        .directory()
        .load::<Published>(&Scope::Domain(domain.clone()), "")
        .await;
    let stored = stored.map(|stored| stored.value).unwrap_or_default();
    let mut ours = stored.records.clone();
    ours.extend(zones.shared().unsaved.get(domain).cloned().unwrap_or_default());

    let mut merged = entries.to_vec();
    let own_spf = entries.iter().find(|entry| senders::is_generated_spf(entry));
    let own_spf = own_spf.filter(|entry| local.settings.keeps_senders && zone.zone_of(&entry.name));
    if let Some(spf) = own_spf {
        let mut found = session.query(&spf.name, RecordType::TXT).await?;
        found.extend(session.query(&spf.name, RecordType::MX).await?);
        let replaced = senders::merge(&mut merged, &found, &ours);
        ours.extend(replaced.into_iter().filter(|_| local.error.is_none()));
    }

    let mut difference = compare_merged(session, local, zone, &merged, &ours).await?;
    if let Some((own, sent)) = own_spf.zip(merged.iter().find(|entry| senders::is_generated_spf(entry)))
        && difference.published.remove(&listed(&sent.record()))
    {
        difference.published.insert(listed(&own.record()));
    }
    difference.stored = stored.records;
    Ok(difference)
}

/// `ours` are the records that may be deleted.
async fn compare_merged(
    session: &mut Session<'_>,
    local: &LocalDomain,
    zone: &Name,
    entries: &[Entry],
    ours: &BTreeSet<DnsRecord>,
) -> Result<Difference, String> {
    let sub_zone = Some(local.apex()).filter(|apex| *apex != local.name);
    let belongs = |name: &Name| zone.zone_of(name) && !sub_zone.as_ref().is_some_and(|apex| apex.zone_of(name));
    let served_elsewhere = other_dav_servers(session, entries, ours, &belongs).await?;
    let gives_way = |entry: &Entry| entry.role == Role::Dav && served_elsewhere.contains(&entry.name);
    let mut plan = UpdatePlan::default();
    let mut sets: BTreeMap<(Name, RecordType), Vec<&Entry>> = BTreeMap::new();
    for entry in entries
        .iter()
        .filter(|entry| entry.role != Role::Delegation && !gives_way(entry))
    {
        let is_replaceable = |record: &Record| entry.role == Role::Address || ours.contains(&listed(record));
        if let Session::Provider(session) = session
            && let Some(why) = session.obstacle(entry, is_replaceable)
        {
            plan.notes
                .push(format!("{} {} is left out: {why}.", plain(&entry.name), entry.kind()));
            continue;
        }
        sets.entry((entry.name.clone(), entry.kind())).or_default().push(entry);
    }
    // While a feature cannot name its records, they must not be taken for obsolete.
    let mut published = if local.error.is_some() {
        ours.clone()
    } else {
        BTreeSet::new()
    };
    for record in ours.difference(&published) {
        if let (Ok(name), Ok(kind)) = (parse_name(&record.name), record.kind.parse()) {
            sets.entry((name, kind)).or_default();
        }
    }
    // Any other address of an MX host leads mail elsewhere, and beside a CNAME the server would ignore ours.
    let hosts = entries.iter().filter(|entry| entry.role == Role::Address);
    let kinds = [RecordType::A, RecordType::AAAA, RecordType::CNAME];
    let exclusive = BTreeSet::from_iter(hosts.flat_map(|entry| kinds.map(|kind| (entry.name.clone(), kind))));
    for key in &exclusive {
        sets.entry(key.clone()).or_default();
    }
    sets.entry((local.name.clone(), RecordType::MX)).or_default();
    sets.retain(|(name, _), _| belongs(name));
    let (mut deletions, mut additions, mut is_changed) = (Vec::new(), Vec::new(), false);
    for ((name, kind), wanted) in &sets {
        let found = session.query(name, *kind).await?;
        let (delete, add) = match &local.withdrawn_mx {
            Some((primary, hosts)) if *kind == RecordType::MX => mx_changes(wanted, &found, primary, hosts),
            _ if wanted.is_empty() && exclusive.contains(&(name.clone(), *kind)) => {
                (found.iter().map(deletion).collect(), Vec::new())
            }
            _ => changes(wanted, &found, ours),
        };
        if add.len() < wanted.len() {
            plan.notes.push(format!(
                "{} {kind} is someone else's and stays. Test it with `everpost domain check`.",
                plain(name)
            ));
        }
        let ttl = add.iter().map(|record| record.ttl).min();
        let is_present = |record: &Record| found.iter().any(|one| text(&one.data) == text(&record.data));
        is_changed |= !delete.is_empty() || !add.iter().all(is_present);
        is_changed |= ttl.is_some_and(|ttl| found.iter().any(|one| one.ttl > ttl));
        plan.delete.extend(delete.iter().map(listed));
        plan.add
            .extend(add.iter().filter(|record| !is_present(record)).map(listed));
        deletions.extend(delete);
        additions.extend(add);
    }
    plan.notes.dedup();
    published.extend(additions.iter().map(listed));
    // Records that are there already are added too: a wildcard may have answered for them.
    deletions.append(&mut additions);
    Ok(Difference {
        changes: if is_changed { deletions } else { Vec::new() },
        plan,
        entries: entries.to_vec(),
        published,
        stored: BTreeSet::new(),
    })
}

/// The names at which someone else's SRV record leads to another calendar or contacts server.
async fn other_dav_servers(
    session: &mut Session<'_>,
    entries: &[Entry],
    ours: &BTreeSet<DnsRecord>,
    belongs: &(dyn Fn(&Name) -> bool + Sync),
) -> Result<BTreeSet<Name>, String> {
    let mut names = BTreeSet::new();
    for entry in entries {
        let is_dav = entry.role == Role::Dav && entry.kind() == RecordType::SRV && belongs(&entry.name);
        let is_foreign = |record: &Record| text(&record.data) != text(&entry.data) && !ours.contains(&listed(record));
        if is_dav
            && session
                .query(&entry.name, RecordType::SRV)
                .await?
                .iter()
                .any(is_foreign)
        {
            names.insert(entry.name.clone());
        }
    }
    Ok(names)
}

/// The records to delete from one RRset, and those that it is to have. `ours` were sent earlier.
fn changes(wanted: &[&Entry], found: &[Record], ours: &BTreeSet<DnsRecord>) -> (Vec<Record>, Vec<Record>) {
    let (mut delete, mut add) = (Vec::new(), wanted.to_vec());
    let is_wanted = |record: &&Record| wanted.iter().any(|entry| text(&entry.data) == text(&record.data));
    for record in found.iter().filter(|record| !is_wanted(record)) {
        let tag = version_tag(&record.data);
        let is_rival = |entry: &Entry| match record.record_type() {
            RecordType::TXT => tag.is_some() && version_tag(&entry.data) == tag || is_key(entry),
            _ => true,
        };
        let rival = wanted.iter().find(|entry| is_rival(entry));
        let is_deleted = ours.contains(&listed(record))
            || match rival {
                // It joins those that are there, unless only one is valid.
                Some(entry) if entry.is_own => matches!(entry.kind(), RecordType::TXT | RecordType::CNAME),
                // The administrator's policy may cover other senders, and a node's name may be its address in the LAN.
                Some(entry) if matches!(entry.role, Role::Spf | Role::Dmarc | Role::TlsRpt | Role::NodeAddress) => {
                    add.retain(|entry| !is_rival(entry));
                    false
                }
                Some(_) => true,
                None => false,
            };
        if is_deleted {
            delete.push(deletion(record));
        }
    }
    (delete, add.into_iter().map(Entry::record).collect())
}

/// As [`changes`], for a replica that may be outdated. If the domain's mail no longer goes to `primary`, it is.
fn mx_changes(wanted: &[&Entry], found: &[Record], primary: &Name, withdrawn: &[Name]) -> (Vec<Record>, Vec<Record>) {
    if !found.iter().any(|record| is_mx_of(&record.data, primary)) {
        return Default::default();
    }
    let delete = found
        .iter()
        .filter(|record| withdrawn.iter().any(|host| is_mx_of(&record.data, host)));
    (
        delete.map(deletion).collect(),
        wanted.iter().map(|entry| entry.record()).collect(),
    )
}

fn is_mx_of(data: &RData, host: &Name) -> bool {
    matches!(data, RData::MX(mx) if mx.exchange == *host)
}

/// RFC 2136 2.5.4.
fn deletion(record: &Record) -> Record {
    let mut deletion = record.clone();
    (deletion.dns_class, deletion.ttl) = (DNSClass::NONE, 0);
    deletion
}

/// A DKIM key, which needs no version tag.
fn is_key(entry: &Entry) -> bool {
    version_tag(&entry.data).as_deref() == Some("dkim1")
}

fn listed(record: &Record) -> DnsRecord {
    DnsRecord {
        name: plain(&record.name.to_lowercase()),
        kind: record.record_type().to_string(),
        value: text(&record.data),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{domain, entry, name, snapshot, view};

    fn changed(role: Role, kind: &str, wanted: &[&str], found: &[&str], ours: &[&str]) -> Vec<String> {
        let entries =
            |values: &[&str]| Vec::from_iter(values.iter().map(|one| entry(&format!("a.test {kind} {one}"), role)));
        let records = |values: &[&str]| Vec::from_iter(entries(values).iter().map(Entry::record));
        let ours = records(ours).iter().map(listed).collect();
        let (delete, add) = changes(&Vec::from_iter(&entries(wanted)), &records(found), &ours);
        let delete = delete.iter().map(|record| format!("-{}", text(&record.data)));
        delete
            .chain(add.iter().map(|record| format!("+{}", text(&record.data))))
            .collect()
    }

    #[test]
    fn addresses_are_replaced_whoever_sent_them() {
        let found = ["192.0.2.1", "192.0.2.2"];
        assert_eq!(
            changed(Role::Address, "A", &["192.0.2.2"], &found, &[]),
            ["-192.0.2.1", "+192.0.2.2"]
        );
        assert_eq!(
            changed(Role::NodeAddress, "A", &["192.0.2.2"], &["10.0.0.1"], &[]),
            [""; 0]
        );
    }

    #[test]
    fn foreign_text_stays_and_our_own_is_replaced() {
        let (new, old, wider) = ("v=spf1 a mx", "v=spf1 mx", "v=spf1 mx include:other.test");
        assert_eq!(
            changed(Role::Spf, "TXT", &[new], &[old, "token"], &[old]),
            ["-v=spf1 mx", "+v=spf1 a mx"]
        );
        assert_eq!(changed(Role::Spf, "TXT", &[new], &[wider], &[old]), [""; 0]);
        assert_eq!(
            changed(Role::Feature, "TXT", &[], &["ours", "theirs"], &["ours"]),
            ["-ours"]
        );
        assert_eq!(
            changed(Role::Feature, "TXT", &["v=DKIM1; p=b"], &["p=a"], &[]),
            ["-p=a", "+v=DKIM1; p=b"]
        );
    }

    #[test]
    fn an_own_record_joins_foreign_ones() {
        let mut own = entry("a.test NS ns.a.test.", Role::Other);
        own.is_own = true;
        let found = [entry("a.test NS ns.other.test.", Role::Other).record()];
        let (delete, add) = changes(&[&own], &found, &BTreeSet::new());
        assert_eq!((delete.len(), add.len()), (0, 1));
    }

    #[test]
    fn an_outdated_replica_sends_only_addresses() {
        let (snapshot, domain) = (snapshot(&["a.test"]), domain("a.test"));
        let mut plan = crate::plan::plan(&snapshot, &view("192.0.2.1"));
        let tlsa = entry("_25._tcp.mail.a.test TLSA 3 1 1 AA", Role::Feature);
        plan.get_mut(&domain).unwrap().push(tlsa);
        let (snapshot, plan) = addresses_only(&snapshot, &plan);
        let sent = plan[&domain]
            .iter()
            .map(|one| format!("{} {}", plain(&one.name), one.value));
        assert_eq!(Vec::from_iter(sent), ["mail.a.test 192.0.2.1"]);
        assert!(snapshot.domains[&domain].error.is_some());
    }

    #[test]
    fn an_outdated_replica_withdraws_only_the_mx_of_a_dead_uplink() {
        let found =
            ["10 mail", "20 dsl", "30 backup"].map(|mx| entry(&format!("a.test MX {mx}.a.test"), Role::Mx).record());
        let deleted = |found| mx_changes(&[], found, &name("mail.a.test"), &[name("dsl.a.test")]).0;
        assert_eq!(deleted(&found[..]), [deletion(&found[1])]);
        assert_eq!(deleted(&found[1..]), []);
    }

    #[test]
    fn private_addresses_are_not_sent_to_a_public_zone() {
        assert!(check_addresses(&domain("office.org"), &view("10.0.0.1")).is_err());
        assert!(check_addresses(&domain("office.org"), &view("10.0.0.1 2001:db8::1")).is_err());
        assert!(check_addresses(&domain("office.org"), &view("192.0.2.1")).is_ok());
        assert!(check_addresses(&domain("office.test"), &view("10.0.0.1")).is_ok());
    }
}
