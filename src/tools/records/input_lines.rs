//! Splits input into lines as it arrives. Pure.
//!
//! Invariants: the lines do not depend on how the input is divided into chunks. A line is returned as soon as its
//! terminator has arrived.

use bytes::{Buf, Bytes, BytesMut};

use ottla_base::phrases::byte_size;

/// Below the maximum request size that brokers accept.
const LINE_BYTES_MAX: usize = 64 << 20;
const UTF8_BOM: &[u8] = b"\xef\xbb\xbf";

/// The rules for splitting input into lines.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LineRules {
    /// A file as editors save it. Byte order marks and carriage returns before a line's end are dropped, blank lines
    /// are skipped, and UTF-16 is converted to UTF-8. In text without any line feed, carriage returns end the lines.
    Saved,
    /// All bytes up to a line feed.
    Exact,
    /// As in Java: a line ends with a line feed, a carriage return, or both.
    Java,
}

/// The lines of one input.
pub struct InputLines {
    rules: LineRules,
    /// `None` until it has been detected from the first bytes.
    encoding: Option<InputEncoding>,
    undecoded: Vec<u8>,
    text: BytesMut,
    /// The number of leading bytes of `text` that are known to contain no line terminator.
    searched: usize,
    number: u64,
    is_ended: bool,
    is_after_cr: bool,
    /// The error that prevents reading anything after `text`.
    fault: Option<&'static str>,
}

#[derive(Clone, Copy)]
enum InputEncoding {
    Unchanged,
    Utf16(fn([u8; 2]) -> u16),
}

impl InputLines {
    pub fn new(rules: LineRules) -> InputLines {
        InputLines {
            rules,
            encoding: (rules != LineRules::Saved).then_some(InputEncoding::Unchanged),
            undecoded: Vec::new(),
            text: BytesMut::new(),
            searched: 0,
            number: 0,
            is_ended: false,
            is_after_cr: false,
            fault: None,
        }
    }

    /// Adds the next bytes. An empty piece marks the end of the input.
    pub fn feed(&mut self, piece: &[u8]) {
        self.is_ended |= piece.is_empty();
        self.undecoded.extend_from_slice(piece);
        if self.encoding.is_none() && (self.undecoded.len() >= 4 || piece.contains(&b'\n') || self.is_ended) {
            (self.encoding, self.fault) = match encoding_of(&self.undecoded) {
                Ok(encoding) => (Some(encoding), None),
                Err(why) => (None, Some(why)),
            };
        }
        match self.encoding.filter(|_| self.fault.is_none()) {
            Some(InputEncoding::Unchanged) => self.text.extend_from_slice(self.undecoded.drain(..).as_slice()),
            Some(InputEncoding::Utf16(unit)) => self.decode_utf16(unit),
            None => {}
        }
        let is_one_text = |text: &[u8]| !text.contains(&b'\n') && str::from_utf8(text).is_ok();
        if self.is_ended && self.rules == LineRules::Saved && self.number == 0 && is_one_text(&self.text) {
            self.text.iter_mut().filter(|byte| **byte == b'\r').for_each(|byte| *byte = b'\n');
            self.searched = 0;
        }
    }

    /// The 1-based number of the line that was last returned or rejected.
    pub fn number(&self) -> u64 {
        self.number
    }

    /// The next line without its terminator; `None` until more input is fed. After an error, no more lines can be read.
    pub fn next_line(&mut self) -> Option<Result<Bytes, String>> {
        loop {
            let mut line = match self.split()? {
                Ok(line) if self.rules == LineRules::Saved => line,
                other => return Some(other),
            };
            // Concatenated files can have a byte order mark in the middle.
            if line.starts_with(UTF8_BOM) {
                line.advance(UTF8_BOM.len());
            }
            if line.ends_with(b"\r") {
                line.truncate(line.len() - 1);
            }
            // DOS ends a file with Ctrl-Z.
            if !matches!(line.trim_ascii(), b"" | b"\x1a") {
                return Some(Ok(line));
            }
        }
    }

    fn split(&mut self) -> Option<Result<Bytes, String>> {
        if !self.text.is_empty() && std::mem::take(&mut self.is_after_cr) && self.text[0] == b'\n' {
            self.text.advance(1);
        }
        let other_end = if self.rules == LineRules::Java { b'\r' } else { b'\n' };
        let end = self.text[self.searched..].iter().position(|byte| *byte == b'\n' || *byte == other_end);
        let length = end.map_or(self.text.len(), |at| self.searched + at);
        let line = match (end, self.fault) {
            _ if length > LINE_BYTES_MAX => {
                Err(format!("the line is longer than {}", byte_size(LINE_BYTES_MAX as u64)))
            }
            (Some(_), _) => {
                let line = self.text.split_to(length).freeze();
                self.is_after_cr = self.text.get_u8() == b'\r';
                Ok(line)
            }
            (None, Some(why)) => Err(why.to_owned()),
            (None, None) if self.is_ended && length > 0 => Ok(self.text.split().freeze()),
            (None, None) => {
                self.searched = length;
                return None;
            }
        };
        self.number += 1;
        self.searched = 0;
        Some(line)
    }

