//! `everpost account import`

use std::io::Read;
use std::path::PathBuf;

use admin_api::account_import::ImportedAccount;
use admin_api::endpoints;
use clap::Args;
use serde::Serialize;

use crate::client::Client;
use crate::output::{self, count, visible};
use crate::{Exit, Failure, account_file};

const FILE_BYTES_MAX: u64 = 64 * 1024 * 1024;
const PROBLEMS_SHOWN: usize = 50;

/// The options of `everpost account import`.
#[derive(Debug, Args)]
pub struct AccountImport {
    /// A CSV or .xlsx file with the headings address, password and quota, or a Dovecot passwd-file.
    file: PathBuf,
    /// The domain of names that have none.
    #[arg(long)]
    domain: Option<String>,
    /// The file's encoding, such as windows-1252 (default: UTF-8, or UTF-16 with a byte order mark).
    #[arg(long)]
    encoding: Option<String>,
    /// Check the file and show what would be added.
    #[arg(long)]
    dry_run: bool,
}

#[derive(Default, Serialize)]
struct Report {
    dry_run: bool,
    added: Vec<Added>,
    existing: Vec<String>,
}

#[derive(Serialize)]
struct Added {
    address: String,
    /// `plain`, `hash` or `none`.
    password: &'static str,
    quota_bytes: Option<u64>,
}

pub(super) async fn run(client: &Client, json: bool, options: AccountImport) -> Result<(), Failure> {
    let mut report = Report {
        dry_run: options.dry_run,
        ..Report::default()
    };
    for (line, account) in check(client, &options, &mut report).await? {
        if !options.dry_run {
            client
                .send(endpoints::IMPORT_ACCOUNT, &account)
                .await
                .map_err(|failure| {
                    let (file, added) = (options.file.display(), count(report.added.len() as u64, "account"));
                    let text = format!("{file}, line {line}: {failure}\n{added} added; the same command adds the rest");
                    Failure::new(failure.exit, text)
                })?;
        }
        let password = match (&account.password, &account.password_hash) {
            (Some(_), _) => "plain",
            (_, Some(_)) => "hash",
            _ => "none",
        };
        report.added.push(Added {
            address: account.address,
            password,
            quota_bytes: account.quota_bytes,
        });
    }
    if json {
        return output::json(&report);
    }
    let row = |added: &Added| {
        let quota = added.quota_bytes.map_or_else(|| "-".to_owned(), output::octets);
        vec![visible(&added.address), added.password.to_owned(), quota]
    };
    let rows: Vec<_> = report.added.iter().map(row).collect();
    output::table(&["ADDRESS", "PASSWORD", "QUOTA"], &rows, "no new accounts");
    let verb = if options.dry_run { "would be added" } else { "added" };
    let (added, existing) = (count(rows.len() as u64, "account"), report.existing.len());
    output::line(&format!("{added} {verb}, {existing} already there and unchanged"));
    if report.added.iter().any(|added| added.password == "none") {
        output::note("An account without a password receives mail. `everpost account passwd` lets it log in.");
    }
    Ok(())
}

/// The new accounts of the file, if every line can be imported.
async fn check(
    client: &Client,
    options: &AccountImport,
    report: &mut Report,
) -> Result<Vec<(u64, ImportedAccount)>, Failure> {
    let file = options.file.display();
    let unreadable = |why: String| Failure::new(Exit::Usage, format!("cannot import {file}: {why}"));
    let mut bytes = Vec::new();
    let read = std::fs::File::open(&options.file).and_then(|input| input.take(FILE_BYTES_MAX).read_to_end(&mut bytes));
    if read.map_err(|error| unreadable(error.to_string()))? as u64 == FILE_BYTES_MAX {
        return Err(unreadable("it has 64 MiB or more: split it".to_owned()));
    }
    let lines = account_file::parse(&bytes, options.domain.as_deref(), options.encoding.as_deref());
    let (mut new, mut problems) = (Vec::new(), Vec::new());
    for (line, account) in account_file::refuse_duplicates(lines.map_err(unreadable)?) {
        let mut problem = |why: &str| problems.push(format!("line {line}: {}", visible(why)));
        let account = match account {
            Ok(account) => account,
            Err(why) => {
                problem(&why);
                continue;
            }
        };
        let trial = ImportedAccount {
            dry_run: true,
            ..account.clone()
        };
        match client.send(endpoints::IMPORT_ACCOUNT, &trial).await {
            Ok(imported) if imported.existed => report.existing.push(account.address),
            Ok(_) => new.push((line, account)),
            Err(failure) if matches!(failure.exit, Exit::Unreachable | Exit::TryAgain) => return Err(failure),
            Err(failure) => problem(&failure.message),
        }
    }
    if problems.is_empty() {
        return Ok(new);
    }
    let total = count(problems.len() as u64, "error");
    problems.truncate(PROBLEMS_SHOWN);
    Err(unreadable(format!(
        "{total}, and no account was added\n{}",
        problems.join("\n")
    )))
}
