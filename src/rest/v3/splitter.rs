//! Splits a sequence of JSON objects, which arrives in chunks of any size, into the text of each object. Pure.
//!
//! It only counts brackets; the parser validates each text. As soon as the input can no longer be valid JSON, the
//! current text ends, so that a missing quote or brace is reported before the sender stops.
//!
//! Invariant: each byte is examined once.

use bytes::{Buf, Bytes, BytesMut};

/// White space, and the bytes of a byte order mark.
const BETWEEN_OBJECTS: &[u8] = b" \t\r\n\xef\xbb\xbf";

/// Buffers the bytes of a stream that have not been returned yet.
#[derive(Default)]
pub(super) struct JsonSplitter {
    buffer: BytesMut,
    scan: ObjectScan,
}

/// How far the first object of the buffer has been read.
#[derive(Default)]
struct ObjectScan {
    /// The next byte to scan. It is one past the end of the buffer if the buffer ends in a backslash.
    position: usize,
    depth: usize,
    is_in_string: bool,
    /// The last non-whitespace byte outside a string.
    last: u8,
}

impl JsonSplitter {
    pub fn push(&mut self, piece: &[u8]) {
        self.buffer.extend_from_slice(piece);
    }

    /// The number of bytes that were pushed but not yet returned.
    pub fn pending_bytes(&self) -> usize {
        self.buffer.len()
    }

    /// Returns the next object, or text that is definitely malformed. Returns `None` if more input is needed.
    pub fn next_text(&mut self) -> Option<Bytes> {
        if self.scan.position == 0 {
            let blank = self.buffer.iter().take_while(|byte| BETWEEN_OBJECTS.contains(byte)).count();
            self.buffer.advance(blank);
        }
        let length = self.scan.advance(&self.buffer)?;
        self.scan = ObjectScan::default();
        Some(self.buffer.split_to(length).freeze())
    }

    /// Returns the incomplete object left at the end of the stream, once [`JsonSplitter::next_text`] has no more.
    pub fn finish(&mut self) -> Option<Bytes> {
        Some(std::mem::take(self).buffer.freeze()).filter(|rest| !rest.is_empty())
    }
}

impl ObjectScan {
    /// The length of the text, if it ends within `bytes`.
    fn advance(&mut self, bytes: &[u8]) -> Option<usize> {
        loop {
            if self.is_in_string {
                let is_plain = |byte: &&u8| !matches!(byte, b'"' | b'\\' | ..b' ');
                self.position += bytes.get(self.position..)?.iter().take_while(is_plain).count();
            }
            let byte = *bytes.get(self.position)?;
            self.position += 1;
            if self.ends_with(byte) {
                return Some(self.position);
            }
        }
    }

    fn ends_with(&mut self, byte: u8) -> bool {
        match (self.is_in_string, byte) {
            (true, b'\\') => self.position += 1,
            (true, b'"') => self.is_in_string = false,
            (true, _) => return true,
            (false, b' ' | b'\t' | b'\r' | b'\n') => return false,
            (false, b'{') if self.depth == 0 => self.depth = 1,
            (false, _) if self.depth == 0 => return true,
            (false, b'{' | b'[') if !matches!(self.last, b':' | b',' | b'[') => return true,
            (false, b'{' | b'[') => self.depth += 1,
            (false, b'}' | b']') => self.depth -= 1,
            (false, b'"') => self.is_in_string = true,
            (false, _) => {}
        }
        self.last = byte;
        self.depth == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The texts are the same however the stream is cut.
    fn check(stream: &str, expected: &[&str], rest: Option<&str>) {
        for size in 1..=stream.len() {
            let mut splitter = JsonSplitter::default();
            let mut texts = Vec::new();
            for piece in stream.as_bytes().chunks(size) {
                splitter.push(piece);
                texts.extend(std::iter::from_fn(|| splitter.next_text()));
            }
            assert_eq!(texts, expected, "pieces of {size}");
            assert_eq!(splitter.finish().as_deref(), rest.map(str::as_bytes), "pieces of {size}");
        }
    }

    #[test]
    fn objects_end_at_their_own_brace() {
        let objects = ["{}", r#"{"a}": "\"}\\", "b" : [{"c": []}, [{}]]}"#, r#"{"ä":"\\"}"#];
        check(&format!("\u{feff}{}{}\r\n {} \n", objects[0], objects[1], objects[2]), &objects, None);
    }

    #[test]
    fn broken_text_ends_without_waiting() {
        check("{\"a\": \"b}\n", &["{\"a\": \"b}\n"], None);
        check("{\"a\": 1 {", &["{\"a\": 1 {"], None);
        check("{}[", &["{}", "["], None);
        check("{} {\"a\\", &["{}"], Some("{\"a\\"));
    }
}
