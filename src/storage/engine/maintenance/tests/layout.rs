//! Tests of sorting from memory, sealing in place on a saturated disk, and merging.

use super::*;
use crate::engine::EngineLayout;
use crate::engine::block_rows::visit_block_rows;
use crate::engine::maintenance::work::BURST_END;

impl Rig {
    /// The number of rows that hold the blocks of `log`.
    fn rows(&self, log: LogNumber) -> usize {
        let mut rows = 0;
        let ids = batch_rows::id_in(log, 0)..batch_rows::id_in(log + 1, 0);
        visit_block_rows(&*self.engine.0.store.view().unwrap(), &ids, &mut |_| (rows += 1, true).1).unwrap();
        rows
    }

    /// Runs maintenance while 20 logs from `first_log` on get 30 batches a second, which are read at the tail, and the
    /// next log gets one. The scheduler sees a disk that is always busy with `mb_per_s`.
    async fn saturate(&self, first_log: LogNumber, seconds: i64, mb_per_s: u64, rules: &MaintenanceRules) {
        const STEP: Duration = Duration::from_millis(100);
        for step in 0..10 * seconds {
            self.append(first_log..first_log + 20, 3 * step..3 * step + 3, 900).await;
            let bytes = 3 * batch(0, 900).len() as u64;
            (first_log..first_log + 20).for_each(|log| EngineLayout(&self.engine).record_tail_read(log, bytes));
            if step % 10 == 0 {
                self.append(first_log + 20..first_log + 21, step / 10..step / 10 + 1, 30).await;
            }
            self.env.sleep(STEP).await;
            self.engine.0.store.files.scheduler().note_commit(mb_per_s * 100_000, STEP);
            self.engine.keep_up(rules.clone()).await.unwrap();
        }
    }

    fn has_backlog(&self) -> bool {
        self.engine.figures().unsealed_bytes > 2 * FILE_BYTES
    }

