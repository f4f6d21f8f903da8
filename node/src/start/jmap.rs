//! Builds the routes of JMAP and the webmail.

use std::sync::Arc;

use axum::Router;
use login::Login;

use super::Node;

pub(super) fn start(node: &mut Node, login: Login) -> Router {
    let cluster = &node.cluster;
    let (groups, worker) = (cluster.groups.clone(), cluster.workers.register("uploads"));
    let leads = move |group| cluster::leads(&groups, group);
    node.tasks
        .spawn(jmap::expire_uploads(cluster.store.clone(), leads, worker));
    let context = jmap::Context::new(jmap::Dependencies {
        store: cluster.store.clone(),
        search: node.backend.search.clone(),
        pool: Arc::clone(&node.pool),
        shutdown: cluster.shutdown.clone(),
        login: login.clone(),
    });
    jmap::router(context)
}
