//! The step of `setup` that turns encryption at rest on.
//!
//! Invariant: a key is generated only for the empty first node of a cluster. Every other node gets a copy.

use std::path::{Path, PathBuf};

use admin_api::Health;
use admin_client::{Exit, Failure, output};
use cluster::files::IDENTITY;

use super::file::{ConfigFile, absolute};
use super::one_server;
use super::service::Service;
use super::terminal::Terminal;
use crate::keys;

/// The key file of `--encrypt`.
pub(super) struct KeyFile(PathBuf);

impl KeyFile {
    /// Checks the key file, and names it in the configuration. An empty `option` is the default path.
    pub(super) fn plan(file: &mut ConfigFile, option: &str, is_first: bool) -> Result<Self, Failure> {
        let path = match (option, &file.config.encryption_key_file) {
            ("", Some(configured)) => configured.clone(),
            ("", None) => file.path.with_file_name(DEFAULT_NAME),
            _ => absolute(None, option)?,
        };
        file.encrypt_with(&path)?;

        match obstacle(file, &path, is_first) {
            Some(text) => Err(Failure::new(Exit::Configuration, format!("--encrypt: {text}"))),
            None => Ok(Self(path)),
        }
    }

    /// Asks at a terminal, for the first node of a cluster. Without an answer, the node does not encrypt.
    pub(super) async fn ask(terminal: &mut Terminal, file: &mut ConfigFile) -> Result<Option<Self>, Failure> {
        if !file.is_new() || file.config.encryption_key_file.is_some() || has_node(file) {
            return Ok(None);
        }

        let question = "Encrypt the stored mail? You must then keep a copy of the key file, and give it to each further \
            node. To encrypt later, you have to replace the nodes.\nEnter `yes` or `no`. An empty line means no.";
        match terminal.ask(question, one_server::parse).await {
            Some(true) => Self::plan(file, "", true).map(Some),
            _ => Ok(None),
        }
    }

    /// Generates the key if it is missing, and lets the node read it.
    pub(super) fn provide(&self, service: &Service) -> Result<(), Failure> {
        if !self.0.exists() {
            let key = keys::write_new(&self.0)?;
            output::note(&format!(
                "ok       encryption: generated the key {} in {}",
                key.id(),
                self.0.display()
            ));
        }
        service.hand_over(&self.0)
    }
}

/// Why the node cannot use this key file.
fn obstacle(file: &ConfigFile, path: &Path, is_first: bool) -> Option<String> {
    let shown = path.display();
    if path.starts_with(&file.config.data_dir) {
        return Some(format!(
            "{shown} is inside the data directory, where it protects nothing: name another file"
        ));
    }

    if path.exists() {
        let finding = keys::finding(&file.config).filter(|finding| finding.severity == Health::Error);
        return finding.map(|finding| finding.message);
    }

    if has_node(file) {
        return Some(format!(
            "{shown} is missing, and the data directory is in use, so it cannot take a new key"
        ));
    }
    if !is_first {
        return Some(format!(
            "{shown} is missing: copy the key file of a member of the cluster there, with mode 600"
        ));
    }

    // The folder of the configuration file is created with that file.
    let has_folder = path.parent() == file.path.parent() || path.parent().is_some_and(Path::is_dir);
    (!has_folder).then(|| format!("the folder of {shown} is missing: create it"))
}

fn has_node(file: &ConfigFile) -> bool {
    file.config.data_dir.join(IDENTITY).exists()
}

/// Says where the key is, and that it must be kept.
pub(super) fn print(path: &Path) {
    output::line(&format!("The mail is encrypted with the key in {}.", path.display()));
    output::line("Keep a copy of that file off this machine: without it, the mail cannot be read.");
    output::line(&format!(
        "Before you add a node, copy the file to {DEFAULT_PATH} on its machine.\n"
    ));
}

const DEFAULT_NAME: &str = "data.key";
/// Beside the default configuration file.
const DEFAULT_PATH: &str = "/etc/everpost/data.key";
