//! Cold blobs over a tier in memory.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use core_types::NodeId;
use platform::FaultyDisk;
use transport::{CallError, Class, Rpc, Service, ServiceId};

use super::*;
use crate::testing::{file_bytes, get, message, open, put};

#[derive(Default)]
struct Memory {
    objects: Mutex<BTreeMap<String, Bytes>>,
    corrupts_writes: AtomicBool,
    /// The answers to `locate`.
    located: Mutex<Vec<Stub>>,
    delay: Mutex<Duration>,
    downloads: AtomicUsize,
    keeps_headers: AtomicBool,
}

#[async_trait]
impl ColdTier for Memory {
    async fn may_keep_headers(&self) -> bool {
        self.keeps_headers.load(Ordering::Relaxed)
    }

    async fn locate(&self, _: BlobId) -> Option<Stub> {
        self.located.lock().pop()
    }

    async fn get(&self, stub: &Stub) -> Result<Option<Bytes>, BlobError> {
        let delay = *self.delay.lock();
        if !delay.is_zero() {
            self.downloads.fetch_add(1, Ordering::Relaxed);
            tokio::time::sleep(delay).await;
        }
        Ok(self.objects.lock().get(&stub.name).cloned())
    }

    async fn put(&self, stub: &Stub, file: Bytes) -> Result<(), BlobError> {
        let mut file = file.to_vec();
        file[20] ^= u8::from(self.corrupts_writes.load(Ordering::Relaxed));
        self.objects.lock().insert(stub.name.clone(), file.into());
        Ok(())
    }
}

async fn stubbed(disk: &FaultyDisk, raw: &[u8]) -> (BlobStore, Arc<Memory>, BlobId, Stub) {
    let (store, tier) = (open(disk).await, Arc::<Memory>::default());
    store.set_tier(Arc::<Memory>::clone(&tier));
    let id = put(&store, raw).await.unwrap();
    store.flush().await.unwrap();
    let stubs = store.write_stubs("/cold", vec![(id, "a/b".to_owned())]).await.unwrap();
    (store, tier, id, stubs[0].1.clone())
}

fn suffixes(disk: &FaultyDisk) -> Vec<String> {
    let paths = disk.paths().into_iter().filter(|path| path.starts_with("blobs/"));
    paths
        .filter_map(|path| Some(path.split_once('.')?.1.to_owned()))
        .collect()
}

#[tokio::test]
async fn a_blob_keeps_its_bytes_through_every_form() {
    for raw in [message(3000, 1), message(2_500_000, 2)] {
        let disk = FaultyDisk::new();
        let (store, _, id, stub) = stubbed(&disk, &raw).await;
        store.evict(id, &stub, false).await.unwrap();
        assert_eq!(suffixes(&disk), ["cold"]);
        assert_eq!(store.has_all(vec![id]).await.unwrap(), [true]);
        assert!(get(&store, id).await.unwrap() == raw);

        store.make_local(id, true).await.unwrap();
        assert_eq!(suffixes(&disk), ["eml", "eml.idx"]);
        assert!(file_bytes(&disk, &crate::files::plain_path(id)) == raw);
        assert_eq!(store.all_released(9).await.unwrap(), [(id, stub)]);

        store.make_local(id, false).await.unwrap();
        assert_eq!(suffixes(&disk), ["eml.zst"]);
        assert!(get(&store, id).await.unwrap() == raw);
    }
}

#[tokio::test]
async fn the_file_stays_until_the_object_reads_back_correctly() {
    let (disk, raw) = (FaultyDisk::new(), message(3000, 1));
    let (store, tier, id, stub) = stubbed(&disk, &raw).await;
    tier.corrupts_writes.store(true, Ordering::Relaxed);
    assert!(matches!(store.evict(id, &stub, false).await, Err(BlobError::Tier(_))));
    assert_eq!(suffixes(&disk), ["cold", "eml.zst"]);
    tier.corrupts_writes.store(false, Ordering::Relaxed);
    // Another node's word that it is uploaded is checked too.
    store.evict(id, &stub, true).await.unwrap();
    assert_eq!(get(&store, id).await.unwrap(), raw);
}

