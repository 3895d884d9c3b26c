//! Conditions on the key, the value and the headers of a record. Pure.
//!
//! Invariants: a test takes time linear in the bytes that it examines. A value that cannot be compared does not match,
//! and the reason is kept for the caller to report.

use std::cell::OnceCell;
use std::cmp::Ordering;

use regex::bytes::{Regex, RegexBuilder};

use super::json_text::{any_at, any_variant_matches, union_branch, unquoted};
use super::operand::{ComparedValue, Operand, TypeMismatch, inside_quotes};
use crate::error::ToolError;
use ottla_base::ids::WallMillis;
use ottla_records::Header;
use ottla_schemas::Framed;

const POINTER_DEPTH_MAX: usize = 32;
const COMPILED_BYTES_MAX: usize = 512 << 10;
/// Each operator with the name of its test, and whether the test is negated. Longer operators come before their
/// prefixes.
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

/// One `--where` condition, such as `amount > 100`.
#[derive(Clone, Debug)]
pub struct RecordCondition {
    place: ConditionTarget,
    test: FilterPredicate,
    is_negated: bool,
}

#[derive(Clone, Debug)]
enum ConditionTarget {
    /// The key or the value, with the path of a field in it. An empty path means the whole key or value.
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
pub enum FilterPredicate {
    Finds(Regex),
    Equals(Operand),
    /// Matches if the comparison gives either of the two orderings.
    Compares(Operand, [Ordering; 2]),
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

    /// The value of the header that names the schema of this part.
    pub(super) fn schema_header(self, headers: &[Header]) -> Option<&[u8]> {
        headers.iter().rfind(|header| header.key == Framed::HEADERS[self as usize])?.value.as_deref()
    }

    /// This part's `data` with its schema ID, which is in a header or in a prefix; `None` if it has no schema ID.
    pub fn framed<'a>(self, data: &'a [u8], headers: &'a [Header]) -> Option<Framed<'a>> {
        let header = self.schema_header(headers);
        // Checking the magic byte first avoids allocating an error for every record without a schema.
        if header.is_some() || matches!(data.first(), Some(0 | 1)) { Framed::parse(data, header).ok() } else { None }
    }
}

impl FilterPredicate {
    /// Parses a test. `test` is empty for "contains", or is `regex`, `equals`, `lt`, `le`, `gt` or `ge`. Relative times
    /// are based on `now_ms`.
    pub fn parse(test: &str, text: &str, now_ms: WallMillis) -> Result<FilterPredicate, ToolError> {
        use Ordering::{Equal, Greater, Less};
        let finds = |pattern: &str, ignores_case| {
            let mut builder = RegexBuilder::new(pattern);
            match builder.case_insensitive(ignores_case).size_limit(COMPILED_BYTES_MAX).nest_limit(32).build() {
                Ok(compiled) => Ok(FilterPredicate::Finds(compiled)),
                Err(regex::Error::Syntax(why)) => {
                    let why = why.lines().last().unwrap_or_default().trim_start_matches("error: ");
                    Err(format!("invalid regular expression: {why}").into())
                }
                Err(_) => Err(
                    "the compiled regex is too large. Use smaller repetition counts, or replace Unicode classes such \
                     as \\d with ASCII ranges such as [0-9]"
                        .into(),
                ),
            }
        };
        let compares = |results| {
            let operand = Operand::parse(text, now_ms);
            operand.check_ordered()?;
            Ok(FilterPredicate::Compares(operand, results))
        };
        match test {
            "" => finds(&regex::escape(text), true),
            "regex" => finds(text, false),
            "equals" => Ok(FilterPredicate::Equals(Operand::parse(text, now_ms))),
            "lt" => compares([Less, Less]),
            "le" => compares([Less, Equal]),
            "gt" => compares([Greater, Greater]),
            "ge" => compares([Greater, Equal]),
            _ => Err("unknown operator".into()),
        }
    }

