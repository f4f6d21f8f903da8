//! How clients reach a node's listeners: through which proxies, and on which ports.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use directory::Networks;
use serde::{Deserialize, Deserializer, de};

use crate::Listen;

/// The services that clients are told about, with their standard ports.
const ADVERTISED: [(&str, u16); 8] = [
    ("imaps", 993),
    ("imap", 143),
    ("pop3s", 995),
    ("pop3", 110),
    ("submissions", 465),
    ("submission", 587),
    ("managesieve", 4190),
    ("https", 443),
];

impl Listen {
    /// Every address of every service for clients, mail and web, with the key of its service.
    pub fn clients(&self) -> impl Iterator<Item = (&'static str, SocketAddr)> {
        let https = self.https.iter().map(|address| ("https", *address));
        let http = self.http.iter().map(|address| ("http", *address));
        let proxied = self.proxied.iter().map(|address| ("proxied", *address));
        self.mail().chain(https).chain(http).chain(proxied)
    }

    /// Whether only clients on this machine can connect.
    #[must_use]
    pub fn is_loopback_only(&self) -> bool {
        let has_proxies = self.proxies != Networks::default() || self.http_proxies != Networks::default();
        !has_proxies && self.clients().all(|(_, address)| address.ip().is_loopback())
    }

    /// Whether [`Self::public_ports`] decides about this service.
    #[must_use]
    pub fn is_advertised(service: &str) -> bool {
        ADVERTISED.iter().any(|(name, _)| *name == service)
    }

    /// The port to tell clients for each service that they can use with TLS.
    #[must_use]
    pub fn public_ports(&self) -> BTreeMap<&'static str, u16> {
        let is_local = self.clients().all(|(_, address)| address.ip().is_loopback());
        let port = |(service, standard): (&'static str, u16)| {
            let usable = self.addresses(service).filter(|address| {
                (is_local || !address.ip().is_loopback()) && !self.is_starttls_off(service, *address)
            });
            let bound = usable
                .map(|address| address.port())
                .min_by_key(|port| *port != standard);
            let of_proxy = (service == "https" && !self.proxied.is_empty()).then_some(standard);
            let port = self.advertised_ports.get(service).copied().or(of_proxy).or(bound)?;
            (port != 0).then_some((service, port))
        };
        ADVERTISED.into_iter().filter_map(port).collect()
    }
}

/// Reads `listen.advertised_ports`.
pub(crate) fn ports<'de, D: Deserializer<'de>>(deserializer: D) -> Result<BTreeMap<String, u16>, D::Error> {
    let ports = BTreeMap::<String, u16>::deserialize(deserializer)?;
    let services = ADVERTISED.map(|(service, _)| service);
    match ports.keys().find(|key| !services.contains(&key.as_str())) {
        Some(key) => Err(de::Error::custom(format!("{key:?} is none of {}", services.join(", ")))),
        None => Ok(ports),
    }
}

/// Reads and writes `listen.proxies` and its like: a network, a list of them, or a string of them with commas between.
pub(crate) mod proxies {
    use directory::Networks;
    use serde::{Deserialize, Deserializer, Serializer, de};

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Networks, D::Error> {
        let values = match toml::Value::deserialize(deserializer)? {
            toml::Value::Array(values) => values,
            value => vec![value],
        };
        let text = |value: &toml::Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        let text = values.iter().map(text).collect::<Vec<_>>().join(" ");
        match admin_types::values::trim(&text) {
            "" => Ok(Networks::default()),
            text => text.parse().map_err(de::Error::custom),
        }
    }

    pub(crate) fn serialize<S: Serializer>(networks: &Networks, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(networks)
    }

    pub(crate) fn is_empty(networks: &Networks) -> bool {
        *networks == Networks::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listen(text: &str) -> Listen {
        let read = toml::from_str(text).unwrap();
        assert_eq!(
            toml::from_str::<Listen>(&toml::to_string(&read).unwrap()).unwrap(),
            read
        );
        read
    }

    #[test]
    fn a_file_without_the_web_keys_binds_and_writes_nothing_new() {
        let read = listen("smtp = 25");
        assert!(read.clients().eq(read.mail()));
        assert_eq!(toml::to_string(&read).unwrap().lines().count(), 1);
        assert_eq!(listen("https = 443\nhttp = '[::1]:80'").clients().count(), 3);
    }

    #[test]
    fn clients_are_told_only_ports_that_they_can_use_with_tls() {
        for (text, expected) in [
            ("imaps = [9993, 993]\nsmtp = 25", vec![("imaps", 993)]),
            ("imap = 1143\npop3 = 110\nno_starttls = 'pop3'", vec![("imap", 1143)]),
            ("proxied = 8080\nhttps = 8443", vec![("https", 443)]),
            ("https = 443\nsubmission = '127.0.0.1:2587'", vec![("https", 443)]),
            ("submission = '127.0.0.1:2587'", vec![("submission", 2587)]),
            (
                "imaps = '127.0.0.1:9993'\npop3s = 995\nadvertised_ports = { imaps = 993, pop3s = 0 }",
                vec![("imaps", 993)],
            ),
        ] {
            assert_eq!(Vec::from_iter(listen(text).public_ports()), expected, "{text}");
        }
        let error = toml::from_str::<Listen>("advertised_ports = { imapz = 993 }").unwrap_err();
        assert!(error.message().contains("imaps, imap"), "{error}");
    }

    #[test]
    fn proxies_are_addresses_or_networks_but_not_everybody() {
        for value in ["'10.0.0.5'", "['::1', '10.0.0.0/24']", "'::1, 10.0.0.5'"] {
            let proxies = listen(&format!("proxies = {value}")).proxies;
            assert!(proxies.contains("::ffff:10.0.0.5".parse().unwrap()), "{value}");
            assert!(!proxies.contains("10.0.1.5".parse().unwrap()), "{value}");
        }
        assert_eq!(listen("proxies = []"), Listen::default());
        for value in ["'0.0.0.0/0'", "true", "'proxy.example.org'"] {
            assert!(toml::from_str::<Listen>(&format!("proxies = {value}")).is_err());
        }
    }
}
