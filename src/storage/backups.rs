//! The on-disk layout of a backup: one numbered subdirectory for each of the broker's data directories, and a manifest.
//!
//! Invariants: the manifest is written last, after everything else is on stable storage, so a directory without one is
//! not a backup. Other users of the machine can never read any part of a copy, since it holds records and passwords.

pub(crate) mod last_backup;
pub mod staging;
pub mod transfer;

use std::fs::{self, File, Permissions};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use memmap2::MmapMut;

use super::durable::create_durably;
use ottla_base::ids::{Offset, PartitionIndex, TopicIdPartition, WallMillis};
use ottla_base::{formats, system};

/// Name of the manifest's file.
pub const MANIFEST: &str = "backup.json";

/// The subdirectory of a data directory that holds the hard links of a running backup.
pub const STAGING: &str = "backup.tmp";

const FORMAT: u32 = formats::BACKUP_1.marker();

/// The directory that an empty ext4 volume contains. Only root may access it.
const LOST_AND_FOUND: &str = "lost+found";

/// The permission bits for other users.
const OTHERS_MODE_BITS: u32 = 0o007;

/// The read size when copying a file, and the minimum alignment of the copy buffer.
const COPY_BYTES: usize = 2 << 20;
const PAGE_BYTES: usize = 4096;

/// The first bytes of a file.
#[derive(Clone, Debug)]
pub(crate) struct FilePrefix {
    pub path: PathBuf,
    pub bytes: u64,
}

/// What a backup holds.
#[derive(Clone, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Manifest {
    pub format: u32,
    /// The Ottla version that created the backup.
    pub program: String,
    pub cluster_id: String,
    pub node_id: i32,
    /// When the backup was requested. It contains everything acknowledged before then.
    pub begun_ms: WallMillis,
    /// The original paths of the data directories, in the order of the subdirectories `1`, `2`, ...
    pub directories: Vec<PathBuf>,
    /// Path and size of every file.
    pub files: Vec<(PathBuf, u64)>,
    /// Topic id, partition and high watermark of the logs whose last records were not committed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub uncommitted: Vec<(String, PartitionIndex, Offset)>,
}

impl Manifest {
    /// Reads the manifest of the backup in `folder`; `None` if the directory has none.
    pub fn read(folder: &Path) -> Result<Option<Manifest>, String> {
        let path = folder.join(MANIFEST);
        let failed = |what: &dyn std::fmt::Display| format!("{}: {what}", path.display());
        let text = match fs::read(&path) {
            Ok(text) => text,
            Err(e) if matches!(e.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => return Ok(None),
            Err(e) => return Err(failed(&e)),
        };
        let manifest: Manifest = serde_json::from_slice(&text).map_err(|e| failed(&e))?;
        if manifest.format != FORMAT {
            return Err(failed(&format!(
                "unsupported backup format {}: this version of Ottla supports format {FORMAT}",
                manifest.format
            )));
        }
        Ok(Some(manifest))
    }

    /// The paths of the backup's data directories in `folder`.
    pub fn folders(&self, folder: &Path) -> impl Iterator<Item = PathBuf> {
        (1..=self.directories.len()).map(|number| folder.join(number.to_string()))
    }

    /// The high watermark of a log at backup time, if the log may have uncommitted records after it.
    pub fn committed_end(&self, id: TopicIdPartition) -> Option<Offset> {
        let topic = id.topic.to_string();
        self.uncommitted.iter().find(|log| log.0 == topic && log.1 == id.partition).map(|log| log.2)
    }

    /// Describes the first listed file that is missing or has the wrong size.
    pub fn missing(&self, folder: &Path) -> Option<String> {
        let wrong = |(path, bytes): &&(PathBuf, u64)| !fs::metadata(folder.join(path)).is_ok_and(|m| m.len() == *bytes);
        self.files.iter().find(wrong).map(|(path, bytes)| {
            format!("{} is missing or does not have the expected size of {bytes} bytes", path.display())
        })
    }

    /// Makes everything in `folder` durable and then writes the manifest, which lists it.
    pub fn seal(mut self, folder: &Path) -> io::Result<Manifest> {
        self.format = FORMAT;
        let files = restrict_and_sync(folder)?;
        let inside = files.into_iter().map(|(path, bytes)| {
            let path = path.strip_prefix(folder).map(Path::to_owned).unwrap_or(path);
            (path, bytes)
        });
        self.files = inside.collect();
        let mut file = File::create(folder.join(MANIFEST))?;
        close(&folder.join(MANIFEST))?;
        file.write_all(&serde_json::to_vec_pretty(&self)?)?;
        file.sync_all()?;
        File::open(folder)?.sync_all()?;
        Ok(self)
    }
}

/// Prepares `folder` for a copy: creates it, checks that it is empty, and denies other users access.
pub fn prepare(folder: &Path) -> io::Result<()> {
    create_durably(folder)?;
    if !entries(folder)?.is_empty() {
        return Err(io::Error::other("is not empty"));
    }
    match close(folder) {
        // The root of a volume may belong to another user. The directories that a copy creates in it still deny access
        // to other users.
        Err(failure) if failure.kind() == io::ErrorKind::PermissionDenied => Ok(()),
        closed => closed,
    }
}

/// True if [`prepare`] would accept `folder`.
pub fn is_unused(folder: &Path) -> bool {
    entries(folder).map_or_else(|error| error.kind() == io::ErrorKind::NotFound, |found| found.is_empty())
}

/// Deletes what a backup of `directories` data directories has written to `folder`, the manifest first.
pub fn discard(folder: &Path, directories: usize) -> io::Result<()> {
    let unless_missing = |removed: io::Result<()>| match removed {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    };
    unless_missing(fs::remove_file(folder.join(MANIFEST)))?;
    (1..=directories).try_for_each(|number| unless_missing(fs::remove_dir_all(folder.join(number.to_string()))))
}

/// Denies other users access to everything below `folder` and syncs it. Returns each file's path and size, sorted.
pub fn restrict_and_sync(folder: &Path) -> io::Result<Vec<(PathBuf, u64)>> {
    sync_files(folder, close)
}

/// Calls `visit` for everything below `folder` and then syncs it. Returns each file's path and size, sorted.
pub(crate) fn sync_files(folder: &Path, visit: fn(&Path) -> io::Result<()>) -> io::Result<Vec<(PathBuf, u64)>> {
    let mut files = Vec::new();
    for path in entries(folder)? {
        visit(&path)?;
        if path.is_dir() {
            files.extend(sync_files(&path, visit)?);
        } else {
            let file = File::open(&path)?;
            file.sync_all()?;
            files.push((path, file.metadata()?.len()));
        }
    }
    File::open(folder)?.sync_all()?;
    files.sort();
    Ok(files)
}

/// Hard-links an immutable file, or copies it if that fails, as it does across file systems.
pub fn link_or_copy(from: &Path, to: &Path) -> io::Result<()> {
    match fs::hard_link(from, to) {
        Ok(()) => Ok(()),
        Err(failure) if failure.kind() == io::ErrorKind::NotFound => Err(failure),
        Err(_) => copy_with_mtime(from, to),
    }
}

/// Replaces every hard-linked file below `folder` by an independent copy.
pub fn own_copies(folder: &Path) -> io::Result<()> {
    for path in entries(folder)? {
        if path.is_dir() {
            own_copies(&path)?;
        } else if fs::metadata(&path)?.nlink() > 1 {
            FilePrefix { bytes: fs::metadata(&path)?.len(), path }.replace_by_copy()?;
        }
    }
    Ok(())
}

/// Copies a file and preserves its modification time, which an index rebuild uses to find the newer of two copies of a
/// batch.
pub fn copy_with_mtime(from: &Path, to: &Path) -> io::Result<()> {
    FilePrefix { path: from.to_owned(), bytes: fs::metadata(from)?.len() }.copy(to, &mut |_| Ok(())).map(drop)
}

/// Deletes the links of a backup from a data directory.
pub(crate) fn remove_staging(directory: &Path) {
    let path = directory.join(STAGING);
    match fs::remove_dir_all(&path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            tracing::warn!(path = %path.display(), %error, "cannot delete the temporary files of a backup");
        }
        _ => {}
    }
}

