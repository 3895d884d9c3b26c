//! The filter of a record search. A filter is data: a list of conditions, each with a part of the record and a test.
//! Pure.
//!
//! Invariants: a test takes time proportional to the number of bytes that it examines. Numbers are compared digit by
//! digit.

use std::cell::OnceCell;

use bytes::Bytes;
use regex::bytes::Regex;

use ottla_base::ids::WallMillis;
use ottla_records::Header;
use ottla_schemas::JsonStyle;
use ottla_tools::records::json_text::any_at;
use ottla_tools::records::{FilterPredicate, KeyOrValue, TypeMismatch, field_path};
use ottla_tools::redrive::DeadLetterOrigin;

const TEXT_BYTES_MAX: usize = 1024;
/// The parameter names of each condition: its text, where to search, the header or field name, and its operator.
pub(super) const CONDITIONS: [[&str; 4]; 5] = [
    ["q", "in", "name", "match"],
    ["q2", "in2", "name2", "match2"],
    ["q3", "in3", "name3", "match3"],
    ["q4", "in4", "name4", "match4"],
    ["q5", "in5", "name5", "match5"],
];

/// The values of the parameters `in` and `match`, with their labels.
pub(super) const FILTER_TARGETS: [(&str, &str); 5] =
    [("", "Anywhere"), ("key", "Key"), ("value", "Value"), ("header", "Header"), ("json", "Field")];
pub(super) const OPERATORS: [(&str, &str); 7] = [
    ("", "contains"),
    ("equals", "equals"),
    ("regex", "matches regex"),
    ("lt", "is less than"),
    ("le", "is at most"),
    ("gt", "is greater than"),
    ("ge", "is at least"),
];

/// A record filter. A record matches only if it satisfies every criterion.
#[derive(Clone, Debug)]
pub(super) struct RecordFilter {
    conditions: Vec<FilterCondition>,
    /// The ID of the cause that a dead-letter record must have.
    cause: Option<u64>,
    /// The exact bytes of the key, whichever decoder is chosen.
    pub stored_key: Option<Bytes>,
}

#[derive(Clone, Debug)]
struct FilterCondition {
    place: FilterTarget,
    test: FilterPredicate,
}

#[derive(Clone, PartialEq, Eq, Debug)]
enum FilterTarget {
    Anywhere,
    Part(KeyOrValue),
    /// The value of a header with this name; of any header if it is empty.
    Header(String),
    /// A JSON pointer into the value.
    Field(Vec<String>),
}

/// True if the parameter values for a row of [`CONDITIONS`] specify a condition.
pub(super) fn is_condition([text, place, name, _]: [&str; 4]) -> bool {
    !text.is_empty() || matches!(place, "header" | "json") && !name.is_empty()
}

impl RecordFilter {
    /// Parses a filter from the parameters in [`CONDITIONS`] and from `cause`. Returns `None` if they specify no
    /// criteria.
    pub(super) fn parse<'a>(
        given: impl Fn(&str) -> &'a str,
        now_ms: WallMillis,
    ) -> Result<Option<RecordFilter>, String> {
        let cause = Some(given("cause")).filter(|cause| !cause.is_empty()).map(|id| u64::from_str_radix(id, 16));
        let cause = cause.transpose().map_err(|_| "The URL has an invalid 'cause' parameter")?;
        let mut conditions = Vec::new();
        for (number, values) in (1..).zip(CONDITIONS.map(|names| names.map(&given))) {
            let numbered = |why| if number == 1 { why } else { format!("Condition {number}: {why}") };
            if is_condition(values) {
                conditions.push(FilterCondition::parse(values, now_ms).map_err(numbered)?);
            }
        }
        Ok((!conditions.is_empty() || cause.is_some()).then_some(RecordFilter { conditions, cause, stored_key: None }))
    }

    pub(super) fn from_stored_key(key: Bytes) -> RecordFilter {
        RecordFilter { conditions: Vec::new(), cause: None, stored_key: Some(key) }
    }

    /// Tests whether a record matches. `part` returns the decoded key or value, or `None` for null, and is called at
    /// most once per part and style. The error explains why a condition could not be tested.
    pub(super) fn picks(
        &self,
        headers: &[Header],
        mut part: impl FnMut(KeyOrValue, JsonStyle) -> Option<Bytes>,
    ) -> Result<bool, TypeMismatch> {
        let mut known: [[Option<Option<Bytes>>; 2]; 2] = Default::default();
        let mut part = |which: KeyOrValue, style: JsonStyle| {
            let slot = &mut known[which as usize][usize::from(style == JsonStyle::Exact)];
            slot.get_or_insert_with(|| part(which, style)).clone()
        };
        if self.cause.is_some_and(|id| DeadLetterOrigin::read(headers).cause().id() != id) {
            return Ok(false);
        }
        for condition in &self.conditions {
            let mismatch = OnceCell::new();
            if !condition.holds(headers, &mut part, &mismatch) {
                return mismatch.into_inner().filter(|it| condition.reports(it)).map_or(Ok(false), Err);
            }
        }
        Ok(true)
    }

    /// The regex that locates a match within the key or value.
    pub(super) fn marker(&self, part: KeyOrValue) -> Option<&Regex> {
        self.conditions.iter().find_map(|condition| match (&condition.place, &condition.test) {
            (FilterTarget::Anywhere, FilterPredicate::Finds(pattern)) => Some(pattern),
            (FilterTarget::Part(searched), FilterPredicate::Finds(pattern)) if *searched == part => Some(pattern),
            _ => None,
        })
    }

    /// The key, if the search is for one exact key.
    pub(super) fn exact_key(&self) -> Option<&str> {
        self.conditions.iter().find_map(|condition| match (&condition.place, &condition.test) {
            (FilterTarget::Part(KeyOrValue::Key), FilterPredicate::Equals(key)) => Some(key.text()),
            _ => None,
        })
    }
}

