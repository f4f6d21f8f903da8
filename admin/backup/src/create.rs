//! Makes a backup of a running cluster.
//!
//! An account is listed first, as of one moment, and its bytes are copied afterwards: expunged messages stay readable
//! for the retention time. A mailbox that has the stamp that it had in the previous backup is not listed again.

use admin_api::endpoints;
use admin_api::system_state::SystemState;
use admin_api::transfer::{AccountContents, MailboxInfo, MessageInfo};
use ctl::client::Client;
use ctl::system_state::{read_account_records, read_directory, read_queued, read_system};
use ctl::transfer::{BATCH_MESSAGES, Transfer};
use ctl::{Exit, Failure, output};
use serde::Serialize;
use tokio::time::{Duration, Instant};

use crate::catalog::{Account, Exclusions, Index, Mailbox, Snapshot};
use crate::repository::{Kind, Lock, Purpose, Repository, Writer, now};
use crate::verify::batches;

/// What to back up.
#[derive(Clone, Debug, Default)]
pub(crate) struct Options {
    /// A domain or an address.
    pub(crate) scope: Option<String>,
    pub(crate) exclusions: Exclusions,
    /// Write everything again, which repairs the target.
    pub(crate) full: bool,
    pub(crate) shows_progress: bool,
}

/// The result of `backup create`.
#[derive(Debug, Serialize)]
pub(crate) struct Created {
    #[serde(flatten)]
    pub(crate) snapshot: Snapshot,
    pub(crate) new_messages: u64,
    pub(crate) new_bytes: u64,
    /// The accounts that never held still. Each of their messages is as it was when it was listed.
    pub(crate) busy_accounts: Vec<String>,
}

/// Reads the state that is to be backed up, before the target is touched.
pub(crate) async fn read_scope(client: &Client, scope: Option<&str>) -> Result<SystemState, Failure> {
    let mut system = read_system(client).await?;
    let missing = match scope {
        Some(address) if address.contains('@') => (!system.restrict_to_account(address)).then_some("account"),
        Some(domain) => (!system.restrict_to_domain(domain)).then_some("domain"),
        None => None,
    };
    match missing.zip(scope) {
        Some((kind, name)) => Err(Failure::new(
            Exit::NoSuchObject,
            format!("there is no {kind} {name}: see `everpost {kind} list`"),
        )),
        None => Ok(system),
    }
}

pub(crate) async fn create(
    client: &Client,
    repository: &Repository,
    system: SystemState,
    options: &Options,
) -> Result<Created, Failure> {
    let lock = Lock::acquire(repository, Purpose::Create).await?;
    let backup = Backup {
        client,
        transfer: Transfer::new(client.clone()),
        repository,
        writer: Writer::new(repository, options.full),
        options,
        problems: Vec::new(),
        busy_accounts: Vec::new(),
        last_progress: Instant::now(),
    };
    let result = backup.run(system, &lock).await;
    lock.release().await;
    result
}

struct Backup<'a> {
    client: &'a Client,
    transfer: Transfer,
    repository: &'a Repository,
    writer: Writer,
    options: &'a Options,
    problems: Vec<String>,
    busy_accounts: Vec<String>,
    last_progress: Instant,
}

