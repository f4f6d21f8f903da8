//! Validates `listen.floating`.

use crate::{Config, Role};

/// What is wrong with the address in a configuration.
pub(crate) fn wrong(config: &Config) -> Option<String> {
    let (at, address) = (&config.listen, config.listen.floating?);
    let bound = || at.mail().map(|(_, address)| address.ip());
    let why = if address.is_unspecified() || address.is_loopback() || address.is_multicast() || address.is_broadcast() {
        "it must be an unused address on the LAN"
    } else if !config.has_role(Role::Front) {
        "only a node with the role `front` can hold it"
    } else if bound().any(|own| own == address) || !bound().any(|own| own.is_unspecified()) {
        "the services that use it must listen on 0.0.0.0"
    } else {
        return None;
    };
    Some(format!("listen.floating: {address}: {why}"))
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
}
