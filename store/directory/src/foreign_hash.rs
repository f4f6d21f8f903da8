//! Password hashes of other mail servers, in the forms of Dovecot, OpenLDAP and crypt(3).

mod md5_schemes;
mod pbkdf2;

use std::str::FromStr;

use argon2::password_hash::phc::PasswordHash;
use argon2::{Argon2, Params, PasswordVerifier};
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};
use core_types::limits::{
    ARGON2_MEMORY_KIB_MAX, ARGON2_PASSES_MAX, BCRYPT_COST_MAX, SHA_CRYPT_ROUNDS_MAX, YESCRYPT_BYTES_MAX,
};
use core_types::{feature_level, hex};
use ring::{digest, hmac};
use sha_crypt::ShaCrypt;

use self::pbkdf2::{Pbkdf2, Prf};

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
    /// Passlib's bcrypt of a SHA-256 digest. From its version 2 on, that is an HMAC with the salt as its key.
    BcryptSha256 {
        bcrypt: String,
        key: Option<String>,
    },
    ShaCrypt,
    /// The digest of password and salt, followed by the salt.
    Salted(&'static digest::Algorithm, Vec<u8>),
    /// The same with MD5.
    SaltedMd5(Vec<u8>),
    CramMd5(Vec<u8>),
    Md5Crypt {
        salt: Vec<u8>,
        expected: Vec<u8>,
    },
    Pbkdf2(Pbkdf2),
    Yescrypt {
        cost: yescrypt::Params,
        salt: Vec<u8>,
        expected: Vec<u8>,
    },
}

/// Why a hash cannot be imported. The text never contains the hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HashError {
    /// Another scheme, such as DES-crypt.
    #[error("the password hash is not of a supported scheme: delete it, and invite the user")]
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
        // Dovecot tells the encoding of an unsalted hash by its length.
        let bytes = |length: usize, is_salted: bool| {
            let bytes = match encoding == "HEX" || (!is_salted && value.len() == 2 * length) {
                true => hex::decode(value),
                false => decode_base64(value),
            };
            let bytes = bytes.filter(|bytes| (length..=length + SALT_BYTES_MAX).contains(&bytes.len()));
            bytes.ok_or(HashError::Malformed)
        };
        let sha = |algorithm: &'static digest::Algorithm| {
            bytes(algorithm.output_len(), name.starts_with("SS")).map(|bytes| Scheme::Salted(algorithm, bytes))
        };
        // Dovecot's MD5 is MD5-crypt, and OpenLDAP's is a digest.
        if name.ends_with("CRYPT") || name.starts_with("ARGON2") || (name == "MD5" && value.starts_with("$1$")) {
            let (text, scheme) = (value.to_owned(), crypt_scheme(value)?);
            return Ok(Self { text, scheme });
        }
        let scheme = match name {
            "SSHA" | "SHA" | "SHA1" => sha(&digest::SHA1_FOR_LEGACY_USE_ONLY)?,
            "SSHA256" | "SHA256" => sha(&digest::SHA256)?,
            "SSHA512" | "SHA512" => sha(&digest::SHA512)?,
            "MD5" | "PLAIN-MD5" | "LDAP-MD5" | "SMD5" => Scheme::SaltedMd5(bytes(16, name == "SMD5")?),
            "CRAM-MD5" | "HMAC-MD5" => Scheme::CramMd5(bytes(32, false)?),
            "PBKDF2" | "PBKDF2-SHA1" => Scheme::Pbkdf2(Pbkdf2::parse(Prf::Sha1, value)?),
            "PBKDF2-SHA256" => Scheme::Pbkdf2(Pbkdf2::parse(Prf::Sha256, value)?),
            "PBKDF2-SHA512" => Scheme::Pbkdf2(Pbkdf2::parse(Prf::Sha512, value)?),
            "SCRAM-SHA-1" => Scheme::Pbkdf2(Pbkdf2::parse_scram(Prf::Sha1, value)?),
            "SCRAM-SHA-256" => Scheme::Pbkdf2(Pbkdf2::parse_scram(Prf::Sha256, value)?),
            _ => return Err(HashError::Unsupported),
        };
        let text = text.to_owned();
        Ok(Self { text, scheme })
    }

    /// The feature level at which every node can verify it.
    #[must_use]
    pub fn level(&self) -> u32 {
        match self.scheme {
            Scheme::Argon2 | Scheme::Bcrypt | Scheme::ShaCrypt | Scheme::Salted(..) => feature_level::IMPORTED_HASHES,
            Scheme::BcryptSha256 { .. } => feature_level::BCRYPT_SHA256,
            _ => feature_level::MORE_HASH_SCHEMES,
        }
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
            Scheme::BcryptSha256 { bcrypt, key } => {
                let digest = match key {
                    Some(key) => {
                        STANDARD.encode(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key.as_bytes()), password))
                    }
                    None => STANDARD.encode(digest::digest(&digest::SHA256, password)),
                };
                bcrypt::verify(digest, bcrypt).unwrap_or(false)
            }
            Scheme::ShaCrypt => ShaCrypt::default().verify_password(password, text).is_ok(),
            Scheme::Salted(algorithm, bytes) => {
                let (expected, salt) = bytes.split_at(algorithm.output_len());
                is_same(digest::digest(algorithm, &[password, salt].concat()).as_ref(), expected)
            }
            Scheme::SaltedMd5(bytes) => {
                let (expected, salt) = bytes.split_at(16);
                is_same(&md5_schemes::digest(&[password, salt]), expected)
            }
            Scheme::CramMd5(expected) => is_same(&md5_schemes::cram(password), expected),
            Scheme::Md5Crypt { salt, expected } => is_same(&md5_schemes::crypt(password, salt), expected),
            Scheme::Pbkdf2(hash) => hash.verify(password),
            Scheme::Yescrypt { cost, salt, expected } => {
                let mut found = [0; 32];
                yescrypt::yescrypt(password, salt, cost, &mut found).is_ok() && is_same(&found, expected)
            }
        }
    }
}

