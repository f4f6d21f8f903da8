//! The URLs and the header field of the alerts' HTTP requests. They are secrets, so the types have no `Debug`.

use axum::http::{HeaderName, HeaderValue, Uri};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use percent_encoding::percent_decode_str;

/// The URL of a webhook or a heartbeat.
pub struct AlertUrl {
    /// Without the login, which must reach neither the `Host` field nor an error message.
    pub uri: Uri,
    /// The login, as the value of an `Authorization` field.
    pub login: Option<HeaderValue>,
}

impl AlertUrl {
    /// `None` unless the text is an `http` or `https` URL.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (scheme, rest) = text.split_once("://")?;
        let (authority, target) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
        let (login, server) = match authority.rsplit_once('@') {
            Some((login, server)) => (Some(basic(login)?), server),
            None => (None, authority),
        };
        let uri: Uri = format!("{scheme}://{server}{target}").parse().ok()?;
        let authority = uri.authority()?;
        let has_valid_port = authority.as_str() == authority.host() || authority.port_u16().is_some();
        let is_http = matches!(uri.scheme_str(), Some("http" | "https"));
        (is_http && has_valid_port && !authority.host().is_empty()).then_some(Self { uri, login })
    }
}

/// A header field that the administrator adds.
pub struct AlertHeader {
    /// Its name.
    pub name: HeaderName,
    /// Its value.
    pub value: HeaderValue,
}

impl AlertHeader {
    /// `None` unless the text is `NAME: VALUE` on one line, in ASCII.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (name, value) = text.split_once(':').filter(|_| text.is_ascii())?;
        let value = Some(value.trim_matches([' ', '\t'])).filter(|value| !value.is_empty())?;
        Some(Self {
            name: name.parse().ok()?,
            value: value.parse().ok()?,
        })
    }

    /// Whether the field describes the connection or the body, and so would break the request.
    pub(crate) fn is_reserved(&self) -> bool {
        RESERVED.contains(&self.name.as_str())
    }
}

/// RFC 7617 2: the user has no colon, and neither part has a control character. The password may be missing.
fn basic(login: &str) -> Option<HeaderValue> {
    let (user, password) = login.split_once(':').unwrap_or((login, ""));
    let [user, password] = [user, password].map(|part| Vec::from_iter(percent_decode_str(part)));
    let pair = [user.as_slice(), password.as_slice()].join(&b':');
    if login.is_empty() || user.contains(&b':') || pair.iter().any(u8::is_ascii_control) {
        return None;
    }
    format!("Basic {}", STANDARD.encode(pair)).parse().ok()
}

const RESERVED: [&str; 10] = [
    "connection",
    "content-encoding",
    "content-length",
    "content-type",
    "expect",
    "host",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
];
