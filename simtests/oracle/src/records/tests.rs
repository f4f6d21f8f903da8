//! The record judge on hand-made histories, clean ones and ones with planted violations.

use super::Expected::{Absent, Any};
use super::Policy::{IslandWins, KeepBoth, NeedsQuorum};
use super::Side::{Island, Trunk};
use super::Writers::{Islands, Quorum, Quorums};
use super::*;
use crate::history::Outcome::{Failed, Unknown};

const CLEAN: [&str; 0] = [];

/// The history of one record, one operation after the other.
#[derive(Clone)]
struct Case {
    key: Key,
    records: Records,
    now: u64,
}

fn on(value: u64) -> Expected {
    Expected::Value(Token(value))
}

fn found(name: String, value: u64) -> Found {
    Found {
        name,
        version: value.to_string(),
        value: Some(Token(value)),
    }
}

impl Case {
    /// The trunk created the record with the value 1.
    fn new(policy: Policy) -> Self {
        let key = Key {
            owner: Owner::Account(1),
            policy,
            number: 0,
        };
        let (records, now) = (Records::default(), 0);
        Self { key, records, now }.acked(Some(1), Absent, Trunk)
    }

    fn call(&mut self) -> Call {
        self.now += 2;
        Call {
            node: 1,
            began: Time(self.now),
            ended: Time(self.now + 1),
        }
    }

    fn write(mut self, value: Option<u64>, expected: Expected, outcome: Outcome, side: Option<Side>) -> Self {
        let write = Write {
            value: value.map(Token),
            expected,
            outcome,
            side,
            call: self.call(),
        };
        self.records.wrote(self.key, write);
        self
    }

    fn acked(self, value: Option<u64>, expected: Expected, side: Side) -> Self {
        self.write(value, expected, Outcome::Ok, Some(side))
    }

    fn read(mut self, change: impl FnOnce(&mut Found), value: u64) -> Self {
        let (call, mut found) = (self.call(), found(self.key.name(), value));
        change(&mut found);
        self.records.read(self.key, call, Some(found));
        self
    }

    fn ids(&self, writers: Writers, value: Option<u64>, copies: &[u64]) -> Vec<&'static str> {
        let (mut case, name) = (self.clone(), self.key.name());
        let copy = |value: &u64| found(format!("{name}{CONFLICT}{value}"), *value);
        let all = copies
            .iter()
            .map(copy)
            .chain(value.map(|value| found(name.clone(), value)));
        let call = case.call();
        case.records.listed(self.key.owner, call, all.collect());
        let report = case.records.judge(|_| writers, 1000);
        assert!(report.gave_up.is_empty());
        report.violations.iter().map(|violation| violation.id).collect()
    }

    /// The final values that pass without conflict copies; 0 for an absent record.
    fn allowed(&self, writers: Writers) -> Vec<u64> {
        let passes = |value: &u64| {
            self.ids(writers, Some(*value).filter(|value| *value > 0), &[])
                .is_empty()
        };
        (0..=4).filter(passes).collect()
    }
}

#[test]
fn an_acknowledged_write_survives_under_every_policy() {
    for policy in [IslandWins, KeepBoth, NeedsQuorum] {
        for writers in [Quorum, Islands, Quorums] {
            let case = || Case::new(policy);
            let allowed = |case: Case| case.allowed(writers);
            assert_eq!(allowed(case()), [1]);
            assert_eq!(allowed(case().acked(Some(2), on(1), Trunk)), [2]);
            assert_eq!(allowed(case().acked(None, on(1), Trunk)), [0]);
            assert_eq!(allowed(case().write(Some(2), Absent, Failed, None)), [1]);
            assert_eq!(allowed(case().write(Some(2), on(1), Unknown, None)), [1, 2]);
            assert_eq!(allowed(case().write(None, Any, Unknown, None)), [0, 1]);
            // The success of 3 proves that 2 took effect.
            let chain = case().write(Some(2), on(1), Unknown, None).acked(Some(3), on(2), Trunk);
            assert_eq!(allowed(chain), [3]);
        }
    }
}

