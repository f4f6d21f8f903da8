//! Undeletes messages without a quorum, as new deliveries. The deleted rows stay until they expire.

use std::sync::Arc;

use core_types::{BoxFuture, Flags, MailboxGuid};
use state::Refusal;
use state::command::DeliveryTarget;
use state::rows::MessageRow;

use crate::deliver::DeliveryOptions;
use crate::{AccountMail, GROUP_TIMEOUT, StoreError};

impl AccountMail {
    /// Delivers a copy of a deleted message regardless of the quota. Returns false if that was done before.
    pub fn copy_deleted<'a>(
        &'a self,
        row: &'a MessageRow,
        mailbox: MailboxGuid,
    ) -> BoxFuture<'a, Result<bool, StoreError>> {
        Box::pin(async move {
            let mut message = self.ingest_value(row.blob).await?;
            let addresses = self.delivered_to(vec![row.email_id]).await?.into_values();
            message.addresses = Arc::new(addresses.map(|address| (self.account().id, address)).collect());
            let mut target = DeliveryTarget {
                account: self.account().id,
                guid: row.guid.derive(SEED),
                mailbox: Some(mailbox),
                flags: row.flags.clone(),
            };
            target.flags.system &= !Flags::DELETED;
            let options = DeliveryOptions {
                internal_date: row.internal_date,
                enforce_quota: false,
                timeout: GROUP_TIMEOUT,
                email_id: None,
            };
            loop {
                let delivery = self
                    .store()
                    .deliver_to_group(self.group(), &message, vec![target.clone()], options);
                match delivery.await?.pop().ok_or(Refusal::NoSuchMailbox)? {
                    Err(refusal) if refusal.may_be_keyword_limit() && !target.flags.keywords.is_empty() => {
                        target.flags.keywords.clear();
                    }
                    placed => return Ok(!placed?.repeated),
                }
            }
        })
    }
}

/// Constant, so that a retry and a second survivor make the same copy.
const SEED: &[u8; 16] = b"undeleted  alone";
