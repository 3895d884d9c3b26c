//! The subset of ASN.1 that Kerberos messages use: sequences of numbered fields. Pure.
//!
//! Invariant: a value with an unexpected tag is treated as malformed, never as absent.

use crate::der;
use ottla_base::timestamps::{parse_timestamp, timestamp_text};

const INTEGER: u8 = 0x02;
const BIT_STRING: u8 = 0x03;
const OCTET_STRING: u8 = 0x04;
const TIME: u8 = 0x18;
const STRING: u8 = 0x1b;
const SEQUENCE: u8 = 0x30;
const APPLICATION: u8 = 0x60;
const CONTEXT: u8 = 0xa0;

/// Bytes that begin with one encoded value.
#[derive(Clone, Copy)]
pub struct Asn1<'a>(pub &'a [u8]);

/// The fields of a sequence, indexed by field number. No Kerberos type has a field number above 12.
pub struct Asn1Fields<'a>([Option<Asn1<'a>>; 13]);

impl<'a> Asn1<'a> {
    pub fn content(self, tag: u8) -> Option<&'a [u8]> {
        der::first(self.0).filter(|_| self.0.first() == Some(&tag)).map(|value| value.content)
    }

    /// The fields of the message type with this number.
    pub fn message(self, number: u8) -> Option<Asn1Fields<'a>> {
        Asn1(self.content(APPLICATION | number)?).fields()
    }

    /// Fields with higher numbers are extensions, and are skipped.
    pub fn fields(self) -> Option<Asn1Fields<'a>> {
        let mut fields = [None; 13];
        let mut next = CONTEXT;
        for item in self.items()? {
            let tag = item.0.first().copied().filter(|tag| (next..CONTEXT + 31).contains(tag))?;
            if let Some(field) = fields.get_mut(usize::from(tag - CONTEXT)) {
                *field = Some(Asn1(item.content(tag)?));
            }
            next = tag + 1;
        }
        Some(Asn1Fields(fields))
    }

    pub fn items(self) -> Option<Vec<Asn1<'a>>> {
        let mut items = Vec::new();
        let mut rest = self.content(SEQUENCE)?;
        while !rest.is_empty() {
            let after = der::first(rest)?.rest;
            items.push(Asn1(&rest[..rest.len() - after.len()]));
            rest = after;
        }
        Some(items)
    }

    pub fn integer(self) -> Option<i64> {
        let (first, rest) = self.content(INTEGER).filter(|bytes| bytes.len() <= 8)?.split_first()?;
        Some(rest.iter().fold(i64::from(first.cast_signed()), |number, byte| number << 8 | i64::from(*byte)))
    }

    /// An unsigned 32-bit number. Some implementations encode those above 2^31 as negative numbers.
    pub fn unsigned(self) -> Option<u32> {
        self.integer().filter(|number| (i64::from(i32::MIN)..=i64::from(u32::MAX)).contains(number)).map(|it| it as u32)
    }

    pub fn bytes(self) -> Option<&'a [u8]> {
        self.content(OCTET_STRING)
    }

    pub fn string(self) -> Option<&'a str> {
        str::from_utf8(self.content(STRING)?).ok()
    }

    /// The first 32 flags. Flag 0 is the highest bit.
    pub fn flags(self) -> Option<u32> {
        let bits = self.content(BIT_STRING)?.get(1..)?;
        Some(u32::from_be_bytes(std::array::from_fn(|at| bits.get(at).copied().unwrap_or(0))))
    }

    /// Parses a time such as `20260205191400Z` into milliseconds since 1970.
    pub fn time_ms(self) -> Option<i64> {
        let digits = self.content(TIME)?.strip_suffix(b"Z")?;
        let text =
            str::from_utf8(digits).ok().filter(|_| digits.len() == 14 && digits.iter().all(u8::is_ascii_digit))?;
        let [month, day, hour, minute, second] = [4, 6, 8, 10, 12].map(|at| &text[at..at + 2]);
        parse_timestamp(&format!("{}-{month}-{day}T{hour}:{minute}:{second}Z", &text[..4]))
    }
}

impl<'a> Asn1Fields<'a> {
    pub fn get(&self, number: usize) -> Option<Asn1<'a>> {
        self.0[number]
    }

    /// Reads an optional field. The outer `None` means that it is present and malformed.
    pub fn optional<T>(&self, number: usize, read: impl FnOnce(Asn1<'a>) -> Option<T>) -> Option<Option<T>> {
        self.0[number].map_or(Some(None), |field| read(field).map(Some))
    }
}

pub fn message(number: u8, numbered: &[(u8, Vec<u8>)]) -> Vec<u8> {
    der::value(APPLICATION | number, &[&fields(numbered)])
}

/// A field with an empty encoding is omitted.
pub fn fields(numbered: &[(u8, Vec<u8>)]) -> Vec<u8> {
    let present = numbered.iter().filter(|(_, value)| !value.is_empty());
    items(present.map(|(number, value)| der::value(CONTEXT | number, &[value])))
}

pub fn items(values: impl IntoIterator<Item = Vec<u8>>) -> Vec<u8> {
    der::value(SEQUENCE, &[&Vec::from_iter(values.into_iter().flatten())])
}

pub fn integer(number: impl Into<i64>) -> Vec<u8> {
    let number = number.into();
    let sign_bits = if number < 0 { number.leading_ones() } else { number.leading_zeros() };
    der::value(INTEGER, &[&number.to_be_bytes()[(sign_bits as usize - 1) / 8..]])
}

pub fn bytes(content: &[u8]) -> Vec<u8> {
    der::value(OCTET_STRING, &[content])
}

pub fn string(text: &str) -> Vec<u8> {
    der::value(STRING, &[text.as_bytes()])
}

pub fn flags(bits: u32) -> Vec<u8> {
    der::value(BIT_STRING, &[&[0], &bits.to_be_bytes()])
}

/// Encodes a time, dropping fractions of a second.
pub fn time(at_ms: i64) -> Vec<u8> {
    der::value(TIME, &[timestamp_text(at_ms / 1000 * 1000).replace(['-', ':', 'T'], "").as_bytes()])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integers_have_their_shortest_encoding() {
        for (number, length) in [(0, 1), (127, 1), (128, 2), (-1, 1), (-128, 1), (-129, 2), (1 << 31, 5), (i64::MIN, 8)]
        {
            let encoded = integer(number);
            assert_eq!((Asn1(&encoded).integer(), encoded.len() - 2), (Some(number), length));
        }
    }

    #[test]
    fn a_time_is_in_whole_seconds() {
        let encoded = time(1_770_318_840_250);
        assert_eq!((&encoded[2..], Asn1(&encoded).time_ms()), (&b"20260205191400Z"[..], Some(1_770_318_840_000)));
    }

    #[test]
    fn repeated_and_mistyped_fields_are_malformed() {
        assert!(Asn1(&fields(&[(1, integer(1)), (1, integer(2))])).fields().is_none());
        let encoded = fields(&[(1, string("a"))]);
        let read = Asn1(&encoded).fields().unwrap();
        assert_eq!([0, 1].map(|number| read.optional(number, Asn1::integer)), [Some(None), None]);
    }
}
