//! Histograms that keep nothing, in place of openraft's dependency `base2histogram`.
//!
//! openraft records batch sizes even without its feature `runtime-stats`, which is the only way to read them. The
//! original crate's first histogram builds lookup tables for all precisions, which keep 26 MB until the process ends.
//! This crate has only the items that openraft names. `[patch.crates-io]` in the workspace's manifest selects it.

use std::fmt;
use std::marker::PhantomData;

/// A histogram that is always empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Histogram<T = ()>(PhantomData<T>);

impl<T> Histogram<T> {
    /// An empty histogram.
    #[must_use]
    pub fn new() -> Self {
        Self(PhantomData)
    }

    /// Discards a value.
    pub fn record(&mut self, _value: u64) {}

    /// Discards a repeated value.
    pub fn record_n(&mut self, _value: u64, _count: u64) {}

    /// The percentiles of no samples.
    #[must_use]
    pub fn percentile_stats(&self) -> PercentileStats {
        PercentileStats::default()
    }
}

/// The number of samples and their percentiles.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[expect(missing_docs, reason = "each field is named after its percentile")]
pub struct PercentileStats {
    pub samples: u64,
    pub p0_1: u64,
    pub p1: u64,
    pub p5: u64,
    pub p10: u64,
    pub p50: u64,
    pub p90: u64,
    pub p99: u64,
    pub p99_9: u64,
}

impl fmt::Display for PercentileStats {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("not recorded")
    }
}

/// A chart of empty histograms.
#[derive(Debug, Default)]
pub struct AsciiChart;

impl AsciiChart {
    /// An empty chart.
    #[must_use]
    pub fn new() -> Self {
        Self
    }

    /// The same chart.
    #[must_use]
    pub fn add(self, _name: &str, _histogram: Histogram) -> Self {
        self
    }

    /// Its text.
    #[must_use]
    pub fn detailed(&self) -> &'static str {
        ""
    }
}
