//! `ottla restore`: recreates data directories from a backup.
//!
//! Invariants: the backup is never changed, and shares no file with the restored directories. A directory gets its
//! `meta.properties` last, so that a broker does not accept the result of an interrupted restore.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use ottla_storage::backups::{self, Manifest};
use ottla_storage::dirs::RESTORED;

/// Restores the backup in `folder` to `targets`: one for each of its directories, each empty or not yet existing.
pub fn restore(folder: &Path, targets: &[PathBuf]) -> Result<Manifest, String> {
    let shown = folder.display();
    let manifest = Manifest::read(folder)?;
    let manifest = manifest.ok_or_else(|| format!("{shown}: not a backup ({} is missing)", backups::MANIFEST))?;
    if let Some(missing) = manifest.missing(folder) {
        return Err(format!("{shown}: the backup is incomplete: {missing}"));
    }
    if manifest.directories.len() != targets.len() {
        let wanted: Vec<String> = manifest.directories.iter().map(|path| path.display().to_string()).collect();
        let (held, given) = (wanted.len(), targets.len());
        return Err(format!(
            "the backup contains {held} data directories ({}), but you specified {given}. Specify one target directory \
             for each directory in the backup",
            wanted.join(", ")
        ));
    }
    for target in targets {
        backups::prepare(target).map_err(|e| format!("{}: {e}", target.display()))?;
    }
    for (source, target) in manifest.folders(folder).zip(targets) {
        put_back(&source, target).map_err(|e| format!("{}: {e}", target.display()))?;
    }
    Ok(manifest)
}

/// True if this process sees a backup in `folder`.
pub fn is_backup(folder: &Path) -> bool {
    folder.join(backups::MANIFEST).exists()
}

/// The approximate size of the files below `folders`, which may be changing.
pub fn stored_bytes(folders: &[impl AsRef<Path>]) -> u64 {
    folders.iter().map(|folder| bytes_below(folder.as_ref(), u64::MAX)).sum()
}

/// As [`stored_bytes`], without hard-linked files.
pub fn own_bytes(folder: &Path) -> u64 {
    bytes_below(folder, 1)
}

fn bytes_below(folder: &Path, names_max: u64) -> u64 {
    let bytes = |entry: fs::DirEntry| match entry.metadata() {
        Ok(found) if found.is_dir() => bytes_below(&entry.path(), names_max),
        Ok(found) if found.nlink() <= names_max => found.len(),
        _ => 0,
    };
    fs::read_dir(folder).into_iter().flatten().flatten().map(bytes).sum()
}

fn put_back(source: &Path, target: &Path) -> io::Result<()> {
    const IDENTITY: &str = "meta.properties";
    copy_tree(source, target, &|name| name != IDENTITY)?;
    // Records acknowledged since the backup are missing, so the broker must not claim a clean shutdown.
    fs::write(target.join(RESTORED), [])?;
    backups::close_and_sync(target)?;
    fs::copy(source.join(IDENTITY), target.join(IDENTITY))?;
    backups::close_and_sync(target).map(drop)
}

fn copy_tree(source: &Path, target: &Path, wanted: &dyn Fn(&str) -> bool) -> io::Result<()> {
    for entry in fs::read_dir(source)? {
        let entry = entry?;
        let (from, to) = (entry.path(), target.join(entry.file_name()));
        if from.is_dir() {
            backups::prepare(&to)?;
            copy_tree(&from, &to, &|_| true)?;
        } else if entry.file_name().to_str().is_some_and(wanted) {
            backups::copy_with_time(&from, &to)?;
        }
    }
    Ok(())
}
