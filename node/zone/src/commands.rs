//! The admin API's requests about a domain's DNS records.

mod targets;

use std::collections::BTreeSet;

use admin_api::dns::{self as api, DnsRecord, FindingState, OwnRecord};
use admin_api::values::trim;
use admin_api::{DomainDns, KeyStatus};
use admin_error::{AdminError, Kind};
use async_trait::async_trait;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use core_types::Domain;
use directory::{RecordError, RecordType as Stored, Typed, is_reserved_name};
use dns::Dns;
use hickory_proto::dnssec::PublicKey;
use hickory_proto::rr::{Name, RecordType};
use state::records::Scope;

use crate::addresses::View;
use crate::authority::Key;
use crate::check::{Checker, or_empty};
use crate::plan::{LONG_TTL, TTL, plan};
use crate::public_view::PublicView;
use crate::record::{Entry, Role, ancestors, parse_name, parse_owner, parse_type, parse_value, plain, unquote};
use crate::stored::{LocalDomain, OwnRecords, Snapshot, ZoneSettings};
use crate::transition::Stage;
use crate::{Zones, office, peers, reverse, rollover, update, workers};

/// The size of all records that the administrator added to one domain, as JSON. With the generated ones they fit into
/// one directory record and one update message.
const OWN_RECORDS_BYTES_MAX: usize = 40 * 1024;
/// The longest TTL, in seconds. Signatures are valid for twice as long.
const TTL_MAX: u32 = 7 * 24 * 3600;

#[async_trait]
impl DomainDns<AdminError> for Zones {
    async fn records(&self, domain: &Domain) -> Result<api::DnsRecords, AdminError> {
        let (snapshot, view) = self.current(domain).await?;
        let records = self
            .proposed(&snapshot, &view, domain)
            .await?
            .iter()
            .map(listed)
            .collect();
        Ok(api::DnsRecords { records })
    }

    async fn zone_file(&self, domain: &Domain) -> Result<api::ZoneFile, AdminError> {
        let (snapshot, view) = self.current(domain).await?;
        let (entries, serial) = (
            self.proposed(&snapshot, &view, domain).await?,
            self.cluster.clock.now().seconds(),
        );
        let notes = self.notes(&snapshot, &view, domain);
        let text = zone_file(&snapshot, local(&snapshot, domain)?, &view, &entries, &notes, serial);
        Ok(api::ZoneFile { text })
    }

    async fn check(&self, domain: &Domain) -> Result<api::DnsCheck, AdminError> {
        let (snapshot, view) = self.current(domain).await?;
        let plan = plan(&snapshot, &view.all_open());
        let findings = workers::check(self, &snapshot, &view, &plan, domain).await;
        // A firewall may keep a healthy cluster from the parent's name servers.
        let is_answered = |one: &api::DnsFinding| one.state != FindingState::Unknown || one.kind == crate::glue::KIND;
        let ok = findings.iter().all(|one| !one.required && is_answered(one));
        let notes = self.notes(&snapshot, &view, domain);
        let mut recommendations = Vec::new();
        for (setting, advice) in admin_api::senders::RECOMMENDED {
            if self
                .directory()
                .query(|reader| reader.setting(setting))
                .await?
                .is_none()
            {
                recommendations.push(advice.to_owned());
            }
        }
        Ok(api::DnsCheck {
            ok,
            findings,
            notes,
            recommendations,
        })
    }

    async fn public_addresses(&self, domain: &Domain) -> Result<admin_api::go_live::PublicAddresses, AdminError> {
        let (snapshot, view) = self.current(domain).await?;
        let primary = snapshot.names.as_ref().map_or("", |names| names.client.as_str());
        let dns = PublicView::of(self, &view);
        let (mut public, office_gap) = tokio::join!(
            reverse::public_addresses(&dns, &view, primary),
            office::gap(self, &snapshot, &view)
        );
        public.office_gap = office_gap;
        Ok(public)
    }

