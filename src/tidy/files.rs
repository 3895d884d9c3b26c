//! Files and pages: where they lie, how they begin, their sizes, their links.

use std::fs;

use crate::rules::{assert_none, example};
use crate::sources::{SourceFiles, pages, root, sources};

const LINES_MAX: usize = 800;
const LINE_LENGTH_MAX: usize = 120;
/// Files whose length is a table's.
const TABLES: &[&str] = &["src/config/table.rs"];

fn unreadable(files: &SourceFiles) -> Vec<String> {
    let mut wrong = Vec::new();
    for (file, text) in files {
        if !text.starts_with("//!") {
            wrong.push(format!("{file}: does not open with `//!`"));
        }
        let lines = text.lines().count();
        if lines > LINES_MAX && !TABLES.contains(&file.as_str()) {
            wrong.push(format!("{file}: {lines} lines, the limit is {LINES_MAX}"));
        }
        for (number, line) in text.lines().enumerate() {
            if line.chars().count() > LINE_LENGTH_MAX {
                wrong.push(format!("{file}:{}: longer than {LINE_LENGTH_MAX}", number + 1));
            }
        }
    }
    wrong
}

fn broken_links(pages: &SourceFiles) -> Vec<String> {
    let mut wrong = Vec::new();
    for (page, text) in pages {
        for (at, _) in text.match_indices("](") {
            let target = text[at + 2..].split([')', '#']).next().unwrap_or_default();
            let outside = target.contains("://") || target.is_empty();
            if !outside && !root().join(page).with_file_name(target).exists() {
                wrong.push(format!("{page}: {target}"));
            }
        }
    }
    wrong
}

/// Paths below `src/` in backticks that do not exist.
fn stale_paths(pages: &SourceFiles) -> Vec<String> {
    let mut wrong = Vec::new();
    for (page, text) in pages {
        let quoted = text.lines().flat_map(|line| line.split('`').skip(1).step_by(2));
        let is_pattern = |path: &str| path.contains(['*', '{', ' ', '<']) || path.contains("NAME");
        let paths = quoted.filter(|path| path.starts_with("src/") && !is_pattern(path));
        wrong.extend(paths.filter(|path| !root().join(path).exists()).map(|path| format!("{page}: {path}")));
    }
    wrong
}

#[test]
fn the_top_level_holds_what_was_agreed() {
    const AGREED: &[&str] = &[
        "CONTRIBUTING.md",
        "Cargo.lock",
        "Cargo.toml",
        "LICENSE",
        "README.md",
        "compat-tests",
        "docker",
        "docs",
        "scripts",
        "src",
    ];
    let ignored = fs::read_to_string(root().join(".gitignore")).unwrap();
    let ignored: Vec<&str> = ignored.lines().map(|line| line.trim_matches('/')).collect();
    let listed = fs::read_dir(root()).unwrap().map(|entry| entry.unwrap().file_name().to_string_lossy().into_owned());
    let agreed = |name: &str| name.starts_with('.') || AGREED.contains(&name) || ignored.contains(&name);
    let more: Vec<String> = listed.filter(|name| !agreed(name)).collect();
    assert!(more.is_empty(), "not agreed: {more:?}");
}

#[test]
fn files_open_with_their_purpose_and_stay_readable() {
    assert_none(&unreadable(&sources()));
    let text = format!("{}{:?}", "\n".repeat(LINES_MAX), "x".repeat(LINE_LENGTH_MAX));
    assert_eq!(unreadable(&example(&[("src/a.rs", &text)])).len(), 3);
}

#[test]
fn links_between_pages_lead_somewhere() {
    assert_none(&broken_links(&pages()));
    let page = example(&[("docs/a.md", "[a](../README.md#top) [b](README.md)")]);
    assert_eq!(broken_links(&page), ["docs/a.md: README.md"]);
}

#[test]
fn pages_name_source_files_that_exist() {
    assert_none(&stale_paths(&pages()));
    assert_eq!(stale_paths(&example(&[("a.md", "`src/lib.rs` and `src/ids.rs`")])), ["a.md: src/ids.rs"]);
}
