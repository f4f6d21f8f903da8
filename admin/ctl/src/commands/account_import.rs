//! `everpost account import`

use std::io::Read;
use std::path::{Path, PathBuf};

use admin_api::invitations::Invitation;
use admin_client::account_file::{self, Contents, Options};
use admin_client::import_plan::{self, Choices, Place, Plan, Remark, Step, Update};
use admin_client::output::{self, count, visible};
use admin_client::{Client, Exit, Failure};
use clap::Args;
use core_types::limits::ACCOUNT_FILE_BYTES_MAX;
use serde::Serialize;

use super::invitations;

const ERRORS_SHOWN: usize = 50;

/// The options of `everpost account import`.
#[derive(Debug, Default, Args)]
pub struct AccountImport {
    /// A list of users as CSV, .xlsx or JSON, a Dovecot passwd-file, or docker-mailserver's postfix-accounts.cf, with
    /// which the dovecot-quotas.cf beside it is read.
    #[arg(required_unless_present = "aliases")]
    pub(super) file: Option<PathBuf>,
    /// Postfix's virtual or aliases file, or a table with the headings address and goto. May be repeated.
    #[arg(long, value_name = "FILE")]
    pub(super) aliases: Vec<PathBuf>,
    /// The domain of names that have none.
    #[arg(long)]
    pub(super) domain: Option<String>,
    /// The files' encoding, such as windows-1252 (default: UTF-8, or UTF-16 with a byte order mark).
    #[arg(long)]
    pub(super) encoding: Option<String>,
    /// What a column of the list holds, by its heading or number, as in Login=address or 3=ignore. May be repeated.
    #[arg(long = "column", value_name = "HEADING=FIELD")]
    pub(super) columns: Vec<String>,
    /// The scheme of password hashes that name none, such as PLAIN-MD5.
    #[arg(long)]
    pub(super) scheme: Option<String>,
    /// Print an invitation link for each new user without a password.
    #[arg(long)]
    pub(super) invite: bool,
    /// Like --invite, and mail each link to the user's recovery or personal address, where the list has one.
    #[arg(long)]
    pub(super) send_invitations: bool,
    /// Have each new user with a password choose another at the first login.
    #[arg(long)]
    pub(super) expire_passwords: bool,
    /// Also change existing accounts and aliases to what the files say. Passwords stay, and so does the value of an
    /// empty cell.
    #[arg(long)]
    pub(super) update: bool,
    /// Import the other lines if some have errors.
    #[arg(long)]
    pub(super) skip_invalid: bool,
    /// Check the files and show what would be added.
    #[arg(long)]
    pub(super) dry_run: bool,
    /// A dry run takes `domain` as local.
    #[arg(skip)]
    pub(super) assume_domain: bool,
}

/// What an import has added, or would add.
#[derive(Default, Serialize)]
pub(super) struct Report {
    dry_run: bool,
    added: Vec<Added>,
    existing: Vec<String>,
    /// The existing accounts that `--update` changes.
    updated: Vec<Difference>,
    /// The existing accounts that differ from their lines, and are left as they are.
    differing: Vec<Difference>,
    aliases: Vec<AddedAlias>,
    invitations: Vec<Invitation>,
    ignored_columns: Vec<String>,
    notes: Vec<Remark>,
    /// The lines that `--skip-invalid` has left out.
    skipped: Vec<Remark>,
    #[serde(skip)]
    grouped_notes: Vec<(String, String)>,
    /// All accounts of the file, each with its password if that is in the clear.
    #[serde(skip)]
    pub(super) users: Vec<(String, Option<String>)>,
}

#[derive(Serialize)]
struct Added {
    address: String,
    /// `plain`, `hash` or `none`.
    password: &'static str,
    quota_bytes: Option<u64>,
    name: Option<String>,
    /// `active`, `disabled`, `invited` or `expired`.
    state: &'static str,
    /// Where its invitation is to be mailed.
    invite_to: Option<String>,
}

/// A field in which an account differs from its line. No value is an empty text.
#[derive(Serialize)]
struct Difference {
    address: String,
    field: &'static str,
    old: String,
    new: String,
}

#[derive(Serialize)]
struct AddedAlias {
    address: String,
    targets: Vec<String>,
}

pub(super) async fn run(client: &Client, json: bool, options: AccountImport) -> Result<(), Failure> {
    let report = import(client, &options).await?;
    if json {
        return output::json(&report);
    }
    report.print();
    Ok(())
}

