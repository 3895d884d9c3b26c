//! Conditions on the key, the value and the headers of a record. Pure.
//!
//! Invariants: a test takes time in proportion to the bytes that it looks at. Numbers are compared digit by digit.

use std::cmp::Ordering;

use regex::bytes::{Regex, RegexBuilder};

use super::json_text::{any_at, union_branch, unquoted};
use crate::quantities::parse_time;
use ottla_base::ids::WallMillis;
use ottla_records::Header;

const POINTER_DEPTH_MAX: usize = 32;
const COMPILED_BYTES_MAX: usize = 512 << 10;
/// Each with the name of its test, and whether that is negated. Longer ones come before their prefixes.
const OPERATORS: [(&str, &str, bool); 10] = [
    (" contains ", "", false),
    ("==", "equals", false),
    ("!=", "equals", true),
    ("!~", "regex", true),
    ("<=", "le", false),
    (">=", "ge", false),
    ("=", "equals", false),
    ("~", "regex", false),
    ("<", "lt", false),
    (">", "gt", false),
];

/// One `--where`, such as `amount > 100`.
#[derive(Clone, Debug)]
pub struct RecordCondition {
    place: ConditionPlace,
    test: FilterTest,
    is_negated: bool,
}

#[derive(Clone, Debug)]
enum ConditionPlace {
    /// With the path of a field, which is empty for the whole.
    Part(KeyOrValue, Vec<String>),
    Header(String),
}

/// The two parts of a record that may have a schema.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum KeyOrValue {
    Key,
    Value,
}

/// A test of some bytes, or of a JSON value.
#[derive(Clone, Debug)]
pub enum FilterTest {
    Finds(Regex),
    Equals(String),
    /// Of numbers if the text is one, else of bytes. It holds for either of the two results.
    Compares(String, [Ordering; 2]),
}

/// A decimal number of any length: 0.`digits` × 10^`exponent`, where no digit at either end is 0.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct ExactNumber {
    sign: i8,
    exponent: i64,
    digits: Vec<u8>,
}

impl KeyOrValue {
    pub const BOTH: [KeyOrValue; 2] = [KeyOrValue::Key, KeyOrValue::Value];

    pub fn name(self) -> &'static str {
        ["key", "value"][self as usize]
    }

    /// The subject of this part of a topic's records, by the default naming strategy.
    pub fn subject(self, topic: &str) -> String {
        format!("{topic}-{}", self.name())
    }

    pub fn label(self) -> &'static str {
        ["Key", "Value"][self as usize]
    }
}

impl FilterTest {
    /// `test` is empty for "contains", or `regex`, `equals`, `lt`, `le`, `gt` or `ge`.
    pub fn parse(test: &str, text: &str) -> Result<FilterTest, String> {
        use Ordering::{Equal, Greater, Less};
        let finds = |pattern: &str, ignores_case| {
            let mut builder = RegexBuilder::new(pattern);
            match builder.case_insensitive(ignores_case).size_limit(COMPILED_BYTES_MAX).nest_limit(32).build() {
                Ok(compiled) => Ok(FilterTest::Finds(compiled)),
                Err(regex::Error::Syntax(why)) => {
                    let why = why.lines().last().unwrap_or_default().trim_start_matches("error: ");
                    Err(format!("invalid regular expression: {why}"))
                }
                Err(_) => Err(
                    "the compiled regex is too large. Use smaller repetition counts, or replace Unicode classes such \
                     as \\d with ASCII ranges such as [0-9]"
                        .into(),
                ),
            }
        };
        let compares = |results| Ok(FilterTest::Compares(text.to_owned(), results));
        match test {
            "" => finds(&regex::escape(text), true),
            "regex" => finds(text, false),
            "equals" => Ok(FilterTest::Equals(text.to_owned())),
            "lt" => compares([Less, Less]),
            "le" => compares([Less, Equal]),
            "gt" => compares([Greater, Greater]),
            "ge" => compares([Greater, Equal]),
            _ => Err("unknown operator".into()),
        }
    }

