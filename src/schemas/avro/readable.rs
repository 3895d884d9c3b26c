//! Converts readable JSON to Avro's binary encoding. In readable JSON, logical types are text or exact numbers, a union
//! value names its branch only if several branches match, and a field with a default may be omitted.
//!
//! Invariant: input that could mean two different values, or that would lose a digit or a field, is rejected.

use super::encoder::AvroEncoder;
use super::logical::AvroLogical;
use super::types::{AvroId, AvroKind, AvroRecord, clipped, excerpt, name_steps};
use crate::decimal::Decimal;
use crate::json::Json;
use crate::terms::SchemaError;

/// The JSON dialect that an encoder reads.
#[derive(Clone, Copy)]
pub(super) enum AvroInput<'a> {
    /// Avro's JSON encoding.
    Exact,
    /// Readable JSON, with the logical type of each node.
    Readable(&'a [Option<AvroLogical>]),
    /// A field's default value, with the number of defaults that enclose it.
    Default(usize),
}

impl AvroEncoder<'_> {
    /// Returns the value that the underlying type stores for `value`; `None` if that is `value` itself.
    pub(super) fn underlying(&mut self, id: AvroId, value: &Json) -> Result<Option<Json>, SchemaError> {
        let AvroInput::Readable(logical) = self.input else { return Ok(None) };
        let misfit = |wanted: &str| SchemaError(format!("expected {wanted}, got {}", excerpt(value)));
        let code_points = |bytes: &[u8]| Json::String(bytes.iter().copied().map(char::from).collect());
        let kind = &self.types[id].kind;
        Ok(match (logical[id], value) {
            (Some(AvroLogical::Decimal { precision, scale }), _) => {
                let decimal = Decimal::of_json(value)?.with_scale(scale);
                let decimal = decimal.ok_or_else(|| misfit(&format!("at most {scale} decimal places")))?;
                if decimal.precision() > precision {
                    let whole = precision as i64 - scale;
                    return Err(misfit(&format!("at most {whole} digits before the decimal point")));
                }
                let mut bytes = decimal.bytes();
                if let AvroKind::Fixed(size) = kind {
                    self.budget.spend(*size / 16)?;
                    let sign = if bytes[0] >= 0x80 { 0xff } else { 0 };
                    bytes.splice(..0, std::iter::repeat_n(sign, size.saturating_sub(bytes.len())));
                }
                self.budget.spend(decimal.precision())?;
                Some(code_points(&bytes))
            }
            (Some(AvroLogical::BigDecimal), _) => {
                let decimal = Decimal::of_json(value)?;
                let mut stored = Vec::new();
                self.budget.spend(decimal.precision())?;
                let unscaled = decimal.bytes();
                let mut inner = AvroEncoder::new(self.types, self.input, &mut stored, self.budget);
                inner.count(unscaled.len());
                inner.out.extend(unscaled);
                inner.long(decimal.scale());
                Some(code_points(&stored))
            }
            (Some(AvroLogical::Uuid), _) => {
                let uuid = value.as_str().and_then(|text| uuid::Uuid::try_parse(text).ok());
                let uuid = uuid.ok_or_else(|| misfit("a UUID such as \"123e4567-e89b-12d3-a456-426614174000\""))?;
                match kind {
                    AvroKind::Fixed(_) => Some(code_points(uuid.as_bytes())),
                    // Java reads only the form with hyphens.
                    _ => Some(uuid.to_string())
                        .filter(|text| value.as_str().map(str::len) != Some(text.len()))
                        .map(Json::String),
                }
            }
            // `9007199254740993.0` must not pass through a double.
            (_, Json::Number(_)) if matches!(kind, AvroKind::Int | AvroKind::Long) => match value.as_i64() {
                Some(_) => None,
                None => {
                    let whole = Decimal::of_json(value)?.with_scale(0);
                    let mut text = String::new();
                    whole.filter(|whole| whole.precision() <= 19).ok_or_else(|| misfit("an integer"))?.write(&mut text);
                    Some(Json::Number(text.parse::<i64>().map_err(|_| misfit("a 64-bit integer"))?.to_string()))
                }
            },
            (Some(AvroLogical::Temporal(temporal)), _) => {
                let number = value.as_str().and_then(|text| temporal.number(text));
                Some(Json::Number(number.ok_or_else(|| misfit(&temporal.expected()))?.to_string()))
            }
            (None, Json::Number(text)) => {
                let is_infinite = match kind {
                    AvroKind::Float => text.parse().is_ok_and(f32::is_infinite),
                    AvroKind::Double => text.parse().is_ok_and(f64::is_infinite),
                    _ => false,
                };
                return if is_infinite {
                    Err(misfit(&format!("a number that fits a {}", kind.name())))
                } else {
                    Ok(None)
                };
            }
            (None, _) => None,
        })
    }

    /// Encodes a union value. `{"branch": value}` selects a branch. Any other value must match exactly one branch,
    /// except that a default uses the first match.
    pub(super) fn plain_union(&mut self, branches: &[AvroId], value: &Json) -> Result<(), SchemaError> {
        let types = self.types;
        let start = self.out.len();
        let mut failure = None;
        if let (AvroInput::Readable(_), Some([(label, inner)])) = (self.input, value.as_object()) {
            self.budget.spend(branches.len() * name_steps(label) / 8)?;
            if let Some(at) = branches.iter().position(|id| types[*id].label() == label) {
                let Err(failed) = self.attempt(at, branches[at], inner) else { return Ok(()) };
                failure = Some(failed);
            }
        }
        let candidates = branches.iter().enumerate().filter(|(_, id)| self.accepts_shape(**id, JsonShape::of(value)));
        let candidates: Vec<_> = candidates.collect();
        self.budget.spend(branches.len() / 4)?;
        let mut fitting = Vec::new();
        for &(at, id) in &candidates {
            match self.attempt(at, *id, value) {
                Ok(()) if matches!(self.input, AvroInput::Default(_)) => return Ok(()),
                Ok(()) => fitting.push(*id),
                Err(failed) => failure = failure.or((candidates.len() == 1).then_some(failed)),
            }
            self.budget.spend(0)?;
        }
        let labels =
            |ids: &[AvroId]| Vec::from_iter(ids.iter().take(20).map(|id| clipped(types[*id].label()))).join(", ");
        let shown = || excerpt(value);
        match (&fitting[..], failure) {
            ([_], _) => Ok(()),
            ([], Some((why, path))) => {
                self.error_path = path;
                Err(why)
            }
            ([], None) => {
                Err(SchemaError(format!("{} matches none of the union's types: {}", shown(), labels(branches))))
            }
            ([first, ..], _) => {
                self.out.truncate(start);
                let value = shown();
                let all = labels(&fitting);
                let first = labels(&[*first]);
                Err(SchemaError(format!(
                    "{value} fits several types ({all}) in the union. Specify which one, for example {{\"{first}\": \
                     {value}}}"
                )))
            }
        }
    }

    /// Tries to append `value` as one branch. On failure, the output is unchanged and the error is returned with its
    /// path.
    fn attempt(&mut self, at: usize, id: AvroId, value: &Json) -> Result<(), (SchemaError, Vec<String>)> {
        let start = self.out.len();
        self.count(at);
        self.value(id, value).map_err(|why| {
            self.out.truncate(start);
            // Charge for the time spent building the error. The caller checks whether the budget is exhausted.
            _ = self.budget.spend(FAILED_ATTEMPT_STEPS);
            (why, std::mem::take(&mut self.error_path))
        })
    }

    fn accepts_shape(&self, id: AvroId, shape: JsonShape) -> bool {
        let logical = if let AvroInput::Readable(logical) = self.input { logical[id] } else { None };
        shape.fits(&self.types[id].kind, logical)
    }

    pub(super) fn record_with_defaults(
        &mut self,
        record: &AvroRecord,
        members: &[(String, Json)],
    ) -> Result<(), SchemaError> {
        self.budget.spend(record.fields.len() / 4)?;
        let mut values = vec![None; record.fields.len()];
        for (key, value) in members {
            self.budget.spend(name_steps(key))?;
            let mut place = record.places.get(key).copied();
            if place.is_none() {
                self.budget.spend(record.fields.iter().map(|field| 1 + field.aliases.len()).sum())?;
                place = record.fields.iter().position(|field| field.aliases.contains(key));
            }
            match place {
                Some(at) if values[at].replace(value).is_none() => {}
                Some(at) => {
                    return Err(SchemaError(format!("field {} is set twice", clipped(&record.fields[at].name))));
                }
                None if matches!(self.input, AvroInput::Default(_)) => {}
                None => {
                    let names =
                        Vec::from_iter(record.fields.iter().take(20).map(|field| clipped(&field.name))).join(", ");
                    return Err(SchemaError(format!("unknown field \"{}\"; the fields are {names}", clipped(key))));
                }
            }
        }
        for (field, value) in record.fields.iter().zip(values) {
            match (value, &field.default) {
                (Some(value), _) => self.member(&field.name, field.type_id, value)?,
                (None, Some(default)) => self.default(&field.name, field.type_id, default)?,
                (None, None) => {
                    return Err(SchemaError(format!("field {} is missing and has no default", clipped(&field.name))));
                }
            }
        }
        Ok(())
    }

    pub(super) fn default(&mut self, name: &str, id: AvroId, value: &Json) -> Result<(), SchemaError> {
        let depth = if let AvroInput::Default(depth) = self.input { depth + 1 } else { 0 };
        if depth > DEFAULTS_DEPTH_MAX {
            return Err(SchemaError(format!("defaults are nested more than {DEFAULTS_DEPTH_MAX} levels deep")));
        }
        let before = std::mem::replace(&mut self.input, AvroInput::Default(depth));
        let outcome = self.member(name, id, value);
        self.input = before;
        outcome
    }
}

