//! Copies a source's folders into accounts.
//!
//! A message's GUID derives from its account, its mailbox and its identity at the source, so a second run adds only
//! what is missing. One batch is read while the previous one is stored.

use std::collections::{BTreeMap, BTreeSet};

use admin_api::transfer::{LoadMailbox, LoadMessage, LoadTarget, Loaded, MailboxInfo, MailboxNumbers};
use admin_api::values::clean_address;
use bytes::Bytes;
use core_types::limits::{KEYWORDS_PER_MAILBOX_MAX, MESSAGE_BYTES_MAX};
use core_types::{Flags, Keyword, MailboxName, MessageGuid};
use ctl::cli::{Import, ImportOptions};
use ctl::client::Location;
use ctl::transfer::Transfer;
use ctl::{Exit, Failure};
use tokio::task::JoinHandle;

use crate::account_list::{self, Job};
use crate::imap::{Imap, Login, Servers};
use crate::maildir::Maildir;
use crate::mbox::Mbox;
use crate::names;
use crate::report::{AccountReport, MailboxReport, Report};
use crate::source::{Entry, Folder, Listing, Source, batches, format_uidl, identity, too_large};

pub(crate) async fn run(node: &Location, command: Import) -> Result<Report, Failure> {
    let (Import::Imap { options, .. } | Import::Maildir { options, .. } | Import::Mbox { options, .. }) = &command;
    let jobs = jobs(&command, options)?;
    let servers = match &command {
        Import::Imap { server, .. } => Some(Servers::new(server).map_err(usage)?),
        _ => None,
    };
    let transfer = Transfer::new(node.client().await?);
    let mut report = Report {
        dry_run: options.dry_run,
        accounts: Vec::new(),
    };
    for job in jobs {
        let mut importer = Importer {
            transfer: &transfer,
            options,
            report: AccountReport::new(&job.address),
            existing: Vec::new(),
        };
        if let Err(failure) = importer.account(&command, servers.as_ref(), job).await {
            importer.report.fail(failure);
        }
        report.accounts.push(importer.report);
    }
    Ok(report)
}

/// The accounts of the command line or its list, each with its path or password.
fn jobs(command: &Import, options: &ImportOptions) -> Result<Vec<Job>, Failure> {
    let mut jobs = match &options.list {
        Some(list) => account_list::read(list)?,
        None => vec![Job {
            address: clean_address(options.account.as_deref().unwrap_or_default()),
            ..Job::default()
        }],
    };
    let (uidl_format, file) = match command {
        Import::Imap { uidl_format, .. } => (uidl_format.as_deref(), None),
        Import::Maildir { uidl_format, .. } => (uidl_format.as_deref(), Some("file")),
        Import::Mbox { .. } => (None, None),
    };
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
    match command {
        Import::Imap { server, .. } => {
            let is_shared = options.list.is_none() || server.master_user.is_some() || server.password_file.is_some();
            let shared = is_shared.then(|| server.read_password()).transpose()?;
            for job in &mut jobs {
                let own = job.password.take().filter(|_| server.master_user.is_none());
                job.password = Some(own.or_else(|| shared.clone()).ok_or_else(|| lacking(job, "password"))?);
                job.user = job.user.take().or_else(|| server.user.clone());
            }
        }
        Import::Maildir { path, .. } | Import::Mbox { path, .. } => {
            for job in &mut jobs {
                let own = job.path.take();
                job.path = Some(own.or_else(|| path.clone()).ok_or_else(|| lacking(job, "path"))?);
            }
        }
    }
    Ok(jobs)
}

struct Importer<'a> {
    transfer: &'a Transfer,
    options: &'a ImportOptions,
    report: AccountReport,
    /// The account's mailboxes before the import.
    existing: Vec<MailboxInfo>,
}

/// A batch on its way to the node, with the description, size and source UID of each message.
type Upload = (
    JoinHandle<Result<Vec<Loaded>, Failure>>,
    Vec<(String, u64, Option<u32>)>,
);

