//! Whom a node trusts while the authority and the nodes' keys are replaced.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use core_types::{Clock, NodeId, SiteId};
use transport::{Authority, Class, NodeIdentity, NodeKey, Rpc, ServiceId, Transport};

use crate::net::{CLUSTER, LONG_TIMEOUT, Net, SECOND, Seeded, SystemClock, echo, until, usual};

const ECHO: ServiceId = ServiceId(100);

struct Pair {
    net: Net,
    one: Arc<Transport>,
    two: Arc<Transport>,
    address_of_two: SocketAddr,
}

impl Pair {
    fn start() -> Self {
        let net = Net::new();
        let ((one, _), (two, address_of_two)) = (net.start(1), net.start(2));
        one.register(ECHO, echo());
        two.register(ECHO, echo());
        Self {
            net,
            one,
            two,
            address_of_two,
        }
    }

    fn record_key_of_two(&self, identity: &NodeIdentity) {
        self.net
            .directory
            .set_member(2, &self.address_of_two.to_string(), identity.key().public());
        self.one.peers_changed();
    }

    async fn assert_two_is_refused(&self) {
        let is_told = || !self.two.is_reachable(NodeId(1)) && self.two.peers_status()[0].refuses_as_stranger;
        until("node 2 hears that it is no member", is_told).await;
        let dialled = self.one.call(NodeId(2), Class::Log, ECHO, Bytes::new(), SECOND).await;
        assert!(dialled.is_err() && !self.one.is_reachable(NodeId(2)));
    }
}

/// A new key under a new authority, as it is read from the disk.
fn rekeyed(identity: &NodeIdentity, seed: u64) -> NodeIdentity {
    let entropy = Seeded::new(seed);
    let authority = Authority::create(CLUSTER, usual(), &entropy).unwrap();
    let next = identity.rekeyed(&authority, SystemClock.now(), &entropy).unwrap();
    NodeIdentity::from_bytes(&next.to_upgraded_bytes().unwrap()).unwrap()
}

async fn call(from: &Transport, to: &Transport) {
    from.call(to.node(), Class::Log, ECHO, Bytes::new(), LONG_TIMEOUT)
        .await
        .unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_node_that_missed_many_rotations_dials_and_is_dialled() {
    let count = core_types::limits::NODE_KEY_HISTORY_MAX as u64;
    let latest = (50..50 + count).fold(Net::new().identity(2), |identity, seed| rekeyed(&identity, seed));
    for dials in [true, false] {
        let Pair { one, two, .. } = Pair::start();
        two.set_identity(latest.clone()).unwrap();
        let (from, to) = if dials { (one, two) } else { (two, one) };
        call(&from, &to).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_certificate_of_any_authority_makes_nobody_a_member() {
    let entropy = Seeded::new(50);
    for authority in [
        Net::new().authority,
        Authority::create(CLUSTER, usual(), &entropy).unwrap(),
    ] {
        let (pair, key) = (Pair::start(), NodeKey::generate(&entropy).unwrap());
        let certificate = authority.issue_node_certificate(&key.public(), SiteId(1), NodeId(2), usual(), &entropy);
        let forged = NodeIdentity::new(key, &certificate.unwrap(), authority.certificate()).unwrap();
        pair.two.set_identity(forged).unwrap();
        assert!(
            pair.two
                .call(NodeId(1), Class::Log, ECHO, Bytes::new(), SECOND)
                .await
                .is_err()
        );
        assert!(pair.one.peers_status().is_empty(), "nothing is recorded of it");
        pair.assert_two_is_refused().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_replaced_key_is_refused_and_so_is_another_successor_of_it() {
    let old = Net::new().identity(2);
    for shown in [old.clone(), rekeyed(&old, 51)] {
        let pair = Pair::start();
        pair.record_key_of_two(&rekeyed(&old, 50));
        pair.two.set_identity(shown).unwrap();
        pair.assert_two_is_refused().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_was_removed_before_a_rotation_is_told_so() {
    let pair = Pair::start();
    pair.net.directory.remove_member(2);
    pair.one.set_identity(rekeyed(&pair.one.identity(), 50)).unwrap();
    pair.assert_two_is_refused().await;
}

#[tokio::test(start_paused = true)]
async fn an_open_connection_ends_if_the_peer_lacks_the_new_key() {
    let pair = Pair::start();
    call(&pair.two, &pair.one).await;
    pair.record_key_of_two(&rekeyed(&pair.two.identity(), 50));
    pair.assert_two_is_refused().await;
}

#[tokio::test(start_paused = true)]
async fn an_open_connection_stays_if_the_peer_has_the_new_key() {
    let pair = Pair::start();
    call(&pair.two, &pair.one).await;
    // From here on no new connection can be made.
    pair.net.directory.set_levels(1, 2..=2);
    for seed in 50..53 {
        pair.two.set_identity(rekeyed(&pair.two.identity(), seed)).unwrap();
        pair.record_key_of_two(&pair.two.identity());
        for _ in 0..20 {
            call(&pair.one, &pair.two).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_peer_without_the_members_key_cannot_tell_a_node_that_it_was_removed() {
    let pair = Pair::start();
    pair.net.directory.remove_member(1);
    pair.record_key_of_two(&rekeyed(&pair.two.identity(), 50));
    let is_told = || pair.one.peers_status()[0].refuses_as_stranger;
    let dialled = pair.one.call(NodeId(2), Class::Log, ECHO, Bytes::new(), SECOND).await;
    assert!(dialled.is_err() && !is_told());
    pair.record_key_of_two(&pair.two.identity());
    until("the member is believed", is_told).await;
}
