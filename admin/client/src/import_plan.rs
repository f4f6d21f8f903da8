//! Compares the files of an import with the cluster, and lists the requests that add what is new.
//!
//! Only differences lead to requests, so an import that was interrupted is simply run again.

mod aliases;
mod updates;

use std::collections::BTreeMap;

use admin_api::account_import::ImportedAccount;
use admin_api::invitations::Invitation;
use admin_api::{self as api, endpoints};
use core_types::{Address, BoxFuture};
use futures_util::{StreamExt, stream};
use serde::{Deserialize, Serialize};

use self::aliases::{Directory, Wanted};
pub use self::updates::Update;
use crate::account_file::{Contents, Entry, Given};
use crate::client::Client;
use crate::{Exit, Failure};

/// What to do besides.
#[derive(Clone, Debug, Default)]
pub struct Choices {
    /// Invite the new users who have no password.
    pub invite: bool,
    /// Invite them, and mail the links to the addresses that the file has for that.
    pub send_invitations: bool,
    /// Have the other new users change theirs.
    pub expire_passwords: bool,
    /// A domain that will be added before the plan is carried out.
    pub planned_domain: Option<String>,
    /// Give existing aliases and forwarding the targets of the files.
    pub update: bool,
}

impl Choices {
    /// Decides how a user gets a first password. Returns a note.
    fn apply(&self, account: &mut ImportedAccount, is_shared: bool) -> Option<&'static str> {
        account.expired = (account.expired || self.expire_passwords) && account.has_password();
        let needs_link = !(is_shared || account.disabled || account.has_password());
        account.invite = needs_link && (self.invite || self.send_invitations);
        if account.invite && self.send_invitations {
            let text = "the link is not mailed: the list has no recovery or personal address";
            return account.invite_to.is_none().then_some(text);
        }
        let text = "recovery and personal addresses are not stored: they serve only to mail invitations";
        account.invite_to.take().map(|_| text)
    }
}

/// A line of a file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Place {
    /// The file's name.
    pub file: String,
    /// The line's number.
    pub line: u64,
}

/// An error or a note.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Remark {
    /// Where it applies.
    #[serde(flatten)]
    pub place: Place,
    /// A sentence, which may quote the file.
    pub text: String,
}

/// One request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    /// Adds an account.
    Account(Box<ImportedAccount>),
    /// Adds an alias.
    Alias(api::Alias),
    /// Forwards an account's mail.
    Forward(String, api::Forwarding),
    /// Gives a domain its catch-all address.
    CatchAll(String, String),
    /// Makes a domain an alias of another.
    DomainAlias(String, String),
}

/// What an import would do.
#[derive(Debug, Default)]
pub struct Plan {
    /// The requests, in an order that works.
    pub steps: Vec<(Place, Step)>,
    /// The accounts of the files that exist already.
    pub existing: Vec<String>,
    /// Those of them that differ from their lines. They have no steps.
    pub updates: Vec<(Place, Update)>,
    /// All accounts of the files, each with its password if that is in the clear.
    pub users: Vec<(String, Option<String>)>,
    /// What is not imported, or deserves a look.
    pub notes: Vec<Remark>,
    /// The lines that cannot be imported. They have no steps.
    pub errors: Vec<Remark>,
}

impl Step {
    /// The address that it is about.
    #[must_use]
    pub fn address(&self) -> String {
        match self {
            Self::Account(account) => account.address.clone(),
            Self::Alias(api::Alias { address, .. }) | Self::Forward(address, _) => address.clone(),
            Self::CatchAll(domain, _) | Self::DomainAlias(domain, _) => format!("@{domain}"),
        }
    }

    /// Where the address's mail goes, unless it is an account that keeps it all.
    #[must_use]
    pub fn targets(&self) -> Option<Vec<String>> {
        match self {
            Self::Account(account) => account.discard.then(|| vec!["/dev/null".to_owned()]),
            Self::Alias(alias) => Some(alias.targets.clone()),
            Self::Forward(address, to) => Some(to.to.iter().chain(to.keep_copy.then_some(address)).cloned().collect()),
            Self::CatchAll(_, target) => Some(vec![target.clone()]),
            Self::DomainAlias(_, target) => Some(vec![format!("@{target}")]),
        }
    }

