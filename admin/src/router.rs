//! Connects each endpoint of the registry to its handler, whose types must be those of the declaration.

use std::fmt::Display;
use std::sync::Arc;

use admin_api::{Endpoint, Method, endpoints};
use axum::Router;
use axum::body::Bytes;
use axum::extract::{FromRequest, FromRequestParts, Path, Request, State};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodFilter, on};
use core_types::BoxFuture;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::handlers::Answer;
use crate::server::Context;
use crate::{
    AdminError, Kind, access, addresses, dns, handlers, mirrors, nodes, queues, relocations, routes, settings, sites,
    trace, upgrade,
};

pub(crate) fn router(context: Context) -> Router {
    scanner_routes(dns_routes(hold_routes(sieve_routes(node_routes(tenant_routes(
        credential_routes(administrator_routes(ldap_routes(job_routes(transfer_routes())))),
    ))))))
    .serve(endpoints::STATUS, handlers::status)
    .serve(endpoints::CHECK, nodes::check)
    .serve(endpoints::VERSIONS, upgrade::versions)
    .serve(endpoints::UPGRADE, upgrade::upgrade)
    .serve(endpoints::WORKERS, nodes::workers)
    .serve(endpoints::DOMAINS, handlers::list_domains)
    .serve(endpoints::ADD_DOMAIN, handlers::add_domain)
    .serve(endpoints::REMOVE_DOMAIN, handlers::remove_domain)
    .serve(endpoints::SET_CATCH_ALL, addresses::set_catch_all)
    .serve(endpoints::SET_DOMAIN_SITE, sites::set_domain_home)
    .serve(endpoints::ALL_DKIM_KEYS, crate::dkim::list_all)
    .serve(endpoints::DKIM_KEYS, crate::dkim::list)
    .serve(endpoints::ROTATE_DKIM_KEYS, crate::dkim::rotate)
    .serve(endpoints::SHOW_FILTER, crate::filter::show)
    .serve(endpoints::CHANGE_FILTER, crate::filter::change)
    .serve(endpoints::RESUME_ACCOUNT, crate::filter::resume)
    .serve(endpoints::ACCOUNTS, handlers::list_accounts)
    .serve(endpoints::ADD_ACCOUNT, crate::new_account::add)
    .serve(endpoints::IMPORT_ACCOUNT, crate::new_account::import)
    .serve(endpoints::REMOVE_ACCOUNT, handlers::remove_account)
    .serve(endpoints::ABANDON_ACCOUNT, handlers::abandon_account)
    .serve(endpoints::SET_PASSWORD, handlers::set_password)
    .serve(endpoints::SET_QUOTA, handlers::set_quota)
    .serve(endpoints::SET_FORWARDING, addresses::set_forwarding)
    .serve(endpoints::ACCESS, access::show)
    .serve(endpoints::CHANGE_ACCESS, access::change)
    .serve(endpoints::CHANGE_SEND_AS, access::change_send_as)
    .serve(endpoints::SHARES, crate::shares::list)
    .serve(endpoints::ADD_SHARE, crate::shares::add)
    .serve(endpoints::REMOVE_SHARE, crate::shares::remove)
    .serve(endpoints::SENDERS, crate::senders::list)
    .serve(endpoints::CHANGE_SENDERS, crate::senders::change)
    .serve(endpoints::WITHOUT_VERIFIER, crate::scram::list_missing)
    .serve(endpoints::BANS, access::list_bans)
    .serve(endpoints::CLEAR_BANS, access::clear_bans)
    .serve(endpoints::ACCOUNT_MOVE, relocations::show)
    .serve(endpoints::START_ACCOUNT_MOVE, relocations::begin)
    .serve(endpoints::STOP_ACCOUNT_MOVE, relocations::stop)
    .serve(endpoints::ADDRESS, addresses::references)
    .serve(endpoints::ALIASES, handlers::list_aliases)
    .serve(endpoints::SET_ALIAS, handlers::set_alias)
    .serve(endpoints::REMOVE_ALIAS, handlers::remove_alias)
    .serve(endpoints::LISTS, addresses::list_lists)
    .serve(endpoints::ADD_LIST, addresses::add_list)
    .serve(endpoints::CHANGE_LIST, addresses::change_list)
    .serve(endpoints::REMOVE_LIST, addresses::remove_list)
    .serve(endpoints::SITES, sites::list)
    .serve(endpoints::ADD_SITE, sites::add)
    .serve(endpoints::REMOVE_SITE, sites::remove)
    .serve(endpoints::CLOSE_SITE, sites::close)
    .serve(endpoints::FAIL_BACK, mirrors::fail_back)
    .serve(endpoints::PING_SITE, sites::ping)
    .serve(endpoints::ROTATE_SEAL_KEY, sites::rotate_key)
    .serve(endpoints::MIRRORS, mirrors::list)
    .serve(endpoints::CHANGE_MIRRORS, mirrors::set)
    .serve(endpoints::FAIL_OVER, mirrors::fail_over)
    .serve(endpoints::UPLINKS, sites::uplinks)
    .serve(endpoints::DRAIN_UPLINK, sites::rest_uplink)
    .serve(endpoints::TEST_UPLINKS, sites::test_uplinks)
    .serve(endpoints::REMAINS, nodes::remains)
    .serve(endpoints::CERTIFICATES, crate::certificates::list)
    .serve(endpoints::RENEW_CERTIFICATES, crate::certificates::renew)
    .serve(endpoints::SEARCH_STATUS, crate::search::status)
    .serve(endpoints::REBUILD_SEARCH, crate::search::rebuild)
    .serve(endpoints::STORAGE, crate::storage::status)
    .serve(endpoints::SET_STORAGE, crate::storage::set)
    .serve(endpoints::APPLY_STORAGE, crate::storage::apply)
    .serve(endpoints::CLASSIFIER, crate::classifier::show)
    .serve(endpoints::TRAIN_CLASSIFIER, crate::classifier::train)
    .serve(endpoints::RESET_CLASSIFIER, crate::classifier::reset)
    .serve(endpoints::SETTINGS, settings::list)
    .serve(endpoints::SET_SETTING, settings::set)
    .serve(endpoints::SEARCH_QUEUE, queues::search)
    .serve(endpoints::CONTROL_QUEUE, queues::control)
    .serve(endpoints::TRACE, trace::search)
    .serve(endpoints::SEND_TEST_MESSAGE, crate::test_message::send)
    .serve(endpoints::REPORTS, crate::reports::search)
    .serve(endpoints::SEND_REPORTS, crate::reports::send)
    .serve(endpoints::ROUTES, routes::list)
    .serve(endpoints::SET_ROUTE, routes::set)
    .serve(endpoints::TEST_ROUTE, routes::test)
    .serve(endpoints::REMOVE_ROUTE, routes::remove)
    .0
    .merge(system_routes())
    .fallback(handlers::not_found)
    .method_not_allowed_fallback(handlers::wrong_method)
    .with_state(context)
}

