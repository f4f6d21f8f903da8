//! The certificate for mail programs: the administrator's files, or one that the node makes for itself.

use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use core_types::{Disk, DiskError};
use listener::{LoadError, ServerTls};
use rcgen::{CertificateParams, KeyPair, PKCS_ECDSA_P256_SHA256};

use cluster::files;
use config::{Config, TlsFiles};

/// Why there is no certificate.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CertificateError {
    /// A file cannot be used; the text has the cause and the cure.
    #[error("cannot use {0}: {1}")]
    File(PathBuf, String),
    /// The key in the first file is not that of the certificate in the second.
    #[error(
        "{0} is not the key of the first certificate in {1}: use the files of one issuance, with the node's \
         certificate first"
    )]
    Mismatch(PathBuf, PathBuf),
    /// The node's own certificate cannot be used.
    #[error(
        "the self-signed certificate is corrupt: delete {CERTIFICATE} and {KEY} in {0}, and the node creates a new one"
    )]
    SelfSigned(PathBuf),
    /// The node's own disk failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// None could be made.
    #[error("cannot create a certificate: {0}")]
    Make(#[from] rcgen::Error),
}

impl CertificateError {
    /// Names the file that is at fault.
    pub(crate) fn of(files: &TlsFiles, error: LoadError) -> Self {
        let TlsFiles { certificate, key } = files.clone();
        match error {
            LoadError::Chain(text) => Self::File(certificate, text),
            LoadError::Key(text) => Self::File(key, text),
            LoadError::Mismatch => Self::Mismatch(key, certificate),
        }
    }
}

/// The certificate that the configuration names, or a self-signed one, made once and kept in the data directory.
pub(crate) fn server_tls(config: &Config, disk: &dyn Disk) -> Result<Arc<ServerTls>, CertificateError> {
    if let Some(files) = &config.tls {
        return load(files).map(Arc::new);
    }
    let (chain, key) = match (files::read(disk, CERTIFICATE)?, files::read(disk, KEY)?) {
        (Some(chain), Some(key)) => (chain, key),
        _ => {
            let (chain, key) = self_signed(&config.hostname)?;
            files::write(disk, KEY, key.as_bytes())?;
            files::write(disk, CERTIFICATE, chain.as_bytes())?;
            (chain.into_bytes(), key.into_bytes())
        }
    };
    let tls = ServerTls::from_pem(&chain, &key).map_err(|_| CertificateError::SelfSigned(config.data_dir.clone()))?;
    Ok(Arc::new(tls))
}

/// Loads the administrator's files. Makes system calls.
pub(crate) fn load(files: &TlsFiles) -> Result<ServerTls, CertificateError> {
    let (chain, key) = read(files)?;
    ServerTls::from_pem(&chain, &key).map_err(|error| CertificateError::of(files, error))
}

/// The contents of the administrator's files: the chain and the key. Makes system calls.
pub(crate) fn read(files: &TlsFiles) -> Result<(Vec<u8>, Vec<u8>), CertificateError> {
    Ok((read_file(&files.certificate)?, read_file(&files.key)?))
}

/// The contents of a file of certificates or keys. Makes system calls.
pub(crate) fn read_file(path: &Path) -> Result<Vec<u8>, CertificateError> {
    let mut bytes = Vec::new();
    let read = std::fs::File::open(path).and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes));
    let problem = match read {
        Ok(length) if length as u64 <= FILE_BYTES_MAX => return Ok(bytes),
        Ok(_) => "it is over 4 MiB, too large for a certificate or key: check the path".to_owned(),
        Err(_) if path.as_os_str().is_empty() => "the path is empty: name a file".to_owned(),
        Err(error) => format!("{error}: check the path, and that the node's user may read it"),
    };
    Err(CertificateError::File(path.to_owned(), problem))
}

/// A self-signed certificate and its key, PEM. ECDSA P-256: some mail programs know no Ed25519 certificates.
fn self_signed(hostname: &str) -> Result<(String, String), rcgen::Error> {
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
    let params = CertificateParams::new(names(hostname))?;
    Ok((params.self_signed(&key)?.pem(), key.serialize_pem()))
}

/// A private authority and a certificate of it that is valid on every node, PEM: authority, certificate, key.
pub(crate) fn private_authority(hostname: &str) -> Result<(String, String, String), rcgen::Error> {
    let authority_key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
    let mut authority = CertificateParams::new(Vec::new())?;
    authority.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Constrained(0));
    authority
        .distinguished_name
        .push(rcgen::DnType::CommonName, "Everpost quickstart");
    authority.key_usages = vec![
        rcgen::KeyUsagePurpose::KeyCertSign,
        rcgen::KeyUsagePurpose::DigitalSignature,
    ];
    let authority_pem = authority.self_signed(&authority_key)?.pem();
    let issuer = rcgen::Issuer::new(authority, authority_key);
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
    let mut params = CertificateParams::new(names(hostname))?;
    params.distinguished_name.push(rcgen::DnType::CommonName, hostname);
    params.use_authority_key_identifier_extension = true;
    params.extended_key_usages = vec![rcgen::ExtendedKeyUsagePurpose::ServerAuth];
    let certificate = params.signed_by(&key, &issuer)?;
    Ok((authority_pem, certificate.pem(), key.serialize_pem()))
}

fn names(hostname: &str) -> Vec<String> {
    let mut names = vec![
        hostname.to_owned(),
        "localhost".to_owned(),
        "127.0.0.1".to_owned(),
        "::1".to_owned(),
    ];
    names.dedup();
    names
}

const CERTIFICATE: &str = "mail.pem";
const KEY: &str = "mail.key";
/// Several times the size of a system's list of authorities.
const FILE_BYTES_MAX: u64 = 4 << 20;
