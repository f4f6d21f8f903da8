//! Lets a node whose own lines are down reach the Internet through another node of its site.
//!
//! Connections use the tunnels of outbound mail, so TLS still ends at the node that has the credentials.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use core_types::limits::RELAY_DNS_TIMEOUT;
use core_types::{Domain, NodeId};
use directory::LookupError;
use dns::{Addresses, Answer, Dns, DnsError, MailExchanger, NO_ANSWER, RData, RecordType, Validated};
use futures_util::future::join_all;
use hickory_proto::rr::{Name, Record};
use hickory_proto::serialize::binary::{BinDecodable, BinEncodable};
use listener::BoxStream;
use relay::Outbound;
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;
use tokio::time::timeout;
use transport::{CallError, Class, Handler, Peers, Protocol, Refused, RequestError, Rpc, ServiceId};
use uplink::{Gateway, State};

use crate::Egress;
use crate::tunnel::{ANY_UNMETERED, ANY_UPLINK, Through};

/// Serves other nodes' lookups, and keeps this node's list of gateways current.
pub(super) async fn run(egress: Arc<Egress>) {
    let (cluster, uplinks) = (&egress.cluster, &egress.cluster.uplinks);
    let service = Arc::new(LookupService(Arc::clone(&egress.own_dns)));
    cluster.transport.register(LookupProtocol::SERVICE, service);
    let (worker, mut changes) = (cluster.workers.register("uplink-gateways"), uplinks.changes());
    let connections = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    loop {
        let run = worker.start();
        if uplinks.all().iter().any(|uplink| uplink.state() != State::Unknown) {
            match find(&egress, &connections).await {
                Ok(gateways) => uplinks.set_gateways(gateways),
                Err(error) => run.fail(&error),
            }
        }
        run.finish();
        let interval = if uplinks.has_unmetered() {
            SPARE_INTERVAL
        } else {
            INTERVAL
        };
        let _ = timeout(interval, changes.changed()).await;
    }
}

async fn find(egress: &Egress, connections: &Arc<Semaphore>) -> Result<Vec<Gateway>, LookupError> {
    let cluster = &egress.cluster;
    let read = cluster
        .store
        .directory()
        .query(|reader| Ok((reader.nodes()?, reader.uplinks()?)));
    let (nodes, uplinks) = read.await?;
    let mut nodes = Vec::from_iter(nodes.iter().map(|row| row.node));
    nodes.retain(|node| *node != cluster.identity.node() && !cluster.members.is_remote(*node));
    nodes.sort_by_key(|node| !uplinks.iter().any(|row| row.node == *node));
    let running = nodes.into_iter().filter(|node| cluster.transport.is_reachable(*node));
    let asked = Vec::from_iter(running.take(GATEWAYS_MAX).map(|node| async move {
        let mut states = cluster::uplinks::states(cluster, node).await?;
        // A spare metered uplink is not probed.
        states.retain(|state| state.is_usable() && (state.is_up || state.is_metered));
        let ranks = states.iter().map(|state| (state.is_metered, state.quality.is_weak));
        let (is_metered, is_weak) = ranks.min()?;
        let avoids_a_line = !is_weak && states.iter().any(|state| state.quality.is_weak && !state.is_metered);
        let is_other = |name: &str| !name.is_empty() && cluster.uplinks.get(name).is_none();
        let has_other_line = states.iter().any(|state| is_other(&state.name));
        let remote = Arc::new(Remote {
            through: egress.through(node, if is_metered { ANY_UPLINK } else { ANY_UNMETERED }),
            connections: Arc::clone(connections),
        });
        Some(Gateway {
            node,
            is_metered,
            is_weak,
            avoids_a_line,
            has_other_line,
            outbound: remote.clone(),
            dns: remote,
        })
    }));
    Ok(join_all(asked).await.into_iter().flatten().collect())
}

struct Remote {
    through: Through,
    connections: Arc<Semaphore>,
}

#[async_trait]
impl Outbound for Remote {
    async fn connect(&self, to: SocketAddr) -> io::Result<BoxStream> {
        let permit = Arc::clone(&self.connections).acquire_owned().await;
        self.through.open(to, permit.ok()).await
    }
}

impl Remote {
    async fn ask(&self, request: Request) -> Result<Response, DnsError> {
        let Through { rpc, node, .. } = &self.through;
        match LookupProtocol::call(rpc.as_ref(), *node, Class::Store, &request, RELAY_DNS_TIMEOUT).await {
            Ok(Response::NoSuchName) => Err(DnsError::NoSuchName),
            Err(error @ RequestError::Call(CallError::Refused(_))) => {
                Err(DnsError::Unavailable(format!("through node {node}: {error}")))
            }
            result => result.map_err(|error| DnsError::Unavailable(format!("{NO_ANSWER} from node {node}: {error}"))),
        }
    }
}

#[async_trait]
impl Dns for Remote {
    async fn mail_exchangers(&self, domain: &Domain) -> Result<Vec<MailExchanger>, DnsError> {
        self.through.mail_exchangers(domain).await
    }

