//! Looking for planted bugs: seeds are run until one fails that does not fail without the bug.
//!
//! That something does not end in time ([`LIVENESS`]) is not enough: a history with a bug is another one than without, and a defect
//! that is still open elsewhere must not pass for the one that was planted.
//!
//! Not here: the bugs (`core_types::mutants`).

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use core_types::mutants::Mutant;
use parking_lot::Mutex;

use crate::child;
use crate::run::Family;
use crate::tool::Job;

/// Seeds within which each planted bug has to be found.
pub const SEEDS_AT_MOST: u64 = 200;

/// Seconds of load in which a bug shows. Short runs find more per second of work than long ones; but a blob is removed after
/// two grace times at the earliest.
#[must_use]
pub fn seconds(mutant: Mutant) -> u64 {
    match mutant {
        Mutant::DeleteReferredBlob => 60,
        Mutant::MergeKeepsTrunkFlags | Mutant::MergeDropsRecord => 45,
        Mutant::DnsIgnoresUplinks => 15,
        _ => 30,
    }
}

/// The family of schedules that reaches a bug.
#[must_use]
pub fn family(mutant: Mutant) -> Family {
    match mutant {
        Mutant::MergeKeepsTrunkFlags | Mutant::MergeDropsRecord => Family::Survivors,
        Mutant::FullLeaderStays | Mutant::CloseBeforeSnapshot | Mutant::SpoolWaitsForTakeover => Family::Availability,
        Mutant::DnsIgnoresUplinks => Family::Lines,
        _ => Family::Faults,
    }
}

/// Where and how far to look.
#[derive(Clone, Debug)]
pub struct Hunt {
    /// The program of `cargo sim`, built with the feature `mutants`.
    pub program: PathBuf,
    /// The first seed.
    pub from: u64,
    /// At most so many.
    pub seeds: u64,
    /// Seconds of load in each run; where nothing is said, what the bug needs.
    pub seconds: Option<u64>,
    /// These runs instead, whatever the bug.
    pub listed: Option<Vec<Job>>,
    /// Runs at the same time.
    pub jobs: usize,
}

/// The first seed that finds a bug.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Finding {
    /// How many runs it took.
    pub runs: usize,
    /// The command that repeats the last of them, without the bug.
    pub command: String,
    /// The ids of the invariants that were violated.
    pub ids: BTreeSet<String>,
    /// What was said, the first few.
    pub violations: Vec<String>,
}

impl Hunt {
    /// The usual one.
    #[must_use]
    pub fn with(program: &Path) -> Self {
        Self {
            program: program.to_owned(),
            from: 1,
            seeds: SEEDS_AT_MOST,
            seconds: None,
            listed: None,
            jobs: 1,
        }
    }

    /// Looks for a bug; `None` when no seed finds it. With several jobs too, it is the first seed.
    #[must_use]
    pub fn hunt(&self, mutant: Mutant) -> Option<Finding> {
        let seconds = self.seconds.unwrap_or_else(|| seconds(mutant));
        let drawn = (self.from..self.from + self.seeds).map(|seed| Job::of_seed(seed, seconds, family(mutant)));
        let jobs = self.listed.clone().unwrap_or_else(|| drawn.collect());
        let queue = Mutex::new((1..).zip(&jobs));
        let found: Mutex<Option<Finding>> = Mutex::new(None);
        std::thread::scope(|scope| {
            for _ in 0..self.jobs.max(1) {
                scope.spawn(|| {
                    while found.lock().is_none() {
                        let Some((runs, job)) = queue.lock().next() else {
                            break;
                        };
                        if let Some(finding) = self.run(mutant, job).map(|finding| Finding { runs, ..finding }) {
                            let mut found = found.lock();
                            *found = Some(found.take().map_or(finding.clone(), |other| other.min(finding)));
                        }
                    }
                });
            }
        });
        found.into_inner()
    }

    fn run(&self, mutant: Mutant, job: &Job) -> Option<Finding> {
        let finding = self.fails(job, &["--mutant", mutant.name()])?;
        self.fails(job, &[]).is_none().then_some(finding)
    }

    fn fails(&self, job: &Job, more: &[&str]) -> Option<Finding> {
        let mut arguments = job.arguments.clone();
        arguments.extend(more.iter().map(|text| (*text).to_owned()));
        let violations = match child::report_of(&self.program, &arguments) {
            Ok(report) => report.violations,
            Err(error) => vec![format!("I34: {error}")],
        };
        let id = |text: &String| text.split([' ', ':']).next().unwrap_or_default().to_owned();
        let is_id = |id: &String| id.contains(|letter: char| letter.is_ascii_digit());
        let ids: BTreeSet<String> = violations.iter().map(id).filter(is_id).collect();
        ids.iter().any(|id| !LIVENESS.contains(&id.as_str())).then(|| Finding {
            runs: 0,
            command: job.command(),
            ids,
            violations: violations.into_iter().take(SHOWN).collect(),
        })
    }
}

/// Ids of what only says that something did not end, or was not well, in time.
const LIVENESS: [&str; 2] = ["I32", "I33"];

/// Violations of a finding that are kept.
const SHOWN: usize = 6;
