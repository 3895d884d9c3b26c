//! Reads the metrics of a push: the part of OpenTelemetry's `MetricsData` (metrics/v1, 1.3) that clients of Kafka send.
//!
//! Gauges, sums and histograms are read; exponential histograms and summaries are skipped.
//!
//! Invariants: at most [`POINTS_MAX`] points with [`LABELS_MAX`] labels each are kept. A repeated message is decoded
//! one element at a time and never collected, because an empty one takes two bytes of a push and a hundred of memory.
//! Pure.

use bytes::{Buf, Bytes};
use prost::encoding::{self, DecodeContext};
use prost::{Message, Oneof};

/// The maximum number of points read from one push; the rest are dropped.
const POINTS_MAX: usize = 10_000;
/// The maximum number of labels kept for one point.
const LABELS_MAX: usize = 16;
/// The maximum number of bytes kept of a name or a label.
const TEXT_BYTES_MAX: usize = 256;
/// The maximum number of buckets kept for one histogram.
const BUCKETS_MAX: usize = 64;

/// The numbers of the repeated fields, which the structs below leave out.
mod field {
    /// Of `MetricsData`.
    pub const RESOURCE_METRICS: u32 = 1;
    /// Of `ResourceMetrics`.
    pub const SCOPE_METRICS: u32 = 2;
    /// Of `ScopeMetrics`.
    pub const METRICS: u32 = 2;
    /// Of `Gauge`, `Sum` and `Histogram`.
    pub const DATA_POINTS: u32 = 1;
    /// Of `NumberDataPoint`.
    pub const NUMBER_ATTRIBUTES: u32 = 7;
    /// Of `HistogramDataPoint`.
    pub const HISTOGRAM_ATTRIBUTES: u32 = 9;
}

/// `AGGREGATION_TEMPORALITY_DELTA`.
const DELTA: i32 = 1;

/// The metric type of a data point.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum OtlpMetricKind {
    Gauge,
    /// A total. With `delta`, it covers only the time since the last push.
    Sum {
        delta: bool,
        monotonic: bool,
    },
}

/// One data point.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct Point {
    pub name: String,
    pub metric_kind: OtlpMetricKind,
    /// In the order in which they were received.
    pub labels: Vec<(String, String)>,
    pub value: f64,
}

/// `Metric`. Its data stays encoded, because it holds the repeated points.
#[derive(Message)]
struct OtlpMetric {
    #[prost(bytes = "bytes", tag = "1")]
    name: Bytes,
    #[prost(bytes = "bytes", tag = "5")]
    gauge: Bytes,
    #[prost(bytes = "bytes", tag = "7")]
    sum: Bytes,
    #[prost(bytes = "bytes", tag = "9")]
    histogram: Bytes,
}

/// `Sum` and `Histogram`.
#[derive(Message)]
struct OtlpAggregation {
    #[prost(int32, tag = "2")]
    aggregation_temporality: i32,
    #[prost(bool, tag = "3")]
    is_monotonic: bool,
}

/// `NumberDataPoint`.
#[derive(Message)]
struct OtlpNumberPoint {
    #[prost(oneof = "OtlpNumber", tags = "4, 6")]
    value: Option<OtlpNumber>,
}

#[derive(Oneof)]
enum OtlpNumber {
    #[prost(double, tag = "4")]
    Double(f64),
    #[prost(sfixed64, tag = "6")]
    Int(i64),
}

/// `HistogramDataPoint`. A bucket takes eight bytes both in a push and in memory.
#[derive(Message)]
struct OtlpHistogramPoint {
    #[prost(fixed64, tag = "4")]
    count: u64,
    #[prost(double, optional, tag = "5")]
    sum: Option<f64>,
    #[prost(fixed64, repeated, tag = "6")]
    bucket_counts: Vec<u64>,
    #[prost(double, repeated, tag = "7")]
    explicit_bounds: Vec<f64>,
}

/// `KeyValue`.
#[derive(Message)]
struct OtlpAttribute {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
    #[prost(message, optional, tag = "2")]
    value: Option<OtlpAnyValue>,
}

