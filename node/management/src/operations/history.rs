//! A node's mail, spam and storage by the hour, and their sums over days and nodes.

use std::collections::BTreeMap;

use admin_api::daily_report::{Counter, Counts};
use admin_api::statistics::{History, HistoryPoint};
use serde::{Deserialize, Serialize};

/// The hours in which the node ran, by their start.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Hours(BTreeMap<u64, HistoryPoint>);

impl Hours {
    pub(super) fn add(&mut self, now: u64, counts: &Counts, stored_bytes: u64) {
        let time = now - now % HOUR_MILLIS;
        let point = self.0.entry(time).or_default();
        (point.time, point.stored_bytes) = (time, stored_bytes);
        for (counter, count) in counts {
            let sum = match counter {
                Counter::Received => &mut point.received,
                Counter::Submitted => &mut point.sent,
                Counter::Bounced => &mut point.bounced,
                Counter::Junk => &mut point.junk,
                Counter::Held => &mut point.held,
                Counter::Discarded
                | Counter::RefusedSpam
                | Counter::RefusedVirus
                | Counter::RefusedAttachment
                | Counter::RefusedBlocked
                | Counter::RefusedForged => &mut point.refused,
                _ => continue,
            };
            *sum = sum.saturating_add(*count);
        }
        // By count, not by age, so that a clock that is wrong for a moment erases nothing.
        while self.0.len() > HOURS_KEPT {
            let farthest = self.0.keys().copied().max_by_key(|hour| hour.abs_diff(time));
            self.0.remove(&farthest.unwrap_or_default());
        }
    }

    pub(super) fn history(&self, now: u64) -> History {
        History {
            hours: self.series(now, HOUR_MILLIS, 24),
            days: self.series(now, 24 * HOUR_MILLIS, 30),
            missing_nodes: Vec::new(),
        }
    }

    fn series(&self, now: u64, step: u64, count: u64) -> Vec<HistoryPoint> {
        let point = |age: u64| {
            let time = (now / step).saturating_sub(age) * step;
            let end = time.saturating_add(step);
            let mut sum = HistoryPoint {
                time,
                ..HistoryPoint::default()
            };
            self.0.range(time..end).for_each(|(_, hour)| add(&mut sum, hour));
            // A node that is down still has its mail.
            sum.stored_bytes = self.0.range(..end).next_back().map_or(0, |(_, hour)| hour.stored_bytes);
            sum
        };
        (0..count).rev().map(point).collect()
    }
}

/// Adds one node's history to that of the cluster.
pub(super) fn add_node(sum: &mut History, node: &History) {
    let hours = sum.hours.iter_mut().zip(&node.hours);
    for (sum, point) in hours.chain(sum.days.iter_mut().zip(&node.days)) {
        add(sum, point);
    }
}

fn add(sum: &mut HistoryPoint, point: &HistoryPoint) {
    for (sum, count) in [
        (&mut sum.received, point.received),
        (&mut sum.sent, point.sent),
        (&mut sum.bounced, point.bounced),
        (&mut sum.junk, point.junk),
        (&mut sum.held, point.held),
        (&mut sum.refused, point.refused),
        (&mut sum.stored_bytes, point.stored_bytes),
    ] {
        *sum = sum.saturating_add(count);
    }
}

const HOUR_MILLIS: u64 = 3600 * 1000;
/// About 100 KiB of JSON.
const HOURS_KEPT: usize = 31 * 24;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_day_sums_its_mail_and_keeps_its_last_size() {
        let mut hours = Hours::default();
        for hour in 0..40 * 24 {
            hours.add(hour * HOUR_MILLIS, &[(Counter::Received, 2)].into(), hour);
        }
        assert_eq!(hours.0.len(), HOURS_KEPT);
        let days = hours.history(40 * 24 * HOUR_MILLIS).days;
        let last: Vec<_> = days
            .iter()
            .skip(27)
            .map(|day| (day.received, day.stored_bytes))
            .collect();
        assert_eq!(last, [(48, 935), (48, 959), (0, 959)]);
    }
}
