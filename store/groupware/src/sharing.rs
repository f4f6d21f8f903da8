//! Shares and feed links.
//!
//! The owner's `Sharing` record alone decides, and the tenant is checked at every use. A directory record of the grantee
//! points at it, so that a user finds the shares without asking every account. A successor's rights on all
//! collections follow from the share of the mail instead, and end with it. A delegate has a share of all calendars.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use admin_types::values::clean_address;
use core_types::limits::RECORDS_PER_OP_MAX;
use core_types::{AccountId, Address, BoxFuture, Domain, feature_level, hex};
use directory::cluster_keys::link_key;
use directory::{Access, Account, PendingChanges};
use identity::tenants;
use mailstore::{AccountMail, acl, audited};
use serde_json::json;
use state::records::{DirectoryChange, Expected, RecordKey, Scope};
use state::rows::DirectoryAccountRow;

use crate::home::{Actor, allow_if, unshare};
use crate::records::{COLLECTION, Path, SHARED_BY, SHARING, Sharing, inline, scan};
use crate::shared_list::Summary;
use crate::{Collection, DEFAULT, Error, Groupware, Home, Kind, Result, Rights};

impl Groupware {
    /// The account with this current or former address, if it is in the user's tenant or handed over to the user.
    pub async fn find_account(&self, user: &Account, address: &str) -> Result<Option<Account>> {
        let Ok(address) = Address::parse(address) else {
            return Ok(None);
        };
        let address = self.store().directory().current_address(address).await?;
        let Some(found) = self.store().directory().account(&address).await?.and_then(active) else {
            return Ok(None);
        };
        let is_visible = self.same_tenant(&user.address.domain, &address.domain).await?
            || self.successors_rights(user, &found).await?.is_some();
        Ok(is_visible.then_some(found))
    }

