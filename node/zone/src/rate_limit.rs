//! Response rate limiting. The source of a UDP query can be forged, so that large answers flood a victim.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::Duration;

use tokio::time::Instant;

/// Full answers per second to one network: an IPv4 /24 or an IPv6 /56.
const ANSWERS_PER_SECOND_MAX: u32 = 100;
/// Networks that are counted in one second. Further ones share one count.
const NETWORKS_MAX: usize = 10_000;

/// What a query gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Answer,
    /// An empty answer with the TC bit, no larger than the query. A real client then uses TCP.
    Truncate,
    Drop,
}

pub(crate) struct RateLimit {
    since: Instant,
    counts: BTreeMap<Option<IpAddr>, u32>,
}

impl RateLimit {
    pub(crate) fn new() -> Self {
        Self {
            since: Instant::now(),
            counts: BTreeMap::new(),
        }
    }

    pub(crate) fn admit(&mut self, client: IpAddr) -> Verdict {
        if self.since.elapsed() >= Duration::from_secs(1) {
            *self = Self::new();
        }
        let network = Some(match client.to_canonical() {
            IpAddr::V4(address) => Ipv4Addr::from_bits(address.to_bits() & (u32::MAX << 8)).into(),
            IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() & (u128::MAX << 72)).into(),
        });
        let has_room = self.counts.len() < NETWORKS_MAX || self.counts.contains_key(&network);
        let count = self.counts.entry(network.filter(|_| has_room)).or_default();
        *count = count.saturating_add(1);
        match *count {
            ..=ANSWERS_PER_SECOND_MAX => Verdict::Answer,
            count if count.is_multiple_of(2) => Verdict::Drop,
            _ => Verdict::Truncate,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_network_over_its_limit_is_sent_to_tcp_and_others_are_served() {
        let mut limit = RateLimit::new();
        let verdicts = Vec::from_iter((0..=101).map(|host| limit.admit([192, 0, 2, host].into())));
        assert_eq!(verdicts[99..], [Verdict::Answer, Verdict::Truncate, Verdict::Drop]);
        assert_eq!(limit.admit([192, 0, 3, 1].into()), Verdict::Answer);
        tokio::time::advance(Duration::from_secs(1)).await;
        assert_eq!(limit.admit([192, 0, 2, 1].into()), Verdict::Answer);
    }

    #[tokio::test(start_paused = true)]
    async fn many_networks_take_bounded_memory() {
        let mut limit = RateLimit::new();
        let verdicts = (0..20_000).map(|network| limit.admit(Ipv4Addr::from_bits(network << 8).into()));
        assert_eq!(
            verdicts.filter(|verdict| *verdict == Verdict::Answer).count(),
            NETWORKS_MAX + 100
        );
        assert_eq!(limit.counts.len(), NETWORKS_MAX + 1);
    }
}
