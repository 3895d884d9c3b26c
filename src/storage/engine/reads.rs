//! Reading many values at once: few large reads, shared by all readers of a region.
//!
//! The values of one partition are interleaved with those of all others. A reader that wants a good part of a region
//! reads all of it as one cache *block*, which is kept for the readers of the other partitions, who usually follow
//! ([`super::chunk_cache`]). Other values are read directly: neighbours in one read, and several reads in parallel
//! ([`super::scattered`]). In arranged files, where a partition's values are contiguous, exactly the wanted ranges are
//! read, with read-ahead ([`super::piece_cache`]).

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::{Bytes, BytesMut};

use super::checked::CheckedValues;
use super::chunk_cache::{BlockCache, BlockKey, CACHE_BLOCK, ValueFile};
use super::piece_cache::{PIECE_BYTES_MAX, PieceCache};
use super::scattered::{Piece, ReadHelpers};
use super::value_format::{FileNumber, ValuePlace};
use ottla_base::env::Env;

/// Values separated by at most this many bytes are fetched with one read.
const GAP_MAX: u64 = 32 << 10;
/// Pieces shorter than `PIECE_BYTES_MIN` are not read ahead. On a miss, pieces shorter than `LONG_PIECE_BYTES` are read
/// in parallel with others and are not cached.
const PIECE_BYTES_MIN: usize = 64 << 10;
const LONG_PIECE_BYTES: usize = 512 << 10;
/// The piece cache gets one part in this many of the read cache.
const PIECES_SHARE: usize = 4;

/// Reads the values of one data directory.
pub(super) struct ValueReader {
    blocks: BlockCache,
    pieces: PieceCache,
    helpers: ReadHelpers,
    checked: Arc<CheckedValues>,
    reads: AtomicU64,
    /// `reads` at the last call of [`ValueReader::fit_cache`].
    reads_at_fit: AtomicU64,
}

/// A value to read: its index in the result, and its place on disk.
struct WantedValue<'a> {
    index: usize,
    place: ValuePlace,
    file: &'a Arc<ValueFile>,
}

/// How many bytes one read wants from a block.
struct BlockShare {
    key: BlockKey,
    bytes: usize,
    /// The block is worth reading whole.
    is_worthwhile: bool,
}

/// The files that one read uses.
type OpenFiles = BTreeMap<FileNumber, Arc<ValueFile>>;

/// The block that was used last.
type RecentBlock = Option<(BlockKey, Bytes)>;

impl ValueReader {
    /// Caches at most `cache_bytes_max` bytes.
    pub(super) fn new(env: &Env, cache_bytes_max: usize) -> ValueReader {
        let (for_pieces, checked) = (cache_bytes_max / PIECES_SHARE, Arc::default());
        ValueReader {
            blocks: BlockCache::new(env, cache_bytes_max - for_pieces, &checked),
            pieces: PieceCache::new(env, for_pieces, &checked),
            helpers: ReadHelpers::new(env),
            checked,
            reads: AtomicU64::new(0),
            reads_at_fit: AtomicU64::new(0),
        }
    }

    /// Calls of [`ValueReader::read`] so far.
    pub(super) fn reads(&self) -> u64 {
        self.reads.load(Ordering::Relaxed)
    }

    /// See [`CheckedValues::check`].
    pub(super) fn check(&self, value: &[u8], is_whole: impl FnOnce(&[u8]) -> bool) -> bool {
        self.checked.check(value, is_whole)
    }

    /// See [`BlockCache::fit`] and [`PieceCache::fit`].
    pub(super) fn fit_cache(&self, allowed: &dyn Fn(usize) -> usize) {
        if !self.blocks.is_off() {
            self.blocks.fit(allowed);
            self.pieces.fit(allowed);
        }
        if self.reads_at_fit.swap(self.reads(), Ordering::Relaxed) == self.reads() {
            self.helpers.clear();
        }
    }

    /// Evicts the cached contents of a deleted file.
    pub(super) fn forget(&self, file: FileNumber) {
        self.blocks.forget(file);
        self.pieces.forget(file);
    }

    /// Reads `places` in their order; `None` for a file that `file_of` does not know any more.
    pub(super) fn read(
        &self,
        places: &[ValuePlace],
        file_of: impl Fn(FileNumber) -> Option<Arc<ValueFile>>,
    ) -> io::Result<Vec<Option<Bytes>>> {
        self.reads.fetch_add(1, Ordering::Relaxed);
        let files = files_of(places, &file_of);
        let mut wanted = wanted_values(places, &files);
        // A linear search from the end suffices: the values are in few blocks, mostly in the previous value's block.
        let mut shares: Vec<BlockShare> = Vec::new();
        for WantedValue { place, .. } in wanted.iter().filter(|value| !value.file.is_arranged()) {
            let (key, length) = (block_of(place), place.length as usize);
            match shares.iter_mut().rfind(|share| share.key == key) {
                Some(share) => share.bytes += length,
                None => shares.push(BlockShare { key, bytes: length, is_worthwhile: false }),
            }
        }
        shares.iter_mut().for_each(|share| share.is_worthwhile = self.blocks.is_worthwhile(share.bytes));
        let mut recent = None;
        let mut found: Vec<Option<Bytes>> = vec![None; places.len()];
        for &WantedValue { index, place, file } in wanted.iter().filter(|value| !value.file.is_arranged()) {
            let is_worthwhile =
                shares.iter().rfind(|share| share.key == block_of(&place)).is_some_and(|share| share.is_worthwhile);
            let next_file = || file_of(place.file + 1);
            found[index] = self.out_of_blocks((file, &next_file), place, is_worthwhile, &mut recent)?;
        }
        self.blocks.note_used(shares.iter().map(|share| (share.key, share.bytes)));
        wanted.retain(|value| found[value.index].is_none());
        self.read_alone(&wanted, &mut found)?;
        Ok(found)
    }

