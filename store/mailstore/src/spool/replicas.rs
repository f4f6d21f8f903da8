//! Spool replicas on other nodes, which drain them if the node that accepted the message does not return.
//!
//! A copy is asked for after the record is durable at its owner, so that nobody hands over what its client was told is not taken.
//! The other node says yes when blob and record are durable there.

use std::time::Duration;

use bytes::Bytes;
use core_types::codec::CodecError;
use core_types::limits::{SPOOL_COPIES, SPOOL_COPY_TIMEOUT};
use core_types::{NodeId, QueueId};
use futures_util::StreamExt as _;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use serde::{Deserialize, Serialize};
use transport::{Class, Handler, Protocol, Refused, ServiceId};

use super::record::{RECORD_BYTES_MAX, Record};
use crate::{Ingested, MailStore};

/// What is asked; the answer is empty, or a refusal.
#[derive(Debug, Serialize, Deserialize)]
enum Request {
    /// Hold a copy of this record, whose blob was put before.
    Keep(#[serde(with = "serde_bytes")] Vec<u8>),
    /// Its groups have taken it.
    Forget(QueueId),
}

/// A response is empty, without even a version byte.
struct SpoolProtocol;

impl Protocol for SpoolProtocol {
    type Request = Request;
    type Response = ();
    const SERVICE: ServiceId = ServiceId::SPOOL;
    const VERSION: u8 = VERSION;
    const REQUEST_BYTES_MAX: u64 = REQUEST_BYTES_MAX;

    fn encode_response((): &()) -> Result<Bytes, CodecError> {
        Ok(Bytes::new())
    }

    fn decode_response(_: &[u8]) -> Result<(), CodecError> {
        Ok(())
    }
}

/// Holds copies for other nodes.
pub struct SpoolService(pub MailStore);

impl Handler<SpoolProtocol> for SpoolService {
    async fn handle(&self, from: NodeId, request: Request) -> Result<(), Refused> {
        let store = &self.0;
        match request {
            Request::Keep(bytes) => {
                let record = Record::decode(&bytes).map_err(Refused::because)?;
                if record.owner != from {
                    return Err(Refused("the spool entry belongs to another node".to_owned()));
                }
                store.check_room(0).await.map_err(Refused::because)?;
                if !store.blobs().has(record.blob).await.map_err(Refused::because)? {
                    return Err(Refused("its blob is not on this node".to_owned()));
                }
                store.spool().keep(&record).await.map_err(Refused::because)?;
            }
            Request::Forget(id) => store.spool().remove(id).await.map_err(Refused::because)?,
        }
        Ok(())
    }
}

transport::impl_service!(SpoolService, SpoolProtocol);

impl MailStore {
    /// The nodes to ask for copies: the healthiest of those that can be reached and take blobs.
    pub(crate) fn spool_holders(&self) -> Vec<NodeId> {
        let rpc = &self.inner.rpc;
        let mut nodes = self.blob_nodes();
        nodes.retain(|node| *node != rpc.node() && !rpc.is_remote(*node) && rpc.is_reachable(*node));
        nodes.sort_by_key(|node| self.node_condition(*node));
        nodes.truncate(SPOOL_COPIES);
        nodes
    }

    /// Has the record's holders make their copies.
    pub(crate) async fn copy_spooled(&self, message: &Ingested, record: &Record) {
        let Ok(bytes) = record.encode() else { return };
        let request = &Request::Keep(bytes);
        let copies = record.holders.iter().map(|node| async move {
            let copied = match self.inner.replicator.put_on(*node, &message.sealed).await {
                Ok(()) => self.call_spool(*node, request).await,
                Err(error) => Err(error.to_string()),
            };
            if let Err(error) = &copied {
                tracing::warn!(%node, queue_id = %record.id, error, "cannot replicate a spooled message");
            }
            copied.is_ok()
        });
        let mut copies: FuturesUnordered<_> = copies.collect();
        let mut is_copied = false;
        while !is_copied && let Some(is_done) = copies.next().await {
            is_copied = is_done;
        }
        // One copy is enough, so a holder behind a slow link does not keep the client waiting.
        let _ = tokio::time::timeout(SPOOL_COPY_TIMEOUT, copies.count()).await;
        self.inner.spool.set_copied(record.id, is_copied);
    }

    /// Asks once more for copies of what has none, as far as this node knows, for as long as it runs: they were not made in time, or
    /// it was started anew since.
    pub(super) async fn copy_again(&self) {
        let (spool, node) = (&self.inner.spool, self.inner.rpc.node());
        let mut last = None;
        loop {
            let mut alone = spool.alone(node);
            let before = alone.partition_point(|id| Some(*id) <= last);
            alone.rotate_left(before);
            let mut failed = 0;
            for id in alone {
                if failed == GIVE_UP_AFTER {
                    break;
                }
                last = Some(id);
                failed = if self.copy_one_again(id).await { 0 } else { failed + 1 };
            }
            tokio::time::sleep(COPY_AGAIN).await;
        }
    }

    /// Whether somebody has it now.
    async fn copy_one_again(&self, id: QueueId) -> bool {
        let Ok(Some(record)) = self.inner.spool.read(id).await else {
            return false;
        };
        let rpc = &self.inner.rpc;
        if !record.holders.iter().any(|node| rpc.is_reachable(*node)) {
            return false;
        }
        let Ok(message) = self.take_again(record.blob).await else {
            return false;
        };
        self.copy_spooled(&message, &record).await;
        !self.inner.spool.alone(rpc.node()).contains(&id)
    }

    /// Tells all others who have a record that it is done with. One that does not hear it finds out by itself.
    pub(crate) async fn forget_copies(&self, record: &Record) {
        let request = &Request::Forget(record.id);
        let others = record.holders.iter().chain([&record.owner]);
        let told = others
            .filter(|node| **node != self.inner.rpc.node())
            .map(|node| self.call_spool(*node, request));
        join_all(told).await;
    }

    async fn call_spool(&self, node: NodeId, request: &Request) -> Result<(), String> {
        let asked = SpoolProtocol::call(self.inner.rpc.as_ref(), node, Class::Store, request, SPOOL_COPY_TIMEOUT);
        asked.await.map_err(|error| error.to_string())
    }
}

/// Between two rounds in which copies are asked for that were not made.
const COPY_AGAIN: Duration = Duration::from_secs(60);
/// A round ends when so many messages in a row found nobody; the next one goes on there.
const GIVE_UP_AFTER: u32 = 3;
const VERSION: u8 = 1;
/// Octets of a request: a record and a little.
const REQUEST_BYTES_MAX: u64 = RECORD_BYTES_MAX + 64;

#[cfg(test)]
mod format_tests {
    use super::*;

    #[test]
    fn requests_keep_their_bytes() {
        fixtures::v1!().check::<Request>("spool-request", VERSION);
    }
}
