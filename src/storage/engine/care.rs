//! Engine operations for the health of a data directory: stall detection, damage tracking, scrubbing and index salvage.

use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::Engine;
use super::batch_rows::{BatchId, ID_END, id_in, id_of, log_of_id};
use super::blocking::block_on;
use super::damaged_files::DamageCounts;
use super::direct;
use super::frozen::DamagedRows;
use super::inspection::{Inspector, StoredBatch};
use super::plan::{BatchSource, locate_all};
use super::scrubbing::ScrubThrottle;
use super::watched_file::is_disk_error;
use super::write::{Op, StorageFailure, Write};
use super::{blocks, range_tombstones, reindexing, salvaging};
use crate::index_loss::{KeyGap, key_at};
use crate::keys::{Family, Key, LogNumber};
use ottla_base::ids::Offset;

impl Engine {
    /// The ages of the oldest pending write and the oldest pending read. The write age is zero while writes wait for
    /// free space.
    pub(crate) fn io_ages(&self) -> (Duration, Duration) {
        let store = &self.0.store;
        (if self.is_full() { Duration::ZERO } else { store.writing.oldest() }, store.files.reading().oldest())
    }

    /// Records whether writes are stalled. While they are, producers do not wait for the write queue.
    pub(crate) fn set_writes_stalled(&self, is_stalled: bool) {
        self.0.write_queue.set_stalled(is_stalled);
    }

    /// Records whether reads are stalled. While they are, no new read starts.
    pub(crate) fn set_reads_stalled(&self, is_stalled: bool) {
        self.0.store.files.reading().set_stalled(is_stalled);
    }

    /// True if writes are stalled and the write queue exceeds its limit.
    pub(crate) fn is_overloaded(&self) -> bool {
        self.0.write_queue.is_overloaded()
    }

    /// Runs a write that bypasses the write queue, monitored by the I/O watchdog.
    pub(crate) fn watch_write<T>(&self, write: impl FnOnce() -> T) -> T {
        let _pending = self.0.store.writing.begin();
        write()
    }

    /// True if recovery has discarded a write that may have been acknowledged, or if that cannot be determined.
    pub(crate) fn has_lost_write(&self) -> bool {
        self.0.store.values.has_lost_write().unwrap_or(true)
    }

    /// Clears the record of a lost write. If that fails, the next startup reports the loss again.
    pub(crate) fn forget_lost_write(&self) {
        let _ = self.0.store.values.forget_lost_write();
    }

    pub(crate) fn syncs_commits(&self) -> bool {
        self.0.store.options.sync
    }

    /// Closes the engine, and waits for its threads to end, so that dropping it closes the index. Blocking.
    pub(crate) fn close_and_release(&self) {
        self.close(true);
        while self.0.store.has_threads() && Arc::strong_count(&self.0.store) > 1 {
            self.0.env.sleep_blocking(Duration::from_millis(1));
        }
    }

    /// Fails if a row in `range` cannot be read.
    pub(crate) fn check_rows(&self, family: Family, range: (Key, Key)) -> Result<(), StorageFailure> {
        self.0.store.view()?.visit(family, range, &mut |_, _| true)
    }

    /// True if a write that deletes batches has not completed, or if deleting their files is waiting for another write
    /// or a flush.
    pub(crate) fn has_pending_deletion(&self) -> bool {
        let store = &self.0.store;
        self.0.write_queue.has_queued_deletion()
            || !store.range_tombstones.lock().is_empty()
            || store.is_reclaiming.load(Ordering::Relaxed)
            || store.is_flush_blocked.load(Ordering::Relaxed)
    }

    /// While this flag is set, storage maintenance reclaims every dead byte, because a writer is waiting for free
    /// space.
    pub(crate) fn set_space_wanted(&self, is_wanted: bool) {
        self.0.store.is_space_wanted.store(is_wanted, Ordering::Relaxed);
    }

    pub(crate) fn damage_counts(&self) -> DamageCounts {
        let counts = self.0.store.files.damage().counts();
        DamageCounts { unreadable: counts.unreadable + self.0.store.rows.io_errors(), ..counts }
    }

    /// The ranges of base offsets with damaged batches that were located since the last call.
    pub(crate) fn take_damaged_ranges(&self) -> Vec<(LogNumber, Range<Offset>)> {
        let taken = self.0.store.files.damage().take_batches().into_iter();
        taken.map(|ids| (log_of_id(ids.start), ids.start as Offset..ids.end as Offset)).collect()
    }

    /// True if the index serves no requests until it is rebuilt.
    pub(crate) fn is_index_stopped(&self) -> bool {
        self.0.store.rows.is_stopped()
    }

    /// Reads the beginning of the newest value file from the disk. False if that returns an I/O error. Blocking.
    pub(crate) fn can_read(&self) -> bool {
        let store = &self.0.store;
        let read = store.files.open_direct(store.values.end().file).and_then(|it| direct::read_exact(&*it, 0, 1));
        let has_failed = read.is_err_and(|error| is_disk_error(&error));
        if has_failed {
            store.files.damage().count_io_error();
        }
        !has_failed
    }

    /// The first error that indicated damage to the index.
    pub(crate) fn index_damage(&self) -> Option<String> {
        self.0.store.rows.damage()
    }

    /// Reads a log's batches below `offsets.end` from disk, starting with a batch at or before `offsets.start`, until
    /// `visit` returns false.
    pub(crate) fn inspect(
        &self,
        log: LogNumber,
        offsets: Range<Offset>,
        visit: &mut dyn FnMut(Offset, StoredBatch) -> bool,
    ) -> Result<(), StorageFailure> {
        let ids = id_in(log, 0)..id_in(log, offsets.end as u64);
        let at = id_in(log, offsets.start as u64);
        Inspector::new(&self.0.store).visit(ids, at, &mut |id, batch| visit(id as Offset, batch))
    }

