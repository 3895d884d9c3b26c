//! Parallel reads of pieces that are far apart: a disk's latency per read barely grows with the queue depth.
//!
//! Invariants: the caller reads too, so it waits only for pieces that a helper thread has started. If a helper panics,
//! only its pieces are lost, and the read returns an error.

use std::io;
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use parking_lot::{Condvar, Mutex};

use super::direct::{self, LARGE_PAGE, Pool};
use super::disk::DiskFile;
use super::io_budget::IoClass;
use super::volume::BLOCK;
use ottla_base::env::Env;

/// Helper threads per data directory.
const HELPERS: usize = 3;
/// Fewer pieces are not worth waking a helper.
const SHARED_MIN: usize = 4;
/// The bound of the helpers' queue. When it is full, the disk is busy enough.
const QUEUE_MAX: usize = 4 * HELPERS;
/// Pieces of these sizes are read into pooled buffers, because new memory has to be zeroed first.
const POOLED_BYTES: [RangeInclusive<usize>; 3] = [6 << 10..=20 << 10, 20 << 10..=64 << 10, 64 << 10..=256 << 10];
/// Bytes of unused buffers that are kept for each of these lengths.
const POOL_BYTES_MAX: usize = 8 << 20;
/// Pieces of these sizes are read into one huge page each, which direct I/O fills faster. A piece may use little of its
/// page, so the number of pages in use is limited.
const LARGE_PAGE_BYTES: RangeInclusive<usize> = 128 << 10..=LARGE_PAGE - 2 * BLOCK;
const LARGE_PAGES_MAX: usize = 8;

/// A byte range of a file.
pub(super) struct Piece {
    pub file: Arc<dyn DiskFile>,
    pub at: u64,
    pub length: usize,
}

/// The memory that pieces are read into.
struct PiecePools {
    small_pages: [Arc<Pool>; POOLED_BYTES.len()],
    large_pages: Arc<Pool>,
}

/// The helper threads. They start with the first read that needs them and end when this is dropped.
pub(super) struct ReadHelpers {
    env: Env,
    has_threads: bool,
    queue: OnceLock<SyncSender<Arc<SharedRead>>>,
    pools: Arc<PiecePools>,
}

/// A read of many pieces, shared by its caller and the helpers.
struct SharedRead {
    pieces: Vec<Piece>,
    pools: Arc<PiecePools>,
    class: IoClass,
    /// The first piece that no thread has taken.
    next: AtomicUsize,
    progress: Mutex<Progress>,
    helper_left: Condvar,
}

#[derive(Default)]
struct Progress {
    /// The number of helpers that are still reading.
    helping: usize,
    read: Vec<(usize, io::Result<Bytes>)>,
}

impl ReadHelpers {
    /// Without `has_threads` the caller reads alone.
    pub(super) fn new(env: &Env, has_threads: bool) -> ReadHelpers {
        let small_pages = POOLED_BYTES.map(|bytes| Pool::new(bytes.end() + 2 * BLOCK, POOL_BYTES_MAX / bytes.end()));
        let pools = Arc::new(PiecePools { small_pages, large_pages: Pool::new(LARGE_PAGE, LARGE_PAGES_MAX) });
        ReadHelpers { env: env.clone(), has_threads, queue: OnceLock::new(), pools }
    }

    /// Frees the pooled buffers.
    pub(super) fn clear(&self) {
        self.pools.small_pages.iter().for_each(|pool| pool.clear());
        self.pools.large_pages.clear();
    }

    /// Reads all pieces; returns them in their order.
    pub(super) fn read(&self, pieces: Vec<Piece>) -> io::Result<Vec<Bytes>> {
        if pieces.len() < SHARED_MIN || !self.has_threads {
            return pieces.iter().map(|piece| piece.read(&self.pools)).collect();
        }
        let count = pieces.len();
        let shared = Arc::new(SharedRead {
            pieces,
            pools: self.pools.clone(),
            class: IoClass::of_thread(),
            next: AtomicUsize::new(0),
            progress: Mutex::default(),
            helper_left: Condvar::new(),
        });
        let queue = self.queue.get_or_init(|| self.start());
        (0..HELPERS.min(count / 2)).take_while(|_| queue.try_send(shared.clone()).is_ok()).for_each(drop);
        shared.take_pieces();
        shared.result()
    }

    fn start(&self) -> SyncSender<Arc<SharedRead>> {
        let (queue, calls) = sync_channel(QUEUE_MAX);
        let calls = Arc::new(Mutex::new(calls));
        for _ in 0..HELPERS {
            let calls = calls.clone();
            if let Err(error) = self.env.thread("ottla-read", move || help(&calls)) {
                tracing::warn!(%error, "cannot start a disk reader thread, continuing with fewer threads");
            }
        }
        queue
    }
}

/// The loop of a helper thread: it joins each queued read, until the queue is closed.
fn help(calls: &Mutex<Receiver<Arc<SharedRead>>>) {
    loop {
        // One helper waits on the queue, the others on the lock.
        let call = calls.lock().recv();
        let Ok(shared) = call else { return };
        shared.help();
    }
}

impl Piece {
    fn read(&self, pools: &PiecePools) -> io::Result<Bytes> {
        let (file, at, length) = (&*self.file, self.at, self.length);
        if LARGE_PAGE_BYTES.contains(&length) && pools.large_pages.shared() < LARGE_PAGES_MAX {
            pools.large_pages.read_exact(file, at, length)
        } else if let Some(fitting) = POOLED_BYTES.iter().position(|bytes| bytes.contains(&length)) {
            pools.small_pages[fitting].read_exact(file, at, length)
        } else {
            direct::read_exact(file, at, length)
        }
    }
}

