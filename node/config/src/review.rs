//! Finds values that a node can start with, but that are wrong or unwise.

use std::net::{IpAddr, SocketAddr};

use admin_types::Health;
use admin_types::values::trim;
use core_types::Domain;
use serde::Serialize;

use crate::{Config, PlainLogin, Role, is_hostname};

/// A value that needs attention. A node logs it when it starts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// `everpost config check` fails on an error, and only prints a warning.
    pub severity: Health,
    /// The key or the environment variable.
    pub key: String,
    /// What is wrong, and what to do.
    pub message: String,
}

impl Finding {
    /// A value that is wrong.
    #[must_use]
    pub fn error(key: &str, message: impl Into<String>) -> Self {
        Self {
            severity: Health::Error,
            key: key.to_owned(),
            message: message.into(),
        }
    }

    /// A value that may be a mistake.
    #[must_use]
    pub fn warning(key: &str, message: impl Into<String>) -> Self {
        Self {
            severity: Health::Warning,
            ..Self::error(key, message)
        }
    }
}

impl Config {
    /// Checks the values for sense, without looking at any file.
    #[must_use]
    pub fn review(&self) -> Vec<Finding> {
        let mut found = Vec::new();
        self.review_names(&mut found);
        self.review_listeners(&mut found);
        found.extend(self.review_admin());
        self.review_starttls(&mut found);
        self.review_numbers(&mut found);
        if let Some(word) = self.log.unknown_level() {
            let message = format!(
                "{word:?} is not a log level: use error, warn, info, debug or trace, or {word}=LEVEL for a module"
            );
            found.push(Finding::error("log.filter", message));
        }
        found
    }

    /// The advertised IP address, if it is none of the machine's `local` ones. An empty list means unknown.
    #[must_use]
    pub fn foreign_advertised(&self, local: &[IpAddr]) -> Option<IpAddr> {
        let address = self.advertised()?.parse::<SocketAddr>().ok()?.ip().to_canonical();
        let is_own = address.is_loopback() || address.is_unspecified() || local.contains(&address);
        (!is_own && !local.is_empty()).then_some(address)
    }

    /// A warning about [`Self::foreign_advertised`].
    #[must_use]
    pub fn review_advertised(&self, local: &[IpAddr]) -> Option<Finding> {
        let address = self.foreign_advertised(local)?;
        let message = format!("{address} is not an address of this machine: correct it, unless NAT forwards it here");
        let key = match self.listen.cluster_advertised {
            Some(_) => "listen.cluster_advertised",
            None => "listen.cluster",
        };
        Some(Finding::warning(key, message))
    }

    /// Whether a mail listener can be reached from another machine.
    fn is_public(&self) -> bool {
        self.listen.mail().any(|(_, address)| !address.ip().is_loopback())
    }

    fn review_names(&self, found: &mut Vec<Finding>) {
        let data_dir = self.data_dir.to_string_lossy();
        if data_dir.is_empty() || trim(&data_dir) != data_dir || self.has_unexpanded_data_dir() {
            let message = format!("{data_dir:?} is taken literally: move the directory, and write its absolute path");
            found.push(Finding::error("data_dir", message));
        } else if self.data_dir.is_relative() {
            let message = format!("{data_dir:?} depends on the working directory: write the absolute path");
            found.push(Finding::warning("data_dir", message));
        }
        if self.listen.sendmail.as_ref().is_some_and(|path| path.is_relative()) {
            let message = "write the absolute path of a socket, such as /run/everpost/sendmail";
            found.push(Finding::error("listen.sendmail", message));
        }
        let (name, wrong) = (&self.hostname, self.wrong_host_names());
        if !is_hostname(name) && self.is_public() && wrong.iter().all(|finding| finding.key != "hostname") {
            let message = format!("other servers may refuse mail from {name:?}: set this node's full DNS name");
            found.push(Finding::warning("hostname", message));
        }
        found.extend(wrong);
    }

