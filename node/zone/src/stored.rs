//! What the directory holds about DNS, and a snapshot of it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use admin_api::dns::{DnsRecord, OwnRecord};
use admin_api::route_url;
use admin_api::settings::{DAV, DMARC_POLICY, DNS_ADDRESS_LOOKUP, DNS_CHECK, DNS_OFFICE, ON, SMART_HOST_SPF};
use core_types::{Domain, NodeId, SiteId, feature_level};
use directory::{Directory, HostNames, RecordError, RecordType, is_reserved_name};
use dns::{RecordSource, ZoneRecord};
use hickory_proto::rr::Name;
use serde::{Deserialize, Serialize};
use state::records::{MergePolicy, Scope};

use crate::addresses::NodeAddresses;
use crate::authority::Key;
use crate::dyndns;
use crate::provider::Provider;
use crate::record::parse_name;
use crate::rollover::Rollover;
use crate::smart_hosts::SmartHost;
use crate::tsig::UpdateServer;
use crate::update::Target;

/// How a domain's records are published.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ZoneSettings {
    /// The zone that the cluster serves, if it is not the whole domain.
    pub(crate) sub_zone: Option<String>,
    /// The DNSSEC key: ECDSA P-256, as PKCS #8 in base64.
    pub(crate) key: Option<String>,
    pub(crate) update: Option<UpdateServer>,
    pub(crate) rollover: Option<Rollover>,
    /// Never set together with `update`.
    pub(crate) provider: Option<Provider>,
    /// The highest [`Provider::revision`] so far.
    pub(crate) provider_revision: u32,
    /// Whether updates merge the domain's SPF record, and start DMARC at `p=none`. Those that an older release has
    /// begun do neither.
    #[serde(default)]
    pub(crate) keeps_senders: bool,
}

impl ZoneSettings {
    pub(crate) fn target(&self) -> Option<Target> {
        let server = self.update.clone().map(Target::Server);
        server.or_else(|| self.provider.clone().map(Target::Provider))
    }

    /// Call it before a target is set. Only a new key or provider changes none of the records.
    pub(crate) fn begin_updates(&mut self, has_one_plan: bool) {
        self.keeps_senders |= has_one_plan && self.target().is_none();
    }

    pub(crate) fn dyndns_hosts(&self) -> impl Iterator<Item = &str> {
        self.provider
            .iter()
            .flat_map(|provider| &provider.hosts)
            .map(String::as_str)
    }

    /// The key whose DS record the parent zone should have.
    pub(crate) fn parent_key(&self) -> Option<&str> {
        match &self.rollover {
            Some(rollover) if rollover.is_ready => Some(&rollover.key),
            _ => self.key.as_deref(),
        }
    }
}

/// The records that the administrator added to a domain.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct OwnRecords {
    pub(crate) records: Vec<OwnRecord>,
}

/// The records that were last sent to a domain's update server. They are deleted there when they are no longer needed.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Published {
    pub(crate) records: BTreeSet<DnsRecord>,
    pub(crate) dyndns: dyndns::Status,
}

/// What other name servers published for a domain before the cluster served its zone.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PreviousRecords {
    pub(crate) spf: Vec<String>,
    pub(crate) dmarc: Vec<String>,
    /// The best MX hosts.
    pub(crate) hosts: Vec<String>,
    /// The day since 1970 on which they were last published or used.
    pub(crate) day: u32,
    /// Whether they are kept although the domain is not split. Those that an older release has stored are not.
    #[serde(default)]
    pub(crate) is_kept: bool,
}

impl RecordType for PreviousRecords {
    const KIND: &'static str = "zone-previous";
    const POLICY: MergePolicy = MergePolicy::NeedsQuorum;
}

/// The name servers of the parent zone. They are stored because the resolver may be behind the uplink that fails.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct ParentServers {
    pub(crate) servers: Vec<SocketAddr>,
}

impl RecordType for ParentServers {
    const KIND: &'static str = "parent-servers";
    const POLICY: MergePolicy = MergePolicy::NeedsQuorum;
}

