//! Discards the rest of a refused request's body.
//!
//! Many clients read no response until they have sent everything. They would see a reset connection instead of the
//! error (RFC 9112 9.6).

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use axum::http::header;
use axum::middleware::Next;
use axum::response::Response;
use futures_util::{StreamExt, stream};
use parking_lot::Mutex;

/// The middleware for routes that may refuse a request before they read its body.
pub async fn discard_unread(request: Request, next: Next) -> Response {
    if request.method().is_safe() || request.headers().contains_key(header::EXPECT) {
        return next.run(request).await;
    }
    let (head, body) = request.into_parts();
    let body = Arc::new(Mutex::new(body.into_data_stream()));
    let [first, mut rest] =
        [Arc::clone(&body), body].map(|body| stream::poll_fn(move |task| body.lock().poll_next_unpin(task)));
    let response = next.run(Request::from_parts(head, Body::from_stream(first))).await;
    if !response.status().is_success() {
        let discard = async move { while let Some(Ok(_)) = rest.next().await {} };
        tokio::spawn(tokio::time::timeout(LINGER_TIME, discard));
    }
    response
}

const LINGER_TIME: Duration = Duration::from_secs(30);
