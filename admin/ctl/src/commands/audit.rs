//! `audit`: searches and verifies the audit log, and exports it one page at a time.

use std::io::{self, Write};

use admin_api::audit::{AuditEntry, AuditOutcome, AuditProblem, AuditSearch};
use admin_api::endpoints;
use admin_api::values::format_time;
use admin_client::{Exit, Failure, output};

use super::Session;
use crate::cli::Audit;

impl Session {
    pub(super) async fn audit(&self, options: Audit) -> Result<(), Failure> {
        if options.verify {
            return self.verify_audit().await;
        }
        if options.text.as_deref() == Some("verify") {
            output::note("searching for the word \"verify\"; to verify the log, run `everpost audit --verify`");
        }
        let is_export = options.csv || self.json;
        let mut left = options.limit.unwrap_or(if is_export { u32::MAX } else { TABLE_ROWS }) as usize;
        let mut search = AuditSearch {
            actor: options.actor,
            action: options.action,
            object: options.object,
            tenant: options.tenant,
            outcome: options.outcome.as_deref().and_then(AuditOutcome::named),
            text: options.text,
            since: options.since,
            before: options.before,
            ..AuditSearch::default()
        };
        let mut rows = Vec::new();
        while left > 0 {
            search.limit = Some(left);
            let page = self.client.send(endpoints::SEARCH_AUDIT, &search).await?;
            left = page
                .next
                .as_ref()
                .map_or(0, |_| left.saturating_sub(page.entries.len()));
            let is_first = std::mem::replace(&mut search.after, page.next).is_none();
            if !is_export {
                rows.extend(page.entries.iter().map(row));
                continue;
            }
            let bytes = match options.csv {
                true => Ok(as_csv(&page.entries, is_first)),
                false => as_json(&page.entries, is_first, left == 0),
            };
            match bytes.and_then(|bytes| io::stdout().write_all(&bytes)) {
                Ok(()) => {}
                Err(error) if error.kind() == io::ErrorKind::BrokenPipe => break,
                Err(error) => return Err(Failure::new(Exit::Failed, format!("cannot write the export: {error}"))),
            }
        }
        if !is_export {
            let headings = ["TIME", "ACTOR", "FROM", "ACTION", "OBJECT", "OUTCOME", "DETAIL"];
            output::table(&headings, &rows, "no entry matches");
            if search.after.is_some() {
                output::note("older entries match too: narrow the search, or raise --limit");
            }
        }
        Ok(())
    }

    async fn verify_audit(&self) -> Result<(), Failure> {
        let result = self.client.call(endpoints::VERIFY_AUDIT).await?;
        if self.json {
            output::json(&result)?;
        } else {
            let row = |it: &AuditProblem| {
                vec![
                    it.node.clone(),
                    format_time(it.time),
                    it.problem.clone(),
                    it.segment.clone(),
                ]
            };
            let rows = Vec::from_iter(result.problems.iter().map(row));
            output::line(&format!(
                "Entries:        {} ({} without a hash)",
                result.entries, result.unchained
            ));
            output::line(&format!(
                "Compared:       {}",
                output::count(result.nodes.len() as u64, "node")
            ));
            for node in &result.unchecked {
                output::line(&format!("Not compared:   {}", output::visible(node)));
            }
            output::table(
                &["NODE", "BEGINS", "PROBLEM", "SEGMENT"],
                &rows,
                "no change or loss found",
            );
        }
        let (exit, text) = match (result.problems.is_empty(), result.unchecked.is_empty()) {
            (false, _) => (Exit::Failed, "the audit log was changed, or has lost entries"),
            (_, false) => (Exit::TryAgain, "not all nodes were compared: repeat the command later"),
            _ => return Ok(()),
        };
        // A message in the failure would add a second JSON document.
        output::note(text);
        Err(Failure::new(exit, ""))
    }
}

fn row(entry: &AuditEntry) -> Vec<String> {
    let source = serde_json::json!(entry.source);
    let address = entry.address.map(|address| format!(" {address}")).unwrap_or_default();
    let detail = match &entry.detail {
        Some(detail) => detail.clone(),
        None if !entry.old.is_null() => format!("{} -> {}", entry.old, entry.new),
        None if !entry.new.is_null() => entry.new.to_string(),
        None => String::new(),
    };
    vec![
        format_time(entry.time),
        shorten(&entry.actor, NAME_CHARS),
        format!(
            "{}{address}",
            entry
                .protocol
                .as_deref()
                .or_else(|| source.as_str())
                .unwrap_or_default()
        ),
        match entry.count {
            1 => entry.action.clone(),
            count => format!("{} x{count}", entry.action),
        },
        shorten(&entry.object, NAME_CHARS),
        entry.outcome.as_str().to_owned(),
        shorten(&detail, DETAIL_CHARS),
    ]
}

fn shorten(text: &str, chars_max: usize) -> String {
    let rest = text.chars().nth(chars_max).map(|_| '…');
    text.chars().take(chars_max).chain(rest).collect()
}

fn as_csv(entries: &[AuditEntry], is_first: bool) -> Vec<u8> {
    let heading = is_first.then(|| AuditEntry::COLUMNS.map(str::to_owned).to_vec());
    let visible = |entry: &AuditEntry| entry.cells().iter().map(|cell| output::visible(cell)).collect();
    let rows = heading.into_iter().chain(entries.iter().map(visible));
    String::from_iter(rows.map(|cells| admin_api::csv::row(&cells))).into()
}

/// A part of an array with one entry on each line.
fn as_json(entries: &[AuditEntry], is_first: bool, is_last: bool) -> io::Result<Vec<u8>> {
    let mut text = String::from(if is_first { "[" } else { "" });
    for (index, entry) in entries.iter().enumerate() {
        text.push_str(if is_first && index == 0 { "\n" } else { ",\n" });
        text.push_str(&serde_json::to_string(entry)?);
    }
    text.push_str(if is_last { "\n]\n" } else { "" });
    Ok(text.into())
}

const TABLE_ROWS: u32 = 50;
const NAME_CHARS: usize = 50;
const DETAIL_CHARS: usize = 160;
