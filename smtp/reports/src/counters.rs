//! What a node has to report: rows with counts, by day and domain.
//!
//! Strangers choose the domains and rows, so their size is bounded. A row is kept as JSON text, whose length is its
//! cost.

use std::collections::BTreeMap;

use admin_types::reports::ReportKind;
use core_types::UnixMillis;
use parking_lot::{Mutex, MutexGuard};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The size of the rows of one kind of report. Further rows are not counted.
const COUNTED_BYTES_MAX: usize = 8 << 20;
/// The size of the rows of one report.
const REPORT_BYTES_MAX: usize = 512 << 10;
/// The memory of a row or report besides its text, roughly.
const OVERHEAD_BYTES: usize = 128;

pub(crate) const DAY_MILLIS: u64 = 86_400_000;

/// See the module.
#[derive(Debug, Default)]
pub struct Counters(Mutex<State>);

/// Identifies a report.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Key {
    /// Since 1970, in UTC.
    pub(crate) day: u64,
    pub(crate) kind: ReportKind,
    /// The domain whose policy it is about.
    pub(crate) domain: String,
    /// The published DMARC record, as JSON. A report has only one.
    pub(crate) record: String,
}

/// The content of a report.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Rows(BTreeMap<String, u64>);

#[derive(Debug, Default)]
struct State {
    /// With the size of each.
    reports: BTreeMap<Key, (Rows, usize)>,
    bytes: BTreeMap<ReportKind, usize>,
    dropped: u64,
    is_changed: bool,
}

impl Counters {
    pub(crate) fn count(
        &self,
        now: UnixMillis,
        kind: ReportKind,
        (domain, record): (&str, String),
        row: &impl Serialize,
    ) {
        let key = Key {
            day: now.0 / DAY_MILLIS,
            kind,
            domain: domain.to_owned(),
            record,
        };
        if let Ok(row) = serde_json::to_string(row) {
            self.state().add(&key, row, 1);
        }
    }

    /// Adds rows that were saved, or taken and not sent.
    pub(crate) fn restore(&self, key: &Key, rows: Rows) {
        let mut state = self.state();
        for (row, count) in rows.0 {
            state.add(key, row, count);
        }
    }

    pub(crate) fn keys(&self) -> Vec<Key> {
        self.state().reports.keys().cloned().collect()
    }

    pub(crate) fn take(&self, key: &Key) -> Option<Rows> {
        let mut state = self.state();
        let (rows, bytes) = state.reports.remove(key)?;
        *state.bytes.entry(key.kind).or_default() -= bytes;
        state.is_changed = true;
        Some(rows)
    }

    pub(crate) fn clear(&self) {
        *self.state() = State::default();
    }

    /// All reports, if anything has changed since the last call.
    pub(crate) fn changed(&self) -> Option<Vec<(Key, Rows)>> {
        let mut state = self.state();
        let is_changed = std::mem::take(&mut state.is_changed);
        let reports = state.reports.iter().map(|(key, (rows, _))| (key.clone(), rows.clone()));
        is_changed.then(|| reports.collect())
    }

    /// The messages and sessions that did not fit since the last call.
    pub(crate) fn take_dropped(&self) -> u64 {
        std::mem::take(&mut self.state().dropped)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }
}

impl State {
    fn add(&mut self, key: &Key, row: String, count: u64) {
        let (is_known, used) = match self.reports.get(key) {
            Some((rows, used)) => (rows.0.contains_key(&row), *used),
            None => (false, 0),
        };
        let cost = match (is_known, used) {
            (true, _) => 0,
            (false, 0) => row.len() + key.domain.len() + key.record.len() + 8 * OVERHEAD_BYTES,
            (false, _) => row.len() + OVERHEAD_BYTES,
        };
        let total = self.bytes.entry(key.kind).or_default();
        if *total + cost > COUNTED_BYTES_MAX || used + cost > REPORT_BYTES_MAX {
            self.dropped += count;
            return;
        }
        *total += cost;
        let (rows, used) = self.reports.entry(key.clone()).or_default();
        *used += cost;
        *rows.0.entry(row).or_default() += count;
        self.is_changed = true;
    }
}

impl Rows {
    pub(crate) fn parsed<T: DeserializeOwned>(&self) -> impl Iterator<Item = (T, u64)> {
        let rows = self.0.iter();
        rows.filter_map(|(row, count)| Some((serde_json::from_str(row).ok()?, *count)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_of_rows_or_domains_fills_only_its_share() {
        let (counters, padding) = (Counters::default(), "x".repeat(10_000));
        let count = |kind, domain: &str, row: usize| {
            counters.count(UnixMillis(0), kind, (domain, String::new()), &(row, &padding));
        };
        (0..100).for_each(|row| count(ReportKind::Dmarc, "a.example", row));
        assert_eq!(counters.take_dropped(), 100 - 51);
        (0..1000).for_each(|number| count(ReportKind::Dmarc, &format!("{number}.example"), 0));
        assert!(counters.take_dropped() > 0);
        assert!(counters.state().bytes[&ReportKind::Dmarc] <= COUNTED_BYTES_MAX);
        // Known rows and the other kind still count.
        count(ReportKind::Dmarc, "a.example", 0);
        count(ReportKind::Tls, "a.example", 0);
        assert_eq!(counters.take_dropped(), 0);
        counters.keys().iter().for_each(|key| drop(counters.take(key)));
        assert_eq!(counters.state().bytes.values().sum::<usize>(), 0);
    }
}
