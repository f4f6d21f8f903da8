//! The simulation finds the bugs that are planted in the product: `docs/development/simulation.md`.

use std::path::Path;

use core_types::mutants::Mutant;
use simtests::hunt::{self, Hunt};
use simtests::run::Family;

#[test]
fn every_planted_bug_is_found() {
    let hunt = Hunt::with(Path::new(env!("CARGO_BIN_EXE_sim")));
    let is_missed = |mutant: &&Mutant| {
        let is_of_availability = matches!(hunt::family(**mutant), Family::Availability | Family::Lines);
        let found = hunt.hunt(**mutant);
        !found.is_some_and(|found| !is_of_availability || found.ids.contains("I42"))
    };
    let missed: Vec<&Mutant> = Mutant::ALL.iter().filter(is_missed).collect();
    assert!(missed.is_empty(), "not found within {} seeds: {missed:?}", hunt.seeds);
}
