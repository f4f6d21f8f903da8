//! Lists the collections that others share with a user, also while an owner's group is unavailable.
//!
//! Clients delete their copy of a collection that a listing leaves out. So such a collection is listed from a summary:
//! the one in the directory's pointer, or a later one in the user's own account. A summary grants nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use core_types::{AccountId, BoxFuture, GroupId};
use directory::Account;
use futures_util::future::try_join_all;
use serde::{Deserialize, Serialize};
use state::records::Scope;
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
            let owners = Vec::from_iter(self.pointers(user, kind).await?);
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

    /// A delegate has one pointer for all calendars. This adds one for each that is current or was listed before.
    async fn expand(
        &self,
        user: &Account,
        owner: &Account,
        pointers: &Pointers,
        current: &[Collection],
    ) -> Result<Pointers> {
        let mut pointers = pointers.clone();
        let Some(rights) = pointers.remove(&Path::all_calendars()).and_then(|it| it.rights) else {
            return Ok(pointers);
        };
        let default = Summary::new(rights, &Properties::default());
        pointers.entry(Path::new(Kind::Calendar, DEFAULT)).or_insert(default);
        let (own, prefix) = (
            self.store().account(user),
            format!("{}/{}", owner.id, Path::all_calendars()),
        );
        let views = own.records(VIEW, &prefix, None, usize::MAX).await?.records;
        let listed = views.iter().filter_map(|view| view.name.strip_prefix(&prefix));
        for name in listed.chain(current.iter().map(|it| it.name.as_str())) {
            let unlisted = || Summary::new(Rights::FreeBusy, &Properties::default());
            pointers.entry(Path::new(Kind::Calendar, name)).or_insert_with(unlisted);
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

    /// The accounts that may share `what` with a user: those with such a pointer, and those that were handed over.
    pub fn owners_sharing<'a>(&'a self, user: &'a Account, what: &'a str) -> BoxFuture<'a, Result<Vec<Account>>> {
        Box::pin(async move {
            let (mut candidates, mut owners) = (BTreeMap::<AccountId, bool>::new(), Vec::new());
            let mut visit = |owner, path: &str, _: &[u8]| {
                *candidates.entry(owner).or_default() |= path == what;
                candidates.len()
            };
            self.visit_pointers(user, &mut visit).await?;
            for (id, has_pointer) in candidates {
                if let Some(owner) = self.account(id).await?
                    && (has_pointer || self.successors_rights(user, &owner).await?.is_some())
                {
                    owners.push(owner);
                }
            }
            Ok(owners)
        })
    }

    async fn visit_pointers(&self, user: &Account, visit: &mut Visit<'_>) -> Result<()> {
        let (mut owner_count, directory) = (0, self.store().directory());
        for scope in [Scope::Account(user.id), Scope::Domain(user.address.domain.clone())] {
            let (mut after, mut more) = (None::<String>, true);
            while more && owner_count < OWNERS_MAX {
                let page = directory
                    .records(&scope, SHARED_BY, "", after.as_deref(), usize::MAX)
                    .await?;
                (after, more) = (page.records.last().map(|last| last.name.clone()), page.more);
                for record in &page.records {
                    if let Some((owner, path)) = record.name.split_once('/')
                        && let Some(owner) = AccountId::parse_hex(owner).filter(|owner| *owner != user.id)
                    {
                        owner_count = visit(owner, path, inline(record));
                    }
                }
            }
        }
        Ok(())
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
