//! A node's admin listener: its URL, the API token and the TLS connection.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::time::Duration;

use admin_api::values::{decode_text, trim};
use hyper::Uri;
use listener::{BoxStream, Fingerprint};
use outbound::dial::{self, Traffic};
use rustls::pki_types::ServerName;
use tokio_rustls::TlsConnector;

use crate::{Exit, Failure};

pub(super) struct Remote {
    /// Host and port, for the `Host` field.
    pub(super) authority: String,
    pub(super) token: String,
    name: ServerName<'static>,
    port: u16,
    connector: TlsConnector,
}

impl Remote {
    pub(super) fn open(
        url: &str,
        token_file: Option<&Path>,
        ca_file: Option<&Path>,
        fingerprint: Option<Fingerprint>,
    ) -> Result<Self, Failure> {
        let usage = |text: String| Failure::new(Exit::Usage, text);
        let (authority, name, port) = parse_url(trim(url))
            .ok_or_else(|| usage("--url: expected https://HOST:PORT, without a user or a path".to_owned()))?;
        Ok(Self {
            authority,
            token: read_token(token_file).map_err(usage)?,
            name,
            port,
            connector: crate::tls::connector(ca_file, fingerprint).map_err(usage)?,
        })
    }

    pub(super) async fn connect(&self) -> io::Result<BoxStream> {
        let connecting = async {
            let (stream, _) = dial::connect_host(&self.name.to_str(), self.port, Traffic::Normal).await?;
            self.connector.connect(self.name.clone(), stream).await
        };
        match tokio::time::timeout(CONNECT_TIMEOUT, connecting).await? {
            Ok(stream) => Ok(Box::new(stream)),
            Err(error) => match error.get_ref().and_then(|inner| inner.downcast_ref()) {
                Some(rustls::Error::InvalidCertificate(_)) => Err(io::Error::other(format!(
                    "{}: name the node's certificate with --api-ca or --api-fingerprint",
                    crate::tls::describe(&error)
                ))),
                _ => Err(error),
            },
        }
    }
}

fn parse_url(url: &str) -> Option<(String, ServerName<'static>, u16)> {
    let scheme = if url.contains("://") { "" } else { "https://" };
    let uri: Uri = format!("{scheme}{url}").parse().ok()?;
    let authority = uri.authority()?;
    let port = match authority.as_str().strip_prefix(authority.host())? {
        "" => 443,
        rest => rest.strip_prefix(':')?.parse().ok()?,
    };
    let name = ServerName::try_from(authority.host().trim_matches(['[', ']']).to_owned()).ok()?;
    let is_root = matches!(uri.path().trim_end_matches('/'), "" | "/v1");
    (uri.scheme_str() == Some("https") && is_root).then(|| (authority.to_string(), name, port))
}

fn read_token(file: Option<&Path>) -> Result<String, String> {
    let text = match file {
        Some(path) => {
            let mut bytes = Vec::new();
            let read = File::open(path).and_then(|file| file.take(TOKEN_FILE_BYTES_MAX).read_to_end(&mut bytes));
            let text = read
                .map_err(|error| error.to_string())
                .and_then(|_| decode_text(&bytes));
            text.map_err(|error| format!("cannot read the token file {}: {error}", path.display()))?
        }
        None => std::env::var("EVERPOST_TOKEN").unwrap_or_default(),
    };
    let token = trim(&text);
    if token.is_empty() || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
        let text = "--url needs an API token, and nothing else, in EVERPOST_TOKEN or --token-file: create one in the \
                    console, or with `everpost token add` on a node";
        return Err(text.to_owned());
    }
    Ok(token.to_owned())
}

const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);
const TOKEN_FILE_BYTES_MAX: u64 = 4096;
