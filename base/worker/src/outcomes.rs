//! The recent outcomes of one kind of work, such as logins: when it last succeeded, and whether it keeps failing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// The recent outcomes of one kind of work.
#[derive(Debug, Default)]
pub struct Outcomes(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    succeeded: Option<Instant>,
    streak: Option<Streak>,
}

/// The failures since the last success.
#[derive(Debug)]
struct Streak {
    first: Instant,
    last: Instant,
    reason: String,
    own_faults: usize,
    suspects: BTreeSet<String>,
    probe: Probe,
}

/// What probes have said during a streak.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Probe {
    NotPassed,
    /// The fault seems to be over.
    Passed,
    /// Real work has failed again after that, so probes do not see this fault.
    Contradicted,
}

impl Outcomes {
    /// Records a success, which ends a streak of failures.
    pub fn succeed(&self) {
        *self.0.lock() = State {
            succeeded: Some(Instant::now()),
            streak: None,
        };
    }

    /// Records a failure. If it may be the fault of one sender or one message, `suspect` names that, and each suspect
    /// counts once.
    pub fn fail(&self, suspect: Option<String>, reason: String) {
        let now = Instant::now();
        let mut state = self.0.lock();
        state.streak.take_if(|streak| now - streak.last > GAP_MAX);

        let streak = state.streak.get_or_insert_with(|| Streak {
            first: now,
            last: now,
            reason: String::new(),
            own_faults: 0,
            suspects: BTreeSet::new(),
            probe: Probe::NotPassed,
        });
        streak.last = now;
        streak.reason = reason;
        if streak.probe == Probe::Passed {
            streak.probe = Probe::Contradicted;
        }

        if streak.count() < FAILURES_MIN {
            match suspect {
                Some(suspect) => _ = streak.suspects.insert(suspect),
                None => streak.own_faults += 1,
            }
        }
    }

    /// Records that a probe has passed. If that probe had failed before, it has seen the fault end.
    pub fn pass_probe(&self, had_failed: bool) {
        let mut state = self.0.lock();
        if had_failed {
            state.streak = None;
        }
        if let Some(streak) = state.streak.as_mut().filter(|streak| streak.probe == Probe::NotPassed) {
            streak.probe = Probe::Passed;
        }
    }

    /// When the work last succeeded.
    pub fn last_success(&self) -> Option<Instant> {
        self.0.lock().succeeded
    }

    /// When it last failed, unless it has succeeded since.
    pub fn last_failure(&self) -> Option<Instant> {
        self.0.lock().streak.as_ref().map(|streak| streak.last)
    }

    /// The reason of the last failure, if the work keeps failing.
    pub fn lasting_failure(&self) -> Option<String> {
        let state = self.0.lock();
        let streak = state.streak.as_ref()?;

        let is_lasting = streak.count() >= FAILURES_MIN && streak.last - streak.first >= SPAN_MIN;
        let is_current = streak.last.elapsed() <= CURRENT_FOR && streak.probe != Probe::Passed;
        (is_lasting && is_current).then(|| streak.reason.clone())
    }
}

impl Streak {
    fn count(&self) -> usize {
        self.own_faults + self.suspects.len()
    }
}

/// [`Outcomes`] for each of several things, such as domains.
#[derive(Debug)]
pub struct KeyedOutcomes<K>(Mutex<BTreeMap<K, Arc<Outcomes>>>);

impl<K> Default for KeyedOutcomes<K> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<K: Clone + Ord> KeyedOutcomes<K> {
    /// The outcomes for one key.
    pub fn of(&self, key: &K) -> Arc<Outcomes> {
        let mut all = self.0.lock();
        match all.get(key) {
            Some(outcomes) => Arc::clone(outcomes),
            None => Arc::clone(all.entry(key.clone()).or_default()),
        }
    }

    /// Every key with its outcomes.
    pub fn all(&self) -> BTreeMap<K, Arc<Outcomes>> {
        self.0.lock().clone()
    }
}

const FAILURES_MIN: usize = 3;
/// Longer than an election takes.
const SPAN_MIN: Duration = Duration::from_secs(10);
/// Failures that lie further apart are not one streak.
const GAP_MAX: Duration = Duration::from_secs(300);
/// How long a streak says something about the present.
const CURRENT_FOR: Duration = Duration::from_secs(90);

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    async fn fail_every(outcomes: &Outcomes, seconds: u64, suspects: &[Option<&str>]) {
        for suspect in suspects {
            advance(Duration::from_secs(seconds)).await;
            outcomes.fail(suspect.map(str::to_owned), "no".to_owned());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_repeated_failures_over_some_time_last() {
        for (seconds, suspects, is_lasting) in [
            (5, vec![None; 3], true),
            (5, vec![None; 2], false),
            (1, vec![None; 9], false),
            (301, vec![None; 9], false),
            (5, vec![Some("a"); 9], false),
            (5, vec![Some("a"), Some("b"), Some("c")], true),
        ] {
            let outcomes = Outcomes::default();
            fail_every(&outcomes, seconds, &suspects).await;
            assert_eq!(
                outcomes.lasting_failure().is_some(),
                is_lasting,
                "{seconds} {suspects:?}"
            );
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_success_or_time_ends_a_streak() {
        let outcomes = Outcomes::default();
        fail_every(&outcomes, 5, &[None; 3]).await;
        outcomes.succeed();
        assert_eq!(outcomes.lasting_failure(), None);

        fail_every(&outcomes, 5, &[None; 3]).await;
        advance(CURRENT_FOR).await;
        assert!(outcomes.lasting_failure().is_some());
        advance(Duration::from_secs(1)).await;
        assert_eq!(outcomes.lasting_failure(), None);
    }

    #[tokio::test(start_paused = true)]
    async fn a_probe_excuses_failures_until_real_work_contradicts_it() {
        let outcomes = Outcomes::default();
        fail_every(&outcomes, 5, &[None; 3]).await;
        outcomes.pass_probe(false);
        assert_eq!(outcomes.lasting_failure(), None);

        fail_every(&outcomes, 5, &[None]).await;
        outcomes.pass_probe(false);
        assert!(outcomes.lasting_failure().is_some());

        outcomes.pass_probe(true);
        assert_eq!(outcomes.lasting_failure(), None);
    }
}
