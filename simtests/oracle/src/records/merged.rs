//! The final state of a record that several sides could write.
//!
//! Time does not order writes on different sides. A compare-and-set does: it replaced the value that it names.

use super::{End, Expected, Policy, Side, Write, Writers};
use crate::history::{Outcome, Token};

/// The first merge rule that the final state breaks.
pub(super) fn broken_rule(policy: Policy, writers: Writers, writes: &[Write], end: &End<'_>) -> Option<String> {
    let writes: Vec<&Write> = writes.iter().filter(|write| write.outcome != Outcome::Failed).collect();
    let acknowledged = || writes.iter().copied().filter(|write| write.outcome == Outcome::Ok);
    let value = end.found.and_then(|found| found.value);
    match value {
        None if acknowledged().next().is_some() && writes.iter().all(|write| write.value.is_some()) => {
            return Some("it is gone after the merge, and nobody deleted it".to_owned());
        }
        Some(token) if acknowledged().any(|write| ancestors(&writes, write).contains(&token)) => {
            return Some(format!("it is {token} after the merge, which was replaced"));
        }
        _ => {}
    }
    for write in acknowledged() {
        let Some(token) = write.value.filter(|_| value != write.value) else {
            continue;
        };
        if writes.iter().any(|other| may_replace(other, write)) {
            continue;
        }
        let is_lost = match policy {
            Policy::KeepBoth => end.copies.iter().all(|copy| copy.value != write.value),
            Policy::IslandWins => writers == Writers::Islands && is_only_island_write(&writes, write),
            Policy::NeedsQuorum => false,
        };
        if is_lost {
            return Some(format!("{token} is lost in the merge"));
        }
    }
    None
}

/// The values that a write replaced, directly or through other compare-and-sets.
fn ancestors(writes: &[&Write], write: &Write) -> Vec<Token> {
    let (mut ancestors, mut expected) = (Vec::new(), write.expected);
    while let Expected::Value(token) = expected
        && !ancestors.contains(&token)
    {
        ancestors.push(token);
        let source = writes.iter().find(|write| write.value == Some(token));
        expected = source.map_or(Expected::Any, |source| source.expected);
    }
    ancestors
}

/// Whether `other` can have replaced the value of `put` on a side that had it.
fn may_replace(other: &Write, put: &Write) -> bool {
    match other.expected {
        Expected::Absent => false,
        Expected::Value(token) => put.value == Some(token),
        Expected::Any => {
            let is_earlier = other.outcome == Outcome::Ok && other.call.ended < put.call.began;
            other.value != put.value && !is_earlier
        }
    }
}

/// Whether an island made `put`, and the trunk made every other write that `put` did not replace.
fn is_only_island_write(writes: &[&Write], put: &Write) -> bool {
    let ancestors = ancestors(writes, put);
    let yields = |other: &&Write| {
        other.value == put.value
            || other.side == Some(Side::Trunk)
            || other.value.is_some_and(|token| ancestors.contains(&token))
    };
    put.side == Some(Side::Island) && writes.iter().all(yields)
}
