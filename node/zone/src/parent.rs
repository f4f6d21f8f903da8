//! Asks a zone's parent for its DS records and its referral.
//!
//! The parent's name servers are asked directly, because a resolver has a cached answer and only the rest of its TTL.

use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::join_all;
use hickory_proto::dnssec::rdata::{DNSSECRData, DS};
use hickory_proto::op::{Message, MessageType, OpCode, Query, ResponseCode};
use hickory_proto::rr::{Name, RData, RecordType};
use tokio::time::timeout;

use crate::authority::Key;
use crate::check::or_empty;
use crate::record::{ancestors, plain};
use crate::server::{read_frame, write_frame};
use crate::{Zones, probe};

/// The TTL of a DS record where it cannot be measured, in seconds. Most registries have a day or less.
pub(crate) const ASSUMED_TTL: u32 = 2 * 24 * 3600;
/// For finding the parent's name servers, and for the resolver's answer.
pub(crate) const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);
/// Name servers that are asked, and addresses of each.
const SERVERS_MAX: usize = 13;
const ADDRESSES_MAX: usize = 2;
/// The port of name servers.
pub(crate) const PORT: u16 = 53;

/// The DS records that any of the parent's name servers has.
#[derive(Default)]
pub(crate) struct ParentDs {
    pub(crate) records: Vec<DS>,
    /// Their longest TTL.
    pub(crate) ttl: u32,
}

impl ParentDs {
    /// Whether one is for this key, whichever digest the registry chose.
    pub(crate) fn has(&self, apex: &Name, key: &Key) -> bool {
        self.records.iter().any(|ds| {
            let is_candidate = ds.key_tag() == key.ds.key_tag() && ds.algorithm() == key.ds.algorithm();
            // A digest that we cannot compute may be right.
            is_candidate && ds.covers(apex, &key.public).unwrap_or(true)
        })
    }

    fn add(&mut self, data: RData, ttl: u32) {
        if let RData::DNSSEC(DNSSECRData::DS(ds)) = data {
            self.records.push(ds);
            self.ttl = self.ttl.max(ttl);
        }
    }
}

/// Falls back on the resolver if no name server answers, as behind a firewall.
pub(crate) async fn ds_records(zones: &Zones, apex: &Name) -> Result<ParentDs, String> {
    let servers = servers(zones, apex).await.unwrap_or_default();
    let mut responses = ask_all(zones, servers, apex, RecordType::DS).await;
    responses.retain(|response| response.authoritative);
    let mut found = ParentDs::default();
    if responses.is_empty() {
        let name = plain(apex);
        let answer = timeout(LOOKUP_TIMEOUT, zones.dns.lookup(&name, RecordType::DS)).await;
        let answer = answer.map_or_else(|_| Err("timeout".to_owned()), or_empty);
        let answer = answer.map_err(|why| format!("cannot look up the DS record of {name}: {why}"))?;
        for data in answer.records {
            found.add(data, ASSUMED_TTL);
        }
    }
    for record in responses.into_iter().flat_map(|response| response.answers) {
        if record.name == *apex {
            found.add(record.data, record.ttl);
        }
    }
    Ok(found)
}

/// The addresses of the parent's name servers. There are none if no zone above `apex` has NS records.
pub(crate) async fn servers(zones: &Zones, apex: &Name) -> Result<Vec<SocketAddr>, String> {
    let found = timeout(LOOKUP_TIMEOUT, find_servers(zones, apex)).await;
    found.unwrap_or_else(|_| Err("timeout".to_owned()))
}

async fn find_servers(zones: &Zones, apex: &Name) -> Result<Vec<SocketAddr>, String> {
    let mut servers = Vec::new();
    for parent in Vec::from_iter(ancestors(apex).skip(1).map(|name| plain(&name))) {
        let answer = or_empty(zones.dns.lookup(&parent, RecordType::NS).await)?;
        if answer.records.is_empty() {
            continue;
        }
        for record in answer.records.into_iter().take(SERVERS_MAX) {
            if let RData::NS(host) = record
                && let Ok(found) = zones.dns.addresses(&plain(&host.0)).await
            {
                let addresses = found.known.into_iter().take(ADDRESSES_MAX);
                servers.extend(addresses.map(|address| SocketAddr::new(address, PORT)));
            }
        }
        if servers.is_empty() {
            return Err(format!("no name server of {parent} has an address"));
        }
        break;
    }
    Ok(servers)
}

/// The responses that come and are no errors. A private address is asked only with `relay.allow_private`.
pub(crate) async fn ask_all(
    zones: &Zones,
    mut servers: Vec<SocketAddr>,
    apex: &Name,
    kind: RecordType,
) -> Vec<Message> {
    servers.retain(|server| outbound::is_public(server.ip()) || zones.cluster.config.relay.allow_private);
    let queries = Vec::from_iter(servers.into_iter().map(|server| ask(zones, server, apex, kind)));
    join_all(queries).await.into_iter().flatten().collect()
}

/// A query without recursion. It uses TCP, so that a referral has all its glue (RFC 9471).
async fn ask(zones: &Zones, server: SocketAddr, apex: &Name, kind: RecordType) -> Option<Message> {
    let id = u16::from_le_bytes(zones.cluster.entropy.bytes());
    let mut query = Message::new(id, MessageType::Query, OpCode::Query);
    query.add_query(Query::query(apex.clone(), kind));
    let exchange = async {
        let mut stream = zones.cluster.uplinks.outbound().connect(server).await.ok()?;
        write_frame(&mut stream, &query).await.ok()?;
        Message::from_vec(&read_frame(&mut stream).await.ok()?).ok()
    };
    let response = timeout(probe::TIMEOUT, exchange).await.ok()??;
    let is_answer = matches!(response.response_code, ResponseCode::NoError | ResponseCode::NXDomain);
    (is_answer && response.id == id).then_some(response)
}
