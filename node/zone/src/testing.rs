//! Builders and a resolver for the tests.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use async_trait::async_trait;
use core_types::{Domain, SiteId};
use directory::HostNames;
use dns::{Addresses, Answer, Dns, DnsError, MailExchanger, RData, RecordType};
use hickory_proto::rr::Name;

use crate::addresses::{NodeAddresses, View};
use crate::record::{Entry, Role, parse_name, parse_type, plain};
use crate::stored::{LocalDomain, Snapshot, ZoneSettings};

pub(crate) fn name(text: &str) -> Name {
    parse_name(text).unwrap()
}

pub(crate) fn domain(text: &str) -> Domain {
    Domain::parse(text).unwrap()
}

pub(crate) fn addresses(list: &str) -> BTreeSet<IpAddr> {
    list.split_whitespace()
        .map(|address| address.parse().unwrap())
        .collect()
}

/// From `NAME TYPE VALUE`.
pub(crate) fn entry(line: &str, role: Role) -> Entry {
    let words: Vec<&str> = line.splitn(3, ' ').collect();
    Entry::parse(words[0], parse_type(words[1]).unwrap(), words[2], 30, role).unwrap()
}

pub(crate) fn node(list: &str) -> NodeAddresses {
    let ports = [("smtp", 25), ("imaps", 993), ("https", 443), ("dns", 53)];
    NodeAddresses {
        hostname: "localhost".to_owned(),
        ports: BTreeMap::from(ports.map(|(service, port)| (service.to_owned(), port))),
        endpoints: addresses(list).into_iter().map(Into::into).collect(),
    }
}

/// One node, all of whose addresses are open.
pub(crate) fn view(list: &str) -> View {
    View::new(&[(SiteId(1), &node(list), Some(&addresses(list)))])
}

/// The first domain names the cluster.
pub(crate) fn snapshot(domains: &[&str]) -> Snapshot {
    let client = domain(&format!("mail.{}", domains[0]));
    let local = |text: &str| LocalDomain {
        name: name(text),
        settings: ZoneSettings::default(),
        own: Vec::new(),
        features: Vec::new(),
        error: None,
        withdrawn_mx: None,
    };
    Snapshot {
        names: Some(HostNames {
            mx: vec![client.clone()],
            client,
            layers: BTreeMap::new(),
        }),
        domains: domains.iter().map(|text| (domain(text), local(text))).collect(),
        ..Snapshot::default()
    }
}

/// A resolver that has these records. It never answers for a name that starts with `silent`.
pub(crate) struct FakeDns(pub(crate) Vec<Entry>);

impl FakeDns {
    pub(crate) fn new(lines: &[&str]) -> Self {
        Self(lines.iter().map(|line| entry(line, Role::Other)).collect())
    }
}

#[async_trait]
impl Dns for FakeDns {
    async fn mail_exchangers(&self, domain: &Domain) -> Result<Vec<MailExchanger>, DnsError> {
        let records = self.lookup(domain.as_str(), RecordType::MX).await?.records;
        let exchanger = |data| match data {
            RData::MX(mx) => Some(MailExchanger {
                preference: mx.preference,
                host: plain(&mx.exchange),
            }),
            _ => None,
        };
        Ok(records.into_iter().filter_map(exchanger).collect())
    }

    async fn addresses(&self, host: &str) -> Result<Addresses, DnsError> {
        let records = self.lookup(host, RecordType::A).await?.records;
        Ok(Vec::from_iter(records.iter().filter_map(RData::ip_addr)).into())
    }

    async fn names(&self, address: IpAddr) -> Result<Vec<String>, DnsError> {
        let records = self
            .lookup(&plain(&Name::from(address)), RecordType::PTR)
            .await?
            .records;
        let name = |data| match data {
            RData::PTR(target) => Some(plain(&target.0)),
            _ => None,
        };
        Ok(records.into_iter().filter_map(name).collect())
    }

    async fn lookup(&self, name: &str, kind: RecordType) -> Result<Answer, DnsError> {
        if name.starts_with("silent") {
            std::future::pending::<()>().await;
        }
        let own: Vec<&Entry> = self.0.iter().filter(|entry| plain(&entry.name) == name).collect();
        own.first().ok_or(DnsError::NoSuchName)?;
        Ok(Answer {
            records: own
                .iter()
                .filter(|one| one.kind() == kind)
                .map(|one| one.data.clone())
                .collect(),
            ..Answer::default()
        })
    }
}
