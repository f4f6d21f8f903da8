//! The DKIM keys of the local domains, kept as one directory record each.
//!
//! A domain's first keys sign at once. Later ones are *pending* until DNS shows them, then *active*. The keys that
//! they replace are *retired*: they no longer sign, and stay published for mail that is still on its way.

mod cache;
mod import;
mod pair;
mod private;

use std::sync::Arc;
use std::time::Duration;

use admin_types::dkim::{DkimKey as ListedKey, DkimState};
use admin_types::settings::DKIM_ROTATE_AFTER;
use async_trait::async_trait;
use core_types::{BlockingPool, BoxFuture, Domain, GroupId, feature_level};
use directory::{Directory, LookupError, RecordError, RecordType, Typed};
use dns::{Dns, RecordSource, RecordType as DnsType, ZoneRecord};
use mailstore::MailStore;
use serde::{Deserialize, Serialize};
use state::Refusal;
use state::records::{MergePolicy, Scope};

use self::pair::Pair;
pub use self::pair::Random;
pub(crate) use self::private::PrivateKey;
use crate::{sign, srs};

/// How long DNS must have shown new keys before they are used without a command. Secondary servers may lag.
const SETTLE_TIME: Duration = Duration::from_secs(3600);
/// How long retired keys stay published. Other servers keep mail in their queues for about five days.
const OVERLAP_TIME: Duration = Duration::from_secs(14 * 24 * 3600);
/// Retired pairs of a domain. Beyond that, the oldest is withdrawn early.
const RETIRED_MAX: usize = 8;
/// How long the lookups of pending keys may take.
const LOOKUP_TIME: Duration = Duration::from_secs(5);

/// Private keys with their selectors.
pub(crate) type SigningKeys = Arc<[(String, PrivateKey)]>;

/// Makes, rotates and lists keys.
pub struct Keyring {
    /// The directory, the clock and randomness.
    pub store: MailStore,
    /// Where pending keys are looked for.
    pub dns: Arc<dyn Dns>,
    /// Where keys are generated.
    pub pool: Arc<dyn BlockingPool>,
}

/// Why keys were not read or changed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum KeyError {
    /// The directory failed or refused.
    #[error(transparent)]
    Record(#[from] RecordError),
    /// They cannot be generated or decoded.
    #[error("the DKIM keys of {0} are unusable: {1}")]
    Unusable(Domain, String),
    /// The key or its selector is wrong.
    #[error("cannot import the DKIM key: {0}")]
    NotImported(String),
}

impl From<LookupError> for KeyError {
    fn from(error: LookupError) -> Self {
        Self::Record(error.into())
    }
}

/// The DKIM keys of a domain.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Keys {
    active: Option<Pair>,
    pending: Option<Pair>,
    /// The oldest is first.
    retired: Vec<Pair>,
    /// The administrator wants the active keys replaced, whatever their age.
    is_requested: bool,
    /// The keys have leaked, so they are withdrawn as soon as the next ones sign.
    has_leaked: bool,
}

impl RecordType for Keys {
    const KIND: &'static str = "dkim";
    const POLICY: MergePolicy = MergePolicy::NeedsQuorum;
}

