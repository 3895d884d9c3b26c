//! The shape of the code: no import cycles in the folders that grow, short functions and handlers, one meaning for each
//! type name.
//!
//! Tests are not looked at: they end a file, in `mod tests`, or are files of their own.

use std::collections::{BTreeMap, BTreeSet};

use super::sources::{code, sources};

/// Folders in which no file imports itself, directly or through others.
const WITHOUT_CYCLES: &[&str] = &["src/metadata/", "src/partitions/", "src/storage/engine/"];
const FUNCTION_LINES_MAX: usize = 70;
/// Without imports, comments and tests.
const HANDLER_LINES_MAX: usize = 150;

/// The files of production code, without comments and tests.
fn production() -> BTreeMap<String, String> {
    let is_test = |file: &str| file.contains("test") || file.starts_with("src/testing/");
    let files = sources().into_iter().filter(|(file, _)| !is_test(file));
    files.map(|(file, text)| (file, without_tests(&code(&text).collect::<Vec<_>>().join("\n")))).collect()
}

fn without_tests(code: &str) -> String {
    let end =
        code.find("#[cfg(test)]\nmod ").filter(|at| code[*at..].lines().nth(1).is_some_and(|line| line.ends_with('{')));
    code[..end.unwrap_or(code.len())].to_owned()
}

/// `src/metadata/image/mod.rs` → `metadata::image`.
fn module(file: &str) -> Vec<String> {
    let inside = file.strip_prefix("src/").unwrap_or(file).trim_end_matches(".rs").trim_end_matches("/mod");
    inside.split('/').filter(|part| *part != "lib").map(str::to_owned).collect()
}

/// Every path that a piece of code names, with those in braces written out.
fn paths(code: &str) -> Vec<Vec<String>> {
    let mut found = Vec::new();
    let mut rest = code;
    while let Some(at) = ["use ", "crate::", "super::", "self::"].iter().filter_map(|start| rest.find(start)).min() {
        let begins_word = !rest[..at].ends_with(|c: char| c.is_alphanumeric() || c == '_' || c == ':');
        let start = if rest[at..].starts_with("use ") { at + "use ".len() } else { at };
        let mut end = start;
        if begins_word {
            end += tree(&rest[start..], &[], &mut found);
        }
        rest = &rest[end.max(at + 1)..];
    }
    found
}

/// Reads one path or a tree of them, and returns its length.
fn tree(code: &str, before: &[String], found: &mut Vec<Vec<String>>) -> usize {
    let mut path = before.to_vec();
    let mut at = 0;
    loop {
        at += code[at..].len() - code[at..].trim_start().len();
        let name = code[at..].split(|c: char| !c.is_alphanumeric() && c != '_').next().unwrap_or_default();
        at += name.len();
        if code[at..].starts_with('{') {
            at += 1;
            loop {
                at += tree(&code[at..], &path, found);
                at += code[at..].len() - code[at..].trim_start_matches(|c: char| c.is_whitespace() || c == ',').len();
                if code[at..].starts_with('}') || code[at..].is_empty() {
                    return (at + 1).min(code.len());
                }
            }
        }
        if !name.is_empty() {
            path.push(name.to_owned());
        }
        if !code[at..].starts_with("::") {
            // A name that was given to the import.
            let renamed =
                code[at..].strip_prefix(" as ").map_or(0, |name| 4 + name.find([',', ';', '}', '\n']).unwrap_or(0));
            found.push(path);
            let other = usize::from(name.is_empty() && !code[at..].starts_with([',', '}']) && !code[at..].is_empty());
            return at + renamed + other * code[at..].chars().next().map_or(0, char::len_utf8);
        }
        at += 2;
    }
}

