//! Whether this machine is to have the address. No IO and no clock: it counts ticks.
//!
//! Who has it says so each second, and keeps it, whoever comes. Who hears nothing of it probes, and takes it when nobody answers. Of two that
//! probe, or that have it after the LAN was in two cluster, the one with the lower hardware address goes on.
//!
//! An unhealthy holder reports its health, and lets go only if a healthier node answers. Unhealthy nodes wait longer
//! before they probe, so the healthiest wins, and the old holder takes the address back if nobody else does.

use std::collections::VecDeque;
use std::time::Duration;

use super::Health;
use super::arp::{Mac, Said};

/// What is to be done now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Act {
    Nothing,
    /// Ask whether anybody has it.
    Probe,
    /// Have it for another while, and say so.
    Hold,
    Release,
    Report(Health),
    /// Release it for a healthier node.
    HandOver,
}

pub(super) struct Claim {
    own: Mac,
    state: State,
    /// How often somebody was found to use it since it was last announced.
    unannounced: u32,
    /// This node's health at the last [`HEALTH_WINDOW`] ticks.
    history: VecDeque<Health>,
    /// Ticks until it may hand over again.
    hold_down: u32,
}

#[derive(Clone, Copy)]
enum State {
    /// Ticks since anything was heard that keeps this machine from it.
    Waits(u32),
    /// Ticks since it was announced.
    Holds(u32),
}

impl Claim {
    pub(super) fn new(own: Mac) -> Self {
        Self {
            own,
            state: State::Waits(0),
            unannounced: 0,
            history: [Health::Failed; HEALTH_WINDOW].into(),
            hold_down: 0,
        }
    }

    /// Whether a machine has it that does not behave as a node does.
    pub(super) const fn is_a_strangers(&self) -> bool {
        self.unannounced >= STRANGE
    }

    /// `heard`: what was said since the last tick.
    pub(super) fn tick(&mut self, heard: &[(Mac, Said)], health: Health) -> Act {
        self.history.pop_front();
        self.history.push_back(health);
        self.hold_down = self.hold_down.saturating_sub(1);
        // The holder's best is compared with a successor's worst, so an outage that hits both moves nothing.
        let best = self.history.iter().copied().fold(health, Ord::min);
        let worst = self.history.iter().copied().fold(health, Ord::max);
        let reports = || {
            heard.iter().filter_map(|(from, said)| match said {
                Said::Report(health) if *from != self.own => Some(*health),
                _ => None,
            })
        };
        let seeks_successor = best != Health::Healthy && self.hold_down == 0;
        let quiet = QUIET + best as u32 * (PROBES + 1);
        let by_any = |what| heard.iter().any(|(from, said)| *said == what && *from != self.own);
        let by_lower = |what| heard.iter().any(|(from, said)| *said == what && *from < self.own);
        let (is_announced, is_used) = (by_any(Said::Announcement), by_any(Said::Use));
        let (state, act) = match self.state {
            State::Holds(_) if by_lower(Said::Announcement) => (State::Waits(0), Act::Release),
            State::Holds(_) if seeks_successor && reports().any(|other| other < best) => {
                (State::Waits(0), Act::HandOver)
            }
            State::Holds(0) if seeks_successor => (State::Holds(1), Act::Report(best)),
            State::Holds(ticks) if ticks + 1 < RENEWAL => (State::Holds(ticks + 1), Act::Nothing),
            State::Waits(_) if reports().any(|other| other > worst) => (State::Waits(0), Act::Report(worst)),
            State::Waits(_) if is_announced || is_used => (State::Waits(0), Act::Nothing),
            // It goes on asking: the answer to the other one is not heard here.
            State::Waits(ticks) if by_lower(Said::Probe) => (State::Waits(ticks.min(quiet - 1)), Act::Nothing),
            State::Waits(ticks) if ticks < quiet => (State::Waits(ticks + 1), Act::Nothing),
            State::Waits(ticks) if ticks < quiet + PROBES => (State::Waits(ticks + 1), Act::Probe),
            State::Waits(_) | State::Holds(_) => (State::Holds(0), Act::Hold),
        };
        self.unannounced = match state {
            State::Waits(_) if !is_announced => self.unannounced.saturating_add(is_used.into()),
            _ => 0,
        };
        if act == Act::HandOver {
            self.hold_down = HOLD_DOWN;
        }
        self.state = state;
        act
    }
}

