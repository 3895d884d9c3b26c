//! The parsers for times, durations and sizes. Pure.
//!
//! Invariant: each accepts what `ottla_base::phrases`, `ottla_base::timestamps` and the console print.

use ottla_base::ids::WallMillis;
use ottla_base::timestamps::parse_timestamp;

const TIME_UNITS: [(&str, i64); 7] =
    [("ms", 1), ("s", 1000), ("m", 60_000), ("min", 60_000), ("h", 3_600_000), ("d", 86_400_000), ("w", 604_800_000)];
const SIZE_PREFIXES: [&str; 6] = ["k", "m", "g", "t", "p", "e"];

/// A time in RFC 3339 format, a date, or a time as the console prints it: `2026-02-05 19:14:00`. The last two are in
/// UTC unless a zone follows the time.
pub fn parse_time(text: &str) -> Option<WallMillis> {
    let text = text.trim();
    if !text.contains(':') {
        return parse_timestamp(&format!("{text}T00:00:00Z"));
    }
    let Some((date, time)) = text.split_once(' ').filter(|(date, _)| !date.contains(':')) else {
        return parse_timestamp(&text.replace(" UTC", "Z"));
    };
    let time = format!("{date}T{}", time.replace("UTC", "").replace(' ', ""));
    parse_timestamp(&time).or_else(|| parse_timestamp(&format!("{time}Z")))
}

/// Parses a duration such as `500ms`, `10s`, `5m`, `1h30m`, `2d`, `1w` or `1,200 d 5 h` into milliseconds.
pub fn parse_duration_ms(text: &str) -> Option<i64> {
    let strip_separators = strip_separators(text)?;
    let mut text = strip_separators.trim();
    let mut sum_ms = 0i64;
    loop {
        let (count, rest) = text.split_at(text.find(|c: char| !c.is_ascii_digit())?);
        let (unit, rest) = rest.split_at(rest.find(|c: char| c.is_ascii_digit()).unwrap_or(rest.len()));
        let (_, unit_ms) = TIME_UNITS.iter().find(|(name, _)| *name == unit.trim())?;
        sum_ms = sum_ms.checked_add(count.parse::<i64>().ok()?.checked_mul(*unit_ms)?)?;
        if rest.is_empty() {
            return Some(sum_ms);
        }
        text = rest;
    }
}

/// Parses a size such as `50000`, `1,048,576 bytes`, `20MB`, `20Mi` or `1.5 GiB` into bytes, ignoring case. The result
/// is less than 2^63.
pub fn parse_size(text: &str) -> Option<i64> {
    let text = text.trim().to_ascii_lowercase();
    let (number, unit) =
        text.split_at(text.find(|c: char| !c.is_ascii_digit() && !".,".contains(c)).unwrap_or(text.len()));
    let prefix = unit.strip_suffix("bytes").or(unit.strip_suffix('b')).unwrap_or(unit).trim();
    if prefix.is_empty() && !number.contains('.') {
        return parse_count(number);
    }
    let (prefix, base) =
        prefix.strip_suffix('i').filter(|it| !it.is_empty()).map_or((prefix, 1000f64), |it| (it, 1024.0));
    let power = if prefix.is_empty() { 0 } else { SIZE_PREFIXES.iter().position(|known| *known == prefix)? + 1 };
    // A comma is rejected here, because `1,500 GB` is 1.5 GB in many countries.
    let bytes = (number.parse::<f64>().ok()? * base.powi(power as i32)).round();
    (bytes < i64::MAX as f64).then_some(bytes as i64)
}

/// Like [`parse_size`], but for bytes per second, with an optional `/s` suffix.
pub fn parse_size_per_second(text: &str) -> Option<i64> {
    parse_size(text.trim().to_ascii_lowercase().trim_end_matches("/s"))
}

/// Parses a non-negative integer, such as `1200` or `1,200`.
pub fn parse_count(text: &str) -> Option<i64> {
    strip_separators(text)?.parse().ok().filter(|count| *count >= 0)
}

/// The number that a broker expects for a duration or a size with a unit, such as `retention.ms=7d`. Any other value is
/// returned unchanged, for the broker to validate.
pub fn setting_value(key: &str, value: &str) -> String {
    let parse: fn(&str) -> Option<i64> = match key.rsplit('.').next() {
        Some("ms") => |text| parse_duration_ms(text).or_else(|| parse_count(text)),
        Some("bytes") => parse_size,
        Some("producer_byte_rate" | "consumer_byte_rate") => parse_size_per_second,
        _ => return value.to_owned(),
    };
    let number = match value.trim() {
        "no limit" if key.contains("retention") => Some(-1),
        // `ottla configs` prints `604800000 (7 d)`.
        text if text.ends_with(')') => text.split_once(" (").and_then(|(number, _)| number.parse().ok()),
        text if text.parse::<f64>().is_ok() => None,
        text => parse(text),
    };
    number.map_or_else(|| value.to_owned(), |number| number.to_string())
}

/// The text without thousands separators; `None` if a comma is not a valid separator.
fn strip_separators(text: &str) -> Option<String> {
    let is_group = |group: &str| group.bytes().take_while(u8::is_ascii_digit).count() == 3;
    text.split(',').skip(1).all(is_group).then(|| text.replace(',', ""))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_base::phrases::{byte_size, format_duration, grouped};
    use ottla_base::timestamps::timestamp_text;

    #[test]
    fn what_is_printed_can_be_parsed() {
        for ms in [0, 250, 42_000, 303_000, 608_400_000, 1200 * 86_400_000] {
            assert_eq!(parse_duration_ms(&format_duration(ms)), Some(ms));
            assert_eq!(parse_time(&timestamp_text(ms)), Some(ms));
            assert_eq!(parse_count(&grouped(ms)), Some(ms));
        }
        for bytes in [0, 1023, 1536, 120 << 30, 3 << 40, 1 << 50, 1 << 60] {
            assert_eq!(parse_size(&byte_size(bytes)), Some(bytes as i64));
        }
        for text in ["1970-01-01 01:00:00", "1970-01-01 01:00:00.000 UTC", "1970-01-01 02:00:00 +01:00"] {
            assert_eq!(parse_time(text), Some(3_600_000), "{text}");
        }
    }

    #[test]
    fn only_settings_with_a_unit_are_converted() {
        for (key, value, expected) in [
            ("retention.ms", "3 d", "259200000"),
            ("retention.ms", "3", "3"),
            ("retention.ms", "604800000 (7 d)", "604800000"),
            ("retention.ms", "soon", "soon"),
            ("retention.bytes", "no limit", "-1"),
            ("segment.bytes", "1.5 KiB", "1536"),
            ("segment.bytes", "1,500 GB", "1,500 GB"),
            ("segment.bytes", "1.5", "1.5"),
            ("producer_byte_rate", "2MB/s", "2000000"),
            ("ssl.key.password", "3d", "3d"),
        ] {
            assert_eq!(setting_value(key, value), expected, "{key}={value}");
        }
    }
}