/// The files that each file of a folder imports.
fn imports(files: &BTreeMap<String, String>, folder: &str) -> BTreeMap<String, BTreeSet<String>> {
    let modules: BTreeMap<Vec<String>, &String> = files.keys().map(|file| (module(file), file)).collect();
    let inside = files.iter().filter(|(file, _)| file.starts_with(folder));
    let edges = inside.map(|(file, code)| {
        let own = module(file);
        let imported = paths(code).into_iter().filter_map(|path| {
            let mut place = own.clone();
            let mut names = path.iter().peekable();
            match names.peek()?.as_str() {
                "crate" => {
                    place.clear();
                    names.next();
                }
                "self" => _ = names.next(),
                _ => {
                    while names.next_if(|name| *name == "super").is_some() {
                        place.pop();
                    }
                }
            }
            place.extend(names.cloned());
            while !modules.contains_key(&place) {
                place.pop()?;
            }
            // A path that leads nowhere is another crate's.
            let target = modules[&place];
            (target != file && target.starts_with(folder)).then(|| target.clone())
        });
        (file.clone(), imported.collect())
    });
    edges.collect()
}

fn reachable<'a>(edges: &'a BTreeMap<String, BTreeSet<String>>, from: &'a str) -> BTreeSet<&'a str> {
    let (mut seen, mut next) = (BTreeSet::new(), vec![from]);
    while let Some(file) = next.pop() {
        next.extend(edges[file].iter().map(String::as_str).filter(|file| seen.insert(*file)));
    }
    seen
}

#[test]
fn no_file_imports_itself_through_others() {
    let files = production();
    let mut wrong = Vec::new();
    for folder in WITHOUT_CYCLES {
        let edges = imports(&files, folder);
        assert!(edges.values().any(|imported| !imported.is_empty()), "{folder}: no imports were found");
        let reach: BTreeMap<&str, _> = edges.keys().map(|file| (file.as_str(), reachable(&edges, file))).collect();
        for (file, reached) in &reach {
            if reached.contains(file) {
                let back = edges[*file].iter().filter(|next| reach[next.as_str()].contains(file));
                wrong.push(format!("{file} imports {}", back.cloned().collect::<Vec<_>>().join(", ")));
            }
        }
    }
    assert!(wrong.is_empty(), "import cycles:\n{}", wrong.join("\n"));
}

#[test]
fn functions_fit_on_a_screen() {
    let mut wrong = Vec::new();
    for (file, code) in production() {
        let lines: Vec<&str> = code.lines().collect();
        for (number, line) in lines.iter().enumerate() {
            let inside = line.trim_start();
            let words = inside.split(['(', '<']).next().unwrap_or_default();
            if words.split(' ').rev().nth(1).is_none_or(|word| word != "fn") || inside.ends_with(';') {
                continue;
            }
            let end = format!("{}}}", &line[..line.len() - inside.len()]);
            let length = lines[number..].iter().position(|line| *line == end).map_or(0, |length| length + 1);
            if length > FUNCTION_LINES_MAX {
                wrong.push(format!("{file}: {words}: {length} lines, the limit is {FUNCTION_LINES_MAX}"));
            }
        }
        let imports = lines.iter().rposition(|line| line.starts_with("use ")).unwrap_or(0);
        let length = lines.len() - imports;
        if file.starts_with("src/api/handlers/") && length > HANDLER_LINES_MAX {
            wrong.push(format!("{file}: {length} lines, the limit for handlers is {HANDLER_LINES_MAX}"));
        }
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

#[test]
fn a_type_name_has_one_meaning() {
    let mut places: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (file, code) in production() {
        for line in code.lines().filter(|line| !line.starts_with([' ', '}'])) {
            let line =
                line.split_once(") ").filter(|(before, _)| before.starts_with("pub(")).map_or(line, |(_, rest)| rest);
            let mut words = line.trim_start_matches("pub ").split(|c: char| !c.is_alphanumeric() && c != '_');
            if words.next().is_some_and(|word| ["struct", "enum", "trait", "type"].contains(&word)) {
                places.entry(words.next().unwrap_or_default().to_owned()).or_default().push(file.clone());
            }
        }
    }
    assert!(places.len() > 300, "the types were not found");
    let twice = places.iter().filter(|(_, files)| files.len() > 1);
    let wrong: Vec<String> = twice.map(|(name, files)| format!("{name}: {}", files.join(", "))).collect();
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}
