//! A calendar, address book or scheduling inbox: its properties, and reading its objects.

use std::collections::BTreeMap;
use std::sync::Arc;

use core_types::BoxFuture;
use directory::{Account, RecordType};
use futures_util::future::try_join_all;
use mailstore::AccountMail;
use serde::{Deserialize, Serialize};
use state::records::{MergePolicy, Version};
use vobject::{CompFilter, TimeRange};

use crate::home::{Actor, allow_if};
use crate::records::{COLLECTION, Path, VIEW, hash, inline};
use crate::shared_list::Summary;
use crate::{DEFAULT, Entry, Error, Home, Kind, Object, Properties, Result, Rights, global};

/// A collection as one user sees it. The fields are as of its opening, while the methods see later writes.
#[derive(Clone)]
pub struct Collection {
    /// Its type.
    pub kind: Kind,
    /// Its name in the owner's home.
    pub name: String,
    /// Its properties, with the user's own in place of the owner's.
    pub properties: Properties,
    /// What the user may do.
    pub rights: Rights,
    /// Changes with its objects and properties.
    pub ctag: String,
    /// For [`Self::changes`]. Empty in a listing if the owner's group is unavailable.
    pub sync_token: String,
    /// The number of objects that the user sees. It may be 0 for the calendar of someone else.
    pub count: usize,
    /// Whether the user has renamed someone else's collection.
    pub(crate) has_own_name: bool,
    pub(crate) home: Home,
    pub(crate) path: Path,
    /// The objects of the global address book or the birthday calendar, by name.
    pub(crate) computed: Option<Arc<Vec<Object>>>,
}

/// The properties that a user has set on a collection of someone else.
#[derive(Default, Serialize, Deserialize)]
pub struct View {
    pub(crate) display_name: Option<String>,
    color: Option<String>,
    order: Option<String>,
    dead: BTreeMap<String, String>,
    /// The collection as the user last listed it, if that differs from the directory's pointer.
    pub(crate) listed: Option<Summary>,
}

impl RecordType for View {
    const KIND: &'static str = VIEW;
    const POLICY: MergePolicy = MergePolicy::IslandWins;
}

impl View {
    pub(crate) fn over(&self, base: Properties) -> Properties {
        Properties {
            display_name: self.display_name.clone().or(base.display_name),
            color: self.color.clone().or(base.color),
            order: self.order.clone().or(base.order),
            dead: self.dead.clone(),
            ..base
        }
    }
}

impl Collection {
    /// Without its state.
    pub(crate) fn new(home: &Home, path: Path, rights: Rights) -> Self {
        Self {
            kind: path.kind,
            name: path.name.clone(),
            properties: Properties::default(),
            rights,
            ctag: String::new(),
            sync_token: String::new(),
            count: 0,
            has_own_name: false,
            home: home.clone(),
            path,
            computed: None,
        }
    }

    pub(crate) async fn open(home: &Home, path: Path, mut rights: Rights) -> Result<Self> {
        let mut collection = Self::new(home, path.clone(), rights);
        let (mut fingerprint, mut version) = (0, Version::default());
        if path.is_global() {
            let cards = global::cards(&home.0.groupware, home.owner()).await?;
            collection.computed = Some(cards.ok_or(Error::NotFound)?);
        } else if let Some(events) = home.birthdays(&path).await?.filter(|it| !it.is_empty()) {
            rights = Rights::Read;
            (collection.rights, collection.computed) = (rights, Some(events));
            collection.properties.transparent = true;
            collection.properties.components = vec!["VEVENT".to_owned()];
        }
        if let Some(objects) = &collection.computed {
            // Each has its own UID, so the ETags differ.
            let etags = objects
                .iter()
                .filter_map(|object| u128::from_str_radix(&object.entry.etag, 16).ok());
            (fingerprint, collection.count) = (etags.fold(0, |all, etag| all ^ etag), objects.len());
        } else if let Some(found) = home.shared_calendar(&path).await? {
            (version, collection.properties) = found;
            fingerprint = hash(version.to_string().as_bytes());
        } else {
            let index = home.index().await?;
            if !index.has(&path) {
                return Err(Error::NotFound);
            }
            (version, collection.properties) =
                (index.version, index.properties.get(&path).cloned().unwrap_or_default());
            if let Some(objects) = index.objects.get(&path) {
                fingerprint = objects.fingerprint;
                collection.count = match rights {
                    Rights::FreeBusy => 0,
                    Rights::Read | Rights::Write => objects.by_name.len() - objects.private_count,
                    Rights::Owner => objects.by_name.len(),
                };
            }
        }
        if rights != Rights::Owner && !matches!(home.0.actor, Actor::Feed(_)) {
            let view = collection
                .user_mail()
                .await?
                .load::<View>(&collection.full_name())
                .await?;
            collection.has_own_name = view.value.display_name.is_some();
            collection.properties = view.value.over(collection.properties);
        }
        collection.ctag = format!(
            "{:032x}",
            fingerprint ^ hash(&collection.properties.encode()) ^ rights as u128
        );
        collection.sync_token = collection.token(version, None);
        Ok(collection)
    }

