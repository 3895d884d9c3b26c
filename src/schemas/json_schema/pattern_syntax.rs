//! Translates patterns from the syntax of `java.util.regex`, which Confluent uses, to that of `fancy_regex`.
//!
//! Invariants: nothing is compiled here, so translation takes linear time. Any pattern that Java accepts is accepted,
//! even if the engine cannot run it.

use std::collections::HashMap;
use std::fmt::Write;

/// The maximum nesting depth of groups and character classes.
const DEPTH_MAX: usize = 250;
/// An empty character class, which matches nothing.
const NOTHING: &str = r"[^\x{0}-\x{10ffff}]";
const SPACE: &str = r"\x20\t-\r";
/// Java's names for classes that the engine knows as `[:name:]`.
const POSIX: [&str; 13] = [
    "ASCII", "Alnum", "Alpha", "Blank", "Cntrl", "Digit", "Graph", "Lower", "Print", "Punct", "Space", "Upper",
    "XDigit",
];

pub(super) struct TranslatedPattern {
    pub text: String,
    pub size: PatternSize,
}

/// The cost of a pattern, or of a part of one.
#[derive(Clone, Copy, Default)]
pub(super) struct PatternSize {
    /// The number of characters and classes, with counted repetitions expanded.
    pub positions: usize,
    /// The approximate number of automaton states. A Unicode class needs many.
    pub states: usize,
    /// True if the pattern has look-around, backreferences or similar features, which need the backtracking engine.
    pub backtracks: bool,
    /// Even without backtracking, a search reads about (text length)^degree characters.
    pub degree: u32,
}

enum PatternEscape {
    /// A code point, possibly half of a surrogate pair.
    Code(u32),
    /// A character class in the engine's syntax, and its number of states.
    Class(String, usize),
}

struct PatternReader<'a> {
    left: &'a str,
    out: String,
    depth: usize,
    groups: usize,
    groups_by_name: HashMap<&'a str, usize>,
    /// True under the `x` flag, which ignores whitespace and comments.
    ignores_whitespace: bool,
}

/// Translates a pattern. The error describes what is wrong with it.
pub(super) fn translate(pattern: &str) -> Result<TranslatedPattern, &'static str> {
    let pattern = unquoted(pattern);
    let groups_by_name = HashMap::new();
    let mut reader = PatternReader {
        left: &pattern,
        out: String::new(),
        depth: 0,
        groups: 0,
        groups_by_name,
        ignores_whitespace: false,
    };
    let size = reader.alternatives()?;
    if reader.left.is_empty() { Ok(TranslatedPattern { text: reader.out, size }) } else { Err("unmatched ')'") }
}

/// Replaces what is between `\Q` and `\E` by escapes.
fn unquoted(mut pattern: &str) -> String {
    let mut out = String::new();
    while let Some(at) = pattern.find('\\') {
        if let Some(rest) = pattern[at..].strip_prefix(r"\Q") {
            let (quoted, rest) = rest.split_once(r"\E").unwrap_or((rest, ""));
            out += &pattern[..at];
            quoted.chars().for_each(|letter| write_code(letter.into(), &mut out));
            pattern = rest;
        } else {
            let (head, rest) = pattern.split_at(pattern.ceil_char_boundary(at + 2));
            out += head;
            pattern = rest;
        }
    }
    out + pattern
}

fn write_code(code: u32, out: &mut String) {
    match char::from_u32(code) {
        Some(letter) if letter.is_ascii_alphanumeric() => out.push(letter),
        Some(_) => _ = write!(out, "\\x{{{code:x}}}"),
        None => out.push_str(NOTHING),
    }
}

impl PatternSize {
    fn single(states: usize) -> PatternSize {
        PatternSize { positions: 1, states, ..PatternSize::default() }
    }

    /// One position that needs the engine that backtracks.
    fn special(degree: u32) -> PatternSize {
        PatternSize { backtracks: true, degree, ..PatternSize::single(100) }
    }

    fn and(self, other: PatternSize) -> PatternSize {
        PatternSize {
            positions: self.positions.saturating_add(other.positions),
            states: self.states.saturating_add(other.states),
            backtracks: self.backtracks || other.backtracks,
            degree: self.degree.max(other.degree),
        }
    }

