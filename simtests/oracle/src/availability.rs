//! I42: while one healthy node is reachable, a delivery to every account becomes readable there within a bound.
//! While that node or a neighbour has a working ISP line, mail for other domains also leaves within a bound.
//!
//! This module says which nodes are healthy and which bound applies, and judges where the probes are at the end.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::Violation;
use crate::history::Token;
use crate::schedule::{Fault, Link, Trouble};
use crate::time::Time;

/// The bound at a node that reaches a healthy majority.
pub const WITH_QUORUM: Duration = Duration::from_secs(5);
/// The bound at a node that does not.
pub const WITHOUT_QUORUM: Duration = Duration::from_secs(30);
/// The bound after a lone boot, a site rollback or a failover.
pub const AFTER_DISASTER: Duration = Duration::from_secs(60);
/// The bound for outbound mail, where the node's own bound is shorter.
pub const OUTBOUND: Duration = Duration::from_secs(15);

/// The healthy nodes under these faults, each with its bound.
#[must_use]
pub fn bounds(nodes: &[u64], faults: &[Fault]) -> BTreeMap<u64, Duration> {
    let unhealthy: BTreeSet<u64> = faults.iter().flat_map(unhealthy).collect();
    let healthy = || nodes.iter().copied().filter(|node| !unhealthy.contains(node));
    let is_disaster = faults.iter().any(|fault| {
        matches!(
            fault,
            Fault::LoneBoot { .. } | Fault::SiteRollback { .. } | Fault::FailoverFlap { .. }
        )
    });
    let bound = |node| {
        let is_reached = |peer: &u64| are_connected(faults, node, *peer);
        if is_disaster {
            AFTER_DISASTER
        } else if healthy().filter(is_reached).count() > nodes.len() / 2 {
            WITH_QUORUM
        } else {
            WITHOUT_QUORUM
        }
    };
    healthy().map(|node| (node, bound(node))).collect()
}

/// The healthy nodes that have a working line or reach a healthy node with one, each with its bound for outbound mail.
#[must_use]
pub fn outbound_bounds(nodes: &[u64], faults: &[Fault], lines_of: impl Fn(u64) -> Vec<u64>) -> BTreeMap<u64, Duration> {
    let harms = |fault: &Fault, line: &u64| match fault {
        Fault::LineCut { out, into } => out.contains(line) || into.contains(line),
        Fault::LineTrouble { line: troubled, .. } => troubled == line,
        _ => false,
    };
    let works = |line: &u64| !faults.iter().any(|fault| harms(fault, line));
    let least = faults.iter().map(outbound_bound).fold(OUTBOUND, Duration::max);
    let healthy = bounds(nodes, faults);
    let gateways = || healthy.keys().filter(|node| lines_of(**node).iter().any(works));
    healthy
        .iter()
        .filter(|(node, _)| gateways().any(|gateway| are_connected(faults, **node, *gateway)))
        .map(|(node, bound)| (*node, least.max(*bound)))
        .collect()
}

fn outbound_bound(fault: &Fault) -> Duration {
    let Fault::LineTrouble { trouble, .. } = fault else {
        return OUTBOUND;
    };
    Duration::from_secs(match trouble {
        Trouble::WrongAnswers | Trouble::Denials | Trouble::Portal => 30,
        Trouble::SmallMtu | Trouble::Mute => 90,
        Trouble::Loss | Trouble::Flapping => 120,
    })
}

fn are_connected(faults: &[Fault], one: u64, other: u64) -> bool {
    !Link::under(faults, one, other).cut && !Link::under(faults, other, one).cut
}

fn unhealthy(fault: &Fault) -> Vec<u64> {
    match fault {
        Fault::DiskLow { node, .. }
        | Fault::DiskFull { node }
        | Fault::DiskSlow { node, .. }
        | Fault::DiskFrozen { node }
        | Fault::DiskEio { node, .. }
        | Fault::SlowNode { node, .. } => vec![*node],
        _ => fault.down(),
    }
}

/// Where in an account a probe can be.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Place {
    /// The mailbox of this name.
    Mailbox(&'static str),
    /// The filter's held mail.
    Held,
    /// The expunged mail that can be undeleted.
    Retained,
    /// The default calendar.
    Calendar,
    /// The filter discards or refuses it.
    Nowhere,
}

/// An account's number, and a place in it.
pub type Location = (usize, Place);

/// The probes of a run. Each is sent once.
#[derive(Debug, Default)]
pub struct ProbeLog {
    probes: BTreeMap<Token, Location>,
    acknowledged: BTreeMap<Token, Time>,
    uids: BTreeMap<(Location, (u32, u32)), Token>,
}

impl ProbeLog {
    /// The token for a new probe.
    pub fn issue(&mut self, location: Location) -> Token {
        let token = Token(self.probes.len() as u64 + 1);
        self.probes.insert(token, location);
        token
    }

    /// A node has acknowledged the probe.
    pub fn acknowledge(&mut self, token: Token, now: Time) {
        self.acknowledged.insert(token, now);
    }

    /// A node has acknowledged that the probe is somewhere else now.
    pub fn relocate(&mut self, token: Token, location: Location) {
        self.probes.insert(token, location);
    }

    /// Every disk went back to this time or an earlier one, so later probes may be lost.
    pub fn roll_back(&mut self, to: Time) {
        self.acknowledged.retain(|_, at| *at <= to);
    }

