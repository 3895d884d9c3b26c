//! Writes the series of a scrape in the Prometheus text format.
//!
//! Invariants: a metric is only set through its row in the metrics table, with that row's labels (or with none, for the
//! broker-wide total of a per-topic metric). Each series appears once per page. Nothing is allocated per series,
//! because a large node has a million.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::fmt::Write;
use std::ops::Range;

use metrics_exporter_prometheus::formatting::{write_help_line, write_type_line};

use ottla_metrics::{HistogramSnapshot, Metric, MetricKind};

/// A page's text is generated in chunks of about this size while it is being sent.
const CHUNK_BYTES: usize = 128 << 10;

thread_local! {
    /// The page that [`collect`] is filling on this thread.
    static PAGE: RefCell<SeriesPage> = RefCell::default();
}

/// The series of a scrape. As an iterator, it yields their text.
#[derive(Default)]
pub(super) struct SeriesPage {
    /// The printed labels of all series, and the range of each label set in that text. Consecutive series with the same
    /// labels share one entry.
    text: String,
    labels: Vec<Range<u32>>,
    families: BTreeMap<&'static str, SeriesFamily>,
}

/// The series of one metric.
struct SeriesFamily {
    /// The metric's `HELP` and `TYPE` lines, until they are printed.
    head: String,
    is_counter: bool,
    /// The index of each series' label set, and its value.
    series: VecDeque<(u32, f64)>,
}

/// Returns a page with the series that `set_all` sets.
pub(super) fn collect(set_all: &mut dyn FnMut()) -> SeriesPage {
    PAGE.take();
    set_all();
    let mut page = PAGE.take();
    page.sort();
    page
}

/// Sets one series. Counters are set to their current total, because their state lives in the broker and not in the
/// page.
pub(super) fn set(metric: &Metric, labels: &[&str], value: f64) {
    debug_assert!(labels.is_empty() || labels.len() == metric.labels.len(), "{}", metric.name);
    PAGE.with_borrow_mut(|page| {
        let labels = page.add_labels(metric.labels, labels);
        let family = page.families.entry(metric.name).or_insert_with(|| SeriesFamily::of(metric));
        family.series.push_back((labels, if family.is_counter { value as u64 as f64 } else { value }));
    });
}

/// Sets a series to 1 or 0.
pub(super) fn flag(metric: &Metric, labels: &[&str], holds: bool) {
    set(metric, labels, f64::from(u8::from(holds)));
}

/// Renders a histogram. Each snapshot comes with the value of the metric's label, if the metric has one. These values
/// are names defined in Ottla's code and need no escaping.
pub(super) fn histogram(metric: &Metric, readings: impl Iterator<Item = (&'static str, HistogramSnapshot)>) -> String {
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

impl SeriesPage {
    /// The length of the remaining text.
    pub(super) fn text_bytes(&self) -> usize {
        let mut bytes = 0;
        let mut number = String::new();
        for (name, family) in &self.families {
            bytes += family.head.len() + 1;
            for (labels, value) in &family.series {
                number.clear();
                write_value(&mut number, *value);
                bytes += name.len() + self.labels[*labels as usize].len() + number.len();
            }
        }
        bytes
    }

    fn add_labels(&mut self, names: &[&str], values: &[&str]) -> u32 {
        let start = self.text.len();
        write_labels(&mut self.text, names, values);
        if self.labels.last().is_some_and(|last| self.text[last.start as usize..start] == self.text[start..]) {
            self.text.truncate(start);
        } else {
            self.labels.push(start as u32..self.text.len() as u32);
        }
        self.labels.len() as u32 - 1
    }

    /// Sorts each metric's series by their labels, and removes duplicates.
    fn sort(&mut self) {
        let text_of = |index: &u32| part_of(&self.text, &self.labels[*index as usize]);
        let mut order: Vec<u32> = (0..self.labels.len() as u32).collect();
        order.sort_by_key(text_of);
        let mut ranks = vec![0; order.len()];
        let mut distinct = Vec::new();
        for same in order.chunk_by(|one, next| text_of(one) == text_of(next)) {
            same.iter().for_each(|index| ranks[*index as usize] = distinct.len() as u32);
            distinct.push(self.labels[same[0] as usize].clone());
        }
        self.labels = distinct;
        for family in self.families.values_mut() {
            let mut series = Vec::from(std::mem::take(&mut family.series));
            series.iter_mut().for_each(|(labels, _)| *labels = ranks[*labels as usize]);
            series.sort_by_key(|(labels, _)| *labels);
            series.dedup_by(|later, kept| {
                let is_same = later.0 == kept.0;
                if is_same && (!family.is_counter || later.1 > kept.1) {
                    kept.1 = later.1;
                }
                is_same
            });
            family.series = series.into();
        }
    }
}

impl Iterator for SeriesPage {
    type Item = String;

    fn next(&mut self) -> Option<String> {
        let mut part = String::new();
        while part.len() < CHUNK_BYTES
            && let Some(mut first) = self.families.first_entry()
        {
            let name = *first.key();
            let family = first.get_mut();
            part.push_str(&std::mem::take(&mut family.head));
            while part.len() < CHUNK_BYTES
                && let Some((labels, value)) = family.series.pop_front()
            {
                part.extend([name, part_of(&self.text, &self.labels[labels as usize])]);
                write_value(&mut part, value);
            }
            if family.series.is_empty() {
                part.push('\n');
                first.remove();
            }
        }
        (!part.is_empty()).then_some(part)
    }
}

impl SeriesFamily {
    fn of(metric: &Metric) -> SeriesFamily {
        let is_counter = match metric.kind {
            MetricKind::Counter => true,
            MetricKind::Gauge => false,
            MetricKind::Histogram => unreachable!("{} is written by `histogram`", metric.name),
        };
        let mut head = String::new();
        write_help_line(&mut head, metric.name, None, None, metric.help);
        write_type_line(&mut head, metric.name, None, None, if is_counter { "counter" } else { "gauge" });
        SeriesFamily { head, is_counter, series: VecDeque::new() }
    }
}

fn part_of<'a>(text: &'a str, range: &Range<u32>) -> &'a str {
    &text[range.start as usize..range.end as usize]
}

/// Ends a line with its value. Printing an integer is several times faster.
fn write_value(text: &mut String, value: f64) {
    let _ = if value == value as i64 as f64 { writeln!(text, " {}", value as i64) } else { writeln!(text, " {value}") };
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

    fn render(set_all: &mut dyn FnMut()) -> String {
        let page = collect(set_all);
        let bytes = page.text_bytes();
        let text = page.collect::<String>();
        assert_eq!(bytes, text.len());
        text
    }

    #[test]
    fn a_page_of_many_parts_has_every_line_once() {
        let groups: Vec<_> = (0..10_000).map(|number| format!("group-{number:05}")).collect();
        let page = render(&mut || {
            for group in groups.iter().rev() {
                set(&table::GROUP_LAG_SUM, &[group, "t"], 7.0);
                set(&table::GROUP_OFFSET_SUM, &[group, "t"], 7.0);
            }
        });
        assert!(page.len() > 4 * CHUNK_BYTES && page.lines().filter(|line| line.starts_with('#')).count() == 4);
        for name in [table::GROUP_LAG_SUM.name, table::GROUP_OFFSET_SUM.name] {
            let expected = groups.iter().map(|group| format!(r#"{{consumergroup="{group}",topic="t"}} 7"#));
            assert!(page.lines().filter_map(|line| line.strip_prefix(name)).eq(expected), "{name}");
        }
    }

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