    /// Host names that cannot be right, such as one with a scheme. A new node refuses them.
    pub(crate) fn wrong_host_names(&self) -> Vec<Finding> {
        let (name, mut found) = (&self.hostname, Vec::new());
        match Domain::parse(name) {
            Ok(domain) if domain.as_str().eq_ignore_ascii_case(name) => {}
            parsed => {
                let example = parsed.map_or_else(|_| "mx1.example.org".to_owned(), |domain| domain.to_string());
                let message = format!("{name:?} is not valid in EHLO and greetings: write a name such as {example}");
                found.push(Finding::error("hostname", message));
            }
        }
        let uplinks = self.uplinks.iter().filter_map(|uplink| uplink.advertised.as_ref());
        let uplinks = uplinks
            .filter(|text| !text.starts_with(':'))
            .map(|text| ("uplink.advertised", text));
        let own = self
            .listen
            .cluster_advertised
            .iter()
            .map(|text| ("listen.cluster_advertised", text));
        for (key, text) in own.chain(uplinks) {
            let is_reachable = match text.parse::<SocketAddr>() {
                Ok(address) => !address.ip().is_unspecified(),
                Err(_) => text
                    .rsplit_once(':')
                    .is_some_and(|(host, _)| Domain::parse(host).is_ok()),
            };
            if !is_reachable {
                let message = format!("other nodes cannot reach {text:?}: write this machine's `host:port`");
                found.push(Finding::error(key, message));
            }
        }
        found
    }

    fn review_listeners(&self, found: &mut Vec<Finding>) {
        let listen = &self.listen;
        if listen.cluster.is_none() {
            let message = "it is missing: every node needs a cluster port, such as \"127.0.0.1:7433\" on a single node";
            found.push(Finding::error("listen.cluster", message));
        }
        if let Some(exposed) = listen.exposed_lmtp() {
            let message = format!("{exposed}: use a loopback or private address, and port 24");
            found.push(Finding::error("listen.lmtp", message));
        }
        if !listen.proxied.is_empty() && listen.http_proxies == directory::Networks::default() {
            let message = "it serves nobody: list the proxy's address in listen.http_proxies";
            found.push(Finding::error("listen.proxied", message));
        }
        let mut bound: Vec<(&str, SocketAddr)> = Vec::new();
        for (service, address) in listen
            .clients()
            .chain(listen.configured_admin())
            .chain(listen.metrics.map(|address| ("metrics", address)))
        {
            let key = format!("listen.{service}");
            let covers = |wide: SocketAddr, other: SocketAddr| {
                let is_dual_stack = wide.is_ipv6() && !listen.is_ipv6_only(wide);
                wide.ip().is_unspecified() && (wide.is_ipv4() == other.is_ipv4() || is_dual_stack)
            };
            let overlaps = |other: SocketAddr| other == address || covers(other, address) || covers(address, other);
            let on_port = |(_, other): &&(&str, SocketAddr)| other.port() == address.port() && other.port() != 0;
            if let Some((other, _)) = bound.iter().filter(on_port).find(|(_, other)| overlaps(*other)) {
                let message = format!("{address} is already used by listen.{other}: choose another port");
                found.push(Finding::error(&key, message));
            }
            bound.push((service, address));
            let meant = match (service, address.port()) {
                (_, 0) => {
                    let message = format!("{address} is a random port at each start: choose a port");
                    found.push(Finding::error(&key, message));
                    continue;
                }
                ("smtp" | "submission", 465) => "submissions",
                ("smtp" | "submissions", 587) => "submission",
                ("imap", 993) => "imaps",
                ("imaps", 143) => "imap",
                ("pop3", 995) => "pop3s",
                ("pop3s", 110) => "pop3",
                ("http", 443) => "https",
                ("https", 80) => "http",
                _ => continue,
            };
            let message = format!("clients expect {meant} on port {}: use listen.{meant}", address.port());
            found.push(Finding::error(&key, message));
        }
        match (self.has_role(Role::Front), listen.clients().next()) {
            (true, None) => found.push(Finding::warning(
                "listen",
                "no mail service has an address: add one, such as smtp = 25, or set roles = [\"store\"]",
            )),
            (false, Some((service, _))) => found.push(Finding::warning(
                "roles",
                format!("listen.{service} is not served: add the role `front`"),
            )),
            _ => {}
        }
        if self.plain_login == PlainLogin::Always && self.is_public() {
            let message = "passwords may cross the network unencrypted: use \"loopback\" unless a proxy adds TLS";
            found.push(Finding::warning("plain_login", message));
        }
    }

