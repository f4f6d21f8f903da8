//! Runs the backup that follows the changes, and tells it in which accounts something has changed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use admin_api::Caller;
use admin_api::backup::{FOLLOWER, TARGET};
use admin_api::local::Service;
use admin_client::Client;
use backup::schedule::{Changes, Follower, View};
use cluster::Cluster;
use core_types::{AccountId, GroupId};
use directory::Account;
use mailstore::{AccountsWatch, Watch};
use tokio::task::JoinSet;

pub(super) fn start(cluster: &Arc<Cluster>, api: &Arc<dyn Service>, tasks: &mut JoinSet<()>) {
    let client = Client::local(Arc::clone(api), Caller::system(FOLLOWER));
    let (follower, reporter) = Follower::with_reporter(client);
    tasks.spawn(reporter);
    tasks.spawn(run(Arc::clone(cluster), follower));
}

async fn run(cluster: Arc<Cluster>, mut follower: Follower) {
    let worker = cluster.workers.register(FOLLOWER);
    let (mut observer, mut is_failing) = (None::<Observer>, false);
    loop {
        // Without a target, this is all that the loop costs.
        let is_idle = observer.is_none() && matches!(cluster.setting(TARGET.name).await, Ok(None));
        worker.tick(if is_idle { IDLE_INTERVAL } else { POLL_INTERVAL }).await;
        if is_idle {
            continue;
        }

        let view = view_of(&cluster);
        if !follower.update(&view).await {
            observer = None;
            continue;
        }
        let watching = observer.get_or_insert_with(|| Observer::new(&cluster));
        let changes = watching.take(&cluster).await;
        if !follower.note(changes, &view) {
            follower.rest().await;
            continue;
        }

        let run = worker.start();
        let result = follower.pass(cluster.clock.confirmed().0).await;
        match (&result, is_failing) {
            (Err(error), false) => tracing::warn!(%error, "the backup cannot follow the changes"),
            (Ok(()), true) => tracing::info!("the backup follows the changes again"),
            _ => {}
        }
        is_failing = result.is_err();
        if let Err(error) = result {
            run.fail(&error);
        }
    }
}

fn view_of(cluster: &Cluster) -> View {
    let mut peers = cluster.transport.peers_status();
    peers.retain(|peer| !peer.connected && !peer.is_on_demand && peer.via_relay.is_none());

    let groups = cluster.store.groups();
    let takes_changes = |group: GroupId| groups.alone(group).is_some_and(|alone| alone.takes_changes);
    View {
        directory: cluster.directory_index(),
        unreachable: peers.iter().map(|peer| peer.node.0).collect(),
        is_survivor: groups.groups().into_iter().any(takes_changes),
    }
}

/// Watches every account, at any site, and the queue of this node's groups.
struct Observer {
    accounts: AccountsWatch,
    queue: Watch,
    /// The group in which each account is watched.
    groups: BTreeMap<AccountId, GroupId>,
    /// The index of the directory at which the accounts were listed.
    directory: Option<u64>,
}

impl Observer {
    fn new(cluster: &Cluster) -> Self {
        Self {
            accounts: cluster.store.watch_accounts(),
            queue: cluster.store.watch_queue(),
            groups: BTreeMap::new(),
            directory: None,
        }
    }

    /// What has changed since the last call. An account that was not watched until now counts as changed.
    async fn take(&mut self, cluster: &Cluster) -> Changes {
        let mut changed = self.accounts.take_accounts();
        let mut has_others = self.queue.take_changed();

        let index = cluster.directory_index();
        if index != self.directory
            && let Some(accounts) = active_accounts(cluster).await
        {
            let mut groups = BTreeMap::new();
            for account in accounts {
                if self.groups.get(&account.id) != Some(&account.group) {
                    self.accounts.add(&cluster.store.account(&account));
                    changed.insert(account.id);
                }
                groups.insert(account.id, account.group);
            }
            self.accounts.retain(|id| groups.contains_key(id));
            (self.groups, self.directory, has_others) = (groups, index, true);
        }

        let accounts = changed.iter().map(ToString::to_string).collect();
        Changes { accounts, has_others }
    }
}

async fn active_accounts(cluster: &Cluster) -> Option<Vec<Account>> {
    let directory = cluster.store.directory();
    let rows = directory.query(|reader| reader.accounts(None, usize::MAX)).await.ok()?;
    let accounts = rows.into_iter().filter(|row| row.active).map(|row| Account {
        id: row.account,
        address: row.address,
        group: row.group,
    });
    Some(accounts.collect())
}

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const IDLE_INTERVAL: Duration = Duration::from_secs(10);