impl RecordType for ZoneSettings {
    const KIND: &'static str = "zone";
    const POLICY: MergePolicy = MergePolicy::NeedsQuorum;
}

impl RecordType for OwnRecords {
    const KIND: &'static str = "zone-records";
    const POLICY: MergePolicy = MergePolicy::NeedsQuorum;
}

impl RecordType for Published {
    const KIND: &'static str = "zone-published";
    const POLICY: MergePolicy = MergePolicy::NeedsQuorum;
}

impl RecordType for NodeAddresses {
    const KIND: &'static str = "node-addresses";
    const POLICY: MergePolicy = MergePolicy::NeedsQuorum;
}

/// A local domain.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct LocalDomain {
    pub(crate) name: Name,
    pub(crate) settings: ZoneSettings,
    /// Empty until [`Snapshot::read_records`], like `features`.
    pub(crate) own: Vec<OwnRecord>,
    pub(crate) features: Vec<ZoneRecord>,
    /// Why `features` may be incomplete.
    pub(crate) error: Option<String>,
    /// Set while the replica may be outdated: the primary host name, and the hosts that are to have no MX record.
    pub(crate) withdrawn_mx: Option<(Name, Vec<Name>)>,
}

impl LocalDomain {
    /// The apex of the zone that the cluster serves for this domain.
    pub(crate) fn apex(&self) -> Name {
        let sub_zone = self.settings.sub_zone.as_deref().and_then(|name| parse_name(name).ok());
        sub_zone.unwrap_or_else(|| self.name.clone())
    }

    /// The keys that sign the zone. During a rollover, the new one is last.
    pub(crate) fn keys(&self) -> Vec<Key> {
        let (apex, new) = (self.apex(), self.settings.rollover.iter().map(|rollover| &rollover.key));
        let stored = self.settings.key.iter().chain(new);
        stored.filter_map(|key| Key::load(key, &apex).ok()).collect()
    }
}

/// Everything in the local directory replica that DNS records depend on.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct Snapshot {
    pub(crate) names: Option<HostNames>,
    pub(crate) domains: BTreeMap<Domain, LocalDomain>,
    /// Each member's site and stored addresses.
    pub(crate) nodes: BTreeMap<NodeId, (SiteId, NodeAddresses)>,
    /// The addresses at which other sites reach each node's uplinks.
    pub(crate) uplinks: BTreeMap<(NodeId, String), IpAddr>,
    /// Who has probed which address for `everpost uplink list`, with a result that counted.
    pub(crate) inlets: BTreeSet<(NodeId, IpAddr)>,
    pub(crate) reports_address: Option<String>,
    /// The local domains whose mail leaves through a smart host.
    pub(crate) relayed: BTreeSet<Domain>,
    /// The local domains that have another server.
    pub(crate) split: BTreeSet<Domain>,
    /// What the domains published earlier whose zones the cluster serves.
    pub(crate) previous: BTreeMap<Domain, PreviousRecords>,
    /// The smart host of each local domain, or else the fallback relay.
    pub(crate) smart_hosts: BTreeMap<Domain, SmartHost>,
    /// The URL that tells an uplink's public address.
    pub(crate) address_lookup: Option<String>,
    /// Whether every node takes turns at updates, and exchanges reports.
    pub(crate) is_upgraded: bool,
    pub(crate) parent_servers: Vec<SocketAddr>,
    pub(crate) is_check_off: bool,
    pub(crate) is_dav_off: bool,
    /// The setting `dns.office`.
    pub(crate) has_office: bool,
    /// The setting `dns.dmarc_policy`.
    pub(crate) dmarc_policy: Option<String>,
    /// Whether every node knows [`ZoneSettings::keeps_senders`].
    pub(crate) has_one_plan: bool,
}

