//! The value that a condition compares with. Pure.
//!
//! Invariants: a number or a time is never ordered as text, unless the number is in a string and the operand is quoted.
//! What cannot be compared is a [`TypeMismatch`], which the caller reports.

use std::cmp::Ordering;
use std::fmt;

use super::scalar::{NANOS_PER_MS, TypedValue, period_end_nanos, starts_with_year, time_nanos};
use crate::quantities::{parse_count, parse_duration_ms};
use ottla_base::ids::WallMillis;

const NUMBER_EXAMPLES: &str = "a number such as 99.50 or 1,000";
const TIME_EXAMPLES: &str = "a time such as 2026-02-05 19:14:00 or -1h";
/// The maximum length of a value that a message quotes.
const QUOTED_CHARS_MAX: usize = 40;

/// The right side of `=`, `<` and the other comparisons.
#[derive(Clone, Debug)]
pub struct Operand {
    /// The operand as typed, including any quotes.
    typed: String,
    text: String,
    meaning: TypedValue,
    /// For a date or a month, its last nanosecond. The operand equals every time within the period.
    period_end: Option<i128>,
}

/// A value in a record.
#[derive(Clone, Copy)]
pub(super) struct ComparedValue<'a> {
    pub bytes: &'a [u8],
    /// False for a string, a key or a header, whose digits may also be an identifier.
    pub is_json_number: bool,
}

/// A value that cannot be compared with an operand. Displays as a sentence that includes the remedy.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TypeMismatch {
    operand: String,
    value: String,
    kind: ValueKind,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ValueKind {
    Number,
    NumberInText,
    Time,
    TimeOfDay,
    Text,
}

/// The text inside a pair of single or double quotes.
pub(super) fn inside_quotes(text: &str) -> Option<&str> {
    let inside = |quote| text.strip_prefix(quote)?.strip_suffix(quote).filter(|inner: &&str| !inner.contains(quote));
    ['"', '\''].into_iter().find_map(inside)
}

impl Operand {
    /// Parses an operand. A relative time, such as `-1h`, is based on `now_ms`.
    pub(super) fn parse(typed: &str, now_ms: WallMillis) -> Operand {
        let text = inside_quotes(typed).unwrap_or(typed);
        let meaning = match relative_time(text, now_ms) {
            Some(ms) => TypedValue::Time(i128::from(ms) * NANOS_PER_MS),
            None => TypedValue::of(text),
        };
        Operand {
            typed: typed.to_owned(),
            text: text.to_owned(),
            meaning,
            period_end: period_end_nanos(text.trim_ascii()),
        }
    }

    /// The operand without its quotes.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Rejects a malformed number or date, which would be ordered as text.
    pub(super) fn check_ordered(&self) -> Result<(), String> {
        let text = &self.text;
        let is_separator = |c: char| ",'’_".contains(c) || c.is_whitespace();
        let is_number_like = text.contains(is_separator)
            && text.contains(|c: char| c.is_ascii_digit())
            && text.trim_start_matches(['-', '+']).chars().all(|c| c.is_ascii_digit() || c == '.' || is_separator(c));
        let is_date_like = starts_with_year(text) && text.as_bytes().get(7) == Some(&b'-');
        let problem = match self.meaning {
            TypedValue::Text if self.is_quoted() => return Ok(()),
            TypedValue::Text if is_number_like => format!("the number {text} is ambiguous: write {NUMBER_EXAMPLES}"),
            TypedValue::Text if is_date_like => format!("{text} is not a valid time: write {TIME_EXAMPLES}"),
            _ => return Ok(()),
        };
        Err(format!("{problem}. To compare it as text, put it in quotes"))
    }

    /// True for text that is clearly not meant as a number or a time.
    pub(super) fn is_word(&self) -> bool {
        !self.text.starts_with(|first: char| first.is_ascii_digit() || "+-.@".contains(first))
    }

    /// How the value is ordered relative to the operand.
    pub(super) fn order(&self, value: ComparedValue<'_>) -> Result<Ordering, TypeMismatch> {
        if self.matches_text(value.bytes) {
            return Ok(Ordering::Equal);
        }
        let text = str::from_utf8(value.bytes).unwrap_or_default();
        let meaning = TypedValue::of(text);
        let as_text = || {
            let is_text = match (&meaning, &self.meaning) {
                (TypedValue::Text, TypedValue::Text) => true,
                // Text that starts with a date sorts by that date.
                (TypedValue::Text, TypedValue::Time(_)) if starts_with_year(text) && starts_with_year(&self.text) => {
                    true
                }
                (TypedValue::Text | TypedValue::Number(_), _) => self.is_quoted() && !value.is_json_number,
                _ => false,
            };
            is_text.then(|| value.bytes.cmp(self.text.as_bytes()))
        };
        self.compare_typed(text, &meaning).or_else(as_text).ok_or_else(|| self.mismatch(value, &meaning))
    }

