//! The portable implementation of `system`, using only calls that both macOS and Linux have. Where macOS lacks
//! something, the function's documentation says what the broker does without it.

use std::collections::BTreeSet;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::ops::Range;
use std::os::fd::AsFd;
use std::path::Path;

use memmap2::MmapMut;
use ottla_page_cache::CachedPages;
use parking_lot::Mutex;
use tokio::net::TcpStream;

use super::figures::{DiskIoStats, MemoryLimit, VolumeSpace};
use super::port::{ReservedPort, bind_free_port};

/// The directory with one entry for each open file of this process.
pub(super) const DESCRIPTORS: &str = "/dev/fd";
/// `OPEN_MAX` on macOS. The hard limit on open files there is "unlimited", which `setrlimit` may reject as a soft
/// limit.
pub(super) const OPEN_FILES_MAX: u64 = 10_240;

/// No flag: each write is sent at once.
pub(crate) const MSG_MORE_FLAG: i32 = 0;

/// The limit of macOS, which is lower than that of Linux.
const SOCKET_PATH_BYTES_MAX: usize = 103;

/// There is no direct I/O: all files go through the page cache.
pub fn open_direct(_options: &OpenOptions, _path: &Path, _block_bytes: usize) -> io::Result<Option<File>> {
    Ok(None)
}

/// Does nothing: macOS has no call that evicts a file from the page cache.
pub fn forget_cached(_file: &File) -> io::Result<()> {
    Ok(())
}

/// Unknown, so every fetch reads and verifies its batches.
pub fn cached_pages(_file: &File, _bytes: u64) -> Option<CachedPages> {
    None
}

/// Does nothing: the read-ahead keeps its size.
pub fn advise_sequential(_file: &File) {}

/// Does nothing: ranges are read one after the other.
pub fn prefetch(_file: &File, _range: Range<u64>) {}

/// The space of the file system that holds `path`; `None` if it does not report it.
pub fn volume_space(path: &Path) -> Option<VolumeSpace> {
    // On macOS `statvfs` counts blocks in 32 bits, and `statfs` in 64.
    let volume = rustix::fs::statfs(path).ok()?;
    let bytes = |blocks: u64| blocks.saturating_mul(volume.f_bsize as u64);
    Some(VolumeSpace { total_bytes: bytes(volume.f_blocks), usable_bytes: bytes(volume.f_bavail) })
}

/// Does nothing: the memory has pages of the usual size.
pub fn advise_huge_pages(_memory: &MmapMut) {}

/// Unknown, so a broker that was killed cannot prove that its previous process has exited (docs/decisions/0017).
pub fn boot_id() -> Option<String> {
    None
}

/// Unknown, so the broker divides `ottla.memory.bytes`, or else an assumed limit.
pub fn memory_limit() -> Option<MemoryLimit> {
    None
}

/// Unknown: `getrusage` reports only the peak.
pub fn resident_bytes() -> Option<u64> {
    None
}

/// Unknown: on macOS `getrusage` counts operations, not bytes.
pub fn disk_io_stats() -> Option<DiskIoStats> {
    None
}

/// Finds a free port that this function has not returned before. Another process may take it, because on macOS a socket
/// that held the port would also block our own listener.
pub fn reserve_port() -> io::Result<ReservedPort> {
    static ALLOCATED_PORTS: Mutex<BTreeSet<u16>> = Mutex::new(BTreeSet::new());
    // While these stay bound, the system has to choose other ports.
    let mut repeated = Vec::new();
    loop {
        let (socket, port) = bind_free_port()?;
        if ALLOCATED_PORTS.lock().insert(port) {
            return Ok(ReservedPort { port, _socket: None });
        }
        repeated.push(socket);
    }
}

/// Does nothing: `nice` would lower the priority of the whole process.
pub(crate) fn lower_thread_priority() {}

/// Unsupported, so a reader is woken for every segment.
pub(crate) fn set_low_water_mark(_stream: &impl AsFd, _bytes: usize) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Does nothing: the socket buffers as much as its send buffer holds.
pub(crate) fn limit_unsent_bytes(_stream: &TcpStream, _bytes: u32) {}

/// Does nothing: the congestion control cannot be selected.
pub(crate) fn disable_pacing(_stream: &TcpStream) {}

/// Calls `open` with a path to the socket `path` that fits into a socket address. A path that is too long is shortened
/// by a symbolic link to its directory, which exists only during the call.
pub(crate) fn with_short_path<T>(path: &Path, open: impl FnOnce(&Path) -> io::Result<T>) -> io::Result<T> {
    match (path.parent(), path.file_name()) {
        (Some(folder), Some(name)) if path.as_os_str().len() > SOCKET_PATH_BYTES_MAX => {
            // TMPDIR may be what made the path long. In /tmp no other user can replace the link.
            let link = Path::new("/tmp").join(format!("ottla-link-{}", uuid::Uuid::new_v4().simple()));
            std::os::unix::fs::symlink(std::path::absolute(folder)?, &link)?;
            let opened = open(&link.join(name));
            fs::remove_file(&link).and(opened)
        }
        _ => open(path),
    }
}
