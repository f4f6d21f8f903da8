//! Egress selection: the order in which uplinks are tried, and what the result of an attempt says about one.
//!
//! Whether port 25 is open cannot be asked without somebody to connect to, and no stranger is called for that. The mail itself tells: an exit
//! that got no connection where the next one did is *blocked*, and comes last for a while.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use admin_types::{Check, HealthCode};
use core_types::limits::EXITS_PER_ATTEMPT_MAX;
use core_types::{Domain, Entropy, NodeId};
use parking_lot::Mutex;
use relay::{Outcome, Status};
use state::rows::Exit;
use tokio::time::Instant;

/// Whose an exit is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Distance {
    /// This node's.
    Here,
    /// Of another node of this site.
    Site,
    /// Of another site.
    Far,
    /// An edge.
    Edge,
    /// Whichever route the uplink layer chooses, under the node's own host name.
    Any,
    /// One line of this node, under that name.
    Line,
}

/// An exit, as this node sees it now.
#[derive(Clone, Debug)]
pub(super) struct Candidate {
    pub(super) node: NodeId,
    pub(super) exit: Exit,
    pub(super) distance: Distance,
    /// Its node or edge is reachable, and it is not drained.
    pub(super) is_there: bool,
    /// Its line fails its probes.
    pub(super) is_down: bool,
    pub(super) is_blocked: bool,
    /// Its line flaps, loses packets, stalls or lies.
    pub(super) is_weak: bool,
}

impl Candidate {
    pub(super) const fn new(node: NodeId, exit: Exit, distance: Distance) -> Self {
        Self {
            node,
            exit,
            distance,
            is_there: true,
            is_down: false,
            is_blocked: false,
            is_weak: false,
        }
    }

    pub(super) fn is(&self, other: &Self) -> bool {
        (self.node, self.distance, &self.exit.uplink) == (other.node, other.distance, &other.exit.uplink)
    }

    /// Several nodes may stand behind one line.
    pub(super) fn has_address_of(&self, other: &Self) -> bool {
        let is_named = self.distance.max(other.distance) < Distance::Any;
        is_named && self.exit.hostname == other.exit.hostname && self.exit.is_ipv6 == other.exit.is_ipv6
    }

    pub(super) const fn is_available(&self) -> bool {
        self.is_there && !self.is_down
    }

    pub(super) const fn is_good(&self) -> bool {
        self.is_available() && self.exit.trouble.is_none()
    }

    /// How messages call it.
    pub(super) fn title(&self) -> String {
        match self.distance {
            Distance::Edge => self.exit.uplink.clone(),
            Distance::Any => format!("node {}", self.node),
            _ => format!("uplink {} of node {}", self.exit.uplink, self.node),
        }
    }
}

/// The exit to try after so many `failures`: the best of those `left`, and in the last place any that is available, so
/// that one that works is found behind however many that do not.
pub(super) fn choose(mut left: Vec<Candidate>, failures: usize, entropy: &dyn Entropy) -> Option<Candidate> {
    if left.iter().any(Candidate::is_available) {
        left.retain(Candidate::is_available);
    }
    let place = match EXITS_PER_ATTEMPT_MAX.checked_sub(failures + 1)? {
        0 if left.len() > 1 => usize::try_from(entropy.below(left.len() as u64)).unwrap_or(0),
        _ => 0,
    };
    left.into_iter().nth(place)
}

/// The exits that an attempt tries if each of them fails.
pub(super) fn for_one_attempt(all: Vec<Candidate>, entropy: &dyn Entropy) -> Vec<Candidate> {
    let (mut left, mut chosen) = (ranked(all), Vec::new());
    while let Some(next) = choose(left.clone(), chosen.len(), entropy) {
        left.retain(|one| !one.is(&next));
        chosen.push(next);
    }
    chosen
}

/// Those that may be used, in their order. Several nodes may stand behind one line: each host name has its turn before any has a second one.
/// A node that is not reached comes last, since it may only not have been dialled yet.
pub(super) fn ranked(mut all: Vec<Candidate>) -> Vec<Candidate> {
    all.retain(|one| one.exit.trouble.is_none() && (one.is_there || one.distance != Distance::Here));
    all.sort_by_key(|one| {
        (
            !one.is_available(),
            one.is_blocked,
            one.exit.is_metered,
            one.is_weak,
            one.distance,
        )
    });
    let mut turns = BTreeMap::new();
    let mut ranked = Vec::new();
    for one in all {
        let turn = turns
            .entry((one.exit.hostname.clone(), one.exit.is_ipv6))
            .or_insert(0_usize);
        *turn += 1;
        ranked.push(((!one.is_there, one.is_down, *turn), one));
    }
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().map(|(_, one)| one).collect()
}

