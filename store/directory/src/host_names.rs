//! The host names under which the cluster is reached from the Internet.
//!
//! One name, the primary, has the addresses of all nodes and uplinks. MX records point to it and mail clients use it,
//! so neither has to change when a node or an ISP does. It is the setting [`HOSTNAME_SETTING`], or else `mail.` and the
//! first domain. Reads use the local replica only.

use std::collections::{BTreeMap, BTreeSet};

use core_types::{BoxFuture, Domain};
use serde::{Deserialize, Serialize};
use state::records::{MergePolicy, Scope};

use crate::{Directory, RecordError, RecordType};

/// The setting that overrides the primary host name.
pub const HOSTNAME_SETTING: &str = "hostname";

/// The setting with the host name of each layer, and the layer's keys in `[listen]`.
const LAYERS: [(&str, &[&str]); 3] = [
    ("layers.access", &["imaps", "imap", "pop3s", "pop3", "managesieve"]),
    ("layers.submission", &["submissions", "submission"]),
    ("layers.web", &["https"]),
];

/// The cluster's public host names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostNames {
    /// The name that mail clients use.
    pub client: Domain,
    /// Every name that an MX record may point to, for certificates, TLSA records and the MTA-STS policy: `client`, then
    /// the host names of the uplinks and edges. It does not depend on which of them work.
    pub mx: Vec<Domain>,
    /// The services that have another name than `client`, by their key in `[listen]`.
    pub layers: BTreeMap<&'static str, Domain>,
}

impl HostNames {
    /// The name that clients use for a service.
    #[must_use]
    pub fn of(&self, service: &str) -> &Domain {
        self.layers.get(service).unwrap_or(&self.client)
    }

    /// Every name. Some may repeat.
    pub fn all(&self) -> impl Iterator<Item = &Domain> {
        self.mx.iter().chain(self.layers.values())
    }
}

/// The ports in a node's record of its public addresses. The crate `zone` writes it.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct NodePorts {
    ports: BTreeMap<String, u16>,
}

impl RecordType for NodePorts {
    const KIND: &'static str = "node-addresses";
    const POLICY: MergePolicy = MergePolicy::NeedsQuorum;
}

/// The host names in the record of the paired edges. The crate `management` writes it.
#[derive(Default, Serialize, Deserialize)]
pub struct EdgeNames {
    edges: Vec<EdgeName>,
}

#[derive(Serialize, Deserialize)]
struct EdgeName {
    hostname: String,
}

impl RecordType for EdgeNames {
    const KIND: &'static str = "edges";
    const POLICY: MergePolicy = MergePolicy::NeedsQuorum;
}

/// The domain that gave the cluster its name. It is stored so that adding another domain does not rename the cluster.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct FirstDomain {
    domain: String,
}

impl RecordType for FirstDomain {
    const KIND: &'static str = "first-domain";
    const POLICY: MergePolicy = MergePolicy::NeedsQuorum;
}

