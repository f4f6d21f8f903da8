//! The shared model: its directory records, and the limits on what one account may teach it.
//!
//! It is stored in pieces behind a small head. One op writes them all, and one query reads them all.

use std::collections::BTreeMap;
use std::sync::Arc;

use core_types::AccountId;
use core_types::limits::{RECORD_INLINE_BYTES_MAX, RECORDS_PER_PAGE_MAX};
use directory::Directory;
use serde::{Deserialize, Serialize};
use spam::Model;
use state::ReadError;
use state::directory::Reader;
use state::records::{DirectoryChange, Expected, Record, RecordKey, Scope, Value, Version};

use super::lessons::Example;
use super::stored::Stored;
use super::{Classifier, TrainingError};

/// What accounts offer to the shared model.
pub(super) type Offers = BTreeMap<AccountId, Vec<Example>>;

/// Who has taught the shared model.
#[derive(Default, Serialize, Deserialize)]
pub struct Ledger {
    accounts: BTreeMap<AccountId, Contribution>,
    /// All messages, with those that the administrator chose.
    total: u32,
    is_approved: bool,
}

#[derive(Default, Serialize, Deserialize)]
struct Contribution {
    total: u32,
    /// The day of the last one since 1970, and how many there were on it.
    day: u32,
    on_day: u32,
}

impl Ledger {
    /// Counts one more message of an account, if that is within its limits.
    pub(super) fn admit(&mut self, account: AccountId, today: u32) -> bool {
        if self.accounts.len() >= ACCOUNTS_MAX && !self.accounts.contains_key(&account) {
            let idlest = self.accounts.iter().min_by_key(|(_, known)| known.day);
            if let Some((&idlest, _)) = idlest {
                self.accounts.remove(&idlest);
            }
        }
        let own = self.accounts.entry(account).or_default();
        // Clocks differ, so two nodes may disagree about the day.
        if today.abs_diff(own.day) > 1 || today > own.day {
            (own.day, own.on_day) = (today, 0);
        }
        let others = self.total.saturating_sub(own.total);
        if own.on_day >= DAILY_MAX || own.total >= ALLOWANCE + others / 2 {
            return false;
        }
        own.on_day += 1;
        own.total += 1;
        self.total = self.total.saturating_add(1);
        true
    }

    pub(super) fn contributors(&self) -> usize {
        self.accounts.values().filter(|own| own.total >= ALLOWANCE / 2).count()
    }

    /// Whether the model is more than the opinion of one or two users.
    pub(super) fn is_trusted(&self) -> bool {
        self.is_approved || self.contributors() >= CONTRIBUTORS_MIN
    }
}

/// The records of one moment, in the order of their names.
pub(super) struct Pieces(Vec<Record>);

impl Pieces {
    pub(super) async fn read(directory: &Directory) -> Result<Self, TrainingError> {
        let page = directory.records(&Scope::Cluster, KIND, "", None, RECORDS_PER_PAGE_MAX);
        Ok(Self(page.await?.records))
    }

    fn version(&self) -> Option<Version> {
        self.0
            .iter()
            .find(|record| record.name == HEAD)
            .map(|head| head.version)
    }

    pub(super) fn bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        for record in self.0.iter().filter(|record| record.name != HEAD) {
            if let Value::Bytes(piece) = &record.value {
                bytes.extend_from_slice(piece);
            }
        }
        bytes
    }

    pub(super) fn decode(&self) -> Result<Stored<Ledger>, TrainingError> {
        match self.version() {
            Some(_) => Stored::decode(&self.bytes()),
            None => Ok(Stored::default()),
        }
    }

    /// Replaces them unless they have changed. The head is random, so that no version occurs twice.
    pub(super) async fn replace(
        &self,
        directory: &Directory,
        head: Option<[u8; 16]>,
        bytes: &[u8],
    ) -> Result<(), TrainingError> {
        let mut values: BTreeMap<_, _> = self.0.iter().map(|old| (old.name.clone(), None)).collect();
        values.insert(HEAD.to_owned(), head.map(Vec::from));
        let pieces = bytes.chunks(RECORD_INLINE_BYTES_MAX).enumerate();
        values.extend(pieces.map(|(index, piece)| (format!("piece-{index:02}"), Some(piece.to_vec()))));
        let change = |(name, value): (String, _)| DirectoryChange {
            scope: Scope::Cluster,
            key: RecordKey::new(KIND, &name),
            expected: match name.as_str() {
                HEAD => self.version().map_or(Expected::Absent, Expected::Version),
                _ => Expected::Any,
            },
            value,
        };
        let changes = values.into_iter().map(change).collect();
        directory.change_records(changes).await?;
        Ok(())
    }
}

