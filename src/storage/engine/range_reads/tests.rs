//! Tests of range reads on real files: ranges hold the stored batches, reflect later changes, and never contain damaged
//! bytes.

mod unsorted;

use std::os::unix::fs::FileExt;

use bytes::Bytes;

use super::*;
use crate::engine::{Engine, EngineOptions, MaintenanceRules, Write};
use crate::keys::{self, Family};
use ottla_base::env::Env;
use ottla_records::{BatchBuilder, Timestamps};

const LOG: LogNumber = 1;
const END: Offset = 400;
const MIB: u64 = 1 << 20;
/// The last batches, which one read returns.
const SHORT_RUN: Range<Offset> = END - 45..END;

struct Fixture {
    engine: Engine,
    _folder: tempfile::TempDir,
}

fn batch(offset: Offset, fill: u8) -> Bytes {
    let mut batch = BatchBuilder::new(0);
    batch.push(0, None, Some(&[fill; 16_000]), &[]);
    ottla_records::stamp(batch.build(), offset, 0, Timestamps::Keep)
}

fn read_of(offsets: Range<Offset>) -> RangeRead {
    RangeRead { log: LOG, offsets, bytes_max: MIB, at_least_one: true, valid_for: VALID_MAX, is_memory_low: true }
}

fn bytes_of((summary, range): &SummarizedRange) -> Option<Vec<u8>> {
    let range = match range {
        VerifiedBatches::InFile(range) => range,
        VerifiedBatches::InBuffer(bytes) => return Some(bytes.to_vec()),
    };
    let mut bytes = vec![0; summary.bytes as usize];
    let mut filled = 0;
    while filled < bytes.len() {
        // The parts end inside blocks, as the writes to a socket do.
        let part = filled..bytes.len().min(filled + 25_000);
        let count = range.transfer(part, &mut |file, at, count| file.read_at(&mut bytes[filled..][..count], at))?;
        filled += count.ok().filter(|count| *count > 0).expect("bytes of the file");
    }
    Some(bytes)
}

impl Fixture {
    /// `None` on a system that does not report what is cached.
    async fn new() -> Option<Fixture> {
        ottla_base::system::cached_pages(&tempfile::tempfile().unwrap(), 0)?;
        let folder = tempfile::tempdir().unwrap();
        let engine = Engine::open(&Env::real(), folder.path(), &EngineOptions::default()).unwrap();
        let fixture = Fixture { engine, _folder: folder };
        fixture.replace_from(0, b'a').await;
        Some(fixture)
    }

    /// Truncates the log, fills it up to `END`, and seals it.
    async fn replace_from(&self, from: Offset, fill: u8) {
        let mut write = Write::new();
        write.delete_range(Family::Batches, (keys::batch(LOG, from), keys::batch(LOG, END)));
        (from..END).for_each(|offset| write.put_checked(keys::batch(LOG, offset), batch(offset, fill)));
        self.engine.write(write).await.unwrap();
        self.engine.keep_up(MaintenanceRules { seals_all: true, ..MaintenanceRules::default() }).await.unwrap();
    }

    fn read(&self, offsets: Range<Offset>, valid_for: Duration) -> Vec<SummarizedRange> {
        let read = RangeRead { valid_for, ..read_of(offsets) };
        self.engine.verified_ranges(&read).unwrap_or_default()
    }

    /// Checks that a read returns consecutive batches, filled as `fill_of` says. Returns the offset after them.
    fn check(&self, offsets: Range<Offset>, fill_of: impl Fn(Offset) -> u8) -> Offset {
        let ranges = self.read(offsets.clone(), VALID_MAX);
        let end = ranges.last().expect("a range").0.next_offset;
        let found: Vec<_> = ranges.iter().flat_map(|range| bytes_of(range).unwrap()).collect();
        let expected: Vec<_> = (offsets.start..end).flat_map(|offset| batch(offset, fill_of(offset))).collect();
        assert!(found == expected && end <= offsets.end && found.len() as u64 <= MIB, "{offsets:?} ended at {end}");
        end
    }

    /// The place of the block that has `offset`.
    fn place(&self, offset: Offset) -> ValueLocation {
        read_of(offset..END).locate(&self.engine.0.store).unwrap().0[0].place
    }

    /// Evicts the file of the short run. False on a file system that keeps its files in memory.
    fn evict(&self) -> bool {
        let place = self.place(SHORT_RUN.start);
        let files = &self.engine.0.store.files;
        std::fs::File::open(files.path(place.file)).unwrap().sync_all().unwrap();
        files.open_direct(place.file).unwrap().forget_cached().unwrap();
        !files.get(place.file).unwrap().unwrap().is_middle_cached(place)
    }

    /// Inverts one byte of the first block.
    fn damage(&self, at: u64) {
        self.damage_block(self.place(0), at);
    }

