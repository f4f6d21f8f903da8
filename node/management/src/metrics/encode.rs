//! The declaration of a metric, and its encoding in the Prometheus text format.

use std::fmt::{self, Display};

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric, MetricEncoder, prometheus_text};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;

use super::Snapshot;

/// Metrics that share a heading in the reference.
#[derive(Debug)]
pub(super) struct Section {
    pub(super) title: &'static str,
    /// Markdown.
    pub(super) intro: &'static str,
    /// Whether a cluster with one site leaves them out.
    pub(super) needs_sites: bool,
    pub(super) metrics: &'static [Metric],
}

#[derive(Debug)]
pub(super) struct Metric {
    /// The full name. A counter's ends in `_total`.
    pub(super) name: &'static str,
    pub(super) kind: MetricType,
    pub(super) labels: &'static [&'static str],
    pub(super) help: &'static str,
    /// Adds the metric's samples to a scrape.
    pub(super) read: fn(&Snapshot, &mut Samples<'_>) -> fmt::Result,
}

/// The samples of one metric. Label values are given in the order of [`Metric::labels`].
pub(super) struct Samples<'a> {
    metric: &'a Metric,
    encoder: MetricEncoder<'a>,
}

impl Samples<'_> {
    /// Adds any metric of `prometheus_client`, such as a histogram that another crate updates.
    pub(super) fn add(&mut self, labels: &[&dyn Display], value: &dyn EncodeMetric) -> fmt::Result {
        if labels.len() != self.metric.labels.len() || value.metric_type() != self.metric.kind {
            return Err(fmt::Error);
        }
        let names = self.metric.labels.iter().copied();
        let labels: Vec<(&str, String)> = names.zip(labels.iter().map(ToString::to_string)).collect();
        value.encode(self.encoder.encode_family(&labels)?)
    }

    /// Adds a whole number to a gauge or a counter.
    pub(super) fn integer(&mut self, labels: &[&dyn Display], value: u64) -> fmt::Result {
        match self.metric.kind {
            MetricType::Counter => self.add(labels, &ConstCounter::new(value)),
            _ => self.add(labels, &ConstGauge::new(value)),
        }
    }

    /// Adds a fraction or infinity to a gauge.
    pub(super) fn float(&mut self, labels: &[&dyn Display], value: f64) -> fmt::Result {
        self.add(labels, &ConstGauge::new(value))
    }
}

/// The body of a scrape. Fails if a sample does not have the declared type or number of labels.
pub(super) fn encode(sections: &'static [Section], snapshot: Snapshot) -> Result<String, fmt::Error> {
    let mut registry = Registry::default();
    registry.register_collector(Box::new(Scrape { sections, snapshot }));
    let mut text = String::new();
    prometheus_text::encode(&mut text, &registry)?;
    Ok(text)
}

#[derive(Debug)]
struct Scrape {
    sections: &'static [Section],
    snapshot: Snapshot,
}

impl Collector for Scrape {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        let has_sites = self.snapshot.wan.is_some();
        let sections = self.sections.iter().filter(|section| has_sites || !section.needs_sites);
        for metric in sections.flat_map(|section| section.metrics) {
            // The encoder appends a counter's suffix.
            let name = metric.name.strip_suffix("_total").unwrap_or(metric.name);
            let encoder = encoder.encode_descriptor(name, metric.help, None, metric.kind)?;
            (metric.read)(&self.snapshot, &mut Samples { metric, encoder })?;
        }
        Ok(())
    }
}
