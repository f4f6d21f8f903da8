//! `hold` and `daily-report`. Everything that comes from a message is escaped before it is printed.

use std::collections::BTreeSet;

use admin_api::daily_report::ReportDay;
use admin_api::endpoints;
use admin_api::hold::{self as api, HeldContent, HeldMessage, HoldAction, HoldControl, HoldPage, HoldSearch};
use admin_api::values::format_time;
use admin_client::output::{self, count, octets, visible};
use admin_client::{Exit, Failure};
use serde::Serialize;
use tokio::time::Instant;

use super::Session;
use super::groups::PROGRESS_EVERY;
use crate::cli::{DailyReport, Hold, HoldFilter, HoldSelection};

/// The messages that one id, or the filter, selected.
type Selected = (api::HoldFilter, HoldPage);

/// The result of `hold release` and `hold delete`.
#[derive(Debug, Default, Serialize)]
struct Outcome {
    /// The messages that were selected.
    total: u64,
    /// Those that this command released or deleted.
    done: u64,
    /// The messages with a virus that a release by filter left held.
    skipped_viruses: u64,
    /// The ids that selected nothing, or whose messages somebody else handled first.
    not_held: Vec<String>,
    /// Why messages may still be held.
    errors: Vec<String>,
    /// The exit code of the first request that failed as a whole.
    #[serde(skip)]
    exit: Option<Exit>,
}

impl Session {
    pub(super) async fn hold(&self, command: Hold) -> Result<(), Failure> {
        match command {
            Hold::List { filter, limit, after } => {
                let search = HoldSearch {
                    filter: filter_of(filter, None),
                    limit: Some(limit.into()),
                    after,
                };
                self.list_held(&search).await
            }
            Hold::Show { id } => {
                let content = self.client.call(endpoints::SHOW_HELD.at(id.as_str())).await?;
                if self.json {
                    return output::json(&content);
                }
                output::line(&content_lines(&content).join("\n"));
                Ok(())
            }
            Hold::Release(selection) => self.control_held(HoldAction::Release, selection).await,
            Hold::Delete(selection) => {
                output::warn_of_short_age(selection.filter.before.as_deref());
                self.control_held(HoldAction::Delete, selection).await
            }
        }
    }

    pub(super) async fn daily_report(&self, command: DailyReport) -> Result<(), Failure> {
        let (endpoint, today) = match command {
            DailyReport::Show { today } => (endpoints::SHOW_DAILY_REPORT, today),
            DailyReport::Send { today } => (endpoints::SEND_DAILY_REPORT, today),
        };
        let report = self.client.send(endpoint, &ReportDay { today }).await?;
        if self.json {
            return output::json(&report);
        }
        let to = report.to.as_deref().unwrap_or("nobody; set daily_report.to");
        match command {
            DailyReport::Show { .. } => output::line(&format!("To: {}\n\n{}", visible(to), report.text.trim_end())),
            DailyReport::Send { .. } => {
                output::line(&visible(&format!("the report on {} is queued for {to}", report.day)))
            }
        }
        Ok(())
    }

    async fn list_held(&self, search: &HoldSearch) -> Result<(), Failure> {
        let page = self.client.send(endpoints::SEARCH_HELD, search).await?;
        if self.json {
            return output::json(&page);
        }
        let rows: Vec<_> = page.messages.iter().map(row).collect();
        output::table(&HEADINGS, &rows, "no held mail matches");
        if let Some(next) = &page.next {
            let (shown, total) = (rows.len(), page.total);
            output::note(&format!("{shown} of {total} messages; the next page: --after {next}"));
        }
        if let Some(warning) = unconfirmed(&page) {
            output::note(&format!("warning: {warning}"));
        }
        Ok(())
    }

    async fn control_held(&self, action: HoldAction, selection: HoldSelection) -> Result<(), Failure> {
        let (mut outcome, selected) = self.select_held(action, &selection).await?;
        let verb = match action {
            HoldAction::Release => "released",
            HoldAction::Delete => "deleted",
        };
        let (consent, total) = (selection.consent, outcome.total);
        let needs_consent = action == HoldAction::Delete || selection.ids.is_empty();
        let messages = selected.iter().flat_map(|(_, page)| &page.messages);
        if consent.dry_run && self.json {
            output::json(&serde_json::json!({ "total": total, "first": messages.collect::<Vec<_>>() }))?;
        } else if consent.dry_run || (needs_consent && total > 0) {
            output::note(&plan(verb, total, messages));
        }
        if consent.dry_run {
            return outcome.into_result();
        }
        let answer = total.to_string();
        output::confirm(
            !needs_consent || total == 0 || consent.yes,
            &answer,
            &format!("nothing was {verb}"),
        )?;
        for selected in selected {
            self.control_selected(action, selected, &mut outcome).await;
        }
        if self.json {
            output::json(&outcome)?;
        } else {
            output::line(&format!("{} {verb}", count(outcome.done, "message")));
        }
        if outcome.done < total && outcome.errors.is_empty() {
            let others = total - outcome.done;
            output::note(&format!(
                "{others} of {total} were released or deleted by somebody else meanwhile"
            ));
        }
        outcome.into_result()
    }

