//! Shares and feed links.
//!
//! The owner's `Sharing` record alone decides, and the tenant is checked at every use. A directory record of the grantee
//! points at it, so that a user finds the shares without asking every account. The rights of a successor, and of a shared
//! account's members, follow from the share of the mail instead, and end with it. A delegate has a share of all calendars.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use core_types::limits::RECORDS_PER_OP_MAX;
use core_types::{AccountId, Address, BoxFuture, Domain, feature_level, hex};
use directory::cluster_keys::link_key;
use directory::{Access, Account, Bookers, Grantee, GranteeId, PendingChanges, RecordType, UserGroup};
use mailstore::{AccountMail, acl, audited};
use serde_json::json;
use state::records::{DirectoryChange, RecordChange, Scope, Value};
use state::rows::DirectoryAccountRow;

use crate::home::{Actor, allow_if, unshare};
use crate::records::{COLLECTION, Path, SHARED_BY, SHARING, Sharing, inline, scan};
use crate::shared_list::Summary;
use crate::{Collection, DEFAULT, Error, Groupware, Home, Kind, Result, Revocation, Rights};

impl Groupware {
    /// The account with this current or former address, if it can share with the user or is wholly open to the user.
    pub async fn find_account(&self, user: &Account, address: &str) -> Result<Option<Account>> {
        let Ok(address) = Address::parse(address) else {
            return Ok(None);
        };
        let address = self.store().directory().current_address(address).await?;
        let Some(found) = self.store().directory().account(&address).await?.and_then(active) else {
            return Ok(None);
        };
        let is_visible = self.same_tenant(&user.address.domain, &address.domain).await?
            || !self.grantees_at(user, &found).await?.is_empty()
            || self.account_rights(user, &found).await?.is_some();
        Ok(is_visible.then_some(found))
    }

