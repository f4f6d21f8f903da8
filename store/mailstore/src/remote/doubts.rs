//! The requests by which nodes recognise each other's [retries](crate::append_retry).

use std::time::Duration;

use core_types::{BoxFuture, GroupId, MessageGuid, NodeId};
use tokio::time::{Instant, sleep};
use transport::{Class, Protocol, RequestError};

use super::wire::{self, Operation, Request, StoreProtocol};
use super::{ONE_NODE_TIMEOUT, PAUSE, RemoteError};
use crate::append_retry::Attempt;
use crate::{MailStore, StoreError};

impl MailStore {
    /// Whether the node has taken the announcement, or is too old to.
    pub(crate) fn announce_doubts_to(&self, node: NodeId, attempts: Vec<Attempt>) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            let (rpc, request) = (self.inner.rpc.as_ref(), request(Operation::AnnounceDoubts(attempts)));
            let called = StoreProtocol::call(rpc, node, Class::Store, &request, ANNOUNCE_TIMEOUT).await;
            matches!(called, Ok(Ok(_)) | Err(RequestError::Unknown(_)))
        })
    }

    /// Takes over a node's doubts. A request that may have arrived is not repeated, since it would claim further ones.
    pub(crate) fn claim_doubts_at(
        &self,
        node: NodeId,
        attempts: Vec<Attempt>,
    ) -> BoxFuture<'_, Result<Vec<Option<MessageGuid>>, StoreError>> {
        Box::pin(async move {
            let request = request(Operation::ClaimDoubts(attempts));
            let deadline = Instant::now() + ONE_NODE_TIMEOUT;
            loop {
                match self.call_node(node, &request, ONE_NODE_TIMEOUT).await {
                    Ok(bytes) => return wire::decode(&bytes),
                    Err(RemoteError::NotSent(_)) if Instant::now() < deadline => sleep(PAUSE).await,
                    Err(RemoteError::NotSent(error) | RemoteError::InDoubt(error) | RemoteError::Told(error)) => {
                        return Err(error);
                    }
                }
            }
        })
    }
}

/// These requests concern no group, and are answered at once.
fn request(ask: Operation) -> Request {
    Request {
        group: GroupId::DIRECTORY,
        timeout: 0,
        ask,
    }
}

/// Short, because the nodes that return meanwhile wait for the next round.
const ANNOUNCE_TIMEOUT: Duration = Duration::from_secs(1);