    async fn select_held(
        &self,
        action: HoldAction,
        selection: &HoldSelection,
    ) -> Result<(Outcome, Vec<Selected>), Failure> {
        if selection.ids.is_empty() && !selection.all && selection.filter == HoldFilter::default() {
            let text = "select messages with ids, a filter such as --sender ADDRESS, or --all";
            return Err(Failure::new(Exit::Usage, text));
        }
        // Senders are forged, so a release by sender or time must not deliver a virus along with the wanted mail.
        let skips_viruses =
            action == HoldAction::Release && selection.ids.is_empty() && selection.filter.reason.is_none();
        let (mut outcome, mut selected) = (Outcome::default(), Vec::new());
        for filter in filters(selection, skips_viruses) {
            let id = filter.id.clone();
            let search = HoldSearch {
                filter,
                limit: Some(PLAN_MESSAGES),
                after: None,
            };
            let page = self.client.send(endpoints::SEARCH_HELD, &search).await?;
            if skips_viruses && search.filter.reason.as_deref() == Some(VIRUS) {
                outcome.skipped_viruses = page.total;
                continue;
            }
            // All entries of a message are in one group.
            if id.is_none() || page.total == 0 {
                match unconfirmed(&page) {
                    Some(error) => outcome.errors.push(error),
                    None => outcome.not_held.extend(id),
                }
            }
            outcome.total += page.total;
            selected.push((search.filter, page));
        }
        outcome.errors.dedup();
        if outcome.skipped_viruses > 0 {
            let skipped = count(outcome.skipped_viruses, "message");
            output::note(&format!(
                "skipping {skipped} with a virus; only an id or --reason virus releases one"
            ));
        }
        Ok((outcome, selected))
    }

    async fn control_selected(&self, action: HoldAction, (filter, page): Selected, outcome: &mut Outcome) {
        let (done, errors, mut told) = (outcome.done, outcome.errors.len(), Instant::now());
        for &group in &page.groups {
            let mut batch = HoldControl {
                action,
                filter: filter.clone(),
                as_of: page.now,
                group,
                after: None,
            };
            loop {
                let error = match self.client.send(endpoints::CONTROL_HELD, &batch).await {
                    Ok(controlled) => {
                        outcome.done += controlled.done;
                        batch.after = controlled.next;
                        controlled.error
                    }
                    Err(failure) => {
                        outcome.exit.get_or_insert(failure.exit);
                        Some(failure.message)
                    }
                };
                if told.elapsed() >= PROGRESS_EVERY {
                    told = Instant::now();
                    output::note(&format!("{} of {}", outcome.done, outcome.total));
                }
                if error.is_some() || batch.after.is_none() {
                    outcome
                        .errors
                        .extend(error.map(|error| format!("group {group}: {error}")));
                    break;
                }
            }
        }
        if page.total > 0 && (outcome.done, outcome.errors.len()) == (done, errors) {
            outcome.not_held.extend(filter.id);
        }
    }
}

impl Outcome {
    fn into_result(self) -> Result<(), Failure> {
        if let Some(error) = self.errors.first() {
            let text = format!("{error}; `everpost hold list` shows what is still held");
            return Err(Failure::new(self.exit.unwrap_or(Exit::Unreachable), text));
        }
        let Some(first) = self.not_held.first() else {
            return Ok(());
        };
        let ids = self.not_held.join(", ");
        let text = format!("not held, or not any more: {ids}; `everpost trace --queue-id {first}` shows what happened");
        Err(Failure::new(Exit::NoSuchObject, text))
    }
}

/// One filter for each id or each reason, or else a single one.
fn filters(selection: &HoldSelection, by_reason: bool) -> Vec<api::HoldFilter> {
    let with_id = |id| filter_of(selection.filter.clone(), id);
    if by_reason {
        let with_reason = |reason: &str| api::HoldFilter {
            reason: Some(reason.to_owned()),
            ..with_id(None)
        };
        return api::REASONS.map(with_reason).into();
    }
    let mut ids: BTreeSet<_> = selection.ids.iter().cloned().map(Some).collect();
    ids.extend(selection.ids.is_empty().then_some(None));
    ids.into_iter().map(with_id).collect()
}

