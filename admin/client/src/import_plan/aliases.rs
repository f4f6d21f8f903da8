//! Turns the aliases of another server into what does the same here: an alias, an account's forwarding, a domain's
//! catch-all address, a domain alias, or an account that discards.

use std::collections::{BTreeMap, BTreeSet};

use admin_api::account_import::ImportedAccount;
use admin_api::values::clean_address;
use admin_api::{self as api, endpoints};
use core_types::limits::{ALIAS_DEPTH_MAX, ALIAS_RECIPIENTS_MAX};
use core_types::{Address, Domain};

use super::{Place, Plan, Step, domain_of, key};
use crate::Failure;
use crate::client::Client;

/// An alias of a file.
pub(super) struct Wanted {
    place: Place,
    address: String,
    /// Empty if its mail is discarded.
    targets: Vec<String>,
    /// It is a further address of its only target.
    is_of_account: bool,
}

impl Wanted {
    pub(super) fn new(place: Place, address: String, mut targets: Vec<String>) -> Self {
        let mut seen = BTreeSet::new();
        targets.retain(|target| seen.insert(key(target)));
        Self {
            place,
            address,
            targets,
            is_of_account: false,
        }
    }

    pub(super) fn of(place: Place, address: String, account: String) -> Self {
        Self {
            is_of_account: true,
            ..Self::new(place, address, vec![account])
        }
    }
}

/// What the cluster has, and will have. Addresses are in the spelling of [`key`], and a catch-all is `@DOMAIN`.
#[derive(Default)]
pub(super) struct Directory {
    domains: BTreeSet<String>,
    /// The target of each domain alias.
    domain_aliases: BTreeMap<String, String>,
    accounts: BTreeSet<String>,
    /// The targets of aliases, lists, forwarding and catch-alls.
    targets: BTreeMap<String, BTreeSet<String>>,
    lists: BTreeSet<String>,
    /// Whether existing aliases and forwarding get the targets of the files.
    pub(super) replaces_targets: bool,
}

impl Directory {
    pub(super) async fn read(client: &Client, with_addresses: bool) -> Result<Self, Failure> {
        let mut directory = Self::default();
        for domain in client.call(endpoints::DOMAINS).await? {
            if let Some(target) = domain.catch_all {
                directory.set(&format!("@{}", domain.domain), &[target]);
            }
            if let Some(target) = domain.alias_of {
                directory.domain_aliases.insert(domain.domain.clone(), target);
            }
            directory.domains.insert(domain.domain);
        }
        if !with_addresses {
            return Ok(directory);
        }
        for account in client.call(endpoints::ACCOUNTS).await? {
            if let Some(mut forwarding) = account.forwarding {
                forwarding
                    .to
                    .extend(forwarding.keep_copy.then(|| account.address.clone()));
                directory.set(&account.address, &forwarding.to);
            }
            directory.add_account(key(&account.address));
        }
        for alias in client.call(endpoints::ALIASES).await? {
            directory.set(&alias.address, &alias.targets);
        }
        for list in client.call(endpoints::LISTS).await? {
            directory.set(&list.address, &list.members);
            directory.lists.insert(key(&list.address));
        }
        Ok(directory)
    }

    /// Returns the domain's spelling, if it is new.
    pub(super) fn add_domain(&mut self, domain: &str) -> Option<String> {
        let domain = Domain::parse(&clean_address(domain)).ok()?.to_string();
        self.domains.insert(domain.clone()).then_some(domain)
    }

    pub(super) fn add_account(&mut self, address: String) {
        self.accounts.insert(address);
    }

    pub(super) fn is_local(&self, address: &str) -> bool {
        self.domains.contains(domain_of(address))
    }

    fn set(&mut self, address: &str, targets: &[String]) {
        self.targets.insert(key(address), keys(targets));
    }

    /// Whether mail for an address leads anywhere.
    fn receives(&self, address: &str) -> bool {
        let (folded, user) = (key(address), address.rsplit_once('@').unwrap_or_default().0);
        let target = self.domain_aliases.get(domain_of(&folded));
        self.has(address) || target.is_some_and(|domain| self.has(&format!("{user}@{domain}")))
    }

    fn has(&self, address: &str) -> bool {
        let address = key(address);
        let plain = address
            .split_once('+')
            .map(|(user, _)| format!("{user}@{}", domain_of(&address)));
        let has = |address: &String| self.accounts.contains(address) || self.targets.contains_key(address);
        !self.is_local(&address) || has(&address) || plain.as_ref().is_some_and(has)
    }
}

