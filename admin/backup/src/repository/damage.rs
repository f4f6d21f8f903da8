//! The list of files that verifications found corrupt. A listing cannot tell these from sound ones.
//!
//! The list is kept in the target, so that it reaches the next backup from any machine. It has only names of files,
//! and is not encrypted. A wrong entry costs one upload, and a lost one is found by the next verification.

use std::collections::BTreeSet;
use std::os::unix::fs::{MetadataExt, lchown};

use admin_client::Failure;
use objects::Store;

use super::{Repository, blocking, failed, from_store, to_json};

impl Repository {
    /// The names in the list. A list that cannot be read is empty, because it must not stop backups.
    pub(crate) async fn corrupt_files(&self) -> BTreeSet<String> {
        match self.store.get(LIST).await {
            Ok(Some(bytes)) => serde_json::from_slice(&bytes).unwrap_or_default(),
            _ => BTreeSet::new(),
        }
    }

    /// Replaces the list.
    pub(crate) async fn set_corrupt_files(&self, names: &BTreeSet<String>) -> Result<(), Failure> {
        if names.is_empty() {
            return self.store.delete(LIST).await.map_err(from_store);
        }
        self.store.put(LIST, to_json(names)?).await.map_err(from_store)?;
        give_to_owner(&self.store, LIST).await
    }
}

/// Gives a file that root has written to the owner of its folder. Root may use the schedule's folder, and the node must
/// be able to read the file.
pub(super) async fn give_to_owner(store: &Store, name: &str) -> Result<(), Failure> {
    let Some(folder) = store.folder().filter(|_| rustix::process::geteuid().is_root()) else {
        return Ok(());
    };
    let (path, folder) = (folder.join(name), folder.to_owned());
    blocking(move || {
        let changed = folder
            .metadata()
            .and_then(|owner| lchown(&path, Some(owner.uid()), Some(owner.gid())));
        changed.map_err(|error| failed(format!("cannot give {} to the folder's owner: {error}", path.display())))
    })
    .await
}

const LIST: &str = "corrupt.json";