    /// Whose it is.
    #[must_use]
    pub fn owner(&self) -> &Account {
        self.home.owner()
    }

    /// Who uses it. For the server and a feed, the owner.
    #[must_use]
    pub fn user(&self) -> &Account {
        match &self.home.0.actor {
            Actor::Grantee(user, _) => user,
            _ => self.owner(),
        }
    }

    /// The owner's collections.
    #[must_use]
    pub fn home(&self) -> &Home {
        &self.home
    }

    /// What to call it.
    #[must_use]
    pub fn display_name(&self) -> &str {
        self.properties.title(self.kind, &self.name)
    }

    /// What to call it in a client that does not show whose it is.
    #[must_use]
    pub fn name_with_owner(&self) -> String {
        match self.has_own_name || self.user().id == self.owner().id {
            true => self.display_name().to_owned(),
            false => format!("{} ({})", self.display_name(), self.owner().address),
        }
    }

    /// Whether the user may change its objects.
    #[must_use]
    pub fn is_writable(&self) -> bool {
        self.is_unrestricted() && !self.is_subscribed()
    }

    /// Whether the user has the right to write, and no restriction forbids it.
    #[must_use]
    pub fn is_unrestricted(&self) -> bool {
        self.rights >= Rights::Write && !self.home.0.access.read_only
    }

    /// Whether it can be its owner's default calendar for components of this name.
    #[must_use]
    pub fn takes_invitations(&self, component: &str) -> bool {
        let is_stored = self.computed.is_none() && !self.is_subscribed();
        self.kind == Kind::Calendar && is_stored && self.properties.takes(component)
    }

    /// Whether it is the birthday calendar.
    #[must_use]
    pub fn is_birthdays(&self) -> bool {
        self.kind == Kind::Calendar && self.computed.is_some()
    }

    /// Changes its properties. Anyone but the owner changes only an own name, color, order and dead properties.
    pub async fn update(&self, edit: impl Fn(&mut Properties) + Send + Sync) -> Result<()> {
        allow_if(!self.home.0.access.read_only && !matches!(self.home.0.actor, Actor::Feed(_)))?;
        let edit: &Edit<'_> = &edit;
        let updated = match self.rights {
            Rights::Owner => self.home.retry(|| self.update_own(edit)).await,
            _ => self.home.retry(|| self.update_view(edit)).await,
        };
        self.home.note_write();
        updated
    }

    async fn update_own(&self, edit: &Edit<'_>) -> Result<()> {
        let mail = &self.home.0.mail;
        let mut record = mail.load::<Properties>(&self.path.to_string()).await?;
        if !self.home.fresh_index().await?.has(&self.path) {
            return Err(Error::NotFound);
        }
        let is_subscribed = record.value.source.is_some();
        edit(&mut record.value);
        // A feed would replace the user's own objects.
        allow_if(record.value.source.is_some() == is_subscribed)?;
        record.value.check()?;
        Ok(mail.save(record).await.map(drop)?)
    }

