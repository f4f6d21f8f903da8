//! Without this no seed is worth anything: one seed is one history, to the last datagram and disk call.

use std::process::Command;

use simtests::run::{Family, Plan, Report, run};
use simtests::tool::Job;

const SECONDS: u64 = 12;

fn history(seed: u64) -> Report {
    run(Plan {
        schedule: Family::Faults.schedule(seed, SECONDS),
        keep_trace: true,
    })
}

/// The job in another process, whose addresses in memory, keys of hash maps and clocks are others.
fn elsewhere(job: &Job, surroundings: u64) -> Report {
    let output = Command::new(env!("CARGO_BIN_EXE_sim"))
        .args(["--child", "--surroundings", &surroundings.to_string()])
        .args(&job.arguments)
        .output()
        .expect("the program of this package");
    Report::parse(&String::from_utf8_lossy(&output.stdout)).expect("a report")
}

#[test]
fn one_seed_is_one_history() {
    for seed in [3, 5] {
        // At the same time: whatever libraries count for the whole process goes another way in each.
        let other = std::thread::spawn(move || history(seed));
        let (one, other) = (history(seed), other.join().expect("a run does not panic"));
        let parted = one.lines.iter().zip(&other.lines).filter(|(one, other)| one != other);
        assert_eq!(parted.take(10).collect::<Vec<_>>(), [], "seed {seed}");
        assert_eq!((&one.hash, one.events), (&other.hash, other.events), "seed {seed}");
        assert!(one.events > 5000, "seed {seed}: only {} events", one.events);
        assert_eq!(one.violations, Vec::<String>::new(), "seed {seed}");
    }
}

#[test]
fn no_history_depends_on_the_process_the_order_of_a_hash_map_or_the_time_of_day() {
    for (seed, surroundings) in [(7, 1), (11, 2)] {
        let one = history(seed);
        let other = elsewhere(&Job::of_seed(seed, SECONDS, Family::Faults), surroundings);
        assert_eq!((&one.hash, one.events), (&other.hash, other.events), "seed {seed}");
    }
}

#[test]
fn nor_does_one_with_survivors_or_sites() {
    // In this one a cut leaves a node alone for longer than `survivor_after`, and ends.
    let survivors = (Family::Survivors, 16, 13);
    let sites = (Family::Sites, 7, 10);
    // Behind routers.
    let mirrors = (Family::Mirrors, 1, 5);
    // A site rollback.
    let probes = (Family::Availability, 4, 5);
    for (family, seed, seconds) in [survivors, sites, mirrors, probes] {
        let one = run(Plan {
            schedule: family.schedule(seed, seconds),
            keep_trace: false,
        });
        let other = elsewhere(&Job::of_seed(seed, seconds, family), 3);
        assert_eq!((&one.hash, one.events), (&other.hash, other.events), "{family:?}");
    }
}

#[test]
fn another_seed_is_another_history() {
    assert_ne!(history(3).hash, history(4).hash);
}
