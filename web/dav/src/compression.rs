//! Compresses multistatus responses as they are streamed. Objects stay as they are, since their ETags are strong.

use std::io::{self, Write};

use axum::body::{Body, HttpBody};
use axum::extract::Request;
use axum::http::{HeaderValue, StatusCode, header};
use axum::middleware::Next;
use axum::response::Response;
use flate2::Compression;
use flate2::write::GzEncoder;
use futures_util::{TryStreamExt, stream};

pub(crate) async fn compress(request: Request, next: Next) -> Response {
    let is_accepted = web::accepts_gzip(request.headers());
    let mut response = next.run(request).await;
    let is_small = response
        .body()
        .size_hint()
        .upper()
        .is_some_and(|bytes| bytes < SMALL_BYTES);
    if !is_accepted || is_small || response.status() != StatusCode::MULTI_STATUS {
        return response;
    }
    let fields = response.headers_mut();
    fields.remove(header::CONTENT_LENGTH);
    fields.insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    fields.append(header::VARY, HeaderValue::from_static("accept-encoding"));
    response.map(gzip)
}

/// A body that fails ends without gzip's trailer.
fn gzip(body: Body) -> Body {
    let start = (body.into_data_stream(), GzEncoder::new(Vec::new(), Compression::fast()));
    Body::from_stream(stream::try_unfold(Some(start), |state| async {
        let Some((mut chunks, mut encoder)) = state else {
            return io::Result::Ok(None);
        };
        let Some(chunk) = chunks.try_next().await.map_err(io::Error::other)? else {
            return Ok(Some((encoder.finish()?, None)));
        };
        encoder.write_all(&chunk)?;
        encoder.flush()?;
        Ok(Some((std::mem::take(encoder.get_mut()), Some((chunks, encoder)))))
    }))
}

/// A shorter response fits into a packet or two anyway.
const SMALL_BYTES: u64 = 2048;
