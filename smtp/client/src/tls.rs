//! TLS towards other servers (rustls with ring; TLS 1.2 and 1.3), with a good certificate or with any.
//!
//! Not here: who needs which (`RelayClient`).

use std::io;
use std::sync::Arc;

use core_types::limits::TLS_HANDSHAKE_TIMEOUT;
use listener::{BoxStream, TlsError};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};
use tokio_rustls::TlsConnector;

/// Shakes hands with other servers. Clones share what they know of earlier sessions.
#[derive(Clone)]
pub struct ClientTls {
    good: TlsConnector,
    any: TlsConnector,
}

/// Whose certificate will do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Certificate {
    /// Any: it keeps out who only listens.
    Any,
    /// One of the server's name, from an authority that is trusted.
    Good,
}

impl ClientTls {
    /// Trusts the authorities of a PEM file; without one those that browsers trust.
    ///
    /// # Errors
    /// [`TlsError::Certificate`] where the text holds no certificate, or one that cannot be read.
    pub fn new(authorities: Option<&[u8]>) -> Result<Self, TlsError> {
        let wrong = |error: &dyn std::fmt::Display| TlsError::Certificate(error.to_string());
        let mut roots = RootCertStore::empty();
        match authorities {
            None => roots.extend(webpki_roots::TLS_SERVER_ROOTS.iter().cloned()),
            Some(pem) => {
                for certificate in CertificateDer::pem_slice_iter(pem) {
                    let certificate = certificate.map_err(|error| wrong(&error))?;
                    roots.add(certificate).map_err(|error| wrong(&error))?;
                }
            }
        }
        if roots.is_empty() {
            return Err(TlsError::Certificate("there is no certificate in the file".to_owned()));
        }
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let builder = || {
            ClientConfig::builder_with_provider(Arc::clone(&provider))
                .with_safe_default_protocol_versions()
                .map_err(|error| wrong(&error))
        };
        let good = builder()?.with_root_certificates(roots).with_no_client_auth();
        let any = builder()?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(AnyCertificate(Arc::clone(&provider))))
            .with_no_client_auth();
        Ok(Self {
            good: TlsConnector::from(Arc::new(good)),
            any: TlsConnector::from(Arc::new(any)),
        })
    }

    /// Shakes hands with the server of this name.
    pub(crate) async fn connect(
        &self,
        stream: BoxStream,
        host: &str,
        certificate: Certificate,
    ) -> Result<BoxStream, TlsError> {
        let name = ServerName::try_from(host.to_owned()).map_err(|_| {
            TlsError::Handshake(io::Error::other(
                "the server's name is none that a certificate may have",
            ))
        })?;
        let connector = match certificate {
            Certificate::Any => &self.any,
            Certificate::Good => &self.good,
        };
        match tokio::time::timeout(TLS_HANDSHAKE_TIMEOUT, connector.connect(name, stream)).await {
            Ok(Ok(stream)) => Ok(Box::new(stream)),
            Ok(Err(error)) => Err(error.into()),
            Err(_) => Err(TlsError::Timeout),
        }
    }
}

impl std::fmt::Debug for ClientTls {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ClientTls")
    }
}

/// RFC 7435: where the alternative is clear text, no certificate is too bad. Signatures are not looked at either: who could
/// forge one could as well show a certificate of his own.
#[derive(Debug)]
struct AnyCertificate(Arc<CryptoProvider>);

impl ServerCertVerifier for AnyCertificate {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.signature_verification_algorithms.supported_schemes()
    }
}
