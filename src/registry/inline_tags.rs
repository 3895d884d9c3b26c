//! Implements `propagateSchemaTags`: copies the tags in the latest version's schema text to a new version. Pure.
//!
//! Clients use these tags to select the fields to encrypt or mask, so a tag that cannot be copied is an error. If a
//! tagged field no longer exists, its tags are dropped with it.

use std::collections::BTreeMap;

use crate::content::SchemaContent;
use crate::errors;
use ottla_schemas::SchemaType;
use ottla_schemas::json::Json;
use ottla_web::WebError;

const TAGS: &str = "confluent:tags";
const PROTOBUF_OPTIONS: [&str; 2] = ["confluent.field_meta", "confluent.message_meta"];

type JsonFields = Vec<(String, Json)>;
/// A callback that receives the path and the fields of each object that can have tags.
type EntityVisitor<'a> = dyn FnMut(&str, &mut JsonFields) + 'a;

/// The text of `new` with the tags of `latest` added; `None` if it already has them all.
pub(crate) fn propagate_tags(latest: &SchemaContent, new: &SchemaContent) -> Result<Option<String>, WebError> {
    let schema_type = latest.known_type()?;
    let is_protobuf = schema_type == SchemaType::Protobuf;
    let has = |mark: &str| latest.schema.contains(mark);
    let has_tags = if is_protobuf { has("tags") && PROTOBUF_OPTIONS.into_iter().any(has) } else { has(TAGS) };
    if !has_tags {
        return Ok(None);
    } else if is_protobuf || new.known_type()? != schema_type {
        let why = "propagateSchemaTags is supported only between two Avro schemas or two JSON schemas";
        return Err(errors::invalid_schema(format!(
            "{why}. Add the tags to the new schema and omit propagateSchemaTags"
        )));
    }
    let parse = |content: &SchemaContent| Json::parse_commented(&content.schema).map_err(errors::invalid_schema);
    let visit = if schema_type == SchemaType::Avro { visit_avro } else { visit_json_schema };
    let mut tagged = BTreeMap::new();
    let mut new = parse(new)?;
    let mut has_changed = false;
    visit(&mut parse(latest)?, "", &mut |path, fields| {
        if let Some(Json::Array(tags)) = field(fields, TAGS) {
            tagged.insert(path.to_owned(), std::mem::take(tags));
        }
    });
    visit(&mut new, "", &mut |path, fields| {
        for tag in tagged.remove(path).unwrap_or_default() {
            has_changed |= add_tag(fields, tag);
        }
    });
    let mut text = String::new();
    new.write(&mut text);
    Ok(has_changed.then_some(text))
}

/// Visits Avro records, identified by full name, and their fields. `namespace` is that of the enclosing record.
fn visit_avro(schema: &mut Json, namespace: &str, visit: &mut EntityVisitor<'_>) {
    let text = |schema: &Json, key| schema.get(key).and_then(Json::as_str).map(str::to_owned);
    let name = match (text(schema, "name").unwrap_or_default(), text(schema, "namespace")) {
        (name, _) if name.contains('.') => name,
        (name, own) => format!("{}.{name}", own.as_deref().unwrap_or(namespace)),
    };
    let object = match schema {
        Json::Array(branches) => return branches.iter_mut().for_each(|it| visit_avro(it, namespace, visit)),
        Json::Object(object) => object,
        _ => return,
    };
    for key in ["type", "items", "values"] {
        field(object, key).into_iter().for_each(|inner| visit_avro(inner, namespace, visit));
    }
    if field(object, "fields").is_some() {
        visit(&name, object);
    }
    let Some(Json::Array(members)) = field(object, "fields") else { return };
    for member in members {
        let path = format!("{name}/{}", text(member, "name").unwrap_or_default());
        let Json::Object(member) = member else { continue };
        visit(&path, member);
        let namespace = name.rsplit_once('.').map_or("", |(namespace, _)| namespace);
        field(member, "type").into_iter().for_each(|inner| visit_avro(inner, namespace, visit));
    }
}

/// Visits every object in a JSON schema, identified by the keys that lead to it.
fn visit_json_schema(schema: &mut Json, path: &str, visit: &mut EntityVisitor<'_>) {
    match schema {
        Json::Object(object) => {
            visit(path, object);
            object.iter_mut().for_each(|(key, inner)| visit_json_schema(inner, &step(path, key), visit));
        }
        Json::Array(items) => {
            (0..).zip(items).for_each(|(at, inner): (u32, _)| visit_json_schema(inner, &step(path, &at), visit));
        }
        _ => {}
    }
}

/// Extends a path by one key. The result is a digest, so that a long key does not make every path below it long.
fn step(path: &str, key: &impl std::fmt::Display) -> String {
    uuid::Uuid::from_bytes(<md5::Md5 as md5::Digest>::digest(format!("{path}/{key}")).into()).to_string()
}

fn field<'a>(fields: &'a mut JsonFields, key: &str) -> Option<&'a mut Json> {
    fields.iter_mut().find(|(name, _)| name == key).map(|(_, value)| value)
}

/// Adds a tag. Returns false if it was already present.
fn add_tag(fields: &mut JsonFields, tag: Json) -> bool {
    match field(fields, TAGS) {
        Some(Json::Array(tags)) if tags.contains(&tag) => return false,
        Some(Json::Array(tags)) => tags.push(tag),
        Some(other) => *other = Json::Array(vec![tag]),
        None => fields.push((TAGS.into(), Json::Array(vec![tag]))),
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    fn copy(schema_type: &str, latest: &str, new: &str) -> Result<Option<String>, u32> {
        let content = |text: &str| SchemaContent {
            schema_type: schema_type.into(),
            schema: text.replace('\'', "\"").replace("PII", r#""confluent:tags":["P"]"#),
            ..SchemaContent::default()
        };
        let text = propagate_tags(&content(latest), &content(new)).map_err(|error| error.code)?;
        Ok(text.map(|text| text.replace(r#""confluent:tags":["P"]"#, "PII").replace('"', "'")))
    }

    #[test]
    fn avro_tags_follow_the_full_name_of_their_record() {
        let inner =
            |name, tag| format!("{{'type':'record','name':'{name}','fields':[{{'name':'x','type':'int'{tag}}}]}}");
        let outer =
            |inner: String| format!("{{'type':'record','name':'n.O','fields':[{{'name':'a','type':{inner}}}]}}");
        let moved = |name, tag| outer(format!("['null',{{'type':'array','items':{}}}]", inner(name, tag)));
        let latest = outer(inner("I", ",PII"));
        assert_eq!(copy("AVRO", &latest, &moved("n.I", "")), Ok(Some(moved("n.I", ",PII"))));
        assert_eq!(copy("AVRO", &latest, &moved("m.I", "")), Ok(None));
        assert_eq!(copy("AVRO", &latest, &latest), Ok(None));
    }

    #[test]
    fn json_schema_tags_follow_their_path_and_protobuf_tags_are_an_error() {
        let schema = |tag| format!("{{'properties':{{'a':{{'type':'string'{tag}}},'b':{{'type':'string'}}}}}}");
        assert_eq!(copy("JSON", &schema(",PII"), &schema("")), Ok(Some(schema(",PII"))));
        let tagged = "message M { string a = 1 [(confluent.field_meta).tags = 'P']; }";
        assert_eq!([tagged, "message M {}"].map(|latest| copy("PROTOBUF", latest, "")), [Err(42201), Ok(None)]);
    }
}
