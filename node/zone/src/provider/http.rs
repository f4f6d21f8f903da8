//! Requests to a provider: authorization, paging, and errors that never show the key.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use outbound::https::{self, Request, Response};
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use super::{Provider, UpdateError};
use crate::Zones;

/// For one request.
const TIMEOUT: Duration = Duration::from_secs(15);
/// All responses of one session. Cost: a few times this much memory for each domain that is being updated.
const SESSION_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Each response counts as at least this much, which bounds the number of requests.
const RESPONSE_BYTES_MIN: usize = 4096;
/// The pause after a response with status 429, in seconds: if it names none, and at most.
const PAUSE_DEFAULT: u64 = 60;
const PAUSE_MAX: u64 = 3600;
/// Characters of a response that an error shows.
const EXCERPT_CHARS_MAX: usize = 300;

pub(crate) struct Http {
    client: https::Client,
    pub(crate) endpoint: String,
    pub(super) secret: String,
    /// The word before the token in `Authorization`.
    pub(super) scheme: &'static str,
    received_bytes: AtomicUsize,
}

impl Http {
    pub(crate) fn new(zones: &Zones, provider: &Provider, usual_endpoint: &str) -> Result<Self, UpdateError> {
        Ok(Self {
            client: zones.https(TIMEOUT, SESSION_BYTES_MAX)?,
            endpoint: provider.endpoint.as_deref().unwrap_or(usual_endpoint).to_owned(),
            secret: provider.secret.clone(),
            scheme: "Bearer",
            received_bytes: AtomicUsize::new(0),
        })
    }

    /// A response of any status but 429 is a success.
    pub(crate) async fn send(
        &self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: String,
    ) -> Result<Response<Bytes>, UpdateError> {
        let mut request = Request::builder()
            .method(method)
            .uri(format!("{}{path}", self.endpoint));
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let request = request.body(body.into()).map_err(|_| UpdateError::Malformed)?;
        let response = self.client.send(request).await.map_err(|error| match error {
            https::Error::Dns(_) | https::Error::Connect(..) | https::Error::Tls(_) => {
                UpdateError::Unreachable(error.to_string())
            }
            _ => UpdateError::Other(error.to_string()),
        })?;
        let size = response.body().len().max(RESPONSE_BYTES_MIN);
        if self.received_bytes.fetch_add(size, Ordering::Relaxed) + size > SESSION_BYTES_MAX {
            return Err(format!("its responses exceed {SESSION_BYTES_MAX} bytes").into());
        }
        if response.status() == 429 {
            let seconds = response
                .headers()
                .get("retry-after")
                .and_then(|value| value.to_str().ok()?.parse().ok());
            return Err(UpdateError::Throttled(Duration::from_secs(
                seconds.unwrap_or(PAUSE_DEFAULT).clamp(1, PAUSE_MAX),
            )));
        }
        Ok(response)
    }

    /// Turns a status other than 2xx into an error.
    pub(super) fn accept(&self, method: &str, response: Response<Bytes>) -> Result<Response<Bytes>, UpdateError> {
        let status = response.status().as_u16();
        let detail = || format!("HTTP {status}: {}", excerpt(response.body(), &self.secret));
        match status {
            200..300 => Ok(response),
            401 | 403 => Err(UpdateError::Unauthorized(detail())),
            404 if method == "GET" => Err(UpdateError::NoZone),
            _ => Err(format!("it answers {}", detail()).into()),
        }
    }

    /// A request with the token, and with a JSON body unless that is null.
    pub(super) async fn call(&self, method: &str, path: &str, body: Value) -> Result<Response<Bytes>, UpdateError> {
        let authorization = format!("{} {}", self.scheme, self.secret);
        let headers = [
            ("authorization", authorization.as_str()),
            ("accept", "application/json"),
            ("content-type", "application/json"),
        ];
        let body = if body.is_null() {
            String::new()
        } else {
            body.to_string()
        };
        self.accept(method, self.send(method, path, &headers, body).await?)
    }

    pub(super) async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, UpdateError> {
        decode(&self.call("GET", path, Value::Null).await?)
    }

    /// All items of a list whose pages have `Link` fields (RFC 8288). Only a link's query is used, so the token goes to
    /// no other server.
    pub(super) async fn get_linked<T: DeserializeOwned>(&self, path: &str, first: &str) -> Result<Vec<T>, UpdateError> {
        let (mut items, mut next) = (Vec::new(), Some(first.to_owned()));
        while let Some(query) = next {
            let response = self.call("GET", &format!("{path}?{query}"), Value::Null).await?;
            items.extend(decode::<Vec<T>>(&response)?);
            let fields = response.headers().get_all("link").into_iter();
            next = fields
                .filter_map(|field| field.to_str().ok())
                .flat_map(|field| field.split('<'))
                .find_map(|link| {
                    let (url, parameters) = link.split_once('>')?;
                    parameters.contains("next").then_some(url.split_once('?')?.1.to_owned())
                });
        }
        Ok(items)
    }
}

pub(super) fn decode<T: DeserializeOwned>(response: &Response<Bytes>) -> Result<T, UpdateError> {
    serde_json::from_slice(response.body()).map_err(|_| UpdateError::Malformed)
}

/// The start of a response as one line, without the key, which some servers repeat.
pub(super) fn excerpt(body: &[u8], secret: &str) -> String {
    let parts = secret.split(':').filter(|part| !part.is_empty());
    let text = parts.fold(String::from_utf8_lossy(body).into_owned(), |text, part| {
        text.replace(part, "***")
    });
    let visible = text.trim().chars().map(|c| if c.is_control() { ' ' } else { c });
    visible.take(EXCERPT_CHARS_MAX).collect()
}

/// Splits a value of a zone file into JSON fields. The last field is text, and has all the rest.
pub(super) fn split_fields(value: &str, names: &[&str]) -> Map<String, Value> {
    let mut words = value.splitn(names.len(), ' ');
    let field = |name: &&str| {
        let word = words.next().unwrap_or_default();
        let number = word.parse::<u16>().ok().filter(|_| names.last() != Some(name));
        let unquoted = word.strip_prefix('"').and_then(|word| word.strip_suffix('"'));
        (
            (*name).to_owned(),
            number.map_or_else(|| unquoted.unwrap_or(word).into(), Value::from),
        )
    };
    names.iter().map(field).collect()
}

/// The reverse of [`split_fields`], for an API whose host names are absolute with or without the final dot.
pub(super) fn join_fields(kind: &str, object: &Value, names: &[&str]) -> String {
    let word = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    with_final_dot(
        kind,
        Vec::from_iter(names.iter().filter_map(|name| object.get(name)).map(word)).join(" "),
    )
}

/// Marks the host name that ends a value as absolute.
pub(super) fn with_final_dot(kind: &str, value: String) -> String {
    match matches!(kind, "CNAME" | "MX" | "NS" | "PTR" | "SRV") && !value.ends_with(['.', '@']) {
        true => value + ".",
        false => value,
    }
}
