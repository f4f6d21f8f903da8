//! An account that is read through a node without a replica of its group.

use std::sync::Arc;

use blobstore::BlobService;
use consensus::local::LocalGroups;
use core_types::{NodeId, SiteId, UnixMillis};
use mailstore::RemoteService;
use mailstore::testing::TestStore;
use state::DirectoryOp;
use transport::ServiceId;

use crate::world::World;

#[tokio::test]
async fn a_node_without_a_replica_gives_the_same_states_and_real_changes() {
    let mut world = World::new(3).await;
    read_remotely(&mut world).await;
    assert_eq!(world.run(20).await.refused, 0);
    let rows = world.rows().await;
    world.switch(&rows, true).await;
    world.run(5).await;
    let mut states = Vec::new();
    for alone in [Some(true), None] {
        world.test.groups.set_alone(world.group(), alone);
        let state = world.snapshot().await.state();
        assert_eq!(state, emails::state(&world.owner).await.unwrap());
        states.push(state);
    }
    assert_ne!(states[0], states[1]);
}

async fn read_remotely(world: &mut World) {
    let (home, node, group) = (NodeId(1), NodeId(2), world.group());
    let groups = Arc::new(LocalGroups::new(node, 4));
    groups.set_here(group, false);
    let test = TestStore::on(0, node, groups, false).await;
    let store = &world.test.store;
    test.answer(home, ServiceId::STORE, Arc::new(RemoteService(store.clone())));
    test.answer(home, ServiceId::BLOB, Arc::new(BlobService::new(store.blobs().clone())));
    let token_key = [1; 32];
    for op in [
        DirectoryOp::AddJoinToken {
            token_key,
            site: SiteId(1),
            name: "home".to_owned(),
            expires: UnixMillis(u64::MAX),
        },
        DirectoryOp::JoinNode {
            token_key,
            node_key: [1; 32],
            address: "home.example.test:1".to_owned(),
        },
        DirectoryOp::SetPlacement {
            group,
            voters: vec![home],
            learners: Vec::new(),
        },
    ] {
        test.directory_op(op).await;
    }
    world.reader = test.store.account(world.owner.account());
}
