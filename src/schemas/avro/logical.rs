//! Avro's logical types, and the text form of dates and times.
//!
//! Invariant: a number that has no text form, such as a date after the year 9999, stays a number.

use prost_types::Timestamp;

use super::defaults::logical_keys;
use super::types::AvroNode;
use crate::decimal::DIGITS_MAX;
use crate::json::Json;
use crate::terms::TIMESTAMP_SECONDS;

const DAY_SECONDS: i64 = 86_400;
const SECOND_NANOS: i64 = 1_000_000_000;

/// A logical type that has a readable form.
#[derive(Clone, Copy)]
pub(super) enum AvroLogical {
    Decimal {
        precision: usize,
        scale: i64,
    },
    /// Each value has its own scale.
    BigDecimal,
    Uuid,
    Temporal(AvroTemporal),
}

/// The date or time that an integer represents. Every variant except the first holds the number of units per second.
#[derive(Clone, Copy)]
pub(super) enum AvroTemporal {
    Date,
    TimeOfDay(i64),
    Instant(i64),
    LocalTimestamp(i64),
}

impl AvroLogical {
    /// An invalid logical type is ignored, as the specification requires.
    pub fn of(node: &AvroNode) -> Option<AvroLogical> {
        logical_keys(node).first()?;
        let get = |key: &str| node.attributes.iter().find(|(name, _)| name == key).map(|(_, value)| value);
        let name = get("logicalType")?.as_str()?;
        let (kind, unit) = name.rsplit_once('-').unwrap_or((name, ""));
        let per_second = match unit {
            "millis" => 1000,
            "micros" => 1_000_000,
            _ => SECOND_NANOS,
        };
        Some(match kind {
            "decimal" => {
                let precision = usize::try_from(get("precision")?.as_i64()?).ok()?.min(DIGITS_MAX);
                let scale = get("scale").and_then(Json::as_i64).unwrap_or(0);
                (scale <= DIGITS_MAX as i64).then_some(AvroLogical::Decimal { precision, scale })?
            }
            "big" => AvroLogical::BigDecimal,
            "uuid" => AvroLogical::Uuid,
            "date" => AvroLogical::Temporal(AvroTemporal::Date),
            "time" => AvroLogical::Temporal(AvroTemporal::TimeOfDay(per_second)),
            "timestamp" => AvroLogical::Temporal(AvroTemporal::Instant(per_second)),
            "local-timestamp" => AvroLogical::Temporal(AvroTemporal::LocalTimestamp(per_second)),
            _ => return None,
        })
    }
}

impl AvroTemporal {
    /// The RFC 3339 text of `number`.
    pub fn text(self, number: i64) -> Option<String> {
        let (seconds, nanos) = match self {
            AvroTemporal::Date => (number.checked_mul(DAY_SECONDS)?, 0),
            AvroTemporal::TimeOfDay(units) | AvroTemporal::Instant(units) | AvroTemporal::LocalTimestamp(units) => {
                (number.div_euclid(units), number.rem_euclid(units) * (SECOND_NANOS / units))
            }
        };
        let mut text =
            TIMESTAMP_SECONDS.contains(&seconds).then(|| Timestamp { seconds, nanos: nanos as i32 }.to_string())?;
        match self {
            AvroTemporal::Date => text.truncate(10),
            AvroTemporal::TimeOfDay(_) => text = text.strip_prefix("1970-01-01T")?.strip_suffix('Z')?.to_owned(),
            AvroTemporal::Instant(_) => {}
            AvroTemporal::LocalTimestamp(_) => _ = text.pop(),
        }
        Some(text)
    }

    /// The reverse of [`AvroTemporal::text`]. Rejects a missing or superfluous time zone, and digits that would be
    /// lost.
    pub fn number(self, text: &str) -> Option<i64> {
        // The library's parser handles only short ASCII strings.
        let text = Some(text).filter(|text| text.is_ascii() && text.len() <= 40)?;
        let has_zone = text.get(10..).is_some_and(|time| time.contains(['Z', 'z', '+', '-']));
        let whole = match self {
            AvroTemporal::Date if text.len() == 10 => format!("{text}T00:00:00Z"),
            AvroTemporal::TimeOfDay(_) if !text.contains(['Z', 'z', '+', '-']) => format!("1970-01-01T{text}Z"),
            AvroTemporal::Instant(_) if has_zone => text.to_owned(),
            AvroTemporal::LocalTimestamp(_) if !has_zone => format!("{text}Z"),
            _ => return None,
        };
        let is_plain = whole.as_bytes()[..4.min(whole.len())].iter().all(u8::is_ascii_digit);
        let fraction = whole.split_once('.').map_or("", |(_, rest)| rest);
        if !is_plain || fraction.bytes().take_while(u8::is_ascii_digit).count() > 9 {
            return None;
        }
        let Timestamp { seconds, nanos } = whole.parse().ok()?;
        match self {
            AvroTemporal::Date => Some(seconds / DAY_SECONDS),
            AvroTemporal::TimeOfDay(units) | AvroTemporal::Instant(units) | AvroTemporal::LocalTimestamp(units) => {
                let unit_nanos = i128::from(SECOND_NANOS / units);
                let all_nanos = i128::from(seconds) * i128::from(SECOND_NANOS) + i128::from(nanos);
                (all_nanos % unit_nanos == 0).then(|| (all_nanos / unit_nanos).try_into().ok())?
            }
        }
    }

    /// Describes the expected format, for error messages.
    pub fn expected(self) -> String {
        let (what, units) = match self {
            AvroTemporal::Date => return "a date such as \"2026-02-05\"".into(),
            AvroTemporal::TimeOfDay(units) => ("a time of day such as \"19:14:00\"", units),
            AvroTemporal::Instant(units) => ("a timestamp with a time zone, such as \"2026-02-05T19:14:00Z\"", units),
            AvroTemporal::LocalTimestamp(units) => {
                ("a timestamp without a time zone, such as \"2026-02-05T19:14:00\"", units)
            }
        };
        format!("{what}, with at most {} decimal places", units.ilog10())
    }

    /// The value at `seconds` since the epoch.
    pub fn at(self, seconds: i64) -> i64 {
        match self {
            AvroTemporal::Date => seconds / DAY_SECONDS,
            AvroTemporal::TimeOfDay(units) => seconds % DAY_SECONDS * units,
            AvroTemporal::Instant(units) | AvroTemporal::LocalTimestamp(units) => seconds.saturating_mul(units),
        }
    }
}
