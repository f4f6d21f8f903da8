//! Schedules in which an office with two ISP lines loses one of them, and up to two of its three nodes. The line is
//! cut, lies or half works.

use oracle::rng::Rng;
use oracle::schedule::{Fault, Schedule, Trouble};

use super::{LINES, OUTSIDE_BEHIND_LINES, availability};
use crate::net::line::DEFAULT_LINE;

/// The third node has no uplinks.
const GATEWAYS: u64 = 2;

pub(super) fn schedule(seed: u64, seconds: u64) -> Schedule {
    let mut schedule = availability::with_outage(seed, seconds, outage);
    schedule.knobs.insert(LINES.to_owned(), 2);
    schedule.knobs.insert(OUTSIDE_BEHIND_LINES.to_owned(), 1);
    schedule
}

fn outage(seed: u64, rng: &mut Rng) -> Vec<Fault> {
    let line = if seed.is_multiple_of(5) { 2 } else { DEFAULT_LINE };
    let mut faults = vec![line_fault(seed, line)];
    let nodes = match seed % 3 {
        0 => return faults,
        1 => vec![rng.between(1, GATEWAYS), GATEWAYS + 1],
        _ => vec![rng.between(1, GATEWAYS + 1)],
    };
    faults.push(Fault::Crash {
        nodes,
        power_loss: rng.chance(500),
    });
    if seed.is_multiple_of(2) {
        faults.reverse();
    }
    faults
}

fn line_fault(seed: u64, line: u64) -> Fault {
    if seed % 7 < 3 {
        return Fault::LineCut {
            out: vec![line],
            into: vec![line],
        };
    }
    let index = Rng::named(seed, "trouble").below(Trouble::ALL.len() as u64);
    let trouble = Trouble::ALL[index as usize];
    Fault::LineTrouble { line, trouble }
}
