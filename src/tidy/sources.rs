//! The source files and the pages, as the tests of the tree read them.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

/// Texts by their paths from the top of the repository.
pub type SourceFiles = BTreeMap<String, String>;

/// The top of the repository.
pub fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("this crate is src/tidy").to_owned()
}

/// Every Rust file under `src`.
pub fn sources() -> SourceFiles {
    let files = below("src", "rs");
    assert!(files.len() > 50, "the source tree was not found");
    files
}

/// Every page that people read.
pub fn pages() -> SourceFiles {
    let mut pages = below("docs", "md");
    for name in ["README.md", "CONTRIBUTING.md", "compat-tests/README.md"] {
        pages.insert(name.to_owned(), fs::read_to_string(root().join(name)).unwrap());
    }
    pages
}

pub(crate) fn below(folder: &str, extension: &str) -> SourceFiles {
    let mut files = BTreeMap::new();
    let mut folders = vec![root().join(folder)];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|found| found == extension) {
                let name = path.strip_prefix(root()).unwrap().to_string_lossy().into_owned();
                files.insert(name, fs::read_to_string(path).unwrap());
            }
        }
    }
    files
}
