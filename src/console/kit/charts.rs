//! Charts as SVG, with a scale and the latest values as text. `assets/charts.js` shows the values under the pointer.
//! Pure.
//!
//! Invariant: a line is broken where samples are missing, so that an unknown value never looks like a measured one.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::ops::Range;

use maud::{Markup, html};

use super::parts::Tone;
use ottla_base::ids::WallMillis;
use ottla_base::phrases::format_duration;

const WIDTH: f64 = 600.0;
const HEIGHT: f64 = 120.0;

/// One line of a chart.
pub(crate) struct ChartSeries<'a> {
    pub name: &'a str,
    /// In chronological order.
    pub points: Vec<(WallMillis, f64)>,
}

/// The time range of a chart, which ends now, and the normal interval between two points.
#[derive(Clone)]
pub(crate) struct TimeAxis {
    pub during: Range<WallMillis>,
    pub step_ms: i64,
}

/// How the values of a chart are formatted.
#[derive(Clone, Copy)]
pub(crate) struct ValueAxis {
    pub unit: fn(f64) -> String,
    /// The factor between two prefixes of the unit: 1000, or 1024 for bytes.
    pub base: f64,
}

/// A card with up to three lines.
pub(crate) fn chart(
    title: &str,
    time: &TimeAxis,
    curves: &[ChartSeries<'_>],
    ValueAxis { unit, base }: ValueAxis,
) -> Markup {
    let peak = curves.iter().flat_map(|curve| &curve.points).map(|(_, value)| *value).fold(0.0, f64::max);
    let middle = round_up(peak / 2.0, base);
    let span_ms = (time.during.end - time.during.start).max(1);
    let place = |(at_ms, value): &(WallMillis, f64)| {
        let x = (at_ms - time.during.start) as f64 / span_ms as f64;
        (x.clamp(0.0, 1.0) * WIDTH, HEIGHT * (1.0 - value / (2.0 * middle)))
    };
    let ago = |ms: i64| {
        format_duration(if ms < 600_000 { ms.max(1000) / 1000 * 1000 } else { (ms + 30_000) / 60_000 * 60_000 })
    };
    let label = format!("{title}: peak {}. Use the arrow keys to read the values", unit(peak));
    html! {
        figure.card.chart {
            figcaption {
                h2 { (title) }
                @for (number, curve) in curves.iter().enumerate() {
                    @let latest = curve.points.last().filter(|(at_ms, _)| *at_ms >= time.during.end);
                    span class={ "legend line" (number) } data-name=(curve.name) {
                        (curve.name) " " strong { (latest.map_or("–".into(), |(_, value)| unit(*value))) }
                    }
                }
            }
            div.plot {
                div.scale { @for value in [2.0 * middle, middle, 0.0] { small { (unit(value)) } } }
                svg viewBox={ "0 0 " (WIDTH) " " (HEIGHT) } preserveAspectRatio="none" role="img" aria-label=(label)
                    tabindex="0" data-from=(time.during.start) data-to=(time.during.end) data-step=(time.step_ms)
                    data-values=(values_by_time(curves, unit)) {
                    path.grid d="M0 0H600M0 60H600M0 120H600" {}
                    @for (number, curve) in curves.iter().enumerate() {
                        g class={ "line" (number) } {
                            @for run in curve.points.chunk_by(|one, next| next.0 - one.0 < 2 * time.step_ms) {
                                @let points: Vec<_> = run.iter().map(place).collect();
                                @let (first, last) = (points[0].0, points[points.len() - 1].0);
                                path.area d=(format!("{}L{last:.1} {HEIGHT}H{first:.1}Z", line(&points))) {}
                                // The round cap of the empty segment makes a single point visible.
                                path.line d={ (line(&points)) "h0" } {}
                            }
                        }
                    }
                }
                div.axis { small { (ago(span_ms)) " ago" } small { (ago(span_ms / 2)) " ago" } small { "now" } }
            }
        }
    }
}

/// A bar filled to `fraction`, followed by text that states the same value.
pub(crate) fn meter(fraction: f64, tone: Tone, text: &str) -> Markup {
    let width = if fraction > 0.0 { (fraction * 100.0).clamp(1.5, 100.0) } else { 0.0 };
    html! {
        span class={ "meter " (tone.class()) } {
            svg aria-hidden="true" { rect width=(format!("{width:.1}%")) height="100%" {} }
            (text)
        }
    }
}

fn line(points: &[(f64, f64)]) -> String {
    points.iter().fold(String::new(), |mut path, (x, y)| {
        let _ = write!(path, "{}{x:.1} {y:.1}", if path.is_empty() { 'M' } else { 'L' });
        path
    })
}

/// The smallest of 1, 2, 5, 10, … 500 times a power of `base` that is at least `value`.
fn round_up(value: f64, base: f64) -> f64 {
    let scales = std::iter::successors(Some(1.0), |scale| Some(scale * base)).take(8);
    let mut steps =
        scales.flat_map(|scale| [1.0, 2.0, 5.0, 10.0, 20.0, 50.0, 100.0, 200.0, 500.0].map(|it| it * scale));
    steps.find(|step| *step >= value).unwrap_or(value)
}

/// JSON with a row for each time: the time, and the text of each curve's value.
fn values_by_time(curves: &[ChartSeries<'_>], unit: fn(f64) -> String) -> String {
    let mut rows: BTreeMap<WallMillis, Vec<String>> = BTreeMap::new();
    for (number, curve) in curves.iter().enumerate() {
        for (at_ms, value) in &curve.points {
            rows.entry(*at_ms).or_insert_with(|| vec!["–".into(); curves.len()])[number] = unit(*value);
        }
    }
    serde_json::to_string(&Vec::from_iter(rows)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_scale_has_round_numbers() {
        assert_eq!([0.0, 1.5, 320.0, 501.0].map(|value| round_up(value, 1000.0)), [1.0, 2.0, 500.0, 1000.0]);
        assert_eq!(round_up(1500.0, 1024.0), 2048.0);
    }

    #[test]
    fn missing_samples_break_the_line() {
        let curve = ChartSeries { name: "lag", points: [0, 10, 40, 50].map(|at_ms| (at_ms, 1.0)).into() };
        let values = ValueAxis { unit: |value| value.to_string(), base: 1000.0 };
        let shown = chart("Lag", &TimeAxis { during: 0..60, step_ms: 10 }, &[curve], values).into_string();
        assert_eq!(shown.matches(r#"<path class="line""#).count(), 2);
        assert!(shown.contains("<strong>–</strong>"), "the latest value is unknown");
    }
}
