//! The Linux implementation of `system`: direct I/O, huge pages, socket options, and statistics from `/proc` and
//! cgroups.

mod memory;

use std::fs::{self, File, OpenOptions};
use std::io;
use std::num::NonZeroU64;
use std::ops::Range;
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::sync::LazyLock;

use memmap2::MmapMut;
use nix::sys::socket::{setsockopt, sockopt};
use ottla_page_cache::CachedPages;
use rustix::fs::{Advice, AtFlags, StatxFlags, fadvise, statx};
use rustix::param::page_size;
use socket2::SockRef;
use tokio::net::TcpStream;

use super::figures::{DiskIoStats, VolumeSpace};
use super::port::{ReservedPort, bind_free_port};

pub use memory::memory_limit;

/// The directory with one entry for each open file of this process.
pub(super) const DESCRIPTORS: &str = "/proc/self/fd";
/// The soft limit of open files may be as high as the hard one.
pub(super) const OPEN_FILES_MAX: u64 = u64::MAX;

/// The flag that lets a socket combine a short write with the next one.
pub(crate) const MSG_MORE_FLAG: i32 = libc::MSG_MORE;

const SOCKET_PATH_BYTES_MAX: usize = 107;

/// Older kernels may never wake a reader whose mark was lowered, or whose mark is unreachable for lack of memory.
const LOW_WATER_MARK_SINCE: (u32, u32) = (5, 12);

static HAS_LOW_WATER_MARK: LazyLock<bool> = LazyLock::new(|| {
    let release = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    kernel_version(&release).is_some_and(|version| version >= LOW_WATER_MARK_SINCE)
});

#[derive(Clone, Copy)]
struct ReceiveLowWaterMark;
nix::setsockopt_impl!(ReceiveLowWaterMark, libc::SOL_SOCKET, libc::SO_RCVLOWAT, usize, sockopt::SetUsize);

/// Opens `path` for direct I/O whose offsets, lengths and addresses are multiples of `block_bytes`. `None` if the file
/// system has no direct I/O, such as an older tmpfs, or needs larger units.
pub fn open_direct(options: &OpenOptions, path: &Path, block_bytes: usize) -> io::Result<Option<File>> {
    match options.clone().custom_flags(libc::O_DIRECT).open(path) {
        Err(error) if error.raw_os_error() == Some(libc::EINVAL) => Ok(None),
        opened => {
            Ok(Some(opened?).filter(|file| supports_block_size(direct_alignment(file), page_size(), block_bytes)))
        }
    }
}

/// Evicts `file` from the page cache, so that it is next read from disk. After a failed write the page cache may hold
/// pages that are marked clean but never reached the disk.
pub fn forget_cached(file: &File) -> io::Result<()> {
    Ok(fadvise(file, 0, None, Advice::DontNeed)?)
}

/// Which of the first `bytes` of `file` are in the page cache; `None` if the kernel does not report it.
pub fn cached_pages(file: &File, bytes: u64) -> Option<CachedPages> {
    CachedPages::of(file, bytes)
}

/// Doubles the kernel's read-ahead for `file`.
pub fn advise_sequential(file: &File) {
    let _ = fadvise(file, 0, None, Advice::Sequential);
}

/// Starts reading `range` into the page cache. The read that needs it reports any error.
pub fn prefetch(file: &File, range: Range<u64>) {
    if let Some(length) = NonZeroU64::new(range.end.saturating_sub(range.start)) {
        let _ = fadvise(file, range.start, Some(length), Advice::WillNeed);
    }
}

/// The space of the file system that holds `path`; `None` if it does not report it.
pub fn volume_space(path: &Path) -> Option<VolumeSpace> {
    let volume = rustix::fs::statvfs(path).ok()?;
    let bytes = |blocks: u64| blocks.saturating_mul(volume.f_frsize);
    Some(VolumeSpace { total_bytes: bytes(volume.f_blocks), usable_bytes: bytes(volume.f_bavail) })
}

/// Requests huge pages for `memory`. They are only an optimisation, so a failure is ignored.
pub fn advise_huge_pages(memory: &MmapMut) {
    let _ = memory.advise(memmap2::Advice::HugePage);
}

/// The random id that the kernel generates at every boot.
pub fn boot_id() -> Option<String> {
    fs::read_to_string("/proc/sys/kernel/random/boot_id").ok().filter(|id| !id.trim().is_empty())
}

/// The resident memory of this process.
pub fn resident_bytes() -> Option<u64> {
    let pages: u64 = fs::read_to_string("/proc/self/statm").ok()?.split_whitespace().nth(1)?.parse().ok()?;
    Some(pages * page_size() as u64)
}

/// What this process has read from and written to disks, if the kernel counts it.
pub fn disk_io_stats() -> Option<DiskIoStats> {
    let text = fs::read_to_string("/proc/self/io").ok()?;
    Some(DiskIoStats { read_bytes: field(&text, "read_bytes:")?, written_bytes: field(&text, "write_bytes:")? })
}

