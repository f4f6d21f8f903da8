//! The admin API, over HTTP/1.1.

use std::net::IpAddr;
use std::time::Duration;

use admin_api as api;

use super::stream::{Stream, TIMEOUT};
use super::{Answer, Failure};
use crate::host::port;

/// One request and the body of its answer.
///
/// # Errors
/// [`Failure::Refused`] for any status but 2xx.
pub async fn request(node: IpAddr, method: &str, path: &str, body: &str) -> Answer<String> {
    request_within(node, method, path, body, TIMEOUT).await
}

/// The same, for what takes its time: the answer begins within so long.
///
/// # Errors
/// As [`request`].
pub async fn request_within(node: IpAddr, method: &str, path: &str, body: &str, timeout: Duration) -> Answer<String> {
    let mut stream = Stream::connect(node, port::ADMIN).await?;
    let head = format!(
        "{method} {path} HTTP/1.1\r\nHost: node\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    stream.send(head.as_bytes()).await?;
    if !stream.ready_within(timeout).await {
        return Err(Failure::Unknown(format!("{method} {path}: no answer")));
    }
    let status = stream.text_line().await?;
    let mut length = None;
    loop {
        let line = stream.text_line().await?.to_ascii_lowercase();
        if let Some(value) = line.strip_prefix("content-length:") {
            length = value.trim().parse().ok();
        }
        if line.is_empty() {
            break;
        }
    }
    let body = match length {
        Some(length) => stream.octets(length).await?,
        None => stream.rest().await?,
    };
    let body = String::from_utf8_lossy(&body).into_owned();
    if status.split(' ').nth(1).is_some_and(|code| code.starts_with('2')) {
        Ok(body)
    } else {
        Err(Failure::Refused(format!("{status}: {body}")))
    }
}

/// Has everything tried now that waits in the queues: how much there was. What is being tried goes on.
///
/// # Errors
/// [`Failure`]; some of it may be tried.
pub async fn retry_queue(node: IpAddr) -> Answer<usize> {
    let page = request(node, "POST", "/v1/queue/search", "{\"limit\":1000}").await?;
    let page: api::QueuePage = parse(&page)?;
    let waiting = page.entries.into_iter();
    let waiting = waiting.filter(|entry| entry.state != api::QueueState::UnderWay);
    let order = api::QueueControl {
        action: api::QueueAction::Retry,
        entries: waiting.map(|entry| (entry.group, entry.id)).collect(),
    };
    if order.entries.is_empty() {
        return Ok(0);
    }
    let body = serde_json::to_string(&order).map_err(|error| Failure::Protocol(error.to_string()))?;
    let done: api::QueueControlled = parse(&request(node, "POST", "/v1/queue/control", &body).await?)?;
    usize::try_from(done.done).map_err(|error| Failure::Protocol(error.to_string()))
}

/// `lost confirm`.
///
/// # Errors
/// As [`request`].
pub async fn confirm_rollbacks(node: IpAddr) -> Answer<()> {
    let sites = request(node, "GET", "/v1/rolled-back-sites", "").await?;
    for site in parse::<Vec<api::lost::RolledBackSite>>(&sites)? {
        let seen = format!(r#"{{"id":"{}","until":{}}}"#, site.id, site.until);
        request(node, "POST", "/v1/rolled-back-sites/confirm", &seen).await?;
    }
    Ok(())
}

/// What a body says.
///
/// # Errors
/// It is not of that form.
pub fn parse<T: serde::de::DeserializeOwned>(body: &str) -> Answer<T> {
    serde_json::from_str(body).map_err(|error| Failure::Protocol(format!("{error}: {body}")))
}
