//! Setting values: their types, their constraints, and how Kafka prints them.
//!
//! Invariants: pure. Text is trimmed as in Java. Error messages match Kafka's (`ConfigDef`), because tools print them.

use std::fmt;

/// The type of a setting, with the number that DescribeConfigs gives it (KIP-569).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(i8)]
pub enum SettingType {
    Boolean = 1,
    String = 2,
    Int = 3,
    Short = 4,
    Long = 5,
    Double = 6,
    List = 7,
    Class = 8,
    Password = 9,
}

impl SettingType {
    /// Kafka's name for the type, in upper case.
    pub const fn name(self) -> &'static str {
        match self {
            SettingType::Boolean => "BOOLEAN",
            SettingType::String => "STRING",
            SettingType::Int => "INT",
            SettingType::Short => "SHORT",
            SettingType::Long => "LONG",
            SettingType::Double => "DOUBLE",
            SettingType::List => "LIST",
            SettingType::Class => "CLASS",
            SettingType::Password => "PASSWORD",
        }
    }

    /// The number on the wire.
    pub const fn code(self) -> i8 {
        self as i8
    }

    /// Parses `text`; the error is the reason alone.
    pub fn parse(self, text: &str) -> Result<SettingValue, String> {
        let text = trim(text);
        let value = match self {
            SettingType::Boolean if text.eq_ignore_ascii_case("true") => Some(SettingValue::Boolean(true)),
            SettingType::Boolean if text.eq_ignore_ascii_case("false") => Some(SettingValue::Boolean(false)),
            SettingType::Boolean => return Err("Expected value to be either true or false".into()),
            SettingType::Int => text.parse::<i32>().ok().map(|number| SettingValue::Whole(number.into())),
            SettingType::Short => text.parse::<i16>().ok().map(|number| SettingValue::Whole(number.into())),
            SettingType::Long => text.parse::<i64>().ok().map(SettingValue::Whole),
            SettingType::Double => parse_double(text).map(SettingValue::Real),
            SettingType::List => Some(SettingValue::List(split_list(text))),
            SettingType::String | SettingType::Class | SettingType::Password => {
                Some(SettingValue::Text(text.to_owned()))
            }
        };
        value.ok_or_else(|| format!("Not a number of type {}", self.name()))
    }
}

/// A parsed value. `Display` prints it as Kafka does.
#[derive(Clone, PartialEq, Debug)]
pub enum SettingValue {
    Boolean(bool),
    /// An int, a short or a long, within the range of its type.
    Whole(i64),
    Real(f64),
    /// A string, a class name or a password.
    Text(String),
    List(Vec<String>),
}

impl fmt::Display for SettingValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SettingValue::Boolean(value) => write!(f, "{value}"),
            SettingValue::Whole(value) => write!(f, "{value}"),
            SettingValue::Real(value) => f.write_str(&format_double(*value)),
            SettingValue::Text(value) => f.write_str(value),
            SettingValue::List(values) => f.write_str(&values.join(",")),
        }
    }
}

/// A constraint on a value, in addition to its type.
#[derive(Clone, Copy)]
pub enum Valid {
    Any,
    /// A number not below this.
    AtLeast(i64),
    /// A number not below the first and not above the second.
    Between(i64, i64),
    /// A real number from 0 to 1.
    Ratio,
    OneOf(&'static [&'static str]),
    /// One of these, ignoring case.
    OneOfAnyCase(&'static [&'static str]),
    /// A list. Duplicates are ignored, here and in the list variants below.
    Distinct,
    DistinctNonEmpty,
    /// A list of some of these.
    ListOf(&'static [&'static str]),
    NonEmptyListOf(&'static [&'static str]),
    /// A custom validator, which receives the key's name and returns the complete error message.
    Custom {
        check: fn(&str, &SettingValue) -> Result<(), String>,
        allowed: &'static str,
    },
}

impl Valid {
    /// Validates a value of the key `name`. The error is Kafka's complete message.
    pub fn check(&self, name: &str, value: &SettingValue) -> Result<(), String> {
        match (self, value) {
            (Valid::AtLeast(least), SettingValue::Whole(number)) => check_range(name, *number, *least, i64::MAX),
            (Valid::Between(least, most), SettingValue::Whole(number)) => check_range(name, *number, *least, *most),
            (Valid::Ratio, SettingValue::Real(share)) if *share > 1.0 => {
                Err(invalid(name, value, "Value must be no more than 1"))
            }
            (Valid::Ratio, SettingValue::Real(share)) if *share < 0.0 || share.is_nan() => {
                Err(invalid(name, value, "Value must be at least 0"))
            }
            (Valid::OneOf(allowed), SettingValue::Text(text)) => check_one_of(name, text, allowed),
            (Valid::OneOfAnyCase(allowed), SettingValue::Text(text)) => {
                let found = allowed.iter().any(|word| word.eq_ignore_ascii_case(text));
                let why = || format!("String must be one of (case insensitive): {}", allowed.join(", "));
                if found { Ok(()) } else { Err(invalid(name, value, &why())) }
            }
            (Valid::Distinct, SettingValue::List(items)) => check_list(name, items, &[], true),
            (Valid::DistinctNonEmpty, SettingValue::List(items)) => check_list(name, items, &[], false),
            (Valid::ListOf(allowed), SettingValue::List(items)) => check_list(name, items, allowed, true),
            (Valid::NonEmptyListOf(allowed), SettingValue::List(items)) => check_list(name, items, allowed, false),
            (Valid::Custom { check, .. }, value) => check(name, value),
            _ => Ok(()),
        }
    }

