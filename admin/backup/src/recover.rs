//! `everpost recover mail --from-blobs`: mailboxes from a stopped node's blobs and manifests, when everything else is gone.
//!
//! Reads `manifest/` and `blobs/` (and the blob journal) of one data directory, and writes for each account a Maildir++
//! folder; every octet is verified against the hash in the manifest. The snapshots and the log, if they are there, add
//! the mail since the last checkpoint. What cannot be read is listed in `report.txt`, and the rest is written.
//!
//! Invariant: every message among the blobs is written or reported, whether or not its mailbox is known.
//!
//! Not here: what a line says (`state::manifest`), how a Maildir looks (its own module).

mod maildir;
mod unreferenced;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::Write;
use std::path::Path;
use std::sync::Arc;

use blobstore::{BlobConfig, BlobError, BlobStore, Manifest, ManifestLine};
use core_types::{AccountId, BlobId, BlockingPool, BoxFuture, Disk, Entropy, GroupId};
use platform::{LockError, RealDisk, SystemEntropy, TokioPool};
use raft::log::{GroupKey, StoppedLog};
use raft::stopped_snapshot::StoppedSnapshot;
use state::MachineKind;
use state::manifest::{self, Kept, LoggedState, Replay};

use admin_client::{Exit, Failure, output};
use maildir::{Account, Maildirs};
use unreferenced::UNREFERENCED;

/// Rebuilds the mailboxes of a stopped node.
///
/// # Errors
/// [`Exit::NoSuchObject`] without a data directory with manifests; [`Exit::Exists`] when the target is there and not empty;
/// [`Exit::TryAgain`] while a node holds the data directory; [`Exit::Failed`] when something could not be written, and, with
/// everything else written, when messages could not be read; [`Exit::Configuration`] unless `key` is the directory's.
pub fn mail<'a>(
    from_blobs: &'a Path,
    to: &'a Path,
    key: Option<&'a encryption::Key>,
) -> BoxFuture<'a, Result<(), Failure>> {
    Box::pin(async move {
        let lacking = |what: &str| {
            let text = format!("{}: {what}; specify a node's data directory", from_blobs.display());
            Failure::new(Exit::NoSuchObject, text)
        };
        if !from_blobs.is_dir() {
            return Err(lacking("no such directory"));
        }
        if !from_blobs.join("manifest").is_dir() && !from_blobs.join("blobs").is_dir() {
            return Err(lacking("there is no directory `manifest` or `blobs` in it"));
        }
        check_target(to)?;
        let disk = RealDisk::open(from_blobs).map_err(|error| match error {
            LockError::InUse(path) => Failure::new(
                Exit::TryAgain,
                format!("{} is in use: stop the node first", path.display()),
            ),
            error @ (LockError::Io(..) | LockError::NewerFormat(..)) => failed(&error),
        })?;
        let disk: Arc<dyn Disk> =
            encryption::open_disk(Arc::new(disk), key, Arc::new(SystemEntropy)).map_err(|error| {
                let text = format!("{}: {error}; check --key-file", from_blobs.display());
                Failure::new(Exit::Configuration, text)
            })?;
        let pool: Arc<dyn BlockingPool> = Arc::new(TokioPool::new(tokio::runtime::Handle::current()));
        let entropy: Arc<dyn Entropy> = Arc::new(SystemEntropy);
        let manifest = Manifest::open(Arc::clone(&disk), Arc::clone(&pool))
            .await
            .map_err(|error| failed(&error))?;
        let archive = tier::Archive::new(key.cloned(), Arc::clone(&entropy), Arc::clone(&pool));
        let log = StoppedLog::read(&*disk);
        let blobs = BlobStore::open(BlobConfig::default(), Arc::clone(&disk), pool, entropy)
            .await
            .map_err(|error| failed(&error))?;
        log.unfiled_blobs()
            .into_iter()
            .for_each(|blob| blobs.adopt_logged(blob));
        blobs.set_tier(Arc::new(archive));
        let mut groups = BTreeSet::from_iter(manifest.groups().await.map_err(|error| failed(&error))?);
        groups.extend(log.groups().iter().map(|key| key.group));
        if groups.is_empty() && !has_files(&blobs).await {
            return Err(lacking("there is neither a manifest nor a message in it"));
        }
        let mut recovery = Recovery {
            disk,
            blobs,
            referenced: BTreeSet::new(),
            maildirs: Maildirs::create(to).map_err(|error| failed(&error))?,
            addresses: BTreeMap::new(),
            count: Count::default(),
            report: Vec::new(),
        };
        for group in groups {
            recovery.group(&manifest, &log, group).await?;
        }
        recovery.write_unreferenced(&log, to).await?;
        recovery.finish(to)
    })
}

