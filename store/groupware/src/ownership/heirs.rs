//! Finds where an account's files and collections have gone, so that its links, feeds and URLs outlive it.
//!
//! These records grant nothing: the heir's account alone decides who may read.

use std::collections::{BTreeSet, VecDeque};

use core_types::limits::RECORDS_PER_PAGE_MAX;
use core_types::{AccountId, Address, BoxFuture, feature_level};
use directory::{Account, RecordError, RecordType};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use state::records::{DirectoryChange, MergePolicy, Record, RecordKey, Scope};

use super::TRANSFER;
use super::collections::transferred_name;
use crate::records::inline;
use crate::{Boxed, Error, Groupware, Result};

/// The transfers from one owner, the newest first. They are stored in the cluster's scope under the owner's id, and in
/// the domain's under the address.
#[derive(Default, Serialize, Deserialize)]
pub struct Heirs {
    transfers: Vec<Passed>,
    /// Only under the id: the complete transfers to this account, the newest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    received: Vec<String>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
struct Passed {
    id: String,
    /// The id of the heir's account.
    heir: String,
    /// Only under the owner's id: whether the transfer has run to its end.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    is_complete: bool,
}

/// The transfers in which one account takes part, by their ids, as of one state of the directory.
#[derive(Clone, Debug, Default)]
pub struct Transfers {
    /// The one that is running from it, with the heir's id.
    pub leaving: Option<(String, AccountId)>,
    /// Those that are running to it.
    pub arriving: Vec<String>,
    /// The complete ones from it.
    pub given: Vec<String>,
    /// The complete ones to it.
    pub received: Vec<String>,
}

impl RecordType for Heirs {
    const KIND: &'static str = "heirs";
    const POLICY: MergePolicy = MergePolicy::NeedsQuorum;
}

/// An account that has received what another had, perhaps through further heirs.
pub struct Heir {
    /// The account.
    pub account: Account,
    /// The ids of the transfers that led to it, in their order.
    pub transfers: Vec<String>,
}

impl Heir {
    /// The name that a collection of the first owner has in this account.
    #[must_use]
    pub fn collection_name(&self, former: &str) -> String {
        (self.transfers.iter()).fold(former.to_owned(), |name, id| transferred_name(id, &name))
    }
}

impl Groupware {
    /// The changes that record a new transfer.
    pub fn note_heir<'a>(&'a self, id: &'a str, from: &'a Account, to: &'a Account) -> Boxed<'a, Vec<DirectoryChange>> {
        Box::pin(async move {
            let (mut changes, id, heir) = (Vec::new(), id.to_owned(), to.id.to_string());
            let passed = Passed {
                id,
                heir,
                is_complete: false,
            };
            for (scope, name) in [by_id(from.id), by_address(&from.address)] {
                let mut record = self.store().directory().load::<Heirs>(&scope, &name).await?;
                record.value.transfers.insert(0, passed.clone());
                record.value.transfers.truncate(TRANSFERS_MAX);
                changes.push(record.change(scope)?);
            }
            Ok(changes)
        })
    }

