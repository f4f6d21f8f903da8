//! The HTTP client for S3, with the process's trusted roots.
//!
//! The connector of `object_store` has only the system's roots, and fails on a machine without any.

use std::error::Error;
use std::time::Duration;

use object_store::client::{HttpClient, HttpConnector};
use object_store::{ClientConfigKey, ClientOptions};
use outbound::tls::{trusted_roots, verifying_config};

/// Of the options, it reads only whether HTTP is allowed.
#[derive(Debug)]
pub(crate) struct Connector;

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let failed = |source: Box<dyn Error + Send + Sync>| object_store::Error::Generic { store: "S3", source };
        let tls = verifying_config(trusted_roots()).map_err(|error| failed(error.into()))?;
        let client = reqwest::Client::builder()
            .tls_backend_preconfigured(tls)
            .https_only(options.get_config_value(&ClientConfigKey::AllowHttp).as_deref() != Some("true"))
            .http1_only()
            .user_agent(concat!("everpost/", env!("CARGO_PKG_VERSION")))
            .connect_timeout(CONNECT_TIMEOUT)
            .timeout(REQUEST_TIMEOUT)
            .build();
        client.map(HttpClient::new).map_err(|error| failed(error.into()))
    }
}

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Enough for a large message on a slow link.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(300);
