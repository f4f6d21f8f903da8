//! Skips the passes of a polling loop while its inputs do not change.

use std::time::Duration;

use tokio::time::Instant;

/// Decides whether an expensive pass is due, from a cheap summary of its inputs.
///
/// Every pass runs for ten seconds after a change. Then one runs every ten seconds, for deadlines and for inputs that
/// the summary leaves out.
#[derive(Debug)]
pub struct IdleGate<T> {
    inputs: Option<T>,
    changed: Instant,
    last_pass: Instant,
}

impl<T> Default for IdleGate<T> {
    fn default() -> Self {
        Self {
            inputs: None,
            changed: Instant::now(),
            last_pass: Instant::now(),
        }
    }
}

impl<T: PartialEq> IdleGate<T> {
    /// Whether the caller is to run a pass now.
    pub fn is_due(&mut self, inputs: T) -> bool {
        self.note(inputs);
        let now = Instant::now();
        let is_due = now < self.changed + ACTIVE_TIME || now >= self.last_pass + IDLE_INTERVAL;
        if is_due {
            self.last_pass = now;
        }
        is_due
    }

    /// Takes the current inputs, and returns whether they have changed.
    pub fn note(&mut self, inputs: T) -> bool {
        let has_changed = self.inputs.as_ref() != Some(&inputs);
        if has_changed {
            (self.inputs, self.changed) = (Some(inputs), Instant::now());
        }
        has_changed
    }

    /// How long to wait before the next look at the inputs: `period` after a change, and then a second at least.
    pub fn pause(&self, period: Duration) -> Duration {
        match self.changed.elapsed() < ACTIVE_TIME {
            true => period,
            false => period.max(IDLE_PAUSE_MIN),
        }
    }
}

const ACTIVE_TIME: Duration = Duration::from_secs(10);
const IDLE_INTERVAL: Duration = Duration::from_secs(10);
const IDLE_PAUSE_MIN: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn passes_become_rare_until_the_inputs_change() {
        let (mut gate, mut passes) = (IdleGate::default(), Vec::new());
        for second in 0..24 {
            if gate.is_due(second >= 21) {
                passes.push(second);
            }
            tokio::time::advance(Duration::from_secs(1)).await;
        }
        assert_eq!(passes, [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 19, 21, 22, 23]);
    }

    #[tokio::test(start_paused = true)]
    async fn the_pause_grows_until_the_inputs_change() {
        let (mut gate, period) = (IdleGate::default(), Duration::from_millis(250));
        assert!(gate.note(0));
        assert_eq!(gate.pause(period), period);
        tokio::time::advance(ACTIVE_TIME).await;
        assert!(!gate.note(0));
        assert_eq!(gate.pause(period), Duration::from_secs(1));
        assert!(gate.note(1));
        assert_eq!(gate.pause(period), period);
    }
}