/// Whether no server took a connection.
pub(super) fn is_unconnected(outcomes: &[Outcome]) -> bool {
    outcomes
        .iter()
        .all(|outcome| outcome.is_path_failure() && outcome.status == Status(4, 4, 1))
}

/// The last refusal of each exit's address, by its title.
#[derive(Default)]
pub(super) struct Refusals(Mutex<BTreeMap<String, (Instant, String)>>);

impl Refusals {
    pub(super) fn note(&self, by: &Candidate, refusal: &Outcome) {
        let (exit, server, reply) = (
            by.title(),
            refusal.remote.as_deref().unwrap_or("a server"),
            &refusal.reply,
        );
        tracing::warn!(exit, server, reply, "a mail server refuses the address of an uplink");
        let message = format!("{server} refuses the address of {exit}: {reply:.300}");
        self.0.lock().insert(exit, (Instant::now(), message));
    }

    pub(super) fn checks(&self) -> Vec<Check> {
        let mut refusals = self.0.lock();
        refusals.retain(|_, (at, _)| at.elapsed() < REFUSAL_SHOWN_FOR);
        let check = |(_, message): &(Instant, String)| HealthCode::UplinkAddressRefused.check(message.clone());
        refusals.values().map(check).collect()
    }
}

/// Notices that every exit drops port 25, so that mail for the fallback relay does not wait for each server in turn.
#[derive(Default)]
pub(super) struct Port25(Mutex<Option<Streak>>);

/// The domains that took no connection since the last one that did, within one state of the uplinks.
struct Streak {
    epoch: u64,
    domains: BTreeSet<Domain>,
    last: Instant,
}

impl Port25 {
    pub(super) fn note(&self, epoch: u64, domain: &Domain, outcomes: &[Outcome]) {
        let mut streak = self.0.lock();
        if is_unconnected(outcomes) {
            let current = streak.take().filter(|streak| streak.epoch == epoch);
            let mut domains = current.map(|streak| streak.domains).unwrap_or_default();
            domains.extend((domains.len() < BLOCKED_DOMAINS).then(|| domain.clone()));
            *streak = Some(Streak {
                epoch,
                domains,
                last: Instant::now(),
            });
        } else if outcomes.iter().any(|outcome| outcome.remote.is_some()) {
            *streak = None;
        }
    }

    pub(super) fn is_blocked(&self, epoch: u64) -> bool {
        self.0.lock().as_ref().is_some_and(|streak| {
            streak.epoch == epoch && streak.domains.len() == BLOCKED_DOMAINS && streak.last.elapsed() < BLOCKED_FOR
        })
    }
}

/// Since when exits have been blocked.
#[derive(Default)]
pub(super) struct Blocked(Mutex<BTreeMap<(NodeId, String), Instant>>);

impl Blocked {
    pub(super) fn has(&self, node: NodeId, exit: &Exit) -> bool {
        let mut blocked = self.0.lock();
        blocked.retain(|_, since| since.elapsed() < BLOCKED_FOR);
        blocked.contains_key(&(node, exit.uplink.clone()))
    }

    /// What came of an attempt by one exit, after others had got no connection.
    pub(super) fn note(&self, by: &Candidate, outcomes: &[Outcome], unconnected: &[Candidate]) {
        if outcomes
            .iter()
            .all(|outcome| outcome.is_unreached || outcome.remote.is_none())
        {
            return;
        }
        let mut blocked = self.0.lock();
        blocked.remove(&(by.node, by.exit.uplink.clone()));
        for Candidate { node, exit, .. } in unconnected {
            if blocked.insert((*node, exit.uplink.clone()), Instant::now()).is_none() {
                tracing::warn!(%node, uplink = exit.uplink, instead = by.exit.hostname, "cannot connect to mail servers through an uplink");
            }
        }
    }
}