    async fn delegation(&self, domain: &Domain) -> Result<api::Delegation, AdminError> {
        let (mut snapshot, view) = self.current(domain).await?;
        if !view.ports.contains_key("dns") {
            let text = "no node serves DNS, so a DS record would break the domain: add `dns = 53` to [listen]";
            return Err(AdminError::new(Kind::NotAllowed, text));
        }
        update::check_addresses(domain, &view).map_err(|why| AdminError::new(Kind::NotAllowed, why))?;
        if local(&snapshot, domain)?.settings.key.is_none() {
            workers::ensure_key(self, domain).await?;
            (snapshot, _) = self.current(domain).await?;
        }
        let local = local(&snapshot, domain)?;
        let (apex, stored) = (local.apex(), local.settings.parent_key());
        let stored = stored.ok_or_else(|| AdminError::new(Kind::TryAgain, "the key is being made: try again"))?;
        let key = Key::load(stored, &apex).map_err(|error| AdminError::new(Kind::Failed, error))?;
        let entries: Vec<Entry> = plan(&snapshot, &view.all_open()).into_values().flatten().collect();
        let is_server = |entry: &&Entry| entry.name == apex && entry.kind() == RecordType::NS;
        let servers: Vec<&Entry> = entries.iter().filter(is_server).collect();
        let glue = entries.iter().filter(|entry| {
            let is_server = servers.iter().any(|server| server.value == entry.name.to_ascii());
            is_server && entry.data.ip_addr().is_some() && apex.zone_of(&entry.name)
        });
        Ok(api::Delegation {
            zone: plain(&apex),
            ds: key.ds.to_string(),
            dnskey: format!("257 3 13 {}", STANDARD.encode(key.public.public_key().public_bytes())),
            name_servers: servers.iter().copied().chain(glue).map(listed).collect(),
        })
    }

    async fn keys(&self) -> Result<Vec<KeyStatus>, AdminError> {
        let domains = Snapshot::read(self.directory()).await?.domains;
        Ok(domains
            .iter()
            .filter_map(|(domain, local)| rollover::status(domain, local))
            .collect())
    }

    async fn roll_key_over(&self, domain: &Domain, has_leaked: bool) -> Result<bool, AdminError> {
        let (_, mut stored) = self.load::<ZoneSettings>(domain).await?;
        if stored.value.key.is_none() {
            return Ok(false);
        }
        rollover::begin(&mut stored.value, has_leaked).map_err(|why| AdminError::new(Kind::Failed, why))?;
        self.directory().save(&Scope::Domain(domain.clone()), stored).await?;
        Ok(true)
    }

    async fn own_records(&self, domain: &Domain) -> Result<Vec<OwnRecord>, AdminError> {
        self.name_of(domain).await?;
        let stored = self
            .directory()
            .load::<OwnRecords>(&Scope::Domain(domain.clone()), "")
            .await?;
        Ok(stored.value.records)
    }

    async fn add_record(&self, domain: &Domain, record: OwnRecord) -> Result<OwnRecord, AdminError> {
        let (name, mut stored) = self.load::<OwnRecords>(domain).await?;
        let added = add(&mut stored.value.records, &name, &record)?;
        if stored.encode().map_err(RecordError::from)?.len() > OWN_RECORDS_BYTES_MAX {
            let text = format!("the records of {domain} would exceed {OWN_RECORDS_BYTES_MAX} bytes: remove some");
            return Err(AdminError::new(Kind::Exists, text));
        }
        self.directory().save(&Scope::Domain(domain.clone()), stored).await?;
        Ok(added)
    }

    async fn remove_records(&self, domain: &Domain, removal: api::RecordRemoval) -> Result<Vec<OwnRecord>, AdminError> {
        let (name, mut stored) = self.load::<OwnRecords>(domain).await?;
        let removed = remove(&mut stored.value.records, &name, &removal)?;
        if !removal.dry_run {
            self.directory().save(&Scope::Domain(domain.clone()), stored).await?;
        }
        Ok(removed)
    }

    async fn set_sub_zone(&self, domain: &Domain, request: api::SubZone) -> Result<bool, AdminError> {
        let (name, mut stored) = self.load::<ZoneSettings>(domain).await?;
        let apex = parse_owner(&request.zone, &name).map_err(usage)?;
        if apex.is_wildcard() {
            return Err(usage("a wildcard cannot be delegated".to_owned()));
        }
        let (snapshot, view) = self.current(domain).await?;
        let served = local(&snapshot, domain)?.apex();
        if view.ports.contains_key("dns") && !apex.zone_of(&served) {
            let entries = plan(&snapshot, &view).remove(domain).unwrap_or_default();
            check_not_delegated(self.dns.as_ref(), &served, &entries).await?;
        }
        let sub_zone = (apex != name).then(|| plain(&apex));
        let is_change = stored.value.sub_zone != sub_zone;
        stored.value.sub_zone = sub_zone;
        self.directory().save(&Scope::Domain(domain.clone()), stored).await?;
        Ok(is_change)
    }

