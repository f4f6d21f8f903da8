//! The options of `everpost trace`.

use clap::Args;

/// `everpost trace`
#[derive(Debug, Args)]
pub struct Trace {
    /// The envelope sender, the header's From or the user who logged in: an address, a domain, or `<>` for bounces.
    #[arg(long, visible_alias = "sender", value_name = "ADDRESS")]
    pub from: Option<String>,
    /// A recipient, alias, list or list member: an address or a domain.
    #[arg(long, visible_alias = "recipient", value_name = "ADDRESS")]
    pub to: Option<String>,
    /// The Message-ID, with or without angle brackets.
    #[arg(long, value_name = "ID", allow_hyphen_values = true)]
    pub message_id: Option<String>,
    /// An ID from a `250` reply, a Received field, the queue or the log; at least its first 8 digits.
    #[arg(long, value_name = "ID")]
    pub queue_id: Option<String>,
    /// Only messages with a matching event since then: `2h`, `7d`, `today`, `2031-05-17` or `2031-05-17 08:30` (UTC).
    #[arg(long, value_name = "TIME")]
    pub since: Option<String>,
    /// The most messages to show, newest first.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u16).range(1..=1000))]
    pub limit: u16,
}
