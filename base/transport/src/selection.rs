//! Path selection: which of the connections to a node at another site carries its requests.
//!
//! One that is silent or late is left at once, for the standby where none is better. One that loses much, or that was silent lately, is
//! used only where there is nothing better; the more often it was, the longer. Between equals the one in use stays, unless another one is
//! clearly faster: a change costs more than a few milliseconds, and what goes back and forth serves nobody. So one that took over lately
//! stays for a while even then, unless the other one takes less than half its time.
//!
//! Pure: time comes in.

use std::time::Duration;

use tokio::time::Instant;

/// What is known of a connection that may be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Candidate {
    pub(crate) serial: u64,
    /// Nothing was acknowledged for a while.
    pub(crate) is_silent: bool,
    /// An acknowledgement is overdue.
    pub(crate) is_late: bool,
    /// Many datagrams are lost on the way.
    pub(crate) is_lossy: bool,
    /// Its path has worked for long enough since it last did not.
    pub(crate) is_trusted: bool,
    /// It costs money.
    pub(crate) is_metered: bool,
    /// It is there only because others did not work, and is soon closed.
    pub(crate) is_surplus: bool,
    /// It uses the TCP fallback, where one lost packet delays all requests.
    pub(crate) is_tcp: bool,
    pub(crate) rtt: Duration,
}

impl Candidate {
    /// Nothing speaks against it.
    pub(crate) fn is_good(&self) -> bool {
        !self.class().contains(&true)
    }

    /// The less, the better.
    fn class(&self) -> [bool; 7] {
        [
            self.is_silent,
            self.is_late,
            self.is_lossy,
            !self.is_trusted,
            self.is_metered,
            self.is_surplus,
            self.is_tcp,
        ]
    }
}

/// The connection to use, when `current` is the one that was used last, and for how long it was.
pub(crate) fn choose(candidates: &[Candidate], current: Option<(u64, Duration)>) -> Option<u64> {
    let class = candidates.iter().map(Candidate::class).min()?;
    let best = || candidates.iter().filter(|candidate| candidate.class() == class);
    let fastest = best().min_by_key(|candidate| (candidate.rtt, candidate.serial))?;
    let stays = current.and_then(|(serial, time)| {
        best()
            .find(|candidate| candidate.serial == serial)
            .filter(|used| !is_clearly_faster(fastest.rtt, used.rtt, time))
    });
    Some(stays.unwrap_or(fastest).serial)
}

/// The same, where a standby was kept ready. When the one in use has failed, that one comes before faster ones: those rest, and may have
/// failed with it.
pub(crate) fn choose_or_take_over(
    candidates: &[Candidate],
    current: Option<(u64, Duration)>,
    standby: Option<u64>,
) -> Option<u64> {
    let class = candidates.iter().map(Candidate::class).min()?;
    let find = |serial: u64| candidates.iter().find(|candidate| candidate.serial == serial);
    let has_failed = current.is_some_and(|(serial, _)| find(serial).is_none_or(|used| used.is_silent || used.is_late));
    let stays = current.is_some_and(|(serial, _)| find(serial).is_some_and(|used| used.class() == class));
    let ready = standby.and_then(find).filter(|standby| standby.class() == class);
    match ready {
        Some(standby) if has_failed && !stays => choose(candidates, Some((standby.serial, Duration::ZERO))),
        _ => choose(candidates, current),
    }
}

/// The one to keep ready beside the one in use: of the best of the others one that shares fewest uplinks with it. Each comes with that number.
pub(crate) fn standby(others: &[(Candidate, u8)], current: Option<u64>) -> Option<u64> {
    let rank = |(candidate, shared): &(Candidate, u8)| (candidate.class(), *shared);
    let least = others.iter().map(rank).min()?;
    let best: Vec<Candidate> = others
        .iter()
        .filter(|other| rank(other) == least)
        .map(|other| other.0)
        .collect();
    choose(&best, current.map(|serial| (serial, Duration::ZERO)))
}

fn is_clearly_faster(one: Duration, used: Duration, time: Duration) -> bool {
    let is_worth_it = if time < SETTLED {
        one * 2 <= used
    } else {
        one * 5 <= used * 4
    };
    one + FASTER_BY_MIN <= used && is_worth_it
}

/// How far a path is trusted, whatever connections it had.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Trust {
    failures: u32,
    /// When it last did not work.
    failed: Option<Instant>,
    is_lost: bool,
}

impl Trust {
    /// The path does not work.
    pub(crate) fn lose(&mut self, now: Instant) {
        let is_again = self
            .failed
            .is_some_and(|failed| now.saturating_duration_since(failed) < REMEMBERED);
        if !std::mem::replace(&mut self.is_lost, true) {
            self.failures = if is_again { self.failures.saturating_add(1) } else { 1 };
        }
        self.failed = Some(now);
    }

    /// The path works.
    pub(crate) fn find(&mut self, now: Instant) {
        if std::mem::take(&mut self.is_lost) {
            self.failed = Some(now);
        }
    }

    /// How often it failed in a row with little time between.
    pub(crate) fn failures(&self, now: Instant) -> u32 {
        let lately = |failed| now.saturating_duration_since(failed) < REMEMBERED;
        if self.failed.is_some_and(lately) {
            self.failures
        } else {
            0
        }
    }

    /// Whether the path has worked for long enough by now.
    pub(crate) fn is_good(&self, now: Instant) -> bool {
        let doublings = self.failures.saturating_sub(1).min(16);
        let probation = PROBATION.saturating_mul(1 << doublings).min(PROBATION_MAX);
        self.failed
            .is_none_or(|failed| now.saturating_duration_since(failed) >= probation)
    }
}