    /// Lets a successor find the calendars and address books of an account whose mail was handed over.
    pub fn hand_over<'a>(&'a self, owner: &'a Account, successor: &'a Account) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let Some(rights) = self.account_rights(successor, owner).await? else {
                return Ok(());
            };
            let (home, key, mut pointers) = (self.unchecked(owner).await?, successor.id.to_string(), Vec::new());
            for kind in HANDED_OVER {
                for collection in home.collections(kind).await? {
                    let summary = Summary::new(rights.min(Rights::Write), &collection.properties).encode();
                    pointers.extend(collection.pointer(&key, Some(summary)));
                }
            }
            for step in pointers.chunks(RECORDS_PER_OP_MAX) {
                self.store().directory().change_records(step.to_vec()).await?;
            }
            Ok(())
        })
    }

    /// What a successor, or a member of a shared account, may do with all its collections and files: as much as with
    /// its mail. [`Rights::Owner`] applies to the files alone.
    pub fn account_rights<'a>(
        &'a self,
        user: &'a Account,
        owner: &'a Account,
    ) -> BoxFuture<'a, Result<Option<Rights>>> {
        Box::pin(async move {
            let of_mail = self.store().account(owner).account_rights(user).await?;
            self.within_tenant(user, owner, of_mail).await
        })
    }

    /// The same as long as the owner is not disabled.
    pub fn standing_account_rights<'a>(
        &'a self,
        user: &'a Account,
        owner: &'a Account,
    ) -> BoxFuture<'a, Result<Option<Rights>>> {
        Box::pin(async move {
            let of_mail = self.store().account(owner).standing_account_rights(user).await?;
            self.within_tenant(user, owner, of_mail).await
        })
    }

    async fn within_tenant(&self, user: &Account, owner: &Account, of_mail: acl::Rights) -> Result<Option<Rights>> {
        let Some(rights) = Rights::of_mail(of_mail) else {
            return Ok(None);
        };
        let directory = self.store().directory();
        let holds = directory.may_be_joined(&owner.address.domain, &user.address.domain);
        Ok(holds.await?.then_some(rights))
    }

    /// The grantees as which a user has an owner's shares. See [`directory::Directory::grantees_in`].
    pub async fn grantees_at(&self, user: &Account, owner: &Account) -> Result<Vec<GranteeId>> {
        Ok(self
            .store()
            .directory()
            .grantees_in(user, &owner.address.domain)
            .await?)
    }

    /// Whether a room's limit on its bookers admits an organizer, who is `None` unless authenticated here. Those who
    /// may write the room's calendar manage it, and may always book.
    pub fn may_book<'a>(&'a self, room: &'a Account, organizer: Option<&'a Account>) -> BoxFuture<'a, Result<bool>> {
        Box::pin(async move {
            let directory = self.store().directory();
            let bookers = directory.load::<Bookers>(&Scope::Account(room.id), "").await?.value;
            let (only, user) = match (bookers.only, organizer) {
                (None, _) => return Ok(true),
                (Some(_), None) => return Ok(false),
                (Some(only), Some(user)) => (only, user),
            };
            let grantees = directory.grantees(user).await?;
            let is_listed = only.iter().any(|key| grantees.has_key(key));
            // A domain may have left the tenant since it was listed.
            let is_joined = directory.may_be_joined(&room.address.domain, &user.address.domain);
            if user.id == room.id || (is_listed && is_joined.await?) {
                return Ok(true);
            }
            match self.home(user, room).await {
                Err(Error::NotFound) => Ok(false),
                home => Ok(home?.rights(&Path::new(Kind::Calendar, DEFAULT)) >= Some(Rights::Write)),
            }
        })
    }

    /// The groups that a user may choose from, by name. Without a global address book, those are only the user's own.
    pub fn known_groups<'a>(&'a self, user: &'a Account) -> BoxFuture<'a, Result<Vec<UserGroup>>> {
        Box::pin(async move {
            let directory = self.store().directory();
            let mut groups = match self.search_global(user, &user.address.to_string()).await {
                Err(Error::NotFound) => return Ok(directory.grantees(user).await?.groups().to_vec()),
                Err(error) => return Err(error),
                Ok(_) => {
                    directory
                        .query(|reader| UserGroup::of_tenant(reader, &user.address.domain))
                        .await?
                }
            };
            groups.sort_by_cached_key(|group| group.name.folded());
            Ok(groups)
        })
    }

    /// See [`directory::Directory::same_tenant`].
    pub async fn same_tenant(&self, one: &Domain, other: &Domain) -> Result<bool> {
        Ok(self.store().directory().same_tenant(one, other).await?)
    }

    /// The calendar of a feed link's token, read-only and without its private objects.
    pub fn feed<'a>(&'a self, token: &'a str) -> BoxFuture<'a, Result<Collection>> {
        Box::pin(async move {
            for token in self.tokens_after_transfers(token).await? {
                match self.owners_feed(&token).await {
                    Err(Error::NotFound) => {}
                    found => return found,
                }
            }
            Err(Error::NotFound)
        })
    }

    fn owners_feed<'a>(&'a self, token: &'a str) -> BoxFuture<'a, Result<Collection>> {
        Box::pin(async move {
            let (owner, secret) = token.split_once('-').ok_or(Error::NotFound)?;
            let owner = AccountId::parse_hex(owner).ok_or(Error::NotFound)?;
            let owner = self.account(owner).await?.ok_or(Error::NotFound)?;
            let rules = self.feed_rules(&owner).await?;
            if !rules.allow_feeds() {
                return Err(Error::NotFound);
            }
            let mail = self.synced(&owner).await?;
            // Hashes are compared in constant time.
            let wanted = blake3::hash(secret.as_bytes());
            let key = self.store().directory().query(link_key).await?;
            let found = select(&mail, |sharing| {
                let works = rules.terms(&sharing).works;
                sharing
                    .feed
                    .filter(|feed| works && blake3::hash(key.token(feed).as_bytes()) == wanted)
            });
            let (path, _) = found.await?.pop_first().ok_or(Error::NotFound)?;
            let home = Home::new(self, mail, Actor::Feed(path.clone()), Access::default());
            home.collection(path.kind, &path.name).await
        })
    }

    /// Adds the owner's restrictions to the user's. Fails if the owner can share nothing with the user.
    pub async fn shared_access(&self, user: &Account, owner: &Account, mut access: Access) -> Result<Access> {
        let of_owner = self.access(owner).await?;
        if !self.may_share(user, owner).await? && self.account_rights(user, owner).await?.is_none() {
            return Err(Error::NotFound);
        }
        access.read_only |= of_owner.read_only;
        access.no_delete |= of_owner.no_delete;
        Ok(access)
    }

    /// Whether the owner's own shares hold for the user.
    pub async fn may_share(&self, user: &Account, owner: &Account) -> Result<bool> {
        Ok(!self.access(owner).await?.disabled && !self.grantees_at(user, owner).await?.is_empty())
    }

    pub(crate) async fn shared_home(&self, user: &Account, owner: &Account, access: Access) -> Result<Home> {
        let access = self.shared_access(user, owner, access).await?;
        let mail = self.store().account(owner);
        mail.sync_if_reachable().await?;
        let grantees = self.grantees_at(user, owner).await?;
        let grantees = Vec::from_iter(grantees.iter().map(GranteeId::to_string));
        let granted = |sharing: Sharing| grantees.iter().filter_map(|key| sharing.grants.get(key)).max().copied();
        let mut grants = match self.may_share(user, owner).await? {
            true => select(&mail, granted).await?,
            false => BTreeMap::new(),
        };
        let mut implied = Vec::new();
        if let Some(rights) = grants.remove(&Path::all_calendars()) {
            implied.push((Path::new(Kind::Calendar, DEFAULT), rights));
            // Apple's clients expect it of a delegate who can schedule.
            implied.extend((rights == Rights::Write).then(|| (Path::new(Kind::Inbox, DEFAULT), Rights::Read)));
            let read = scan(&mail, COLLECTION, |record| {
                let path = Path::parse(&record.name).filter(|(path, _)| path.kind == Kind::Calendar);
                implied.extend(path.map(|(path, _)| (path, rights)));
            });
            read.await?;
        }
        if let Some(rights) = self.account_rights(user, owner).await? {
            let all = Home::new(self, mail.clone(), Actor::Server, Access::default());
            let index = all.index().await?;
            let paths = HANDED_OVER.into_iter().flat_map(|kind| index.paths(kind));
            implied.extend(paths.map(|path| (path, rights.min(Rights::Write))));
        }
        for (path, rights) in implied {
            let known = grants.entry(path).or_insert(rights);
            *known = rights.max(*known);
        }
        let actor = Actor::Grantee(user.clone(), grants);
        Ok(Home::new(self, mail, actor, access))
    }

    /// The stored form of a grantee that a user has typed, and whether the grantee is in the owner's tenant. For a new
    /// grant, a list or alias gets its group.
    pub async fn grantee_key(&self, owner: &Account, text: &str, is_new: bool) -> Result<Option<(String, bool)>> {
        let (directory, home) = (self.store().directory(), &owner.address.domain);
        let found = match is_new {
            true => directory.grantee_to_grant(text, Some(home)).await?,
            false => directory.find_grantee(text, Some(home)).await?,
        };
        let Some(grantee) = found.filter(|grantee| !Grantee::is(grantee, owner)) else {
            return Ok(None);
        };
        Ok(Some((
            grantee.id().to_string(),
            self.same_tenant(home, grantee.domain()).await?,
        )))
    }

    /// Lets a grantee find an owner who shares something other than a collection. See [`Self::owners_sharing`].
    pub async fn add_pointer(&self, owner: &Account, grantee: &str, what: &str) -> Result<()> {
        let change = pointer(grantee, &format!("{}/{what}", owner.id), Some(Vec::new()));
        self.store().directory().change_records(Vec::from_iter(change)).await?;
        Ok(())
    }

    /// The active account with this id.
    pub async fn account(&self, id: AccountId) -> Result<Option<Account>> {
        Ok(self
            .store()
            .directory()
            .query(|reader| reader.account(id))
            .await?
            .and_then(active))
    }
}

