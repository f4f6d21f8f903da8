//! Writes accounts of a running cluster as Maildirs or mbox files, with their calendars, address books and files.
//!
//! An account is written under a temporary name, and gets its own when all of it is durable.

mod collections;
mod files;
pub(crate) mod legal_hold;
mod writer;

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use admin_api::endpoints;
use admin_api::transfer::{MailboxInfo, MessageInfo};
use admin_api::values::clean_address;
use admin_client::transfer::Transfer;
use admin_client::{Client, Exit, Failure, Location, MboxDialect};

pub use self::writer::Format;
pub(crate) use self::writer::Writer;
use self::writer::{create_directory, write_subscriptions};
use crate::ExportOptions;
use crate::report::{AccountReport, MailboxReport, Report};
use crate::source::batches;

pub(crate) async fn run(node: &Location, format: Format, options: &ExportOptions) -> Result<Report, Failure> {
    let client = node.client().await?;
    let addresses = addresses(&client, options).await?;
    let transfer = Transfer::new(&client);
    let mut report = Report::default();
    for address in addresses {
        let mut account = AccountReport::new(&address);
        if let Err(failure) = export_account(&transfer, &options.to, format, &mut account).await {
            account.fail(failure);
        }
        report.accounts.push(account);
    }
    Ok(report)
}

/// The name of an account's directory in an export. A local part may hold a slash.
#[must_use]
pub fn directory_name(address: &str) -> String {
    address.replace('%', "%25").replace('/', "%2F")
}

async fn addresses(client: &Client, options: &ExportOptions) -> Result<Vec<String>, Failure> {
    if let Some(account) = &options.account {
        return Ok(vec![clean_address(account)]);
    }
    accounts_of(client, options.domain.as_deref().unwrap_or_default()).await
}

/// The addresses of a domain's accounts, of which there must be one.
pub(crate) async fn accounts_of(client: &Client, domain: &str) -> Result<Vec<String>, Failure> {
    let domain = clean_address(domain);
    let parse = |text: &str| core_types::Domain::parse(text).ok();
    let wanted = parse(domain.trim_start_matches('@'));
    let mut addresses: Vec<String> = client
        .call(endpoints::ACCOUNTS)
        .await?
        .into_iter()
        .map(|account| account.address)
        .collect();
    addresses.retain(|address| wanted.is_some() && address.rsplit('@').next().and_then(parse) == wanted);
    if addresses.is_empty() {
        return Err(Failure::new(
            Exit::NoSuchObject,
            format!("there is no account in the domain {domain:?}"),
        ));
    }
    Ok(addresses)
}

async fn export_account(
    transfer: &Transfer,
    to: &Path,
    format: Format,
    report: &mut AccountReport,
) -> Result<(), Failure> {
    let contents = transfer.contents(&report.address).await?;
    let name = directory_name(&report.address);
    let partial = begin(to, &name)?;
    // Apart from the mail, where another server would take the files for mailboxes.
    let beside = to.join("groupware");
    let groupware = contents.has_groupware.then(|| begin(&beside, &name)).transpose()?;
    if let Some(partial) = &groupware {
        collections::export(transfer, partial, report).await?;
    }
    let files = contents
        .has_files
        .then(|| begin(&to.join("files"), &name))
        .transpose()?;
    if let Some(partial) = &files {
        files::export(transfer, partial, report).await?;
    }
    for mailbox in &contents.mailboxes {
        export_mailbox(transfer, &partial, format, mailbox, report).await?;
    }
    for now in transfer.contents(&report.address).await?.mailboxes {
        let before = contents.mailboxes.iter().find(|before| before.guid == now.guid);
        if now.uid_next > before.map_or(1, |before| before.uid_next) {
            let text = "mail that arrived or was moved there during the export is left out";
            report.warn(format!("mailbox {}: {text}", now.name));
        }
    }
    write_subscriptions(&partial, format, &contents.subscriptions).map_err(|error| cannot_write(&partial, &error))?;
    if let Some(partial) = &groupware {
        commit(partial, &beside, &name)?;
    }
    if let Some(partial) = &files {
        commit(partial, &to.join("files"), &name)?;
    }
    commit(&partial, to, &name)
}

