//! Builds the routes of JMAP and the webmail.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{Request, State};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Redirect, Response};
use filter::Filter;
use login::Login;
use outbox::Outbox;

use super::Node;

pub(super) fn start(node: &mut Node, login: Login, filter: &Filter) -> Router {
    let (context, store) = (start_workers(node, login.clone(), filter), &node.cluster.store);
    let webmail = webmail::router(login, store.clone()).layer(from_fn_with_state(store.clone(), if_enabled));
    let mount = |router: Router, path| router.route(path, axum::routing::any_service(webmail.clone()));
    webmail::PATHS.into_iter().fold(jmap::router(context), mount)
}

pub(super) fn start_workers(node: &mut Node, login: Login, filter: &Filter) -> jmap::Context {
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
        login,
        https: node.backend.egress.https(PUSH_TIMEOUT, PUSH_RESPONSE_BYTES_MAX),
        ecdh_key: platform::ecdh_key,
    });
    let (groups, worker) = (cluster.groups.clone(), cluster.workers.register("push"));
    let leads = move |group| cluster::leads(&groups, group);
    node.tasks.spawn(jmap::send_pushes(context.clone(), leads, worker));
    context
}

async fn if_enabled(State(store): State<mailstore::MailStore>, request: Request, next: Next) -> Response {
    match jmap::is_enabled(&store, admin_api::settings::WEBMAIL.name).await {
        Ok(false) => Redirect::to("/account").into_response(),
        _ => next.run(request).await,
    }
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

/// The time for one request to a push service, and the largest response.
const PUSH_TIMEOUT: Duration = Duration::from_secs(20);
const PUSH_RESPONSE_BYTES_MAX: usize = 64 * 1024;
