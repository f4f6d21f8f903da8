//! Gives each recipient of one blob its own `Delivered-To` field (RFC 9228). See `docs/design/delivered-to.md`.
//!
//! Not here: the stored form ([`state::delivered_to`]).

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use core_types::{AccountId, Address, BoxFuture, EmailId, LruCache, feature_level};
use mime::Structure;
use parking_lot::Mutex;
use state::command::DeliveryTarget;
use state::delivered_to::{self, Key};
use state::rows::MessageRow;

use crate::{AccountMail, HeaderEdit, Ingested, MailStore, MessageBytes, StoreError};

/// How much of a message is searched for our trace fields.
pub(crate) const TRACE_BYTES_MAX: usize = 16 * 1024;
const CACHE_BYTES: usize = 1024 * 1024;
/// What a cached address costs beside its text.
const CACHE_ENTRY_BYTES: usize = 128;

/// What the trace fields of a new message say.
pub(crate) struct Trace {
    /// It came by SMTP or LMTP. Mail that this server writes names its recipient in To.
    is_received: bool,
    /// The first Delivered-To, folded.
    delivered_to: Option<Address>,
}

/// The addresses that were read last. Their records never change.
pub(crate) struct Cache(Mutex<LruCache<(AccountId, Key), String>>);

impl Default for Cache {
    fn default() -> Self {
        Self(Mutex::new(LruCache::new(CACHE_BYTES)))
    }
}

impl Trace {
    pub(crate) fn of(header: &[u8]) -> Self {
        let first = mime::fields(header).find(|field| field.is("Delivered-To"));
        let address = first.and_then(|field| Address::parse(std::str::from_utf8(field.value).ok()?.trim()).ok());
        Self {
            is_received: header.starts_with(b"Return-Path:") && mime::fields(header).any(|field| field.is("Received")),
            delivered_to: address.map(|address| address.folded()),
        }
    }
}

impl Ingested {
    /// The message for these accounts, each with the envelope recipient that leads to it. Of several, the first counts.
    #[must_use]
    pub fn addressed(&self, recipients: &[(AccountId, &Address)]) -> Self {
        let mut addresses = BTreeMap::new();
        for (account, address) in recipients.iter().rev().filter(|_| self.trace.is_received) {
            if self.trace.delivered_to == Some(address.folded()) {
                addresses.remove(account);
            } else {
                addresses.insert(*account, address.to_string());
            }
        }
        let mut message = self.clone();
        message.addresses = Arc::new(addresses);
        message
    }
}

impl MailStore {
    /// The address for each target's field. Empty if none needs one, or the cluster is not known to have the level.
    pub(crate) async fn addresses_of(&self, message: &Ingested, targets: &[DeliveryTarget]) -> Vec<Option<String>> {
        let addresses: Vec<_> = targets
            .iter()
            .map(|it| message.addresses.get(&it.account).cloned())
            .collect();
        if addresses.iter().all(Option::is_none) {
            return Vec::new();
        }
        match self.inner.groups.level().await {
            Ok(level) if level >= feature_level::DELIVERED_TO => addresses,
            _ => Vec::new(),
        }
    }

    /// The message with an account's field in a blob of its own.
    pub(crate) async fn with_field_in_blob(
        &self,
        message: &Ingested,
        account: AccountId,
    ) -> Result<Ingested, StoreError> {
        let edit = message.addresses.get(&account).map(|address| HeaderEdit::Prepend {
            name: "Delivered-To".to_owned(),
            value: address.clone(),
        });
        Ok(self.edit_header(message, edit.as_slice()).await?.addressed(&[]))
    }
}

impl AccountMail {
    /// For those of the emails whose blob lacks their `Delivered-To` field: its address.
    pub fn delivered_to(&self, ids: Vec<EmailId>) -> BoxFuture<'_, Result<BTreeMap<EmailId, String>, StoreError>> {
        Box::pin(async move {
            let (mut found, mut unknown) = (BTreeMap::new(), BTreeSet::new());
            for id in ids {
                let Some(key) = Key::in_id(id).filter(|key| !unknown.contains(key)) else {
                    continue;
                };
                if let Some(address) = self.recorded_address(key).await? {
                    found.insert(id, address);
                } else {
                    unknown.insert(key);
                }
            }
            Ok(found)
        })
    }

    /// A message's bytes, given those of its blob.
    pub(crate) async fn complete(&self, row: &MessageRow, blob: MessageBytes) -> Result<MessageBytes, StoreError> {
        let Some((key, length)) = missing_field(row, blob.size()) else {
            return Ok(blob);
        };
        Ok(blob.with_field(Box::pin(self.read_field(key, length)).await?))
    }

    async fn read_field(&self, key: Key, length: u64) -> Result<String, StoreError> {
        let mut address = self.recorded_address(key).await?;
        if address.is_none() {
            // The row may have come from a newer replica.
            self.sync().await?;
            address = self.recorded_address(key).await?;
        }
        let field = address.as_deref().map(delivered_to::field);
        Ok(field.filter(|field| field.len() as u64 == length).unwrap_or_else(|| {
            tracing::warn!(account = %self.account().id, "a Delivered-To field has no record, and is left blank");
            let blanks = usize::try_from(length)
                .unwrap_or(0)
                .saturating_sub(delivered_to::field("").len());
            delivered_to::field(&" ".repeat(blanks))
        }))
    }

    /// Whoever may read a message may read its address.
    async fn recorded_address(&self, key: Key) -> Result<Option<String>, StoreError> {
        let (cache, name) = (&self.store().inner.addresses.0, (self.account().id, key));
        let cached = cache.lock().get(&name).cloned();
        if cached.is_some() {
            return Ok(cached);
        }
        let Some(record) = self.unchecked().record(&key.record()).await? else {
            return Ok(None);
        };
        let address = String::from_utf8_lossy(&self.read_value(&record.value).await?).into_owned();
        cache
            .lock()
            .insert(name, address.clone(), address.len() + CACHE_ENTRY_BYTES);
        Ok(Some(address))
    }
}

/// A message's structure, given that of its blob.
pub(crate) fn complete_structure(row: &MessageRow, mut structure: Structure) -> Structure {
    if let Some((_, length)) = structure.root().and_then(|root| missing_field(row, root.end)) {
        for part in &mut structure.parts {
            part.header_start += if part.parent.is_some() { length } else { 0 };
            part.body_start += length;
            part.end += length;
        }
    }
    structure
}

/// The key and length of the field that a row has and its blob lacks.
fn missing_field(row: &MessageRow, blob_size: u64) -> Option<(Key, u64)> {
    let key = Key::in_id(row.email_id)?;
    (row.size > blob_size && delivered_to::is_size_of(row.size, blob_size)).then(|| (key, row.size - blob_size))
}
