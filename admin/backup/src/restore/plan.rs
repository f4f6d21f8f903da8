//! Decides what a restore writes, by comparing a backup with the cluster. It changes nothing.

use std::collections::{BTreeMap, BTreeSet};

use admin_api::system_state::{AccountState, HeldAccount, StoredRecord, SystemState, domain_of, same_name};
use admin_api::transfer::LoadMailbox;
use admin_api::values::{clean_address, format_time, parse_time};
use admin_api::{alerts, backup, settings};
use admin_client::output::visible;
use admin_client::system_state::read_directory;
use admin_client::{Exit, Failure};
use core_types::{Address, Domain, MailboxName};

use super::choice::{self, Wanted};
use super::credentials::{Removals, returning_rights, stop_of};
use super::directory::{COLLECTOR, MIGRATION, Progress};
use super::grants::{drop_foreign_senders, drop_revoked, missing_groups};
use super::identity::{Accounts, Match};
use super::missing::{self, Selection};
use super::numbers;
use super::repair::Losses;
use super::{Job, RestoreOptions};
use crate::catalog::held_key;
use crate::repository::{Account, Mailbox, Snapshot, now};

/// What to write.
pub(super) struct Plan {
    pub(super) snapshot: Snapshot,
    /// Whether ids and UIDs are kept.
    pub(super) is_whole: bool,
    /// What to write beside the accounts.
    pub(super) state: SystemState,
    /// The settings that a new cluster starts with, and that the old one did not have.
    pub(super) cleared_settings: Vec<&'static str>,
    pub(super) accounts: Vec<AccountPlan>,
    /// What legal holds kept.
    pub(super) held: Vec<(HeldAccount, Account)>,
    /// The pages of the audit log.
    pub(super) audit: Vec<String>,
    /// The accounts that the cluster has, by their ids in the backup.
    pub(super) existing: BTreeMap<String, Identity>,
    /// The backup's account, if the administrator gives its data to a newer account with its address.
    pub(super) adopted: Option<String>,
    /// The records that stop new accounts for spam, by the accounts' ids in the backup.
    pub(super) stops: BTreeMap<String, StoredRecord>,
    /// What the administrator should know.
    pub(super) notes: Vec<String>,
}

/// An account in the cluster.
#[derive(Clone)]
pub(super) struct Identity {
    pub(super) id: String,
    pub(super) address: String,
}

/// What to write of one account.
pub(super) struct AccountPlan {
    pub(super) state: AccountState,
    /// `None` if the backup has none of its mail.
    pub(super) mail: Option<Account>,
    /// Whether the restore creates it. Otherwise it gets only messages, events, contacts and files.
    pub(super) is_new: bool,
    pub(super) mailboxes: Vec<MailboxPlan>,
    pub(super) subscriptions: Vec<String>,
    /// The pages of calendars and address books to load.
    pub(super) groupware: Vec<String>,
    /// The pages of files to load.
    pub(super) files: Vec<String>,
    /// The number of selected messages that it has already.
    pub(super) present: u64,
    /// The selected messages that it has without their bytes.
    pub(super) losses: Losses,
    /// The digests of the grants that a new account gets back. `None` for all.
    pub(super) grants: Option<BTreeSet<String>>,
}

/// What to load into one mailbox.
pub(super) struct MailboxPlan {
    pub(super) source: Mailbox,
    pub(super) target: LoadMailbox,
    /// The UIDs in the backup of the messages to load. `None` for all.
    pub(super) only: Option<BTreeSet<u32>>,
}

impl AccountPlan {
    pub(super) fn messages(&self) -> u64 {
        let count = |plan: &MailboxPlan| plan.only.as_ref().map_or(plan.source.count, |only| only.len() as u64);
        self.mailboxes.iter().map(count).sum()
    }
}

