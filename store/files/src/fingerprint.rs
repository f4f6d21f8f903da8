//! The value by which a sync client learns that the server may have lost files, so that it keeps its copies.

use std::collections::BTreeMap;

use core_types::AccountId;
use directory::{RecordType, Typed};
use futures_util::future::try_join_all;
use serde::{Deserialize, Serialize};
use state::records::MergePolicy;

use crate::records::OWNERS;
use crate::{Boxed, Drive, Error, Result};

/// What a user's sync clients have last seen of the accounts that share files with the user.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct SeenOwners {
    /// By the first id of the account, which a restore does not change.
    incarnations: BTreeMap<String, String>,
    /// How often one of them has changed.
    loss_count: u64,
}

impl RecordType for SeenOwners {
    const KIND: &'static str = OWNERS;
    const POLICY: MergePolicy = MergePolicy::IslandWins;
    const ENFORCE_QUOTA: bool = false;
}

impl SeenOwners {
    /// An owner who cannot be reached has `None`. Returns whether anything has changed.
    fn note(&mut self, current: &[(String, Option<String>)]) -> bool {
        let mut incarnations = BTreeMap::new();
        for (owner, now) in current {
            let known = self.incarnations.get(owner);
            self.loss_count += u64::from(known.zip(now.as_ref()).is_some_and(|(known, now)| known != now));
            if let Some(latest) = now.as_ref().or(known).filter(|it| !it.is_empty()) {
                incarnations.insert(owner.clone(), latest.clone());
            }
        }
        std::mem::replace(&mut self.incarnations, incarnations) != self.incarnations
    }
}

impl Drive {
    /// Changes when this account or one that shares with it may have lost writes. A share that begins, ends or cannot
    /// be reached does not change it. `None` while the account has stored nothing.
    pub fn fingerprint<'a>(&'a self, owners: Vec<(AccountId, Option<&'a Self>)>) -> Boxed<'a, Option<String>> {
        Box::pin(async move {
            let mut reads = Vec::new();
            for (owner, drive) in owners {
                reads.push(async move {
                    let first_id = self.mail.store().directory().first_id(owner).await?;
                    match drive {
                        Some(drive) => drive.incarnation().await.map(|it| (first_id, Some(it))),
                        None => Ok((first_id, None)),
                    }
                });
            }
            let mut current = try_join_all(reads).await?;

            self.barrier().await?;
            let mut record = self.mail.load::<SeenOwners>("").await?;
            let removed = self.removed_owners(&record.value, &current).await?;
            current.extend(removed.into_iter().map(|owner| (owner, None)));

            let note = |record: &mut Typed<SeenOwners>| Ok::<_, Error>(record.value.note(&current));
            if note(&mut record)? {
                self.mail.update("", note).await?;
                self.invalidate();
                self.barrier().await?;
                record = self.mail.load("").await?;
            }
            let own = self.incarnation().await?;
            Ok((!own.is_empty()).then(|| format!("{own}-{}", record.value.loss_count)))
        })
    }

    /// The owners that are no longer listed because they were removed. A restore may bring them back with less, and
    /// another device of the user may still have all their files.
    async fn removed_owners(&self, seen: &SeenOwners, current: &[(String, Option<String>)]) -> Result<Vec<String>> {
        let mut removed = Vec::new();
        for owner in seen.incarnations.keys() {
            if removed.len() < REMOVED_OWNERS_MAX
                && current.iter().all(|(id, _)| id != owner)
                && let Some(id) = AccountId::parse_hex(owner)
                && self.files.groupware.account(id).await?.is_none()
            {
                removed.push(owner.clone());
            }
        }
        Ok(removed)
    }

    /// Empty without records.
    async fn incarnation(&self) -> Result<String> {
        let incarnation = self.mail.record_lineage().await?.incarnation;
        Ok(incarnation.map_or_else(String::new, |(first, count)| format!("{first:016x}{count:x}")))
    }
}

/// Cost: each is looked up at every poll of a sync client.
const REMOVED_OWNERS_MAX: usize = 100;
