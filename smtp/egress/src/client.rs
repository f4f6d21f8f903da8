//! The relay client as the node's configuration wants it.

use std::sync::Arc;

use core_types::Entropy;
use relay::{ClientTls, RelayClient, Settings};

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
    let wrong = |key: &str, error: &dyn std::fmt::Display| StartError::Configuration(format!("relay.{key}: {error}"));
    let authorities = match &relay.ca {
        Some(path) => {
            let read = std::fs::read(path).map_err(|error| wrong("ca", &format!("{}: {error}", path.display())));
            Some(read?)
        }
        None => None,
    };
    let tls = ClientTls::new(authorities.as_deref()).map_err(|error| {
        let path = relay.ca.clone().unwrap_or_default();
        wrong("ca", &format!("{}: {error}", path.display()))
    })?;
    let dns = network.dns(&relay.dns).map_err(|error| wrong("dns", &error))?;
    let settings = Settings {
        hostname: config.hostname.clone(),
        port: relay.port,
        allow_private: relay.allow_private,
        ipv4: relay.ipv4,
        ipv6: relay.ipv6,
    };
    Ok(RelayClient::new(settings, tls, dns, network.outbound(), entropy))
}
