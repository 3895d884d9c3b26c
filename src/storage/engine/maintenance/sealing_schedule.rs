//! Decides when value files are sealed, and how much data is held in memory until then.
//!
//! A closed file is sealed immediately if its batches are in memory, or if the disk stays saturated. Otherwise files
//! are sealed once they are old enough and there are enough of them, or when they hold deleted batches. A large burst
//! of writes is sealed as soon as it ends, while the disk is idle and before its readers arrive.

use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::Instant;

use super::placement::busy_logs;
use super::reclaiming::apply_tombstones;
use super::sealing::{remove_value_files, seal_files, seal_rows};
use super::survey::{IN_ROWS, UnsealedSurvey, survey};
use super::work::{CatalogCache, CatalogEdits, MaintenanceContext};
use crate::engine::held::HoldLimits;
use crate::engine::io_budget::IoClass;
use crate::engine::value_format::FileNumber;
use crate::engine::values::UnsealedFile;
use crate::engine::write::StorageFailure;

/// Searching the unsealed batches for deletions takes at most `1 / SURVEY_TIME_DIVISOR` of the time.
const SURVEY_TIME_DIVISOR: u32 = 50;
/// Held batches are dropped if their file has not filled in this time.
const HELD_TIME_MAX: Duration = Duration::from_secs(60);
/// A window that is read back from disk is just large enough to give each log a run of this size, but is at least
/// `READ_BACK_BYTES_MIN`.
const READ_BACK_RUN_BYTES: u64 = 512 << 10;
const READ_BACK_BYTES_MIN: u64 = 128 << 20;
/// The maximum number of windows that are sealed in one run, while other work waits.
const WINDOWS_MAX: usize = 8;
/// Below this many bytes per second, as on a basic cloud volume, sealing in place takes too little CPU time to defer.
const BURST_RATE_MIN: f64 = 140e6;

#[derive(Default)]
pub(super) struct SealingSchedule {
    /// The last survey, for the files that have not been sealed since.
    last_survey: UnsealedSurvey,
    /// Whether unsealed batches may have been deleted since the last survey for deletions, and the earliest time for
    /// the next one.
    pub is_suspect: bool,
    next_survey: Option<Instant>,
    /// The files up to this one hold deleted batches, and are sealed at this time.
    erasure: Option<(FileNumber, Instant)>,
    /// True if the unsealed batches are the remainder of a burst that has filled a window.
    has_remainder: bool,
    /// When a saturated disk first sealed a file, until it is no longer saturated and sealing has caught up.
    saturated_since: Option<Instant>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum SealingTrigger {
    /// A closed file can be sealed without reading it back.
    Closed,
    /// Sealing is due, and may have to include the active file.
    Due,
    /// Like `Due`, but an erasure or the format conversion is waiting for it.
    Needed,
}

impl SealingSchedule {
    /// Seals the files that are due, and returns whether there were any. `is_purged` means that a purge is waiting for
    /// all files.
    pub(super) async fn run(
        &mut self,
        work: &mut MaintenanceContext<'_>,
        ledger: &mut CatalogCache,
        is_purged: bool,
    ) -> Result<bool, StorageFailure> {
        let may_survey = work.rules.is_short_of_space || self.next_survey.is_none_or(|at| at <= work.env.now());
        if self.is_suspect && may_survey {
            self.find_deleted(work, ledger).await?;
        }
        let class = work.class;
        let mut windows = 0;
        while let Some(trigger) = self.due(work, ledger, is_purged)
            && self.seal(work, ledger, trigger).await?
        {
            let oldest = work.store.values.backlog().0;
            self.has_remainder = oldest.is_some_and(|it| work.burst_ended().is_none_or(|ended| it.begun < ended));
            work.class = class;
            windows += 1;
            // Sealing in place is quick, and catches up with what has arrived during a slow rewrite.
            if windows == WINDOWS_MAX || trigger != SealingTrigger::Closed || !work.is_saturated() {
                break;
            }
        }
        Ok(windows > 0)
    }

    /// Schedules the files up to `last` to be sealed now.
    pub(super) fn expedite(&mut self, last: FileNumber, now: Instant) {
        self.erasure = Some((self.erasure.map_or(last, |(planned, _)| planned.max(last)), now));
    }

    /// Discards the survey after a failure, because range tombstones may have been applied, and the surveyed files may
    /// be partly sealed.
    pub(super) fn discard_survey(&mut self) {
        self.is_suspect = true;
        self.last_survey = UnsealedSurvey::default();
    }

    /// Tells the write queue which batches to hold in memory, and whether the disk has bandwidth to spare.
    pub(super) fn configure_write_queue(work: &MaintenanceContext<'_>) {
        let store = work.store;
        let is_saturated = work.is_saturated();
        let is_busy = work.is_busy();
        let is_stale = store.values.backlog().0.is_some_and(|oldest| work.env.now() >= oldest.begun + HELD_TIME_MAX);
        // On a saturated disk, only the logs that are copied out of the files are held.
        let holds = work.sorts_from_memory() || (is_saturated && work.seals_early());
        let limits = match holds && work.rules.may_arrange && (is_busy || !is_stale) {
            true => store.capacity.lock().hold_limits(work.load().write_rate),
            false => HoldLimits::default(),
        };
        store.held.set_limits(limits);
        if store.values.is_saturated.swap(is_saturated, Ordering::Relaxed) && !is_saturated && is_busy && holds {
            // The next attempt to sort needs a file that is held from its start.
            store.held.set_skipped(Default::default());
            store.values.request_roll();
        }
    }

