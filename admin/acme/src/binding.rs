//! External account binding (RFC 8555 7.3.4), which ties a new ACME account to a customer of the authority.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use core_types::hex;
use instant_acme::ExternalAccountKey;
use ring::digest::{SHA256, digest};

/// The two settings. It has no `Debug`, so that the key cannot reach a log.
pub(crate) struct Binding {
    pub(crate) key_id: Option<String>,
    pub(crate) mac_key: Option<String>,
}

/// Why the settings make no binding.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum BindingError {
    #[error("`acme.eab_mac_key` is set, but `acme.eab_key_id` is not: set both, or clear both")]
    NoKeyId,
    #[error("`acme.eab_key_id` is set, but `acme.eab_mac_key` is not: set both, or clear both")]
    NoMacKey,
    #[error("`acme.eab_mac_key` is not base64: set it again")]
    Malformed,
}

impl Binding {
    /// `None` if neither setting exists.
    pub(crate) fn key(&self) -> Result<Option<ExternalAccountKey>, BindingError> {
        match (&self.key_id, &self.mac_key) {
            (None, None) => Ok(None),
            (None, Some(_)) => Err(BindingError::NoKeyId),
            (Some(_), None) => Err(BindingError::NoMacKey),
            (Some(id), Some(key)) => {
                let key = decode_mac_key(key).ok_or(BindingError::Malformed)?;
                Ok(Some(ExternalAccountKey::new(id.clone(), &key)))
            }
        }
    }

    pub(crate) fn is_set(&self) -> bool {
        self.key_id.is_some() || self.mac_key.is_some()
    }

    /// A text that changes with either setting, and does not reveal the key.
    pub(crate) fn fingerprint(&self) -> String {
        let [id, key] = [&self.key_id, &self.mac_key].map(|text| text.as_deref().unwrap_or_default());
        hex::encode(digest(&SHA256, format!("{id} {key}").as_bytes()).as_ref())
    }
}

/// The bytes of a MAC key. RFC 8555 7.3.4 recommends base64url, but some authorities pad it or use plain base64.
#[must_use]
pub fn decode_mac_key(text: &str) -> Option<Vec<u8>> {
    let text = text.trim_end_matches('=').replace('+', "-").replace('/', "_");
    URL_SAFE_NO_PAD.decode(text).ok().filter(|key| !key.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mac_key_is_read_in_both_alphabets() {
        for text in ["-_8", "-_8=", "+/8="] {
            assert_eq!(decode_mac_key(text), Some(vec![0xfb, 0xff]), "{text}");
        }
        for text in ["", "==", "a", "ab cd", "kid:abcd"] {
            assert_eq!(decode_mac_key(text), None, "{text}");
        }
    }
}