    /// As [`ValueReader::read`], bypassing the caches.
    pub(super) fn read_uncached(
        &self,
        places: &[ValuePlace],
        file_of: impl Fn(FileNumber) -> Option<Arc<ValueFile>>,
    ) -> io::Result<Vec<Option<Bytes>>> {
        let files = files_of(places, file_of);
        let wanted = wanted_values(places, &files);
        let mut found = vec![None; places.len()];
        self.read_runs(&near_runs(&wanted).collect::<Vec<_>>(), &mut found)?;
        Ok(found)
    }

    /// Takes a value from the one or two blocks that hold it. Blocks that are not cached are read only if `load` is
    /// set.
    fn out_of_blocks(
        &self,
        (file, next_file): (&Arc<ValueFile>, &dyn Fn() -> Option<Arc<ValueFile>>),
        place: ValuePlace,
        load: bool,
        recent: &mut RecentBlock,
    ) -> io::Result<Option<Bytes>> {
        let (first, offset) = (place.at / CACHE_BLOCK as u64, (place.at % CACHE_BLOCK as u64) as usize);
        let length = place.length as usize;
        if self.blocks.is_off() || length > CACHE_BLOCK / 2 {
            return Ok(None);
        }
        let mut block = |index: u64, needed: usize| {
            let key = (file.number, index);
            match recent {
                Some((other, held)) if *other == key && held.len() >= needed => Ok(Some(held.clone())),
                _ => self.blocks.block(file, index, needed, load, next_file).inspect(|found| {
                    *recent = found.clone().map(|found| (key, found)).or(recent.take());
                }),
            }
        };
        let in_first = length.min(CACHE_BLOCK - offset);
        let Some(head) = block(first, offset + in_first)? else { return Ok(None) };
        let head = head.slice(offset..offset + in_first);
        if in_first == length {
            return Ok(Some(head));
        }
        let rest = length - in_first;
        let Some(tail) = block(first + 1, rest)? else { return Ok(None) };
        let mut value = BytesMut::with_capacity(length);
        value.extend_from_slice(&head);
        value.extend_from_slice(&tail[..rest]);
        Ok(Some(value.freeze()))
    }

    /// Reads values without the block cache, merging neighbours into one piece.
    fn read_alone(&self, wanted: &[WantedValue<'_>], found: &mut [Option<Bytes>]) -> io::Result<()> {
        let mut runs = Vec::new();
        for (run, is_here) in near_runs(wanted).flat_map(|run| self.by_holder(run)) {
            let piece = piece_of(run);
            if is_here || is_to_keep(&piece) {
                give(run, &self.pieces.read(&piece)?, found);
            } else {
                runs.push(run);
            }
        }
        self.read_runs(&runs, found)
    }

    /// Reads each run from the disk, as one piece.
    fn read_runs(&self, runs: &[&[WantedValue<'_>]], found: &mut [Option<Bytes>]) -> io::Result<()> {
        let pieces = runs.iter().map(|run| piece_of(run)).collect();
        for (run, bytes) in runs.iter().zip(self.helpers.read(pieces)?) {
            give(run, &bytes, found);
        }
        Ok(())
    }

    /// Splits a run at the boundaries of cached pieces, since readers start at different offsets. Each part comes with
    /// whether it is cached or being read.
    fn by_holder<'a, 'b>(
        &self,
        mut rest: &'a [WantedValue<'b>],
    ) -> impl Iterator<Item = (&'a [WantedValue<'b>], bool)> {
        let mut holders = self.pieces.holders();
        let mut holder =
            move |value: &WantedValue<'_>| value.file.is_arranged().then(|| holders(&value.place)).flatten();
        std::iter::from_fn(move || {
            let first = holder(rest.first()?);
            let count = 1 + rest[1..].iter().take_while(|value| holder(value) == first).count();
            let (part, behind) = rest.split_at(count);
            rest = behind;
            Some((part, first.is_some()))
        })
    }

    /// Reads ahead the values at `places` if they are in arranged files. For other files the block cache does the
    /// read-ahead.
    pub(super) fn read_ahead(
        &self,
        places: &mut dyn Iterator<Item = ValuePlace>,
        file_of: impl Fn(FileNumber) -> Option<Arc<ValueFile>>,
    ) {
        let mut places = places.peekable();
        let first = places.peek().and_then(|place| file_of(place.file));
        if self.blocks.is_off() || !first.is_some_and(|file| file.is_arranged()) {
            return;
        }
        let mut holders = self.pieces.holders();
        let missing: Vec<_> = places.filter(|place| holders(place).is_none()).collect();
        let files = files_of(&missing, file_of);
        let mut wanted = wanted_values(&missing, &files);
        wanted.retain(|value| value.file.is_arranged());
        let pieces = near_runs(&wanted).map(piece_of);
        let is_worth_it = |piece: &Piece| (PIECE_BYTES_MIN..=PIECE_BYTES_MAX as usize).contains(&piece.length);
        self.pieces.read_ahead(pieces.filter(is_worth_it).collect());
    }
}

/// The files that `places` refer to, except deleted ones.
fn files_of(places: &[ValuePlace], file_of: impl Fn(FileNumber) -> Option<Arc<ValueFile>>) -> OpenFiles {
    let numbers = places.chunk_by(|one, next| one.file == next.file).map(|same| same[0].file);
    numbers.filter_map(|number| Some((number, file_of(number)?))).collect()
}

/// The values at those `places` that are in `files`.
fn wanted_values<'a>(places: &[ValuePlace], files: &'a OpenFiles) -> Vec<WantedValue<'a>> {
    let value =
        |(index, &place): (usize, &ValuePlace)| Some(WantedValue { index, place, file: files.get(&place.file)? });
    let mut wanted = Vec::with_capacity(places.len());
    wanted.extend(places.iter().enumerate().filter_map(value));
    wanted
}