    /// Deletes the unsealed files without live batches, and plans the sealing of those with deleted ones.
    async fn find_deleted(
        &mut self,
        work: &mut MaintenanceContext<'_>,
        ledger: &CatalogCache,
    ) -> Result<(), StorageFailure> {
        let begun = work.env.now();
        let files = work.store.values.unsealed();
        let Some((last, closed)) = files.split_last() else { return Ok(()) };
        self.last_survey = survey(work, last.end()).await?;
        let now = work.env.now();
        self.is_suspect = false;
        self.next_survey = Some(now + (now - begun) * SURVEY_TIME_DIVISOR);
        let live = |file: &UnsealedFile| self.last_survey.live.get(&file.number).copied().unwrap_or(0);
        let (dead, mut kept): (Vec<_>, Vec<_>) = closed.iter().copied().partition(|file| live(file) == 0);
        kept.push(*last);
        let stored = |file: &UnsealedFile| file.values_bytes.unwrap_or(file.bytes);
        let dead_bytes: u64 = kept.iter().map(|file| stored(file).saturating_sub(live(file))).sum();
        let stored_bytes: u64 = kept.iter().map(stored).sum();
        let is_worthwhile = dead_bytes * 10 >= stored_bytes.max(1) || (work.is_space_wanted() && dead_bytes > 0);
        let wait = if work.rules.is_short_of_space && is_worthwhile {
            Some(Duration::ZERO)
        } else if dead_bytes >= (stored_bytes / 4).max(work.file_bytes() / 64) {
            Some(work.rules.seal_delay / 6)
        } else {
            (dead_bytes > 0 || work.store.values.has_stale_bytes()).then(|| 2 * work.rules.seal_delay)
        };
        if let Some(at) = wait.map(|wait| now + wait.min(work.rules.reclaim_delay_max)) {
            self.erasure = Some((last.number, self.erasure.map_or(at, |(_, planned)| planned.min(at))));
        }
        remove_value_files(work, ledger, &dead).await
    }

    fn due(&mut self, work: &MaintenanceContext<'_>, ledger: &CatalogCache, is_purged: bool) -> Option<SealingTrigger> {
        let (Some(oldest), bytes) = work.store.values.backlog() else { return None };
        let now = work.env.now();
        let active = work.store.values.end().file;
        self.erasure = self.erasure.filter(|(last, _)| oldest.number <= *last);
        let is_old = now >= oldest.begun + work.rules.seal_delay;
        let has_batches = bytes > oldest.bytes || oldest.values_bytes != Some(0);
        let is_after_burst = work.seals_early()
            && work.burst_ended().is_some_and(|ended| oldest.begun < ended)
            && bytes >= work.file_bytes() / if self.has_remainder { 64 } else { 4 };
        let is_worthwhile = (is_old && bytes >= work.file_bytes() / 8) || is_after_burst || work.rules.seals_all;
        // A reused file contains stale bytes until it is closed.
        let is_wanted = (has_batches && is_worthwhile) || (is_old && work.store.values.has_stale_bytes());
        let is_needed = is_purged || !ledger.sealing.is_converted || self.erasure.is_some_and(|(_, at)| at <= now);
        let is_early = work.seals_early() && oldest.number < active;
        let is_saturated = work.is_saturated();
        self.saturated_since = self.saturated_since.filter(|_| is_saturated || oldest.number < active);
        if is_needed {
            Some(SealingTrigger::Needed)
        } else if !is_old && self.saturated_since.is_some_and(|at| waits_for_burst(work, is_saturated, at, bytes)) {
            None
        } else if is_early && (is_saturated || work.store.held.has_closed_file(active)) {
            self.saturated_since = self.saturated_since.or(is_saturated.then_some(now));
            Some(SealingTrigger::Closed)
        } else {
            (is_wanted && !work.rules.is_short_of_space).then_some(SealingTrigger::Due)
        }
    }

