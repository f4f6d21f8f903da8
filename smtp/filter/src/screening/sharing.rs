//! Shares the soft state within a site: each node asks the others for their changes twice a second.
//!
//! Nodes pass on what they learn, so a restarted node gets everything from any one of them. No session waits for this.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use core_types::NodeId;
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use transport::{Class, Handler, Protocol, Refused, Rpc, ServiceId};

use super::Screening;
use super::soft_state::{Cursor, Key, Value};

/// The id under which a [`Screening`] is registered with the transport.
pub const SERVICE: ServiceId = ServiceId(24);
/// Between two rounds.
const INTERVAL: Duration = Duration::from_millis(500);
/// How long a node may take to answer. A slow one delays the next round by this much.
const TIMEOUT: Duration = Duration::from_secs(1);
/// Entries in one response.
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
}

#[derive(Debug, Serialize, Deserialize)]
enum Response {
    Changes(Vec<(Key, Value)>, Cursor),
}

impl Handler<SharingProtocol> for Screening {
    async fn handle(&self, _: NodeId, Request::Changes(after): Request) -> Result<Response, Refused> {
        let (entries, next) = self.state.changes(after, PAGE_ENTRIES);
        Ok(Response::Changes(entries, next))
    }
}

transport::impl_service!(Screening, SharingProtocol);

impl Screening {
    /// Keeps fetching the changes of the site's other nodes. It never returns.
    pub async fn share(self, rpc: Arc<dyn Rpc>) {
        let mut cursors: BTreeMap<NodeId, Cursor> = BTreeMap::new();
        loop {
            let nodes = self.store.directory().query(|reader| reader.nodes()).await;
            let nodes = nodes.unwrap_or_default();
            let site = nodes.iter().find(|row| row.node == rpc.node()).map(|row| row.site);
            let mut fetches = Vec::new();
            for row in &nodes {
                if Some(row.site) == site && row.node != rpc.node() && rpc.is_reachable(row.node) {
                    let cursor = cursors.get(&row.node).copied().unwrap_or_default();
                    fetches.push(self.fetch(rpc.as_ref(), row.node, cursor));
                }
            }
            cursors.extend(join_all(fetches).await);
            tokio::time::sleep(INTERVAL).await;
        }
    }

    /// Merges a node's changes, and returns how far it got. A node that lacks the service has none.
    pub(super) async fn fetch(&self, rpc: &dyn Rpc, node: NodeId, mut cursor: Cursor) -> (NodeId, Cursor) {
        loop {
            let request = Request::Changes(cursor);
            let response = SharingProtocol::call(rpc, node, Class::Store, &request, TIMEOUT).await;
            let Ok(Response::Changes(entries, next)) = response else {
                return (node, cursor);
            };
            self.state.merge(&entries);
            cursor = next;
            if entries.len() < PAGE_ENTRIES {
                return (node, cursor);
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
