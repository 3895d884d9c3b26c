//! Converts Avro's binary encoding to readable JSON, or to Avro's JSON encoding as Java's `JsonEncoder` writes it.
//! Trailing bytes after the value are ignored.
//!
//! Invariants: the output is nested no deeper than [`Json::DEPTH_MAX`], and its size is bounded by the payload size,
//! even though nulls and empty records take no bytes. Nothing is allocated based on a count or length that the payload
//! merely claims.

use std::borrow::Cow;
use std::fmt::Write;

use super::logical::AvroLogical;
use super::readable::JsonShape;
use super::types::{AvroId, AvroKind, AvroTypes};
use crate::budget::WorkBudget;
use crate::decimal::Decimal;
use crate::json::{Json, java_double, write_string};
use crate::terms::SchemaError;

/// `text ≤ TEXT_BYTES_FREE + TEXT_BYTES_PER_BYTE × payload`. One byte can be a null in a field with a long name.
const TEXT_BYTES_FREE: usize = 1 << 20;
const TEXT_BYTES_PER_BYTE: usize = 256;

/// Decodes a payload. If the `logical` type of each node is given, the output is readable JSON.
pub(super) fn decode(
    types: &AvroTypes,
    logical: Option<&[Option<AvroLogical>]>,
    payload: &[u8],
    out: &mut String,
    budget: &mut WorkBudget,
) -> Result<(), SchemaError> {
    let start = out.len();
    let text_bytes_max = TEXT_BYTES_FREE + TEXT_BYTES_PER_BYTE * payload.len();
    let mut decoder =
        AvroDecoder { types, logical, rest: payload, out, start, text_bytes_max, charged_bytes: 0, budget };
    let result = match types[types.root].kind {
        // When the whole schema is `bytes`, Confluent's serializers omit the length prefix.
        AvroKind::Bytes => decoder.bytes(types.root, payload.len()),
        _ => decoder.value(types.root, 0),
    };
    result.map_err(|error| SchemaError(format!("at byte {}: {error}", payload.len() - decoder.rest.len())))
}

struct AvroDecoder<'a> {
    types: &'a AvroTypes,
    logical: Option<&'a [Option<AvroLogical>]>,
    rest: &'a [u8],
    out: &'a mut String,
    /// Where this record's text begins in `out`.
    start: usize,
    text_bytes_max: usize,
    charged_bytes: usize,
    budget: &'a mut WorkBudget,
}

impl<'a> AvroDecoder<'a> {
    /// `depth` counts the arrays and objects around the value.
    fn value(&mut self, id: AvroId, depth: usize) -> Result<(), SchemaError> {
        if depth >= Json::DEPTH_MAX {
            return Err(SchemaError(format!("the record is nested {} or more levels deep", Json::DEPTH_MAX)));
        }
        let types = self.types;
        match &types[id].kind {
            AvroKind::Null => self.out.push_str("null"),
            AvroKind::Boolean => {
                let is_set = self.array()? == [1];
                self.out.push_str(if is_set { "true" } else { "false" });
            }
            kind @ (AvroKind::Int | AvroKind::Long) => {
                let number = self.long()?;
                if matches!(kind, AvroKind::Int) && i32::try_from(number).is_err() {
                    return Err(SchemaError(format!("{number} is too large for an int")));
                }
                match self.logical_of(id) {
                    Some(AvroLogical::Temporal(temporal)) if let Some(text) = temporal.text(number) => {
                        self.out.extend(["\"", &text, "\""]);
                    }
                    _ => _ = write!(self.out, "{number}"),
                }
            }
            AvroKind::Float if self.logical.is_some() => {
                self.array().map(|bytes| self.double(f32::from_le_bytes(bytes)))?
            }
            // Java prints a float with the digits of a double, and adds a zero to make it one.
            AvroKind::Float => self.array().map(|bytes| self.double(f64::from(f32::from_le_bytes(bytes)) + 0.0))?,
            AvroKind::Double => self.array().map(|bytes| self.double(f64::from_le_bytes(bytes)))?,
            AvroKind::String => self.string()?,
            AvroKind::Bytes => self.length().and_then(|length| self.bytes(id, length))?,
            AvroKind::Fixed(size) => self.bytes(id, *size)?,
            AvroKind::Enum(symbols) => write_string(self.choice(&symbols.symbols, "symbol")?, self.out),
            AvroKind::Array(item) => self.blocks(['[', ']'], |this| this.value(*item, depth + 1))?,
            AvroKind::Map(item) => self.blocks(['{', '}'], |this| {
                this.string()?;
                this.out.push(':');
                this.value(*item, depth + 1)
            })?,
            AvroKind::Union(branches) => match *self.choice(branches, "branch")? {
                branch if matches!(types[branch].kind, AvroKind::Null) => self.out.push_str("null"),
                branch if self.logical.is_some() => self.plain_branch(branches, branch, depth)?,
                branch => self.object([(types[branch].label(), branch)].into_iter(), depth)?,
            },
            AvroKind::Record(record) => {
                self.object(record.fields.iter().map(|field| (field.name.as_str(), field.type_id)), depth)?;
            }
        }
        self.pay()
    }

    fn logical_of(&self, id: AvroId) -> Option<AvroLogical> {
        self.logical?[id]
    }