fn node_routes(routes: Routes) -> Routes {
    routes
        .serve(endpoints::ADD_NODE, handlers::add_node)
        .serve(endpoints::DEPARTURE, nodes::departure)
        .serve(endpoints::DRAIN_NODE, nodes::drain)
        .serve(endpoints::REMOVE_NODE, nodes::remove)
        .serve(endpoints::NODE_PROCESS, crate::restart::show)
        .serve(endpoints::RESTART_NODE, crate::restart::restart)
        .serve(endpoints::GROUPS, nodes::list_groups)
        .serve(endpoints::ADD_GROUPS, crate::new_groups::add)
        .serve(endpoints::PLAN_REBALANCE, crate::rebalance::plan)
        .serve(endpoints::REBALANCE_ACCOUNT, crate::rebalance::start)
        .serve(endpoints::MOVE_VOTER, nodes::move_voter)
        .serve(endpoints::PIN_GROUP, nodes::pin)
        .serve(endpoints::RECOVER_GROUP, nodes::recover)
        .serve(endpoints::SEARCH_AUDIT, crate::auditing::search)
        .serve(endpoints::OBJECT_VERSION, crate::auditing::versions::show)
        .serve(endpoints::CONFIRM_RECOVERY, nodes::confirm_recovery)
        .serve(endpoints::TOKENS, crate::tokens::list)
        .serve(endpoints::ADD_TOKEN, crate::tokens::add)
        .serve(endpoints::REMOVE_TOKEN, crate::tokens::remove)
        .serve(endpoints::BACKUPS, crate::backups::list)
        .serve(endpoints::RECORD_BACKUP, crate::backups::record)
}

