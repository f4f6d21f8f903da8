//! Starts the node's part in migrations.

use std::sync::Arc;

use admin::MigrationRunner;
use admin_api::local::Service;
use admin_api::{Authority, Caller, Role};
use admin_client::Client;
use cluster::Cluster;
use core_types::GroupId;
use tokio::task::JoinSet;

pub(super) fn start(cluster: &Cluster, api: &Arc<dyn Service>, tasks: &mut JoinSet<()>) {
    let (groups, api) = (cluster.groups.clone(), Arc::clone(api));
    let runner = MigrationRunner {
        store: cluster.store.clone(),
        node: cluster.identity.node(),
        leads: Box::new(move || cluster::leads(&groups, GroupId::DIRECTORY)),
        perform: Box::new(move |assignment| {
            let (role, tenant) = (Role::Owner, assignment.tenant.clone());
            let caller = Caller {
                authority: Authority::Administrator { role, tenant },
                ..Caller::system("migration")
            };
            migrate::perform(Client::local(Arc::clone(&api), caller), assignment)
        }),
        worker: cluster.workers.register("migration"),
    };
    tasks.spawn(runner.run());
}
