//! The read cache for arranged files. A *piece* is a byte range with consecutive batches of one partition: exactly the
//! bytes that its consumers want. Pieces are read ahead and shared between consumers.
//!
//! Invariants: memory is bounded by a number of pieces. Each miss on a recently evicted piece raises the bound, as far
//! as the machine has idle memory, because consumers of the same data are never at quite the same offset. A piece that
//! was read ahead is not evicted until it was used or has timed out; while no piece can be evicted, read-ahead stops. A
//! failed read-ahead is ignored: the reader gets the error from its own read.

use std::collections::BTreeMap;
use std::io;
use std::sync::mpsc::SyncSender;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::{Condvar, Mutex};
use tokio::time::Instant;

use super::checked::{CheckedValues, HeldBuffer};
use super::chunk_cache::{bound_by_memory, read_on_a_thread};
use super::direct::Pool;
use super::scattered::Piece;
use super::value_format::{FileNumber, ValuePlace};
use super::volume::BLOCK;
use ottla_base::env::Env;

/// The maximum size of a piece. Its buffer needs one spare disk block on each side for alignment.
pub(super) const PIECE_BYTES_MAX: u64 = (BUFFER_BYTES - 2 * BLOCK) as u64;
const BUFFER_BYTES: usize = 2 << 20;
/// Maximum number of pieces read ahead for one reader at a time, and queued for all readers.
const AHEAD_MAX: usize = 4;
const AHEAD_QUEUE_MAX: usize = 16;
/// How long an unused piece is protected from eviction.
const KEPT: Duration = Duration::from_secs(10);
/// How many evicted pieces are remembered: at most 8 GiB of the log.
const DROPPED_MAX: usize = 4096;

/// File and first byte.
type PieceStart = (FileNumber, u64);
/// Start and end of a piece.
type PieceSpan = (PieceStart, u64);

struct HeldPiece {
    /// Declared before `bytes`, so that it is dropped first.
    _checked: HeldBuffer,
    bytes: Bytes,
    /// A reader has used the piece.
    is_used: bool,
    since: Instant,
}

#[derive(Default)]
struct Held {
    pieces: BTreeMap<PieceStart, HeldPiece>,
    /// The pieces that are being read or are queued, with their ends.
    reading: BTreeMap<PieceStart, u64>,
    /// The pieces that were evicted after use, with their ends.
    dropped: BTreeMap<PieceStart, u64>,
    /// The current capacity in pieces, and the limit to which it may grow.
    bound: usize,
    bound_max: usize,
}

struct Pieces {
    env: Env,
    held: Mutex<Held>,
    /// Signalled when the read of a piece ends.
    finished: Condvar,
    pieces_max: usize,
    pool: Arc<Pool>,
    checked: Arc<CheckedValues>,
}

/// The piece cache of one data directory, with its read-ahead thread.
pub(super) struct PieceCache {
    pieces: Arc<Pieces>,
    /// The thread starts with the first read-ahead and ends with the cache.
    ahead: OnceLock<SyncSender<Piece>>,
}

impl Held {
    /// The piece that holds these bytes.
    fn holding(&self, wanted: PieceStart, length: usize) -> Option<PieceSpan> {
        let (&start, piece) = self.pieces.range(..=wanted).next_back()?;
        Some((start, start.1 + piece.bytes.len() as u64)).filter(|span| covers(*span, wanted, length))
    }

    /// The piece with these bytes that is being read.
    fn reading(&self, start: PieceStart, length: usize) -> Option<PieceSpan> {
        covering(&self.reading, start, length)
    }

    /// Records a miss. If the bytes were evicted recently, the cache is too small and its bound grows.
    fn note_missed(&mut self, start: PieceStart, length: usize) {
        if let Some((dropped, _)) = covering(&self.dropped, start, length) {
            self.dropped.remove(&dropped);
            self.bound = (self.bound + 1).min(self.bound_max);
        }
    }

    /// Evicts pieces until fewer than `count` are left; false if all remaining ones are protected.
    fn evict_below(&mut self, count: usize, now: Instant) -> bool {
        while self.pieces.len() >= count {
            let is_free = |piece: &HeldPiece| piece.is_used || now - piece.since > KEPT;
            let free = self.pieces.iter().filter(|(_, piece)| is_free(piece));
            let Some(oldest) = free.min_by_key(|(_, piece)| piece.since).map(|(start, _)| *start) else { return false };
            if let Some(piece) = self.pieces.remove(&oldest).filter(|piece| piece.is_used) {
                if self.dropped.len() >= DROPPED_MAX {
                    self.dropped.clear();
                }
                self.dropped.insert(oldest, oldest.1 + piece.bytes.len() as u64);
            }
        }
        true
    }
}

/// The entry of `pieces`, a map from start to end, that contains the whole wanted range.
fn covering(pieces: &BTreeMap<PieceStart, u64>, wanted: PieceStart, length: usize) -> Option<PieceSpan> {
    let (&start, &end) = pieces.range(..=wanted).next_back()?;
    Some((start, end)).filter(|span| covers(*span, wanted, length))
}