impl Keyring {
    /// Does what is due for a domain: makes its first keys and its SRS secret, begins or completes a rotation, and
    /// withdraws old keys. It does nothing while the cluster's feature level has no records.
    pub fn maintain<'a>(&'a self, domain: &'a Domain) -> BoxFuture<'a, Result<(), KeyError>> {
        Box::pin(async move {
            if domain.is_literal() || self.level_refusal(feature_level::RECORDS).await?.is_some() {
                return Ok(());
            }
            let directory = self.store.directory();
            unless_overtaken(srs::make_secret(directory, self.store.entropy().as_ref(), domain).await)?;
            let mut record = load(directory, domain).await?;
            if !record.value.is_requested && !sign::is_enabled(directory).await? {
                return Ok(());
            }
            let setting = directory.query(|reader| reader.setting(DKIM_ROTATE_AFTER.name)).await?;
            let lifetime = DKIM_ROTATE_AFTER.duration(setting.as_deref());
            let (keys, now) = (&mut record.value, self.now());
            let has_passed = |since: u64, time: Duration| Duration::from_millis(now.saturating_sub(since)) >= time;
            let retired_count = keys.retired.len();
            keys.retired.retain(|pair| !has_passed(pair.since, OVERLAP_TIME));
            let is_due = |pair: &Pair| lifetime.is_some_and(|lifetime| has_passed(pair.since, lifetime));
            if let Some(pending) = &mut keys.pending {
                match (self.is_shown(domain, pending).await, pending.shown_since) {
                    (true, None) => pending.shown_since = Some(now),
                    (true, Some(since)) if has_passed(since, SETTLE_TIME) => keys.activate(now),
                    (false, Some(_)) => pending.shown_since = None,
                    _ if keys.retired.len() == retired_count => return Ok(()),
                    _ => {}
                }
            } else if keys.is_requested || keys.active.as_ref().is_none_or(is_due) {
                keys.add(self.generate(domain).await?);
            } else if keys.retired.len() == retired_count {
                return Ok(());
            }
            Ok(unless_overtaken(self.save(domain, record).await)?)
        })
    }

    /// Takes the next step of a rotation now: makes pending keys, or activates them if DNS shows them.
    pub fn rotate<'a>(&'a self, domain: &'a Domain) -> BoxFuture<'a, Result<(), KeyError>> {
        Box::pin(async move {
            if let Some(refusal) = self.level_refusal(feature_level::RECORDS).await? {
                return Err(RecordError::from(refusal).into());
            }
            let mut record = load(self.store.directory(), domain).await?;
            let keys = &mut record.value;
            match &keys.pending {
                None => keys.add(self.generate(domain).await?),
                Some(pending) if self.is_shown(domain, pending).await => keys.activate(self.now()),
                Some(_) => return Ok(()),
            }
            Ok(self.save(domain, record).await?)
        })
    }

    /// Makes a rotation due, and returns whether the domain has keys. With `has_leaked`, pending keys are discarded,
    /// and all others are withdrawn as soon as the next ones sign.
    pub fn request_rotation<'a>(
        &'a self,
        domain: &'a Domain,
        has_leaked: bool,
    ) -> BoxFuture<'a, Result<bool, KeyError>> {
        Box::pin(async move {
            let mut record = load(self.store.directory(), domain).await?;
            let keys = &mut record.value;
            if keys.active.is_none() {
                return Ok(false);
            }
            keys.is_requested = true;
            if has_leaked {
                (keys.has_leaked, keys.pending) = (true, None);
            }
            self.save(domain, record).await?;
            Ok(true)
        })
    }

    /// The public keys of a domain: active, then pending, then retired.
    pub async fn list(&self, domain: &Domain) -> Result<Vec<ListedKey>, KeyError> {
        let keys = load(self.store.directory(), domain).await?.value;
        let pairs = keys.active.iter().map(|pair| (pair, DkimState::Active));
        let pairs = pairs.chain(keys.pending.iter().map(|pair| (pair, DkimState::Pending)));
        let pairs = pairs.chain(keys.retired.iter().map(|pair| (pair, DkimState::Retired)));
        let listed = pairs.flat_map(|(pair, state)| {
            pair.public_keys().into_iter().map(move |key| ListedKey {
                domain: domain.to_string(),
                algorithm: key.algorithm.to_owned(),
                state,
                since: pair.since,
                name: record_name(&key.selector, domain),
                value: key.record(),
                selector: key.selector,
            })
        });
        Ok(listed.collect())
    }

    async fn save(&self, domain: &Domain, record: Typed<Keys>) -> Result<(), RecordError> {
        let id = |pair: &Option<Pair>| pair.as_ref().map(|pair| pair.id.clone());
        let (active, pending) = (id(&record.value.active), id(&record.value.pending));
        let scope = Scope::Domain(domain.clone());
        self.store.directory().save(&scope, record).await?;
        tracing::info!(%domain, active, pending, "DKIM keys updated");
        Ok(())
    }

    async fn is_shown(&self, domain: &Domain, pair: &Pair) -> bool {
        for key in pair.public_keys() {
            if self.published(domain, &key).await != import::Published::ThisKey {
                return false;
            }
        }
        true
    }

    /// A private RSA key in PKCS #1, for another use than DKIM. It is not stored.
    pub async fn generate_rsa_key(&self) -> Option<Vec<u8>> {
        let (sender, receiver) = tokio::sync::oneshot::channel();
        let entropy = Arc::clone(self.store.entropy());
        self.pool.execute(Box::new(move || {
            let _ = sender.send(pair::generate_rsa_key(entropy.as_ref()));
        }));
        receiver.await.ok()?
    }

    async fn generate(&self, domain: &Domain) -> Result<Pair, KeyError> {
        let (sender, receiver) = tokio::sync::oneshot::channel();
        let (entropy, now) = (Arc::clone(self.store.entropy()), self.now());
        self.pool.execute(Box::new(move || {
            let _ = sender.send(Pair::generate(entropy.as_ref(), now));
        }));
        let pair = receiver.await.unwrap_or_else(|error| Err(error.into()));
        pair.map_err(|error| KeyError::Unusable(domain.clone(), error.to_string()))
    }

    async fn level_refusal(&self, level: u32) -> Result<Option<Refusal>, LookupError> {
        let refusal = self.store.groups().check_level(GroupId::DIRECTORY, level).await;
        refusal.map_err(|error| LookupError(error.to_string()))
    }

    fn now(&self) -> u64 {
        self.store.clock().now().0
    }
}

