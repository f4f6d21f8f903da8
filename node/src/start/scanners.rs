//! Builds the node's clients of external scanners, connects files to them, and starts their health probes.

use std::sync::Arc;

use cluster::Cluster;
use config::Role;
use directory::Account;
use files::{Boxed, Content, Error, Path};
use futures_util::{StreamExt, TryStreamExt};
use mailstore::StoreError;
use scanners::{Manager, Scanners, SystemSockets, Verdict};
use tokio::task::JoinSet;

pub(super) fn open(cluster: &Cluster) -> Manager {
    let scanners = Scanners::new(cluster.store.clone(), Arc::new(SystemSockets), &cluster.config.hostname);
    let rpc = Arc::<transport::Transport>::clone(&cluster.transport);
    Manager::new(scanners, rpc, cluster.config.has_role(Role::Front))
}

pub(super) fn start(cluster: &Cluster, manager: &Manager, tasks: &mut JoinSet<()>) {
    cluster.transport.register(Manager::SERVICE, manager.service());
    if cluster.config.has_role(Role::Front) {
        tasks.spawn(manager.scanners().watch(cluster.workers.register("scanners")));
    }
}

pub(super) fn for_files(manager: &Manager) -> Arc<dyn files::Scanner> {
    Arc::new(FileScanner(manager.scanners()))
}

struct FileScanner(Scanners);

impl files::Scanner for FileScanner {
    fn scan<'a>(&'a self, owner: &'a Account, path: &'a Path, content: &'a Content) -> Boxed<'a, ()> {
        Box::pin(async move {
            let unreadable = |error: Error| StoreError::Unavailable(error.to_string());
            let read = || content.read(0..content.size()).map_err(unreadable).boxed();
            let (account, path) = (owner.address.to_string(), path.to_string());
            match self.0.scan_file(content.size(), &read).await? {
                Verdict::Virus(virus) => {
                    tracing::warn!(account, path, virus, "file refused");
                    return Err(Error::Rejected(format!("it contains the virus {virus}")));
                }
                Verdict::Defer(error) => {
                    tracing::warn!(account, path, error, "file refused");
                    return Err(StoreError::Unavailable(format!("the virus scan failed: {error}")).into());
                }
                Verdict::Unscanned(error) => tracing::warn!(account, path, error, "file not scanned"),
                _ => {}
            }
            Ok(())
        })
    }
}
