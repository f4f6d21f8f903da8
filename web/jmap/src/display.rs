//! The extension `urn:everpost:params:jmap:display`: sanitised HTML. See `docs/design/html-mail.md`.

use std::collections::BTreeMap;

use axum::body::Body;
use axum::extract::{Path, RawQuery, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use mime::Structure;
use serde_json::{Value, json};
use tokio::sync::Semaphore;

use crate::concurrency::REQUESTS;
use crate::{Context, Problem, User, blob, headers, outgoing};

pub(crate) const CAPABILITY: &str = "urn:everpost:params:jmap:display";

/// Bounds the memory and the threads that sanitising takes. Further requests wait.
static JOBS: Semaphore = Semaphore::const_new(4);

pub(crate) fn capability(host: &str) -> Value {
    json!({
        "htmlUrl": format!("https://{host}/jmap/html/{{accountId}}/{{blobId}}?images={{images}}"),
        "sanitizeUrl": format!("https://{host}/jmap/sanitize"),
    })
}

/// Serves an HTML part as a document for a frame.
pub(crate) async fn document(
    State(context): State<Context>,
    user: User,
    Path((account, part_id)): Path<(String, String)>,
    RawQuery(query): RawQuery,
    fields: HeaderMap,
) -> Result<Response, Problem> {
    let allows_remote = match query.as_deref() {
        None | Some("images=local") => false,
        // A link from elsewhere is not the user's consent.
        Some("images=remote") => !matches!(
            headers::text(&fields, "sec-fetch-site"),
            Some("cross-site" | "same-site")
        ),
        Some(_) => return Err(Problem::new(StatusCode::BAD_REQUEST, "images must be local or remote")),
    };
    let not_found = || Problem::new(StatusCode::NOT_FOUND, "no such HTML part");
    let (message_id, index) = part_id.rsplit_once('-').ok_or_else(not_found)?;
    let index: usize = index.parse().map_err(|_| not_found())?;
    let mail = user.open(&account).await?;
    let permit = context.concurrency.admit(&user, REQUESTS)?;
    let (body, structure) = blob::open_part(&context, &user, &mail, &part_id)
        .await?
        .ok_or_else(not_found)?;
    let body = body.read_all().await?;
    let download = format!("/jmap/download/{account}/{message_id}");
    let own_origin = format!("https://{}", headers::text(&fields, header::HOST).unwrap_or_default());
    let html = run(&context, move || {
        let part = structure
            .parts
            .get(index)
            .filter(|part| part.content_type.is("text", "html"))?;
        let html = mime::decode_body(&body, &part.encoding, part.charset());
        let parts = part_urls(&structure, index, &download);
        Some(sanitize::document(
            &html,
            sanitize::Images {
                parts,
                allows_remote,
                own_origin,
            },
        ))
    });
    let html = html.await.ok_or_else(not_found)?;
    let policy = format!("{POLICY}{}", if allows_remote { " https: http:" } else { "" });
    let response = outgoing::response("text/html; charset=utf-8", html, permit);
    Ok(([(header::CONTENT_SECURITY_POLICY, policy)], DOCUMENT_FIELDS, response).into_response())
}

/// Sanitises the request's body for an editor.
pub(crate) async fn fragment(State(context): State<Context>, user: User, body: Body) -> Result<Response, Problem> {
    let permit = context.concurrency.admit(&user, REQUESTS)?;
    let html = axum::body::to_bytes(body, FRAGMENT_BYTES_MAX).await;
    let html = html.map_err(|_| Problem::new(StatusCode::PAYLOAD_TOO_LARGE, "the HTML is larger than 32 MiB"))?;
    Ok(run(&context, move || {
        let response = json!({ "html": sanitize::fragment(&String::from_utf8_lossy(&html)) });
        outgoing::response("application/json", response.to_string(), permit)
    })
    .await)
}

async fn run<T: Send + 'static>(context: &Context, job: impl FnOnce() -> T + Send + 'static) -> T {
    // The job holds the permit, since it goes on if the client disconnects.
    let permit = JOBS.acquire().await;
    context.blocking(move || (job(), permit)).await.0
}

/// The download URL for each Content-ID. Of equal ids, the first after the HTML part counts.
///
/// The URLs name no type. A browser then recognises raster images by their content, and never SVG.
fn part_urls(structure: &Structure, html_index: usize, download: &str) -> BTreeMap<String, String> {
    let mut urls = BTreeMap::new();
    for (index, part) in structure
        .parts
        .iter()
        .enumerate()
        .cycle()
        .skip(html_index)
        .take(structure.parts.len())
    {
        if let Some(id) = &part.content_id {
            let id = String::from_utf8_lossy(id).trim().trim_matches(['<', '>']).to_owned();
            urls.entry(id).or_insert_with(|| format!("{download}-{index}/image"));
        }
    }
    urls
}

const FRAGMENT_BYTES_MAX: usize = 32 * 1024 * 1024;

/// It repeats the frame's sandbox for a document that is opened directly.
const POLICY: &str = "sandbox allow-same-origin allow-popups allow-popups-to-escape-sandbox allow-modals; \
    default-src 'none'; base-uri 'none'; form-action 'none'; frame-ancestors 'self'; style-src 'unsafe-inline'; \
    img-src 'self' data:";

const DOCUMENT_FIELDS: [(&str, &str); 2] = [("referrer-policy", "no-referrer"), ("x-dns-prefetch-control", "off")];
