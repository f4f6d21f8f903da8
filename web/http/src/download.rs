//! Sends bytes that a user has chosen, so that no browser runs them in our origin.

mod range;

use std::ops::Range;

use axum::BoxError;
use axum::body::{Body, Bytes};
use axum::http::{HeaderMap, Method, header};
use axum::response::{IntoResponse, Response};
use core_types::calendar::UtcTime;
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt, TryStreamExt};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

pub use self::range::{Wanted, failed_condition};

/// A stored file, which a browser saves and never shows.
pub struct Attachment<'a> {
    /// Its name.
    pub name: &'a str,
    /// Its strong entity tag, without quotes.
    pub etag: &'a str,
    /// Its length.
    pub size: u64,
    /// The time of its last change, in seconds since 1970.
    pub modified: i64,
}

impl Attachment<'_> {
    /// Answers GET or HEAD, with its conditions and range. An error in the first piece is returned; a later one breaks
    /// the connection.
    pub async fn respond<E: Into<BoxError> + Send + 'static>(
        &self,
        method: &Method,
        fields: &HeaderMap,
        read: impl FnOnce(Range<u64>) -> BoxStream<'static, Result<Bytes, E>>,
    ) -> Result<Response, E> {
        let (mut response, range) = self.head(method, fields);
        if method != Method::HEAD && !range.is_empty() {
            let mut pieces = read(range);
            let first = pieces.try_next().await?;
            *response.body_mut() = Body::from_stream(stream::iter(first.map(Ok)).chain(pieces));
        }
        Ok(response)
    }

    fn head(&self, method: &Method, fields: &HeaderMap) -> (Response, Range<u64>) {
        let (tag, size) = (format!("\"{}\"", self.etag), self.size);
        if let Some(status) = failed_condition(fields, &tag, Some(self.modified)) {
            return ((status, [(header::ETAG, tag)], ()).into_response(), 0..0);
        }
        let (status, content_range, range) = Wanted::select(Wanted::of(method, fields, &tag), size);
        let of_file = [
            (header::CONTENT_LENGTH, (range.end - range.start).to_string()),
            (header::CONTENT_DISPOSITION, disposition(self.name)),
            (header::LAST_MODIFIED, http_date(self.modified)),
            (header::ETAG, tag),
        ];
        let fixed = [
            ("content-type", media_type(self.name)),
            ("accept-ranges", "bytes"),
            ("cache-control", "private, no-cache, no-transform"),
            (
                "content-security-policy",
                "default-src 'none'; frame-ancestors 'none'; sandbox",
            ),
            ("cross-origin-resource-policy", "same-origin"),
        ];
        ((status, content_range, of_file, fixed, ()).into_response(), range)
    }
}

/// The type of a file by its name. It is never one that a browser runs, such as that of HTML, SVG, a script or a style.
#[must_use]
pub fn media_type(name: &str) -> &'static str {
    match name
        .rsplit_once('.')
        .unwrap_or_default()
        .1
        .to_ascii_lowercase()
        .as_str()
    {
        "csv" => "text/csv",
        "docx" => "application/vnd.openxmlformats-officedocument.wordprocessingml.document",
        "gif" => "image/gif",
        "jpeg" | "jpg" => "image/jpeg",
        "mp3" => "audio/mpeg",
        "mp4" => "video/mp4",
        "odp" => "application/vnd.oasis.opendocument.presentation",
        "ods" => "application/vnd.oasis.opendocument.spreadsheet",
        "odt" => "application/vnd.oasis.opendocument.text",
        "pdf" => "application/pdf",
        "png" => "image/png",
        "pptx" => "application/vnd.openxmlformats-officedocument.presentationml.presentation",
        "txt" => "text/plain",
        "webp" => "image/webp",
        "xlsx" => "application/vnd.openxmlformats-officedocument.spreadsheetml.sheet",
        "zip" => "application/zip",
        _ => "application/octet-stream",
    }
}

/// RFC 9110 5.6.7.
#[must_use]
pub fn http_date(seconds: i64) -> String {
    let time = UtcTime::from_unix_seconds(seconds);
    let UtcTime { weekday, day, year, .. } = time;
    format!(
        "{weekday}, {day:02} {} {year:04} {} GMT",
        time.month_name(),
        time.time_of_day()
    )
}

/// Whether a character could make a file's name a path, or hide its extension.
#[must_use]
pub fn is_misleading(character: char) -> bool {
    let is_bidi =
        matches!(character, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    is_bidi || character.is_control() || matches!(character, '/' | '\\')
}

/// RFC 6266 4.
#[must_use]
pub fn disposition(name: &str) -> String {
    let name = name.replace(is_misleading, "_");
    let ascii = name.replace(
        |character: char| !character.is_ascii() || matches!(character, '"' | '%'),
        "_",
    );
    if ascii == name {
        return format!("attachment; filename=\"{name}\"");
    }
    format!(
        "attachment; filename=\"{ascii}\"; filename*=UTF-8''{}",
        utf8_percent_encode(&name, ESCAPED)
    )
}

const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'.').remove(b'-').remove(b'_');