    async fn set_update_server(
        &self,
        domain: &Domain,
        request: api::UpdateServer,
    ) -> Result<api::UpdatePlan, AdminError> {
        self.use_server(domain, request).await
    }

    async fn set_provider(&self, domain: &Domain, request: api::DnsProvider) -> Result<api::UpdatePlan, AdminError> {
        self.use_provider(domain, request).await
    }

    async fn check_removal(&self, domain: &Domain) -> Result<(), AdminError> {
        if check_removal(&Snapshot::read(self.directory()).await?, domain).is_ok() {
            return Ok(());
        }
        // The host name may just have been changed through another node.
        self.directory().confirm().await?;
        check_removal(&Snapshot::read(self.directory()).await?, domain)
    }

    async fn stop_updates(&self, domain: &Domain) -> Result<bool, AdminError> {
        self.save_target(domain, None).await
    }
}

impl Zones {
    /// The name of a local domain. Only a "no" needs the quorum.
    async fn name_of(&self, domain: &Domain) -> Result<Name, AdminError> {
        if !self.directory().is_local(domain).await? {
            self.directory().confirm().await?;
        }
        match self.directory().is_local(domain).await? {
            true => parse_name(domain.as_str()).map_err(usage),
            false => Err(no_such(domain)),
        }
    }

    async fn current(&self, domain: &Domain) -> Result<(Snapshot, View), AdminError> {
        self.name_of(domain).await?;
        let (snapshot, view) = workers::current(self).await?;
        let is_starting = !self.shared().reports.contains_key(&self.node());
        match local(&snapshot, domain)?
            .error
            .as_deref()
            .or_else(|| is_starting.then_some("the node is starting"))
        {
            Some(why) => Err(AdminError::new(
                Kind::TryAgain,
                format!("cannot list the records of {domain}: {why}"),
            )),
            None => Ok((snapshot, view)),
        }
    }

    /// What the administrator is to publish now.
    async fn proposed(&self, snapshot: &Snapshot, view: &View, domain: &Domain) -> Result<Vec<Entry>, AdminError> {
        let wanted = to_publish(snapshot, view, domain)?;
        let Some(names) = &snapshot.names else {
            return Ok(wanted);
        };
        let checker = Checker {
            dns: self.dns.as_ref(),
            names,
            view,
            has_smart_host: snapshot.relayed.contains(domain),
            wanted: &wanted,
        };
        Ok(checker.adapted(Stage::of(snapshot, domain)).await)
    }

    fn notes(&self, snapshot: &Snapshot, view: &View, domain: &Domain) -> Vec<String> {
        let mut notes = notes(domain.as_str(), view);
        notes.extend(dynamic_address_note(snapshot, view));
        notes.extend(self.address_problems(snapshot).into_iter().map(|text| text + "."));
        notes
    }

    /// Why `dns.address_lookup` gives an unmetered uplink of this node no address to publish.
    fn address_problems(&self, snapshot: &Snapshot) -> Vec<String> {
        let (view, mut problems) = (peers::view(self, snapshot), Vec::new());
        for (name, result) in self.shared().looked_up.iter().flatten() {
            let subject = if name.is_empty() {
                "This node".to_owned()
            } else {
                format!("The uplink {name}")
            };
            match result {
                _ if self
                    .cluster
                    .uplinks
                    .get(name)
                    .is_some_and(|uplink| uplink.spec.is_metered) => {}
                Ok(address)
                    if view
                        .addresses
                        .iter()
                        .any(|one| one.takes_mail && one.endpoint.address == *address) => {}
                Ok(address) => problems.push(format!(
                    "{subject} is seen at {address}, but the cluster does not answer there, as behind carrier NAT. \
                     If the router does forward port 25, add the line with `everpost uplink add --advertised :PORT`"
                )),
                Err(why) => problems.push(format!("{subject} cannot learn its address, because {why}")),
            }
        }
        problems
    }

    /// Loads a domain's record in order to change it.
    async fn load<T: Stored>(&self, domain: &Domain) -> Result<(Name, Typed<T>), AdminError> {
        self.directory().confirm().await?;
        let name = self.name_of(domain).await?;
        Ok((name, self.directory().load(&Scope::Domain(domain.clone()), "").await?))
    }
}

