//! DNS as the Internet sees it, from an office whose resolver gives the cluster's names their LAN addresses.

use std::net::IpAddr;

use async_trait::async_trait;
use core_types::Domain;
use dns::{Addresses, Answer, Dns, DnsError, MailExchanger, RData, RecordType, Validated};
use hickory_proto::op::{Message, OpCode};

use crate::addresses::View;
use crate::record::{parse_name, plain};
use crate::{Zones, parent};

/// The addresses of a zone's name servers that are asked.
const SERVERS_MAX: usize = 4;

/// A resolver that replaces LAN addresses with the answer of the zone's own name servers.
pub(crate) struct PublicView<'a> {
    zones: &'a Zones,
    dns: &'a dyn Dns,
    is_on: bool,
}

impl<'a> PublicView<'a> {
    pub(crate) fn new(zones: &'a Zones, dns: &'a dyn Dns) -> Self {
        Self {
            zones,
            dns,
            is_on: true,
        }
    }

    /// The node's resolver. A cluster without a public address has no other view.
    pub(crate) fn of(zones: &'a Zones, view: &View) -> Self {
        Self {
            is_on: view.is_public(),
            ..Self::new(zones, zones.dns.as_ref())
        }
    }

    /// Whether an address may come from an entry for the office's clients.
    pub(crate) const fn is_inside(address: IpAddr) -> bool {
        matches!(address, IpAddr::V4(address) if address.is_private())
    }

    async fn public(&self, host: &str, mut found: Vec<IpAddr>) -> Result<Vec<IpAddr>, DnsError> {
        if self.is_on && found.iter().copied().any(Self::is_inside) {
            found.retain(IpAddr::is_ipv6);
            found.extend(self.ask_zone(host).await?);
        }
        Ok(found)
    }

    /// The IPv4 addresses of a host.
    async fn ask_zone(&self, host: &str) -> Result<Vec<IpAddr>, DnsError> {
        let name = parse_name(host).map_err(DnsError::Unavailable)?;
        let mut servers = parent::servers(self.zones, &name).await.unwrap_or_default();
        servers.truncate(SERVERS_MAX);
        let responses = parent::ask_all(self.zones, servers, &name, RecordType::A).await;

        // Without NAT loopback, the cluster cannot reach its own name servers.
        let own = self.zones.shared().catalog.clone().map(|catalog| {
            let mut response = Message::response(0, OpCode::Query);
            catalog.answer(&name, RecordType::A, false, &mut response);
            response
        });
        let Some(response) = responses.into_iter().chain(own).find(|response| response.authoritative) else {
            let why = format!("the resolver gives {host} a LAN address, and its zone's servers cannot be asked");
            return Err(DnsError::Unavailable(why));
        };

        let mut found = Vec::from_iter(response.answers.iter().filter_map(|record| record.data.ip_addr()));
        if let Some(RData::CNAME(target)) = response.answers.last().map(|record| &record.data) {
            found = self.dns.published_addresses(&plain(target)).await?.known;
        }
        found.retain(IpAddr::is_ipv4);
        Ok(found)
    }
}

#[async_trait]
impl Dns for PublicView<'_> {
    async fn mail_exchangers(&self, domain: &Domain) -> Result<Vec<MailExchanger>, DnsError> {
        self.dns.mail_exchangers(domain).await
    }

    async fn addresses(&self, host: &str) -> Result<Addresses, DnsError> {
        let mut found = self.dns.addresses(host).await?;
        found.known = self.public(host, found.known).await?;
        Ok(found)
    }

    async fn names(&self, address: IpAddr) -> Result<Vec<String>, DnsError> {
        self.dns.names(address).await
    }

    async fn lookup(&self, name: &str, kind: RecordType) -> Result<Answer, DnsError> {
        match kind {
            RecordType::A => self.published(name, kind).await,
            _ => self.dns.lookup(name, kind).await,
        }
    }

    async fn published(&self, name: &str, kind: RecordType) -> Result<Answer, DnsError> {
        let mut answer = self.dns.published(name, kind).await?;
        if kind == RecordType::A {
            let found = answer.records.iter().filter_map(RData::ip_addr).collect();
            answer.records = self.public(name, found).await?.into_iter().map(RData::from).collect();
        }
        Ok(answer)
    }

    async fn published_addresses(&self, host: &str) -> Result<Addresses, DnsError> {
        let mut found = self.dns.published_addresses(host).await?;
        found.known = self.public(host, found.known).await?;
        Ok(found)
    }

    async fn published_names(&self, address: IpAddr) -> Result<Vec<String>, DnsError> {
        self.dns.published_names(address).await
    }

    async fn validated(&self, name: &str, kind: RecordType) -> Result<Validated, DnsError> {
        self.dns.validated(name, kind).await
    }
}
