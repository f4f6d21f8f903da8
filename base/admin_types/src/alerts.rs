//! The settings of alerts and quota warnings, and the result of a test alert.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::settings::{Definition, Scope, Unset, ValueType};
use crate::values::clean_address;

/// The result of a test alert at one destination.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AlertTested {
    /// A mail address, `webhook` or `heartbeat`.
    pub destination: String,
    /// Why it was not accepted there.
    pub error: Option<String>,
}

/// The items of [`TO`] or [`IGNORE`].
pub fn list_items(text: &str) -> impl Iterator<Item = String> {
    let items = text.split([',', ';', '\n']).map(clean_address);
    items.filter(|item| !item.is_empty())
}

/// The recipients.
pub const TO: Definition = Definition {
    name: "alerts.to",
    scope: Scope::Cluster,
    value: ValueType::Text("mail addresses, with commas between"),
    default: Unset::Means("none"),
    secret: false,
    help: "Who gets alerts by mail. Include an address outside this cluster.",
    guide: "operations/alerts.md#mail",
};

/// The webhook.
pub const WEBHOOK: Definition = Definition {
    name: "alerts.webhook",
    value: ValueType::Text(
        "a URL that starts with `https://` or `http://`, and may have `USER:PASSWORD@` before the host",
    ),
    secret: true,
    help: "The URL to which alerts are posted, such as the incoming webhook of a chat channel.",
    guide: "operations/alerts.md#webhook",
    ..TO
};

/// The webhook's payload.
pub const WEBHOOK_FORMAT: Definition = Definition {
    name: "alerts.webhook_format",
    value: ValueType::OneOf(&["text", "discord", "teams", "ntfy", "telegram", "json"]),
    default: Unset::Means("`discord`, `teams`, `ntfy` or `telegram` for their URLs, otherwise `text`"),
    secret: false,
    help: "The payload that the webhook expects.",
    ..WEBHOOK
};

/// A header field of the webhook's requests.
pub const WEBHOOK_HEADER: Definition = Definition {
    name: "alerts.webhook_header",
    value: ValueType::Text("one HTTP header field in ASCII, such as `Authorization: Bearer TOKEN`"),
    help: "A header field that is sent to the webhook, usually with an access token.",
    guide: "operations/alerts.md#logins-and-tokens",
    ..WEBHOOK
};

/// The URL of an external monitor.
pub const HEARTBEAT: Definition = Definition {
    name: "alerts.heartbeat",
    help: "A URL that the cluster requests every minute, so that an external monitor notices a total failure.",
    guide: "operations/alerts.md#heartbeat",
    ..WEBHOOK
};

/// The interval of reminders.
pub const REMIND_AFTER: Definition = Definition {
    name: "alerts.remind_after",
    value: ValueType::Seconds { min: 60 },
    default: Unset::Number(24 * 3600),
    help: "The time between reminders of a problem that lasts.",
    guide: "operations/alerts.md#what-is-sent",
    ..TO
};

/// The problems that are accepted.
pub const IGNORE: Definition = Definition {
    name: "alerts.ignore",
    value: ValueType::Text("health codes such as `FEW_COPIES`, with commas between"),
    help: "The problems that cause no alert. `everpost status` still shows them.",
    guide: "operations/alerts.md#what-is-sent",
    ..TO
};

/// The switch for warnings to users.
pub const QUOTA_WARNINGS: Definition = Definition {
    name: "quota.warnings",
    value: ValueType::Switch,
    default: Unset::Means("on"),
    help: "Whether users get a message when their account reaches 80% and 95% of its quota.",
    guide: "operations/alerts.md#quota-warnings",
    ..TO
};
