//! Shares the soft state within a site. No session waits for this.
//!
//! A node pushes its own changes to all others, and sends nothing while it has none. To repair lost pushes it also fetches
//! from one node at a time. A fetch includes what that node has learnt, so a restarted node gets everything from any one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use core_types::{BoxFuture, NodeId};
use futures_util::future::{join, join_all};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;
use transport::{Class, Handler, Protocol, Refused, Rpc, ServiceId};

use super::Screening;
use super::soft_state::{Cursor, Key, Value};

/// The id under which a [`Screening`] is registered with the transport.
pub const SERVICE: ServiceId = ServiceId(24);
/// The least time between two pushes, and the longest that one waits for a slow node.
const PUSH_INTERVAL: Duration = Duration::from_millis(500);
/// Between two fetches: until the first has succeeded, and afterwards.
const FIRST_FETCH_INTERVAL: Duration = Duration::from_millis(500);
const FETCH_INTERVAL: Duration = Duration::from_secs(10);
/// How long a node may take to answer a fetch.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Entries in one message.
const PAGE_ENTRIES: usize = 2048;

struct SharingProtocol;

impl Protocol for SharingProtocol {
    type Request = Request;
    type Response = Response;
    const SERVICE: ServiceId = SERVICE;
    const VERSION: u8 = 1;
}

#[derive(Debug, Serialize, Deserialize)]
enum Request {
    Changes(Cursor),
    Merge(Vec<(Key, Value)>),
}

#[derive(Debug, Serialize, Deserialize)]
enum Response {
    Changes(Vec<(Key, Value)>, Cursor),
    Merged,
}

impl Handler<SharingProtocol> for Screening {
    async fn handle(&self, _: NodeId, request: Request) -> Result<Response, Refused> {
        Ok(match request {
            Request::Changes(after) => {
                let (entries, next) = self.state.changes(after, PAGE_ENTRIES);
                Response::Changes(entries, next)
            }
            Request::Merge(entries) => {
                self.state.merge(&entries);
                Response::Merged
            }
        })
    }
}

transport::impl_service!(Screening, SharingProtocol);

impl Screening {
    /// Keeps exchanging changes with the site's other nodes. It never returns.
    pub fn share(self, rpc: Arc<dyn Rpc>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            join(self.keep_pushing(rpc.as_ref()), self.keep_fetching(rpc.as_ref())).await;
        })
    }

    async fn keep_pushing(&self, rpc: &dyn Rpc) {
        loop {
            let request = Request::Merge(self.state.take_unsent(PAGE_ENTRIES).await);
            let mut pushes = Vec::new();
            for node in self.peers(rpc).await {
                pushes.push(SharingProtocol::call(rpc, node, Class::Store, &request, PUSH_INTERVAL));
            }
            join(join_all(pushes), sleep(PUSH_INTERVAL)).await;
        }
    }

    async fn keep_fetching(&self, rpc: &dyn Rpc) {
        let mut cursors: BTreeMap<NodeId, Cursor> = BTreeMap::new();
        let mut last = rpc.node();
        loop {
            let peers = self.peers(rpc).await;
            // The next after the last one, in a circle.
            if let Some(node) = peers.into_iter().min_by_key(|node| (*node <= last, *node)) {
                let cursor = cursors.get(&node).copied().unwrap_or_default();
                cursors.insert(node, self.fetch(rpc, node, cursor).await);
                last = node;
            }
            let has_fetched = cursors.values().any(|cursor| *cursor != Cursor::default());
            sleep(if has_fetched {
                FETCH_INTERVAL
            } else {
                FIRST_FETCH_INTERVAL
            })
            .await;
        }
    }

    /// The site's other nodes that are reachable.
    async fn peers(&self, rpc: &dyn Rpc) -> Vec<NodeId> {
        let nodes = self.store.directory().query(|reader| reader.nodes()).await;
        let nodes = nodes.unwrap_or_default();
        let site = nodes.iter().find(|row| row.node == rpc.node()).map(|row| row.site);
        let here = nodes.iter().filter(|row| Some(row.site) == site).map(|row| row.node);
        here.filter(|node| *node != rpc.node() && rpc.is_reachable(*node))
            .collect()
    }

    /// Merges a node's changes, and returns how far it got. A node that lacks the service has none.
    pub(super) async fn fetch(&self, rpc: &dyn Rpc, node: NodeId, mut cursor: Cursor) -> Cursor {
        loop {
            let request = Request::Changes(cursor);
            let response = SharingProtocol::call(rpc, node, Class::Store, &request, TIMEOUT).await;
            let Ok(Response::Changes(entries, next)) = response else {
                return cursor;
            };
            self.state.merge(&entries);
            cursor = next;
            if entries.len() < PAGE_ENTRIES {
                return cursor;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_formats_are_stable() {
        fixtures::v3!().check::<Request>("screening-request", SharingProtocol::VERSION);
        fixtures::v3!().check::<Response>("screening-response", SharingProtocol::VERSION);
    }
}
