//! `ottla restore`: recreates data directories from a backup.
//!
//! Invariants: the backup is never changed, and shares no file with the restored directories. A directory is marked as
//! unfinished from its first write to its last. No broker starts on it, and the next restore replaces what it holds.

use std::fs::{self, File, TryLockError};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicU64;

use super::directory::{IGNORED_ENTRIES, directories, remove};
use super::verify::verify_unlocked;
use crate::error::OfflineError;
use ottla_storage::backups::{self, Manifest};
use ottla_storage::dirs::RESTORED;
use ottla_storage::findings::Severity;
use ottla_storage::survey::UNFINISHED_RESTORE;

const IDENTITY: &str = "meta.properties";

/// Restores the backup in `folder` to `targets`: one for each of its directories, each new, empty or unfinished.
/// Fails if a checksum of the backup is wrong.
pub fn restore(folder: &Path, targets: &[PathBuf]) -> Result<Manifest, String> {
    check_restore(folder, targets)?;
    verify_backup(folder, &AtomicU64::default())?;
    Ok(restore_unverified(folder, targets)?)
}

/// Checks that the backup has all its files, and that it can be restored to `targets`.
pub fn check_restore(folder: &Path, targets: &[PathBuf]) -> Result<Manifest, OfflineError> {
    let shown = folder.display();
    let manifest = Manifest::read(folder)?;
    let manifest = manifest.ok_or_else(|| format!("{shown}: not a backup ({} is missing)", backups::MANIFEST))?;
    if let Some(missing) = manifest.missing(folder) {
        return Err(format!("{shown}: the backup is incomplete: {missing}").into());
    }
    if manifest.directories.len() != targets.len() {
        let wanted: Vec<String> = manifest.directories.iter().map(|path| path.display().to_string()).collect();
        let held = wanted.len();
        let given = targets.len();
        return Err(format!(
            "the backup contains {held} data directories ({}), but you specified {given}. Specify one target directory \
             for each directory in the backup",
            wanted.join(", ")
        )
        .into());
    }
    for (source, target) in manifest.folders(folder).zip(targets) {
        report_orphans(&source, target).map_err(|error| failed(target, error))?;
    }
    Ok(manifest)
}

/// Fails if the backup is damaged; no keys are needed. Adds to `read_bytes` as it reads, and reads records twice.
pub fn verify_backup(folder: &Path, read_bytes: &AtomicU64) -> Result<(), OfflineError> {
    // Without locks, so that several restores can read one backup.
    let report = verify_unlocked(&directories(&[folder.to_owned()])?, None, read_bytes)?;
    match report.findings.iter().find(|finding| finding.severity == Severity::Damage) {
        None => Ok(()),
        Some(damage) => Err(format!(
            "{}: the backup is damaged, so nothing was restored: {damage}. Run `ottla verify` on it to list all \
             damage. Restore another backup, or use --allow-damage to restore this one anyway",
            folder.display()
        )
        .into()),
    }
}

/// As [`restore`], for a backup that was verified before, or whose damage is accepted.
pub fn restore_unverified(folder: &Path, targets: &[PathBuf]) -> Result<Manifest, OfflineError> {
    // Every directory is checked before one is marked.
    let manifest = check_restore(folder, targets)?;
    let pairs: Vec<(PathBuf, &PathBuf)> = manifest.folders(folder).zip(targets).collect();
    let marks = pairs.iter().map(|(source, target)| take(source, target).map_err(|error| failed(target, error)));
    let _locked_marks = marks.collect::<Result<Vec<File>, String>>()?;
    for (source, target) in &pairs {
        put_back(source, target).map_err(|error| failed(target, error))?;
    }
    // Nothing slow happens between the removals, because a restore that is interrupted here needs empty directories
    // again.
    for target in targets {
        fs::remove_file(target.join(UNFINISHED_RESTORE)).map_err(|error| failed(target, error))?;
    }
    for target in targets {
        File::open(target).and_then(|directory| directory.sync_all()).map_err(|error| failed(target, error))?;
    }
    Ok(manifest)
}

