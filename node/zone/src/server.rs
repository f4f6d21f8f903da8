//! The `dns` listeners. hickory-server decodes and encodes datagrams, but its own loops are not used: they log every
//! query, answer malformed ones past the rate limit, and accept any number of connections.
//!
//! A wildcard address stands for one socket per interface address. An answer must come from the address that was asked,
//! and on a machine with two ISPs a wildcard socket would send it from that of the default route.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use cluster::StartError;
use hickory_proto::op::{DEFAULT_MAX_PAYLOAD_LEN, Edns, Message, MessageType, Metadata, OpCode, ResponseCode};
use hickory_proto::rr::{DNSClass, RecordType};
use hickory_proto::serialize::binary::BinEncoder;
use hickory_server::net::xfer::Protocol;
use hickory_server::server::Request;
use hickory_server::zone_handler::MessageResponseBuilder;
use listener::{BoxStream, Connection, Limiter, Listening, PlainLogin, serve_listener};
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UdpSocket;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::Zones;
use crate::authority::{Audience, Catalog};
use crate::rate_limit::{RateLimit, Verdict};

/// TCP connections of a node.
const CONNECTIONS_MAX: usize = 256;
/// TCP connections from one address.
const CONNECTIONS_PER_ADDRESS_MAX: usize = 16;
/// For one query and its answer over TCP, including the idle time before it (RFC 7766 6.2.3).
const TCP_TIMEOUT: Duration = Duration::from_secs(10);
/// After this a TCP connection is closed, so that a few clients cannot keep them all.
const TCP_LIFETIME: Duration = Duration::from_secs(60);
/// The longest query over UDP. The rest of a longer one is cut off.
const DATAGRAM_BYTES_MAX: usize = 4096;
/// Between two scans for new interface addresses, such as the floating one.
const SCAN_INTERVAL: Duration = Duration::from_secs(1);

/// The bound sockets. Dropping an address's tasks closes them.
pub(crate) struct Sockets {
    responder: Responder,
    limiter: Limiter,
    bound: BTreeMap<SocketAddr, JoinSet<()>>,
    /// Addresses whose failure has been logged.
    failed: BTreeSet<SocketAddr>,
}

impl Sockets {
    /// Fails if an address that the configuration names cannot be bound, or none at all.
    pub(crate) async fn bind(zones: &Arc<Zones>) -> Result<Self, StartError> {
        let mut sockets = Self {
            responder: Responder {
                zones: Arc::clone(zones),
                limit: Arc::new(Mutex::new(RateLimit::new())),
                local: std::net::Ipv4Addr::UNSPECIFIED.into(),
            },
            limiter: Limiter::new(CONNECTIONS_MAX, CONNECTIONS_PER_ADDRESS_MAX),
            bound: BTreeMap::new(),
            failed: BTreeSet::new(),
        };
        let mut failures = sockets.scan().await.into_iter();
        let named = &zones.cluster.config.listen.dns;
        match failures.find(|(address, _)| sockets.bound.is_empty() || named.contains(address)) {
            None => Ok(sockets),
            Some((address, error)) => Err(StartError::Bind {
                service: "dns",
                address,
                error: io::Error::new(
                    error.kind(),
                    format!("{error}: it needs a free port (`ss -lntup`), and CAP_NET_BIND_SERVICE below 1024"),
                ),
            }),
        }
    }

    pub(crate) async fn follow_interfaces(mut self) {
        while !self.responder.zones.cluster.shutdown.is_stopped() {
            sleep(SCAN_INTERVAL).await;
            self.scan().await;
        }
    }

    /// Binds new addresses and closes those that are gone. Returns the failures.
    async fn scan(&mut self) -> Vec<(SocketAddr, io::Error)> {
        let cluster = &self.responder.zones.cluster;
        let (wildcards, mut wanted): (BTreeSet<SocketAddr>, _) = cluster
            .config
            .listen
            .dns
            .iter()
            .partition(|address| address.ip().is_unspecified());
        for wildcard in wildcards {
            // As on other listeners, `[::]` includes IPv4.
            let local = cluster.network.local_addresses().into_iter();
            let local = local.filter(|address| wildcard.is_ipv6() || address.is_ipv4());
            wanted.extend(local.map(|address| SocketAddr::new(address, wildcard.port())));
        }
        self.bound
            .retain(|address, tasks| wanted.contains(address) && tasks.try_join_next().is_none());
        self.failed.retain(|address| wanted.contains(address));
        wanted.retain(|address| !self.bound.contains_key(address));
        let mut failures = Vec::new();
        for address in wanted {
            match listen(address, self.responder.clone(), self.limiter.listener()).await {
                Ok(tasks) => self.bound.extend([(address, tasks)]),
                Err(error) => {
                    if self.failed.insert(address) {
                        tracing::warn!(%address, %error, "cannot listen for DNS on an address; retrying");
                    }
                    failures.push((address, error));
                }
            }
        }
        failures
    }
}