async fn has_files(blobs: &BlobStore) -> bool {
    let mut walk = blobs.walk();
    loop {
        match walk.next().await {
            Ok(None) => return false,
            Ok(Some(found)) if found.is_empty() => {}
            // The export reports a folder that cannot be read.
            Ok(Some(_)) | Err(_) => return true,
        }
    }
}

fn check_target(to: &Path) -> Result<(), Failure> {
    let mut entries = match fs::read_dir(to) {
        Ok(entries) => entries,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(Failure::new(Exit::Exists, format!("{}: {error}", to.display()))),
    };
    if entries.next().is_some() {
        let text = format!("{} is not empty: specify a new directory", to.display());
        return Err(Failure::new(Exit::Exists, text));
    }
    Ok(())
}

struct Recovery {
    disk: Arc<dyn Disk>,
    blobs: BlobStore,
    /// The blobs of the messages that are in a mailbox.
    referenced: BTreeSet<BlobId>,
    maildirs: Maildirs,
    addresses: BTreeMap<AccountId, String>,
    count: Count,
    /// What could not be read, as lines.
    report: Vec<String>,
}

#[derive(Default)]
struct Count {
    written: u64,
    unreferenced: u64,
    /// Blobs that are no messages, such as files and calendar objects.
    other_blobs: u64,
    unreadable: u64,
    damaged_lines: u64,
    unknown_lines: u64,
}

impl Recovery {
    async fn group(&mut self, manifest: &Manifest, log: &StoppedLog, group: GroupId) -> Result<(), Failure> {
        output::note(&format!("group {group}: reading the manifest"));
        let mut lines = manifest.lines(group).await.map_err(|error| failed(&error))?;
        let mut replay = Replay::default();
        loop {
            let page = lines.next_page().await.map_err(|error| failed(&error))?;
            if page.is_empty() {
                break;
            }
            for line in page {
                match line {
                    ManifestLine::Good(line) => match manifest::parse(&line) {
                        Some(line) => replay.take(line),
                        None => {
                            self.count.unknown_lines += 1;
                            replay.damage();
                        }
                    },
                    ManifestLine::Damaged(_) => {
                        self.count.damaged_lines += 1;
                        replay.damage();
                    }
                }
            }
        }
        // Only the latest incarnation: the manifest has been rewritten since the others ended.
        if let Some(key) = log.groups().into_iter().rfind(|key| key.group == group)
            && log.ops(key, replay.first_unapplied(key.incarnation)).next().is_some()
        {
            output::note(&format!("group {group}: replaying the log"));
            if let Err(error) = self.add_logged(log, key, &mut replay) {
                output::note(&format!(
                    "group {group}: cannot replay the log: {error}; its latest mail goes to {UNREFERENCED}/"
                ));
            }
        }
        // The directory group is the first: every address is known before the first mailbox.
        for (account, address) in replay.addresses() {
            self.addresses.insert(account, address.to_owned());
        }
        let total = replay.messages().count();
        if total > 0 {
            output::note(&format!("group {group}: {total} messages"));
        }
        self.write(&replay, total).await
    }

    /// Adds what the manifest lacks after a crash. The log's entries are applied to the snapshot, as at a start.
    fn add_logged(&self, log: &StoppedLog, key: GroupKey, replay: &mut Replay) -> Result<(), Failure> {
        let mut state = LoggedState::new(match key.group {
            GroupId::DIRECTORY => MachineKind::Directory,
            _ => MachineKind::Mailbox,
        });
        let mut first_index = 0;
        if let Some(mut snapshot) = StoppedSnapshot::newest(&*self.disk, key).map_err(|error| failed(&error))? {
            first_index = snapshot.next_index();
            while let Some(rows) = snapshot.next_rows().map_err(|error| failed(&error))? {
                state.load(rows).map_err(|error| failed(&error))?;
            }
        }

        for op in log.ops(key, first_index) {
            state.apply(op).map_err(|error| failed(&error))?;
        }
        state.complete(replay).map_err(|error| failed(&error))
    }

