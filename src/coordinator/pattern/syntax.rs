//! Parses an RE2/J expression from left to right, and translates it for the regex crate. Pure.
//!
//! Invariants: there is no recursion. Every operand is emitted as one atom that carries its own flags, so a repetition
//! can simply be appended to it.

use std::collections::BTreeSet;

use super::classes::{ClassReader, format_range, next, take};
use super::{Alphabet, PatternRefusal, TOO_LARGE};

const MISSING_PARENTHESIS: PatternRefusal = "missing closing )";
const BAD_NAME: PatternRefusal = "invalid named capture";
const BAD_FLAGS: PatternRefusal = "invalid or unsupported Perl syntax";
const REPEATS_MAX: u32 = 1000;
/// The maximum number of classes such as `\pL` in an expression over all of Unicode. Each takes kilobytes of memory
/// before any other limit applies.
const UNICODE_CLASSES_MAX: usize = 1000;

/// The expression in the syntax of the regex crate.
pub(super) fn translate(text: &str, alphabet: Alphabet) -> Result<String, PatternRefusal> {
    let mut translation = PatternTranslator {
        rest: text,
        alphabet,
        out: String::new(),
        flags: PatternFlags::default(),
        outer_flags: Vec::new(),
        names: BTreeSet::new(),
        has_operand: false,
    };
    let mut follows_repetition = false;
    while !translation.rest.is_empty() {
        // A brace that does not start a repeat count is a literal, but RE2/J still allows no repetition after it.
        let is_repetition = translation.rest.starts_with(['*', '+', '?', '{']);
        match repetition(&mut translation.rest)? {
            Some(_) if follows_repetition => return Err("invalid nested repetition operator"),
            Some(_) if !translation.has_operand => return Err("missing argument to repetition operator"),
            Some((least, Some(most))) => translation.out += &format!("{{{least},{most}}}"),
            Some((least, None)) => translation.out += &format!("{{{least},}}"),
            None => translation.item()?,
        }
        follows_repetition = is_repetition;
    }
    if !translation.outer_flags.is_empty() {
        return Err(MISSING_PARENTHESIS);
    }
    let is_large = alphabet == Alphabet::Unicode && translation.out.matches(r"\p").count() > UNICODE_CLASSES_MAX;
    if is_large { Err(TOO_LARGE) } else { Ok(translation.out) }
}

/// What `(?ims)` sets.
#[derive(Clone, Copy, Default)]
struct PatternFlags {
    ignores_case: bool,
    is_multiline: bool,
    dot_matches_newline: bool,
}

struct PatternTranslator<'a> {
    rest: &'a str,
    alphabet: Alphabet,
    out: String,
    flags: PatternFlags,
    /// The flags to restore when each open group is closed.
    outer_flags: Vec<PatternFlags>,
    /// The names of the capture groups seen so far.
    names: BTreeSet<&'a str>,
    /// There is something that a repetition could apply to.
    has_operand: bool,
}