    /// Writes a union value, naming the branch only if the value alone could be read as another branch.
    fn plain_branch(&mut self, branches: &[AvroId], chosen: AvroId, depth: usize) -> Result<(), SchemaError> {
        let types = self.types;
        let start = self.out.len();
        self.value(chosen, depth + 1)?;
        let text = &self.out[start..];
        let shape = JsonShape::of_text(text);
        let key = text.strip_prefix("{\"");
        let is_rival = |id: &AvroId| {
            let is_named =
                key.and_then(|key| key.strip_prefix(types[*id].label())).is_some_and(|rest| rest.starts_with('"'));
            is_named || *id != chosen && shape.fits(&types[*id].kind, self.logical_of(*id))
        };
        if branches.iter().any(is_rival) {
            let mut opening = String::from("{");
            write_string(types[chosen].label(), &mut opening);
            opening.push(':');
            self.budget.spend(text.len() / 256)?;
            self.out.insert_str(start, &opening);
            self.out.push('}');
        }
        self.budget.spend(branches.len() / 4)
    }

    fn object(&mut self, members: impl Iterator<Item = (&'a str, AvroId)>, depth: usize) -> Result<(), SchemaError> {
        self.out.push('{');
        for (at, (key, id)) in members.enumerate() {
            self.out.push_str(if at > 0 { "," } else { "" });
            write_string(key, self.out);
            self.out.push(':');
            self.pay()?;
            self.value(id, depth + 1)?;
        }
        self.out.push('}');
        Ok(())
    }

    fn blocks(
        &mut self,
        [opening, closing]: [char; 2],
        item: impl Fn(&mut Self) -> Result<(), SchemaError>,
    ) -> Result<(), SchemaError> {
        self.out.push(opening);
        let mut comma = "";
        loop {
            let count = self.long()?;
            if count == 0 {
                self.out.push(closing);
                return Ok(());
            }
            // The size of the block follows a negative count.
            if count < 0 {
                self.long()?;
            }
            for _ in 0..count.unsigned_abs() {
                self.out.push_str(std::mem::replace(&mut comma, ","));
                item(self)?;
            }
        }
    }

    /// Charges the budget for one step, plus the text written since the last call.
    fn pay(&mut self) -> Result<(), SchemaError> {
        let text_bytes = self.out.len() - self.start;
        if text_bytes > self.text_bytes_max {
            return Err(SchemaError(format!(
                "the record exceeds {} bytes when converted to JSON",
                self.text_bytes_max
            )));
        }
        let unpaid = text_bytes - std::mem::replace(&mut self.charged_bytes, text_bytes);
        self.budget.spend_text(unpaid)
    }

    fn double<F: std::fmt::LowerExp + Into<f64> + Copy>(&mut self, number: F) {
        let quote = if number.into().is_finite() { "" } else { "\"" };
        self.out.push_str(quote);
        java_double(number, self.out);
        self.out.push_str(quote);
    }

    fn string(&mut self) -> Result<(), SchemaError> {
        let length = self.length()?;
        let text = String::from_utf8_lossy(self.take(length)?);
        // Java replaces invalid bytes. Readable JSON may be written back, and must not change them.
        if self.logical.is_some() && matches!(text, Cow::Owned(_)) {
            return Err(SchemaError("a string is not valid UTF-8".into()));
        }
        write_string(&text, self.out);
        Ok(())
    }

    fn bytes(&mut self, id: AvroId, length: usize) -> Result<(), SchemaError> {
        let bytes = self.take(length)?;
        let too_long = || SchemaError(format!("a decimal value is too long ({length} bytes)"));
        match self.logical_of(id) {
            Some(AvroLogical::Decimal { scale, .. }) => {
                Decimal::of_bytes(bytes, scale).ok_or_else(too_long)?.write(self.out);
            }
            Some(AvroLogical::BigDecimal) => {
                let after = std::mem::replace(&mut self.rest, bytes);
                let parts = self.length().and_then(|length| Ok((self.take(length)?, self.long()?)));
                self.rest = after;
                let (unscaled, scale) = parts?;
                Decimal::of_bytes(unscaled, scale).ok_or_else(too_long)?.write(self.out);
            }
            Some(AvroLogical::Uuid) if let Ok(uuid) = uuid::Uuid::from_slice(bytes) => {
                _ = write!(self.out, "\"{uuid}\"")
            }
            _ => write_string(&String::from_iter(bytes.iter().map(|&byte| char::from(byte))), self.out),
        }
        Ok(())
    }

    fn choice<T>(&mut self, among: &'a [T], what: &str) -> Result<&'a T, SchemaError> {
        let at = self.long()?;
        let chosen = usize::try_from(at).ok().and_then(|at| among.get(at));
        chosen.ok_or_else(|| SchemaError(format!("{what} index {at} is out of range (count: {})", among.len())))
    }

    fn length(&mut self) -> Result<usize, SchemaError> {
        let length = self.long()?;
        usize::try_from(length).map_err(|_| SchemaError(format!("negative length {length}")))
    }

    fn long(&mut self) -> Result<i64, SchemaError> {
        let mut zigzag = 0;
        for shift in (0..64).step_by(7) {
            let [byte] = self.array()?;
            zigzag |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok((zigzag >> 1) as i64 ^ -((zigzag & 1) as i64));
            }
        }
        Err(SchemaError("a varint is longer than 10 bytes".into()))
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], SchemaError> {
        let bytes = self.take(N)?;
        Ok(std::array::from_fn(|at| bytes[at]))
    }

    fn take(&mut self, length: usize) -> Result<&'a [u8], SchemaError> {
        self.rest.split_off(..length).ok_or_else(|| SchemaError("unexpected end of record".into()))
    }
}
