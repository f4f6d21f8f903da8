//! Password hashes of other mail servers, in the forms of Dovecot, OpenLDAP and crypt(3).

use std::str::FromStr;

use argon2::password_hash::phc::PasswordHash;
use argon2::{Argon2, Params, PasswordVerifier};
use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use core_types::hex;
use ring::digest;
use sha_crypt::ShaCrypt;

/// A hash that can be verified in bounded time and memory.
#[derive(Clone)]
pub struct ForeignHash {
    text: String,
    scheme: Scheme,
}

#[derive(Clone)]
enum Scheme {
    Argon2,
    Bcrypt,
    ShaCrypt,
    /// The digest of password and salt, followed by the salt.
    Salted(&'static digest::Algorithm, Vec<u8>),
}

/// Why a hash cannot be imported. The text never contains the hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HashError {
    /// Another scheme, such as MD5-crypt.
    #[error("the password hash is not bcrypt, SHA-crypt, SSHA or argon2: give the account a new password")]
    Unsupported,
    /// The scheme is known, but the value does not fit it.
    #[error("the password hash is incomplete or malformed")]
    Malformed,
    /// Anyone could keep a node busy by trying to log in.
    #[error("the password hash is too expensive to verify: give the account a new password")]
    TooExpensive,
}

impl ForeignHash {
    /// Parses a hash, with or without a `{SCHEME}` prefix.
    ///
    /// # Errors
    /// [`HashError`].
    pub fn parse(text: &str) -> Result<Self, HashError> {
        let prefixed = text.strip_prefix('{').and_then(|rest| rest.split_once('}'));
        let (prefix, value) = prefixed.unwrap_or(("CRYPT", text));
        let prefix = prefix.to_ascii_uppercase();
        let (name, encoding) = prefix.split_once('.').unwrap_or((&prefix, "B64"));
        let algorithm = match name {
            "SSHA" | "SHA" | "SHA1" => &digest::SHA1_FOR_LEGACY_USE_ONLY,
            "SSHA256" | "SHA256" => &digest::SHA256,
            "SSHA512" | "SHA512" => &digest::SHA512,
            _ if name.ends_with("CRYPT") || name.starts_with("ARGON2") => {
                let (text, scheme) = (value.to_owned(), crypt_scheme(value)?);
                return Ok(Self { text, scheme });
            }
            _ => return Err(HashError::Unsupported),
        };
        // Dovecot tells the encoding of an unsalted hash by its length.
        let is_hex = encoding == "HEX" || (!name.starts_with("SS") && value.len() == 2 * algorithm.output_len());
        let bytes = match is_hex {
            true => hex::decode(value),
            false => STANDARD_NO_PAD.decode(value.trim_end_matches('=')).ok(),
        };
        let lengths = algorithm.output_len()..=algorithm.output_len() + SALT_BYTES_MAX;
        let bytes = bytes.filter(|bytes| lengths.contains(&bytes.len()));
        Ok(Self {
            text: text.to_owned(),
            scheme: Scheme::Salted(algorithm, bytes.ok_or(HashError::Malformed)?),
        })
    }

    /// A text that [`Self::parse`] reads again.
    pub(crate) fn as_str(&self) -> &str {
        &self.text
    }

    /// Whether the hash was made of this password. Blocks for as long as its cost asks.
    pub(crate) fn verify(&self, password: &[u8]) -> bool {
        let text = self.as_str();
        match &self.scheme {
            Scheme::Argon2 => {
                PasswordHash::new(text).is_ok_and(|hash| Argon2::default().verify_password(password, &hash).is_ok())
            }
            Scheme::Bcrypt => bcrypt::verify(password, text).unwrap_or(false),
            Scheme::ShaCrypt => ShaCrypt::default().verify_password(password, text).is_ok(),
            Scheme::Salted(algorithm, bytes) => {
                let (expected, salt) = bytes.split_at(algorithm.output_len());
                let found = digest::digest(algorithm, &[password, salt].concat());
                // `blake3::Hash` compares in constant time.
                blake3::hash(found.as_ref()) == blake3::hash(expected)
            }
        }
    }
}

