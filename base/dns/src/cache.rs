//! The answers of one name server, kept for their TTL.
//!
//! hickory's own cache counts entries and not bytes. Strangers choose the names that are looked up, and with answers of
//! 64 KiB they could fill gigabytes.

use std::time::Duration;

use core_types::LruCache;
use hickory_proto::rr::{Name, RData, RecordType};
use hickory_proto::serialize::binary::BinEncodable;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::{Answer, DnsError};

/// Answers that are kept.
const ENTRIES_MAX: usize = 8192;
/// Memory for the records of one answer, estimated. A larger answer is not kept.
const ANSWER_BYTES_MAX: usize = 4096;
/// The longest time for which an answer is kept.
const TTL_MAX: Duration = Duration::from_secs(24 * 3600);

/// The name in lower case, and the type.
type Question = (String, RecordType);

struct Entry {
    expires: Instant,
    /// `None` if the name does not exist.
    records: Option<Vec<RData>>,
}

/// See the module.
pub(crate) struct Cache(Mutex<LruCache<Question, Entry>>);

impl Default for Cache {
    fn default() -> Self {
        Self(Mutex::new(LruCache::new(ENTRIES_MAX)))
    }
}

impl Cache {
    pub(crate) fn get(&self, name: &Name, kind: RecordType) -> Option<Result<Answer, DnsError>> {
        let question = question(name, kind);
        let mut entries = self.0.lock();
        let entry = entries.get(&question)?;
        let ttl = entry.expires.saturating_duration_since(Instant::now());
        let answer = entry.records.clone().map(|records| Answer { records, ttl });
        (!ttl.is_zero()).then_some(answer.ok_or(DnsError::NoSuchName))
    }

    pub(crate) fn remove(&self, name: &Name, kind: RecordType) {
        self.0.lock().remove(&question(name, kind));
    }

    pub(crate) fn clear(&self) {
        *self.0.lock() = LruCache::new(ENTRIES_MAX);
    }

    /// `records` is `None` if the name does not exist.
    pub(crate) fn insert(&self, name: &Name, kind: RecordType, records: Option<&[RData]>, ttl: Duration) {
        let mut sizes = records.unwrap_or_default().iter().map(|record| {
            // Each string of a TXT record is an allocation of its own.
            let strings = match record {
                RData::TXT(text) => text.txt_data.len(),
                _ => 0,
            };
            Some(size_of::<RData>() + 32 * strings + record.to_bytes().ok()?.len())
        });
        let room = sizes.try_fold(ANSWER_BYTES_MAX, |room, size| room.checked_sub(size?));
        if ttl.is_zero() || room.is_none() {
            return;
        }
        let entry = Entry {
            expires: Instant::now() + ttl.min(TTL_MAX),
            records: records.map(<[RData]>::to_vec),
        };
        let mut entries = self.0.lock();
        entries.insert(question(name, kind), entry, 1);
    }
}

fn question(name: &Name, kind: RecordType) -> Question {
    (name.to_ascii().to_ascii_lowercase(), kind)
}

#[cfg(test)]
mod tests {
    use hickory_proto::rr::rdata::A;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_bounded_number_of_small_answers_is_kept_and_only_for_their_ttl() {
        let (cache, kind, ttl) = (Cache::default(), RecordType::A, Duration::from_secs(60));
        let name = |text: &str| Name::from_ascii(text).unwrap();
        let records = vec![RData::A(A::new(192, 0, 2, 1)); 4000];
        cache.insert(&name("huge"), kind, Some(&records), ttl);
        cache.insert(&name("small"), kind, Some(&records[..8]), ttl);
        cache.insert(&name("gone"), kind, None, ttl * 2);
        assert_eq!(cache.get(&name("huge"), kind), None);
        assert_eq!(cache.get(&name("small"), RecordType::MX), None);
        assert_eq!(cache.get(&name("Small"), kind).unwrap().unwrap().records.len(), 8);
        tokio::time::advance(ttl).await;
        assert_eq!(cache.get(&name("small"), kind), None);
        assert_eq!(cache.get(&name("gone"), kind), Some(Err(DnsError::NoSuchName)));
        (0..ENTRIES_MAX).for_each(|number| cache.insert(&name(&format!("n{number}")), kind, None, ttl));
        assert!(cache.0.lock().iter().len() <= ENTRIES_MAX);
    }
}