    fn review_starttls(&self, found: &mut Vec<Finding>) {
        let (listen, key) = (&self.listen, "listen.no_starttls");
        for selector in &listen.no_starttls {
            if !listen
                .mail()
                .any(|(service, address)| selector.matches(service, address))
            {
                let message = format!("{selector} is not a listener that offers STARTTLS: correct or remove it");
                found.push(Finding::warning(key, message));
            }
        }
        for service in ["submission", "imap", "pop3", "managesieve"] {
            let mut off = listen
                .addresses(service)
                .filter(|address| listen.is_starttls_off(service, *address));
            let (address, who) = match self.plain_login {
                PlainLogin::Never => (off.next(), "nobody"),
                PlainLogin::Loopback => (off.find(|address| !address.ip().is_loopback()), "no other machine"),
                PlainLogin::Always => continue,
            };
            let Some(address) = address else { continue };
            let message = format!(
                "{who} can log in to {service} on {address}, which has no TLS: offer STARTTLS there, or change \
                 plain_login"
            );
            found.push(match self.plain_login {
                PlainLogin::Never => Finding::error(key, message),
                _ => Finding::warning(key, message),
            });
        }
    }

    fn review_numbers(&self, found: &mut Vec<Finding>) {
        let caches = [
            ("cache_mib", Some(self.cache_mib), CACHE_MIB_MIN),
            ("index_cache_mib", self.index_cache_mib, 1),
            ("request_memory_mib", self.request_memory_mib, 1),
        ];
        for (key, mib, least) in caches {
            if let Some(mib) = mib.filter(|mib| !(least..=CACHE_MIB_MAX).contains(mib)) {
                let message =
                    format!("{mib} MiB is not a usable size: give {least} to {CACHE_MIB_MAX}, or remove the key");
                found.push(Finding::error(key, message));
            }
        }
        match self.relay.port {
            25 => {}
            0 => found.push(Finding::error(
                "relay.port",
                "no server listens on port 0: remove the key",
            )),
            port => found.push(Finding::warning(
                "relay.port",
                format!("MX hosts listen on port 25, not {port}; for a smart host, use `everpost route set`"),
            )),
        }
        if let Some(server) = self.relay.dns.iter().find(|server| server.port() == 0) {
            let message = format!("{server} has no port: name servers listen on port 53");
            found.push(Finding::error("relay.dns", message));
        }
    }
}

