//! RSA-OAEP, which carries the key of an encrypted assertion (XML Encryption 1.1, 5.5.2).
//!
//! Version 1.2 of `xmlsec1` knows it only with SHA-1. A key with other parameters is therefore decrypted here, and
//! encrypted again in that form, so that every version gets the same kind of document.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use core_types::Entropy;
use mailauth::Random;
use rsa::pkcs8::DecodePrivateKey;
use rsa::sha2::digest::{Digest, FixedOutputReset};
use rsa::sha2::{Sha224, Sha256, Sha384, Sha512};
use rsa::{Oaep, PrivateKey};
use sha1::Sha1;
use sso::{Error, excerpt, invalid};

use crate::xml::{Element, ElementExt, decode_base64};

/// The parameters of RSA-OAEP.
pub(crate) struct KeyTransport {
    digest: Hash,
    /// The hash of the mask generation function MGF1.
    mask: Hash,
    label: Vec<u8>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Hash {
    Sha1,
    Sha224,
    Sha256,
    Sha384,
    Sha512,
}

impl KeyTransport {
    /// Reads the `EncryptionMethod` of an `EncryptedKey`.
    pub(crate) fn parse(method: &Element) -> Result<Self, Error> {
        let masks = match method.attribute("Algorithm").unwrap_or_default() {
            RSA_OAEP => MASKS.as_slice(),
            RSA_OAEP_MGF1P => &[MGF1_SHA1],
            other => {
                let name = excerpt(other);
                return Err(invalid(&format!(
                    "key transport with {name} is not supported: use RSA-OAEP"
                )));
            }
        };
        let label = optional(method, "xenc:OAEPparams")?.map_or("", ElementExt::text);
        Ok(Self {
            digest: hash(optional(method, "ds:DigestMethod")?, &DIGESTS)?,
            mask: hash(optional(method, "xenc11:MGF")?, masks)?,
            label: decode_base64(label).ok_or_else(|| invalid("the OAEPparams of the key are not base64"))?,
        })
    }

    /// The encrypted key as [`RSA_OAEP_MGF1P`] without parameters has it. Both are in base64, and `private` is PKCS #8.
    pub(crate) fn convert(&self, value: &str, private: &[u8], entropy: &dyn Entropy) -> Option<String> {
        if (self.digest, self.mask) == (Hash::Sha1, Hash::Sha1) && self.label.is_empty() {
            return Some(value.to_owned());
        }
        let (private, encrypted) = (PrivateKey::from_pkcs8_der(private).ok()?, decode_base64(value)?);
        let decrypt = match self.digest {
            Hash::Sha1 => self.decryption::<Sha1>(),
            Hash::Sha224 => self.decryption::<Sha224>(),
            Hash::Sha256 => self.decryption::<Sha256>(),
            Hash::Sha384 => self.decryption::<Sha384>(),
            Hash::Sha512 => self.decryption::<Sha512>(),
        };
        let key = decrypt(&private, &self.label, &encrypted, entropy)?;
        let converted = private
            .as_public_key()
            .oaep_encrypt_with_rng::<Sha1, _>(&mut Random(entropy), &key);
        Some(STANDARD.encode(converted.ok()?))
    }

    fn decryption<D: Digest + FixedOutputReset>(&self) -> Decryption {
        match self.mask {
            Hash::Sha1 => decrypt::<D, Sha1>,
            Hash::Sha224 => decrypt::<D, Sha224>,
            Hash::Sha256 => decrypt::<D, Sha256>,
            Hash::Sha384 => decrypt::<D, Sha384>,
            Hash::Sha512 => decrypt::<D, Sha512>,
        }
    }
}

type Decryption = fn(&PrivateKey, &[u8], &[u8], &dyn Entropy) -> Option<Vec<u8>>;

fn decrypt<D, M>(private: &PrivateKey, label: &[u8], encrypted: &[u8], entropy: &dyn Entropy) -> Option<Vec<u8>>
where
    D: Digest + FixedOutputReset,
    M: Digest + FixedOutputReset,
{
    let padding = Oaep::<D, M>::new_with_mgf_hash_and_label(label);
    private.decrypt_blinded(&mut Random(entropy), padding, encrypted).ok()
}

fn optional<'a>(parent: &'a Element, name: &'static str) -> Result<Option<&'a Element>, Error> {
    parent.all(name).next().map(|_| parent.one(name)).transpose()
}

/// Without the element, both the digest and MGF1 use SHA-1.
fn hash(element: Option<&Element>, known: &[(&str, Hash)]) -> Result<Hash, Error> {
    let Some(element) = element else { return Ok(Hash::Sha1) };
    let algorithm = element.attribute("Algorithm").unwrap_or_default();
    let found = known.iter().find(|(name, _)| *name == algorithm);
    found.map(|(_, hash)| *hash).ok_or_else(|| {
        invalid(&format!(
            "this key transport is not supported with {}: choose rsa-oaep with SHA-256 at the provider",
            excerpt(algorithm)
        ))
    })
}

/// Its mask generation function is always MGF1 with SHA-1.
pub(crate) const RSA_OAEP_MGF1P: &str = "http://www.w3.org/2001/04/xmlenc#rsa-oaep-mgf1p";
pub(crate) const RSA_OAEP: &str = "http://www.w3.org/2009/xmlenc11#rsa-oaep";
const DIGESTS: [(&str, Hash); 6] = [
    ("http://www.w3.org/2000/09/xmldsig#sha1", Hash::Sha1),
    ("http://www.w3.org/2001/04/xmldsig-more#sha224", Hash::Sha224),
    ("http://www.w3.org/2001/04/xmlenc#sha256", Hash::Sha256),
    ("http://www.w3.org/2001/04/xmldsig-more#sha384", Hash::Sha384),
    ("http://www.w3.org/2001/04/xmlenc#sha384", Hash::Sha384),
    ("http://www.w3.org/2001/04/xmlenc#sha512", Hash::Sha512),
];
const MGF1_SHA1: (&str, Hash) = ("http://www.w3.org/2009/xmlenc11#mgf1sha1", Hash::Sha1);
const MASKS: [(&str, Hash); 5] = [
    MGF1_SHA1,
    ("http://www.w3.org/2009/xmlenc11#mgf1sha224", Hash::Sha224),
    ("http://www.w3.org/2009/xmlenc11#mgf1sha256", Hash::Sha256),
    ("http://www.w3.org/2009/xmlenc11#mgf1sha384", Hash::Sha384),
    ("http://www.w3.org/2009/xmlenc11#mgf1sha512", Hash::Sha512),
];