/// `AnyValue`, without arrays, maps and bytes: they become an empty label.
#[derive(Message)]
struct OtlpAnyValue {
    #[prost(oneof = "OtlpScalar", tags = "1, 2, 3, 4")]
    value: Option<OtlpScalar>,
}

#[derive(Oneof)]
enum OtlpScalar {
    #[prost(bytes = "bytes", tag = "1")]
    Text(Bytes),
    #[prost(bool, tag = "2")]
    Bool(bool),
    #[prost(int64, tag = "3")]
    Int(i64),
    #[prost(double, tag = "4")]
    Double(f64),
}

/// Every point of a push; `None` if the push is malformed.
pub(super) fn read(data: Bytes) -> Option<Vec<Point>> {
    let mut points = Vec::new();
    for_each(data, field::RESOURCE_METRICS, |resource| {
        for_each(resource, field::SCOPE_METRICS, |scope| {
            for_each(scope, field::METRICS, |metric| read_metric(metric, &mut points))
        })
    })?;
    Some(points)
}

fn read_metric(metric: Bytes, points: &mut Vec<Point>) -> Option<()> {
    let OtlpMetric { name, gauge, sum, histogram } = OtlpMetric::decode(metric).ok()?;
    let total = |data: &Bytes, is_histogram: bool| {
        let OtlpAggregation { aggregation_temporality, is_monotonic } = OtlpAggregation::decode(data.clone()).ok()?;
        Some(OtlpMetricKind::Sum { delta: aggregation_temporality == DELTA, monotonic: is_monotonic || is_histogram })
    };
    let mut reader = MetricReader { name: text(&name)?, metric_kind: OtlpMetricKind::Gauge, points };
    for_each(gauge, field::DATA_POINTS, |point| reader.read_number(point))?;
    reader.metric_kind = total(&sum, false)?;
    for_each(sum, field::DATA_POINTS, |point| reader.read_number(point))?;
    reader.metric_kind = total(&histogram, true)?;
    for_each(histogram, field::DATA_POINTS, |point| reader.read_histogram(point))
}

/// Reads the points of one metric.
struct MetricReader<'a> {
    name: String,
    metric_kind: OtlpMetricKind,
    points: &'a mut Vec<Point>,
}

impl MetricReader<'_> {
    fn read_number(&mut self, point: Bytes) -> Option<()> {
        let labels = labels(point.clone(), field::NUMBER_ATTRIBUTES)?;
        match OtlpNumberPoint::decode(point).ok()?.value {
            Some(OtlpNumber::Double(value)) => self.push("", labels, value),
            Some(OtlpNumber::Int(value)) => self.push("", labels, value as f64),
            None => {}
        }
        Some(())
    }

    /// Reads a histogram as its count, its sum, and the cumulative count for each bound.
    fn read_histogram(&mut self, point: Bytes) -> Option<()> {
        let labels = labels(point.clone(), field::HISTOGRAM_ATTRIBUTES)?;
        let OtlpHistogramPoint { count, sum, bucket_counts, explicit_bounds } = Message::decode(point).ok()?;
        if let Some(sum) = sum {
            self.push("_sum", labels.clone(), sum);
        }
        let up_to = |bound: String| [&labels[..], &[("le".to_owned(), bound)]].concat();
        let mut below = 0u64;
        for (bucket, bound) in bucket_counts.iter().zip(&explicit_bounds).take(BUCKETS_MAX) {
            below = below.saturating_add(*bucket);
            self.push("_bucket", up_to(bound.to_string()), below as f64);
        }
        if !explicit_bounds.is_empty() {
            self.push("_bucket", up_to("+Inf".to_owned()), count as f64);
        }
        self.push("_count", labels, count as f64);
        Some(())
    }

    fn push(&mut self, ending: &str, labels: Vec<(String, String)>, value: f64) {
        if self.points.len() < POINTS_MAX {
            self.points.push(Point {
                name: format!("{}{ending}", self.name),
                metric_kind: self.metric_kind,
                labels,
                value,
            });
        }
    }
}

