//! Schedules for the availability rule: one outage each, of a kind that the seed's last digit picks.

use std::time::Duration;

use oracle::rng::Rng;
use oracle::schedule::{ClientRole, DiskOp, Event, Fault, Schedule};
use oracle::time::Time;

use super::{DISTANCE, EXPIRE_AFTER, MIRROR, PROBES, SITES, SURVIVOR_AFTER, add_client};
use crate::run::WIDE_TICK_MILLIS;

const MILLISECOND: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);

pub(super) fn schedule(seed: u64, seconds: u64) -> Schedule {
    with_outage(seed, seconds, outage)
}

/// A schedule with probes around the one or two faults that `outage` draws.
pub(super) fn with_outage(seed: u64, seconds: u64, outage: fn(u64, &mut Rng) -> Vec<Fault>) -> Schedule {
    let rng = &mut Rng::named(seed, "availability");
    let mut schedule = Schedule {
        seed,
        nodes: vec![1, 2, 3],
        ..Schedule::default()
    };
    let mut knobs = vec![
        (PROBES, 1),
        (SURVIVOR_AFTER, 10),
        ("users", 1),
        ("groups", rng.between(2, 3)),
        ("tick", WIDE_TICK_MILLIS),
    ];
    let faults = outage(seed, rng);
    let expires = rng.chance(500);
    knobs.extend(expires.then_some((EXPIRE_AFTER, 10)));
    match faults[0] {
        Fault::FailoverFlap { .. } => {
            schedule.nodes.extend([4, 5, 6]);
            knobs.extend([(SITES, 2), (MIRROR, 1), ("groups", 1), (DISTANCE, rng.between(10, 40))]);
        }
        // The history's judge allows no loss of acknowledged writes.
        Fault::SiteRollback { .. } => {}
        _ => match rng.below(4) {
            0 => add_client(&mut schedule, rng, ClientRole::Deliver),
            1 => add_client(&mut schedule, rng, ClientRole::Sieve),
            // It expects its mail to stay in Trash and Junk.
            2 if !expires => add_client(&mut schedule, rng, ClientRole::Write),
            _ => {}
        },
    }
    schedule
        .knobs
        .extend(knobs.into_iter().map(|(name, value)| (name.to_owned(), value)));
    let pause = |rng: &mut Rng| rng.duration(100 * MILLISECOND, Duration::from_secs(seconds) / 4);
    let first = pause(rng);
    let second = if rng.chance(500) { first } else { first + pause(rng) };
    let end = second + pause(rng);
    for (fault, at) in faults.into_iter().zip([first, second]) {
        schedule.events.push(Event {
            at: Time::after(at),
            lasts: end - at,
            fault,
        });
    }
    schedule.duration = end + MILLISECOND;
    schedule.heal = Time::after(schedule.duration);
    schedule
}

/// One or two faults.
fn outage(seed: u64, rng: &mut Rng) -> Vec<Fault> {
    let mut nodes = [1, 2, 3];
    rng.shuffle(&mut nodes);
    let [node, second, third] = nodes;
    match seed % 10 {
        1 => vec![low(node, rng)],
        2 => vec![Fault::LoneBoot {
            node,
            others: vec![second, third],
        }],
        3 => vec![Fault::FailoverFlap {
            home: vec![1, 2, 3],
            flaps: rng.between(1, 3),
            up: rng.duration(200 * MILLISECOND, 3 * SECOND),
        }],
        4 => vec![Fault::SiteRollback {
            nodes: nodes.to_vec(),
            gap: rng.duration(3 * SECOND, 5 * SECOND),
        }],
        5 => vec![slow(node, rng)],
        6 => vec![unwritable(node, rng)],
        7 => vec![dead(node, rng)],
        8 => vec![dead(node, rng), dead(second, rng)],
        9 => vec![Fault::Partition {
            groups: vec![vec![node], vec![second, third]],
        }],
        _ => {
            let kinds = [low, slow, unwritable, dead];
            let (one, other) = (rng.below(3) as usize, rng.below(4) as usize);
            vec![kinds[one](node, rng), kinds[other](second, rng)]
        }
    }
}

/// Below the leader's reserve, and on either side of the blob store's.
fn low(node: u64, rng: &mut Rng) -> Fault {
    Fault::DiskLow {
        node,
        free_mib: rng.between(10, 190),
    }
}

fn slow(node: u64, rng: &mut Rng) -> Fault {
    match rng.below(4) {
        0 => Fault::DiskFrozen { node },
        1 => Fault::SlowNode {
            node,
            by: rng.duration(100 * MILLISECOND, SECOND),
        },
        _ => Fault::DiskSlow {
            node,
            max: rng.duration(50 * MILLISECOND, 2 * SECOND),
        },
    }
}

fn unwritable(node: u64, rng: &mut Rng) -> Fault {
    if rng.chance(600) {
        return Fault::DiskFull { node };
    }
    Fault::DiskEio {
        node,
        op: DiskOp::Write,
        permille: 1000,
    }
}

fn dead(node: u64, rng: &mut Rng) -> Fault {
    if rng.chance(250) {
        return Fault::Restart { node };
    }
    Fault::Crash {
        nodes: vec![node],
        power_loss: rng.chance(500),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use oracle::availability::bounds;
    use oracle::schedule::FaultKind;

    use super::*;

    #[test]
    fn every_scripted_fault_comes_up_leaves_a_healthy_node_and_is_read_back() {
        let scenarios = crate::scenario::ALL
            .iter()
            .flat_map(|it| it.schedule(None).unwrap().events);
        let mut kinds = BTreeSet::from_iter(scenarios.map(|event| event.fault.kind()));
        for seed in 0..100 {
            let schedule = schedule(seed, 20);
            let faults: Vec<Fault> = schedule.events.iter().map(|event| event.fault.clone()).collect();
            kinds.extend(faults.iter().map(Fault::kind));
            assert!(!bounds(&schedule.nodes, &faults).is_empty(), "{schedule}");
            assert_eq!(Schedule::parse(&schedule.to_string()), Ok(schedule));
        }
        let lines = (0..100).flat_map(|seed| super::super::lines::schedule(seed, 15).events);
        kinds.extend(lines.map(|event| event.fault.kind()));
        let recoveries = (0..100).flat_map(|seed| super::super::recoveries::schedule(seed, 60).events);
        kinds.extend(recoveries.map(|event| event.fault.kind()));
        assert!(
            FaultKind::ALL
                .iter()
                .all(|kind| kind.is_drawn() || kinds.contains(kind))
        );
    }
}