/// Checks the files whole, and then adds what is new and updates what differs.
pub(super) async fn import(client: &Client, options: &AccountImport) -> Result<Report, Failure> {
    let mut paths = Vec::new();
    if let Some(path) = &options.file {
        paths.push((path.clone(), Kind::Accounts));
        let quotas = path.with_file_name("dovecot-quotas.cf");
        if path.ends_with("postfix-accounts.cf") && !matches!(quotas.try_exists(), Ok(false)) {
            paths.push((quotas, Kind::Quotas));
        }
    }
    paths.extend(options.aliases.iter().map(|path| (path.clone(), Kind::Aliases)));
    let mut files = Vec::new();
    for (path, kind) in paths {
        let (name, contents) = (path.display().to_string(), read(&path, kind, options));
        let contents = contents.map_err(|why| Failure::new(Exit::Usage, format!("cannot import {name}: {why}")))?;
        files.push((name, contents));
    }
    let columns = files.iter().flat_map(|(_, contents)| &contents.columns);
    let ignored = columns
        .filter(|column| column.field.is_none())
        .map(|column| match column.heading.as_str() {
            "" => format!("column {}", column.number),
            heading => heading.to_owned(),
        });
    let (ignored_columns, first) = (ignored.collect(), files.first().map(|(name, _)| name.clone()));
    let choices = Choices {
        invite: options.invite,
        send_invitations: options.send_invitations,
        expire_passwords: options.expire_passwords,
        update: options.update,
        planned_domain: options
            .domain
            .clone()
            .filter(|_| options.dry_run && options.assume_domain),
    };
    let plan = import_plan::plan(client.clone(), files, choices).await?;
    if !plan.errors.is_empty() && !options.skip_invalid {
        return Err(refusal(&plan, &first.unwrap_or_default()));
    }
    let mut report = Report {
        dry_run: options.dry_run,
        grouped_notes: plan.grouped_notes(),
        existing: plan.existing,
        ignored_columns,
        notes: plan.notes,
        skipped: plan.errors,
        users: plan.users,
        ..Report::default()
    };
    for (place, step) in plan.steps {
        if !options.dry_run {
            match step.run(client).await {
                Ok(invitation) => report.invitations.extend(invitation),
                Err(failure) if options.skip_invalid && !import_plan::is_temporary(&failure) => {
                    let text = failure.message;
                    report.skipped.push(Remark { place, text });
                    continue;
                }
                Err(failure) => return Err(report.interrupted(&place, &failure)),
            }
        }
        report.add(step);
    }
    for (place, update) in plan.updates {
        if options.update && !options.dry_run {
            match update.run(client).await {
                Ok(()) => {}
                Err(failure) if options.skip_invalid && !import_plan::is_temporary(&failure) => {
                    let text = failure.message;
                    report.skipped.push(Remark { place, text });
                    report.differing.extend(differences(update));
                    continue;
                }
                Err(failure) => return Err(report.interrupted(&place, &failure)),
            }
        }
        match options.update {
            true => report.updated.extend(differences(update)),
            false => report.differing.extend(differences(update)),
        }
    }
    Ok(report)
}

fn differences(update: Update) -> impl Iterator<Item = Difference> {
    update.differences.into_iter().map(move |(field, old, new)| Difference {
        address: update.address.clone(),
        field,
        old,
        new,
    })
}

fn account_count(differences: &[Difference]) -> usize {
    differences.chunk_by(|one, other| one.address == other.address).count()
}

/// What a file lists.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Accounts,
    Aliases,
    Quotas,
}

fn read(path: &Path, kind: Kind, options: &AccountImport) -> Result<Contents, String> {
    let mut bytes = Vec::new();
    let read = std::fs::File::open(path).and_then(|input| input.take(ACCOUNT_FILE_BYTES_MAX).read_to_end(&mut bytes));
    if read.map_err(|error| error.to_string())? as u64 == ACCOUNT_FILE_BYTES_MAX {
        return Err("it has 64 MiB or more: split it".to_owned());
    }
    let (is_aliases, mut columns) = (kind == Kind::Aliases, Vec::new());
    for text in options.columns.iter().filter(|_| !is_aliases || options.file.is_none()) {
        let (heading, field) = text
            .rsplit_once('=')
            .ok_or("--column needs HEADING=FIELD, as in Login=address")?;
        columns.push((heading.to_owned(), field.to_owned()));
    }
    let options = Options {
        domain: options.domain.clone(),
        encoding: options.encoding.clone(),
        columns,
        scheme: options.scheme.clone(),
        is_aliases,
        lines_max: None,
    };
    if kind == Kind::Quotas {
        return account_file::read_quotas(&bytes, &options);
    }
    account_file::read(&bytes, &options).map_err(|error| error.reason)
}

fn refusal(plan: &Plan, first_file: &str) -> Failure {
    let total = count(plan.errors.len() as u64, "error");
    let mut text = format!("cannot import {first_file}: {total}, and no account was added");
    for Remark { place, text: why } in plan.errors.iter().take(ERRORS_SHOWN) {
        let file = match place.file == first_file {
            true => String::new(),
            false => format!("{}, ", place.file),
        };
        text += &format!("\n{file}line {}: {}", place.line, visible(why));
    }
    text += "\nCorrect them, or import the other lines with --skip-invalid.";
    Failure::new(Exit::Usage, text)
}

