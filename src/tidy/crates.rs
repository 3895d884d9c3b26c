//! The manifests: `docs/ARCHITECTURE.md` shows what they say, and all tests use one build of the outside crates.

use std::collections::BTreeSet;
use std::fs;

use crate::rules::{assert_none, code, example};
use crate::sources::{SourceFiles, below, root, sources};

/// Outside crates that only some files of their crate may name. Cargo keeps them from all other crates.
const WALLS: &[(&str, &[&str])] = &[
    ("rocksdb", &["src/storage/engine/rocks.rs", "src/storage/engine/frozen.rs", "src/storage/engine/small_store.rs"]),
    ("kerbcore", &["src/security/kerberos/ciphers.rs"]),
    ("openraft", &["src/metadata/quorum/"]),
    ("openraft_rt", &["src/metadata/quorum/"]),
];

/// The names in one table of a manifest.
fn keys<'a>(manifest: &'a str, table: &str) -> BTreeSet<&'a str> {
    let lines = manifest.lines().skip_while(|line| *line != table).skip(1).take_while(|line| !line.starts_with('['));
    lines.filter(|line| !line.starts_with('#')).filter_map(|line| Some(line.split_once(['.', ' '])?.0)).collect()
}

/// The manifests of the crates that are layers, by the names of their folders.
fn layers() -> SourceFiles {
    let manifests = below("src", "toml").into_iter().filter(|(file, _)| file.matches('/').count() == 2);
    let mut layers: SourceFiles =
        manifests.map(|(file, text)| (file.split('/').nth(1).unwrap().to_owned(), text)).collect();
    layers.retain(|name, _| name != "tidy" && name != "dependencies");
    assert!(layers.len() > 10, "the manifests were not found");
    layers
}

/// Crates whose row in the table of layers is missing, or names other crates than the manifest does.
fn wrong_rows(layers: &SourceFiles, page: &str) -> Vec<String> {
    let mut wrong = Vec::new();
    for (name, manifest) in layers {
        let depends: BTreeSet<&str> =
            keys(manifest, "[dependencies]").iter().filter_map(|key| key.strip_prefix("ottla-")).collect();
        let row = page.lines().find(|line| line.starts_with(&format!("| `{name}` |")));
        let named = row.and_then(|row| row.split('|').nth(2)).map(|cell| cell.split('`').skip(1).step_by(2).collect());
        if named.as_ref() != Some(&depends) {
            wrong.push(format!("docs/ARCHITECTURE.md: the row of `{name}` must name {depends:?}"));
        }
    }
    wrong
}

fn breaches(files: &SourceFiles) -> Vec<String> {
    let mut wrong = Vec::new();
    for (file, text) in files {
        for (outside, allowed) in WALLS {
            let is_named = code(text).any(|line| line.contains(&format!("{outside}::")) && !line.contains('"'));
            if is_named && !allowed.iter().any(|prefix| file.starts_with(prefix)) {
                wrong.push(format!("{file}: names `{outside}`, which only {allowed:?} may"));
            }
        }
    }
    wrong
}

#[test]
fn the_architecture_document_names_every_layer() {
    assert_none(&wrong_rows(&layers(), &fs::read_to_string(root().join("docs/ARCHITECTURE.md")).unwrap()));
    let layer = example(&[("a", "[dependencies]\nottla-b.workspace = true\n[dev-dependencies]\nottla-c = 1")]);
    assert_none(&wrong_rows(&layer, "| `a` | `b` | what `a` holds |"));
    for page in ["", "| `a` | – | |", "| `a` | `b` `c` | |"] {
        assert_eq!(wrong_rows(&layer, page).len(), 1, "{page}");
    }
}

#[test]
fn outside_crates_stay_behind_their_walls() {
    assert_none(&breaches(&sources()));
    assert_eq!(breaches(&example(&[("src/storage/log.rs", "use rocksdb::DB;")])).len(), 1);
}

#[test]
fn the_console_escapes_all_text() {
    let pages = below("src/console", "rs");
    assert!(pages.len() > 20, "the console was not found");
    let unescaped = pages.into_iter().filter(|(_, text)| text.contains("PreEscaped")).map(|(file, _)| file);
    assert_none(&unescaped.collect::<Vec<_>>());
}

#[test]
fn the_tests_of_every_crate_use_the_same_outside_crates() {
    let read = |file| fs::read_to_string(root().join(file)).unwrap();
    let workspace = read("Cargo.toml");
    let all = read("src/dependencies/Cargo.toml");
    let mut outside = keys(&workspace, "[workspace.dependencies]");
    outside.retain(|name| !name.starts_with("ottla"));
    assert!(outside.contains("rocksdb"));
    assert_eq!(keys(&all, "[dependencies]"), outside, "src/dependencies/Cargo.toml must list every outside crate");
    for (name, manifest) in layers() {
        let is_pinned = keys(&manifest, "[dev-dependencies]").contains("ottla-dependencies");
        assert!(is_pinned, "src/{name}/Cargo.toml lacks ottla-dependencies in [dev-dependencies]");
    }
}
