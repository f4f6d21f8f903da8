//! Makes a point: a snapshot that is built on one in memory, and reads only the accounts that have changed.
//!
//! Finding the changes asks the target nothing. Publishing them trusts that the target has all of the base, and writes
//! each new object without looking for it first. Not here: when that happens, and the lock.

use std::collections::{BTreeMap, BTreeSet};

use admin_api::system_state::{AccountState, HeldAccount, Outages, SystemState};
use admin_api::transfer::{AccountContents, MailboxInfo};
use admin_client::transfer::Transfer;
use admin_client::{Client, Exit, Failure};
use futures_util::future::try_join_all;

use super::accounts::Added;
use super::earlier::{Earlier, complete_group};
use super::{Backup, Options, Source, read_scope};
use crate::catalog::{Account, Exclusions, Index, Mailbox, Snapshot, held_key};
use crate::repository::{Kind, Lock, Repository, Writer, now};

/// The snapshot that the next point is built on.
pub(crate) struct Base {
    pub(crate) snapshot: Snapshot,
    system: SystemState,
    index: Index,
    /// By account id.
    accounts: BTreeMap<String, Saved>,
    /// What legal holds keep, likewise.
    held: BTreeMap<String, Saved>,
    /// Whether a pass has succeeded since it was read from the target. Until then, all accounts are suspects.
    pub(crate) is_compared: bool,
    /// Whether a failed pass has written much. The next one then looks objects up, so that each attempt gets further.
    is_resuming: bool,
}

/// An entry of the index.
struct Saved {
    key: String,
    hash: String,
    account: Account,
    problems: Vec<String>,
}

/// The accounts whose mail or records may have changed, by id.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Suspects {
    pub(crate) is_all: bool,
    pub(crate) ids: BTreeSet<String>,
}

/// How the cluster differs from a [`Base`].
pub(crate) struct Difference {
    /// The new snapshot, without its contents.
    snapshot: Snapshot,
    system: SystemState,
    outages: Outages,
    /// The ids of the accounts that must be read.
    changed: BTreeSet<String>,
    /// The suspects whose groups do not answer.
    pub(crate) unreadable: BTreeSet<String>,
    /// Whether there is nothing to publish.
    pub(crate) is_empty: bool,
}

/// The entries that a pass has read anew, by account id.
#[derive(Default)]
struct Fresh {
    accounts: BTreeMap<String, Saved>,
    held: BTreeMap<String, Saved>,
    failed: Unread,
}

/// The ids of the accounts that could not be read, each with the problem, or `None` if its group does not answer.
pub(crate) type Unread = BTreeMap<String, Option<String>>;

impl Suspects {
    fn contains(&self, id: &str) -> bool {
        self.is_all || self.ids.contains(id)
    }
}

impl Base {
    /// Reads a cluster's newest snapshot of the whole system, without its pages.
    pub(crate) async fn load(repository: &Repository, cluster: &str) -> Result<Self, Failure> {
        let is_own = |snapshot: &Snapshot| snapshot.cluster == cluster && snapshot.scope.is_none();
        let snapshot = match repository.find(None, is_own).await {
            Err(failure) if failure.exit == Exit::NoSuchObject => {
                let text = format!("{} has no backup of this cluster to build on", repository.location());
                return Err(Failure::new(Exit::NoSuchObject, text));
            }
            found => found?,
        };
        let system = repository.system(&snapshot).await?;
        let index = repository.index(&snapshot).await?;

        let mut base = Self {
            snapshot,
            system,
            index,
            accounts: BTreeMap::new(),
            held: BTreeMap::new(),
            is_compared: false,
            is_resuming: false,
        };
        let entries: Vec<(String, String)> = base.index.accounts.clone().into_iter().collect();
        for batch in entries.chunks(CONCURRENT_READS) {
            let mut reads = Vec::new();
            for (_, hash) in batch {
                reads.push(repository.account(hash));
            }
            let accounts = try_join_all(reads).await?;
            for ((key, hash), account) in batch.iter().cloned().zip(accounts) {
                let saved = match key == account.address {
                    true => &mut base.accounts,
                    false => &mut base.held,
                };
                saved.insert(account.id.clone(), Saved::new(key, hash, account));
            }
        }
        Ok(base)
    }