impl Importer<'_> {
    async fn account(&mut self, command: &Import, servers: Option<&Servers>, job: Job) -> Result<(), Failure> {
        self.existing = self.transfer.contents(&job.address).await?.mailboxes;
        let path = job.path.unwrap_or_default();
        match command {
            Import::Imap { uidl_format, .. } => {
                let login = Login {
                    user: job.user.unwrap_or(job.address),
                    password: job.password.unwrap_or_default(),
                };
                let servers = servers.ok_or_else(|| usage("there is no server".to_owned()))?;
                let source = Imap::open(servers, login, uidl_format.clone()).await;
                self.copy(source.map_err(failed)?).await
            }
            Import::Maildir { uidl_format, .. } => {
                self.copy(Maildir::open(&path, uidl_format.as_deref()).map_err(failed)?)
                    .await
            }
            Import::Mbox { mailbox, dialect, .. } => {
                self.copy(Mbox::open(&path, mailbox.as_deref(), *dialect).map_err(failed)?)
                    .await
            }
        }
    }

    async fn copy(&mut self, mut source: impl Source) -> Result<(), Failure> {
        let found = source.folders(&mut self.report).await.map_err(failed)?;
        let named = self.name(found.folders);
        for (name, folder) in &named {
            let listing = match source.list(folder, &mut self.report).await {
                Ok(listing) => listing,
                Err(reason) => {
                    self.report.skip(format!("mailbox {name}"), reason);
                    continue;
                }
            };
            let mut count = MailboxReport {
                name: name.clone(),
                messages: listing.entries.len(),
                ..MailboxReport::default()
            };
            let result = self.folder(&mut source, folder, listing, &mut count).await;
            self.report.mailboxes.push(count);
            match result {
                // The node refused this mailbox, and may take the others.
                Err(failure) if matches!(failure.exit, Exit::Usage | Exit::Exists) => {
                    self.report.skip(format!("mailbox {name}"), failure.message);
                }
                result => result?,
            }
        }
        let renamed: BTreeMap<_, _> = named.iter().map(|(name, folder)| (&folder.levels, name)).collect();
        let mut subscriptions = Vec::new();
        for levels in &found.subscriptions {
            if let Some(name) = renamed.get(levels) {
                subscriptions.push((*name).clone());
            } else if let Ok(name) = names::mailbox_name(levels)
                && !self.is_excluded(&name)
            {
                subscriptions.push(name.to_string());
            }
        }
        if !self.options.dry_run {
            self.transfer.subscribe(&self.report.address, &subscriptions).await?;
        }
        Ok(())
    }

    /// Gives each folder a name of its own. Those that need no change choose first.
    fn name(&mut self, mut folders: Vec<Folder>) -> BTreeMap<String, Folder> {
        folders.sort_by_cached_key(|folder| (!names::is_exact(&folder.levels), folder.place.clone()));
        let (mut named, mut taken) = (BTreeMap::new(), BTreeSet::new());
        for folder in folders {
            let place = folder.place.display();
            match names::mailbox_name(&folder.levels) {
                Ok(name) if self.is_excluded(&name) => {}
                Ok(name) => {
                    let unique = names::unique(&name, &mut taken);
                    if unique != name.as_str() || !names::is_exact(&folder.levels) {
                        self.report.warn(format!("mailbox {place} is named {unique} here"));
                    }
                    named.insert(unique, folder);
                }
                Err(error) => self.report.skip(format!("mailbox {place}"), error.to_string()),
            }
        }
        named
    }

    fn is_excluded(&self, name: &MailboxName) -> bool {
        let mut excluded = self
            .options
            .exclude
            .iter()
            .filter_map(|text| MailboxName::parse(text.trim_end_matches('/')).ok());
        excluded.any(|excluded| *name == excluded || name.is_below(&excluded))
    }

    async fn folder(
        &mut self,
        source: &mut impl Source,
        folder: &Folder,
        listing: Listing,
        count: &mut MailboxReport,
    ) -> Result<(), Failure> {
        let Listing { numbers, mut entries } = listing;
        let numbers = prepare(numbers, &mut entries, &count.name, &mut self.report);
        let existing = self.existing.iter().find(|mailbox| mailbox.name == count.name);
        let is_same = numbers
            .zip(existing)
            .is_some_and(|(old, new)| old.uid_validity == new.uid_validity);
        count.keeps_uids = is_same || (numbers.is_some() && existing.is_none_or(|mailbox| mailbox.messages == 0));
        let has_uids = entries.first().is_none_or(|entry| entry.uid.is_some());
        count.keeps_uids &= has_uids;
        if let Some(existing) = existing {
            self.drop_present(existing, is_same, &mut entries).await?;
        }
        count.present = count.messages - entries.len();
        for entry in entries.extract_if(.., |entry| entry.size > MESSAGE_BYTES_MAX) {
            self.report.skip(source.describe(folder, &entry), too_large());
        }
        let numbered = entries.partition_point(|entry| entry.uid.is_some());
        if self.options.dry_run {
            count.copied = entries.len();
            count.copied_bytes = entries.iter().map(|entry| entry.size).sum();
            return Ok(());
        }
        // Messages without a UID come last, when new UIDs are above any that the source may still give them.
        let (with_uid, without_uid) = entries.split_at_mut(numbered);
        let mut steps = Vec::new();
        if numbers.is_some() {
            steps.push((numbers, with_uid));
        }
        if numbers.is_none() || !without_uid.is_empty() {
            steps.push((None, without_uid));
        }
        let address = self.report.address.clone();
        let (present, skipped, mut loaded) = (count.present, self.report.skipped.len(), None);
        for (numbers, entries) in steps {
            let mailbox = LoadMailbox {
                name: count.name.clone(),
                special_use: folder.special_use.clone(),
                guid: None,
                numbers,
            };
            let target = self.transfer.begin_load(&address, &mailbox).await?;
            count.keeps_uids = (target.keeps_uids && has_uids) || (numbers.is_none() && count.keeps_uids);
            self.load(source, folder, &target, entries, count).await?;
            self.transfer.finish_load(&address, &target, numbers).await?;
            loaded = Some(target.mailbox);
        }
        // The account knew some messages. That is no loss if a repeated request had just stored them.
        if let Some(mailbox) = loaded.filter(|_| count.present > present) {
            self.drop_present(&mailbox, false, &mut entries).await?;
            let gone = entries.len().saturating_sub(self.report.skipped.len() - skipped);
            if gone > 0 {
                self.report.warn(format!(
                    "mailbox {} lacks {} that an earlier import copied: what was moved or deleted since is not copied \
                     again; see `everpost undelete`",
                    count.name,
                    ctl::output::count(gone as u64, "message")
                ));
            }
        }
        if numbered > 0 && count.copied > 0 && !count.keeps_uids {
            let text = "has had other mail, so the added messages have new UIDs";
            self.report.warn(format!("mailbox {} {text}", count.name));
        }
        Ok(())
    }

    /// Removes the entries that a mailbox has, so that their bytes are not read again.
    async fn drop_present(
        &self,
        mailbox: &MailboxInfo,
        is_same: bool,
        entries: &mut Vec<Entry>,
    ) -> Result<(), Failure> {
        let (mut guids, mut dated_uids, mut after) = (BTreeSet::new(), BTreeSet::new(), 0);
        loop {
            let page = self
                .transfer
                .messages(&self.report.address, &mailbox.guid, after)
                .await?;
            for message in &page.messages {
                guids.extend(MessageGuid::parse_hex(&message.guid));
                dated_uids.insert((Some(message.uid), message.internal_date / 1000));
                after = message.uid;
            }
            if !page.more {
                break;
            }
        }
        // The same message has another GUID if it came by IMAP once and from the server's files now.
        let has_uid = |entry: &Entry| is_same && dated_uids.contains(&(entry.uid, seconds(entry)));
        entries.retain(|entry| !guids.contains(&MessageGuid(entry.guid)) && !has_uid(entry));
        Ok(())
    }

    async fn load(
        &mut self,
        source: &mut impl Source,
        folder: &Folder,
        target: &LoadTarget,
        entries: &mut [Entry],
        count: &mut MailboxReport,
    ) -> Result<(), Failure> {
        let mut upload = None;
        let sizes: Vec<u64> = entries.iter().map(|entry| entry.size).collect();
        for range in batches(&sizes) {
            let entries = entries.get_mut(range).unwrap_or_default();
            let contents = match source.read(folder, entries).await {
                Ok(contents) => contents,
                Err(reason) => {
                    self.finish_upload(upload, count).await?;
                    return Err(failed(format!("{reason}; run the command again to continue")));
                }
            };
            let mut read: Vec<(&Entry, Bytes)> = Vec::new();
            for (entry, content) in entries.iter().zip(contents) {
                match content {
                    Ok(bytes) if bytes.len() as u64 <= MESSAGE_BYTES_MAX => read.push((entry, bytes)),
                    content => self
                        .report
                        .skip(source.describe(folder, entry), content.err().unwrap_or_else(too_large)),
                }
            }
            // The sizes that a source lists are estimates.
            let sizes: Vec<u64> = read.iter().map(|(_, bytes)| bytes.len() as u64).collect();
            for range in batches(&sizes) {
                let (mut messages, mut items) = (Vec::new(), Vec::new());
                for (entry, bytes) in read.get(range).unwrap_or_default() {
                    messages.push((message(entry), bytes.clone()));
                    items.push((source.describe(folder, entry), bytes.len() as u64, entry.uid));
                }
                self.finish_upload(upload.take(), count).await?;
                let (transfer, address, target) = (self.transfer.clone(), self.report.address.clone(), target.clone());
                let task = tokio::spawn(async move { transfer.load(&address, &target, messages).await });
                upload = Some((task, items));
            }
        }
        self.finish_upload(upload, count).await
    }

    async fn finish_upload(&mut self, upload: Option<Upload>, count: &mut MailboxReport) -> Result<(), Failure> {
        let Some((task, items)) = upload else {
            return Ok(());
        };
        let results = task.await.map_err(|error| failed(error.to_string()))??;
        for ((item, size, uid), result) in items.into_iter().zip(results) {
            match result {
                Loaded::Added(given) => {
                    count.keeps_uids &= uid.is_none_or(|uid| uid == given);
                    count.copied += 1;
                    count.copied_bytes += size;
                }
                Loaded::Present => count.present += 1,
                Loaded::Refused(reason) => self.report.skip(item, reason),
            }
        }
        self.report.progress(count);
        Ok(())
    }
}

