//! Serves one connection, within bounds of time and size.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::ConnectInfo;
use axum::http::{HeaderValue, Request, StatusCode, header};
use core_types::BoxFuture;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::{Service, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use listener::{Connection, Permit};

use crate::outgoing::Outgoing;
use crate::pace::{Paced, Socket};

tokio::task_local! {
    /// The connection of the request that is being handled.
    pub(crate) static CONNECTION: Arc<Permit>;
}

/// The response to a client for whom there is no room.
pub const BUSY: &[u8] = b"HTTP/1.1 503 Service Unavailable\r\nconnection: close\r\ncontent-length: 0\r\n\r\n";

/// Answers requests until the client leaves or is too slow, or the node stops.
pub fn serve(connection: Connection, router: Router, budget: &memory::Budget) -> BoxFuture<'static, ()> {
    let client = budget.client();
    Box::pin(async move {
        let Connection {
            stream,
            peer,
            shutdown,
            permit,
            ..
        } = connection;
        let permit = Arc::new(permit);
        let for_requests = Arc::clone(&permit);
        let socket = Paced::new(
            Socket {
                stream,
                _permit: permit,
            },
            client.clone(),
        );
        let router = TowerToHyperService::new(router);
        let service = service_fn(move |request: Request<Incoming>| {
            let mut request = request.map(|body| Paced::new(body, client.clone()));
            let reserved = client.request();
            request.extensions_mut().insert(ConnectInfo(peer));
            // Without the query, which may hold an address or a token, and without the token of a feed or link.
            let path = match request.uri().path() {
                path if path.starts_with(FEEDS_PATH) => FEEDS_PATH,
                path if path.starts_with(LINKS_PATH) => LINKS_PATH,
                path => path,
            };
            let (method, path) = (request.method().clone(), path.to_owned());
            let responding = CONNECTION.scope(Arc::clone(&for_requests), router.call(request));
            async move {
                reserved.clone().scope(responding).await.map(|mut response| {
                    let status = response.status().as_u16();
                    let forwarded = response.extensions().get::<ConnectInfo<std::net::SocketAddr>>();
                    let client = forwarded.map_or(peer, |client| client.0);
                    tracing::debug!(client = %client.ip(), %method, path, status, "HTTP request");
                    let no_sniffing = HeaderValue::from_static("nosniff");
                    response
                        .headers_mut()
                        .insert(header::X_CONTENT_TYPE_OPTIONS, no_sniffing);
                    if !response.status().is_informational() {
                        response
                            .headers_mut()
                            .insert("keep-alive", HeaderValue::from_static(KEEP_ALIVE));
                    }
                    if response.status() == StatusCode::SERVICE_UNAVAILABLE {
                        response
                            .headers_mut()
                            .entry(header::RETRY_AFTER)
                            .or_insert_with(|| RETRY_SECONDS.into());
                    }
                    Outgoing::wrap(response, reserved)
                })
            }
        });
        let serving = http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(HEADER_TIMEOUT)
            .max_header_size(HEADER_BYTES_MAX)
            .max_buf_size(2 * HEADER_BYTES_MAX)
            .serve_connection(TokioIo::new(socket), service)
            .with_upgrades();
        let mut serving = pin!(serving);
        let ended = tokio::select! {
            biased;
            ended = serving.as_mut() => ended,
            () = shutdown.stopped() => {
                serving.as_mut().graceful_shutdown();
                serving.await
            }
        };
        if let Err(error) = ended {
            tracing::debug!(client = %peer.ip(), %error, "HTTP connection failed");
        }
    })
}

/// Long enough for an election.
const RETRY_SECONDS: u32 = 5;
const FEEDS_PATH: &str = "/dav/feeds/";
const LINKS_PATH: &str = "/s/";
/// The time for a request's line and header fields, which is also how long a connection may be idle.
pub(crate) const HEADER_TIMEOUT: Duration = Duration::from_secs(30);
/// A little less than that. Otherwise Thunderbird 153 writes to a connection that is closed, and does not repeat a PUT.
const KEEP_ALIVE: &str = "timeout=25";
/// The size of a request's line and header fields. hyper also limits the fields to 100.
pub(crate) const HEADER_BYTES_MAX: usize = 32 * 1024;
