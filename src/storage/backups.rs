//! What a backup is on disk: a folder with one numbered data directory for each of the broker's, and a manifest.
//!
//! Invariants: the manifest is written last, after everything else is on stable storage: a folder without one is no
//! backup. Other users of the machine can read no part of a copy at any time: it holds records and passwords.

use std::fs::{self, File, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use super::dirs::create_durably;
use ottla_base::ids::{Offset, PartitionIndex, TopicIdPartition, WallMillis};

/// Name of the manifest's file.
pub const MANIFEST: &str = "backup.json";

const FORMAT: u32 = 1;

/// The folder that an empty ext4 volume has. Only root may enter it.
const LOST_AND_FOUND: &str = "lost+found";

/// The bits of a mode that say what other users may do.
const OTHERS: u32 = 0o007;

/// What a backup holds.
#[derive(Clone, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Manifest {
    pub format: u32,
    /// The program that made it.
    pub program: String,
    pub cluster_id: String,
    pub node_id: i32,
    /// When it was asked for: everything acknowledged before is in it.
    pub begun_ms: WallMillis,
    /// Where the data directories were, in the order of the folders `1`, `2`, ...
    pub directories: Vec<PathBuf>,
    /// Path and size of every file.
    pub files: Vec<(PathBuf, u64)>,
    /// Topic id, partition and high watermark of the logs whose last records were not committed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub uncommitted: Vec<(String, PartitionIndex, Offset)>,
}

impl Manifest {
    /// The manifest of the backup in `folder`; `None` if it is no backup.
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
            return Err(failed(&format!("format {} is not understood, this program knows {FORMAT}", manifest.format)));
        }
        Ok(Some(manifest))
    }

    /// Its data directories in `folder`.
    pub fn folders(&self, folder: &Path) -> impl Iterator<Item = PathBuf> {
        (1..=self.directories.len()).map(|number| folder.join(number.to_string()))
    }

    /// Where the committed records of a log end, if that may be before its end.
    pub fn committed_end(&self, id: TopicIdPartition) -> Option<Offset> {
        let topic = id.topic.to_string();
        self.uncommitted.iter().find(|log| log.0 == topic && log.1 == id.partition).map(|log| log.2)
    }

    /// What of the files is not there as it was.
    pub fn missing(&self, folder: &Path) -> Option<String> {
        let wrong = |(path, bytes): &&(PathBuf, u64)| !fs::metadata(folder.join(path)).is_ok_and(|m| m.len() == *bytes);
        self.files.iter().find(wrong).map(|(path, bytes)| format!("{} does not have {bytes} bytes", path.display()))
    }

    /// Makes everything in `folder` durable and then writes the manifest, which lists it.
    pub fn seal(mut self, folder: &Path) -> io::Result<Manifest> {
        self.format = FORMAT;
        let files = close_and_sync(folder)?;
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

/// Makes `folder` ready to take a copy: there, empty, and closed to other users.
pub fn prepare(folder: &Path) -> io::Result<()> {
    create_durably(folder)?;
    if !entries(folder)?.is_empty() {
        return Err(io::Error::other("is not empty"));
    }
    match close(folder) {
        // The root of a volume may belong to another user. The folders that a copy creates in it are closed.
        Err(failure) if failure.kind() == io::ErrorKind::PermissionDenied => Ok(()),
        closed => closed,
    }
}

/// Closes every file and folder below `folder` to other users and syncs it; gives path and size of the files, in order.
pub fn close_and_sync(folder: &Path) -> io::Result<Vec<(PathBuf, u64)>> {
    let mut files = Vec::new();
    for path in entries(folder)? {
        close(&path)?;
        if path.is_dir() {
            files.extend(close_and_sync(&path)?);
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

/// A second name for a file that never changes any more, or a copy of it on another file system.
pub fn link_or_copy(from: &Path, to: &Path) -> io::Result<()> {
    match fs::hard_link(from, to) {
        Ok(()) => Ok(()),
        Err(failure) if failure.kind() == io::ErrorKind::NotFound => Err(failure),
        Err(_) => fs::copy(from, to).map(drop),
    }
}

/// Replaces every file below `folder` that has another name elsewhere by a copy of its own.
pub fn own_copies(folder: &Path) -> io::Result<()> {
    for path in entries(folder)? {
        if path.is_dir() {
            own_copies(&path)?;
        } else if fs::metadata(&path)?.nlink() > 1 {
            let copy = path.with_extension("copy");
            fs::copy(&path, &copy)?;
            fs::rename(&copy, &path)?;
        }
    }
    Ok(())
}

/// What is in `folder`, without what its file system has put there.
fn entries(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let mut paths: Vec<PathBuf> = fs::read_dir(folder)?.map(|entry| Ok(entry?.path())).collect::<io::Result<_>>()?;
    paths.retain(|path| !path.ends_with(LOST_AND_FOUND));
    Ok(paths)
}

/// Takes all rights to a file or folder from other users.
fn close(path: &Path) -> io::Result<()> {
    match fs::metadata(path)?.mode() {
        mode if mode & OTHERS == 0 => Ok(()),
        mode => fs::set_permissions(path, Permissions::from_mode(mode & !OTHERS)),
    }
}