impl FilePrefix {
    /// Creates the file as a hard link to `from`, or as a copy of these bytes if the file system has no links.
    pub(crate) fn link_or_copy_from(&self, from: &Path) -> io::Result<()> {
        let source = FilePrefix { path: from.to_owned(), bytes: self.bytes };
        fs::hard_link(from, &self.path).or_else(|_| source.copy(&self.path, &mut |_| Ok(())).map(drop))
    }

    /// Replaces the file with an independent copy of this prefix.
    pub(crate) fn replace_by_copy(&self) -> io::Result<()> {
        let copy = self.path.with_extension("copy");
        self.copy(&copy, &mut |_| Ok(()))?;
        fs::rename(&copy, &self.path)
    }

    /// Copies the bytes as they are on the device, without changing the page cache, because a broker may trust its
    /// cached pages. `after_write` is called with the copy after each write. Returns the copy, which has the file's
    /// mode and modification time.
    fn copy(&self, to: &Path, after_write: &mut dyn FnMut(&File) -> io::Result<()>) -> io::Result<File> {
        let direct = system::open_direct(File::options().read(true), &self.path, PAGE_BYTES)?;
        let mut source = direct.map_or_else(|| File::open(&self.path), Ok)?;
        let metadata = source.metadata()?;
        let mut copy = File::options().write(true).create(true).truncate(true).mode(metadata.mode()).open(to)?;
        copy.set_permissions(metadata.permissions())?;
        let mut buffer = MmapMut::map_anon(COPY_BYTES)?;
        system::advise_huge_pages(&buffer);
        let mut left = self.bytes;
        while left > 0 {
            let count = left.min(source.read(&mut buffer)? as u64);
            if count == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            copy.write_all(&buffer[..count as usize])?;
            left -= count;
            after_write(&copy)?;
        }
        // Some network file systems cannot set times, and the copy is complete without them.
        let _ = copy.set_modified(metadata.modified()?);
        Ok(copy)
    }
}

/// The entries of `folder`, except `lost+found`.
fn entries(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let mut paths: Vec<PathBuf> = fs::read_dir(folder)?.map(|entry| Ok(entry?.path())).collect::<io::Result<_>>()?;
    paths.retain(|path| !path.ends_with(LOST_AND_FOUND));
    Ok(paths)
}

/// Removes all permissions of other users from a file or directory.
fn close(path: &Path) -> io::Result<()> {
    match fs::metadata(path)?.mode() {
        mode if mode & OTHERS_MODE_BITS == 0 => Ok(()),
        mode => fs::set_permissions(path, Permissions::from_mode(mode & !OTHERS_MODE_BITS)),
    }
}
