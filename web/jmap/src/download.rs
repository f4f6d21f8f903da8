//! The download endpoint (RFC 8620 6.2).
//!
//! A stranger chooses the bytes, and through a link also their type and name. So a download is always an attachment
//! under a sandbox policy (see `headers.rs`), and never has a type that a page could load as a script or style sheet.

use axum::body::Body;
use axum::extract::{Path, RawQuery, State};
use axum::http::{HeaderMap, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use futures_util::stream;
use mailstore::StoreError;
use mime::Encoding;
use percent_encoding::percent_decode_str;
use serde::Deserialize;
use web::download::{Wanted, disposition, failed_condition};

use crate::blob::{self, Pieces};
use crate::concurrency::{DOWNLOADS, Permit, REQUESTS};
use crate::{Context, Problem, User, headers};

#[derive(Deserialize)]
pub(crate) struct Target {
    account: String,
    blob: String,
    #[serde(default)]
    name: String,
}

pub(crate) async fn serve(
    State(context): State<Context>,
    user: User,
    Path(target): Path<Target>,
    RawQuery(query): RawQuery,
    method: Method,
    fields: HeaderMap,
) -> Result<Response, Problem> {
    if !matches!(
        headers::text(&fields, "sec-fetch-dest"),
        None | Some("document" | "empty" | "image")
    ) {
        return Err(Problem::new(
            StatusCode::FORBIDDEN,
            "a page can embed a blob only as an image",
        ));
    }
    // A part of a part needs its parent scanned.
    let is_nested = target.blob.matches('-').count() > 1;
    let permit = context
        .concurrency
        .admit(&user, if is_nested { REQUESTS } else { DOWNLOADS })?;
    let mail = user.open(&target.account).await?;
    let tag = format!("\"{}\"", target.blob);
    let wanted = Wanted::of(&method, &fields, &tag);
    let found = match wanted {
        // A range needs the size, for which an encoded part is decoded once more.
        Some(_) => blob::open(&context, &user, &mail, &target.blob)
            .await?
            .map(|blob| (blob, Encoding::default())),
        None => blob::open_encoded(&context, &user, &mail, &target.blob).await?,
    };
    let (blob, encoding) = found.ok_or_else(|| Problem::new(StatusCode::NOT_FOUND, "no such blob"))?;
    // A browser's cache would outlast the logout.
    let caching = user.session.is_none().then_some([(header::CACHE_CONTROL, IMMUTABLE)]);
    if let Some(status) = failed_condition(&fields, &tag, None) {
        let caching = caching.filter(|_| status == StatusCode::NOT_MODIFIED);
        return Ok((status, [(header::ETAG, tag)], caching, ()).into_response());
    }
    let (status, content_range, range) = Wanted::select(wanted, blob.size());
    let blob = match status {
        StatusCode::OK => blob,
        StatusCode::PARTIAL_CONTENT => blob.slice(range),
        _ => return Ok((status, content_range, ()).into_response()),
    };
    let fields = [
        (
            header::CONTENT_TYPE,
            media_type(query.as_deref()).unwrap_or_else(|| OCTET_STREAM.to_owned()),
        ),
        (header::CONTENT_DISPOSITION, disposition(&target.name)),
        (header::ETAG, tag),
        (header::ACCEPT_RANGES, "bytes".to_owned()),
        (
            header::ACCESS_CONTROL_EXPOSE_HEADERS,
            "accept-ranges, content-range, etag".to_owned(),
        ),
    ];
    let length = encoding.is_identity().then(|| [(header::CONTENT_LENGTH, blob.size())]);
    let body = body(Pieces::new(blob, &encoding), permit);
    Ok((status, fields, content_range, length, caching, body).into_response())
}

fn body(pieces: Pieces, permit: Permit) -> Body {
    Body::from_stream(stream::try_unfold(
        (pieces, permit),
        |(mut pieces, permit)| async move {
            let piece = pieces.next_piece().await?;
            Ok::<_, StoreError>(piece.map(|piece| (piece, (pieces, permit))))
        },
    ))
}

/// The requested type, if it is safe. A `+` stands for itself, since some clients do not encode the URL's variables.
fn media_type(query: Option<&str>) -> Option<String> {
    let encoded = query?.split('&').find_map(|pair| pair.strip_prefix("type="))?;
    let requested = percent_decode_str(encoded).decode_utf8().ok()?;
    let essence = requested.split(';').next()?.trim().to_ascii_lowercase();
    // Of a list, browsers take the last type.
    let is_single = requested
        .bytes()
        .all(|byte| matches!(byte, b' '..=b'~') && byte != b',');
    let is_safe = is_single && essence.contains('/') && !ACTIVE_TYPES.iter().any(|word| essence.contains(word));
    is_safe.then(|| requested.into_owned())
}

pub(crate) const OCTET_STREAM: &str = "application/octet-stream";
const ACTIVE_TYPES: [&str; 8] = [
    "javascript",
    "ecmascript",
    "jscript",
    "livescript",
    "css",
    "wasm",
    "xsl",
    "x-mixed",
];
const IMMUTABLE: &str = "private, immutable, max-age=31536000";
