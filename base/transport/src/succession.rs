//! Key succession: how a peer recognises a node that has replaced its key.
//!
//! Each key signs the next one. A peer accepts the key that it has recorded for a member and any successor, but never
//! a predecessor. A node that was down therefore recognises the others, and a replaced key is useless wherever its
//! successor is recorded. `docs/design/key-rotation.md` has the protocol.

use std::time::Duration;

use bytes::Bytes;
use core_types::limits::NODE_KEY_HISTORY_MAX;
use quinn::Connection;
use ring::signature::{ED25519, Ed25519KeyPair, UnparsedPublicKey};
use rustls_pki_types::CertificateDer;
use tokio::time::timeout;

use crate::frame::{Request, Route, Status};
use crate::identity::{IdentityError, NodeIdentity, NodeKey, Presented};
use crate::link::{CloseCode, Link, Stage};
use crate::rpc::{Class, ServiceId};
use crate::transport::Inner;

/// How long a connection that was made with a replaced key stays open without a proof of the new one.
pub const KEY_PROOF_TIMEOUT: Duration = Duration::from_secs(3);

/// A node's earlier public keys, oldest first. Each is followed by its signature of the next key.
#[derive(Clone, Debug, Default)]
pub(crate) struct KeyHistory(Vec<([u8; 32], [u8; 64])>);

impl KeyHistory {
    pub(crate) fn parse(mut bytes: &[u8]) -> Option<Self> {
        let mut entries = Vec::new();
        while !bytes.is_empty() && entries.len() < NODE_KEY_HISTORY_MAX {
            let (key, rest) = bytes.split_first_chunk::<32>()?;
            let (signature, rest) = rest.split_first_chunk::<64>()?;
            entries.push((*key, *signature));
            bytes = rest;
        }
        bytes.is_empty().then_some(Self(entries))
    }

    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        let entries = self.0.iter().flat_map(|(key, signature)| key.iter().chain(signature));
        entries.copied().collect()
    }

    pub(crate) fn first(&self) -> Option<[u8; 32]> {
        self.0.first().map(|(key, _)| *key)
    }

    /// The history after `old` has named `new` as its successor.
    pub(crate) fn extended(&self, old: &NodeKey, new: &[u8; 32]) -> Result<Self, IdentityError> {
        let mut entries = self.0.clone();
        entries.push((old.public(), sign(old, SUCCESSION, new)?));
        if entries.len() > NODE_KEY_HISTORY_MAX {
            // The first key stays, because it names the node when it rejoins.
            entries.remove(1);
        }
        Ok(Self(entries))
    }

    /// Whether `current` is the recorded key, or an unbroken line of signatures leads from that key to `current`.
    pub(crate) fn leads(&self, recorded: &[u8; 32], current: &[u8; 32]) -> bool {
        let line = self.0.iter().skip_while(|(key, _)| key != recorded);
        let successors = line.clone().skip(1).map(|(key, _)| key).chain([current]);
        let mut steps = line.zip(successors).peekable();
        recorded == current
            || (steps.peek().is_some()
                && steps.all(|((key, signature), next)| verify(key, SUCCESSION, next, signature)))
    }
}

/// Whether `current` is the `recorded` key, or succeeds it according to a [`NodeIdentity::key_history`].
#[must_use]
pub fn is_successor(history: &[u8], recorded: &[u8; 32], current: &[u8; 32]) -> bool {
    KeyHistory::parse(history).is_some_and(|history| history.leads(recorded, current))
}

/// A peer's key, with the history that the peer claims for it.
pub(crate) struct PeerKey {
    key: [u8; 32],
    history: KeyHistory,
}

impl PeerKey {
    /// `rest` is what follows the certificate in a handshake: the authority, and then the history, if there is one.
    pub(crate) fn of_chain(certificate: &CertificateDer<'_>, rest: &[CertificateDer<'_>]) -> Option<Self> {
        Some(Self {
            key: Presented::parse(certificate).ok()?.key?,
            history: match rest.get(1) {
                Some(history) => KeyHistory::parse(history)?,
                None => KeyHistory::default(),
            },
        })
    }

    pub(crate) fn of_connection(connection: &Connection) -> Option<Self> {
        let chain = connection
            .peer_identity()?
            .downcast::<Vec<CertificateDer<'static>>>()
            .ok()?;
        let (certificate, rest) = chain.split_first()?;
        Self::of_chain(certificate, rest)
    }

    /// Whether it belongs to the member for which this key is recorded.
    pub(crate) fn matches(&self, recorded: Option<[u8; 32]>) -> bool {
        recorded.is_some_and(|recorded| self.history.leads(&recorded, &self.key))
    }
}

/// Closes a link whose key was replaced, unless the peer proves that it has the new one. Reconnecting instead would
/// fail the requests in flight.
pub(crate) async fn watch_key(inner: &Inner, link: &Link) {
    let mut changes = inner.member_changes.subscribe();
    let mut proven = PeerKey::of_connection(&link.connection);
    loop {
        let recorded = inner.peers_source.member_key(link.node);
        if recorded.is_none() {
            return link.close(CloseCode::NotMember);
        }
        if !proven.as_ref().is_some_and(|key| key.matches(recorded)) {
            let answer = timeout(KEY_PROOF_TIMEOUT, Box::pin(request_proof(link))).await;
            proven = answer.ok().flatten().filter(|key| key.matches(recorded));
        }
        if proven.is_none() {
            let reason = format!("node {} has not proved that it has its new key", link.node);
            inner.refusals.note(link.connection.remote_address(), &reason);
            // It may only be slow. The next handshake decides whether it is a member.
            return link.close(CloseCode::Done);
        }
        if changes.changed().await.is_err() {
            return;
        }
    }
}

