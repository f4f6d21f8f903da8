//! Moves blobs to the tier and deletes objects, in step with the other nodes of the site.
//!
//! Both sides announce themselves on disk before they ask the others:
//!
//! - To move a blob, a node writes its stub, and goes on only if no node has a released stub for the object.
//! - To delete an object, a node has a released stub, and goes on only if no node has a stub for it.
//!
//! Of a move and a deletion that overlap, at least one therefore sees the other. No clock is involved, and the nodes need
//! not agree on what is referenced. Both wait while a node of the site is unreachable.
//!
//! A new replica cannot wait for a dead node. It writes its stub, and goes on if another node still has one. A deletion
//! may ask the new replica before that and the other node after its release, so it asks all nodes a second time.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use blobstore::{BlobError, BlobStore, Claim, Stub};
use core_types::BlobId;
use futures_util::{StreamExt, stream};
use tokio::sync::Mutex;

use crate::{Archive, check_uplink};

/// Objects, by blob and name.
pub(crate) type Objects = Vec<(BlobId, String)>;

/// The other nodes of the site.
#[async_trait]
pub(crate) trait Peers: Send + Sync {
    /// For each node, its claim on each object. Fails unless all nodes answer.
    async fn claims(&self, objects: &Objects) -> Result<Vec<Vec<Claim>>, BlobError>;
}

pub(crate) struct Mover {
    pub(crate) archive: Arc<Archive>,
    blobs: BlobStore,
    peers: Arc<dyn Peers>,
    /// Keeps this node's own moves and deletions apart.
    turn: Mutex<()>,
}

impl Mover {
    pub(crate) fn new(blobs: BlobStore, archive: Arc<Archive>, peers: Arc<dyn Peers>) -> Self {
        Self {
            archive,
            blobs,
            peers,
            turn: Mutex::new(()),
        }
    }

    /// Moves a batch to a target that was checked. Returns the size or error of each blob that it tried to move.
    pub(crate) async fn evict(&self, target: &str, objects: Objects) -> Result<Vec<Result<u64, BlobError>>, BlobError> {
        let _turn = self.turn.lock().await;
        let stubs = self.blobs.write_stubs(target, objects).await?;
        let claims = self.peers.claims(&objects_of(&stubs)).await?;
        let mut moves = Vec::new();
        for (index, (id, stub)) in stubs.into_iter().enumerate() {
            if count(&claims, index, |claim| claim.is_released) == 0 {
                let is_uploaded = count(&claims, index, |claim| claim.stub_size.is_some() && !claim.has_file) > 0;
                moves.push(async move { self.blobs.evict(id, &stub, is_uploaded).await.map(|()| stub.size) });
            }
        }
        Ok(concurrently(moves).await)
    }

    /// Settles the released stubs, and returns whether any has to wait. The last node to release an object deletes it.
    /// The last but one keeps its released stub until then, and deletes the object if that node is lost.
    pub(crate) async fn sweep(&self) -> Result<bool, BlobError> {
        let mut by_target = BTreeMap::<String, Vec<(BlobId, Stub)>>::new();
        for (id, stub) in self.blobs.all_released(SWEEP_STUBS).await? {
            by_target.entry(stub.target.clone()).or_default().push((id, stub));
        }
        let mut result = Ok(false);
        for (target, stubs) in by_target {
            // A target that fails does not hold up the others.
            let swept = self.sweep_target(&target, &stubs).await;
            result = result.and_then(|is_waiting| Ok(swept? || is_waiting));
        }
        result
    }

    async fn sweep_target(&self, target: &str, stubs: &[(BlobId, Stub)]) -> Result<bool, BlobError> {
        let mut is_waiting = false;
        for batch in stubs.chunks(BATCH) {
            let _turn = self.turn.lock().await;
            let objects = objects_of(batch);
            let earlier = self.peers.claims(&objects).await?;
            let others = self.peers.claims(&objects).await?;
            let own = [self.blobs.claims(objects).await?];
            let mut deletions = Vec::new();
            for (index, (id, stub)) in batch.iter().cloned().enumerate() {
                let stubs_in = |claims: &[Vec<Claim>]| count(claims, index, |claim| claim.stub_size.is_some());
                // A move waits for every released stub.
                let is_moving = count(&others, index, |claim| claim.stub_size.is_some() && claim.has_file) > 0;
                if is_moving || stubs_in(&own) > 0 || stubs_in(&others) > 1 {
                    self.blobs.forget_released(id, stub).await?;
                } else if stubs_in(&earlier) + stubs_in(&others) > 0 {
                    is_waiting = true;
                } else {
                    deletions.push(async move {
                        self.archive.delete(&stub).await?;
                        self.blobs.forget_released(id, stub).await
                    });
                }
            }
            if !deletions.is_empty() {
                check_uplink(target).await?;
                self.archive.check(target).await?;
            }
            concurrently(deletions).await.into_iter().collect::<Result<(), _>>()?;
        }
        Ok(is_waiting)
    }
}

/// Runs the jobs, a few at a time, each to its end.
pub(crate) async fn concurrently<F: Future>(jobs: Vec<F>) -> Vec<F::Output> {
    stream::iter(jobs).buffer_unordered(CONCURRENCY).collect().await
}

fn objects_of(stubs: &[(BlobId, Stub)]) -> Objects {
    stubs.iter().map(|(id, stub)| (*id, stub.name.clone())).collect()
}

/// How many nodes' claims on an object pass a test.
fn count(claims: &[Vec<Claim>], index: usize, test: impl Fn(&Claim) -> bool) -> usize {
    let nodes = claims.iter();
    nodes.filter(|of_node| of_node.get(index).is_some_and(&test)).count()
}

