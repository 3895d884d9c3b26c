//! Reads the fields of an object in a request body. Every error identifies the field by its path. Pure.
//!
//! As in Confluent's proxy, null is the same as an absent field, a number or a boolean may be written as a string and
//! vice versa, and an unknown field is rejected.

use std::fmt::Display;

use ottla_schemas::json::Json;
use ottla_web::WebError;

/// The longest string that Kafka's protocol carries.
pub(super) const TEXT_BYTES_MAX: usize = i16::MAX as usize;

/// The fields of one object that have not been taken yet.
pub(super) struct ObjectFields {
    /// Such as `configs[2]`; empty for the body itself.
    path: String,
    fields: Vec<(String, Json)>,
}

/// The value of a field; `None` if it is absent.
pub(super) type FieldOutcome<T> = Result<Option<T>, WebError>;

impl ObjectFields {
    /// Rejects `value` unless it is an object that has only `known` fields.
    pub fn new(path: String, value: Json, known: &[&str]) -> Result<ObjectFields, WebError> {
        let Json::Object(fields) = value else {
            let name = if path.is_empty() { "The body" } else { &path };
            return Err(WebError::new(400, format!("{name} must be an object")));
        };
        let object = ObjectFields { path, fields };
        match object.fields.iter().find(|(name, _)| !known.contains(&name.as_str())) {
            Some((name, _)) => Err(WebError::new(422, format!("Unrecognized field: {}", object.path_of(name)))),
            None => Ok(object),
        }
    }

    /// Reads a required field with `read`, which is one of the other methods.
    pub fn required<T>(
        &mut self,
        name: &str,
        read: impl FnOnce(&mut ObjectFields, &str) -> FieldOutcome<T>,
    ) -> Result<T, WebError> {
        read(self, name)?.ok_or_else(|| self.invalid(name, "is required"))
    }

    /// A field of any type.
    pub fn take(&mut self, name: &str) -> Option<Json> {
        let place = self.fields.iter().position(|(other, _)| other == name)?;
        Some(self.fields.swap_remove(place).1).filter(|value| !matches!(value, Json::Null))
    }

    /// A string that Kafka's protocol can carry.
    pub fn text(&mut self, name: &str) -> FieldOutcome<String> {
        match self.long_text(name)? {
            Some(text) if text.len() > TEXT_BYTES_MAX => {
                Err(self.invalid(name, format_args!("is longer than {TEXT_BYTES_MAX} bytes")))
            }
            text => Ok(text),
        }
    }

    pub fn long_text(&mut self, name: &str) -> FieldOutcome<String> {
        self.read(name, "must be a string", |value| match value {
            Json::String(text) | Json::Number(text) => Some(text),
            Json::Bool(flag) => Some(flag.to_string()),
            _ => None,
        })
    }

    pub fn number<T: TryFrom<i64>>(&mut self, name: &str) -> FieldOutcome<T> {
        let rule = format_args!("must be a {}-bit integer", 8 * size_of::<T>());
        self.read(name, rule, |value| parse_integer(&value))
    }

    pub fn flag(&mut self, name: &str) -> FieldOutcome<bool> {
        self.read(name, "must be true or false", |value| match value {
            Json::String(text) => text.to_ascii_lowercase().parse().ok(),
            other => other.as_bool(),
        })
    }

    /// Returns the entry of `choices` whose name matches the field, ignoring case.
    pub fn choice<T: Copy>(&mut self, name: &str, choices: &[T], name_of: fn(T) -> &'static str) -> FieldOutcome<T> {
        let Some(given) = self.text(name)? else { return Ok(None) };
        choose(&given, choices, name_of).map(Some).map_err(|why| self.invalid(name, why))
    }

    /// Reads an object, which may have only the `known` fields.
    pub fn object(&mut self, name: &str, known: &[&str]) -> FieldOutcome<ObjectFields> {
        self.take(name).map(|value| ObjectFields::new(self.path_of(name), value, known)).transpose()
    }

    /// Reads an array of objects, which may have only the `known` fields.
    pub fn objects(&mut self, name: &str, known: &[&str]) -> FieldOutcome<Vec<ObjectFields>> {
        let Some(value) = self.take(name) else { return Ok(None) };
        let Json::Array(items) = value else { return Err(self.invalid(name, "must be an array")) };
        let path = self.path_of(name);
        let items = items.into_iter().enumerate();
        items.map(|(place, item)| ObjectFields::new(format!("{path}[{place}]"), item, known).map(Some)).collect()
    }

    /// Reads a field with `convert`. `rule` is the error text for a value that `convert` does not accept.
    pub fn read<T>(
        &mut self,
        name: &str,
        rule: impl Display,
        convert: impl FnOnce(Json) -> Option<T>,
    ) -> FieldOutcome<T> {
        self.take(name).map(|value| convert(value).ok_or_else(|| self.invalid(name, rule))).transpose()
    }

    /// The error for an invalid field.
    pub fn invalid(&self, name: &str, why: impl Display) -> WebError {
        WebError::new(400, format!("{} {why}", self.path_of(name)))
    }

    fn path_of(&self, name: &str) -> String {
        if self.path.is_empty() { name.to_owned() } else { format!("{}.{name}", self.path) }
    }
}

/// Parses a number or a numeric string, if it is an integer that fits in `T`.
pub(super) fn parse_integer<T: TryFrom<i64>>(value: &Json) -> Option<T> {
    let (Json::Number(text) | Json::String(text)) = value else { return None };
    T::try_from(text.parse::<i64>().ok()?).ok()
}

/// Returns the entry of `choices` with the `given` name, ignoring case. The error text is meant to follow a field name.
pub(super) fn choose<T: Copy>(given: &str, choices: &[T], name_of: fn(T) -> &'static str) -> Result<T, String> {
    let names = || choices.iter().map(|choice| name_of(*choice)).collect::<Vec<_>>().join(", ");
    let found = choices.iter().copied().find(|choice| name_of(*choice).eq_ignore_ascii_case(given));
    found.ok_or_else(|| format!("cannot be {given:.64}: it must be one of {}", names()))
}
