//! `trace`: what happened to messages.

use admin_api::endpoints;
use admin_api::trace::{TraceEvent, TraceSearch, TracedMessage, detail};
use admin_api::values::format_time;
use admin_client::Failure;
use admin_client::output::{self, count, octets, visible};

use super::Session;
use crate::cli::Trace;

impl Session {
    pub(super) async fn trace(&self, options: Trace) -> Result<(), Failure> {
        let search = TraceSearch {
            from: options.from,
            to: options.to,
            message_id: options.message_id,
            queue_id: options.queue_id,
            since: options.since,
            limit: Some(options.limit.into()),
        };
        let trace = self.client.send(endpoints::TRACE, &search).await?;
        if self.json {
            return output::json(&trace);
        }
        let messages: Vec<String> = trace.messages.iter().map(|message| lines(message).join("\n")).collect();
        match messages.is_empty() {
            true => output::line("no message matches; the trace covers up to 30 days"),
            false => output::line(&messages.join("\n\n")),
        }
        if trace.truncated {
            let shown = count(messages.len() as u64, "message");
            output::note(&format!(
                "showing {shown}; older ones match too: narrow the search, or raise --limit"
            ));
        }
        for node in &trace.incomplete {
            let warning = format!("warning: events on node {} may be missing: {}", node.node, node.reason);
            output::note(&visible(&warning));
        }
        Ok(())
    }
}

/// A heading and one row per event, then the derived messages, indented.
fn lines(message: &TracedMessage) -> Vec<String> {
    let events = &message.events;
    let has_sites = events
        .iter()
        .zip(events.iter().skip(1))
        .any(|(one, next)| one.site != next.site);
    let row = |event: &TraceEvent| {
        let node = match has_sites {
            true => format!("{} ({})", event.node, event.site),
            false => event.node.clone(),
        };
        let recipient = event.field("recipient").unwrap_or("-").to_owned();
        vec![
            format_time(event.time),
            node,
            event.event.clone(),
            recipient,
            detail(event),
        ]
    };
    let rows: Vec<_> = events.iter().map(row).collect();
    let rows = output::table_lines(&[""; 5], &rows).into_iter().skip(1);
    let below = rows.chain(message.derived.iter().flat_map(lines));
    let below = below.map(|line| format!("  {line}"));
    std::iter::once(visible(&heading(message))).chain(below).collect()
}

fn heading(message: &TracedMessage) -> String {
    let field = |name: &str| message.events.iter().find_map(|event| event.field(name));
    let sender = match message.sender.as_deref() {
        Some("") => "<>",
        sender => sender.unwrap_or("an unknown sender"),
    };
    let is_report = |event: &TraceEvent| event.event != "filtered" && event.field("action").is_some();
    let kind = if message.events.iter().any(is_report) {
        "Report"
    } else {
        "Message"
    };
    let header_from = field("header_from").filter(|from| !from.eq_ignore_ascii_case(sender));
    let parts = [
        Some(format!("{kind} from {sender}")),
        header_from.map(|from| format!("header From {from}")),
        message.message_id.as_ref().map(|id| format!("Message-ID {id}")),
        field("size").and_then(|size| size.parse().ok()).map(octets),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_reads_as_a_table_and_its_text_stays_text() {
        let message = serde_json::json!({
            "sender": "ann@a.example",
            "message_id": "<1\u{1b}[2J@a>",
            "events": [
                {"time": 0, "event": "accepted", "node": "mx1", "site": "a", "recipient": "b@b.example",
                 "client": "192.0.2.1", "protocol": "smtp", "size": "2048", "header_from": "boss@a.example"},
                {"time": 61_000, "event": "bounced", "node": "mx4", "site": "b", "recipient": "b@b.example",
                 "attempt": "2", "remote": "mx.b.example", "tls": "no", "reply": "550 {}\nno\u{202e}"},
            ],
            "derived": [{
                "sender": "",
                "events": [{"time": 61_000, "event": "scanned", "node": "mx4", "action": "failed", "blob": "00"}],
                "derived": [],
            }],
        });
        assert_eq!(
            lines(&serde_json::from_value(message).unwrap()),
            [
                "Message from ann@a.example, header From boss@a.example, Message-ID <1\\u{1b}[2J@a>, 2.0 KiB",
                "  1970-01-01 00:00:00 UTC  mx1 (a)  accepted  b@b.example  from 192.0.2.1 by smtp",
                "  1970-01-01 00:01:01 UTC  mx4 (b)  bounced   b@b.example  attempt 2 at mx.b.example without TLS: \
                 550 {}\\u{a}no\\u{202e}",
                "  Report from <>",
                "    1970-01-01 00:01:01 UTC  mx4  scanned  -  action=\"failed\"",
            ]
        );
    }
}
