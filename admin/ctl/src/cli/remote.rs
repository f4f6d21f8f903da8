//! The options that reach a node over HTTPS.

use std::path::PathBuf;

use admin_client::{Client, Exit, Failure, Location};
use clap::Args;
use listener::Fingerprint;

use super::Cli;

/// `--url` and what it needs.
#[derive(Debug, Default, Args)]
#[group(skip)]
pub struct RemoteOptions {
    /// The admin listener of the node to contact, as `https://HOST:PORT`. Needs an API token in EVERPOST_TOKEN or
    /// `--token-file`.
    #[arg(long, global = true, env = "EVERPOST_URL", help_heading = HEADING)]
    pub url: Option<String>,
    /// A file with the API token.
    #[arg(long, global = true, env = "EVERPOST_TOKEN_FILE", value_name = "FILE", help_heading = HEADING)]
    pub token_file: Option<PathBuf>,
    /// A PEM file with the node's certificate or its authority.
    #[arg(long, global = true, env = "EVERPOST_API_CA", value_name = "FILE", help_heading = HEADING)]
    pub api_ca: Option<PathBuf>,
    /// Accept only the certificate with this SHA-256 fingerprint.
    #[arg(long, global = true, env = "EVERPOST_API_FINGERPRINT", value_name = "SHA256", help_heading = HEADING)]
    pub api_fingerprint: Option<Fingerprint>,
}

impl Cli {
    /// The node to contact. `--dir` and `--config` win over a URL in the environment.
    pub(crate) fn location(&self) -> Result<Location, Failure> {
        let names_local_node = self.is_dir_given || self.config.is_some();
        match self.remote.url.as_deref() {
            Some(_) if self.is_url_given && names_local_node => {
                Err(Failure::new(Exit::Usage, "--url cannot be used with --dir or --config"))
            }
            Some(url) if self.is_url_given || !(names_local_node || url.is_empty()) => {
                let (token_file, ca_file) = (self.remote.token_file.as_deref(), self.remote.api_ca.as_deref());
                Client::remote(url, token_file, ca_file, self.remote.api_fingerprint).map(Location::Client)
            }
            _ => Ok(Location::Dir(self.dir.clone())),
        }
    }
}

const HEADING: &str = "Remote node";