    fn check_batches(&self, log: LogNumber, offsets: Range<i64>, bytes: usize) {
        let mut found = Vec::new();
        let range = (keys::batch(log, 0), keys::batches_end(log));
        self.engine.scan(Family::Batches, range, &mut |_, batch| (found.push(batch), true).1).unwrap();
        assert!(found.into_iter().eq(offsets.map(|base| batch(base, bytes))), "log {log}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_steady_load_is_sorted_without_reading_the_disk() {
    let (rig, disk) = with_spares().await;
    for base in (0..300).step_by(10) {
        // Only the first commit is not held.
        disk.flip_every((base >= 50).into());
        rig.append(0..20, base..base + 10, 900).await;
        rig.wait(1).await;
    }
    disk.flip_every(0);
    assert!(rig.engine.figures().arranged_bytes > 4 * FILE_BYTES);
    assert_eq!(rig.engine.damage_counts().found, 0);
    rig.check_batches(7, 0..300, 900);
}

#[tokio::test(start_paused = true)]
async fn a_saturated_disk_copies_only_slow_logs_and_sorts_the_rest_later() {
    for may_pack in [false, true] {
        let (rig, _) = with_spares().await;
        let layout = EngineLayout(&rig.engine);
        may_pack.then(|| layout.allow_packed_rows());
        layout.assume_saturated();
        for base in 0..8 {
            rig.append(0..20, 20 * base..20 * base + 20, 900).await;
            rig.append(30..31, base..base + 1, 30).await;
            rig.wait(1).await;
        }
        let blocks = rig.blocks(3);
        let figures = rig.engine.figures();
        assert!(blocks.len() > 100 && blocks.iter().all(|block| block.place.file & SEALED == 0));
        assert_eq!(rig.rows(3) < 5, may_pack);
        assert!((1..1000).contains(&figures.arranged_bytes) && figures.is_running, "{figures:?}");
        assert!(layout.figures().unsorted_bytes > 2_000_000);
        rig.delete(3..4, 7).await;
        rig.wait(1).await;
        rig.check_batches(3, 7..160, 900);
        rig.wait(45).await;
        assert_eq!((layout.figures().unsorted_bytes, rig.engine.figures().is_running), (0, false));
        assert!(rig.blocks(3).len() <= 4, "{:?}", rig.blocks(3));
        rig.check_batches(3, 7..160, 900);
        rig.check_batches(30, 0..8, 30);
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_short_and_fast_burst_waits_to_be_sealed() {
    let cases = [
        (8, 400, rules(), true),
        (14, 400, rules(), false),
        (8, 131, rules(), false),
        (8, 400, MaintenanceRules { room_bytes: FILE_BYTES * 3 / 2, ..rules() }, false),
        (8, 400, MaintenanceRules { seals_all: true, ..rules() }, false),
    ];
    for (index, (seconds, mb_per_s, rules, has_backlog)) in cases.into_iter().enumerate() {
        let rig = Rig::new();
        rig.saturate(0, seconds, mb_per_s, &rules).await;
        assert_eq!(rig.has_backlog(), has_backlog, "case {index}: {:?}", rig.engine.figures());
    }
}

#[tokio::test(start_paused = true)]
async fn a_short_burst_is_sorted_when_it_ends_without_being_sealed_in_place() {
    let rig = Rig::new();
    let layout = EngineLayout(&rig.engine);
    rig.saturate(0, 8, 400, &rules()).await;
    let unsorted_bytes = layout.figures().unsorted_bytes;
    assert!(unsorted_bytes <= FILE_BYTES);
    // The producers' average rate is still high, and the batches are not held.
    rig.env.sleep(BURST_END).await;
    rig.engine.keep_up(rules()).await.unwrap();
    assert!(!rig.has_backlog() && layout.figures().unsorted_bytes == unsorted_bytes, "{:?}", layout.figures());
    rig.wait(3).await;
    assert_eq!(layout.figures().unsorted_bytes, 0);
    rig.check_batches(3, 0..240, 900);
}

#[tokio::test(start_paused = true)]
async fn sorting_overwrites_the_files_that_it_has_read_back_unless_producers_need_them() {
    for has_producers in [false, true] {
        let (rig, disk) = with_spares().await;
        rig.hold_nothing();
        rig.append(0..10, 0..900, 900).await;
        rig.env.sleep(2 * BURST_END).await;
        let created = disk.created_files();
        let rules = MaintenanceRules { sort_bytes: FILE_BYTES, seals_all: true, ..rules() };
        let producers = async {
            loop {
                has_producers.then(|| rig.engine.0.store.files.scheduler().note_commit(1 << 20, Duration::ZERO));
                rig.env.sleep(BURST_END / 4).await;
            }
        };
        tokio::select! {
            biased;
            () = producers => {}
            () = async { while rig.engine.keep_up(rules.clone()).await.unwrap() {} } => {}
        }
        let created = disk.created_files() - created;
        assert!(rig.engine.figures().arranged_bytes > 8 * FILE_BYTES);
        assert!(if has_producers { created >= 8 } else { created <= 3 }, "{created} new files");
        // The last file is much shorter than the spare that it was made of.
        while !rig.engine.scrub(u64::MAX).unwrap().1 {}
        assert_eq!(rig.engine.damage_counts().found, 0);
        rig.check_batches(3, 0..900, 900);
    }
}

#[tokio::test(start_paused = true)]
async fn the_spares_for_sorting_are_deleted_when_it_ends() {
    let (rig, disk) = with_spares().await;
    rig.hold_nothing();
    rig.append(0..10, 0..900, 900).await;
    for _ in 0..10 {
        // The average write rate decays, so the write queue needs no spares.
        rig.env.sleep(Duration::from_secs(1)).await;
        rig.engine.0.store.files.scheduler().load();
    }
    let has_spares = || disk.files().iter().any(|(path, _)| path.to_string_lossy().ends_with(SPARE));
    let rules =
        MaintenanceRules { sort_bytes: FILE_BYTES, seals_all: true, seal_delay: Duration::from_secs(3600), ..rules() };
    while rig.engine.keep_up(rules.clone()).await.unwrap() {}
    assert!(has_spares());
    rig.engine.keep_up(rules).await.unwrap();
    assert!(!has_spares());
}

#[tokio::test(start_paused = true)]
async fn a_burst_that_does_not_end_still_has_its_slow_logs_copied() {
    let rig = Rig::new();
    rig.saturate(0, 14, 400, &rules()).await;
    let blocks = rig.blocks(20);
    assert!(blocks.last().is_some_and(|block| block.last as i64 >= 10), "{blocks:?}");
    assert!(blocks.iter().all(|block| block.place.file & SEALED != 0 || block.last as i64 == 0), "{blocks:?}");
}

#[tokio::test(start_paused = true)]
async fn a_burst_does_not_wait_while_its_batches_fill_the_memory() {
    let rig = Rig::new();
    rig.saturate(0, 1, 400, &rules()).await;
    rig.engine.0.store.held.set_skipped(Default::default());
    let files = rig.engine.figures().files;
    rig.saturate(40, 8, 400, &rules()).await;
    assert!(files > 0 && rig.engine.figures().files > files, "{files}, then {:?}", rig.engine.figures());
    assert!(rig.has_backlog(), "the burst waits again once sealing has freed the memory");
}

#[tokio::test(start_paused = true)]
async fn a_burst_waits_for_consumers_that_read_from_the_disk_until_the_seal_delay() {
    let rig = Rig::new();
    rig.hold_nothing();
    rig.saturate(0, 8, 400, &rules()).await;
    for second in 8..45 {
        rig.engine.0.store.files.scheduler().note_consumer_read(FILE_BYTES);
        rig.env.sleep(BURST_END).await;
        rig.engine.keep_up(rules()).await.unwrap();
        assert!(second > 28 || rig.has_backlog(), "after {second} s");
        rig.env.sleep(Duration::from_secs(1) - BURST_END).await;
    }
    assert!(!rig.has_backlog());
    rig.check_batches(3, 0..240, 900);
}

#[tokio::test(start_paused = true)]
async fn a_consumed_burst_is_not_copied_in_any_of_its_windows() {
    let rig = Rig::new();
    rig.saturate(200, 9, 400, &rules()).await;
    assert!(rig.has_backlog());
    rig.env.sleep(BURST_END).await;
    let before = rig.engine.figures().arranged_bytes;
    while rig.engine.figures().unsealed_bytes > FILE_BYTES {
        assert!(rig.engine.keep_up(MaintenanceRules { sort_bytes: FILE_BYTES, ..rules() }).await.unwrap());
    }
    let figures = rig.engine.figures();
    assert!(figures.arranged_bytes - before < 10_000, "only the slow log is copied: {figures:?}");
}

#[tokio::test(start_paused = true)]
async fn small_blocks_are_merged_and_each_is_copied_a_few_times() {
    let env = Env::simulated(1, 0, MemoryNetwork::new().host("rig"));
    let options = EngineOptions { preallocate: false, ..EngineOptions::default() };
    let rig = Rig { engine: Engine::in_memory(&env, &MemoryDisk::new(), &options), env };
    for base in 0..100 {
        rig.append(0..5, base..base + 1, 100).await;
        while rig.engine.keep_up(MaintenanceRules { seals_all: true, ..rules() }).await.unwrap() {}
        assert!(rig.blocks(2).len() <= 10, "{base}");
    }
    rig.wait(50).await;
    let figures = rig.engine.figures();
    assert_eq!((rig.blocks(2).len(), figures.files), (1, 1));
    assert!(figures.arranged_bytes <= 6 * figures.appended_bytes, "{figures:?}");
    rig.check_batches(2, 0..100, 100);
}

#[tokio::test(start_paused = true)]
async fn a_fetch_of_scattered_batches_ends_after_a_bounded_number_of_reads() {
    let rig = Rig::new();
    for base in 0..150 {
        rig.append(0..1, base..base + 1, 10).await;
        rig.append(1..2, base..base + 1, 33_000).await;
    }
    let range = (keys::batch(0, 0), keys::batches_end(0));
    let mut count = 0;
    rig.engine.batches_from_floor(range, range.0, 1 << 20, &mut |_, _| (count += 1, true).1).unwrap();
    assert_eq!(count, 128);
    rig.check_batches(0, 0..150, 10);
}

#[tokio::test(start_paused = true)]
async fn a_fetch_ends_early_before_a_block_that_the_next_fetch_can_hold() {
    let rig = Rig::new();
    rig.append(0..20, 0..400, 900).await;
    rig.wait(100).await;
    let blocks = rig.blocks(0);
    assert!(blocks[..2].iter().all(|block| block.place.file & SEALED != 0), "{blocks:?}");
    let last = blocks[0].last as i64;
    let block_bytes = blocks[1].place.length as usize;
    let batches_read = |bytes_max: usize| {
        let range = (keys::batch(0, 0), keys::batches_end(0));
        let mut count = 0;
        let mut visit = |_: &[u8], _: Bytes| (count += 1, true).1;
        rig.engine.batches_from_floor(range, keys::batch(0, last), bytes_max, &mut visit).unwrap();
        count
    };
    assert_eq!(batches_read(block_bytes), 1);
    assert!(batches_read(block_bytes - 1) > 1);
}

#[tokio::test(start_paused = true)]
async fn batches_are_written_once_if_consumers_read_them_at_the_tail() {
    let cases = [
        (200..220, 200..220, false),
        (200..220, 200..210, true),
        (200..220, 0..0, true),
        (200..290, 200..290, true),
        // Two retentions, and none.
        (190..210, 190..210, true),
        (0..20, 0..20, true),
    ];
    for (logs, consumed, is_copied) in cases {
        let rig = Rig::new();
        for base in (0..100).step_by(2) {
            rig.append(logs.clone(), base..base + 2, 1000).await;
            let bytes = 2 * batch(0, 1000).len() as u64;
            consumed.clone().for_each(|log| EngineLayout(&rig.engine).record_tail_read(log, bytes));
            rig.wait(1).await;
        }
        rig.wait(100).await;
        let figures = rig.engine.figures();
        let copied_percent = 100 * figures.arranged_bytes / figures.appended_bytes;
        assert!(if is_copied { copied_percent >= 90 } else { copied_percent < 10 }, "{consumed:?}: {figures:?}");
        rig.check_batches(logs.start, 0..100, 1000);
    }
}
