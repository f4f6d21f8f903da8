//! Message flags across merges (I12): an acknowledged change survives, and no flag appears that nobody set.
//!
//! A merge compares each flag with its value at the fork point, so the last write need not win: clearing a flag on a
//! side that never saw it set changes nothing. One client therefore owns these messages and keeps to a discipline under
//! which the merge rules leave one result. It clears a flag only in a session that shows it, and never sets it again.
//!
//! | Writes that were not refused | The flag in the end |
//! | --- | --- |
//! | No set | clear |
//! | An acknowledged set, and no clear | set |
//! | One acknowledged STORE that sets it, and an acknowledged clear | clear, but see [`Clears`] |
//! | Anything else | either |
//!
//! Whether the messages are present is judged by [`crate::ledger`].

use std::collections::BTreeMap;
use std::fmt;

use crate::Violation;
use crate::history::{FlagSet, Outcome, Token};
use crate::time::Time;

/// How a command changes a flag.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// APPEND creates the message with the flag. If both sides apply that op, the merge keeps the flag even after one
    /// of them cleared it.
    Append,
    /// STORE sets it.
    Set,
    /// STORE clears it, in a session that showed it as set.
    Clear,
}

/// One command's effect on one flag.
#[derive(Clone, Copy, Debug)]
pub struct Write {
    /// What was asked.
    pub change: Change,
    /// `Ok` only if the response showed the new value: STORE skips a message that a merge renumbered.
    pub outcome: Outcome,
    /// The node that was asked.
    pub node: u64,
    /// When the command ended.
    pub at: Time,
}

impl fmt::Display for Write {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (change, outcome) = (self.change, self.outcome);
        write!(f, "{change:?} at node {} at {}: {outcome:?}", self.node, self.at)
    }
}

/// Whether a run's merges must keep a cleared flag clear.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Clears {
    /// They must: each island is merged against its own fork point.
    Kept,
    /// Not always. A recovery keeps every flag that either side set, a successor repeats its predecessor's changes, and
    /// a learner or mirror can switch sides between showing a flag and clearing it.
    MayBeLost,
}

/// The judgement of all flags.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// Flags with the wrong value.
    pub violations: Vec<Violation>,
    /// Written flags for which the rules leave one value.
    pub decided: u64,
    /// Flags that are set after an acknowledged clear, where the rules allow it.
    pub returned: u64,
}

/// The writes to each flag of each message, in order.
#[derive(Clone, Debug, Default)]
pub struct FlagLog(BTreeMap<(Token, FlagSet), Vec<Write>>);

impl FlagLog {
    /// Records a command that changed, or may have changed, each of `flags`.
    pub fn record(&mut self, token: Token, flags: FlagSet, write: Write) {
        if write.outcome != Outcome::Failed {
            for flag in each_flag().filter(|flag| flags.0 & flag.0 != 0) {
                self.0.entry((token, flag)).or_default().push(write);
            }
        }
    }

    /// Whether the flag may have been cleared. The client must not set it again.
    #[must_use]
    pub fn was_cleared(&self, token: Token, flag: FlagSet) -> bool {
        let writes = self.writes(token, flag);
        writes.iter().any(|write| write.change == Change::Clear)
    }

    fn writes(&self, token: Token, flag: FlagSet) -> &[Write] {
        self.0.get(&(token, flag)).map_or(&[], Vec::as_slice)
    }

    /// Judges the client's messages once everything is merged.
    #[must_use]
    pub fn judge(&self, now: Time, messages: &[(Token, FlagSet)], clears: Clears) -> Report {
        let mut report = Report::default();
        for (token, flags) in messages {
            for flag in each_flag() {
                let (writes, is_set) = (self.writes(*token, flag), flags.0 & flag.0 != 0);
                let Some(expected) = expected(writes, clears) else {
                    let sets = writes.iter().filter(|write| write.change != Change::Clear);
                    let is_cleared = |write: &Write| write.change == Change::Clear && write.outcome == Outcome::Ok;
                    report.returned += u64::from(is_set && sets.count() == 1 && writes.iter().any(is_cleared));
                    continue;
                };
                report.decided += u64::from(!writes.is_empty());
                if is_set != expected {
                    let verb = if is_set { "has" } else { "lacks" };
                    let writes: Vec<String> = writes.iter().map(ToString::to_string).collect();
                    let what = format!("{token} {verb} {flag} after the merge; writes: [{}]", writes.join("; "));
                    report.violations.push(Violation::at("I12", now, what));
                }
            }
        }
        report
    }
}

fn each_flag() -> impl Iterator<Item = FlagSet> {
    (0..u32::BITS).map(|bit| FlagSet(1 << bit))
}