    /// Compares the cluster with this snapshot. Of the accounts that it has, only the suspects are looked at.
    pub(crate) async fn compare(
        &self,
        client: &Client,
        exclusions: Exclusions,
        suspects: &Suspects,
    ) -> Result<Difference, Failure> {
        let mut snapshot = Snapshot {
            time: now(),
            cluster: self.snapshot.cluster.clone(),
            point: true,
            ..Snapshot::default()
        };
        let (system, outages) = self.read_system(client, &exclusions).await?;
        snapshot.exclusions = exclusions;
        let has_new_exclusions = snapshot.excluded() != self.snapshot.excluded();

        let transfer = Transfer::new(client);
        let (mut changed, mut unreadable) = (BTreeSet::new(), BTreeSet::new());
        for state in &system.accounts {
            let is_suspect = has_new_exclusions || !self.is_compared || suspects.contains(&state.id);
            let saved = self.accounts.get(&state.id).filter(|saved| saved.key == state.address);
            if snapshot.exclusions.has_account(&state.address) || (saved.is_some() && !is_suspect) {
                continue;
            }
            if outages.is_unreadable(state.group) {
                unreadable.insert(state.id.clone());
                continue;
            }

            let is_same = match saved.filter(|_| !has_new_exclusions) {
                Some(saved) => {
                    let contents = transfer.contents(&state.address).await;
                    contents.is_ok_and(|contents| saved.is_as(&contents, &snapshot.exclusions))
                }
                None => false,
            };
            if !is_same {
                changed.insert(state.id.clone());
            }
        }
        for held in &system.held {
            let saved = self.held.get(&held.id);
            let is_whole = saved.is_some_and(|saved| saved.problems.is_empty() || !suspects.contains(&held.id));
            let is_same = is_whole && self.system.held.contains(held);
            if !is_same && !outages.is_unreadable(held.group) {
                changed.insert(held.id.clone());
            }
        }

        let is_empty = changed.is_empty() && essence(&system) == essence(&self.system) && !self.has_outlived(&outages);
        Ok(Difference {
            snapshot,
            system,
            outages,
            changed,
            unreadable,
            is_empty,
        })
    }

    /// Publishes a point, which becomes the base. It has the unread accounts as they were.
    pub(crate) async fn advance(
        &mut self,
        client: &Client,
        (repository, lock): (&Repository, &Lock),
        mut difference: Difference,
        copies_audit_log: bool,
    ) -> Result<Unread, Failure> {
        let options = Options {
            exclusions: difference.snapshot.exclusions.clone(),
            ..Options::default()
        };
        let earlier = Earlier::of(repository, &self.snapshot, &self.system, &self.index);
        let (writer, snapshot) = (self.writer(repository), difference.snapshot.clone());
        let mut backup = Backup::new(client, repository, writer, &options, earlier, snapshot);
        backup.outages = difference.outages.clone();

        let written = backup.write_point(self, &mut difference, copies_audit_log).await;
        self.is_resuming |= backup.writer.new_bytes > RESUME_BYTES;
        let fresh = written?;

        let (mut snapshot, old) = (backup.snapshot, &self.snapshot);
        if snapshot.system != old.system || snapshot.index != old.index || snapshot.problems != old.problems {
            lock.check()?;
            snapshot.id = repository.publish(&snapshot).await?;
            self.snapshot = snapshot;
        }

        (self.system, self.index, self.is_resuming) = (difference.system, backup.index, false);
        self.accounts.extend(fresh.accounts);
        self.held.extend(fresh.held);
        for saved in [&mut self.accounts, &mut self.held] {
            saved.retain(|_, saved| self.index.accounts.get(&saved.key) == Some(&saved.hash));
        }
        Ok(fresh.failed)
    }

