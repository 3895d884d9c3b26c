//! The wire format by which a key or value identifies its schema: a prefix, or a record header. Pure.

use crate::terms::{SchemaError, SchemaType};

/// The maximum number of message indexes, which is the nesting depth of the message that they select.
const INDEXES_MAX: i64 = 1000;

/// A schema's identifier in a record.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum SchemaRef {
    Id(i32),
    Guid([u8; 16]),
}

/// A key or value with the identifier of its schema.
pub struct Framed<'a> {
    pub schema: SchemaRef,
    /// The bytes that follow the ID.
    rest: &'a [u8],
    /// The payload, if the id was in a header.
    bare: Option<&'a [u8]>,
}

impl<'a> Framed<'a> {
    /// The headers that identify the schema of a key and of a value. If a header is repeated, the last one wins.
    pub const HEADERS: [&'static str; 2] = ["__key_schema_id", "__value_schema_id"];

    /// Reads the ID from `header`, or else from the start of `data`.
    pub fn parse(data: &'a [u8], header: Option<&'a [u8]>) -> Result<Framed<'a>, SchemaError> {
        let named = match header.unwrap_or(data) {
            [0, rest @ ..] => rest.split_first_chunk().map(|(id, rest)| (SchemaRef::Id(i32::from_be_bytes(*id)), rest)),
            [1, rest @ ..] => rest.split_first_chunk().map(|(guid, rest)| (SchemaRef::Guid(*guid), rest)),
            _ => None,
        };
        let unknown = || SchemaError("Unknown magic byte: the data does not start with a schema ID".into());
        named.map(|(schema, rest)| Framed { schema, rest, bare: header.map(|_| data) }).ok_or_else(unknown)
    }

    /// False if the data may begin with a schema ID only by chance, as a 64-bit number or random bytes do.
    pub fn is_unambiguous(&self) -> bool {
        self.bare.is_some() || matches!(self.schema, SchemaRef::Id(1..)) && self.rest.len() != 3
    }

    /// The message indexes, which only Protobuf has, and the payload.
    pub fn open(&self, schema_type: SchemaType) -> Result<(Vec<i32>, &'a [u8]), SchemaError> {
        let mut rest = self.rest;
        let mut read = || {
            let count = zigzag(&mut rest).filter(|count| (0..=INDEXES_MAX).contains(count))?;
            (0..count).map(|_| i32::try_from(zigzag(&mut rest)?).ok().filter(|index| *index >= 0)).collect()
        };
        let has_indexes = schema_type == SchemaType::Protobuf && !(self.bare.is_some() && self.rest.is_empty());
        let indexes = if has_indexes { read() } else { Some(Vec::new()) };
        let indexes = indexes.ok_or_else(|| SchemaError("malformed Protobuf message indexes".into()))?;
        Ok((indexes, self.bare.unwrap_or(rest)))
    }
}

impl SchemaRef {
    /// The bytes that precede a payload, or go into a header. `indexes` select a Protobuf message; an empty list
    /// selects the first.
    pub fn prefix(self, schema_type: SchemaType, indexes: &[i32]) -> Vec<u8> {
        let mut prefix = match self {
            SchemaRef::Id(id) => [&[0][..], &id.to_be_bytes()].concat(),
            SchemaRef::Guid(guid) => [&[1][..], &guid].concat(),
        };
        if schema_type == SchemaType::Protobuf {
            let indexes = if indexes == [0] { &[] } else { indexes };
            for number in [indexes.len() as u64].into_iter().chain(indexes.iter().map(|index| *index as u64)) {
                prost::encoding::encode_varint(number << 1, &mut prefix);
            }
        }
        prefix
    }

    /// Reads what `Display` writes.
    pub fn parse(text: &str) -> Option<SchemaRef> {
        let guid = || Some(SchemaRef::Guid(uuid::Uuid::try_parse(text).ok()?.into_bytes()));
        text.parse().ok().map(SchemaRef::Id).or_else(guid)
    }
}

fn zigzag(bytes: &mut &[u8]) -> Option<i64> {
    let length = bytes.iter().take(5).position(|byte| byte & 0x80 == 0)? + 1;
    let digits = bytes.split_off(..length)?;
    let raw = digits.iter().rev().fold(0, |raw, byte| raw << 7 | i64::from(byte & 0x7f));
    Some((raw >> 1) ^ -(raw & 1))
}

impl std::fmt::Display for SchemaRef {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            SchemaRef::Id(id) => id.fmt(f),
            SchemaRef::Guid(guid) => uuid::Uuid::from_bytes(*guid).fmt(f),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn opened(data: &[u8], header: Option<&[u8]>) -> Option<(String, Vec<i32>, Vec<u8>)> {
        let framed = Framed::parse(data, header).ok()?;
        let (indexes, payload) = framed.open(SchemaType::Protobuf).ok()?;
        Some((framed.schema.to_string(), indexes, payload.to_vec()))
    }

    #[test]
    fn an_id_and_its_indexes_are_read_from_either_place() {
        assert_eq!(opened(b"\0\0\0\x01\x02\0x", None), Some(("258".into(), vec![], b"x".into())));
        assert_eq!(opened(b"\0\0\0\0\x07\x04\x80\x01\0x", None), Some(("7".into(), vec![64, 0], b"x".into())));
        let header = [&[1][..], &[0xab; 16], &[2, 2]].concat();
        let guid = "abababab-abab-abab-abab-abababababab".to_owned();
        assert_eq!(opened(b"\0x", Some(&header)), Some((guid, vec![1], b"\0x".into())));
    }

    #[test]
    fn a_prefix_is_read_back() {
        let prefix = SchemaRef::Id(7).prefix(SchemaType::Protobuf, &[64, 0]);
        assert_eq!(opened(&prefix, None), Some(("7".into(), vec![64, 0], vec![])));
        assert_eq!(SchemaRef::Id(7).prefix(SchemaType::Protobuf, &[0]), b"\0\0\0\0\x07\0");
    }

    #[test]
    fn what_is_cut_off_or_huge_is_refused() {
        let wrong: [&[u8]; 7] = [
            b"",
            b"{}",
            b"\0\0\0\0",
            b"\0\0\0\0\x01",
            b"\0\0\0\0\x01\x01",
            b"\0\0\0\0\x01\xfe\xff\xff\xff\x0f",
            b"\x01short",
        ];
        assert_eq!(wrong.map(|data| opened(data, None)), [const { None }; 7]);
    }
}
