//! Skips the passes of a polling loop while its inputs do not change.

use std::time::Duration;

use tokio::time::Instant;

/// Decides whether an expensive pass is due, from a cheap summary of its inputs.
///
/// Every pass runs for ten seconds after a change. Then one runs every five seconds, for deadlines and for inputs that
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
        let now = Instant::now();
        if self.inputs.as_ref() != Some(&inputs) {
            (self.inputs, self.changed) = (Some(inputs), now);
        }
        let is_due = now < self.changed + ACTIVE_TIME || now >= self.last_pass + IDLE_INTERVAL;
        if is_due {
            self.last_pass = now;
        }
        is_due
    }
}

const ACTIVE_TIME: Duration = Duration::from_secs(10);
const IDLE_INTERVAL: Duration = Duration::from_secs(5);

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
        assert_eq!(passes, [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 14, 19, 21, 22, 23]);
    }
}
