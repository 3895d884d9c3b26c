//! A position in a partition, as users specify it. Pure.

use crate::error::ToolError;
use crate::quantities::{parse_count, parse_duration_ms, parse_time};
use ottla_base::ids::{Offset, WallMillis};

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
    /// Parses `start`, `end`, an offset, an RFC 3339 time, a date (midnight UTC), a duration before `now_ms` such as
    /// `-2h`, or `@` followed by milliseconds since 1970. The error says what is expected, and does not quote the text.
    pub fn parse(text: &str, now_ms: WallMillis) -> Result<LogPosition, ToolError> {
        let text = text.trim();
        let found = match text {
            "start" | "beginning" | "earliest" => Some(LogPosition::Start),
            "end" | "latest" => Some(LogPosition::End),
            _ => parse_count(text).map(LogPosition::Offset),
        };
        let time = || match text.split_at_checked(1)? {
            ("-", span) => Some(now_ms.saturating_sub(parse_duration_ms(span)?).max(0)),
            ("@", ms) => parse_count(ms),
            _ => parse_time(text),
        };
        found.or_else(|| time().map(LogPosition::Time)).ok_or_else(|| {
            "expected start, end, an offset, a relative time such as -2h, or a time with a time zone such as \
             2026-02-05T19:14:00Z"
                .into()
        })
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