fn keys(addresses: &[String]) -> BTreeSet<String> {
    addresses.iter().map(|address| key(address)).collect()
}

/// Adds the steps for the aliases. The directory must have the accounts of the plan.
pub(super) fn add(wanted: Vec<Wanted>, directory: &mut Directory, plan: &mut Plan) {
    let mut waiting: Vec<Wanted> = Vec::new();
    let mut first_lines: BTreeMap<String, (Place, BTreeSet<String>)> = BTreeMap::new();
    let listed: BTreeSet<String> = wanted.iter().map(|alias| key(&alias.address)).collect();
    for mut alias in wanted {
        if let Some(domain) = wildcard_domain(&alias.address) {
            alias.address = format!("@{domain}");
            if !add_domain_alias(&mut alias, &domain, &listed, directory, plan) {
                continue;
            }
        }
        let (address, targets) = (key(&alias.address), keys(&alias.targets));
        match (check(&alias, directory), first_lines.get(&address)) {
            (Err(text), _) => plan.error(&alias.place, text),
            (Ok(Some(text)), _) => plan.note(&alias.place, text),
            _ if is_there(&address, &targets, directory) => {}
            (_, Some((_, same))) if *same == targets => {}
            (_, Some((Place { file, line }, _))) => {
                let text = format!(
                    "{} is skipped: it has other targets in {file}, line {line}",
                    alias.address
                );
                plan.note(&alias.place, text);
            }
            _ => {
                first_lines.insert(address, (alias.place.clone(), targets));
                waiting.push(alias);
            }
        }
    }
    // An alias is added after those that it leads to. Only in a loop must it do without one that still waits.
    for breaks_loops in [false, true] {
        for _ in 0..ALIAS_DEPTH_MAX {
            let pending: BTreeSet<String> = waiting.iter().map(|alias| key(&alias.address)).collect();
            waiting.retain(|alias| {
                let dead: Vec<&String> = alias.targets.iter().filter(|it| !directory.receives(it)).collect();
                let can_wait = !breaks_loops && dead.iter().any(|target| pending.contains(&key(target)));
                let is_ready = dead.is_empty() || (!can_wait && dead.len() < alias.targets.len());
                if is_ready {
                    add_one(alias, directory, plan);
                }
                !is_ready
            });
        }
    }
    for alias in waiting {
        let (address, targets) = (alias.address, alias.targets.join(", "));
        let text = format!("{address} is skipped: there is no account or alias {targets}; add it, and import again");
        plan.note(&alias.place, text);
    }
}

/// The domain of `@DOMAIN`.
fn wildcard_domain(text: &str) -> Option<String> {
    Some(Domain::parse(text.strip_prefix('@')?).ok()?.to_string())
}

/// Takes the targets of the form `@DOMAIN` from the line of a domain. Returns whether it still has to be added as a
/// catch-all. `listed` are the addresses that have lines.
fn add_domain_alias(
    alias: &mut Wanted,
    domain: &str,
    listed: &BTreeSet<String>,
    directory: &mut Directory,
    plan: &mut Plan,
) -> bool {
    let count = alias.targets.len();
    let others: Vec<String> = alias.targets.iter().filter_map(|it| wildcard_domain(it)).collect();
    alias.targets.retain(|target| wildcard_domain(target).is_none());
    for target in &others {
        let aliases = &directory.domain_aliases;
        // virtual(5) redirects the mail of these accounts too, but here they would keep it.
        let is_shadowed = |account: &&String| domain_of(account) == domain && !listed.contains(*account);
        let why = if aliases.get(domain) == Some(target) || target == domain {
            continue;
        } else if count > 1 {
            "a domain alias cannot have further targets".to_owned()
        } else if let Some(name) = [domain, target.as_str()]
            .iter()
            .find(|it| !directory.domains.contains(**it))
        {
            format!("{name} is not local; add it with `everpost domain add {name}`, and import again")
        } else if aliases.contains_key(domain) || directory.targets.contains_key(&alias.address) {
            "the domain is an alias already, or has a catch-all".to_owned()
        } else if aliases.contains_key(target) || aliases.values().any(|other| other == domain) {
            "a domain alias cannot have aliases".to_owned()
        } else if let Some(account) = directory.accounts.iter().find(is_shadowed) {
            format!(
                "the account {account} would keep its mail; if it should, run `everpost domain set {domain} --alias-of \
                 {target}`"
            )
        } else {
            directory.domain_aliases.insert(domain.to_owned(), target.clone());
            let step = Step::DomainAlias(domain.to_owned(), target.clone());
            plan.steps.push((alias.place.clone(), step));
            continue;
        };
        plan.note(
            &alias.place,
            format!("@{domain} is not made an alias of {target}: {why}"),
        );
    }
    others.is_empty() || !alias.targets.is_empty()
}

