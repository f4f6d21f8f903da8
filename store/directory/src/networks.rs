//! IP networks: the lists in settings, and the unit in which logins are counted.
//!
//! An IPv4-mapped IPv6 address is the IPv4 address, in lists and of clients alike.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::str::FromStr;

use ipnet::{IpNet, Ipv4Net};
use serde::{Deserialize, Serialize};

use crate::{Directory, LookupError};

/// The setting that lists the networks that may relay without a login.
pub const TRUSTED_NETWORKS_SETTING: &str = "relay.trusted_networks";
/// The setting that lists the networks that failed logins never block.
pub const ALLOWED_NETWORKS_SETTING: &str = "login.allowed_networks";

/// A list of addresses and networks. None of them covers a large part of the Internet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Networks(Vec<IpNet>);

/// The network of a client: a /24 of IPv4 or a /64 of IPv6.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ClientNetwork {
    /// The first three octets.
    V4([u8; 3]),
    /// The first eight octets.
    V6([u8; 8]),
}

tokio::task_local! {
    static UNTRUSTED_ADDRESS: ();
}

/// Runs the session of a client whose address an edge has reported. No [`Networks`] contain that client. Tasks that the
/// session spawns do not inherit this.
pub fn with_untrusted_address<F: Future>(session: F) -> impl Future<Output = F::Output> {
    UNTRUSTED_ADDRESS.scope((), session)
}

/// Whether the caller runs inside [`with_untrusted_address`].
#[must_use]
pub fn is_address_untrusted() -> bool {
    UNTRUSTED_ADDRESS.try_with(|()| ()).is_ok()
}

impl Directory {
    /// Whether a client may relay without a login.
    ///
    /// # Errors
    /// [`LookupError`].
    pub async fn is_trusted(&self, peer: IpAddr) -> Result<bool, LookupError> {
        Ok(self.networks(TRUSTED_NETWORKS_SETTING).await?.contains(peer))
    }

    /// A setting that is unset or malformed lists nothing.
    pub(crate) async fn networks(&self, setting: &str) -> Result<Networks, LookupError> {
        let text = self.query(|reader| reader.setting(setting)).await?;
        Ok(text.and_then(|text| text.parse().ok()).unwrap_or_default())
    }
}

impl Networks {
    /// Whether a client is in one of the networks. Never inside [`with_untrusted_address`].
    #[must_use]
    pub fn contains(&self, peer: IpAddr) -> bool {
        !is_address_untrusted() && self.covers(peer.to_canonical().into())
    }

    pub(crate) fn covers(&self, other: IpNet) -> bool {
        self.0.iter().any(|network| network.contains(&other))
    }
}

impl FromStr for Networks {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let words = text.split(|c: char| c == ',' || c.is_whitespace());
        let mut networks = Vec::new();
        for word in words.filter(|word| !word.is_empty()) {
            let network = parse_network(word)?;
            if is_too_wide(network) {
                return Err(format!(
                    "{word} covers a large part of the Internet: list your own networks, /8 or smaller for IPv4 and /32 \
                     or smaller for IPv6"
                ));
            }
            if networks.len() >= LISTED_NETWORKS_MAX {
                return Err(format!("more than {LISTED_NETWORKS_MAX} networks: combine some"));
            }
            networks.push(network);
        }
        if networks.is_empty() {
            return Err("no network is given: use `everpost setting clear` for an empty list".to_owned());
        }
        Ok(Self(networks))
    }
}

impl fmt::Display for Networks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let networks: Vec<String> = self.0.iter().map(ToString::to_string).collect();
        f.write_str(&networks.join(", "))
    }
}

impl ClientNetwork {
    /// The network of an address.
    #[must_use]
    pub fn of(peer: IpAddr) -> Self {
        match peer.to_canonical() {
            IpAddr::V4(address) => {
                let [a, b, c, _] = address.octets();
                Self::V4([a, b, c])
            }
            IpAddr::V6(address) => {
                let [a, b, c, d, e, f, g, h, ..] = address.octets();
                Self::V6([a, b, c, d, e, f, g, h])
            }
        }
    }

    pub(crate) fn to_net(self) -> IpNet {
        match self {
            Self::V4([a, b, c]) => IpNet::new_assert(Ipv4Addr::new(a, b, c, 0).into(), 24),
            Self::V6(octets) => {
                let address = Ipv6Addr::from_bits(u128::from(u64::from_be_bytes(octets)) << 64);
                IpNet::new_assert(address.into(), 64)
            }
        }
    }
}

