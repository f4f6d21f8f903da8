//! Message encryption for Web Push (RFC 8291), as one record of the `aes128gcm` coding (RFC 8188).

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::aead::{AES_128_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::agreement::{ECDH_P256, UnparsedPublicKey, agree_ephemeral};
use ring::hkdf::{HKDF_SHA256, Salt};
use serde::{Deserialize, Serialize};

use crate::Context;

/// A client's keys, in base64url.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Keys {
    p256dh: String,
    auth: String,
}

impl Keys {
    /// `None` if the keys are invalid.
    pub(super) fn encrypt(&self, context: &Context, plaintext: &[u8]) -> Option<Vec<u8>> {
        let (receiver, auth) = (decode::<PUBLIC_KEY_BYTES>(&self.p256dh)?, decode::<16>(&self.auth)?);
        let salt: [u8; 16] = context.store.entropy().bytes();
        let private = (context.ecdh_key)()?;
        let sender = private.compute_public_key().ok()?;
        // RFC 8291 3.4.
        let info = [b"WebPush: info\0", receiver.as_slice(), sender.as_ref()];
        let peer = UnparsedPublicKey::new(&ECDH_P256, receiver);
        let secret = agree_ephemeral(private, &peer, |shared| derive::<32>(&auth, shared, &info)).ok()??;
        let key = derive::<16>(&salt, &secret, &[b"Content-Encoding: aes128gcm\0"])?;
        let nonce = derive::<NONCE_LEN>(&salt, &secret, &[b"Content-Encoding: nonce\0"])?;
        let mut record = [plaintext, &[LAST_RECORD]].concat();
        let key = LessSafeKey::new(UnboundKey::new(&AES_128_GCM, &key).ok()?);
        key.seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::empty(), &mut record)
            .ok()?;
        Some(
            [
                salt.as_slice(),
                &RECORD_BYTES.to_be_bytes(),
                &[PUBLIC_KEY_BYTES as u8],
                sender.as_ref(),
                &record,
            ]
            .concat(),
        )
    }
}

/// The padding is optional.
fn decode<const BYTES: usize>(text: &str) -> Option<[u8; BYTES]> {
    let text = text
        .strip_suffix("==")
        .or_else(|| text.strip_suffix('='))
        .unwrap_or(text);
    URL_SAFE_NO_PAD.decode(text).ok()?.try_into().ok()
}

fn derive<const BYTES: usize>(salt: &[u8], secret: &[u8], info: &[&[u8]]) -> Option<[u8; BYTES]> {
    let mut block = [0; 32];
    Salt::new(HKDF_SHA256, salt)
        .extract(secret)
        .expand(info, HKDF_SHA256)
        .ok()?
        .fill(&mut block)
        .ok()?;
    block.first_chunk().copied()
}

/// RFC 8291 4: what fits the 4096 octets that every push service accepts.
pub(super) const PLAINTEXT_BYTES_MAX: usize = 3993;
const PUBLIC_KEY_BYTES: usize = 65;
const RECORD_BYTES: u32 = 4096;
const LAST_RECORD: u8 = 2;