/// Reason: the smallest share is then 512 KiB.
const CACHE_MIB_MIN: u64 = 16;
/// A tebibyte. A larger number is a size in bytes.
const CACHE_MIB_MAX: u64 = 1 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    /// The findings for these top-level keys and this `[listen]` section.
    fn review(top: &str, listen: &str) -> Vec<(Health, String)> {
        let mut text = format!("{top}\n");
        for (key, value) in [("data_dir", "/srv/mail"), ("hostname", "mx1.example.org")] {
            if !top.contains(key) {
                text += &format!("{key} = '{value}'\n");
            }
        }
        text += &format!("[listen]\ncluster = '192.0.2.1:7433'\nsmtp = 25\n{listen}");
        let config = Config::parse(&text, std::path::Path::new("c"), std::iter::empty()).unwrap();
        let found = config.review().into_iter();
        found.map(|finding| (finding.severity, finding.key)).collect()
    }

    #[test]
    fn a_sensible_file_has_no_findings() {
        assert_eq!(review("", "imaps = 993\nlmtp = 24\nmetrics = 9080"), []);
        assert_eq!(review("", "imap = '10.0.0.1:143'\npop3 = '10.0.0.2:143'"), []);
    }

    #[test]
    fn a_listener_without_a_way_to_log_in_is_found() {
        let (never, local) = ("plain_login = 'never'", "imap = '127.0.0.1:143'\nno_starttls = 'imap'");
        for (top, listen, severity) in [
            (never, "no_starttls = 'smtp'", None),
            ("", local, None),
            (never, local, Some(Health::Error)),
            ("", "submission = 587\nno_starttls = 587", Some(Health::Warning)),
            ("", "imaps = 993\nno_starttls = 993", Some(Health::Warning)),
        ] {
            let expected = severity.map(|severity| (severity, "listen.no_starttls".to_owned()));
            assert_eq!(review(top, listen), Vec::from_iter(expected), "{top} {listen}");
        }
    }

    #[test]
    fn a_new_node_refuses_a_host_name_that_cannot_be_right() {
        let directory = tempfile::tempdir().unwrap();
        let (path, data) = (directory.path().join("everpost.toml"), directory.path().join("data"));
        let uplink = "[[uplink]]\nname = 'a'\nlisten = '192.0.2.1:1'\nadvertised = 'udp://a.example:1'";
        for (top, rest, key) in [
            ("hostname = 'mx1.example.org:25'", "", "hostname: "),
            ("hostname = 'smtp://mx1.example.org'", "", "hostname: "),
            (
                "",
                "cluster_advertised = 'udp://mx1:7433'",
                "listen.cluster_advertised: ",
            ),
            ("", uplink, "uplink.advertised: "),
        ] {
            std::fs::write(&path, format!("data_dir = {data:?}\n{top}\n[listen]\n{rest}")).unwrap();
            let error = Config::load(&path, std::iter::empty()).unwrap_err().to_string();
            assert!(error.contains(key), "{error}");
        }
        std::fs::create_dir_all(data.join("log")).unwrap();
        assert!(
            Config::load(&path, std::iter::empty()).is_ok(),
            "a node with data has to start"
        );
    }

    #[test]
    fn each_mistake_is_found_once() {
        for (top, listen, key) in [
            ("data_dir = '~/everpost'", "", "data_dir"),
            ("data_dir = '/srv/mail '", "", "data_dir"),
            ("hostname = 'my mail server'", "", "hostname"),
            ("hostname = ''", "", "hostname"),
            ("hostname = 'b\u{fc}cher.example'", "", "hostname"),
            ("cache_mib = 15", "", "cache_mib"),
            ("cache_mib = 268435456", "", "cache_mib"),
            ("request_memory_mib = 0", "", "request_memory_mib"),
            ("index_cache_mib = 0", "", "index_cache_mib"),
            ("index_cache_mib = 67108864", "", "index_cache_mib"),
            ("relay.port = 0", "", "relay.port"),
            ("relay.dns = ['192.0.2.1:0']", "", "relay.dns"),
            ("log.filter = 'loud'", "", "log.filter"),
            ("", "lmtp = '0.0.0.0:24'", "listen.lmtp"),
            ("", "imap = '127.0.0.1:993'", "listen.imap"),
            ("", "imap = '127.0.0.1:0'", "listen.imap"),
            ("", "metrics = 25", "listen.metrics"),
            ("", "cluster_advertised = '0.0.0.0:7433'", "listen.cluster_advertised"),
            ("", "cluster_advertised = 'udp://mx1:7433'", "listen.cluster_advertised"),
        ] {
            assert_eq!(review(top, listen), [(Health::Error, key.to_owned())], "{top}{listen}");
        }
        for (top, key) in [
            ("data_dir = 'data'", "data_dir"),
            ("hostname = 'localhost'", "hostname"),
            ("plain_login = 'always'", "plain_login"),
            ("roles = ['store']", "roles"),
            ("relay.port = 587", "relay.port"),
        ] {
            assert_eq!(review(top, ""), [(Health::Warning, key.to_owned())], "{top}");
        }
    }
}
