//! The service through which a node is asked about its process, and told to restart.
//!
//! At most one node restarts at a time, even if several commands run. A node first marks itself as restarting and then
//! asks all others, and a marked node refuses that question. Of two nodes that begin together, at least one backs off.
//!
//! Not here: the order of a rolling restart (`ctl`), and replacing the process (`node`).

use std::sync::{Arc, Weak};
use std::time::Duration;

use admin_error::{AdminError, Kind};
use admin_types::restart as api;
use async_trait::async_trait;
use core_types::{BoxFuture, NodeId, feature_level};
use futures_util::future::join_all;
use mailstore::StoreError;
use serde::{Deserialize, Serialize};
use tokio::sync::{Notify, Semaphore};
use transport::{CallError, Class, Handler, Protocol, Refused, RequestError, ServiceId};

use crate::Cluster;

/// The binary on disk, which a restart executes.
#[async_trait]
pub trait Installed: Send + Sync {
    /// Returns its version.
    ///
    /// # Errors
    /// Why it cannot start this node.
    async fn preflight(&self) -> Result<String, String>;
}

/// Receives requests to restart this node.
pub struct Restarter {
    boot: String,
    installed: Arc<dyn Installed>,
    cluster: Weak<Cluster>,
    /// One permit, which is taken while this node is restarting or asks whether it may.
    serving: Semaphore,
    requested: Notify,
}

impl Restarter {
    /// Registers the service. Call it once the node serves clients: an answer tells that the start is complete.
    pub fn register(cluster: &Arc<Cluster>, installed: Arc<dyn Installed>) -> Arc<Self> {
        let restarter = Arc::new(Self {
            boot: format!("{:032x}", u128::from_le_bytes(cluster.entropy.bytes())),
            installed,
            cluster: Arc::downgrade(cluster),
            serving: Semaphore::new(1),
            requested: Notify::new(),
        });
        cluster.transport.register(SERVICE, Arc::<Self>::clone(&restarter));
        restarter
    }

    /// Returns when the node is to restart.
    pub async fn requested(&self) {
        self.requested.notified().await;
    }

    /// Handles a request. `others` succeeds if all other nodes are serving, and is awaited only before a restart.
    async fn answer(
        &self,
        request: Request,
        others: impl Future<Output = Result<(), Refused>>,
    ) -> Result<Response, Refused> {
        if matches!(request, Request::Inspect) && self.serving.available_permits() == 0 {
            return Err(Refused::because("another `cluster restart` is restarting it"));
        }
        let installed = self.installed.preflight().await;
        if installed.is_ok()
            && matches!(request, Request::Restart { boot } if boot == self.boot)
            && let Ok(permit) = self.serving.try_acquire()
        {
            others.await?;
            // The permit is never returned, so this node refuses `Inspect` until the new process runs.
            permit.forget();
            self.requested.notify_one();
        }
        Ok(Response {
            boot: self.boot.clone(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            installed,
        })
    }

    async fn ask_others(&self) -> Result<(), Refused> {
        let cluster = self
            .cluster
            .upgrade()
            .ok_or_else(|| Refused::because("it has stopped"))?;
        let rows = cluster.store.directory().query(|reader| reader.nodes()).await;
        let mut nodes: Vec<NodeId> = rows.map_err(Refused::because)?.iter().map(|row| row.node).collect();
        nodes.retain(|node| *node != cluster.identity.node());
        let transport = cluster.transport.as_ref();
        let ask = |node: NodeId| async move {
            let answer = RestartProtocol::call(transport, node, Class::Store, &Request::Inspect, TIMEOUT).await;
            answer.map_err(|error| Refused(format!("node {node} is not serving: {error}")))
        };
        let answers = join_all(nodes.into_iter().map(ask)).await;
        answers.into_iter().try_for_each(|answer| answer.map(drop))
    }
}

/// Describes the process of a member, and restarts it if `restart` is its boot id. `own` is this node's service.
///
/// # Errors
/// The cluster's feature level is too low, or the node is unknown, starting or unreachable.
/// [`Kind::TryAgain`] if it has to wait for another node.
pub fn process<'a>(
    cluster: &'a Cluster,
    own: Option<&'a Restarter>,
    node: NodeId,
    restart: Option<String>,
) -> BoxFuture<'a, Result<api::Process, AdminError>> {
    Box::pin(async move {
        let level = cluster.store.groups().level().await.map_err(StoreError::from)?;
        if level < feature_level::REMOTE_RESTART {
            return Err(AdminError::new(Kind::NotAllowed, NEEDS_LEVEL));
        }
        let row = cluster.store.directory().query(|reader| reader.node(node)).await?;
        if row.is_none() {
            return Err(AdminError::new(Kind::NoSuchObject, format!("there is no node {node}")));
        }
        let request = restart.map_or(Request::Inspect, |boot| Request::Restart { boot });
        let response = match own {
            _ if node != cluster.identity.node() => {
                RestartProtocol::call(cluster.transport.as_ref(), node, Class::Store, &request, TIMEOUT).await
            }
            Some(own) => {
                let answer = own.answer(request, own.ask_others()).await;
                answer.map_err(|Refused(reason)| RequestError::Call(CallError::Refused(reason)))
            }
            None => Err(RequestError::Starting(String::new())),
        };
        let response = response.map_err(|error| match error {
            RequestError::Call(CallError::Refused(reason)) => {
                AdminError::new(Kind::TryAgain, format!("node {node} cannot restart now: {reason}"))
            }
            error => AdminError::new(Kind::Unreachable, format!("node {node} does not answer: {error}")),
        })?;
        Ok(api::Process {
            boot: response.boot,
            version: response.version,
            installed: response.installed.clone().ok(),
            problem: response.installed.err(),
        })
    })
}