    /// Lets a successor find the calendars and address books of an account whose mail was handed over.
    pub fn hand_over<'a>(&'a self, owner: &'a Account, successor: &'a Account) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let Some(rights) = self.successors_rights(successor, owner).await? else {
                return Ok(());
            };
            let (home, key, mut pointers) = (self.unchecked(owner).await?, successor.id.to_string(), Vec::new());
            for kind in HANDED_OVER {
                for collection in home.collections(kind).await? {
                    let summary = Summary::new(rights, &collection.properties).encode();
                    pointers.extend(collection.pointer(&key, Some(summary)));
                }
            }
            for step in pointers.chunks(RECORDS_PER_OP_MAX) {
                self.store().directory().change_records(step.to_vec()).await?;
            }
            Ok(())
        })
    }

    /// What a user may do with all collections of an account that was handed over: as much as with its mail.
    pub async fn successors_rights(&self, user: &Account, owner: &Account) -> Result<Option<Rights>> {
        let of_mail = self.store().account(owner).successors_rights(user).await?;
        let Some(of_mail) = of_mail.filter(|rights| rights.contains(acl::Rights::READ)) else {
            return Ok(None);
        };
        let directory = self.store().directory();
        let tenant = tenants::of_domain(directory, &owner.address.domain).await?;
        let is_colleague = tenant == tenants::of_domain(directory, &user.address.domain).await?;
        Ok(
            is_colleague.then_some(match of_mail.contains(acl::Rights::INSERT.union(acl::Rights::DELETE)) {
                true => Rights::Write,
                false => Rights::Read,
            }),
        )
    }

    /// Whether two domains are the same or have the same tenant. Those without one may be different customers.
    pub async fn same_tenant(&self, one: &Domain, other: &Domain) -> Result<bool> {
        if one == other {
            return Ok(true);
        }
        let directory = self.store().directory();
        let tenant = tenants::of_domain(directory, one).await?;
        Ok(tenant.is_some() && tenant == tenants::of_domain(directory, other).await?)
    }

    /// The calendar of a feed link's token, read-only and without its private objects.
    pub fn feed<'a>(&'a self, token: &'a str) -> BoxFuture<'a, Result<Collection>> {
        Box::pin(async move {
            let (owner, secret) = token.split_once('-').ok_or(Error::NotFound)?;
            let owner = AccountId::parse_hex(owner).ok_or(Error::NotFound)?;
            let owner = self.account(owner).await?.ok_or(Error::NotFound)?;
            if self.access(&owner).await?.disabled {
                return Err(Error::NotFound);
            }
            let mail = self.synced(&owner).await?;
            // Hashes are compared in constant time.
            let wanted = blake3::hash(secret.as_bytes());
            let key = self.store().directory().query(link_key).await?;
            let found = select(&mail, |sharing| {
                sharing
                    .feed
                    .filter(|feed| blake3::hash(key.token(feed).as_bytes()) == wanted)
            });
            let (path, _) = found.await?.pop_first().ok_or(Error::NotFound)?;
            let home = Home::new(self, mail, Actor::Feed(path.clone()), Access::default());
            home.collection(path.kind, &path.name).await
        })
    }

    /// Adds the owner's restrictions to the user's. Fails if the owner can share nothing with the user.
    pub async fn shared_access(&self, user: &Account, owner: &Account, mut access: Access) -> Result<Access> {
        let of_owner = self.access(owner).await?;
        if !self.may_share(user, owner).await? && self.successors_rights(user, owner).await?.is_none() {
            return Err(Error::NotFound);
        }
        access.read_only |= of_owner.read_only;
        access.no_delete |= of_owner.no_delete;
        Ok(access)
    }

    /// Whether the owner's own shares hold for the user.
    pub async fn may_share(&self, user: &Account, owner: &Account) -> Result<bool> {
        Ok(
            !self.access(owner).await?.disabled
                && self.same_tenant(&user.address.domain, &owner.address.domain).await?,
        )
    }

    pub(crate) async fn shared_home(&self, user: &Account, owner: &Account, access: Access) -> Result<Home> {
        let access = self.shared_access(user, owner, access).await?;
        let mail = self.store().account(owner);
        mail.sync_if_reachable().await?;
        let grantees = [user.id.to_string(), format!("@{}", user.address.domain)];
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
        if let Some(rights) = self.successors_rights(user, owner).await? {
            let all = Home::new(self, mail.clone(), Actor::Server, Access::default());
            let index = all.index().await?;
            let paths = HANDED_OVER.into_iter().flat_map(|kind| index.paths(kind));
            implied.extend(paths.map(|path| (path, rights)));
        }
        for (path, rights) in implied {
            let known = grants.entry(path).or_insert(rights);
            *known = rights.max(*known);
        }
        let actor = Actor::Grantee(user.clone(), grants);
        Ok(Home::new(self, mail, actor, access))
    }

    /// The stored form of a grantee that a user has typed: an account's id or `@DOMAIN`. Also returns whether the
    /// grantee is in the owner's tenant.
    pub async fn grantee_key(&self, owner: &Account, text: &str) -> Result<Option<(String, bool)>> {
        let text = clean_address(text);
        let found = if let Some(domain) = text.strip_prefix('@') {
            Domain::parse(domain).ok().map(|domain| (format!("@{domain}"), domain))
        } else if let Ok(address) = Address::parse(&text) {
            let row = self.store().directory().account(&address).await?;
            row.filter(|row| row.account != owner.id)
                .map(|row| (row.account.to_string(), address.domain))
        } else {
            None
        };
        let Some((key, domain)) = found else { return Ok(None) };
        Ok(Some((key, self.same_tenant(&owner.address.domain, &domain).await?)))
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

impl Home {
    /// Stands for all calendars, also future ones, and has no objects. Its grantees are the owner's delegates.
    pub fn all_calendars(&self) -> Result<Collection> {
        allow_if(self.is_own())?;
        let mut all = Collection::new(self, Path::all_calendars(), Rights::Owner);
        all.properties.display_name = Some("All calendars".to_owned());
        Ok(all)
    }
}

impl Collection {
    /// The grantees, each an address or `@DOMAIN`, and their rights.
    pub fn shares(&self) -> BoxFuture<'_, Result<Vec<(String, Rights)>>> {
        Box::pin(async move {
            let mut shares = Vec::new();
            for (key, rights) in self.sharing().await?.grants {
                let grantee = match AccountId::parse_hex(&key) {
                    Some(id) => self
                        .home
                        .0
                        .groupware
                        .account(id)
                        .await?
                        .map(|user| user.address.to_string()),
                    None => Some(key),
                };
                shares.extend(grantee.map(|grantee| (grantee, rights)));
            }
            shares.sort();
            Ok(shares)
        })
    }

    /// Sets the rights of an address or of `@DOMAIN`. `None` revokes them.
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
                return Box::pin(self.revoke(key)).await;
            };
            if is_delegation {
                self.home.require_level(feature_level::CALENDAR_DELEGATION).await?;
            }
            if !self.sharing().await?.grants.contains_key(&key) && self.shares().await?.len() >= GRANTEES_MAX {
                return Err(Error::Limit("shares"));
            }
            // The pointer comes first, so that no failure leaves a share that cannot be found.
            let summary = Summary::new(rights, &self.properties).encode();
            let pointer = self.pointer(&key, Some(summary)).into_iter().collect();
            self.home.0.mail.store().directory().change_records(pointer).await?;
            self.edit_sharing(&|sharing| sharing.grants.extend([(key.clone(), rights)]))
                .await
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
        self.edit_sharing(&|sharing| sharing.feed = enabled.then(|| hex::encode(&random)))
            .await?;
        self.feed_token().await
    }

    /// Revokes all shares and the feed link. That also works in survivor mode.
    pub fn unshare_all(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            allow_if(self.is_unrestricted())?;
            let before = self.sharing().await?;
            if before.grants.is_empty() && before.feed.is_none() {
                return Ok(());
            }
            let pending = self.pending_sharing(&before, &Sharing::default()).await?;
            let written = self.home.0.mail.change_records(vec![unshare(&self.path)]).await;
            audited(pending, written.map(drop)).await?;
            self.drop_pointers(before.grants.into_keys().collect()).await;
            Ok(())
        })
    }

    /// The entries of the audit log for a change. A feed link appears as a fingerprint of its secret.
    async fn pending_sharing(&self, old: &Sharing, new: &Sharing) -> Result<PendingChanges> {
        let (path, name, mut grants) = (self.path.to_string(), self.display_name(), Vec::new());
        let mut keys = BTreeSet::from_iter(old.grants.keys().chain(new.grants.keys()));
        keys.retain(|key| old.grants.get(*key) != new.grants.get(*key));
        for key in keys {
            let account = match AccountId::parse_hex(key) {
                Some(id) => self.home.0.groupware.account(id).await?,
                None => None,
            };
            let grantee = account.map_or_else(|| key.clone(), |account| account.address.to_string());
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

    /// Gives up a user's own share. That of a domain stays.
    pub(crate) async fn leave(&self, user: &Account) -> Result<()> {
        let sharing = self.home.0.mail.load::<Sharing>(&self.path.to_string()).await?;
        allow_if(sharing.value.grants.contains_key(&user.id.to_string()))?;
        self.revoke(user.id.to_string()).await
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

    async fn revoke(&self, key: String) -> Result<()> {
        self.edit_sharing(&|sharing| sharing.grants.retain(|other, _| *other != key))
            .await?;
        self.drop_pointers(vec![key]).await;
        Ok(())
    }

    /// A grantee's key in [`Sharing::grants`]. A share can be revoked even after its grantee has left the tenant.
    async fn find_grantee(&self, text: &str, is_revoked: bool) -> Result<Option<String>> {
        let Some((key, is_colleague)) = self.home.0.groupware.grantee_key(self.owner(), text).await? else {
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
            audited(pending, mail.save(record).await.map(drop)).await?;
            Ok(mail.sync().await?)
        };
        self.home.retry(attempt).await
    }

    fn pointer(&self, grantee: &str, value: Option<Vec<u8>>) -> Option<DirectoryChange> {
        pointer(grantee, &self.full_name(), value)
    }
}

fn pointer(grantee: &str, name: &str, value: Option<Vec<u8>>) -> Option<DirectoryChange> {
    let scope = match grantee.strip_prefix('@') {
        Some(domain) => Scope::Domain(Domain::parse(domain).ok()?),
        None => Scope::Account(AccountId::parse_hex(grantee)?),
    };
    Some(DirectoryChange {
        scope,
        key: RecordKey::new(SHARED_BY, name),
        expected: Expected::Any,
        value,
    })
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

/// What a successor gets.
const HANDED_OVER: [Kind; 2] = [Kind::Calendar, Kind::AddressBook];
/// Grantees of one collection. Reason: every node stores a pointer for each.
const GRANTEES_MAX: usize = 200;
const POINTER_TIMEOUT: Duration = Duration::from_secs(2);