impl Plan {
    pub(super) async fn new(job: &Job, options: &RestoreOptions) -> Result<Self, Failure> {
        let at = options.at.as_deref().map(|text| parse_time(text, now())).transpose();
        let at = at.map_err(|error| Failure::new(Exit::Usage, format!("--at: {error}")))?;
        let part = match (&options.domain, &options.account) {
            (Some(text), _) => Some(parse(text, Domain::parse(&clean_address(text)))?.to_string()),
            (_, Some(text)) => Some(parse(text, Address::parse(&clean_address(text)))?.to_string()),
            (None, None) => None,
        };
        let selection = Selection {
            mailbox: options.mailbox.as_deref().map(mailbox_name).transpose()?,
            into: options.into.as_deref().map(mailbox_name).transpose()?,
        };
        let (cluster, _) = read_directory(&job.client).await?;
        let wanted = Wanted {
            id: options.id.as_deref(),
            at,
            part: part.as_deref(),
            mailbox: selection.mailbox.as_ref().map(MailboxName::as_str),
        };
        let (snapshot, note) = choice::choose(&job.repository, wanted, &cluster).await?;
        let mut state = job.repository.system(&snapshot).await?;
        let mut notes: Vec<String> = note.into_iter().chain(omissions(&snapshot)).collect();
        let live = Accounts::new(&cluster, &snapshot);
        let renamed = match &part {
            Some(part) => follow_renames(&mut state, &live, part, &mut notes),
            None => BTreeMap::new(),
        };
        // The address that the account had in the backup, unless another account has it now.
        let part = part.map(|part| {
            let is_free = cluster.accounts.iter().all(|it| !same_name(&it.address, &part));
            let found = renamed.iter().find(|(_, old)| is_free && same_name(old, &part));
            found.map_or(&part, |(new, _)| new).clone()
        });
        let (mut existing, mut adopted, mut skipped) = (BTreeMap::new(), None, BTreeSet::new());
        for old in &state.accounts {
            let found = match (live.find(old), &part) {
                (Match::Same(found), _) | (Match::Namesake(found), None) => found,
                (Match::Namesake(found), Some(part)) if same_name(part, &old.address) && !options.only_mail => {
                    notes.push(check_adoption(job, found, options.same_person).await?);
                    adopted = Some(old.id.clone());
                    found
                }
                (Match::Namesake(_), Some(part)) => {
                    if same_name(part, domain_of(&old.address)) {
                        notes.push(format!(
                            "The removed account {} is left out: {}",
                            old.address,
                            namesake_advice(&old.address)
                        ));
                        skipped.insert(old.id.clone());
                    }
                    continue;
                }
                (Match::Missing, _) => continue,
            };
            let (id, address) = (found.id.clone(), found.address.clone());
            existing.insert(old.id.clone(), Identity { id, address });
        }
        state.accounts.retain(|account| !skipped.contains(&account.id));
        let mut plan = Self {
            existing,
            adopted,
            notes,
            stops: BTreeMap::new(),
            held: Vec::new(),
            audit: Vec::new(),
            cleared_settings: Vec::new(),
            is_whole: part.is_none(),
            accounts: Vec::new(),
            snapshot,
            state,
        };
        match &part {
            None => plan.select_whole(job, &cluster).await?,
            Some(part) => plan.select_part(job, part, &selection, &cluster, &renamed).await?,
        }
        if options.only_mail {
            plan.keep_only_mail(&live)?;
        }
        if job.files.folder.is_some() {
            if plan.accounts.iter().any(|account| account.is_new) {
                let text = "the account no longer exists: restore it as a whole, without --folder";
                return Err(Failure::new(Exit::NoSuchObject, text));
            }
            plan.state = SystemState::default();
        }
        if options.overwrite {
            let note = "Changed files get the backup's content. What they have now becomes an earlier version.";
            plan.notes.push(note.to_owned());
        }
        plan.note_unchecked();
        plan.check_addresses(&cluster)?;
        plan.select_held(job).await?;
        Ok(plan)
    }

    fn note_unchecked(&mut self) {
        for account in &self.accounts {
            if let Some(cause) = &account.losses.unchecked {
                self.notes.push(format!(
                    "Not all messages of {} were checked for lost content: {cause}",
                    account.state.address
                ));
            }
        }
    }

