//! Parsed private keys, so that a message does not pay for decoding and validating an RSA key.
//!
//! The directory is still read for each message, and an entry counts only for the stored keys that it was made from. So
//! the cache is never stale, and all nodes of a process can share it.

use std::sync::{Arc, LazyLock};

use core_types::{Domain, LruCache};
use parking_lot::Mutex;

use super::SigningKeys;
use super::pair::Pair;

/// Domains whose keys are kept. Cost: about 6 KiB each.
const DOMAINS_MAX: usize = 1024;

static PARSED: LazyLock<Mutex<LruCache<Domain, (Pair, SigningKeys)>>> =
    LazyLock::new(|| Mutex::new(LruCache::new(DOMAINS_MAX)));

/// The keys of a domain's active pair; `None` if they are corrupt.
pub(super) fn signing_keys(domain: &Domain, pair: Pair) -> Option<SigningKeys> {
    let mut parsed = PARSED.lock();
    if let Some((_, keys)) = parsed.get(domain).filter(|(known, _)| *known == pair) {
        return Some(Arc::clone(keys));
    }
    let keys = SigningKeys::from(pair.signing_keys()?);
    parsed.insert(domain.clone(), (pair, Arc::clone(&keys)), 1);
    Some(keys)
}
