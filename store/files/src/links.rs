//! Links by which outsiders read a file or folder. A link is never changed, so its revocation wins every merge.

use core_types::AccountId;
use core_types::limits::FILE_LINKS_MAX;
use directory::LinkRules;
use directory::cluster_keys::link_key;
use mailstore::audited;
use serde::{Deserialize, Serialize};
use serde_json::json;
use state::records::{Expected, MergePolicy, Record, RecordChange, RecordKey};

use crate::records::{LINK, decode, encode};
use crate::{Boxed, Drive, Error, Files, Item, Path, Result, Rights};

/// A link as it is stored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Link {
    /// When it was made, in seconds since 1970.
    pub created: u64,
    /// When it ends.
    pub expires: Option<u64>,
    /// The hash of the password that a visitor must know.
    pub password_hash: Option<String>,
    /// Whether that password is known to be easy to guess.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_weak_password: bool,
    /// The id of the member of a shared account who made it. It ends when that member loses full access.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub author: Option<String>,
    /// Since when its author had full access then. A member who leaves and joins again has a later time.
    #[serde(skip_serializing_if = "Option::is_none")]
    author_since: Option<u64>,
    /// Whether its author has lost that right, or may not publish now. It is found out when the link is read.
    #[serde(skip)]
    pub(crate) lacks_author: bool,
    secret: String,
}

/// What a valid token leads to. The caller must still ask for the link's password.
pub struct OpenLink {
    /// The link.
    pub link: Link,
    /// The rules for it, which may end it before its own time.
    pub rules: LinkRules,
    /// Its file or folder. Serve nothing that is not at or below its path.
    pub item: Item,
    /// The owner's files, with the right to read only that.
    pub drive: Drive,
}

impl Files {
    /// Opens a link. One that is unknown, revoked, expired or against its owner's [`LinkRules`] is [`Error::NotFound`].
    pub fn open_link<'a>(&'a self, token: &'a str) -> Boxed<'a, OpenLink> {
        Box::pin(async move {
            for token in self.groupware.tokens_after_transfers(token).await? {
                match self.open_owners_link(&token).await {
                    Err(Error::NotFound) => {}
                    opened => return opened,
                }
            }
            Err(Error::NotFound)
        })
    }

    fn open_owners_link<'a>(&'a self, token: &'a str) -> Boxed<'a, OpenLink> {
        Box::pin(async move {
            let (owner, key) = parse_token(token).ok_or(Error::NotFound)?;
            let owner = self.groupware.account(owner).await?.ok_or(Error::NotFound)?;
            if !self.serves(&owner).await? {
                return Err(Error::NotFound);
            }
            let mut drive = self.unchecked(&owner);
            let ((link, item), rules) = (drive.link(&key).await?, drive.link_rules().await?);
            // Hashes are compared in constant time.
            let expected = blake3::hash(drive.token(&key.name, &link).await?.as_bytes());
            if expected != blake3::hash(token.as_bytes()) || !link.works(rules, drive.now().0 / 1000) {
                return Err(Error::NotFound);
            }
            drive.grants = vec![(item.path.clone(), Rights::Read)];
            Ok(OpenLink {
                link,
                rules,
                item,
                drive,
            })
        })
    }
}

impl Drive {
    /// The links to one file or folder, or all of the account, with those that the policy suspends. Each comes with its
    /// path and its token.
    pub fn links<'a>(&'a self, path: Option<&'a Path>) -> Boxed<'a, Vec<(Path, String, Link)>> {
        Box::pin(async move {
            self.require_owner()?;
            let (mut links, mut records) = (Vec::new(), Vec::new());
            let prefixes = match path {
                Some(path) => self.existing(path).await?.entry.share_ids,
                None => [String::new()].into(),
            };
            for prefix in prefixes {
                records.extend(self.all(LINK, &prefix).await?);
            }
            for record in records {
                let link = self.read_link(&record).await?;
                if !self.has_expired(&link)
                    && let Some(item) = self.locate(share_id(&record.name)).await?
                {
                    links.push((item.path, self.token(&record.name, &link).await?, link));
                }
            }
            Ok(links)
        })
    }

