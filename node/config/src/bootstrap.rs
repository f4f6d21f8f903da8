//! The `[bootstrap]` section: how a node with an empty data directory founds or joins a cluster by itself.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use admin_types::values::trim;
use core_types::Domain;
use serde::{Deserialize, Deserializer, Serialize, de};

use crate::Config;

/// See the module.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Bootstrap {
    /// The file with the secret that all nodes share. Without it, no node is founded, joined or admitted.
    pub secret_file: Option<PathBuf>,
    /// The first nodes, each as `host` or `host:port`.
    #[serde(deserialize_with = "peers")]
    pub peers: Vec<String>,
    /// The TCP port on which this node answers its peers, and the default for theirs.
    pub port: u16,
    /// This node's name in the cluster. By default it is the first label of `hostname`.
    pub name: Option<String>,
    /// The first mail domain.
    pub domain: Option<String>,
    /// The administrator's account in that domain.
    pub admin: Option<String>,
    /// The file with that account's password. Without it, one is generated.
    pub admin_password_file: Option<PathBuf>,
    /// A recovery file. A new cluster defers mail, and restores the newest backup instead of adding `domain`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restore_file: Option<PathBuf>,
    /// The id of the backup to restore, instead of the newest.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restore_id: Option<String>,
    /// Whether the restore leaves out the messages that are missing or corrupt in the backup.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub restore_skip_corrupt: bool,
    /// Whether the restore is a rehearsal, after which the cluster makes no backups to the target.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub restore_trial: bool,
}

impl Default for Bootstrap {
    fn default() -> Self {
        Self {
            secret_file: None,
            peers: Vec::new(),
            port: 7435,
            name: None,
            domain: None,
            admin: None,
            admin_password_file: None,
            restore_file: None,
            restore_id: None,
            restore_skip_corrupt: false,
            restore_trial: false,
        }
    }
}

impl Bootstrap {
    /// The default is not written: older versions refuse the section.
    pub(crate) fn is_default(&self) -> bool {
        *self == Self::default()
    }

    /// The peers as `host:port`, sorted and each once, so that all nodes have the same list.
    #[must_use]
    pub fn peer_addresses(&self) -> Vec<String> {
        let mut all: Vec<String> = self.peers.iter().filter_map(|peer| address(peer, self.port)).collect();
        all.sort();
        all.dedup();
        all
    }
}

impl Config {
    /// This node as it would stand in [`Bootstrap::peer_addresses`].
    #[must_use]
    pub fn bootstrap_address(&self) -> Option<String> {
        address(self.advertised()?.rsplit_once(':')?.0, self.bootstrap.port)
    }

    /// The name under which this node founds or joins a cluster by itself.
    #[must_use]
    pub fn bootstrap_name(&self) -> &str {
        let label = self.hostname.split('.').next().unwrap_or_default();
        self.bootstrap.name.as_deref().map_or(label, trim)
    }
}

/// `host:port` in one spelling; `None` if the text is no host.
fn address(text: &str, default_port: u16) -> Option<String> {
    if let Ok(address) = text.parse::<SocketAddr>() {
        return Some(address.to_string());
    } else if let Ok(host) = text.trim_matches(['[', ']']).parse::<IpAddr>() {
        return Some(SocketAddr::new(host, default_port).to_string());
    }
    let (host, port) = match text.split_once(':') {
        Some((host, port)) => (host, port.parse().ok()?),
        None => (text, default_port),
    };
    Domain::parse(host)
        .ok()
        .map(|_| format!("{}:{port}", host.to_ascii_lowercase()))
}

/// Reads a host, a list of them, or a string of them with commas or spaces between.
fn peers<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<String>, D::Error> {
    let texts: Vec<String> = match toml::Value::deserialize(deserializer)? {
        toml::Value::String(text) => vec![text],
        list => list.try_into().map_err(de::Error::custom)?,
    };
    let words = texts.iter().flat_map(|text| text.split([',', ' '])).map(trim);
    let check = |word: &str| match address(word, 1) {
        Some(_) => Ok(word.to_owned()),
        None => Err(de::Error::custom(format!("{word:?}: expected `host` or `host:port`"))),
    };
    words.filter(|word| !word.is_empty()).map(check).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peers_have_one_order_and_spelling() {
        let read = |text| toml::from_str::<Bootstrap>(text).map(|section| section.peer_addresses().join(" "));
        let expected = "10.0.0.1:7435 [fd00::1]:7435 mx1:7435 mx2.example.org:99";
        assert_eq!(
            read("peers = 'mx2.example.org:99, MX1 fd00::1,10.0.0.1,'").unwrap(),
            expected
        );
        let list = "peers = ['mx1', '[fd00::1]:7435', 'mx1:7435', '10.0.0.1', 'mx2.example.org:99']";
        assert_eq!(read(list).unwrap(), expected);
        assert!(
            read("peers = 'https://mx1'")
                .unwrap_err()
                .message()
                .contains("host:port")
        );
    }
}
