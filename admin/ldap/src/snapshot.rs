//! The two sides of a sync: what the LDAP server has, and what the cluster has in the source's domains.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use admin_api::ldap::{LdapLink, LdapSource};
use core_types::{Address, Domain, feature_level};
use directory::{Access, Directory, Grantee, Recipient, UserGroup};
use state::records::Scope;

use crate::connection::{Connection, Entry};
use crate::plan::Rename;
use crate::records::{self, Managed, Source};
use crate::schema::Schema;
use crate::{Error, Link, login_names, sources};

/// The complete answer of one server.
pub(crate) struct Remote {
    pub(crate) users: Vec<Entry>,
    pub(crate) groups: Vec<Entry>,
    pub(crate) contacts: Vec<Entry>,
}

impl Remote {
    /// Asks the servers in turn.
    pub(crate) async fn read(source: &Source) -> Result<Self, Error> {
        let mut failures = Vec::new();
        for url in &source.config.urls {
            match Self::read_from(source, url).await {
                Ok(remote) => return Ok(remote),
                Err(error) => failures.push(error.to_string()),
            }
        }
        Err(Error::Server(failures.join("; ")))
    }

    pub(crate) async fn read_from(source: &Source, url: &str) -> Result<Self, Error> {
        let (config, schema) = (&source.config, Schema::of(&source.config));
        let group_base = config.group_base_dn.as_ref().unwrap_or(&config.base_dn);
        let reading = async {
            let mut connection = Connection::open_for_search(source, url).await?;
            let users = connection
                .search(&config.base_dn, schema.user_filter, &schema.user_attributes())
                .await?;
            let groups = connection
                .search(group_base, schema.group_filter, &schema.group_attributes())
                .await?;
            let (mut contacts, attributes) = (Vec::new(), schema.contact_attributes());
            if let Some(filter) = schema.contact_filter {
                for base in BTreeSet::from([&config.base_dn, group_base]) {
                    contacts.extend(connection.search(base, filter, &attributes).await?);
                }
            }
            Ok(Self {
                users,
                groups,
                contacts,
            })
        };
        let late = |_| {
            Error::Server(format!(
                "{url}: the search did not finish within {} s",
                READ_TIMEOUT.as_secs()
            ))
        };
        tokio::time::timeout(READ_TIMEOUT, reading).await.map_err(late)?
    }
}

/// The cluster's side. All addresses are folded.
#[derive(Default)]
pub(crate) struct Local {
    pub(crate) accounts: BTreeMap<Address, Account>,
    pub(crate) aliases: BTreeMap<Address, BTreeSet<Address>>,
    pub(crate) lists: BTreeMap<Address, BTreeSet<Address>>,
    /// The aliases and lists that belong to the sync.
    pub(crate) managed: BTreeSet<Address>,
    /// Further login names, each with its account.
    pub(crate) login_names: BTreeSet<(Address, Address)>,
    /// The login names of other sources.
    pub(crate) other_login_names: BTreeSet<Address>,
    /// The accounts outside the source's domains.
    pub(crate) other_accounts: BTreeSet<Address>,
    /// All local domains.
    pub(crate) domains: BTreeSet<Domain>,
    /// For each of the source's domains, its postmaster, if somebody gets that mail.
    pub(crate) postmasters: BTreeMap<Domain, Address>,
    /// Whether any of the source's domains belongs to a tenant.
    pub(crate) has_tenant: bool,
    /// Whether every node knows login names and renamed accounts.
    pub(crate) is_upgraded: bool,
    /// Whether every node knows user groups.
    pub(crate) has_user_groups: bool,
    /// The user groups of the source's domains, by their folded names.
    pub(crate) groups: BTreeMap<String, LocalGroup>,
}

pub(crate) struct LocalGroup {
    pub(crate) group: UserGroup,
    /// Folded addresses, and the names of groups.
    pub(crate) members: BTreeSet<String>,
    /// The same for those who are suspended.
    pub(crate) suspended: BTreeSet<String>,
    pub(crate) has_shares: bool,
}

pub(crate) struct Account {
    /// `None` for an account with a password of its own.
    pub(crate) link: Option<LdapLink>,
    pub(crate) disabled: bool,
}