    /// The ranges of base offsets within `offsets`, grouped by the file that holds them, newest file first.
    pub(crate) fn runs_by_file(
        &self,
        log: LogNumber,
        offsets: Range<Offset>,
    ) -> Result<Vec<Vec<Range<Offset>>>, StorageFailure> {
        let ids = id_in(log, offsets.start as u64)..id_in(log, offsets.end as u64);
        let [mut unsealed, mut sealed] = [(); 2].map(|()| BTreeMap::<_, Vec<_>>::new());
        for source in locate_all(&*self.0.store.view()?, ids.clone())? {
            let files = if matches!(source, BatchSource::Batch(..)) { &mut unsealed } else { &mut sealed };
            let file = source.place().map_or(u32::MAX, |place| place.file);
            let Range { start, end } = source.ids();
            files.entry(file).or_default().push(start.max(ids.start) as Offset..end.min(ids.end) as Offset);
        }
        let order = reindexing::newest_first(&self.0.store, &sealed.keys().copied().collect::<Vec<_>>());
        Ok(unsealed.into_values().rev().chain(order.iter().filter_map(|file| sealed.remove(file))).collect())
    }

    /// Forces every block to be verified again before it is sent.
    pub(crate) fn clear_verifications(&self) {
        self.0.store.files.clear_verifications();
    }

    /// Runs one step of the scrubber. Returns the number of bytes read, and whether a pass is complete. Blocking.
    pub(crate) fn scrub(&self, bytes_per_second: u64) -> Result<(u64, bool), StorageFailure> {
        let mut scrubber = self.0.scrubber.lock();
        if self.is_closed() {
            return Ok((0, false));
        }
        let write_queue = self.0.write_queue.clone();
        let store = self.0.store.clone();
        let progress = (0, store.client_activity()).into();
        let bytes_per_second = self.0.store.has_threads().then_some(bytes_per_second);
        let pace = Arc::new(ScrubThrottle { write_queue, store, bytes_per_second, progress });
        let is_complete = scrubber.step(&pace)?;
        Ok((pace.progress.lock().0, is_complete))
    }

    /// Copies the readable rows of a closed engine into a new index at `to`, together with the `known` rows and the
    /// range tombstones.
    pub(crate) fn salvage_rows(&self, to: &Path, mut known: Vec<Op>) -> Result<Vec<KeyGap>, StorageFailure> {
        let store = &self.0.store;
        // After a failure, the in-memory state is ahead of the stored rows.
        let is_flushed = self.failure().is_none();
        if is_flushed {
            known.extend(store.range_tombstones.lock().rows());
        }
        salvaging::copy_rows(&*store.rows.view(), store.files.folder(), to, &known, is_flushed)
    }

    /// Copies the readable rows into a new index at `to`, for the `records` directory of an engine that cannot be
    /// opened.
    pub(crate) fn salvage_stored_rows(records: &Path, to: &Path) -> Result<Vec<KeyGap>, StorageFailure> {
        salvaging::copy_rows(&DamagedRows::open(&records.join("rows"))?, records, to, &[], false)
    }

    /// Restores the rows in `gaps` as far as the data files allow. Returns the ranges, by log and base offset, whose
    /// batches may now be incomplete or obsolete. Must be called before storage maintenance first runs. Blocking.
    pub(crate) fn reindex(&self, gaps: &[KeyGap]) -> Result<Vec<RangeInclusive<(LogNumber, u64)>>, StorageFailure> {
        let ids = |family, tag| gaps.iter().filter_map(|gap| lost_ids(gap, family, tag)).collect::<Vec<_>>();
        let of_blocks = ids(Family::Blocks, Some(blocks::BLOCK_ROW));
        let of_batches = ids(Family::Batches, None);
        let (write, sealing) = reindexing::restore_rows(&self.0.store, &of_blocks, &of_batches)?;
        self.write_flushed(write)?;
        *self.0.store.first_sealing.lock() = sealing;
        self.0.figures.lock().is_converting = !sealing.is_converted;
        let affected = [of_blocks, of_batches, ids(Family::Blocks, Some(range_tombstones::TOMBSTONE_ROW))].concat();
        let split = |id: BatchId| (log_of_id(id), id as u64);
        Ok(affected.into_iter().map(|ids| split(ids.start)..=split(ids.end)).collect())
    }

    /// Commits `write` and flushes the index, so that the rows are durable without the value log. Blocking; not for use
    /// on a simulated disk.
    pub(crate) fn write_flushed(&self, write: Write) -> Result<(), StorageFailure> {
        block_on(self.write(write))?;
        self.0.store.flush()
    }
}

/// The range of batches whose rows may lie in `gap`, considering the keys in `family` that begin with `tag`.
fn lost_ids(gap: &KeyGap, family: Family, tag: Option<u8>) -> Option<Range<BatchId>> {
    let id_at = |place: u128| {
        let key = key_at(place);
        let mut bytes = key.as_slice().to_vec();
        bytes.resize(13, 0);
        match tag {
            None => id_of(&bytes[..12]),
            Some(tag) if bytes[0] == tag => id_of(&bytes[1..]),
            Some(tag) if bytes[0] < tag => 0,
            Some(_) => ID_END,
        }
    };
    let places = gap.places(family)?;
    let first = id_at(*places.start());
    let last = id_at(*places.end());
    (last > 0 && first < ID_END).then(|| first..(last + 1).min(ID_END))
}