impl Backup<'_> {
    async fn run(mut self, mut system: SystemState, lock: &Lock) -> Result<Created, Failure> {
        let mut snapshot = Snapshot {
            time: now(),
            cluster: system.cluster.clone(),
            scope: self.options.scope.clone(),
            exclusions: self.options.exclusions.clone(),
            ..Snapshot::default()
        };
        let previous = self.previous(&snapshot).await?;
        let mut index = Index::default();
        // The queue comes first, so that a message that is delivered meanwhile is in one place at least.
        for entry in std::mem::take(&mut system.queue) {
            if !self.writer.has(Kind::Message, &entry.blob).await? {
                let Some(bytes) = read_queued(self.client, &entry).await? else {
                    output::note(&format!(
                        "queue entry {} is left out: no reachable node has its message",
                        entry.id
                    ));
                    continue;
                };
                self.writer.add_message(&entry.blob, bytes).await?;
            }
            index.blobs.push(entry.blob.clone());
            system.queue.push(entry);
        }
        let mut failures = 0;
        for state in system.accounts() {
            let address = &state.address;
            if self.options.exclusions.has_account(address) {
                continue;
            }
            lock.check()?;
            let old = match previous.accounts.get(address) {
                Some(hash) => self.repository.account(hash).await.ok(),
                None => None,
            };
            let old = old.filter(|old| old.id == state.id);
            let account = match self.account(address, old.as_ref()).await {
                Ok(account) => account,
                // It was removed meanwhile.
                Err(failure) if failure.exit == Exit::NoSuchObject && self.is_removed(address).await? => continue,
                Err(failure) => {
                    failures += 1;
                    if self.writer.has_failed || failures > FAILED_ACCOUNTS_MAX {
                        return Err(failure);
                    }
                    // A node that is gone ends the backup.
                    self.client.call(endpoints::WORKERS).await?;
                    let kept = if old.is_some() {
                        "is as in the previous backup"
                    } else {
                        "has no mail"
                    };
                    self.problems.push(format!("{address} {kept}: {failure}"));
                    let Some(old) = old else { continue };
                    old
                }
            };
            snapshot.accounts += 1;
            for mailbox in &account.mailboxes {
                snapshot.messages += mailbox.count;
                snapshot.bytes += mailbox.bytes;
            }
            let hash = self.writer.add_catalog(&account).await?;
            index.accounts.insert(address.clone(), hash);
        }
        snapshot.system = self.writer.add_catalog(&system).await?;
        snapshot.index = self.writer.add_catalog(&index).await?;
        snapshot.problems = self.problems;
        self.writer.flush().await?;
        lock.check()?;
        snapshot.id = self.repository.publish(&snapshot).await?;
        Ok(Created {
            snapshot,
            new_messages: self.writer.new_messages,
            new_bytes: self.writer.new_bytes,
            busy_accounts: self.busy_accounts,
        })
    }

    /// The index of the newest readable backup that covers this one.
    async fn previous(&self, new: &Snapshot) -> Result<Index, Failure> {
        let mut ids = self.repository.snapshot_ids().await?;
        while let Some(id) = ids.pop() {
            if let Ok(old) = self.repository.snapshot(&id).await
                && old.cluster == new.cluster
                && (old.scope.is_none() || old.scope == new.scope)
                && let Ok(index) = self.repository.index(&old).await
            {
                return Ok(index);
            }
        }
        Ok(Index::default())
    }

    async fn is_removed(&self, address: &str) -> Result<bool, Failure> {
        let system = read_directory(self.client).await?;
        Ok(system.accounts().iter().all(|account| account.address != address))
    }

    async fn account(&mut self, address: &str, old: Option<&Account>) -> Result<Account, Failure> {
        let old = old.filter(|_| !self.options.full);
        let mut account = old.cloned().unwrap_or_default();
        for round in 1..=ROUNDS {
            let contents = self.transfer.contents(address).await?;
            if self.list_account(address, contents, &mut account).await? {
                break;
            }
            if round == ROUNDS {
                self.busy_accounts.push(address.to_owned());
            }
        }
        for mailbox in &mut account.mailboxes {
            let old = old.and_then(|old| old.mailboxes.iter().find(|old| old.info.guid == mailbox.info.guid));
            let complete = old.map(|old| old.pages.as_slice()).unwrap_or_default();
            self.copy_mailbox(address, mailbox, complete).await?;
        }
        Ok(account)
    }

    /// Brings `account` up to date, and returns whether it is exactly the state that `contents` was read from.
    async fn list_account(
        &mut self,
        address: &str,
        contents: AccountContents,
        account: &mut Account,
    ) -> Result<bool, Failure> {
        let mut is_exact = true;
        // An earlier backup may have no pages of calendars and address books.
        let lacks_groupware = contents.has_groupware && account.groupware.is_empty();
        if account.records.is_empty() || lacks_groupware || account.records_stamp != contents.records_stamp {
            let records = read_account_records(self.client, address).await?;
            account.groupware = match contents.has_groupware {
                true => self.copy_groupware(address).await?,
                false => Vec::new(),
            };
            is_exact = self.transfer.contents(address).await?.records_stamp == contents.records_stamp;
            account.records = self.writer.add_catalog(&records).await?;
            account.records_stamp = contents.records_stamp;
        }
        let known = std::mem::take(&mut account.mailboxes);
        let before = self.options.exclusions.before;
        for mut info in contents.mailboxes {
            let same = known.iter().find(|old| {
                old.info.guid == info.guid
                    && !old.info.stamp.is_empty()
                    && old.info.stamp == info.stamp
                    && old.oldest.is_none_or(|date| date >= before)
                    && old.newest_excluded.is_none_or(|date| date < before)
            });
            let mailbox = if self.options.exclusions.has_mailbox(&info) {
                info.stamp.clear();
                Mailbox {
                    info,
                    ..Mailbox::default()
                }
            } else if let Some(same) = same {
                Mailbox { info, ..same.clone() }
            } else {
                let mailbox = self.list_mailbox(address, info).await?;
                is_exact &= !mailbox.info.stamp.is_empty();
                mailbox
            };
            account.mailboxes.push(mailbox);
        }
        account.address = address.to_owned();
        account.id = contents.id;
        account.subscriptions = contents.subscriptions;
        Ok(is_exact)
    }

    /// Returns the hashes of the pages.
    async fn copy_groupware(&mut self, address: &str) -> Result<Vec<String>, Failure> {
        let (mut hashes, mut after) = (Vec::new(), None);
        loop {
            let page = self.transfer.read_groupware(address, after).await?;
            hashes.push(self.writer.add_json(Kind::Groupware, &page.records).await?);
            after = page.next;
            if after.is_none() {
                return Ok(hashes);
            }
        }
    }

    /// Lists the messages below the mailbox's UIDNEXT, so that deliveries do not disturb the listing. If none is
    /// missing and none has a higher MODSEQ, they are as they were in `info`. Otherwise the stamp is cleared.
    async fn list_mailbox(&mut self, address: &str, info: MailboxInfo) -> Result<Mailbox, Failure> {
        let mut mailbox = Mailbox {
            info,
            ..Mailbox::default()
        };
        let (mut page, mut after, mut listed, mut highest_modseq) = (Vec::new(), 0, 0, 0);
        let mut has_more = mailbox.info.messages > 0;
        while has_more {
            let listing = match self.transfer.messages(address, &mailbox.info.guid, after).await {
                Err(failure) if failure.exit == Exit::NoSuchObject => break,
                listing => listing?,
            };
            has_more = listing.more && !listing.messages.is_empty();
            for message in listing.messages {
                if message.uid >= mailbox.info.uid_next {
                    has_more = false;
                    break;
                }
                (after, listed, highest_modseq) = (message.uid, listed + 1, message.modseq.max(highest_modseq));
                let date = message.internal_date;
                if date < self.options.exclusions.before {
                    mailbox.newest_excluded = mailbox.newest_excluded.max(Some(date));
                    continue;
                }
                mailbox.oldest = Some(mailbox.oldest.unwrap_or(date).min(date));
                mailbox.count += 1;
                mailbox.bytes += message.size;
                page.push(message);
                // About one UID in 1024 ends a page, so that a change leaves the other pages as they are.
                if after.wrapping_mul(0x9E37_79B1) >> 22 == 0 || page.len() >= PAGE_MESSAGES_MAX {
                    mailbox.pages.push(self.writer.add_catalog(&page).await?);
                    page.clear();
                }
            }
        }
        if !page.is_empty() {
            mailbox.pages.push(self.writer.add_catalog(&page).await?);
        }
        if listed != mailbox.info.messages || highest_modseq > mailbox.info.highest_modseq {
            mailbox.info.stamp.clear();
            mailbox.info.highest_modseq = mailbox.info.highest_modseq.max(highest_modseq);
        }
        Ok(mailbox)
    }

    /// Copies the messages that the target lacks, except for the pages that a finished backup has.
    async fn copy_mailbox(&mut self, address: &str, mailbox: &mut Mailbox, complete: &[String]) -> Result<(), Failure> {
        let mut unreadable = Vec::new();
        for hash in &mut mailbox.pages {
            if complete.contains(hash) {
                continue;
            }
            let mut page: Vec<MessageInfo> = self.writer.catalog(hash).await?;
            let lost = self.copy_messages(address, &page).await?;
            if lost.is_empty() {
                continue;
            }
            for message in &lost {
                mailbox.count -= 1;
                mailbox.bytes -= message.size;
                // One that was purged meanwhile is no problem.
                let rest = self
                    .transfer
                    .messages(address, &mailbox.info.guid, message.uid.saturating_sub(1));
                match rest.await {
                    Ok(rest) if rest.messages.first().is_none_or(|first| first.uid != message.uid) => {}
                    Err(failure) if failure.exit == Exit::NoSuchObject => {}
                    _ => unreadable.push(message.uid),
                }
            }
            page.retain(|message| lost.iter().all(|lost| lost.uid != message.uid));
            *hash = self.writer.add_catalog(&page).await?;
            mailbox.info.stamp.clear();
        }
        if let Some(first) = unreadable.first() {
            let (name, count) = (&mailbox.info.name, unreadable.len());
            self.problems.push(format!(
                "{address}: the node cannot read {count} of the messages in {name:?}, the first with UID {first}"
            ));
        }
        Ok(())
    }

    /// Returns the messages that cannot be read.
    async fn copy_messages(&mut self, address: &str, page: &[MessageInfo]) -> Result<Vec<MessageInfo>, Failure> {
        let (mut missing, mut lost) = (Vec::new(), Vec::new());
        for message in page {
            if !self.writer.has(Kind::Message, &message.blob).await? {
                missing.push(message.clone());
            }
        }
        for batch in batches(&missing, BATCH_MESSAGES) {
            let contents = self.transfer.read(address, batch).await?;
            for (message, bytes) in batch.iter().zip(contents) {
                match bytes {
                    // A copy, or a small message would keep the whole response in memory.
                    Some(bytes) => self.writer.add_message(&message.blob, bytes.to_vec().into()).await?,
                    None => lost.push(message.clone()),
                }
            }
            if self.options.shows_progress && self.last_progress.elapsed() >= PROGRESS_INTERVAL {
                self.last_progress = Instant::now();
                output::note(&format!("{} messages copied; at {address}", self.writer.new_messages));
            }
        }
        Ok(lost)
    }
}

/// How often an account is listed before its last listing is accepted.
const ROUNDS: u32 = 8;
/// Each failure may take as long as the client retries.
const FAILED_ACCOUNTS_MAX: usize = 20;
const PAGE_MESSAGES_MAX: usize = 4096;
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
