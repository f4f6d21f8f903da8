//! Every file in `scenarios` is a scenario, which passes with its own seed and hits its counters.

use std::process::Command;

use oracle::coverage::Coverage;
use simtests::scenario::ALL;

#[test]
fn every_scenario_passes() {
    let mut sim = Command::new(env!("CARGO_BIN_EXE_sim"));
    assert!(
        sim.args(["--scenario", "all", "--jobs", "2"])
            .status()
            .unwrap()
            .success()
    );
}

#[test]
fn each_file_is_a_scenario_with_a_purpose() {
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/scenarios");
    let mut files: Vec<String> = std::fs::read_dir(directory)
        .unwrap()
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .collect();
    files.sort();
    let named: Vec<String> = ALL.iter().map(|scenario| format!("{}.txt", scenario.name)).collect();
    assert_eq!(files, named);
    for scenario in ALL {
        assert!(scenario.purpose().len() > 40, "{}", scenario.name);
        assert_eq!(scenario.schedule(Some(9)).unwrap().seed, 9);
        let must_hit = scenario.must_hit();
        assert!(!must_hit.is_empty(), "{}", scenario.name);
        // Nothing was hit: all is missed.
        assert_eq!(
            scenario.missed(&Coverage::new()).len(),
            must_hit.len(),
            "{}",
            scenario.name
        );
    }
}