    pub fn holds(&self, bytes: &[u8]) -> bool {
        match self {
            FilterTest::Finds(pattern) => pattern.is_match(bytes),
            FilterTest::Equals(text) => {
                bytes == text.as_bytes() || instant(text.as_bytes()).is_some_and(|it| instant(bytes) == Some(it))
            }
            FilterTest::Compares(text, results) => compare(bytes, text).is_some_and(|it| results.contains(&it)),
        }
    }

    /// In JSON, 1.0 equals 1, and the name of a union's branch does not hide its value.
    pub fn holds_for_json(&self, value: &str) -> bool {
        let value = union_branch(value).filter(|inner| !inner.starts_with(['{', '['])).unwrap_or(value);
        // As text, an object or an array would be greater than any word.
        !(matches!(self, FilterTest::Compares(..)) && value.starts_with(['{', '['])) && self.holds_for_plain(value)
    }

    fn holds_for_plain(&self, value: &str) -> bool {
        if let (FilterTest::Equals(text), Some(number)) = (self, ExactNumber::parse(value.as_bytes())) {
            return ExactNumber::parse(text.as_bytes()) == Some(number);
        }
        self.holds(unquoted(value).as_bytes())
    }
}

/// Numbers are compared with numbers, and times with times, years or milliseconds since 1970. The rest is text.
fn compare(bytes: &[u8], bound: &str) -> Option<Ordering> {
    let Some(number) = ExactNumber::parse(bound.as_bytes()) else {
        // As text, 19:14:00.250Z would come before 19:14:00Z.
        let instants = instant(bound.as_bytes()).and_then(|bound| Some(instant(bytes)?.cmp(&bound)));
        return Some(instants.unwrap_or_else(|| bytes.cmp(bound.as_bytes())));
    };
    if let Some(value) = ExactNumber::parse(bytes) {
        return Some(value.compare(&number));
    }
    let (at_ms, bound) = (parse_time(str::from_utf8(bytes).ok()?)?, bound.parse::<WallMillis>().ok()?);
    let year = bytes.get(..4).and_then(|digits| str::from_utf8(digits).ok()?.parse::<i64>().ok())?;
    Some(if (1000..10_000).contains(&bound) { year } else { at_ms }.cmp(&bound))
}

/// The milliseconds of a date with a time, and the further digits of its fraction.
fn instant(bytes: &[u8]) -> Option<(WallMillis, &str)> {
    let text = Some(bytes).filter(|bytes| bytes.get(4) == Some(&b'-') && bytes.contains(&b':'))?;
    let text = str::from_utf8(text).ok()?;
    let fraction = text.split_once('.').and_then(|(_, rest)| rest.split(|c: char| !c.is_ascii_digit()).next());
    Some((parse_time(text)?, fraction.and_then(|digits| digits.get(3..)).unwrap_or_default().trim_end_matches('0')))
}

impl ExactNumber {
    fn parse(text: &[u8]) -> Option<ExactNumber> {
        let text = str::from_utf8(text).ok()?;
        let (sign, text) = text.strip_prefix('-').map_or((1, text), |rest| (-1, rest));
        let (mantissa, power) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let (all, power) = (whole.bytes().chain(fraction.bytes()), i64::from(power.parse::<i32>().ok()?));
        if whole.len() + fraction.len() == 0 || !all.clone().all(|digit| digit.is_ascii_digit()) {
            return None;
        }
        let mut digits: Vec<u8> = all.skip_while(|digit| *digit == b'0').collect();
        let exponent = digits.len() as i64 - fraction.len() as i64 + power;
        digits.truncate(digits.iter().rposition(|digit| *digit != b'0').map_or(0, |last| last + 1));
        let (sign, exponent) = if digits.is_empty() { (0, 0) } else { (sign, exponent) };
        Some(ExactNumber { sign, exponent, digits })
    }

