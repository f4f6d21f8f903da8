//! SHA-256 fingerprints of certificates.

use std::fmt;
use std::str::FromStr;

use core_types::hex;
use ring::digest::{SHA256, digest};

/// The SHA-256 hash of a certificate. It is displayed as `openssl x509 -fingerprint -sha256` prints it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Fingerprint([u8; 32]);

impl Fingerprint {
    /// The fingerprint of a certificate in DER.
    #[must_use]
    pub fn of(certificate: &[u8]) -> Self {
        let mut bytes = [0; 32];
        bytes.copy_from_slice(digest(&SHA256, certificate).as_ref());
        Self(bytes)
    }
}

impl FromStr for Fingerprint {
    type Err = &'static str;

    /// Takes 64 hexadecimal digits, with or without colons, spaces and the label that openssl prints.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const EXPECTED: &str = "expected a SHA-256 fingerprint of 64 hexadecimal digits, as printed by \
                                `openssl x509 -noout -fingerprint -sha256`";
        // Certificate viewers put invisible direction marks into the clipboard.
        let is_padding = |c: char| c.is_whitespace() || matches!(c, ':' | '=' | '-' | '\u{200e}' | '\u{feff}');
        let text = text.replace(is_padding, "").to_ascii_lowercase();
        let text = text.trim_start_matches("sha256").trim_start_matches("fingerprint");
        let bytes = hex::decode(text).ok_or(EXPECTED)?;
        bytes.try_into().map(Self).map_err(|_| EXPECTED)
    }
}

impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.map(|byte| format!("{byte:02X}")).join(":"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fingerprint_is_read_as_tools_print_it() {
        // FIPS 180-2, B.1.
        let plain = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
        let fingerprint = Fingerprint::of(b"abc");
        let shown = fingerprint.to_string();
        assert!(shown.starts_with("BA:78:16:BF:8F:01:"), "{shown}");
        for text in [
            plain.to_owned(),
            format!("sha256 Fingerprint={shown}\r\n"),
            format!("SHA256:{plain}"),
            format!("\u{200e}{}", shown.replace(':', " ")),
        ] {
            assert_eq!(text.parse(), Ok(fingerprint), "{text}");
        }
        for text in [
            "",
            &plain[..40],
            &plain[..63],
            &plain.replace('f', "g"),
            &format!("{plain}00"),
        ] {
            assert!(text.parse::<Fingerprint>().is_err(), "{text}");
        }
    }
}