    /// An account that exists has its deleted mail still. Removed accounts come back only with the whole system.
    async fn select_held(&mut self, job: &Job) -> Result<(), Failure> {
        let index = job.repository.index(&self.snapshot).await?;
        for held in std::mem::take(&mut self.state.held) {
            let is_created = self.accounts.iter().any(|it| it.is_new && it.state.id == held.id);
            if (is_created || (self.is_whole && held.removed.is_some()))
                && let Some(hash) = index.accounts.get(&held_key(&held))
            {
                self.notes
                    .push(format!("{} is placed under its legal hold again.", held.address));
                self.held.push((held, job.repository.account(hash).await?));
            }
        }
        Ok(())
    }

    /// Creating addresses would bypass a tenant's limits, and an earlier account of an address may be another tenant's.
    fn keep_only_mail(&mut self, live: &Accounts<'_>) -> Result<(), Failure> {
        let is_same = |old: &AccountState| live.by_identity(old).is_some();
        self.accounts.retain(|account| is_same(&account.state));
        let text = "Only the mail of existing accounts is restored. The cluster's owner can restore the others.";
        (self.state, self.notes) = (SystemState::default(), vec![text.to_owned()]);
        match self.accounts.is_empty() {
            true => Err(Failure::new(Exit::NotAllowed, text)),
            false => Ok(()),
        }
    }

    async fn select_whole(&mut self, job: &Job, cluster: &SystemState) -> Result<(), Failure> {
        if self.snapshot.cluster == cluster.cluster {
            let text = "the backup is of this cluster: restore what is missing with --domain or --account, or \
                        restore the whole system into a new cluster";
            return Err(Failure::new(Exit::NotAllowed, text));
        }
        let earlier = Progress::all(cluster);
        let progress = earlier.iter().find(|it| it.backup == self.snapshot.id);
        if progress.is_some_and(|it| it.is_finished) {
            self.notes.push("This backup was restored already.".to_owned());
            self.state = SystemState::default();
            return Ok(());
        }
        if progress.is_some() {
            self.notes.push("An interrupted restore goes on.".to_owned());
        } else if let Some(other) = earlier.iter().find(|it| it.overlaps(self.snapshot.scope.as_deref())) {
            // Even a removed account leaves the ids of its messages behind, and they would not be loaded again.
            let text = format!(
                "backup {} was restored into this cluster, so nothing was restored: start a new cluster for another \
                 backup, or add what is missing with --domain or --account",
                visible(&other.backup)
            );
            return Err(Failure::new(Exit::Exists, text));
        } else if !job.is_recovery {
            self.check_empty(job, cluster).await?;
        }
        if self.snapshot.scope.is_none() {
            self.select_settings(cluster, job.is_recovery);
        }
        for record in self.state.records.iter().filter(|record| record.kind == MIGRATION) {
            self.notes.push(format!(
                "The migration of {0} is paused. Unless it has finished or this is a trial, resume it with `everpost \
                 migration verify {0}`.",
                record.name
            ));
        }
        if self.state.records.iter().any(|record| record.kind == COLLECTOR) {
            let note = "The collectors are paused. Unless this is a trial, resume each with `everpost collector run`.";
            self.notes.push(note.to_owned());
        }
        let age_millis = now().saturating_sub(self.snapshot.time);
        let index = job.repository.index(&self.snapshot).await?;
        for state in std::mem::take(&mut self.state.accounts) {
            match self.existing.get(&state.id) {
                Some(live) if live.id == state.id => continue,
                Some(live) => self.notes.push(format!(
                    "The empty account {} is replaced, and gets the backup's password.",
                    live.address
                )),
                None => {}
            }
            let mail = self
                .read_account(job, index.accounts.get(&state.address), &state)
                .await?;
            let mailboxes = mail.iter().flat_map(|mail| &mail.mailboxes);
            self.accounts.push(AccountPlan {
                mailboxes: mailboxes.map(|source| unchanged(source, age_millis)).collect(),
                subscriptions: mail.iter().flat_map(|mail| mail.subscriptions.clone()).collect(),
                groupware: mail.iter().flat_map(|mail| mail.groupware.clone()).collect(),
                files: mail.iter().flat_map(|mail| mail.files.clone()).collect(),
                is_new: true,
                present: 0,
                losses: Losses::default(),
                grants: None,
                state,
                mail,
            });
        }
        self.audit = index.audit;
        Ok(())
    }

