//! Generic records: acknowledged writes survive, and compare-and-set is atomic (I04, I06, I08, I13, I17).
//!
//! Every written value is unique, so a value stands for the version at which it was read. A record that only a quorum
//! wrote must be linearizable (`register`). One that both sides of a partition could write is judged by its final state
//! and its merge policy (`merged`).

mod merged;
mod register;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;

use crate::Violation;
use crate::history::{Outcome, Token};
use crate::judge::Report;
use crate::linear::Verdict;
use crate::time::Time;

/// What a merge appends to a record's name for the trunk's value, before that value's version.
const CONFLICT: &str = "~conflict-";

/// Where records are kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Owner {
    /// In a user's account.
    Account(u32),
    /// In the directory, for the cluster.
    Cluster,
    /// In the directory, for the users' domain.
    Domain,
    /// In the directory, for a user.
    User(u32),
}

/// What a merge does with a record that both sides wrote.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Policy {
    /// The island's value or delete stays.
    IslandWins,
    /// A value beats a delete, and of two values the trunk's moves to a conflict copy.
    KeepBoth,
    /// Islands refuse the write. After a recovery the trunk's stays. All directory records are of this kind.
    NeedsQuorum,
}

/// One record. All its writes have the same policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    /// Where it is kept.
    pub owner: Owner,
    /// Its merge policy.
    pub policy: Policy,
    /// Tells it from others with this owner and policy.
    pub number: u64,
}

impl Key {
    /// Its name in the store.
    #[must_use]
    pub fn name(&self) -> String {
        format!("{:?}-{}", self.policy, self.number)
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "record {} of {:?}", self.name(), self.owner)
    }
}

/// The condition of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expected {
    /// None.
    Any,
    /// The record does not exist.
    Absent,
    /// The record has the version at which this value was read.
    Value(Token),
}

/// Who carried out an acknowledged write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    /// A quorum.
    Trunk,
    /// A survivor.
    Island,
}

/// A put or a delete.
#[derive(Clone, Copy, Debug)]
pub struct Write {
    /// The new value; `None` deletes.
    pub value: Option<Token>,
    /// Its condition.
    pub expected: Expected,
    /// `Failed` means that the condition did not hold. Every other error is `Unknown`.
    pub outcome: Outcome,
    /// `None` where that is not certain.
    pub side: Option<Side>,
    /// Where and when.
    pub call: Call,
}

impl fmt::Display for Write {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Call { node, began, ended } = self.call;
        match self.value {
            Some(token) => write!(f, "put {token}")?,
            None => write!(f, "delete")?,
        }
        match self.expected {
            Expected::Any => {}
            Expected::Absent => write!(f, " if absent")?,
            Expected::Value(token) => write!(f, " if {token}")?,
        }
        write!(f, " at node {node} [{began}..{ended}]: {:?}", self.outcome)?;
        self.side.map_or(Ok(()), |side| write!(f, " by the {side:?}"))
    }
}

/// Where and when an operation ran.
#[derive(Clone, Copy, Debug)]
pub struct Call {
    /// The node that was asked.
    pub node: u64,
    /// Before the request.
    pub began: Time,
    /// After the response, or when the client gave up.
    pub ended: Time,
}

/// A record as it was read.
#[derive(Clone, Debug)]
pub struct Found {
    /// Its name.
    pub name: String,
    /// Its version, as text.
    pub version: String,
    /// `None` if its bytes are not those of any token.
    pub value: Option<Token>,
}

impl Found {
    /// Whether a merge made it, for the trunk's value in a conflict.
    #[must_use]
    pub fn is_copy(&self) -> bool {
        self.name.contains(CONFLICT)
    }
}

/// Who can have written an owner's records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Writers {
    /// One quorum at a time.
    Quorum,
    /// Survivors too.
    Islands,
    /// Survivors, and two quorums at once: a home site and the mirror that took over.
    Quorums,
}

/// What happened to one record.
#[derive(Clone, Debug, Default)]
struct Story {
    writes: Vec<Write>,
    /// Reads during the run.
    reads: Vec<(Call, Option<Found>)>,
}

/// A record in a final listing.
struct End<'a> {
    call: Call,
    found: Option<&'a Found>,
    copies: Vec<&'a Found>,
}

/// All operations on records.
#[derive(Clone, Debug, Default)]
pub struct Records {
    stories: BTreeMap<Key, Story>,
    listings: Vec<(Owner, Call, Vec<Found>)>,
}

impl Records {
    /// A write ended.
    pub fn wrote(&mut self, key: Key, write: Write) {
        self.stories.entry(key).or_default().writes.push(write);
    }