struct RestartProtocol;

impl Protocol for RestartProtocol {
    type Request = Request;
    type Response = Response;
    const SERVICE: ServiceId = SERVICE;
    const VERSION: u8 = VERSION;
    const REQUEST_BYTES_MAX: u64 = 1024;
}

#[derive(Debug, Serialize, Deserialize)]
enum Request {
    Inspect,
    Restart { boot: String },
}

#[derive(Debug, Serialize, Deserialize)]
struct Response {
    boot: String,
    version: String,
    installed: Result<String, String>,
}

impl Handler<RestartProtocol> for Restarter {
    async fn handle(&self, _: NodeId, request: Request) -> Result<Response, Refused> {
        self.answer(request, self.ask_others()).await
    }
}

transport::impl_service!(Restarter, RestartProtocol);

const SERVICE: ServiceId = ServiceId(42);
const VERSION: u8 = 1;
const NEEDS_LEVEL: &str = "nodes of version 0.1 cannot be restarted on request: install the new version and run \
     `systemctl restart everpost` on one node at a time, waiting until `everpost check` passes; then run \
     `everpost cluster upgrade`";
/// Longer than a preflight may take, and shorter than the command line waits.
const TIMEOUT: Duration = Duration::from_secs(40);

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[async_trait]
    impl Installed for Result<String, String> {
        async fn preflight(&self) -> Self {
            self.clone()
        }
    }

    fn restarter(installed: Result<String, String>) -> Restarter {
        Restarter {
            boot: "current".to_owned(),
            installed: Arc::new(installed),
            cluster: Weak::new(),
            serving: Semaphore::new(1),
            requested: Notify::new(),
        }
    }

    #[tokio::test]
    async fn a_node_restarts_only_for_its_own_boot_id_and_into_a_usable_binary() {
        let restart = |boot: &str| Request::Restart { boot: boot.to_owned() };
        for (is_usable, request, expected) in [
            (true, restart("current"), true),
            (true, restart("earlier"), false),
            (true, Request::Inspect, false),
            (false, restart("current"), false),
        ] {
            let installed: Result<String, String> = if is_usable { Ok("1".into()) } else { Err("bad".into()) };
            let restarter = restarter(installed.clone());
            let answer = restarter.answer(request, async { Ok(()) }).await;
            assert_eq!(answer.unwrap().installed, installed);
            assert_eq!(restarter.requested().now_or_never().is_some(), expected);
        }
    }

    #[test]
    fn the_formats_are_stable() {
        fixtures::v5!().check::<Request>("restart-request", VERSION);
        fixtures::v5!().check::<Response>("restart-response", VERSION);
    }
}
