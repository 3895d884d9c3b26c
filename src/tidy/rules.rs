//! What the rules share: production code without its comments and tests, and how a rule is tested.

use crate::sources::SourceFiles;

/// Fails with all complaints.
#[track_caller]
pub(crate) fn assert_none(complaints: &[String]) {
    assert!(complaints.is_empty(), "\n{}", complaints.join("\n"));
}

pub(crate) fn example(files: &[(&str, &str)]) -> SourceFiles {
    files.iter().map(|(file, text)| ((*file).to_owned(), (*text).to_owned())).collect()
}

/// The lines of a file that are not comments.
pub(crate) fn code(text: &str) -> impl Iterator<Item = &str> {
    text.lines().filter(|line| !line.trim_start().starts_with("//"))
}

/// The module of a file: `src/metadata/quorum/mod.rs` → `src/metadata/quorum`, `src/api/lib.rs` → `src/api`.
pub(crate) fn module(file: &str) -> &str {
    let path = file.trim_end_matches(".rs");
    path.strip_suffix("/mod").or(path.strip_suffix("/lib")).unwrap_or(path)
}

/// The files without comments and tests. Tests end a file, or are modules under `#[cfg(test)]`.
pub(crate) fn production(files: &SourceFiles) -> SourceFiles {
    let mut test_modules = Vec::new();
    let mut found = SourceFiles::new();
    for (file, text) in files {
        let mut lines: Vec<&str> = code(text).collect();
        for at in 1..lines.len() {
            let declared = lines[at].split_once("mod ").filter(|_| lines[at - 1] == "#[cfg(test)]");
            match declared.map(|(_, rest)| rest.strip_suffix(';')) {
                Some(Some(name)) => test_modules.push(format!("{}/{name}/", module(file))),
                Some(None) => {
                    lines.truncate(at - 1);
                    break;
                }
                None => {}
            }
        }
        found.insert(file.clone(), lines.join("\n"));
    }
    found.retain(|file, _| !test_modules.iter().any(|test| format!("{}/", module(file)).starts_with(test)));
    found
}

#[test]
fn tests_are_no_production_code() {
    let files = example(&[
        ("src/a/lib.rs", "mod latest;\n#[cfg(test)]\nmod script;\n// why\n#[cfg(test)]\nmod tests {\n}"),
        ("src/a/latest.rs", ""),
        ("src/a/script.rs", ""),
        ("src/a/script/lines.rs", ""),
    ]);
    let expected = [("src/a/lib.rs", "mod latest;\n#[cfg(test)]\nmod script;"), ("src/a/latest.rs", "")];
    assert_eq!(production(&files), example(&expected));
}
