//! Parses characters and character classes as RE2/J does, and translates them for the regex crate. Pure.
//!
//! Invariant: a class is emitted in brackets and a character as its code point, so no client input can take on a
//! different meaning in the regex crate.

use super::PatternRefusal;

const BAD_ESCAPE: PatternRefusal = "invalid escape sequence";
const BAD_CLASS: PatternRefusal = "invalid character class range";
/// A class that matches no character.
const NOTHING: &str = "[a&&b]";

/// The class names in `[[:alpha:]]`. The regex crate supports the same names.
const POSIX: &str = "alnum alpha ascii blank cntrl digit graph lower print punct space upper word xdigit";
/// The names in `\p{Lu}` and `\p{Greek}` that RE2/J has, and that mean the same to the regex crate.
const CATEGORIES: &str =
    "Cc Cf Co L Ll Lm Lo Lt Lu M Mc Me Mn N Nd Nl No P Pc Pd Pe Pf Pi Po Ps S Sc Sk Sm So Z Zl Zp Zs";
const SCRIPTS: &str = "Arabic Armenian Avestan Balinese Bamum Batak Bengali Bopomofo Brahmi Braille Buginese Buhid \
    Canadian_Aboriginal Carian Cham Cherokee Common Coptic Cuneiform Cypriot Cyrillic Deseret Devanagari \
    Egyptian_Hieroglyphs Ethiopic Georgian Glagolitic Gothic Greek Gujarati Gurmukhi Han Hangul Hanunoo Hebrew \
    Hiragana Imperial_Aramaic Inherited Inscriptional_Pahlavi Inscriptional_Parthian Javanese Kaithi Kannada Katakana \
    Kayah_Li Kharoshthi Khmer Lao Latin Lepcha Limbu Linear_B Lisu Lycian Lydian Malayalam Mandaic Meetei_Mayek \
    Mongolian Myanmar New_Tai_Lue Nko Ogham Ol_Chiki Old_Italic Old_Persian Old_South_Arabian Old_Turkic Oriya \
    Osmanya Phags_Pa Phoenician Rejang Runic Samaritan Saurashtra Shavian Sinhala Sundanese Syloti_Nagri Syriac \
    Tagalog Tagbanwa Tai_Le Tai_Tham Tai_Viet Tamil Telugu Thaana Thai Tibetan Tifinagh Ugaritic Vai Yi";

/// Consumes classes and characters from the start of a text.
pub(super) struct ClassReader<'r, 'a>(pub &'r mut &'a str);

impl ClassReader<'_, '_> {
    /// Consumes the rest of a bracketed class after its opening bracket, including the closing bracket.
    pub fn bracketed(&mut self) -> Result<String, PatternRefusal> {
        let mut class = String::from(if take(self.0, "^") { "[^" } else { "[" });
        // The first member may be `]` itself.
        loop {
            class += &self.member()?;
            if take(self.0, "]") {
                return Ok(class + "]");
            }
        }
    }

    fn member(&mut self) -> Result<String, PatternRefusal> {
        if let Some(end) = self.0.starts_with("[:").then(|| self.0.find(":]")).flatten() {
            let name = self.0.get(2..end).ok_or(BAD_CLASS)?;
            *self.0 = &self.0[end + 2..];
            let is_known = lists(POSIX, name.strip_prefix('^').unwrap_or(name));
            return if is_known { Ok(format!("[[:{name}:]]")) } else { Err(BAD_CLASS) };
        }
        if let Some(mut escaped) = self.0.strip_prefix('\\')
            && let Some(class) = ClassReader(&mut escaped).escaped_class()?
        {
            *self.0 = escaped;
            return Ok(class);
        }
        let first = self.character()?;
        let last = if !self.0.starts_with("-]") && take(self.0, "-") { self.character()? } else { first };
        if first <= last { Ok(format_range(first, last)) } else { Err(BAD_CLASS) }
    }

    fn character(&mut self) -> Result<u32, PatternRefusal> {
        match next(self.0).ok_or("missing closing ]")? {
            '\\' => self.escaped_character(),
            plain => Ok(plain.into()),
        }
    }