/// Refuses to remove the domain of the primary host name while the cluster publishes other domains under that name.
fn check_removal(snapshot: &Snapshot, domain: &Domain) -> Result<(), AdminError> {
    let Some(names) = &snapshot.names else { return Ok(()) };
    let host = parse_name(names.client.as_str()).unwrap_or_else(|_| Name::root());
    let home = ancestors(&host).find_map(|name| snapshot.domains.iter().find(|(_, local)| local.name == name));
    let mut others = snapshot.domains.iter().filter(|(other, _)| *other != domain);
    let dependent = others.find(|(_, local)| snapshot.serves_dns() || local.settings.target().is_some());
    match (home, dependent) {
        (Some((home, _)), Some((other, _))) if home == domain => {
            let text = format!(
                "{domain} has the cluster's host name {}, which the DNS records of {other} point to: first run \
                 `everpost setting set hostname mail.{other}`, and give the registrar of each delegated domain the \
                 name servers that `everpost domain ds` then prints",
                names.client
            );
            Err(AdminError::new(Kind::NotAllowed, text))
        }
        _ => Ok(()),
    }
}

/// Refuses to stop serving a zone for which resolvers are sent to the name servers in `entries`.
async fn check_not_delegated(dns: &dyn Dns, zone: &Name, entries: &[Entry]) -> Result<(), AdminError> {
    let name = plain(zone);
    let found = or_empty(dns.lookup(&name, RecordType::NS).await).map_err(|why| {
        let text = format!("cannot tell whether {name} is delegated to the cluster: {why}");
        AdminError::new(Kind::TryAgain, text)
    })?;
    let mut ours = entries
        .iter()
        .filter(|entry| entry.name == *zone && entry.kind() == RecordType::NS);
    if ours.any(|entry| found.records.contains(&entry.data)) {
        let text = format!(
            "{name} is delegated to the cluster and would stop resolving, which stops mail: first move it to other \
             name servers with the records of `everpost domain dns`, and wait for the TTL of its NS records"
        );
        return Err(AdminError::new(Kind::NotAllowed, text));
    }
    Ok(())
}

/// The records that the domain's own zone needs. Of a delegated sub-zone that is only the delegation.
fn to_publish(snapshot: &Snapshot, view: &View, domain: &Domain) -> Result<Vec<Entry>, AdminError> {
    let local = local(snapshot, domain)?;
    let (apex, mut entries) = (
        local.apex(),
        plan(snapshot, &view.all_open()).remove(domain).unwrap_or_default(),
    );
    entries.retain(|entry| match apex == local.name || !view.ports.contains_key("dns") {
        true => entry.kind() != RecordType::DS || entry.name != local.name,
        false => !apex.zone_of(&entry.name) || entry.role == Role::Delegation || entry.kind() == RecordType::NS,
    });
    Ok(entries)
}

/// Why the records of a domain cannot work on the Internet as they are.
fn notes(domain: &str, view: &View) -> Vec<String> {
    let mut notes = Vec::new();
    if is_reserved_name(domain) {
        notes.push(format!(
            "{domain} is a name for tests or private networks. It cannot be in the public DNS, and local mail works \
             without these records. To get mail from the Internet, add a domain that you own: `everpost domain add`."
        ));
    }
    if !view.is_public() {
        notes.push(
            "The cluster knows no public IPv4 address of its own, so do not publish these records yet. \
             Behind a router, set `listen.public` on each node to the router's public address. \
             If that address is dynamic, set `dns.address_lookup` instead."
                .to_owned(),
        );
    }
    notes
}

/// The names that dynamic DNS keeps current, whether the cluster or a router sends the updates.
fn dynamic_names<'a>(snapshot: &'a Snapshot, view: &'a View) -> BTreeSet<&'a str> {
    let dynamic = view.addresses.iter().filter(|one| one.endpoint.is_dynamic());
    dynamic
        .filter_map(|one| one.endpoint.resolved_from.as_deref())
        .chain(snapshot.dyndns_hosts())
        .collect()
}

