//! Translates `java.util.regex` patterns for the built-in regex engine.
//!
//! Invariants: pure. A pattern either has the same meaning as in Java or is rejected: `\w`, `\d`, `\s` and the POSIX
//! classes are ASCII-only, and a dot does not match a line terminator.

use std::iter::Peekable;
use std::str::Chars;

use fancy_regex::{Regex, RegexBuilder};

ottla_base::message_error! {
    /// Why a regular expression in Java's syntax was rejected.
    pub struct InvalidPattern;
}

/// A compiled Java regular expression.
#[derive(Clone, Debug)]
pub struct JavaPattern {
    anywhere: Regex,
    whole: Regex,
    /// `(?i)` without `u`: case folding applies only to ASCII letters.
    folds_ascii: bool,
}

/// A part of the text that replaces a match.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Replacement {
    Letter(char),
    Group(usize),
}

impl JavaPattern {
    /// Compiles a pattern. The error describes the invalid or unsupported syntax.
    pub fn new(pattern: &str) -> Result<JavaPattern, String> {
        JavaPattern::compile(pattern, &|text| Regex::new(text).map_err(|why| why.to_string()))
    }

    fn compile(pattern: &str, compile: &dyn Fn(&str) -> Result<Regex, String>) -> Result<JavaPattern, String> {
        let mut syntax = JavaRegexTranslator { left: pattern.chars().peekable(), text: String::new(), depth: 0 };
        let flags = syntax.run()?;
        let anywhere = compile(&syntax.text)?;
        let whole = compile(&format!(r"\A(?:{})\z", syntax.text))?;
        Ok(JavaPattern { anywhere, whole, folds_ascii: flags.contains('i') && !flags.contains('u') })
    }

    /// True if the whole text matches; `None` if that cannot be determined.
    pub fn matches(&self, text: &str) -> Option<bool> {
        // The engine folds the long s and the Kelvin sign to s and k, but Java does not.
        if self.folds_ascii && text.contains(['\u{17f}', '\u{212a}']) {
            return None;
        }
        self.whole.is_match(text).ok()
    }

    /// The number of capture groups.
    pub fn groups(&self) -> usize {
        self.anywhere.captures_len() - 1
    }

    /// The number of the group with this name.
    pub fn group_named(&self, name: &str) -> Option<usize> {
        self.anywhere.capture_names().position(|one| one == Some(name))
    }

    /// Equivalent to `String.replaceAll`, which also finds an empty match directly after another match. `None` if the
    /// search takes too long.
    pub fn replace_all(&self, text: &str, replacement: &[Replacement]) -> Option<String> {
        self.replace(text, replacement, true)
    }

    fn replace(&self, text: &str, replacement: &[Replacement], repeats: bool) -> Option<String> {
        let mut replaced = String::new();
        let mut copied = 0;
        let mut from = 0;
        while from <= text.len() {
            let Some(found) = self.anywhere.captures_from_pos(text, from).ok()? else { break };
            let range = found.get(0)?.range();
            replaced.push_str(&text[copied..range.start]);
            for part in replacement {
                match part {
                    Replacement::Letter(letter) => replaced.push(*letter),
                    Replacement::Group(number) => replaced.extend(found.get(*number).map(|group| group.as_str())),
                }
            }
            let step = if range.is_empty() { text[range.end..].chars().next().map_or(1, char::len_utf8) } else { 0 };
            copied = range.end;
            from = if repeats { range.end + step } else { usize::MAX };
        }
        Some(replaced + &text[copied..])
    }
}

/// `String.replaceFirst`; `None` if the search takes too long.
pub fn java_replace_first(pattern: &JavaPattern, text: &str, replacement: &[Replacement]) -> Option<String> {
    pattern.replace(text, replacement, false)
}

/// Like [`JavaPattern::new`], but limits each automaton and cache to `bytes`. A match that backtracks more than any
/// pattern for names should need returns no result.
pub fn java_pattern_within(pattern: &str, bytes: usize) -> Result<JavaPattern, InvalidPattern> {
    Ok(JavaPattern::compile(pattern, &|text| {
        let built = RegexBuilder::new(text)
            .backtrack_limit(100_000)
            .delegate_size_limit(bytes)
            .delegate_dfa_size_limit(bytes)
            .build();
        built.map_err(|why| why.to_string())
    })?)
}