impl Report {
    /// The failure of a step, with the links so far, which a second run would not show.
    fn interrupted(&self, Place { file, line }: &Place, failure: &Failure) -> Failure {
        let added = count(self.added.len() as u64, "account");
        let mut text = format!("{file}, line {line}: {failure}\n{added} added");
        text += &match account_count(&self.updated) {
            0 => "; the same command adds the rest".to_owned(),
            updated => format!(" and {updated} updated; the same command does the rest"),
        };
        if !import_plan::is_temporary(failure) {
            text += ", and with --skip-invalid it leaves this line out";
        }
        for link in &self.invitations {
            text += &format!("\n{} {}", link.address, link.url);
        }
        Failure::new(failure.exit, text)
    }

    fn add(&mut self, step: Step) {
        if let Some(targets) = step.targets() {
            let address = step.address();
            self.aliases.push(AddedAlias { address, targets });
        } else if let Step::Account(account) = step {
            let password = match (&account.password, &account.password_hash) {
                (Some(_), _) => "plain",
                (_, Some(_)) => "hash",
                _ => "none",
            };
            let state = import_plan::state_of(&account);
            self.added.push(Added {
                address: account.address,
                password,
                quota_bytes: account.quota_bytes,
                name: account.name,
                state,
                invite_to: account.invite_to,
            });
        }
    }

    /// Prints the differences, and the summary that begins with `added`.
    fn print_existing(&self, added: &str) {
        let (updated, differing) = (account_count(&self.updated), account_count(&self.differing));
        let unchanged = self.existing.len().saturating_sub(updated + differing);
        let mut summary = format!("{added}, {unchanged} already there and unchanged");
        if updated + differing > 0 {
            let cell = |text: &str| if text.is_empty() { "-" } else { text }.to_owned();
            let row = |it: &Difference| vec![it.address.clone(), it.field.to_owned(), cell(&it.old), cell(&it.new)];
            let rows: Vec<_> = self.updated.iter().chain(&self.differing).map(row).collect();
            output::line("");
            output::table(&["ADDRESS", "FIELD", "CLUSTER", "FILE"], &rows, "");
        }
        if updated > 0 {
            summary += &format!(", {updated} {}updated", if self.dry_run { "would be " } else { "" });
        }
        if differing > 0 {
            summary += &format!(", {differing} different from the file and left alone (--update changes that)");
        }
        output::line(&summary);
    }

    pub(super) fn print(&self) {
        let row = |added: &Added| {
            let quota = added.quota_bytes.map_or_else(|| "-".to_owned(), output::octets);
            let name = added.name.as_deref().unwrap_or("-").to_owned();
            vec![
                added.address.clone(),
                added.password.to_owned(),
                quota,
                match &added.invite_to {
                    Some(to) => format!("{} at {}", added.state, visible(to)),
                    None => added.state.to_owned(),
                },
                name,
            ]
        };
        let rows: Vec<_> = self.added.iter().map(row).collect();
        output::table(
            &["ADDRESS", "PASSWORD", "QUOTA", "STATE", "NAME"],
            &rows,
            "no new accounts",
        );
        let verb = if self.dry_run { "would be added" } else { "added" };
        self.print_existing(&format!("{} {verb}", count(rows.len() as u64, "account")));
        if !self.aliases.is_empty() {
            let row = |alias: &AddedAlias| vec![alias.address.clone(), alias.targets.join(", ")];
            let rows: Vec<_> = self.aliases.iter().map(row).collect();
            output::line("");
            output::table(&["ALIAS", "TARGETS"], &rows, "");
            let noun = if rows.len() == 1 { "alias" } else { "aliases" };
            output::line(&format!("{} {noun} {verb}", rows.len()));
        }
        if !self.invitations.is_empty() {
            output::line("");
            invitations::print(&self.invitations);
        }
        if !self.ignored_columns.is_empty() {
            let columns = visible(&self.ignored_columns.join(", "));
            output::note(&format!(
                "ignored columns: {columns} (map one with --column 'HEADING=FIELD')"
            ));
        }
        for (place, text) in &self.grouped_notes {
            output::note(&visible(&format!("{place}: {text}")));
        }
        for Remark { place, text } in &self.skipped {
            output::note(&visible(&format!(
                "skipped {}, line {}: {text}",
                place.file, place.line
            )));
        }
        if self
            .added
            .iter()
            .any(|added| added.password == "none" && added.state == "active")
        {
            output::note("An account without a password receives mail. `everpost account invite` lets it log in.");
        }
    }
}