async fn listen(address: SocketAddr, responder: Responder, limiter: Limiter) -> io::Result<JoinSet<()>> {
    let cluster = Arc::clone(&responder.zones.cluster);
    let (udp, tcp) = (UdpSocket::bind(address).await?, cluster.network.listen(address).await?);
    let responder = Responder {
        local: address.ip(),
        ..responder
    };
    let (mut tasks, for_udp) = (JoinSet::new(), responder.clone());
    tasks.spawn(async move {
        if let Err(error) = for_udp.serve_udp(udp).await {
            tracing::warn!(%address, %error, "a DNS socket failed; reopening it");
        }
    });
    let listening = Listening {
        tls: None,
        implicit_tls: false,
        plain_login: PlainLogin::Never,
    };
    let serve = move |connection| responder.clone().serve_tcp(connection);
    tasks.spawn(serve_listener(
        tcp,
        listening,
        limiter,
        b"",
        cluster.shutdown.clone(),
        serve,
    ));
    Ok(tasks)
}

#[derive(Clone)]
struct Responder {
    zones: Arc<Zones>,
    limit: Arc<Mutex<RateLimit>>,
    /// The address of its sockets.
    local: IpAddr,
}

impl Responder {
    fn respond(&self, query: &[u8], client: IpAddr) -> Option<Message> {
        let catalog = self.zones.shared().catalog.clone();
        respond(catalog.as_deref(), query, self.audience(client))
    }

    fn audience(&self, client: IpAddr) -> Audience {
        let (cluster, client) = (&self.zones.cluster, client.to_canonical());
        if outbound::is_public(client) {
            return Audience::Internet;
        }

        let mut listeners = cluster.config.listen.mail().map(|(_, address)| address.ip());
        let takes_clients = listeners.any(|address| address.is_unspecified() || address == self.local);
        match self.local {
            IpAddr::V4(local) if local.is_private() && takes_clients && cluster.network.is_on_link(client) => {
                Audience::Office(local)
            }
            _ => Audience::Private,
        }
    }

    async fn serve_tcp(self, mut connection: Connection) {
        let opened = Instant::now();
        while opened.elapsed() < TCP_LIFETIME {
            let exchange = async {
                let query = read_frame(&mut connection.stream).await.ok()?;
                let response = self.respond(&query, connection.peer.ip())?;
                write_frame(&mut connection.stream, &response).await.ok()
            };
            if !matches!(timeout(TCP_TIMEOUT, exchange).await, Ok(Some(()))) {
                break;
            }
        }
        // Until here the connection counts against the limits.
        drop(connection);
    }

    async fn serve_udp(self, socket: UdpSocket) -> io::Result<()> {
        let mut buffer = vec![0; DATAGRAM_BYTES_MAX];
        loop {
            let (length, client) = socket.recv_from(&mut buffer).await?;
            let verdict = self.limit.lock().admit(client.ip());
            let catalog = self.zones.shared().catalog.clone();
            let query = buffer.get(..length).unwrap_or_default();
            let audience = self.audience(client.ip());
            if let Some(response) = respond_by_udp(catalog.as_deref(), query, (client, audience), verdict) {
                // A failure concerns one client, whose address may be forged.
                let _ = socket.send_to(&response, client).await;
            }
        }
    }
}

/// The datagram that answers `query`. Garbage gets none: two services that answer each other's would never stop.
fn respond_by_udp(
    catalog: Option<&Catalog>,
    query: &[u8],
    (client, audience): (SocketAddr, Audience),
    verdict: Verdict,
) -> Option<Vec<u8>> {
    let response = match verdict {
        Verdict::Answer => respond(catalog, query, audience)?,
        Verdict::Truncate => {
            let mut response = respond(None, query, audience)?;
            response.metadata.response_code = ResponseCode::NoError;
            response.truncate()
        }
        Verdict::Drop => return None,
    };
    let request = Request::from_bytes(query.to_vec(), client, Protocol::Udp).ok()?;
    let mut builder = MessageResponseBuilder::from_message_request(&request);
    if let Some(edns) = &response.edns {
        builder.edns(edns);
    }
    let (answers, authorities) = (&response.answers, &response.authorities);
    let built = builder.build(response.metadata, answers, authorities, [], &response.additionals);
    let mut bytes = Vec::new();
    let mut encoder = BinEncoder::new(&mut bytes);
    encoder.set_max_size(response.max_payload());
    built.destructive_emit(&mut encoder).ok()?;
    Some(bytes)
}