    async fn addresses(&self, host: &str) -> Result<Addresses, DnsError> {
        self.through.addresses(host).await
    }

    async fn names(&self, address: IpAddr) -> Result<Vec<String>, DnsError> {
        match self.ask(Request::Names(address)).await? {
            Response::Names(names) => Ok(names),
            _ => Err(malformed()),
        }
    }

    async fn lookup(&self, name: &str, kind: RecordType) -> Result<Answer, DnsError> {
        match self.ask(Request::Records(name.to_owned(), kind.into())).await? {
            Response::Records(records, ttl) => Ok(Answer {
                records: decode(&records)?,
                ttl,
            }),
            _ => Err(malformed()),
        }
    }

    async fn validated(&self, name: &str, kind: RecordType) -> Result<Validated, DnsError> {
        match self.ask(Request::Validated(name.to_owned(), kind.into())).await? {
            Response::Secure(name, records) => Ok(Validated::Secure {
                name,
                records: decode(&records)?,
            }),
            Response::SecureAlias => Ok(Validated::SecureAlias),
            Response::Insecure => Ok(Validated::Insecure),
            _ => Err(malformed()),
        }
    }
}

struct LookupProtocol;

impl Protocol for LookupProtocol {
    type Request = Request;
    type Response = Response;
    const SERVICE: ServiceId = ServiceId(81);
    const VERSION: u8 = 1;
}

#[derive(Serialize, Deserialize)]
enum Request {
    Names(IpAddr),
    /// A name and a record type.
    Records(String, u16),
    Validated(String, u16),
}

/// Records are in the wire format of DNS.
#[derive(Serialize, Deserialize)]
enum Response {
    NoSuchName,
    Names(Vec<String>),
    Records(Vec<Vec<u8>>, Duration),
    Secure(String, Vec<Vec<u8>>),
    SecureAlias,
    Insecure,
}

struct LookupService(Arc<dyn Dns>);

impl LookupService {
    async fn answer(&self, request: Request) -> Result<Response, DnsError> {
        Ok(match request {
            Request::Names(address) => Response::Names(self.0.names(address).await?),
            Request::Records(name, kind) => {
                let Answer { records, ttl } = self.0.lookup(&name, kind.into()).await?;
                Response::Records(encode(records)?, ttl)
            }
            Request::Validated(name, kind) => match self.0.validated(&name, kind.into()).await? {
                Validated::Secure { name, records } => Response::Secure(name, encode(records)?),
                Validated::SecureAlias => Response::SecureAlias,
                Validated::Insecure => Response::Insecure,
            },
        })
    }
}

impl Handler<LookupProtocol> for LookupService {
    async fn handle(&self, _: NodeId, request: Request) -> Result<Response, Refused> {
        self.answer(request).await.or_else(|error| match error {
            DnsError::NoSuchName => Ok(Response::NoSuchName),
            DnsError::Unavailable(why) => Err(Refused(why)),
        })
    }
}

transport::impl_service!(LookupService, LookupProtocol);

fn encode(records: Vec<RData>) -> Result<Vec<Vec<u8>>, DnsError> {
    let encode = |data| {
        Record::from_rdata(Name::root(), 0, data)
            .to_bytes()
            .map_err(|_| malformed())
    };
    records.into_iter().map(encode).collect()
}

fn decode(records: &[Vec<u8>]) -> Result<Vec<RData>, DnsError> {
    let decode = |bytes: &Vec<u8>| Ok(Record::from_bytes(bytes).map_err(|_| malformed())?.data);
    records.iter().map(decode).collect()
}

fn malformed() -> DnsError {
    DnsError::Unavailable("the answer of another node is malformed".to_owned())
}

/// Between two polls of the gateways while they are needed, and while they are not.
const INTERVAL: Duration = Duration::from_secs(1);
const SPARE_INTERVAL: Duration = Duration::from_secs(30);
/// The nodes that are asked, those with uplinks first.
const GATEWAYS_MAX: usize = 6;
/// Each connection takes two of the streams between two nodes, which blobs need too. Further ones wait.
const CONNECTIONS_MAX: usize = 48;

#[cfg(test)]
mod tests {
    use hickory_proto::rr::rdata::{MX, TXT};

    use super::*;

    #[test]
    fn records_cross_unchanged() {
        let records = vec![
            RData::TXT(TXT::try_new(b"v=spf1 -all".chunks(7)).unwrap()),
            RData::MX(MX::new(10, Name::from_ascii("mx.example.").unwrap())),
        ];
        assert_eq!(decode(&encode(records.clone()).unwrap()), Ok(records));
        assert_eq!(decode(&[vec![0, 0]]), Err(malformed()));
    }

    #[test]
    fn messages_keep_their_bytes() {
        fixtures::v8!().check::<Request>("lookup-request", LookupProtocol::VERSION);
        fixtures::v8!().check::<Response>("lookup-response", LookupProtocol::VERSION);
    }
}
