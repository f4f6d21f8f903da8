//! The floating addresses of `listen` and of the uplinks.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use crate::{Config, Role};

impl Config {
    /// The addresses that this node holds while no other does.
    #[must_use]
    pub fn floating_addresses(&self) -> BTreeSet<Ipv4Addr> {
        let of_uplinks = self.uplinks.iter().filter_map(|uplink| uplink.floating);
        of_uplinks.chain(self.listen.floating).collect()
    }
}

/// What is wrong with the addresses in a configuration.
pub(crate) fn wrong(config: &Config) -> Option<String> {
    let mut of_uplinks = config.uplinks.iter().filter_map(|uplink| uplink.floating);
    let of_listen = config.listen.floating;
    of_listen
        .and_then(|address| wrong_address(config, "listen", address))
        .or_else(|| of_uplinks.find_map(|address| wrong_address(config, "uplink", address)))
}

fn wrong_address(config: &Config, section: &str, address: Ipv4Addr) -> Option<String> {
    let bound = || config.listen.mail().map(|(_, address)| address.ip());
    let why = if address.is_unspecified() || address.is_loopback() || address.is_multicast() || address.is_broadcast() {
        "it must be an unused address on the LAN"
    } else if !config.has_role(Role::Front) {
        "only a node with the role `front` can hold it"
    } else if bound().any(|own| own == address) || !bound().any(|own| own.is_unspecified()) {
        "the services that use it must listen on 0.0.0.0"
    } else {
        return None;
    };
    Some(format!("{section}.floating: {address}: {why}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_at_which_nothing_would_answer_is_refused() {
        let parse = |roles: &str, imap: &str, floating: &str| {
            let text = format!(
                "data_dir = '/x'\nroles = ['store'{roles}]\n[listen]\nimap = '{imap}:143'\nfloating = '{floating}'"
            );
            Config::parse(&text, std::path::Path::new("c"), std::iter::empty())
        };
        parse(", 'front'", "0.0.0.0", "10.0.0.9").unwrap();
        for (roles, imap, floating) in [
            ("", "0.0.0.0", "10.0.0.9"),
            (", 'front'", "10.0.0.1", "10.0.0.9"),
            (", 'front'", "10.0.0.9", "10.0.0.9"),
            (", 'front'", "0.0.0.0", "127.0.0.1"),
        ] {
            let error = parse(roles, imap, floating).unwrap_err().to_string();
            assert!(error.contains("listen.floating"), "{error}");
        }
    }

    #[test]
    fn each_uplink_may_have_an_address() {
        let parse = |floating: &str| {
            let text = format!(
                "data_dir = '/x'\n[listen]\nsmtp = '0.0.0.0:25'\nfloating = '10.0.0.9'\n\
                 [[uplink]]\nname = 'a'\nlisten = '10.0.0.1:1'\nfloating = '10.0.0.9'\n\
                 [[uplink]]\nname = 'b'\nlisten = '10.0.1.1:2'\nfloating = '{floating}'"
            );
            Config::parse(&text, std::path::Path::new("c"), std::iter::empty())
        };
        let addresses = parse("10.0.1.9").unwrap().floating_addresses();
        assert_eq!(addresses, [[10, 0, 0, 9].into(), [10, 0, 1, 9].into()].into());
        assert!(parse("127.0.0.1").unwrap_err().to_string().contains("uplink.floating"));
    }
}
