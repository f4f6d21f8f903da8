//! Adds up the rows of a received report, within bounds.

use std::collections::BTreeMap;

use admin_types::reports::{Report, ReportKind, ReportRow};

/// Distinct rows that are kept of one report. Its totals include all rows.
pub(crate) const ROWS_MAX: usize = 1000;
/// The characters that are kept of one value.
pub(crate) const VALUE_CHARS_MAX: usize = 255;

#[derive(Default)]
pub(crate) struct Summary {
    pub(crate) organization: String,
    pub(crate) report_id: String,
    pub(crate) domain: String,
    pub(crate) begin: u64,
    pub(crate) end: u64,
    pub(crate) passed: u64,
    pub(crate) failed: u64,
    /// By whether they passed, source, result and detail.
    rows: BTreeMap<(bool, [String; 3]), u64>,
}

impl Summary {
    pub(crate) fn add_row(&mut self, passed: bool, texts: [&str; 3], count: u64) {
        let key = (passed, texts.map(cut));
        let sum = self.rows.entry(key).or_default();
        *sum = sum.saturating_add(count);
        // Failures sort first, and are the last to go.
        if self.rows.len() > ROWS_MAX {
            self.rows.pop_last();
        }
    }

    pub(crate) fn finish(self, kind: ReportKind) -> Report {
        let rows = self.rows.into_iter();
        let rows = rows.map(|((passed, [source, result, detail]), count)| ReportRow {
            source,
            count,
            passed,
            result,
            detail,
        });
        let mut rows: Vec<ReportRow> = rows.collect();
        rows.sort_by_key(|row| (row.passed, std::cmp::Reverse(row.count)));
        Report {
            id: String::new(),
            received: 0,
            kind,
            organization: cut(&self.organization),
            report_id: cut(&self.report_id),
            domain: cut(&self.domain).trim_end_matches('.').to_ascii_lowercase(),
            begin: self.begin.min(YEAR_10000_MILLIS),
            end: self.end.min(YEAR_10000_MILLIS),
            passed: self.passed,
            failed: self.failed,
            rows,
        }
    }
}

pub(crate) fn cut(text: &str) -> String {
    text.trim().chars().take(VALUE_CHARS_MAX).collect()
}

const YEAR_10000_MILLIS: u64 = 253_402_300_800_000;