    fn damage_block(&self, place: ValueLocation, at: u64) {
        let store = &self.engine.0.store;
        let file = std::fs::File::options().read(true).write(true).open(store.files.path(place.file)).unwrap();
        let mut byte = [0];
        file.read_exact_at(&mut byte, place.at + at).unwrap();
        file.write_all_at(&[!byte[0]], place.at + at).unwrap();
    }
}

#[tokio::test]
async fn ranges_hold_the_stored_batches_from_any_offset_and_up_to_any_end() {
    let Some(fixture) = Fixture::new().await else { return };
    for start in (0..END - 100).step_by(7) {
        for end in [END, start + 40, END] {
            assert!(fixture.check(start..end, |_| b'a') >= start + 24);
        }
    }
}

#[tokio::test]
async fn known_blocks_are_not_used_after_a_truncation() {
    let Some(fixture) = Fixture::new().await else { return };
    let second = fixture.check(0..END, |_| b'a');
    fixture.replace_from(second + 3, b'b').await;
    let mut offset = 0;
    while offset < END - 20 {
        offset = fixture.check(offset..END, |offset| if offset < second + 3 { b'a' } else { b'b' });
    }
}

#[tokio::test]
async fn a_new_verification_finds_damage_in_any_field_and_revokes_the_earlier_one() {
    // The base offset, the length, the leader epoch, the magic byte, the CRC, a record, and the second batch's offset.
    for at in [7, 11, 15, 16, 18, 5000, batch(0, 0).len() as u64 + 7] {
        let Some(fixture) = Fixture::new().await else { return };
        fixture.check(0..END, |_| b'a');
        fixture.damage(at);
        assert!(fixture.read(0..END, Duration::from_nanos(1)).is_empty(), "byte {at}");
        assert!(fixture.read(0..END, VALID_MAX).is_empty(), "byte {at}");
    }
}

