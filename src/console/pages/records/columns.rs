//! The fields of record values that a list shows as columns or suggests as columns. Pure.
//!
//! Invariant: the work per record is bounded, because large values are not parsed for fields.

use std::cell::OnceCell;

use parking_lot::Mutex;

use ottla_tools::records::field_path;
use ottla_tools::records::json_text::{any_at, is_json, members};

pub(super) const COLUMNS_MAX: usize = 12;
const SUGGESTED_MAX: usize = 40;
const SUGGESTED_DEPTH_MAX: usize = 3;
const SAMPLES_MAX: usize = 200;
const NAME_BYTES_MAX: usize = 200;
const VALUE_BYTES_MAX: usize = 256 << 10;

/// The columns of one list.
pub(super) struct FieldColumns {
    /// Each with its name as the user wrote it, and its path.
    chosen: Vec<(String, Vec<String>)>,
    /// The number of values that were sampled, and their fields in the order in which they were found.
    found: Mutex<(usize, Vec<String>)>,
}

impl FieldColumns {
    /// The first [`COLUMNS_MAX`] valid field names of a comma-separated list.
    pub(super) fn parse(list: &str) -> FieldColumns {
        let names = list.split(',').map(str::trim).filter(|name| name.len() <= NAME_BYTES_MAX);
        let chosen = names.filter_map(|name| Some((name.to_owned(), field_path(name)?))).take(COLUMNS_MAX).collect();
        FieldColumns { chosen, found: Mutex::default() }
    }

    pub(super) fn names(&self) -> Vec<&str> {
        self.chosen.iter().map(|(name, _)| name.as_str()).collect()
    }

    /// The field names found in the values that were passed to [`FieldColumns::cells`].
    pub(super) fn suggested(&self) -> Vec<String> {
        self.found.lock().1.clone()
    }

    /// Applies `cell` to the JSON of each chosen field. Returns `None` if the value has none of the fields.
    pub(super) fn cells<T>(&self, value: &[u8], cell: impl Fn(&str) -> T) -> Option<Vec<Option<T>>> {
        let json = Some(value).filter(|value| value.len() <= VALUE_BYTES_MAX).and_then(|it| str::from_utf8(it).ok())?;
        self.sample(json);
        let first_at = |path: &[String]| {
            let first = OnceCell::new();
            any_at(json, path, &|field| first.set(cell(field)).is_ok()).then(|| first.into_inner()).flatten()
        };
        let cells: Vec<_> = self.chosen.iter().map(|(_, path)| first_at(path)).collect();
        cells.iter().any(Option::is_some).then_some(cells)
    }

    fn sample(&self, json: &str) {
        let (samples, names) = &mut *self.found.lock();
        if *samples < SAMPLES_MAX && is_json(json) {
            *samples += 1;
            add_fields(json, &[], names);
        }
    }
}

fn add_fields(object: &str, above: &[&str], names: &mut Vec<String>) {
    // The list of columns is comma-separated.
    let fitting = members(object).take(SUGGESTED_MAX).filter(|(name, _)| !name.contains(',') && name.trim() == name);
    for (name, value) in fitting.filter(|(name, _)| (1..=NAME_BYTES_MAX).contains(&name.len())) {
        let path = [above, &[&*name]].concat();
        if path.len() < SUGGESTED_DEPTH_MAX && value.starts_with('{') {
            add_fields(value, &path, names);
            continue;
        }
        let name = match path.iter().any(|step| step.contains(['.', '/'])) {
            true => path.iter().map(|step| format!("/{}", escaped(step))).collect(),
            false => path.join("."),
        };
        if names.len() < SUGGESTED_MAX && name.len() <= NAME_BYTES_MAX && !names.contains(&name) {
            names.push(name);
        }
    }
}

fn escaped(step: &str) -> String {
    step.replace('~', "~0").replace('/', "~1")
}

#[cfg(test)]
mod tests {
    use super::*;

    const VALUE: &[u8] = br#"{"id":1.10,"who":{"name":"A","at":{"geo":{"x":1}}},"a.b":null,"c,d":1,"list":[{"n":7}]}"#;

    #[test]
    fn every_suggestion_finds_its_field() {
        let sampler = FieldColumns::parse("");
        assert!(sampler.cells(VALUE, str::to_owned).is_none());
        assert_eq!(sampler.suggested(), ["id", "who.name", "who.at.geo", "/a.b", "list"]);
        let columns = FieldColumns::parse(&format!("{}, list.0.n,,missing", sampler.suggested().join(",")));
        let cells: Vec<_> = columns.cells(VALUE, str::to_owned).unwrap();
        let cells: Vec<_> = cells.iter().map(|cell| cell.as_deref().unwrap_or("none")).collect();
        assert_eq!(cells, ["1.10", "\"A\"", r#"{"x":1}"#, "null", r#"[{"n":7}]"#, "7", "none"]);
    }

    #[test]
    fn invalid_and_large_values_have_no_cells() {
        let columns = FieldColumns::parse("id");
        let large = format!(r#"{{"id":1{}}}"#, " ".repeat(VALUE_BYTES_MAX));
        assert!(
            columns.cells(br#"{"id":1,"#, str::len).is_none() && columns.cells(large.as_bytes(), str::len).is_none()
        );
        assert_eq!(FieldColumns::parse(&"a,".repeat(100)).names().len(), COLUMNS_MAX);
    }
}