fn system_routes() -> Router<Context> {
    Routes(Router::new())
        .serve(endpoints::SYSTEM_DIRECTORY, crate::system_state::directory)
        .serve(endpoints::SYSTEM_QUEUE, crate::system_state::queue)
        .serve(endpoints::QUEUED_MESSAGE, crate::system_state::queued_message)
        .serve(endpoints::ACCOUNT_RECORDS, crate::system_state::account_records)
        .serve(endpoints::READ_GROUPWARE, crate::collections::read)
        .serve(endpoints::LOAD_GROUPWARE, crate::collections::load)
        .serve(endpoints::RESTORE, crate::restore::step)
        .0
        .layer(crate::restore::BODY_LIMIT)
}

fn tenant_routes(routes: Routes) -> Routes {
    routes
        .serve(endpoints::TENANTS, crate::tenants::list)
        .serve(endpoints::ADD_TENANT, crate::tenants::add)
        .serve(endpoints::TENANT, crate::tenants::show)
        .serve(endpoints::REMOVE_TENANT, crate::tenants::remove)
        .serve(endpoints::SET_TENANT_QUOTA, crate::tenants::set_quota)
        .serve(endpoints::SET_DOMAIN_TENANT, crate::tenants::domains::assign)
        .serve(endpoints::BRANDING, crate::tenants::branding)
        .serve(endpoints::SET_BRANDING, crate::tenants::set_branding)
        .serve(endpoints::USAGE, crate::tenants::usage::report)
        .serve(endpoints::SEARCH_ACCOUNTS, crate::account_search::search)
        .serve(endpoints::ACCOUNT, crate::account_search::show)
}

fn dns_routes(routes: Routes) -> Routes {
    routes
        .serve(endpoints::DNS_RECORDS, dns::records)
        .serve(endpoints::ZONE_FILE, dns::zone_file)
        .serve(endpoints::CHECK_DNS, dns::check)
        .serve(endpoints::DELEGATION, dns::delegation)
        .serve(endpoints::SET_SUB_ZONE, dns::set_sub_zone)
        .serve(endpoints::OWN_RECORDS, dns::own_records)
        .serve(endpoints::ADD_OWN_RECORD, dns::add_record)
        .serve(endpoints::REMOVE_OWN_RECORDS, dns::remove_records)
        .serve(endpoints::SET_UPDATE_SERVER, dns::set_update_server)
        .serve(endpoints::STOP_UPDATES, dns::stop_updates)
}

fn transfer_routes() -> Routes {
    Routes(crate::transfer::binary_routes())
        .serve(endpoints::ACCOUNT_CONTENTS, crate::transfer::contents)
        .serve(endpoints::LIST_MESSAGES, crate::transfer::list)
        .serve(endpoints::BEGIN_LOAD, crate::transfer::begin)
        .serve(endpoints::FINISH_LOAD, crate::transfer::finish)
        .serve(endpoints::SUBSCRIBE, crate::transfer::subscribe)
}

fn hold_routes(routes: Routes) -> Routes {
    routes
        .serve(endpoints::SEARCH_HELD, crate::hold::search)
        .serve(endpoints::SHOW_HELD, crate::hold::show)
        .serve(endpoints::CONTROL_HELD, crate::hold::control)
        .serve(endpoints::SEARCH_DELETED, crate::retention::search)
        .serve(endpoints::UNDELETE, crate::retention::undelete)
        .serve(endpoints::PURGE, crate::retention::purge)
        .serve(endpoints::PURGE_STATUS, crate::retention::purge_status)
        .serve(endpoints::LEGAL_HOLDS, crate::retention::list_holds)
        .serve(endpoints::ADD_LEGAL_HOLD, crate::retention::add_hold)
        .serve(endpoints::REMOVE_LEGAL_HOLD, crate::retention::remove_hold)
        .serve(endpoints::SHOW_DAILY_REPORT, crate::hold::show_report)
        .serve(endpoints::SEND_DAILY_REPORT, crate::hold::send_report)
}