impl Rights {
    /// What the rights on all of an account's mail allow with the rest of it.
    #[must_use]
    pub fn of_mail(rights: acl::Rights) -> Option<Self> {
        let may_write = rights.contains(acl::Rights::INSERT.union(acl::Rights::DELETE));
        let level = match (may_write, rights.contains(acl::Rights::ADMINISTER)) {
            (true, true) => Self::Owner,
            (true, false) => Self::Write,
            (false, _) => Self::Read,
        };
        rights.contains(acl::Rights::READ).then_some(level)
    }
}

impl Home {
    /// The collections that have grantees or a feed, with [`Self::all_calendars`]. They come without their state, so
    /// no object is read.
    pub fn shared_collections(&self) -> BoxFuture<'_, Result<Vec<Collection>>> {
        Box::pin(async move {
            allow_if(self.is_own())?;
            let is_used = |it: Sharing| (!it.grants.is_empty() || it.feed.is_some()).then_some(());
            let mut collections = Vec::new();
            for path in select(&self.0.mail, is_used).await?.into_keys() {
                collections.push(match path == Path::all_calendars() {
                    true => self.all_calendars()?,
                    false => Collection {
                        properties: self.0.mail.load(&path.to_string()).await?.value,
                        ..Collection::new(self, path, Rights::Owner)
                    },
                });
            }
            Ok(collections)
        })
    }

    /// Stands for all calendars, also future ones, and has no objects. Its grantees are the owner's delegates.
    pub fn all_calendars(&self) -> Result<Collection> {
        allow_if(self.is_own())?;
        let mut all = Collection::new(self, Path::all_calendars(), Rights::Owner);
        all.properties.display_name = Some("All calendars".to_owned());
        Ok(all)
    }
}