#[test]
fn two_compare_and_sets_on_one_version_never_both_succeed_with_a_quorum() {
    let both = |policy| {
        let first = Case::new(policy).acked(Some(2), on(1), Trunk);
        first.acked(Some(3), on(1), Trunk)
    };
    assert_eq!(both(IslandWins).ids(Quorum, Some(3), &[]), ["I13"]);
    assert_eq!(both(NeedsQuorum).ids(Islands, Some(3), &[]), ["I13"]);
    assert_eq!(both(NeedsQuorum).allowed(Quorums), [2, 3]);
}

#[test]
fn stale_reads_and_needless_conflicts_need_an_island() {
    let stale = Case::new(NeedsQuorum).acked(Some(2), Any, Trunk).read(|_| {}, 1);
    assert_eq!(stale.ids(Quorum, Some(2), &[]), ["I13"]);
    assert_eq!(stale.ids(Islands, Some(2), &[]), CLEAN);
    let refused = Case::new(NeedsQuorum).write(Some(2), on(1), Failed, None);
    assert_eq!(refused.ids(Quorum, Some(1), &[]), ["I13"]);
    assert_eq!(refused.ids(Islands, Some(1), &[]), CLEAN);
}

#[test]
fn the_island_wins_unless_another_island_or_a_later_write_may() {
    let island = || Case::new(IslandWins).acked(Some(2), on(1), Island);
    let both = || island().acked(Some(3), on(1), Trunk);
    assert_eq!(both().allowed(Islands), [2]);
    assert_eq!(both().allowed(Quorums), [2, 3]);
    assert_eq!(both().ids(Islands, Some(2), &[3]), ["I17"]);
    assert_eq!(island().acked(None, on(1), Trunk).allowed(Islands), [2]);
    assert_eq!(island().acked(Some(3), on(1), Island).allowed(Islands), [2, 3]);
    assert_eq!(island().write(Some(3), on(1), Unknown, None).allowed(Islands), [2, 3]);
    assert_eq!(island().acked(Some(3), Any, Trunk).allowed(Islands), [2, 3]);
    assert_eq!(both().acked(Some(4), on(2), Island).allowed(Islands), [4]);
}

#[test]
fn keep_both_loses_no_value() {
    let island = || Case::new(KeepBoth).acked(Some(2), on(1), Island);
    let both = island().acked(Some(3), on(1), Trunk);
    for writers in [Islands, Quorums] {
        assert_eq!(both.ids(writers, Some(2), &[3]), CLEAN);
        assert_eq!(both.ids(writers, Some(2), &[]), ["I17"]);
        assert_eq!(both.ids(writers, Some(3), &[]), ["I17"]);
        assert_eq!(both.ids(writers, Some(2), &[3, 9]), ["I04"]);
        assert_eq!(island().acked(None, on(1), Trunk).allowed(writers), [2]);
    }
    assert_eq!(island().ids(Quorum, Some(2), &[1]), ["I17"]);
}

#[test]
fn wrong_bytes_versions_and_names_are_found_on_any_side() {
    let case = || Case::new(IslandWins).acked(Some(2), on(1), Island);
    let corrupt = case().read(|found| found.value = None, 2);
    assert_eq!(corrupt.ids(Islands, Some(2), &[]), ["I06"]);
    let reused = case().read(|found| found.version = "2".to_owned(), 1);
    assert_eq!(reused.ids(Islands, Some(2), &[]), ["I08"]);
    assert_eq!(case().read(|_| {}, 9).ids(Islands, Some(2), &[]), ["I04"]);
    let mut stray = case();
    let (call, all) = (stray.call(), vec![found("other".to_owned(), 1)]);
    stray.records.listed(Owner::Cluster, call, all);
    assert_eq!(stray.ids(Islands, Some(2), &[]), ["I04"]);
}