/// Blobs for each round of questions to the other nodes.
pub(crate) const BATCH: usize = 64;
const CONCURRENCY: usize = 8;
const SWEEP_STUBS: usize = 10_000;

#[cfg(test)]
mod tests {
    use blobstore::BlobConfig;
    use platform::{FaultyDisk, InlinePool, SeededEntropy};

    use super::*;

    const MESSAGE: &[u8] = b"Subject: old\r\n\r\nmail\r\n";

    struct Other(BlobStore);

    #[async_trait]
    impl Peers for Other {
        async fn claims(&self, objects: &Objects) -> Result<Vec<Vec<Claim>>, BlobError> {
            Ok(vec![self.0.claims(objects.clone()).await?])
        }
    }

    /// Two nodes that have the message, and a folder as their tier.
    struct Pair {
        folder: tempfile::TempDir,
        nodes: [Mover; 2],
        id: BlobId,
    }

    impl Pair {
        async fn new() -> Self {
            let (pool, entropy) = (Arc::new(InlinePool), Arc::new(SeededEntropy::new(1)));
            let archive = Arc::new(Archive::new(None, entropy.clone(), pool.clone()));
            let folder = tempfile::tempdir().unwrap();
            archive.prepare(folder.path().to_str().unwrap()).await.unwrap();
            let mut stores = Vec::new();
            for _ in 0..2 {
                let disk = Arc::new(FaultyDisk::new());
                let store = BlobStore::open(BlobConfig::default(), disk, pool.clone(), entropy.clone());
                let store = store.await.unwrap();
                store.set_tier(archive.clone());
                let mut writer = store.writer();
                writer.write(MESSAGE).await.unwrap();
                store.put(&writer.finish().await.unwrap()).await.unwrap();
                store.flush().await.unwrap();
                stores.push(store);
            }
            let node = |n: usize| {
                Mover::new(
                    stores[n].clone(),
                    archive.clone(),
                    Arc::new(Other(stores[1 - n].clone())),
                )
            };
            Self {
                folder,
                nodes: [node(0), node(1)],
                id: BlobId::of(MESSAGE),
            }
        }

        /// Returns whether the node moved the message.
        async fn evict(&self, node: usize) -> bool {
            let objects = vec![(self.id, "object".to_owned())];
            let moved = self.nodes[node].evict(self.folder.path().to_str().unwrap(), objects);
            matches!(moved.await.unwrap()[..], [Ok(_)])
        }

        async fn recall(&self, node: usize) {
            self.nodes[node].blobs.make_local(self.id, false).await.unwrap();
        }

        fn has_object(&self) -> bool {
            self.folder.path().join("object").exists()
        }
    }

    #[tokio::test]
    async fn only_the_last_node_to_release_an_object_deletes_it() {
        let pair = Pair::new().await;
        assert!(pair.evict(0).await && pair.evict(1).await);
        for (node, remains) in [(0, true), (1, false)] {
            pair.recall(node).await;
            pair.nodes[node].sweep().await.unwrap();
            assert_eq!(pair.has_object(), remains);
        }
        pair.nodes[0].sweep().await.unwrap();
        for node in &pair.nodes {
            assert_eq!(node.blobs.all_released(1).await.unwrap(), []);
        }
    }

    /// So many other nodes, each with a stub.
    struct Holders(usize);

    #[async_trait]
    impl Peers for Holders {
        async fn claims(&self, _: &Objects) -> Result<Vec<Vec<Claim>>, BlobError> {
            let claim = Claim {
                stub_size: Some(1),
                ..Claim::default()
            };
            Ok(vec![vec![claim]; self.0])
        }
    }

    #[tokio::test]
    async fn only_the_last_node_but_one_deletes_an_object_for_a_lost_node() {
        for (holders, remains) in [(1, false), (2, true)] {
            let mut pair = Pair::new().await;
            assert!(pair.evict(0).await);
            pair.recall(0).await;
            for holders in [holders, 0] {
                assert!(pair.has_object());
                pair.nodes[0].peers = Arc::new(Holders(holders));
                pair.nodes[0].sweep().await.unwrap();
            }
            assert_eq!(pair.has_object(), remains);
        }
    }

    #[tokio::test]
    async fn a_move_waits_for_a_node_that_may_be_deleting_the_object() {
        let pair = Pair::new().await;
        assert!(pair.evict(0).await);
        pair.recall(0).await;
        assert!(!pair.evict(1).await);
        pair.nodes[1].blobs.verify(pair.id).await.unwrap();
        pair.nodes[0].sweep().await.unwrap();
        assert!(pair.evict(1).await);
    }

    /// A new replica whose stub appears after its first answer.
    struct Late(std::sync::atomic::AtomicBool);

    #[async_trait]
    impl Peers for Late {
        async fn claims(&self, _: &Objects) -> Result<Vec<Vec<Claim>>, BlobError> {
            let stub_size = self.0.swap(true, std::sync::atomic::Ordering::Relaxed).then_some(1);
            Ok(vec![vec![Claim {
                stub_size,
                ..Claim::default()
            }]])
        }
    }

    #[tokio::test]
    async fn a_deletion_sees_a_stub_that_passes_to_a_new_replica_while_it_asks() {
        let mut pair = Pair::new().await;
        assert!(pair.evict(0).await);
        pair.recall(0).await;
        pair.nodes[0].peers = Arc::new(Late(false.into()));
        pair.nodes[0].sweep().await.unwrap();
        assert!(pair.has_object());
    }

    #[tokio::test]
    async fn a_node_keeps_an_object_that_it_has_claimed_again() {
        let pair = Pair::new().await;
        assert!(pair.evict(0).await);
        pair.recall(0).await;
        assert!(pair.evict(0).await);
        pair.nodes[0].sweep().await.unwrap();
        assert!(pair.has_object());
    }
}