    async fn write(&mut self, replay: &Replay, total: usize) -> Result<(), Failure> {
        let mut mailboxes = BTreeMap::new();
        for (id, mailbox, name) in replay.mailboxes() {
            let address = self.addresses.get(&id).map(String::as_str);
            let account = self.maildirs.account(id, address).map_err(|error| failed(&error))?;
            let folder = account.mailbox(mailbox, name).map_err(|error| failed(&error))?;
            mailboxes.insert((id, mailbox), folder);
        }
        // By mailbox and UID, so that the order of the files is the mailbox's.
        let mut messages: Vec<_> = replay.messages().collect();
        messages.sort_unstable_by_key(|(account, _, kept)| (*account, kept.mailbox, kept.uid));
        for (done, (account, guid, kept)) in messages.into_iter().enumerate() {
            if done > 0 && done.is_multiple_of(PROGRESS_MESSAGES) {
                output::note(&format!("{done} of {total} messages"));
            }
            let Some(folder) = mailboxes.get(&(account, kept.mailbox)) else {
                continue;
            };
            self.referenced.insert(kept.blob);
            // The manifest lacks the Delivered-To field of a shared blob, and the file's name must have its real size.
            let size = self.blobs.open_blob(kept.blob).await.ok().map(|reader| reader.len());
            let size = size.filter(|size| state::delivered_to::is_size_of(kept.size, *size));
            let kept = &Kept {
                size: size.unwrap_or(kept.size),
                ..kept.clone()
            };
            let message = folder.message(guid, kept);
            let mut file = message.create().map_err(|error| failed(&error))?;
            match copy(&self.blobs, kept.blob, kept.size, &mut file).await? {
                None => {
                    message.keep(file, kept).map_err(|error| failed(&error))?;
                    self.count.written += 1;
                }
                Some(reason) => {
                    drop(file);
                    message.discard().map_err(|error| failed(&error))?;
                    self.count.unreadable += 1;
                    self.report.push(format!(
                        "unreadable\t{account}\t{}\t{guid}\tuid {}\tblob {}\t{reason}",
                        folder.name(),
                        kept.uid,
                        kept.blob
                    ));
                }
            }
        }
        Ok(())
    }

    fn finish(self, to: &Path) -> Result<(), Failure> {
        let accounts: Vec<&Account> = self.maildirs.accounts().collect();
        for account in &accounts {
            account.finish().map_err(|error| failed(&error))?;
        }
        let Count {
            written,
            unreferenced,
            other_blobs,
            unreadable,
            damaged_lines,
            unknown_lines,
        } = self.count;
        let mut report = format!(
            "{written} messages of {} accounts written, {unreadable} not readable\n{damaged_lines} corrupt lines in the manifests, {unknown_lines} of an unknown kind\n",
            accounts.len()
        );
        report.push_str(&format!(
            "{unreferenced} messages of no mailbox written to {UNREFERENCED}/, {other_blobs} other blobs left out\n"
        ));
        for line in &self.report {
            report.push_str(line);
            report.push('\n');
        }
        fs::write(to.join("report.txt"), report).map_err(|error| failed(&error))?;
        self.maildirs.finish().map_err(|error| failed(&error))?;
        output::line(&format!(
            "{written} messages of {} accounts are in {}.",
            accounts.len(),
            to.display()
        ));
        if unreferenced > 0 {
            output::line(&format!(
                "{unreferenced} more messages belong to no known mailbox, and are in {}. They may be new mail from \
                 survivor mode, the queue or the spool, or deleted mail.",
                to.join(UNREFERENCED).display()
            ));
        }
        if damaged_lines + unknown_lines > 0 {
            output::note(&format!(
                "{} manifest lines could not be used: the changes they recorded are missing from the output.",
                damaged_lines + unknown_lines
            ));
        }
        if unreadable > 0 {
            return Err(Failure::new(
                Exit::Failed,
                format!(
                    "{unreadable} messages could not be read; report.txt lists them. Try another node's data directory"
                ),
            ));
        }
        Ok(())
    }
}

/// Copies a blob, verified; why it cannot be read, if so.
async fn copy(blobs: &BlobStore, blob: BlobId, size: u64, file: &mut fs::File) -> Result<Option<String>, Failure> {
    let unreadable = |error: BlobError| Ok(Some(error.to_string()));
    let reader = match blobs.open_blob(blob).await {
        Ok(reader) => reader,
        Err(error) => return unreadable(error),
    };
    let mut chunks = reader.read_range(0..u64::MAX);
    // The reader verifies each octet against the blob's name.
    let mut copied = 0;
    while let Some(chunk) = chunks.next().await {
        match chunk {
            Ok(chunk) => {
                copied += chunk.len() as u64;
                file.write_all(&chunk).map_err(|error| failed(&error))?;
            }
            Err(error) => return unreadable(error),
        }
    }
    if copied != size {
        return Ok(Some(format!("{copied} bytes instead of {size}")));
    }
    Ok(None)
}

fn failed(error: &dyn std::fmt::Display) -> Failure {
    Failure::new(Exit::Failed, error.to_string())
}

/// Messages between two lines of progress.
const PROGRESS_MESSAGES: usize = 1000;

#[cfg(test)]
mod tests;