    /// Carries it out, and returns the link of an invited user. It may be repeated.
    ///
    /// # Errors
    /// What the node answered.
    pub fn run<'a>(&'a self, client: &'a Client) -> BoxFuture<'a, Result<Option<Invitation>, Failure>> {
        Box::pin(async move {
            match self {
                Self::Account(account) => {
                    return Ok(client.send(endpoints::IMPORT_ACCOUNT, &**account).await?.invitation);
                }
                Self::Alias(alias) => client.send(endpoints::SET_ALIAS, alias).await?,
                Self::Forward(address, to) => client.send(endpoints::SET_FORWARDING.at(address), to).await?,
                Self::CatchAll(domain, target) => {
                    let address = Some(target.clone());
                    let endpoint = endpoints::SET_CATCH_ALL.at(domain);
                    client.send(endpoint, &api::CatchAll { address }).await?;
                }
                Self::DomainAlias(domain, target) => {
                    let alias_of = Some(target.clone());
                    let endpoint = endpoints::SET_DOMAIN_ALIAS.at(domain);
                    client.send(endpoint, &api::routing::DomainAlias { alias_of }).await?;
                }
            }
            Ok(None)
        })
    }
}

/// `active`, `disabled`, `invited` or `expired`.
#[must_use]
pub fn state_of(account: &ImportedAccount) -> &'static str {
    match (account.disabled, account.invite, account.expired) {
        (true, ..) => "disabled",
        (_, true, _) => "invited",
        (.., true) => "expired",
        _ => "active",
    }
}

impl Plan {
    /// The notes, each text once, with the lines to which it applies.
    #[must_use]
    pub fn grouped_notes(&self) -> Vec<(String, String)> {
        let mut groups: BTreeMap<(&str, &str), Vec<u64>> = BTreeMap::new();
        for Remark { place, text } in &self.notes {
            let lines = groups.entry((place.file.as_str(), text.as_str())).or_default();
            lines.extend((lines.last() != Some(&place.line)).then_some(place.line));
        }
        let mut groups: Vec<_> = groups.into_iter().collect();
        groups.sort_by_key(|((file, _), lines)| (*file, lines.first().copied()));
        let describe = |((file, text), lines): ((&str, &str), Vec<u64>)| {
            let first = lines.first().copied().unwrap_or_default();
            let place = match lines.len() {
                1 => format!("{file}, line {first}"),
                count => format!("{file}, line {first} and {} more", count - 1),
            };
            (place, text.to_owned())
        };
        groups.into_iter().map(describe).collect()
    }

    fn note(&mut self, place: &Place, text: String) {
        let place = place.clone();
        self.notes.push(Remark { place, text });
    }

    fn error(&mut self, place: &Place, text: String) {
        let place = place.clone();
        self.errors.push(Remark { place, text });
    }
}

