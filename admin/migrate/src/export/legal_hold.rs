//! Writes what legal holds keep apart from the live mailboxes: deleted and preserved mail, events, contacts and files.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::Path;

use admin_api::retention::PRESERVED_FOLDER;
use admin_api::system_state::{HeldAccount, StoredRecord};
use admin_api::transfer::{ListHeld, MailboxInfo, MessageInfo};
use admin_api::values::{clean_address, format_time};
use admin_client::system_state::{read_directory, read_held, read_message};
use admin_client::{Client, Exit, Failure};
use core_types::{Address, BlobId, Domain, MessageGuid};
use groupware::records::{self, OBJECT, split_value};
use mailstore::archive::is_preserved;
use mailstore::retention::{DELETED_OBJECT, deletion_time};

use super::writer::{create_directory, create_file};
use super::{Format, Writer, begin, cannot_write, commit, directory_name, files, with_delivered_to};
use crate::ExportOptions;
use crate::file_reader::Origin;
use crate::report::{AccountReport, MailboxReport, Report};

pub(crate) async fn run(client: &Client, options: &ExportOptions) -> Result<Report, Failure> {
    let folded = |text: &str| {
        Address::parse(&clean_address(text))
            .ok()
            .map(|address| address.folded())
    };
    let account = options.account.as_deref().and_then(folded);
    let domain = clean_address(options.domain.as_deref().unwrap_or_default());
    let domain = Domain::parse(domain.trim_start_matches('@')).ok();
    let mut report = Report::default();
    for held in read_directory(client).await?.0.held {
        if folded(&held.address).is_some_and(|it| account.as_ref() == Some(&it) || domain == Some(it.domain)) {
            let mut done = AccountReport::new(&held.address);
            if let Err(failure) = export_account(client, &held, &options.to.join("legal-hold"), &mut done).await {
                done.fail(failure);
            }
            report.accounts.push(done);
        }
    }
    if report.accounts.is_empty() {
        let text = "no such account is under a legal hold: see `everpost legal-hold list`";
        return Err(Failure::new(Exit::NoSuchObject, text));
    }
    Ok(report)
}

async fn export_account(
    client: &Client,
    held: &HeldAccount,
    to: &Path,
    report: &mut AccountReport,
) -> Result<(), Failure> {
    let name = match held.removed {
        Some(_) => format!("{}.{}", directory_name(&held.address), held.id),
        None => directory_name(&held.address),
    };
    let partial = begin(to, &name)?;
    let mut folders = BTreeMap::from([("INBOX".to_owned(), Vec::new())]);
    let mut request = ListHeld {
        account: held.clone(),
        ..ListHeld::default()
    };
    loop {
        let page = read_held(client, &request).await?;
        for record in &page.records {
            write_object(&partial, record, report).map_err(|error| cannot_write(&partial, &error))?;
        }
        let origin = Origin::Group(client, held.group);
        files::write_page(origin, &page.files, &partial.join("files"), report).await?;
        for (mailbox, message) in page.messages {
            let folder = match MessageGuid::parse_hex(&message.guid).is_some_and(is_preserved) {
                true => PRESERVED_FOLDER.to_owned(),
                false => mailbox.name,
            };
            folders.entry(folder).or_default().push(message);
        }
        request.after = page.next;
        if request.after.is_none() {
            break;
        }
    }
    for folder in folders {
        write_folder(client, held.group, &partial.join("mail"), folder, report).await?;
    }
    commit(&partial, to, &name)
}

async fn write_folder(
    client: &Client,
    group: u32,
    root: &Path,
    (name, messages): (String, Vec<MessageInfo>),
    report: &mut AccountReport,
) -> Result<(), Failure> {
    let failed = |error: io::Error| cannot_write(root, &error);
    let mailbox = MailboxInfo {
        guid: BlobId::of(name.as_bytes()).to_string().chars().take(32).collect(),
        name: name.clone(),
        uid_validity: 1,
        uid_next: u32::try_from(messages.len() + 1).unwrap_or(u32::MAX),
        ..MailboxInfo::default()
    };
    let mut writer = Writer::create(root, Format::Maildir, &mailbox, report).map_err(failed)?;
    let mut count = MailboxReport {
        name,
        messages: messages.len(),
        ..MailboxReport::default()
    };
    for (uid, mut message) in (1..).zip(messages) {
        let Some(bytes) = read_message(client, group, &message.blob).await? else {
            let item = format!("{}, message {}", mailbox.name, message.guid);
            report.skip(item, "no node can read it: run `everpost check`".to_owned());
            continue;
        };
        // A mail reader would hide or expunge a message with this flag.
        message.flags.retain(|flag| flag != "\\Deleted");
        message.uid = uid;
        writer
            .add(&message, &with_delivered_to(&message, bytes), report)
            .map_err(failed)?;
        count.copied += 1;
        count.copied_bytes += message.size;
    }
    report.mailboxes.push(count);
    writer.finish().map_err(failed)
}

/// Each version has its own file, whose name has the time at which it was replaced or deleted.
fn write_object(root: &Path, record: &StoredRecord, report: &mut AccountReport) -> io::Result<()> {
    let (id, name) = match record.kind.as_str() {
        DELETED_OBJECT => record.name.split_once('/').unwrap_or_default(),
        OBJECT => ("", record.name.as_str()),
        _ => return Ok(()),
    };
    let Some(((path, _), value)) = records::Path::parse(name).zip(record.value.bytes()) else {
        return Ok(());
    };
    let time = deletion_time(id).map_or_else(
        || "last".to_owned(),
        |time| format_time(time.0).replace([' ', ':'], "-"),
    );
    let directory = root.join(path.kind.as_str());
    create_directory(&directory)?;
    report.objects += 1;
    let file = directory.join(format!("{time}.{}.{}", report.objects, path.kind.extension()));
    create_file(&file)?.write_all(split_value(&value).1)
}