impl Snapshot {
    pub(crate) async fn read(directory: &Directory) -> Result<Self, RecordError> {
        let read = directory.query(|reader| {
            let uplinks = reader.uplinks()?.into_iter().flat_map(|row| {
                row.uplinks.into_iter().filter_map(move |uplink| {
                    let address = uplink.address?.parse::<SocketAddr>().ok()?;
                    Some(((row.node, uplink.name), address.ip()))
                })
            });
            let inlets = reader.inlets()?.into_iter().flat_map(|row| row.inlets);
            let (domains, default_route, mut relayed) =
                (reader.domains()?, reader.setting("route.*")?, BTreeSet::new());
            let (mut split, mut smart_hosts) = (BTreeSet::new(), BTreeMap::new());
            let fallback = reader.setting("route.fallback")?;
            let spf = |host: &str| reader.setting(&format!("{}.{host}", SMART_HOST_SPF.name));
            for row in &domains {
                split.extend(reader.is_split(&row.domain)?.then(|| row.domain.clone()));
                let own = reader.setting(&format!("route.{}{}", route_url::SENDER_PREFIX, row.domain))?;
                let route = own.as_ref().or(default_route.as_ref());
                let route = route.filter(|route| !route.starts_with("mx:"));
                relayed.extend(route.map(|_| row.domain.clone()));
                if let Some(route) = route.or(fallback.as_ref())
                    && let Some(host) = route_url::host(route).map(str::to_ascii_lowercase)
                {
                    let setting = spf(&host)?.or(spf("*")?);
                    smart_hosts.insert(row.domain.clone(), SmartHost::new(host, route, setting.as_deref()));
                }
            }
            let snapshot = Self {
                uplinks: uplinks.collect(),
                inlets: inlets.map(|inlet| (inlet.seen_by, inlet.address)).collect(),
                reports_address: reader.setting("reports.address")?,
                relayed,
                split,
                smart_hosts,
                address_lookup: reader.setting(DNS_ADDRESS_LOOKUP.name)?,
                is_upgraded: reader.has_level(feature_level::DNS_PROVIDERS)?,
                is_check_off: reader.setting(DNS_CHECK.name)?.as_deref() != Some(ON),
                is_dav_off: reader.setting(DAV.name)?.as_deref() == Some("off"),
                has_office: reader.setting(DNS_OFFICE.name)?.as_deref() == Some(ON),
                dmarc_policy: reader.setting(DMARC_POLICY.name)?,
                has_one_plan: reader.has_level(feature_level::DNS_PLAN)?,
                ..Self::default()
            };
            Ok((snapshot, reader.nodes()?, domains))
        });
        let (mut snapshot, nodes, domains) = read.await?;
        snapshot.names = directory.host_names().await?;
        snapshot.parent_servers = directory
            .load::<ParentServers>(&Scope::Cluster, "")
            .await?
            .value
            .servers;
        for row in nodes {
            let stored = directory.load(&Scope::Cluster, &row.node.0.to_string()).await?;
            snapshot.nodes.insert(row.node, (row.site, stored.value));
        }
        for row in domains {
            let Ok(name) = parse_name(row.domain.as_str()) else {
                continue;
            };
            let domain = LocalDomain {
                name,
                settings: directory.load(&Scope::Domain(row.domain.clone()), "").await?.value,
                own: Vec::new(),
                features: Vec::new(),
                error: None,
                withdrawn_mx: None,
            };
            if snapshot.serves_dns() && domain.apex() == domain.name {
                let previous: PreviousRecords = directory.load(&Scope::Domain(row.domain.clone()), "").await?.value;
                if !previous.is_empty() && (previous.is_kept || snapshot.split.contains(&row.domain)) {
                    snapshot.previous.insert(row.domain.clone(), previous);
                }
            }
            snapshot.domains.insert(row.domain, domain);
        }
        Ok(snapshot)
    }

    /// Adds the records of the administrator and of the features. If a feature fails, those of `before` stay.
    pub(crate) async fn read_records(
        &mut self,
        directory: &Directory,
        sources: &[Arc<dyn RecordSource>],
        before: Option<&Self>,
    ) -> Result<(), RecordError> {
        for (domain, local) in &mut self.domains {
            let own = directory.load::<OwnRecords>(&Scope::Domain(domain.clone()), "").await?;
            local.own = own.value.records;
            for source in sources {
                match source.records(domain).await {
                    Ok(records) => local.features.extend(records),
                    Err(error) => local.error = Some(error),
                }
            }
            let known = before.and_then(|before| before.domains.get(domain));
            if let Some(known) = known.filter(|known| local.error.is_some() && !known.features.is_empty()) {
                local.features.clone_from(&known.features);
            }
        }
        Ok(())
    }