/// Orders entries by UID, assigns their GUIDs, and drops the UIDs, flags and UIDLs that cannot be kept.
pub(crate) fn prepare(
    numbers: Option<MailboxNumbers>,
    entries: &mut [Entry],
    mailbox: &str,
    report: &mut AccountReport,
) -> Option<MailboxNumbers> {
    let mut numbers = numbers.filter(|numbers| numbers.uid_validity != 0);
    let (mut uids, mut copies, mut keywords) = (BTreeSet::new(), BTreeMap::new(), BTreeSet::new());
    let address = report.address.to_lowercase();
    for entry in entries.iter_mut() {
        entry.uid = entry
            .uid
            .filter(|uid| numbers.is_some() && (1..u32::MAX).contains(uid) && uids.insert(*uid));
        // An mbox can hold the same message twice.
        let copy: &mut u32 = copies.entry(entry.identity).or_default();
        *copy += 1;
        entry.guid = identity(&[
            address.as_bytes(),
            mailbox.as_bytes(),
            &entry.identity,
            &copy.to_le_bytes(),
        ]);
        let mut kept = Flags::default();
        entry.flags.retain(|flag| {
            if flag.starts_with('\\') {
                return SYSTEM_FLAGS.iter().any(|known| known.eq_ignore_ascii_case(flag));
            }
            let fits = Keyword::parse(flag).is_some_and(|keyword| add_keyword(keyword, &mut kept, &mut keywords));
            if !fits {
                report.warn(format!(
                    "mailbox {mailbox}: keyword {flag} is invalid or over a limit, and is left out"
                ));
            }
            fits
        });
        // RFC 1939 7.
        let is_valid = |uidl: &str| (1..=70).contains(&uidl.len()) && uidl.bytes().all(|byte| byte.is_ascii_graphic());
        if entry.uidl.take_if(|uidl| !is_valid(uidl.as_str())).is_some() {
            report.warn(format!(
                "mailbox {mailbox}: POP3 UIDLs that are not 1 to 70 visible characters are replaced"
            ));
        }
    }
    entries.sort_by_key(|entry| (entry.uid.is_none(), entry.uid));
    if let Some(numbers) = &mut numbers {
        numbers.uid_next = numbers.uid_next.max(uids.last().map_or(1, |uid| uid + 1));
    }
    numbers
}