fn ldap_routes(routes: Routes) -> Routes {
    routes
        .serve(endpoints::LDAP_SOURCES, crate::ldap::list)
        .serve(endpoints::SET_LDAP_SOURCE, crate::ldap::set)
        .serve(endpoints::TEST_LDAP_SOURCE, crate::ldap::test)
        .serve(endpoints::PREVIEW_LDAP_SYNC, crate::ldap::preview)
        .serve(endpoints::SYNC_LDAP_SOURCE, crate::ldap::sync)
        .serve(endpoints::REMOVE_LDAP_SOURCE, crate::ldap::remove)
        .serve(endpoints::LINK_LDAP_ACCOUNT, crate::ldap::link)
}

fn credential_routes(routes: Routes) -> Routes {
    routes
        .serve(endpoints::APP_PASSWORDS, crate::app_passwords::list)
        .serve(endpoints::ADD_APP_PASSWORD, crate::app_passwords::add)
        .serve(endpoints::REVOKE_APP_PASSWORDS, crate::app_passwords::revoke)
        .serve(endpoints::OIDC_PROVIDERS, crate::oidc_providers::list)
        .serve(endpoints::SET_OIDC_PROVIDER, crate::oidc_providers::set)
        .serve(endpoints::TEST_OIDC_PROVIDER, crate::oidc_providers::test)
        .serve(endpoints::REMOVE_OIDC_PROVIDER, crate::oidc_providers::remove)
        .serve(endpoints::APPLICATIONS, crate::applications::list)
        .serve(endpoints::SET_APPLICATION, crate::applications::set)
        .serve(endpoints::REMOVE_APPLICATION, crate::applications::remove)
        .serve(endpoints::ROTATE_ID_TOKEN_KEY, crate::applications::rotate_key)
}

fn scanner_routes(routes: Routes) -> Routes {
    routes
        .serve(endpoints::SCANNERS, crate::scanners::list)
        .serve(endpoints::ADD_SCANNER, crate::scanners::add)
        .serve(endpoints::TEST_SCANNER, crate::scanners::test)
        .serve(endpoints::REMOVE_SCANNER, crate::scanners::remove)
}

fn job_routes(routes: Routes) -> Routes {
    routes
        .serve(endpoints::RESOURCES, crate::operations::resources)
        .serve(endpoints::HISTORY, crate::operations::history)
        .serve(endpoints::JOBS, crate::jobs::list)
        .serve(endpoints::START_JOB, crate::jobs::start)
        .serve(endpoints::JOB, crate::jobs::show)
        .serve(endpoints::CANCEL_JOB, crate::jobs::cancel)
        .serve(endpoints::SEARCH_BACKUPS, crate::jobs::backups)
        .serve(endpoints::TARGETS, crate::jobs::targets::list)
        .serve(endpoints::SET_TARGET, crate::jobs::targets::set)
        .serve(endpoints::REMOVE_TARGET, crate::jobs::targets::remove)
}

fn administrator_routes(routes: Routes) -> Routes {
    use crate::administrators;
    routes
        .serve(endpoints::ADMINISTRATORS, administrators::list)
        .serve(endpoints::ADD_ADMINISTRATOR, administrators::add)
        .serve(endpoints::ADMINISTRATOR, administrators::show)
        .serve(endpoints::CHANGE_ADMINISTRATOR, administrators::change)
        .serve(endpoints::RESET_ADMINISTRATOR, administrators::reset)
        .serve(endpoints::REMOVE_ADMINISTRATOR, administrators::remove)
        .serve(endpoints::SECOND_FACTORS, administrators::show_factors)
        .serve(endpoints::RESET_SECOND_FACTORS, administrators::reset_factors)
}

