//! Interprets a field or an operand as a number or a time. Pure.
//!
//! Invariants: no number is converted to a float. A time without a zone is in UTC.

use std::cmp::Ordering;

use ottla_base::timestamps::parse_timestamp;

pub(super) const NANOS_PER_MS: i128 = 1_000_000;
const NANOS_PER_DAY: i128 = 86_400_000 * NANOS_PER_MS;
const TIME_BYTES_MAX: usize = 80;
/// The calendar repeats after 400 years, which have 146,097 days.
const MS_PER_2000_YEARS: i64 = 5 * 146_097 * 86_400_000;

/// The typed value that a text represents.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum TypedValue {
    Number(ExactNumber),
    /// Nanoseconds since 1970.
    Time(i128),
    /// Nanoseconds since midnight.
    TimeOfDay(i128),
    Text,
}

/// A decimal number of any length: 0.`digits` × 10^`exponent`, where no digit at either end is 0.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct ExactNumber {
    sign: i8,
    exponent: i64,
    digits: Vec<u8>,
}

impl TypedValue {
    pub fn of(text: &str) -> TypedValue {
        let text = text.trim_ascii();
        if !text.starts_with(|first: char| first.is_ascii_digit() || "+-.".contains(first)) {
            return TypedValue::Text;
        }
        let number = ExactNumber::parse(text).map(TypedValue::Number);
        let time = || time_nanos(text).map(TypedValue::Time);
        let time_of_day = || time_of_day_nanos(text).map(TypedValue::TimeOfDay);
        number.or_else(time).or_else(time_of_day).unwrap_or(TypedValue::Text)
    }
}

impl ExactNumber {
    /// Reads `-12.50`, `1e3` or `1,000.5`. A comma must be a thousands separator.
    fn parse(text: &str) -> Option<ExactNumber> {
        let sign = if text.starts_with('-') { -1 } else { 1 };
        let text = text.strip_prefix(['-', '+']).unwrap_or(text);
        let (mantissa, power) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        if let Some((first, groups)) = whole.split_once(',')
            && (!(1..=3).contains(&first.len()) || first.starts_with('0') || groups.split(',').any(|it| it.len() != 3))
        {
            return None;
        }
        let all = whole.bytes().filter(|byte| *byte != b',').chain(fraction.bytes());
        let power = i64::from(power.parse::<i32>().ok()?);
        if whole.len() + fraction.len() == 0 || !all.clone().all(|digit| digit.is_ascii_digit()) {
            return None;
        }
        let mut digits: Vec<u8> = all.skip_while(|digit| *digit == b'0').collect();
        let exponent = digits.len() as i64 - fraction.len() as i64 + power;
        digits.truncate(digits.iter().rposition(|digit| *digit != b'0').map_or(0, |last| last + 1));
        Some(match digits.is_empty() {
            true => ExactNumber { sign: 0, exponent: 0, digits },
            false => ExactNumber { sign, exponent, digits },
        })
    }

    pub fn compare(&self, other: &ExactNumber) -> Ordering {
        if self.sign < 0 && other.sign < 0 { other.cmp(self) } else { self.cmp(other) }
    }

    /// Converts a Unix time in seconds, milliseconds, microseconds or nanoseconds to nanoseconds. From 1973 to 2286,
    /// the number of digits identifies the unit. Any other number, except 0, is not treated as a time.
    pub fn unix_nanos(&self) -> Option<i128> {
        let digit_count = match (self.sign, self.exponent) {
            (0, _) => 0,
            (1, 9 | 12 | 15 | 18) => 18,
            (1, 10 | 13 | 16 | 19) => 19,
            _ => return None,
        };
        let digits = self.digits.iter().chain(std::iter::repeat(&b'0')).take(digit_count);
        Some(digits.fold(0, |sum, digit| sum * 10 + i128::from(digit - b'0')))
    }
}

/// True if the text begins with four digits and a hyphen.
pub(super) fn starts_with_year(text: &str) -> bool {
    text.as_bytes().get(..5).is_some_and(|front| front[..4].iter().all(u8::is_ascii_digit) && front[4] == b'-')
}

/// Parses `2026-02-05 19:14:00.250 +01:00`, with a space or a T before the time. Everything after the month is
/// optional.
pub(super) fn time_nanos(text: &str) -> Option<i128> {
    if text.len() > TIME_BYTES_MAX || !starts_with_year(text) {
        return None;
    }
    // Java's ZonedDateTime ends with the name of its zone.
    let text = text.split_once('[').map_or(text, |(time, _)| time);
    let (date, time) = text.split_once(['T', 't', ' ']).unwrap_or((text, "00"));
    let day = match date.len() {
        7 => "-01",
        10 => "",
        _ => return None,
    };
    let time = time.replace("UTC", "").replace(' ', "");
    let (clock, zone) = time.find(['Z', 'z', '+', '-']).map_or((&*time, "Z"), |at| time.split_at(at));
    let missing = [":00:00", ":00", ""].get(clock.matches(':').count())?;
    // `parse_timestamp` begins at 1970, and a date of birth can be earlier.
    let year: i64 = date[..4].parse().ok()?;
    let shifts = i64::from(year < 2000);
    let shifted = format!("{}{}{day}T{clock}{missing}{zone}", year + shifts * 2000, &date[4..]);
    let ms = parse_timestamp(&shifted)? - shifts * MS_PER_2000_YEARS;
    let finer = clock.split_once('.').and_then(|(_, fraction)| fraction.get(3..)).unwrap_or_default();
    Some(i128::from(ms) * NANOS_PER_MS + format!("{finer:0<6.6}").parse::<i128>().ok()?)
}

/// The last nanosecond of a day such as `2026-02-05`, or of a month such as `2026-02`.
pub(super) fn period_end_nanos(text: &str) -> Option<i128> {
    let last_day = match text.len() {
        7 => (28..=31).rev().find_map(|day| time_nanos(&format!("{text}-{day}"))),
        10 if !text.contains(['T', 't', ' ']) => time_nanos(text),
        _ => None,
    };
    Some(last_day? + NANOS_PER_DAY - 1)
}

fn time_of_day_nanos(text: &str) -> Option<i128> {
    let is_clock = text.len() <= TIME_BYTES_MAX && text.split(':').nth(1).is_some_and(|minutes| minutes.len() == 2);
    time_nanos(&is_clock.then(|| format!("1970-01-01T{text}"))?)
}