impl Local {
    pub(crate) async fn read(directory: &Directory, source: &LdapSource) -> Result<Self, Error> {
        directory.confirm().await?;
        let domains = sources::domains(source);
        let read =
            directory.query(|reader| Ok((reader.accounts(None, usize::MAX)?, reader.aliases()?, reader.lists()?)));
        let (accounts, aliases, lists) = read.await?;
        let hosted = directory.query(|reader| reader.domains()).await?;
        let mut local = Self {
            domains: hosted.into_iter().map(|row| row.domain).collect(),
            has_tenant: login_names::has_tenant(directory, &domains).await?,
            is_upgraded: directory.level().await? >= feature_level::LDAP_LOGINS,
            has_user_groups: directory.level().await? >= feature_level::USER_GROUPS,
            ..Self::default()
        };
        for row in accounts.into_iter().filter(|row| row.active) {
            if !domains.contains(&row.address.domain) {
                local.other_accounts.insert(row.address.folded());
                continue;
            }
            let scope = Scope::Account(row.account);
            let Link(link) = directory.load::<Link>(&scope, "").await?.value;
            let account = Account {
                link: directory::is_external(&row.credential).then_some(link),
                disabled: directory.load::<Access>(&scope, "").await?.value.disabled,
            };
            local.accounts.insert(row.address.folded(), account);
            tokio::task::consume_budget().await;
        }
        for row in aliases {
            local
                .aliases
                .insert(row.address.folded(), row.targets.iter().map(Address::folded).collect());
        }
        for row in lists {
            local
                .lists
                .insert(row.address.folded(), row.members.iter().map(Address::folded).collect());
        }
        local.read_groups(directory, &domains).await?;
        for domain in domains {
            local.read_domain(directory, domain).await?;
        }
        for other in sources::all(directory).await? {
            for domain in &sources::domains(&other.config) - &sources::domains(source) {
                let names = login_names::of_domain(directory, domain).await?;
                local.other_login_names.extend(names.into_iter().map(|(name, _)| name));
            }
        }
        Ok(local)
    }

    async fn read_groups(&mut self, directory: &Directory, domains: &BTreeSet<Domain>) -> Result<(), Error> {
        let mut groups = Vec::new();
        for domain in domains {
            groups.extend(directory.query(|reader| UserGroup::of_domain(reader, domain)).await?);
        }
        let hosted = Vec::from_iter(self.domains.iter().filter(|_| !groups.is_empty()).cloned());
        let mut memberships = directory.memberships(&hosted).await?;
        let mut suspensions = directory.suspended_members(&hosted).await?;
        for group in groups {
            let name = |member: Grantee| match member {
                Grantee::User(user) => user.address.folded().to_string(),
                other => other.to_string(),
            };
            let members = memberships
                .remove(&group.id)
                .unwrap_or_default()
                .into_iter()
                .map(name)
                .collect();
            let suspended = suspensions.remove(&group.id).unwrap_or_default();
            let has_shares = directory.query(|reader| group.has_shares(reader)).await?;
            self.groups.insert(
                group.name.folded(),
                LocalGroup {
                    group,
                    members,
                    suspended: suspended.into_iter().map(name).collect(),
                    has_shares,
                },
            );
            tokio::task::consume_budget().await;
        }
        Ok(())
    }

    async fn read_domain(&mut self, directory: &Directory, domain: Domain) -> Result<(), Error> {
        let marks = records::all::<Managed>(directory, &Scope::Domain(domain.clone())).await?;
        self.managed
            .extend(marks.iter().filter_map(|(name, _)| Address::parse(name).ok()));
        self.login_names
            .extend(login_names::of_domain(directory, domain.clone()).await?);
        if let Ok(postmaster) = Address::parse(&format!("postmaster@{domain}"))
            && matches!(directory.recipient(&postmaster).await?, Recipient::Known { .. })
        {
            self.postmasters.insert(domain, postmaster);
        }
        Ok(())
    }

    /// Does to this copy what a rename does to the cluster.
    pub(crate) fn rename(&mut self, rename: &Rename) {
        let Rename { from, to, .. } = rename;
        let account = self.accounts.remove(from);
        self.accounts.extend(account.map(|account| (to.clone(), account)));
        for addresses in self.aliases.values_mut().chain(self.lists.values_mut()) {
            if addresses.remove(from) {
                addresses.insert(to.clone());
            }
        }
        for group in self.groups.values_mut() {
            if group.members.remove(&from.to_string()) {
                group.members.insert(to.to_string());
            }
        }
        self.aliases.remove(to);
        self.managed.remove(to);
        self.aliases.insert(from.clone(), BTreeSet::from([to.clone()]));
        self.managed.extend(rename.is_listed.then(|| from.clone()));
    }

    pub(crate) fn link(&self, address: &Address) -> Option<&LdapLink> {
        self.accounts.get(address)?.link.as_ref()
    }

    pub(crate) fn links(&self) -> impl Iterator<Item = (&Address, &LdapLink)> {
        self.accounts
            .iter()
            .filter_map(|(address, account)| Some((address, account.link.as_ref()?)))
    }

    pub(crate) fn is_alias_or_list(&self, address: &Address) -> bool {
        self.aliases.contains_key(address) || self.lists.contains_key(address)
    }
}

/// The time for all searches on one server.
const READ_TIMEOUT: Duration = Duration::from_secs(600);
