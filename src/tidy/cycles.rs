//! Import cycles between the files of a crate. Cargo forbids those between crates.
//!
//! A re-export is an import. A `mod` line is none.

use std::collections::{BTreeMap, BTreeSet};

use crate::rules::{assert_none, example, module, production};
use crate::sources::{SourceFiles, sources};

const CYCLE_FILES_MAX: usize = 3;
/// Folders that have no cycle at all.
const WITHOUT_CYCLES: &[&str] = &["src/image/", "src/metadata/", "src/partitions/", "src/storage/engine/"];

type Imports<'a> = BTreeMap<&'a str, BTreeSet<&'a str>>;

fn cycles(files: &SourceFiles) -> Vec<String> {
    let imports = imports(files);
    let reach: Imports<'_> = imports.keys().map(|file| (*file, reachable(&imports, file))).collect();
    let cycle_of = |file| reach[file].iter().copied().filter(|other| reach[other].contains(file)).collect();
    let cycles: BTreeSet<BTreeSet<&str>> = imports.keys().map(cycle_of).collect();
    let is_forbidden = |cycle: &&BTreeSet<&str>| {
        let is_within = |folder: &&str| !cycle.is_empty() && cycle.iter().all(|file| file.starts_with(folder));
        cycle.len() > CYCLE_FILES_MAX || WITHOUT_CYCLES.iter().any(is_within)
    };
    let describe = |cycle: &BTreeSet<&str>| {
        let line = |file| format!("  {file} imports {:?}\n", &imports[file] & cycle);
        format!("a cycle of {} files:\n{}", cycle.len(), cycle.iter().map(line).collect::<String>())
    };
    cycles.iter().filter(is_forbidden).map(describe).collect()
}

/// The files of its own crate that each file imports.
fn imports(files: &SourceFiles) -> Imports<'_> {
    let modules: BTreeMap<&str, &str> = files.keys().map(|file| (module(file), file.as_str())).collect();
    let target = |file: &str, path: &[String]| {
        let mut place: Vec<&str> = module(file).split('/').collect();
        for name in path {
            match name.as_str() {
                "crate" => {
                    while place.len() > 1 && !files.contains_key(&format!("{}/lib.rs", place.join("/"))) {
                        place.pop();
                    }
                }
                "self" => {}
                "super" => drop(place.pop()),
                name => place.push(name),
            }
        }
        // A path of another crate ends at the importing file.
        (1..=place.len()).rev().find_map(|length| modules.get(place[..length].join("/").as_str()).copied())
    };
    let of_file = |file: &str, code: &str| {
        let code = code.replace("pub(in crate::", "pub(in ");
        paths(&code).iter().filter_map(|path| target(file, path)).filter(|imported| *imported != file).collect()
    };
    files.iter().map(|(file, code)| (file.as_str(), of_file(file, code))).collect()
}

fn reachable<'a>(imports: &Imports<'a>, from: &'a str) -> BTreeSet<&'a str> {
    let mut seen = BTreeSet::new();
    let mut next = vec![from];
    while let Some(file) = next.pop() {
        next.extend(imports[file].iter().copied().filter(|file| seen.insert(*file)));
    }
    seen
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

#[test]
fn no_file_imports_itself_through_others() {
    let files = production(&sources());
    assert!(imports(&files).values().flatten().count() > 1000, "the imports were not found");
    assert_none(&cycles(&files));
}

#[test]
fn a_cycle_of_four_files_is_found() {
    let with = |last| {
        cycles(&example(&[
            ("src/x/lib.rs", "pub use a::A;"),
            ("src/x/a.rs", "use crate::{b::{B, c::C}, E as F};"),
            ("src/x/b/mod.rs", "fn f() { self::c::g() }"),
            ("src/x/b/c.rs", last),
        ]))
    };
    assert_none(&with("use super::B; use bytes::a;"));
    assert_eq!(with("use super::super::A;").len(), 1);
    let pair = [("src/metadata/lib.rs", "use a::A;"), ("src/metadata/a.rs", "use crate::B;")];
    assert_eq!(cycles(&example(&pair)).len(), 1);
}