    /// The oldest acknowledged probe that was sent to a location.
    #[must_use]
    pub fn oldest(&self, location: Location) -> Option<Token> {
        let mut tokens = self.acknowledged.keys().copied();
        tokens.find(|token| self.probes.get(token) == Some(&location))
    }

    /// A node showed a probe under a UIDVALIDITY and UID, which must never have named another.
    pub fn observe(&mut self, location: Location, uid: (u32, u32), token: Token) -> Option<Violation> {
        let first = *self.uids.entry((location, uid)).or_insert(token);
        (first != token).then(|| {
            Violation::new(
                "I09",
                format!("UID {uid:?} of {location:?} named {first}, then {token}"),
            )
        })
    }

    /// Judges the final listing. A probe may be missing from the `expiring` places.
    #[must_use]
    pub fn judge(&self, listing: &[(Token, Location)], expiring: &[Place]) -> Vec<Violation> {
        let mut violations = Vec::new();
        for (token, expected) in &self.probes {
            // Expiry and merges also leave retained copies.
            let counts = |found: &Location| found.1 != Place::Retained || expected.1 == Place::Retained;
            let found = listing.iter().filter(|(other, found)| other == token && counts(found));
            let found: Vec<Location> = found.map(|(_, found)| *found).collect();
            let may_be_missing = !self.acknowledged.contains_key(token)
                || expected.1 == Place::Nowhere
                || expiring.contains(&expected.1);
            if found != [*expected] && !(found.is_empty() && may_be_missing) {
                let what = format!("probe {token} belongs in {expected:?}, and is in {found:?}");
                violations.push(Violation::new(if found.is_empty() { "I01" } else { "I05" }, what));
            }
        }
        violations
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INBOX: Location = (0, Place::Mailbox("INBOX"));

    #[test]
    fn each_healthy_node_has_the_bound_of_its_situation() {
        let of = |faults: &[Fault]| Vec::from_iter(bounds(&[1, 2, 3], faults));
        let low = Fault::DiskLow { node: 1, free_mib: 150 };
        assert_eq!(of(std::slice::from_ref(&low)), [(2, WITH_QUORUM), (3, WITH_QUORUM)]);
        assert_eq!(of(&[low, Fault::Restart { node: 3 }]), [(2, WITHOUT_QUORUM)]);
        let groups = vec![vec![1], vec![2, 3]];
        assert_eq!(
            of(&[Fault::Partition { groups }]),
            [(1, WITHOUT_QUORUM), (2, WITH_QUORUM), (3, WITH_QUORUM)]
        );
        assert_eq!(
            of(&[Fault::LoneBoot {
                node: 2,
                others: vec![1, 3]
            }]),
            [(2, AFTER_DISASTER)]
        );
    }

    #[test]
    fn outbound_mail_needs_one_healthy_node_with_a_working_line() {
        let lines_of = |node| if node == 1 { vec![1, 2] } else { vec![1] };
        let of = |faults: &[Fault]| Vec::from_iter(outbound_bounds(&[1, 2, 3], faults, lines_of));
        let cut = |line| Fault::LineCut {
            out: vec![line],
            into: Vec::new(),
        };
        assert_eq!(of(&[cut(1)]), [(1, OUTBOUND), (2, OUTBOUND), (3, OUTBOUND)]);
        assert_eq!(of(&[cut(1), cut(2)]), []);
        assert_eq!(of(&[cut(1), Fault::Restart { node: 1 }]), []);
        let groups = vec![vec![1], vec![2, 3]];
        assert_eq!(of(&[cut(1), Fault::Partition { groups }]), [(1, WITHOUT_QUORUM)]);
    }

    #[test]
    fn a_lost_doubled_or_misplaced_probe_is_found() {
        let mut log = ProbeLog::default();
        let (token, discarded) = (log.issue(INBOX), log.issue((0, Place::Nowhere)));
        assert_eq!(log.judge(&[], &[]), []);
        log.acknowledge(token, Time(5));
        log.acknowledge(discarded, Time(5));
        assert_eq!(log.judge(&[(token, INBOX)], &[]), []);
        assert_eq!(log.judge(&[], &[INBOX.1]), []);
        for wrong in [
            vec![(token, (0, Place::Retained))],
            vec![(token, (0, Place::Held))],
            vec![(token, INBOX), (token, INBOX)],
            vec![(token, INBOX), (discarded, INBOX)],
        ] {
            assert_eq!(log.judge(&wrong, &[]).len(), 1, "{wrong:?}");
        }
    }

    #[test]
    fn a_rollback_excuses_only_later_probes_and_no_reused_uid() {
        let mut log = ProbeLog::default();
        let (early, late) = (log.issue(INBOX), log.issue(INBOX));
        log.acknowledge(early, Time(1));
        log.acknowledge(late, Time(3));
        assert_eq!(log.observe(INBOX, (7, 2), late), None);
        log.roll_back(Time(2));
        assert_eq!(log.judge(&[(early, INBOX)], &[]), []);
        assert_eq!(log.judge(&[], &[]).len(), 1);
        let next = log.issue(INBOX);
        assert!(log.observe(INBOX, (7, 2), next).is_some());
        assert_eq!(log.observe(INBOX, (8, 2), next), None);
    }
}