    /// Makes a link within the [`LinkRules`], and returns its token. Only the owner may.
    pub fn add_link<'a>(
        &'a self,
        path: &'a Path,
        expires: Option<u64>,
        password: Option<&'a str>,
    ) -> Boxed<'a, String> {
        Box::pin(async move {
            self.require_owner()?;
            let mut link = self.allowed_link(expires, password).await?;
            let name = format!("{}/{:.8}", self.share_id(path).await?, self.random_id());
            let (mut changes, all) = (Vec::new(), self.all(LINK, "").await?);
            for record in &all {
                if changes.len() < EXPIRED_PER_OP && self.has_expired(&decode(record)?) {
                    changes.push(change(&record.name, None));
                }
            }
            if all.len() - changes.len() >= FILE_LINKS_MAX {
                return Err(Error::Limit("links"));
            }
            link.secret = self.random_id() + &self.random_id();
            let member = self.user.as_ref().filter(|user| user.id != self.owner().id);
            if let Some(member) = member {
                link.author = Some(member.id.to_string());
                link.author_since = self.mail.full_access_since(member).await?;
            }
            changes.push(change(&name, Some(&link)));
            let pending = self
                .mail
                .pending_change("link.add", json!(null), describe(path, &name, &link));
            audited(pending, self.write(changes).await).await?;
            self.token(&name, &link).await
        })
    }

    /// Revokes the link with this token.
    pub fn revoke_link<'a>(&'a self, token: &'a str) -> Boxed<'a, ()> {
        Box::pin(async move {
            self.require_owner()?;
            let (_, key) = parse_token(token).ok_or(Error::NotFound)?;
            let (link, item) = self.link(&key).await?;
            let pending = self
                .mail
                .pending_change("link.remove", describe(&item.path, &key.name, &link), json!(null));
            Ok(audited(pending, self.write(vec![change(&key.name, None)]).await).await?)
        })
    }

    async fn link(&self, key: &RecordKey) -> Result<(Link, Item)> {
        let item = self.locate(share_id(&key.name)).await?.ok_or(Error::NotFound)?;
        let record = self.mail.record(key).await?.ok_or(Error::NotFound)?;
        Ok((self.read_link(&record).await?, item))
    }

    pub(crate) async fn read_link(&self, record: &Record) -> Result<Link> {
        let mut link: Link = decode(record)?;
        if let Some(author) = link.author.as_deref().and_then(AccountId::parse_hex) {
            // A link from before format 9 has only its own time.
            let began = link
                .author_since
                .unwrap_or_else(|| link.created.saturating_add(1).saturating_mul(1000));
            link.lacks_author = !self.has_published_since(author, began).await?;
        }
        Ok(link)
    }

    /// Whether a member may publish these files, and still has full access by a way that is as old as this time.
    async fn has_published_since(&self, author: AccountId, millis: u64) -> Result<bool> {
        let groupware = &self.files.groupware;
        let Some(author) = groupware.account(author).await? else {
            return Ok(false);
        };
        let since = self.mail.full_access_since(&author).await?;
        Ok(since.is_some_and(|since| since <= millis)
            && groupware.standing_account_rights(&author, self.owner()).await? == Some(Rights::Owner)
            && self.mail.store().directory().link_rules(&author).await?.is_allowed)
    }

    /// `OWNER-SHARE-LINK-SECRET`. The secret depends on the cluster's link key, whose rotation ends all links.
    async fn token(&self, name: &str, link: &Link) -> Result<String> {
        let secret = self.mail.store().directory().query(link_key).await?.token(&link.secret);
        Ok(format!("{}-{}-{secret}", self.owner().id, name.replace('/', "-")))
    }

    fn has_expired(&self, link: &Link) -> bool {
        link.expires.is_some_and(|expires| expires <= self.now().0 / 1000)
    }
}

fn parse_token(token: &str) -> Option<(AccountId, RecordKey)> {
    let is_id = |part: &&str| part.len() <= 32 && part.bytes().all(|byte| byte.is_ascii_hexdigit());
    let mut parts = token.split('-').take_while(is_id);
    let (owner, share, link) = (parts.next()?, parts.next()?, parts.next()?);
    Some((
        AccountId::parse_hex(owner)?,
        RecordKey::new(LINK, &format!("{share}/{link}")),
    ))
}

fn share_id(name: &str) -> &str {
    name.split('/').next().unwrap_or_default()
}

fn change(name: &str, link: Option<&Link>) -> RecordChange {
    RecordChange {
        value: link.map(encode),
        ..RecordChange::delete(RecordKey::new(LINK, name), Expected::Any, MergePolicy::IslandWins)
    }
}

/// A link for the audit log, without its secrets.
pub(crate) fn describe(path: &Path, name: &str, link: &Link) -> serde_json::Value {
    json!({"path": path, "link": name, "expires": link.expires, "protected": link.password_hash.is_some()})
}

const EXPIRED_PER_OP: usize = 100;
