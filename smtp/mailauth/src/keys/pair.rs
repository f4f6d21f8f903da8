//! One generation of a domain's DKIM keys: an RSA and an Ed25519 key.
//!
//! After an import, the active pair may lack the Ed25519 key, and a retired pair either key.

use std::convert::Infallible;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use core_types::Entropy;
use rsa::pkcs1::EncodeRsaPrivateKey;
use rsa::rand_core::{TryCryptoRng, TryRng};
use serde::{Deserialize, Serialize};

use super::private::{ED25519, KeyMaterial, PrivateKey, RSA};

const RSA_BITS: usize = 2048;

/// The keys are in base64. It has no `Debug`, so that they cannot reach a log.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Pair {
    /// The end of the selectors of generated keys. It is random, so that no selector is used twice.
    pub(super) id: String,
    /// When it entered its present state, in milliseconds since 1970.
    pub(super) since: u64,
    /// Since when DNS has shown it, while it waits to be used.
    pub(super) shown_since: Option<u64>,
    /// SubjectPublicKeyInfo.
    rsa_public: String,
    ed25519_public: String,
    /// PKCS #8; empty once it is retired.
    rsa_private: String,
    /// Empty once it is retired.
    ed25519_seed: String,
    /// The selectors of imported keys.
    rsa_selector: Option<String>,
    ed25519_selector: Option<String>,
}

/// A public key.
pub(super) struct PublicKey<'a> {
    /// `k=`.
    pub(super) algorithm: &'static str,
    pub(super) selector: String,
    /// `p=`.
    pub(super) data: &'a str,
    pub(super) is_imported: bool,
}

impl Pair {
    /// Takes up to a second of computation.
    pub(super) fn generate(
        entropy: &dyn Entropy,
        since: u64,
    ) -> Result<Self, Box<dyn std::error::Error + Send + Sync>> {
        let rsa = rsa::PrivateKey::new(&mut Random(entropy), RSA_BITS)?;
        let seed: [u8; 32] = entropy.bytes();
        let mut pair = Self {
            id: format!("{:08x}", u32::from_be_bytes(entropy.bytes())),
            since,
            ..Self::default()
        };
        pair.set(KeyMaterial::rsa(&rsa)?, None);
        pair.set(KeyMaterial::ed25519(&seed)?, None);
        Ok(pair)
    }

    /// Replaces the key of one algorithm.
    pub(super) fn set(&mut self, key: KeyMaterial, selector: Option<String>) {
        let fields = (key.public, key.private, selector);
        match key.algorithm {
            RSA => (self.rsa_public, self.rsa_private, self.rsa_selector) = fields,
            _ => (self.ed25519_public, self.ed25519_seed, self.ed25519_selector) = fields,
        }
    }

    /// Removes the keys that fail a test.
    pub(super) fn retain(&mut self, keep: &dyn Fn(&PublicKey<'_>) -> bool) {
        let unwanted = self.public_keys().into_iter().filter(|key| !keep(key));
        for algorithm in Vec::from_iter(unwanted.map(|key| key.algorithm)) {
            self.set(
                KeyMaterial {
                    algorithm,
                    ..KeyMaterial::default()
                },
                None,
            );
        }
    }

    /// The same without its private keys.
    pub(super) fn retired(self, since: u64) -> Self {
        Self {
            since,
            rsa_private: String::new(),
            ed25519_seed: String::new(),
            ..self
        }
    }

    pub(super) fn public_keys(&self) -> Vec<PublicKey<'_>> {
        let keys = [
            (RSA, &self.rsa_public, &self.rsa_selector),
            (ED25519, &self.ed25519_public, &self.ed25519_selector),
        ];
        let keys = keys.into_iter().map(|(algorithm, data, selector)| PublicKey {
            algorithm,
            selector: selector.clone().unwrap_or_else(|| format!("{algorithm}-{}", self.id)),
            data,
            is_imported: selector.is_some(),
        });
        keys.filter(|key| !key.data.is_empty()).collect()
    }

    /// The private keys with their selectors; `None` if they are corrupt. RSA is first, because some verifiers know no
    /// other algorithm and read only one signature.
    pub(super) fn signing_keys(&self) -> Option<Vec<(String, PrivateKey)>> {
        let decode = |text: &str| STANDARD.decode(text).ok();
        let keys = self.public_keys().into_iter().map(|key| {
            let private = match key.algorithm {
                RSA => PrivateKey::rsa(&decode(&self.rsa_private)?),
                _ => PrivateKey::ed25519(&decode(&self.ed25519_seed)?, &decode(key.data)?),
            };
            Some((key.selector, private?))
        });
        keys.collect::<Option<_>>().filter(|_| !self.rsa_public.is_empty())
    }
}

impl PublicKey<'_> {
    /// The text of its TXT record (RFC 6376 3.6.1).
    pub(super) fn record(&self) -> String {
        format!("v=DKIM1; k={}; p={}", self.algorithm, self.data)
    }

    /// Whether a TXT record holds this key. People and DNS providers change the spacing and add tags.
    pub(super) fn is_in(&self, record: &[u8]) -> bool {
        let record: String = String::from_utf8_lossy(record).split_whitespace().collect();
        let tag = |name: &str| record.split(';').find_map(|tag| tag.strip_prefix(name));
        tag("p=") == Some(self.data) && tag("k=").unwrap_or("rsa") == self.algorithm
    }
}

/// A private RSA key in PKCS #1. Takes up to a second of computation.
pub(super) fn generate_rsa_key(entropy: &dyn Entropy) -> Option<Vec<u8>> {
    let key = rsa::PrivateKey::new(&mut Random(entropy), RSA_BITS).ok()?;
    Some(key.to_pkcs1_der().ok()?.as_bytes().to_vec())
}

/// Our entropy as the crate `rsa` wants it.
pub struct Random<'a>(pub &'a dyn Entropy);

impl TryRng for Random<'_> {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        Ok(u32::from_le_bytes(self.0.bytes()))
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        Ok(u64::from_le_bytes(self.0.bytes()))
    }

    fn try_fill_bytes(&mut self, buffer: &mut [u8]) -> Result<(), Infallible> {
        self.0.fill(buffer);
        Ok(())
    }
}

impl TryCryptoRng for Random<'_> {}
