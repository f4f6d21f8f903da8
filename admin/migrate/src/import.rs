//! The command `everpost import`: its accounts, and the source of each.

use std::cell::Cell;
use std::time::Instant;

use admin_api::values::clean_address;
use admin_client::{Exit, Failure, Location};

use crate::account_list::{self, Job};
use crate::imap::{Imap, Login, Servers};
use crate::maildir::Maildir;
use crate::mbox::Mbox;
use crate::report::{AccountReport, PROGRESS_INTERVAL, Report, note};
use crate::source::format_uidl;
use crate::sync::{Account, Progress, SyncOptions, failed};
use crate::{ImportOptions, MailSource};

pub(crate) async fn run(node: &Location, source: &MailSource, options: &ImportOptions) -> Result<Report, Failure> {
    let servers = match source {
        MailSource::Imap(server) => Some(Servers::new(server).map_err(usage)?),
        _ => None,
    };
    let jobs = jobs(source, options)?;
    let client = node.client().await?.for_job();
    let logins = jobs
        .iter()
        .map(|job| (job.user.as_ref().unwrap_or(&job.address).clone(), job.address.clone()));
    let sync_options = SyncOptions {
        dry_run: options.dry_run,
        exclude: options.exclude.clone(),
        delete: options.delete,
        before_cut_over: options.before_cut_over,
        accounts: logins.collect(),
    };
    let mut report = Report {
        dry_run: options.dry_run,
        accounts: Vec::new(),
    };
    for job in jobs {
        let mut outcome = AccountReport::new(&job.address);
        let account = Account {
            client: &client,
            address: &job.address,
            options: &sync_options,
        };
        if let Err(failure) = import(account, source, options, servers.as_ref(), &job, &mut outcome).await {
            outcome.fail(failure);
        }
        report.accounts.push(outcome);
    }
    Ok(report)
}

/// The accounts of the command line or its list, each with its path or password.
fn jobs(source: &MailSource, options: &ImportOptions) -> Result<Vec<Job>, Failure> {
    let mut jobs = match &options.list {
        Some(list) => account_list::read(list)?,
        None => vec![Job {
            address: clean_address(options.account.as_deref().unwrap_or_default()),
            ..Job::default()
        }],
    };
    let uidl_format = options.uidl_format.as_deref();
    let file = matches!(source, MailSource::Maildir).then_some("file");
    if uidl_format
        .is_some_and(|format| format_uidl(format, 1, 1, file) == format_uidl(format, 2, 1, file.and(Some("other"))))
    {
        let text = "--uidl-format must name the message by %u or, for a Maildir, %f; it also takes %v, and forms such \
                    as %08Xu";
        return Err(usage(text.to_owned()));
    }
    let lacking = |job: &Job, column: &str| {
        let list = options.list.clone().unwrap_or_default();
        usage(format!(
            "{}: {} has nothing in the column `{column}`",
            list.display(),
            job.address
        ))
    };
    match source {
        MailSource::Imap(server) if server.token_url.is_some() || server.service_account_file.is_some() => {
            // Client credentials need a secret, and the other grants may lack one.
            let has_secret = server.password_file.is_some()
                || (server.refresh_token_file.is_none() && server.service_account_file.is_none());
            let secret = has_secret.then(|| server.read_password()).transpose()?;
            for job in &mut jobs {
                job.password.clone_from(&secret);
                job.user = job.user.take().or_else(|| server.user.clone());
            }
        }
        MailSource::Imap(server) => {
            let is_shared = options.list.is_none() || server.master_user.is_some() || server.password_file.is_some();
            let shared = is_shared.then(|| server.read_password()).transpose()?;
            for job in &mut jobs {
                let own = job.password.take().filter(|_| server.master_user.is_none());
                job.password = Some(own.or_else(|| shared.clone()).ok_or_else(|| lacking(job, "password"))?);
                job.user = job.user.take().or_else(|| server.user.clone());
            }
        }
        MailSource::Maildir | MailSource::Mbox(..) => {
            for job in &mut jobs {
                let own = job.path.take();
                job.path = Some(
                    own.or_else(|| options.path.clone())
                        .ok_or_else(|| lacking(job, "path"))?,
                );
            }
        }
    }
    Ok(jobs)
}

async fn import(
    account: Account<'_>,
    source: &MailSource,
    options: &ImportOptions,
    servers: Option<&Servers>,
    job: &Job,
    report: &mut AccountReport,
) -> Result<(), Failure> {
    // A missing account is reported before its source is asked.
    account.mailboxes().await?;
    let last_shown = Cell::new(None::<Instant>);
    let show = |progress: Progress| {
        let (done, all) = (progress.messages, progress.total_messages);
        if done > 0 && last_shown.get().is_none_or(|last| last.elapsed() >= PROGRESS_INTERVAL) {
            last_shown.set(Some(Instant::now()));
            note(&format!("{}: {done} of {all} messages", job.address));
        }
    };
    let path = job.path.clone().unwrap_or_default();
    match source {
        MailSource::Imap(_) => {
            let login = Login {
                user: job.user.as_ref().unwrap_or(&job.address).clone(),
                password: job.password.clone().unwrap_or_default(),
            };
            let servers = servers.ok_or_else(|| usage("there is no server".to_owned()))?;
            let source = Imap::open(servers, login, options.uidl_format.clone()).await;
            account.sync(source.map_err(failed)?, report, &show).await
        }
        MailSource::Maildir => {
            let source = Maildir::open(&path, options.uidl_format.as_deref());
            account.sync(source.map_err(failed)?, report, &show).await
        }
        MailSource::Mbox(mailbox, dialect) => {
            let source = Mbox::open(&path, mailbox.as_deref(), *dialect);
            account.sync(source.map_err(failed)?, report, &show).await
        }
    }
}

fn usage(message: String) -> Failure {
    Failure::new(Exit::Usage, message)
}
