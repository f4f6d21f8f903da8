//! The rollback of a migration: copies new messages, flags and moves from an account to its old IMAP server.
//!
//! It follows a sync, so the stored state describes the old server, and every difference from it was made here. It
//! deletes nothing there, and can be repeated after a crash at any point. See `docs/design/import.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use admin_api::transfer::{MailboxInfo, MessageInfo};
use admin_client::Failure;
use admin_client::output::count;
use bytes::Bytes;
use core_types::{BlobId, MailboxName};

use super::compare::guid_of;
use super::merge::FlagChange;
use super::plan::is_excluded;
use super::{Account, Guid, Plan, Run, failed, short_hash, state};
use crate::export::with_delivered_to;
use crate::imap::{Imap, UidSet};
use crate::report::AccountReport;
use crate::source::{Entry, Source, Stage, fields, split_header};

struct Rollback<'a> {
    run: Run<'a>,
    server: Imap<'a>,
    /// The old server's folders, with their stored entries.
    folders: Vec<Plan>,
    /// The UIDs whose flags are to change, by the index of their folder.
    flag_changes: BTreeMap<(usize, FlagChange), Vec<u32>>,
    /// The GUIDs of the messages whose APPEND began in an earlier rollback, and may have succeeded.
    interrupted: BTreeSet<String>,
    /// Why the last message that stays only here was not appended.
    failure: Option<String>,
}

/// What a mailbox has that its folder on the old server lacks.
struct Additions {
    mailbox: MailboxInfo,
    /// The messages that have arrived or were written here.
    new: Vec<MessageInfo>,
    /// The UIDs of the messages that the user has moved into it, by the index of their folder.
    moved: BTreeMap<usize, Vec<u32>>,
}

/// The index of a folder, and of one of its entries.
type Position = (usize, usize);

/// A message that has come from the destination folder, and may be the result of an interrupted APPEND.
struct Candidate {
    position: Position,
    blob: String,
    message_id: Option<Vec<u8>>,
}

impl Account<'_> {
    /// Fails if a new message stays only here. Flags and moves that the server refuses give warnings.
    pub(crate) async fn roll_back(self, mut server: Imap<'_>, report: &mut AccountReport) -> Result<(), Failure> {
        let mut run = Run::new(self, server.key(), report, &|_| {}).await?;
        // This also recognises a server that has another host name by now.
        let (mut folders, _) = run.plan(&mut server, false).await?;
        folders.retain(|plan| !plan.has_vanished);
        let (prefix, mut interrupted) = (format!("append/{}/", run.source), BTreeSet::new());
        let mut take = |name: &str, _: &str| interrupted.extend(name.strip_prefix(&prefix).map(str::to_owned));
        state::read(run.owner(), prefix.clone(), &mut take).await?;
        let mut rollback = Rollback {
            run,
            server,
            folders,
            flag_changes: BTreeMap::new(),
            interrupted,
            failure: None,
        };
        rollback.all().await
    }
}

