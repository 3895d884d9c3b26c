//! Protobuf's scalar types, and how their numeric values are represented in text and on the wire.

use std::fmt::LowerExp;

use super::wire::WireKind;
use crate::json::java_double;

/// A scalar type. The discriminants are the type numbers used in descriptors.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ProtoScalar {
    Double = 1,
    Float = 2,
    Int64 = 3,
    Uint64 = 4,
    Int32 = 5,
    Fixed64 = 6,
    Fixed32 = 7,
    Bool = 8,
    String = 9,
    Bytes = 12,
    Uint32 = 13,
    Sfixed32 = 15,
    Sfixed64 = 16,
    Sint32 = 17,
    Sint64 = 18,
}

const NAMES: [(ProtoScalar, &str); 15] = [
    (ProtoScalar::Double, "double"),
    (ProtoScalar::Float, "float"),
    (ProtoScalar::Int64, "int64"),
    (ProtoScalar::Uint64, "uint64"),
    (ProtoScalar::Int32, "int32"),
    (ProtoScalar::Fixed64, "fixed64"),
    (ProtoScalar::Fixed32, "fixed32"),
    (ProtoScalar::Bool, "bool"),
    (ProtoScalar::String, "string"),
    (ProtoScalar::Bytes, "bytes"),
    (ProtoScalar::Uint32, "uint32"),
    (ProtoScalar::Sfixed32, "sfixed32"),
    (ProtoScalar::Sfixed64, "sfixed64"),
    (ProtoScalar::Sint32, "sint32"),
    (ProtoScalar::Sint64, "sint64"),
];

impl ProtoScalar {
    pub fn named(name: &str) -> Option<Self> {
        NAMES.iter().find(|row| row.1 == name).map(|row| row.0)
    }

    pub fn numbered(number: i32) -> Option<Self> {
        NAMES.iter().map(|row| row.0).find(|scalar| *scalar as i32 == number)
    }

    pub fn name(self) -> &'static str {
        NAMES.iter().find(|row| row.0 == self).map_or("", |row| row.1)
    }

    /// True if a map may have keys of this type.
    pub fn is_key(self) -> bool {
        !self.is_float() && self != Self::Bytes
    }

    pub fn is_float(self) -> bool {
        matches!(self, Self::Double | Self::Float)
    }

    /// True for the 64-bit integer types.
    pub fn is_long(self) -> bool {
        matches!(self, Self::Int64 | Self::Uint64 | Self::Fixed64 | Self::Sfixed64 | Self::Sint64)
    }

    pub fn wire_type(self) -> WireKind {
        match self {
            Self::Double | Self::Fixed64 | Self::Sfixed64 => WireKind::Fixed64,
            Self::Float | Self::Fixed32 | Self::Sfixed32 => WireKind::Fixed32,
            Self::String | Self::Bytes => WireKind::Bytes,
            _ => WireKind::Varint,
        }
    }

    /// The wire bits of `number`, if this is an integer type that can hold it.
    pub fn integer_bits(self, number: i128) -> Option<u64> {
        let zigzag = |number: i64| ((number << 1) ^ (number >> 63)) as u64;
        match self {
            Self::Int32 | Self::Sfixed32 => i32::try_from(number).ok().map(|number| number as u64),
            Self::Int64 | Self::Sfixed64 => i64::try_from(number).ok().map(|number| number as u64),
            Self::Uint32 | Self::Fixed32 => u32::try_from(number).ok().map(u64::from),
            Self::Uint64 | Self::Fixed64 => u64::try_from(number).ok(),
            Self::Sint32 => i32::try_from(number).ok().map(|number| zigzag(number.into())),
            Self::Sint64 => i64::try_from(number).ok().map(zigzag),
            _ => None,
        }
    }

    /// The bits on the wire of a `float` or a `double`.
    pub fn float_bits(self, number: f64) -> u64 {
        if self == Self::Float { (number as f32).to_bits().into() } else { number.to_bits() }
    }

    /// The wire bits of a number or boolean literal in a `.proto` file.
    pub fn bits_of(self, word: &str) -> Option<u64> {
        match (self, word) {
            (Self::Bool, "true" | "True" | "t" | "1") => Some(1),
            (Self::Bool, "false" | "False" | "f" | "0") => Some(0),
            (Self::Double | Self::Float, _) => parse_float(word).map(|number| self.float_bits(number)),
            _ => self.integer_bits(parse_integer(word)?),
        }
    }

    /// The reverse of [`ProtoScalar::bits_of`].
    pub fn literal_of(self, bits: u64) -> String {
        let zigzag = |bits: u64| (bits >> 1) as i64 ^ -((bits & 1) as i64);
        match self {
            Self::Double => float_literal(f64::from_bits(bits)),
            Self::Float => float_literal(f32::from_bits(bits as u32)),
            Self::Bool => (bits != 0).to_string(),
            Self::Int32 | Self::Sfixed32 => (bits as i32).to_string(),
            Self::Int64 | Self::Sfixed64 => (bits as i64).to_string(),
            Self::Uint32 | Self::Fixed32 => (bits as u32).to_string(),
            Self::Sint32 => zigzag((bits as u32).into()).to_string(),
            Self::Sint64 => zigzag(bits).to_string(),
            Self::Uint64 | Self::Fixed64 | Self::String | Self::Bytes => bits.to_string(),
        }
    }
}

/// A decimal, hexadecimal or octal integer.
pub(super) fn parse_integer(word: &str) -> Option<i128> {
    let (sign, digits) = word.strip_prefix('-').map_or((1, word), |digits| (-1, digits));
    let size = match digits.strip_prefix("0x").or_else(|| digits.strip_prefix("0X")) {
        Some(digits) => u64::from_str_radix(digits, 16),
        None if digits.starts_with('0') => u64::from_str_radix(digits, 8).or_else(|_| digits.parse()),
        None => digits.parse(),
    };
    Some(sign * i128::from(size.ok()?))
}

/// Parses any number, including `inf`, `nan` and `1.5f`.
pub(super) fn parse_float(word: &str) -> Option<f64> {
    let whole = parse_integer(word).filter(|number| *number != 0).map(|number| number as f64);
    whole.or_else(|| word.parse().ok()).or_else(|| word.strip_suffix(['f', 'F'])?.parse().ok())
}

/// Formats a number as Java does, except that non-finite values are `inf` or `nan`.
fn float_literal<F: LowerExp + Into<f64> + Copy>(number: F) -> String {
    let mut word = String::new();
    java_double(number, &mut word);
    word.replace("Infinity", "inf").replace("NaN", "nan")
}