impl FilterCondition {
    fn parse([text, place, name, test]: [&str; 4], now_ms: WallMillis) -> Result<FilterCondition, String> {
        if text.len().max(name.len()) > TEXT_BYTES_MAX {
            return Err(format!("The 'Search' and 'Name' fields are each limited to {TEXT_BYTES_MAX} bytes"));
        }
        if OPERATORS.iter().all(|(known, _)| *known != test) {
            return Err("Select an option in the 'Operator' list".into());
        }
        let place = FilterTarget::parse(place, name)?;
        Ok(FilterCondition {
            place,
            test: FilterPredicate::parse(test, text, now_ms).map_err(|why| format!("Search: {why}"))?,
        })
    }

    /// True if a type mismatch should be reported. A search that covers several parts of a record is expected to
    /// encounter other types in most of them.
    fn reports(&self, mismatch: &TypeMismatch) -> bool {
        let is_broad =
            matches!(&self.place, FilterTarget::Anywhere) || self.place == FilterTarget::Header(String::new());
        !is_broad || matches!(self.test, FilterPredicate::Compares(..)) && !mismatch.is_text()
    }

    fn holds(
        &self,
        headers: &[Header],
        mut part: impl FnMut(KeyOrValue, JsonStyle) -> Option<Bytes>,
        mismatch: &OnceCell<TypeMismatch>,
    ) -> bool {
        let FilterCondition { place, test } = self;
        let holds = |bytes: &[u8]| test.holds(bytes, mismatch);
        let in_headers = |name: &str| {
            let mut named = headers.iter().filter(|header| name.is_empty() || header.key == name);
            named.any(|header| holds(header.value.as_deref().unwrap_or_default()))
        };
        match place {
            FilterTarget::Anywhere => {
                KeyOrValue::BOTH.into_iter().any(|which| part(which, JsonStyle::Readable).is_some_and(|it| holds(&it)))
                    || in_headers("")
                    || headers.iter().any(|header| holds(&header.key))
            }
            FilterTarget::Part(which) => part(*which, JsonStyle::Readable).is_some_and(|bytes| holds(&bytes)),
            FilterTarget::Header(name) => in_headers(name),
            FilterTarget::Field(path) => {
                let has = |value: Option<Bytes>, is_hit: &dyn Fn(&str) -> bool| {
                    value.is_some_and(|bytes| str::from_utf8(&bytes).is_ok_and(|text| any_at(text, path, is_hit)))
                };
                let readable = part(KeyOrValue::Value, JsonStyle::Readable);
                let is_hit = |value: &str| test.matches_json(value, mismatch);
                // A pointer may also follow Confluent's JSON format, as /email/string and /customer/firstName do.
                has(readable.clone(), &is_hit)
                    || !has(readable, &|_| true) && has(part(KeyOrValue::Value, JsonStyle::Exact), &is_hit)
            }
        }
    }
}

