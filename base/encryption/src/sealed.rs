//! Authenticated encryption of whole objects and of index values.
//!
//! The cipher is ChaCha20-Poly1305 with a zero nonce. Each message has its own key, derived from a 128-bit salt, so
//! there is no practical limit on their number.

use core_types::Entropy;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};

use crate::key::{Purpose, prefix};
use crate::{Error, Key};

type Salt = [u8; 16];

/// Whether the bytes start like the result of [`Key::seal`].
#[must_use]
pub fn is_sealed(bytes: &[u8]) -> bool {
    bytes.starts_with(MAGIC)
}

impl Key {
    /// Encrypts an object. The result is 48 bytes longer.
    #[must_use]
    pub fn seal(&self, entropy: &dyn Entropy, plain: &[u8]) -> Vec<u8> {
        let head = [MAGIC.as_slice(), &self.id].concat();
        self.encrypt(Purpose::Object, entropy.bytes(), &head, MAGIC, plain)
    }

    /// The reverse of [`Self::seal`].
    ///
    /// # Errors
    /// [`Error::NotEncrypted`], [`Error::WrongKey`] or [`Error::Corrupt`].
    pub fn open(&self, sealed: &[u8]) -> Result<Vec<u8>, Error> {
        let rest = sealed.strip_prefix(MAGIC).ok_or(Error::NotEncrypted)?;
        let (id, rest) = rest.split_first_chunk().ok_or(Error::Corrupt)?;
        self.check(*id)?;
        self.decrypt(Purpose::Object, MAGIC, rest).ok_or(Error::Corrupt)
    }

    /// Encrypts the value of an index entry and binds it to the entry's key. The result is 32 bytes longer.
    ///
    /// The salt is a keyed hash of key and value, so the same entry always gives the same bytes.
    #[must_use]
    pub fn seal_value(&self, entry_key: &[u8], value: &[u8]) -> Vec<u8> {
        let length = (entry_key.len() as u64).to_le_bytes();
        let salt = prefix(&self.derive(Purpose::ValueSalt, &[&length, entry_key, value]));
        self.encrypt(Purpose::Value, salt, &[], entry_key, value)
    }

    /// The reverse of [`Self::seal_value`]; `None` if authentication fails.
    #[must_use]
    pub fn open_value(&self, entry_key: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
        self.decrypt(Purpose::Value, entry_key, sealed)
    }

    /// Returns `head`, the salt, the ciphertext and the tag.
    fn encrypt(&self, purpose: Purpose, salt: Salt, head: &[u8], associated: &[u8], plain: &[u8]) -> Vec<u8> {
        let start = head.len() + salt.len();
        let mut sealed = Vec::with_capacity(start + plain.len() + CHACHA20_POLY1305.tag_len());
        for part in [head, salt.as_slice(), plain] {
            sealed.extend_from_slice(part);
        }
        let body = sealed.split_at_mut(start).1;
        let cipher = self.cipher(purpose, &salt);
        let tag = cipher.and_then(|cipher| {
            cipher
                .seal_in_place_separate_tag(nonce(), Aad::from(associated), body)
                .ok()
        });
        match tag {
            Some(tag) => sealed.extend_from_slice(tag.as_ref()),
            // ring refuses only more than 256 GiB. The result then holds no plaintext, and does not open.
            None => sealed.truncate(start),
        }
        sealed
    }

    fn decrypt(&self, purpose: Purpose, associated: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
        let (salt, body) = sealed.split_first_chunk()?;
        let mut plain = body.to_vec();
        let cipher = self.cipher(purpose, salt)?;
        let opened = cipher.open_in_place(nonce(), Aad::from(associated), &mut plain);
        let length = opened.ok()?.len();
        plain.truncate(length);
        Some(plain)
    }

    fn cipher(&self, purpose: Purpose, salt: &Salt) -> Option<LessSafeKey> {
        let key = UnboundKey::new(&CHACHA20_POLY1305, &self.derive(purpose, &[salt]));
        key.ok().map(LessSafeKey::new)
    }
}

fn nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; 12])
}

/// Its last byte is the format's version.
const MAGIC: &[u8; 8] = b"EVPSEAL1";
