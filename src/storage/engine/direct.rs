//! Direct I/O: transfers between our own buffers and the disk that bypass the page cache.
//!
//! Every new page of the page cache is freshly allocated memory, and filling it was the largest cost of a produce
//! (docs/decisions/0007). Direct I/O needs offsets, lengths and addresses that are multiples of [`BLOCK`]; this file
//! handles that alignment. On a file system without direct I/O the same calls go through the page cache.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use memmap2::MmapMut;
use parking_lot::Mutex;

use super::disk::{BLOCK, DiskFile};
use ottla_base::system;

/// `at`, rounded down to a multiple of [`BLOCK`].
pub(super) fn block_start(at: u64) -> u64 {
    at - at % BLOCK as u64
}

/// The size of large buffers: one huge page on systems with 4 KiB pages. On systems with larger huge pages, these
/// buffers use regular pages.
pub(super) const HUGE_PAGE_BYTES: usize = 2 << 20;

/// A buffer whose address is a multiple of [`BLOCK`].
pub(super) struct AlignedBuffer {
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

impl AlignedBuffer {
    /// Allocates a zeroed buffer of `length` bytes.
    pub(super) fn zeroed(length: usize) -> AlignedBuffer {
        let bytes = vec![0; length + BLOCK];
        // The vector never grows, so its address is stable.
        let start = bytes.as_ptr().align_offset(BLOCK);
        AlignedBuffer { bytes: Memory::Small(bytes), start, length }
    }

    /// A zeroed buffer for repeated use; `length` is a multiple of [`HUGE_PAGE_BYTES`]. Touching one byte makes a whole
    /// huge page resident.
    pub(super) fn large(length: usize) -> AlignedBuffer {
        let Ok(bytes) = MmapMut::map_anon(length + HUGE_PAGE_BYTES) else { return AlignedBuffer::zeroed(length) };
        system::advise_huge_pages(&bytes);
        let start = bytes.as_ptr().align_offset(HUGE_PAGE_BYTES);
        AlignedBuffer { bytes: Memory::Large(bytes), start, length }
    }

    pub(super) fn as_mut_slice(&mut self) -> &mut [u8] {
        let range = self.start..self.start + self.length;
        match &mut self.bytes {
            Memory::Small(bytes) => &mut bytes[range],
            Memory::Large(bytes) => &mut bytes[range],
        }
    }
}

impl AsRef<[u8]> for AlignedBuffer {
    fn as_ref(&self) -> &[u8] {
        let range = self.start..self.start + self.length;
        match &self.bytes {
            Memory::Small(bytes) => &bytes[range],
            Memory::Large(bytes) => &bytes[range],
        }
    }
}

/// The initial size of an [`Appender`]'s buffer. It is small so that a lightly loaded broker needs no huge page.
const APPENDER_BYTES: usize = 16 << 10;

/// Appends bytes to a file in whole blocks, through a reusable buffer.
pub(super) struct Appender {
    buffer: AlignedBuffer,
    /// The file position of `buffer`.
    at: u64,
    filled: usize,
}

impl Default for Appender {
    fn default() -> Appender {
        Appender::new(APPENDER_BYTES)
    }
}

impl Appender {
    /// Creates an appender that writes `bytes` bytes at a time. Only a buffer of the default size can grow.
    pub(super) fn new(bytes: usize) -> Appender {
        Appender { buffer: AlignedBuffer::zeroed(bytes), at: 0, filled: 0 }
    }

    /// Seeks to byte `at` of a file. `head` holds the bytes between the start of the containing block and `at`.
    pub(super) fn seek(&mut self, at: u64, head: &[u8]) {
        self.at = at - head.len() as u64;
        self.filled = head.len();
        self.buffer.as_mut_slice()[..head.len()].copy_from_slice(head);
    }

    /// The position of the next byte.
    pub(super) fn end(&self) -> u64 {
        self.at + self.filled as u64
    }

    pub(super) fn put(&mut self, file: &dyn DiskFile, mut bytes: &[u8]) -> io::Result<()> {
        if self.filled + bytes.len() >= self.buffer.length && self.buffer.length == APPENDER_BYTES {
            // A huge page is a single transfer to the disk, whereas each small page is a separate segment, which is 50%
            // slower.
            let small = std::mem::replace(&mut self.buffer, AlignedBuffer::large(HUGE_PAGE_BYTES));
            self.buffer.as_mut_slice()[..self.filled].copy_from_slice(&small.as_ref()[..self.filled]);
        }
        while !bytes.is_empty() {
            let free = &mut self.buffer.as_mut_slice()[self.filled..];
            let count = free.len().min(bytes.len());
            free[..count].copy_from_slice(&bytes[..count]);
            bytes = &bytes[count..];
            self.filled += count;
            if self.filled == self.buffer.length {
                file.write(self.buffer.as_ref(), self.at)?;
                self.at = self.end();
                self.filled = 0;
            }
        }
        Ok(())
    }