pub(super) const TICK: Duration = Duration::from_millis(250);
/// Seconds for which the system keeps the address unless it is renewed.
pub(super) const LIFETIME: u32 = 3;
/// Ticks from one renewal and announcement to the next.
const RENEWAL: u32 = 4;
/// Ticks of silence before the first probe.
const QUIET: u32 = 5;
/// Probes that nobody answers, one each tick.
const PROBES: u32 = 4;
/// Ticks for which another node must have been healthier: 10 s, longer than an election.
const HEALTH_WINDOW: usize = 40;
/// Ticks between two handovers by one node: a minute.
const HOLD_DOWN: u32 = 240;
/// More answers than the machine of a killed node gives within [`LIFETIME`].
const STRANGE: u32 = 4;

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u32 = 4;

    struct Machine {
        /// None where no process runs.
        claim: Option<Claim>,
        /// For how many more ticks its system has the address.
        lent: u32,
        side: u8,
        health: Health,
        heard: Vec<(Mac, Said)>,
    }

    fn lan() -> [Machine; 3] {
        [0, 1, 2].map(|number| Machine {
            claim: Some(Claim::new([number; 6])),
            lent: 0,
            side: 0,
            health: Health::Healthy,
            heard: Vec::new(),
        })
    }

    /// All tick at the same moment, so that none hears the others before. Who has the address then.
    fn tick(lan: &mut [Machine]) -> Vec<usize> {
        let mut spoken = Vec::new();
        for (number, machine) in lan.iter_mut().enumerate() {
            machine.lent = machine.lent.saturating_sub(1);
            let heard = std::mem::take(&mut machine.heard);
            match machine
                .claim
                .as_mut()
                .map_or(Act::Nothing, |claim| claim.tick(&heard, machine.health))
            {
                Act::Nothing => {}
                Act::Probe => spoken.push((number, Said::Probe)),
                Act::Hold => {
                    machine.lent = LIFETIME * SECOND;
                    spoken.push((number, Said::Announcement));
                }
                Act::Release | Act::HandOver => machine.lent = 0,
                Act::Report(health) => spoken.push((number, Said::Report(health))),
            }
        }
        for (from, said) in spoken {
            for to in 0..lan.len() {
                if lan[to].side == lan[from].side {
                    lan[to].heard.push(([from as u8; 6], said));
                    if said == Said::Probe && lan[to].lent > 0 {
                        lan[from].heard.push(([to as u8; 6], Said::Use));
                    }
                }
            }
        }
        (0..lan.len()).filter(|number| lan[*number].lent > 0).collect()
    }

    /// Who has it after so many ticks, in none of which two had.
    fn holder(lan: &mut [Machine], ticks: u32) -> usize {
        let all: Vec<_> = (0..ticks).map(|_| tick(lan)).collect();
        assert!(all.iter().all(|holders| holders.len() <= 1), "{all:?}");
        all.last().unwrap()[0]
    }

    #[test]
    fn one_has_it_down_to_the_last_whenever_they_are_killed() {
        for later in 0..2 * SECOND {
            let mut lan = lan();
            for _ in 0..3 {
                let number = holder(&mut lan, 6 * SECOND + later);
                assert!(lan[number].claim.take().is_some());
            }
        }
    }

    #[test]
    fn it_moves_to_the_healthiest_node_and_stays_there() {
        for later in 0..SECOND {
            let mut lan = lan();
            assert_eq!(holder(&mut lan, 20 * SECOND + later), 0);
            (lan[0].health, lan[1].health) = (Health::Failed, Health::Degraded);
            assert_eq!(holder(&mut lan, 15 * SECOND), 2);
            lan[0].health = Health::Healthy;
            assert!((0..1000).all(|_| tick(&mut lan) == [2]));
        }
    }

    #[test]
    fn short_or_shared_outages_move_nothing() {
        let mut lan = lan();
        lan[2].claim = None;
        assert_eq!(holder(&mut lan, 20 * SECOND), 0);
        let (up, down) = (Health::Healthy, Health::Failed);
        for (first, second, seconds) in [
            (down, up, 9),
            (up, up, 1),
            (down, up, 9),
            (down, down, 99),
            (down, up, 9),
            (up, up, 20),
        ] {
            (lan[0].health, lan[1].health) = (first, second);
            assert!((0..seconds * SECOND).all(|_| tick(&mut lan) == [0]));
        }
    }

    #[test]
    fn it_returns_if_the_successor_dies_and_is_not_offered_again_at_once() {
        let mut lan = lan();
        lan[2].claim = None;
        assert_eq!(holder(&mut lan, 20 * SECOND), 0);
        lan[0].health = Health::Failed;
        assert!((0..15 * SECOND).any(|_| tick(&mut lan).is_empty()));
        lan[1].claim = None;
        assert_eq!(holder(&mut lan, 5 * SECOND), 0);
        lan[1].claim = Some(Claim::new([1; 6]));
        assert!((0..50 * SECOND).all(|_| tick(&mut lan) == [0]));
        assert_eq!(holder(&mut lan, 10 * SECOND), 1);
    }

    #[test]
    fn who_comes_later_leaves_it_where_it_is() {
        let mut lan = lan();
        let late = lan[0].claim.take();
        assert_eq!(holder(&mut lan, 3 * SECOND), 1);
        lan[0].claim = late;
        assert!((0..100).all(|_| tick(&mut lan) == [1]));
    }

    #[test]
    fn each_part_of_a_lan_has_it_until_they_meet() {
        let mut lan = lan();
        lan[0].side = 1;
        let after = |lan: &mut [Machine], ticks| (0..ticks).fold(Vec::new(), |_, _| tick(lan));
        assert_eq!(after(&mut lan, 3 * SECOND), [0, 1]);
        lan[0].side = 0;
        assert_eq!(after(&mut lan, SECOND + 1), [0]);
    }

    #[test]
    fn it_is_not_taken_from_a_stranger() {
        let mut lan = lan();
        let told = |lan: &[Machine]| {
            lan.iter()
                .flat_map(|one| &one.claim)
                .filter(|claim| claim.is_a_strangers())
                .count()
        };
        (lan[2].claim, lan[2].lent) = (None, 20 * SECOND);
        assert_eq!((holder(&mut lan, (LIFETIME + 1) * SECOND), told(&lan)), (2, 0));
        assert_eq!((holder(&mut lan, 10 * SECOND), told(&lan)), (2, 2));
        assert_eq!((holder(&mut lan, 10 * SECOND), told(&lan)), (0, 0));
    }
}
