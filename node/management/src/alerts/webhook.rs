//! The HTTP requests to a webhook and to a heartbeat monitor.
//!
//! Alerts quote users and remote servers. That text goes only where the receiver reads no markup, and always encoded.

use admin::{AlertHeader, AlertUrl};
use axum::body::Bytes;
use axum::http::header::{AUTHORIZATION, CONTENT_TYPE};
use axum::http::request::Builder;
use axum::http::{Method, Request, Uri};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use super::notification::{Format, Notification, parameters, shorten};

/// The webhook's settings. They are secrets, so it has no `Debug`.
pub(super) struct Webhook {
    pub(super) url: String,
    pub(super) format: Option<String>,
    pub(super) header: Option<String>,
}

/// Why the settings make no request. No text quotes them.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum RequestError {
    #[error("the URL is malformed")]
    Url,
    #[error("alerts.webhook_header is malformed: set it again")]
    Header,
    #[error("the URL names no chat: set alerts.webhook to https://api.telegram.org/botTOKEN/sendMessage?chat_id=ID")]
    NoChat,
}

impl Webhook {
    pub(super) fn request(&self, notification: &Notification<'_>) -> Result<Request<Bytes>, RequestError> {
        let url = AlertUrl::parse(&self.url).ok_or(RequestError::Url)?;
        let post = start(Method::POST, &url);
        let (post, body) = match Format::choose(self.format.as_deref(), &url.uri) {
            Format::Ntfy => ntfy(post, notification),
            Format::Telegram => telegram(post, &url.uri, notification)?,
            format => (
                post.header(CONTENT_TYPE, "application/json"),
                notification.payload(format).to_string(),
            ),
        };
        let mut request = post.body(body.into()).map_err(|_| RequestError::Url)?;
        if let Some(text) = &self.header {
            let header = AlertHeader::parse(text).ok_or(RequestError::Header)?;
            request.headers_mut().insert(header.name, header.value);
        }
        Ok(request)
    }
}

pub(super) fn heartbeat(url: &str) -> Result<Request<Bytes>, RequestError> {
    let url = AlertUrl::parse(url).ok_or(RequestError::Url)?;
    start(Method::GET, &url)
        .body(Bytes::new())
        .map_err(|_| RequestError::Url)
}

fn start(method: Method, url: &AlertUrl) -> Builder {
    let request = Request::builder().method(method).uri(url.uri.clone());
    match &url.login {
        Some(login) => request.header(AUTHORIZATION, login.clone()),
        None => request,
    }
}

/// ntfy decodes RFC 2047 in header fields, so one encoded word carries any subject unchanged.
fn ntfy(post: Builder, notification: &Notification<'_>) -> (Builder, String) {
    let title = format!("=?UTF-8?B?{}?=", STANDARD.encode(notification.subject()));
    let mut post = post
        .header(CONTENT_TYPE, "text/plain; charset=utf-8")
        .header("X-Title", title);
    if notification.is_urgent() {
        post = post.header("X-Priority", "high");
    }
    (post, shorten(&notification.body()))
}

/// The Bot API does not promise to combine a query with a body, so the URL's parameters move into the form.
fn telegram(post: Builder, url: &Uri, notification: &Notification<'_>) -> Result<(Builder, String), RequestError> {
    if !parameters(url).any(|(name, value)| name == "chat_id" && !value.is_empty()) {
        return Err(RequestError::NoChat);
    }
    let kept = parameters(url).filter(|(name, _)| !TELEGRAM_RESERVED.contains(name));
    let mut form = Vec::from_iter(kept.map(|(name, value)| format!("{name}={value}")));
    let text = shorten(&notification.chat_text());
    for (name, value) in [
        ("text", text.as_str()),
        ("link_preview_options", r#"{"is_disabled":true}"#),
    ] {
        form.push(format!("{name}={}", utf8_percent_encode(value, NON_ALPHANUMERIC)));
    }
    let url = url.to_string();
    let post = post.uri(url.split('?').next().unwrap_or_default());
    Ok((
        post.header(CONTENT_TYPE, "application/x-www-form-urlencoded"),
        form.join("&"),
    ))
}

/// The parameters that we set, and those that would make markup of the text.
const TELEGRAM_RESERVED: [&str; 4] = ["text", "link_preview_options", "parse_mode", "entities"];
