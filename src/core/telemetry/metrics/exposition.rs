//! The response to one scrape, in the text format of Prometheus (version 0.0.4).

use std::{fmt, sync::atomic::AtomicU64, time::Duration};

use prometheus_client::{
    encoding::{
        EncodeMetric, MetricEncoder,
        prometheus_text::{self, CONTENT_TYPE},
    },
    metrics::{
        MetricType,
        counter::{ConstCounter, Counter},
        family::Family,
        gauge::{ConstGauge, Gauge},
        histogram::Histogram,
    },
    registry::{Metric, Registry},
};

/// The media type of [`Exposition::text`].
pub const METRICS_CONTENT_TYPE: &str = CONTENT_TYPE;

/// The labels of one series.
pub type Labels = Vec<(&'static str, String)>;

/// The metrics of one scrape. Give the names of counters without `_total`: the encoder adds it.
#[derive(Debug, Default)]
pub struct Exposition(Registry);

impl Exposition {
    /// Adds a counter.
    pub fn count(&mut self, name: &'static str, help: &'static str, value: u64) {
        self.metric(name, help, ConstCounter::new(value));
    }

    /// Adds a counter with one series for each of `values`.
    pub fn counts(
        &mut self,
        name: &'static str,
        help: &'static str,
        values: impl IntoIterator<Item = (Labels, u64)>,
    ) {
        let family = Family::<Labels, Counter>::default();
        for (labels, value) in values {
            family.get_or_create(&labels).inc_by(value);
        }
        self.metric(name, help, family);
    }

    /// Adds a counter of time, in seconds.
    pub fn count_seconds(&mut self, name: &'static str, help: &'static str, value: Duration) {
        self.metric(name, help, ConstCounter::new(value.as_secs_f64()));
    }

    /// Adds a gauge.
    pub fn gauge(&mut self, name: &'static str, help: &'static str, value: f64) {
        self.metric(name, help, ConstGauge::new(value));
    }

    /// Adds a gauge with one series for each of `values`.
    pub fn gauges(
        &mut self,
        name: &'static str,
        help: &'static str,
        values: impl IntoIterator<Item = (Labels, f64)>,
    ) {
        let family = Family::<Labels, Gauge<f64, AtomicU64>>::default();
        for (labels, value) in values {
            family.get_or_create(&labels).set(value);
        }
        self.metric(name, help, family);
    }

    /// Adds a gauge that is 1 for true and 0 for false.
    pub fn flag(&mut self, name: &'static str, help: &'static str, value: bool) {
        self.gauge(name, help, f64::from(u8::from(value)));
    }

    /// Adds a histogram.
    pub fn histogram(&mut self, name: &'static str, help: &'static str, histogram: &Histogram) {
        self.metric(name, help, histogram.clone());
    }

    /// Adds any other metric.
    pub fn metric(&mut self, name: &'static str, help: &'static str, metric: impl Metric) {
        self.0.register(name, help, AlwaysListedMetric(metric));
    }

    /// Returns the text of the whole response.
    pub fn text(&self) -> Result<String, fmt::Error> {
        let mut text = String::new();
        prometheus_text::encode(&mut text, &self.0)?;
        Ok(text)
    }
}

/// A metric whose name appears even while it has no series, so that a query never names an unknown
/// metric.
#[derive(Debug)]
struct AlwaysListedMetric<M>(M);

impl<M: EncodeMetric> EncodeMetric for AlwaysListedMetric<M> {
    fn encode(&self, encoder: MetricEncoder<'_>) -> fmt::Result {
        self.0.encode(encoder)
    }

    fn metric_type(&self) -> MetricType {
        self.0.metric_type()
    }
}

/// Converts a whole number for a metric. A number above 2^53 is rounded to the nearest possible
/// value.
#[must_use]
#[allow(
    clippy::cast_precision_loss,
    reason = "a metric does not need sixteen exact digits"
)]
pub fn to_f64(number: impl TryInto<u64>) -> f64 {
    number.try_into().unwrap_or(u64::MAX) as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_peer_is_escaped_in_a_scrape() {
        let mut out = Exposition::default();
        let name = "ann\"} 1\nforged{x=\"\\".to_owned();
        out.gauges("grapevine_x", "X", [(vec![("peer", name)], 1.0)]);
        out.count("grapevine_y", "Y", 3);
        let text = out.text().expect("writing to a string cannot fail");
        assert_eq!(text.lines().count(), 6, "{text}");
        assert!(
            text.contains(r#"{peer="ann\"} 1\nforged{x=\"\\"} 1"#),
            "{text}"
        );
        assert!(text.contains("grapevine_y_total 3"), "{text}");
    }
}