    /// The changes that record the end of a transfer. The op that deletes the transfer's own record must have them.
    pub fn note_completion<'a>(
        &'a self,
        id: &'a str,
        from: AccountId,
        to: AccountId,
    ) -> BoxFuture<'a, std::result::Result<Vec<DirectoryChange>, RecordError>> {
        Box::pin(async move {
            let directory = self.store().directory();
            if directory.level().await? < feature_level::INHERITED_IDS {
                return Ok(Vec::new());
            }

            let mut of_leaver = directory.load::<Heirs>(&Scope::Cluster, &from.to_string()).await?;
            for passed in &mut of_leaver.value.transfers {
                passed.is_complete |= passed.id == id;
            }
            let mut of_heir = directory.load::<Heirs>(&Scope::Cluster, &to.to_string()).await?;
            of_heir.value.received.insert(0, id.to_owned());
            of_heir.value.received.truncate(RECEIVED_MAX);

            Ok(vec![of_leaver.change(Scope::Cluster)?, of_heir.change(Scope::Cluster)?])
        })
    }

    /// The transfers from and to an account.
    pub fn transfers_of(&self, account: AccountId) -> Boxed<'_, Transfers> {
        Box::pin(async move {
            let read = self.store().directory().query(|reader| {
                let own_id = account.to_string();
                let record = reader.record(&Scope::Cluster, &RecordKey::new(Heirs::KIND, &own_id))?;
                let heirs: Heirs = record.as_ref().and_then(parse).unwrap_or_default();
                let complete = heirs.transfers.into_iter().filter(|passed| passed.is_complete);
                let mut transfers = Transfers {
                    given: complete.map(|passed| passed.id).collect(),
                    received: heirs.received,
                    ..Transfers::default()
                };

                for record in reader
                    .records(&Scope::Cluster, TRANSFER, "", None, RECORDS_PER_PAGE_MAX)?
                    .records
                {
                    let running: Passed = parse(&record).unwrap_or_default();
                    if record.name == own_id {
                        transfers.leaving = Some(running.id).zip(AccountId::parse_hex(&running.heir));
                    } else if running.heir == own_id {
                        transfers.arriving.push(running.id);
                    }
                }
                Ok(transfers)
            });
            Ok(read.await?)
        })
    }

    /// All that may have received something from an account, also through further heirs.
    pub fn heirs_by_id(&self, account: AccountId) -> Boxed<'_, Vec<Heir>> {
        Box::pin(self.heirs(by_id(account)))
    }

    /// Whether an account's files and collections are being transferred.
    pub async fn is_transferring(&self, account: AccountId) -> Result<bool> {
        let key = RecordKey::new(TRANSFER, &account.to_string());
        Ok(self.store().directory().record(&Scope::Cluster, &key).await?.is_some())
    }

    /// Whether a transfer from an account was ever started.
    pub async fn has_heirs(&self, account: AccountId) -> Result<bool> {
        Ok(!self.heirs(by_id(account)).await?.is_empty())
    }

    /// The token of a link or feed starts with its owner's id. These are the tokens that it may have now: those of
    /// the heirs, so that the former owner's group is not needed, and then the token itself.
    pub fn tokens_after_transfers<'a>(&'a self, token: &'a str) -> Boxed<'a, Vec<String>> {
        Box::pin(async move {
            let (owner, rest) = token.split_once('-').ok_or(Error::NotFound)?;
            let owner = AccountId::parse_hex(owner).ok_or(Error::NotFound)?;
            let heirs = self.heirs(by_id(owner)).await?.into_iter();
            let tokens = heirs.map(|heir| format!("{}-{rest}", heir.account.id));
            Ok(tokens.chain([token.to_owned()]).collect())
        })
    }

    /// The heirs of those who had an address.
    pub fn heirs_of<'a>(&'a self, address: &'a str) -> Boxed<'a, Vec<Heir>> {
        Box::pin(async move {
            match Address::parse(address) {
                Ok(address) => self.heirs(by_address(&address)).await,
                Err(_) => Ok(Vec::new()),
            }
        })
    }

    async fn heirs(&self, first: (Scope, String)) -> Result<Vec<Heir>> {
        let (mut heirs, mut seen) = (Vec::new(), BTreeSet::new());
        let mut owners = VecDeque::from([(first, Vec::new())]);
        while let Some(((scope, name), earlier)) = owners.pop_front() {
            for passed in self
                .store()
                .directory()
                .load::<Heirs>(&scope, &name)
                .await?
                .value
                .transfers
            {
                if let Some(id) = AccountId::parse_hex(&passed.heir)
                    && seen.len() < TRANSFERS_MAX
                    && seen.insert(passed.id.clone())
                {
                    let transfers = [earlier.clone(), vec![passed.id]].concat();
                    owners.push_back((by_id(id), transfers.clone()));
                    heirs.extend(self.account(id).await?.map(|account| Heir { account, transfers }));
                }
            }
        }
        Ok(heirs)
    }
}

fn parse<T: DeserializeOwned>(record: &Record) -> Option<T> {
    serde_json::from_slice(inline(record)).ok()
}

fn by_id(account: AccountId) -> (Scope, String) {
    (Scope::Cluster, account.to_string())
}

fn by_address(address: &Address) -> (Scope, String) {
    (Scope::Domain(address.domain.clone()), address.folded().to_string())
}

/// The transfers that one lookup follows. Reason: anyone can ask for an unknown link.
const TRANSFERS_MAX: usize = 32;
/// The transfers whose files keep their ids in one account. The files of earlier ones get new ids, which clients accept.
const RECEIVED_MAX: usize = 1000;
