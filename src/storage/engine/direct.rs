//! Direct I/O: transfers between our own buffers and the disk that bypass the page cache.
//!
//! Every new page of the page cache is freshly allocated memory, and filling it was the largest cost of a produce
//! (docs/decisions/0007). Direct I/O needs offsets, lengths and addresses that are multiples of [`BLOCK`]; this file
//! handles that alignment. On a file system without direct I/O the same calls go through the page cache.

use std::fs::{File, OpenOptions};
use std::io;
use std::ops::Range;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use memmap2::{Advice, MmapMut};
use parking_lot::Mutex;

use super::volume::{self, BLOCK};

/// `at`, rounded down to a multiple of [`BLOCK`].
pub(super) fn block_start(at: u64) -> u64 {
    at - at % BLOCK as u64
}

/// Opens or creates `path` for reading and writing, with `O_DIRECT` if `direct` is set and the file system supports it.
pub(super) fn open(path: &Path, direct: bool) -> io::Result<File> {
    let mut options = OpenOptions::new();
    options.read(true).write(true).create(true).truncate(false);
    if direct {
        match options.clone().custom_flags(libc::O_DIRECT).open(path) {
            // A file system without direct I/O, such as an older tmpfs, or a disk with larger blocks.
            Err(error) if error.raw_os_error() == Some(libc::EINVAL) => {}
            Ok(file) if !volume::takes_blocks(&file) => {}
            opened => return opened,
        }
    }
    options.open(path)
}

/// The size of a huge page on x86-64 and most other platforms.
pub(super) const LARGE_PAGE: usize = 2 << 20;

/// A buffer whose address is a multiple of [`BLOCK`].
pub(super) struct Aligned {
    bytes: Memory,
    start: usize,
    length: usize,
}

enum Memory {
    /// From the allocator.
    Small(Vec<u8>),
    /// Mapped from the kernel, in huge pages if available: each direct read has to pin every page of its buffer.
    Large(MmapMut),
}

impl Aligned {
    /// `length` zeros.
    pub(super) fn zeroed(length: usize) -> Aligned {
        let bytes = vec![0; length + BLOCK];
        // The vector never grows, so its address is stable.
        let start = bytes.as_ptr().align_offset(BLOCK);
        Aligned { bytes: Memory::Small(bytes), start, length }
    }

    /// A zeroed buffer for repeated use; `length` is a multiple of [`LARGE_PAGE`]. Touching one byte makes a whole huge
    /// page resident.
    pub(super) fn large(length: usize) -> Aligned {
        let Ok(bytes) = MmapMut::map_anon(length + LARGE_PAGE) else { return Aligned::zeroed(length) };
        // Huge pages are only an optimisation.
        let _ = bytes.advise(Advice::HugePage);
        let start = bytes.as_ptr().align_offset(LARGE_PAGE);
        Aligned { bytes: Memory::Large(bytes), start, length }
    }

    pub(super) fn as_mut_slice(&mut self) -> &mut [u8] {
        let range = self.start..self.start + self.length;
        match &mut self.bytes {
            Memory::Small(bytes) => &mut bytes[range],
            Memory::Large(bytes) => &mut bytes[range],
        }
    }
}

impl AsRef<[u8]> for Aligned {
    fn as_ref(&self) -> &[u8] {
        let range = self.start..self.start + self.length;
        match &self.bytes {
            Memory::Small(bytes) => &bytes[range],
            Memory::Large(bytes) => &bytes[range],
        }
    }
}

