//! How well an uplink works while it is up: its recent failures, and the probes that it has lost.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

/// Why an uplink that is not down cannot be relied on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Weakness {
    /// It fails and returns again and again.
    Flapping,
    /// It loses about this percentage of its probes.
    Lossy(usize),
    /// A connection has stalled on it. The text says what worked instead.
    Stalls(String),
    /// These name servers give false answers over it.
    FalseDns(String),
    /// It is a spare, and has failed its last test for this reason.
    DeadSpare(String),
}

/// The times at which an uplink went down, as long as they follow each other closely.
#[derive(Default)]
pub(crate) struct Failures {
    count: u32,
    last: Option<Instant>,
}

impl Failures {
    pub(crate) fn add(&mut self) {
        self.count = self.recent().saturating_add(1);
        self.last = Some(Instant::now());
    }

    pub(crate) fn recent(&self) -> u32 {
        match self.last {
            Some(last) if last.elapsed() < FAILURE_MEMORY => self.count,
            _ => 0,
        }
    }

    pub(crate) fn is_flapping(&self) -> bool {
        self.recent() >= FLAPPING_FAILURES
    }
}

/// For each of the last probes, whether a packet had to be sent again.
#[derive(Default)]
pub(crate) struct Losses {
    samples: VecDeque<bool>,
    is_lossy: bool,
}

impl Losses {
    /// Returns whether the verdict has changed.
    pub(crate) fn add(&mut self, is_lost: bool) -> bool {
        self.samples.push_front(is_lost);
        self.samples.truncate(SAMPLES_MAX);

        let was_lossy = self.is_lossy;
        self.is_lossy = self.lost() >= if was_lossy { LOST_TO_STAY } else { LOST_TO_YIELD };
        self.is_lossy != was_lossy
    }

    pub(crate) fn percent(&self) -> Option<usize> {
        self.is_lossy.then(|| 100 * self.lost() / self.samples.len())
    }

    /// Whether a recent loss calls for more probes.
    pub(crate) fn is_undecided(&self) -> bool {
        !self.is_lossy && self.samples.iter().take(SAMPLES_AFTER_LOSS).any(|is_lost| *is_lost)
    }

    fn lost(&self) -> usize {
        self.samples.iter().filter(|is_lost| **is_lost).count()
    }
}

/// Failures that are further apart have nothing to do with each other.
const FAILURE_MEMORY: Duration = Duration::from_secs(20 * 60);
const FLAPPING_FAILURES: u32 = 3;
const SAMPLES_MAX: usize = 40;
/// A line that loses one packet in a hundred reaches this in fewer than one of a thousand windows.
const LOST_TO_YIELD: usize = 4;
const LOST_TO_STAY: usize = 2;
const SAMPLES_AFTER_LOSS: usize = 20;
