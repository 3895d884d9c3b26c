//! A file that is read in aligned windows, so that any position can be read with direct I/O.

use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use super::direct::{self, block_start};
use super::disk::{Disk, DiskFile, KernelDisk, OpenMode};

/// The size of one read.
const WINDOW_BYTES: u64 = 256 << 10;

/// Reads one window, given its position and length.
type ReadWindow = dyn Fn(u64, usize) -> io::Result<Bytes> + Send + Sync;

pub(super) struct WindowedFile {
    length: u64,
    window: Mutex<(u64, Bytes)>,
    read_window: Box<ReadWindow>,
}

impl WindowedFile {
    pub(super) fn new(length: u64, read_window: Box<ReadWindow>) -> WindowedFile {
        WindowedFile { length, window: Mutex::default(), read_window }
    }

    /// Opens a file that is read from the device without changing the page cache, because a broker may trust the cached
    /// pages of this file or of a hard link to it.
    pub(super) fn on_device(path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let file = KernelDisk.open(path, OpenMode::Read(true))?;
        Ok(Arc::new(WindowedFile::new(
            file.length()?,
            Box::new(move |at, bytes| direct::read_exact(&*file, at, bytes)),
        )))
    }
}

impl DiskFile for WindowedFile {
    fn read(&self, buffer: &mut [u8], at: u64) -> io::Result<usize> {
        let (start, window) = &mut *self.window.lock();
        let count = self.length.saturating_sub(at).min(buffer.len() as u64) as usize;
        let mut filled = 0;
        while filled < count {
            let next = at + filled as u64;
            if !(*start..*start + window.len() as u64).contains(&next) {
                let from = block_start(next);
                *window = (self.read_window)(from, WINDOW_BYTES.min(self.length - from) as usize)?;
                *start = from;
            }
            let available = &window[(next - *start) as usize..];
            let part = available.len().min(count - filled);
            buffer[filled..filled + part].copy_from_slice(&available[..part]);
            filled += part;
        }
        Ok(count)
    }

    fn length(&self) -> io::Result<u64> {
        Ok(self.length)
    }
}
