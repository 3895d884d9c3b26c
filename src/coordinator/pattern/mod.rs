//! The regular expressions that clients send. Kafka parses them with RE2/J, and matches them against whole names. Pure.
//!
//! The regex crate has a different syntax (`\w` is Unicode there, `[a&&b]` is an intersection, and `\Q` is unknown). It
//! therefore never sees the client's text: `syntax` and `classes` parse that text as RE2/J does, and translate it into
//! an unambiguous form.
//!
//! Invariants: whatever RE2/J rejects is rejected, with the same reason that clients get from Kafka. Whatever it
//! accepts has the same meaning here, unless it is too large: nested more than about 60 levels deep, or larger than
//! `COMPILED_BYTES_MAX` when compiled, such as `(a{1000}){1000}`. The `\p` classes use current Unicode tables; those of
//! RE2/J are older, and its `(?i)\p{Ll}` lacks most capital letters.

mod classes;
mod syntax;

use regex::{Regex, RegexBuilder};

use super::message::STRING_BYTES_MAX;

/// The maximum memory for one compiled expression.
const COMPILED_BYTES_MAX: usize = 10 << 20;

/// The reason why a text is not a valid regular expression.
pub type PatternRefusal = &'static str;

const TOO_LARGE: PatternRefusal = "expression too large";

/// An expression that whole names are matched against.
#[derive(Debug)]
pub struct NamePattern(Regex);

/// The characters that names consist of.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Alphabet {
    /// ASCII only, as in topic names. Character classes then use far less memory.
    Ascii,
    Unicode,
}

impl NamePattern {
    pub fn parse(text: &str, alphabet: Alphabet) -> Result<NamePattern, PatternRefusal> {
        if text.len() > STRING_BYTES_MAX {
            return Err(TOO_LARGE);
        }
        let whole = format!(r"\A(?:{})\z", syntax::translate(text, alphabet)?);
        // The translated expression is well-formed, so only a limit can cause an error.
        RegexBuilder::new(&whole).size_limit(COMPILED_BYTES_MAX).build().map(NamePattern).map_err(|_| TOO_LARGE)
    }

    pub fn matches(&self, name: &str) -> bool {
        self.0.is_match(name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What RE2/J says. The first line has the names; each other an expression, and why it is refused or a digit for
    /// each name. `Patterns.java` in compat-tests/coordinators writes it, with any number of random expressions.
    #[test]
    fn expressions_mean_what_they_do_in_re2j() {
        let golden = include_str!("re2j.golden");
        let mut lines = golden.lines().map(|line| serde_json::from_str::<Vec<String>>(line).unwrap());
        let names = lines.next().unwrap();
        let mut wrong = Vec::new();
        for line in lines {
            let [text, expected] = &line[..] else { panic!("{line:?}") };
            for alphabet in [Alphabet::Unicode, Alphabet::Ascii] {
                let digit =
                    |pattern: &NamePattern, at: usize| match alphabet == Alphabet::Ascii && !names[at].is_ascii() {
                        true => expected.chars().nth(at).unwrap_or('?'),
                        false => char::from(b'0' + u8::from(pattern.matches(&names[at]))),
                    };
                let found = match NamePattern::parse(text, alphabet) {
                    Ok(pattern) => (0..names.len()).map(|at| digit(&pattern, at)).collect(),
                    Err(why) => why.to_owned(),
                };
                if found != *expected {
                    wrong.push(format!("{text:?} over {alphabet:?}:\n  {found}\n  {expected} in RE2/J"));
                }
            }
        }
        assert!(wrong.is_empty(), "{} differ:\n{}", wrong.len(), wrong[..wrong.len().min(40)].join("\n"));
    }

    #[test]
    fn size_and_depth_are_bounded() {
        let nested = |depth: usize| "(a|b".repeat(depth) + &")*".repeat(depth);
        assert!(NamePattern::parse(&nested(60), Alphabet::Ascii).unwrap().matches("bbba"));
        assert!(NamePattern::parse(r"\pL{1,1000}", Alphabet::Ascii).unwrap().matches("topic"));
        let topics: Vec<String> = (0..1500).map(|nth| format!(r"\Qorders.{nth}\E")).collect();
        assert!(NamePattern::parse(&topics.join("|"), Alphabet::Ascii).unwrap().matches("orders.1499"));
        for text in [nested(5000), "((a{1000}){1000}){1000}".into(), r"\pL".repeat(10_000), "a".repeat(40_000)] {
            assert_eq!(NamePattern::parse(&text, Alphabet::Unicode).err(), Some(TOO_LARGE), "{text:.30}");
        }
    }
}