/// Warns if the primary host name has a dynamic address, and nothing keeps its record current.
fn dynamic_address_note(snapshot: &Snapshot, view: &View) -> Option<String> {
    let (primary, names) = (snapshot.names.as_ref()?.client.as_str(), dynamic_names(snapshot, view));
    if view.ports.contains_key("dns") || snapshot.updates_host(primary) || names.contains(primary) {
        return None;
    }
    let dynamic = view
        .addresses
        .iter()
        .find(|one| one.takes_mail && one.endpoint.is_dynamic())?;
    let mut note = format!(
        "Warning: {} is a dynamic address, so a copied record for {primary} is wrong once it changes. \
         Let the cluster keep the records current: `everpost domain provider`.",
        dynamic.endpoint.address
    );
    if let Some(name) = names.first() {
        note += &format!(" Or point MX and clients at the dynamic name: `everpost setting set hostname {name}`.");
    }
    Some(note)
}

fn zone_file(
    snapshot: &Snapshot,
    local: &LocalDomain,
    view: &View,
    entries: &[Entry],
    notes: &[String],
    serial: u32,
) -> String {
    let (name, origin) = (&local.name, local.name.to_ascii());
    let mut text = format!(
        "; The DNS records of {0}. Test them with `everpost domain check {0}`.\n",
        plain(name)
    );
    let dynamic_names = dynamic_names(snapshot, view);
    let goes_stale = |entry: &Entry| {
        let mut dynamic = view.addresses.iter().filter(|one| one.endpoint.is_dynamic());
        let is_followed = view.ports.contains_key("dns") || snapshot.updates_host(&plain(&entry.name));
        !is_followed && dynamic.any(|one| Some(one.endpoint.address) == entry.data.ip_addr())
    };
    if let Some(server) = &local.settings.update {
        text += &format!("; The cluster sends them to {} by RFC 2136.\n", server.host);
    } else if let Some(provider) = local
        .settings
        .provider
        .as_ref()
        .filter(|provider| !provider.is_dyndns())
    {
        text += &format!("; The cluster sends them to {} by its API.\n", provider.name);
    } else if notes.is_empty() && !view.ports.contains_key("dns") {
        text += "; Enter them where the domain's DNS is managed, which is usually the registrar's web site.\n";
        text += "; Each has a name, a TTL in seconds, IN, a type and a value. Enter MX last: it moves the mail here.\n";
    }
    for note in notes {
        text += &format!(";\n; {}\n", note.replace(". ", ".\n; "));
    }
    text += &format!("$ORIGIN {origin}\n$TTL {TTL}\n\n");
    let server = entries
        .iter()
        .find(|entry| entry.name == *name && entry.kind() == RecordType::NS);
    let primary = server.map_or("ns.invalid.", |server| &server.value);
    text += "; SOA: starts the zone. Leave it out at a DNS provider, which has its own.\n";
    text += &format!("{origin} {TTL} IN SOA {primary} postmaster.{origin} {serial} 3600 600 1209600 {TTL}\n");
    if server.is_none() {
        text += "\n; NS: a placeholder for your name servers. Leave it out at a DNS provider, which has its own.\n";
        text += &format!("{origin} {LONG_TTL} IN NS {primary}\n");
    }
    for entry in entries {
        text += &format!("\n; {}\n", entry.purpose.replace(char::is_control, " "));
        if entry.kind().is_ip_addr() && dynamic_names.contains(plain(&entry.name).as_str()) {
            text += "; Dynamic DNS keeps this record current, so do not enter it:\n; ";
        } else if entry.role == Role::NodeAddress && goes_stale(entry) {
            text += "; The address is dynamic and this record is optional, so do not enter it:\n; ";
        } else if !name.zone_of(&entry.name) {
            text += "; This record belongs in another zone:\n; ";
        }
        text += &format!("{}\n", entry.line());
    }
    text
}

/// Validates a record and adds it. One that exists gets the new TTL.
fn add(records: &mut Vec<OwnRecord>, domain: &Name, record: &OwnRecord) -> Result<OwnRecord, AdminError> {
    let (name, kind) = (
        parse_owner(&record.name, domain).map_err(usage)?,
        parse_type(&record.kind).map_err(usage)?,
    );
    let added = OwnRecord {
        name: plain(&name),
        kind: kind.to_string(),
        value: canonical_value(kind, &record.value, domain)?,
        ttl: Some(record.ttl.unwrap_or(TTL)),
    };
    let is_same =
        |other: &OwnRecord| other.name == added.name && other.kind == added.kind && other.value == added.value;
    let others: Vec<&OwnRecord> = records
        .iter()
        .filter(|other| other.name == added.name && !is_same(other))
        .collect();
    let has = |kind: &str| others.iter().any(|other| other.kind == kind);
    let problem = match kind {
        _ if record.ttl.is_some_and(|ttl| ttl > TTL_MAX) => "the TTL must be at most seven days",
        RecordType::CNAME | RecordType::DS if name == *domain => "the domain itself cannot have this type of record",
        RecordType::NS | RecordType::DS if name.is_wildcard() => "a wildcard cannot be delegated",
        // RFC 7505 3.
        RecordType::MX if name == *domain && added.value.ends_with(" .") => "a domain with mail cannot have a null MX",
        RecordType::DS if !has("NS") => "add the NS records of the delegation first",
        // RFC 1034 3.6.2.
        _ if has("CNAME") || kind == RecordType::CNAME && !others.is_empty() => {
            "a name with a CNAME record can have no other records"
        }
        _ => {
            records.retain(|other| !is_same(other));
            records.push(added.clone());
            records.sort();
            return Ok(added);
        }
    };
    Err(usage(format!("cannot add {} {kind}: {problem}", added.name)))
}

