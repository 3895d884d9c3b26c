//! Writes the series of a scrape.
//!
//! Invariant: a metric is only set through its row, with the row's labels (or none, for the broker's total of a metric
//! per topic).

use std::fmt::Write;

use metrics::Label;

use ottla_metrics::{self as table, HistogramReading, Metric, MetricKind};

/// Sets one series. Counters are set to their total: they live in the broker, not in the recorder.
pub(super) fn set(metric: &Metric, labels: &[&str], value: f64) {
    debug_assert!(labels.is_empty() || labels.len() == metric.labels.len(), "{}", metric.name);
    // The exporter takes two backslashes for one that was escaped before.
    let label = |(name, value): (&&'static str, &&str)| Label::new(*name, value.replace('\\', "\\\\"));
    let labels: Vec<Label> = metric.labels.iter().zip(labels).map(label).collect();
    match metric.kind {
        MetricKind::Counter => metrics::counter!(metric.name, labels).absolute(value as u64),
        MetricKind::Gauge => metrics::gauge!(metric.name, labels).set(value),
        MetricKind::Histogram => unreachable!("{} is written by `histogram`", metric.name),
    }
}

/// Sets a series to 1 or 0.
pub(super) fn flag(metric: &Metric, labels: &[&str], holds: bool) {
    set(metric, labels, f64::from(u8::from(holds)));
}

/// Gives the recorder the help of every metric.
pub(super) fn describe() {
    for metric in table::METRICS {
        match metric.kind {
            MetricKind::Counter => metrics::describe_counter!(metric.name, metric.help),
            MetricKind::Gauge => metrics::describe_gauge!(metric.name, metric.help),
            MetricKind::Histogram => {}
        }
    }
}

/// The lines of a histogram, which the recorder cannot take as counts. Each reading comes with the value of the
/// metric's label, if that has one; the values are names from the program and need no escaping.
pub(super) fn histogram(metric: &Metric, readings: impl Iterator<Item = (&'static str, HistogramReading)>) -> String {
    let Metric { name, help, .. } = metric;
    let mut page = format!("# HELP {name} {help}\n# TYPE {name} histogram\n");
    for (value, reading) in readings {
        let label = metric.labels.first().map(|label| format!("{label}=\"{value}\""));
        let (among, alone) = label.map(|label| (format!("{label},"), format!("{{{label}}}"))).unwrap_or_default();
        for (bound, count) in reading.buckets() {
            let bound = if bound.is_finite() { bound.to_string() } else { "+Inf".to_owned() };
            let _ = writeln!(page, "{name}_bucket{{{among}le=\"{bound}\"}} {count}");
        }
        let _ = writeln!(page, "{name}_sum{alone} {}", reading.micros as f64 / 1e6);
        let _ = writeln!(page, "{name}_count{alone} {}", reading.count());
    }
    page + "\n"
}

#[cfg(test)]
mod tests {
    use metrics::with_local_recorder;
    use metrics_exporter_prometheus::PrometheusBuilder;

    use super::*;

    #[test]
    fn labels_are_escaped() {
        let recorder = PrometheusBuilder::new().build_recorder();
        let table = [
            (r"a\b", r"a\\b"),
            (r"a\\b", r"a\\\\b"),
            (r#"a""#, r#"a\""#),
            (r#"a\""#, r#"a\\\""#),
            ("a\\\n", r"a\\\n"),
            (r"a\", r"a\\"),
        ];
        with_local_recorder(&recorder, || {
            for (index, (group, _)) in table.iter().enumerate() {
                set(&table::GROUP_MEMBERS, &[group], index as f64);
            }
        });
        let page = recorder.handle().render();
        for (index, (group, escaped)) in table.iter().enumerate() {
            let line = format!("kafka_consumergroup_members{{consumergroup=\"{escaped}\"}} {index}\n");
            assert!(page.contains(&line), "{group}: {page}");
        }
    }
}