/// The response to a query, if it gets one. Until the zones are loaded it is SERVFAIL, and resolvers ask another node.
fn respond(catalog: Option<&Catalog>, query: &[u8], audience: Audience) -> Option<Message> {
    let query = Message::from_vec(query)
        .ok()
        .filter(|query| query.message_type == MessageType::Query)?;
    let mut response = Message::response(query.id, query.op_code);
    response.metadata = Metadata::response_from_request(&query.metadata);
    let wants_dnssec = query.edns.as_ref().is_some_and(|edns| edns.flags().dnssec_ok);
    if query.edns.is_some() {
        // hickory truncates a UDP response at this size.
        let (mut edns, size) = (Edns::new(), query.max_payload().min(DEFAULT_MAX_PAYLOAD_LEN));
        edns.set_max_payload(size).set_dnssec_ok(wants_dnssec);
        response.set_edns(edns);
    }
    response.add_queries(query.queries.first().cloned());
    let is_served = |class, kind| class == DNSClass::IN && !matches!(kind, RecordType::AXFR | RecordType::IXFR);
    response.metadata.response_code = match (query.queries.as_slice(), catalog) {
        _ if query.op_code != OpCode::Query => ResponseCode::NotImp,
        // RFC 6891 6.1.3.
        _ if query.version() > 0 => ResponseCode::BADVERS,
        ([question], _) if !is_served(question.query_class, question.query_type) => ResponseCode::Refused,
        ([question], Some(catalog)) => {
            catalog.answer(&question.name, question.query_type, wants_dnssec, &mut response);
            // A router that masquerades makes the Internet's resolvers seem local. Those ask for no recursion.
            if audience == Audience::Internet || query.recursion_desired {
                catalog.adapt(audience, wants_dnssec, &mut response);
            }
            response.response_code
        }
        ([_], None) => ResponseCode::ServFail,
        // RFC 9619 4.
        _ => ResponseCode::FormErr,
    };
    Some(response)
}

/// Reads a message with its length prefix (RFC 1035 4.2.2).
pub(crate) async fn read_frame(stream: &mut BoxStream) -> io::Result<Vec<u8>> {
    let mut message = vec![0; usize::from(stream.read_u16().await?)];
    stream.read_exact(&mut message).await?;
    Ok(message)
}

pub(crate) async fn write_frame(stream: &mut BoxStream, message: &Message) -> io::Result<()> {
    let bytes = message.to_vec().map_err(io::Error::other)?;
    let length = u16::try_from(bytes.len()).map_err(io::Error::other)?;
    stream
        .write_all(&[&length.to_be_bytes(), bytes.as_slice()].concat())
        .await?;
    stream.flush().await
}

#[cfg(test)]
mod tests {
    use hickory_proto::op::Query;

    use super::*;
    use crate::plan::plan;
    use crate::testing::{name, snapshot, view};

    fn ask(change: impl FnOnce(&mut Message)) -> Option<Message> {
        let snapshot = snapshot(&["example.org"]);
        let catalog = Catalog::new(&snapshot, &plan(&snapshot, &view("192.0.2.1")), 1);
        let mut query = Message::new(7, MessageType::Query, OpCode::Query);
        query.add_query(Query::query(name("example.org"), RecordType::MX));
        query.metadata.recursion_desired = true;
        change(&mut query);
        respond(Some(&catalog), &query.to_vec().unwrap(), Audience::Internet)
    }

    #[test]
    fn only_ordinary_queries_for_our_zones_are_answered() {
        let response = ask(|_| ()).unwrap();
        assert_eq!(
            (response.id, response.answers.len(), response.recursion_available),
            (7, 1, false)
        );
        let code = |change: fn(&mut Message)| ask(change).map(|response| response.response_code);
        assert_eq!(
            code(|query| query.queries[0].name = name("example.com")),
            Some(ResponseCode::Refused)
        );
        assert_eq!(
            code(|query| query.queries[0].query_type = RecordType::AXFR),
            Some(ResponseCode::Refused)
        );
        assert_eq!(
            code(|query| query.queries[0].query_class = DNSClass::CH),
            Some(ResponseCode::Refused)
        );
        assert_eq!(
            code(|query| query.metadata.op_code = OpCode::Update),
            Some(ResponseCode::NotImp)
        );
        assert_eq!(code(|query| query.queries.clear()), Some(ResponseCode::FormErr));
        assert_eq!(code(|query| query.metadata.message_type = MessageType::Response), None);
        assert!(
            respond(
                None,
                b"\0\x07\0\0\0\x01\0\0\0\0\0\0\xc0\x0c\0\x01\0\x01",
                Audience::Internet
            )
            .is_none()
        );
    }

    #[test]
    fn garbage_and_queries_over_the_limit_get_no_datagram() {
        let mut query = Message::new(7, MessageType::Query, OpCode::Query);
        query.add_query(Query::query(name("example.org"), RecordType::MX));
        let query = query.to_vec().unwrap();
        let client = ("192.0.2.1:53".parse().unwrap(), Audience::Internet);
        let size = |query: &[u8], verdict| respond_by_udp(None, query, client, verdict).map(|bytes| bytes.len());
        assert_eq!(size(&query, Verdict::Truncate), Some(query.len()));
        assert_eq!(size(&query, Verdict::Drop), None);
        assert_eq!(size(&query[..query.len() - 3], Verdict::Answer), None);
        assert_eq!(size(&[0xff; 600], Verdict::Answer), None);
    }

    #[test]
    fn edns_is_answered_in_version_0_and_with_a_size_that_is_not_fragmented() {
        let mut edns = Edns::new();
        edns.set_max_payload(4096).set_version(1);
        let response = ask(|query| query.edns = Some(edns)).unwrap();
        assert_eq!(response.response_code, ResponseCode::BADVERS);
        assert_eq!((response.version(), response.max_payload()), (0, 1232));
    }
}