fn filter_of(filter: HoldFilter, id: Option<String>) -> api::HoldFilter {
    api::HoldFilter {
        id,
        sender: filter.sender,
        recipient: filter.recipient,
        domain: filter.domain,
        reason: filter.reason,
        since: filter.since,
        before: filter.before,
    }
}

fn unconfirmed(page: &HoldPage) -> Option<String> {
    let groups: Vec<_> = page.unconfirmed_groups.iter().map(ToString::to_string).collect();
    let text = "cannot be reached, have no quorum or run an older version, so their held mail may be missing";
    (!groups.is_empty()).then(|| format!("groups {} {text}", groups.join(" ")))
}

fn plan<'a>(verb: &str, total: u64, messages: impl Iterator<Item = &'a HeldMessage>) -> String {
    let rows: Vec<_> = messages.take(PLAN_MESSAGES).map(row).collect();
    let mut lines = vec![format!("{} will be {verb}", count(total, "held message"))];
    let table = output::table_lines(&HEADINGS, &rows).into_iter().skip(1);
    lines.extend(table.map(|line| format!("  {line}")));
    let more = total.saturating_sub(rows.len() as u64);
    lines.extend((more > 0).then(|| format!("  and {more} more")));
    lines.join("\n")
}

fn row(message: &HeldMessage) -> Vec<String> {
    let mut to = message.recipients.first().cloned().unwrap_or_default();
    if message.recipients.len() > 1 {
        to += &format!(" +{}", message.recipients.len() - 1);
    }
    vec![
        message.id.clone(),
        format_time(message.received),
        message.reason.clone(),
        sender(message).to_owned(),
        to,
        message.subject.as_deref().unwrap_or("-").chars().take(60).collect(),
    ]
}

fn sender(message: &HeldMessage) -> &str {
    if message.sender.is_empty() {
        "<>"
    } else {
        &message.sender
    }
}

/// The message's own lines are marked, so that they cannot pass for the command's.
fn content_lines(content: &HeldContent) -> Vec<String> {
    let mut lines = Vec::new();
    for message in &content.messages {
        let expires = message.expires.map_or_else(|| "never".to_owned(), format_time);
        lines.extend([
            format!("id:         {}", message.id),
            format!("from:       {}", sender(message)),
            format!("to:         {}", message.recipients.join(", ")),
            format!("subject:    {}", message.subject.as_deref().unwrap_or("-")),
            format!(
                "reason:     {}: {}",
                message.reason,
                message.detail.as_deref().unwrap_or("-")
            ),
            format!("size:       {}", octets(message.size)),
            format!("received:   {}", format_time(message.received)),
            format!("expires:    {expires}"),
            String::new(),
        ]);
    }
    lines.extend(content.attachments.iter().map(|name| format!("attachment: {name}")));
    let quoted = content
        .header
        .trim_end()
        .lines()
        .chain([""])
        .chain(content.text.lines());
    lines.extend(quoted.map(|line| format!("| {}", line.replace('\t', "    "))));
    lines.iter().map(|line| visible(line)).collect()
}

const VIRUS: &str = "virus";
const HEADINGS: [&str; 6] = ["ID", "RECEIVED", "REASON", "FROM", "TO", "SUBJECT"];
/// The messages that are shown before the question.
const PLAN_MESSAGES: usize = 10;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_senders_text_stays_text() {
        let text = "a\u{1b}[2J\u{9b}\u{202e}\rb\nexpires:    never".to_owned();
        let message = HeldMessage {
            sender: text.clone(),
            recipients: vec![text.clone()],
            subject: Some(text.clone()),
            detail: Some(text.clone()),
            expires: Some(0),
            ..HeldMessage::default()
        };
        let plan = plan("deleted", 2, [&message].into_iter());
        assert_eq!(plan.lines().count(), 3, "{plan}");
        let content = HeldContent {
            messages: vec![message],
            header: text.clone(),
            attachments: vec![text.clone()],
            text,
        };
        let shown = content_lines(&content).join("\n") + &plan;
        assert!(shown.is_ascii() && !shown.contains(['\u{1b}', '\r']), "{shown}");
        assert!(!shown.contains("\nexpires:    never") && shown.contains("\n| expires:    never"));
    }
}
