//! Repair while only a metered uplink leads to the cold tier.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use super::*;
use crate::{ColdTier, Stub};

const NEW: NodeId = NodeId(3);

#[derive(Default)]
struct Tier {
    objects: Mutex<BTreeMap<String, Bytes>>,
    stubs: Mutex<BTreeMap<BlobId, Stub>>,
    is_metered: AtomicBool,
    downloads: AtomicUsize,
}

#[async_trait]
impl ColdTier for Tier {
    async fn get(&self, stub: &Stub) -> Result<Option<Bytes>, BlobError> {
        self.downloads.fetch_add(1, Ordering::Relaxed);
        Ok(self.objects.lock().get(&stub.name).cloned())
    }

    async fn put(&self, stub: &Stub, file: Bytes) -> Result<(), BlobError> {
        self.objects.lock().insert(stub.name.clone(), file);
        Ok(())
    }

    async fn locate(&self, id: BlobId) -> Option<Stub> {
        self.stubs.lock().get(&id).cloned()
    }

    async fn reason_to_wait(&self, _: &Stub) -> Option<&'static str> {
        self.is_metered.load(Ordering::Relaxed).then_some("metered")
    }
}

/// Nodes 1 and 2 have so many cold messages and five others. The new node has none, and knows nothing yet.
async fn with_new_node(cold: u64) -> (Cluster, Arc<Tier>) {
    let mut cluster = Cluster::new(3).await;
    let tier = Arc::<Tier>::default();
    for node in cluster.nodes.values() {
        node.store.set_tier(Arc::<Tier>::clone(&tier));
    }

    for _ in 0..cold {
        let id = cluster.deliver(&[1, 2]).await;
        for node in [NodeId(1), NodeId(2)] {
            let store = &cluster.nodes[&node].store;
            let (_, stub) = store
                .write_stubs("/cold", vec![(id, id.to_string())])
                .await
                .unwrap()
                .remove(0);
            store.evict(id, &stub, false).await.unwrap();
            tier.stubs.lock().insert(id, stub);
        }
    }
    for _ in 0..5 {
        cluster.deliver(&[1, 2]).await;
    }

    cluster.restart(NEW);
    tier.downloads.store(0, Ordering::Relaxed);
    tier.is_metered.store(true, Ordering::Relaxed);
    (cluster, tier)
}

#[tokio::test(start_paused = true)]
async fn a_new_node_fetches_the_other_mail_and_leaves_the_cold_for_an_unmetered_uplink() {
    for cold in [1, 3 * COLD_LISTED_MAX as u64] {
        let (mut cluster, tier) = with_new_node(cold).await;

        for _ in 0..3 {
            cluster.round(NEW).await;
            let waiting = RepairReport {
                under_replicated: cold,
                lacking_here: cold,
                ..RepairReport::default()
            };
            assert_eq!(cluster.report(NEW.0), waiting);
        }
        assert_eq!(cluster.naive().await, (cold, 0));
        assert_eq!(tier.downloads.load(Ordering::Relaxed), 0);
        let repair = &cluster.nodes[&NEW].repair;
        assert!(!repair.has_what_is_left());
        assert!(repair.copies.listed(NEW) <= COLD_LISTED_MAX as u64);

        tier.is_metered.store(false, Ordering::Relaxed);
        cluster.repair_missing(NEW).await;
        let (lacking, _) = cluster.naive().await;
        while cluster.compare(NEW).await != Compared::End {
            let report = cluster.report(NEW.0);
            assert_eq!((report.lacking_here, report.under_replicated), (lacking, lacking));
        }

        cluster.repair_missing(NEW).await;
        assert_eq!(cluster.report(NEW.0), RepairReport::default());
        assert_eq!(cluster.naive().await, (0, 0));
        assert!(cluster.nodes[&NEW].repair.is_complete_locally());
    }
}

#[tokio::test(start_paused = true)]
async fn the_wait_ends_although_the_listed_blobs_are_deleted_meanwhile() {
    let (mut cluster, tier) = with_new_node(3 * COLD_LISTED_MAX as u64).await;
    cluster.round(NEW).await;
    for id in cluster.nodes[&NEW].repair.copies.lacking(NEW) {
        cluster.release(id);
    }
    cluster.hear(NEW);
    assert!(cluster.nodes[&NEW].repair.has_missing_blobs());

    tier.is_metered.store(false, Ordering::Relaxed);
    for _ in 0..2 {
        cluster.round(NEW).await;
    }

    assert_eq!(cluster.naive().await, (0, 0));
    assert!(cluster.nodes[&NEW].repair.is_complete_locally());
}