/// Whether there is nothing to do. PostfixAdmin and mailcow give every account an alias of itself.
fn is_there(address: &str, targets: &BTreeSet<String>, directory: &Directory) -> bool {
    let is_itself = targets.len() == 1 && targets.contains(address);
    let behind = |own: &BTreeSet<String>| directory.targets.get(own.first()?).filter(|_| address.starts_with('@'));
    let own = directory.targets.get(address);
    own == Some(targets) || own.and_then(behind) == Some(targets) || (is_itself && directory.accounts.contains(address))
}

/// Returns why an alias is skipped, or as an error why it is wrong.
fn check(alias: &Wanted, directory: &Directory) -> Result<Option<String>, String> {
    let (name, address, targets) = (&alias.address, key(&alias.address), keys(&alias.targets));
    let is_catch_all = address.starts_with('@');
    for text in alias.targets.iter().chain((!is_catch_all).then_some(name)) {
        Address::parse(text).map_err(|why| format!("\"{text}\": {why}"))?;
    }
    let domain = domain_of(&address);
    let is_account = directory.accounts.contains(&address);
    let is_replaced =
        directory.replaces_targets && !is_catch_all && !targets.is_empty() && !directory.lists.contains(&address);
    Ok(Some(match (alias.is_of_account, directory.is_local(&address)) {
        (true, false) => format!("aliases in {domain} are skipped: add that domain, and import again"),
        (false, false) => {
            return Err(format!(
                "domain {domain} is not local: add it with `everpost domain add {domain}`"
            ));
        }
        _ if targets.len() > ALIAS_RECIPIENTS_MAX => {
            return Err(format!(
                "{name} has more than {ALIAS_RECIPIENTS_MAX} targets: make it a list"
            ));
        }
        _ if is_there(&address, &targets, directory) => return Ok(None),
        _ if directory.targets.contains_key(&address) && !is_replaced => {
            format!("{name} exists with other targets, and is unchanged")
        }
        _ if is_account && (alias.is_of_account || targets.is_empty()) => {
            format!("{name} is an account, and is unchanged")
        }
        _ if is_catch_all && targets.is_empty() => format!("{name} is skipped: mail for unknown addresses is refused"),
        _ => return Ok(None),
    }))
}