pub(super) fn version(reader: &Reader<'_>) -> Result<Option<Version>, ReadError> {
    let head = reader.record(&Scope::Cluster, &RecordKey::new(KIND, HEAD))?;
    Ok(head.map(|head| head.version))
}

/// The version that this node has decoded, and the model if it is to be used.
#[derive(Default)]
pub(super) struct Cached(tokio::sync::Mutex<(Option<Version>, Option<Arc<Model>>)>);

impl Cached {
    /// Waits for nothing but the local replica.
    pub(super) async fn model(&self, directory: &Directory, version: Option<Version>) -> Option<Arc<Model>> {
        let mut cached = self.0.lock().await;
        if cached.0 != version
            && let Ok(pieces) = Pieces::read(directory).await
            && cached.0 != pieces.version()
        {
            let stored = pieces.decode();
            let stored = stored.inspect_err(|error| tracing::warn!(%error, "cannot use the shared spam model"));
            let trusted = stored.ok().filter(|stored| stored.log.is_trusted());
            *cached = (pieces.version(), trusted.map(|stored| Arc::new(stored.model)));
        }
        cached.1.clone()
    }
}

impl Classifier {
    /// Teaches the shared model the `approved` examples, and as many of the offers as each account may contribute.
    pub(super) async fn teach_shared(&self, offers: &Offers, approved: &[Example]) -> Result<(), TrainingError> {
        self.0
            .store
            .directory()
            .retry(|| self.try_teach_shared(offers, approved))
            .await
    }

    async fn try_teach_shared(&self, offers: &Offers, approved: &[Example]) -> Result<(), TrainingError> {
        let store = &self.0.store;
        store.directory().confirm().await?;
        let pieces = Pieces::read(store.directory()).await?;
        let mut stored = pieces.decode()?;
        let (mut votes, today) = (Vec::<Example>::new(), store.clock().now().seconds() / (24 * 3600));
        stored.log.is_approved |= !approved.is_empty();
        stored.log.total = stored.log.total.saturating_add(approved.len() as u32);
        for (account, offered) in offers {
            votes.extend(
                offered
                    .iter()
                    .take_while(|_| stored.log.admit(*account, today))
                    .cloned(),
            );
        }
        if votes.is_empty() && approved.is_empty() {
            return Ok(());
        }
        let approved = approved.to_vec();
        let learn = move || {
            for vote in votes {
                stored.model.learn_vote(&vote.features, vote.class);
            }
            stored.learn(&approved)
        };
        let (_, bytes) = self.compute(learn).await??;
        pieces
            .replace(store.directory(), Some(store.entropy().bytes()), &bytes)
            .await
    }
}

const KIND: &str = "spam-shared";
const HEAD: &str = "head";
/// Messages that an account contributes in a day.
pub(super) const DAILY_MAX: u32 = 50;
/// Messages that an account contributes in all, besides half as many as all others together.
const ALLOWANCE: u32 = 20;
/// Accounts that must have contributed half of [`ALLOWANCE`] before the model is used.
const CONTRIBUTORS_MIN: usize = 3;
/// Accounts in the ledger. Cost: 28 bytes each, in every write.
const ACCOUNTS_MAX: usize = 5000;
