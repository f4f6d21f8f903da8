//! Finds and parses the reports in the mailboxes of the designated address.
//!
//! Nothing is parsed during delivery, so a hostile attachment costs only the administrator's command its time.

use std::collections::BTreeSet;
use std::time::Duration;

use admin_types::reports::{ReceivedReports, Report, ReportSearch, UnreadableReport};
use admin_types::values::{parse_time, trim};
use core_types::{BoxFuture, Domain, Uid};
use directory::Recipient;
use mailstore::AccountMail;
use mime::{Kind, Part};
use state::rows::MessageRow;
use tokio::time::{Instant, timeout_at};

use crate::{Error, Reports, archive, dmarc, tls};

/// The latest UIDs of each mailbox that are looked at.
const UIDS_MAX: u32 = 10_000;
/// The messages that one search looks at.
const MESSAGES_MAX: usize = 10_000;
/// The attachments of one message that are tried.
const ATTACHMENTS_MAX: usize = 3;
/// The time for reading messages in one search.
const SEARCH_TIME: Duration = Duration::from_secs(30);

impl Reports {
    /// The received reports, newest first.
    ///
    /// # Errors
    /// [`Error`].
    pub fn received<'a>(&'a self, search: &'a ReportSearch) -> BoxFuture<'a, Result<ReceivedReports, Error>> {
        Box::pin(async move {
            let usage = |option: &str, why: &dyn std::fmt::Display| Error::Usage(format!("{option}: {why}"));
            let (now, id) = (self.parts.store.clock().now().0, search.id.as_deref());
            let since = search.since.as_deref().map(|text| parse_time(text, now)).transpose();
            let since = since.map_err(|why| usage("--since", &why))?.unwrap_or(0);
            let domain = search
                .domain
                .as_deref()
                .map(|text| Domain::parse(trim(text).trim_end_matches('.')));
            let domain = domain.transpose().map_err(|why| usage("--domain", &why))?;
            let id = id.map(|id| trim(id).to_ascii_lowercase());

            let (mail, mut found) = (self.mailboxes().await?, ReceivedReports::default());
            let mut messages: Vec<MessageRow> = Vec::new();
            for mailbox in mail.mailboxes().await? {
                let first = mailbox.uid_next.0.saturating_sub(UIDS_MAX).max(1);
                let mut rows = mail.messages(mailbox.guid, Uid(first), UIDS_MAX as usize).await?;
                rows.retain(|row| row.internal_date.0 >= since);
                found.truncated |= first > 1 && rows.first().is_some_and(|row| row.uid.0 == first);
                rows.retain(|row| id.as_ref().is_none_or(|id| *id == id_of(row)));
                messages.extend(rows);
                messages.sort_by_key(|row| std::cmp::Reverse(row.internal_date));
                found.truncated |= messages.len() > MESSAGES_MAX;
                messages.truncate(MESSAGES_MAX);
            }
            let (deadline, mut seen) = (Instant::now() + SEARCH_TIME, BTreeSet::new());
            for row in messages {
                let read = timeout_at(deadline, self.read(&mail, &row)).await;
                let Some(read) = read.ok().filter(|_| Instant::now() < deadline) else {
                    found.truncated = true;
                    break;
                };
                let received = row.internal_date.0;
                match read {
                    Ok(Some(mut report)) if domain.as_ref().is_none_or(|domain| domain.as_str() == report.domain) => {
                        (report.id, report.received) = (id_of(&row), received);
                        if id.is_none() {
                            report.rows = Vec::new();
                        }
                        // Senders repeat reports, and users copy messages.
                        let names = [&report.organization, &report.report_id, &report.domain].map(String::clone);
                        if seen.insert((report.kind, names, report.begin)) {
                            found.reports.push(report);
                        }
                    }
                    Ok(_) => {}
                    Err(reason) => found.unreadable.push(UnreadableReport {
                        id: id_of(&row),
                        received,
                        reason,
                    }),
                }
            }
            Ok(found)
        })
    }

    /// The mail of the first account behind the address.
    async fn mailboxes(&self) -> Result<AccountMail, Error> {
        let (store, address) = (&self.parts.store, self.address().await?);
        let accounts = match store.directory().recipient(&address).await? {
            Recipient::Known { accounts, .. } => accounts,
            _ => Vec::new(),
        };
        let Some(account) = accounts.first() else {
            let text = format!("{address} (reports.address) leads to no account: run `everpost account add {address}`");
            return Err(Error::NotConfigured(text));
        };
        let mail = store.account(account);
        mail.sync().await?;
        Ok(mail)
    }

    /// The first report in a message; `None` if no attachment looks like one.
    async fn read(&self, mail: &AccountMail, row: &MessageRow) -> Result<Option<Report>, String> {
        let structure = mail.structure(row).await.map_err(|error| error.to_string())?;
        let parts: Vec<Part> = structure
            .parts
            .into_iter()
            .filter(may_be_report)
            .take(ATTACHMENTS_MAX)
            .collect();
        let mut result = Ok(None);
        for part in parts {
            if part.body_bytes() > archive::EXPANDED_BYTES_MAX as u64 {
                result = Err(format!("it is larger than {} MiB", archive::EXPANDED_BYTES_MAX >> 20));
                continue;
            }
            let message = mail.open(row).await.map_err(|error| error.to_string())?;
            let bytes = message.read_all(part.body_start..part.end).await;
            let bytes = bytes.map_err(|error| error.to_string())?;
            let parsed = self.blocking(move || parse(&mime::decode_transfer(&bytes, &part.encoding).bytes));
            result = parsed.await.map(Some);
            if result.is_ok() {
                break;
            }
        }
        result
    }
}

/// The start of the blob's hash, by which `everpost trace --queue-id` finds the message too.
fn id_of(row: &MessageRow) -> String {
    row.blob.to_string().chars().take(12).collect()
}

fn may_be_report(part: &Part) -> bool {
    let name = part
        .disposition
        .as_ref()
        .and_then(|disposition| disposition.parameter_text("filename"));
    let name = name.or_else(|| part.content_type.parameter_text("name"));
    let name = name.unwrap_or_default().to_ascii_lowercase();
    let has_name = [".gz", ".zip", ".xml", ".json"].iter().any(|end| name.ends_with(end));
    let has_type = matches!(
        part.content_type.sub.as_str(),
        "gzip" | "x-gzip" | "zip" | "x-zip-compressed" | "xml" | "tlsrpt+gzip" | "tlsrpt+json"
    );
    part.kind == Kind::Leaf && (has_name || has_type)
}

/// Parses an attachment.
pub(crate) fn parse(bytes: &[u8]) -> Result<Report, String> {
    let expanded = archive::expand(bytes)?;
    let text = String::from_utf8_lossy(&expanded);
    match text.trim_start_matches('\u{feff}').trim_start() {
        xml if xml.starts_with('<') => dmarc::parse(xml),
        json if json.starts_with('{') => tls::parse(json),
        _ => Err("it is neither XML nor JSON".to_owned()),
    }
}
