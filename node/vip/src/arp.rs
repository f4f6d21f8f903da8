//! ARP for IPv4 over Ethernet (RFC 826), as far as it speaks of who has one address (RFC 5227).

use std::net::Ipv4Addr;

use super::Health;

/// A hardware address.
pub(super) type Mac = [u8; 6];

/// What a machine says of the address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Said {
    /// It is about to take it, unless somebody answers.
    Probe,
    /// It tells everybody that it has it: gratuitous ARP.
    Announcement,
    /// Its system answers for it, or asks from it.
    Use,
    /// The health of a holder that looks for a successor, or of a node that offers to be one.
    Report(Health),
}

pub(super) fn probe(from: Mac, address: Ipv4Addr) -> Vec<u8> {
    request(from, Ipv4Addr::UNSPECIFIED, address)
}

pub(super) fn announcement(from: Mac, address: Ipv4Addr) -> Vec<u8> {
    request(from, address, address)
}

/// A probe with the health in its target hardware address, which other hosts ignore (RFC 5227 2.1.1).
pub(super) fn report(from: Mac, address: Ipv4Addr, health: Health) -> Vec<u8> {
    encode(from, Ipv4Addr::UNSPECIFIED, tag(health), address)
}

/// A locally administered address: "EP", the version and the health.
const fn tag(health: Health) -> Mac {
    [2, b'E', b'P', 0, 1, health as u8]
}

fn request(from: Mac, sender: Ipv4Addr, target: Ipv4Addr) -> Vec<u8> {
    encode(from, sender, [0; 6], target)
}

fn encode(from: Mac, sender: Ipv4Addr, to: Mac, target: Ipv4Addr) -> Vec<u8> {
    [
        KIND.as_slice(),
        &REQUEST,
        &from,
        &sender.octets(),
        &to,
        &target.octets(),
    ]
    .concat()
}

/// Who says what of `address` in a packet, if anything.
pub(super) fn read(packet: &[u8], address: Ipv4Addr) -> Option<(Mac, Said)> {
    let (operation, rest) = packet.strip_prefix(&KIND)?.split_first_chunk::<2>()?;
    let (from, rest) = rest.split_first_chunk::<6>()?;
    let (sender, rest) = rest.split_first_chunk::<4>()?;
    let asks_for_it = rest.get(6..10)? == address.octets() && *operation == REQUEST;
    let said = match (*sender == address.octets(), asks_for_it) {
        (true, true) => Said::Announcement,
        (true, false) => Said::Use,
        (false, true) if *sender == [0; 4] => [Health::Healthy, Health::Degraded, Health::Failed]
            .into_iter()
            .find(|health| rest.starts_with(&tag(*health)))
            .map_or(Said::Probe, Said::Report),
        (false, _) => return None,
    };
    Some((*from, said))
}

/// Ethernet, IPv4, and the lengths of their addresses.
const KIND: [u8; 6] = [0, 1, 8, 0, 6, 4];
const REQUEST: [u8; 2] = [0, 1];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_speaks_of_having_the_address_is_heard() {
        let (from, address, other) = ([2; 6], Ipv4Addr::new(10, 0, 0, 9), Ipv4Addr::new(10, 0, 0, 1));
        let whole = announcement(from, address);
        for (packet, said) in [
            (probe(from, address), Some(Said::Probe)),
            (
                report(from, address, Health::Failed),
                Some(Said::Report(Health::Failed)),
            ),
            // As a wire fills it up.
            ([whole.as_slice(), &[0; 18]].concat(), Some(Said::Announcement)),
            (request(from, address, other), Some(Said::Use)),
            (request(from, other, address), None),
            (probe(from, other), None),
            (announcement(from, other), None),
        ] {
            assert_eq!(read(&packet, address), said.map(|said| (from, said)));
        }
        assert!((0..whole.len()).all(|length| read(&whole[..length], address).is_none()));
    }
}