    fn compare(&self, other: &ExactNumber) -> Ordering {
        if self.sign < 0 && other.sign < 0 { other.cmp(self) } else { self.cmp(other) }
    }
}

impl RecordCondition {
    pub fn parse(text: &str) -> Result<RecordCondition, String> {
        let expected = "expected FIELD OPERATOR VALUE, such as 'amount > 100'. The operators are =, !=, <, \
                        <=, >, >=, ~, !~ and contains";
        // In a JSON pointer, a tilde before 0 or 1 is an escape.
        let masked = if text.starts_with('/') { text.replace("~0", "__").replace("~1", "__") } else { text.to_owned() };
        let found = OPERATORS.iter().filter_map(|row| Some((masked.find(row.0)?, row))).min_by_key(|(at, _)| *at);
        let (at, &(operator, test, is_negated)) = found.ok_or(expected)?;
        let (field, operand) = (text[..at].trim(), text[at + operator.len()..].trim());
        let bare = ['"', '\'']
            .into_iter()
            .find_map(|quote| operand.strip_prefix(quote)?.strip_suffix(quote).filter(|inner| !inner.contains(quote)));
        if field.is_empty() || bare.is_none() && (operand.is_empty() || operand.starts_with(['=', '<', '>', '~'])) {
            return Err(expected.into());
        }
        if bare.is_none() && operand.split(' ').any(|word| ["and", "or", "&&", "||"].contains(&&*word.to_lowercase())) {
            return Err(
                "the operators AND and OR are not supported. To require several conditions, repeat --where. If the \
                 word is part of the value, quote the value"
                    .into(),
            );
        }
        let steps = |path: &str| path.split('.').filter(|step| !step.is_empty()).map(str::to_owned).collect();
        let place = match field.split_once('.').unwrap_or((field, "")) {
            _ if field.starts_with('/') => {
                ConditionPlace::Part(KeyOrValue::Value, json_pointer(field).ok_or("the JSON pointer is too long")?)
            }
            ("header" | "headers", name) if !name.is_empty() => ConditionPlace::Header(name.to_owned()),
            ("key", path) => ConditionPlace::Part(KeyOrValue::Key, steps(path)),
            ("value", path) => ConditionPlace::Part(KeyOrValue::Value, steps(path)),
            _ => ConditionPlace::Part(KeyOrValue::Value, steps(field)),
        };
        Ok(RecordCondition { place, test: FilterTest::parse(test, bare.unwrap_or(operand))?, is_negated })
    }

    /// The part that the condition is about; `None` for a header.
    pub(super) fn part(&self) -> Option<KeyOrValue> {
        if let ConditionPlace::Part(part, _) = self.place { Some(part) } else { None }
    }

    /// The field or header that the condition is about, such as `the field amount`; `None` for a whole key or value.
    pub(super) fn field_name(&self) -> Option<String> {
        match &self.place {
            ConditionPlace::Header(name) => Some(format!("the header {name}")),
            ConditionPlace::Part(_, path) if path.is_empty() => None,
            ConditionPlace::Part(part, path) => Some(format!("the field {} in its {}", path.join("."), part.name())),
        }
    }

    /// True if a record has the field or header. The arguments are those of [`RecordCondition::holds`].
    pub(super) fn finds_field(&self, bytes: Option<&[u8]>, headers: &[Header]) -> bool {
        match &self.place {
            ConditionPlace::Header(name) => headers.iter().any(|header| header.key == *name),
            ConditionPlace::Part(_, path) => {
                bytes.and_then(|bytes| str::from_utf8(bytes).ok()).is_some_and(|text| any_at(text, path, &|_| true))
            }
        }
    }

