//! `everpost config check`, and the same checks before a node starts.

use std::path::Path;

use admin_api::Health;
use config::{Config, Finding, Role, TlsFiles};
use ctl::{Exit, Failure, output};
use listener::ServerTls;

use crate::{commands, tls};

/// Checks a configuration file and the files that it names. Nothing is created or bound.
pub(super) fn run(path: &Path, json: bool) -> Result<(), Failure> {
    let config = commands::load_config(path)?;
    super::log_filter(&config, path)?;
    let mut found = findings(&config);
    found.extend(unusable_certificate(&config));
    if let Some(ca) = &config.relay.ca {
        found.extend(unusable_pem("relay.ca", ca, "CERTIFICATE"));
    }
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
    let loaded = tls::read(files).and_then(|(chain, key)| Ok(ServerTls::from_pem(&chain, &key)?));
    let error = loaded.err()?.to_string();
    let TlsFiles { certificate, key } = files;
    unusable_pem("tls.certificate", certificate, "CERTIFICATE")
        .or_else(|| unusable_pem("tls.key", key, "PRIVATE KEY"))
        .or_else(|| {
            let (certificate, key) = (certificate.display(), key.display());
            let message = if error.contains("KeyMismatch") {
                format!(
                    "{key} is not the key of the first certificate in {certificate}: use the files of one issuance, \
                     with the node's certificate first"
                )
            } else {
                format!(
                    "cannot use {certificate} with {key} ({error}): use an X.509 v3 certificate with an RSA key of \
                     2048 to 4096 bits, or a P-256, P-384 or Ed25519 key"
                )
            };
            Some(Finding::error("tls", message))
        })
}

/// Why a file has no usable PEM block whose label ends with `label`.
fn unusable_pem(key: &str, path: &Path, label: &str) -> Option<Finding> {
    let problem = match std::fs::read(path).as_deref().map(String::from_utf8_lossy) {
        Err(error) => format!("{error}: check the path, and that the node's user may read it"),
        Ok(text) if text.starts_with('\u{feff}') && text.matches("-----BEGIN").count() == 1 => {
            "it begins with a byte order mark: save it as plain ASCII".to_owned()
        }
        Ok(text) if text.contains("ENCRYPTED PRIVATE KEY") || text.contains("4,ENCRYPTED") => {
            "it is encrypted: decrypt it with `openssl pkey`".to_owned()
        }
        Ok(text) if text.contains(&format!("{label}-----")) => return None,
        Ok(_) => format!(
            "it has no `BEGIN {label}` line: check that certificate and key are not swapped, and convert other \
             formats to PEM with `openssl`"
        ),
    };
    Some(Finding::error(key, format!("cannot use {}: {problem}", path.display())))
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
        for (name, text) in [("chain", chain), ("key", key), ("other", other), ("locked", encrypted)] {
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
        for (certificate, key, expected) in [
            ("key", "chain", "/key: it has no `BEGIN CERTIFICATE` line"),
            ("chain", "chain", "/chain: it has no `BEGIN PRIVATE KEY` line"),
            ("chain", "locked", "/locked: it is encrypted"),
            ("chain", "other", "/other is not the key of the first certificate"),
            ("chain", "missing", "/missing: No such file"),
        ] {
            let said = check(certificate, key).unwrap();
            assert!(said.contains(expected), "{said}");
        }
    }
}
