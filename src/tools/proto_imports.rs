//! Finds the files that a Protobuf schema imports, so that they can be registered before it.
//!
//! Invariant: only `.proto` files below the schema's directory or one of its parents are read.

use std::path::{Component, Path, PathBuf};
use std::sync::LazyLock;

use crate::error::ToolError;
use regex::Regex;

/// Registries resolve these without a reference.
const BUILT_IN: [&str; 3] = ["google/protobuf/", "google/type/", "confluent/"];

/// An imported file.
pub struct ImportedProto {
    /// The path in the import statement.
    pub name: String,
    pub file: PathBuf,
    pub text: String,
}

/// The direct and indirect imports of `text`, which is the content of `file`. Each is listed after its own imports.
/// Imports that are `known` or built in are omitted, as are those that cannot be found, which the registry reports.
pub fn find_imports(
    file: &Path,
    text: &str,
    known: &[&str],
    read_text: fn(&Path) -> Result<String, String>,
) -> Result<Vec<ImportedProto>, ToolError> {
    let file = file.canonicalize().map_err(|why| format!("{}: {why}", file.display()))?;
    let mut search = ImportSearch { file: &file, known, read_text, open: Vec::new(), found: Vec::new() };
    search.visit(text)?;
    Ok(search.found)
}

/// The paths in the import statements of a schema.
pub fn import_names(text: &str) -> Vec<&str> {
    // Comments and other strings are matched too, so that an import inside them is skipped.
    const TOKENS: &str = concat!(
        r#"\bimport\s*(?:public|weak)?\s*["']([^"']+)["']"#,
        r#"|//[^\n]*|(?s:/\*.*?\*/)|"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'"#,
    );
    static PATTERN: LazyLock<Regex> = LazyLock::new(|| Regex::new(TOKENS).expect("the pattern is valid"));
    PATTERN.captures_iter(text).filter_map(|found| Some(found.get(1)?.as_str())).collect()
}

struct ImportSearch<'a> {
    file: &'a Path,
    known: &'a [&'a str],
    read_text: fn(&Path) -> Result<String, String>,
    /// The chain of imports that leads to the current file.
    open: Vec<String>,
    found: Vec<ImportedProto>,
}

impl ImportSearch<'_> {
    fn visit(&mut self, text: &str) -> Result<(), String> {
        for name in import_names(text) {
            if self.open.iter().any(|open| open == name) {
                return Err(format!("circular import: {} -> {name}", self.open.join(" -> ")));
            }
            let Some(file) = self.locate(name) else { continue };
            let text = (self.read_text)(&file)?.replace("\r\n", "\n");
            self.open.push(name.to_owned());
            self.visit(&text)?;
            self.open.pop();
            self.found.push(ImportedProto { name: name.to_owned(), file, text });
        }
        Ok(())
    }

    /// An import path is relative to the root of a project, which is the schema's directory or one of its parents.
    fn locate(&self, name: &str) -> Option<PathBuf> {
        let is_settled = self.known.contains(&name)
            || BUILT_IN.iter().any(|directory| name.starts_with(directory))
            || self.found.iter().any(|import| import.name == name);
        let is_relative = Path::new(name).components().all(|part| matches!(part, Component::Normal(_)));
        if is_settled || !is_relative || !name.ends_with(".proto") {
            return None;
        }
        self.file.ancestors().skip(1).map(|root| root.join(name)).find(|file| file.is_file() && file != self.file)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comments_and_strings_import_nothing() {
        let text = "// import 'a';\n/* import 'b';\n*/ o = \"h://x import 'c'\"; import public 'd'; import\"e\";";
        assert_eq!(import_names(text), ["d", "e"]);
    }
}
