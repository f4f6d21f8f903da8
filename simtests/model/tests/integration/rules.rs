//! The rules keep their promises in random histories, and none of them can be left out.

use model::history::{SMALL, run};
use model::{Numbering, RULES};

#[test]
fn nobody_misses_anything_whatever_happens() {
    for seed in 0..5_000 {
        if let Err(broken) = run(SMALL, seed, false) {
            panic!("seed {seed}: {broken}");
        }
    }
}

#[test]
fn every_rule_is_needed() {
    for rule in RULES {
        let numbering = Numbering {
            without: Some(rule),
            ..SMALL
        };
        assert!((0..20_000).any(|seed| run(numbering, seed, false).is_err()), "{rule:?}");
    }
}