fn add_one(alias: &Wanted, directory: &mut Directory, plan: &mut Plan) {
    let Wanted { place, address, .. } = alias;
    let (mut targets, dead): (Vec<String>, Vec<String>) = alias
        .targets
        .iter()
        .cloned()
        .partition(|target| directory.receives(target));
    if !dead.is_empty() {
        let dead = dead.join(", ");
        plan.note(
            place,
            format!("{address} is added without {dead}: there is no such account or alias"),
        );
    }
    directory.set(address, &targets);
    let step = match (address.strip_prefix('@'), targets.as_slice()) {
        (Some(domain), [target]) => Step::CatchAll(domain.to_owned(), target.clone()),
        (Some(domain), _) => {
            // A catch-all has one target.
            let address = format!("catch-all@{domain}");
            let between = Wanted::new(place.clone(), address.clone(), targets.clone());
            match check(&between, directory) {
                Ok(None) if !directory.accounts.contains(&address) => add_one(&between, directory, plan),
                _ => {
                    return plan.note(
                        place,
                        format!("@{domain} is skipped: it needs {address}, which is taken"),
                    );
                }
            }
            directory.set(&alias.address, std::slice::from_ref(&address));
            Step::CatchAll(domain.to_owned(), address)
        }
        (None, []) => {
            let account = Box::new(ImportedAccount {
                address: address.clone(),
                discard: true,
                ..ImportedAccount::default()
            });
            Step::Account(account)
        }
        (None, _) if directory.accounts.contains(&key(address)) => {
            let count = targets.len();
            targets.retain(|target| key(target) != key(address));
            if targets.is_empty() {
                return;
            }
            let keep_copy = targets.len() < count;
            Step::Forward(address.clone(), api::Forwarding { to: targets, keep_copy })
        }
        (None, _) => Step::Alias(api::Alias {
            address: address.clone(),
            targets,
        }),
    };
    plan.steps.push((place.clone(), step));
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The steps and remarks for a `virtual` file, where ann and bo have accounts and `old` is an alias.
    fn planned(lines: &[(&str, &str)]) -> Vec<String> {
        let full = |name: &str| {
            if name.contains('@') {
                name.to_owned()
            } else {
                format!("{name}@a.test")
            }
        };
        let (mut directory, mut plan) = (Directory::default(), Plan::default());
        for domain in ["a.test", "b.test", "d.test"] {
            directory.add_domain(domain);
        }
        directory.accounts = keys(&[full("ann"), full("bo")]);
        directory.set("old@a.test", &[full("ann")]);
        let wanted = (1..).zip(lines).map(|(line, (address, targets))| {
            let file = "virtual".to_owned();
            Wanted::new(
                Place { file, line },
                full(address),
                targets.split_whitespace().map(full).collect(),
            )
        });
        add(wanted.collect(), &mut directory, &mut plan);
        let steps = plan.steps.iter().map(|(_, step)| {
            let kind = format!("{step:?}");
            format!(
                "{} {} {}",
                &kind[..5],
                step.address(),
                step.targets().unwrap().join(" ")
            )
        });
        let remarks = plan.notes.iter().chain(&plan.errors);
        let remarks = remarks.map(|remark| format!("{} {}", remark.place.line, remark.text));
        steps.chain(remarks).map(|text| text.replace("@a.test", "@")).collect()
    }

    #[test]
    fn each_kind_of_line_becomes_its_own_object_after_its_targets() {
        let lines = [
            ("postmaster", "root"),
            ("root", "Ann x@c.test"),
            ("ann", "ann"),
            ("bo", "bo x@c.test"),
            ("nobody", ""),
            ("@A.test", "ann bo"),
            ("old", "ANN"),
        ];
        let expected = [
            "Alias root@ Ann@ x@c.test",
            "Forwa bo@ x@c.test bo@",
            "Accou nobody@ /dev/null",
            "Alias catch-all@ ann@ bo@",
            "Catch @ catch-all@",
            "Alias postmaster@ root@",
        ];
        assert_eq!(planned(&lines), expected);
    }

    #[test]
    fn a_domain_that_maps_to_another_becomes_its_alias_where_that_means_the_same() {
        let lines = [("team", "ann@b.test"), ("@B.test", "@A.test"), ("@b.test", "@a.test")];
        assert_eq!(planned(&lines), ["Domai @b.test @", "Alias team@ ann@b.test"]);
        let lines = [("@a.test", "@b.test"), ("ann", "ann"), ("bo", "bo")];
        assert_eq!(planned(&lines), ["Domai @ @b.test"]);
        for (lines, why) in [
            (
                vec![("@a.test", "@b.test"), ("ann", "ann")],
                "the account bo@ would keep",
            ),
            (vec![("@b.test", "@c.test")], "c.test is not local"),
            (vec![("@b.test", "@a.test x@c.test")], "further targets"),
            (vec![("@b.test", "@a.test"), ("@b.test", "@d.test")], "an alias already"),
            (
                vec![("@b.test", "@a.test"), ("@d.test", "@b.test")],
                "cannot have aliases",
            ),
            (
                vec![("@d.test", "@b.test"), ("@b.test", "@a.test")],
                "cannot have aliases",
            ),
        ] {
            let found = planned(&lines);
            assert!(found.last().unwrap().contains(why), "{found:?}");
            assert!(found.len() <= 2, "{found:?}");
        }
    }

    #[test]
    fn what_cannot_be_added_is_named() {
        let lines = [
            ("old", "bo"),
            ("ann", ""),
            ("one", "two"),
            ("two", "one"),
            ("team", "bo gone"),
            ("team", "ann"),
            ("x@c.test", "ann"),
        ];
        let found = planned(&lines);
        let expected = [
            "Alias team@ bo@",
            "1 old@ exists with other targets",
            "2 ann@ is an account",
            "6 team@ is skipped: it has other targets in virtual, line 5",
            "5 team@ is added without gone@",
            "3 one@ is skipped",
            "4 two@ is skipped",
            "7 domain c.test is not local",
        ];
        assert_eq!(found.len(), expected.len(), "{found:?}");
        for (found, expected) in found.iter().zip(expected) {
            assert!(found.starts_with(expected), "{found}");
        }
    }
}
