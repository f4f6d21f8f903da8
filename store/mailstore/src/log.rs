//! The log lines for deliveries and queue entries. Their fields are stable, and the message trace is made of them.

use std::collections::BTreeMap;

use core_types::{AccountId, Address, GroupId, MailboxName, MessageGuid};
use directory::Account;
use state::rows::{MailboxRow, QueueEntry, SpecialUse};

use crate::plan::Plans;
use crate::{DeliverTo, EnvelopeFrom, Ingested, MailStore, StoreError};

/// The length of a header line (RFC 5322 2.1.1).
const VALUE_BYTES_MAX: usize = 998;

/// The header fields by which people look for a message. A missing one is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HeaderKeys {
    /// Message-ID.
    pub message_id: String,
    /// The first address in From.
    pub from: String,
}

impl HeaderKeys {
    /// Those of an encoded [`mime::Structure`]; empty ones for other bytes.
    #[must_use]
    pub fn of(structure: &[u8]) -> Self {
        let structure = mime::Structure::from_bytes(structure).ok();
        structure.as_ref().map(Self::of_scanned).unwrap_or_default()
    }

    /// Those of a message's structure.
    #[must_use]
    pub fn of_scanned(structure: &mime::Structure) -> Self {
        let Some(envelope) = structure.envelope() else {
            return Self::default();
        };
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes.get(..VALUE_BYTES_MAX).unwrap_or(bytes)).into_owned();
        let from = envelope.from.iter().find_map(|address| match address {
            mime::Address::Mailbox { mailbox, host, .. } => Some(format!("{}@{}", text(mailbox), text(host))),
            mime::Address::GroupStart(_) | mime::Address::GroupEnd => None,
        });
        Self {
            message_id: envelope.message_id.as_deref().map(text).unwrap_or_default(),
            from: from.unwrap_or_default(),
        }
    }
}

impl Ingested {
    /// Its Message-ID and From, for the log.
    #[must_use]
    pub fn header_keys(&self) -> HeaderKeys {
        HeaderKeys::clone(&self.header_keys)
    }
}

impl MailStore {
    /// An account's address for the log, or its id if this node cannot look it up.
    pub async fn account_address(&self, account: AccountId) -> String {
        match self.directory().query(|reader| reader.account(account)).await {
            Ok(Some(row)) => row.address.to_string(),
            Ok(None) | Err(_) => account.to_string(),
        }
    }
}

/// One line for each account for which the message was stored or discarded at once.
pub(crate) fn delivered(
    message: &Ingested,
    from: &EnvelopeFrom,
    recipients: &[DeliverTo],
    guids: &BTreeMap<AccountId, (GroupId, MessageGuid)>,
    placed: &BTreeMap<AccountId, Result<(), StoreError>>,
    plans: &Plans,
) {
    let message_id = message.header_keys().message_id;
    let sender = from.reverse_path.as_ref().map(ToString::to_string).unwrap_or_default();
    let mut unlogged = guids.clone();
    for recipient in recipients {
        for account in &recipient.accounts {
            if let (Some(Ok(())), Some((_, guid))) = (placed.get(&account.id), unlogged.remove(&account.id)) {
                if plans.get(&account.id).is_some_and(|(_, verdict)| verdict.is_discard()) {
                    discarded(message, from, &recipient.address, account);
                    continue;
                }
                tracing::info!(
                    event = "delivered",
                    queue_id = %guid,
                    sender,
                    message_id,
                    recipient = recipient.address.to_string(),
                    account = account.address.to_string(),
                    // A plan logs each of its copies.
                    mailbox = (!plans.contains_key(&account.id)).then_some("INBOX"),
                    blob = %message.blob(),
                    "message delivered"
                );
            }
        }
    }
}

pub(crate) fn discarded(message: &Ingested, from: &EnvelopeFrom, recipient: &Address, account: &Account) {
    tracing::info!(
        event = "discarded",
        sender = from.reverse_path.as_ref().map(ToString::to_string).unwrap_or_default(),
        message_id = message.header_keys().message_id,
        recipient = recipient.to_string(),
        account = account.address.to_string(),
        blob = %message.blob(),
        "message discarded by its delivery plan"
    );
}

/// One line for each target of an account's redirects. `sent` is the message that their entries have.
pub(crate) fn redirected(original: &Ingested, sent: &Ingested, account: &Account, entries: &[QueueEntry]) {
    for entry in entries {
        for recipient in &entry.recipients {
            tracing::info!(
                event = "redirected",
                queue_id = %entry.id,
                sender = entry.reverse_path.as_ref().map(ToString::to_string).unwrap_or_default(),
                recipient = recipient.address.to_string(),
                account = account.address.to_string(),
                parent = %original.blob(),
                blob = %sent.blob(),
                "message redirected"
            );
        }
    }
}

/// One line for each recipient of an account's reply or notification. `sent` is the message that their entries have.
pub(crate) fn replied(original: &Ingested, sent: &Ingested, account: &Account, kind: &str, entries: &[QueueEntry]) {
    for entry in entries {
        for recipient in &entry.recipients {
            tracing::info!(
                event = "replied",
                kind,
                queue_id = %entry.id,
                sender = entry.reverse_path.as_ref().map(ToString::to_string).unwrap_or_default(),
                recipient = recipient.address.to_string(),
                account = account.address.to_string(),
                parent = %original.blob(),
                blob = %sent.blob(),
                "automatic message queued"
            );
        }
    }
}

/// One copy of a delivery plan. Without a `mailbox` it is in INBOX.
pub(crate) fn filed(message: &Ingested, account: &Account, mailbox: Option<&MailboxRow>) {
    tracing::info!(
        event = "filed",
        mailbox = mailbox.map_or("INBOX", |row| row.name.as_str()),
        junk = mailbox.filter(|row| row.special_use == Some(SpecialUse::Junk)).map(|_| "yes"),
        account = account.address.to_string(),
        blob = %message.blob(),
        "copy stored"
    );
}

pub(crate) fn misfiled(message: &Ingested, account: &Account, mailbox: &MailboxName) {
    tracing::info!(
        event = "misfiled",
        mailbox = mailbox.as_str(),
        account = account.address.to_string(),
        blob = %message.blob(),
        "the planned mailbox does not exist; using INBOX"
    );
}

/// One line for each recipient of new entries. `event` is `queued` or `spooled`.
pub(crate) fn queued(message: &Ingested, event: &str, entries: &[QueueEntry]) {
    let message_id = message.header_keys().message_id;
    for entry in entries {
        let sender = entry.reverse_path.as_ref().map(ToString::to_string).unwrap_or_default();
        // An alias has one row for each of its accounts.
        let mut addresses: Vec<_> = entry.recipients.iter().map(|recipient| &recipient.address).collect();
        addresses.dedup();
        for address in addresses {
            let (queue_id, blob, recipient) = (entry.id, entry.blob, address.to_string());
            tracing::info!(event, %queue_id, sender, message_id, recipient, %blob, "message queued");
        }
    }
}
