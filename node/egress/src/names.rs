//! Whether an exit's host name and its address lead to each other in DNS (RFC 8601 3, "iprev"). Large providers refuse mail for good where
//! they do not.

use std::net::IpAddr;

use relay::{Addresses, Dns, DnsError};
use state::rows::Exit;

/// Addresses of a host name that are looked at, where it is not known which of them is the exit's.
const ADDRESSES_MAX: usize = 4;

/// What is wrong, if anything. `public`: where the world sees the exit, if that is known.
///
/// # Errors
/// DNS does not say.
pub(super) async fn trouble(dns: &dyn Dns, exit: &Exit, public: Option<IpAddr>) -> Result<Option<String>, String> {
    let name = &exit.hostname;
    let Addresses { mut known, missing } = answer(dns.published_addresses(name).await)?;
    let is_its_kind = |address: &IpAddr| address.is_ipv6() == exit.is_ipv6;
    // Other sites may see it through a VPN.
    let public = public.filter(|address| is_its_kind(address) && outbound::is_public(*address));
    // The office's resolver may lead its clients to a LAN address. That hides the public record, but not the PTR.
    let is_office_entry = |address: &IpAddr| matches!(address, IpAddr::V4(address) if address.is_private());
    if !exit.is_ipv6 && known.iter().any(is_office_entry) {
        let Some(public) = public else { return Ok(None) };
        known = vec![public];
    }

    known.retain(|address| is_its_kind(address) && public.is_none_or(|public| *address == public));
    known.sort();
    if known.is_empty() {
        return match (missing, public) {
            (Some(why), _) => answer(Err(DnsError::Unavailable(why))),
            (None, Some(public)) => Ok(Some(format!("{name} does not resolve to {public}"))),
            (None, None) => Ok(Some(format!(
                "{name} has no address of the kind on which the uplink listens"
            ))),
        };
    }
    for address in known.into_iter().take(ADDRESSES_MAX) {
        let names = answer(dns.published_names(address).await)?;
        if !names.contains(name) {
            return Ok(Some(match names.iter().min() {
                Some(other) => format!("the PTR record of {address} names {other}, not {name}"),
                None => format!("{address} has no PTR record"),
            }));
        }
    }
    Ok(None)
}

fn answer<T: Default>(found: Result<T, DnsError>) -> Result<T, String> {
    found.or_else(|error| match error {
        DnsError::NoSuchName => Ok(T::default()),
        DnsError::Unavailable(why) => Err(format!("DNS does not answer: {why}")),
    })
}

#[cfg(test)]
mod tests {
    use async_trait::async_trait;
    use core_types::Domain;
    use dns::MailExchanger;

    use super::*;

    /// Leads every name into the LAN. Only 192.0.2.7 has a PTR record.
    struct Router;

    #[async_trait]
    impl Dns for Router {
        async fn mail_exchangers(&self, _: &Domain) -> Result<Vec<MailExchanger>, DnsError> {
            Err(DnsError::NoSuchName)
        }

        async fn addresses(&self, _: &str) -> Result<Addresses, DnsError> {
            Ok(vec![IpAddr::from([192, 168, 1, 10])].into())
        }

        async fn names(&self, address: IpAddr) -> Result<Vec<String>, DnsError> {
            let has_record = address == IpAddr::from([192, 0, 2, 7]);
            Ok(Vec::from_iter(has_record.then(|| "mail.a.test".to_owned())))
        }
    }

    #[tokio::test]
    async fn the_entry_for_office_clients_does_not_stop_outbound_mail() {
        let exit = Exit {
            uplink: "fibre".to_owned(),
            hostname: "mail.a.test".to_owned(),
            is_ipv6: false,
            is_metered: false,
            trouble: None,
        };
        let found = async |public: Option<[u8; 4]>| trouble(&Router, &exit, public.map(IpAddr::from)).await.unwrap();

        assert_eq!(found(None).await, None);
        assert_eq!(found(Some([192, 0, 2, 7])).await, None);
        assert_eq!(
            found(Some([192, 0, 2, 8])).await.unwrap(),
            "192.0.2.8 has no PTR record"
        );
    }
}