fn crypt_scheme(value: &str) -> Result<Scheme, HashError> {
    let fields: Vec<&str> = value.split('$').collect();
    let (scheme, is_affordable) = match fields.as_slice() {
        ["", "2a" | "2b" | "2y", ..] => {
            let cost = bcrypt::HashParts::from_str(value)
                .or(Err(HashError::Malformed))?
                .get_cost();
            (Scheme::Bcrypt, cost <= BCRYPT_COST_MAX)
        }
        ["", id @ ("5" | "6"), rest @ ..] => {
            let (rounds, hash) = match rest {
                [_salt, hash] => (Some(0), hash),
                [rounds, _salt, hash] => (rounds.strip_prefix("rounds=").and_then(|n| n.parse::<u32>().ok()), hash),
                _ => return Err(HashError::Malformed),
            };
            let is_whole = hash.len() == if *id == "5" { 43 } else { 86 };
            let is_whole = is_whole && sha_crypt::PasswordHashRef::new(value).is_ok();
            let rounds = rounds.filter(|_| is_whole).ok_or(HashError::Malformed)?;
            (Scheme::ShaCrypt, rounds <= SHA_CRYPT_ROUNDS_MAX)
        }
        ["", "argon2i" | "argon2d" | "argon2id", ..] => {
            let hash = PasswordHash::new(value).ok().filter(|hash| hash.hash.is_some());
            let cost = hash.and_then(|hash| Params::try_from(&hash).ok());
            let cost = cost.ok_or(HashError::Malformed)?;
            let is_affordable = cost.m_cost() <= ARGON2_MEMORY_KIB_MAX && cost.t_cost() <= ARGON2_PASSES_MAX;
            (Scheme::Argon2, is_affordable)
        }
        _ => return Err(HashError::Unsupported),
    };
    is_affordable.then_some(scheme).ok_or(HashError::TooExpensive)
}

const SALT_BYTES_MAX: usize = 256;
const BCRYPT_COST_MAX: u32 = 15;
const SHA_CRYPT_ROUNDS_MAX: u32 = 1_000_000;
const ARGON2_MEMORY_KIB_MAX: u32 = 256 * 1024;
const ARGON2_PASSES_MAX: u32 = 16;

#[cfg(test)]
mod tests {
    use super::*;

    /// Hashes of `Grüße 1`, in the forms of `doveadm pw`.
    const HASHES: &[&str] = &[
        "{BLF-CRYPT}$2y$05$1Q/f9Ky.0pXDq.Opjx3fb.bpoCQgh4AQoJ7QkztjB44SYKP3dAIEK",
        "{SHA512-CRYPT}$6$2sLfRbhKhPyggOLF$A8B9.3cXO7U2xc2VKPAdPsnl7c35aZ89n5FVVZLNfS/ugs3Ultgn2g1m9Oy0MGSVEfxkOGLKBWa81brOWFHbS1",
        "{SHA256-CRYPT}$5$rounds=1000$JUd9oY9tLZxzVYcW$pXDqhumHC0oVOItWA4pUnfQBOJjvK4B0hJFpztJkzfD",
        "{SHA256}8c0482015c7979e22f0cec9b70440bab664bc77418a45b6396faebdef8141547",
        "{SSHA}DvDALKDjF4DPHWLtaHSJiH8bwX3xbQ/H",
        "{SSHA256.HEX}2a88b39e4f3aa923a29173287f12b206e4431e038a1d57cc70a3e7e3523bf3b32281cf4f",
        "{SSHA512}tYTvSe5urDWMreZh9GgrnpkeGWhOIPtnfDAopLxfJZD+7E/0t0ExIhrpEclIdYKJ7WKZ9UZKamL21JajbAAgAEsJ144=",
        "{ARGON2I}$argon2i$v=19$m=32768,t=3,p=1$1uAwfiyAlW3E6VR4w/PTXQ$f0X3FNe7h/dBZ3VobkmrLr/RcIbeHbayNBUlIahkfXw",
        "{ARGON2ID}$argon2id$v=19$m=262144,t=3,p=1$jn41VDRx/BlE/DiGMOt9qA$uQ52wZgCJ9alJIvgZLtMmsDjHr5etQfc8rzlv5AuArs",
    ];

    #[test]
    fn dovecots_hashes_verify_their_password_and_no_other() {
        for text in HASHES {
            let hash = ForeignHash::parse(ForeignHash::parse(text).unwrap().as_str()).unwrap();
            assert!(hash.verify("Grüße 1".as_bytes()), "{text}");
            for wrong in ["Grüße 2", "", text] {
                assert!(!hash.verify(wrong.as_bytes()), "{text}");
            }
        }
    }

    #[test]
    fn unusable_hashes_are_refused_with_the_cause() {
        let refusal = |text: &str| ForeignHash::parse(text).err();
        for text in HASHES {
            assert_eq!(refusal(&text[..30]), Some(HashError::Malformed), "{text}");
        }
        for text in ["$1$salt$qJH7.N4xYta3aEG/dfqo/0", "{MD5}abcd", "abJnggxhB/yWI", ""] {
            assert_eq!(refusal(text), Some(HashError::Unsupported), "{text}");
        }
        for text in [
            HASHES[0].replace("$05$", "$31$"),
            HASHES[1].replace("$6$", "$6$rounds=999999999$"),
            "$argon2id$v=19$m=4000000,t=1,p=1$c2FsdHNhbHQ$c2FsdHNhbHRzYWx0c2FsdA".to_owned(),
        ] {
            assert_eq!(refusal(&text), Some(HashError::TooExpensive), "{text}");
        }
    }
}
