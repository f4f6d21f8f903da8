//! Queues the replies and notifications of a delivery plan, and stores its notices.
//!
//! They have no Received field, so the queue signs them as mail that this server wrote.

use std::collections::BTreeMap;
use std::time::Duration;

use core_types::{Address, MessageGuid};
use directory::{Account, Recipient};
use state::rows::{QueueEntry, QueuedRecipient, RecipientState};

use super::queued::PlannedEntry;
use super::{Reply, derive};
use crate::deliver::{DeliveryOptions, target};
use crate::{EnvelopeFrom, Ingested, MailStore, StoreError, log};

/// Replies that are tracked this long do not count towards the recipient rate limit. The room for their ids keeps them
/// below its default, and a busy account's vacation replies must not stop its other mail.
const UNCOUNTED_PERIOD_MILLIS: u64 = 12 * 3_600_000;
/// How long a finished delivery waits for a notice to be stored.
const NOTICE_TIMEOUT: Duration = Duration::from_secs(5);

impl MailStore {
    /// Stores the notices among the replies. The message is delivered, so a failure is only logged.
    pub(super) async fn store_notices(
        &self,
        account: &Account,
        guid: MessageGuid,
        original: &Ingested,
        replies: &[Reply],
    ) {
        for notice in replies.iter().filter(|reply| reply.is_notice()) {
            match tokio::time::timeout(NOTICE_TIMEOUT, Box::pin(self.store_notice(account, guid, notice))).await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => log_dropped(original, account, notice, &error.to_string()),
                Err(error) => log_dropped(original, account, notice, &error.to_string()),
            }
        }
    }

    async fn store_notice(&self, account: &Account, guid: MessageGuid, notice: &Reply) -> Result<(), StoreError> {
        if let Some(once) = notice.once
            && !self.claim_reply(account, once, guid).await?
        {
            return Ok(());
        }
        let message = self.ingest_reply(notice).await?;
        let options = DeliveryOptions {
            internal_date: message.received_at(),
            enforce_quota: false,
            timeout: NOTICE_TIMEOUT,
            email_id: None,
        };
        let targets = vec![target(account.id, derive(guid, &notice.kind))];
        let mut placed = self
            .deliver_with_redirects(account.group, &message, targets, options, true)
            .await?;
        placed.pop().transpose()?;
        Ok(())
    }

    async fn ingest_reply(&self, reply: &Reply) -> Result<Ingested, StoreError> {
        let sender = reply.sender.as_ref().map(ToString::to_string).unwrap_or_default();
        let mut ingest = self.ingest();
        ingest.write(format!("Return-Path: <{sender}>\r\n").as_bytes()).await?;
        ingest.write(reply.message.as_bytes()).await?;
        self.finish_ingest(ingest).await
    }

    /// Queues one reply to `original`. Its entries have derived ids, so a repeated call has no second effect.
    pub(super) async fn send_reply(
        &self,
        planned: &PlannedEntry<'_>,
        original: &Ingested,
        reply: &Reply,
    ) -> Result<(), StoreError> {
        if let Some(once) = reply.once
            && !self.claim_reply(planned.account, once, planned.recipient.guid).await?
        {
            return Ok(());
        }
        let recipients = self.resolve_reply(planned, reply).await?;
        let uncounted_from = planned.entry.created.saturating_add(UNCOUNTED_PERIOD_MILLIS);
        let is_counted = reply.once.is_none_or(|once| once.expires < uncounted_from);
        if is_counted && !self.is_within_rate_limit(planned.account, &recipients).await? {
            log_dropped(original, planned.account, reply, "the recipient rate limit is exceeded");
            return Ok(());
        }
        let message = self.ingest_reply(reply).await?;
        let header = reply.message.split("\r\n\r\n").next().unwrap_or_default();
        let mut entries: Vec<QueueEntry> = Vec::new();
        for recipient in recipients {
            let from = EnvelopeFrom {
                reverse_path: reply.sender.clone(),
                smtputf8: !(header.is_ascii()
                    && reply.sender.iter().all(Address::is_ascii)
                    && recipient.address.is_ascii()),
                // RFC 8689 5: the reply quotes the message's header.
                require_tls: planned.from.require_tls,
                ..EnvelopeFrom::default()
            };
            entries.push(self.derived_entry(&message, &from, recipient, 1));
        }
        self.enqueue_beside(planned, &message, entries.clone()).await?;
        log::replied(original, &message, planned.account, &reply.kind, &entries);
        Ok(())
    }

    /// Counts the external recipients like those of the account's submitted mail. A repeated attempt counts them again.
    async fn is_within_rate_limit(
        &self,
        account: &Account,
        recipients: &[QueuedRecipient],
    ) -> Result<bool, StoreError> {
        let count = recipients.iter().filter(|it| it.account.is_none()).count();
        if count == 0 {
            return Ok(true);
        }
        let limit = self
            .inner
            .directory
            .query(|reader| reader.submission_limit(&account.address));
        let limit = limit
            .await
            .map_err(|error| StoreError::Unavailable(error.to_string()))?;
        let count = u32::try_from(count).unwrap_or(u32::MAX);
        Ok(self.count_recipients(account, count, limit).await?.is_none())
    }

    /// The accounts and external addresses behind a reply's recipients, each once. Lists and unknown addresses get none.
    async fn resolve_reply(
        &self,
        planned: &PlannedEntry<'_>,
        reply: &Reply,
    ) -> Result<Vec<QueuedRecipient>, StoreError> {
        let mut recipients = BTreeMap::new();
        let mut add = |target: String, address: Address, account| {
            let guid = derive(planned.recipient.guid, &format!("{} {target}", reply.kind));
            recipients.entry(guid).or_insert(QueuedRecipient {
                address,
                guid,
                account,
                notify: 0,
                original: None,
                state: RecipientState::Waiting(None),
            });
        };
        for address in &reply.recipients {
            let (accounts, foreign) = match self.find_target(address).await? {
                Recipient::NotLocal => (Vec::new(), vec![address.clone()]),
                Recipient::Known { accounts, foreign, .. } => (accounts, foreign),
                Recipient::Unknown | Recipient::Unattended | Recipient::TooMany => continue,
            };
            for account in accounts {
                add(account.id.to_string(), address.clone(), Some(account.id));
            }
            for address in foreign {
                add(address.to_string(), address, None);
            }
        }
        Ok(recipients.into_values().collect())
    }
}

pub(super) fn log_dropped(original: &Ingested, account: &Account, reply: &Reply, reason: &str) {
    let (account, note) = (
        account.address.to_string(),
        format!("no {} message: {reason}", reply.kind),
    );
    tracing::warn!(event = "sieve", account, note, blob = %original.blob(), "a Sieve action is left out");
}