    /// Writes the buffer, padded with zeros to a whole block. Returns the bytes of the last block that precede the
    /// padding.
    pub(super) fn flush(&mut self, file: &dyn DiskFile) -> io::Result<&[u8]> {
        let whole = self.filled.next_multiple_of(BLOCK);
        let buffer = self.buffer.as_mut_slice();
        buffer[self.filled..whole].fill(0);
        if whole > 0 {
            file.write(&buffer[..whole], self.at)?;
        }
        Ok(&buffer[self.filled - self.filled % BLOCK..self.filled])
    }
}

/// Reads the bytes `at..at + length` of `file`.
pub(super) fn read_exact(file: &dyn DiskFile, at: u64, length: usize) -> io::Result<Bytes> {
    let before = (at - block_start(at)) as usize;
    let end = before + length;
    let mut buffer = AlignedBuffer::zeroed(end.next_multiple_of(BLOCK));
    if file.read(buffer.as_mut_slice(), block_start(at))? < end {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(Bytes::from_owner(buffer).slice(before..end))
}

/// A pool of large pages. A buffer returns to it when its last reader is done, so resident memory is reused.
#[derive(Default)]
pub(super) struct BufferPool(Mutex<Vec<AlignedBuffer>>);

/// A buffer that returns to its pool when it is dropped.
pub(super) struct PooledBuffer {
    buffer: Option<AlignedBuffer>,
    pool: Arc<BufferPool>,
}

impl BufferPool {
    /// Takes a buffer, which may still hold old contents; `None` if `count_max` buffers are in use.
    pub(super) fn try_take(self: &Arc<BufferPool>, count_max: usize) -> Option<PooledBuffer> {
        // Each buffer in use holds one reference to the pool, as does the pool's single owner.
        let pool = self.clone();
        let take = || self.0.lock().pop().unwrap_or_else(|| AlignedBuffer::large(HUGE_PAGE_BYTES));
        (Arc::strong_count(self) - 1 <= count_max).then(|| PooledBuffer { buffer: Some(take()), pool })
    }

    /// Frees the buffers that are not in use.
    pub(super) fn clear(&self) {
        self.0.lock().clear();
    }
}

impl PooledBuffer {
    pub(super) fn as_mut_slice(&mut self) -> &mut [u8] {
        self.buffer.as_mut().map_or(&mut [], AlignedBuffer::as_mut_slice)
    }
}

impl AsRef<[u8]> for PooledBuffer {
    fn as_ref(&self) -> &[u8] {
        self.buffer.as_ref().map_or(&[], AsRef::as_ref)
    }
}

impl Drop for PooledBuffer {
    fn drop(&mut self) {
        self.pool.0.lock().extend(self.buffer.take());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::disk::{Disk, KernelDisk, OpenMode};

    #[test]
    fn any_range_is_read_through_blocks() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("file");
        let bytes: Vec<u8> = (0..20_000u32).map(|at| (at % 251) as u8).collect();
        std::fs::write(&path, &bytes).unwrap();
        for direct in [true, false] {
            let file = KernelDisk.open(&path, OpenMode::Read(direct)).unwrap();
            for (at, length) in [(0, 1), (4095, 2), (4096, 4096), (1, 19_999), (19_999, 1), (8000, 0)] {
                assert_eq!(read_exact(&*file, at as u64, length).unwrap(), bytes[at..at + length]);
            }
            assert!(read_exact(&*file, 19_999, 2).is_err(), "past the end");
        }
    }

    #[test]
    fn a_buffer_comes_back_when_its_last_bytes_are_dropped() {
        let pool = Arc::<BufferPool>::default();
        let shared = Bytes::from_owner(pool.try_take(1).unwrap());
        assert!(pool.try_take(1).is_none());
        let part = shared.slice(1..2);
        drop(shared);
        assert_eq!(pool.0.lock().len(), 0);
        drop(part);
        assert_eq!(pool.0.lock().len(), 1);
    }
}
