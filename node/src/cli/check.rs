//! `everpost config check`, and the same checks before a node starts.

use std::path::Path;

use admin_api::Health;
use admin_client::{Exit, Failure, output};
use cluster::environment::Network as _;
use config::{Config, Finding, Role};

use crate::commands;
use crate::system::SystemNetwork;
use crate::tls::{self, CertificateError};
use crate::trust::LocalRoots;

/// Checks a configuration file and the files that it names. Nothing is created or bound.
pub(super) fn run(path: &Path, json: bool) -> Result<(), Failure> {
    check(path, json, Health::Error)
}

/// As [`run`], but what an earlier release accepted is only a warning, so that an upgrade goes on.
pub(super) fn before_restart(path: &Path, json: bool) -> Result<(), Failure> {
    check(path, json, Health::Warning)
}

fn check(path: &Path, json: bool, shared_port: Health) -> Result<(), Failure> {
    let config = commands::load_config(path)?;
    super::log_filter(&config, path)?;
    let mut found = findings(&config);
    let shared_ports = config.review_uplink_ports();
    for finding in found.iter_mut().filter(|finding| shared_ports.contains(finding)) {
        finding.severity = shared_port;
    }
    found.extend(config.review_advertised(&SystemNetwork.local_addresses()));
    found.extend(unusable_certificate(&config));
    found.extend(LocalRoots::read(&config.relay).findings);
    found.extend(config.relay.trust_anchor.as_deref().and_then(unusable_trust_anchor));
    if config.data_dir.exists() && !config.data_dir.is_dir() {
        let message = format!("{} is not a directory: choose another path", config.data_dir.display());
        found.push(Finding::error("data_dir", message));
    }
    if found.iter().any(|finding| finding.severity == Health::Error) {
        let lines: String = found.iter().map(|finding| format!("\n  {}", line(finding))).collect();
        let message = format!("{} has errors:{lines}", path.display());
        return Err(Failure::new(Exit::Configuration, message));
    }
    if json {
        return output::json(&serde_json::json!({ "warnings": found }));
    }
    found.iter().for_each(|finding| output::note(&line(finding)));
    output::line(&format!("{} is valid", path.display()));
    Ok(())
}

/// What is wrong with the values and the environment, although a node starts with them.
pub(super) fn findings(config: &Config) -> Vec<Finding> {
    let mut found = config.review();
    found.extend(config.review_uplink_ports());
    found.extend(crate::keys::finding(config));
    found.extend(config::ignored_variables(commands::environment()));
    found
}

fn line(finding: &Finding) -> String {
    let severity = match finding.severity {
        Health::Error => "error",
        _ => "warning",
    };
    format!("{severity}: {}: {}", finding.key, finding.message)
}

/// Why the node cannot serve clients with the files of `[tls]`.
pub(super) fn unusable_certificate(config: &Config) -> Option<Finding> {
    let files = config.tls.as_ref().filter(|_| config.has_role(Role::Front))?;
    let error = tls::load(files).err()?;
    let key = match &error {
        CertificateError::File(path, _) if *path == files.certificate => "tls.certificate",
        CertificateError::File(path, _) if *path == files.key => "tls.key",
        CertificateError::File(path, _) if Some(path) == files.rsa_certificate.as_ref() => "tls.rsa_certificate",
        CertificateError::File(..) => "tls.rsa_key",
        _ => "tls",
    };
    Some(Finding::error(key, error.to_string()))
}

/// Why the file of `relay.trust_anchor` cannot be used.
fn unusable_trust_anchor(path: &Path) -> Option<Finding> {
    let error = match tls::read_file(path) {
        Ok(bytes) => {
            let parsed = dns::Dnssec::with_trust_anchor(&String::from_utf8_lossy(&bytes));
            format!("{}: {}", path.display(), parsed.err()?)
        }
        Err(error) => error.to_string(),
    };
    Some(Finding::error("relay.trust_anchor", error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unusable_certificate_is_reported_with_its_file_and_the_cure() {
        let directory = tempfile::tempdir().unwrap();
        let (_, chain, key) = tls::private_authority("localhost").unwrap();
        let (_, _, other) = tls::private_authority("localhost").unwrap();
        let encrypted = key.replace("PRIVATE KEY", "ENCRYPTED PRIVATE KEY");
        let cut = chain[..200].to_owned();
        for (name, text) in [
            ("cut", cut),
            ("chain", chain),
            ("key", key),
            ("other", other),
            ("locked", encrypted),
        ] {
            std::fs::write(directory.path().join(name), text).unwrap();
        }
        let check = |certificate: &str, key: &str| {
            let at = directory.path().display();
            let text =
                format!("data_dir = '/x'\n[listen]\n[tls]\ncertificate = '{at}/{certificate}'\nkey = '{at}/{key}'");
            let config = Config::parse(&text, Path::new("c"), std::iter::empty()).unwrap();
            unusable_certificate(&config).map(|finding| line(&finding))
        };
        assert_eq!(check("chain", "key"), None);
        let empty = crate::trust::authorities(Path::new("")).unwrap_err().to_string();
        assert!(empty.contains("the path is empty"), "{empty}");
        for (certificate, key, expected) in [
            (
                "key",
                "chain",
                "/key: there is no certificate in the file: it has a private key",
            ),
            (
                "chain",
                "chain",
                "/chain: there is no private key in the file: it has a certificate",
            ),
            ("cut", "key", "/cut: an `END` line is missing"),
            ("chain", "locked", "/locked: it is encrypted"),
            ("chain", "other", "/other is not the key of the first certificate"),
            ("chain", "missing", "/missing: No such file"),
        ] {
            let said = check(certificate, key).unwrap();
            assert!(said.contains(expected), "{said}");
        }
    }
}
