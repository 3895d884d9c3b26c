//! The second step of a backup: the staged files are linked or copied to the destination.
//!
//! Any call may hang here, so a transfer holds no lock and no reference to a data directory. Invariants: a staged link
//! is deleted as soon as the destination has its file. A transfer that fails deletes what it has written. It never
//! fills the reserve of a data directory.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::staging::{StagedBackup, StagedFile};
use super::{Manifest, close, discard, prepare};
use ottla_base::env::SupervisedProgress;
use ottla_base::phrases::byte_size;
use ottla_base::system;

/// A copy is synced after this many writes, so that the reported progress reflects what has reached the destination.
const UNSYNCED_WRITES_MAX: u32 = 8;

/// The work of moving one [`StagedBackup`] to its destination.
pub struct BackupTransfer {
    destination: PathBuf,
    files: Vec<StagedFile>,
    folders: Vec<PathBuf>,
    /// The path and the reserve of each data directory.
    reserves: Vec<(PathBuf, u64)>,
    is_cancelled: Arc<AtomicBool>,
    progress: SupervisedProgress,
}

impl BackupTransfer {
    /// `destination` must be empty or not exist.
    pub fn new(staged: &StagedBackup, destination: PathBuf, progress: SupervisedProgress) -> BackupTransfer {
        BackupTransfer {
            destination,
            files: staged.files.clone(),
            folders: staged.folders.clone(),
            reserves: staged.directories.iter().map(|it| (it.path.clone(), it.reserve().bytes())).collect(),
            is_cancelled: staged.is_cancelled.clone(),
            progress,
        }
    }

    /// Writes the backup, and returns its complete manifest. Without `own_copies`, files are linked where that is
    /// possible. Blocking.
    pub fn run(self, manifest: Manifest, own_copies: bool) -> io::Result<Manifest> {
        let is_new = !self.destination.exists();
        prepare(&self.destination)?;
        // This fails for all but one of several nodes that were given the same destination.
        fs::create_dir(self.destination.join("1"))?;
        let written = self.write(manifest, own_copies);
        if written.is_err() {
            if let Err(error) = discard(&self.destination, self.reserves.len()) {
                tracing::warn!(to = %self.destination.display(), %error, "cannot delete the files of a failed backup");
            } else if is_new {
                // An empty directory is harmless, and the next attempt accepts it.
                let _ = fs::remove_dir(&self.destination);
            }
        }
        written
    }

    fn write(&self, manifest: Manifest, own_copies: bool) -> io::Result<Manifest> {
        for folder in self.folders.iter().map(|name| self.destination.join(name)) {
            fs::create_dir_all(&folder)?;
            close(&folder)?;
        }
        let mut copied = Vec::new();
        for file in &self.files {
            if !own_copies && !file.is_growing && fs::hard_link(&file.link.path, self.path_of(file)).is_ok() {
                self.release(file)?;
            } else {
                copied.push(file);
            }
        }
        let reserve_bytes = self.reserve_bytes()?;
        let mut left_bytes: u64 = copied.iter().map(|file| file.link.bytes).sum();
        for file in copied {
            // Producers and other programs may use the same disk.
            self.check_space(left_bytes, reserve_bytes)?;
            self.copy(file)?;
            self.release(file)?;
            left_bytes -= file.link.bytes;
        }
        let manifest = manifest.seal(&self.destination)?;
        self.end_step().map(|()| manifest)
    }

    fn copy(&self, file: &StagedFile) -> io::Result<()> {
        let mut writes = 0;
        let mut after_write = |copy: &File| {
            writes += 1;
            if writes % UNSYNCED_WRITES_MAX == 0 {
                copy.sync_data()?;
            }
            self.end_step()
        };
        file.link.copy(&self.path_of(file), &mut after_write)?.sync_all()
    }

    fn release(&self, file: &StagedFile) -> io::Result<()> {
        // After a cancellation, the path may be that of the next backup's link.
        self.end_step()?;
        fs::remove_file(&file.link.path)
    }

    fn end_step(&self) -> io::Result<()> {
        if self.is_cancelled.load(Ordering::Acquire) {
            return Err(io::Error::other("the backup was cancelled"));
        }
        self.progress.advance();
        Ok(())
    }

    /// The space that must stay free at the destination: a little more than the reserve, if a data directory is on the
    /// same file system.
    fn reserve_bytes(&self) -> io::Result<u64> {
        let device = fs::metadata(&self.destination)?.dev();
        let total_bytes = |path: &Path| system::volume_space(path).map(|space| space.total_bytes);
        // The subvolumes of one file system have different devices.
        let is_shared = |path: &Path| {
            fs::metadata(path).is_ok_and(|found| found.dev() == device)
                || total_bytes(path) == total_bytes(&self.destination)
        };
        let reserve = self.reserves.iter().filter(|(path, _)| is_shared(path)).map(|(_, bytes)| *bytes).max();
        Ok(reserve.map_or(0, |bytes| bytes + bytes / 4))
    }

    fn check_space(&self, bytes: u64, reserve_bytes: u64) -> io::Result<()> {
        // Some network file systems report no size.
        let Some(space) = system::volume_space(&self.destination).filter(|it| it.total_bytes > 0) else {
            return Ok(());
        };
        let free_bytes = space.usable_bytes.saturating_sub(reserve_bytes);
        if bytes <= free_bytes {
            return Ok(());
        }
        let remedy = match reserve_bytes {
            0 => ". Free some space, or choose another destination",
            _ => {
                " above the broker's disk reserve. Choose another disk. Files can be hard-linked instead of copied \
                 only without --copy, and within the mount of their data directory"
            }
        };
        let why = format!(
            "not enough space: {} must be copied, but only {} is free",
            byte_size(bytes),
            byte_size(free_bytes)
        );
        Err(io::Error::new(io::ErrorKind::StorageFull, why + remedy))
    }

    fn path_of(&self, file: &StagedFile) -> PathBuf {
        self.destination.join(&file.name)
    }
}
