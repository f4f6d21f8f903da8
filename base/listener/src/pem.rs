//! Reads certificates and keys as tools and editors save them: PEM in any text encoding, or DER.
//!
//! An error gives the cause and the cure. The caller adds the name of the file.

use rustls::pki_types::pem::{Error, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use x509_parser::parse_x509_certificate;

/// The certificates in a file, at least one.
///
/// # Errors
/// Why there is none.
pub fn certificates(file: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
    let text = normalize(file);
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
    let found = found.map_err(|error| malformed(&error))?;
    if !found.is_empty() {
        return Ok(found);
    }
    let cure = match parse_x509_certificate(file) {
        Ok(([], _)) => return Ok(vec![file.to_vec().into()]),
        _ if text.contains("PRIVATE KEY-----") => {
            "it has a private key; check that certificate and key are not swapped"
        }
        _ if text.contains("CERTIFICATE REQUEST-----") => {
            "it has a request; use the certificate that was issued for it"
        }
        _ => {
            "it needs a `BEGIN CERTIFICATE` line; convert a .pfx or .p7b file with `openssl pkcs12` or `openssl pkcs7`"
        }
    };
    Err(format!("there is no certificate in the file: {cure}"))
}

/// The first private key in a file.
///
/// # Errors
/// Why there is none.
pub fn private_key(file: &[u8]) -> Result<PrivateKeyDer<'static>, String> {
    let text = normalize(file);
    if text.contains("BEGIN ENCRYPTED PRIVATE KEY") || text.contains("4,ENCRYPTED") {
        return Err("it is encrypted: decrypt it with `openssl pkey -in OLD -out NEW`".to_owned());
    }
    match PrivateKeyDer::from_pem_slice(text.as_bytes()) {
        Err(Error::NoItemsFound) => PrivateKeyDer::try_from(file.to_vec()).map_err(|_| {
            let cure = if certificates(file).is_ok() {
                "it has a certificate; check that certificate and key are not swapped"
            } else {
                "it needs a `BEGIN PRIVATE KEY` line; convert or decrypt it with `openssl pkey` or `openssl pkcs12`"
            };
            format!("there is no private key in the file: {cure}")
        }),
        key => key.map_err(|error| malformed(&error)),
    }
}

/// PEM is ASCII. Dropping all other bytes removes byte order marks and no-break spaces, and decodes UTF-16.
fn normalize(file: &[u8]) -> String {
    let ascii = file.iter().filter(|byte| matches!(byte, 1..=127));
    let text: String = ascii.map(|byte| char::from(*byte)).collect();
    // `cat` joins two boundaries if the first file has no final line end.
    let text = text.replace("----------BEGIN", "-----\n-----BEGIN");
    text.split(['\r', '\n']).flat_map(|line| [line.trim(), "\n"]).collect()
}

/// The library's message is left out, since it can quote a line of a key.
fn malformed(error: &Error) -> String {
    let cause = match error {
        Error::MissingSectionEnd { .. } => "an `END` line is missing",
        Error::IllegalSectionStart { .. } => "a `BEGIN` line is malformed",
        _ => "the text between `BEGIN` and `END` is corrupt",
    };
    format!("{cause}: copy the whole file again")
}
