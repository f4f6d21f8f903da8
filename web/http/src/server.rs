//! Serves one connection, within bounds of time and size.

use std::pin::pin;
use std::time::Duration;

use axum::Router;
use axum::extract::ConnectInfo;
use axum::http::{HeaderValue, Request, header};
use core_types::BoxFuture;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::{Service, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use listener::Connection;

use crate::pace::{Paced, Socket};

/// The response to a client for whom there is no room.
pub const BUSY: &[u8] = b"HTTP/1.1 503 Service Unavailable\r\nconnection: close\r\ncontent-length: 0\r\n\r\n";

/// Answers requests until the client leaves or is too slow, or the node stops.
pub fn serve(connection: Connection, router: Router) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let Connection {
            stream,
            peer,
            shutdown,
            permit,
            ..
        } = connection;
        let router = TowerToHyperService::new(router);
        let service = service_fn(move |request: Request<Incoming>| {
            let mut request = request.map(Paced::new);
            request.extensions_mut().insert(ConnectInfo(peer));
            // Without the query, which may hold an address or a token, and without the token of a calendar feed.
            let path = match request.uri().path() {
                path if path.starts_with(FEEDS_PATH) => FEEDS_PATH,
                path => path,
            };
            let (method, path) = (request.method().clone(), path.to_owned());
            let responding = router.call(request);
            async move {
                responding.await.map(|mut response| {
                    let status = response.status().as_u16();
                    tracing::debug!(client = %peer.ip(), %method, path, status, "HTTP request");
                    let no_sniffing = HeaderValue::from_static("nosniff");
                    response
                        .headers_mut()
                        .insert(header::X_CONTENT_TYPE_OPTIONS, no_sniffing);
                    response
                })
            }
        });
        let serving = http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(HEADER_TIMEOUT)
            .max_header_size(HEADER_BYTES_MAX)
            .max_buf_size(2 * HEADER_BYTES_MAX)
            .serve_connection(
                TokioIo::new(Paced::new(Socket {
                    stream,
                    _permit: permit,
                })),
                service,
            )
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

const FEEDS_PATH: &str = "/dav/feeds/";
/// The time for a request's line and header fields, which is also how long a connection may be idle.
pub(crate) const HEADER_TIMEOUT: Duration = Duration::from_secs(30);
/// The size of a request's line and header fields. hyper also limits the fields to 100.
pub(crate) const HEADER_BYTES_MAX: usize = 32 * 1024;
