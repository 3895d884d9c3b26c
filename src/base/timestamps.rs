//! Parsing and formatting of record timestamps (RFC 3339), from 1970 to 9999. Pure.

use std::ops::Range;

use time::{Date, Month, UtcDateTime};

use crate::ids::WallMillis;

/// Up to the first day of the year 10000.
const SUPPORTED_RANGE: Range<WallMillis> = 0..253_402_300_800_000;

/// Parses a time such as `2026-02-05T19:14:42.5+01:00`, or seconds since 1970 such as `1770315282.5`, as Jackson does.
/// The result is truncated to milliseconds.
pub fn parse_timestamp(text: &str) -> Option<WallMillis> {
    let found = if text.contains(':') { parse_date_time(text) } else { milliseconds(text) };
    found.filter(|ms| SUPPORTED_RANGE.contains(ms))
}

/// Formats a timestamp in UTC, as Java's `Instant` does: milliseconds appear only if they are not zero.
pub fn timestamp_text(ms: WallMillis) -> String {
    let limit = if ms < 0 { UtcDateTime::MIN } else { UtcDateTime::MAX };
    let time = UtcDateTime::from_unix_timestamp(ms.div_euclid(1000)).unwrap_or(limit);
    let (year, month, day) = time.to_calendar_date();
    let (hour, minute, second) = time.as_hms();
    let month = u8::from(month);
    let millis = ms.rem_euclid(1000);
    let fraction = if millis == 0 { String::new() } else { format!(".{millis:03}") };
    format!("{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}{fraction}Z")
}

fn parse_date_time(text: &str) -> Option<WallMillis> {
    let (date, rest) = text.split_once(['T', 't'])?;
    let (time, zone) = rest.split_at(rest.find(['Z', 'z', '+', '-'])?);
    let [year, month, day] = split_three(date, '-')?;
    let [hour, minute, second] = split_three(time, ':')?;
    let month = Month::try_from(digits(month, 1..13)? as u8).ok()?;
    let date = Date::from_calendar_date(digits(year, 0..10_000)? as i32, month, digits(day, 1..32)? as u8).ok()?;
    let minutes = digits(hour, 0..24)? * 60 + digits(minute, 0..60)? - parse_zone_minutes(zone)?;
    Some(
        date.midnight().as_utc().unix_timestamp() * 1000
            + minutes * 60_000
            + milliseconds(second).filter(|ms| *ms < 61_000)?,
    )
}

/// Parses a UTC offset into minutes: `Z`, `+01:30`, `+0130` or `+01`.
fn parse_zone_minutes(zone: &str) -> Option<i64> {
    let (sign, rest) = zone.split_at_checked(1)?;
    if sign.eq_ignore_ascii_case("z") {
        return rest.is_empty().then_some(0);
    }
    let (hours, minutes) = rest.split_at_checked(2)?;
    let minutes = if minutes.is_empty() { 0 } else { digits(minutes.strip_prefix(':').unwrap_or(minutes), 0..60)? };
    Some((digits(hours, 0..24)? * 60 + minutes) * if sign == "-" { -1 } else { 1 })
}

/// Parses seconds, with an optional fraction, into milliseconds.
fn milliseconds(seconds: &str) -> Option<i64> {
    let (whole, fraction) = seconds.split_once('.').unwrap_or((seconds, "0"));
    let is_decimal = !fraction.is_empty() && fraction.bytes().all(|byte| byte.is_ascii_digit());
    let thousandths = digits(&format!("{fraction:0<3.3}"), 0..1000).filter(|_| is_decimal)?;
    Some(digits(whole, 0..SUPPORTED_RANGE.end / 1000)? * 1000 + thousandths)
}

fn split_three(text: &str, separator: char) -> Option<[&str; 3]> {
    let mut parts = text.splitn(3, separator);
    Some([parts.next()?, parts.next()?, parts.next()?])
}

fn digits(text: &str, range: Range<i64>) -> Option<i64> {
    text.parse().ok().filter(|number| range.contains(number) && text.bytes().all(|byte| byte.is_ascii_digit()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_MS: i64 = 86_400_000;

    #[test]
    fn known_times_are_read_and_written() {
        for (text, ms) in [
            ("1970-01-01T00:00:00Z", 0),
            ("2000-02-29T23:59:59.007Z", 951_868_799_007),
            ("2100-03-01T00:00:00Z", 4_107_542_400_000),
            ("9999-12-31T23:59:59.999Z", SUPPORTED_RANGE.end - 1),
        ] {
            assert_eq!((parse_timestamp(text), timestamp_text(ms).as_str()), (Some(ms), text));
        }
        assert!((0..200_000).map(|day| day * DAY_MS).all(|ms| parse_timestamp(&timestamp_text(ms)) == Some(ms)));
    }

    #[test]
    fn zones_fractions_and_seconds_are_understood() {
        for text in
            ["1970-01-01T01:30:01.5+01:30", "1969-12-31t23:00:01.500999-0100", "1970-01-01T02:00:01.50+02", "1.5"]
        {
            assert_eq!(parse_timestamp(text), Some(1500), "{text}");
        }
    }

    #[test]
    fn other_text_is_refused() {
        for text in [
            "",
            "-1",
            "1e3",
            "1.",
            "1.500x",
            "1770315282000",
            "2026-02-05",
            "2026-02-05T19:14:42",
            "2026-02-29T00:00:00Z",
            "2026-01-01T24:00:00Z",
            "2026-01-01T00:00:00Z1",
            "2026-01-01T00:00:00+1é",
            "1969-12-31T23:59:59Z",
        ] {
            assert_eq!(parse_timestamp(text), None, "{text}");
        }
    }
}