const WORD: &str = "a-zA-Z0-9_";
const SPACE: &str = r"\x20\t-\r";

/// Java's named character classes that the engine lacks or interprets as Unicode.
const POSIX: [(&str, &str); 13] = [
    ("Lower", "a-z"),
    ("Upper", "A-Z"),
    ("ASCII", r"\x00-\x7f"),
    ("Alpha", "a-zA-Z"),
    ("Digit", "0-9"),
    ("Alnum", "a-zA-Z0-9"),
    ("Punct", r"\x21-\x2f\x3a-\x40\x5b-\x60\x7b-\x7e"),
    ("Graph", r"\x21-\x7e"),
    ("Print", r"\x20-\x7e"),
    ("Blank", r"\x20\t"),
    ("Cntrl", r"\x00-\x1f\x7f"),
    ("XDigit", "0-9a-fA-F"),
    ("Space", SPACE),
];

struct JavaRegexTranslator<'a> {
    left: Peekable<Chars<'a>>,
    text: String,
    /// How many brackets are open.
    depth: usize,
}

impl JavaRegexTranslator<'_> {
    /// Translates everything, and returns the flags that occur.
    fn run(&mut self) -> Result<String, String> {
        let mut flags = String::new();
        while let Some(letter) = self.left.next() {
            match letter {
                '\\' => self.escape()?,
                '[' => {
                    self.depth += 1;
                    self.text.push('[');
                    self.text.extend(self.left.next_if_eq(&'^'));
                    self.left.next_if_eq(&']').into_iter().for_each(|bracket| self.literal(bracket));
                }
                ']' if self.depth > 0 => {
                    self.depth -= 1;
                    self.text.push(']');
                }
                ':' if self.depth > 1 && self.text.trim_end_matches('^').ends_with('[') => {
                    return Err(r"Java regular expressions do not support [:alpha:] classes; use \p{Alpha}".into());
                }
                // Inside a character class, the engine has operators that begin with these characters.
                '~' if self.depth > 0 => self.literal(letter),
                '-' if self.depth > 0 && self.text.ends_with([']', '-']) => self.literal(letter),
                '.' if self.depth == 0 && !flags.contains('s') => self.class(r"\n\r\x{85}\x{2028}\x{2029}", true),
                '(' if self.depth == 0 && self.left.next_if_eq(&'?').is_some() => flags += &self.flags()?,
                // Without the `u` flag, Java folds case only for ASCII.
                _ if !letter.is_ascii() && flags.contains('i') && !flags.contains('u') => match self.depth {
                    0 => self.text.push_str(&format!("(?-i:{letter})")),
                    _ => return Err(format!("to match {letter} in a character class regardless of case, use (?iu)")),
                },
                other => self.text.push(other),
            }
        }
        Ok(flags)
    }

    /// Translates the flags after `(?`.
    fn flags(&mut self) -> Result<String, String> {
        let flags = self.take_while(|letter| letter.is_ascii_alphabetic() || letter == '-', usize::MAX);
        if let Some(unknown) = flags.chars().find(|flag| !"imsxu-".contains(*flag)) {
            return Err(format!("the {unknown} flag is not supported"));
        }
        self.text.push_str("(?");
        self.text.push_str(&flags);
        Ok(flags)
    }

    /// Translates the escape sequence after a backslash.
    fn escape(&mut self) -> Result<(), String> {
        let letter = self.left.next().ok_or("the pattern ends with a backslash")?;
        let is_negated = letter.is_ascii_uppercase();
        match letter {
            'Q' => {
                while let Some(next) = self.left.next() {
                    if next == '\\' && self.left.next_if_eq(&'E').is_some() {
                        break;
                    }
                    self.literal(next);
                }
            }
            'w' | 'W' => self.class(WORD, is_negated),
            'd' | 'D' => self.class("0-9", is_negated),
            's' | 'S' => self.class(SPACE, is_negated),
            'h' | 'H' => self.class(r"\t\p{Zs}\x{180e}", is_negated),
            'v' | 'V' => self.class(r"\n-\r\x{85}\x{2028}\x{2029}", is_negated),
            'p' | 'P' => self.named_class(is_negated),
            '0' => {
                let digits_max = if matches!(self.left.peek(), Some('0'..='3')) { 3 } else { 2 };
                let code = u8::from_str_radix(&self.take_while(|digit| digit.is_digit(8), digits_max), 8);
                self.literal(code.map_err(|_| r"the regex escape \0 must be followed by octal digits")?.into());
            }
            '1'..='9' | 'a' | 'A' | 'b' | 'B' | 'e' | 'f' | 'k' | 'n' | 'r' | 'R' | 't' | 'u' | 'x' | 'z' | 'Z' => {
                self.text.extend(['\\', letter]);
            }
            _ if letter.is_ascii_alphabetic() => return Err(format!("\\{letter} is not supported")),
            _ => self.literal(letter),
        }
        Ok(())
    }

    /// Translates the class name after `\p`.
    fn named_class(&mut self, is_negated: bool) {
        let name = match self.left.next_if_eq(&'{') {
            Some(_) => self.left.by_ref().take_while(|letter| *letter != '}').collect(),
            None => self.take_while(|_| true, 1),
        };
        match POSIX.iter().find(|(known, _)| *known == name) {
            Some((_, ranges)) => self.class(ranges, is_negated),
            None => self.class(&format!(r"\p{{{}}}", name.strip_prefix("Is").unwrap_or(&name)), is_negated),
        }
    }

    fn class(&mut self, ranges: &str, is_negated: bool) {
        self.text.push_str(&format!("[{}{ranges}]", if is_negated { "^" } else { "" }));
    }

    fn literal(&mut self, letter: char) {
        self.text.push_str(&format!(r"\x{{{:x}}}", u32::from(letter)));
    }

    fn take_while(&mut self, is_wanted: impl Fn(char) -> bool, count_max: usize) -> String {
        std::iter::from_fn(|| self.left.next_if(|letter| is_wanted(*letter))).take(count_max).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_mean_what_they_mean_in_java() {
        for (pattern, fits, does_not) in [
            (r"(?!admin)\w+", "alice", "admin"),
            (r"\w+", "a_1", "żółw"),
            (r"\d\s\D", "1 a", "١ a"),
            (r"\p{Alnum}+\P{Alpha}", "a1!", "é1!"),
            (r"\p{IsLatin}\pL", "éż", "é1"),
            (r"\Qa.b[\E+", "a.b[[", "axb["),
            (r"[\w-.]+", "a-b.c", "a/b"),
            (r"[^\W_]+", "ab1", "a_b"),
            (r"[a-z&&[^x]]+", "abc", "axc"),
            (r"[]~]+", "]~", "a"),
            (r"\<a\>\,\=\/\0101", "<a>,=/A", "a,=/A"),
            (r".+", "a b", "a\rb"),
            (r"(?s).+b", "a\nb", "a\nc"),
            (r"(?i)cn=(?<name>a)\k<name>", "CN=aa", "CN=ab"),
            (r"(?i)büro", "BüRO", "BÜRO"),
            (r"a++b|c", "aab", "aabc"),
        ] {
            let compiled = JavaPattern::new(pattern).unwrap_or_else(|why| panic!("{pattern}: {why}"));
            assert_eq!((compiled.matches(fits), compiled.matches(does_not)), (Some(true), Some(false)), "{pattern}");
        }
        assert_eq!(JavaPattern::new("(?i)svc").unwrap().matches("\u{17f}vc"), None);
    }

    #[test]
    fn what_would_mean_something_else_is_refused() {
        for pattern in ["(a", "a)(b", r"(?U)\w", r"\Ka", r"\p{javaLowerCase}", "a\\", "[a", "[[:alpha:]]"] {
            assert!(JavaPattern::new(pattern).is_err(), "{pattern}");
        }
    }
}
