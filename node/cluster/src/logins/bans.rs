//! Makes a ban hold on every node.
//!
//! A node sends its bans to the nodes of its site and to one node of each other site, which passes them on. It does that
//! when it has news, and once after its start, to learn theirs. None of it needs a quorum.

use std::collections::BTreeMap;
use std::convert::Infallible;

use core_types::NodeId;
use futures_util::future::join_all;
use transport::{Class, Protocol, RequestError, Rpc as _};
use worker::Worker;

use super::{INTERVAL, LoginsProtocol, PAGE_ENTRIES, Request, Response, TIMEOUT};
use crate::Cluster;

/// Runs for as long as the node.
pub(super) async fn share(cluster: &Cluster, worker: &Worker) -> Infallible {
    let directory = cluster.store.directory();
    // The changes that each peer has been told of.
    let mut told: BTreeMap<NodeId, u64> = BTreeMap::new();
    loop {
        worker.tick(INTERVAL).await;
        let changes = directory.ban_changes();
        let (mut peers, mut remote) = (Vec::new(), BTreeMap::new());
        for node in cluster.reachable_peers() {
            match cluster.transport.remote_site(node) {
                Some(site) => remote.extend([(site, node)]),
                None => peers.push(node),
            }
        }
        peers.extend(remote.into_values().filter(|_| changes > 0));
        peers.retain(|node| told.get(node) != Some(&changes));
        if peers.is_empty() {
            continue;
        }
        let mut bans = directory.all_bans().await;
        bans.truncate(PAGE_ENTRIES);
        let request = Request::ExchangeBans(bans);
        let mut calls = Vec::new();
        for node in &peers {
            calls.push(LoginsProtocol::call(
                cluster.transport.as_ref(),
                *node,
                Class::Store,
                &request,
                TIMEOUT,
            ));
        }
        for (node, response) in peers.iter().zip(join_all(calls).await) {
            match response {
                Ok(Response::Bans(bans)) => directory.adopt_bans(&bans, cluster.transport.is_remote(*node)),
                // An older node keeps to its own bans.
                Ok(_) | Err(RequestError::Unknown(_)) => {}
                Err(_) => continue,
            }
            told.insert(*node, changes);
        }
    }
}