    /// The value without the duplicates that Kafka drops from a list (`ConfigDef.parseValue`).
    pub fn distinct(&self, value: SettingValue) -> SettingValue {
        match (self, value) {
            (
                Valid::Distinct | Valid::DistinctNonEmpty | Valid::ListOf(_) | Valid::NonEmptyListOf(_),
                SettingValue::List(items),
            ) => {
                let mut kept: Vec<String> = Vec::with_capacity(items.len());
                for item in items {
                    if !kept.contains(&item) {
                        kept.push(item);
                    }
                }
                SettingValue::List(kept)
            }
            (_, value) => value,
        }
    }

    /// What is allowed, as Kafka's documentation writes it; empty if everything is.
    pub fn allowed(&self) -> String {
        match self {
            Valid::Any | Valid::Distinct => String::new(),
            Valid::AtLeast(least) => format!("[{least},...]"),
            Valid::Between(least, most) => format!("[{least},...,{most}]"),
            Valid::Ratio => "[0,...,1]".into(),
            Valid::OneOf(allowed)
            | Valid::OneOfAnyCase(allowed)
            | Valid::ListOf(allowed)
            | Valid::NonEmptyListOf(allowed) => format!("[{}]", allowed.join(", ")),
            Valid::DistinctNonEmpty => "not empty".into(),
            Valid::Custom { allowed, .. } => (*allowed).to_owned(),
        }
    }
}

/// Formats Kafka's message for a rejected value.
pub fn invalid(name: &str, value: &dyn fmt::Display, why: &str) -> String {
    format!("Invalid value {value} for configuration {name}: {why}")
}

fn check_range(name: &str, number: i64, least: i64, most: i64) -> Result<(), String> {
    if number < least {
        return Err(invalid(name, &number, &format!("Value must be at least {least}")));
    }
    if number > most {
        return Err(invalid(name, &number, &format!("Value must be no more than {most}")));
    }
    Ok(())
}

fn check_one_of(name: &str, text: &str, allowed: &[&str]) -> Result<(), String> {
    if allowed.contains(&text) {
        return Ok(());
    }
    Err(invalid(name, &text, &format!("String must be one of: {}", allowed.join(", "))))
}

/// Validates a list. If `allowed` is empty, every entry is allowed.
fn check_list(name: &str, items: &[String], allowed: &[&str], may_be_empty: bool) -> Result<(), String> {
    if items.is_empty() && !may_be_empty {
        let words = format!("[{}]", allowed.join(", "));
        let include = if allowed.is_empty() { "any non-empty value" } else { words.as_str() };
        return Err(format!("Configuration '{name}' must not be empty. Valid values include: {include}"));
    }
    for item in items {
        if item.is_empty() {
            return Err(format!("Configuration '{name}' values must not be empty."));
        }
        if !allowed.is_empty() {
            check_one_of(name, item, allowed)?;
        }
    }
    Ok(())
}

/// Java's `String.trim`: strips all characters up to and including the space character from both ends.
pub fn trim(text: &str) -> &str {
    text.trim_matches(|c: char| c <= ' ')
}

fn split_list(text: &str) -> Vec<String> {
    if text.is_empty() {
        return Vec::new();
    }
    text.split(',').map(|item| trim(item).to_owned()).collect()
}

/// Java's `Double.parseDouble`, without its hexadecimal form.
fn parse_double(text: &str) -> Option<f64> {
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    if unsigned == "NaN" || unsigned == "Infinity" {
        return text.parse().ok();
    }
    let digits = text.strip_suffix(['d', 'D', 'f', 'F']).unwrap_or(text);
    // Rust also parses `inf` and `nan`, which Java rejects.
    let plain = digits.bytes().all(|b| b.is_ascii_digit() || matches!(b, b'+' | b'-' | b'.' | b'e' | b'E'));
    if plain { digits.parse().ok() } else { None }
}