fn covers((start, end): PieceSpan, (file, at): PieceStart, length: usize) -> bool {
    start.0 == file && start.1 <= at && at + length as u64 <= end
}

impl PieceCache {
    /// Keeps at most `bytes_max` bytes.
    pub(super) fn new(env: &Env, bytes_max: usize, checked: &Arc<CheckedValues>) -> PieceCache {
        let pieces_max = bytes_max / BUFFER_BYTES;
        let pool = Pool::new(BUFFER_BYTES, pieces_max);
        let held = Mutex::new(Held { bound: pieces_max, bound_max: pieces_max, ..Held::default() });
        let finished = Condvar::new();
        let pieces = Arc::new(Pieces { env: env.clone(), held, finished, pieces_max, pool, checked: checked.clone() });
        PieceCache { pieces, ahead: OnceLock::new() }
    }

    /// The bytes of a piece, read from disk on a miss.
    pub(super) fn read(&self, piece: &Piece) -> io::Result<Bytes> {
        let start = (piece.file.number, piece.at);
        let mut held = self.pieces.held.lock();
        loop {
            if let Some((holder, _)) = held.holding(start, piece.length)
                && let Some(found) = held.pieces.get_mut(&holder)
            {
                found.is_used = true;
                let offset = (piece.at - holder.1) as usize;
                return Ok(found.bytes.slice(offset..offset + piece.length));
            }
            if held.reading(start, piece.length).is_none() {
                break;
            }
            self.pieces.finished.wait(&mut held);
        }
        held.note_missed(start, piece.length);
        held.reading.insert(start, piece.at + piece.length as u64);
        drop(held);
        self.pieces.load(piece, true)
    }

    /// Returns a lookup for the piece, cached or being read, that contains a value. Consecutive values mostly share a
    /// piece, so the lookup remembers its last result. Use it for one read only.
    pub(super) fn holders(&self) -> impl FnMut(&ValuePlace) -> Option<PieceStart> {
        let mut last = None;
        move |place| {
            let (start, length) = ((place.file, place.at), place.length as usize);
            last = last.filter(|last| covers(*last, start, length)).or_else(|| {
                let held = self.pieces.held.lock();
                held.holding(start, length).or_else(|| held.reading(start, length))
            });
            last.map(|(start, _)| start)
        }
    }

    /// Queues the first few of the `wanted` pieces for read-ahead.
    pub(super) fn read_ahead(&self, wanted: Vec<Piece>) {
        if wanted.is_empty() || self.pieces.pieces_max == 0 {
            return;
        }
        let queue = self.ahead.get_or_init(|| {
            let pieces = self.pieces.clone();
            read_on_a_thread(&self.pieces.env, AHEAD_QUEUE_MAX, move |piece| pieces.read_asked(&piece))
        });
        for piece in wanted.into_iter().take(AHEAD_MAX) {
            let start = (piece.file.number, piece.at);
            let mut held = self.pieces.held.lock();
            let capacity = held.bound.saturating_sub(held.reading.len());
            if capacity == 0 || !held.evict_below(capacity, self.pieces.env.now()) {
                return;
            }
            held.reading.insert(start, piece.at + piece.length as u64);
            if queue.try_send(piece).is_err() {
                // A full queue means that the disk is busy enough.
                held.reading.remove(&start);
                return;
            }
        }
    }

    /// Adapts the bound to idle memory, and frees everything after a minute without new pieces. Call it every second.
    /// `allowed` maps a cache's current size in bytes to the size that it may have.
    pub(super) fn fit(&self, allowed: &dyn Fn(usize) -> usize) {
        let (count, least) = (self.pieces.held.lock().pieces.len(), self.pieces.pieces_max);
        let bound_max = bound_by_memory((count, least), BUFFER_BYTES, allowed);
        let now = self.pieces.env.now();
        let mut held = self.pieces.held.lock();
        held.bound_max = bound_max;
        held.bound = held.bound.min(bound_max);
        let bound = held.bound;
        held.evict_below(bound + 1, now);
        let is_unread = held.pieces.values().all(|piece| now - piece.since > 6 * KEPT);
        if is_unread {
            held.bound = least;
            held.pieces.clear();
            drop(held);
            self.pieces.pool.clear();
        }
    }

    /// Forgets the pieces of a deleted file.
    pub(super) fn forget(&self, file: FileNumber) {
        self.pieces.held.lock().pieces.retain(|(number, _), _| *number != file);
    }
}

impl Pieces {
    /// Reads a piece ahead.
    fn read_asked(&self, piece: &Piece) {
        if let Err(error) = self.load(piece, false) {
            tracing::debug!(%error, file = piece.file.number, "read-ahead failed");
        }
    }

