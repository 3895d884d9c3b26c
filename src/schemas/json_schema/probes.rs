//! A custom keyword through which the `jsonschema` crate's validator charges its work to a record's budget.
//!
//! Invariants: the crate passes no context to a keyword, so the budget is held in a thread-local while [`metered`]
//! runs. After the first error, every probe fails immediately.

use std::cell::RefCell;
use std::collections::HashSet;
use std::fmt::Write;
use std::sync::Arc;

use jsonschema::{Keyword, ValidationError};
use serde_json::Value;

use super::pattern::SchemaPattern;
use crate::budget::WorkBudget;
use crate::terms::SchemaError;

/// The custom keyword. Its value is the index of a [`JsonProbe`].
pub(super) const PROBE_KEYWORD: &str = "probe";

thread_local! {
    /// The budget, and the error that aborted the validation.
    static METER: RefCell<(WorkBudget, Option<SchemaError>)> = RefCell::default();
}

#[derive(Clone)]
pub(super) enum JsonProbe {
    /// Passes if the budget covers applying one subschema to the current value.
    Toll(JsonSubschemaCost),
    /// The keyword `pattern`.
    Pattern(Arc<SchemaPattern>),
    /// The keyword `uniqueItems`. The crate's own version hashes all nestings of empty arrays to the same value, and
    /// takes quadratic time.
    Unique,
    /// Fails with this message.
    Refusal(&'static str),
}

/// The cost of a subschema, excluding the subschemas nested in it.
#[derive(Clone, Default)]
pub(super) struct JsonSubschemaCost {
    pub steps: usize,
    /// The patterns of `patternProperties`. The validator runs them only on names for which they have already run to
    /// completion here.
    pub patterns: Vec<Arc<SchemaPattern>>,
}

/// Runs a validation within a budget. If the budget runs out, the validation's outcome is meaningless and an error is
/// returned.
pub(super) fn metered<T>(budget: &mut WorkBudget, validate: impl FnOnce() -> T) -> Result<T, SchemaError> {
    METER.set((std::mem::take(budget), None));
    let outcome = validate();
    let fault;
    (*budget, fault) = METER.take();
    fault.map_or(Ok(outcome), Err)
}

impl<'i> Keyword<'i> for JsonProbe {
    fn validate(&self, value: &'i Value) -> Result<(), ValidationError<'i>> {
        match self {
            _ if self.is_valid(value) => Ok(()),
            JsonProbe::Toll(_) => Err(ValidationError::custom(
                "the value is too complex to validate: raise ottla.registry.work.steps.max",
            )),
            JsonProbe::Pattern(pattern) => {
                Err(ValidationError::custom(format!("the value does not match the pattern \"{}\"", pattern.shown)))
            }
            JsonProbe::Unique => Err(ValidationError::custom("the array has duplicate items")),
            JsonProbe::Refusal(message) => Err(ValidationError::custom(*message)),
        }
    }

    fn is_valid(&self, value: &'i Value) -> bool {
        METER.with_borrow_mut(|(budget, fault)| {
            fault.is_none() && self.passes(value, budget).map_err(|error| *fault = Some(error)).unwrap_or(false)
        })
    }
}

impl JsonProbe {
    fn passes(&self, value: &Value, budget: &mut WorkBudget) -> Result<bool, SchemaError> {
        match self {
            JsonProbe::Toll(cost) => {
                budget.spend(cost.steps + width(value))?;
                for pattern in &cost.patterns {
                    for name in value.as_object().into_iter().flat_map(|members| members.keys()) {
                        pattern.is_found(name, budget)?;
                    }
                }
                Ok(true)
            }
            JsonProbe::Pattern(pattern) => value.as_str().map_or(Ok(true), |text| pattern.is_found(text, budget)),
            JsonProbe::Unique => {
                let mut seen = HashSet::new();
                for item in value.as_array().into_iter().flatten() {
                    let mut key = String::new();
                    write_key(item, &mut key);
                    budget.spend(2 + key.len() / 4)?;
                    if !seen.insert(key) {
                        return Ok(false);
                    }
                }
                Ok(true)
            }
            JsonProbe::Refusal(_) => Ok(false),
        }
    }
}

/// The steps needed to examine a value, excluding the contents of its properties and items.
fn width(value: &Value) -> usize {
    match value {
        Value::String(text) => text.len() / 32,
        Value::Array(items) => items.len(),
        Value::Object(members) => members.keys().map(|name| 1 + name.len() / 32).sum(),
        _ => 0,
    }
}

/// Appends a text that is the same for equal values, such as `1` and `1.0`. The keys of a [`Value`] are sorted.
fn write_key(value: &Value, out: &mut String) {
    match value {
        Value::Array(items) => {
            _ = write!(out, "[{},", items.len());
            items.iter().for_each(|item| write_key(item, out));
        }
        Value::Object(members) => {
            _ = write!(out, "{{{},", members.len());
            for (name, value) in members {
                _ = write!(out, "{name:?}");
                write_key(value, out);
            }
        }
        _ => match value.as_f64().filter(|number| value.is_f64() && number.fract() == 0.0 && number.abs() < 1e20) {
            Some(whole) => _ = write!(out, "{},", whole as i128),
            None => _ = write!(out, "{value},"),
        },
    }
}