    /// Tests a whole key, value or header. If that is a JSON string, its quotes are optional.
    pub fn holds(&self, bytes: &[u8], mismatch: &OnceCell<TypeMismatch>) -> bool {
        let string = bytes.starts_with(b"\"").then(|| str::from_utf8(bytes).ok()).flatten().map(unquoted);
        let test = |bytes: &[u8]| self.matches_value(ComparedValue { bytes, is_json_number: false }, mismatch);
        match string {
            None => test(bytes),
            Some(string) if matches!(self, FilterPredicate::Compares(..)) => test(string.as_bytes()),
            Some(string) => test(string.as_bytes()) || test(bytes),
        }
    }

    /// Tests a JSON field. A union's branch name is skipped, so that its value is tested.
    pub fn matches_json(&self, json: &str, mismatch: &OnceCell<TypeMismatch>) -> bool {
        let json = union_branch(json).filter(|inner| !inner.starts_with(['{', '['])).unwrap_or(json);
        if matches!(self, FilterPredicate::Compares(..)) && (json == "null" || json.starts_with(['{', '['])) {
            return false;
        }
        let is_json_number = json.starts_with(|first: char| first == '-' || first.is_ascii_digit());
        self.matches_value(ComparedValue { bytes: unquoted(json).as_bytes(), is_json_number }, mismatch)
    }

    fn matches_value(&self, value: ComparedValue<'_>, mismatch: &OnceCell<TypeMismatch>) -> bool {
        let outcome = match self {
            FilterPredicate::Finds(pattern) => Ok(any_variant_matches(value.bytes, |bytes| pattern.is_match(bytes))),
            FilterPredicate::Equals(operand)
                if any_variant_matches(value.bytes, |bytes| bytes == operand.text().as_bytes()) =>
            {
                Ok(true)
            }
            FilterPredicate::Equals(operand) => operand.equals(value),
            FilterPredicate::Compares(operand, results) => operand.order(value).map(|order| results.contains(&order)),
        };
        outcome.unwrap_or_else(|found| {
            _ = mismatch.set(found);
            false
        })
    }
}

impl RecordCondition {
    /// Parses a condition. Relative times are based on `now_ms`.
    pub fn parse(text: &str, now_ms: WallMillis) -> Result<RecordCondition, ToolError> {
        let expected = "expected FIELD OPERATOR VALUE, such as 'amount > 100'. The operators are =, !=, <, \
                        <=, >, >=, ~, !~ and contains";
        // In a JSON pointer, a tilde before 0 or 1 is an escape.
        let masked = if text.starts_with('/') { text.replace("~0", "__").replace("~1", "__") } else { text.to_owned() };
        let found = OPERATORS.iter().filter_map(|row| Some((masked.find(row.0)?, row))).min_by_key(|(at, _)| *at);
        let (at, &(operator, test, is_negated)) = found.ok_or(expected)?;
        let field = text[..at].trim();
        let operand = text[at + operator.len()..].trim();
        let bare = inside_quotes(operand);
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
                ConditionTarget::Part(KeyOrValue::Value, json_pointer(field).ok_or("the JSON pointer is too long")?)
            }
            ("header" | "headers", name) if !name.is_empty() => ConditionTarget::Header(name.to_owned()),
            ("key", path) => ConditionTarget::Part(KeyOrValue::Key, steps(path)),
            ("value", path) => ConditionTarget::Part(KeyOrValue::Value, steps(path)),
            _ => ConditionTarget::Part(KeyOrValue::Value, steps(field)),
        };
        // Comparisons keep the quotes, because they affect how the operand is compared.
        let operand = bare.filter(|_| matches!(test, "" | "regex")).unwrap_or(operand);
        Ok(RecordCondition { place, test: FilterPredicate::parse(test, operand, now_ms)?, is_negated })
    }

    /// The part that the condition is about; `None` for a header.
    pub(super) fn part(&self) -> Option<KeyOrValue> {
        if let ConditionTarget::Part(part, _) = self.place { Some(part) } else { None }
    }

    /// The field or header that the condition is about, such as `the field amount`; `None` for a whole key or value.
    pub(super) fn field_name(&self) -> Option<String> {
        match &self.place {
            ConditionTarget::Header(name) => Some(format!("the header {name}")),
            ConditionTarget::Part(_, path) if path.is_empty() => None,
            ConditionTarget::Part(part, path) => Some(format!("the field {} in its {}", path.join("."), part.name())),
        }
    }

    /// True if a record has the field or header. The arguments are those of [`RecordCondition::holds`].
    pub(super) fn finds_field(&self, bytes: Option<&[u8]>, headers: &[Header]) -> bool {
        match &self.place {
            ConditionTarget::Header(name) => headers.iter().any(|header| header.key == *name),
            ConditionTarget::Part(_, path) => {
                bytes.and_then(|bytes| str::from_utf8(bytes).ok()).is_some_and(|text| any_at(text, path, &|_| true))
            }
        }
    }

    /// Tests a record. `bytes` are those of [`RecordCondition::part`], as JSON if they have a schema. A missing field
    /// matches no test, and therefore matches every negated one.
    pub(super) fn holds(&self, bytes: Option<&[u8]>, headers: &[Header]) -> Result<bool, TypeMismatch> {
        let mismatch = OnceCell::new();
        let is_null = |value: &str| value == "null" && !matches!(self.test, FilterPredicate::Equals(_));
        let matches_value = |value: &str| !is_null(value) && self.test.matches_json(value, &mismatch);
        let is_hit = match (&self.place, bytes) {
            (ConditionTarget::Header(name), _) => {
                let mut named = headers.iter().filter(|header| header.key == *name);
                named.any(|header| self.test.holds(header.value.as_deref().unwrap_or_default(), &mismatch))
            }
            (ConditionTarget::Part(_, path), None) => path.is_empty() && matches_value("null"),
            (ConditionTarget::Part(_, path), Some(bytes)) if path.is_empty() => self.test.holds(bytes, &mismatch),
            (ConditionTarget::Part(_, path), Some(bytes)) => {
                str::from_utf8(bytes).is_ok_and(|text| any_at(text, path, &matches_value))
            }
        };
        // `status != ok` is true of the number 500. Whether `amount != 99,50` is true of 99.5 is unknown.
        let is_certain = is_hit || self.is_negated && matches!(&self.test, FilterPredicate::Equals(it) if it.is_word());
        match mismatch.into_inner() {
            Some(mismatch) if !is_certain => Err(mismatch),
            _ => Ok(is_hit != self.is_negated),
        }
    }
}

