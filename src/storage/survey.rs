//! A read-only inspection of a directory that is to become a data directory.
//!
//! Invariant: a directory with another program's data is recognised before any file is created in it, because a single
//! Ottla file would keep Apache Kafka from starting on it again.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

/// A file that `ottla import` writes first, and deletes last.
pub const UNFINISHED_IMPORT: &str = "unfinished-import";
/// A file that `ottla restore` writes first, and deletes last.
pub const UNFINISHED_RESTORE: &str = "unfinished-restore";

/// What a directory contains.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Survey {
    /// The directory exists.
    pub exists: bool,
    /// It belongs to a node.
    pub has_identity: bool,
    /// It holds the store of a metadata quorum, or remains of one.
    pub has_metadata: bool,
    /// Records were stored in it.
    pub has_records: bool,
    /// A file that only Apache Kafka writes, if the directory has one and has no Ottla data.
    pub of_kafka: Option<PathBuf>,
}

/// Files that a running Kafka broker keeps in each of its data directories. A directory that was only formatted has
/// none of them.
const KAFKA_FILES: [&str; 4] = [
    "recovery-point-offset-checkpoint",
    "log-start-offset-checkpoint",
    "replication-offset-checkpoint",
    "cleaner-offset-checkpoint",
];

impl Survey {
    /// Inspects the directory `path`, which need not exist.
    pub fn of(path: &Path) -> io::Result<Survey> {
        match fs::metadata(path) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(Survey::default()),
            found => found?,
        };
        let has_metadata = !is_empty(&path.join("metadata"))?;
        let has_records = path.join("records/rows/CURRENT").exists();
        let of_kafka = if has_metadata || has_records { None } else { kafka_file(path)? };
        let has_identity = path.join("meta.properties").exists();
        Ok(Survey { exists: true, has_identity, has_metadata, has_records, of_kafka })
    }
}

fn is_empty(folder: &Path) -> io::Result<bool> {
    match fs::read_dir(folder) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(true),
        entries => Ok(entries?.next().is_none()),
    }
}

fn kafka_file(folder: &Path) -> io::Result<Option<PathBuf>> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let name = entry.file_name();
        let path = entry.path();
        let Some(name) = name.to_str() else { continue };
        if KAFKA_FILES.contains(&name) {
            return Ok(Some(path));
        }
        if is_partition(name) && entry.file_type()?.is_dir() {
            for file in fs::read_dir(&path)? {
                let file = file?.path();
                if is_segment(&file) {
                    return Ok(Some(file));
                }
            }
        }
    }
    Ok(None)
}

/// True for a partition directory name, such as `topic-0`.
fn is_partition(name: &str) -> bool {
    name.rsplit_once('-').is_some_and(|(_, index)| !index.is_empty() && index.bytes().all(|c| c.is_ascii_digit()))
}

/// True for a segment file name, such as `00000000000000000000.log`.
fn is_segment(file: &Path) -> bool {
    let name = file.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    name.strip_suffix(".log").is_some_and(|base| base.len() == 20 && base.bytes().all(|c| c.is_ascii_digit()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_data_of_kafka_is_recognised() {
        let root = tempfile::tempdir().unwrap();
        let survey = || Survey::of(root.path()).unwrap();
        assert_eq!(Survey::of(&root.path().join("none")).unwrap(), Survey::default());
        fs::write(root.path().join("meta.properties"), "version=1\n").unwrap();
        fs::write(root.path().join("bootstrap.checkpoint"), "x").unwrap();
        let empty = Survey { exists: true, has_identity: true, ..Survey::default() };
        assert_eq!(survey(), empty, "formatted by Kafka's tool, never used");
        let partition = root.path().join("__cluster_metadata-0");
        fs::create_dir(&partition).unwrap();
        fs::write(partition.join("00000000000000000000-0000000000.checkpoint"), "x").unwrap();
        assert_eq!(survey(), empty, "formatted with its first voters");
        fs::write(partition.join("00000000000000000000.log"), "x").unwrap();
        assert_eq!(survey().of_kafka, Some(partition.join("00000000000000000000.log")));
        fs::create_dir(root.path().join("metadata")).unwrap();
        fs::write(root.path().join("metadata/CURRENT"), "x").unwrap();
        assert_eq!(survey(), Survey { has_metadata: true, ..empty }, "a broker of ours has run here since");
    }
}
