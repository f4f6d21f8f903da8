//! Encrypted assertions (SAML Core 2.3.4), and this cluster's key for them.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use core_types::Entropy;
use directory::RecordType;
use rcgen::{CertificateParams, DnType, KeyPair};
use rsa::pkcs1::DecodeRsaPrivateKey;
use rsa::pkcs8::EncodePrivateKey;
use serde::{Deserialize, Serialize};
use sso::{Error, excerpt, invalid, require};
use state::records::MergePolicy;

use crate::key_transport::{KeyTransport, RSA_OAEP_MGF1P};
use crate::xml::{self, ENCRYPTION, Element, ElementExt, SIGNATURE, decode_base64, escape};
use crate::xmlsec::{self, KEY_INFO};

/// The key for one provider's assertions, in base64. It has no `Debug`, so that it cannot reach a log.
#[derive(Default, Serialize, Deserialize)]
pub struct EncryptionKey {
    /// Self-signed.
    pub(crate) certificate: String,
    /// PKCS #8.
    private: String,
}

impl RecordType for EncryptionKey {
    const KIND: &'static str = "saml-key";
    const POLICY: MergePolicy = MergePolicy::NeedsQuorum;
}

impl EncryptionKey {
    /// Makes the certificate for an RSA key in PKCS #1.
    pub(crate) fn certify(der: &[u8]) -> Option<Self> {
        let private = rsa::PrivateKey::from_pkcs1_der(der).ok()?.to_pkcs8_der().ok()?;
        let mut parameters = CertificateParams::default();
        parameters
            .distinguished_name
            .push(DnType::CommonName, "Everpost SAML encryption");
        let certificate = parameters
            .self_signed(&KeyPair::try_from(private.as_bytes()).ok()?)
            .ok()?;
        Some(Self {
            certificate: STANDARD.encode(certificate.der()),
            private: STANDARD.encode(private.as_bytes()),
        })
    }

    /// The assertion of a response whose signature has been verified.
    pub(crate) async fn decrypt(&self, response: &Element, entropy: &dyn Entropy) -> Result<Element, Error> {
        let key = decode_base64(&self.private).filter(|key| !key.is_empty());
        let key = key.ok_or_else(|| invalid("the assertion is encrypted, but encryption is off for this provider"))?;
        let encrypted = response.one("saml:EncryptedAssertion")?;
        let text = xmlsec::decrypt(&rebuild(encrypted, &key, entropy)?, &key).await?;
        xml::parse_within(text.as_bytes(), &[response, encrypted])
    }
}

/// Copies only algorithms and ciphertexts, so that `xmlsec1` follows no reference.
fn rebuild(encrypted: &Element, private: &[u8], entropy: &dyn Entropy) -> Result<String, Error> {
    let data = encrypted.one("xenc:EncryptedData")?;
    // The key is inside the data or beside them.
    let key = encrypted
        .subtree()
        .into_iter()
        .find(|it| it.name == "xenc:EncryptedKey");
    let key = key.ok_or_else(|| invalid("the encrypted assertion has no key"))?;
    let cipher = data
        .one("xenc:EncryptionMethod")?
        .attribute("Algorithm")
        .unwrap_or_default();
    let refusal = format!("encryption with {} is not supported: use AES", excerpt(cipher));
    require(CIPHERS.contains(&cipher), &refusal)?;
    let transport = KeyTransport::parse(key.one("xenc:EncryptionMethod")?)?;
    let key = transport.convert(cipher_value(key)?, private, entropy);
    let key = content(RSA_OAEP_MGF1P, KEY_INFO, &key.ok_or_else(xmlsec::undecryptable)?);
    let key = format!(r#"<ds:KeyInfo xmlns:ds="{SIGNATURE}"><EncryptedKey>{key}</EncryptedKey></ds:KeyInfo>"#);
    let data = content(cipher, &key, cipher_value(data)?);
    Ok(format!(r#"<EncryptedData xmlns="{ENCRYPTION}">{data}</EncryptedData>"#))
}

fn cipher_value(element: &Element) -> Result<&str, Error> {
    Ok(element.one("xenc:CipherData")?.one("xenc:CipherValue")?.text())
}

fn content(algorithm: &str, key_info: &str, value: &str) -> String {
    format!(
        "<EncryptionMethod Algorithm=\"{algorithm}\"/>{key_info}\
         <CipherData><CipherValue>{}</CipherValue></CipherData>",
        escape(value)
    )
}

pub(crate) const CIPHERS: [&str; 5] = [
    "http://www.w3.org/2009/xmlenc11#aes128-gcm",
    "http://www.w3.org/2009/xmlenc11#aes256-gcm",
    "http://www.w3.org/2001/04/xmlenc#aes128-cbc",
    "http://www.w3.org/2001/04/xmlenc#aes256-cbc",
    "http://www.w3.org/2001/04/xmlenc#tripledes-cbc",
];