/// The path segments of a field name such as `customer.id`, or of a JSON pointer such as `/customer/id`.
pub fn field_path(name: &str) -> Option<Vec<String>> {
    match name {
        "" => None,
        _ if name.starts_with('/') => json_pointer(name),
        _ => Some(name.split('.').map(str::to_owned).collect()).filter(|path: &Vec<_>| path.len() <= POINTER_DEPTH_MAX),
    }
}

/// The path segments of a JSON pointer such as `/items/0`.
fn json_pointer(text: &str) -> Option<Vec<String>> {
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
            let condition = RecordCondition::parse(text, 0).unwrap();
            let bytes = condition.part().map(|part| if part == KeyOrValue::Key { "\"k-1\"" } else { value }.as_bytes());
            assert_eq!(condition.holds(bytes, &headers), Ok(expected), "{text}");
        }
    }

    /// Tests `x OPERATOR OPERAND` on `{"x":JSON}`, at 2026-02-05T20:00:00Z.
    fn check(json: &str, comparison: &str) -> Result<bool, String> {
        let condition = RecordCondition::parse(&format!("x {comparison}"), 1_770_321_600_000)?;
        condition.holds(Some(format!(r#"{{"x":{json}}}"#).as_bytes()), &[]).map_err(|why| why.to_string())
    }

    #[test]
    fn numbers_and_times_are_read_as_they_are_printed() {
        let at = r#""2026-02-05T19:14:00Z""#;
        for (json, holding, failing) in [
            ("12.5", "< 1,000", "> 1,000"),
            ("-1000.5", "= -1,000.50", "!= -1,000.50"),
            ("9223372036854775807", "> 9,223,372,036,854,775,806", "= 9223372036854775806"),
            (r#""12.50""#, "= 12.5", "= '12.5'"),
            (r#""1000""#, "= 1,000", "= 1e3"),
            (r#""1,250.00""#, "> 200", "< 200"),
            (r#""01234""#, "!= 1234", "= a1234"),
            (r#""123""#, "< 'abc'", "= 12-3"),
            ("500", "!= ok", "= null"),
            ("true", "= True", "!= True"),
            ("false", "= FALSE", "= 'False'"),
            ("1234", "= '1234'", "= '01234'"),
            (at, "= 2026-02-05", "!= 2026-02-05"),
            (at, "<= 2026-02-05", "> 2026-02-05"),
            (at, "> 2026-02-04", "= 2026-02-05 00:00"),
            (r#""2024-02-29T23:59:59.999999999Z""#, "= 2024-02", "> 2024-02"),
            (r#""2026-03-01T00:00:00Z""#, "> 2026-02", "= 2026-02-28"),
            ("1770318840000", "= 2026-02-05", "> 2026-02"),
            ("1770318840000", "> 2026", "< 2026-01-01"),
            (at, "> -1h", "> -45m"),
            (at, "< now", "> 45 min 1 s ago"),
            (at, "= 2026-02-05 19:14:00.000", "> 2026-02-05 19:14"),
            (at, "= 1770318840", "> @1770318840000"),
            (at, "< 2026-02-05 19:15 UTC", "< 2026-02-05 20:14 +01:00"),
            (r#""2026-02-05T19:14:00.000001""#, "> 2026-02-05 19:14:00", "> +1h"),
            (r#""1959-12-31""#, "< 1960-01-01", "> -1h"),
            (r#""19:14:00.250""#, "> 9:00", "= 19:14"),
            ("1770318840", "= 2026-02-05 19:14", "< -1h"),
            ("1770318840.5", "> 2026-02-05 19:14", "> 2026-02-06"),
            ("1770318840000", "> -1h", "> -45m"),
            (r#""1770318840000000""#, "= 2026-02-05T19:14:00Z", "< 2026-02"),
            ("1770318840000000001", "> 2026-02-05 19:14", "!= 2026-02-05 19:14:00.000000001"),
            (r#"{"name":"M\u00fcller \"\ud83d\ude00\" a\/b"}"#, r#"contains MÜLLER "😀" a/b"#, "!~ M.ller"),
            (r#"["\\u00fc"]"#, "contains u00fc", "contains ü"),
        ] {
            assert_eq!([check(json, holding), check(json, failing)], [Ok(true), Ok(false)], "{json}");
        }
    }

    #[test]
    fn what_cannot_be_compared_gets_a_message() {
        for (json, comparison, expected) in [
            ("5000", "< 99,50", "the number 99,50 is ambiguous"),
            ("5000", "< 0,500", "ambiguous"),
            ("5000", "< 1.000,50", "ambiguous"),
            ("5000", "< 1 000", "ambiguous"),
            ("5000", "< '99,50'", "with the number 5000"),
            ("99.5", "= 99,50", "with the number 99.5"),
            (r#""99.50""#, "!= 99,50", "with the number 99.50"),
            (r#""12.50""#, "> $100", "with the number 12.50"),
            ("12.5", "> -1h", "with the number 12.5"),
            (r#""2026-02-05""#, "> 2026-02-30", "not a valid time"),
            (r#""2026-02-05""#, "< 'yesterday'", "with the time 2026-02-05"),
            (r#""2026-02-05""#, "> 20260101", "with the time"),
            (r#""2026-02-05""#, "= 05.02.2026", "with the time"),
            (r#""Feb 5, 2026""#, "> -1h", "with the text"),
            (r#""ABCD-1""#, "> 1000", "with the text"),
        ] {
            let why = check(json, comparison).unwrap_err();
            assert!(why.contains(expected), "{json} {comparison}: {why}");
        }
    }

    #[test]
    fn what_would_silently_match_nothing_is_rejected() {
        for text in ["amount", "> 1", "a =", "a <> 1", "a => 1", "a = 1 and b = 2", "a = 'x' OR a = 'y'", "a ~ ("] {
            assert!(RecordCondition::parse(text, 0).is_err(), "{text}");
        }
    }
}
