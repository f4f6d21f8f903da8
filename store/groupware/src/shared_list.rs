//! Lists the collections that others share with a user, also while an owner's group is unavailable.
//!
//! Clients delete their copy of a collection that a listing leaves out. So such a collection is listed from a summary:
//! the one in the directory's pointer, or a later one in the user's own account. A summary grants nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use core_types::{AccountId, BoxFuture, GroupId};
use directory::{Account, Grantees};
use futures_util::future::try_join_all;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use crate::collection::{CONCURRENT_READS, View};
use crate::home::Actor;
use crate::records::{Path, SHARED_BY, VIEW, inline};
use crate::{Collection, DEFAULT, Error, Groupware, Home, Kind, Properties, Result, Rights};

/// What a listing shows of a shared collection.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Summary {
    /// `None` in an empty pointer, which is listed as read-only.
    rights: Option<Rights>,
    properties: Properties,
}

impl Summary {
    pub(crate) fn new(rights: Rights, properties: &Properties) -> Self {
        let properties = Properties {
            description: None,
            time_zone: None,
            dead: BTreeMap::new(),
            // The rest of the URL may be a secret.
            source: properties.feed_host().map(|host| format!("https://{host}")),
            ..properties.clone()
        };
        let is_kept = rights >= Rights::Read && properties.encode().len() <= SUMMARY_BYTES_MAX;
        Self {
            rights: Some(rights),
            properties: if is_kept { properties } else { Properties::default() },
        }
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).unwrap_or_default()
    }
}

/// The pointers to one owner's collections.
type Pointers = BTreeMap<Path, Summary>;
/// Takes a pointer's owner, path and value, and returns the number of owners so far.
type Visit<'a> = dyn FnMut(AccountId, &str, &[u8]) -> usize + Send + 'a;

impl Groupware {
    /// The collections of a type that others share with a user, for a listing. Open one anew to read its objects.
    pub fn shared_with<'a>(&'a self, user: &'a Account, kind: Kind) -> BoxFuture<'a, Result<Vec<Collection>>> {
        Box::pin(async move {
            let mut owners = self.pointers(user, kind).await?;
            for (owner, rights) in self
                .whole_accounts(user)
                .await?
                .into_iter()
                .filter(|_| kind != Kind::Inbox)
            {
                let all = owners
                    .entry(owner.id)
                    .or_default()
                    .entry(Path::all_of(kind))
                    .or_default();
                all.rights = all.rights.max(Some(rights.min(Rights::Write)));
            }
            let owners = Vec::from_iter(owners);
            let (mut collections, mut away) = (Vec::new(), BTreeSet::new());
            for owners in owners.chunks(CONCURRENT_READS) {
                let mut reads = Vec::new();
                for (owner, pointers) in owners {
                    reads.push(self.shared_by(*owner, user, kind, pointers, &away));
                }
                let listed = try_join_all(reads).await?;
                for collection in listed.into_iter().flatten() {
                    away.extend(collection.sync_token.is_empty().then(|| collection.owner().group));
                    collections.push(collection);
                }
            }
            Ok(collections)
        })
    }

    /// The accounts whose delegate a user is, with the user's rights. It does not need their groups.
    pub fn delegators<'a>(&'a self, user: &'a Account) -> BoxFuture<'a, Result<Vec<(Account, Rights)>>> {
        Box::pin(async move {
            let mut found = Vec::new();
            for (owner, pointers) in self.pointers(user, Kind::Calendar).await? {
                if let Some(rights) = pointers.get(&Path::all_calendars()).and_then(|it| it.rights)
                    && let Some(owner) = self.account(owner).await?
                    && self.may_share(user, &owner).await?
                {
                    found.push((owner, rights));
                }
            }
            Ok(found)
        })
    }

    /// A delegate, a successor and a member have one pointer for all collections of a type. This adds one for each
    /// that is current or was listed before.
    async fn expand(
        &self,
        user: &Account,
        owner: &Account,
        pointers: &Pointers,
        current: &[Collection],
    ) -> Result<Pointers> {
        let mut pointers = pointers.clone();
        let all = pointers.keys().find(|path| **path == Path::all_of(path.kind)).cloned();
        let Some((all, rights)) = all.and_then(|all| Some((all.clone(), pointers.remove(&all)?.rights?))) else {
            return Ok(pointers);
        };
        let default = Summary::new(rights, &Properties::default());
        pointers.entry(Path::new(all.kind, DEFAULT)).or_insert(default);
        let (own, prefix) = (self.store().account(user), format!("{}/{all}", owner.id));
        let views = own.records(VIEW, &prefix, None, usize::MAX).await?.records;
        let listed = views.iter().filter_map(|view| view.name.strip_prefix(&prefix));
        for name in listed.chain(current.iter().map(|it| it.name.as_str())) {
            let unlisted = || Summary::new(Rights::FreeBusy, &Properties::default());
            pointers.entry(Path::new(all.kind, name)).or_insert_with(unlisted);
        }
        Ok(pointers)
    }