/// Whether the flag must be set after these writes; `None` if both values are allowed.
fn expected(writes: &[Write], clears: Clears) -> Option<bool> {
    let (cleared, set): (Vec<&Write>, Vec<&Write>) = writes.iter().partition(|write| write.change == Change::Clear);
    let is_acknowledged = |writes: &[&Write]| writes.iter().any(|write| write.outcome == Outcome::Ok);
    match set[..] {
        [] => Some(false),
        _ if !is_acknowledged(&set) => None,
        _ if cleared.is_empty() => Some(true),
        // A second set may be on a side that the clear did not reach, and wins there.
        [only] if only.change == Change::Set && clears == Clears::Kept && is_acknowledged(&cleared) => Some(false),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::Change::{Append, Clear, Set};
    use super::*;
    use crate::history::Outcome::{Failed, Ok, Unknown};

    const TOKEN: Token = Token(1);

    fn log(flags: FlagSet, writes: &[(Change, Outcome)]) -> FlagLog {
        let mut log = FlagLog::default();
        for (change, outcome) in writes.iter().copied() {
            let (node, at) = (1, Time(1));
            let write = Write {
                change,
                outcome,
                node,
                at,
            };
            log.record(TOKEN, flags, write);
        }
        log
    }

    /// The final values of `\Seen` that the judge accepts.
    fn allowed(writes: &[(Change, Outcome)], clears: Clears) -> Vec<bool> {
        let log = log(FlagSet::SEEN, writes);
        let is_allowed = |is_set: &bool| {
            let report = log.judge(Time(2), &[(TOKEN, FlagSet(u32::from(*is_set)))], clears);
            report.violations.is_empty()
        };
        [false, true].into_iter().filter(is_allowed).collect()
    }

    #[test]
    fn an_acknowledged_set_survives_and_no_other_flag_appears() {
        for clears in [Clears::Kept, Clears::MayBeLost] {
            assert_eq!(allowed(&[], clears), [false]);
            assert_eq!(allowed(&[(Set, Failed)], clears), [false]);
            assert_eq!(allowed(&[(Set, Ok)], clears), [true]);
            assert_eq!(allowed(&[(Append, Ok)], clears), [true]);
            assert_eq!(allowed(&[(Set, Unknown), (Set, Ok)], clears), [true]);
            assert_eq!(allowed(&[(Set, Ok), (Clear, Failed)], clears), [true]);
        }
    }

    #[test]
    fn an_unknown_outcome_allows_both_values() {
        for writes in [
            &[(Set, Unknown)][..],
            &[(Set, Ok), (Clear, Unknown)],
            &[(Set, Unknown), (Clear, Ok)],
        ] {
            assert_eq!(allowed(writes, Clears::Kept), [false, true], "{writes:?}");
        }
    }

    #[test]
    fn a_clear_survives_unless_a_merge_rule_undoes_it() {
        let cleared = [(Set, Ok), (Clear, Ok)];
        assert_eq!(allowed(&cleared, Clears::Kept), [false]);
        assert_eq!(allowed(&cleared, Clears::MayBeLost), [false, true]);
        let set_on_both_sides = [(Set, Ok), (Set, Ok), (Clear, Ok)];
        assert_eq!(allowed(&set_on_both_sides, Clears::Kept), [false, true]);
        assert_eq!(allowed(&[(Append, Ok), (Clear, Ok)], Clears::Kept), [false, true]);
        let log = log(FlagSet::SEEN, &cleared);
        assert!(log.was_cleared(TOKEN, FlagSet::SEEN) && !log.was_cleared(TOKEN, FlagSet::DRAFT));
        let report = log.judge(Time(2), &[(TOKEN, FlagSet::SEEN)], Clears::MayBeLost);
        assert_eq!((report.decided, report.returned), (0, 1));
    }

    #[test]
    fn each_flag_of_each_message_is_judged_separately() {
        let both = FlagSet(FlagSet::SEEN.0 | FlagSet::KEYWORD.0);
        let messages = [(TOKEN, FlagSet::SEEN), (Token(2), FlagSet::DRAFT)];
        let report = log(both, &[(Set, Ok)]).judge(Time(2), &messages, Clears::Kept);
        let found: Vec<&str> = report.violations.iter().map(|found| found.what.as_str()).collect();
        assert_eq!(found.len(), 2);
        assert!(found[0].starts_with("#1 lacks (keyword0)"), "{found:?}");
        assert!(found[1].starts_with("#2 has (\\Draft)"), "{found:?}");
        assert_eq!(report.decided, 2);
    }
}