    fn select_settings(&mut self, cluster: &SystemState, is_recovery: bool) {
        // A trial restore would write to and prune the real backups. The new cluster may have no such node.
        for name in [backup::TARGET.name, backup::NODE.name] {
            if let Some(value) = self.state.settings.remove(name).filter(|_| !is_recovery) {
                let text =
                    format!("The setting {name} is not restored: set it again for scheduled backups. It was {value}");
                self.notes.push(text);
            }
        }
        // The heartbeat of a trial restore would hide the failure of the real cluster. Its URL is a secret.
        let name = alerts::HEARTBEAT.name;
        if self.state.settings.remove(name).is_some() {
            self.notes.push(format!(
                "The setting {name} is not restored: set it again, unless this is a trial."
            ));
        }
        // A backup never lifts the new cluster's rule of encryption, and the old cluster's nodes are gone.
        let name = settings::ENCRYPTION_REQUIRED.name;
        if cluster.settings.contains_key(name) {
            self.state.settings.remove(name);
        }
        self.state.settings.remove(settings::PLAIN_NODES.name);
        // An upgraded cluster lacks these, and then they are off. One of them empties Trash and Junk.
        for setting in settings::ALL {
            let is_initial = setting
                .initial()
                .is_some_and(|it| cluster.settings.get(setting.name) == Some(&it));
            if is_initial && !self.state.settings.contains_key(setting.name) {
                self.cleared_settings.push(setting.name);
            }
        }
    }

    /// A domain is taken over only if none of its accounts holds mail.
    async fn check_empty(&self, job: &Job, cluster: &SystemState) -> Result<(), Failure> {
        let domains: BTreeSet<&str> = self.state.domains.iter().map(|it| it.name.as_str()).collect();
        for account in &cluster.accounts {
            if !domains.contains(domain_of(&account.address)) || is_empty(job, account).await? {
                continue;
            }
            let text = format!(
                "account {} exists in this cluster and holds mail, events, contacts or files, so nothing was \
                 restored: remove it with `everpost account remove`, or add what is missing with --domain or --account",
                visible(&account.address)
            );
            return Err(Failure::new(Exit::Exists, text));
        }
        Ok(())
    }