fn remove(
    records: &mut Vec<OwnRecord>,
    domain: &Name,
    removal: &api::RecordRemoval,
) -> Result<Vec<OwnRecord>, AdminError> {
    let name = plain(&parse_owner(&removal.name, domain).map_err(usage)?);
    let kind = parse_type(&removal.kind).map_err(usage)?;
    let value = removal
        .value
        .as_deref()
        // An older release may have stored a value that is now refused or spelled differently.
        .map(
            |value| match records.iter().any(|one| one.name == name && one.value == value) {
                true => Ok(value.to_owned()),
                false => canonical_value(kind, value, domain),
            },
        )
        .transpose()?;
    let matches = |one: &mut OwnRecord| {
        one.name == name && one.kind == kind.to_string() && value.as_ref().is_none_or(|value| *value == one.value)
    };
    let removed: Vec<OwnRecord> = records.extract_if(.., matches).collect();
    if removed.is_empty() {
        let text = format!(
            "no such {kind} record was added at {name}: see `everpost domain record list {}`",
            plain(domain)
        );
        return Err(AdminError::new(Kind::NoSuchObject, text));
    }
    Ok(removed)
}

fn canonical_value(kind: RecordType, value: &str, domain: &Name) -> Result<String, AdminError> {
    let value = match kind {
        RecordType::TXT => unquote(trim(value)).map_err(usage)?,
        _ => trim(value).replace('\t', " "),
    };
    parse_value(kind, &value, domain).map_err(usage)
}

fn local<'a>(snapshot: &'a Snapshot, domain: &Domain) -> Result<&'a LocalDomain, AdminError> {
    snapshot.domains.get(domain).ok_or_else(|| no_such(domain))
}

fn listed(entry: &Entry) -> DnsRecord {
    DnsRecord {
        name: plain(&entry.name),
        kind: entry.kind().to_string(),
        value: entry.value.clone(),
    }
}

fn no_such(domain: &Domain) -> AdminError {
    AdminError::new(
        Kind::NoSuchObject,
        format!("there is no domain {domain}: see `everpost domain list`"),
    )
}

