//! Serializes a key that the user typed with each version of the key schema. Pure.

use std::sync::Arc;

use super::schema_loader::LoadedSchema;
use crate::error::ToolError;
use ottla_schemas::json::Json;

/// Every subset of up to this many optional fields is tried. Further fields are omitted only all at once.
const OPTIONAL_FIELDS_MAX: usize = 8;

/// The path to a field in nested objects.
type KeyFieldPath = Vec<String>;

/// For each schema that the key fits: its bytes with the schema ID, and the bare payload. A field that has its default
/// value is omitted for the versions that lack it, because their records are read with that default.
pub fn serialized_keys(schemas: &[Arc<LoadedSchema>], text: &str) -> Result<Vec<[Vec<u8>; 2]>, ToolError> {
    let value = Json::parse(text).ok();
    let given = Vec::from_iter(value.iter().cloned().chain([Json::String(text.to_owned())]));
    let mut forms = Vec::new();
    let mut fitting = Vec::new();
    let mut others = Vec::new();
    for schema in schemas {
        match schema.key_forms(&given)? {
            Some(found) => {
                forms.push(found);
                fitting.push(schema);
            }
            None => others.push(schema),
        }
    }
    let Some(value) = value.filter(|_| !others.is_empty()) else { return Ok(forms) };
    let mut optional = paths_in(&value);
    optional.retain(|path| {
        let shorter = [without(&value, [path])];
        fitting
            .iter()
            .zip(&forms)
            .any(|(schema, form)| schema.key_forms(&shorter).is_ok_and(|it| it.as_ref() == Some(form)))
    });
    let mut subsets = Vec::from_iter(1u32..1 << optional.len().min(OPTIONAL_FIELDS_MAX));
    subsets.sort_by_key(|subset| subset.count_ones());
    let chosen = |subset: &u32| {
        let paths = optional.iter().take(OPTIONAL_FIELDS_MAX).enumerate().filter(|(at, _)| subset >> at & 1 == 1);
        without(&value, paths.map(|(_, path)| path))
    };
    let shorter = Vec::from_iter(subsets.iter().map(chosen).chain([without(&value, &optional)]));
    for schema in others {
        forms.extend(schema.key_forms(&shorter)?);
    }
    Ok(forms)
}

fn paths_in(value: &Json) -> Vec<KeyFieldPath> {
    let below = |(name, member): &(String, Json)| {
        let paths = std::iter::once(Vec::new()).chain(paths_in(member));
        Vec::from_iter(paths.map(|path| [vec![name.clone()], path].concat()))
    };
    value.as_object().into_iter().flatten().flat_map(below).collect()
}

fn without<'a>(value: &Json, paths: impl IntoIterator<Item = &'a KeyFieldPath>) -> Json {
    fn remove(value: &mut Json, path: &[String]) {
        match (value, path) {
            (Json::Object(members), [last]) => members.retain(|(name, _)| name != last),
            (Json::Object(members), [first, rest @ ..]) => {
                members.iter_mut().filter(|(name, _)| name == first).for_each(|(_, member)| remove(member, rest));
            }
            _ => {}
        }
    }
    let mut value = value.clone();
    paths.into_iter().for_each(|path| remove(&mut value, path));
    value
}
