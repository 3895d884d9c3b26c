//! Tests of range reads of batches that lie between those of other logs.

use super::*;
use crate::engine::value_format::SEALED;

const LOGS: LogNumber = 5;
const UNSORTED_END: Offset = 200;
/// The first offset of the second leader epoch, and the first offset in the second value file.
const SECOND_EPOCH: Offset = 21;
const SECOND_FILE: Offset = 43;

fn stored(log: LogNumber, offset: Offset) -> Bytes {
    let mut batch = BatchBuilder::new(0);
    batch.push(0, None, Some(&vec![log as u8; 15_000 + 7 * offset as usize]), &[]);
    ottla_records::stamp(batch.build(), offset, i32::from(offset >= SECOND_EPOCH), Timestamps::Keep)
}

/// Batches with their own rows or, with `is_sealed`, blocks that were sealed in place.
async fn unsorted(is_sealed: bool) -> Option<Fixture> {
    ottla_base::system::cached_pages(&tempfile::tempfile().unwrap(), 0)?;
    let folder = tempfile::tempdir().unwrap();
    let options = EngineOptions { value_file_bytes_max: 16 * MIB, ..EngineOptions::default() };
    let engine = Engine::open(&Env::real(), folder.path(), &options).unwrap();
    for offset in 0..UNSORTED_END {
        if offset == SECOND_FILE {
            engine.0.store.values.request_roll();
        }
        let mut write = Write::new();
        (1..=LOGS).for_each(|log| write.put_checked(keys::batch(log, offset), stored(log, offset)));
        engine.write(write).await.unwrap();
    }
    if is_sealed {
        let rules = MaintenanceRules { seal_delay: Duration::ZERO, may_arrange: false, ..MaintenanceRules::default() };
        while engine.keep_up(rules.clone()).await.unwrap() {}
        assert!(engine.figures().files > 0);
    }
    let fixture = Fixture { engine, _folder: folder };
    assert_eq!(fixture.place(0).file & SEALED, 0);
    Some(fixture)
}

fn in_file((_, range): &SummarizedRange) -> &dyn VerifiedRange {
    match range {
        VerifiedBatches::InFile(range) => &**range,
        VerifiedBatches::InBuffer(_) => panic!("a direct read"),
    }
}

#[tokio::test]
async fn small_blocks_share_a_range_within_one_file_and_one_epoch() {
    for is_sealed in [false, true] {
        let Some(fixture) = unsorted(is_sealed).await else { return };
        // The second read of an offset uses the verifications of the first.
        for start in [0, 0, 7, SECOND_EPOCH - 1, SECOND_FILE - 1] {
            let ranges = fixture.read(start..UNSORTED_END, VALID_MAX);
            assert!((4..=7).contains(&ranges.len()), "{} ranges", ranges.len());
            let mut next = start;
            for range in &ranges {
                let offsets = std::mem::replace(&mut next, range.0.next_offset)..next;
                let batches: Vec<_> = offsets.clone().map(|offset| stored(LOG, offset)).collect();
                let headers = batches.iter().map(|batch| BatchHeader::parse(batch).unwrap());
                assert_eq!(headers.fold(None, |before, it| Some(BatchSummary::with(before, &it))), Some(range.0));
                assert!(bytes_of(range).unwrap() == batches.concat(), "{offsets:?}");
                assert!(offsets.start >= SECOND_EPOCH || offsets.end <= SECOND_EPOCH, "{offsets:?}");
            }
            assert!(next >= start + 60, "{start}..{next}");
        }
    }
}

#[tokio::test]
async fn a_range_ends_before_a_damaged_block() {
    for at in [7, 11, 15, 16, 18, 5000] {
        let Some(fixture) = unsorted(true).await else { return };
        fixture.damage_block(fixture.place(50), at);
        assert_eq!(fixture.read(0..UNSORTED_END, VALID_MAX).last().unwrap().0.next_offset, 50, "byte {at}");
    }
}

#[tokio::test]
async fn a_file_with_small_blocks_becomes_a_spare_only_after_its_ranges_are_dropped() {
    for is_dropped in [false, true] {
        let Some(fixture) = unsorted(false).await else { return };
        let file = fixture.place(0).file;
        let mut ranges = fixture.read(0..SECOND_FILE, VALID_MAX);
        assert!(!ranges.is_empty() && ranges.iter().all(|range| !in_file(range).is_zero_copy()));
        ranges.retain(|_| !is_dropped);
        assert_eq!(fixture.engine.0.store.files.remove(file, true).unwrap(), is_dropped);
        assert!(ranges.iter().all(|range| bytes_of(range).is_some()));
    }
}

#[tokio::test]
async fn a_read_of_uncached_small_blocks_is_limited_and_fills_the_page_cache() {
    let Some(fixture) = unsorted(true).await else { return };
    let files = &fixture.engine.0.store.files;
    files.list().unwrap().into_iter().for_each(|file| files.open_direct(file).unwrap().forget_cached().unwrap());
    for (end, expected) in [(3, 3), (UNSORTED_END, STEP_READS_MAX as Offset)] {
        let read = RangeRead { bytes_max: 50 * MIB, ..read_of(0..end) };
        let ranges = fixture.engine.verified_ranges(&read).unwrap();
        assert!(ranges.iter().all(|range| !in_file(range).is_zero_copy()));
        assert_eq!(ranges.last().unwrap().0.next_offset, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn the_newest_small_batches_become_ranges_only_without_producers() {
    let Some(fixture) = unsorted(false).await else { return };
    let newest = UNSORTED_END - 10..UNSORTED_END;
    assert!(fixture.read(newest.clone(), VALID_MAX).is_empty());
    tokio::time::advance(Duration::from_secs(1)).await;
    assert_eq!(fixture.read(newest, VALID_MAX).last().unwrap().0.next_offset, UNSORTED_END);
}

#[tokio::test]
async fn small_blocks_are_left_to_a_response_that_can_hold_them() {
    for is_sealed in [false, true] {
        let Some(fixture) = unsorted(is_sealed).await else { return };
        let read = |is_memory_low| fixture.engine.verified_ranges(&RangeRead { is_memory_low, ..read_of(0..END) });
        assert_eq!([false, true].map(|is_memory_low| read(is_memory_low).is_some()), [false, true]);
    }
}