/// The answer to [`ServiceId::KEY_PROOF`]: the public key, its signature of this connection, and its history.
pub(crate) fn prove(identity: &NodeIdentity, connection: &Connection) -> Option<Bytes> {
    encode_proof(identity.key(), identity.history(), &channel_binding(connection)?)
}

fn encode_proof(key: &NodeKey, history: &KeyHistory, binding: &[u8; 32]) -> Option<Bytes> {
    let signature = sign(key, PROOF, binding).ok()?;
    Some(
        [key.public().as_slice(), &signature, &history.to_bytes()]
            .concat()
            .into(),
    )
}

async fn request_proof(link: &Link) -> Option<PeerKey> {
    let request = Request {
        class: Class::Control,
        service: ServiceId::KEY_PROOF,
        route: Route::Direct,
        timeout: KEY_PROOF_TIMEOUT,
    };
    let stage = Stage::new(request.class, request.timeout);
    let (status, answer) = link.ask(request, Bytes::new(), &stage).await.ok()?;
    let (key, rest) = answer.split_first_chunk::<32>()?;
    let (signature, history) = rest.split_first_chunk::<64>()?;
    let is_proven = status == Status::Done && verify(key, PROOF, &channel_binding(&link.connection)?, signature);
    let history = KeyHistory::parse(history).filter(|_| is_proven)?;
    Some(PeerKey { key: *key, history })
}

/// A TLS exporter value, which only the two ends know. A proof is therefore void on any other connection.
fn channel_binding(connection: &Connection) -> Option<[u8; 32]> {
    let mut binding = [0; 32];
    connection.export_keying_material(&mut binding, PROOF, &[]).ok()?;
    Some(binding)
}

fn sign(key: &NodeKey, purpose: &[u8], value: &[u8; 32]) -> Result<[u8; 64], IdentityError> {
    let pair = Ed25519KeyPair::from_pkcs8_maybe_unchecked(key.pkcs8()).ok();
    let signature = pair.and_then(|pair| <[u8; 64]>::try_from(pair.sign(&[purpose, value].concat()).as_ref()).ok());
    signature.ok_or_else(|| IdentityError::Malformed("not an Ed25519 key".to_owned()))
}

fn verify(key: &[u8; 32], purpose: &[u8], value: &[u8; 32], signature: &[u8; 64]) -> bool {
    let key = UnparsedPublicKey::new(&ED25519, key);
    key.verify(&[purpose, value].concat(), signature).is_ok()
}

const SUCCESSION: &[u8] = b"everpost key succession 1";
const PROOF: &[u8] = b"everpost key proof 1";

#[cfg(test)]
mod tests {
    use super::*;

    fn key(number: usize) -> NodeKey {
        NodeKey::from_seed(&[u8::try_from(number).unwrap(); 32]).unwrap()
    }

    fn history(rotations: usize) -> KeyHistory {
        (0..rotations).fold(KeyHistory::default(), |history, number| {
            history.extended(&key(number), &key(number + 1).public()).unwrap()
        })
    }

    #[test]
    fn a_proof_keeps_its_bytes() {
        let proof = encode_proof(&key(2), &history(2), &[7; 32]).unwrap();
        fixtures::v7!().check_bytes("key-proof", "two-rotations", &proof);
    }

    #[test]
    fn a_history_leads_forward_only() {
        let leads = |from, to| history(3).leads(&key(from).public(), &key(to).public());
        assert!((0..=3).all(|from| leads(from, 3)));
        assert!(!leads(3, 2) && !leads(2, 1) && !leads(9, 3) && !leads(0, 9));
    }

    #[test]
    fn a_replaced_key_cannot_name_another_successor() {
        let forked = history(2).extended(&key(0), &key(9).public()).unwrap();
        assert!(!forked.leads(&key(1).public(), &key(9).public()));
        assert!(!forked.leads(&key(2).public(), &key(9).public()));
    }

    #[test]
    fn an_altered_or_truncated_history_leads_nowhere() {
        let (bytes, first, last) = (history(2).to_bytes(), key(0).public(), key(2).public());
        let leads = |bytes: &[u8]| KeyHistory::parse(bytes).is_some_and(|history| history.leads(&first, &last));
        assert!(leads(&bytes));
        for index in (0..bytes.len()).step_by(8) {
            let mut altered = bytes.clone();
            altered[index] ^= 1;
            assert!(!leads(&altered) && !leads(&bytes[..index]), "{index}");
        }
    }

    #[test]
    fn a_full_history_drops_its_second_key() {
        for count in NODE_KEY_HISTORY_MAX - 1..=NODE_KEY_HISTORY_MAX + 1 {
            let history = KeyHistory::parse(&history(count).to_bytes()).unwrap();
            let leads = |from| history.leads(&key(from).public(), &key(count).public());
            assert_eq!(history.first(), Some(key(0).public()));
            assert_eq!((leads(0), leads(2)), (count <= NODE_KEY_HISTORY_MAX, true));
        }
        assert!(KeyHistory::parse(&[0; 96 * (NODE_KEY_HISTORY_MAX + 1)]).is_none());
    }
}