/// The attributes of a point, which are in its repeated `field`.
fn labels(point: Bytes, field: u32) -> Option<Vec<(String, String)>> {
    let mut labels = Vec::new();
    for_each(point, field, |attribute| {
        let OtlpAttribute { key, value } = OtlpAttribute::decode(attribute).ok()?;
        let value = match value.and_then(|any| any.value) {
            Some(OtlpScalar::Text(bytes)) => text(&bytes)?,
            Some(OtlpScalar::Bool(flag)) => flag.to_string(),
            Some(OtlpScalar::Int(number)) => number.to_string(),
            Some(OtlpScalar::Double(number)) => number.to_string(),
            None => String::new(),
        };
        let key = text(&key)?;
        if labels.len() < LABELS_MAX {
            labels.push((key, value));
        }
        Some(())
    })?;
    Some(labels)
}

/// The first [`TEXT_BYTES_MAX`] bytes of a text; `None` if it is not UTF-8.
fn text(bytes: &[u8]) -> Option<String> {
    let text = std::str::from_utf8(bytes).ok()?;
    Some(text[..text.floor_char_boundary(TEXT_BYTES_MAX)].to_owned())
}

/// Passes each element of a repeated field to `visit`, without a copy. `None` if the message is malformed, or if
/// `visit` reports a malformed element.
fn for_each(mut message: Bytes, field: u32, mut visit: impl FnMut(Bytes) -> Option<()>) -> Option<()> {
    while message.has_remaining() {
        let (number, wire_type) = encoding::decode_key(&mut message).ok()?;
        if number == field {
            let mut element = Bytes::new();
            encoding::bytes::merge(wire_type, &mut element, &mut message, DecodeContext::default()).ok()?;
            visit(element)?;
        } else {
            encoding::skip_field(wire_type, number, &mut message, DecodeContext::default()).ok()?;
        }
    }
    Some(())
}

#[cfg(test)]
pub(super) mod tests {
    use proptest::prelude::*;

    use super::*;

    fn read(data: &[u8]) -> Option<Vec<Point>> {
        super::read(Bytes::copy_from_slice(data))
    }

    fn put_varint(mut value: u64, out: &mut Vec<u8>) {
        while value >= 0x80 {
            out.push(value as u8 | 0x80);
            value >>= 7;
        }
        out.push(value as u8);
    }

    fn message(field: u64, inner: &[u8]) -> Vec<u8> {
        let mut out = Vec::new();
        put_varint(field << 3 | 2, &mut out);
        put_varint(inner.len() as u64, &mut out);
        out.extend_from_slice(inner);
        out
    }

    fn fixed64_field(field: u64, bits: u64) -> Vec<u8> {
        let mut out = Vec::new();
        put_varint(field << 3 | 1, &mut out);
        out.extend_from_slice(&bits.to_le_bytes());
        out
    }

    fn flag(field: u64, value: u64) -> Vec<u8> {
        let mut out = Vec::new();
        put_varint(field << 3, &mut out);
        put_varint(value, &mut out);
        out
    }

    fn label(field: u64, key: &str, value: &str) -> Vec<u8> {
        message(field, &[message(1, key.as_bytes()), message(2, &message(1, value.as_bytes()))].concat())
    }

    fn push(metrics: &[Vec<u8>]) -> Vec<u8> {
        let metrics: Vec<u8> = metrics.iter().flat_map(|metric| message(2, metric)).collect();
        message(1, &message(2, &metrics))
    }

    /// A push with one delta sum of 5 and one gauge of 1.5.
    pub(crate) fn sample() -> Vec<u8> {
        let point = [label(7, "node", "1"), fixed64_field(6, 5)].concat();
        let sum = [
            message(1, b"org.apache.kafka.a.total"),
            message(7, &[message(1, &point), flag(2, 1), flag(3, 1)].concat()),
        ];
        let gauge = [message(1, b"org.apache.kafka.b"), message(5, &message(1, &fixed64_field(4, 1.5f64.to_bits())))];
        push(&[sum.concat(), gauge.concat()])
    }

    #[test]
    fn sums_and_gauges() {
        let points = read(&sample()).unwrap();
        let labels = vec![("node".to_owned(), "1".to_owned())];
        let sum = OtlpMetricKind::Sum { delta: true, monotonic: true };
        let expected = [
            Point { name: "org.apache.kafka.a.total".into(), metric_kind: sum, labels, value: 5.0 },
            Point { name: "org.apache.kafka.b".into(), metric_kind: OtlpMetricKind::Gauge, labels: vec![], value: 1.5 },
        ];
        assert_eq!(points, expected);
    }

