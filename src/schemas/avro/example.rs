//! The payload of an example record: defaults where the schema has them, and otherwise simple values.

use super::encoder::AvroEncoder;
use super::logical::AvroLogical;
use super::readable::AvroInput;
use super::types::{AvroId, AvroKind};
use crate::json::Json;
use crate::terms::SchemaError;

/// Inside this many nested records, arrays and maps are empty and unions are null.
const FILLED_DEPTH_MAX: usize = 5;

impl AvroEncoder<'_> {
    /// Appends an example value. `outer` lists the records that enclose it.
    pub(super) fn example(&mut self, id: AvroId, now_s: i64, outer: &mut Vec<AvroId>) -> Result<(), SchemaError> {
        self.budget.enter()?;
        let types = self.types;
        let logical = if let AvroInput::Readable(logical) = self.input { logical[id] } else { None };
        let is_filled = |inner: AvroId| outer.len() < FILLED_DEPTH_MAX && !outer.contains(&inner);
        match (&types[id].kind, logical) {
            (_, Some(AvroLogical::Temporal(temporal))) => self.long(temporal.at(now_s)),
            (_, Some(AvroLogical::Decimal { .. } | AvroLogical::BigDecimal)) => {
                self.value(id, &Json::Number("0".into()))?
            }
            (_, Some(AvroLogical::Uuid)) => self.value(id, &Json::String(uuid::Uuid::nil().to_string()))?,
            (AvroKind::Null, _) => {}
            (AvroKind::Float, _) => self.out.extend([0; 4]),
            (AvroKind::Double, _) => self.out.extend([0; 8]),
            (AvroKind::Fixed(size), _) => {
                self.budget.spend(*size)?;
                self.out.extend(std::iter::repeat_n(b'0', *size));
            }
            (kind @ (AvroKind::Array(item) | AvroKind::Map(item)), _) if is_filled(*item) => {
                self.count(1);
                if matches!(kind, AvroKind::Map(_)) {
                    self.string("key")?;
                }
                self.example(*item, now_s, outer)?;
                self.count(0);
            }
            (AvroKind::Union(branches), _) => {
                let is_null = |id: &AvroId| matches!(types[*id].kind, AvroKind::Null);
                let filled = branches.iter().position(|id| !is_null(id) && is_filled(*id));
                let at = filled.or_else(|| branches.iter().position(is_null)).unwrap_or(0);
                self.count(at);
                self.example(*branches.get(at).ok_or_else(|| SchemaError("a union is empty".into()))?, now_s, outer)?;
            }
            (AvroKind::Record(record), _) => {
                outer.push(id);
                for field in &record.fields {
                    match field.default.as_ref().filter(|default| **default != Json::Null) {
                        Some(default) => self.default(&field.name, field.type_id, default)?,
                        None => self.example(field.type_id, now_s, outer)?,
                    }
                }
                outer.pop();
            }
            // A zero byte encodes false, zero, the first symbol, or an empty value.
            _ => self.count(0),
        }
        self.budget.leave();
        Ok(())
    }
}