    async fn select_part(
        &mut self,
        job: &Job,
        part: &str,
        selection: &Selection,
        cluster: &SystemState,
        renamed: &BTreeMap<String, String>,
    ) -> Result<(), Failure> {
        let is_found = match part.contains('@') {
            true => self.state.restrict_to_account(part),
            false => self.state.restrict_to_domain(part),
        };
        // The cluster may have sent or canceled these.
        self.state.delayed.clear();
        let id = self.snapshot.id.clone();
        let absent = |what: String| {
            let text = format!("backup {id} has no {what}: see `everpost backup list`, and choose another with --at");
            Failure::new(Exit::NoSuchObject, text)
        };
        if !is_found {
            return Err(absent(visible(part)));
        }
        let index = job.repository.index(&self.snapshot).await?;
        let mut removals = Removals::since(cluster, self.snapshot.time);
        for mut state in std::mem::take(&mut self.state.accounts) {
            let key = renamed.get(&state.address).unwrap_or(&state.address);
            let mut mail = self.read_account(job, index.accounts.get(key), &state).await?;
            if let Some(mail) = mail.as_mut().filter(|_| job.files.folder.is_some()) {
                (mail.mailboxes, mail.groupware) = Default::default();
            }
            let mut mailboxes = mail.iter().flat_map(|mail| &mail.mailboxes);
            if selection.mailbox.is_none() || mailboxes.any(|it| selection.has(&it.info.name)) {
                let is_new = !self.existing.contains_key(&state.id);
                let is_same_cluster = self.snapshot.cluster == cluster.cluster;
                if let Some((id, address)) = removals.removed_as(&state).filter(|_| is_new) {
                    self.notes.extend(returning_rights(&job.client, &id, &address).await);
                    self.stops
                        .extend(stop_of(cluster, &id).map(|stop| (state.id.clone(), stop)));
                }
                let grants = is_new.then(|| removals.apply(&mut state, is_same_cluster, &mut self.notes));
                let mut plan = missing::plan(job, state, mail, is_new, selection).await?;
                plan.grants = grants.flatten();
                if let Some((mail, kept)) = plan.mail.as_ref().zip(plan.grants.as_ref())
                    && drop_revoked(&mut job.repository.records(mail).await?.records, kept)
                {
                    self.notes.push(format!(
                        "{} may have changed shares, links, identities, push subscriptions or a script after the \
                         backup. Those are left out, and its scripts may be inactive.",
                        plan.state.address
                    ));
                }
                self.accounts.push(plan);
            }
        }
        // A backup of one account does not list those that it shares mailboxes with.
        for live in &cluster.accounts {
            let (id, address) = (live.id.clone(), live.address.clone());
            self.existing.entry(id.clone()).or_insert(Identity { id, address });
        }
        if let Some(name) = &selection.mailbox {
            if self.accounts.is_empty() {
                return Err(absent(format!("mailbox {:?} of {}", name.as_str(), visible(part))));
            }
            self.state.aliases.clear();
            self.state.lists.clear();
        }
        // A domain that is in use keeps its keys and settings.
        let used: BTreeSet<&str> = addresses(cluster).map(|(address, _)| domain_of(address)).collect();
        if !part.contains('@') {
            self.notes.extend(missing_groups(&self.state.domains, cluster, &used));
        }
        self.state.domains.retain(|domain| !used.contains(domain.name.as_str()));
        drop_foreign_senders(&mut self.state.domains, &cluster.domains);
        let domains = cluster.domains.iter().chain(&self.state.domains);
        let domains: BTreeSet<&str> = domains.map(|domain| domain.name.as_str()).collect();
        self.state.lists.retain(|list| {
            let has_owner = domains.contains(domain_of(&list.owner));
            if !has_owner {
                let text = format!("The list {} is left out: its owner's domain is missing.", list.address);
                self.notes.push(text);
            }
            has_owner
        });
        Ok(())
    }

    async fn read_account(
        &mut self,
        job: &Job,
        hash: Option<&String>,
        state: &AccountState,
    ) -> Result<Option<Account>, Failure> {
        let Some(hash) = hash else {
            self.notes.push(format!("The backup has no mail of {}.", state.address));
            return Ok(None);
        };
        job.repository.account(hash).await.map(Some)
    }

    /// An address belongs to one account, alias or list. Only a whole restore replaces an alias.
    fn check_addresses(&mut self, cluster: &SystemState) -> Result<(), Failure> {
        let taken = addresses(cluster).map(|(address, kind)| (address.to_lowercase(), kind));
        let taken: BTreeMap<String, &str> = taken.collect();
        for account in &self.accounts {
            let address = &account.state.address;
            if let Some(kind) = taken.get(&address.to_lowercase()).filter(|kind| **kind != "account") {
                let address = visible(address);
                let text = format!(
                    "{address} is an account in the backup but not in this cluster, so nothing was restored: free \
                     the address with `everpost {kind} remove {address}`"
                );
                return Err(Failure::new(Exit::Exists, text));
            }
        }
        let (notes, is_whole) = (&mut self.notes, self.is_whole);
        let mut is_free = |address: &str, wanted: &str| match taken.get(&address.to_lowercase()) {
            None => true,
            Some(kind) if *kind == wanted => is_whole,
            Some(kind) => {
                notes.push(format!(
                    "The {wanted} {address} is left out: the cluster's {kind} has that address."
                ));
                false
            }
        };
        self.state.aliases.retain(|alias| is_free(&alias.address, "alias"));
        self.state.lists.retain(|list| is_free(&list.address, "list"));
        Ok(())
    }
}

