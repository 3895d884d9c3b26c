//! The decoders that a user can select for keys and values, and the implementation of those that need no schema. Pure.
//!
//! Invariant: numbers are big-endian, as Kafka's serializers write them.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use serde::de::IgnoredAny;

use ottla_tools::records::KeyOrValue;

/// How the bytes of a key or a value are interpreted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum PartFormat {
    /// Decodes with the schema that the data references, or else leaves the data as it is stored.
    Auto,
    String,
    Json,
    Schema,
    /// Like `Auto`, but decodes data that has no schema ID as a selected message type.
    Protobuf,
    Int,
    Long,
    Double,
    Uuid,
    Hex,
    Base64,
}

impl PartFormat {
    /// The parameters that choose the decoders of the key and the value.
    pub(super) const PARAMETERS: [&str; 2] = ["key-decoder", "value-decoder"];
    /// Every format, with its parameter value and its label.
    pub(super) const ALL: [(PartFormat, &str, &str); 11] = [
        (PartFormat::Auto, "", "Auto"),
        (PartFormat::String, "string", "String"),
        (PartFormat::Json, "json", "JSON"),
        (PartFormat::Schema, "schema", "Schema registry"),
        (PartFormat::Protobuf, "protobuf", "Protobuf"),
        (PartFormat::Int, "int", "Integer"),
        (PartFormat::Long, "long", "Long"),
        (PartFormat::Double, "double", "Double"),
        (PartFormat::Uuid, "uuid", "UUID"),
        (PartFormat::Hex, "hex", "Hex"),
        (PartFormat::Base64, "base64", "Base64"),
    ];

    /// The decoders of the key and the value.
    pub(super) fn parse<'a>(given: impl Fn(&str) -> &'a str) -> Result<[PartFormat; 2], String> {
        let [key, value] = KeyOrValue::BOTH.map(|part| {
            let found = Self::ALL.iter().find(|row| row.1 == given(Self::PARAMETERS[part as usize]));
            found.map(|row| row.0).ok_or_else(|| format!("Select an option in the '{} decoder' list", part.label()))
        });
        Ok([key?, value?])
    }

    pub(super) fn parameter(self) -> &'static str {
        Self::ALL[self as usize].1
    }

    pub(super) fn label(self) -> &'static str {
        Self::ALL[self as usize].2
    }

    /// True if its text can be several times as long as the stored bytes.
    pub(super) fn expands(self) -> bool {
        matches!(self, PartFormat::String | PartFormat::Hex | PartFormat::Base64)
    }

    /// Decodes stored bytes to text. Formats that use a schema return the bytes unchanged.
    pub(super) fn text(self, stored: &Bytes) -> Result<Bytes, String> {
        let text = match self {
            PartFormat::Auto | PartFormat::Schema | PartFormat::Protobuf => return Ok(stored.clone()),
            PartFormat::String if str::from_utf8(stored).is_ok() => return Ok(stored.clone()),
            PartFormat::String => String::from_utf8_lossy(stored).into_owned(),
            PartFormat::Json => {
                let text = str::from_utf8(stored).map_err(|_| "invalid JSON: the data is not UTF-8")?;
                serde_json::from_str::<IgnoredAny>(text).map_err(|why| format!("invalid JSON: {why}"))?;
                return Ok(stored.clone());
            }
            PartFormat::Int => i32::from_be_bytes(self.exactly(stored)?).to_string(),
            PartFormat::Long => i64::from_be_bytes(self.exactly(stored)?).to_string(),
            PartFormat::Double => format!("{:?}", f64::from_be_bytes(self.exactly(stored)?)),
            // Kafka's UUIDSerializer writes the text of a UUID.
            PartFormat::Uuid if is_uuid_text(stored) => return Ok(stored.clone()),
            PartFormat::Uuid => {
                let bytes: [u8; 16] = self.exactly(stored)?;
                [0..4, 4..6, 6..8, 8..10, 10..16].map(|group| hex_digits(&bytes[group])).join("-")
            }
            PartFormat::Hex => hex_digits(stored),
            PartFormat::Base64 => BASE64_STANDARD.encode(stored),
        };
        Ok(text.into())
    }

    fn exactly<const N: usize>(self, stored: &[u8]) -> Result<[u8; N], String> {
        stored.try_into().map_err(|_| format!("the {} decoder needs {N} bytes, not {}", self.label(), stored.len()))
    }
}

fn is_uuid_text(bytes: &[u8]) -> bool {
    let is_right = |(at, byte): (usize, &u8)| match at {
        8 | 13 | 18 | 23 => *byte == b'-',
        _ => byte.is_ascii_hexdigit(),
    };
    bytes.len() == 36 && bytes.iter().enumerate().all(is_right)
}

fn hex_digits(bytes: &[u8]) -> String {
    let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
    digits.map(|digit| char::from(b"0123456789abcdef"[usize::from(digit)])).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_decoder_reads_its_bytes_or_says_why_not() {
        let uuid = "00010203-0405-0607-0809-0a0b0c0d0e0f";
        let cases: [(&str, &[u8], Result<&str, &str>); 11] = [
            ("string", b"a\0\xff", Ok("a\0\u{fffd}")),
            ("json", b"1.10", Ok("1.10")),
            ("json", b"\xff", Err("invalid JSON: the data is not UTF-8")),
            ("int", b"\xff\xff\xff\xfe", Ok("-2")),
            ("long", &i64::MAX.to_be_bytes(), Ok("9223372036854775807")),
            ("long", b"\0\0\0\x07", Err("the Long decoder needs 8 bytes, not 4")),
            ("double", &1e300f64.to_be_bytes(), Ok("1e300")),
            ("uuid", &[0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15], Ok(uuid)),
            ("uuid", uuid.as_bytes(), Ok(uuid)),
            ("hex", b"\0\xfa", Ok("00fa")),
            ("base64", b"\0\xfa", Ok("APo=")),
        ];
        for (name, stored, expected) in cases {
            let [format, _] = PartFormat::parse(|_| name).unwrap();
            let expected = expected.map(|text| Bytes::from(text.to_owned())).map_err(str::to_owned);
            assert_eq!(format.text(&Bytes::copy_from_slice(stored)), expected, "{name}");
        }
    }
}
