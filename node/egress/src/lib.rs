//! By which uplink mail leaves for other domains.
//!
//! An uplink with a host name is an *exit*. As long as no node has one, mail leaves by an edge or any uplink. Otherwise it leaves by exits
//! only, since other servers judge it by the address that it comes from: by one of this node, or through another node, of this site or of
//! any. They are always tried in the same order, so that a server that greylists sees the same address again.
//!
//! Not here: SMTP (`relay`); when a message is tried (`queue`).

mod attempt;
mod client;
mod exits;
mod gateway;
mod inbound;
mod line_test;
mod names;
mod oauth;
mod policy;
mod selection;
mod targets;
mod tunnel;

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use admin_types::{self as api, HealthCode};
use async_trait::async_trait;
use core_types::limits::EXIT_ATTEMPTS_MAX;
use core_types::{BoxFuture, Domain, NodeId};
use directory::LookupError;
use parking_lot::{Mutex, MutexGuard};
use relay::policy::Policies;
use relay::{Dns, NO_EXIT, Outbound, Outcome, Relay, RelayClient, Route, Task, Way};
use state::DirectoryOp;
use state::rows::Exit;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use transport::{Rpc, ServiceId};
use uplink::{Caution, Scope};

pub use self::client::relay_client;
pub use self::line_test::test;
use self::selection::{Blocked, Candidate, Distance, Port25, Refusals};
use self::tunnel::{ANY_UNMETERED, ANY_UPLINK, Through, Tunnels};
use cluster::uplinks;
use cluster::{Cluster, StartError};

/// The types of stored records, for the test of released formats.
#[doc(hidden)]
pub mod record_types {
    pub use crate::policy::StoredPolicy;
}

/// Routes each outbound message through the best uplink that connects.
pub struct Egress {
    cluster: Arc<Cluster>,
    /// Takes any route of the uplink layer.
    plain: Arc<RelayClient>,
    /// Resolves for other nodes, and so never asks one of them.
    own_dns: Arc<dyn Dns>,
    own: Vec<Own>,
    /// What the last test that came to an answer found, by the names of this node's uplinks.
    troubles: Mutex<BTreeMap<String, Option<String>>>,
    blocked: Blocked,
    port_25: Port25,
    refusals: Refusals,
    states: Mutex<exits::StateCache>,
    /// Attempts through other nodes.
    turns: Semaphore,
    policies: Arc<Policies>,
    tokens: queue::AccessTokens,
    /// What this node has to report. Outbound sessions are counted in it.
    pub counters: Arc<reports::Counters>,
}

/// An exit of this node.
struct Own {
    exit: Exit,
    outbound: Arc<dyn Outbound>,
    client: Arc<RelayClient>,
}

impl Egress {
    /// Sets up a relay client for the default route and one for each uplink with a host name.
    ///
    /// # Errors
    /// As [`relay_client`].
    pub fn new(cluster: &Arc<Cluster>) -> Result<Self, StartError> {
        let (config, network) = (&cluster.config, cluster.network.as_ref());
        let counters = Arc::<reports::Counters>::default();
        let host = Arc::new(policy::DirectoryHost {
            directory: cluster.store.directory().clone(),
            clock: Arc::clone(&cluster.clock),
            counters: Arc::clone(&counters),
        });
        let (tls, clock) = (client::default_tls()?, Arc::clone(&cluster.clock));
        let policies = Arc::new(Policies::new(host, tls, config.relay.mta_sts_port, clock));
        let plain = relay_client(config, network, Arc::clone(&cluster.entropy))?.with_policies(Arc::clone(&policies));
        let own = config.uplinks.iter().filter_map(|uplink| {
            let exit = Exit {
                uplink: uplink.name.clone(),
                hostname: uplink.hostname.as_ref()?.to_ascii_lowercase(),
                is_ipv6: uplink.listen.is_ipv6(),
                is_metered: uplink.metered,
                trouble: None,
            };
            let outbound = cluster.uplinks.get(&uplink.name)?.outbound();
            let client = Arc::new(plain.by(Way {
                hostname: exit.hostname.clone(),
                is_ipv6: exit.is_ipv6,
                dns: Arc::clone(plain.dns()),
                outbound: Arc::clone(&outbound),
                keeps_connections: true,
            }));
            Some(Own { exit, outbound, client })
        });
        let scope = Scope {
            gateways: false,
            ..Scope::ALL
        };
        let own_dns = cluster
            .uplinks
            .dns(&config.relay.dns, &client::dnssec(config)?, scope, Caution::Delivery);
        Ok(Self {
            cluster: Arc::clone(cluster),
            own: own.collect(),
            plain: Arc::new(plain),
            own_dns: own_dns.map_err(client::unusable_dns)?,
            port_25: Port25::default(),
            refusals: Refusals::default(),
            states: Mutex::default(),
            troubles: Mutex::default(),
            blocked: Blocked::default(),
            tokens: queue::AccessTokens::new(cluster.store.directory().clone()),
            turns: Semaphore::new(EXIT_ATTEMPTS_MAX),
            policies,
            counters,
        })
    }

