//! I32: that a site does not come back is seen. Two of three nodes lose their logs for good, which is more than a site has to bear.

use oracle::schedule::Schedule;
use simtests::run::{Plan, run};

const TOO_MUCH: &str = "\
seed 1
nodes 1,2,3
duration 6.000000
heal 5.000000
knob groups 2
knob users 2
client id=1 seed=7 user=1 node=1 role=deliver
at 2.000000 for 1.000000 file_lost node=1 what=log cut=false
at 2.000000 for 1.000000 file_lost node=2 what=log cut=false
";

#[test]
fn a_site_that_does_not_come_back_is_seen() {
    let report = run(Plan {
        schedule: Schedule::parse(TOO_MUCH).unwrap(),
        keep_trace: false,
    });
    let late = |what: &str| {
        let told = |text: &&String| text.starts_with("I32 ") && text.contains(what);
        report.violations.iter().filter(told).count()
    };
    // What is still wrong at the end names such groups, too.
    assert_eq!(late("has no leader 30s"), 3, "{:?}", report.violations);
    assert_eq!(late("still wrong after the last fault"), 1, "{:?}", report.violations);
}
