//! A record that only a quorum writes is a linearizable register with compare-and-set.

use std::fmt;

use super::{Call, End, Expected, Found, Story, Write, Writers};
use crate::history::{Outcome, Token};
use crate::linear::{self, Model, Timed, Verdict};

struct Register;

enum Op {
    Write(Write),
    Read(Option<Token>),
}

impl fmt::Display for Op {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Write(write) => write.fmt(f),
            Self::Read(value) => write!(f, "read {}", Register.show(value)),
        }
    }
}

impl Model for Register {
    type Op = Op;
    type State = Option<Token>;

    fn initial(&self) -> Self::State {
        None
    }

    fn step(&self, state: &Self::State, op: &Op) -> Option<Self::State> {
        let write = match op {
            Op::Read(value) => return (value == state).then_some(*state),
            Op::Write(write) => write,
        };
        let holds = match write.expected {
            Expected::Any => true,
            Expected::Absent => state.is_none(),
            Expected::Value(token) => *state == Some(token),
        };
        if write.outcome == Outcome::Failed {
            (!holds).then_some(*state)
        } else {
            holds.then_some(write.value)
        }
    }

    fn show(&self, state: &Self::State) -> String {
        state.map_or_else(|| "absent".to_owned(), |token| token.to_string())
    }

    fn is_read(&self, op: &Op) -> bool {
        match op {
            Op::Write(write) => write.outcome == Outcome::Failed,
            Op::Read(_) => true,
        }
    }
}

/// Checks the writes and the final state. Reads during the run and refusals count only without islands, which show old
/// values and give versions of their own.
pub(super) fn check(story: &Story, ends: &[End<'_>], writers: Writers, budget: usize) -> Verdict {
    let is_current = writers == Writers::Quorum;
    let timed = |op, call: Call, is_known: bool| Timed {
        op,
        invoked: call.began,
        ended: is_known.then_some(call.ended),
        follows: None,
    };
    let read = |call, found: Option<&Found>| timed(Op::Read(found.and_then(|found| found.value)), call, true);
    let mut ops = Vec::new();
    for write in &story.writes {
        if is_current || write.outcome != Outcome::Failed {
            ops.push(timed(Op::Write(*write), write.call, write.outcome != Outcome::Unknown));
        }
    }
    if is_current {
        ops.extend(story.reads.iter().map(|(call, found)| read(*call, found.as_ref())));
    }
    ops.extend(ends.iter().map(|end| read(end.call, end.found)));
    linear::check(&Register, &ops, budget)
}
