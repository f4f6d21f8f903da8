//! The wording of a notification, and the payloads of webhooks.

use admin_api::Health;
use axum::http::Uri;
use core_types::calendar::UtcTime;
use serde_json::{Value, json};

use super::ledger::{Alert, State};

/// One message about any number of events. Without any it is a test.
pub(super) struct Notification<'a> {
    pub(super) domain: &'a str,
    /// The most urgent first.
    pub(super) alerts: &'a [Alert],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Format {
    /// Only the key `text`, because Google Chat refuses unknown keys.
    Text,
    Discord,
    /// An Adaptive Card.
    Teams,
    /// Plain text, with the subject and the priority in header fields.
    Ntfy,
    /// The form of the Bot API's `sendMessage`.
    Telegram,
    /// The text, and the events for a program.
    Json,
}

impl Format {
    pub(super) fn choose(setting: Option<&str>, url: &Uri) -> Self {
        // With a template, ntfy wants JSON.
        let has_template = parameters(url).any(|(name, _)| matches!(name, "tpl" | "template" | "x-template"));
        let host = format!(".{}", url.host().unwrap_or_default().to_lowercase());
        let is_in = |domains: &[&str]| domains.iter().any(|domain| host.ends_with(domain));
        match setting {
            Some("discord") => Self::Discord,
            Some("teams") => Self::Teams,
            Some("ntfy") => Self::Ntfy,
            Some("telegram") => Self::Telegram,
            Some("json") => Self::Json,
            None if is_in(&[".ntfy.sh"]) && !has_template => Self::Ntfy,
            None if is_in(&[".api.telegram.org"]) => Self::Telegram,
            None if is_in(&[".discord.com", ".discordapp.com"]) && !url.path().ends_with("/slack") => Self::Discord,
            None if is_in(&[".logic.azure.com", ".powerplatform.com", ".webhook.office.com"]) => Self::Teams,
            _ => Self::Text,
        }
    }
}

impl Notification<'_> {
    pub(super) fn subject(&self) -> String {
        let summary = match self.alerts {
            [] => "TEST".to_owned(),
            [only] => title(only),
            [first, rest @ ..] => format!("{} and {} more", title(first), rest.len()),
        };
        format!("[Everpost {}] {summary}", self.domain)
    }

    pub(super) fn body(&self) -> String {
        if self.alerts.is_empty() {
            return "An administrator sent this test. Alerts about the mail server will arrive here.\n".to_owned();
        }
        self.alerts.iter().map(paragraph).collect::<Vec<_>>().join("\n")
    }

    /// The body after the cluster's name, for a chat without subjects.
    pub(super) fn chat_text(&self) -> String {
        format!("[Everpost {}] {}", self.domain, self.body())
    }

    /// Whether an error is still open.
    pub(super) fn is_urgent(&self) -> bool {
        let mut alerts = self.alerts.iter();
        alerts.any(|alert| alert.is_open() && alert.severity == Health::Error)
    }

    /// The body for a format that is JSON.
    pub(super) fn payload(&self, format: Format) -> Value {
        // Checks quote remote servers, and Slack reads angle brackets as links and mentions.
        let text = shorten(&self.chat_text().replace('<', "‹").replace('>', "›"));
        match format {
            Format::Text | Format::Ntfy | Format::Telegram => json!({ "text": text }),
            Format::Discord => json!({ "content": text, "allowed_mentions": { "parse": [] } }),
            Format::Teams => {
                let block = |line: &str| json!({ "type": "TextBlock", "text": line, "wrap": true });
                let blocks: Vec<Value> = text.lines().filter(|line| !line.is_empty()).map(block).collect();
                let card = json!({ "type": "AdaptiveCard", "version": "1.2", "body": blocks });
                let attachment = json!({ "contentType": "application/vnd.microsoft.card.adaptive", "content": card });
                json!({ "type": "message", "attachments": [attachment] })
            }
            Format::Json => {
                let alerts: Vec<Value> = self.alerts.iter().map(to_json).collect();
                json!({ "text": text, "domain": self.domain, "alerts": alerts })
            }
        }
    }
}

/// Cuts a text to the size that every chat service takes.
pub(super) fn shorten(text: &str) -> String {
    let mut text = text.trim_end().to_owned();
    if text.len() > CHAT_BYTES_MAX {
        text.truncate(text.floor_char_boundary(CHAT_BYTES_MAX));
        text += "…\nRun `everpost status` for the rest.";
    }
    text
}

/// The names and values in a URL's query, still encoded.
pub(super) fn parameters(url: &Uri) -> impl Iterator<Item = (&str, &str)> {
    let pairs = url.query().unwrap_or_default().split('&');
    pairs.filter_map(|pair| pair.split_once('='))
}

fn title(alert: &Alert) -> String {
    let label = match (alert.event.state, alert.severity) {
        (State::Firing, Health::Error) => "ERROR",
        (State::Firing, _) => "WARNING",
        (State::Reminder, _) => "REMINDER",
        (State::Resolved, _) => "RESOLVED",
    };
    match alert.key.split_once(':') {
        Some((code, subject)) => format!("{label} {code} ({})", subject.replacen('/', " ", 1)),
        None => format!("{label} {}", alert.code),
    }
}

fn paragraph(alert: &Alert) -> String {
    let (title, since) = (title(alert), time(alert.since));
    if !alert.is_open() {
        let (until, problem) = (time(alert.event.time), alert.lines.first().map_or("", String::as_str));
        return format!("{title}\nAll clear since {until}. The problem, from {since}, was: {problem}\n");
    }
    let mut text = format!("{title}, since {since}\n{}\n", alert.lines.join("\n"));
    if alert.is_flapping() {
        text += "This problem keeps returning. Its all-clear follows after an hour without it.\n";
    }
    text
}

fn to_json(alert: &Alert) -> Value {
    json!({
        "key": alert.key,
        "code": alert.code,
        "state": alert.event.state,
        "severity": alert.severity,
        "message": alert.lines.join("\n"),
        "since": alert.since,
        "time": alert.event.time,
    })
}

fn time(millis: u64) -> String {
    let at = UtcTime::from_unix_seconds(i64::try_from(millis / 1000).unwrap_or_default());
    format!(
        "{}-{:02}-{:02} {:02}:{:02} UTC",
        at.year, at.month, at.day, at.hour, at.minute
    )
}

/// Discord takes 2,000 characters.
const CHAT_BYTES_MAX: usize = 1900;