impl Rollback<'_> {
    async fn all(&mut self) -> Result<(), Failure> {
        let mut moves = Vec::new();
        for Additions { mailbox, new, moved } in self.compare().await? {
            if new.is_empty() && moved.is_empty() {
                continue;
            }
            let place = self.destination(&mailbox).await?;
            self.append_all(&mailbox, place.as_deref().unwrap_or_else(|| Path::new("INBOX")), new)
                .await?;
            moves.extend(place.map(|place| (place, moved)));
        }
        // A move ends a message's UID, so the flags come first.
        for ((folder, change), uids) in std::mem::take(&mut self.flag_changes) {
            for (sign, flags) in [('+', change.add), ('-', change.remove)] {
                if let Some(set) = uid_set(&self.folders, folder, &uids).filter(|_| !flags.is_empty()) {
                    let result = self.server.store(set, sign, &flags).await;
                    self.warn_of_refusal("flag changes", result)?;
                }
            }
        }
        for (place, moved) in moves {
            for (folder, uids) in moved {
                if let Some(set) = uid_set(&self.folders, folder, &uids).filter(|set| set.place != place.as_path()) {
                    let result = self.server.move_to(set, &place).await;
                    self.warn_of_refusal("moves", result)?;
                }
            }
        }
        if let Some(reason) = self.failure.take() {
            return Err(failed(format!("cannot copy a message to the old server: {reason}")));
        }
        let markers = self.interrupted.iter().map(|guid| (self.marker(guid), None));
        self.run.write(markers.collect()).await
    }

    fn warn_of_refusal(&mut self, what: &str, result: Result<(), String>) -> Result<(), Failure> {
        match result {
            Err(reason) if self.server.has_failed() => return Err(failed(reason)),
            Err(reason) => self
                .run
                .report
                .warn(format!("some {what} are not copied to the old server: {reason}")),
            Ok(()) => {}
        }
        Ok(())
    }

    /// Replaces the folders' entries with the stored ones. Returns the GUIDs of all messages that imports have brought.
    async fn load_state(&mut self) -> Result<BTreeSet<Guid>, Failure> {
        let mut imported = BTreeSet::new();
        self.folders.iter_mut().for_each(|plan| plan.entries = Vec::new());
        for mapping in state::mappings(self.run.owner(), &self.run.source).await? {
            let mut loaded = Plan::default();
            (loaded.entries, loaded.stored) = self.run.load_entries(&mapping).await?;
            (loaded.status, loaded.mapping) = (mapping.status.clone(), mapping);
            self.release_moved(&mut loaded).await?;
            let brought = loaded
                .entries
                .iter()
                .filter(|it| it.is_wanted() || it.stage == Stage::Kept);
            imported.extend(brought.map(|entry| entry.guid));
            if let Some(plan) = self
                .folders
                .iter_mut()
                .find(|plan| plan.mapping.id == loaded.mapping.id)
            {
                (plan.entries, plan.stored, plan.status) = (loaded.entries, loaded.stored, loaded.status);
            }
        }
        Ok(imported)
    }

    /// A message that the old server has expunged counts as new if the user has moved it here. That is stored first, or
    /// the next sync would pair the appended message with the copy, which is expunged by then.
    async fn release_moved(&self, plan: &mut Plan) -> Result<(), Failure> {
        let kept = plan.entries.iter().filter(|entry| entry.stage == Stage::Kept);
        let mut moved = self.run.account.find(kept.map(|entry| entry.guid).collect()).await?;
        moved.retain(|_, copy| copy.mailbox != plan.mapping.mailbox);
        if moved.is_empty() {
            return Ok(());
        }
        for entry in &mut plan.entries {
            if entry.stage == Stage::Kept && moved.contains_key(&entry.guid) {
                entry.stage = Stage::Deleted;
            }
        }
        self.run.save(plan).await
    }

    /// Compares the account with the stored state.
    async fn compare(&mut self) -> Result<Vec<Additions>, Failure> {
        let (account, imported) = (self.run.account, self.load_state().await?);
        let (mut unseen, mut all) = (BTreeMap::new(), Vec::new());
        for (index, plan) in self.folders.iter().enumerate() {
            unseen.extend(copies(plan).map(|(entry, guid)| (guid, (index, entry))));
        }
        for mailbox in self.run.existing.clone() {
            let name = MailboxName::parse(&mailbox.name);
            let is_left_out = name.is_ok_and(|name| is_excluded(&name, &account.options.exclude));
            let mut additions = Additions {
                mailbox: mailbox.clone(),
                new: Vec::new(),
                moved: BTreeMap::new(),
            };
            let mut take = |message: MessageInfo| match unseen.remove(&guid_of(&message)) {
                _ if is_left_out => {}
                Some(position) => self.note_changes(position, &message, &mut additions),
                None if imported.contains(&guid_of(&message)) => {}
                None => additions.new.push(message),
            };
            account.each_message(&mailbox, 0, &mut take).await?;
            all.push(additions);
        }
        let expunged = self.pair_copies(unseen.into_values().collect(), &mut all).await?;
        if expunged > 0 {
            let text = format!(
                "the old server keeps {} that the user has expunged here",
                count(expunged, "message")
            );
            self.run.report.warn(text);
        }
        Ok(all)
    }

    /// Some clients move by COPY and EXPUNGE. The state then refers to the copy, which therefore counts as moved, not as new.
    /// Returns the number of expunged messages without a copy.
    async fn pair_copies(&mut self, expunged: Vec<Position>, all: &mut [Additions]) -> Result<u64, Failure> {
        let (mut by_hash, mut changed) = (BTreeMap::<u64, Vec<Position>>::new(), BTreeSet::new());
        for position in expunged {
            let hash = self.entry(position).map_or(0, |entry| entry.hash);
            by_hash.entry(hash).or_default().push(position);
        }
        for additions in all {
            for message in std::mem::take(&mut additions.new) {
                let Some((folder, index)) = by_hash.get_mut(&short_hash(&message.blob)).and_then(Vec::pop) else {
                    additions.new.push(message);
                    continue;
                };
                if let Some(entry) = self
                    .folders
                    .get_mut(folder)
                    .and_then(|plan| plan.entries.get_mut(index))
                {
                    entry.guid = guid_of(&message);
                }
                changed.insert(folder);
                self.note_changes((folder, index), &message, additions);
            }
        }
        for folder in changed {
            if let Some(plan) = self.folders.get_mut(folder) {
                self.run.save(plan).await?;
            }
        }
        Ok(by_hash.values().map(|positions| positions.len() as u64).sum())
    }

    fn entry(&self, (folder, index): Position) -> Option<&Entry> {
        self.folders.get(folder)?.entries.get(index)
    }

    /// Notes how the copy of an entry differs from it.
    fn note_changes(&mut self, position: Position, copy: &MessageInfo, additions: &mut Additions) {
        let (Some(plan), Some(entry)) = (self.folders.get(position.0), self.entry(position)) else {
            return;
        };
        if plan.mapping.mailbox != additions.mailbox.guid && !plan.is_partial {
            additions.moved.entry(position.0).or_default().extend(entry.uid);
        }
        if let Some(change) = FlagChange::between(&entry.flags, &copy.flags) {
            self.note_flags(position, change);
        }
    }

    fn note_flags(&mut self, position: Position, mut change: FlagChange) {
        // The next EXPUNGE there would remove the message for good.
        change.add.retain(|flag| !flag.eq_ignore_ascii_case("\\Deleted"));
        let uid = self.entry(position).and_then(|entry| entry.uid);
        if self.folders.get(position.0).is_some_and(|plan| !plan.is_partial) {
            self.flag_changes.entry((position.0, change)).or_default().extend(uid);
        }
    }

    /// The name of a mailbox's folder on the old server. `None` if it is missing and cannot be created.
    async fn destination(&mut self, mailbox: &MailboxInfo) -> Result<Option<PathBuf>, Failure> {
        let is_mapped = |plan: &&Plan| {
            self.run
                .target_of(&plan.mapping)
                .is_some_and(|it| it.guid == mailbox.guid)
        };
        if let Some(plan) = self.folders.iter().find(is_mapped) {
            return Ok(Some(plan.folder.place.clone()));
        }
        match self.server.create(&mailbox.name).await {
            Ok(place) => Ok(Some(place)),
            Err(error) if self.server.has_failed() => Err(failed(error.to_string())),
            Err(error) => {
                self.run.report.warn(format!(
                    "cannot create mailbox {} on the old server, so its new messages go to the INBOX: {error}",
                    mailbox.name
                ));
                Ok(None)
            }
        }
    }

    /// Appends the messages that the folder lacks. The next sync copies them back, so each is then expunged here.
    async fn append_all(&mut self, mailbox: &MailboxInfo, place: &Path, new: Vec<MessageInfo>) -> Result<(), Failure> {
        let folder = self.folders.iter().position(|plan| plan.folder.place == place);
        let mut candidates = self.candidates(folder, &new).await?;
        for message in new {
            let (item, date) = (
                format!("mailbox {}, UID {}", mailbox.name, message.uid),
                message.internal_date / 1000,
            );
            let Some(bytes) = self.read(&message).await? else {
                self.failure = Some(format!(
                    "{item} cannot be read here: check `everpost status`, then restore or expunge the message, and try \
                     again"
                ));
                continue;
            };
            let was_interrupted = self.interrupted.contains(&message.guid);
            let same_date = candidates.entry(date).or_default();
            if let Some(position) = take_duplicate(same_date, &bytes, was_interrupted) {
                let old = self.entry(position).map(|entry| entry.flags.as_slice());
                let add = FlagChange::between(old.unwrap_or_default(), &message.flags)
                    .unwrap_or_default()
                    .add;
                self.note_flags(
                    position,
                    FlagChange {
                        add,
                        remove: Vec::new(),
                    },
                );
            } else if was_interrupted
                && folder
                    .and_then(|it| self.folders.get(it))
                    .is_some_and(|it| may_hide(it, date))
            {
                self.failure = Some(format!(
                    "{item}: {} may have it already, but cannot be read",
                    place.display()
                ));
                continue;
            } else {
                self.run
                    .write(vec![(self.marker(&message.guid), Some(String::new()))])
                    .await?;
                self.interrupted.insert(message.guid.clone());
                let date = i64::try_from(date).unwrap_or_default();
                match self.server.append(place, &message.flags, date, &bytes).await {
                    Ok(()) => {}
                    Err(reason) if self.server.has_failed() => return Err(failed(reason)),
                    // It must not hold back the others.
                    Err(reason) => {
                        // With a marker, the next rollback would take another message with its Message-ID for it.
                        if !was_interrupted && self.server.has_answered() {
                            self.run.write(vec![(self.marker(&message.guid), None)]).await?;
                            self.interrupted.remove(&message.guid);
                        }
                        self.failure = Some(format!("{item}: {reason}"));
                        continue;
                    }
                }
            }
            // The user may have moved it meanwhile.
            for found in self.run.account.find(vec![guid_of(&message)]).await?.into_values() {
                self.run
                    .account
                    .expunge(&found.mailbox, vec![message.guid.clone()])
                    .await?;
            }
        }
        Ok(())
    }

    /// By date, the messages of a folder that have the date of a new one.
    async fn candidates(
        &self,
        folder: Option<usize>,
        new: &[MessageInfo],
    ) -> Result<BTreeMap<u64, Vec<Candidate>>, Failure> {
        let (mut candidates, mut found) = (BTreeMap::<u64, Vec<Candidate>>::new(), Vec::new());
        let plan = folder.and_then(|folder| self.folders.get(folder));
        let mailbox = plan.and_then(|plan| self.run.target_of(&plan.mapping));
        let (Some(folder), Some(plan), Some(mailbox), false) = (folder, plan, mailbox, new.is_empty()) else {
            return Ok(candidates);
        };
        let dates = BTreeSet::from_iter(new.iter().map(|message| message.internal_date / 1000));
        let indexes = BTreeMap::from_iter(copies(plan).map(|(index, guid)| (guid, index)));
        let mut take = |message: MessageInfo| {
            if dates.contains(&(message.internal_date / 1000)) {
                found.extend(indexes.get(&guid_of(&message)).map(|index| (*index, message)));
            }
        };
        self.run.account.each_message(mailbox, 0, &mut take).await?;
        for (index, message) in found {
            let bytes = match self.interrupted.is_empty() {
                true => None,
                false => self.read(&message).await?,
            };
            candidates
                .entry(message.internal_date / 1000)
                .or_default()
                .push(Candidate {
                    position: (folder, index),
                    blob: message.blob,
                    message_id: bytes.and_then(|bytes| message_id(&bytes)),
                });
        }
        Ok(candidates)
    }

    async fn read(&self, message: &MessageInfo) -> Result<Option<Bytes>, Failure> {
        let (transfer, address) = (self.run.account.transfer(), self.run.account.address);
        let blob = transfer
            .read(address, std::slice::from_ref(message))
            .await?
            .pop()
            .flatten();
        Ok(blob.map(|blob| with_delivered_to(message, blob)))
    }

    /// The name of the record that is written before a message's APPEND.
    fn marker(&self, guid: &str) -> String {
        format!("append/{}/{guid}", self.run.source)
    }
}

