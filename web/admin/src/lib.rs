//! The admin listener: the API with bearer tokens, its OpenAPI description, and the checks in front of the console.
//!
//! The API ignores cookies and sends no CORS fields, so pages of other sites cannot use it.
//!
//! Not here: sockets and TLS (`listener`); authorization and audit (`admin`); pages and sessions (`console`, `login`).

mod api;
mod checks;
mod framing;
mod json;
mod openapi;

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use admin::{AdminError, Kind};
use admin_api::local::Service;
use axum::Router;
use axum::body::to_bytes;
use axum::extract::{ConnectInfo, Request};
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use core_types::{BoxFuture, Clock};
use directory::{Directory, Networks};
use listener::{Connection, ServerTls};
use tower::ServiceExt;

pub use checks::restrict;

/// The server behind the admin listener.
pub struct Server {
    /// The admin API.
    pub api: Arc<dyn Service>,
    /// The pages, which get every path outside the API.
    pub console: Router,
    /// Where the tokens and the cluster's host names are.
    pub directory: Directory,
    /// The time by which tokens expire.
    pub clock: Arc<dyn Clock>,
    /// Where refused tokens are recorded.
    pub audit: audit::Log,
    /// The clients that are served; all, if it is empty.
    pub networks: Networks,
    /// The reverse proxies that name their clients.
    pub proxies: web::Proxies,
    /// The configured host names, in lower case.
    pub names: Vec<String>,
    /// The certificates, whose names are accepted too.
    pub tls: Arc<ServerTls>,
    /// The node's memory budget, which the console's forms use.
    pub request_memory: memory::Budget,
}

impl Server {
    /// Serves one connection.
    pub fn serve(self: Arc<Self>, mut connection: Connection) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let (proxies, head) = (self.proxies.clone(), framing::RawHead::default());
            connection.stream = head.watch(connection.stream);
            let budget = self.request_memory.clone();
            let (directory, tls) = (self.directory.clone(), Arc::clone(&self.tls));
            let handler = move |ConnectInfo(peer): ConnectInfo<SocketAddr>, request: Request| async move {
                let response = if head.has_two_lengths(request.method()) {
                    let text = "the request has more than one Content-Length or Transfer-Encoding field";
                    let refusal = refuse(StatusCode::BAD_REQUEST, text);
                    ([(header::CONNECTION, "close")], refusal).into_response()
                } else {
                    Box::pin(self.respond(peer.ip().to_canonical(), request)).await
                };
                head.clear();
                response
            };
            web::serve(
                connection,
                proxies.in_front_of(web::with_hsts(Router::new().fallback(handler), directory, tls)),
                &budget,
            )
            .await;
        })
    }

    async fn respond(&self, peer: IpAddr, request: Request) -> Response {
        let (head, mut body) = request.into_parts();
        let mut response = match self.refusal(peer, &head).await {
            Some(refusal) => refusal,
            None if head.uri.path().starts_with("/v1/") => self.call(peer, head, &mut body).await,
            None if head.uri.path() == "/openapi.json" => openapi::respond(&head.method),
            None => {
                let request = Request::from_parts(head, std::mem::take(&mut body));
                self.console.clone().oneshot(request).await.into_response()
            }
        };
        // With a body left unread, hyper would close a connection that the client means to use again.
        if to_bytes(body, REFUSED_BYTES_MAX).await.is_err() {
            response = ([(header::CONNECTION, "close")], response).into_response();
        }
        let headers = response.headers_mut();
        let no_store = HeaderValue::from_static("no-store");
        headers.entry(header::CACHE_CONTROL).or_insert(no_store);
        response
    }
}

/// A failure in the API's format.
fn refuse(status: StatusCode, message: &str) -> Response {
    let kind = match status.as_u16() {
        401 | 403 | 421 => Kind::NotAllowed,
        404 => Kind::NoSuchObject,
        _ => Kind::Usage,
    };
    (status, AdminError::new(kind, message)).into_response()
}

/// RFC 9110 15.5.6.
fn wrong_method(allowed: &str) -> Response {
    let refusal = refuse(StatusCode::METHOD_NOT_ALLOWED, "method not allowed for this resource");
    ([(header::ALLOW, allowed)], refusal).into_response()
}

/// How much of a refused body is read to keep its connection.
const REFUSED_BYTES_MAX: usize = 64 * 1024;