    async fn update_view(&self, edit: &Edit<'_>) -> Result<()> {
        let base = self
            .home
            .index()
            .await?
            .properties
            .get(&self.path)
            .cloned()
            .unwrap_or_default();
        let mail = self.user_mail().await?;
        let mut record = mail.load::<View>(&self.full_name()).await?;
        let mut edited = record.value.over(base.clone());
        edit(&mut edited);
        edited.check()?;
        let own = |edited: Option<String>, base: Option<String>| if edited == base { None } else { edited };
        record.value = View {
            display_name: own(edited.display_name, base.display_name),
            color: own(edited.color, base.color),
            order: own(edited.order, base.order),
            dead: edited.dead,
            listed: record.value.listed.take(),
        };
        Ok(mail.save(record).await.map(drop)?)
    }

    /// Its objects, by name.
    pub fn entries(&self) -> BoxFuture<'_, Result<Vec<Arc<Entry>>>> {
        Box::pin(async move { self.select(|_| true).await })
    }

    /// Those that may match the filter of a query.
    pub fn candidates<'a>(&'a self, filter: &'a CompFilter) -> BoxFuture<'a, Result<Vec<Arc<Entry>>>> {
        Box::pin(self.select(|entry| filter.may_match(&entry.summary)))
    }

    /// Those that may have an occurrence in a range of Unix seconds.
    pub async fn entries_between(&self, start: i64, end: i64) -> Result<Vec<Arc<Entry>>> {
        self.select(|entry| entry.summary.span.overlaps(TimeRange { start, end }))
            .await
    }

    /// An object without its bytes.
    pub async fn entry(&self, name: &str) -> Result<Option<Arc<Entry>>> {
        allow_if(self.rights >= Rights::Read)?;
        if self.computed.is_some() {
            return Ok(self.computed_object(name).map(|it| Arc::clone(&it.entry)));
        }
        Ok(self
            .home
            .index()
            .await?
            .entry(&self.path, name)
            .and_then(|entry| self.visible(entry)))
    }

    /// An object.
    pub fn get<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Option<Object>>> {
        Box::pin(async move {
            let entry = self.entry(name).await?;
            Ok(self.read(entry.as_slice()).await?.pop())
        })
    }

    /// The object with a UID.
    pub fn find_uid<'a>(&'a self, uid: &'a str) -> BoxFuture<'a, Result<Option<Object>>> {
        Box::pin(async move {
            let entry = match self.computed {
                Some(_) => self.select(|entry| entry.summary.uid == uid).await?.pop(),
                None => self
                    .home
                    .index()
                    .await?
                    .find_uid(&self.path, uid)
                    .filter(|entry| self.shows(entry)),
            };
            Ok(self.read(entry.as_slice()).await?.pop())
        })
    }

    /// The objects as they are now, in order, without those that are gone. See [`crate::batches`].
    pub fn read<'a>(&'a self, entries: &'a [Arc<Entry>]) -> BoxFuture<'a, Result<Vec<Object>>> {
        Box::pin(async move {
            allow_if(self.rights >= Rights::Read)?;
            if self.computed.is_some() {
                return Ok(entries
                    .iter()
                    .filter_map(|entry| self.computed_object(&entry.name))
                    .cloned()
                    .collect());
            }
            crate::files::reserve_memory(entries, 1).await?;
            Ok(self.redact(self.home.read(&self.path, entries).await?).await)
        })
    }

    /// The objects that may make the owner busy in a range, private ones too. Show only their busy periods.
    pub fn for_free_busy(&self, start: i64, end: i64) -> BoxFuture<'_, Result<Vec<Object>>> {
        Box::pin(async move {
            let entries = self.home.index().await?.select(&self.path, |entry| {
                matches!(entry.summary.kind, vobject::Kind::Event | vobject::Kind::FreeBusy)
                    && entry.summary.span.overlaps(TimeRange { start, end })
            });
            crate::files::check_total(&entries)?;
            crate::files::reserve_memory(&entries, 1).await?;
            self.home.read(&self.path, &entries).await
        })
    }

    pub(crate) async fn select(&self, filter: impl Fn(&Entry) -> bool + Send) -> Result<Vec<Arc<Entry>>> {
        allow_if(self.rights >= Rights::Read)?;
        if let Some(objects) = &self.computed {
            return Ok(objects
                .iter()
                .map(|object| &object.entry)
                .filter(|entry| filter(entry))
                .cloned()
                .collect());
        }
        let index = self.home.index().await?;
        Ok(index
            .select(&self.path, filter)
            .into_iter()
            .filter_map(|entry| self.visible(entry))
            .collect())
    }

    /// Whether the user may know what the object is about.
    pub(crate) fn shows(&self, entry: &Entry) -> bool {
        let is_author = entry.author.is_some() && entry.author == self.home.grantee();
        // A scheduling message may quote a private event without saying so.
        self.rights == Rights::Owner || (self.kind != Kind::Inbox && (!entry.is_private || is_author))
    }

    /// `OWNER-ID/PATH`.
    pub(crate) fn full_name(&self) -> String {
        format!("{}/{}", self.owner().id, self.path)
    }

    fn computed_object(&self, name: &str) -> Option<&Object> {
        let objects = self.computed.as_ref()?;
        objects.get(objects.binary_search_by(|it| it.entry.name.as_str().cmp(name)).ok()?)
    }

    async fn user_mail(&self) -> Result<AccountMail> {
        self.home.0.groupware.synced(self.user()).await
    }
}