    pub(crate) fn serves_dns(&self) -> bool {
        self.nodes.values().any(|(_, node)| node.ports.contains_key("dns"))
    }

    pub(crate) fn sends_updates(&self) -> bool {
        self.domains.values().any(|domain| domain.settings.target().is_some())
    }

    /// The names that the cluster updates by dyndns2.
    pub(crate) fn dyndns_hosts(&self) -> BTreeSet<&str> {
        self.domains
            .values()
            .flat_map(|domain| domain.settings.dyndns_hosts())
            .collect()
    }

    /// Whether the cluster sends a host's addresses to another server.
    pub(crate) fn updates_host(&self, host: &str) -> bool {
        let Ok(name) = parse_name(host) else { return false };
        let home = self
            .domains
            .values()
            .filter(|local| local.name.zone_of(&name))
            .max_by_key(|local| local.name.num_labels());
        let target = home.and_then(|local| local.settings.target());
        target.is_some_and(|target| target.dyndns().is_none()) || self.dyndns_hosts().contains(host)
    }

    /// Whether a host is in one of the zones that a `dns` listener serves.
    pub(crate) fn is_in_served_zone(&self, host: &str) -> bool {
        parse_name(host).is_ok_and(|name| self.domains.values().any(|local| local.apex().zone_of(&name)))
    }

    /// The `p` tag of a domain's DMARC record.
    pub(crate) fn dmarc_policy_of(&self, domain: &Domain) -> &str {
        let keeps_senders = self
            .domains
            .get(domain)
            .is_some_and(|local| local.settings.keeps_senders);
        match &self.dmarc_policy {
            _ if self.split.contains(domain) => "none",
            Some(policy) => policy,
            None if keeps_senders => "none",
            None => "quarantine",
        }
    }

    /// Whether any domain can exist in the public DNS.
    pub(crate) fn has_public_domain(&self) -> bool {
        self.domains.keys().any(|domain| !is_reserved_name(domain.as_str()))
    }
}

#[cfg(test)]
mod tests {
    use async_trait::async_trait;
    use mailstore::testing::TestStore;
    use state::DirectoryOp;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_first_real_domain_names_the_cluster_for_good() {
        let test = TestStore::new(1).await;
        let directory = test.store.directory();
        for (added, host) in [
            ("a.test", "mail.example.test"),
            ("office.org", "mail.office.org"),
            ("aaa.org", "mail.office.org"),
        ] {
            let domain = Domain::parse(added).unwrap();
            test.directory_op(DirectoryOp::AddDomain { domain }).await;
            directory.pin_host_name().await.unwrap();
            let names = Snapshot::read(directory).await.unwrap().names.unwrap();
            assert_eq!(names.client.as_str(), host);
        }
    }

    struct Source(bool);

    #[async_trait]
    impl RecordSource for Source {
        async fn records(&self, domain: &Domain) -> Result<Vec<ZoneRecord>, String> {
            let record = ZoneRecord {
                name: format!("a._domainkey.{domain}"),
                kind: dns::RecordType::TXT,
                value: "v=DKIM1; p=a".to_owned(),
                purpose: String::new(),
            };
            self.0.then_some(vec![record]).ok_or_else(|| "closed".to_owned())
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_records_of_a_failing_feature_stay() {
        let test = TestStore::new(1).await;
        let (directory, mut before) = (test.store.directory(), None);
        for works in [true, false, false] {
            let mut snapshot = Snapshot::read(directory).await.unwrap();
            let sources: [Arc<dyn RecordSource>; 1] = [Arc::new(Source(works))];
            snapshot
                .read_records(directory, &sources, before.as_ref())
                .await
                .unwrap();
            let domain = snapshot.domains.values().next().unwrap();
            assert_eq!((domain.features.len(), domain.error.is_none()), (1, works));
            before = Some(snapshot);
        }
    }
}
