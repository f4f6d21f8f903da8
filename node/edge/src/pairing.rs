//! What an edge stores, and the code with which a cluster claims it.

use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use core_types::Entropy;
use serde::{Deserialize, Serialize};
use transport::NodeKey;

use crate::{Error, Members};

/// The persistent state of an edge. It holds no secret of the cluster.
#[derive(Clone, Serialize, Deserialize)]
pub struct State {
    seed: [u8; 32],
    /// Valid only while there are no members.
    secret: [u8; 16],
    pub(crate) members: Members,
}

impl State {
    /// An unpaired edge with a new key.
    #[must_use]
    pub fn generate(entropy: &dyn Entropy) -> Self {
        Self {
            seed: entropy.bytes(),
            secret: entropy.bytes(),
            members: Members::new(),
        }
    }

    /// The pairing code, unless the edge is paired.
    #[must_use]
    pub fn code(&self) -> Option<PairingCode> {
        let (key, secret) = (self.key().ok()?.public(), self.secret);
        self.members.is_empty().then_some(PairingCode { key, secret })
    }

    pub(crate) fn key(&self) -> Result<NodeKey, Error> {
        NodeKey::from_seed(&self.seed).map_err(Error::failed)
    }

    pub(crate) fn accepts(&self, secret: &[u8; 16]) -> bool {
        // Hashes are compared in constant time.
        self.members.is_empty() && blake3::hash(secret) == blake3::hash(&self.secret)
    }

    /// The secret changes too, so that a spent code stays spent after a revocation.
    pub(crate) fn with_members(&self, members: Members, entropy: &dyn Entropy) -> Self {
        Self {
            seed: self.seed,
            secret: entropy.bytes(),
            members,
        }
    }
}

/// An edge's public key, and a secret that pairs it once.
#[derive(Clone, PartialEq, Eq)]
pub struct PairingCode {
    /// The Ed25519 key that nodes pin.
    pub key: [u8; 32],
    pub(crate) secret: [u8; 16],
}

impl PairingCode {
    /// Reads the text form; `None` if it is malformed.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let bytes = URL_SAFE_NO_PAD.decode(text.trim().strip_prefix(PREFIX)?).ok()?;
        let (key, secret) = bytes.split_first_chunk()?;
        Some(Self {
            key: *key,
            secret: secret.try_into().ok()?,
        })
    }
}

impl fmt::Display for PairingCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bytes = [self.key.as_slice(), &self.secret].concat();
        write!(f, "{PREFIX}{}", URL_SAFE_NO_PAD.encode(bytes))
    }
}

const PREFIX: &str = "everpost-edge-1.";