fn sieve_routes(routes: Routes) -> Routes {
    routes
        .serve(endpoints::SIEVE_SCRIPTS, crate::sieve::list)
        .serve(endpoints::SIEVE_SCRIPT, crate::sieve::show)
        .serve(endpoints::CHANGE_SIEVE_SCRIPT, crate::sieve::change)
        .serve(endpoints::REMOVE_SIEVE_SCRIPT, crate::sieve::remove)
        .serve(endpoints::VACATION, crate::sieve::vacation)
        .serve(endpoints::SET_VACATION, crate::sieve::set_vacation)
        .serve(endpoints::END_VACATION, crate::sieve::end_vacation)
}

/// A router that checks the types of each handler against its endpoint.
struct Routes(Router<Context>);

impl Routes {
    /// Compiled once for each endpoint, so it only erases the handler's type.
    fn serve<P: ?Sized, Q, R: Serialize + 'static, Arguments, H: Serves<P, Q, R, Arguments>>(
        self,
        endpoint: Endpoint<P, Q, R>,
        handler: H,
    ) -> Self {
        let handler = BoxHandler {
            has_parameter: H::HAS_PARAMETER,
            has_body: H::HAS_BODY,
            start: Box::new(move |input| respond(handler.start(input))),
        };
        self.route(endpoint.method, &endpoint.path, handler)
    }

    fn route(self, method: Method, path: &str, handler: BoxHandler) -> Self {
        let handler = Arc::new(handler);
        let handler = move |State(context): State<Context>, request: Request| handler.call(context, request);
        let method = match method {
            Method::Get => MethodFilter::GET,
            Method::Post => MethodFilter::POST,
            Method::Put => MethodFilter::PUT,
            Method::Delete => MethodFilter::DELETE,
        };
        Self(self.0.route(path, on(method, handler)))
    }
}

/// A handler without its types.
struct BoxHandler {
    has_parameter: bool,
    has_body: bool,
    start: Box<dyn Fn(Input) -> BoxFuture<'static, Response> + Send + Sync>,
}

impl BoxHandler {
    async fn call(self: Arc<Self>, context: Context, request: Request) -> Response {
        let (mut head, body) = request.into_parts();
        let mut input = Input {
            // A request that came through `Api` brings a context with its caller.
            context: head.extensions.remove::<Context>().unwrap_or(context),
            parameter: String::new(),
            body: Bytes::new(),
        };
        if self.has_parameter {
            match Path::<String>::from_request_parts(&mut head, &()).await {
                Ok(Path(parameter)) => input.parameter = parameter,
                Err(rejection) => return rejection.into_response(),
            }
        }
        if self.has_body {
            match Bytes::from_request(Request::from_parts(head, body), &()).await {
                Ok(bytes) => input.body = bytes,
                Err(rejection) => return rejection.into_response(),
            }
        }
        (self.start)(input).await
    }
}

/// The arguments of a handler. Those that it does not take are empty.
struct Input {
    context: Context,
    parameter: String,
    body: Bytes,
}

/// The future of a handler, or the reason why its request body is invalid.
type Started<R> = Result<BoxFuture<'static, Answer<R>>, AdminError>;

fn respond<R: Serialize + 'static>(started: Started<R>) -> BoxFuture<'static, Response> {
    Box::pin(async move {
        match started {
            Ok(answer) => answer.await.into_response(),
            Err(error) => error.into_response(),
        }
    })
}

/// A handler for an `Endpoint<P, Q, R>`. `Arguments` only keeps the four implementations apart.
#[diagnostic::on_unimplemented(
    message = "this handler does not fit `Endpoint<{P}, {Q}, {R}>`",
    note = "it takes `State`, then `Path<String>` and `Body` if the endpoint has them, and returns `Answer<{R}>`"
)]
trait Serves<P: ?Sized, Q, R, Arguments>: Send + Sync + 'static {
    const HAS_PARAMETER: bool = false;
    const HAS_BODY: bool = false;

    fn start(&self, input: Input) -> Started<R>;
}

impl<H, F, R> Serves<(), (), R, ()> for H
where
    H: Fn(State<Context>) -> F + Send + Sync + 'static,
    F: Future<Output = Answer<R>> + Send + 'static,
{
    fn start(&self, input: Input) -> Started<R> {
        Ok(Box::pin(self(State(input.context))))
    }
}