/// True if this process sees a backup in `folder`.
pub fn is_backup(folder: &Path) -> bool {
    folder.join(backups::MANIFEST).exists()
}

/// The approximate size of the files below `folders`, which may be changing.
pub fn stored_bytes(folders: &[impl AsRef<Path>]) -> u64 {
    folders.iter().map(|folder| tree_size_bytes(folder.as_ref(), u64::MAX)).sum()
}

/// As [`stored_bytes`], without hard-linked files.
pub fn own_bytes(folder: &Path) -> u64 {
    tree_size_bytes(folder, 1)
}

fn tree_size_bytes(folder: &Path, names_max: u64) -> u64 {
    let bytes = |entry: fs::DirEntry| match entry.metadata() {
        _ if entry.file_name() == backups::STAGING => 0,
        Ok(found) if found.is_dir() => tree_size_bytes(&entry.path(), names_max),
        Ok(found) if found.nlink() <= names_max => found.len(),
        _ => 0,
    };
    fs::read_dir(folder).into_iter().flatten().flatten().map(bytes).sum()
}

fn failed(target: &Path, error: io::Error) -> String {
    format!("{}: {error}", target.display())
}

/// What an interrupted restore of `source` has left in `target`. Fails if the directory has anything else.
fn report_orphans(source: &Path, target: &Path) -> io::Result<Vec<PathBuf>> {
    if !target.join(UNFINISHED_RESTORE).exists() {
        return backups::prepare(target).map(|()| Vec::new());
    }
    let mut found = Vec::new();
    for entry in fs::read_dir(target)? {
        let name = entry?.file_name();
        let is_copy = match name.to_str() {
            Some(name) if name == UNFINISHED_RESTORE || IGNORED_ENTRIES.contains(&name) => continue,
            // A different identity belongs to a broker that predates the marker and has run here since.
            Some(IDENTITY) => fs::read(source.join(IDENTITY))?.starts_with(&fs::read(target.join(IDENTITY))?),
            _ => name == RESTORED || source.join(&name).exists(),
        };
        if !is_copy {
            let name = name.display();
            return Err(io::Error::other(format!("is not empty: {name} does not belong to the unfinished restore")));
        }
        found.push(target.join(name));
    }
    Ok(found)
}

/// Marks and empties `target`. The mark is locked for as long as the returned file is open.
fn take(source: &Path, target: &Path) -> io::Result<File> {
    let path = target.join(UNFINISHED_RESTORE);
    let mark = match File::options().write(true).open(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            backups::prepare(target)?;
            File::create_new(&path)?
        }
        opened => opened?,
    };
    match mark.try_lock() {
        // A restore that has just finished has deleted the mark.
        Ok(()) if path.exists() => {}
        Ok(()) | Err(TryLockError::WouldBlock) => {
            return Err(io::Error::other("is in use by another restore, or is specified twice"));
        }
        Err(TryLockError::Error(error)) => return Err(error),
    }
    mark.sync_all()?;
    File::open(target)?.sync_all()?;
    for old in report_orphans(source, target)? {
        remove(&old)?;
    }
    Ok(mark)
}

fn put_back(source: &Path, target: &Path) -> io::Result<()> {
    copy_tree(source, target, &|name| name != IDENTITY)?;
    // Records acknowledged since the backup are missing, so the broker must not claim a clean shutdown.
    fs::write(target.join(RESTORED), [])?;
    backups::restrict_and_sync(target)?;
    fs::copy(source.join(IDENTITY), target.join(IDENTITY))?;
    backups::restrict_and_sync(target).map(drop)
}

fn copy_tree(source: &Path, target: &Path, wanted: &dyn Fn(&str) -> bool) -> io::Result<()> {
    for entry in fs::read_dir(source)? {
        let entry = entry?;
        let from = entry.path();
        let to = target.join(entry.file_name());
        if from.is_dir() {
            backups::prepare(&to)?;
            copy_tree(&from, &to, &|_| true)?;
        } else if entry.file_name().to_str().is_some_and(wanted) {
            backups::copy_with_mtime(&from, &to)?;
        }
    }
    Ok(())
}