    /// An HTTPS client for the URLs that other domains publish.
    #[must_use]
    pub fn https(&self, timeout: Duration, body_bytes_max: usize) -> outbound::https::Client {
        self.plain.https(&self.policies, timeout, body_bytes_max)
    }

    fn through(&self, node: NodeId, uplink: &str) -> Through {
        Through {
            rpc: Arc::clone(&self.cluster.transport) as Arc<dyn Rpc>,
            entropy: Arc::clone(&self.cluster.entropy),
            node,
            uplink: uplink.to_owned(),
        }
    }

    fn troubles(&self) -> MutexGuard<'_, BTreeMap<String, Option<String>>> {
        self.troubles.lock()
    }

    fn own(&self, uplink: &str) -> Option<&Own> {
        self.own.iter().find(|own| own.exit.uplink == uplink)
    }

    /// This node's exits. Until one is tested it is as the directory has it (`published`): a node that starts while DNS does not answer goes on
    /// as before.
    fn as_tested(&self, published: &[Exit]) -> Vec<Exit> {
        let troubles = self.troubles();
        let tested = self.own.iter().map(|Own { exit, .. }| {
            let is_same = |known: &&Exit| known.uplink == exit.uplink && known.hostname == exit.hostname;
            let before = published.iter().find(is_same).map(|known| &known.trouble);
            let trouble = troubles.get(&exit.uplink).or(before).cloned();
            Exit {
                trouble: trouble.unwrap_or_else(|| Some(format!("DNS has not answered for {} yet", exit.hostname))),
                ..exit.clone()
            }
        });
        tested.collect()
    }
}

#[async_trait]
impl Relay for Egress {
    async fn hand_over(&self, task: Task<'_>) -> Vec<Outcome> {
        match task.route {
            Route::SmartHost(host) => oauth::hand_over(self, host, task).await,
            Route::Mx => attempt::run(self, task).await,
        }
    }

    async fn can_connect(&self, domain: &Domain, route: &Route) -> bool {
        let mut all = exits::for_route(self, route).await.unwrap_or_default();
        all.retain(|one| one.distance != Distance::Line);
        for candidate in selection::for_one_attempt(all, self.cluster.entropy.as_ref()) {
            if let Some(client) = exits::client(self, &candidate)
                && client.can_connect(domain, route).await
            {
                return true;
            }
        }
        false
    }

    fn network_epoch(&self) -> u64 {
        self.cluster.uplinks.epoch()
    }
}

async fn published(egress: &Egress) -> Result<BTreeMap<NodeId, Vec<Exit>>, LookupError> {
    let rows = egress.cluster.store.directory().query(|reader| reader.exits()).await?;
    Ok(rows.into_iter().map(|row| (row.node, row.exits)).collect())
}

/// The connections of an exit of this node while it is in use; without a name, those of any of its uplinks.
fn outbound_by(egress: &Egress, uplink: &str) -> Option<Arc<dyn Outbound>> {
    if egress.cluster.shutdown.is_stopped() || uplinks::drained(&egress.cluster).iter().any(|name| name == uplink) {
        None
    } else if ["", ANY_UPLINK, ANY_UNMETERED].contains(&uplink) {
        let scope = Scope {
            metered: uplink != ANY_UNMETERED,
            gateways: false,
        };
        Some(egress.cluster.uplinks.outbound_within(scope))
    } else {
        egress.own(uplink).map(|own| Arc::clone(&own.outbound))
    }
}

/// Lets other nodes use this one's exits, and keeps them tested and published. What it adds to `ending` ends by itself, a little after the node was told to stop.
pub fn offer(egress: &Arc<Egress>, tasks: &mut JoinSet<()>, ending: &mut JoinSet<()>) {
    let of_node = Arc::clone(egress);
    let by = move |uplink: &str| outbound_by(&of_node, uplink);
    let tunnels = Tunnels::new(
        Arc::clone(&egress.own_dns),
        egress.cluster.config.relay.port,
        Box::new(by),
    );
    let tunnels = Arc::new(tunnels);
    egress.cluster.transport.register(ServiceId::EXIT, tunnels.clone());
    let lookups = egress
        .own
        .iter()
        .filter_map(|own| Some((own.exit.uplink.clone(), own.client.discovery()?)));
    let lookups = Arc::new(policy::Lookups(lookups.collect()));
    egress.cluster.transport.register(policy::SERVICE, lookups);
    line_test::register(egress);
    let (shutdown, held) = (egress.cluster.shutdown.clone(), Arc::clone(&tunnels));
    ending.spawn(async move {
        shutdown.stopped().await;
        // What a server is taking just now would be sent again if its answer did not get through.
        let _ = timeout(STOP_TIMEOUT, held.until_none()).await;
    });
    tasks.spawn(targets::run(Arc::clone(egress)));
    tasks.spawn(gateway::run(Arc::clone(egress)));
    tasks.spawn(inbound::run(Arc::clone(egress)));
    let egress = Arc::clone(egress);
    tasks.spawn(async move {
        let worker = egress.cluster.workers.register("egress");
        let mut tested = BTreeMap::new();
        loop {
            let run = worker.start();
            tunnels.close_forsaken();
            test_names(&egress, &mut tested).await;
            if let Err(error) = publish(&egress).await {
                run.fail(&error);
                tracing::debug!(error, "the exits of this node were not written down yet");
            }
            run.finish();
            sleep(POLL_INTERVAL).await;
        }
    });
}

