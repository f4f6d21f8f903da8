//! The relying party of WebAuthn Level 2, for keys as a second factor: ES256, EdDSA and RS256.
//!
//! Not here: attestation. Any make of authenticator is accepted.

use coset::cbor::value::Value;
use coset::{Algorithm, AsCborValue, CborSerializable, CoseKey, Label, iana};
use ring::digest::{SHA256, digest};
use ring::signature::{self, RsaPublicKeyComponents, UnparsedPublicKey};
use serde::{Deserialize, Serialize};

use crate::secrets::{decode, encode};

/// A registered credential.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Key {
    /// What its owner calls it.
    pub name: String,
    /// The domain for which it was made.
    pub rp_id: String,
    /// The COSE key, in base64url.
    pub public_key: String,
    /// The last signature counter.
    pub counter: u32,
}

/// What the server expects of a response. All binary values are in base64url.
pub struct Ceremony<'a> {
    /// The page's origin.
    pub origin: &'a str,
    /// The relying party's domain.
    pub rp_id: &'a str,
    /// The challenge that the page was given.
    pub challenge: &'a str,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ClientData {
    r#type: String,
    challenge: String,
    origin: String,
    #[serde(default)]
    cross_origin: bool,
}

impl Ceremony<'_> {
    /// Verifies a new credential (7.1). Returns its id and the key, without a name.
    #[must_use]
    pub fn register(&self, client_data: &str, attestation: &str) -> Option<(String, Key)> {
        self.client_data("webauthn.create", client_data)?;
        let fields = read_cbor(&decode_field(attestation)?)?.into_map().ok()?;
        let (_, data) = fields.iter().find(|(name, _)| name.as_text() == Some("authData"))?;
        let (counter, rest) = self.authenticator_data(data.as_bytes()?, USER_PRESENT | HAS_CREDENTIAL)?;
        // 6.5.1: AAGUID, length of the id, id, key. Extensions may follow.
        let (length, rest) = rest.get(16..)?.split_first_chunk()?;
        let (id, rest) = rest.split_at_checked(usize::from(u16::from_be_bytes(*length)))?;
        let cose = CoseKey::from_cbor_value(read_cbor(rest)?).ok()?;
        PublicKey::parse(&cose)?;
        let cose = cose.to_vec().ok()?;
        let key = Key {
            name: String::new(),
            rp_id: self.rp_id.to_owned(),
            public_key: encode(&cose),
            counter,
        };
        (!id.is_empty() && id.len() + cose.len() <= CREDENTIAL_BYTES_MAX).then(|| (encode(id), key))
    }

    /// Verifies an assertion (7.2). Returns its signature counter.
    #[must_use]
    pub fn verify(&self, key: &Key, client_data: &str, authenticator_data: &str, signature: &str) -> Option<u32> {
        let client_data = self.client_data("webauthn.get", client_data)?;
        let mut signed = decode_field(authenticator_data)?;
        let (counter, _) = self.authenticator_data(&signed, USER_PRESENT)?;
        signed.extend_from_slice(digest(&SHA256, &client_data).as_ref());
        let signature = decode_field(signature)?;
        let verified = match PublicKey::parse(&CoseKey::from_slice(&decode(&key.public_key)?).ok()?)? {
            PublicKey::Curve(key) => key.verify(&signed, &signature),
            PublicKey::Rsa(key) => key.verify(&signature::RSA_PKCS1_2048_8192_SHA256, &signed, &signature),
        };
        verified.ok().map(|()| counter)
    }

    fn client_data(&self, kind: &str, encoded: &str) -> Option<Vec<u8>> {
        let bytes = decode_field(encoded)?;
        let data: ClientData = serde_json::from_slice(&bytes).ok()?;
        let is_ours = data.origin == self.origin && !data.cross_origin;
        (is_ours && data.r#type == kind && data.challenge == self.challenge).then_some(bytes)
    }

    /// Checks the fixed part (6.1). Returns the counter and what follows it.
    fn authenticator_data<'d>(&self, data: &'d [u8], required: u8) -> Option<(u32, &'d [u8])> {
        let rest = data.strip_prefix(digest(&SHA256, self.rp_id.as_bytes()).as_ref())?;
        let (flags, rest) = rest.split_first()?;
        let (counter, rest) = rest.split_first_chunk()?;
        (flags & required == required).then_some((u32::from_be_bytes(*counter), rest))
    }
}

enum PublicKey {
    Curve(UnparsedPublicKey<Vec<u8>>),
    Rsa(RsaPublicKeyComponents<Vec<u8>>),
}

impl PublicKey {
    /// The labels are those of RFC 9053 7 and RFC 8230 4.
    fn parse(key: &CoseKey) -> Option<Self> {
        let parameter = |label: i64| Some(&key.params.iter().find(|(name, _)| *name == Label::Int(label))?.1);
        let bytes = |label: i64| parameter(label)?.as_bytes().cloned();
        let is_on = |curve: iana::EllipticCurve| parameter(-1) == Some(&Value::from(curve as i64));
        let Some(Algorithm::Assigned(algorithm)) = &key.alg else {
            return None;
        };
        Some(match *algorithm as i64 {
            ES256 if is_on(iana::EllipticCurve::P_256) => {
                let point = key.to_sec1_octet_string().ok()?;
                Self::Curve(UnparsedPublicKey::new(&signature::ECDSA_P256_SHA256_ASN1, point))
            }
            EDDSA if is_on(iana::EllipticCurve::Ed25519) => {
                Self::Curve(UnparsedPublicKey::new(&signature::ED25519, bytes(-2)?))
            }
            RS256 => Self::Rsa(RsaPublicKeyComponents {
                n: bytes(-1)?,
                e: bytes(-2)?,
            }),
            _ => return None,
        })
    }
}

fn decode_field(text: &str) -> Option<Vec<u8>> {
    decode(Some(text).filter(|text| text.len() <= FIELD_BYTES_MAX)?)
}

/// The first CBOR item.
fn read_cbor(bytes: &[u8]) -> Option<Value> {
    coset::cbor::de::from_reader_with_recursion_limit(bytes, CBOR_DEPTH_MAX).ok()
}

/// The COSE algorithms, in order of preference.
pub const ALGORITHMS: [i64; 3] = [ES256, EDDSA, RS256];
const ES256: i64 = -7;
const EDDSA: i64 = -8;
const RS256: i64 = -257;

const USER_PRESENT: u8 = 0x01;
const HAS_CREDENTIAL: u8 = 0x40;

/// One part of a response, with room for a certificate chain.
const FIELD_BYTES_MAX: usize = 32 * 1024;
/// A credential's id and key. The longest id (1,023 bytes) fits with a 4,096-bit RSA key.
const CREDENTIAL_BYTES_MAX: usize = 2048;
/// Twice the nesting that CTAP allows.
const CBOR_DEPTH_MAX: usize = 8;
