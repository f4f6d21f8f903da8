//! Short forms of long state strings (RFC 8620 5.1). See `docs/design/jmap.md`.
//!
//! A short form is `~`, then the hash of a *baseline* and the state compressed with that baseline as the dictionary.
//! A baseline is an earlier state, kept in a record of the user's account. So every node can expand a short form.
//! Not here: what a state means. Its own checksum rejects a wrong expansion.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use core_types::limits::{RECORD_INLINE_BYTES_MAX, RETENTION};
use core_types::{BoxFuture, LruCache, feature_level, hex};
use mailstore::{AccountMail, StoreError};
use parking_lot::Mutex;
use state::Refusal;
use state::records::{Expected, MergePolicy, RecordChange, RecordKey, Value};

/// Shortens and expands states. A node has one.
pub struct ShortStates {
    /// The latest short forms, by the hash of user, series and state.
    recent: Mutex<LruCache<[u8; 32], String>>,
}

type Hash = [u8; 8];

/// A series' baselines with the times at which they were made, the oldest first.
struct Head {
    expected: Expected,
    baselines: Vec<(Hash, u64)>,
}

impl Default for ShortStates {
    fn default() -> Self {
        Self {
            recent: Mutex::new(LruCache::new(CACHE_BYTES)),
        }
    }
}

impl ShortStates {
    /// Whether [`Self::shorten`] would do anything.
    #[must_use]
    pub fn is_long(state: &str) -> bool {
        state.len() > PLAIN_BYTES_MAX
    }

    /// Whether [`Self::expand`] would do anything.
    #[must_use]
    pub fn is_short(state: &str) -> bool {
        state.starts_with('~')
    }

    /// A state for the user who owns `own`. Those of one `series` resemble each other. If the state `is_current`, it
    /// may become a baseline. After any failure the result is only longer.
    pub fn shorten<'a>(
        &'a self,
        own: &'a AccountMail,
        series: &'a str,
        state: &'a str,
        is_current: bool,
    ) -> BoxFuture<'a, String> {
        Box::pin(async move {
            if !Self::is_long(state) {
                return state.to_owned();
            }
            let key = blake3::hash(&[&own.account().id.0, series.as_bytes(), b" ", state.as_bytes()].concat()).into();
            let known = self.recent.lock().get(&key).cloned();
            if let Some(known) = known {
                return known;
            }
            let (own, bytes, mut short) = (own.unchecked(), to_bytes(state), None);
            let found = tokio::time::timeout(TIMEOUT, find_short(&own, series, &bytes, is_current, &mut short)).await;
            let short = short.filter(|short| short.len() < state.len());
            let short = short.unwrap_or_else(|| state.to_owned());
            if is_current && matches!(found, Ok(Ok(()))) {
                let weight = short.len() + CACHE_ENTRY_BYTES;
                self.recent.lock().insert(key, short.clone(), weight);
            }
            short
        })
    }

    /// The inverse of [`Self::shorten`]. A text that cannot be expanded is returned as it is, and is no valid state.
    pub fn expand<'a>(own: &'a AccountMail, text: &'a str) -> BoxFuture<'a, Result<String, StoreError>> {
        Box::pin(async move {
            let bytes = text.strip_prefix('~').and_then(|it| URL_SAFE_NO_PAD.decode(it).ok());
            let Some((hash, frame)) = bytes.as_deref().and_then(<[u8]>::split_first_chunk) else {
                return Ok(text.to_owned());
            };
            let baseline = read_baseline(&own.unchecked(), *hash).await?;
            let state = baseline.and_then(|baseline| decompress(&baseline, frame));
            Ok(state.unwrap_or_else(|| text.to_owned()))
        })
    }
}

/// Leaves the best form so far in `short`.
async fn find_short(
    own: &AccountMail,
    series: &str,
    bytes: &[u8],
    is_current: bool,
    short: &mut Option<String>,
) -> Result<(), StoreError> {
    let level = own.store().groups().level().await?;
    if level < feature_level::SHORT_STATES {
        return Err(StoreError::Unavailable("older nodes cannot expand states".to_owned()));
    }
    let mut backoff = own.store().directory().backoff();
    loop {
        let (head, now) = (Head::read(own, series).await?, own.store().clock().now().0);
        if let Some((hash, _)) = head.baselines.last() {
            let baseline = read_baseline(own, *hash).await?;
            *short = baseline.and_then(|baseline| compress(*hash, &baseline, bytes));
        }
        let is_good = short.as_ref().is_some_and(|short| short.len() <= SHORT_BYTES_MAX);
        if is_good || !is_current || bytes.len() > RECORD_INLINE_BYTES_MAX || !head.allows_another(now) {
            return Ok(());
        }
        let hash = blake3::hash(&[series.as_bytes(), bytes].concat());
        let hash = hash.as_bytes().first_chunk().copied().unwrap_or_default();
        match own.change_records(head.changes(series, hash, bytes, now)).await {
            // Another request was first, perhaps at another node.
            Err(StoreError::Refused(Refusal::RecordConflict(_))) if backoff.wait().await => own.sync().await?,
            written => return written.map(|_| *short = compress(hash, bytes, bytes)),
        }
    }
}