/// Tests the names of this node's exits whose time has come, or that have another address; `tested` says with which, and until when that holds.
async fn test_names(egress: &Egress, tested: &mut BTreeMap<String, (Option<IpAddr>, Instant)>) {
    let edges = Vec::from_iter(exits::of_edges(egress).into_iter().map(|(_, exit)| exit));
    for exit in Vec::from_iter(egress.own.iter().map(|own| &own.exit).chain(&edges)) {
        let address = public_address(egress, egress.cluster.identity.node(), exit).await;
        if tested
            .get(&exit.uplink)
            .is_some_and(|(then, until)| *then == address && Instant::now() < *until)
        {
            continue;
        }
        let found = names::trouble(egress.plain.dns().as_ref(), exit, address).await;
        let holds = if found == Ok(None) { GOOD_FOR } else { AGAIN };
        tested.insert(exit.uplink.clone(), (address, Instant::now() + holds));
        if let Ok(trouble) = found {
            let before = egress.troubles().insert(exit.uplink.clone(), trouble.clone());
            if trouble.is_some() && before.flatten() != trouble {
                tracing::warn!(uplink = exit.uplink, trouble, "an uplink is not used for outbound mail");
            }
        }
    }
}

/// At which address the world sees an exit, where the directory says that.
async fn public_address(egress: &Egress, node: NodeId, exit: &Exit) -> Option<IpAddr> {
    if let Some((edge, _)) = exits::of_edges(egress)
        .into_iter()
        .find(|(_, known)| known.uplink == exit.uplink)
    {
        return edge
            .addresses
            .into_iter()
            .find(|address| address.is_ipv6() == exit.is_ipv6);
    }
    let rows = egress
        .cluster
        .store
        .directory()
        .query(|reader| reader.uplinks())
        .await
        .ok()?;
    let uplinks = rows.into_iter().find(|row| row.node == node)?.uplinks;
    let address = uplinks.into_iter().find(|uplink| uplink.name == exit.uplink)?.address?;
    Some(address.parse::<SocketAddr>().ok()?.ip())
}

async fn publish(egress: &Egress) -> Result<(), String> {
    let node = egress.cluster.identity.node();
    let mut all = published(egress).await.map_err(|error| error.to_string())?;
    let known = all.remove(&node).unwrap_or_default();
    let exits = egress.as_tested(&known);
    if exits != known {
        let told = egress
            .cluster
            .store
            .directory()
            .propose(DirectoryOp::SetExits { node, exits })
            .await;
        if let state::Outcome::Refused(refusal) = told.map_err(|error| error.to_string())? {
            return Err(refusal.to_string());
        }
    }
    Ok(())
}

/// Whether a mail server greets this node at an address. No mail is sent.
pub fn is_greeted_at(egress: &Egress, address: SocketAddr) -> BoxFuture<'_, bool> {
    Box::pin(async move {
        let result = inbound::probe(egress.cluster.uplinks.outbound().as_ref(), address).await;
        result.is_ok_and(|result| result == inbound::ProbeResult::Greeted)
    })
}

/// What is wrong with the ways to other domains.
pub fn checks(egress: &Egress) -> BoxFuture<'_, Vec<api::Check>> {
    Box::pin(async move {
        let all = exits::named(egress).await.unwrap_or_default();
        let mut checks = inbound::Known::read(egress).await.unwrap_or_default().checks();
        if egress.port_25.is_blocked(egress.cluster.uplinks.epoch()) {
            let message = "no uplink could connect to the last three domains; mail goes to the fallback relay.";
            checks.push(HealthCode::UplinkBlocked.check(message.to_owned()));
        }
        checks.extend(egress.refusals.checks());
        for candidate @ Candidate { exit, is_blocked, .. } in &all {
            let name = candidate.title();
            if let Some(trouble) = &exit.trouble {
                checks.push(HealthCode::PtrMismatch.check(format!("{name} is not used for outbound mail: {trouble}.")));
            } else if *is_blocked {
                let message = format!("{name} could not connect to a mail server that another uplink reached.");
                checks.push(HealthCode::UplinkBlocked.check(message));
            }
        }
        if all.iter().any(|one| one.distance != Distance::Edge)
            && !all.iter().any(Candidate::is_good)
            && targets::smart_hosts(egress).await.unwrap_or_default().is_empty()
        {
            checks.push(HealthCode::SendNoGoodUplink.check(format!("{NO_EXIT}.")));
        }
        checks
    })
}

/// Between two looks at this node's exits.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// For how long names that are right are not asked for again.
const GOOD_FOR: Duration = Duration::from_secs(600);
/// The same for others: somebody may be mending them.
const AGAIN: Duration = Duration::from_secs(30);
/// How long a node that stops holds connections for others.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);