/// Fills `buffer` from byte `at` of `file`; both must be aligned. Returns the bytes read, fewer at the end of the file.
pub(super) fn read_blocks(file: &File, buffer: &mut [u8], at: u64) -> io::Result<usize> {
    let mut filled = 0;
    while filled < buffer.len() {
        match file.read_at(&mut buffer[filled..], at + filled as u64) {
            Ok(0) => break,
            Ok(count) => {
                filled += count;
                if count % BLOCK != 0 {
                    // Only the end of the file causes an unaligned short read.
                    break;
                }
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(filled)
}

/// The bytes `at..at + length` of `file`.
pub(super) fn read_exact(file: &File, at: u64, length: usize) -> io::Result<Bytes> {
    let before = (at - block_start(at)) as usize;
    let mut buffer = Aligned::zeroed((before + length).next_multiple_of(BLOCK));
    let range = read_range(file, &mut buffer, at, length)?;
    Ok(Bytes::from_owner(buffer).slice(range))
}

/// Reads the bytes `at..at + length` of `file`, in whole blocks; returns where in `buffer` they are.
fn read_range(file: &File, buffer: &mut Aligned, at: u64, length: usize) -> io::Result<Range<usize>> {
    let start = block_start(at);
    let before = (at - start) as usize;
    let end = before + length;
    if read_blocks(file, &mut buffer.as_mut_slice()[..end.next_multiple_of(BLOCK)], start)? < end {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(before..end)
}

/// A pool of buffers of one size. A buffer returns to it when its last reader is done, so resident memory is reused.
pub(super) struct Pool {
    length: usize,
    kept_max: usize,
    kept: Mutex<Vec<Aligned>>,
}

struct Pooled {
    buffer: Option<Aligned>,
    pool: Arc<Pool>,
}

impl Pool {
    /// Buffers of `length` bytes, of which at most `kept_max` are kept while they are not in use.
    pub(super) fn new(length: usize, kept_max: usize) -> Arc<Pool> {
        Arc::new(Pool { length, kept_max, kept: Mutex::new(Vec::new()) })
    }

    /// A buffer, which may still hold old contents.
    pub(super) fn take(&self) -> Aligned {
        let new = || if self.length < LARGE_PAGE { Aligned::zeroed(self.length) } else { Aligned::large(self.length) };
        self.kept.lock().pop().unwrap_or_else(new)
    }

    /// Frees the buffers that are not in use.
    pub(super) fn clear(&self) {
        self.kept.lock().clear();
    }

    /// Reads the bytes `at..at + length` of `file`. They must fit into a buffer with one [`BLOCK`] to spare on each
    /// side.
    pub(super) fn read_exact(self: &Arc<Pool>, file: &File, at: u64, length: usize) -> io::Result<Bytes> {
        let mut pooled = Pooled { buffer: None, pool: self.clone() };
        let range = read_range(file, pooled.buffer.insert(self.take()), at, length)?;
        Ok(Bytes::from_owner(pooled).slice(range))
    }

    /// The number of buffers in use. Each holds one reference to the pool, as does the pool's single owner.
    pub(super) fn shared(self: &Arc<Pool>) -> usize {
        Arc::strong_count(self) - 1
    }

    /// Wraps `buffer` in `Bytes`. It returns to the pool when they are dropped.
    pub(super) fn share(self: &Arc<Pool>, buffer: Aligned) -> Bytes {
        Bytes::from_owner(Pooled { buffer: Some(buffer), pool: self.clone() })
    }
}

impl AsRef<[u8]> for Pooled {
    fn as_ref(&self) -> &[u8] {
        self.buffer.as_ref().map_or(&[], AsRef::as_ref)
    }
}

impl Drop for Pooled {
    fn drop(&mut self) {
        let mut kept = self.pool.kept.lock();
        if kept.len() < self.pool.kept_max {
            kept.extend(self.buffer.take());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_range_is_read_through_blocks() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("file");
        let bytes: Vec<u8> = (0..20_000u32).map(|at| (at % 251) as u8).collect();
        std::fs::write(&path, &bytes).unwrap();
        for direct in [true, false] {
            let file = open(&path, direct).unwrap();
            for (at, length) in [(0, 1), (4095, 2), (4096, 4096), (1, 19_999), (19_999, 1), (8000, 0)] {
                assert_eq!(read_exact(&file, at as u64, length).unwrap(), bytes[at..at + length]);
            }
            assert!(read_exact(&file, 19_999, 2).is_err(), "past the end");
        }
    }

    #[test]
    fn a_buffer_comes_back_when_its_last_bytes_are_dropped() {
        let pool = Pool::new(2 * BLOCK, 1);
        let shared = pool.share(pool.take());
        let part = shared.slice(1..2);
        drop(shared);
        assert_eq!(pool.kept.lock().len(), 0);
        drop(part);
        assert_eq!(pool.kept.lock().len(), 1);
        drop((pool.share(Aligned::zeroed(2 * BLOCK)), pool.share(Aligned::zeroed(2 * BLOCK))));
        assert_eq!(pool.kept.lock().len(), 1, "no more than it may keep");
    }
}
