//! Rare polls of the nodes behind a metered line. Between two polls, a node's last report stands.

use std::collections::{BTreeMap, BTreeSet};

use admin_api::Check;
use core_types::NodeId;

use super::detector::Reports;

/// A node whose problems do not change is polled once in so many rounds.
pub(super) const POLL_ROUNDS: u32 = 12;
/// Until its report has been the same so often, it is polled in every round, so that a passing problem raises no alert.
const SETTLE_ROUNDS: u32 = 4;

#[derive(Default)]
pub(super) struct MeteredReports(BTreeMap<NodeId, Report>);

#[derive(Default)]
struct Report {
    checks: Vec<Check>,
    repeats: u32,
    age_rounds: u32,
}

impl MeteredReports {
    /// Starts a round, and returns the reports of the nodes that need no poll in it.
    pub(super) fn start_round(&mut self, is_metered: impl Fn(NodeId) -> bool) -> Reports {
        self.0.retain(|node, _| is_metered(*node));
        let mut reports = Reports::new();
        for (node, report) in &mut self.0 {
            report.age_rounds = report.age_rounds.saturating_add(1);
            if report.repeats >= SETTLE_ROUNDS && report.age_rounds < POLL_ROUNDS {
                reports.insert(*node, report.checks.clone());
            }
        }
        reports
    }

    pub(super) fn record(&mut self, node: NodeId, checks: &[Check]) {
        let keys = |checks: &[Check]| checks.iter().map(Check::key).collect::<BTreeSet<_>>();
        let report = self.0.entry(node).or_default();
        let is_same = keys(&report.checks) == keys(checks);
        *report = Report {
            checks: checks.to_vec(),
            repeats: if is_same { report.repeats.saturating_add(1) } else { 0 },
            age_rounds: 0,
        };
    }
}

#[cfg(test)]
mod tests {
    use admin_api::HealthCode;

    use super::*;

    #[test]
    fn a_metered_node_is_polled_rarely_until_its_problems_change() {
        let (mut reports, mut polls) = (MeteredReports::default(), Vec::new());
        for round in 0..27 {
            if reports.start_round(|_| round < 25).is_empty() {
                let check = (round > 10).then(|| HealthCode::UplinkDown.check("fibre".to_owned()));
                reports.record(NodeId(2), check.as_slice());
                polls.push(round);
            }
        }
        assert_eq!(polls, [0, 1, 2, 3, 15, 16, 17, 18, 19, 25, 26]);
    }
}
