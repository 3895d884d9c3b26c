//! The file operations of the engine. They run on the kernel's file system, or on a simulated disk.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::sync::Arc;

use ottla_base::system;

/// The alignment of direct I/O, in bytes. Files are padded to it, so it is part of their format and the same on every
/// machine. Where a file system needs a larger alignment, files go through the page cache.
pub(super) const BLOCK: usize = 4096;

/// How a file is opened.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum OpenMode {
    /// For reading through the page cache.
    Cached,
    /// For reading; with direct I/O if the flag is set and the file system supports it.
    Read(bool),
    /// Like `Read`, but also for writing. Creates the file if it is missing.
    Write(bool),
}

/// A file system. Creating, renaming or removing a file survives a power failure only after [`Disk::sync_folder`].
pub(super) trait Disk: Send + Sync {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>>;
    /// Lists the file names in a directory, in no particular order.
    fn list(&self, folder: &Path) -> io::Result<Vec<String>>;
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    fn remove(&self, path: &Path) -> io::Result<()>;
    fn sync_folder(&self, folder: &Path) -> io::Result<()>;
}

/// An open file, read-only by default. Written bytes survive a power failure only after [`DiskFile::sync`].
pub(super) trait DiskFile: Send + Sync {
    /// Fills `buffer` from byte `at`. Returns the bytes read, fewer at the end of the file.
    fn read(&self, buffer: &mut [u8], at: u64) -> io::Result<usize>;
    fn length(&self) -> io::Result<u64>;

    fn write(&self, _bytes: &[u8], _at: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn set_length(&self, _length: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn sync(&self) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// True if the file has more than one name, as when a backup has a hard link to it.
    fn is_linked(&self) -> io::Result<bool> {
        Ok(false)
    }

    /// The underlying operating system file; `None` on a simulated disk.
    fn kernel_file(&self) -> Option<&File> {
        None
    }

    /// Evicts the file from the page cache.
    fn forget_cached(&self) -> io::Result<()> {
        Ok(())
    }

    /// Like [`DiskFile::read`], but reaching the end of the file is an error.
    fn read_exact(&self, buffer: &mut [u8], at: u64) -> io::Result<()> {
        if self.read(buffer, at)? < buffer.len() { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(()) }
    }

    fn read_vec(&self, at: u64, length: usize) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; length];
        self.read_exact(&mut bytes, at).map(|()| bytes)
    }
}

/// The kernel's file system.
pub(super) struct KernelDisk;

impl Disk for KernelDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        let mut options = OpenOptions::new();
        let is_written = matches!(mode, OpenMode::Write(_));
        options.read(true).write(is_written).create(is_written).truncate(false);
        if matches!(mode, OpenMode::Read(true) | OpenMode::Write(true))
            && let Some(file) = system::open_direct(&options, path, BLOCK)?
        {
            return Ok(Arc::new(file));
        }
        Ok(Arc::new(options.open(path)?))
    }

    fn list(&self, folder: &Path) -> io::Result<Vec<String>> {
        fs::read_dir(folder)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn sync_folder(&self, folder: &Path) -> io::Result<()> {
        File::open(folder)?.sync_all()
    }
}

impl DiskFile for File {
    fn read(&self, buffer: &mut [u8], at: u64) -> io::Result<usize> {
        let mut filled = 0;
        while filled < buffer.len() {
            match self.read_at(&mut buffer[filled..], at + filled as u64) {
                Ok(0) => break,
                // Only the end of the file causes such a short read, and direct I/O could not continue from there.
                Ok(count) if !(at + (filled + count) as u64).is_multiple_of(BLOCK as u64) => return Ok(filled + count),
                Ok(count) => filled += count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(filled)
    }

    fn write(&self, bytes: &[u8], at: u64) -> io::Result<()> {
        self.write_all_at(bytes, at)
    }

    fn length(&self) -> io::Result<u64> {
        Ok(self.metadata()?.len())
    }

    fn set_length(&self, length: u64) -> io::Result<()> {
        self.set_len(length)
    }

    fn sync(&self) -> io::Result<()> {
        self.sync_data()
    }

    fn is_linked(&self) -> io::Result<bool> {
        Ok(self.metadata()?.nlink() > 1)
    }

    fn kernel_file(&self) -> Option<&File> {
        Some(self)
    }

    fn forget_cached(&self) -> io::Result<()> {
        system::forget_cached(self)
    }
}

/// Converts a "file not found" error into `None`.
pub(super) fn ignore_not_found<T>(outcome: io::Result<T>) -> io::Result<Option<T>> {
    match outcome {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        outcome => outcome.map(Some),
    }
}