impl Home {
    /// Opens a grantee's calendar without the index: a listing may name a whole office, whose indexes do not fit in memory.
    async fn shared_calendar(&self, path: &Path) -> Result<Option<(Version, Properties)>> {
        // A sync token must not be newer than an index that was read before.
        if path.kind != Kind::Calendar || !matches!(self.0.actor, Actor::Grantee(..)) || self.has_used_index() {
            return Ok(None);
        }
        let name = path.to_string();
        let page = self.0.mail.records(COLLECTION, &name, None, 1).await?;
        let value = page.records.first().filter(|record| record.name == name).map(inline);
        let exists = value.is_some() || path.name == DEFAULT;
        Ok(exists.then(|| (page.version, Properties::decode(value.unwrap_or_default()))))
    }

    /// Reads objects, whatever the user's rights.
    pub(crate) fn read<'a>(&'a self, path: &'a Path, entries: &'a [Arc<Entry>]) -> BoxFuture<'a, Result<Vec<Object>>> {
        Box::pin(async move {
            let mut objects = Vec::with_capacity(entries.len());
            for part in entries.chunks(CONCURRENT_READS) {
                let reads: Vec<_> = part.iter().map(|entry| self.read_one(path, entry)).collect();
                objects.extend(try_join_all(reads).await?.into_iter().flatten());
            }
            Ok(objects)
        })
    }

    pub(crate) async fn read_one(&self, path: &Path, entry: &Arc<Entry>) -> Result<Option<Object>> {
        let Some(record) = self.0.mail.record(&path.object(&entry.name)).await? else {
            return Ok(None);
        };
        let value = match record.value {
            state::records::Value::Bytes(bytes) => bytes,
            blob => Box::pin(self.0.mail.read_value(&blob)).await?,
        };
        // The entry of an object whose blob was missing has no size.
        if record.version == entry.version && entry.size > 0 {
            return Ok(Some(Object::with_entry(Arc::clone(entry), value)));
        }
        let (name, version) = (entry.name.clone(), record.version);
        Ok(Some(
            self.0
                .groupware
                .blocking(move || Object::from_value(&name, version, value))
                .await,
        ))
    }
}

type Edit<'a> = dyn Fn(&mut Properties) + Send + Sync + 'a;

/// Each is a request if the account's replicas are on other nodes.
pub(crate) const CONCURRENT_READS: usize = 30;
