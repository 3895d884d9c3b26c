//! Records where each static value was set, so that messages can point to it.
//!
//! Invariants: pure.

use std::collections::BTreeMap;
use std::path::Path;

use super::env_vars::Variable;
use super::layers::SettingSource;
use super::properties::PropertyEntry;

/// The locations of the startup configuration values.
#[derive(Default)]
pub struct Origins {
    file: String,
    lines: BTreeMap<String, usize>,
    variables: BTreeMap<String, String>,
}

impl Origins {
    pub fn new(
        file: Option<&Path>,
        entries: &BTreeMap<String, PropertyEntry>,
        env: &BTreeMap<String, Variable>,
    ) -> Origins {
        Origins {
            file: file.map(|path| path.display().to_string()).unwrap_or_default(),
            lines: entries.iter().map(|(key, entry)| (key.clone(), entry.line)).collect(),
            variables: env.iter().map(|(key, variable)| (key.clone(), variable.name.clone())).collect(),
        }
    }

    /// Describes where `source` sets `key`, such as `on line 3 of server.properties`.
    pub fn place(&self, key: &str, source: SettingSource) -> String {
        match (source, self.lines.get(key), self.variables.get(key)) {
            (SettingSource::File, Some(line), _) => format!("on line {line} of {}", self.file),
            (SettingSource::Environment, _, Some(variable)) => format!("by the variable {variable}"),
            (SettingSource::Override, ..) => "on the command line".into(),
            _ => format!("in the {source}"),
        }
    }

    /// Appends to `problem` the locations of the settings that it mentions. `source_of` returns a key's effective
    /// source.
    pub fn explain(&self, problem: String, source_of: &dyn Fn(&str) -> SettingSource) -> String {
        let is_key = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_');
        let mut places: Vec<String> = Vec::new();
        for word in problem.split(|c| !is_key(c)).map(|word| word.trim_matches('.')) {
            let source = source_of(word);
            let place = format!("{word} is set {}", self.place(word, source));
            if source.is_static() && !places.contains(&place) {
                places.push(place);
            }
        }
        if places.is_empty() { problem } else { format!("{problem} ({})", places.join("; ")) }
    }
}