/// Takes the network, or any address in it.
impl FromStr for ClientNetwork {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let given = parse_network(text)?;
        let network = Self::of(given.addr());
        if !network.to_net().contains(&given) {
            return Err(format!("{text} is wider than one client network, such as {network}"));
        }
        Ok(network)
    }
}

impl fmt::Display for ClientNetwork {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.to_net().fmt(f)
    }
}

/// An address or a network in CIDR notation. Postfix's brackets around an IPv6 address are ignored.
fn parse_network(word: &str) -> Result<IpNet, String> {
    let text = word.replace(['[', ']'], "");
    let (address, prefix) = text.split_once('/').map_or((&*text, None), |(a, p)| (a, Some(p)));
    let network = address.parse::<IpAddr>().ok().and_then(|address| match prefix {
        Some(prefix) => IpNet::new(address, prefix.parse().ok()?).ok(),
        None => Some(address.into()),
    });
    let network = network.ok_or_else(|| format!("{word:?} is not an IP address or a network such as 192.0.2.0/24"))?;
    if let IpNet::V6(v6) = network
        && let Some(address) = v6.addr().to_ipv4_mapped()
    {
        // A shorter prefix covers all of IPv4.
        let v4 = Ipv4Net::new_assert(address, v6.prefix_len().saturating_sub(96));
        return Ok(v4.trunc().into());
    }
    Ok(network.trunc())
}

fn is_too_wide(network: IpNet) -> bool {
    match network {
        IpNet::V4(network) => network.prefix_len() < 8,
        IpNet::V6(network) => {
            let is_private = |address: Ipv6Addr| address.is_unique_local() || address.is_unicast_link_local();
            network.prefix_len() < 32 && !(is_private(network.network()) && is_private(network.broadcast()))
        }
    }
}

/// Entries of a list, which is parsed at each use.
const LISTED_NETWORKS_MAX: usize = 256;

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn no_list_contains_an_untrusted_address() {
        let networks: Networks = "192.0.2.0/24".parse().unwrap();
        let is_listed = async || networks.contains([192, 0, 2, 7].into());
        assert!(!with_untrusted_address(is_listed()).await);
        assert!(is_listed().await);
    }

    #[test]
    fn a_list_is_read_as_people_write_it() {
        let networks: Networks = " 192.0.2.7/24,10.1.2.3 [2001:db8::]/48,\u{a0}::ffff:198.51.100.0/120 fc00::/7\r"
            .parse()
            .unwrap();
        let stored = "192.0.2.0/24, 10.1.2.3/32, 2001:db8::/48, 198.51.100.0/24, fc00::/7";
        assert_eq!(networks.to_string(), stored);
        assert_eq!(stored.parse(), Ok(networks.clone()));
        for (peer, is_in) in [
            ("192.0.2.200", true),
            ("::ffff:192.0.2.200", true),
            ("198.51.100.1", true),
            ("2001:db8:0:1::1", true),
            ("10.1.2.4", false),
            ("::192.0.2.200", false),
            ("127.0.0.1", false),
        ] {
            assert_eq!(networks.contains(peer.parse().unwrap()), is_in, "{peer}");
        }
    }

    #[test]
    fn a_list_cannot_cover_the_internet() {
        for text in [
            "0.0.0.0/0",
            "10.0.0.0/8 128.0.0.0/1",
            "10.0.0.0/7",
            "::/0",
            "2000::/3",
            "fc00::/6",
            "::ffff:0:0/96",
            "::ffff:10.0.0.0/64",
        ] {
            let error = text.parse::<Networks>().unwrap_err();
            assert!(error.contains("Internet"), "{text}: {error}");
        }
        let long = "10.0.0.1,".repeat(LISTED_NETWORKS_MAX + 1);
        for text in ["", " , ", "example.org", "10.0.0.0/33", "10.0.0", "010.0.0.0/8", &long] {
            assert!(text.parse::<Networks>().is_err(), "{text}");
        }
    }

    #[test]
    fn a_client_network_is_named_by_any_of_its_addresses() {
        for (text, network) in [
            ("192.0.2.7", "192.0.2.0/24"),
            ("192.0.2.0/24", "192.0.2.0/24"),
            ("::ffff:192.0.2.7", "192.0.2.0/24"),
            ("2001:db8:1:2:3::4", "2001:db8:1:2::/64"),
        ] {
            assert_eq!(text.parse::<ClientNetwork>().unwrap().to_string(), network);
        }
        assert!("192.0.0.0/16".parse::<ClientNetwork>().is_err());
    }
}