/// Finds a free port and keeps a socket bound to it. No other process is given the port, connections to it are refused,
/// and a listener with `SO_REUSEADDR` can bind it any number of times.
pub fn reserve_port() -> io::Result<ReservedPort> {
    let (socket, port) = bind_free_port()?;
    Ok(ReservedPort { port, _socket: Some(socket) })
}

/// Lowers the CPU priority of the calling thread. A failure is harmless: the thread works at its old priority.
pub(crate) fn lower_thread_priority() {
    let _ = rustix::process::nice(5);
}

/// Sets `SO_RCVLOWAT`.
pub(crate) fn set_low_water_mark(stream: &impl AsFd, bytes: usize) -> io::Result<()> {
    if !*HAS_LOW_WATER_MARK {
        return Err(io::ErrorKind::Unsupported.into());
    }
    Ok(setsockopt(stream, ReceiveLowWaterMark, &bytes)?)
}

/// Sets `TCP_NOTSENT_LOWAT`. A kernel without this option only buffers more.
pub(crate) fn limit_unsent_bytes(stream: &TcpStream, bytes: u32) {
    let _ = SockRef::from(stream).set_tcp_notsent_lowat(bytes);
}

/// Selects a congestion control that does not pace packets. If that is not permitted, the default stays.
pub(crate) fn disable_pacing(stream: &TcpStream) {
    let _ = SockRef::from(stream).set_tcp_congestion(b"reno");
}

/// Calls `open` with a path to the socket `path` that fits into a socket address. A path that is too long is shortened
/// by going through a descriptor of its directory.
pub(crate) fn with_short_path<T>(path: &Path, open: impl FnOnce(&Path) -> io::Result<T>) -> io::Result<T> {
    match (path.parent(), path.file_name()) {
        (Some(folder), Some(name)) if path.as_os_str().len() > SOCKET_PATH_BYTES_MAX => {
            let folder = File::open(folder)?;
            open(&Path::new(DESCRIPTORS).join(folder.as_raw_fd().to_string()).join(name))
        }
        _ => open(path),
    }
}

/// The alignment that direct I/O on `file` needs, or 0 if it has none. `None` if the kernel or the file system does not
/// report it.
fn direct_alignment(file: &File) -> Option<usize> {
    let told = statx(file, "", AtFlags::EMPTY_PATH, StatxFlags::DIOALIGN).ok()?;
    let offset = told.stx_dio_offset_align;
    let memory = told.stx_dio_mem_align;
    let alignment = if offset == 0 { 0 } else { offset.max(memory) };
    (told.stx_mask & StatxFlags::DIOALIGN.bits() != 0).then_some(alignment as usize)
}

/// A file system that reports no alignment may need whole pages, as OpenZFS 2.3 does.
fn supports_block_size(alignment: Option<usize>, page_bytes: usize, block_bytes: usize) -> bool {
    (1..=block_bytes).contains(&alignment.unwrap_or(page_bytes))
}

fn kernel_version(release: &str) -> Option<(u32, u32)> {
    let mut numbers = release.split(|letter: char| !letter.is_ascii_digit()).map(str::parse);
    Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
}

/// The number after `name` in a text with one name and number per line.
fn field(text: &str, name: &str) -> Option<u64> {
    let rest = text.lines().find_map(|line| line.strip_prefix(name))?;
    rest.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_version_is_found_in_the_release_of_a_kernel() {
        assert_eq!(kernel_version("5.15.0-1051-aws\n"), Some((5, 15)));
        assert_eq!(kernel_version("6.1-rc3"), Some((6, 1)));
        assert_eq!(kernel_version(""), None);
    }

    #[test]
    fn direct_io_is_used_only_where_a_block_is_aligned_enough() {
        for (alignment, page_bytes, expected) in [
            (Some(512), 65_536, true),
            (Some(4096), 4096, true),
            (Some(16_384), 4096, false),
            (Some(0), 4096, false),
            (None, 4096, true),
            (None, 16_384, false),
        ] {
            assert_eq!(
                supports_block_size(alignment, page_bytes, 4096),
                expected,
                "{alignment:?}, pages of {page_bytes}"
            );
        }
    }

    #[test]
    fn a_port_is_held_until_its_reservation_is_dropped() {
        let reserved = reserve_port().unwrap();
        let other = socket2::Socket::new(socket2::Domain::IPV4, socket2::Type::STREAM, None).unwrap();
        let address = std::net::SocketAddr::from(([127, 0, 0, 1], reserved.port())).into();
        assert_eq!(other.bind(&address).unwrap_err().kind(), io::ErrorKind::AddrInUse);
        drop(reserved);
        other.bind(&address).unwrap();
    }
}
