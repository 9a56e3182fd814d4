//! Formats metrics in the text format of Prometheus.
//!
//! ```text
//! # HELP ringcask_slots Slots that this server holds, by its part in them.
//! # TYPE ringcask_slots gauge
//! ringcask_slots{role="primary"} 1365
//! ```

use std::fmt::{Display, Write as _};

/// The content type of the format.
pub const METRICS_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Collects metrics as text.
#[derive(Debug, Default)]
pub struct MetricsText {
    text: String,
    name: &'static str,
}

impl MetricsText {
    /// Begins a metric, unless it is the one that was begun last. Its samples follow. A name that
    /// ends in `_total` is a counter, and any other a gauge.
    pub fn metric(&mut self, name: &'static str, help: &str) {
        let kind = if name.ends_with("_total") { "counter" } else { "gauge" };
        self.begin(name, kind, help);
    }

    /// Begins a histogram, like [`metric`](Self::metric).
    pub fn histogram(&mut self, name: &'static str, help: &str) {
        self.begin(name, "histogram", help);
    }

    fn begin(&mut self, name: &'static str, kind: &str, help: &str) {
        if self.name != name {
            self.name = name;
            self.write(format_args!("# HELP {name} {help}\n# TYPE {name} {kind}\n"));
        }
    }

    /// Appends a sample of the current metric. Label values may contain any text.
    pub fn sample(&mut self, labels: &[(&str, &str)], value: impl Display) {
        self.sample_of("", labels, value);
    }

    /// Appends the samples of a histogram. Each of `buckets` is an upper bound, with the number of
    /// observations between the previous bound and this one. The last bound is infinite.
    pub fn buckets(
        &mut self,
        (label, of): (&str, &str),
        buckets: impl IntoIterator<Item = (f64, u64)>,
        sum: f64,
    ) {
        let mut count = 0;
        for (bound, more) in buckets {
            count += more;
            let bound = if bound.is_finite() { bound.to_string() } else { "+Inf".to_owned() };
            self.sample_of("_bucket", &[(label, of), ("le", &bound)], count);
        }
        self.sample_of("_sum", &[(label, of)], sum);
        self.sample_of("_count", &[(label, of)], count);
    }

    fn sample_of(&mut self, suffix: &str, labels: &[(&str, &str)], value: impl Display) {
        let name = self.name;
        self.write(format_args!("{name}{suffix}"));
        let mut separator = '{';
        for (label, text) in labels {
            let text = text.replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n");
            self.write(format_args!("{separator}{label}=\"{text}\""));
            separator = ',';
        }
        let end = if labels.is_empty() { "" } else { "}" };
        self.write(format_args!("{end} {value}\n"));
    }

    /// Returns the text.
    #[must_use]
    pub fn into_text(self) -> String {
        self.text
    }

    fn write(&mut self, text: std::fmt::Arguments<'_>) {
        // Writing to a string cannot fail.
        self.text.write_fmt(text).unwrap_or_default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_are_escaped_and_histogram_buckets_are_cumulative() {
        let mut metrics = MetricsText::default();
        for (folder, value) in [("a\\b \"c\"\nd", 1), ("é", 0)] {
            metrics.metric("x_info", "Says x.");
            metrics.sample(&[("dir", folder)], value);
        }
        metrics.metric("y_total", "Counts y.");
        metrics.sample(&[], 7);
        metrics.histogram("z_seconds", "Measures z.");
        metrics.buckets(("verb", "get"), [(0.5, 2), (f64::INFINITY, 1)], 3.25);
        let expected = r#"# HELP x_info Says x.
# TYPE x_info gauge
x_info{dir="a\\b \"c\"\nd"} 1
x_info{dir="é"} 0
# HELP y_total Counts y.
# TYPE y_total counter
y_total 7
# HELP z_seconds Measures z.
# TYPE z_seconds histogram
z_seconds_bucket{verb="get",le="0.5"} 2
z_seconds_bucket{verb="get",le="+Inf"} 3
z_seconds_sum{verb="get"} 3.25
z_seconds_count{verb="get"} 3
"#;
        assert_eq!(metrics.into_text(), expected);
    }
}
