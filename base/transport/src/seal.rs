//! The second encryption: requests between sites, and their answers, are sealed from the asker to who answers with a key of the organisation.
//!
//! TLS ends at each node on the way; this does not, and the keys of TLS do not open it. Each message has a key of its own, drawn from the
//! organisation's, both nodes and random octets, so that nobody has to count nonces; that of an answer is drawn from its request's.
//! ChaCha20-Poly1305 (RFC 8439). `docs/design/formats.md` has the layout.
//!
//! Keys travel in the directory, which itself comes this way. So a node that lacks a key says which ones it has, and is asked with the newest
//! of these.
//!
//! Not here: where keys come from ([`crate::Peers`]); a defence against a request that is played again, which TLS is.

use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use core_types::limits::{FRAME_BYTES_MAX, SEAL_KEYS_MAX};
use core_types::{Entropy, NodeId};
use parking_lot::Mutex;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, MAX_TAG_LEN, NONCE_LEN, Nonce, UnboundKey};
use tokio::time::Instant;

use crate::frame::Status;
use crate::rpc::ServiceId;

/// Names a key by what it is: two sides of a recovery may have given one version to different ones.
type KeyId = [u8; 8];
type Salt = [u8; 24];

/// A key of the organisation. Its `Debug` shows nothing of the secret.
#[derive(Clone)]
pub struct SealKey {
    id: KeyId,
    secret: [u8; 32],
}

impl SealKey {
    /// Of 256 random bits.
    #[must_use]
    pub fn new(secret: [u8; 32]) -> Self {
        let hash = blake3::derive_key("everpost seal key id 1", &secret);
        let id = hash.first_chunk().copied().unwrap_or_default();
        Self { id, secret }
    }
}

impl std::fmt::Debug for SealKey {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_tuple("SealKey").field(&self.id).finish_non_exhaustive()
    }
}

/// The keys that another node last reported.
#[derive(Default)]
pub(crate) struct PeerKeys(Mutex<Option<(Instant, Vec<KeyId>)>>);

impl PeerKeys {
    pub(crate) fn hear(&self, ids: Vec<KeyId>) {
        *self.0.lock() = Some((Instant::now(), ids));
    }

    /// The newest of ours that it may have. One that had none of them may have just started.
    pub(crate) fn best_of<'k>(&self, ours: &'k [SealKey]) -> Option<&'k SealKey> {
        let heard = self.0.lock();
        let lately = heard.as_ref().filter(|(at, _)| at.elapsed() < HEARD_FOR);
        let common = lately.and_then(|(_, ids)| ours.iter().rfind(|key| ids.contains(&key.id)));
        common.or_else(|| ours.last())
    }
}

/// One request and its answer, at either end.
pub(crate) struct Exchange {
    id: KeyId,
    salt: Salt,
    secret: [u8; 32],
}

/// Why a request could not be decrypted.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum DecryptError {
    /// Its key is not known here.
    OtherKey,
    /// It was changed, or is from or for another node.
    Broken,
}

/// What comes back.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Response {
    Opened(Status, Bytes),
    /// Nothing was done; it has these keys.
    OtherKeys(Vec<KeyId>),
}

impl Exchange {
    /// For one request of the first node to the second.
    pub(crate) fn begin(key: &SealKey, nodes: (NodeId, NodeId), entropy: &dyn Entropy) -> Self {
        Self::of(key, nodes, entropy.bytes())
    }

    fn of(key: &SealKey, (from, to): (NodeId, NodeId), salt: Salt) -> Self {
        let secret = drawn(&key.secret, &[&from.0.to_le_bytes(), &to.0.to_le_bytes(), &salt]);
        Self {
            id: key.id,
            salt,
            secret,
        }
    }

    /// `None` when it would not fit into a frame.
    pub(crate) fn seal_request(&self, service: ServiceId, body: &[u8]) -> Option<Bytes> {
        let head = [&[VERSION][..], &self.id, &self.salt].concat();
        seal(&drawn(&self.secret, &[b"request"]), head, service.0, body)
    }