    /// Seals the oldest files. Returns false if there is not enough free space, or if the files should wait.
    async fn seal(
        &mut self,
        work: &mut MaintenanceContext<'_>,
        ledger: &mut CatalogCache,
        trigger: SealingTrigger,
    ) -> Result<bool, StorageFailure> {
        let files = work.store.values.unsealed();
        // The files of storage format 1 come first, then the batches that it stores inline in rows, then everything
        // else.
        let has_old_files = files.first().is_some_and(|file| file.values_bytes.is_none());
        let seals_rows = !ledger.sealing.is_converted && !has_old_files;
        let closed_bytes: u64 = files.iter().rev().skip(1).map(|file| file.bytes).sum();
        let is_last_wanted = trigger != SealingTrigger::Closed
            && (files.len() == 1 || closed_bytes < work.window_bytes().min(4 * work.file_bytes()));
        if !seals_rows && is_last_wanted && work.rules.room_bytes >= work.file_bytes() / 8 {
            work.store.values.request_roll();
            work.commit(ledger, CatalogEdits::default()).await?;
        }
        let files = work.store.values.unsealed();
        let Some((last, closed)) = files.split_last() else { return Ok(false) };
        self.is_suspect |= apply_tombstones(work, ledger).await?;
        let needs_oldest = trigger != SealingTrigger::Closed && !is_last_wanted;
        let needed_end = match seals_rows {
            true => IN_ROWS,
            false if needs_oldest => closed.first().map_or(IN_ROWS, |file| file.number),
            false => last.number - 1,
        };
        if self.last_survey.shares_end <= needed_end {
            self.last_survey = survey(work, last.end()).await?;
        }
        if seals_rows {
            return self.convert(work, ledger).await;
        }
        let taken = self.window(work, ledger, closed);
        let newest = taken.iter().rfind(|file| file.bytes >= work.file_bytes() / 8);
        if let Some(shares) = newest.and_then(|file| self.last_survey.shares.get(&file.number)) {
            work.store.capacity.lock().busy_logs = busy_logs(shares);
        }
        if trigger == SealingTrigger::Closed && !work.is_saturated() && !work.sorts_from_memory() {
            work.store.held.set_limits(HoldLimits::default());
            return Ok(false);
        }
        // Data that cannot stay in place must not fall behind indefinitely.
        let is_late = taken.first().is_some_and(|file| work.env.now() >= file.begun + 3 * work.rules.seal_delay);
        work.class = if is_late && ledger.sealing.is_converted { IoClass::Immediate } else { work.class };
        seal_files(work, ledger, &taken, trigger == SealingTrigger::Needed, &mut self.last_survey).await?;
        taken.iter().for_each(|file| _ = self.last_survey.live.remove(&file.number));
        Ok(!taken.is_empty())
    }

    /// The oldest of the `closed` files that are sealed together.
    fn window(
        &self,
        work: &MaintenanceContext<'_>,
        ledger: &CatalogCache,
        closed: &[UnsealedFile],
    ) -> Vec<UnsealedFile> {
        let live = |file: &UnsealedFile| self.last_survey.live.get(&file.number).copied().unwrap_or(0);
        let surveyed = closed.iter().take_while(|file| file.number < self.last_survey.shares_end);
        let mut taken = Vec::new();
        let mut bytes = 0;
        let mut logs = 0;
        for file in surveyed.take_while(|file| ledger.sealing.is_converted || file.values_bytes.is_none()) {
            logs = self.last_survey.shares.get(&file.number).map_or(0, Vec::len).max(logs);
            // Filling and freeing much of the page cache stalls commits.
            let wanted = (logs as u64 * READ_BACK_RUN_BYTES).max(READ_BACK_BYTES_MIN);
            // A file without live batches is only deleted, and the others are read whole.
            let (size, limit) =
                if live(file) == 0 { (0, u64::MAX) } else { (file.bytes, wanted.min(work.window_bytes())) };
            if (bytes > 0 && bytes + size / 2 > limit) || (bytes == 0 && live(file) > work.rules.room_bytes) {
                break;
            }
            bytes += size;
            taken.push(*file);
        }
        taken
    }

    /// Seals some of the batches that are stored inline in their rows. After the last one, records that the conversion
    /// is complete.
    async fn convert(
        &mut self,
        work: &mut MaintenanceContext<'_>,
        ledger: &mut CatalogCache,
    ) -> Result<bool, StorageFailure> {
        let shares = self.last_survey.shares.entry(IN_ROWS).or_default();
        if !shares.is_empty() && work.rules.room_bytes < work.file_bytes() / 8 {
            return Ok(false);
        }
        if seal_rows(work, ledger, shares).await? {
            ledger.sealing.is_converted = true;
            work.commit(ledger, CatalogEdits { ops: vec![ledger.sealing.put()], ..CatalogEdits::default() }).await?;
            work.figures.lock().is_converting = false;
            let directory = work.store.files.folder().parent().unwrap_or(work.store.files.folder());
            tracing::info!(directory = %directory.display(), "log directory converted to storage format 2");
        }
        Ok(true)
    }
}

/// True if the `unsealed_bytes` of a burst wait for its end, and then for consumers that read from the disk. Sealing
/// them in place and sorting them soon afterwards would index them twice. The burst's first file does not wait, because
/// it shows which logs are slow, and the others wait only while the batches of those logs fit into memory.
fn waits_for_burst(work: &MaintenanceContext<'_>, is_saturated: bool, since: Instant, unsealed_bytes: u64) -> bool {
    let is_short = is_saturated && work.env.now() < since + work.rules.seal_delay / 3;
    let is_writing = is_short && work.load().write_rate >= BURST_RATE_MIN && !work.store.held.is_nearly_full();
    let is_reading = work.burst_ended().is_some() && work.has_busy_readers();
    (is_writing || is_reading) && unsealed_bytes < work.rules.room_bytes && !work.rules.seals_all
}
