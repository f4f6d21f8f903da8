//! The probed state of each node's uplinks. It is asked for and never stored, so it needs no quorum.

use std::sync::Arc;
use std::time::Duration;

use admin_types::HealthCode;
use core_types::{BoxFuture, NodeId};
use serde::{Deserialize, Serialize};
use transport::{Class, Handler, Protocol, Refused, RequestError, ServiceId};
use uplink::{State, Uplink, Weakness};

use crate::Cluster;

/// What a node knows about one of its uplinks.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct UplinkState {
    /// Empty for the system routing of a node without uplinks.
    pub name: String,
    /// Whether its traffic is paid for.
    pub is_metered: bool,
    /// Whether an administrator has taken it out of use.
    pub is_drained: bool,
    /// Whether its probes succeed.
    pub is_up: bool,
    /// Why it is down, if it is.
    pub problem: Option<String>,
    /// It serves only to reach other sites, and does that.
    pub(super) is_site_link: bool,
    pub(super) accepts_connections: bool,
    pub(super) sent_bytes: u64,
    pub(super) received_bytes: u64,
    /// It travels beside the state, which older versions read.
    #[serde(skip)]
    pub quality: Quality,
}

/// How well an uplink works that is not down.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Quality {
    /// Whether the other uplinks of its cost come first.
    pub is_weak: bool,
    /// Each health code, with the end of a sentence about the uplink.
    pub warnings: Vec<(String, String)>,
}

impl Quality {
    /// That of an uplink of this node.
    #[must_use]
    pub fn of(uplink: &Uplink) -> Self {
        let warning = |weakness| {
            let check = match weakness {
                Weakness::Flapping => {
                    HealthCode::UplinkFlapping.check("is flapping: it fails and recovers repeatedly".to_owned())
                }
                Weakness::Lossy(percent) => HealthCode::UplinkLossy
                    .check(format!("loses packets: {percent} % of its probes had to be repeated")),
                Weakness::Stalls(text) => HealthCode::UplinkStalls.check(text),
                Weakness::FalseDns(server) => {
                    HealthCode::UplinkDnsFalse.check(format!("gets false answers from the name server {server}"))
                }
                Weakness::DeadSpare(problem) => {
                    HealthCode::UplinkDown.check(format!("is a spare, and has failed its test: {problem}"))
                }
            };
            (check.code, check.message)
        };
        Self {
            is_weak: uplink.is_weak(),
            warnings: uplink.weaknesses().into_iter().map(warning).collect(),
        }
    }

    /// The text of its warning with this code.
    pub(super) fn warning(&self, code: HealthCode) -> Option<&String> {
        let found = self.warnings.iter().find(|(own, _)| own == code.entry().code);
        found.map(|(_, text)| text)
    }
}

impl UplinkState {
    /// Whether it is neither down nor drained.
    #[must_use]
    pub const fn is_usable(&self) -> bool {
        self.problem.is_none() && !self.is_drained
    }
}

/// The uplinks of a node. One of an older version reports none, and `None` means that the node does not answer.
pub fn states(cluster: &Cluster, node: NodeId) -> BoxFuture<'_, Option<Vec<UplinkState>>> {
    Box::pin(async move {
        if node == cluster.identity.node() {
            return Some(own(cluster));
        }
        let rpc = cluster.transport.as_ref();
        match QualityProtocol::call(rpc, node, Class::Store, &(), TIMEOUT).await {
            Ok(all) => {
                return Some(Vec::from_iter(
                    all.into_iter().map(|(state, quality)| UplinkState { quality, ..state }),
                ));
            }
            Err(RequestError::Starting(_)) => {}
            Err(_) => return None,
        }

        match StateProtocol::call(rpc, node, Class::Store, &(), TIMEOUT).await {
            Err(RequestError::Starting(_)) => Some(Vec::new()),
            result => result.ok(),
        }
    })
}

pub(super) fn own(cluster: &Cluster) -> Vec<UplinkState> {
    let all = cluster.uplinks.all().iter().map(|uplink| {
        let (sent_bytes, received_bytes) = uplink.traffic.totals();
        UplinkState {
            name: uplink.spec.name.clone(),
            is_metered: uplink.spec.is_metered,
            is_drained: uplink.drained_for().is_some(),
            is_up: uplink.state() == State::Up,
            problem: uplink.problem(),
            is_site_link: uplink.is_site_link(),
            accepts_connections: accepts_connections(cluster, &uplink.spec.name),
            sent_bytes,
            received_bytes,
            quality: Quality::of(uplink),
        }
    });
    all.collect()
}

/// Whether the Internet may reach the node over an uplink. Unless uplinks and edges name all public addresses,
/// any unmetered uplink may have one.
fn accepts_connections(cluster: &Cluster, name: &str) -> bool {
    let (config, has_edges) = (&cluster.config, !cluster.uplinks.edges().is_empty());
    let is_published = |uplink: &config::Uplink| uplink.advertised.is_some() || uplink.hostname.is_some();
    let is_known = config.listen.public.is_empty() && (has_edges || config.uplinks.iter().any(is_published));
    let uplink = config.uplinks.iter().find(|uplink| uplink.name == name);
    uplink.is_none_or(|uplink| is_published(uplink) || !(uplink.metered || is_known))
}

pub(super) fn register(cluster: &Arc<Cluster>) {
    let service = Arc::new(StateService(Arc::clone(cluster)));
    cluster.transport.register(StateProtocol::SERVICE, service);
    let service = Arc::new(QualityService(Arc::clone(cluster)));
    cluster.transport.register(QualityProtocol::SERVICE, service);
}

struct StateProtocol;

impl Protocol for StateProtocol {
    type Request = ();
    type Response = Vec<UplinkState>;
    const SERVICE: ServiceId = ServiceId(80);
    const VERSION: u8 = 1;
}

struct StateService(Arc<Cluster>);

impl Handler<StateProtocol> for StateService {
    async fn handle(&self, _: NodeId, (): ()) -> Result<Vec<UplinkState>, Refused> {
        Ok(own(&self.0))
    }
}

transport::impl_service!(StateService, StateProtocol);

struct QualityProtocol;

impl Protocol for QualityProtocol {
    type Request = ();
    type Response = Vec<(UplinkState, Quality)>;
    const SERVICE: ServiceId = ServiceId(82);
    const VERSION: u8 = 1;
}

struct QualityService(Arc<Cluster>);

impl Handler<QualityProtocol> for QualityService {
    async fn handle(&self, _: NodeId, (): ()) -> Result<Vec<(UplinkState, Quality)>, Refused> {
        let all = own(&self.0).into_iter();
        Ok(all.map(|state| (state.clone(), state.quality)).collect())
    }
}

transport::impl_service!(QualityService, QualityProtocol);

const TIMEOUT: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_keep_their_bytes() {
        fixtures::v8!().check::<UplinkState>("uplink-state", StateProtocol::VERSION);
    }
}
