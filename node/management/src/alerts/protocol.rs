//! The requests that the coordinator of alerts sends to every node, including its own.

use std::time::Duration;

use admin_api::Check;
use cluster::Cluster;
use core_types::NodeId;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use transport::{Class, Handler, Protocol, Refused, Rpc as _, ServiceId};

use super::ledger::{Alert, Ledger};
use super::{Alerts, delivery};

pub(super) struct AlertsProtocol;

/// Both messages are JSON, so that later versions can add fields.
impl Protocol for AlertsProtocol {
    type Request = String;
    type Response = String;
    const SERVICE: ServiceId = ServiceId(66);
    const VERSION: u8 = 1;
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Request {
    /// Asks for the node's health, and for its ledger unless that has this digest.
    Poll {
        digest: u64,
        failing: Vec<Check>,
    },
    Merge(Ledger),
    Send {
        destination: String,
        alerts: Vec<Alert>,
        limit: Duration,
    },
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Response {
    pub(super) checks: Option<Vec<Check>>,
    pub(super) ledger: Option<Ledger>,
    /// Why the destination did not accept a notification.
    pub(super) error: Option<String>,
}

impl Alerts {
    /// `None` if the node does not answer.
    pub(super) async fn ask(&self, cluster: &Cluster, node: NodeId, request: Request) -> Option<Response> {
        let limit = match request {
            Request::Send { limit, .. } => limit + POLL_TIMEOUT,
            _ => POLL_TIMEOUT,
        };
        if node == cluster.identity.node() {
            return self.answer(node, request).await;
        }
        if !cluster.transport.is_reachable(node) {
            return None;
        }
        let request = serde_json::to_string(&request).ok()?;
        let response = AlertsProtocol::call(cluster.transport.as_ref(), node, Class::Store, &request, limit).await;
        serde_json::from_str(&response.ok()?).ok()
    }

    async fn answer(&self, from: NodeId, request: Request) -> Option<Response> {
        let (backend, mut response) = (self.backend.upgrade()?, Response::default());
        match request {
            Request::Poll { digest, failing } => {
                if from < backend.cluster.identity.node() {
                    *self.outranked.lock() = Some((from, Instant::now()));
                }
                *self.failing.lock() = failing;
                response.checks = self.recent_checks();
                let ledger = self.ledger.borrow();
                response.ledger = (ledger.digest() != digest).then(|| ledger.clone());
            }
            Request::Merge(other) => self.update(|ledger| ledger.merge(other, backend.cluster.clock.now().0)),
            Request::Send {
                destination,
                alerts,
                limit,
            } => match delivery::send(&backend, &self.http, &self.settings(), &destination, &alerts, limit).await {
                Ok(()) => self.update(|ledger| ledger.mark_delivered(&destination, &alerts)),
                Err(error) => response.error = Some(error),
            },
        }
        Some(response)
    }
}

impl Handler<AlertsProtocol> for Alerts {
    async fn handle(&self, from: NodeId, request: String) -> Result<String, Refused> {
        let request = serde_json::from_str(&request).map_err(Refused::because)?;
        let response = self
            .answer(from, request)
            .await
            .ok_or_else(|| Refused::because("the node is stopping"))?;
        serde_json::to_string(&response).map_err(Refused::because)
    }
}

transport::impl_service!(Alerts, AlertsProtocol);

const POLL_TIMEOUT: Duration = Duration::from_secs(3);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_and_the_ledger_keep_their_keys() {
        fixtures::v7!().check_json_type::<Request>("alerts-request");
        fixtures::v7!().check_json_type::<Response>("alerts-response");
    }
}
