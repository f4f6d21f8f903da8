//! The relay client as the node's configuration wants it.

use std::path::Path;
use std::sync::Arc;

use core_types::Entropy;
use relay::{ClientTls, Dnssec, RelayClient, Settings};

use cluster::StartError;
use cluster::environment::Network;
use config::Config;

/// Hands mail to other domains over, as the section `[relay]` says.
///
/// # Errors
/// [`StartError::Configuration`] where its authorities cannot be used, or DNS not be set up.
pub fn relay_client(
    config: &Config,
    network: &dyn Network,
    entropy: Arc<dyn Entropy>,
) -> Result<RelayClient, StartError> {
    let relay = &config.relay;
    let tls = match &relay.ca {
        Some(path) => load("ca", path, |bytes| {
            ClientTls::new(Some(bytes)).map_err(|error| error.to_string())
        })?,
        None => default_tls()?,
    };
    let dns = network
        .validating_dns(&relay.dns, dnssec(config)?)
        .map_err(unusable_dns)?;
    let settings = Settings {
        hostname: config.hostname.clone(),
        port: relay.port,
        allow_private: relay.allow_private,
        ipv4: relay.ipv4,
        ipv6: relay.ipv6,
    };
    Ok(RelayClient::new(settings, tls, dns, network.outbound(), entropy))
}

pub(super) fn dnssec(config: &Config) -> Result<Dnssec, StartError> {
    let mut dnssec = match &config.relay.trust_anchor {
        Some(path) => load("trust_anchor", path, |bytes| {
            Dnssec::with_trust_anchor(&String::from_utf8_lossy(bytes))
        })?,
        None => Dnssec::default(),
    };
    dnssec.is_required = config.relay.require_dnssec;
    Ok(dnssec)
}

pub(super) fn unusable_dns(error: std::io::Error) -> StartError {
    StartError::Configuration(format!("relay.dns: {error}"))
}

/// Trusts all of the node's authorities. `relay.ca` does not restrict MTA-STS, since other domains choose their own.
pub(super) fn default_tls() -> Result<ClientTls, StartError> {
    ClientTls::new(None).map_err(|error| StartError::Configuration(error.to_string()))
}

/// Reads and parses the file that a key of `[relay]` names.
fn load<T>(key: &str, path: &Path, parse: impl FnOnce(&[u8]) -> Result<T, String>) -> Result<T, StartError> {
    let bytes = std::fs::read(path).map_err(|error| error.to_string());
    let parsed = bytes.and_then(|bytes| parse(&bytes));
    parsed.map_err(|error| StartError::Configuration(format!("relay.{key}: {}: {error}", path.display())))
}
