//! Decides when a pass is due, and how far the copy is behind. Time is an argument.

use std::time::Duration;

use admin_api::backup::Following;
use admin_client::Failure;
use tokio::time::Instant;

use super::Changes;
use super::copier::Passed;
use crate::create::Suspects;

pub(super) struct Pace {
    pub(super) state: Following,
    /// What the next pass looks at.
    pub(super) suspects: Suspects,
    /// Whether a pass may find something.
    has_work: bool,
    /// When changes were last noted. The next ones are younger.
    noted: u64,
    /// When all accounts last became suspects.
    suspected_all: Instant,
    /// When the last pass began, and how long it took.
    last_pass: Option<(Instant, Duration)>,
    /// The passes that have failed in a row.
    failures: u32,
}

impl Pace {
    /// Nothing is known of the time before, so the first pass compares everything.
    pub(super) fn new(mut state: Following, now: u64, instant: Instant) -> Self {
        state.waiting_since = state.waiting_since.or(Some(now));
        Self {
            state,
            suspects: Suspects {
                is_all: true,
                ..Suspects::default()
            },
            has_work: true,
            noted: now,
            suspected_all: instant,
            last_pass: None,
            failures: 0,
        }
    }

    pub(super) fn note(&mut self, mut changes: Changes, now: u64, instant: Instant) {
        if !changes.accounts.is_empty() {
            self.fall_behind(self.noted);
        }
        self.has_work |= changes.has_others || !changes.accounts.is_empty();
        self.suspects.ids.append(&mut changes.accounts);
        self.noted = now;

        if instant.duration_since(self.suspected_all) >= FULL_COMPARISON {
            (self.suspects.is_all, self.has_work, self.suspected_all) = (true, true, instant);
        }
    }

    pub(super) fn is_due(&self, instant: Instant, is_survivor: bool) -> bool {
        let Some((began, duration)) = self.last_pass else {
            return self.has_work;
        };
        let gap = if (1..=QUICK_RETRIES).contains(&self.failures) || (is_survivor && self.failures > 0) {
            RETRY_GAP
        } else if is_survivor {
            SURVIVOR_GAP
        } else {
            // A change just after the start of one pass is safe at the end of the next, which may take longer.
            LAG_GOAL.saturating_sub(duration * 2).min(GAP)
        };
        self.has_work && instant.duration_since(began) >= gap
    }

    /// Takes the result of a pass. Nothing was noted while that ran.
    pub(super) fn finish(
        &mut self,
        result: &Result<Passed, Failure>,
        began: u64,
        instant: Instant,
        duration: Duration,
    ) {
        self.last_pass = Some((instant, duration));
        let obstacle = match result {
            Ok(passed) => {
                self.suspects = Suspects {
                    is_all: false,
                    ids: passed.remaining.clone(),
                };
                self.has_work = !passed.remaining.is_empty();
                passed.problem.clone()
            }
            Err(failure) => Some(failure.message.clone()),
        };

        // An outage is no failure of the pass, and must not slow the copying of the other groups.
        self.failures = match obstacle {
            Some(_) => self.failures.saturating_add(1),
            None => 0,
        };
        if obstacle.is_none() && self.suspects.ids.is_empty() {
            self.state = Following::default();
            return;
        }

        self.fall_behind(began);
        self.state.obstacle = obstacle.or_else(|| Some(Following::GROUP_OUTAGE.to_owned()));
    }

    /// Notes that the target may lack the changes since this time, unless it lacks older ones.
    pub(super) fn fall_behind(&mut self, since: u64) {
        self.state.waiting_since = self.state.waiting_since.or(Some(since));
    }
}

