//! Conditional and partial downloads (RFC 9110 13 and 14).
//!
//! Content has a strong entity tag. A client can set a file's date, so a date never validates a range.

use std::cmp::Ordering;
use std::ops::Range;

use axum::http::{HeaderMap, HeaderName, Method, StatusCode, header};
use http_range_header::{ParsedRanges, parse_range_header};

/// The part of a blob that a request asks for.
pub struct Wanted(ParsedRanges);

type ContentRange = [(HeaderName, String); 1];

impl Wanted {
    /// `None` for the whole blob. RFC 9110 14.2 lets a server ignore a field that is invalid or has several ranges.
    pub fn of(method: &Method, fields: &HeaderMap, tag: &str) -> Option<Self> {
        let is_current = fields.get(header::IF_RANGE).is_none_or(|known| known == tag);
        let ranges = parse_range_header(fields.get(header::RANGE)?.to_str().ok()?).ok()?;
        (*method == Method::GET && is_current && ranges.len() == 1).then_some(Self(ranges))
    }

    /// The status of the response, its `Content-Range` field, and the bytes to send.
    #[must_use]
    pub fn select(wanted: Option<Self>, size: u64) -> (StatusCode, Option<ContentRange>, Range<u64>) {
        let field = |range: &str| Some([(header::CONTENT_RANGE, format!("bytes {range}/{size}"))]);
        match wanted.map(|wanted| wanted.within(size)) {
            Some(None) => (StatusCode::RANGE_NOT_SATISFIABLE, field("*"), 0..0),
            Some(Some(range)) if !range.is_empty() => {
                let field = field(&format!("{}-{}", range.start, range.end - 1));
                (StatusCode::PARTIAL_CONTENT, field, range)
            }
            _ => (StatusCode::OK, None, 0..size),
        }
    }

    /// `None` if it cannot be satisfied. Only an empty blob has an empty range.
    fn within(&self, size: u64) -> Option<Range<u64>> {
        let ranges = self.0.validate(size).ok()?;
        Some(ranges.first().map_or(0..0, |range| *range.start()..*range.end() + 1))
    }
}

/// The status for a condition that is false (RFC 9110 13.2.2). `modified` is in seconds since 1970.
pub fn failed_condition(fields: &HeaderMap, tag: &str, modified: Option<i64>) -> Option<StatusCode> {
    let lists = |name: HeaderName, weak_prefix: &str| {
        let mut tags = fields.get(name)?.to_str().ok()?.split(',').map(str::trim);
        Some(tags.any(|known| known == "*" || known.strip_prefix(weak_prefix).unwrap_or(known) == tag))
    };
    let compare = |name: HeaderName| {
        let date = httpdate::parse_http_date(fields.get(name)?.to_str().ok()?).ok()?;
        let seconds = i64::try_from(date.duration_since(std::time::UNIX_EPOCH).ok()?.as_secs()).ok()?;
        Some(modified?.cmp(&seconds))
    };
    let is_unmodified = || compare(header::IF_UNMODIFIED_SINCE).map(Ordering::is_le);
    if lists(header::IF_MATCH, "").or_else(is_unmodified) == Some(false) {
        return Some(StatusCode::PRECONDITION_FAILED);
    }
    let is_known = || compare(header::IF_MODIFIED_SINCE).map(Ordering::is_le);
    (lists(header::IF_NONE_MATCH, "W/").or_else(is_known) == Some(true)).then_some(StatusCode::NOT_MODIFIED)
}
