//! Blobs that the store takes over from the log.

use core_types::{Disk, OpenMode};
use platform::FaultyDisk;

use super::*;
use crate::testing::{get, message, open, seal};

/// A message as it stands in a batch of the log.
async fn logged(disk: &FaultyDisk, store: &BlobStore, raw: &[u8], batch: u64) -> LoggedBlob {
    let sealed = seal(store, raw).await.unwrap();
    let Encoded::Memory(file) = sealed.encoded() else {
        panic!("a small message is in memory")
    };
    let segment = disk.open(&format!("{batch}.seg"), OpenMode::CreateNew).unwrap();
    segment.write_at(100, file).unwrap();
    LoggedBlob {
        id: sealed.id(),
        batch,
        segment: Arc::clone(&segment),
        offset: 100,
        length: file.len(),
        crc: crc32c::crc32c(file),
    }
}

#[tokio::test(start_paused = true)]
async fn an_adopted_blob_is_served_at_once_and_held_until_its_file_is_durable() {
    let disk = FaultyDisk::new();
    let (store, raw) = (open(&disk).await, message(3000, 1));
    let (first, again) = (
        logged(&disk, &store, &raw, 7).await,
        logged(&disk, &store, &raw, 9).await,
    );
    let id = first.id;
    store.adopt_logged(first);
    assert_eq!(store.journal().oldest_logged(), Some(7));
    assert_eq!(get(&store, id).await.unwrap(), raw);
    store.flush().await.unwrap();
    store.adopt_logged(again);
    store.flush().await.unwrap();
    assert_eq!((store.journal().oldest_logged(), store.status().blobs), (None, 1));
    drop(store);
    disk.crash_strictly();
    assert_eq!(get(&open(&disk).await, id).await.unwrap(), raw);
}
