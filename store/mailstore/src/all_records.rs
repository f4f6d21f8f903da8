//! All records of an account, for a backup.

use std::collections::BTreeSet;

use state::records::{Record, RecordKey};

use crate::remote::{Query, Redirects};
use crate::{AccountMail, StoreError};

/// The kinds that are read from another node below feature level 6, where it cannot list them.
const KINDS: &[&str] = &[
    "delivery-ids",
    "jmap-identity",
    "jmap-mailbox",
    "jmap-push",
    "jmap-setting",
    "jmap-upload",
    "metadata",
    "pop3-uidl",
    "sieve-script",
    "sieve-state",
    "spam-model",
    "urlauth-key",
];

impl AccountMail {
    /// The records of all kinds, by key.
    pub async fn all_records(&self) -> Result<Vec<(RecordKey, Record)>, StoreError> {
        self.require_owner()?;
        let mut redirects = Redirects::default();
        while self.is_local() {
            match self.read(|reader| reader.records(self.account().id).all()).await {
                Err(error) => self.follow(error, &mut redirects).await?,
                all => return all,
            }
        }
        let mut all = Vec::new();
        let kinds = match self.store().has_partial_replication().await {
            true => self.record_kinds().await?,
            false => KINDS.iter().map(ToString::to_string).collect(),
        };
        for kind in &kinds {
            let (mut after, mut more) = (None::<String>, true);
            while more {
                let page = self.records(kind, "", after.as_deref(), usize::MAX).await?;
                (after, more) = (page.records.last().map(|last| last.name.clone()), page.more);
                let keyed = |record: Record| (RecordKey::new(kind, &record.name), record);
                all.extend(page.records.into_iter().map(keyed));
            }
        }
        Ok(all)
    }

    pub(crate) async fn record_kinds(&self) -> Result<BTreeSet<String>, StoreError> {
        self.look(Query::RecordKinds, |reader| {
            let all = reader.records(self.account().id).all()?;
            Ok(all.into_iter().map(|(key, _)| key.kind).collect())
        })
        .await
    }
}