/// The index and GUID of each entry that the folder still has, and that was copied.
fn copies(plan: &Plan) -> impl Iterator<Item = (usize, Guid)> {
    let copied = plan
        .entries
        .iter()
        .enumerate()
        .filter(|(_, entry)| entry.stage == Stage::Copied);
    copied.map(|(index, entry)| (index, entry.guid))
}

fn uid_set<'a>(folders: &'a [Plan], folder: usize, uids: &'a [u32]) -> Option<UidSet<'a>> {
    folders.get(folder).map(|plan| UidSet {
        place: &plan.folder.place,
        uid_validity: plan.status.uid_validity,
        uids,
    })
}

/// Whether the folder may have a message of this date that the sync could not copy.
fn may_hide(plan: &Plan, date: u64) -> bool {
    plan.is_partial
        || plan
            .entries
            .iter()
            .any(|entry| entry.stage == Stage::New && entry.seconds() == date)
}

/// Removes the candidate with these bytes. Some servers rewrite what they store, so after an interrupted APPEND the
/// same Message-ID suffices.
fn take_duplicate(candidates: &mut Vec<Candidate>, bytes: &[u8], was_interrupted: bool) -> Option<Position> {
    let (blob, id) = (
        BlobId::of(bytes).to_string(),
        message_id(bytes).filter(|_| was_interrupted),
    );
    let exact = candidates.iter().position(|candidate| candidate.blob == blob);
    let index = exact.or_else(|| candidates.iter().position(|it| id.is_some() && it.message_id == id))?;
    Some(candidates.swap_remove(index).position)
}

fn message_id(message: &[u8]) -> Option<Vec<u8>> {
    let mut header = fields(split_header(message).0).into_iter();
    let (_, field) = header.find(|(name, _)| name == "message-id")?;
    mime::message_ids(&field).next().map(<[u8]>::to_vec)
}