impl PatternTranslator<'_> {
    /// Consumes the next item, which is not a repetition.
    fn item(&mut self) -> Result<(), PatternRefusal> {
        match next(&mut self.rest).unwrap_or_default() {
            '(' if take(&mut self.rest, "?P<") || take(&mut self.rest, "?<") => self.named_group()?,
            '(' if take(&mut self.rest, "?") => self.change_flags()?,
            '(' => self.open(),
            ')' => {
                self.flags = self.outer_flags.pop().ok_or("regexp/syntax: internal error")?;
                self.operand(")");
            }
            '|' => {
                self.out.push('|');
                self.has_operand = false;
            }
            '^' => self.operand(if self.flags.is_multiline { "(?m:^)" } else { r"\A" }),
            '$' => self.operand(if self.flags.is_multiline { "(?m:$)" } else { r"\z" }),
            '.' => self.class(if self.flags.dot_matches_newline { r"[\x00-\x{10ffff}]" } else { r"[^\n]" }, false),
            '[' => {
                let class = ClassReader(&mut self.rest).bracketed()?;
                self.class(&class, self.flags.ignores_case);
            }
            '\\' => self.escaped()?,
            literal => self.literal(literal.into()),
        }
        Ok(())
    }

    /// Consumes what follows a backslash.
    fn escaped(&mut self) -> Result<(), PatternRefusal> {
        let assertions = [("A", r"\A"), ("z", r"\z"), ("b", r"(?-u:\b)"), ("B", r"(?-u:\B)")];
        if let Some((_, assertion)) = assertions.iter().find(|(letter, _)| take(&mut self.rest, letter)) {
            self.operand(assertion);
        } else if take(&mut self.rest, "Q") {
            let (quoted, rest) = self.rest.split_once(r"\E").unwrap_or((self.rest, ""));
            self.rest = rest;
            quoted.chars().for_each(|literal| self.literal(literal.into()));
        } else if let Some(class) = ClassReader(&mut self.rest).escaped_class()? {
            self.class(&class, self.flags.ignores_case);
        } else {
            let literal = ClassReader(&mut self.rest).escaped_character()?;
            self.literal(literal);
        }
        Ok(())
    }

    fn named_group(&mut self) -> Result<(), PatternRefusal> {
        let (name, rest) = self.rest.split_once('>').ok_or(BAD_NAME)?;
        if name.is_empty() || !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_') {
            return Err(BAD_NAME);
        }
        if !self.names.insert(name) {
            return Err("duplicate capture group name");
        }
        self.rest = rest;
        self.open();
        Ok(())
    }

    /// Consumes the rest of `(?i-s)`, or of `(?i-s:`, which opens a group.
    fn change_flags(&mut self) -> Result<(), PatternRefusal> {
        let end = self.rest.find([':', ')']).ok_or(BAD_FLAGS)?;
        let (set, cleared) = match self.rest[..end].split_once('-') {
            Some((_, "")) => return Err(BAD_FLAGS),
            Some(both) => both,
            None => (&self.rest[..end], ""),
        };
        if self.rest[end..].starts_with(':') {
            self.open();
        }
        for (letter, value) in set.chars().map(|letter| (letter, true)).chain(cleared.chars().map(|one| (one, false))) {
            match letter {
                'i' => self.flags.ignores_case = value,
                'm' => self.flags.is_multiline = value,
                's' => self.flags.dot_matches_newline = value,
                // Greediness affects how a name matches, but not whether it matches.
                'U' => {}
                _ => return Err(BAD_FLAGS),
            }
        }
        self.rest = &self.rest[end + 1..];
        Ok(())
    }

    fn open(&mut self) {
        self.outer_flags.push(self.flags);
        self.out += "(?:";
        self.has_operand = false;
    }

    fn literal(&mut self, code: u32) {
        let literal = format_range(code, code);
        self.operand(&if self.flags.ignores_case { format!("(?i:{literal})") } else { literal });
    }

    fn class(&mut self, class: &str, ignores_case: bool) {
        let class = if self.alphabet == Alphabet::Ascii { &format!("[{class}&&[:ascii:]]") } else { class };
        self.operand(&if ignores_case { format!("(?i:{class})") } else { class.to_owned() });
    }

    fn operand(&mut self, written: &str) {
        self.out += written;
        self.has_operand = true;
    }
}

/// Consumes a repetition operator, if one is next, and returns its minimum and maximum counts.
fn repetition(rest: &mut &str) -> Result<Option<(u32, Option<u32>)>, PatternRefusal> {
    let signs = [("*", (0, None)), ("+", (1, None)), ("?", (0, Some(1)))];
    let signed = signs.into_iter().find_map(|(sign, counts)| take(rest, sign).then_some(counts));
    let Some((least, most)) = signed.or_else(|| counts(rest)) else { return Ok(None) };
    if least > REPEATS_MAX || most.is_some_and(|most| !(least..=REPEATS_MAX).contains(&most)) {
        return Err("invalid repeat count");
    }
    take(rest, "?");
    Ok(Some((least, most)))
}

/// Consumes `{2}`, `{2,}` or `{2,5}`. Any other input is left untouched.
fn counts(rest: &mut &str) -> Option<(u32, Option<u32>)> {
    let inside = rest.strip_prefix('{')?;
    let (inside, behind) = inside.split_at(inside.find(|c: char| !c.is_ascii_digit() && c != ',')?);
    let number = |digits: &str| {
        let is_number = !digits.is_empty() && !digits.contains(',') && (digits == "0" || !digits.starts_with('0'));
        is_number.then(|| digits.parse().unwrap_or(u32::MAX))
    };
    let counts = match inside.split_once(',') {
        None => (number(inside)?, number(inside)),
        Some((least, "")) => (number(least)?, None),
        Some((least, most)) => (number(least)?, Some(number(most)?)),
    };
    *rest = behind.strip_prefix('}')?;
    Some(counts)
}