    pub(crate) fn open_request(
        keys: &[SealKey],
        nodes: (NodeId, NodeId),
        mut sealed: Bytes,
    ) -> Result<(Self, ServiceId, Bytes), DecryptError> {
        let (Some([VERSION]), Some(id), Some(salt)) = (take(&mut sealed), take::<8>(&mut sealed), take(&mut sealed))
        else {
            return Err(DecryptError::Broken);
        };
        let key = keys.iter().rfind(|key| key.id == id).ok_or(DecryptError::OtherKey)?;
        let exchange = Self::of(key, nodes, salt);
        let (service, body) = open(&drawn(&exchange.secret, &[b"request"]), sealed).ok_or(DecryptError::Broken)?;
        Ok((exchange, ServiceId(service), body))
    }

    /// `None` when it would not fit into a frame.
    pub(crate) fn seal_answer(&self, status: Status, body: &[u8], entropy: &dyn Entropy) -> Option<Bytes> {
        // A request that comes by two ways has two answers.
        let salt: Salt = entropy.bytes();
        let head = [&[VERSION, SEALED][..], &salt].concat();
        seal(&drawn(&self.secret, &[b"answer", &salt]), head, status.number(), body)
    }

    /// `None` when it is no answer to this request.
    pub(crate) fn open_answer(&self, mut sealed: Bytes) -> Option<Response> {
        match take(&mut sealed)? {
            [VERSION, SEALED] => {
                let salt: Salt = take(&mut sealed)?;
                let (status, body) = open(&drawn(&self.secret, &[b"answer", &salt]), sealed)?;
                Some(Response::Opened(Status::of_number(status).ok()?, body))
            }
            [VERSION, OTHER_KEYS] => {
                let ids = std::iter::from_fn(|| take(&mut sealed));
                Some(Response::OtherKeys(ids.take(SEAL_KEYS_MAX).collect()))
            }
            _ => None,
        }
    }
}

/// The answer of who has only these keys.
pub(crate) fn other_keys(keys: &[SealKey]) -> Bytes {
    let ids = keys.iter().flat_map(|key| key.id);
    [VERSION, OTHER_KEYS].into_iter().chain(ids).collect()
}

fn drawn(secret: &[u8; 32], parts: &[&[u8]]) -> [u8; 32] {
    let mut hasher = blake3::Hasher::new_keyed(secret);
    for part in parts {
        hasher.update(part);
    }
    hasher.finalize().into()
}

/// The cipher of a key that seals one message only.
fn cipher(key: &[u8; 32]) -> Option<(LessSafeKey, Nonce)> {
    let key = UnboundKey::new(&CHACHA20_POLY1305, key).ok()?;
    Some((LessSafeKey::new(key), Nonce::assume_unique_for_key([0; NONCE_LEN])))
}

/// Adds a number and a body, sealed, to what stays open.
fn seal(key: &[u8; 32], mut message: Vec<u8>, number: u16, body: &[u8]) -> Option<Bytes> {
    let ((cipher, nonce), head) = (cipher(key)?, message.len());
    message.reserve_exact(size_of::<u16>() + body.len() + MAX_TAG_LEN);
    message.extend_from_slice(&number.to_le_bytes());
    message.extend_from_slice(body);
    let tag = cipher.seal_in_place_separate_tag(nonce, Aad::empty(), message.get_mut(head..)?);
    message.extend_from_slice(tag.ok()?.as_ref());
    (message.len() as u64 <= FRAME_BYTES_MAX).then(|| message.into())
}

fn open(key: &[u8; 32], sealed: Bytes) -> Option<(u16, Bytes)> {
    let ((cipher, nonce), mut message) = (cipher(key)?, BytesMut::from(sealed));
    let length = cipher.open_in_place(nonce, Aad::empty(), &mut message).ok()?.len();
    message.truncate(length);
    let mut body = message.freeze();
    Some((u16::from_le_bytes(take(&mut body)?), body))
}