/// Gives a backup's accounts the addresses that they have now, so that their mail reaches no later holder of the old
/// ones. Returns the old addresses by the new ones.
fn follow_renames(
    state: &mut SystemState,
    live: &Accounts<'_>,
    part: &str,
    notes: &mut Vec<String>,
) -> BTreeMap<String, String> {
    let mut renamed = BTreeMap::new();
    for account in &mut state.accounts {
        if let Some(AccountState { address, .. }) = live.by_identity(account).filter(|it| it.address != account.address)
        {
            renamed.insert(
                address.clone(),
                std::mem::replace(&mut account.address, address.clone()),
            );
        }
    }
    // A removed account whose address a renamed one has taken.
    let taken: BTreeSet<String> = renamed.keys().map(|address| address.to_lowercase()).collect();
    let is_displaced = |it: &AccountState| live.by_identity(it).is_none() && taken.contains(&it.address.to_lowercase());
    for AccountState { address, .. } in state.accounts.iter().filter(|it| is_displaced(it)) {
        if same_name(address, part) || same_name(domain_of(address), part) {
            notes.push(format!(
                "The removed account {address} is left out: a renamed account has its address. To restore it, rename \
                 that account and remove the alias."
            ));
        }
    }
    state.accounts.retain(|account| !is_displaced(account));
    renamed
}

/// An account that was created again gets the old one's data while it is empty, or if the administrator says so.
async fn check_adoption(job: &Job, namesake: &AccountState, is_same_person: bool) -> Result<String, Failure> {
    let address = visible(&namesake.address);
    if is_same_person || is_empty(job, namesake).await? {
        return Ok(format!(
            "{address} is a newer account than the backup's. Its user gets the earlier account's data."
        ));
    }
    let text = format!(
        "the backup has a removed account {address}, so nothing was restored: {}",
        namesake_advice(&address)
    );
    Err(Failure::new(Exit::Exists, text))
}

fn namesake_advice(address: &str) -> String {
    format!(
        "another account has its address now. If both are one person's, restore with `--account {address} --same-person`."
    )
}

pub(super) async fn is_empty(job: &Job, account: &AccountState) -> Result<bool, Failure> {
    let contents = job.transfer.contents(&account.address).await?;
    Ok(!contents.has_groupware && !contents.has_files && contents.mailboxes.iter().all(|it| it.messages == 0))
}

/// What a backup lacks.
fn omissions(snapshot: &Snapshot) -> Vec<String> {
    let (problems, exclusions) = (snapshot.problems.iter(), &snapshot.exclusions);
    let mut notes: Vec<String> = problems.map(|it| format!("The backup is incomplete: {it}")).collect();
    notes.extend(snapshot.notes.iter().cloned());
    if let Some(scope) = &snapshot.scope {
        notes.push(format!("The backup holds only {scope}."));
    }
    if !exclusions.folders.is_empty() {
        let folders = exclusions.folders.join(", ");
        notes.push(format!(
            "The backup leaves out the messages in these folders: {folders}"
        ));
    }
    if exclusions.before > 0 {
        let time = format_time(exclusions.before);
        notes.push(format!("The backup leaves out the messages from before {time}."));
    }
    notes
}

/// A mailbox with its identity and numbers.
fn unchanged(source: &Mailbox, age_millis: u64) -> MailboxPlan {
    let info = &source.info;
    let target = LoadMailbox {
        name: info.name.clone(),
        special_use: info.special_use.clone(),
        guid: Some(info.guid.clone()),
        numbers: Some(numbers::reached(info, age_millis)),
    };
    MailboxPlan {
        source: source.clone(),
        target,
        only: None,
    }
}

/// Every address, and the noun of the command that manages it.
fn addresses(state: &SystemState) -> impl Iterator<Item = (&str, &'static str)> {
    let accounts = state.accounts.iter().map(|it| (it.address.as_str(), "account"));
    let aliases = state.aliases.iter().map(|it| (it.address.as_str(), "alias"));
    let lists = state.lists.iter().map(|it| (it.address.as_str(), "list"));
    accounts.chain(aliases).chain(lists)
}

fn mailbox_name(text: &str) -> Result<MailboxName, Failure> {
    parse(text, MailboxName::parse(text.trim_end_matches('/')))
}

fn parse<T>(text: &str, parsed: Result<T, impl std::fmt::Display>) -> Result<T, Failure> {
    parsed.map_err(|error| Failure::new(Exit::Usage, format!("{text:?}: {error}")))
}
