//! The progress and the final report of an import or export.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use admin_api::values::is_invisible;
use admin_client::{Exit, Failure, output};
use serde::Serialize;

/// Its fields are the keys of `--json`.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Report {
    pub(crate) dry_run: bool,
    pub(crate) accounts: Vec<AccountReport>,
}

#[derive(Debug, Default, Serialize)]
pub(crate) struct AccountReport {
    pub(crate) address: String,
    pub(crate) mailboxes: Vec<MailboxReport>,
    /// The events, tasks and contacts that an export copied.
    pub(crate) objects: usize,
    /// The files that it copied.
    pub(crate) files: usize,
    /// The storage that the source's server counts for the account, if it tells.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) source_bytes: Option<u64>,
    /// Messages and mailboxes that were not copied.
    pub(crate) skipped: Vec<Skipped>,
    /// What was copied with a change or a loss.
    pub(crate) warnings: BTreeSet<String>,
    /// Why the account was given up.
    pub(crate) error: Option<String>,
    #[serde(skip)]
    exit: Option<Exit>,
    #[serde(skip)]
    last_progress: Option<Instant>,
}

#[derive(Debug, Default, Serialize)]
pub(crate) struct MailboxReport {
    pub(crate) name: String,
    /// The messages at the source.
    pub(crate) messages: usize,
    pub(crate) copied: usize,
    /// Those that the account had before.
    pub(crate) present: usize,
    pub(crate) copied_bytes: u64,
    pub(crate) keeps_uids: bool,
    /// Those whose flags the source has changed since the last import.
    pub(crate) flagged: usize,
    /// Those of `copied` that it has moved here from another mailbox.
    pub(crate) moved: usize,
    /// Those that it has deleted, and that were expunged here.
    pub(crate) deleted: usize,
}

#[derive(Debug, Serialize)]
pub(crate) struct Skipped {
    pub(crate) item: String,
    pub(crate) reason: String,
}

impl std::fmt::Display for Skipped {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{}: {}", self.item, self.reason)
    }
}

impl AccountReport {
    pub(crate) fn new(address: &str) -> Self {
        Self {
            address: address.to_owned(),
            ..Self::default()
        }
    }

    pub(crate) fn skip(&mut self, item: String, reason: String) {
        self.skipped.push(Skipped { item, reason });
    }

    /// Reports why a source may have more mail than it lists.
    pub(crate) fn skip_hidden(&mut self, reasons: Vec<String>) {
        let used = self
            .source_bytes
            .map(|bytes| format!(" ({} in use there)", output::octets(bytes)));
        let item = format!("part of the account{}", used.unwrap_or_default());
        // First, because a migration keeps only the first lines.
        let skipped = reasons.into_iter().map(|reason| Skipped {
            item: item.clone(),
            reason,
        });
        self.skipped.splice(..0, skipped);
    }

    pub(crate) fn warn(&mut self, text: String) {
        self.warnings.insert(text);
    }

    pub(crate) fn fail(&mut self, failure: Failure) {
        self.error = Some(failure.message);
        self.exit = Some(failure.exit);
    }

    /// Prints how far a mailbox is, unless a line was printed a moment ago.
    pub(crate) fn progress(&mut self, mailbox: &MailboxReport) {
        if self
            .last_progress
            .is_none_or(|last| last.elapsed() >= PROGRESS_INTERVAL)
        {
            self.last_progress = Some(Instant::now());
            let (done, all) = (mailbox.copied + mailbox.present, mailbox.messages);
            note(&format!("{}: {}: {done} of {all} messages", self.address, mailbox.name));
        }
    }
}

impl Report {
    /// Prints the report. Fails if anything was not copied.
    pub(crate) fn print(&self, json: bool) -> Result<(), Failure> {
        if json {
            output::json(self)?;
        } else {
            self.print_table();
        }
        let mut exit = None;
        for account in &self.accounts {
            let address = &account.address;
            for warning in &account.warnings {
                note(&format!("warning: {address}: {warning}"));
            }
            for Skipped { item, reason } in &account.skipped {
                note(&format!("skipped: {address}: {item}: {reason}"));
                exit = exit.or(Some(Exit::Failed));
            }
            if let Some(error) = &account.error {
                note(&format!("everpost: {address}: {error}"));
                exit = account.exit;
            }
        }
        exit.map_or(Ok(()), |exit| Err(Failure::new(exit, "")))
    }

    fn print_table(&self) {
        let (mut rows, mut copied, mut skipped, mut failed) = (Vec::new(), 0, 0, 0);
        for account in &self.accounts {
            skipped += account.skipped.len();
            failed += usize::from(account.error.is_some());
            for mailbox in &account.mailboxes {
                copied += mailbox.copied;
                rows.push(vec![
                    account.address.clone(),
                    mailbox.name.clone(),
                    mailbox.messages.to_string(),
                    mailbox.present.to_string(),
                    mailbox.copied.to_string(),
                    output::octets(mailbox.copied_bytes),
                    if mailbox.keeps_uids { "kept" } else { "new" }.to_owned(),
                ]);
            }
        }
        let column = if self.dry_run { "TO COPY" } else { "COPIED" };
        let headings = ["ACCOUNT", "MAILBOX", "MESSAGES", "PRESENT", column, "SIZE", "UIDS"];
        output::table(&headings, &rows, "No mailboxes.");
        for AccountReport {
            address,
            source_bytes,
            mailboxes,
            ..
        } in &self.accounts
        {
            if let Some(used) = source_bytes.map(output::octets) {
                let copied = output::octets(mailboxes.iter().map(|mailbox| mailbox.copied_bytes).sum());
                let label = column.to_lowercase();
                output::line(&format!(
                    "{address}: {copied} {label} in this run; the old server counts {used} in all."
                ));
            }
        }
        let objects: usize = self.accounts.iter().map(|account| account.objects).sum();
        if objects > 0 {
            output::line(&format!(
                "Events, tasks and contacts copied to the folder groupware: {objects}."
            ));
        }
        let files: usize = self.accounts.iter().map(|account| account.files).sum();
        if files > 0 {
            output::line(&format!("Files copied: {files}."));
        }
        let sum = |count: fn(&MailboxReport) -> usize| -> usize {
            let mailboxes = self.accounts.iter().flat_map(|account| &account.mailboxes);
            mailboxes.map(count).sum()
        };
        let (flagged, moved, deleted) = (sum(|it| it.flagged), sum(|it| it.moved), sum(|it| it.deleted));
        if flagged + moved + deleted > 0 {
            output::line(&format!(
                "Since the last import: {flagged} with changed flags, {moved} moved, {deleted} deleted."
            ));
        }
        let start = match self.dry_run {
            true => "Dry run, nothing was changed. Messages to copy",
            false => "Messages copied",
        };
        output::line(&format!(
            "{start}: {copied}. Skipped: {skipped}. Failed accounts: {failed}."
        ));
    }
}

/// Prints a line that may hold names and responses of a source to standard error.
pub(crate) fn note(text: &str) {
    let shown = |c: char| match c.is_control() || is_invisible(c) {
        true => c.escape_unicode().to_string(),
        false => c.to_string(),
    };
    output::note(&text.chars().map(shown).collect::<String>());
}

pub(crate) const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);