/// Creates the empty temporary directory for `name`.
fn begin(to: &Path, name: &str) -> Result<PathBuf, Failure> {
    let (target, partial) = (to.join(name), to.join(format!(".{name}.partial")));
    if target.symlink_metadata().is_ok() {
        let text = format!("{} exists: remove it, or choose another directory", target.display());
        return Err(Failure::new(Exit::Exists, text));
    }
    let failed = |error: io::Error| cannot_write(&partial, &error);
    match fs::remove_dir_all(&partial) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(failed(error)),
        _ => create_directory(&partial).map_err(failed)?,
    }
    Ok(partial)
}

fn commit(partial: &Path, to: &Path, name: &str) -> Result<(), Failure> {
    let rename = || -> io::Result<()> {
        rustix::fs::syncfs(File::open(partial)?)?;
        fs::rename(partial, to.join(name))?;
        File::open(to)?.sync_all()
    };
    rename().map_err(|error| cannot_write(partial, &error))
}

async fn export_mailbox(
    transfer: &Transfer,
    root: &Path,
    format: Format,
    mailbox: &MailboxInfo,
    report: &mut AccountReport,
) -> Result<(), Failure> {
    let failed = |error: io::Error| cannot_write(root, &error);
    let address = report.address.clone();
    let mut writer = Writer::create(root, format, mailbox, report).map_err(failed)?;
    let mut count = MailboxReport {
        name: mailbox.name.clone(),
        messages: mailbox.messages as usize,
        keeps_uids: matches!(format, Format::Maildir | Format::Mbox(MboxDialect::Mboxcl2)),
        ..MailboxReport::default()
    };
    let mut after = Some(0);
    if format == Format::Mbox(MboxDialect::Mboxcl2) {
        while let Some(messages) = next_page(transfer, mailbox, &mut after, report).await? {
            writer.declare_keywords(&messages);
        }
        after = Some(0);
    }
    while let Some(messages) = next_page(transfer, mailbox, &mut after, report).await? {
        let sizes: Vec<u64> = messages.iter().map(|message| message.size).collect();
        for range in batches(&sizes) {
            let batch = messages.get(range).unwrap_or_default();
            for (message, bytes) in batch.iter().zip(transfer.read(&address, batch).await?) {
                let Some(bytes) = bytes else {
                    let item = format!("{}, UID {}", mailbox.name, message.uid);
                    report.skip(item, "no node can read it: run `everpost check`".to_owned());
                    continue;
                };
                let bytes = with_delivered_to(message, bytes);
                writer.add(message, &bytes, report).map_err(failed)?;
                count.copied += 1;
                count.copied_bytes += message.size;
            }
            report.progress(&count);
        }
    }
    report.mailboxes.push(count);
    writer.finish().map_err(failed)
}

/// The messages above the UID `after`, which becomes `None` at the end. Mail that arrives during the export is left
/// out, so that it ends.
async fn next_page(
    transfer: &Transfer,
    mailbox: &MailboxInfo,
    after: &mut Option<u32>,
    report: &mut AccountReport,
) -> Result<Option<Vec<MessageInfo>>, Failure> {
    let Some(uid) = *after else {
        return Ok(None);
    };
    let mut page = match transfer.messages(&report.address, &mailbox.guid, uid).await {
        Err(failure) if failure.exit == Exit::NoSuchObject => {
            report.skip(
                format!("mailbox {}", mailbox.name),
                "it was deleted during the export".to_owned(),
            );
            return Ok(None);
        }
        page => page?,
    };
    let last = page.messages.last().map(|message| message.uid);
    *after = last.filter(|uid| page.more && *uid < mailbox.uid_next);
    page.messages.retain(|message| message.uid < mailbox.uid_next);
    Ok(Some(page.messages))
}

/// The message as clients see it.
pub(crate) fn with_delivered_to(message: &MessageInfo, blob: bytes::Bytes) -> bytes::Bytes {
    match &message.delivered_to {
        Some(address) => state::delivered_to::insert(&blob, &state::delivered_to::field(address)).into(),
        None => blob,
    }
}

fn cannot_write(path: &Path, error: &io::Error) -> Failure {
    Failure::new(Exit::Failed, format!("cannot write to {}: {error}", path.display()))
}