/// Reason: afterwards each message that comes waits for the exit in vain, until the first one has found that out.
const BLOCKED_FOR: Duration = Duration::from_secs(600);
/// Fewer domains in a row may just be down.
const BLOCKED_DOMAINS: usize = 3;
const REFUSAL_SHOWN_FOR: Duration = Duration::from_secs(3600);

#[cfg(test)]
mod tests {
    use relay::Fate;

    use super::*;

    fn candidate(node: u64, hostname: &str, distance: Distance) -> Candidate {
        let exit = Exit {
            uplink: hostname.to_owned(),
            hostname: hostname.to_owned(),
            is_ipv6: false,
            is_metered: false,
            trouble: None,
        };
        Candidate::new(NodeId(node), exit, distance)
    }

    #[test]
    fn the_nearest_good_one_is_first_and_each_line_has_a_turn_before_any_has_two() {
        let order = |change: fn(&mut Candidate)| -> Vec<String> {
            let mut all = vec![
                candidate(1, "far", Distance::Far),
                candidate(2, "fibre", Distance::Site),
                candidate(3, "fibre", Distance::Here),
                candidate(3, "dsl", Distance::Here),
            ];
            change(&mut all[2]);
            ranked(all)
                .iter()
                .map(|one| format!("{} {}", one.node, one.exit.uplink))
                .collect()
        };
        assert_eq!(order(|_| {}), ["3 fibre", "3 dsl", "1 far", "2 fibre"]);
        assert_eq!(
            order(|one| one.is_blocked = true),
            ["3 dsl", "2 fibre", "1 far", "3 fibre"]
        );
        assert_eq!(
            order(|one| one.exit.is_metered = true),
            ["3 dsl", "2 fibre", "1 far", "3 fibre"]
        );
        assert_eq!(
            order(|one| one.is_down = true),
            ["3 dsl", "2 fibre", "1 far", "3 fibre"]
        );
        assert_eq!(
            order(|one| one.is_weak = true),
            ["3 dsl", "2 fibre", "1 far", "3 fibre"]
        );
        assert_eq!(order(|one| one.is_there = false), ["3 dsl", "2 fibre", "1 far"]);
        assert_eq!(
            order(|one| one.exit.trouble = Some(String::new())),
            ["3 dsl", "2 fibre", "1 far"]
        );
    }

    #[test]
    fn port_25_is_blocked_after_three_domains_until_the_uplinks_change() {
        let unconnected = [Outcome {
            status: Status(4, 4, 1),
            is_unreached: true,
            ..crate::attempt::deferral(String::new())
        }];
        let port = Port25::default();
        let blocked = ["a.example", "a.example", "b.example", "c.example"].map(|name| {
            port.note(1, &Domain::parse(name).unwrap(), &unconnected);
            port.is_blocked(1)
        });
        assert_eq!(blocked, [false, false, false, true]);
        assert!(!port.is_blocked(2));
    }

    #[test]
    fn each_of_many_is_tried_some_time() {
        let all: Vec<_> = (1..=6).map(|node| candidate(node, "fibre", Distance::Site)).collect();
        let entropy = platform::SeededEntropy::new(1);
        let nodes = |_| {
            for_one_attempt(all.clone(), &entropy)
                .iter()
                .map(|one| one.node.0)
                .collect()
        };
        let tried: BTreeSet<Vec<u64>> = (0..50).map(nodes).collect();
        assert_eq!(Vec::from_iter(tried), [[1, 2, 3], [1, 2, 4], [1, 2, 5], [1, 2, 6]]);
    }

    #[test]
    fn what_a_server_may_have_got_is_not_sent_another_way() {
        let outcome = |detail, is_unreached| Outcome {
            fate: Fate::Later,
            status: Status(4, 4, detail),
            reply: String::new(),
            remote: None,
            used_tls: None,
            tls_problem: None,
            is_unreached,
            is_busy: false,
            is_rcpt_refusal: false,
            is_address_refusal: false,
        };
        let is_futile = |outcomes: &[Outcome]| outcomes.iter().all(Outcome::is_path_failure);
        assert!(is_unconnected(&[outcome(1, true)]));
        assert!(is_futile(&[outcome(3, true)]) && !is_unconnected(&[outcome(3, true)]));
        assert!(!is_futile(&[outcome(2, false)]), "the answer to its end was lost");
        assert!(
            !is_futile(&[outcome(1, true), outcome(1, false)]),
            "a server says so of those behind it"
        );
    }
}