/// `blake3::Hash` compares in constant time.
fn is_same(found: &[u8], expected: &[u8]) -> bool {
    blake3::hash(found) == blake3::hash(expected)
}

fn decode_base64(text: &str) -> Option<Vec<u8>> {
    STANDARD_NO_PAD.decode(text.trim_end_matches('=')).ok()
}

/// The base64 of crypt(3), which has its own alphabet and begins with the lowest bits.
fn decode_crypt(text: &str) -> Option<Vec<u8>> {
    const ALPHABET: &str = "./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
    let mut bytes = Vec::new();
    for group in text.as_bytes().chunks(4) {
        let push = |bits: usize, digit: &u8| Some((bits << 6) | ALPHABET.find(char::from(*digit))?);
        let bits = group.iter().rev().try_fold(0, push)?;
        bytes.extend(bits.to_le_bytes().into_iter().take(group.len() - 1));
    }
    Some(bytes)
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
        ["", "bcrypt-sha256", parameters, salt, hash] => {
            let keyed = parameters
                .strip_prefix("v=2,t=")
                .and_then(|rest| rest.split_once(",r="));
            let (variant, cost) = keyed
                .or_else(|| parameters.split_once(','))
                .ok_or(HashError::Malformed)?;
            let (bcrypt, key) = (
                format!("${variant}${cost:0>2}${salt}{hash}"),
                keyed.map(|_| (*salt).to_owned()),
            );
            if !matches!(crypt_scheme(&bcrypt)?, Scheme::Bcrypt) {
                return Err(HashError::Malformed);
            }
            (Scheme::BcryptSha256 { bcrypt, key }, true)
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
        ["", "1", salt, hash] if salt.len() <= 8 && hash.len() == 22 => {
            let (salt, expected) = (
                salt.as_bytes().to_vec(),
                decode_crypt(hash).ok_or(HashError::Malformed)?,
            );
            (Scheme::Md5Crypt { salt, expected }, true)
        }
        ["", "y", parameters, salt, hash] if salt.len() <= 86 && hash.len() == 43 => {
            // A longer text has threads or extra passes, which libxcrypt never chooses.
            if parameters.len() != 3 {
                return Err(HashError::Unsupported);
            }
            let cost = yescrypt::Params::from_str(parameters).or(Err(HashError::Malformed))?;
            let (salt, expected) = decode_crypt(salt).zip(decode_crypt(hash)).ok_or(HashError::Malformed)?;
            let is_affordable = cost.n().saturating_mul(128 * u64::from(cost.r())) <= YESCRYPT_BYTES_MAX;
            (Scheme::Yescrypt { cost, salt, expected }, is_affordable)
        }
        ["", "1" | "y" | "bcrypt-sha256", ..] => return Err(HashError::Malformed),
        _ => return Err(HashError::Unsupported),
    };
    is_affordable.then_some(scheme).ok_or(HashError::TooExpensive)
}