const FAILED_ATTEMPT_STEPS: usize = 50;
/// Limits nested defaults, because the default of a recursive record may depend on itself.
const DEFAULTS_DEPTH_MAX: usize = 50;

/// The kind of a JSON value, which is enough to rule out most branches of a union.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum JsonShape {
    Null,
    Bool,
    Number,
    /// `"NaN"` and the infinities, which are strings or floats.
    NotFinite,
    String,
    Array,
    Object,
}

impl JsonShape {
    fn of(value: &Json) -> JsonShape {
        match value {
            Json::Null => JsonShape::Null,
            Json::Bool(_) => JsonShape::Bool,
            Json::Number(_) => JsonShape::Number,
            Json::String(text) if matches!(&**text, "NaN" | "Infinity" | "-Infinity") => JsonShape::NotFinite,
            Json::String(_) => JsonShape::String,
            Json::Array(_) => JsonShape::Array,
            Json::Object(_) => JsonShape::Object,
        }
    }

    /// The shape of a value's compact text.
    pub fn of_text(text: &str) -> JsonShape {
        match text.as_bytes().first() {
            Some(b'n') => JsonShape::Null,
            Some(b't' | b'f') => JsonShape::Bool,
            _ if matches!(text, "\"NaN\"" | "\"Infinity\"" | "\"-Infinity\"") => JsonShape::NotFinite,
            Some(b'"') => JsonShape::String,
            Some(b'[') => JsonShape::Array,
            Some(b'{') => JsonShape::Object,
            _ => JsonShape::Number,
        }
    }

    /// True if a type may accept a value of this shape.
    pub fn fits(self, kind: &AvroKind, logical: Option<AvroLogical>) -> bool {
        match (kind, logical) {
            (_, Some(AvroLogical::Decimal { .. } | AvroLogical::BigDecimal | AvroLogical::Temporal(_))) => {
                matches!(self, JsonShape::Number | JsonShape::String)
            }
            (AvroKind::Null, _) => self == JsonShape::Null,
            (AvroKind::Boolean, _) => self == JsonShape::Bool,
            (AvroKind::Int | AvroKind::Long, _) => self == JsonShape::Number,
            (AvroKind::Float | AvroKind::Double, _) => matches!(self, JsonShape::Number | JsonShape::NotFinite),
            (AvroKind::String | AvroKind::Bytes | AvroKind::Fixed(_) | AvroKind::Enum(_), _) => {
                matches!(self, JsonShape::String | JsonShape::NotFinite)
            }
            (AvroKind::Array(_), _) => self == JsonShape::Array,
            (AvroKind::Map(_) | AvroKind::Record(_), _) => self == JsonShape::Object,
            (AvroKind::Union(_), _) => false,
        }
    }
}
