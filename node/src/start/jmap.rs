//! Builds the routes of JMAP and the webmail.

use std::sync::Arc;

use axum::Router;
use filter::Filter;
use login::Login;
use outbox::Outbox;

use super::Node;

pub(super) fn start(node: &mut Node, login: Login, filter: &Filter) -> Router {
    let outbox = start_outbox(node, filter);
    let cluster = &node.cluster;
    let (groups, worker) = (cluster.groups.clone(), cluster.workers.register("uploads"));
    let leads = move |group| cluster::leads(&groups, group);
    node.tasks
        .spawn(jmap::expire_uploads(cluster.store.clone(), leads, worker));
    let context = jmap::Context::new(jmap::Dependencies {
        store: cluster.store.clone(),
        outbox,
        search: node.backend.search.clone(),
        pool: Arc::clone(&node.pool),
        shutdown: cluster.shutdown.clone(),
        login: login.clone(),
    });
    jmap::router(context)
}

fn start_outbox(node: &mut Node, filter: &Filter) -> Outbox {
    let cluster = &node.cluster;
    let submission = smtp::Context {
        store: cluster.store.clone(),
        hostname: cluster.config.hostname.as_str().into(),
        role: smtp::Role::Submission,
        known_clients: smtp::KnownClients::default(),
        checks: None,
        filter: Some(filter.clone()),
    };
    let outbox = Outbox::new(cluster.store.clone(), Arc::new(submission));
    let (groups, worker) = (cluster.groups.clone(), cluster.workers.register("outbox"));
    let leads = move |group| cluster::leads(&groups, group);
    node.tasks.spawn(outbox.clone().run(leads, worker));
    outbox
}