/// Checks the files, each given with its name, and changes nothing.
///
/// # Errors
/// If the cluster cannot answer.
pub fn plan(
    client: Client,
    files: Vec<(String, Contents)>,
    choices: Choices,
) -> BoxFuture<'static, Result<Plan, Failure>> {
    Box::pin(async move {
        let (mut plan, mut accounts, mut wanted) = (Plan::default(), Vec::new(), Vec::new());
        let names: Vec<String> = files.iter().map(|(name, _)| name.clone()).collect();
        let (mut seen, mut quotas) = (BTreeMap::new(), BTreeMap::new());
        for (file, contents) in files {
            for (line, entry) in contents.lines {
                let file = file.clone();
                let place = Place { file, line };
                match entry {
                    Entry::Account {
                        mut account,
                        is_shared,
                        given,
                    } => match seen.insert(key(&account.address), line) {
                        Some(first) => plan.error(&place, format!("{} is also on line {first}", account.address)),
                        None => {
                            if let Some(text) = choices.apply(&mut account, is_shared) {
                                plan.note(&place, text.to_owned());
                            }
                            accounts.push((place, account, given));
                        }
                    },
                    Entry::OtherAddress { address, account } => wanted.push(Wanted::of(place, address, account)),
                    Entry::Alias { address, targets } => wanted.push(Wanted::new(place, address, targets)),
                    Entry::Quota { address, bytes } => {
                        // docker-mailserver takes the first line of an account.
                        quotas.entry(key(&address)).or_insert((place, bytes));
                    }
                    Entry::Note(text) => plan.note(&place, text),
                    Entry::Error(text) => plan.error(&place, text),
                }
            }
        }
        for (_, account, given) in &mut accounts {
            if let Some((_, bytes)) = quotas.remove(&key(&account.address)) {
                (account.quota_bytes, given.quota) = (bytes, true);
            }
        }
        for (address, (place, _)) in quotas {
            plan.note(
                &place,
                format!("the quota of {address} is skipped: the list has no such account"),
            );
        }
        let mut directory = Directory::read(&client, !wanted.is_empty()).await?;
        directory.replaces_targets = choices.update;
        let planned = choices.planned_domain.and_then(|domain| directory.add_domain(&domain));
        add_accounts(&client, accounts, planned, &mut directory, &mut plan).await?;
        aliases::add(wanted, &mut directory, &mut plan);
        let position = |remark: &Remark| {
            (
                names.iter().position(|name| *name == remark.place.file),
                remark.place.line,
            )
        };
        plan.errors.sort_by_key(position);
        Ok(plan)
    })
}

/// Has the node check each account. Those of a domain that is only planned cannot be checked.
async fn add_accounts(
    client: &Client,
    accounts: Vec<(Place, Box<ImportedAccount>, Given)>,
    planned_domain: Option<String>,
    directory: &mut Directory,
    plan: &mut Plan,
) -> Result<(), Failure> {
    let mut trials: Vec<BoxFuture<'_, _>> = Vec::new();
    for (place, account, given) in accounts {
        let is_planned = planned_domain.as_deref() == Some(domain_of(&key(&account.address)));
        trials.push(Box::pin(async move {
            let trial = ImportedAccount {
                dry_run: true,
                ..ImportedAccount::clone(&account)
            };
            let result = match is_planned {
                true => Ok(api::account_import::AccountImported::default()),
                false => client.send(endpoints::IMPORT_ACCOUNT, &trial).await,
            };
            (place, account, given, result)
        }));
    }
    let mut results = stream::iter(trials).buffered(CHECKS_AT_ONCE);
    let mut existing = BTreeMap::new();
    while let Some((place, account, given, result)) = results.next().await {
        let address = key(&account.address);
        let imported = match result {
            Ok(imported) => imported,
            Err(failure) if is_temporary(&failure) => return Err(failure),
            // Every tenant of Microsoft 365 has such a domain, and it stays there.
            Err(_) if address.ends_with(".onmicrosoft.com") && !directory.is_local(&address) => {
                plan.note(
                    &place,
                    format!("{} is skipped: its domain is Microsoft's", account.address),
                );
                continue;
            }
            Err(failure) => {
                plan.error(&place, failure.message);
                continue;
            }
        };
        for warning in imported.warnings {
            plan.note(&place, warning);
        }
        directory.add_account(address.clone());
        plan.users.push((account.address.clone(), account.password.clone()));
        match imported.existed {
            true => {
                plan.existing.push(account.address.clone());
                existing.insert(address, (place, account, given));
            }
            false => plan.steps.push((place, Step::Account(account))),
        }
    }
    if !existing.is_empty() {
        for old in client.call(endpoints::ACCOUNTS).await? {
            if let Some((place, new, given)) = existing.remove(&key(&old.address)) {
                plan.updates
                    .extend(Update::of(&old, &new, given).map(|update| (place, update)));
            }
        }
    }
    Ok(())
}

/// Whether the same request may work later.
#[must_use]
pub fn is_temporary(failure: &Failure) -> bool {
    matches!(failure.exit, Exit::Unreachable | Exit::TryAgain)
}

/// The spelling in which addresses are compared.
fn key(address: &str) -> String {
    Address::parse(address).map_or_else(|_| address.to_lowercase(), |address| address.folded().to_string())
}

fn domain_of(address: &str) -> &str {
    address.rsplit('@').next().unwrap_or_default()
}

const CHECKS_AT_ONCE: usize = 16;