impl SharedRead {
    fn help(&self) {
        {
            let mut progress = self.progress.lock();
            if self.next.load(Ordering::Relaxed) >= self.pieces.len() {
                return;
            }
            progress.helping += 1;
        }
        let _leaving = HelperGuard(self);
        self.class.run(|| self.take_pieces());
    }

    /// Reads pieces that no thread has taken, until all are taken.
    fn take_pieces(&self) {
        let mut read = Vec::new();
        loop {
            let at = self.next.fetch_add(1, Ordering::Relaxed);
            let Some(piece) = self.pieces.get(at) else { break };
            read.push((at, piece.read(&self.pools)));
        }
        self.progress.lock().read.append(&mut read);
    }

    /// Waits for the active helpers. No more can join, since all pieces are taken.
    fn result(&self) -> io::Result<Vec<Bytes>> {
        let mut progress = self.progress.lock();
        while progress.helping > 0 {
            self.helper_left.wait(&mut progress);
        }
        let mut read = std::mem::take(&mut progress.read);
        if read.len() < self.pieces.len() {
            return Err(io::Error::other("a disk reader thread failed"));
        }
        read.sort_unstable_by_key(|(at, _)| *at);
        read.into_iter().map(|(_, read)| read).collect()
    }
}

/// Counts a helper as finished when dropped, also on a panic.
struct HelperGuard<'a>(&'a SharedRead);

impl Drop for HelperGuard<'_> {
    fn drop(&mut self) {
        self.0.progress.lock().helping -= 1;
        self.0.helper_left.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt;

    use super::*;

    fn file(bytes: &[u8]) -> Arc<dyn DiskFile> {
        let file = tempfile::tempfile().unwrap();
        file.write_all_at(bytes, 0).unwrap();
        Arc::new(file)
    }

    #[test]
    fn pieces_come_in_their_order_with_and_without_helpers() {
        let bytes: Vec<u8> = (0..200_000u32).map(|at| (at / 1000) as u8).collect();
        let (file, helpers) = (file(&bytes), ReadHelpers::new(&Env::real(), true));
        std::thread::scope(|scope| {
            for count in [0, 1, SHARED_MIN, 199] {
                let (file, helpers, bytes) = (&file, &helpers, &bytes);
                scope.spawn(move || {
                    let piece = |at: usize| Piece { file: file.clone(), at: (at * 1000) as u64, length: 900 };
                    let read = helpers.read((0..count).rev().map(piece).collect()).unwrap();
                    assert_eq!(read.len(), count);
                    for (at, read) in (0..count).rev().zip(read) {
                        assert_eq!(read, bytes[at * 1000..at * 1000 + 900]);
                    }
                });
            }
        });
    }

    #[test]
    fn the_longest_piece_of_each_pool_fits_its_buffer_wherever_it_begins() {
        let bytes: Vec<u8> = (0..300_000u32).map(|at| (at % 251) as u8).collect();
        let (file, helpers) = (file(&bytes), ReadHelpers::new(&Env::real(), true));
        let read = |at: usize, length| helpers.read(vec![Piece { file: file.clone(), at: at as u64, length }]).unwrap();
        let _large_pages: Vec<_> = (0..LARGE_PAGES_MAX).map(|_| read(0, *LARGE_PAGE_BYTES.start())).collect();
        for (pool, lengths) in helpers.pools.small_pages.iter().zip(POOLED_BYTES) {
            for at in [0, 1, BLOCK - 1] {
                let piece = read(at, *lengths.end());
                assert_eq!((&piece[0][..], pool.shared()), (&bytes[at..at + lengths.end()], 1));
            }
        }
    }

    #[test]
    fn few_pieces_have_a_large_page_at_a_time() {
        let bytes: Vec<u8> = (0..300_000u32).map(|at| (at % 251) as u8).collect();
        let (file, helpers) = (file(&bytes), ReadHelpers::new(&Env::real(), true));
        let read = |at: u64| helpers.read(vec![Piece { file: file.clone(), at, length: 200_000 }]).unwrap();
        let held: Vec<Bytes> = (0..3 * LARGE_PAGES_MAX as u64).flat_map(read).collect();
        assert_eq!(helpers.pools.large_pages.shared(), LARGE_PAGES_MAX);
        assert!(held.into_iter().enumerate().all(|(at, piece)| piece == bytes[at..at + 200_000]));
        assert_eq!(helpers.pools.large_pages.shared(), 0);
    }

    #[test]
    fn one_piece_that_cannot_be_read_fails_the_read() {
        let (file, helpers) = (file(&[1; 10_000]), ReadHelpers::new(&Env::real(), true));
        let piece = |at: u64| Piece { file: file.clone(), at, length: 1000 };
        assert!(helpers.read((0..10).map(|at| piece(at * 1000)).collect()).is_ok());
        assert!(helpers.read((0..11).map(|at| piece(at * 1000)).collect()).is_err());
    }

    #[test]
    fn a_helper_that_fails_does_not_keep_the_reader() {
        let file = file(&[1; 10_000]);
        let pieces = (0..4).map(|at| Piece { file: file.clone(), at: at * 1000, length: 1000 }).collect();
        let (next, progress) = (AtomicUsize::new(0), Mutex::default());
        let pools = ReadHelpers::new(&Env::real(), true).pools;
        let shared =
            SharedRead { pieces, pools, class: IoClass::Immediate, next, progress, helper_left: Condvar::new() };
        // It takes a piece and ends without having read it.
        shared.progress.lock().helping += 1;
        let leaving = HelperGuard(&shared);
        shared.next.fetch_add(1, Ordering::Relaxed);
        drop(leaving);
        shared.take_pieces();
        assert!(shared.result().is_err());
    }
}
