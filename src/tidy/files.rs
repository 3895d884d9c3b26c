//! Files and pages: where they lie, how they begin, their sizes, their links.

use std::fs;
use std::path::Path;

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
        let text = String::from_iter(text.split("```").step_by(2));
        for (at, _) in text.match_indices("](") {
            let link = text[at + 2..].split(')').next().unwrap_or_default();
            let (target, anchor) = link.split_once('#').unwrap_or((link, ""));
            let path = if target.is_empty() { root().join(page) } else { root().join(page).with_file_name(target) };
            if !target.contains("://") && !leads_somewhere(&path, anchor) {
                wrong.push(format!("{page}: {link}"));
            }
        }
    }
    wrong
}

/// Pages of the manual that source files name, in messages or in comments, and that do not exist.
fn missing_pages(files: &SourceFiles) -> Vec<String> {
    let mut wrong = Vec::new();
    for (file, text) in files.iter().filter(|(file, _)| !file.starts_with("src/tidy/")) {
        for (at, _) in text.match_indices("docs/") {
            let link = text[at..].split(|c: char| !c.is_ascii_alphanumeric() && !"/-_.#".contains(c)).next();
            let link = link.unwrap_or_default().trim_end_matches('.');
            let (target, anchor) = link.split_once('#').unwrap_or((link, ""));
            if target.ends_with(".md") && !leads_somewhere(&root().join(target), anchor) {
                wrong.push(format!("{file}: {link}"));
            }
        }
    }
    wrong
}

/// True if the file exists and, unless `anchor` is empty, has a heading with that anchor as GitHub forms it.
fn leads_somewhere(path: &Path, anchor: &str) -> bool {
    let anchor_of = |heading: &str| {
        let words = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        words.replace(|c: char| !c.is_alphanumeric() && c != '-' && c != '_', "")
    };
    let has_anchor = |text: String| text.lines().any(|line| line.starts_with('#') && anchor_of(line) == anchor);
    if anchor.is_empty() { path.exists() } else { fs::read_to_string(path).is_ok_and(has_anchor) }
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
    let page = example(&[("docs/a.md", "[a](../README.md#ottla) [b](../README.md#top) [c](b.md) ```[d](code)```")]);
    assert_eq!(broken_links(&page), ["docs/a.md: ../README.md#top", "docs/a.md: b.md"]);
}

#[test]
fn source_files_name_pages_that_exist() {
    assert_none(&missing_pages(&sources()));
    let file = example(&[("src/a.rs", "See docs/README.md. See docs/b.md.")]);
    assert_eq!(missing_pages(&file), ["src/a.rs: docs/b.md"]);
}

#[test]
fn pages_name_source_files_that_exist() {
    assert_none(&stale_paths(&pages()));
    assert_eq!(stale_paths(&example(&[("a.md", "`src/lib.rs` and `src/ids.rs`")])), ["a.md: src/ids.rs"]);
}
