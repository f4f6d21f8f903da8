//! All records of an account, for a backup.

use state::records::{Record, RecordKey};

use crate::remote::Redirects;
use crate::{AccountMail, StoreError};

/// The kinds that are read from another site, which lists records only by kind.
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
        for kind in KINDS {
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
}