#[tokio::test]
async fn a_lost_object_is_reported_and_a_put_restores_the_blob() {
    let (disk, raw) = (FaultyDisk::new(), message(3000, 1));
    let (store, tier, id, stub) = stubbed(&disk, &raw).await;
    store.evict(id, &stub, false).await.unwrap();
    tier.objects.lock().clear();
    assert!(matches!(get(&store, id).await, Err(BlobError::Tier(_))));
    assert_eq!(store.lost_in_tier(), BTreeSet::from([id]));
    put(&store, &raw).await.unwrap();
    assert_eq!(get(&store, id).await.unwrap(), raw);
}

#[tokio::test(start_paused = true)]
async fn collection_releases_the_stub_of_an_unreferenced_blob() {
    let disk = FaultyDisk::new();
    let (store, _, id, stub) = stubbed(&disk, &message(3000, 1)).await;
    store.evict(id, &stub, false).await.unwrap();
    get(&store, id).await.unwrap();
    for _ in 0..2 {
        tokio::time::advance(core_types::limits::BLOB_GRACE).await;
        let unreferenced: crate::IsReferenced = Arc::new(|_| Box::pin(async { Ok(false) }));
        store.collect_pass(unreferenced, true).await.unwrap();
    }
    assert!(matches!(get(&store, id).await, Err(BlobError::NotFound(_))));
    assert_eq!(store.released_stubs(id).await.unwrap(), [stub]);
}

#[tokio::test]
async fn a_stub_is_text_and_a_corrupt_one_does_not_count() {
    let disk = FaultyDisk::new();
    let (store, _, id, stub) = stubbed(&disk, &message(3000, 1)).await;
    store.evict(id, &stub, false).await.unwrap();
    let path = disk.paths().into_iter().find(|path| path.ends_with(".cold")).unwrap();
    fixtures::v5!().check_bytes("stub", "file", &file_bytes(&disk, &path));
    assert_eq!(store.stub(id).await.unwrap(), Some(stub));
    disk.flip_bit(&path, 18, 1);
    assert_eq!(store.stub(id).await.unwrap(), None);
    assert!(!store.has(id).await.unwrap());
    assert_eq!(store.status().corrupt, 1);
}

#[tokio::test]
async fn a_new_replica_keeps_the_file_of_an_object_that_is_released_meanwhile() {
    let raw = message(3000, 1);
    let (holder, tier, id, stub) = stubbed(&FaultyDisk::new(), &raw).await;
    holder.evict(id, &stub, false).await.unwrap();
    for is_released in [false, true] {
        let disk = FaultyDisk::new();
        let replica = open(&disk).await;
        replica.set_tier(Arc::<Memory>::clone(&tier));
        *tier.located.lock() = vec![stub.clone(); if is_released { 1 } else { 2 }];
        assert!(replica.adopt(id, true).await.unwrap());
        if is_released {
            tier.objects.lock().clear();
        } else {
            assert_eq!(suffixes(&disk), ["cold"]);
        }
        assert_eq!(get(&replica, id).await.unwrap(), raw);
    }
}

/// Node 2, as node 1 reaches it.
struct Peer(crate::BlobService);

#[async_trait]
impl Rpc for Peer {
    fn node(&self) -> NodeId {
        NodeId(1)
    }

