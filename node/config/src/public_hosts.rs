//! Reads `listen.public`.

use std::net::IpAddr;

use admin_types::values::trim;
use core_types::Domain;
use serde::de::{self, Deserialize, Deserializer};

/// Reads an IP address or host name, a list of them, or a string of them with commas between.
pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<String>, D::Error> {
    let values = match toml::Value::deserialize(deserializer)? {
        toml::Value::Array(values) => values,
        value => vec![value],
    };
    let text = |value: &toml::Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let texts: Vec<String> = values.iter().map(text).collect();
    let parse = |text: &str| {
        let expected = &"an IP address or a full host name, without a port, or a list";
        host(trim(text)).ok_or_else(|| de::Error::invalid_value(de::Unexpected::Str(text), expected))
    };
    texts.iter().flat_map(|text| text.split(',')).map(parse).collect()
}

fn host(text: &str) -> Option<String> {
    if let Ok(address) = text.trim_matches(['[', ']']).parse::<IpAddr>() {
        return (!address.is_unspecified() && !address.is_multicast()).then(|| address.to_canonical().to_string());
    }
    let name = Domain::parse(text).ok()?;
    // A mistyped address is no name.
    let (_, top) = name.as_str().rsplit_once('.')?;
    top.starts_with(char::is_alphabetic).then(|| name.to_string())
}

#[cfg(test)]
mod tests {
    use crate::Config;

    fn public(value: &str) -> Option<Vec<String>> {
        let text = format!("data_dir = '/x'\n[listen]\npublic = {value}");
        let config = Config::parse(&text, std::path::Path::new("c"), std::iter::empty());
        config.ok().map(|config| config.listen.public)
    }

    #[test]
    fn addresses_and_names_are_accepted_and_typos_are_not() {
        let hosts = public("['192.0.2.1, [2001:DB8::1]', 'Office.Example.']").unwrap();
        assert_eq!(hosts, ["192.0.2.1", "2001:db8::1", "office.example"]);
        for bad in ["'192.0.2.256'", "'192.0.2.1:25'", "'0.0.0.0'", "'office'", "25"] {
            assert_eq!(public(bad), None, "{bad}");
        }
    }
}