/// Java's `Double.toString`: plain from 0.001 to 10 million, otherwise one digit, a point, and `E`.
fn format_double(value: f64) -> String {
    if value.is_nan() {
        return "NaN".into();
    }
    if value.is_infinite() {
        return if value > 0.0 { "Infinity".into() } else { "-Infinity".into() };
    }
    let size = value.abs();
    if size == 0.0 || (1e-3..1e7).contains(&size) {
        return format!("{value:?}");
    }
    let text = format!("{value:e}");
    let (digits, exponent) = text.split_once('e').unwrap_or((text.as_str(), "0"));
    let point = if digits.contains('.') { "" } else { ".0" };
    format!("{digits}{point}E{exponent}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_parse_as_in_java() {
        assert_eq!(SettingType::Int.parse(" 42 "), Ok(SettingValue::Whole(42)));
        assert_eq!(SettingType::Int.parse("2147483648"), Err("Not a number of type INT".into()));
        assert_eq!(SettingType::Short.parse("40000"), Err("Not a number of type SHORT".into()));
        assert_eq!(SettingType::Long.parse(""), Err("Not a number of type LONG".into()));
        assert_eq!(SettingType::Boolean.parse("TRUE"), Ok(SettingValue::Boolean(true)));
        assert_eq!(SettingType::Boolean.parse("yes"), Err("Expected value to be either true or false".into()));
        assert_eq!(SettingType::Double.parse("1e3"), Ok(SettingValue::Real(1000.0)));
        assert_eq!(SettingType::Double.parse("0.5f"), Ok(SettingValue::Real(0.5)));
        assert!(SettingType::Double.parse("inf").is_err());
        assert!(SettingType::Double.parse("").is_err());
    }

    #[test]
    fn values_print_as_in_java() {
        let print = |kind: SettingType, text: &str| kind.parse(text).map(|value| value.to_string());
        assert_eq!(print(SettingType::List, " a , b,c "), Ok("a,b,c".into()));
        assert_eq!(print(SettingType::List, " "), Ok(String::new()));
        for (text, printed) in [
            ("1", "1.0"),
            ("0.5", "0.5"),
            ("0.001", "0.001"),
            ("0.0001", "1.0E-4"),
            ("10000000", "1.0E7"),
            ("12345678.9", "1.23456789E7"),
            ("1.7976931348623157E308", "1.7976931348623157E308"),
            ("-0.0", "-0.0"),
        ] {
            assert_eq!(print(SettingType::Double, text), Ok(printed.to_owned()));
        }
    }

    #[track_caller]
    fn check(valid: Valid, kind: SettingType, text: &str, expected: Result<(), &str>) {
        let value = kind.parse(text).unwrap();
        assert_eq!(valid.check("key", &value), expected.map_err(str::to_owned));
    }

    #[test]
    fn refusals_are_worded_as_in_kafka() {
        check(Valid::AtLeast(1), SettingType::Int, "1", Ok(()));
        let low = "Invalid value 0 for configuration key: Value must be at least 1";
        check(Valid::AtLeast(1), SettingType::Int, "0", Err(low));
        let high = "Invalid value 18 for configuration key: Value must be no more than 17";
        check(Valid::Between(1, 17), SettingType::Int, "18", Err(high));
        check(Valid::Ratio, SettingType::Double, "1", Ok(()));
        let share = "Invalid value 1.5 for configuration key: Value must be no more than 1";
        check(Valid::Ratio, SettingType::Double, "1.5", Err(share));
        let word = "Invalid value c for configuration key: String must be one of: a, b";
        check(Valid::OneOf(&["a", "b"]), SettingType::String, "c", Err(word));
        check(Valid::OneOfAnyCase(&["a", "b"]), SettingType::String, "B", Ok(()));
    }

    #[test]
    fn lists_are_checked_word_by_word() {
        let policies = Valid::ListOf(&["compact", "delete"]);
        check(policies, SettingType::List, "", Ok(()));
        check(policies, SettingType::List, "delete,compact", Ok(()));
        let word = "Invalid value keep for configuration key: String must be one of: compact, delete";
        check(policies, SettingType::List, "delete,keep", Err(word));
        check(policies, SettingType::List, "delete,delete", Ok(()));
        check(Valid::Distinct, SettingType::List, "a,,b", Err("Configuration 'key' values must not be empty."));
        let none = "Configuration 'key' must not be empty. Valid values include: any non-empty value";
        check(Valid::DistinctNonEmpty, SettingType::List, "", Err(none));
    }

    #[test]
    fn repetitions_count_once_where_kafka_drops_them() {
        let printed = |valid: Valid| SettingType::List.parse("b,a, b").map(|value| valid.distinct(value).to_string());
        assert_eq!(printed(Valid::ListOf(&["a", "b"])), Ok("b,a".into()));
        assert_eq!(printed(Valid::Any), Ok("b,a,b".into()));
    }
}
