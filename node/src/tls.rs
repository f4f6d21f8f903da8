//! The certificate for clients: the administrator's files, or one that the node makes for itself.

use std::io::Read;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use core_types::{Disk, DiskError};
use listener::{LoadError, ServerCertificate, ServerTls};
use mailauth::Keyring;
use management::Backend;
use rcgen::{CertificateParams, KeyPair, PKCS_ECDSA_P256_SHA256};
use rsa::pkcs1::DecodeRsaPrivateKey;
use rsa::pkcs8::EncodePrivateKey;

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
    /// Only one of the two RSA files is named.
    #[error("tls.rsa_certificate and tls.rsa_key belong together: set both or neither")]
    Incomplete,
    /// The node's own disk failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// None could be made.
    #[error("cannot create a certificate: {0}")]
    Make(#[from] rcgen::Error),
}

/// The contents of the administrator's files: each chain with its key.
#[derive(PartialEq, Eq)]
pub(crate) struct Contents {
    pub(crate) main: (Vec<u8>, Vec<u8>),
    rsa: Option<(Vec<u8>, Vec<u8>)>,
}

impl Contents {
    /// Makes system calls.
    pub(crate) fn read(files: &TlsFiles) -> Result<Self, CertificateError> {
        let main = (read_file(&files.certificate)?, read_file(&files.key)?);
        let rsa = match (&files.rsa_certificate, &files.rsa_key) {
            (Some(chain), Some(key)) => Some((read_file(chain)?, read_file(key)?)),
            (None, None) => None,
            _ => return Err(CertificateError::Incomplete),
        };
        Ok(Self { main, rsa })
    }

    /// An error names the file that is at fault.
    pub(crate) fn parse(&self, files: &TlsFiles) -> Result<ServerCertificate, CertificateError> {
        let parse = |bytes: &(Vec<u8>, Vec<u8>), chain: &Path, key: &Path| {
            ServerCertificate::from_pem(&bytes.0, &bytes.1).map_err(|error| match error {
                LoadError::Chain(text) => CertificateError::File(chain.to_owned(), text),
                LoadError::Key(text) => CertificateError::File(key.to_owned(), text),
                LoadError::Mismatch => CertificateError::Mismatch(key.to_owned(), chain.to_owned()),
            })
        };
        let main = parse(&self.main, &files.certificate, &files.key)?;
        let (Some(bytes), Some(chain), Some(key)) = (&self.rsa, &files.rsa_certificate, &files.rsa_key) else {
            return Ok(main);
        };
        let rsa = parse(bytes, chain, key)?;
        if !rsa.is_rsa() {
            let text = "tls.rsa_key needs an RSA key: name other types in tls.certificate and tls.key";
            return Err(CertificateError::File(key.clone(), text.to_owned()));
        }
        Ok(main.with_rsa(Some(rsa)))
    }
}

/// The certificates that the configuration names, or self-signed ones, which are kept in the data directory.
pub(crate) fn server_tls(backend: &Backend) -> Result<Arc<ServerTls>, CertificateError> {
    let (config, disk) = (&backend.cluster.config, Arc::clone(&backend.cluster.disk));
    let tls = match &config.tls {
        Some(files) => load(files)?,
        None => generated(config, disk.as_ref())?,
    };
    let (hostname, keyring) = (config.hostname.clone(), Arc::clone(&backend.keyring));
    // An RSA key takes up to a second, and most nodes never need one.
    Ok(Arc::new(tls.with_fallback(Box::pin(async move {
        let made = generated_rsa(&hostname, disk.as_ref(), keyring).await;
        made.inspect_err(|error| tracing::warn!(%error, "no self-signed RSA certificate"))
            .ok()
    }))))
}

/// ECDSA P-256: some clients know no Ed25519 certificates.
fn generated(config: &Config, disk: &dyn Disk) -> Result<ServerTls, CertificateError> {
    let (chain, key) = match (files::read(disk, CERTIFICATE)?, files::read(disk, KEY)?) {
        (Some(chain), Some(key)) => (chain, key),
        _ => {
            let (chain, key) = self_signed(&config.hostname, &KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?)?;
            files::write(disk, KEY, &key)?;
            files::write(disk, CERTIFICATE, &chain)?;
            (chain, key)
        }
    };
    let stored = ServerCertificate::from_pem(&chain, &key);
    let stored = stored.map_err(|_| CertificateError::SelfSigned(config.data_dir.clone()))?;
    let renamed = renamed(&stored, &key, &config.hostname, disk, CERTIFICATE);
    Ok(ServerTls::new(renamed.unwrap_or(stored)))
}

