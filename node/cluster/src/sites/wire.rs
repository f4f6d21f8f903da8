//! The service through which nodes ask each other about mirrors, failover and closing sites.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use core_types::codec::{self, CodecError};
use core_types::limits::FRAME_BYTES_MAX;
use core_types::{GroupId, NodeId, SiteId};
use futures_util::future::join_all;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use transport::{Class, Handler, Protocol, Refused, Rpc, ServiceId};

use super::{decommission, failover, lag};
use crate::Cluster;
use crate::error::ClusterError;
use crate::placement::ClusterLayout;

/// A request. Each variant names the type of its response.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) enum Request {
    /// The node's replicas of mailbox groups, as `Vec<MirrorReplica>`.
    Held,
    /// How long the node has reached no node of this site, as `Option<Duration>`.
    Missed(SiteId),
    /// Recovers the group from the node's mirror replica. The response is `()`.
    TakeOver(GroupId),
    /// The reasons why the queues of the node's site may still hold mail, as `Vec<String>`.
    Queues,
}

/// The response's type depends on the request, so the handler encodes it and [`ask`] decodes it.
struct SitesProtocol;

impl Protocol for SitesProtocol {
    type Request = Request;
    type Response = Bytes;
    const SERVICE: ServiceId = ServiceId::SITES;
    const VERSION: u8 = VERSION;
    const REQUEST_BYTES_MAX: u64 = 64;

    fn encode_response(response: &Bytes) -> Result<Bytes, CodecError> {
        Ok(response.clone())
    }

    fn decode_response(bytes: &[u8]) -> Result<Bytes, CodecError> {
        Ok(Bytes::copy_from_slice(bytes))
    }
}

pub(super) struct SitesService(pub(super) Arc<Cluster>);

impl Handler<SitesProtocol> for SitesService {
    async fn handle(&self, _: NodeId, request: Request) -> Result<Bytes, Refused> {
        let cluster = &self.0;
        let answer = match request {
            Request::Held => encode(&lag::local_replicas(cluster).await),
            Request::Missed(site) => ClusterLayout::read(cluster)
                .await
                .and_then(|layout| encode(&failover::site_unreachable_for(cluster, &layout, site))),
            Request::TakeOver(group) => failover::take_over(cluster, group).await.and_then(|()| encode(&())),
            Request::Queues => encode(&decommission::queue_blockers(cluster).await),
        };
        answer.map_err(Refused::because)
    }
}

transport::impl_service!(SitesService, SitesProtocol);

pub(super) async fn ask<T: DeserializeOwned>(
    cluster: &Cluster,
    node: NodeId,
    question: Request,
) -> Result<T, ClusterError> {
    let timeout = match question {
        Request::TakeOver(_) => FAILOVER_TIMEOUT,
        _ => TIMEOUT,
    };
    let asked = SitesProtocol::call(cluster.transport.as_ref(), node, Class::Store, &question, timeout);
    Ok(codec::decode(VERSION, &asked.await?, FRAME_BYTES_MAX)?)
}

/// The responses of those nodes that are reachable and answer.
pub(super) async fn ask_all<T: DeserializeOwned>(
    cluster: &Cluster,
    mut nodes: Vec<NodeId>,
    question: Request,
) -> Vec<T> {
    nodes.retain(|node| cluster.transport.is_reachable(*node));
    let answers = join_all(nodes.into_iter().map(|node| ask(cluster, node, question))).await;
    answers.into_iter().flatten().collect()
}

fn encode(value: &impl Serialize) -> Result<Bytes, ClusterError> {
    Ok(codec::encode(VERSION, value, FRAME_BYTES_MAX)?.into())
}

const VERSION: u8 = 1;
const TIMEOUT: Duration = Duration::from_secs(3);
/// A failover rewrites the group's whole state.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(600);

#[cfg(test)]
mod format_tests {
    use super::*;

    #[test]
    fn messages_keep_their_bytes() {
        fixtures::v1!().check::<Request>("sites-request", VERSION);
        fixtures::v1!().check::<Vec<lag::MirrorReplica>>("sites-held", VERSION);
        fixtures::v1!().check::<Option<Duration>>("sites-missed", VERSION);
    }
}