    pub(super) fn equals(&self, value: ComparedValue<'_>) -> Result<bool, TypeMismatch> {
        // Python prints True and False.
        let is_boolean = matches!(value.bytes, b"true" | b"false");
        if self.matches_text(value.bytes) || is_boolean && value.bytes.eq_ignore_ascii_case(self.typed.as_bytes()) {
            return Ok(true);
        }
        let is_literal = ["null", "true", "false", ""].contains(&&*self.text);
        if is_literal {
            return Ok(false);
        }
        let text = str::from_utf8(value.bytes).unwrap_or_default();
        let meaning = TypedValue::of(text);
        match (&meaning, &self.meaning) {
            (TypedValue::Text, _) => return Ok(false),
            (TypedValue::Number(_), TypedValue::Number(_)) if self.is_quoted() && !is_plain_decimal(&self.text) => {
                return Ok(false);
            }
            (TypedValue::Number(_), _) if value.is_json_number => {}
            // The postal code 01234 is not 1234, and the hash 12e3 is not 12000.
            (TypedValue::Number(_), TypedValue::Number(_))
                if self.is_quoted() || !is_plain_decimal(text) || !is_plain_decimal(&self.text) =>
            {
                return Ok(false);
            }
            // Some identifiers consist only of digits, while others in the same field do not.
            (TypedValue::Number(_), TypedValue::Text) if self.check_ordered().is_ok() => return Ok(false),
            _ => {}
        }
        self.compare_typed(text, &meaning).map(Ordering::is_eq).ok_or_else(|| self.mismatch(value, &meaning))
    }

    fn is_quoted(&self) -> bool {
        self.typed.len() != self.text.len()
    }

    fn matches_text(&self, bytes: &[u8]) -> bool {
        bytes == self.text.as_bytes() || bytes == self.typed.as_bytes()
    }

    fn compare_typed(&self, text: &str, meaning: &TypedValue) -> Option<Ordering> {
        let order_time = |time: i128, start: i128| time.cmp(&time.min(self.period_end.unwrap_or(start)).max(start));
        match (meaning, &self.meaning) {
            (TypedValue::Number(value), TypedValue::Number(bound)) => Some(value.compare(bound)),
            (TypedValue::Time(value), TypedValue::Time(bound))
            | (TypedValue::TimeOfDay(value), TypedValue::TimeOfDay(bound)) => Some(order_time(*value, *bound)),
            (TypedValue::Number(value), TypedValue::Time(bound)) => Some(order_time(value.unix_nanos()?, *bound)),
            (TypedValue::Time(_), TypedValue::Number(_)) if time_nanos(&format!("{}-01", self.text)).is_some() => {
                Some(text.trim_ascii().get(..4)?.cmp(&self.text))
            }
            (TypedValue::Time(value), TypedValue::Number(bound)) => Some(value.cmp(&bound.unix_nanos()?)),
            _ => None,
        }
    }

    fn mismatch(&self, value: ComparedValue<'_>, meaning: &TypedValue) -> TypeMismatch {
        let kind = match meaning {
            TypedValue::Number(_) if value.is_json_number => ValueKind::Number,
            TypedValue::Number(_) => ValueKind::NumberInText,
            TypedValue::Time(_) => ValueKind::Time,
            TypedValue::TimeOfDay(_) => ValueKind::TimeOfDay,
            TypedValue::Text => ValueKind::Text,
        };
        let front = String::from_utf8_lossy(&value.bytes[..value.bytes.len().min(4 * QUOTED_CHARS_MAX)]);
        TypeMismatch { operand: self.text.clone(), value: front.chars().take(QUOTED_CHARS_MAX).collect(), kind }
    }
}

impl TypeMismatch {
    /// True if the value is neither a number nor a time.
    pub fn is_text(&self) -> bool {
        self.kind == ValueKind::Text
    }
}

impl fmt::Display for TypeMismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let TypeMismatch { operand, value, kind } = self;
        let quoting = "put the operand in quotes to compare it as text";
        write!(f, "cannot compare \"{operand}\" with the ")?;
        match kind {
            ValueKind::Number => write!(f, "number {value}. Write {NUMBER_EXAMPLES}"),
            ValueKind::NumberInText => write!(f, "number {value}. Write {NUMBER_EXAMPLES}, or {quoting}"),
            ValueKind::Time => write!(f, "time {value}. Write {TIME_EXAMPLES}"),
            ValueKind::TimeOfDay => write!(f, "time of day {value}. Write a time such as 19:14:00"),
            ValueKind::Text => write!(f, "text \"{value}\". If the field holds text, {quoting}"),
        }
    }
}

/// Reads `now`, `-1h`, `+30m`, `5 min ago`, or `@` and milliseconds since 1970.
fn relative_time(text: &str, now_ms: WallMillis) -> Option<WallMillis> {
    let text = text.trim();
    match text.split_at_checked(1)? {
        ("-", span) => now_ms.checked_sub(parse_duration_ms(span)?),
        ("+", span) => now_ms.checked_add(parse_duration_ms(span)?),
        ("@", ms) => parse_count(ms),
        _ if text == "now" => Some(now_ms),
        _ => now_ms.checked_sub(parse_duration_ms(text.strip_suffix(" ago")?)?),
    }
}

/// True for a number without leading zeros, a plus sign or an exponent.
fn is_plain_decimal(number: &str) -> bool {
    let unsigned = number.strip_prefix('-').unwrap_or(number);
    !matches!(unsigned.as_bytes(), [b'0', b'0'..=b'9', ..])
        && unsigned.bytes().all(|byte| byte.is_ascii_digit() || b".,".contains(&byte))
}