fn usage(text: String) -> AdminError {
    AdminError::new(Kind::Usage, text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{FakeDns, domain, name, node, snapshot, view};

    fn added(records: &mut Vec<OwnRecord>, owner: &str, kind: &str, value: &str) -> Result<OwnRecord, String> {
        let record = OwnRecord {
            name: owner.to_owned(),
            kind: kind.to_owned(),
            value: value.to_owned(),
            ttl: None,
        };
        add(records, &name("a.test"), &record).map_err(|error| error.message)
    }

    #[test]
    fn records_that_would_break_the_zone_are_refused() {
        let records = &mut Vec::new();
        added(records, "www", "cname", "@").unwrap();
        added(records, "WWW.a.test.", "CNAME", "a.test").unwrap();
        added(records, "host", "A", "192.0.2.1").unwrap();
        for (owner, kind, value, cause) in [
            ("www", "A", "192.0.2.1", "no other records"),
            ("www", "CNAME", "host", "no other records"),
            ("host", "CNAME", "www", "no other records"),
            ("@", "CNAME", "www", "itself"),
            ("@", "MX", "0 .", "null MX"),
            ("*", "NS", "host", "wildcard"),
            ("sub", "DS", "1 13 2 AA", "NS records"),
        ] {
            assert!(
                added(records, owner, kind, value).unwrap_err().contains(cause),
                "{owner} {kind}"
            );
        }
        assert_eq!(records.len(), 2);
    }

    #[test]
    fn a_record_is_removed_by_any_spelling_of_its_value() {
        let records = &mut Vec::new();
        added(records, "@", "TXT", "one two").unwrap();
        added(records, "@", "TXT", "three").unwrap();
        let removal = api::RecordRemoval {
            name: "a.test".to_owned(),
            kind: "txt".to_owned(),
            value: Some("\"one \" \"two\"".to_owned()),
            dry_run: false,
        };
        assert_eq!(remove(records, &name("a.test"), &removal).unwrap()[0].value, "one two");
        assert_eq!(
            remove(records, &name("a.test"), &removal).unwrap_err().kind,
            Kind::NoSuchObject
        );
        assert_eq!(records.len(), 1);
    }

    #[test]
    fn the_domain_of_the_host_name_stays_while_others_are_published_under_it() {
        let (mut both, first) = (snapshot(&["a.test", "b.test"]), domain("a.test"));
        check_removal(&both, &first).unwrap();
        let serving = (core_types::SiteId(1), node("192.0.2.1"));
        both.nodes.insert(core_types::NodeId(1), serving);
        let refusal = check_removal(&both, &first).unwrap_err().message;
        assert!(refusal.contains("setting set hostname mail.b.test"), "{refusal}");
        check_removal(&both, &domain("b.test")).unwrap();
        let mut alone = both.clone();
        alone.domains.remove(&domain("b.test"));
        check_removal(&alone, &first).unwrap();
        both.names.as_mut().unwrap().client = domain("mail.b.test");
        check_removal(&both, &first).unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn a_zone_that_is_delegated_to_the_cluster_is_not_given_up() {
        let plan = plan(&snapshot(&["a.test"]), &view("192.0.2.1"));
        for (published, expected) in [
            ("a.test NS NS2.a.test", Some(Kind::NotAllowed)),
            ("a.test NS ns.provider.test", None),
            ("b.test NS ns1.a.test", None),
        ] {
            let dns = FakeDns::new(&[published]);
            let result = check_not_delegated(&dns, &name("a.test"), &plan[&domain("a.test")]).await;
            assert_eq!(result.err().map(|error| error.kind), expected, "{published}");
        }
    }

    #[test]
    fn records_that_cannot_work_on_the_internet_say_why() {
        assert_eq!(notes("office.org", &view("192.0.2.1")), [""; 0]);
        let both = notes("example.test", &view("127.0.0.1"));
        assert!(
            both[0].contains("for tests") && both[1].contains("listen.public"),
            "{both:?}"
        );
    }

    #[test]
    fn a_dynamic_address_is_not_offered_as_a_fixed_record() {
        let (mut snapshot, mut view) = (snapshot(&["a.test"]), view("192.0.2.1"));
        view.ports.remove("dns");
        assert_eq!(dynamic_address_note(&snapshot, &view), None);
        view.addresses[0].endpoint.resolved_from = Some("dyn.example".to_owned());
        assert!(
            dynamic_address_note(&snapshot, &view)
                .unwrap()
                .contains("setting set hostname dyn.example")
        );
        snapshot.names.as_mut().unwrap().client = domain("dyn.example");
        assert_eq!(dynamic_address_note(&snapshot, &view), None);
        let entries = to_publish(&snapshot, &view, &domain("a.test")).unwrap();
        let file = zone_file(&snapshot, &snapshot.domains[&domain("a.test")], &view, &entries, &[], 1);
        assert!(
            file.contains("MX 10 dyn.example.") && file.contains("do not enter it:\n; dyn.example."),
            "{file}"
        );
    }

    #[test]
    fn the_parent_of_a_sub_zone_gets_only_the_delegation() {
        let mut snapshot = snapshot(&["a.test"]);
        let settings = &mut snapshot.domains.get_mut(&domain("a.test")).unwrap().settings;
        (settings.sub_zone, settings.key) = (Some("mail.a.test".to_owned()), Some(Key::generate().unwrap()));
        let entries = to_publish(&snapshot, &view("192.0.2.1"), &domain("a.test")).unwrap();
        let below = entries
            .iter()
            .map(listed)
            .filter(|record| record.name.ends_with("mail.a.test"));
        assert_eq!(
            Vec::from_iter(below.map(|record| record.kind)),
            ["NS", "A", "NS", "A", "DS"]
        );
    }
}