impl Head {
    async fn read(own: &AccountMail, series: &str) -> Result<Self, StoreError> {
        let Some(record) = own.record(&RecordKey::new(KIND, series)).await? else {
            return Ok(Self {
                expected: Expected::Absent,
                baselines: Vec::new(),
            });
        };
        let bytes = own.read_value(&record.value).await?;
        let pairs = bytes.as_chunks::<8>().0.as_chunks().0.iter();
        Ok(Self {
            expected: Expected::Version(record.version),
            baselines: pairs.map(|[hash, time]| (*hash, u64::from_le_bytes(*time))).collect(),
        })
    }

    /// The baselines that a successor replaced before the retention time. They come first.
    fn expired_count(&self, now: u64) -> usize {
        let is_old = |time: u64| Duration::from_millis(now.saturating_sub(time)) > RETENTION;
        self.baselines
            .iter()
            .skip(1)
            .take_while(|(_, time)| is_old(*time))
            .count()
    }

    /// The more baselines there are, the longer the next one waits.
    fn allows_another(&self, now: u64) -> bool {
        let count = (self.baselines.len() - self.expired_count(now)).saturating_sub(FREE_BASELINES);
        let last = self.baselines.last().map_or(0, |(_, time)| *time);
        now.abs_diff(last) >= count as u64 * BASELINE_WAIT_MILLIS
    }

    fn changes(mut self, series: &str, hash: Hash, bytes: &[u8], now: u64) -> Vec<RecordChange> {
        let policy = MergePolicy::NeedsQuorum;
        let put = |key, expected, bytes| RecordChange {
            enforce_quota: false,
            ..RecordChange::put(key, expected, Value::Bytes(bytes), policy)
        };
        let expired = self.baselines.drain(..self.expired_count(now));
        let delete = |(old, _)| RecordChange::delete(baseline_key(old), Expected::Any, policy);
        let mut changes = Vec::from_iter(expired.filter(|(old, _)| *old != hash).map(delete));
        self.baselines.retain(|(old, _)| *old != hash);
        self.baselines.push((hash, now));
        let head = self
            .baselines
            .iter()
            .flat_map(|(hash, time)| [*hash, time.to_le_bytes()]);
        changes.push(put(
            RecordKey::new(KIND, series),
            self.expected,
            head.flatten().collect(),
        ));
        changes.push(put(baseline_key(hash), Expected::Any, bytes.to_vec()));
        changes
    }
}

fn baseline_key(hash: Hash) -> RecordKey {
    RecordKey::new(KIND, &hex::encode(&hash))
}

async fn read_baseline(own: &AccountMail, hash: Hash) -> Result<Option<Vec<u8>>, StoreError> {
    match own.record(&baseline_key(hash)).await? {
        Some(record) => own.read_value(&record.value).await.map(Some),
        None => Ok(None),
    }
}

fn compress(hash: Hash, baseline: &[u8], bytes: &[u8]) -> Option<String> {
    let mut compressor = zstd::bulk::Compressor::with_dictionary(ZSTD_LEVEL, baseline).ok()?;
    let short = [&hash[..], &compressor.compress(bytes).ok()?].concat();
    (bytes.len() <= STATE_BYTES_MAX).then(|| format!("~{}", URL_SAFE_NO_PAD.encode(short)))
}

fn decompress(baseline: &[u8], frame: &[u8]) -> Option<String> {
    let size = usize::try_from(zstd::zstd_safe::get_frame_content_size(frame).ok()??).ok()?;
    let mut decompressor = zstd::bulk::Decompressor::with_dictionary(baseline).ok()?;
    from_bytes(&decompressor.decompress(frame, size.min(STATE_BYTES_MAX)).ok()?)
}

/// Decodes the parts between dots that are base64, in which one more byte would change all later characters. Each
/// part is a mark whether it was (1), its length (4) and its bytes.
fn to_bytes(state: &str) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(state.len());
    for part in state.split('.') {
        let decoded = URL_SAFE_NO_PAD.decode(part).ok();
        let content = decoded.as_deref().unwrap_or(part.as_bytes());
        bytes.push(decoded.is_some().into());
        bytes.extend(u32::try_from(content.len()).unwrap_or(u32::MAX).to_le_bytes());
        bytes.extend_from_slice(content);
    }
    bytes
}

fn from_bytes(mut bytes: &[u8]) -> Option<String> {
    let mut parts = Vec::new();
    while let Some((is_base64, rest)) = bytes.split_first() {
        let (length, rest) = rest.split_first_chunk()?;
        let (content, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
        parts.push(match is_base64 {
            0 => std::str::from_utf8(content).ok()?.to_owned(),
            _ => URL_SAFE_NO_PAD.encode(content),
        });
        bytes = rest;
    }
    Some(parts.join("."))
}

/// The kind of the records: a baseline under its hash, and a head under the name of its series.
const KIND: &str = "jmap-state";
/// Up to this length a state is given out as it is. Reason: an account with few mailboxes needs no records.
const PLAIN_BYTES_MAX: usize = 1024;
/// A longer short form leads to a new baseline.
const SHORT_BYTES_MAX: usize = 256;
/// What a client can have expanded. Cost: this much memory.
const STATE_BYTES_MAX: usize = 256 * 1024;
/// Beyond these, each baseline of a series delays the next one by the time below. So about 60 are kept at most.
const FREE_BASELINES: usize = 16;
const BASELINE_WAIT_MILLIS: u64 = 15 * 60 * 1000;
/// How long a response waits for the records.
const TIMEOUT: Duration = Duration::from_secs(1);
const ZSTD_LEVEL: i32 = 3;
const CACHE_BYTES: usize = 1024 * 1024;
const CACHE_ENTRY_BYTES: usize = 160;
