//! All records of an account, for a backup.

use std::collections::BTreeSet;

use record_kinds::Home;
use state::records::{Record, RecordKey};

use crate::remote::Query;
use crate::{AccountMail, StoreError};

impl AccountMail {
    /// The records of all kinds, by key.
    pub async fn all_records(&self) -> Result<Vec<(RecordKey, Record)>, StoreError> {
        self.records_of_kinds(|_| true).await
    }

    /// The records of the wanted kinds, by key.
    pub async fn records_of_kinds(&self, is_wanted: fn(&str) -> bool) -> Result<Vec<(RecordKey, Record)>, StoreError> {
        self.require_owner()?;
        let mut all = Vec::new();
        let kinds = match self.is_local() || self.store().has_partial_replication().await {
            true => self.record_kinds().await?,
            // Below feature level 6, another node cannot list them.
            false => declared_kinds(),
        };
        for kind in &kinds {
            let (mut after, mut more) = (None::<String>, is_wanted(kind));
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
        self.look(Query::RecordKinds, |reader| reader.records(self.account().id).kinds())
            .await
    }
}

fn declared_kinds() -> BTreeSet<String> {
    let kinds = record_kinds::all().filter(|kind| kind.home == Home::Mailbox);
    kinds.map(|kind| kind.name.to_owned()).collect()
}