    fn decode_utf16(&mut self, unit: fn([u8; 2]) -> u16) {
        let (mut pairs, _) = self.undecoded.as_chunks::<2>();
        // The second half of a surrogate pair may not have arrived yet.
        if let Some((_, before)) = pairs.split_last().filter(|(last, _)| (0xd800..0xdc00).contains(&unit(**last))) {
            pairs = before;
        }
        let mut decoded_bytes = 0;
        for c in char::decode_utf16(pairs.iter().copied().map(unit)).map_while(Result::ok) {
            self.text.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes());
            decoded_bytes += 2 * c.len_utf16();
        }
        if decoded_bytes < if self.is_ended { self.undecoded.len() } else { 2 * pairs.len() } {
            self.fault = Some("invalid UTF-16 in an input that starts with a UTF-16 byte order mark");
        }
        self.undecoded.drain(..decoded_bytes);
    }
}

fn encoding_of(beginning: &[u8]) -> Result<InputEncoding, &'static str> {
    match beginning {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => Err("the input is UTF-32; save it as UTF-8"),
        [0xff, 0xfe, ..] => Ok(InputEncoding::Utf16(u16::from_le_bytes)),
        [0xfe, 0xff, ..] => Ok(InputEncoding::Utf16(u16::from_be_bytes)),
        [b' '..=b'~', 0, b' '..=b'~', 0, ..] | [0, b' '..=b'~', 0, b' '..=b'~', ..] => Err(
            "the input appears to be UTF-16 without a byte order mark. Save it as UTF-8, or add --exact to produce the \
             bytes unchanged",
        ),
        _ => Ok(InputEncoding::Unchanged),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Lines as `NUMBER:TEXT` and an error as `NUMBER!`, with pieces of every size.
    fn check(rules: LineRules, input: &[u8], expected: &str) {
        for size in 1..=input.len() {
            let mut lines = InputLines::new(rules);
            let mut found = Vec::new();
            'input: for piece in input.chunks(size).chain([&b""[..]]) {
                lines.feed(piece);
                while let Some(line) = lines.next_line() {
                    let Ok(line) = line else {
                        found.push(format!("{}!", lines.number()));
                        break 'input;
                    };
                    found.push(format!("{}:{}", lines.number(), line.escape_ascii()));
                }
            }
            assert_eq!(found.join(" "), expected, "in pieces of {size}");
        }
    }

    #[test]
    fn a_file_gives_the_same_lines_however_it_was_saved() {
        let expected = r"1:a 3:\xf0\x9f\x98\x80";
        for text in ["a\n\n😀\n", "a\r\n \t\r\n😀", "a\r\r😀\r", "a\n\n\u{feff}😀\n\n\x1a"] {
            check(LineRules::Saved, text.as_bytes(), expected);
            let marked = format!("\u{feff}{text}");
            check(LineRules::Saved, marked.as_bytes(), expected);
            for bytes in [u16::to_le_bytes, u16::to_be_bytes] {
                check(LineRules::Saved, &Vec::from_iter(marked.encode_utf16().flat_map(bytes)), expected);
            }
        }
    }

    #[test]
    fn bytes_that_are_no_text_stay() {
        check(LineRules::Saved, b"\xe9\r\x00\n\xff\xfe", r"1:\xe9\r\x00 2:\xff\xfe");
        check(LineRules::Exact, b"\xff\xfe\r\n\n ", r"1:\xff\xfe\r 2: 3: ");
        check(LineRules::Java, b"a\r\n\nb\rc\r", "1:a 2: 3:b 4:c");
    }

    #[test]
    fn a_broken_encoding_is_an_error_of_its_line() {
        check(LineRules::Saved, b"\xff\xfea\0\n\0\0\xdcb\0\n\0", "1:a 2!");
        check(LineRules::Saved, b"\xff\xfea\0\n\0b", "1:a 2!");
        check(LineRules::Saved, b"a\0b\0\n\0", "1!");
        check(LineRules::Saved, b"\xff\xfe\0\0a\0\0\0", "1!");
    }

    #[test]
    fn a_short_line_is_given_at_once() {
        let mut lines = InputLines::new(LineRules::Saved);
        lines.feed(b"a\n");
        assert_eq!(lines.next_line(), Some(Ok("a".into())));
    }
}