    /// `bytes` are those of [`RecordCondition::part`], as JSON if they have a schema. What is missing matches no test,
    /// and so every negated one.
    pub(super) fn holds(&self, bytes: Option<&[u8]>, headers: &[Header]) -> bool {
        let is_null = |value: &str| value == "null" && !matches!(self.test, FilterTest::Equals(_));
        let holds_for = |value: &str| !is_null(value) && self.test.holds_for_json(value);
        let is_hit = match (&self.place, bytes.map(str::from_utf8)) {
            (ConditionPlace::Header(name), _) => {
                let mut named = headers.iter().filter(|header| header.key == *name);
                named.any(|header| self.test.holds(header.value.as_deref().unwrap_or_default()))
            }
            (ConditionPlace::Part(_, path), None) => path.is_empty() && holds_for("null"),
            (ConditionPlace::Part(_, path), Some(Ok(text))) if path.is_empty() => {
                self.test.holds(unquoted(text).as_bytes())
            }
            (ConditionPlace::Part(_, path), Some(Ok(text))) => any_at(text, path, &holds_for),
            (ConditionPlace::Part(_, path), Some(Err(_))) => {
                path.is_empty() && self.test.holds(bytes.unwrap_or_default())
            }
        };
        is_hit != self.is_negated
    }
}

/// The steps of a JSON pointer such as `/items/0`.
pub fn json_pointer(text: &str) -> Option<Vec<String>> {
    let path = text.strip_prefix('/').filter(|path| path.split('/').count() <= POINTER_DEPTH_MAX)?;
    Some(path.split('/').map(|key| key.replace("~1", "/").replace("~0", "~")).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_condition_holds_where_it_should() {
        let value = r#"{"amount":339.06,"day":"2026-02-05","note":"a = b","email":null,"a/b":[{"id":7}],
            "n":{"long":7},"at":"2026-02-05T19:14:00.250Z","fine":"2026-02-05T19:14:00.000500Z",
            "sku":"ABCD-1","price":{"EUR":5},"net":{"bytes":150.00},"code":{"string":"a"},
            "payment":{"com.x.Card":{"last4":1234}}}"#;
        let headers = [Header { key: "trace.id".into(), value: Some("17".into()) }];
        for (text, expected) in [
            ("amount>100", true),
            ("value.amount <= 339.059", false),
            ("amount == 339.060", true),
            ("day >= 2026-02", true),
            ("note = 'a = b'", true),
            ("note contains A", true),
            ("email = null", true),
            ("email > a", false),
            ("missing != 1", true),
            ("missing < 1", false),
            ("/a~1b/0/id = 7", true),
            ("n > 5", true),
            ("at > 2026-02-05T20:14:00+01:00", true),
            ("at = 2026-02-05T20:14:00.25+01:00", true),
            ("fine > 2026-02-05T19:14:00Z", true),
            ("fine = 2026-02-05T19:14:00Z", false),
            ("day >= 2026", true),
            ("day > 2026", false),
            ("at > 1770318840000", true),
            ("sku > 1000", false),
            ("price contains EUR", true),
            ("price > 1", false),
            ("net > 100", true),
            ("code contains ring", false),
            ("payment.last4 = 1234", true),
            ("/payment/com.x.Card/last4 = 1234", true),
            ("key = k-1", true),
            ("key !~ ^k", false),
            ("header.trace.id > 9", true),
        ] {
            let condition = RecordCondition::parse(text).unwrap();
            let bytes = condition.part().map(|part| if part == KeyOrValue::Key { "\"k-1\"" } else { value }.as_bytes());
            assert_eq!(condition.holds(bytes, &headers), expected, "{text}");
        }
    }

    #[test]
    fn what_would_silently_match_nothing_is_rejected() {
        for text in ["amount", "> 1", "a =", "a <> 1", "a => 1", "a = 1 and b = 2", "a = 'x' OR a = 'y'", "a ~ ("] {
            assert!(RecordCondition::parse(text).is_err(), "{text}");
        }
    }
}
