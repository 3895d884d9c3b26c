//! A place in a partition, as people write it. Pure.

use ottla_base::ids::{Offset, WallMillis};
use ottla_base::timestamps::parse_timestamp;

const UNITS: [(&str, i64); 7] =
    [("ms", 1), ("s", 1000), ("m", 60_000), ("min", 60_000), ("h", 3_600_000), ("d", 86_400_000), ("w", 604_800_000)];

/// Where a range of records begins or ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LogPosition {
    Start,
    End,
    Offset(Offset),
    /// The first record with this timestamp or a later one; the end if there is none.
    Time(WallMillis),
}

impl LogPosition {
    /// Reads `start`, `end`, an offset, a time of RFC 3339, a date (its midnight in UTC), a span before `now_ms` such
    /// as `-2h`, or `@` and milliseconds since 1970. The error says what is expected, and does not quote the text.
    pub fn parse(text: &str, now_ms: WallMillis) -> Result<LogPosition, String> {
        let text = text.trim();
        let number = |text: &str| text.parse::<i64>().ok().filter(|number| *number >= 0);
        let found = match text {
            "start" | "beginning" | "earliest" => Some(LogPosition::Start),
            "end" | "latest" => Some(LogPosition::End),
            _ => number(text).map(LogPosition::Offset),
        };
        let time = || match text.split_at_checked(1)? {
            ("-", span) => Some(now_ms.saturating_sub(parse_span_ms(span)?).max(0)),
            ("@", ms) => number(ms),
            _ if text.contains(':') => {
                let (time, is_utc) = text.strip_suffix(" UTC").map_or((text, text.contains(' ')), |time| (time, true));
                let time = time.replacen(' ', "T", 1);
                // The console prints times in UTC, with a blank and without a zone.
                parse_timestamp(&time).or_else(|| parse_timestamp(&format!("{time}Z")).filter(|_| is_utc))
            }
            _ => parse_timestamp(&format!("{text}T00:00:00Z")),
        };
        found.or_else(|| time().map(LogPosition::Time)).ok_or_else(|| {
            "expected start, end, an offset, a relative time such as -2h, or a time with a time zone such as \
             2026-02-05T19:14:00Z"
                .into()
        })
    }
}

/// The milliseconds of `500ms`, `10s`, `5m`, `1h30m`, `2d` or `1w`, and of `1,200 d 5 h` as Ottla prints it.
pub fn parse_span_ms(text: &str) -> Option<i64> {
    let is_grouped = |group: &str| group.bytes().take_while(u8::is_ascii_digit).count() == 3;
    let ungrouped = text.split(',').skip(1).all(is_grouped).then(|| text.replace(',', ""))?;
    let (mut text, mut sum_ms) = (ungrouped.trim(), 0i64);
    loop {
        let (count, rest) = text.split_at(text.find(|c: char| !c.is_ascii_digit())?);
        let (unit, rest) = rest.split_at(rest.find(|c: char| c.is_ascii_digit()).unwrap_or(rest.len()));
        let (_, unit_ms) = UNITS.iter().find(|(name, _)| *name == unit.trim())?;
        sum_ms = sum_ms.checked_add(count.parse::<i64>().ok()?.checked_mul(*unit_ms)?)?;
        if rest.is_empty() {
            return Some(sum_ms);
        }
        text = rest;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_offsets_times_and_spans() {
        let parse = |text| LogPosition::parse(text, 10_000_000).ok();
        assert_eq!(parse("9223372036854775807"), Some(LogPosition::Offset(i64::MAX)));
        assert_eq!([parse("start"), parse(" end")], [Some(LogPosition::Start), Some(LogPosition::End)]);
        for (text, ms) in [
            ("-1h30m", 4_600_000),
            ("-9w", 0),
            ("@17", 17),
            ("1970-01-02", 86_400_000),
            ("1970-01-01T01:00:01+01:00", 1000),
            ("1970-01-01 00:00:02Z", 2000),
        ] {
            assert_eq!(parse(text), Some(LogPosition::Time(ms)), "{text}");
        }
        for text in ["", "-5", "2h", "-h", "-1h5", "é", "1.5", "2026-02-05T19:14:00", "-99999999999999999w"] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
