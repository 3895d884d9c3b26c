//! The first step of a backup: a point-in-time set of hard links to the files, in a subdirectory of each data
//! directory.
//!
//! This step uses only the broker's own disks. The links keep the files until [`super::transfer`] has copied them, so
//! the broker can continue to delete and rewrite its own files, however slow the destination is.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::{FilePrefix, STAGING, entries, prepare, remove_staging};
use crate::dirs::DataDir;
use crate::engine::link_snapshot;
use ottla_base::meta_store::MetaStore;

ottla_base::message_error! {
    /// Why a backup's hard links could not be created.
    pub struct StagingError;
}

/// The hard links of one backup. Dropping it calls [`StagedBackup::release`].
pub struct StagedBackup {
    pub(super) directories: Vec<Arc<DataDir>>,
    /// The oldest first, because the broker is likely to delete those first.
    pub(super) files: Vec<StagedFile>,
    /// Relative to the backup; parents come before their children.
    pub(super) folders: Vec<PathBuf>,
    pub(super) is_cancelled: Arc<AtomicBool>,
    /// The bytes of deleted batches in each directory when the backup began.
    dead_bytes: Vec<u64>,
}

/// One file of a backup.
#[derive(Clone)]
pub(super) struct StagedFile {
    pub link: FilePrefix,
    /// Relative to the backup.
    pub name: PathBuf,
    /// The broker is still appending to the file after this prefix, so the backup must not hard-link it.
    pub is_growing: bool,
    modified_s: i64,
}

impl StagedBackup {
    /// Links the records, and then the metadata, which is therefore never older. Blocking.
    pub fn create(directories: &[Arc<DataDir>], metadata: &dyn MetaStore) -> Result<StagedBackup, StagingError> {
        let mut staged = StagedBackup {
            directories: directories.to_vec(),
            files: Vec::new(),
            folders: Vec::new(),
            is_cancelled: Arc::default(),
            dead_bytes: directories.iter().map(|directory| directory.engine().figures().dead_bytes).collect(),
        };
        let failed = |folder: &Path, error: io::Error| format!("{}: {error}", folder.display());
        let folders: Vec<_> = directories.iter().map(|directory| directory.path.join(STAGING)).collect();
        let pairs = || directories.iter().zip(&folders);
        for (directory, folder) in pairs() {
            remove_staging(&directory.path);
            prepare(folder).and_then(|()| check_links(directory, folder)).map_err(|error| failed(folder, error))?;
        }
        let engines: Vec<_> = pairs().map(|(directory, folder)| (directory.engine(), folder.join("records"))).collect();
        let growing = link_snapshot(&engines).map_err(|failure| failure.0)?;
        pairs().try_for_each(|(directory, folder)| directory.back_up_identity(folder))?;
        if let Some(first) = folders.first() {
            metadata.back_up(&first.join("metadata")).map_err(|error| failed(first, error))?;
        }
        for (number, folder) in (1..).zip(&folders) {
            staged
                .add_directory(folder, PathBuf::from(format!("{number}")), &growing)
                .map_err(|e| failed(folder, e))?;
        }
        staged.files.sort_by_key(|file| file.modified_s);
        Ok(staged)
    }

    /// Returns a data directory that is running out of space while the links retain batches that it has deleted.
    /// Blocking.
    pub fn low_space_directory(&self) -> Option<&Path> {
        let is_endangered = |(directory, dead_bytes): &(&Arc<DataDir>, &u64)| {
            let file_bytes = directory.engine().file_bytes();
            let low_bytes = 2 * (directory.reserve().bytes() + file_bytes);
            directory.space().is_some_and(|space| space.usable_bytes < low_bytes)
                && self.retained_bytes(directory, **dead_bytes) >= file_bytes / 2
        };
        self.directories.iter().zip(&self.dead_bytes).find(is_endangered).map(|(it, _)| it.path.as_path())
    }

    /// Deletes the links that are left, and cancels their transfer. Only the first call has an effect. Blocking.
    pub fn release(&self) {
        if !self.is_cancelled.swap(true, Ordering::AcqRel) {
            self.directories.iter().for_each(|directory| remove_staging(&directory.path));
        }
    }

    /// The space that the links keep from being freed: that of deleted files, and that of newly deleted batches in
    /// files that are not rewritten because of their links.
    fn retained_bytes(&self, directory: &DataDir, dead_bytes_before: u64) -> u64 {
        let folder = directory.path.join(STAGING).join("records");
        let mut deleted_bytes = 0;
        let mut linked_bytes = 0;
        for link in self.files.iter().map(|file| &file.link).filter(|link| link.path.starts_with(&folder)) {
            match fs::metadata(&link.path).map(|found| found.nlink()) {
                Ok(1) => deleted_bytes += link.bytes,
                Ok(_) => linked_bytes += link.bytes,
                Err(_) => {}
            }
        }
        deleted_bytes + directory.engine().figures().dead_bytes.saturating_sub(dead_bytes_before).min(linked_bytes)
    }

    fn add_directory(&mut self, folder: &Path, name: PathBuf, growing: &[FilePrefix]) -> io::Result<()> {
        self.folders.push(name.clone());
        for path in entries(folder)? {
            let name = name.join(path.file_name().unwrap_or_default());
            let metadata = fs::metadata(&path)?;
            if metadata.is_dir() {
                self.add_directory(&path, name, growing)?;
                continue;
            }
            let prefix = growing.iter().find(|prefix| prefix.path == path);
            let link = FilePrefix { path, bytes: prefix.map_or(metadata.len(), |prefix| prefix.bytes) };
            self.files.push(StagedFile { link, name, is_growing: prefix.is_some(), modified_s: metadata.mtime() });
        }
        Ok(())
    }
}

impl Drop for StagedBackup {
    fn drop(&mut self) {
        self.release();
    }
}

/// On a file system without hard links, the files are copied into `folder`. Fails if they would not fit.
fn check_links(directory: &DataDir, folder: &Path) -> io::Result<()> {
    let [file, link] = ["probe", "probe-link"].map(|name| folder.join(name));
    fs::write(&file, [])?;
    let has_links = fs::hard_link(&file, &link).and_then(|()| fs::remove_file(&link)).is_ok();
    fs::remove_file(&file)?;
    let Some(space) = directory.space().filter(|_| !has_links) else { return Ok(()) };
    if directory_bytes(&directory.path.join("records")) + 2 * directory.reserve().bytes() <= space.usable_bytes {
        return Ok(());
    }
    Err(io::Error::other("this file system has no hard links, and no space for a temporary copy of the data directory"))
}

/// The total size of the files under `path`. This is an estimate, because the files are changing.
fn directory_bytes(path: &Path) -> u64 {
    match entries(path) {
        Ok(paths) => paths.iter().map(|path| directory_bytes(path)).sum(),
        Err(_) => fs::metadata(path).map_or(0, |found| found.len()),
    }
}
