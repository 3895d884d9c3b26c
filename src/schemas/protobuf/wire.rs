//! Protobuf's binary encoding, without a schema. Descriptors, options and records are all read and written with it.

use prost::encoding::{decode_varint, encode_varint};

use crate::budget::WorkBudget;
use crate::terms::SchemaError;

const GROUP_END: u64 = 4;
/// The cost in steps that accounts for the memory of one [`WireField`].
const FIELD_STEPS: usize = 3;

/// A wire type. The discriminants are the numbers used on the wire.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum WireKind {
    Varint = 0,
    Fixed64 = 1,
    Bytes = 2,
    Group = 3,
    Fixed32 = 5,
}

/// One occurrence of a field. It has either `bits` or `bytes`.
#[derive(Clone, Copy)]
pub(super) struct WireField<'a> {
    pub number: i32,
    pub kind: WireKind,
    pub bits: u64,
    pub bytes: &'a [u8],
    /// The occurrence's position in the message. It is needed because the last field of a oneof wins.
    pub position: usize,
}

/// The fields of a message, sorted by number. Occurrences with the same number stay in wire order.
#[derive(Default)]
pub(super) struct WireMessage<'a>(Vec<WireField<'a>>);

/// A message that is being written.
#[derive(Default)]
pub(super) struct WireWriter(pub Vec<u8>);

impl<'a> WireMessage<'a> {
    pub fn read(bytes: &'a [u8], budget: &mut WorkBudget) -> Result<Self, SchemaError> {
        Self::merged([bytes], budget)
    }

    /// Reads several occurrences of a message field, and merges them into one message.
    pub fn merged(parts: impl IntoIterator<Item = &'a [u8]>, budget: &mut WorkBudget) -> Result<Self, SchemaError> {
        let mut fields = Vec::new();
        for mut rest in parts {
            while !rest.is_empty() {
                budget.spend(FIELD_STEPS)?;
                let (number, kind) = read_tag(&mut rest)?;
                let kind = kind.ok_or_else(broken)?;
                let (bits, bytes) = match kind {
                    WireKind::Group => (0, read_group(&mut rest, budget)?),
                    _ => read_value(kind, &mut rest)?,
                };
                fields.push(WireField { number, kind, bits, bytes, position: fields.len() });
            }
        }
        fields.sort_by_key(|field| field.number);
        Ok(WireMessage(fields))
    }

    /// The occurrences of each field.
    pub fn by_number(&self) -> impl Iterator<Item = &[WireField<'a>]> {
        self.0.chunk_by(|one, next| one.number == next.number)
    }

    pub fn all(&self, number: i32) -> &[WireField<'a>] {
        let rest = &self.0[self.0.partition_point(|field| field.number < number)..];
        &rest[..rest.partition_point(|field| field.number == number)]
    }

    /// Each occurrence of a field that holds a string, bytes or a message.
    pub fn parts(&self, number: i32) -> impl DoubleEndedIterator<Item = &'a [u8]> {
        self.all(number).iter().filter(|field| field.kind == WireKind::Bytes).map(|field| field.bytes)
    }

    pub fn bytes(&self, number: i32) -> Option<&'a [u8]> {
        self.parts(number).next_back()
    }

    /// The value of a string field; empty if the field is absent.
    pub fn text(&self, number: i32) -> Result<&'a str, SchemaError> {
        utf8(self.bytes(number).unwrap_or_default())
    }

    pub fn varint(&self, number: i32) -> Option<i64> {
        self.all(number).iter().rfind(|field| field.kind == WireKind::Varint).map(|field| field.bits as i64)
    }

    pub fn int32(&self, number: i32) -> i32 {
        self.varint(number).unwrap_or(0) as i32
    }
}

impl WireWriter {
    /// Writes a field of any numeric wire type.
    pub fn bits(&mut self, number: i32, kind: WireKind, bits: u64) {
        self.tag(number, kind as u64);
        self.bare(kind, bits);
    }

    /// Writes a number without a tag, as in a packed field.
    pub fn bare(&mut self, kind: WireKind, bits: u64) {
        match kind {
            WireKind::Fixed64 => self.0.extend(bits.to_le_bytes()),
            WireKind::Fixed32 => self.0.extend((bits as u32).to_le_bytes()),
            _ => encode_varint(bits, &mut self.0),
        }
    }

