//! Conflicts between the ports of uplinks and those of the node's services.

use std::net::SocketAddr;

use crate::{ADMIN_DEFAULT, Config, Finding, Listen};

/// Whether two sockets may compete for the same address and port.
#[must_use]
pub fn overlaps(one: SocketAddr, other: SocketAddr) -> bool {
    one == other || (one.port() == other.port() && (one.ip().is_unspecified() || other.ip().is_unspecified()))
}

impl Listen {
    /// The key of the service that takes TCP connections at this address.
    #[must_use]
    pub fn tcp_service_at(&self, address: SocketAddr) -> Option<&str> {
        let mut services = self
            .clients()
            .chain(self.configured_admin())
            .chain(self.admin.is_none().then_some(("admin", ADMIN_DEFAULT)))
            .chain(self.metrics.map(|address| ("metrics", address)))
            .chain(self.dns.iter().map(|address| ("dns", *address)));
        services
            .find(|(_, other)| overlaps(*other, address))
            .map(|(service, _)| service)
    }
}

impl Config {
    /// An uplink's TCP port is forwarded from the Internet, so a private service on it is an error.
    ///
    /// Earlier releases accepted that, so it is not part of [`Self::review`], whose errors stop a rolling upgrade.
    #[must_use]
    pub fn review_uplink_ports(&self) -> Vec<Finding> {
        let listen = &self.listen;
        let private = listen
            .configured_admin()
            .chain(listen.metrics.map(|address| ("metrics", address)));
        let private = private.chain(listen.addresses("lmtp").map(|address| ("lmtp", address)));
        let private = Vec::from_iter(private.filter(|(_, address)| !address.ip().is_loopback()));
        let findings = self.uplinks.iter().filter_map(|uplink| {
            let (service, _) = private.iter().find(|(_, address)| overlaps(*address, uplink.listen))?;
            let (name, port) = (&uplink.name, uplink.listen.port());
            let message = format!(
                "uplink {name} shares port {port} with listen.{service}, so forwarding it opens that service to the \
                 Internet: move the uplink and its forwarding to another port, such as 7440"
            );
            Some(Finding::error("uplink.listen", message))
        });
        findings.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_uplink_on_the_port_of_a_private_service_is_an_error_that_still_loads() {
        for (listen, count) in [
            ("admin = '*:7434'", 1),
            ("metrics = '10.0.0.5:7434'", 1),
            ("admin = '10.8.0.1:7434'", 0),
            ("https = 7434", 0),
            ("", 0),
        ] {
            let text = format!("data_dir = '/x'\n[listen]\n{listen}\n[[uplink]]\nname = 'a'\nlisten = '10.0.0.5:7434'");
            let config = Config::parse(&text, "c".as_ref(), std::iter::empty()).unwrap();
            assert_eq!(config.review_uplink_ports().len(), count, "{listen}");
        }
    }
}
