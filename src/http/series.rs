//! Writes the series of a scrape, in the text format of Prometheus.
//!
//! Invariants: a metric is only set through its row, with the row's labels (or none, for the broker's total of a metric
//! per topic). A page has each series once. Nothing is allocated per series, because a large node has a million.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt::Write;
use std::ops::Range;

use metrics_exporter_prometheus::formatting::{write_help_line, write_type_line};

use ottla_metrics::{HistogramReading, Metric, MetricKind};

thread_local! {
    /// The page that [`render`] is collecting on this thread, by metric name.
    static PAGE: RefCell<BTreeMap<&'static str, SeriesFamily>> = const { RefCell::new(BTreeMap::new()) };
}

/// The series of one metric.
struct SeriesFamily {
    help: &'static str,
    is_counter: bool,
    /// The labels of all series, as they are printed.
    labels: String,
    series: Vec<(Range<u32>, f64)>,
}

/// The page with the series that `collect` sets.
pub(super) fn render(collect: &mut dyn FnMut()) -> String {
    PAGE.take();
    collect();
    let mut page = String::new();
    PAGE.take().into_iter().for_each(|(name, family)| family.write(name, &mut page));
    page
}

/// Sets one series. Counters are set to their total: they live in the broker, not in the page.
pub(super) fn set(metric: &Metric, labels: &[&str], value: f64) {
    debug_assert!(labels.is_empty() || labels.len() == metric.labels.len(), "{}", metric.name);
    let is_counter = match metric.kind {
        MetricKind::Counter => true,
        MetricKind::Gauge => false,
        MetricKind::Histogram => unreachable!("{} is written by `histogram`", metric.name),
    };
    PAGE.with_borrow_mut(|page| {
        let new = || SeriesFamily { help: metric.help, is_counter, labels: String::new(), series: Vec::new() };
        let family = page.entry(metric.name).or_insert_with(new);
        let start = family.labels.len() as u32;
        write_labels(&mut family.labels, metric.labels, labels);
        family.series.push((start..family.labels.len() as u32, if is_counter { value as u64 as f64 } else { value }));
    });
}

/// Sets a series to 1 or 0.
pub(super) fn flag(metric: &Metric, labels: &[&str], holds: bool) {
    set(metric, labels, f64::from(u8::from(holds)));
}

/// The lines of a histogram. Each reading comes with the value of the metric's label, if that has one; the values are
/// names from the program and need no escaping.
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

impl SeriesFamily {
    fn write(self, name: &str, page: &mut String) {
        write_help_line(page, name, None, None, self.help);
        write_type_line(page, name, None, None, if self.is_counter { "counter" } else { "gauge" });
        let labels = |range: &Range<u32>| &self.labels[range.start as usize..range.end as usize];
        let mut series = self.series;
        series.sort_by(|one, other| labels(&one.0).cmp(labels(&other.0)));
        page.reserve(self.labels.len() + series.len() * (name.len() + 8));
        for same in series.chunk_by(|one, next| labels(&one.0) == labels(&next.0)) {
            let values = same.iter().map(|(_, value)| *value);
            let value = if self.is_counter { values.fold(0.0, f64::max) } else { same[same.len() - 1].1 };
            page.extend([name, labels(&same[0].0)]);
            // Printing an integer is several times faster.
            let _ = if value == value as i64 as f64 {
                writeln!(page, " {}", value as i64)
            } else {
                writeln!(page, " {value}")
            };
        }
        page.push('\n');
    }
}

fn write_labels(text: &mut String, names: &[&str], values: &[&str]) {
    for (index, (name, value)) in names.iter().zip(values).enumerate() {
        text.extend([if index == 0 { "{" } else { "," }, name, "=\""]);
        if value.bytes().any(|byte| matches!(byte, b'\\' | b'"' | b'\n')) {
            text.push_str(&value.replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n"));
        } else {
            text.push_str(value);
        }
        text.push_str(if index + 1 == values.len().min(names.len()) { "\"}" } else { "\"" });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_metrics as table;

    #[test]
    fn labels_are_escaped() {
        let table = [
            (r"a\b", r"a\\b"),
            (r"a\\b", r"a\\\\b"),
            (r#"a""#, r#"a\""#),
            (r#"a\""#, r#"a\\\""#),
            ("a\\\n", r"a\\\n"),
            (r"a\", r"a\\"),
        ];
        let page = render(&mut || {
            for (index, (group, _)) in table.iter().enumerate() {
                set(&table::GROUP_MEMBERS, &[group], index as f64);
            }
        });
        for (index, (group, escaped)) in table.iter().enumerate() {
            let line = format!("kafka_consumergroup_members{{consumergroup=\"{escaped}\"}} {index}\n");
            assert!(page.contains(&line), "{group}: {page}");
        }
    }

    #[test]
    fn a_series_that_is_set_twice_is_printed_once() {
        let page = render(&mut || {
            for (group, value) in [("a", 2.0), ("b", 3.0), ("a", 0.5)] {
                set(&table::GROUP_LAG_SECONDS, &[group, "t"], value);
            }
        });
        let series: Vec<_> = page.lines().filter_map(|line| line.strip_prefix(table::GROUP_LAG_SECONDS.name)).collect();
        assert_eq!(series, [r#"{consumergroup="a",topic="t"} 0.5"#, r#"{consumergroup="b",topic="t"} 3"#]);
        assert_eq!(page.lines().filter(|line| line.starts_with('#')).count(), 2);
    }
}
