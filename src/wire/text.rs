//! Handles strings that are not valid UTF-8 in the same way as Kafka.
//!
//! Kafka never rejects a string because of its encoding: invalid UTF-8 becomes U+FFFD. Clients written in C, Go or PHP
//! send whatever bytes they have, such as names in Latin-1, or binary data as the metadata of a committed offset. The
//! protocol crate accepts only UTF-8, so a body that it rejects is rewritten here and decoded again.
//!
//! Invariants: the rewritten body has the same schema and passes the guard; only the strings differ, along with their
//! length prefixes and the sizes of the tagged fields that contain them.

use std::borrow::Cow;

use bytes::{BufMut, Bytes, BytesMut};

use super::Malformed;
use super::guard::{self, STRING_BYTES_MAX};
use super::primitives::{Cursor, put_length, put_string_length, put_unsigned_varint};
use super::schema::{Kind, Message, Struct};

/// The body with every string converted to valid UTF-8; `None` if no change was needed.
pub fn sanitize_utf8(message: &Message, body: &[u8]) -> Result<Option<Bytes>, Malformed> {
    let mut copy = Rewriting { cursor: Cursor::new(body), out: BytesMut::with_capacity(body.len()), changed: false };
    copy.fields(&message.body)?;
    if !copy.changed {
        return Ok(None);
    }
    guard::walk(message, &copy.out)?;
    Ok(Some(copy.out.freeze()))
}

struct Rewriting<'a> {
    cursor: Cursor<'a>,
    out: BytesMut,
    changed: bool,
}

impl Rewriting<'_> {
    fn fields(&mut self, shape: &Struct) -> Result<(), Malformed> {
        for field in &shape.fields {
            self.value(&field.kind)?;
        }
        match &shape.tagged {
            Some(_) => self.tagged(shape),
            None => Ok(()),
        }
    }

    fn value(&mut self, kind: &Kind) -> Result<(), Malformed> {
        match kind {
            Kind::Scalar(scalar) => self.bytes(scalar.bytes()),
            Kind::String { compact, .. } => self.string(*compact),
            Kind::Bytes { compact, .. } => {
                let length = self.cursor.length(*compact)?;
                put_length(&mut self.out, *compact, length);
                self.bytes(length.unwrap_or(0))
            }
            Kind::Array { compact, element, .. } => {
                let count = self.cursor.length(*compact)?;
                put_length(&mut self.out, *compact, count);
                (0..count.unwrap_or(0)).try_for_each(|_| self.value(element))
            }
            Kind::Struct { nullable: false, shape } => self.fields(shape),
            Kind::Struct { nullable: true, shape } => {
                let presence = self.cursor.i8()?;
                self.out.put_i8(presence);
                if presence == 1 { self.fields(shape) } else { Ok(()) }
            }
        }
    }

    fn bytes(&mut self, count: usize) -> Result<(), Malformed> {
        self.out.extend_from_slice(self.cursor.take(count)?);
        Ok(())
    }

    fn string(&mut self, compact: bool) -> Result<(), Malformed> {
        let Some(length) = self.cursor.string_length(compact)? else {
            put_string_length(&mut self.out, compact, None);
            return Ok(());
        };
        let text = String::from_utf8_lossy(self.cursor.take(length)?);
        if text.len() > STRING_BYTES_MAX {
            return Err(self.cursor.malformed("string exceeds 32767 bytes"));
        }
        self.changed |= matches!(text, Cow::Owned(_));
        put_string_length(&mut self.out, compact, Some(text.len()));
        self.out.extend_from_slice(text.as_bytes());
        Ok(())
    }

    /// Each field is written to a temporary buffer first, because its size precedes it.
    fn tagged(&mut self, shape: &Struct) -> Result<(), Malformed> {
        let known = shape.tagged.as_deref().unwrap_or_default();
        let count = self.cursor.unsigned_varint()?;
        put_unsigned_varint(&mut self.out, count);
        for _ in 0..count {
            let tag = self.cursor.unsigned_varint()?;
            let size = self.cursor.unsigned_varint()? as usize;
            let before = std::mem::take(&mut self.out);
            match known.iter().find(|(known, _)| *known == tag) {
                Some((_, field)) => self.value(&field.kind)?,
                None => self.bytes(size)?,
            }
            let field = std::mem::replace(&mut self.out, before);
            put_unsigned_varint(&mut self.out, tag);
            put_unsigned_varint(&mut self.out, field.len() as u32);
            self.out.extend_from_slice(&field);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::generate::Generator;
    use super::super::schema::{self, messages};
    use super::*;

    #[test]
    fn strings_that_are_not_utf_8_get_replacement_characters() {
        // Metadata v4 of "é" in Latin-1, and of the same in UTF-8.
        let metadata = schema::request(3, 4).unwrap();
        let latin_1 = [0, 0, 0, 2, 0, 1, 0xe9, 0, 2, 0xc3, 0xa9, 1];
        let read = sanitize_utf8(metadata, &latin_1).unwrap().expect("it changed");
        assert_eq!(read[..], [0, 0, 0, 2, 0, 3, 0xef, 0xbf, 0xbd, 0, 2, 0xc3, 0xa9, 1]);
        assert_eq!(sanitize_utf8(metadata, &read), Ok(None));
    }

    #[test]
    fn a_tagged_field_grows_with_its_string() {
        // ApiVersions has no tagged string in a request; Fetch v12 has the cluster id.
        let fetch = schema::request(1, 12).unwrap();
        let zeros = [0; 4 + 4 + 4 + 4 + 1 + 4 + 4];
        let body = |tag: &[u8]| [&zeros[..], &[1, 1, 1], tag].concat();
        let read = sanitize_utf8(fetch, &body(&[1, 0, 2, 2, 0xff])).unwrap().expect("it changed");
        assert_eq!(read[..], body(&[1, 0, 4, 4, 0xef, 0xbf, 0xbd]));
    }

    #[test]
    fn everything_but_strings_is_copied_as_it_is() {
        for message in messages() {
            for seed in 0..10 {
                let body = Generator::new(seed).body(message);
                let mut copy = Rewriting { cursor: Cursor::new(&body), out: BytesMut::new(), changed: false };
                assert_eq!(copy.fields(&message.body), Ok(()));
                assert!(!copy.changed && copy.out == body, "{} v{}", message.name, message.version_max);
            }
        }
    }

    #[test]
    fn a_string_that_becomes_too_long_is_refused() {
        let find = schema::request(10, 0).unwrap();
        let body = |length: u16| [&length.to_be_bytes()[..], &vec![0xff; usize::from(length)][..]].concat();
        assert!(sanitize_utf8(find, &body(10_000)).is_ok_and(|read| read.is_some()));
        assert!(sanitize_utf8(find, &body(11_000)).is_err());
    }
}