/// Adds a keyword to those of a message and of its mailbox, if both have room.
fn add_keyword(keyword: Keyword, message: &mut Flags, mailbox: &mut BTreeSet<Keyword>) -> bool {
    message.keywords.insert(keyword.clone());
    let fits = message.fit_one_message() && (mailbox.len() < KEYWORDS_PER_MAILBOX_MAX || mailbox.contains(&keyword));
    if fits {
        mailbox.insert(keyword);
    } else {
        message.keywords.remove(&keyword);
    }
    fits
}

fn message(entry: &Entry) -> LoadMessage {
    LoadMessage {
        uid: entry.uid,
        guid: MessageGuid(entry.guid).to_string(),
        internal_date: seconds(entry) * 1000,
        flags: entry.flags.clone(),
        uidl: entry.uidl.clone(),
        ..LoadMessage::default()
    }
}

/// The date, within the years 1970 to 9999.
fn seconds(entry: &Entry) -> u64 {
    entry.date.clamp(0, 253_402_300_799).unsigned_abs()
}

fn usage(message: String) -> Failure {
    Failure::new(Exit::Usage, message)
}

fn failed(message: String) -> Failure {
    Failure::new(Exit::Failed, message)
}

const SYSTEM_FLAGS: [&str; 5] = ["\\Seen", "\\Answered", "\\Flagged", "\\Deleted", "\\Draft"];