    /// A read that followed a read barrier succeeded.
    pub fn read(&mut self, key: Key, call: Call, found: Option<Found>) {
        self.stories.entry(key).or_default().reads.push((call, found));
    }

    /// All records of an owner, as one node lists them once everything is merged.
    pub fn listed(&mut self, owner: Owner, call: Call, found: Vec<Found>) {
        self.listings.push((owner, call, found));
    }

    /// The owners whose records were used.
    #[must_use]
    pub fn owners(&self) -> Vec<Owner> {
        let mut owners: Vec<Owner> = self.stories.keys().map(|key| key.owner).collect();
        owners.dedup();
        owners
    }

    /// Judges every record. Each check of linearizability visits at most `budget` states.
    #[must_use]
    pub fn judge(&self, writers: impl Fn(Owner) -> Writers, budget: usize) -> Report {
        let mut report = Report {
            violations: self.strays(),
            ..Report::default()
        };
        for (key, story) in &self.stories {
            let (writers, ends) = (writers(key.owner), self.ends(key));
            let is_merged = match key.policy {
                Policy::NeedsQuorum => writers == Writers::Quorums,
                Policy::IslandWins | Policy::KeepBoth => writers != Writers::Quorum,
            };
            let may_have_copies = is_merged && key.policy == Policy::KeepBoth;
            let wrong = if let Some(wrong) = story.misread(&ends, may_have_copies) {
                Some(wrong)
            } else if is_merged {
                let broken_rule = |end| merged::broken_rule(key.policy, writers, &story.writes, end);
                ends.iter().find_map(broken_rule).map(|what| ("I17", what))
            } else {
                let verdict = register::check(story, &ends, writers, budget);
                report.decided += usize::from(verdict != Verdict::GaveUp);
                match verdict {
                    Verdict::Linearizable => None,
                    Verdict::Violated(what) => Some(("I13", what)),
                    Verdict::GaveUp => {
                        report.gave_up.push(key.to_string());
                        None
                    }
                }
            };
            report.violations.extend(wrong.map(|(id, what)| {
                let writes = story.writes.iter().map(|write| format!("\n    {write}"));
                Violation::new(id, format!("{key}: {what}\n  writes:{}", writes.collect::<String>()))
            }));
        }
        report
    }

    fn ends(&self, key: &Key) -> Vec<End<'_>> {
        let name = key.name();
        let listings = self.listings.iter().filter(|(owner, ..)| *owner == key.owner);
        let ends = listings.map(|(_, call, all)| End {
            call: *call,
            found: all.iter().find(|found| found.name == name),
            copies: all
                .iter()
                .filter(|found| found.is_copy() && original(&found.name) == name)
                .collect(),
        });
        ends.collect()
    }

    /// Listed records under names that no client used.
    fn strays(&self) -> Vec<Violation> {
        let mut violations = Vec::new();
        for (owner, call, all) in &self.listings {
            let keys = self.stories.keys().filter(|key| key.owner == *owner);
            let names: Vec<String> = keys.map(Key::name).collect();
            for found in all {
                if names.iter().all(|name| name != original(&found.name)) {
                    let what = format!("nobody wrote record {} of {owner:?}", found.name);
                    violations.push(Violation::at("I04", call.ended, what));
                }
            }
        }
        violations
    }
}

/// The name of the record that a conflict copy belongs to; any other name unchanged.
fn original(name: &str) -> &str {
    name.split_once(CONFLICT).map_or(name, |(name, _)| name)
}

impl Story {
    /// The first read that is wrong on any side: a value that nobody wrote, or a version with two values.
    fn misread(&self, ends: &[End<'_>], may_have_copies: bool) -> Option<(&'static str, String)> {
        let copies = || ends.iter().flat_map(|end| end.copies.iter().copied());
        if let Some(copy) = copies().next().filter(|_| !may_have_copies) {
            return Some(("I17", format!("no merge rule makes the copy {}", copy.name)));
        }
        let reads = self.reads.iter().filter_map(|(_, found)| found.as_ref());
        let mut versions = BTreeMap::new();
        for found in reads.chain(ends.iter().filter_map(|end| end.found)).chain(copies()) {
            let version = &found.version;
            let Some(token) = found.value else {
                return Some(("I06", format!("version {version} has corrupt bytes")));
            };
            let is_source = |write: &Write| write.value == Some(token) && write.outcome != Outcome::Failed;
            if !self.writes.iter().any(is_source) {
                return Some(("I04", format!("{token} was read, but no write of it took effect")));
            }
            let first = *versions.entry((&found.name, version)).or_insert(token);
            if first != token {
                return Some(("I08", format!("version {version} was {first} and {token}")));
            }
        }
        None
    }
}