impl Collection {
    /// The grantees, each an address, `group:NAME` or `@DOMAIN`, and their rights.
    pub fn shares(&self) -> BoxFuture<'_, Result<Vec<(String, Rights)>>> {
        Box::pin(async move {
            let mut shares = Vec::new();
            for (key, rights) in self.sharing().await?.grants {
                let grantee = self.home.0.mail.store().directory().grantee_name(&key).await?;
                shares.extend(grantee.map(|grantee| (grantee, rights)));
            }
            shares.sort();
            Ok(shares)
        })
    }

    /// Sets the rights of an account, a group or `@DOMAIN`. `None` revokes them.
    pub fn share<'a>(&'a self, grantee: &'a str, rights: Option<Rights>) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let is_delegation = self.path == Path::all_calendars();
            let is_grantable = match rights {
                Some(Rights::FreeBusy) => self.kind == Kind::Calendar && !is_delegation,
                rights => rights != Some(Rights::Owner) && self.kind != Kind::Inbox,
            };
            allow_if(self.rights == Rights::Owner && self.is_unrestricted() && is_grantable)?;
            let key = Box::pin(self.find_grantee(grantee, rights.is_none())).await?;
            let key = key.ok_or_else(|| Error::UnknownGrantee(grantee.to_owned()))?;
            let Some(rights) = rights else {
                return Box::pin(self.revoke(vec![key], false)).await;
            };
            if is_delegation {
                self.home.require_level(feature_level::CALENDAR_DELEGATION).await?;
            }
            let old = self.sharing().await?.grants.remove(&key);
            if old.is_none() && self.shares().await?.len() >= GRANTEES_MAX {
                return Err(Error::Limit("shares"));
            }
            // The pointer comes first, so that no failure leaves a share that cannot be found.
            let summary = Summary::new(rights, &self.properties).encode();
            let pointer = self.pointer(&key, Some(summary)).into_iter().collect();
            self.home.0.mail.store().directory().change_records(pointer).await?;
            self.edit_sharing(&|sharing| sharing.grants.extend([(key.clone(), rights)]))
                .await?;
            if old < Some(Rights::Read) {
                self.report_share(&key, rights);
            }
            Ok(())
        })
    }

    /// The token of the feed link, if there is one.
    pub async fn feed_token(&self) -> Result<Option<String>> {
        let key = self.home.0.mail.store().directory().query(link_key).await?;
        Ok(self
            .sharing()
            .await?
            .feed
            .map(|secret| format!("{}-{}", self.owner().id, key.token(&secret))))
    }

    /// Revokes a calendar's feed link, and makes a new one if `enabled`.
    pub async fn set_feed(&self, enabled: bool) -> Result<Option<String>> {
        allow_if(self.rights == Rights::Owner && self.is_unrestricted() && self.kind == Kind::Calendar)?;
        let random: [u8; 16] = self.home.0.mail.store().entropy().bytes();
        let rules = self.home.0.groupware.feed_rules(self.owner()).await?;
        allow_if(!enabled || rules.allow_feeds())?;
        self.edit_sharing(&|sharing| {
            sharing.feed = enabled.then(|| hex::encode(&random));
            sharing.feed_created = enabled.then_some(rules.now);
        })
        .await?;
        self.feed_token().await
    }

    /// Revokes all shares and the feed link. That also works in survivor mode.
    pub fn unshare_all(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            allow_if(self.is_unrestricted())?;
            let notices = self
                .revocation_notices(&self.sharing().await?, &Sharing::default())
                .await?;
            self.end_sharing(notices).await
        })
    }

    /// Ends all shares and the feed, in one op with these changes.
    pub(crate) async fn end_sharing(&self, mut changes: Vec<RecordChange>) -> Result<()> {
        let before = self.sharing().await?;
        if before.grants.is_empty() && before.feed.is_none() {
            return Ok(());
        }

        let pending = self.pending_sharing(&before, &Sharing::default()).await?;
        changes.push(unshare(&self.path));
        let written = self.home.0.mail.change_records(changes).await;
        audited(pending, written.map(drop)).await?;
        self.drop_pointers(before.grants.into_keys().collect()).await;
        Ok(())
    }

    async fn revocation_notices(&self, old: &Sharing, new: &Sharing) -> Result<Vec<RecordChange>> {
        let revocations = Vec::from_iter(Revocation::between(&self.path, old, new));
        let groupware = &self.home.0.groupware;
        groupware.revocation_notices(&self.home.0.mail, revocations).await
    }

    /// The entries of the audit log for a change. A feed link appears as a fingerprint of its secret.
    async fn pending_sharing(&self, old: &Sharing, new: &Sharing) -> Result<PendingChanges> {
        let (path, name, mut grants) = (self.path.to_string(), self.display_name(), Vec::new());
        let mut keys = BTreeSet::from_iter(old.grants.keys().chain(new.grants.keys()));
        keys.retain(|key| old.grants.get(*key) != new.grants.get(*key));
        for key in keys {
            let grantee = self.home.0.mail.store().directory().grantee_name(key).await?;
            let grantee = grantee.unwrap_or_else(|| key.clone());
            let grant = |rights| json!({"collection": path, "name": name, "grantee": grantee, "rights": rights});
            grants.push((grant(old.grants.get(key)), grant(new.grants.get(key))));
        }
        let feed = |sharing: &Sharing| {
            let hash = sharing
                .feed
                .as_ref()
                .map(|secret| blake3::hash(secret.as_bytes()).to_string());
            json!({"collection": path, "name": name, "link": hash.map(|hash| format!("{hash:.8}"))})
        };
        let action = if new.feed.is_some() { "feed.add" } else { "feed.remove" };
        let pending = self.home.0.mail.pending_change(action, feed(old), feed(new));
        Ok(grants
            .into_iter()
            .fold(pending, |pending, (old, new)| pending.with("share.set", old, new)))
    }

    pub(crate) async fn sharing(&self) -> Result<Sharing> {
        allow_if(self.rights == Rights::Owner)?;
        Ok(Box::pin(self.home.0.mail.load::<Sharing>(&self.path.to_string()))
            .await?
            .value)
    }

    /// Gives up a user's own share. That of a group or domain stays.
    pub(crate) async fn leave(&self, user: &Account) -> Result<()> {
        let sharing = self.home.0.mail.load::<Sharing>(&self.path.to_string()).await?;
        allow_if(sharing.value.grants.contains_key(&user.id.to_string()))?;
        self.revoke(vec![user.id.to_string()], false).await
    }

    /// A pointer that stays grants nothing, so this does not wait long for the directory.
    async fn drop_pointers(&self, grantees: Vec<String>) {
        let drop_all = async {
            for grantee in grantees {
                let changes = self.pointer(&grantee, None).into_iter().collect();
                let _ = self.home.0.mail.store().directory().change_records(changes).await;
            }
        };
        let _ = tokio::time::timeout(POINTER_TIMEOUT, drop_all).await;
    }

    /// Ends the shares of these grantees, and perhaps the feed.
    pub(crate) async fn revoke(&self, keys: Vec<String>, feed: bool) -> Result<()> {
        let edit = |sharing: &mut Sharing| {
            sharing.grants.retain(|key, _| !keys.contains(key));
            if feed {
                (sharing.feed, sharing.feed_created) = (None, None);
            }
        };
        self.edit_sharing(&edit).await?;
        self.drop_pointers(keys).await;
        Ok(())
    }

    /// A grantee's key in [`Sharing::grants`]. A share can be revoked even after its grantee has left the tenant.
    async fn find_grantee(&self, text: &str, is_revoked: bool) -> Result<Option<String>> {
        let Some((key, is_colleague)) = self
            .home
            .0
            .groupware
            .grantee_key(self.owner(), text, !is_revoked)
            .await?
        else {
            return Ok(None);
        };
        let is_known = is_colleague || (is_revoked && self.sharing().await?.grants.contains_key(&key));
        Ok(is_known.then_some(key))
    }

    async fn edit_sharing(&self, edit: &(dyn Fn(&mut Sharing) + Sync)) -> Result<()> {
        let mail = &self.home.0.mail;
        let attempt = || async {
            let mut record = mail.load::<Sharing>(&self.path.to_string()).await?;
            let before = record.value.clone();
            edit(&mut record.value);
            let pending = self.pending_sharing(&before, &record.value).await?;
            let mut changes = self.revocation_notices(&before, &record.value).await?;
            changes.push(RecordChange {
                value: Some(Value::Bytes(record.encode()?)),
                ..RecordChange::delete(record.key().clone(), record.expected(), Sharing::POLICY)
            });
            audited(pending, mail.change_records(changes).await.map(drop)).await?;
            Ok(mail.sync().await?)
        };
        self.home.retry(attempt).await
    }

    fn pointer(&self, grantee: &str, value: Option<Vec<u8>>) -> Option<DirectoryChange> {
        pointer(grantee, &self.full_name(), value)
    }
}

fn pointer(grantee: &str, name: &str, value: Option<Vec<u8>>) -> Option<DirectoryChange> {
    Some(GranteeId::parse(grantee)?.change(SHARED_BY, name, value))
}

/// What `pick` finds in the sharing of each of an account's collections.
async fn select<T: Send>(
    mail: &AccountMail,
    pick: impl Fn(Sharing) -> Option<T> + Send + Sync,
) -> Result<BTreeMap<Path, T>> {
    let mut found = BTreeMap::new();
    let read = scan(mail, SHARING, |record| {
        let picked = serde_json::from_slice(inline(&record)).ok().and_then(&pick);
        found.extend(Path::parse(&record.name).map(|(path, _)| path).zip(picked));
    });
    read.await?;
    Ok(found)
}

fn active(row: DirectoryAccountRow) -> Option<Account> {
    row.active.then_some(Account {
        id: row.account,
        address: row.address,
        group: row.group,
    })
}

/// What a successor or a member gets.
const HANDED_OVER: [Kind; 2] = [Kind::Calendar, Kind::AddressBook];
/// Grantees of one collection. Reason: every node stores a pointer for each.
const GRANTEES_MAX: usize = 200;
const POINTER_TIMEOUT: Duration = Duration::from_secs(2);