    /// The state that a point would hold beside the accounts' mail.
    async fn read_system(&self, client: &Client, exclusions: &Exclusions) -> Result<(SystemState, Outages), Failure> {
        let Source { mut system, outages } = read_scope(client, None).await?;
        let outages = outages.unwrap_or_default();

        for outage in &outages.groups {
            if outage.mirror_time.is_none() {
                complete_group(&mut system, &self.system, outage.group);
                complete_queue(&mut system, &self.system, outage.group);
            }
        }
        system.delayed.retain(|it| !exclusions.has_account(&it.address));
        system.held.retain(|it| !exclusions.has_account(&it.address));
        // Each pass changes this record, and no restore reads it.
        system.records.retain(|record| record.kind != HISTORY_KIND);
        Ok((system, outages))
    }

    /// Whether the snapshot is marked by an outage or a problem that is over.
    fn has_outlived(&self, outages: &Outages) -> bool {
        let all = self.accounts.values().chain(self.held.values());
        let lasting_count: usize = all.map(|saved| saved.problems.len()).sum();
        let snapshot = &self.snapshot;
        outages.groups.is_empty() && (!snapshot.stale_groups.is_empty() || snapshot.problems.len() > lasting_count)
    }

    /// A writer that knows the objects which the index names, apart from accounts.
    fn writer(&self, repository: &Repository) -> Writer {
        let mut writer = Writer::new(repository, false);
        match self.is_resuming {
            true => writer.expect_objects(self.snapshot.messages),
            false => writer.skip_lookups(),
        }

        writer.assume_present(Kind::Catalog, &self.snapshot.system);
        writer.assume_present(Kind::Catalog, &self.snapshot.index);
        for blob in &self.index.blobs {
            writer.assume_present(Kind::Message, blob);
        }
        for hash in &self.index.audit {
            writer.assume_present(Kind::Audit, hash);
        }
        writer
    }
}

impl Saved {
    fn new(key: String, hash: String, account: Account) -> Self {
        Self {
            key,
            hash,
            account,
            problems: Vec::new(),
        }
    }

    /// Whether it is all of an account with these contents.
    fn is_as(&self, contents: &AccountContents, exclusions: &Exclusions) -> bool {
        let is_same = |(old, new): (&Mailbox, &MailboxInfo)| match exclusions.has_mailbox(new) {
            true => old.info.guid == new.guid && old.info.name == new.name,
            false => old.info == *new,
        };
        let account = &self.account;
        self.problems.is_empty()
            && account.records_stamp == contents.records_stamp
            && account.subscriptions == contents.subscriptions
            && account.mailboxes.len() == contents.mailboxes.len()
            && account.mailboxes.iter().zip(&contents.mailboxes).all(is_same)
    }
}