const SALT_BYTES_MAX: usize = 256;

#[cfg(test)]
mod tests {
    use super::*;

    /// Hashes of `Grüße 1`, in the forms of `doveadm pw`, libxcrypt, OpenLDAP and Passlib.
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
        "{MD5-CRYPT}$1$IwrCYE97$R5JctddqXofbewALCmDWX.",
        "{MD5}$1$f7aADf0i$rKk2KZtOg8JSq2Z6fR5SV1",
        "{PLAIN-MD5}66a3b97330f7d94ed84bf9b7cb634e2c",
        "{LDAP-MD5}ZqO5czD32U7YS/m3y2NOLA==",
        "{SMD5}xXZvtr3p9JEf1Gv+BJ80IoRCCKw=",
        "{CRAM-MD5}f19bc1d6a7430e2adc353f1fb48b5370f177f9f9fe0e3ba847251b785e85effe",
        "{PBKDF2}$1$orF2rdimlD6We.gx$5000$2a6e40c7d4959058c25a62b1c551d4d03e5cc006",
        "{PBKDF2-SHA256}1000$....MDEyMzQ1Njc4OWFiYw$mHnYFJi7.zUrBX1IUY/0246PwZph0MH5/rOE8JKUS6g",
        "{SCRAM-SHA-256}4096,UuAzqbJ7Nb5dsqFhEGfwLA==,JBe+oZehfMTuZdf3WmX/FUNITiVMdSZbwEwjvpEKm78=,DdPzanD7oL61Fwfu67svD55fCjUEXYuNOt4tLePow7Q=",
        "{SCRAM-SHA-1}4096,06BxDPEaITH06pRYIML8HA==,psF6rPMeF64Hhj4o459Bh556Z3s=,pVPVnBBgXk+bkjQemm5UUbCzXq0=",
        "$y$j9T$F5Jx5fExrKuPp53xLKQ..1$foPktjYz3DnP9U7g1vOSaYBzfd6FFqfFQe.dpnU5nQ6",
        "$bcrypt-sha256$v=2,t=2b,r=5$kR47xWcnNOt7.ltPLveIsu$ZR8EFA1LH/Th70kKjaZlMzNB5GJFQVq",
        "$bcrypt-sha256$2b,5$sq3CPv4zz.tegK4Ip0i2FO$Vokh9uU5T1JJmKhJNh/4izmy7J7t4HK",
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
    fn passwords_longer_than_a_block_of_md5_verify() {
        for text in [
            "{CRAM-MD5}8103bb3a2a4b96a9ca9cce4efecc8d22ebe7163dff7401afb5aa16d4edcf9f1f",
            "$1$ab$xYxcg6Ku8Fq4wHdUunBv1.",
        ] {
            let hash = ForeignHash::parse(text).unwrap();
            assert!(hash.verify(&[b'x'; 70]) && !hash.verify(&[b'x'; 69]), "{text}");
            assert_eq!(hash.level(), 7);
        }
    }

    #[test]
    fn unusable_hashes_are_refused_with_the_cause() {
        let refusal = |text: &str| ForeignHash::parse(text).err();
        for text in HASHES {
            assert_eq!(
                refusal(&text[..text.len().min(45) - 15]),
                Some(HashError::Malformed),
                "{text}"
            );
        }
        for text in ["$7$salt$qJH7.N4xYta3aEG/dfqo/0", "{PLAIN-MD4}abcd", "abJnggxhB/yWI", ""] {
            assert_eq!(refusal(text), Some(HashError::Unsupported), "{text}");
        }
        for text in [
            HASHES[0].replace("$05$", "$31$"),
            HASHES[1].replace("$6$", "$6$rounds=999999999$"),
            "$argon2id$v=19$m=4000000,t=1,p=1$c2FsdHNhbHQ$c2FsdHNhbHRzYWx0c2FsdA".to_owned(),
            HASHES[15].replace("$5000$", "$4000000000$"),
            HASHES[17].replace("}4096,", "}99999999,"),
            HASHES[19].replace("$j9T$", "$jFT$"),
        ] {
            assert_eq!(refusal(&text), Some(HashError::TooExpensive), "{text}");
        }
    }
}
