//! The Sender Rewriting Scheme: forwarded mail leaves under an address of ours, so that it passes SPF.
//!
//! `ann@example.net` becomes `SRS0=HASH=TT=example.net=ann@example.org`. `TT` is the day, and `HASH` a MAC under a
//! secret of our domain, without which anyone could relay through such addresses. A sender that is an SRS address
//! itself is wrapped like any other. Case is ignored, because some servers change it.

use admin_types::settings::{ON, SRS};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use core_types::{Address, BoxFuture, Domain, Entropy, UnixMillis};
use directory::{Directory, LookupError, RecordError, RecordType};
use ring::hmac;
use serde::{Deserialize, Serialize};
use state::records::{MergePolicy, Scope};

use crate::origin::{enclosing_domain, own_domain, quoted_address};

const TAG: &str = "SRS0";
/// Days for which an address takes bounces: longer than our queue and the next one keep a message.
const VALID_DAYS: u64 = 21;
const DAY_MILLIS: u64 = 24 * 3600 * 1000;
const BASE32: &[u8; 32] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZ234567";
/// 40 bits. Each guess costs a RCPT command.
const HASH_CHARS: usize = 8;

/// The SRS secret of a domain.
#[derive(Default, Serialize, Deserialize)]
pub struct Secret {
    key: String,
}

impl RecordType for Secret {
    const KIND: &'static str = "srs";
    const POLICY: MergePolicy = MergePolicy::NeedsQuorum;
}

/// The sender under which a message from elsewhere is forwarded; `None` if SRS is off or not possible.
///
/// The new address is in `forwarder`, the domain that the message was sent to, if that is known and ours, and else in
/// the domain of `hostname`. It depends on the time of arrival, so that greylisting sees one sender at all attempts.
///
/// # Errors
/// [`RecordError`], if the directory cannot be read.
pub async fn rewrite(
    directory: &Directory,
    sender: &Address,
    forwarder: Option<&str>,
    hostname: &str,
    arrived: UnixMillis,
) -> Result<Option<Address>, RecordError> {
    let setting = directory.query(|reader| reader.setting(SRS.name)).await?;
    if setting.as_deref() != Some(ON) {
        return Ok(None);
    }
    let Some(domain) = forwarding_domain(directory, forwarder, hostname).await? else {
        return Ok(None);
    };
    let Some(key) = key(directory, &domain).await? else {
        return Ok(None);
    };
    let original = format!("{}={}", sender.domain, sender.local_part.as_str());
    let day = arrived.0 / DAY_MILLIS;
    let local_part = format!("{TAG}={}={}={original}", hash(&key, day, &original), stamp(day));
    // NFC can merge `=` with a combining mark after it. Such an address would take no bounces.
    Ok(quoted_address(&local_part, domain.as_str()).filter(|address| address.local_part.as_str() == local_part))
}

/// The local domain that answers for forwarded mail: that of `forwarder`, or else that of `hostname`.
///
/// # Errors
/// [`LookupError`].
pub async fn forwarding_domain(
    directory: &Directory,
    forwarder: Option<&str>,
    hostname: &str,
) -> Result<Option<Domain>, LookupError> {
    match enclosing_domain(directory, forwarder.unwrap_or_default()).await? {
        None => own_domain(directory, hostname).await,
        found => Ok(found),
    }
}

/// The sender behind an address that [`rewrite`] made and that has not expired; `None` for every other address.
///
/// # Errors
/// [`RecordError`], if the directory cannot be read.
pub fn reverse<'a>(
    directory: &'a Directory,
    address: &'a Address,
    now: UnixMillis,
) -> BoxFuture<'a, Result<Option<Address>, RecordError>> {
    Box::pin(async move {
        let parts: Vec<&str> = address.local_part.as_str().splitn(4, '=').collect();
        let [tag, given, stamped, original] = parts.as_slice() else {
            return Ok(None);
        };
        if !tag.eq_ignore_ascii_case(TAG) {
            return Ok(None);
        }
        // Tomorrow counts too, since the clocks of nodes differ.
        let today = now.0 / DAY_MILLIS;
        let day = (today.saturating_sub(VALID_DAYS)..=today + 1).find(|day| stamp(*day).eq_ignore_ascii_case(stamped));
        let (Some(day), Some(key)) = (day, key(directory, &address.domain).await?) else {
            return Ok(None);
        };
        // Comparing MACs of the two takes a time that says nothing about the right hash.
        let expected = hmac::sign(&key, hash(&key, day, original).as_bytes());
        if hmac::verify(&key, given.to_ascii_uppercase().as_bytes(), expected.as_ref()).is_err() {
            return Ok(None);
        }
        let sender = original.split_once('=');
        Ok(sender.and_then(|(domain, local_part)| quoted_address(local_part, domain)))
    })
}

/// Gives a domain its secret, unless it has one.
pub(crate) async fn make_secret(
    directory: &Directory,
    entropy: &dyn Entropy,
    domain: &Domain,
) -> Result<(), RecordError> {
    let scope = Scope::Domain(domain.clone());
    let mut secret = directory.load::<Secret>(&scope, "").await?;
    if !secret.value.key.is_empty() {
        return Ok(());
    }
    secret.value.key = STANDARD.encode(entropy.bytes::<32>());
    directory.save(&scope, secret).await
}

async fn key(directory: &Directory, domain: &Domain) -> Result<Option<hmac::Key>, RecordError> {
    let Secret { key } = directory.load(&Scope::Domain(domain.clone()), "").await?.value;
    Ok((!key.is_empty()).then(|| hmac::Key::new(hmac::HMAC_SHA256, key.as_bytes())))
}

/// It covers the whole day number, so that an address does not come back to life when its stamp repeats.
fn hash(key: &hmac::Key, day: u64, original: &str) -> String {
    let mac = hmac::sign(key, format!("{day}={}", original.to_lowercase()).as_bytes());
    let digits = mac.as_ref().iter().take(HASH_CHARS);
    digits.map(|byte| digit(u64::from(*byte))).collect()
}

fn stamp(day: u64) -> String {
    String::from_iter([digit(day >> 5), digit(day)])
}

/// The lowest five bits in base32.
fn digit(bits: u64) -> char {
    BASE32.get((bits % 32) as usize).copied().map_or('A', char::from)
}
