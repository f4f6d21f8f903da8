//! Reads the root certificates that this machine adds to the built-in ones: the system's trust store, `relay.extra_ca`
//! and `relay.ca`. What cannot be read is reported and skipped.

use std::env;
use std::path::{Path, PathBuf};

use config::{Finding, Relay};
use outbound::ClientTls;
use outbound::tls::{CertificateDer, set_local_roots};
use rustls_native_certs::{CertificateResult, ErrorKind, load_certs_from_paths, load_native_certs};

use crate::tls::{CertificateError, read_file};
use crate::{commands, setup};

/// The roots of this machine.
#[derive(Default)]
pub(crate) struct LocalRoots {
    certificates: Vec<CertificateDer<'static>>,
    /// What was skipped.
    pub(crate) findings: Vec<Finding>,
}

/// Gives a node's TLS clients their roots, and returns what was skipped.
pub(crate) fn install_for_node(relay: &Relay) -> Vec<Finding> {
    let LocalRoots { certificates, findings } = LocalRoots::read(relay);
    set_local_roots(move || certificates);
    findings
}

/// The same for a command, with the configuration that it names or that of the installed node.
pub(crate) fn install_for_command(config: Option<PathBuf>) {
    set_local_roots(move || {
        let config = commands::load_config(config.as_deref().unwrap_or_else(|| Path::new(setup::CONFIG)));
        let roots = LocalRoots::read(&config.map(|config| config.relay).unwrap_or_default());
        for Finding { key, message, .. } in roots.findings {
            admin_client::output::note(&format!("warning: {key}: {message}"));
        }
        roots.certificates
    });
}

impl LocalRoots {
    pub(crate) fn read(relay: &Relay) -> Self {
        let mut roots = Self::default();
        roots.read_system();
        for (key, path) in [("relay.extra_ca", &relay.extra_ca), ("relay.ca", &relay.ca)] {
            match path.as_deref().map(authorities).transpose() {
                Ok(found) => roots.certificates.extend(found.into_iter().flatten()),
                Err(error) => roots.findings.push(Finding::error(key, error.to_string())),
            }
        }
        roots
    }

    fn read_system(&mut self) {
        let (file, directories) = (env::var_os("SSL_CERT_FILE"), env::var_os("SSL_CERT_DIR"));
        if file.is_none() && directories.as_ref().is_none_or(|list| list.is_empty()) {
            return self.add("system trust store", load_native_certs());
        }
        if let Some(path) = file.map(PathBuf::from) {
            // The library would read a pipe or a device for ever.
            match path.is_file().then(|| load_certs_from_paths(Some(&path), None)) {
                Some(found) if !found.certs.is_empty() => self.add("SSL_CERT_FILE", found),
                _ => self.warn(
                    "SSL_CERT_FILE",
                    &format!("cannot read a PEM certificate from '{}'", path.display()),
                ),
            }
        }
        for path in directories.iter().flat_map(env::split_paths) {
            if !path.as_os_str().is_empty() {
                self.add("SSL_CERT_DIR", load_certs_from_paths(None, Some(&path)));
            }
        }
    }

    fn add(&mut self, key: &str, found: CertificateResult) {
        self.certificates.extend(found.certs);
        match found.errors.first() {
            // The library's message can quote a line of the file, which may hold a key.
            Some(error) if matches!(error.kind, ErrorKind::Pem(_)) => self.warn(key, "a PEM section is corrupt"),
            Some(error) => self.warn(key, &error.to_string()),
            None => {}
        }
    }

    fn warn(&mut self, key: &str, problem: &str) {
        let message = format!("{problem}: repair it; the other root certificates are still trusted");
        self.findings.push(Finding::warning(key, message));
    }
}

/// The certificates of a file that the configuration names, if all of them can serve as roots.
pub(crate) fn authorities(path: &Path) -> Result<Vec<CertificateDer<'static>>, CertificateError> {
    let unusable = |problem| CertificateError::File(path.to_owned(), problem);
    let bytes = read_file(path)?;
    ClientTls::new(Some(&bytes)).map_err(|error| unusable(error.to_string()))?;
    listener::pem::certificates(&bytes).map_err(unusable)
}
