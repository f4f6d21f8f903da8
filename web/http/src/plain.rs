//! What is answered without TLS: ACME challenges, and redirects to HTTPS.

use axum::Router;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, Method, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;

use crate::{Context, Refusal, host};

/// RFC 8555 8.3.
pub(crate) fn challenges() -> Router<Context> {
    Router::new().route("/.well-known/acme-challenge/{token}", get(challenge))
}

async fn challenge(State(context): State<Context>, Path(token): Path<String>) -> Result<String, Refusal> {
    let response = acme::http_response(&context.directory, &token).await?;
    response.ok_or(Refusal::NotFound)
}

pub(crate) async fn redirect(
    State(context): State<Context>,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, Refusal> {
    let target = uri.path_and_query().map(|target| target.as_str());
    let target = target.filter(|target| target.starts_with('/')).unwrap_or("/");
    let location = context.https_url(&host(&headers)?, target).ok_or(Refusal::NotFound)?;
    // Outlook's Autodiscover follows only 302, which would turn another method into GET (RFC 9110 15.4.3).
    let status = match method {
        Method::GET | Method::HEAD => StatusCode::FOUND,
        _ => StatusCode::TEMPORARY_REDIRECT,
    };
    Ok((status, [(header::LOCATION, location)]).into_response())
}