/// From the start of one pass to that of the next. A bucket gets one request for each, beside its new objects.
const GAP: Duration = Duration::from_secs(45);
const SURVIVOR_GAP: Duration = Duration::from_secs(5);
/// A minute, less the time in which the node notices a change.
const LAG_GOAL: Duration = Duration::from_secs(57);
const RETRY_GAP: Duration = Duration::from_secs(10);
/// After so many failures, passes return to their usual gap.
const QUICK_RETRIES: u32 = 3;
/// How often all accounts are compared, in case the node has missed a change. It costs the target no request.
const FULL_COMPARISON: Duration = Duration::from_secs(3600);

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use admin_client::Exit;

    use super::*;

    /// The seconds at which passes begin, and the greatest lag. Each pass takes `duration` seconds.
    fn follow(
        seconds: u64,
        (duration, is_survivor): (u64, bool),
        has_mail: impl Fn(u64) -> bool,
        is_away: impl Fn(u64) -> bool,
    ) -> (Vec<u64>, u64) {
        let start = Instant::now();
        let at = |second| start + Duration::from_secs(second);
        let mut pace = Pace::new(Following::default(), 0, start);
        let (mut passes, mut lag, mut second, mut noted) = (Vec::new(), 0_u64, 0_u64, 0_u64);
        while second < seconds {
            let accounts = (noted..second).any(&has_mail).then(|| "ann".to_owned());
            let changes = Changes {
                accounts: accounts.into_iter().collect(),
                has_others: false,
            };
            pace.note(changes, second * 1000, at(second));
            noted = second;

            if pace.is_due(at(second), is_survivor) {
                passes.push(second);
                let result = match is_away(second) {
                    true => Err(Failure::new(Exit::Failed, "away")),
                    false => Ok(Passed::default()),
                };
                lag = lag.max(pace.state.behind_seconds((second + duration) * 1000));
                pace.finish(&result, second * 1000, at(second), Duration::from_secs(duration));
                second += duration;
            }
            second += 1;
        }
        assert_eq!(pace.state.obstacle, None);
        (passes, lag)
    }

    #[test]
    fn a_change_after_a_quiet_time_is_copied_at_once_and_nothing_else_is() {
        let (passes, _) = follow(3000, (1, false), |second| second == 1000, |_| false);
        assert_eq!(passes, [0, 1001]);
    }

    #[test]
    fn steady_mail_is_less_than_a_minute_behind_in_under_2000_passes_a_day() {
        let (passes, lag) = follow(86_400, (5, false), |_| true, |_| false);
        assert_eq!((passes.len(), lag), (1920, 50));

        let (_, lag) = follow(3600, (20, false), |_| true, |_| false);
        assert!(lag < 60, "{lag}");
    }

    #[test]
    fn a_survivor_copies_within_seconds() {
        let (_, lag) = follow(3600, (3, true), |_| true, |_| false);
        assert_eq!(lag, 8);
    }

    #[test]
    fn the_lag_grows_through_an_hour_without_the_target_and_then_ends() {
        let is_away = |second| (100..3700).contains(&second);
        let (passes, lag) = follow(5000, (1, false), |second| second == 200, is_away);

        assert!(passes.len() < 90, "{passes:?}");
        assert!((3700..=3745).contains(passes.last().unwrap()), "{passes:?}");
        assert!(lag > 3500, "{lag}");
    }

    #[test]
    fn the_copy_is_behind_until_the_group_of_a_suspect_answers() {
        let start = Instant::now();
        let mut pace = Pace::new(Following::default(), 7, start);
        for began in [9, 50_000] {
            let passed = Passed {
                remaining: BTreeSet::from(["ann".to_owned()]),
                problem: None,
            };
            pace.finish(&Ok(passed), began, start, Duration::ZERO);

            assert_eq!(pace.state.waiting_since, Some(7));
            assert_eq!(pace.state.obstacle.as_deref(), Some(Following::GROUP_OUTAGE));
            assert!(pace.is_due(start + SURVIVOR_GAP, true));
        }

        pace.finish(&Ok(Passed::default()), 95_000, start, Duration::ZERO);
        assert_eq!(pace.state, Following::default());
    }

    #[test]
    fn an_account_that_could_not_be_read_stays_a_suspect() {
        let start = Instant::now();
        let mut pace = Pace::new(Following::default(), 7, start);
        let passed = Passed {
            remaining: BTreeSet::from(["ann".to_owned()]),
            problem: Some("unreadable".to_owned()),
        };
        pace.finish(&Ok(passed), 9, start, Duration::ZERO);

        assert!(pace.suspects.ids.contains("ann") && !pace.suspects.is_all);
        assert_eq!(pace.state.waiting_since, Some(7));
        assert!(pace.is_due(start + RETRY_GAP, false));
    }
}
