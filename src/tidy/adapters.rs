//! The binary uses no adapter of `src/legacy`: each one is deprecated, and no other code may silence that warning.

use crate::rules::{assert_none, example, production};
use crate::sources::{SourceFiles, sources};

/// The folders that may name adapters, this crate, which quotes them, and a caller of a deprecated RocksDB API.
const EXEMPT: &[&str] = &["src/legacy/", "src/exports/", "src/tidy/", "src/storage/engine/rocks.rs"];
const ITEMS: &[&str] = &["pub fn ", "pub async fn ", "pub const ", "pub struct ", "pub enum ", "pub type "];

fn undeprecated(files: &SourceFiles) -> Vec<String> {
    let mut wrong = Vec::new();
    for (file, code) in files.iter().filter(|(file, _)| file.starts_with("src/legacy/")) {
        let mut is_deprecated = false;
        for line in code.lines().map(str::trim_start) {
            if !is_deprecated && ITEMS.iter().any(|item| line.starts_with(item)) {
                wrong.push(format!("{file}: `{line}` needs #[deprecated]"));
            }
            is_deprecated = line.starts_with("#[deprecated") || (is_deprecated && line.starts_with("#["));
        }
    }
    wrong
}

fn silenced(files: &SourceFiles) -> Vec<String> {
    let mut wrong = Vec::new();
    for (file, code) in files.iter().filter(|(file, _)| !EXEMPT.iter().any(|folder| file.starts_with(folder))) {
        let attributes = code.lines().map(str::trim_start).filter(|line| line.starts_with('#'));
        for line in attributes.filter(|line| line.contains("deprecated") || line.contains("(warnings")) {
            wrong.push(format!("{file}: `{line}`: only src/legacy may define or use deprecated items"));
        }
    }
    wrong
}

#[test]
fn every_adapter_is_deprecated() {
    assert_none(&undeprecated(&production(&sources())));
    let file = example(&[("src/legacy/a.rs", "#[deprecated]\n#[derive(Clone)]\npub struct A;\npub fn b() {}")]);
    assert_eq!(undeprecated(&file), ["src/legacy/a.rs: `pub fn b() {}` needs #[deprecated]"]);
}

#[test]
fn the_binary_uses_no_adapter() {
    assert_none(&silenced(&production(&sources())));
    let files = example(&[("src/cli/a.rs", "#[allow(deprecated)]"), ("src/legacy/a.rs", "#![allow(deprecated)]")]);
    assert_eq!(silenced(&files).len(), 1);
}