    pub fn varint(&mut self, number: i32, value: impl Into<i64>) {
        self.bits(number, WireKind::Varint, value.into() as u64);
    }

    pub fn bytes(&mut self, number: i32, bytes: impl AsRef<[u8]>) {
        self.bits(number, WireKind::Bytes, bytes.as_ref().len() as u64);
        self.0.extend(bytes.as_ref());
    }

    /// Writes a field of any wire type.
    pub fn field(&mut self, number: i32, kind: WireKind, bits: u64, bytes: &[u8]) {
        match kind {
            WireKind::Bytes => self.bytes(number, bytes),
            WireKind::Group => {
                self.tag(number, kind as u64);
                self.0.extend(bytes);
                self.tag(number, GROUP_END);
            }
            _ => self.bits(number, kind, bits),
        }
    }

    fn tag(&mut self, number: i32, kind: u64) {
        encode_varint((number as u64) << 3 | kind, &mut self.0);
    }
}

impl AsRef<[u8]> for WireWriter {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

/// Collects the values of this wire type from a field's occurrences, including packed ones.
pub(super) fn unpack_values<'a>(
    fields: &[WireField<'a>],
    kind: WireKind,
    budget: &mut WorkBudget,
) -> Result<Vec<WireField<'a>>, SchemaError> {
    let mut values = Vec::new();
    for field in fields {
        if field.kind == kind {
            values.push(*field);
        } else if field.kind == WireKind::Bytes && kind != WireKind::Group {
            let mut rest = field.bytes;
            while !rest.is_empty() {
                budget.spend(FIELD_STEPS)?;
                values.push(WireField { kind, bits: read_value(kind, &mut rest)?.0, bytes: &[], ..*field });
            }
        }
    }
    Ok(values)
}

pub(super) fn utf8(bytes: &[u8]) -> Result<&str, SchemaError> {
    str::from_utf8(bytes).map_err(|_| SchemaError("a string is not valid UTF-8".into()))
}

/// Reads a field's number and wire type. The wire type is `None` for the end of a group.
fn read_tag(rest: &mut &[u8]) -> Result<(i32, Option<WireKind>), SchemaError> {
    let tag = decode_varint(rest).ok().filter(|tag| (8..1 << 32).contains(tag)).ok_or_else(broken)?;
    let kind = match tag & 7 {
        0 => Some(WireKind::Varint),
        1 => Some(WireKind::Fixed64),
        2 => Some(WireKind::Bytes),
        3 => Some(WireKind::Group),
        GROUP_END => None,
        5 => Some(WireKind::Fixed32),
        _ => return Err(broken()),
    };
    Ok(((tag >> 3) as i32, kind))
}

fn read_value<'a>(kind: WireKind, rest: &mut &'a [u8]) -> Result<(u64, &'a [u8]), SchemaError> {
    let length = match kind {
        WireKind::Fixed64 => 8,
        WireKind::Fixed32 => 4,
        WireKind::Bytes => decode_varint(rest).ok().and_then(|length| length.try_into().ok()).ok_or_else(broken)?,
        _ => return Ok((decode_varint(rest).map_err(|_| broken())?, &[])),
    };
    let bytes = rest.split_off(..length).ok_or_else(broken)?;
    if kind == WireKind::Bytes {
        return Ok((0, bytes));
    }
    Ok((bytes.iter().rfold(0, |bits, byte| bits << 8 | u64::from(*byte)), &[]))
}

/// Reads the bytes between a group's start and end tags.
fn read_group<'a>(rest: &mut &'a [u8], budget: &mut WorkBudget) -> Result<&'a [u8], SchemaError> {
    let whole = *rest;
    let mut open = 1;
    loop {
        budget.spend(1)?;
        let length = whole.len() - rest.len();
        match read_tag(rest)?.1 {
            None if open == 1 => return Ok(&whole[..length]),
            None => open -= 1,
            Some(WireKind::Group) => open += 1_u64,
            Some(kind) => _ = read_value(kind, rest)?,
        }
    }
}

fn broken() -> SchemaError {
    SchemaError("invalid Protobuf message".into())
}