/// Replaces a self-signed certificate in `file` that lacks the host name. The key stays, and so do its TLSA records.
///
/// `None` if the stored one stays, also after a failure: a former name must not keep the node from starting.
fn renamed(
    stored: &ServerCertificate,
    key: &[u8],
    hostname: &str,
    disk: &dyn Disk,
    file: &str,
) -> Option<ServerCertificate> {
    let info = stored.info();
    let is_generated = info.is_self_signed && info.covers("localhost");
    // `covers` knows only DNS names.
    let is_address = hostname.parse::<IpAddr>().is_ok();
    if !is_generated || is_address || info.covers(&hostname.to_ascii_lowercase()) {
        return None;
    }

    let replace = || -> Result<ServerCertificate, CertificateError> {
        let pair = KeyPair::from_pem(&String::from_utf8_lossy(key))?;
        let (chain, _) = self_signed(hostname, &pair)?;
        let made = ServerCertificate::from_pem(&chain, key);
        let made = made.map_err(|error| CertificateError::File(file.into(), error.to_string()))?;
        files::write(disk, file, &chain)?;
        Ok(made)
    };
    match replace() {
        Ok(made) => {
            tracing::info!(
                file,
                hostname,
                "replaced the self-signed certificate for the new host name"
            );
            Some(made)
        }
        Err(error) => {
            tracing::warn!(file, %error, "the self-signed certificate keeps the former host name");
            None
        }
    }
}

/// A client is waiting, so corrupt files are replaced, and a full disk is no obstacle.
async fn generated_rsa(
    hostname: &str,
    disk: &dyn Disk,
    keyring: Arc<Keyring>,
) -> Result<ServerCertificate, CertificateError> {
    if let (Some(chain), Some(key)) = (files::read(disk, RSA_CERTIFICATE)?, files::read(disk, RSA_KEY)?) {
        match ServerCertificate::from_pem(&chain, &key) {
            Ok(stored) => return Ok(renamed(&stored, &key, hostname, disk, RSA_CERTIFICATE).unwrap_or(stored)),
            Err(_) => tracing::warn!("replacing the corrupt self-signed RSA certificate"),
        }
    }
    let key = rsa_key(keyring).await.ok_or(rcgen::Error::KeyGenerationUnavailable)?;
    let (chain, key) = self_signed(hostname, &key)?;
    if let Err(error) = files::write(disk, RSA_KEY, &key).and_then(|()| files::write(disk, RSA_CERTIFICATE, &chain)) {
        tracing::warn!(%error, "cannot store the self-signed RSA certificate");
    }
    ServerCertificate::from_pem(&chain, &key).map_err(|error| CertificateError::File(RSA_KEY.into(), error.to_string()))
}

/// Generates an RSA key on the blocking pool.
pub(crate) async fn rsa_key(keyring: Arc<Keyring>) -> Option<KeyPair> {
    let key = rsa::PrivateKey::from_pkcs1_der(&keyring.generate_rsa_key().await?).ok()?;
    KeyPair::try_from(key.to_pkcs8_der().ok()?.as_bytes()).ok()
}

/// Loads the administrator's files. Makes system calls.
pub(crate) fn load(files: &TlsFiles) -> Result<ServerTls, CertificateError> {
    Contents::read(files)?.parse(files).map(ServerTls::new)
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

/// A self-signed certificate and its key, PEM.
fn self_signed(hostname: &str, key: &KeyPair) -> Result<(Vec<u8>, Vec<u8>), rcgen::Error> {
    let mut params = CertificateParams::new(names(hostname))?;
    params.distinguished_name.push(rcgen::DnType::CommonName, hostname);
    Ok((params.self_signed(key)?.pem().into(), key.serialize_pem().into()))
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

pub(crate) const CERTIFICATE: &str = "mail.pem";
const KEY: &str = "mail.key";
const RSA_CERTIFICATE: &str = "mail-rsa.pem";
const RSA_KEY: &str = "mail-rsa.key";
/// Several times the size of a system's list of authorities.
const FILE_BYTES_MAX: u64 = 4 << 20;