impl Directory {
    /// The cluster's host names; `None` while it has neither a domain nor the setting.
    ///
    /// # Errors
    /// [`RecordError`], if the local replica cannot be read.
    pub fn host_names(&self) -> BoxFuture<'_, Result<Option<HostNames>, RecordError>> {
        Box::pin(async move {
            let read = self.query(|reader| Ok((reader.setting(HOSTNAME_SETTING)?, reader.exits()?)));
            let (setting, exits) = read.await?;
            let client = match setting.and_then(|name| Domain::parse(&name).ok()) {
                Some(name) => Some(name),
                None => {
                    let stored = self.load::<FirstDomain>(&Scope::Cluster, "").await?;
                    let first = self.first_domain(&stored.value).await?;
                    first.and_then(|domain| Domain::parse(&format!("mail.{domain}")).ok())
                }
            };
            let Some(client) = client else { return Ok(None) };
            let uplinks = exits.iter().flat_map(|row| &row.exits);
            let uplinks = uplinks.filter_map(|exit| Domain::parse(&exit.hostname).ok());
            let edges = self.edge_hosts().await?;
            let others: BTreeSet<Domain> = uplinks.chain(edges).filter(|name| *name != client).collect();
            let mx = std::iter::once(client.clone()).chain(others).collect();
            let mut layers = BTreeMap::new();
            for (setting, services) in LAYERS {
                let name = self.query(|reader| reader.setting(setting)).await?;
                if let Some(name) = name
                    .and_then(|name| Domain::parse(&name).ok())
                    .filter(|name| *name != client)
                {
                    layers.extend(services.iter().map(|service| (*service, name.clone())));
                }
            }
            Ok(Some(HostNames { client, mx, layers }))
        })
    }

    /// The host name that clients connect to; `None` if the cluster has no domain. On a node that serves only its own
    /// machine it is `localhost`, unless the setting says otherwise.
    ///
    /// # Errors
    /// [`RecordError`], if the local replica cannot be read.
    pub async fn client_host(&self, is_localhost: bool) -> Result<Option<String>, RecordError> {
        let chosen = self.query(|reader| reader.setting(HOSTNAME_SETTING)).await?;
        Ok(match self.host_names().await? {
            _ if is_localhost && chosen.is_none() => Some("localhost".to_owned()),
            hosts => hosts.map(|hosts| hosts.client.to_string()),
        })
    }

    /// The public port of each service, on the first node that has it.
    ///
    /// # Errors
    /// [`RecordError`], if the local replica cannot be read.
    pub async fn service_ports(&self) -> Result<BTreeMap<String, u16>, RecordError> {
        let mut ports = BTreeMap::new();
        for row in self.query(|reader| reader.nodes()).await?.into_iter().rev() {
            ports.extend(
                self.load::<NodePorts>(&Scope::Cluster, &row.node.0.to_string())
                    .await?
                    .value
                    .ports,
            );
        }
        Ok(ports)
    }

    /// The domain after which the cluster is named; `None` if the setting names it.
    ///
    /// # Errors
    /// [`RecordError`], if the local replica cannot be read.
    pub fn naming_domain(&self) -> BoxFuture<'_, Result<Option<Domain>, RecordError>> {
        Box::pin(async move {
            if self.query(|reader| reader.setting(HOSTNAME_SETTING)).await?.is_some() {
                return Ok(None);
            }
            let stored = self.load::<FirstDomain>(&Scope::Cluster, "").await?;
            self.first_domain(&stored.value).await
        })
    }

    /// Stores which domain names the cluster, unless that is stored already.
    ///
    /// # Errors
    /// [`RecordError`].
    pub fn pin_host_name(&self) -> BoxFuture<'_, Result<(), RecordError>> {
        Box::pin(async move {
            let mut stored = self.load::<FirstDomain>(&Scope::Cluster, "").await?;
            match self.first_domain(&stored.value).await? {
                Some(first) if first.as_str() != stored.value.domain => {
                    stored.value.domain = first.to_string();
                    self.save(&Scope::Cluster, stored).await
                }
                _ => Ok(()),
            }
        })
    }

    /// The edges' names within local domains. For a hosting company's name, the cluster may get no certificate.
    async fn edge_hosts(&self) -> Result<Vec<Domain>, RecordError> {
        let mut hosts = Vec::new();
        for EdgeName { hostname } in self.load::<EdgeNames>(&Scope::Cluster, "").await?.value.edges {
            let mut name = hostname.as_str();
            while let (Ok(domain), Some((_, parent))) = (Domain::parse(name), name.split_once('.')) {
                if self.is_local(&domain).await? {
                    hosts.extend(Domain::parse(&hostname));
                    break;
                }
                name = parent;
            }
        }
        Ok(hosts)
    }

    async fn first_domain(&self, stored: &FirstDomain) -> Result<Option<Domain>, RecordError> {
        if let Ok(domain) = Domain::parse(&stored.domain)
            && !is_reserved_name(domain.as_str())
            && self.is_local(&domain).await?
        {
            return Ok(Some(domain));
        }
        let domains = self.domains().await?.into_iter();
        let first = domains.filter(|row| !row.domain.is_literal()).min_by_key(|row| {
            let name = row.domain.as_str();
            let size = std::cmp::Reverse(row.address_count);
            (is_reserved_name(name), name != stored.domain, size)
        });
        Ok(first.map(|row| row.domain))
    }
}

/// Whether a name in lower case cannot be anyone's in the public DNS: a single label, an address literal, or a name
/// for examples, tests or private networks (RFC 6761, RFC 6762 appendix G, RFC 8375, RFC 9476).
#[must_use]
pub fn is_reserved_name(name: &str) -> bool {
    const RESERVED: &str = "alt corp example example.com example.net example.org home home.arpa internal intranet \
                            invalid lan local localdomain localhost onion private test";
    let is_under = |suffix| {
        let rest = name.strip_suffix(suffix);
        rest.is_some_and(|rest: &str| rest.is_empty() || rest.ends_with('.'))
    };
    !name.contains('.') || name.starts_with('[') || RESERVED.split(' ').any(is_under)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_labels_make_a_name_reserved() {
        for name in ["example.org", "mail.example.org", "a.test", "localhost", "[192.0.2.1]"] {
            assert!(is_reserved_name(name), "{name}");
        }
        for name in ["myexample.org", "test.org", "a.latest"] {
            assert!(!is_reserved_name(name), "{name}");
        }
    }
}