    async fn call(
        &self,
        to: NodeId,
        _: Class,
        _: ServiceId,
        request: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, CallError> {
        let answer = tokio::time::timeout(timeout, self.0.serve(NodeId(1), request)).await;
        Ok(answer.map_err(|_| CallError::NoAnswer(to))?.unwrap())
    }

    fn is_reachable(&self, _: NodeId) -> bool {
        true
    }
}

#[tokio::test(start_paused = true)]
async fn a_peer_waits_for_one_download_from_a_slow_tier() {
    let raw = message(2_500_000, 1);
    let (store, tier, id, stub) = stubbed(&FaultyDisk::new(), &raw).await;
    store.evict(id, &stub, false).await.unwrap();
    *tier.delay.lock() = Duration::from_secs(90);
    let here = open(&FaultyDisk::new()).await;
    let fetcher = crate::Fetcher::new(here.clone(), Arc::new(Peer(crate::BlobService::new(store))));
    fetcher.fetch(id, &[NodeId(2)]).await.unwrap();
    assert!(get(&here, id).await.unwrap() == raw);
    assert_eq!(tier.downloads.load(Ordering::Relaxed), 1);
}

#[tokio::test(start_paused = true)]
async fn a_node_with_a_tier_fetches_the_files_in_batches_and_leaves_the_cold_blobs() {
    let (there, tier, cold, stub) = stubbed(&FaultyDisk::new(), &message(3000, 0)).await;
    there.evict(cold, &stub, false).await.unwrap();
    let mut ids = vec![cold];
    for number in 1..=40 {
        ids.push(put(&there, &message(3000, number)).await.unwrap());
    }
    there.flush().await.unwrap();
    let here = open(&FaultyDisk::new()).await;
    here.set_tier(tier);
    let fetcher = crate::Fetcher::new(here, Arc::new(Peer(crate::BlobService::new(there))));
    assert_eq!(fetcher.fetch_small(&ids, NodeId(2)).await.unwrap(), ids[1..]);
}

#[tokio::test(start_paused = true)]
async fn a_node_whose_tier_fails_does_not_wait_for_the_download_of_a_peer() {
    let raw = message(3000, 1);
    let (here, tier, id, stub) = stubbed(&FaultyDisk::new(), &raw).await;
    here.evict(id, &stub, false).await.unwrap();
    tier.objects.lock().clear();
    let (there, hung, _, _) = stubbed(&FaultyDisk::new(), &raw).await;
    there.evict(id, &stub, false).await.unwrap();
    *hung.delay.lock() = Duration::from_secs(120);

    let fetcher = crate::Fetcher::new(here, Arc::new(Peer(crate::BlobService::new(there))));
    let began = tokio::time::Instant::now();
    assert!(fetcher.open_blob(id, &[NodeId(2)]).await.is_err());
    assert!(began.elapsed() < Duration::from_secs(3));
}

const WITH_HEADER: &[u8] = b"Subject: old\r\n\r\nmail\r\n";

fn kept_header() -> ColdHeader {
    ColdHeader {
        bytes: Bytes::from("Subject: old\r\n\r\n"),
        size: WITH_HEADER.len() as u64,
    }
}

#[tokio::test]
async fn a_header_stays_on_the_node_for_as_long_as_the_stub() {
    let disk = FaultyDisk::new();
    let (store, tier, id, stub) = stubbed(&disk, WITH_HEADER).await;
    tier.keeps_headers.store(true, Ordering::Relaxed);
    store.evict(id, &stub, false).await.unwrap();
    assert_eq!(store.cold_header(id).await, Some(kept_header()));

    let peer = Peer(crate::BlobService::new(store.clone()));
    let fetcher = crate::Fetcher::new(open(&FaultyDisk::new()).await, Arc::new(peer));
    assert_eq!(fetcher.cold_header(id, &[NodeId(2)]).await, Some(kept_header()));

    store.files().remove(id).unwrap();
    assert!(suffixes(&disk).is_empty());
}

#[tokio::test]
async fn verification_writes_a_header_that_is_missing_or_corrupt() {
    let disk = FaultyDisk::new();
    let (store, tier, id, stub) = stubbed(&disk, WITH_HEADER).await;
    store.evict(id, &stub, false).await.unwrap();
    tier.keeps_headers.store(true, Ordering::Relaxed);
    for _ in 0..2 {
        assert_eq!(store.cold_header(id).await, None);
        store.verify_cold(id, &stub).await.unwrap();
        assert_eq!(store.cold_header(id).await, Some(kept_header()));
        disk.flip_bit(&header::path(id), 18, 1);
    }
}

#[tokio::test]
async fn a_new_replica_keeps_the_header() {
    let (holder, tier, id, stub) = stubbed(&FaultyDisk::new(), WITH_HEADER).await;
    holder.evict(id, &stub, false).await.unwrap();
    tier.keeps_headers.store(true, Ordering::Relaxed);
    *tier.located.lock() = vec![stub; 2];

    let replica = open(&FaultyDisk::new()).await;
    replica.set_tier(tier);
    assert!(replica.adopt(id, true).await.unwrap());
    assert_eq!(replica.cold_header(id).await, Some(kept_header()));
}
