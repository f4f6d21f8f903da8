//! The ids by which an account recognises duplicate messages (RFC 7352) and senders that have had a reply (RFC 5230).
//!
//! The ids are spread over 256 records by their first byte. A write drops that record's expired ids, so an account's ids
//! are bounded without any background work. Each id is stored with the GUID of the delivery that recorded it, so that
//! a repeated attempt does not take its own id for another's.

use std::collections::BTreeMap;
use std::time::Duration;

use core_types::{MessageGuid, UnixMillis};
use directory::{Account, RecordType};
use serde::{Deserialize, Serialize};
use state::Refusal;
use state::records::MergePolicy;

use super::TrackedId;
use crate::{MailStore, StoreError};

/// Ids of one sort in one record. An account has at most 256 times as many.
const IDS_PER_RECORD_MAX: usize = 32;
/// How long a finished delivery waits for its `duplicate` ids to be recorded.
const RECORD_TIMEOUT: Duration = Duration::from_secs(3);

type Ids = BTreeMap<String, Entry>;

/// The recorded ids of duplicates and vacation replies.
#[derive(Default, Serialize, Deserialize)]
pub struct Bucket {
    duplicates: Ids,
    replies: Ids,
}

#[derive(Serialize, Deserialize)]
struct Entry {
    delivery: String,
    expires: UnixMillis,
}

impl RecordType for Bucket {
    const KIND: &'static str = "delivery-ids";
    const POLICY: MergePolicy = MergePolicy::IslandWins;
    const ENFORCE_QUOTA: bool = false;
}

impl MailStore {
    /// Whether a delivery other than `delivery` has recorded the id, and it has not expired. Sync the account first.
    ///
    /// # Errors
    /// [`StoreError`].
    pub async fn has_seen(&self, account: &Account, id: [u8; 16], delivery: MessageGuid) -> Result<bool, StoreError> {
        let (name, key) = names(id);
        let bucket = self.account(account).load::<Bucket>(&name).await?.value;
        let entry = bucket.duplicates.get(&key).or_else(|| bucket.replies.get(&key));
        Ok(entry.is_some_and(|it| it.expires > self.clock().now() && it.delivery != delivery.to_string()))
    }

    /// Records the ids of a message that has been delivered. A failure only lets a duplicate through (RFC 7352 3).
    pub(super) async fn record_duplicates(&self, account: &Account, ids: &[TrackedId], delivery: MessageGuid) {
        let record = async {
            for tracked in ids {
                let change = |bucket: &mut Bucket, key: &str| {
                    add_duplicate(&mut bucket.duplicates, key, entry(*tracked, delivery));
                    None
                };
                self.change_bucket(account, tracked.id, change).await?;
            }
            Ok::<_, StoreError>(())
        };
        let error = match tokio::time::timeout(RECORD_TIMEOUT, record).await {
            Ok(Ok(())) => return,
            Ok(Err(error)) => error.to_string(),
            Err(error) => error.to_string(),
        };
        tracing::warn!(account = %account.id, error, "cannot record the ids of a Sieve duplicate test");
    }

    /// Whether this delivery may send the reply: it is the first to record the id. A full record allows no reply, which
    /// bounds the replies to a flood of senders.
    pub(super) async fn claim_reply(
        &self,
        account: &Account,
        tracked: TrackedId,
        delivery: MessageGuid,
    ) -> Result<bool, StoreError> {
        let change = |bucket: &mut Bucket, key: &str| match bucket.replies.get(key) {
            Some(known) => Some(known.delivery == delivery.to_string()),
            None if bucket.replies.len() >= IDS_PER_RECORD_MAX => Some(false),
            None => {
                bucket.replies.insert(key.to_owned(), entry(tracked, delivery));
                None
            }
        };
        match self.change_bucket(account, tracked.id, change).await {
            Err(StoreError::Refused(Refusal::Limit(_))) => Ok(false),
            claimed => claimed,
        }
    }

    /// Changes the record of an id and returns true. If `change` has a result, returns that and writes nothing.
    async fn change_bucket(
        &self,
        account: &Account,
        id: [u8; 16],
        change: impl Fn(&mut Bucket, &str) -> Option<bool> + Send + Sync,
    ) -> Result<bool, StoreError> {
        let (mail, (name, key)) = (self.account(account), names(id));
        mail.sync().await?;
        let attempt = || async {
            let (mut bucket, now) = (mail.load::<Bucket>(&name).await?, self.clock().now());
            bucket.value.duplicates.retain(|_, entry| entry.expires > now);
            bucket.value.replies.retain(|_, entry| entry.expires > now);
            if let Some(result) = change(&mut bucket.value, &key) {
                return Ok(result);
            }
            mail.save(bucket).await.map(|_| true)
        };
        mail.retry(attempt).await
    }
}

/// Adds or renews an id. In a full record it replaces the one that expires first.
fn add_duplicate(ids: &mut Ids, key: &str, new: Entry) {
    if let Some(known) = ids.get_mut(key) {
        known.expires = new.expires;
        return;
    }
    if ids.len() >= IDS_PER_RECORD_MAX
        && let Some(first) = ids.iter().min_by_key(|(_, it)| it.expires).map(|(key, _)| key.clone())
    {
        ids.remove(&first);
    }
    ids.insert(key.to_owned(), new);
}

fn entry(tracked: TrackedId, delivery: MessageGuid) -> Entry {
    Entry {
        delivery: delivery.to_string(),
        expires: tracked.expires,
    }
}

/// The name of an id's record, and its key there.
fn names(id: [u8; 16]) -> (String, String) {
    let [first, ..] = id;
    (format!("{first:02x}"), format!("{:032x}", u128::from_be_bytes(id)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestStore;

    #[tokio::test(start_paused = true)]
    async fn ids_are_bounded_expire_and_are_not_seen_by_their_own_delivery() {
        let test = TestStore::new(1).await;
        let (store, account, now) = (&test.store, &test.accounts[0], test.store.clock().now());
        let (own, other) = (MessageGuid([1; 16]), MessageGuid([2; 16]));
        // All in one record.
        let id = |number: u64| TrackedId {
            id: u128::from(number).to_be_bytes(),
            expires: now.saturating_add(1000 + number),
        };
        let ids: Vec<_> = (0..=32).map(id).collect();
        store.record_duplicates(account, &ids, own).await;
        let seen = async |number, delivery| store.has_seen(account, id(number).id, delivery).await.unwrap();
        assert_eq!((seen(0, other).await, seen(1, other).await), (false, true));
        assert!(!seen(1, own).await);

        let claim = async |number, delivery| store.claim_reply(account, id(number), delivery).await.unwrap();
        for number in 100..132 {
            assert!(claim(number, own).await);
        }
        assert_eq!((claim(100, own).await, claim(100, other).await), (true, false));
        assert!(!claim(132, other).await, "the record is full");
        test.clock.advance(2000);
        assert!(!seen(1, other).await && claim(5000, other).await);
        let bucket = store.account(account).load::<Bucket>("00").await.unwrap().value;
        assert_eq!((bucket.duplicates.len(), bucket.replies.len()), (0, 1));
    }
}
