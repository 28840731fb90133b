//! Writes Prometheus' text format, version 0.0.4.
//!
//! No library writes the same text. `prometheus-client` writes OpenMetrics, with `le="1.0"` for
//! `le="1"` and no `_total` in a counter's `# TYPE`; `prometheus` refuses a metric without samples,
//! and its data model needs more code than this file has.
//!
//! Label values are words of this program or names of pools, never users' text, so they need no escaping.

use super::histogram::{BOUNDS, Histogram};
use std::fmt::{Display, Write};

#[derive(Default)]
pub(crate) struct Exposition {
    pub(crate) text: String,
    /// The name of the metric that is being written.
    name: &'static str,
}

impl Exposition {
    pub(crate) fn gauge(&mut self, name: &'static str, help: &str) -> &mut Self {
        self.begin(name, "gauge", help)
    }

    pub(crate) fn counter(&mut self, name: &'static str, help: &str) -> &mut Self {
        self.begin(name, "counter", help)
    }

    pub(crate) fn histogram(&mut self, name: &'static str, help: &str) -> &mut Self {
        self.begin(name, "histogram", help)
    }

    /// The only sample of a metric without labels.
    pub(crate) fn value(&mut self, value: impl Display) {
        self.sample(&[], value);
    }

    /// The same, or no sample while the value is unknown.
    pub(crate) fn known(&mut self, value: Option<impl Display>) {
        if let Some(value) = value {
            self.value(value);
        }
    }

    pub(crate) fn sample(&mut self, labels: &[(&str, &str)], value: impl Display) {
        self.line("", labels, value);
    }

    pub(crate) fn durations(&mut self, label: (&str, &str), histogram: &Histogram) {
        for (bound, count) in BOUNDS.iter().zip(histogram.buckets) {
            self.line("_bucket", &[label, ("le", &bound.to_string())], count);
        }
        self.line("_bucket", &[label, ("le", "+Inf")], histogram.count);
        self.line("_sum", &[label], histogram.sum.as_secs_f64());
        self.line("_count", &[label], histogram.count);
    }

    fn begin(&mut self, name: &'static str, kind: &str, help: &str) -> &mut Self {
        self.name = name;
        let _ = writeln!(self.text, "# HELP {name} {help}\n# TYPE {name} {kind}");
        self
    }

    fn line(&mut self, suffix: &str, labels: &[(&str, &str)], value: impl Display) {
        let labels = labels.iter().map(|(key, word)| format!("{key}=\"{word}\""));
        let labels = labels.collect::<Vec<_>>().join(",");
        let name = self.name;
        let _ = match labels.is_empty() {
            true => writeln!(self.text, "{name}{suffix} {value}"),
            false => writeln!(self.text, "{name}{suffix}{{{labels}}} {value}"),
        };
    }
}