    #[test]
    fn histograms_become_totals() {
        let counts: Vec<u8> = [1u64, 2, 3].iter().flat_map(|count| count.to_le_bytes()).collect();
        let bounds: Vec<u8> = [0.5f64, 2.0].iter().flat_map(|bound| bound.to_le_bytes()).collect();
        let point = [fixed64_field(4, 6), fixed64_field(5, 9.5f64.to_bits()), message(6, &counts), message(7, &bounds)]
            .concat();
        let metric = [message(1, b"h"), message(9, &[message(1, &point), flag(2, 2)].concat())].concat();
        let points = read(&push(&[metric])).unwrap();
        let shown: Vec<String> = points
            .iter()
            .map(|point| {
                let le: String = point.labels.iter().map(|(_, value)| format!("<={value}")).collect();
                format!("{}{le} {}", point.name, point.value)
            })
            .collect();
        assert_eq!(shown, ["h_sum 9.5", "h_bucket<=0.5 1", "h_bucket<=2 3", "h_bucket<=+Inf 6", "h_count 6"]);
    }

    #[test]
    fn malformed_message_is_rejected() {
        assert_eq!(read(&[]), Some(vec![]));
        for broken in [&[0x0a, 0xff][..], &[0x0a, 5, 1], &[0x0b], &[0x00, 0x00], &[0x80; 12]] {
            assert_eq!(read(broken), None, "{broken:?}");
        }
        let mut cut = sample();
        cut.truncate(cut.len() - 1);
        assert_eq!(read(&cut), None);
        let unknown = [push(&[]), flag(99, 1), fixed64_field(98, 0)].concat();
        assert_eq!(read(&unknown), Some(vec![]), "fields of a later version are skipped");
    }

    #[test]
    fn retained_data_is_bounded() {
        let point = message(1, &[label(7, "k", "v").repeat(40), fixed64_field(6, 1)].concat());
        let many: Vec<u8> = std::iter::repeat_n(point, POINTS_MAX + 5).flatten().collect();
        let points = read(&push(&[[message(1, "n".repeat(999).as_bytes()), message(5, &many)].concat()])).unwrap();
        assert_eq!(
            (points.len(), points[0].labels.len(), points[0].name.len()),
            (POINTS_MAX, LABELS_MAX, TEXT_BYTES_MAX)
        );
    }

    #[test]
    fn attributes_of_every_type_become_labels() {
        let attribute = |value: Vec<u8>| message(7, &[message(1, b"k"), message(2, &value)].concat());
        let values = [flag(2, 1), flag(3, -2i64 as u64), fixed64_field(4, 0.5f64.to_bits()), message(5, &[])];
        let point = [values.map(attribute).concat(), fixed64_field(6, 1)].concat();
        let points = read(&push(&[message(5, &message(1, &point))])).unwrap();
        let shown: Vec<&str> = points[0].labels.iter().map(|(_, value)| value.as_str()).collect();
        assert_eq!(shown, ["true", "-2", "0.5", ""]);
        assert_eq!(read(&push(&[message(1, &[0xff])])), None, "a name must be UTF-8");
    }

    #[test]
    fn buckets_are_bounded() {
        let many = vec![0; 8 * (BUCKETS_MAX + 9)];
        let point = [message(6, &many), message(7, &many)].concat();
        let points = read(&push(&[message(9, &message(1, &point))])).unwrap();
        assert_eq!(points.len(), BUCKETS_MAX + 2, "with +Inf and the count");
    }

    proptest! {
        #[test]
        fn reading_never_panics(
            edits in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..8),
            noise in prop::collection::vec(any::<u8>(), 0..200),
        ) {
            let mut spoiled = sample();
            for (place, byte) in edits {
                let place = place.index(spoiled.len());
                spoiled[place] = byte;
            }
            let _ = read(&spoiled);
            let _ = read(&noise);
        }
    }
}
