//! Who reaches the admin listener and the self-service pages, and by which names.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use core_types::Domain;
use directory::Networks;
use serde::de::{self, Deserialize, Deserializer};

use crate::{Config, Finding, Listen};

/// Where the console and the admin API are served unless `listen.admin` is set.
pub const ADMIN_DEFAULT: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 7434);

impl Listen {
    /// The addresses that `listen.admin` sets, with its key.
    pub fn configured_admin(&self) -> impl Iterator<Item = (&'static str, SocketAddr)> {
        self.admin.iter().flatten().map(|address| ("admin", *address))
    }
}

impl Config {
    /// The host names that the file gives this node, in lower case.
    #[must_use]
    pub fn own_names(&self) -> Vec<String> {
        let listen = &self.listen;
        let advertised = listen.cluster_advertised.as_deref();
        let listed = listen.admin_names.iter().chain(&listen.public).chain([&self.hostname]);
        listed
            .map(String::as_str)
            .chain(self.hostname.split('.').next())
            .chain(advertised.and_then(|text| text.split(':').next()))
            .map(str::to_ascii_lowercase)
            .collect()
    }

    /// The URL of the console on a bound address. It prefers a host name, which WebAuthn needs.
    #[must_use]
    pub fn console_url(&self, address: SocketAddr) -> String {
        let host = match (self.listen.admin_names.first(), address.ip()) {
            (Some(name), _) => name,
            (None, IpAddr::V4(Ipv4Addr::LOCALHOST)) => "localhost",
            (None, ip) if ip.is_unspecified() => &self.hostname,
            (None, _) => return format!("https://{address}"),
        };
        format!("https://{host}:{}", address.port())
    }

    pub(crate) fn review_admin(&self) -> Option<Finding> {
        let networks = &self.listen.admin_networks;
        let mut addresses = self.listen.configured_admin();
        let is_exposed = addresses.any(|(_, address)| !address.ip().is_loopback());
        let message = match (is_exposed, *networks == Networks::default()) {
            (true, true) => "the console is open to every network that reaches listen.admin: list your LAN or VPN",
            (false, false) if !networks.contains(ADMIN_DEFAULT.ip()) => {
                "the console listens on loopback only: set listen.admin, such as \"*:7434\""
            }
            _ => return None,
        };
        Some(Finding::warning("listen.admin_networks", message))
    }
}

/// Reads `listen.admin_names`: a host name, a list of them, or a string of them with commas between.
pub(crate) fn names<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<String>, D::Error> {
    let texts: Vec<String> = match toml::Value::deserialize(deserializer)? {
        toml::Value::String(text) => vec![text],
        list => list.try_into().map_err(de::Error::custom)?,
    };
    let parse = |text: &str| match Domain::parse(admin_types::values::trim(text)) {
        Ok(name) => Ok(name.to_string()),
        Err(_) => Err(de::Error::custom(format!(
            "{text:?}: expected a host name without a port"
        ))),
    };
    texts.iter().flat_map(|text| text.split(',')).map(parse).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(listen: &str) -> Config {
        let text = format!("data_dir = '/x'\nhostname = 'mx1.example.org'\n[listen]\n{listen}");
        let read: Config = toml::from_str(&text).unwrap();
        let written: Listen = toml::from_str(&toml::to_string(&read.listen).unwrap()).unwrap();
        assert_eq!(written, read.listen);
        read
    }

    #[test]
    fn the_admin_listener_is_on_loopback_unless_configured() {
        assert_eq!(config("").listen.admin, None);
        assert_eq!(config("admin = []").listen.admin, Some(Vec::new()));
        for (listen, url, warns) in [
            ("admin = 8443", "https://localhost:8443", false),
            (
                "admin = 8443\nadmin_networks = '10.0.0.0/8'",
                "https://localhost:8443",
                true,
            ),
            ("admin = '*:8443'", "https://mx1.example.org:8443", true),
            (
                "admin = '10.0.0.1:1'\nadmin_networks = '10.0.0.0/8'",
                "https://10.0.0.1:1",
                false,
            ),
            (
                "admin = 1\nadmin_names = 'Post.Lan, b.lan'",
                "https://post.lan:1",
                false,
            ),
        ] {
            let config = config(listen);
            let (_, address) = config.listen.configured_admin().next().unwrap();
            assert_eq!(config.console_url(address), url);
            assert_eq!(config.review_admin().is_some(), warns, "{listen}");
        }
    }
}