    async fn pointers(&self, user: &Account, kind: Kind) -> Result<BTreeMap<AccountId, Pointers>> {
        let mut owners = BTreeMap::<AccountId, Pointers>::new();
        let mut visit = |owner, path: &str, value: &[u8]| {
            if let Some((path, _)) = Path::parse(path).filter(|(path, _)| path.kind == kind) {
                let summary: Summary = serde_json::from_slice(value).unwrap_or_default();
                let known = owners.entry(owner).or_default().entry(path).or_default();
                if summary.rights > known.rights {
                    *known = summary;
                }
            }
            owners.len()
        };
        self.visit_pointers(user, &mut visit).await?;
        Ok(owners)
    }

    /// The accounts that may share `what` with a user: those with such a pointer, and those that are wholly open.
    pub fn owners_sharing<'a>(&'a self, user: &'a Account, what: &'a str) -> BoxFuture<'a, Result<Vec<Account>>> {
        Box::pin(async move {
            let whole = self.whole_accounts(user).await?.into_iter();
            let (mut ids, mut owners) = (BTreeSet::from_iter(whole.map(|(owner, _)| owner.id)), Vec::new());
            let mut visit = |owner, path: &str, _: &[u8]| {
                ids.extend((path == what).then_some(owner));
                ids.len()
            };
            self.visit_pointers(user, &mut visit).await?;
            for id in ids {
                owners.extend(self.account(id).await?);
            }
            Ok(owners)
        })
    }

    /// The same, with those whose shares with the user are only paused.
    pub fn standing_owners<'a>(&'a self, user: &'a Account, what: &'a str) -> BoxFuture<'a, Result<Vec<Account>>> {
        Box::pin(async move {
            let mut owners = self.owners_sharing(user, what).await?;
            for owner in self.store().account(user).mail_owners().await? {
                if !owners.contains(&owner) && self.standing_account_rights(user, &owner).await?.is_some() {
                    owners.push(owner);
                }
            }
            owners.extend(self.suspended_owners(user, what).await?);
            owners.sort_by_key(|owner| owner.id);
            owners.dedup();
            Ok(owners)
        })
    }

    /// The accounts in whose calendars a user may write, or could before being disabled. It may list too many, and
    /// does not need their groups.
    pub fn owners_of_writable_calendars<'a>(&'a self, user: &'a Account) -> BoxFuture<'a, Result<Vec<Account>>> {
        Box::pin(async move {
            let mail = self.store().account(user);
            let mut owners = Vec::new();
            for owner in [mail.whole_accounts().await?, mail.mail_owners().await?].concat() {
                if self.standing_account_rights(user, &owner).await? >= Some(Rights::Write) {
                    owners.push(owner);
                }
            }

            for (owner, pointers) in self.pointers(user, Kind::Calendar).await? {
                if pointers.values().any(|it| it.rights >= Some(Rights::Write)) {
                    owners.extend(self.account(owner).await?);
                }
            }

            let is_calendar = |shared: &str| Path::parse(shared).is_some_and(|(path, _)| path.kind == Kind::Calendar);
            owners.extend(self.suspended_owners_of(user, is_calendar).await?);

            owners.sort_by_key(|owner| owner.id);
            owners.dedup();
            Ok(owners)
        })
    }

    /// The accounts that may share `what` with a group in which the user is suspended.
    pub fn suspended_owners<'a>(&'a self, user: &'a Account, what: &'a str) -> BoxFuture<'a, Result<Vec<Account>>> {
        self.suspended_owners_of(user, move |shared| shared == what)
    }

    fn suspended_owners_of<'a>(
        &'a self,
        user: &'a Account,
        is_wanted: impl Fn(&str) -> bool + Send + Sync + 'a,
    ) -> BoxFuture<'a, Result<Vec<Account>>> {
        Box::pin(async move {
            let directory = self.store().directory();
            let groups = directory.suspended_groups(user).await?;
            if groups.is_empty() {
                return Ok(Vec::new());
            }

            let read = directory.query(|reader| {
                let mut ids = BTreeSet::new();
                for group in &groups {
                    group.visit_records(reader, SHARED_BY, &mut |name, _| {
                        let owner = name.split_once('/').filter(|(_, shared)| is_wanted(shared));
                        ids.extend(owner.and_then(|(id, _)| AccountId::parse_hex(id)));
                        Ok(true)
                    })?;
                    group.visit_records(reader, mailstore::acl::SHARED_BY, &mut |name, _| {
                        if let Some(id) = AccountId::parse_hex(name)
                            && directory::is_impersonal(reader, id)?
                        {
                            ids.insert(id);
                        }
                        Ok(true)
                    })?;
                }
                Ok(ids)
            });
            let mut owners = Vec::new();
            for id in read.await?.into_iter().filter(|id| *id != user.id) {
                owners.extend(self.account(id).await?);
            }
            Ok(owners)
        })
    }

    /// The accounts that may share a folder or a collection with a user.
    pub fn all_owners_sharing<'a>(&'a self, user: &'a Account) -> BoxFuture<'a, Result<BTreeSet<AccountId>>> {
        Box::pin(async move {
            let mut owners = BTreeSet::new();
            let mut visit = |owner, _: &str, _: &[u8]| {
                owners.insert(owner);
                owners.len()
            };
            self.visit_pointers(user, &mut visit).await?;
            Ok(owners)
        })
    }

    /// The accounts in which a user has [rights on everything](Self::account_rights).
    async fn whole_accounts(&self, user: &Account) -> Result<Vec<(Account, Rights)>> {
        let mut found = Vec::new();
        for owner in self.store().account(user).whole_accounts().await? {
            let rights = self.account_rights(user, &owner).await?;
            found.extend(rights.map(|rights| (owner, rights)));
        }
        Ok(found)
    }

    async fn visit_pointers(&self, user: &Account, visit: &mut Visit<'_>) -> Result<()> {
        let read = self.store().directory().query(|reader| {
            let mut owner_count = 0;
            for grantee in Grantees::of(reader, user)?.iter() {
                grantee.visit_records(reader, SHARED_BY, &mut |name, record| {
                    if let Some((owner, path)) = name.split_once('/').filter(|_| owner_count < OWNERS_MAX)
                        && let Some(owner) = AccountId::parse_hex(owner).filter(|owner| *owner != user.id)
                    {
                        owner_count = visit(owner, path, inline(record));
                    }
                    Ok(owner_count < OWNERS_MAX)
                })?;
            }
            Ok(())
        });
        Ok(read.await?)
    }

    /// One owner's collections. The groups in `away` have failed this listing already, and are not asked again.
    async fn shared_by(
        &self,
        owner: AccountId,
        user: &Account,
        kind: Kind,
        pointers: &Pointers,
        away: &BTreeSet<GroupId>,
    ) -> Result<Vec<Collection>> {
        let Some(owner) = self.account(owner).await? else {
            return Ok(Vec::new());
        };
        if !away.contains(&owner.group)
            && let Ok(Ok(home)) = timeout(OWNER_TIMEOUT, self.home(user, &owner)).await
        {
            match home.collections(kind).await {
                Ok(current) => {
                    if owner.group != user.group {
                        let _ = timeout(SAVE_TIMEOUT, Box::pin(self.remember(user, &owner, pointers, &current))).await;
                    }
                    return Ok(current);
                }
                Err(error) => tracing::warn!(%error, "cannot read a shared calendar or address book"),
            }
        }
        match Box::pin(self.remembered(user, &owner, pointers)).await {
            Err(Error::NotFound) => Ok(Vec::new()),
            listed => listed,
        }
    }

    async fn remember(
        &self,
        user: &Account,
        owner: &Account,
        pointers: &Pointers,
        current: &[Collection],
    ) -> Result<()> {
        let (own, pointers) = (
            self.store().account(user),
            self.expand(user, owner, pointers, current).await?,
        );
        for (path, pointer) in &pointers {
            let summary = match current.iter().find(|collection| collection.path == *path) {
                Some(collection) => Summary::new(collection.rights, &collection.properties),
                // The pointer has outlived its share. Nothing is listed with this right.
                None => Summary::new(Rights::FreeBusy, &Properties::default()),
            };
            let listed = (summary != *pointer).then_some(summary);
            let mut view = own.load::<View>(&format!("{}/{path}", owner.id)).await?;
            if view.value.listed != listed {
                view.value.listed = listed;
                own.save(view).await?;
            }
        }
        Ok(())
    }

    async fn remembered(&self, user: &Account, owner: &Account, pointers: &Pointers) -> Result<Vec<Collection>> {
        let access = self.shared_access(user, owner, self.access(user).await?).await?;
        let actor = Actor::Grantee(user.clone(), BTreeMap::new());
        let home = Home::new(self, self.store().account(owner), actor, access);
        let (own, mut collections) = (self.store().account(user), Vec::new());
        let pointers = self.expand(user, owner, pointers, &[]).await?;
        for (path, pointer) in &pointers {
            let view = own.load::<View>(&format!("{}/{path}", owner.id)).await?.value;
            let summary = view.listed.as_ref().unwrap_or(pointer);
            let rights = summary.rights.unwrap_or(Rights::Read).min(Rights::Write);
            collections.push(Collection {
                properties: view.over(summary.properties.clone()),
                ctag: "unavailable".to_owned(),
                has_own_name: view.display_name.is_some(),
                ..Collection::new(&home, path.clone(), rights)
            });
        }
        Ok(collections)
    }
}

/// The owners after which no more pointers are read. Reason: a listing asks each of them.
const OWNERS_MAX: usize = 1000;
/// The size of a summary's properties. Reason: users write them, and every node stores them.
const SUMMARY_BYTES_MAX: usize = 1024;
/// How long a listing waits for an owner's group: longer than a change of leader takes.
const OWNER_TIMEOUT: Duration = Duration::from_secs(4);
/// How long a listing waits for its summaries to be stored.
const SAVE_TIMEOUT: Duration = Duration::from_secs(1);