fn take<const LENGTH: usize>(bytes: &mut Bytes) -> Option<[u8; LENGTH]> {
    let first = *bytes.first_chunk()?;
    bytes.advance(LENGTH);
    Some(first)
}

const VERSION: u8 = 1;
const SEALED: u8 = 0;
const OTHER_KEYS: u8 = 1;
/// For how long an older key is used with a node that lacked the newest. Reason: it mostly gets it within a moment, and each try in vain costs
/// a round trip.
const HEARD_FOR: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Seeded;

    const NODES: (NodeId, NodeId) = (NodeId(1), NodeId(4));
    const TEXT: &[u8] = b"Subject: the figures";

    fn spoilt(bytes: &Bytes) -> impl Iterator<Item = Bytes> {
        let flipped = (0..bytes.len()).map(|at| {
            let mut changed = bytes.to_vec();
            changed[at] ^= 4;
            changed.into()
        });
        flipped.chain((0..bytes.len()).map(|end| bytes.slice(..end)))
    }

    #[test]
    fn a_request_opens_only_whole_with_its_key_and_between_its_nodes() {
        let keys = [SealKey::new([1; 32])];
        let exchange = Exchange::begin(&keys[0], NODES, &Seeded::new(1));
        let sealed = exchange.seal_request(ServiceId::STORE, TEXT).unwrap();
        assert!(!sealed.windows(7).any(|part| part == b"Subject"));
        let opened = |keys: &[SealKey], nodes, sealed| {
            Exchange::open_request(keys, nodes, sealed).map(|(_, service, body)| (service, body))
        };
        assert_eq!(
            opened(&keys, NODES, sealed.clone()),
            Ok((ServiceId::STORE, TEXT.into()))
        );
        assert_eq!(
            opened(&[SealKey::new([2; 32])], NODES, sealed.clone()),
            Err(DecryptError::OtherKey)
        );
        for nodes in [(NodeId(4), NodeId(1)), (NodeId(2), NodeId(4)), (NodeId(1), NodeId(5))] {
            assert_eq!(opened(&keys, nodes, sealed.clone()), Err(DecryptError::Broken));
        }
        assert!(spoilt(&sealed).all(|sealed| opened(&keys, NODES, sealed).is_err()));
    }

    #[test]
    fn an_answer_opens_only_whole_and_for_its_request() {
        let (key, entropy) = (SealKey::new([1; 32]), Seeded::new(1));
        let [one, other] = [(); 2].map(|()| Exchange::begin(&key, NODES, &entropy));
        let [sealed, again] = [(); 2].map(|()| one.seal_answer(Status::Refused, TEXT, &entropy).unwrap());
        assert_ne!(sealed[26..], again[26..], "no key seals two messages");
        assert_eq!(
            one.open_answer(sealed.clone()),
            Some(Response::Opened(Status::Refused, TEXT.into()))
        );
        assert_eq!(other.open_answer(sealed.clone()), None);
        assert!(spoilt(&sealed).all(|sealed| one.open_answer(sealed).is_none()));
    }
}

#[cfg(test)]
mod format_tests {
    use super::*;

    #[test]
    fn encrypted_messages_keep_their_bytes() {
        let (keys, nodes) = ([SealKey::new([1; 32])], (NodeId(2), NodeId(3)));
        let exchange = Exchange::of(&keys[0], nodes, [4; 24]);
        let request = exchange.seal_request(ServiceId::STORE, b"request").unwrap();
        fixtures::v1!().check_bytes("sealed", "request", &request);
        let (_, service, body) = Exchange::open_request(&keys, nodes, request).unwrap();
        assert_eq!((service, &body[..]), (ServiceId::STORE, &b"request"[..]));

        let response = exchange
            .seal_answer(Status::Busy, b"response", &crate::testing::Seeded::new(5))
            .unwrap();
        fixtures::v1!().check_bytes("sealed", "response", &response);
        assert_eq!(
            exchange.open_answer(response),
            Some(Response::Opened(Status::Busy, "response".into()))
        );
        fixtures::v1!().check_bytes("sealed", "other-keys", &other_keys(&keys));
    }
}
