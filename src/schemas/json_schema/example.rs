//! Generates an example value for a user to edit. It follows only references within the document and ignores patterns,
//! so the example may be invalid.

use prost_types::Timestamp;

use crate::budget::WorkBudget;
use crate::json::Json;
use crate::terms::SchemaError;

/// Values nested deeper than this, including through references, become null.
const DEPTH_MAX: usize = 8;

pub(super) struct JsonExample<'a> {
    pub root: &'a Json,
    pub budget: &'a mut WorkBudget,
    pub now_s: i64,
}

impl<'a> JsonExample<'a> {
    pub fn value(&mut self, schema: &'a Json, depth: usize) -> Result<Json, SchemaError> {
        self.budget.spend(8 + schema.as_object().map_or(0, <[_]>::len))?;
        let first = |key: &str| schema.get(key)?.as_array()?.first();
        let given = schema.get("const").or_else(|| first("examples")).or_else(|| schema.get("default"));
        if let Some(given) = given.or_else(|| first("enum")) {
            self.budget.spend_text(given.to_string().len())?;
            return Ok(given.clone());
        }
        if depth > DEPTH_MAX {
            return Ok(Json::Null);
        }
        let is_null = |one: &Json| one.get("type").unwrap_or(one).as_str() == Some("null");
        let choice = |key: &str| schema.get(key)?.as_array()?.iter().find(|one| !is_null(one));
        let other = self.referenced(schema).or_else(|| ["oneOf", "anyOf", "allOf"].into_iter().find_map(choice));
        if let Some(other) = other.filter(|_| schema.get("properties").is_none()) {
            return self.value(other, depth + 1);
        }
        let name = choice("type").or_else(|| schema.get("type")).and_then(Json::as_str);
        Ok(match name.or(schema.get("properties").map(|_| "object")) {
            Some("object") => {
                let properties = schema.get("properties").and_then(Json::as_object).unwrap_or_default();
                let members = properties.iter().map(|(name, one)| {
                    self.budget.spend_text(name.len())?;
                    Ok((name.clone(), self.value(one, depth + 1)?))
                });
                Json::Object(members.collect::<Result<_, _>>()?)
            }
            Some("array") => {
                let item = schema.get("items").map(|item| self.value(item, depth + 1)).transpose()?;
                Json::Array(item.into_iter().filter(|item| *item != Json::Null).collect())
            }
            Some("string") => Json::String(self.string(schema.get("format").and_then(Json::as_str))),
            Some("integer" | "number") => {
                schema.get("minimum").filter(|it| it.as_i64().is_some()).cloned().unwrap_or(Json::Number("0".into()))
            }
            Some("boolean") => Json::Bool(false),
            _ => Json::Null,
        })
    }

    fn referenced(&self, schema: &Json) -> Option<&'a Json> {
        let mut path = schema.get("$ref")?.as_str()?.strip_prefix('#')?.split('/').skip(1);
        path.try_fold(self.root, |inside, key| inside.get(&key.replace("~1", "/").replace("~0", "~")))
    }

    fn string(&self, format: Option<&str>) -> String {
        let now = Timestamp { seconds: self.now_s, nanos: 0 }.to_string();
        match format {
            Some("date-time") => now,
            Some("date") => format!("{now:.10}"),
            Some("uuid") => uuid::Uuid::nil().to_string(),
            Some("email") => "name@example.com".into(),
            Some("uri") => "https://example.com".into(),
            _ => String::new(),
        }
    }
}