impl FilterTarget {
    fn parse(place: &str, name: &str) -> Result<FilterTarget, String> {
        match place {
            "" => Ok(FilterTarget::Anywhere),
            "key" => Ok(FilterTarget::Part(KeyOrValue::Key)),
            "value" => Ok(FilterTarget::Part(KeyOrValue::Value)),
            "header" => Ok(FilterTarget::Header(name.to_owned())),
            "json" => field_path(name).map(FilterTarget::Field).ok_or_else(|| {
                "Name: enter a field name, such as customer.id, or a JSON pointer, such as /items/0".into()
            }),
            _ => Err("Select an option in the 'Search in' list".into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VALUE: &str =
        r#"{"id":9223372036854775807,"big":"9007199254740993","a/b":[-1.50,"Ünï\n"],"day":"2026-02-05"}"#;

    fn parse([place, name, test, text]: [&str; 4]) -> Result<Option<RecordFilter>, String> {
        let given = [("in", place), ("name", name), ("match", test), ("q", text)];
        RecordFilter::parse(|wanted| given.iter().find(|(name, _)| *name == wanted).map_or("", |(_, value)| value), 0)
    }

    fn picks(filter: &RecordFilter, value: &str) -> bool {
        let headers = [Header { key: "trace".into(), value: Some("17".into()) }];
        filter.picks(&headers, |part, _| Some(if part == KeyOrValue::Key { "k.1" } else { value }.to_owned().into()))
            == Ok(true)
    }

    #[test]
    fn each_test_holds_where_it_should() {
        for (fields, expected) in [
            (["", "", "", "üNÏ"], true),
            (["", "", "", "TRACE"], true),
            (["key", "", "", "k.1"], true),
            (["value", "", "", "k.1"], false),
            (["key", "", "", "..1"], false),
            (["key", "", "equals", "k."], false),
            (["key", "", "regex", r"^k\.\d$"], true),
            (["header", "trace", "", ""], true),
            (["header", "span", "", ""], false),
            (["header", "trace", "gt", "9"], true),
            (["key", "", "gt", "9"], false),
            (["json", "/id", "equals", "9223372036854775807"], true),
            (["json", "/id", "equals", "9223372036854775806"], false),
            (["json", "/id", "gt", "9223372036854775806"], true),
            (["json", "/id", "lt", "1e19"], true),
            (["json", "/big", "le", "9007199254740992"], false),
            (["json", "/a~1b/0", "equals", "-15e-1"], true),
            (["json", "/a~1b/0", "lt", "-1.49"], true),
            (["json", "/a~1b/0", "ge", "-0"], false),
            (["json", "/a~1b/1", "regex", "ï\n$"], true),
            (["json", "a/b.0", "lt", "0"], true),
            (["json", "/day", "ge", "2026-02"], true),
        ] {
            assert_eq!(picks(&parse(fields).unwrap().unwrap(), VALUE), expected, "{fields:?}");
        }
    }

    #[test]
    fn an_error_names_the_field() {
        assert!(parse(["key", "left over", "equals", ""]).unwrap().is_none());
        for (fields, expected) in [
            (["json", "", "", "1"], "enter a field name"),
            (["json", &"/a".repeat(33), "", "1"], "enter a field name"),
            (["", "", "regex", "(a"], "Search: invalid regular expression: unclosed group"),
            (["", "", "regex", r"(a)\1"], "backreferences"),
            (["", "", "regex", "((a{100}){100}){100}"], "too large"),
            (["", "", "", &"a".repeat(1025)], "1024 bytes"),
            (["json", "amount", "lt", "99,50"], "Search: the number 99,50 is ambiguous"),
            (["script", "", "", "1"], "'Search in' list"),
        ] {
            let why = parse(fields).unwrap_err();
            assert!(why.contains(expected), "{why}");
        }
    }

    #[test]
    fn noise_is_refused_or_finds_itself() {
        let pieces: Vec<_> =
            r#"{ } [ ] ( ) " \ / ~ ~1 : , . - e 0 9 * + ? | ^ a é {9} 1e9999999999"#.split(' ').collect();
        let mut seed = 40u64;
        let mut below = |bound: usize| {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (seed >> 33) as usize % bound
        };
        for _ in 0..3000 {
            let [name, text, value] = [3, 6, 30].map(|most| {
                let count = 1 + below(most);
                (0..count).map(|_| pieces[below(pieces.len())]).collect::<String>()
            });
            let place = FILTER_TARGETS[below(FILTER_TARGETS.len())].0;
            let test = OPERATORS[below(OPERATORS.len())].0;
            match parse([place, &format!("/{name}"), test, &text]) {
                Ok(filter) => {
                    let filter = filter.unwrap();
                    assert!(!picks(&filter, &format!("[{value}\"\\")) || place != "json", "{name} {text} {value}");
                    let is_reflexive = matches!((place, test), ("" | "value", "" | "equals" | "le" | "ge"));
                    assert!(!is_reflexive || picks(&filter, &text), "{place} {test} {text}");
                }
                Err(why) => {
                    assert!((test == "regex" || why.contains("ambiguous")) && why.starts_with("Search: "), "{why}")
                }
            }
        }
    }
}
