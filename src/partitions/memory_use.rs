//! The memory that the data directories use, for metrics.

use super::log_dirs::LogDirs;

/// Sums over the open data directories.
#[derive(Clone, Copy, Debug)]
pub struct DirectoryMemory {
    pub directories: usize,
    /// Writes that wait for the disk.
    pub queued_bytes: usize,
    pub tail_cache_bytes: usize,
    /// Always 0: the kernel caches what is read.
    pub read_cache_bytes: usize,
}

impl LogDirs {
    /// The memory in use now.
    pub fn memory(&self) -> DirectoryMemory {
        DirectoryMemory {
            directories: self.open.len(),
            queued_bytes: self.open.iter().map(|directory| directory.engine().queued_bytes()).sum(),
            read_cache_bytes: 0,
            tail_cache_bytes: self.open.iter().map(|directory| directory.tail_bytes()).sum(),
        }
    }
}
