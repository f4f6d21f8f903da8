//! Test targets. Each integration target compiles and links the code under test again, so a crate has at most one.

use crate::{metadata, none};

#[test]
fn a_crate_has_at_most_one_integration_target() {
    let mut problems = Vec::new();
    for package in metadata()["packages"].as_array().unwrap() {
        let targets = package["targets"].as_array().unwrap().iter();
        let tests: Vec<&str> = targets
            .filter(|target| target["kind"][0] == "test")
            .map(|target| target["name"].as_str().unwrap())
            .collect();
        if tests.len() > 1 {
            problems.push(format!(
                "{} has the test targets {tests:?}; make them modules of tests/integration/main.rs",
                package["name"]
            ));
        }
    }
    none(&problems);
}