/// By how much another connection has to be faster, beside a fifth, to be worth a change.
const FASTER_BY_MIN: Duration = Duration::from_millis(5);
/// How long a connection is used before a fifth is enough. Reason: round trips vary by that much from one moment to the next.
const SETTLED: Duration = Duration::from_secs(60);
/// How long a path has to work before it is preferred again; doubled each time that it fails soon again.
const PROBATION: Duration = Duration::from_secs(30);
const PROBATION_MAX: Duration = Duration::from_secs(600);
/// A failure within this time of the last one is one of the same trouble.
const REMEMBERED: Duration = Duration::from_secs(1200);

#[cfg(test)]
mod tests {
    use super::*;

    fn candidate(serial: u64, rtt: u64) -> Candidate {
        Candidate {
            serial,
            is_silent: false,
            is_late: false,
            is_lossy: false,
            is_trusted: true,
            is_metered: false,
            is_surplus: false,
            is_tcp: false,
            rtt: Duration::from_millis(rtt),
        }
    }

    #[test]
    fn the_standby_does_not_fail_together_with_the_one_in_use() {
        assert_eq!(
            standby(&[(candidate(1, 10), 1), (candidate(2, 90), 0)], Some(1)),
            Some(2)
        );
        assert_eq!(
            standby(&[(candidate(1, 60), 0), (candidate(2, 90), 0)], Some(2)),
            Some(2)
        );
        assert_eq!(standby(&[], Some(2)), None);
    }

    #[test]
    fn the_standby_takes_over_before_one_that_rests() {
        let late = Candidate {
            is_late: true,
            ..candidate(1, 50)
        };
        let (used, standby) = (Some((1, SETTLED)), Some(3));
        let (spare, ready) = (candidate(2, 60), candidate(3, 90));
        assert_eq!(choose_or_take_over(&[late, spare, ready], used, standby), Some(3));
        assert_eq!(choose_or_take_over(&[spare, ready], used, standby), Some(3));
        let well = candidate(1, 50);
        assert_eq!(choose_or_take_over(&[well, spare, ready], used, standby), Some(1));
        let ready = Candidate { is_late: true, ..ready };
        assert_eq!(choose_or_take_over(&[late, spare, ready], used, standby), Some(2));
    }

    #[test]
    fn the_one_in_use_stays_unless_another_is_clearly_faster() {
        let pair = |one: u64, other: u64| [candidate(1, one), candidate(2, other)];
        let used = |serial: u64| Some((serial, SETTLED));
        assert_eq!(choose(&[], None), None);
        assert_eq!(choose(&pair(20, 10), None), Some(2));
        assert_eq!(choose(&pair(20, 10), used(1)), Some(2));
        assert_eq!(choose(&pair(20, 17), used(1)), Some(1));
        assert_eq!(choose(&pair(4, 1), used(1)), Some(1), "nobody feels 3 ms");
        assert_eq!(choose(&pair(100, 90), used(1)), Some(1));
        assert_eq!(choose(&pair(100, 80), used(1)), Some(2));
        assert_eq!(choose(&pair(20, 20), used(9)), Some(1));
        let lately = Some((1, SETTLED / 2));
        assert_eq!(choose(&pair(100, 60), lately), Some(1), "they would take turns");
        assert_eq!(
            choose(&pair(600, 40), lately),
            Some(2),
            "the first one that answered is a satellite"
        );
    }

    #[test]
    fn whatever_is_wrong_counts_more_than_time_and_money() {
        let good = Candidate {
            is_metered: true,
            ..candidate(9, 300)
        };
        for bad in [
            Candidate {
                is_silent: true,
                ..candidate(1, 1)
            },
            Candidate {
                is_late: true,
                ..candidate(1, 1)
            },
            Candidate {
                is_lossy: true,
                ..candidate(1, 1)
            },
            Candidate {
                is_trusted: false,
                ..candidate(1, 1)
            },
        ] {
            assert_eq!(choose(&[bad, good], Some((1, Duration::ZERO))), Some(9));
            assert_eq!(choose(&[bad], None), Some(1), "there is nothing better");
        }
        assert_eq!(choose(&[candidate(1, 400), good], Some((9, Duration::ZERO))), Some(1));
    }

    #[test]
    fn a_path_that_fails_again_and_again_is_trusted_later_and_later() {
        let start = Instant::now();
        let after = |seconds: u64| start + Duration::from_secs(seconds);
        let mut trust = Trust::default();
        trust.find(start);
        assert!(trust.is_good(start), "one that never failed is good at once");
        let mut fail = |from: u64, to: u64| {
            trust.lose(after(from));
            trust.lose(after(to));
            trust.find(after(to));
            trust.find(after(to + 1));
            trust
        };
        let first = fail(0, 10);
        assert!(!first.is_good(after(39)) && first.is_good(after(40)));
        let second = fail(50, 60);
        assert!(!second.is_good(after(119)) && second.is_good(after(120)));
        for time in 121..140 {
            fail(time, time);
        }
        let flapping = fail(140, 140);
        assert_eq!(flapping.failures(after(140)), 22);
        assert_eq!(flapping.failures(after(140) + REMEMBERED), 0);
        assert!(!flapping.is_good(after(739)) && flapping.is_good(after(740)));
        assert!(fail(10_000, 10_000).is_good(after(10_030)));
    }
}