impl<H, F, P: ?Sized + Display, R> Serves<P, (), R, Path<()>> for H
where
    H: Fn(State<Context>, Path<String>) -> F + Send + Sync + 'static,
    F: Future<Output = Answer<R>> + Send + 'static,
{
    const HAS_PARAMETER: bool = true;

    fn start(&self, input: Input) -> Started<R> {
        Ok(Box::pin(self(State(input.context), Path(input.parameter))))
    }
}

impl<H, F, Q: DeserializeOwned, R> Serves<(), Q, R, Body<()>> for H
where
    H: Fn(State<Context>, Body<Q>) -> F + Send + Sync + 'static,
    F: Future<Output = Answer<R>> + Send + 'static,
{
    const HAS_BODY: bool = true;

    fn start(&self, input: Input) -> Started<R> {
        let body = Body::parse(&input.body)?;
        Ok(Box::pin(self(State(input.context), body)))
    }
}

impl<H, F, P: ?Sized + Display, Q: DeserializeOwned, R> Serves<P, Q, R, (Path<()>, Body<()>)> for H
where
    H: Fn(State<Context>, Path<String>, Body<Q>) -> F + Send + Sync + 'static,
    F: Future<Output = Answer<R>> + Send + 'static,
{
    const HAS_PARAMETER: bool = true;
    const HAS_BODY: bool = true;

    fn start(&self, input: Input) -> Started<R> {
        let body = Body::parse(&input.body)?;
        Ok(Box::pin(self(State(input.context), Path(input.parameter), body)))
    }
}

/// A JSON request body. Unlike axum's `Json`, it ignores the content type and fails with an [`AdminError`].
pub(crate) struct Body<T>(pub(crate) T);

impl<T: DeserializeOwned> Body<T> {
    pub(crate) fn parse(bytes: &[u8]) -> Result<Self, AdminError> {
        serde_json::from_slice(bytes)
            .map(Self)
            .map_err(crate::transfer::invalid)
    }
}

impl<T: DeserializeOwned> FromRequest<Context> for Body<T> {
    type Rejection = Response;

    async fn from_request(request: Request, context: &Context) -> Result<Self, Response> {
        let bytes = Bytes::from_request(request, context)
            .await
            .map_err(IntoResponse::into_response)?;
        Self::parse(&bytes).map_err(IntoResponse::into_response)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{UnixListener, UnixStream};

    use super::*;
    use crate::testing::site;

    #[tokio::test]
    async fn every_declared_endpoint_is_routed() {
        let (_test, Context { store, node, .. }, _) = site().await;
        let directory = tempfile::tempdir().unwrap();
        let socket = directory.path().join("admin.sock");
        let listener = UnixListener::bind(&socket).unwrap();
        tokio::spawn(crate::serve(listener, store, node, std::future::pending()));
        let request = async |method: &str, path: &str| {
            let mut stream = UnixStream::connect(&socket).await.unwrap();
            let path = path.replace(['{', '}'], "");
            let head = format!("{method} {path} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n");
            stream.write_all(head.as_bytes()).await.unwrap();
            let mut response = String::new();
            stream.read_to_string(&mut response).await.unwrap();
            response
        };
        let (unknown, wrong) = (
            handlers::not_found().await.message,
            handlers::wrong_method().await.message,
        );
        assert!(request("GET", "/v1/nothing").await.contains(&unknown));
        assert!(request("PUT", "/v1/status").await.contains(&wrong));
        for endpoint in endpoints::ALL {
            let response = request(endpoint.method.as_str(), endpoint.path).await;
            let is_routed = response.starts_with("HTTP/") && !response.contains(&unknown) && !response.contains(&wrong);
            assert!(is_routed, "{endpoint:?}: {response}");
            if !(endpoint.request_fields)().is_empty() {
                let is_refused = response.starts_with("HTTP/1.1 400") && response.contains("invalid request");
                assert!(is_refused, "{endpoint:?} without a body: {response}");
            }
        }
    }
}