/// True if a piece should be cached for other readers.
fn is_to_keep(piece: &Piece) -> bool {
    piece.file.is_arranged() && (LONG_PIECE_BYTES..=PIECE_BYTES_MAX as usize).contains(&piece.length)
}

/// Gives each value of a run its part of the bytes.
fn give(run: &[WantedValue<'_>], bytes: &Bytes, found: &mut [Option<Bytes>]) {
    for value in run {
        let from = (value.place.at - run[0].place.at) as usize;
        found[value.index] = Some(bytes.slice(from..from + value.place.length as usize));
    }
}

fn block_of(place: &ValuePlace) -> BlockKey {
    (place.file, place.at / CACHE_BLOCK as u64)
}

/// Splits values into runs of neighbours on disk.
fn near_runs<'a, 'b>(mut rest: &'a [WantedValue<'b>]) -> impl Iterator<Item = &'a [WantedValue<'b>]> {
    std::iter::from_fn(move || {
        let first = rest.first()?;
        let mut end = end_of(first);
        let is_near = |next: &&WantedValue<'_>| {
            let at = next.place.at;
            let near = next.place.file == first.place.file && at >= end && at - end <= GAP_MAX;
            end = end_of(next);
            near && end - first.place.at <= PIECE_BYTES_MAX
        };
        let count = 1 + rest[1..].iter().take_while(is_near).count();
        let (run, behind) = rest.split_at(count);
        rest = behind;
        Some(run)
    })
}

fn end_of(value: &WantedValue<'_>) -> u64 {
    value.place.at + u64::from(value.place.length)
}

fn piece_of(run: &[WantedValue<'_>]) -> Piece {
    let (first, last) = (&run[0], &run[run.len() - 1]);
    let at = first.place.at;
    Piece { file: Arc::clone(first.file), at, length: (end_of(last) - at) as usize }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt;

    use super::*;

    #[test]
    fn a_reader_goes_on_in_the_middle_of_what_is_here() {
        const VALUE: u32 = 16_500;
        let bytes: Vec<u8> = (0..VALUE as usize * 250).map(|at| (at / VALUE as usize) as u8).collect();
        let content = tempfile::tempfile().unwrap();
        content.write_all_at(&bytes, 0).unwrap();
        let file = Arc::new(ValueFile::new(1, content.try_clone().unwrap(), bytes.len() as u64).behind(None));
        let file_of = |_| Some(file.clone());
        let reader = ValueReader::new(&Env::real(), 64 << 20);
        let place = |number: u32| ValuePlace { file: 1, at: u64::from(number * VALUE), length: VALUE };
        let read = |from: u32| reader.read(&(from..from + 64).map(place).collect::<Vec<_>>(), file_of);
        read(0).unwrap();
        reader.read_ahead(&mut (64..192).map(place), file_of);
        // Waits until it was read.
        reader.pieces.read(&Piece { file: file.clone(), at: place(64).at, length: 1 }).unwrap();
        content.set_len(0).unwrap();
        for from in [63, 126] {
            for (number, value) in (from..).zip(read(from).unwrap()) {
                assert_eq!(value.unwrap(), vec![number as u8; VALUE as usize]);
            }
        }
        assert!(read(127).is_err(), "a piece ends there");
    }
}