    fn times(self, least: usize, most: Option<usize>) -> PatternSize {
        let copies = most.unwrap_or(least).max(1);
        let degree = match most {
            Some(0 | 1) => self.degree,
            _ if self.backtracks => self.degree + 1,
            _ => 1,
        };
        let positions = self.positions.saturating_mul(copies);
        let states = self.states.saturating_mul(copies);
        PatternSize { positions, states, degree, ..self }
    }
}

impl<'a> PatternReader<'a> {
    /// Parses everything up to a closing parenthesis.
    fn alternatives(&mut self) -> Result<PatternSize, &'static str> {
        let mut size = PatternSize::single(1);
        loop {
            self.skip_comments();
            if self.left.is_empty() || self.left.starts_with(')') {
                return Ok(size);
            }
            if self.take("|") {
                self.out.push('|');
                size = size.and(PatternSize::single(1));
                continue;
            }
            let start = self.out.len();
            let atom = self.atom()?;
            let is_empty = self.out.len() == start;
            size = size.and(self.repetition(atom)?);
            if is_empty {
                self.out.truncate(start);
            }
        }
    }

    fn atom(&mut self) -> Result<PatternSize, &'static str> {
        // In Java, a repetition count with nothing before it repeats the empty string.
        if self.left.starts_with('{') {
            return Ok(PatternSize::default());
        }
        match self.next()? {
            '(' => return self.nested(Self::group),
            '[' => return self.nested(Self::class),
            '\\' => return self.escaped_atom(),
            '*' | '+' | '?' => return Err("a regex quantifier (*, + or ?) has nothing to repeat"),
            special @ ('.' | '^' | '$') => self.out.push(special),
            letter => write_code(letter.into(), &mut self.out),
        }
        Ok(PatternSize::single(if self.out.ends_with('.') { 10 } else { 1 }))
    }

    fn repetition(&mut self, atom: PatternSize) -> Result<PatternSize, &'static str> {
        self.skip_comments();
        let before = self.left;
        let (least, most) = if self.take("?") {
            (0, Some(1))
        } else if self.take("*") || self.take("+") {
            (1, None)
        } else if self.take("{") {
            let least = self.number(10, usize::MAX).ok_or("missing repetition count after '{'")? as usize;
            let most = if self.take(",") { self.number(10, usize::MAX).map(|most| most as usize) } else { Some(least) };
            if !self.take("}") || most.is_some_and(|most| most < least) {
                return Err("unclosed or invalid repetition range");
            }
            (least, most)
        } else {
            return Ok(atom);
        };
        let is_possessive = !self.take("?") && self.take("+");
        self.out += &before[..before.len() - self.left.len()];
        Ok(atom.times(least, most).and(if is_possessive { PatternSize::special(0) } else { PatternSize::default() }))
    }

    /// Parses a group, after its `(`.
    fn group(&mut self) -> Result<PatternSize, &'static str> {
        let mut size = PatternSize::default();
        if let Some(opening) = ["?=", "?!", "?<=", "?<!", "?>"].into_iter().find(|opening| self.take(opening)) {
            self.out.extend(["(", opening]);
            size = PatternSize::special(0);
        } else if self.take("?<") {
            let name = self.until('>').filter(|name| name.starts_with(|first: char| first.is_ascii_alphabetic()));
            self.groups += 1;
            if self.groups_by_name.insert(name.ok_or("invalid group name")?, self.groups).is_some() {
                return Err("duplicate group name");
            }
            self.out.push('(');
        } else if self.take("?") {
            let flags = self.run(|flag| "idmsuxUc-".contains(flag), usize::MAX);
            let (on, off) = flags.split_once('-').unwrap_or((flags, ""));
            self.ignores_whitespace = (self.ignores_whitespace || on.contains('x')) && !off.contains('x');
            let known = |flags: &str| "ims".chars().filter(|flag| flags.contains(*flag)).collect::<String>();
            let flags = format!("{}-{}", known(on), known(off));
            let flags = flags.trim_end_matches('-');
            if self.take(")") {
                self.out.extend((!flags.is_empty()).then(|| format!("(?{flags})")));
                return Ok(size);
            }
            if !self.take(":") {
                return Err("unknown flag or group type after '(?'");
            }
            self.out.extend(["(?", flags, ":"]);
        } else {
            self.groups += 1;
            self.out.push('(');
        }
        size = size.and(self.alternatives()?);
        self.out.push(')');
        if self.take(")") { Ok(size) } else { Err("unclosed group") }
    }

    /// Parses a character class, after its `[`.
    fn class(&mut self) -> Result<PatternSize, &'static str> {
        let mut states = 1;
        self.out.push('[');
        if self.take("^") {
            self.out.push('^');
            states += 10;
        }
        let mut is_first = true;
        while std::mem::take(&mut is_first) || !self.take("]") {
            if self.take("&&") {
                self.out += "&&";
            } else if self.take("[") {
                states += self.nested(Self::class)?.states;
            } else {
                match self.class_member()? {
                    PatternEscape::Code(low) => states += self.range(low)?,
                    PatternEscape::Class(class, more) => {
                        self.out += &class;
                        states += more;
                    }
                }
            }
        }
        self.out.push(']');
        Ok(PatternSize::single(states))
    }

    /// Translates a character in a class, or the range that it begins. Returns the number of states.
    fn range(&mut self, low: u32) -> Result<usize, &'static str> {
        let mut high = low;
        if !self.left.starts_with("-]") && !self.left.starts_with("-[") && self.take("-") {
            high = match self.class_member()? {
                PatternEscape::Code(high) if high >= low => high,
                _ => return Err("invalid character range"),
            };
        }
        let is_surrogate = |code| char::from_u32(code).is_none();
        let low = if is_surrogate(low) { 0xe000 } else { low };
        let high = if is_surrogate(high) { 0xd7ff } else { high };
        if low <= high {
            _ = write!(self.out, "\\x{{{low:x}}}-\\x{{{high:x}}}");
        } else {
            self.out += NOTHING;
        }
        Ok(if high < 0x80 { 1 } else { 8 })
    }

    fn class_member(&mut self) -> Result<PatternEscape, &'static str> {
        match self.next().map_err(|_| "unclosed character class")? {
            '\\' => self.escape(),
            letter => Ok(PatternEscape::Code(letter.into())),
        }
    }

    /// Parses an escape outside a character class, after its backslash.
    fn escaped_atom(&mut self) -> Result<PatternSize, &'static str> {
        if let Some(special) = ["A", "b", "B", "G", "R", "X", "z", "Z"].into_iter().find(|name| self.take(name)) {
            self.out.extend(["\\", special]);
            return Ok(if matches!(special, "A" | "z") { PatternSize::single(1) } else { PatternSize::special(0) });
        }
        let group = if self.take("k<") {
            self.until('>')
                .and_then(|name| self.groups_by_name.get(name).copied())
                .ok_or(r"the regex backreference \k names an unknown capture group")?
        } else if self.left.starts_with(|digit| matches!(digit, '1'..='9')) {
            let has_two =
                self.left.get(..2).and_then(|digits| digits.parse().ok()).is_some_and(|n: usize| n <= self.groups);
            self.number(10, if has_two { 2 } else { 1 }).unwrap_or_default() as usize
        } else {
            let mut states = 1;
            match self.escape()? {
                PatternEscape::Code(code) => write_code(code, &mut self.out),
                PatternEscape::Class(class, more) => {
                    self.out += &class;
                    states = more;
                }
            }
            return Ok(PatternSize::single(states));
        };
        self.out += &if group <= self.groups { format!("(?:\\{group})") } else { NOTHING.to_owned() };
        Ok(PatternSize::special(1))
    }

    /// Parses the escapes that mean the same inside and outside a character class.
    fn escape(&mut self) -> Result<PatternEscape, &'static str> {
        let letter = self.next()?;
        let negation = if letter.is_ascii_uppercase() { "^" } else { "" };
        let class = |ranges: &str, states: usize| {
            Ok(PatternEscape::Class(format!("[{negation}{ranges}]"), states + 10 * negation.len()))
        };
        let code = match letter {
            'd' | 'D' => return class("0-9", 1),
            'w' | 'W' => return class("a-zA-Z0-9_", 2),
            's' | 'S' => return class(SPACE, 1),
            'h' | 'H' => return class(r"\t\p{Zs}\x{180e}", 20),
            'v' | 'V' => return class(r"\n-\r\x{85}\x{2028}\x{2029}", 10),
            'p' | 'P' => return self.named_class().and_then(|(ranges, states)| class(&ranges, states)),
            'a' => Some(0x07),
            'e' => Some(0x1b),
            'f' => Some(0x0c),
            'n' => Some(0x0a),
            'r' => Some(0x0d),
            't' => Some(0x09),
            'c' => Some(u32::from(self.next()?) ^ 0x40),
            '0' => self.number(8, if self.left.starts_with(['0', '1', '2', '3']) { 3 } else { 2 }),
            'x' if self.take("{") => self.number(16, usize::MAX).filter(|code| *code <= 0x10_ffff && self.take("}")),
            'x' => self.hex(2),
            'u' => self.hex(4).map(|unit| self.paired(unit)),
            _ if letter.is_ascii_alphanumeric() => None,
            _ => Some(letter.into()),
        };
        code.map(PatternEscape::Code).ok_or("invalid escape sequence")
    }

    /// The code point of a surrogate pair, if `unit` begins one and its other half follows.
    fn paired(&mut self, unit: u32) -> u32 {
        let before = self.left;
        if (0xd800..0xdc00).contains(&unit)
            && self.take(r"\u")
            && let Some(low @ 0xdc00..0xe000) = self.hex(4)
        {
            return 0x1_0000 + ((unit - 0xd800) << 10) + (low - 0xdc00);
        }
        self.left = before;
        unit
    }

    /// Parses the class name after `\p`, and returns the class with its number of states.
    fn named_class(&mut self) -> Result<(String, usize), &'static str> {
        let name = if self.take("{") { self.until('}').unwrap_or_default() } else { self.run(|_| true, 1) };
        if POSIX.contains(&name) {
            return Ok((format!("[:{}:]", name.to_ascii_lowercase()), 2));
        }
        let is_category = name.len() <= 2 && name.starts_with(['C', 'L', 'M', 'N', 'P', 'S', 'Z']);
        let is_other = name.contains('=') || ["Is", "In", "java", "all"].iter().any(|start| name.starts_with(start));
        if !(is_category || is_other) || name.contains(|c: char| !c.is_ascii_alphanumeric() && !"_-= ".contains(c)) {
            return Err(r"unknown character class after \p");
        }
        Ok((format!("\\p{{{}}}", name.strip_prefix("Is").unwrap_or(name)), 500))
    }

    fn nested(
        &mut self,
        read: fn(&mut Self) -> Result<PatternSize, &'static str>,
    ) -> Result<PatternSize, &'static str> {
        if self.depth == DEPTH_MAX {
            return Err("groups or character classes are nested too deeply");
        }
        self.depth += 1;
        let size = read(self);
        self.depth -= 1;
        size
    }

    fn skip_comments(&mut self) {
        while self.ignores_whitespace
            && self.left.starts_with(|letter: char| letter.is_ascii_whitespace() || letter == '#')
        {
            if self.next() == Ok('#') {
                self.run(|letter| letter != '\n', usize::MAX);
            }
        }
    }

    fn hex(&mut self, count: usize) -> Option<u32> {
        let digits = self.run(|digit| digit.is_ascii_hexdigit(), count);
        u32::from_str_radix(digits, 16).ok().filter(|_| digits.len() == count)
    }

    /// Parses a number, saturating on overflow.
    fn number(&mut self, radix: u32, count_max: usize) -> Option<u32> {
        let digits = self.run(|digit| digit.is_digit(radix), count_max);
        (!digits.is_empty()).then(|| u32::from_str_radix(digits, radix).unwrap_or(u32::MAX))
    }

    fn run(&mut self, is_wanted: impl Fn(char) -> bool, count_max: usize) -> &'a str {
        let bytes = self.left.chars().take(count_max).take_while(|letter| is_wanted(*letter)).map(char::len_utf8).sum();
        let run;
        (run, self.left) = self.left.split_at(bytes);
        run
    }

    fn until(&mut self, end: char) -> Option<&'a str> {
        let text;
        (text, self.left) = self.left.split_once(end)?;
        Some(text)
    }

    fn next(&mut self) -> Result<char, &'static str> {
        self.run(|_| true, 1).chars().next().ok_or("unexpected end of pattern")
    }

    fn take(&mut self, prefix: &str) -> bool {
        self.left.strip_prefix(prefix).map(|rest| self.left = rest).is_some()
    }
}
