//! Human-readable formatting of numbers, sizes, durations and client-chosen names. Pure.

use std::borrow::Cow;
use std::fmt::Write;

/// Formats a number with thousands separators: `1,234,567`.
pub fn grouped(number: impl Into<i128>) -> String {
    let number = number.into();
    let digits = number.unsigned_abs().to_string();
    let mut text = String::from(if number < 0 { "-" } else { "" });
    for (place, digit) in digits.chars().enumerate() {
        if place > 0 && (digits.len() - place) % 3 == 0 {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// Formats a count with its noun: `1 replica`, `1,200 replicas`.
pub fn counted(count: impl TryInto<i128>, noun: &str) -> String {
    let count = count.try_into().unwrap_or(i128::MAX);
    format!("{} {noun}{}", grouped(count), if count == 1 { "" } else { "s" })
}

/// Formats a size in binary units: `512 B`, `1.5 KiB`, `120 GiB`.
pub fn byte_size(bytes: u64) -> String {
    let mut size = bytes as f64;
    let mut units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"].as_slice();
    while size >= 1023.5 {
        size /= 1024.0;
        units = &units[1..];
    }
    format!("{size:.*} {}", usize::from(bytes >= 1024 && size < 99.95), units[0])
}

/// Formats a duration in its two largest units: `250 ms`, `42 s`, `5 min 3 s`, `2 h`, `7 d 1 h`. A negative duration is
/// shown as zero.
pub fn format_duration(ms: i64) -> String {
    const UNITS: [(i64, &str); 4] = [(86_400_000, "d"), (3_600_000, "h"), (60_000, "min"), (1000, "s")];
    let Some(first) = UNITS.iter().position(|(unit, _)| ms >= *unit) else {
        return if ms > 0 { format!("{ms} ms") } else { "0 s".into() };
    };
    let (unit, name) = UNITS[first];
    match UNITS.get(first + 1).map(|(smaller, name)| (ms % unit / smaller, name)) {
        Some((rest @ 1.., smaller)) => format!("{} {name} {rest} {smaller}", grouped(ms / unit)),
        _ => format!("{} {name}", grouped(ms / unit)),
    }
}

/// True for a character that moves the cursor, controls a terminal, changes the text direction, or is invisible.
pub fn is_unsafe_char(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{61c}' | '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{feff}')
        || matches!(c, '\u{2060}'..='\u{2069}')
}

/// Makes client-supplied text safe for one line of a page or a terminal, by escaping the characters that match
/// [`is_unsafe_char`].
pub fn printable(text: &str) -> Cow<'_, str> {
    if !text.contains(is_unsafe_char) {
        return text.into();
    }
    let mut shown = String::with_capacity(text.len() + 8);
    for c in text.chars() {
        let _ = if is_unsafe_char(c) { write!(shown, "{}", c.escape_default()) } else { shown.write_char(c) };
    }
    shown.into()
}

/// Quotes client-supplied text as one shell word that is safe to paste. Only bash and zsh interpret the escapes.
pub fn shell_quote(text: &str) -> Cow<'_, str> {
    if !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || "-_.,:/@+".contains(c)) {
        return text.into();
    } else if !text.contains(is_unsafe_char) {
        return format!("'{}'", text.replace('\'', r"'\''")).into();
    }
    let mut word = String::from("$'");
    for c in text.chars() {
        // Quotes and backslashes are hex-escaped too, so that a plain sh also finds the correct end of the word.
        if is_unsafe_char(c) || "'\\!".contains(c) {
            c.encode_utf8(&mut [0; 4]).bytes().for_each(|byte| word.push_str(&format!("\\x{byte:02x}")));
        } else {
            word.push(c);
        }
    }
    (word + "'").into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_read_well() {
        assert_eq!([0, 999, -1000, i64::MAX].map(grouped), ["0", "999", "-1,000", "9,223,372,036,854,775,807"]);
        assert_eq!([counted(1, "topic"), counted(1200_usize, "topic")], ["1 topic", "1,200 topics"]);
        let sizes = [0, 1023, 1536, 1_048_575, 120 << 30, u64::MAX].map(byte_size);
        assert_eq!(sizes, ["0 B", "1023 B", "1.5 KiB", "1.0 MiB", "120 GiB", "16.0 EiB"]);
        let spans = [-5, 250, 42_900, 303_000, 7_200_000, 608_400_000].map(format_duration);
        assert_eq!(spans, ["0 s", "250 ms", "42 s", "5 min 3 s", "2 h", "7 d 1 h"]);
    }

    #[test]
    fn the_text_of_clients_stays_text() {
        assert_eq!(printable("żółw\u{1b}[2J\n\u{202e}"), r"żółw\u{1b}[2J\n\u{202e}");
        let words = ["User:a", "", "a b;$(c)'", "a\n'b"].map(shell_quote);
        assert_eq!(words, ["User:a", "''", r"'a b;$(c)'\'''", r"$'a\x0a\x27b'"]);
    }
}
