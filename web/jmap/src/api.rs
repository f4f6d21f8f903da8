//! The API endpoint: reads and checks a request, and encodes its response (RFC 8620 3.1 and 3.6.1).

use std::io::Write;

use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::Response;
use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use futures_util::StreamExt;
use jmap_proto::{JsonError, Request};
use serde_json::Value;

use crate::concurrency::{Permit, REQUESTS};
use crate::{Call, Context, Problem, User, capabilities, headers, outgoing, session};

pub(crate) async fn serve(
    State(context): State<Context>,
    user: User,
    fields: HeaderMap,
    body: Body,
) -> Result<Response, Problem> {
    let content_type = headers::text(&fields, header::CONTENT_TYPE).and_then(|value| value.split(';').next());
    if !content_type.is_some_and(|value| value.trim().eq_ignore_ascii_case("application/json")) {
        return Err(Problem::request("notJSON", "Content-Type must be application/json"));
    }
    let permit = context.concurrency.admit(&user, REQUESTS)?;
    let request = parse_json(&context, read(body, headers::content_length(&fields)).await?).await?;
    let (response, permit) = execute(&context, &user, request, permit).await?;
    let compress = headers::text(&fields, header::ACCEPT_ENCODING).is_some_and(accepts_gzip);
    let mut response = context.blocking(move || encode(&response, compress, permit)).await;
    if let Some(session) = &user.session {
        session.renew(response.headers_mut()).await;
    }
    Ok(response)
}

pub(crate) async fn parse_json(context: &Context, text: Bytes) -> Result<Value, Problem> {
    let parsed = match text.len() {
        ..SMALL_BYTES => jmap_proto::parse_json(&text),
        _ => context.blocking(move || jmap_proto::parse_json(&text)).await,
    };
    parsed.map_err(|error| match error {
        JsonError::Syntax(_) => Problem::request("notJSON", error),
        JsonError::TooManyValues => Problem {
            detail: error.to_string(),
            ..Problem::limit("maxSizeRequest")
        },
    })
}

/// Turns a Request object into its Response object. The caller holds the permit until that is sent.
pub(crate) async fn process(context: &Context, user: &User, request: Value) -> Result<(Value, Permit), Problem> {
    execute(context, user, request, context.concurrency.admit(user, REQUESTS)?).await
}

async fn execute(context: &Context, user: &User, request: Value, permit: Permit) -> Result<(Value, Permit), Problem> {
    let request = check(request)?;
    let state = session::state(&session::accounts(user).await?);
    let calls = Call::run(context.clone(), user.clone(), request);
    // A task of its own, so that a client that disconnects does not stop a method between two writes.
    let task = tokio::spawn(async move { (calls.await, permit) });
    let failed = |_| {
        Problem::new(
            StatusCode::INTERNAL_SERVER_ERROR,
            "internal error; see the server's log",
        )
    };
    let (mut response, permit) = task.await.map_err(failed)?;
    response.insert("sessionState".to_owned(), state.into());
    Ok((response.into(), permit))
}

fn check(request: Value) -> Result<Request, Problem> {
    if !request.is_object() {
        return Err(Problem::request("notRequest", "the request must be an object"));
    }
    let request: Request = serde_json::from_value(request).map_err(|error| Problem::request("notRequest", error))?;
    if let Some(unknown) = request.using.iter().find(|uri| !capabilities::is_known(uri)) {
        return Err(Problem::request(
            "unknownCapability",
            format!("{unknown} is not supported"),
        ));
    }
    if request.method_calls.len() > CALLS_MAX {
        return Err(Problem::limit("maxCallsInRequest"));
    }
    // Each reference to a creation id makes a copy of its value.
    if request
        .created_ids
        .iter()
        .flatten()
        .any(|(_, id)| id.len() > ID_BYTES_MAX)
    {
        return Err(Problem::request(
            "notRequest",
            format!("an id in createdIds exceeds {ID_BYTES_MAX} octets"),
        ));
    }
    Ok(request)
}

async fn read(body: Body, declared: u64) -> Result<Bytes, Problem> {
    let (mut pieces, mut text) = (body.into_data_stream(), Vec::new());
    while declared.max(text.len() as u64) <= REQUEST_BYTES_MAX as u64 {
        let Some(piece) = pieces.next().await else {
            return Ok(text.into());
        };
        text.extend_from_slice(&piece.map_err(|error| Problem::new(StatusCode::BAD_REQUEST, error))?);
    }
    Err(Problem::limit("maxSizeRequest"))
}

/// RFC 9110 12.5.3.
fn accepts_gzip(accepted: &str) -> bool {
    accepted.split(',').any(|item| {
        let (coding, weight) = item.split_once(';').unwrap_or((item, "q=1"));
        coding.trim().eq_ignore_ascii_case("gzip") && weight.contains(|digit| matches!(digit, '1'..='9'))
    })
}

fn encode(response: &Value, compress: bool, permit: Permit) -> Response {
    let (content_type, text) = ("application/json", response.to_string());
    if compress && text.len() >= SMALL_BYTES {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        if let Ok(compressed) = encoder.write_all(text.as_bytes()).and_then(|()| encoder.finish()) {
            let mut response = outgoing::response(content_type, compressed, permit);
            response
                .headers_mut()
                .insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
            return response;
        }
    }
    outgoing::response(content_type, text, permit)
}

/// `maxSizeRequest`.
pub(crate) const REQUEST_BYTES_MAX: usize = 10 << 20;
/// `maxCallsInRequest`.
pub(crate) const CALLS_MAX: usize = 64;
/// RFC 8620 1.2.
pub(crate) const ID_BYTES_MAX: usize = 255;
/// Shorter JSON is worth neither compression nor another thread.
const SMALL_BYTES: usize = 4096;