#[async_trait]
impl RecordSource for Keyring {
    async fn records(&self, domain: &Domain) -> Result<Vec<ZoneRecord>, String> {
        let keys = self.list(domain).await.map_err(|error| error.to_string())?;
        let record = |key: ListedKey| ZoneRecord {
            name: key.name,
            kind: DnsType::TXT,
            value: key.value,
            purpose: match key.state {
                DkimState::Active => "DKIM key: without it, receivers cannot verify the domain's mail.",
                DkimState::Pending => "Next DKIM key: it is used once DNS shows it.",
                DkimState::Retired => "Previous DKIM key: it verifies mail that is still on its way.",
            }
            .to_owned(),
        };
        Ok(keys.into_iter().map(record).collect())
    }
}

impl Keys {
    fn add(&mut self, pair: Pair) {
        match self.active {
            None => self.active = Some(pair),
            Some(_) => self.pending = Some(pair),
        }
    }

    fn activate(&mut self, now: u64) {
        let next = self.pending.take().map(|mut pair| {
            (pair.since, pair.shown_since) = (now, None);
            pair
        });
        let previous = std::mem::replace(&mut self.active, next);
        self.retire(previous, now);
        self.is_requested = false;
        if std::mem::take(&mut self.has_leaked) {
            self.retired.clear();
        }
    }

    fn retire(&mut self, previous: Option<Pair>, now: u64) {
        self.retired.extend(previous.map(|pair| pair.retired(now)));
        self.retired.drain(..self.retired.len().saturating_sub(RETIRED_MAX));
    }
}

/// The active keys of a domain with their selectors.
pub(crate) async fn signing_keys(directory: &Directory, domain: &Domain) -> Result<Option<SigningKeys>, KeyError> {
    let corrupt = || {
        let advice = format!("they are corrupt; replace them with `everpost dkim rotate {domain}`");
        KeyError::Unusable(domain.clone(), advice)
    };
    let active = load(directory, domain).await?.value.active;
    let parsed = active.map(|pair| cache::signing_keys(domain, pair).ok_or_else(corrupt));
    parsed.transpose()
}

async fn load(directory: &Directory, domain: &Domain) -> Result<Typed<Keys>, RecordError> {
    directory.load(&Scope::Domain(domain.clone()), "").await
}

pub(crate) fn record_name(selector: &str, domain: &Domain) -> String {
    format!("{selector}._domainkey.{domain}")
}

/// A conflict means that another node or command has just written the record, and the next pass looks again.
fn unless_overtaken(result: Result<(), RecordError>) -> Result<(), RecordError> {
    match result {
        Err(RecordError::Refused(Refusal::RecordConflict(_))) => Ok(()),
        result => result,
    }
}