impl Backup<'_> {
    /// Writes all of a point but its snapshot.
    async fn write_point(
        &mut self,
        base: &Base,
        difference: &mut Difference,
        copies_audit_log: bool,
    ) -> Result<Fresh, Failure> {
        let (system, changed) = (&mut difference.system, &difference.changed);
        let mut fresh = Fresh::default();
        self.copy_waiting_mail(system).await?;

        for state in &system.accounts {
            if self.options.exclusions.has_account(&state.address) {
                continue;
            }
            match base.accounts.get(&state.id) {
                Some(saved) if saved.key == state.address && !changed.contains(&state.id) => {
                    self.count_account(&saved.account);
                    self.keep(saved);
                }
                saved => self.renew_account(state, saved, &mut fresh).await?,
            }
        }
        for held in &system.held {
            match base.held.get(&held.id) {
                Some(saved) if saved.key == held_key(held) && !changed.contains(&held.id) => self.keep(saved),
                saved => self.renew_held(held, saved, &mut fresh).await?,
            }
        }
        match copies_audit_log {
            true => self.copy_audit_log().await?,
            false => self.index.audit.clone_from(&base.index.audit),
        }

        self.describe_outages(system);
        self.snapshot.system = self.writer.add_catalog(&*system).await?;
        self.snapshot.index = self.writer.add_catalog(&self.index).await?;
        self.writer.flush().await?;
        Ok(fresh)
    }

    fn keep(&mut self, saved: &Saved) {
        self.index.accounts.insert(saved.key.clone(), saved.hash.clone());
        self.snapshot.problems.extend_from_slice(&saved.problems);
    }

    async fn renew_account(
        &mut self,
        state: &AccountState,
        old: Option<&Saved>,
        fresh: &mut Fresh,
    ) -> Result<(), Failure> {
        if let Some(old) = old {
            self.build_on(old);
        }

        // The outage may have begun since the comparison.
        if self.outages.is_unreadable(state.group) {
            fresh.failed.insert(state.id.clone(), None);
        }

        let problem_count = self.snapshot.problems.len();
        let added = self.add_account(state).await?;
        let saved = self.saved(&state.id, state.address.clone(), added, problem_count, fresh);
        fresh.accounts.extend(saved.map(|saved| (state.id.clone(), saved)));
        Ok(())
    }

    async fn renew_held(&mut self, held: &HeldAccount, old: Option<&Saved>, fresh: &mut Fresh) -> Result<(), Failure> {
        // A hold is always listed whole.
        if let Some(old) = old {
            self.build_on(old);
            self.note_files(&old.account.files).await;
            for mailbox in &old.account.mailboxes {
                for hash in &mailbox.pages {
                    self.note_replaced(hash).await;
                }
            }
        }

        let problem_count = self.snapshot.problems.len();
        let added = self.add_held(held).await?;
        let saved = self.saved(&held.id, held_key(held), added, problem_count, fresh);
        fresh.held.extend(saved.map(|saved| (held.id.clone(), saved)));
        Ok(())
    }

    /// Notes that the target has an account's catalog.
    fn build_on(&mut self, old: &Saved) {
        let (account, writer) = (&old.account, &mut self.writer);
        self.earlier.supply(&old.hash, account);

        let pages = account.mailboxes.iter().flat_map(|mailbox| &mailbox.pages);
        for hash in pages.chain([&old.hash, &account.records]) {
            writer.assume_present(Kind::Catalog, hash);
        }
        for hash in &account.groupware {
            writer.assume_present(Kind::Groupware, hash);
        }
        for hash in &account.files {
            writer.assume_present(Kind::FileList, hash);
        }
    }

    /// The entry that was just added under `key`, with the problems after the first `problem_count`.
    fn saved(&self, id: &str, key: String, added: Added, problem_count: usize, fresh: &mut Fresh) -> Option<Saved> {
        let problems = self.snapshot.problems.get(problem_count..).unwrap_or_default().to_vec();
        if added.has_failed {
            let problem = problems.last().cloned().unwrap_or_default();
            fresh.failed.insert(id.to_owned(), Some(problem));
        }

        let hash = self.index.accounts.get(&key)?.clone();
        Some(Saved {
            problems,
            ..Saved::new(key, hash, added.account?)
        })
    }
}

/// Fills in one group's queue entries from an earlier state. Some may have been listed before the group failed.
fn complete_queue(system: &mut SystemState, old: &SystemState, group: u32) {
    let listed: BTreeSet<String> = system.queue.iter().map(|it| it.id.clone()).collect();
    let missing = old
        .queue
        .iter()
        .filter(|it| it.group == group && !listed.contains(&it.id));
    system.queue.extend(missing.cloned());
}

/// A state without the records that no restore writes, such as leases. Their changes alone cause no point.
fn essence(system: &SystemState) -> SystemState {
    let mut system = system.clone();
    let is_restored = |kind: &str| record_kinds::find(kind).is_none_or(|kind| kind.is_restored(true));
    system.records.retain(|record| is_restored(&record.kind));
    system
}

/// The kind of the record in which the cluster remembers its backups.
const HISTORY_KIND: &str = "backup";
const CONCURRENT_READS: usize = 16;
/// Less than this is written again after a failure, which is cheaper than looking for each object.
const RESUME_BYTES: u64 = 16 * 1024 * 1024;
