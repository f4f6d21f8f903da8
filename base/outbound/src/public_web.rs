//! Requests to URLs that a stranger or a user chose. The [client](crate::https::Client) checks their addresses.

use hyper::http::request::Builder;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use url::Url;

/// The URL without a user and a fragment, if it may be requested.
#[must_use]
pub fn target(mut url: Url) -> Option<Url> {
    // The other well-known ports speak other protocols.
    let is_web = matches!(url.scheme(), "http" | "https") && matches!(url.port(), None | Some(80 | 443 | 1024..));
    url.set_fragment(None);
    (is_web && url.set_username("").is_ok() && url.set_password(None).is_ok()).then_some(url)
}

/// Begins a request.
pub fn request(method: &str, url: &Url) -> Builder {
    // Browsers send these as they are, but `Uri` refuses some.
    let escaped = utf8_percent_encode(url.as_str(), ESCAPED);
    Builder::new().method(method).uri(escaped.to_string())
}

const ESCAPED: &AsciiSet = &CONTROLS.add(b'`').add(b'^').add(b'\\');