    /// Reads a piece that was noted as being read.
    fn load(&self, piece: &Piece, is_used: bool) -> io::Result<Bytes> {
        let read = self.pool.read_exact(&piece.file.file, piece.at, piece.length);
        let mut held = self.held.lock();
        let start = (piece.file.number, piece.at);
        held.reading.remove(&start);
        let bound = held.bound;
        if let Ok(bytes) = &read
            && held.evict_below(bound, self.env.now())
        {
            let _checked = self.checked.hold(bytes);
            held.pieces.insert(start, HeldPiece { _checked, bytes: bytes.clone(), is_used, since: self.env.now() });
        }
        self.finished.notify_all();
        read
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt;

    use super::*;
    use crate::engine::chunk_cache::ValueFile;

    /// A file of so many kilobytes, each filled with its number.
    fn file(kilobytes: usize) -> Arc<ValueFile> {
        let file = tempfile::tempfile().unwrap();
        let bytes: Vec<u8> = (0..kilobytes << 10).map(|at| (at >> 10) as u8).collect();
        file.write_all_at(&bytes, 0).unwrap();
        Arc::new(ValueFile::new(1, file, bytes.len() as u64).behind(None))
    }

    fn piece(file: &Arc<ValueFile>, kilobyte: u64, kilobytes: usize) -> Piece {
        Piece { file: file.clone(), at: kilobyte << 10, length: kilobytes << 10 }
    }

    fn holder(cache: &PieceCache, file: FileNumber, kilobyte: u64, length: u32) -> Option<PieceStart> {
        cache.holders()(&ValuePlace { file, at: kilobyte << 10, length })
    }

    fn wait_until_read(cache: &PieceCache) {
        let mut held = cache.pieces.held.lock();
        while !held.reading.is_empty() {
            cache.pieces.finished.wait(&mut held);
        }
    }

    #[test]
    fn what_was_read_ahead_serves_whoever_wants_a_part_of_it() {
        let (cache, file) = (PieceCache::new(&Env::real(), 4 * BUFFER_BYTES, &Arc::default()), file(100));
        cache.read_ahead(vec![piece(&file, 10, 20), piece(&file, 50, 5)]);
        let found = [(1, 5), (1, 19), (2, 1)].map(|(file, kilobytes)| holder(&cache, file, 12, kilobytes << 10));
        assert_eq!(found, [Some((1, 10 << 10)), None, None]);
        let places =
            [10, 29, 30, 50, 12, 9].map(|kilobyte| ValuePlace { file: 1, at: kilobyte << 10, length: 1 << 10 });
        let found = places.each_ref().map(cache.holders()).map(|found| found.map(|(_, at)| at >> 10));
        assert_eq!(found, [Some(10), Some(10), None, Some(50), Some(10), None], "one search for all");
        wait_until_read(&cache);
        let first = cache.read(&piece(&file, 12, 5)).unwrap();
        assert_eq!((first.len(), first[0], first[first.len() - 1]), (5 << 10, 12, 16));
        let same = cache.read(&piece(&file, 12, 1)).unwrap();
        assert_eq!(same.as_ptr(), first.as_ptr());
        assert_eq!(cache.read(&piece(&file, 28, 4)).unwrap()[3 << 10], 31, "partly there: read anew");
        assert!(cache.read(&piece(&file, 99, 2)).is_err(), "the file ends before");
        cache.forget(1);
        assert!(holder(&cache, 1, 12, 1).is_none());
    }

    #[test]
    fn nothing_is_dropped_that_a_reader_will_come_for() {
        let (cache, file) = (PieceCache::new(&Env::real(), 2 * BUFFER_BYTES, &Arc::default()), file(100));
        for kilobyte in [0, 10, 20] {
            cache.read_ahead(vec![piece(&file, kilobyte, 1)]);
            wait_until_read(&cache);
        }
        let has = |kilobyte: u64| holder(&cache, 1, kilobyte, 1 << 10).is_some();
        assert_eq!([0, 10, 20].map(has), [true, true, false]);
        cache.read(&piece(&file, 10, 1)).unwrap();
        cache.read(&piece(&file, 30, 1)).unwrap();
        assert_eq!([0, 10, 30].map(has), [true, false, true]);
    }

    #[test]
    fn room_is_made_for_readers_of_the_same_that_are_apart() {
        let (cache, file) = (PieceCache::new(&Env::real(), 2 * BUFFER_BYTES, &Arc::default()), file(100));
        let has = |kilobyte: u64| holder(&cache, 1, kilobyte, 1 << 10).is_some();
        let both_read = || {
            for kilobyte in [0, 10, 20, 0, 10, 20] {
                cache.read(&piece(&file, kilobyte, 1)).unwrap();
            }
        };
        both_read();
        assert_eq!([0, 10, 20].map(has), [false, true, true], "no memory is idle");
        cache.fit(&|held| held + BUFFER_BYTES);
        both_read();
        assert_eq!([0, 10, 20].map(has), [true; 3]);
        cache.fit(&|_| 0);
        assert_eq!([0, 10, 20].map(has), [true, false, true], "it is needed elsewhere");
    }
}