#[tokio::test]
async fn an_expired_verification_is_neither_used_nor_sent() {
    let Some(fixture) = Fixture::new().await else { return };
    let brief = Duration::from_nanos(1);
    assert_eq!(bytes_of(&fixture.read(0..END, brief)[0]), None);
    fixture.damage(5000);
    assert!(fixture.read(0..END, brief).is_empty());
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_missing_page_revokes_the_verifications_that_its_reader_may_reload() {
    use crate::engine::{direct::block_start, disk::BLOCK};
    use rustix::fs::{Advice, fadvise};
    use std::num::NonZeroU64;

    let has_small_pages = ottla_base::system::CachedPages::whole_pages(0..1).end == BLOCK as u64;
    let Some(fixture) = Fixture::new().await.filter(|it| has_small_pages && it.evict()) else { return };
    let files = &fixture.engine.0.store.files;
    let mut places: Vec<_> = (0..END / 2).map(|offset| fixture.place(offset)).collect();
    places.dedup();
    assert!(places[1..3].iter().all(|place| place.at % BLOCK as u64 != 0), "neighbours share a page");
    let file = std::fs::File::open(files.path(places[0].file)).unwrap();
    // Without read-ahead, each page is cached on its own, and can be evicted on its own.
    fadvise(&file, 0, None, Advice::Random).unwrap();
    let revoked_by = |evicted: u64, reader: &dyn Fn(&[SummarizedRange])| {
        (0..places[8].at).step_by(BLOCK).for_each(|at| file.read_exact_at(&mut [0], at).unwrap());
        let read = RangeRead { bytes_max: places[6].at, ..read_of(0..END) };
        let ranges = fixture.engine.verified_ranges(&read).unwrap();
        assert!(ranges.len() >= 5 && ranges.iter().all(|range| bytes_of(range).is_some()));
        fadvise(&file, block_start(evicted), NonZeroU64::new(BLOCK as u64), Advice::DontNeed).unwrap();
        reader(&ranges);
        let is_revoked = |index: &usize| files.watch().verifications.lock().find(places[*index]).is_none();
        (0..5).filter(is_revoked).collect::<Vec<_>>()
    };
    let cached = files.open_for_sending(places[1].file, true).unwrap();
    let block = places[1].at..places[1].end();
    let inside = block.start + 10_000;
    let send = |ranges: &[SummarizedRange]| assert_eq!(bytes_of(&ranges[1]), None);
    assert_eq!(revoked_by(inside, &send), [1]);
    assert_eq!(revoked_by(block.start, &send), [0, 1]);
    assert_eq!(revoked_by(inside, &|_| cached.prefetch(block.clone(), true)), [1, 2, 3, 4]);
    assert_eq!(revoked_by(block.start, &|_| cached.prefetch(block.clone(), true)), [0, 1, 2, 3, 4]);
    assert_eq!(revoked_by(inside, &|_| cached.prefetch(block.clone(), false)), [1]);
    assert_eq!(revoked_by(block.start, &|_| cached.prefetch(block.clone(), false)), [0, 1]);
    assert_eq!(revoked_by(block.end, &|_| cached.prefetch(block.clone(), false)), [1, 2]);
}

#[tokio::test]
async fn a_waiting_range_is_sent_only_while_its_block_counts_as_verified() {
    let Some(fixture) = Fixture::new().await else { return };
    let files = &fixture.engine.0.store.files;
    let block = fixture.place(0);
    let file = files.open_for_sending(block.file, true).unwrap();
    fixture.check(0..END, |_| b'a');
    let now = files.env().now();
    let waiting = FileRange {
        file: Arc::downgrade(&file),
        blocks: vec![RangeBlock { place: block, skipped: 0, start: 0 }],
        is_zero_copy: true,
        valid_until: now + VALID_MAX,
        found: (now - REVERIFY_AFTER, file.misses.load(Ordering::Relaxed)),
        is_revoked: Arc::default(),
        watch: files.watch().clone(),
    };
    let is_sent = || waiting.transfer(0..1, &mut |_, _, _| Ok(1)).is_some();
    file.invalidate_range(block.end()..u64::MAX);
    assert!(is_sent());
    file.invalidate_range(block.end() - 1..u64::MAX);
    assert!(!is_sent());
}

#[tokio::test]
async fn a_copy_has_the_bytes_of_the_file_and_loads_no_page() {
    let Some(fixture) = Fixture::new().await.filter(Fixture::evict) else { return };
    let place = fixture.place(SHORT_RUN.start);
    let files = &fixture.engine.0.store.files;
    let copy = tempfile::NamedTempFile::new().unwrap();
    crate::backups::copy_with_mtime(&files.path(place.file), copy.path()).unwrap();
    assert!(!files.get(place.file).unwrap().unwrap().is_middle_cached(place));
    assert!(std::fs::read(copy.path()).unwrap() == std::fs::read(files.path(place.file)).unwrap());
}

#[tokio::test]
async fn uncached_blocks_are_read_directly_once_and_then_through_the_page_cache() {
    let Some(fixture) = Fixture::new().await.filter(Fixture::evict) else { return };
    let is_buffered = |offsets| matches!(fixture.read(offsets, VALID_MAX)[0].1, VerifiedBatches::InBuffer(_));
    for offsets in [SHORT_RUN, 0..END] {
        assert!(fixture.evict());
        assert_eq!([(); 3].map(|()| is_buffered(offsets.clone())), [true, false, false], "{offsets:?}");
    }
    for start in SHORT_RUN.take(20) {
        assert!(fixture.evict());
        assert_eq!(fixture.check(start..END, |_| b'a'), END);
    }
}

#[tokio::test]
async fn direct_reads_end_while_responses_keep_all_buffers() {
    let Some(fixture) = Fixture::new().await.filter(Fixture::evict) else { return };
    let is_buffered = |ranges: &[SummarizedRange]| matches!(ranges[0].1, VerifiedBatches::InBuffer(_));
    let read_twice = || {
        assert!(fixture.evict());
        [(); 2].map(|()| fixture.read(SHORT_RUN, VALID_MAX)).into_iter().find(|ranges| is_buffered(ranges))
    };
    let mut responses: Vec<_> = std::iter::from_fn(read_twice).take(100).collect();
    assert!((2..=34).contains(&responses.len()), "{}", responses.len());
    responses.pop();
    assert!(read_twice().is_some());
}

#[tokio::test]
async fn a_direct_read_finds_damage_in_any_field() {
    for at in [7, 11, 15, 16, 18, 5000, batch(0, 0).len() as u64 + 7] {
        let Some(fixture) = Fixture::new().await.filter(Fixture::evict) else { return };
        fixture.damage_block(fixture.place(SHORT_RUN.start), at);
        assert!(fixture.evict() && fixture.read(SHORT_RUN, VALID_MAX).is_empty(), "byte {at}");
    }
}

#[tokio::test]
async fn a_consumer_of_uncached_blocks_gets_those_that_were_read_ahead() {
    let Some(fixture) = Fixture::new().await.filter(Fixture::evict) else { return };
    let store = &fixture.engine.0.store;
    let second = fixture.check(0..END, |_| b'a');
    // These blocks would go through the page cache, had the first read not started on them.
    let place = fixture.place(second);
    let file = std::fs::File::open(store.files.path(place.file)).unwrap();
    file.read_exact_at(&mut [0], place.at.midpoint(place.end())).unwrap();
    let ranges = fixture.read(second..END, VALID_MAX);
    assert!(matches!(ranges[0].1, VerifiedBatches::InBuffer(_)));
    assert!(bytes_of(&ranges[0]).unwrap().starts_with(&batch(second, b'a')));

    // What was read ahead is no longer part of the log.
    let third = ranges.last().unwrap().0.next_offset;
    fixture.replace_from(third, b'b').await;
    fixture.check(third..END, |_| b'b');
}