    /// Consumes what follows a backslash, if it is a class.
    pub fn escaped_class(&mut self) -> Result<Option<String>, PatternRefusal> {
        let mut rest = *self.0;
        let Some(letter) = next(&mut rest) else { return Ok(None) };
        let (members, is_turned) = match letter.to_ascii_lowercase() {
            'd' => ("0-9".to_owned(), false),
            's' => (r"\t\n\f\r\x20".to_owned(), false),
            'w' => ("0-9A-Za-z_".to_owned(), false),
            'p' => unicode_class(&mut rest).ok_or(BAD_CLASS)?,
            _ => return Ok(None),
        };
        *self.0 = rest;
        let negation = if letter.is_ascii_uppercase() == is_turned { "" } else { "^" };
        Ok(Some(format!("[{negation}{members}]")))
    }

    /// Consumes what follows a backslash as one character.
    pub fn escaped_character(&mut self) -> Result<u32, PatternRefusal> {
        let octal_digits = self.0.bytes().take(3).take_while(|byte| matches!(byte, b'0'..=b'7')).count();
        // A single digit would be a backreference.
        if octal_digits > 1 || self.0.starts_with('0') {
            return self.number(octal_digits, 8);
        }
        match next(self.0).ok_or("trailing backslash at end of expression")? {
            'x' if take(self.0, "{") => {
                let code = self.number(self.0.find('}').ok_or(BAD_ESCAPE)?, 16)?;
                take(self.0, "}");
                Ok(code)
            }
            'x' => self.number(2, 16),
            'a' => Ok(7),
            't' => Ok(9),
            'n' => Ok(10),
            'v' => Ok(11),
            'f' => Ok(12),
            'r' => Ok(13),
            other if other.is_ascii_alphanumeric() => Err(BAD_ESCAPE),
            other => Ok(other.into()),
        }
    }

    fn number(&mut self, digits: usize, radix: u32) -> Result<u32, PatternRefusal> {
        let (number, rest) = self.0.split_at_checked(digits).ok_or(BAD_ESCAPE)?;
        *self.0 = rest;
        let code = u32::from_str_radix(number, radix).ok();
        code.filter(|code| !number.starts_with('+') && *code <= char::MAX.into()).ok_or(BAD_ESCAPE)
    }
}

/// Consumes what follows `\p`. Returns the members of the class, and whether its name began with `^`.
fn unicode_class(rest: &mut &str) -> Option<(String, bool)> {
    let (mut name, behind) = match rest.strip_prefix('{') {
        Some(braced) => braced.split_once('}')?,
        None => rest.split_at_checked(1)?,
    };
    *rest = behind;
    let is_turned = take(&mut name, "^");
    let members = match name {
        "Any" => r"\x00-\x{10ffff}".to_owned(),
        // Excludes unassigned code points.
        "C" => r"\p{Cc}\p{Cf}\p{Co}".to_owned(),
        // Surrogates, which cannot occur in UTF-8 text.
        "Cs" => NOTHING.to_owned(),
        "Unknown" => r"\p{Cn}\p{Co}".to_owned(),
        _ if lists(CATEGORIES, name) => format!(r"\p{{gc={name}}}"),
        _ if lists(SCRIPTS, name) => format!(r"\p{{sc={name}}}"),
        _ => return None,
    };
    Some((members, is_turned))
}

fn lists(names: &str, name: &str) -> bool {
    names.split(' ').any(|known| known == name)
}

/// Formats the characters from `first` to `last`, excluding surrogates. The result is an atom if there is at most one
/// character, and otherwise a range for use inside a class.
pub(super) fn format_range(first: u32, last: u32) -> String {
    let first = char::from_u32(first).unwrap_or('\u{e000}');
    let last = char::from_u32(last).unwrap_or('\u{d7ff}');
    let one = |character: char| format!(r"\x{{{:x}}}", u32::from(character));
    match first.cmp(&last) {
        std::cmp::Ordering::Less => format!("{}-{}", one(first), one(last)),
        std::cmp::Ordering::Equal => one(first),
        std::cmp::Ordering::Greater => NOTHING.to_owned(),
    }
}

/// Consumes the first character.
pub(super) fn next(rest: &mut &str) -> Option<char> {
    let first = rest.chars().next()?;
    *rest = &rest[first.len_utf8()..];
    Some(first)
}

/// Consumes `prefix` if the text begins with it.
pub(super) fn take(rest: &mut &str, prefix: &str) -> bool {
    rest.strip_prefix(prefix).map(|behind| *rest = behind).is_some()
}
