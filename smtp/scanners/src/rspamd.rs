//! The client of Rspamd's HTTP protocol: `/checkv2` and `/ping`. It speaks HTTP/1.0, so no reply is chunked.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::Value;
use tokio::io::AsyncReadExt;

use crate::Verdict;
use crate::header::Header;
use crate::wire::{Connection, Failure, Job, Scanned, ignore_close, printable, read_field, read_line, scaled, send};

/// The JSON of a reply.
const REPLY_BYTES_MAX: u64 = 512 * 1024;
/// Older versions report only the threshold for `reject`. By default it is 15, and that for `add header` is 6.
const ADD_HEADER_SHARE: f32 = 6.0 / 15.0;

#[derive(Default, Deserialize)]
#[serde(default)]
struct Reply {
    is_skipped: bool,
    action: String,
    score: Option<f32>,
    required_score: Option<f32>,
    thresholds: BTreeMap<String, Option<f32>>,
    symbols: BTreeMap<String, Symbol>,
    messages: Value,
    milter: Changes,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Symbol {
    options: Vec<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Changes {
    add_headers: Value,
    remove_headers: Value,
    reject: String,
}

pub(crate) async fn ping(connection: &mut Connection) -> Result<(), Failure> {
    send(connection, b"GET /ping HTTP/1.0\r\n\r\n").await?;
    match read_reply(connection).await? {
        body if body.starts_with(b"pong") => Ok(()),
        body => Err(Failure::unexpected(body)),
    }
}

pub(crate) async fn scan(connection: &mut Connection, job: Job<'_>) -> Result<Scanned, Failure> {
    ignore_close(job.send(connection, &request_head(job)).await)?;
    let body = read_reply(connection).await?;
    let reply: Reply = serde_json::from_slice(&body).map_err(|_| Failure::unexpected(&body))?;
    let verdict = reply.verdict().ok_or_else(|| Failure::unexpected(&body))?;
    let replacement = match reply.milter.apply(job).await {
        // The verdict matters more than the fields that describe it.
        Err(Failure::TooLarge) => None,
        header => match header? {
            Some(header) => header.replace(job, None).await?,
            None => None,
        },
    };
    Ok(Scanned { verdict, replacement })
}

fn request_head(job: Job<'_>) -> String {
    let request = job.request;
    let sender = request.sender.map_or_else(|| "<>".to_owned(), ToString::to_string);
    let mut fields = vec![
        ("Content-Length", request.message.size().to_string()),
        ("Queue-Id", printable(request.id)),
        ("MTA-Name", printable(job.hostname)),
        ("IP", request.client.to_canonical().to_string()),
        ("Helo", printable(request.hello)),
        ("From", sender),
    ];
    fields.extend(request.client_name.map(|name| ("Hostname", printable(name))));
    fields.extend(request.is_probe.then(|| ("Flags", "no_log,no_stat".to_owned())));
    fields.extend(request.user.map(|user| ("User", user.to_string())));
    fields.extend(request.recipients.iter().map(|to| ("Rcpt", to.to_string())));
    let lines: String = fields
        .iter()
        .map(|(name, value)| format!("{name}: {value}\r\n"))
        .collect();
    format!("POST /checkv2 HTTP/1.0\r\n{lines}\r\n")
}

/// The body of a 200 reply.
async fn read_reply(connection: &mut Connection) -> Result<Vec<u8>, Failure> {
    let status = read_line(connection, b'\n').await?;
    match status.strip_prefix("HTTP/1.").and_then(|rest| rest.split(' ').nth(1)) {
        Some("200") => {}
        Some("413") => return Err(Failure::TooLarge),
        Some(_) => return Err(Failure::Reported(printable(&status))),
        None => return Err(Failure::unexpected(&status)),
    }
    let length = read_field(connection, "Content-Length").await?;
    let length = length.and_then(|length| length.parse().ok()).unwrap_or(u64::MAX);
    let mut body = Vec::new();
    connection
        .take(length.min(REPLY_BYTES_MAX + 1))
        .read_to_end(&mut body)
        .await?;
    match body.len() as u64 > REPLY_BYTES_MAX {
        true => Err(Failure::Endless),
        false => Ok(body),
    }
}

impl Reply {
    fn verdict(&self) -> Option<Verdict> {
        // Rspamd also skips its rules if an early check forces an action, as GTUBE does.
        if self.is_skipped && matches!(self.action.as_str(), "" | "no action") {
            return Some(Verdict::Clean);
        }
        let score = self.score?;
        // The antivirus module's symbols are called CLAM_VIRUS and the like, and their option is the malware's name.
        let viruses = self.symbols.iter().filter(|(name, _)| name.ends_with("_VIRUS"));
        if let Some(name) = viruses.flat_map(|(_, symbol)| &symbol.options).next() {
            return Some(Verdict::Virus(printable(name)));
        }
        let text = self.messages.get("smtp_message").and_then(Value::as_str);
        let text = text.map_or_else(|| format!("score {score:.1}"), printable);
        let threshold = self.thresholds.get("add header").copied().flatten();
        let threshold = threshold.unwrap_or_else(|| self.required_score.unwrap_or_default() * ADD_HEADER_SHARE);
        Some(match (self.action.as_str(), self.milter.reject.as_str()) {
            ("discard", _) | ("reject", "discard") => Verdict::Discard(text),
            ("quarantine", _) | ("reject", "quarantine") => Verdict::Hold(text),
            ("reject", _) => Verdict::Reject(text),
            // Rspamd's greylisting says this. The action `greylist` is only a band of scores.
            ("soft reject", _) => Verdict::Defer(text),
            ("add header" | "rewrite subject", _) => scaled(score, threshold, true),
            ("", _) => return None,
            _ => scaled(score, threshold, false),
        })
    }
}

impl Changes {
    /// The header with the changes, if there are any.
    async fn apply(&self, job: Job<'_>) -> Result<Option<Header>, Failure> {
        let (removed, added) = (entries(&self.remove_headers), entries(&self.add_headers));
        if removed.is_empty() && added.is_empty() {
            return Ok(None);
        }
        let mut header = Header::read(job).await?;
        for (name, index) in removed {
            // 0 means all fields of the name, and a negative index counts from the last.
            let (name, index) = (name.as_bytes(), index.as_i64().unwrap_or_default());
            let count = header.count(name) as i64;
            let numbers = match index {
                0 => 1..=count,
                1.. => index..=index,
                _ => count + 1 + index..=count + 1 + index,
            };
            for number in numbers.rev().filter_map(|number| usize::try_from(number).ok()) {
                header.change(name, number, None)?;
            }
        }
        for (name, field) in added {
            let position = field.get("order").and_then(Value::as_u64).map(|order| order as usize);
            if let Some(value) = field.get("value").unwrap_or(field).as_str() {
                header.insert(position, name.as_bytes(), format!(" {value}").as_bytes())?;
            }
        }
        Ok(Some(header))
    }
}

/// The names and values of an object in which an array stands for several values.
fn entries(object: &Value) -> Vec<(&String, &Value)> {
    let all = object.as_object().into_iter().flatten().flat_map(|(name, value)| {
        let values = value
            .as_array()
            .map_or_else(|| std::slice::from_ref(value), Vec::as_slice);
        values.iter().map(move |value| (name, value))
    });
    all.collect()
}
