//! Schedules the work of storage maintenance.
//!
//! Deletions come first, then the rewrites that reclaim space ([`super::garbage`]), then sealing. Sorting and merging
//! follow when nothing else is due. A file is deleted when none of its blocks is left. Any other deleted batch is
//! removed from disk as soon as the allowance (the byte budget for such copying) permits, and at the latest after the
//! maximum delay.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::Instant;

use super::garbage::{ReclaimPolicy, RewriteReason, expires_soon};
use super::merging::{MergeScope, files_to_merge};
use super::purging::Purge;
use super::reclaiming::{apply_tombstones, delete_dead_files};
use super::replacing::replace_damaged;
use super::rewriting::{is_read_whole, rewrite};
use super::sealing_schedule::SealingSchedule;
use super::work::{CatalogCache, Fragment, MaintenanceContext};
use crate::engine::catalog::FileRow;
use crate::engine::io_budget::IoClass;
use crate::engine::value_format::FileNumber;
use crate::engine::write::{StorageFailure, io_failure};
use ottla_base::ids::WallMillis;

/// The allowance grows by `1 / ALLOWANCE_DIVISOR` of the appended bytes, and by one file size per hour, up to two file
/// sizes.
const ALLOWANCE_DIVISOR: u64 = 32;
/// The maximum delay before retrying a file that could not be rewritten.
const POSTPONED_MS_MAX: u64 = 120_000;
/// The minimum delay before rechecking a file that a backup has a hard link to.
const LINKED_RECHECK_MS: i64 = 2000;
/// The maximum number of files that are rewritten together.
const REWRITTEN_FILES_MAX: usize = 64;
/// The minimum idle time after which sealing, or the load that prevented files from being sorted, is considered to have
/// ended.
const IDLE_TIME_MIN: Duration = Duration::from_secs(3);

/// The state that a data directory's storage maintenance keeps between runs.
#[derive(Default)]
pub(in crate::engine) struct StorageMaintenance {
    ledger: Option<CatalogCache>,
    schedule: MaintenanceSchedule,
}

#[derive(Default)]
struct MaintenanceSchedule {
    sealing: SealingSchedule,
    /// Files that are not rewritten before a given time, each with the priority of its last attempt.
    postponed: BTreeMap<FileNumber, (WallMillis, IoClass)>,
    /// Bytes of the allowance that are used up.
    spent: u64,
    /// The time and the appended bytes of the last measurement of the load.
    load: Option<(Instant, u64)>,
    purge: Option<Purge>,
    /// When a file with small blocks was last added, unless all were merged since.
    last_fragment: Option<Instant>,
    /// The largest merge size that has already been tried for the tiers that have not changed since.
    merge_bytes_tried: u64,
    /// When the disk was last saturated or heavily read by consumers; or when maintenance started.
    last_pressure: Option<Instant>,
    /// The number of spares that the write queue needs.
    spares_for_load: usize,
    /// True if the last run did some work, and the next one follows immediately.
    is_working: bool,
}

impl StorageMaintenance {
    /// The purge that is in progress. Maintenance runs execute it, and remove it when it is complete.
    pub(in crate::engine) fn purge(&mut self) -> &mut Option<Purge> {
        &mut self.schedule.purge
    }

    /// Runs the work that is due. Returns whether more may be due immediately. `unsorted_bytes` is set to the live
    /// bytes of the files that are waiting to be sorted. It is also set before the first run, which may take long.
    pub(in crate::engine) async fn run(
        &mut self,
        work: &mut MaintenanceContext<'_>,
        unsorted_bytes: &AtomicU64,
    ) -> Result<bool, StorageFailure> {
        let may_arrange = work.rules.may_arrange;
        let scheduler = work.store.files.scheduler();
        let publish = |ledger: &CatalogCache| {
            let live = ledger.unsorted.values().filter(|_| may_arrange).map(|row| row.live);
            unsorted_bytes.store(live.sum(), Ordering::Relaxed);
        };
        let ledger = match &mut self.ledger {
            Some(ledger) => ledger,
            empty => {
                let ledger = empty.insert(CatalogCache::load(work)?);
                publish(ledger);
                self.schedule.sealing.is_suspect =
                    work.store.values.backlog().0.is_some_and(|file| file.values_bytes.is_none());
                ledger
            }
        };
        scheduler.set_reclaim_slack_bytes(Some(work.file_bytes()));
        let outcome = self.schedule.run(work, ledger).await;
        scheduler.set_reclaim_slack_bytes(None);
        publish(ledger);
        self.schedule.is_working = outcome == Ok(true);
        work.store.is_reclaiming.fetch_and(!matches!(outcome, Ok(false)), Ordering::Relaxed);
        if outcome.is_err() {
            ledger.has_applied_tombstones = true;
            self.schedule.sealing.discard_survey();
        }
        outcome
    }
}

impl MaintenanceSchedule {
    async fn run(
        &mut self,
        work: &mut MaintenanceContext<'_>,
        ledger: &mut CatalogCache,
    ) -> Result<bool, StorageFailure> {
        work.store.files.scheduler().is_short_of_space.store(work.rules.is_short_of_space, Ordering::Relaxed);
        self.adapt_to_load(work, ledger)?;
        // On a full disk, no range tombstone can be applied until this has freed some space.
        delete_dead_files(work, ledger).await?;
        self.sealing.is_suspect |= apply_tombstones(work, ledger).await?;
        delete_dead_files(work, ledger).await?;
        let replaceable = replace_damaged(work, ledger).await?;
        replaceable.due.iter().for_each(|file| _ = self.postponed.remove(file));
        replaceable.unsealed.into_iter().for_each(|last| self.sealing.expedite(last, work.env.now()));
        if let Some(purge) = &mut self.purge
            && purge.advance(work, ledger).await?
        {
            self.purge = None;
        }
        let needed = self.files_to_rewrite(work, ledger, false);
        let has_rewritten = self.rewrite(work, ledger, &needed, IoClass::Reclaim).await?;
        work.class = IoClass::Reclaim;
        let has_sealed = self.sealing.run(work, ledger, self.purge.as_ref().is_some_and(Purge::needs_sealing)).await?;
        SealingSchedule::configure_write_queue(work);
        work.store.files.scheduler().set_reclaim_slack_bytes(None);
        let is_idle = !has_sealed && !has_rewritten;
        let optional = self.optional_files(work, ledger, is_idle)?;
        Ok(self.rewrite(work, ledger, &optional, IoClass::Optional).await? || !is_idle)
    }

    /// Rewrites `files`. Returns whether there were any.
    async fn rewrite(
        &mut self,
        work: &mut MaintenanceContext<'_>,
        ledger: &mut CatalogCache,
        files: &[FileNumber],
        class: IoClass,
    ) -> Result<bool, StorageFailure> {
        if files.is_empty() {
            return Ok(false);
        }
        // If the rewrite fails or yields, each file is postponed by its own random delay, so that one file cannot hold
        // up the others.
        let until_ms = || work.env.wall_ms() + work.env.random_below(POSTPONED_MS_MAX) as i64;
        self.postponed.extend(files.iter().map(|file| (*file, (until_ms(), class))));
        work.class = class;
        rewrite(work, ledger, files).await?;
        delete_dead_files(work, ledger).await.map(|()| true)
    }

    /// Replenishes the allowance, and keeps as many spare files as are needed until more files are sealed.
    fn adapt_to_load(
        &mut self,
        work: &MaintenanceContext<'_>,
        ledger: &mut CatalogCache,
    ) -> Result<(), StorageFailure> {
        SealingSchedule::configure_write_queue(work);
        let now = work.env.now();
        let appended = work.store.appended_bytes();
        let file_bytes = work.file_bytes();
        let (then, before) = *self.load.get_or_insert((now, appended));
        let elapsed = (now - then).as_secs_f64();
        let delay = work.rules.seal_delay.as_secs_f64().max(1.0);
        if elapsed >= delay / 6.0 {
            let earned = (appended - before) / ALLOWANCE_DIVISOR + (elapsed / 3600.0 * file_bytes as f64) as u64;
            self.spent = self.spent.saturating_sub(earned);
            self.load = Some((now, appended));
            let per_delay = ((appended - before) as f64 / elapsed * delay) as u64;
            self.spares_for_load = if per_delay < file_bytes / 8 { 0 } else { (per_delay / file_bytes + 2) as usize };
        }
        // A new load needs spares before it has been measured. Without a load, each copy leaves spares for the next.
        self.spares_for_load = self.spares_for_load.max(if work.is_busy() { 2 } else { 0 });
        let is_copying = self.is_working && !work.store.files.scheduler().has_producers();
        let wanted = if is_copying { usize::MAX } else { self.spares_for_load };
        ledger.spares_wanted = wanted.min((work.rules.room_bytes / 4 / file_bytes).min(10) as usize);
        if work.rules.is_short_of_space || !work.store.options.preallocate || self.purge.is_some() {
            ledger.spares_wanted = 0;
        }
        while work.store.values.spares() > ledger.spares_wanted
            && let Some(spare) = work.store.values.take_spare()
        {
            work.store.files.remove_spare(spare).map_err(io_failure("delete a file"))?;
        }
        if work.is_saturated() || work.has_busy_readers() || self.last_pressure.is_none() {
            self.last_pressure = Some(now);
        }
        self.postponed.retain(|_, (until_ms, _)| *until_ms > work.env.wall_ms());
        Ok(())
    }

    /// The files to rewrite now to reclaim their dead bytes, ordered by urgency, then by the least data to copy.
    fn files_to_rewrite(
        &mut self,
        work: &MaintenanceContext<'_>,
        ledger: &CatalogCache,
        is_optional: bool,
    ) -> Vec<FileNumber> {
        let dead_bytes = work.figures.lock().dead_bytes;
        let mut judge = ReclaimPolicy {
            rules: work.rules,
            now_ms: work.env.wall_ms(),
            file_bytes: work.file_bytes(),
            live_bytes: ledger.stored_bytes.saturating_sub(dead_bytes),
            dead_bytes,
            is_saturated: work.is_saturated(),
            is_space_wanted: work.is_space_wanted(),
        };
        let is_purged = |file: &FileNumber| self.purge.as_ref().is_some_and(|purge| purge.needs_rewrite(*file));
        // Optional work often yields. That must not delay a deadline, a purge, or the freeing of space.
        let is_postponed =
            |file| self.postponed.get(file).is_some_and(|(_, by)| is_optional || *by != IoClass::Optional);
        let candidates = ledger.garbage.iter().filter(|(file, row)| row.live > 0 && !is_postponed(*file));
        let is_due = |(file, row): &(&FileNumber, &FileRow)| match judge.reason(row) {
            Some(RewriteReason::Wanted) if is_optional => self.spent + row.live <= 2 * work.file_bytes(),
            Some(RewriteReason::Wanted) | None => is_purged(file),
            Some(_) => true,
        };
        let mut due: Vec<_> = candidates.filter(is_due).collect();
        due.sort_by_cached_key(|(_, row)| {
            let reason = judge.reason(row);
            let late_since = (reason == Some(RewriteReason::Late)).then_some(row.dead_since_ms);
            (reason, late_since, 1000 * row.live / row.stored.max(1), row.live)
        });
        let mut files = Vec::new();
        let mut bytes = 0;
        let job_bytes = job_bytes_max(work);
        for (file, row) in due {
            let reason = if is_purged(file) { Some(RewriteReason::Needed) } else { judge.reason(row) };
            let is_chosen = match reason {
                Some(RewriteReason::Wanted) => is_optional && self.spent + row.live <= 2 * work.file_bytes(),
                reason => !is_optional && reason.is_some(),
            };
            let read_bytes = if is_read_whole(ledger, *file, row) { row.stored } else { row.live };
            let fits = match files.is_empty() {
                true => row.live <= if is_optional { job_bytes } else { work.rules.room_bytes },
                false => bytes + read_bytes <= job_bytes,
            };
            if is_chosen && fits && files.len() < REWRITTEN_FILES_MAX {
                if !is_purged(file) && is_pinned_by_backup(work, ledger, *file, judge.is_late(row)) {
                    // The more such files there are, the less often each is checked.
                    let pause_ms = LINKED_RECHECK_MS + 10 * self.postponed.len() as i64;
                    self.postponed.insert(*file, (judge.now_ms + pause_ms, IoClass::Reclaim));
                    continue;
                }
                self.spent += if is_optional { row.live } else { 0 };
                judge.dead_bytes = judge.dead_bytes.saturating_sub(row.dead());
                bytes += read_bytes;
                files.push(*file);
            }
        }
        files
    }

    /// Selects the files for the next optional job. Unless maintenance is idle (`is_idle`), the only such job is a
    /// merge within a tier.
    fn optional_files(
        &mut self,
        work: &MaintenanceContext<'_>,
        ledger: &mut CatalogCache,
        is_idle: bool,
    ) -> Result<Vec<FileNumber>, StorageFailure> {
        if work.rules.is_short_of_space || self.purge.is_some() || !ledger.sealing.is_converted {
            return Ok(Vec::new());
        }
        let has_room = is_idle && !work.is_saturated() && !work.has_busy_readers();
        let now = work.env.now();
        let quiet = work.rules.seal_delay.max(IDLE_TIME_MIN);
        let bytes_max = if work.is_saturated() { work.file_bytes() / 4 } else { job_bytes_max(work) };
        if std::mem::take(&mut ledger.has_new_fragments) {
            self.last_fragment = Some(now);
        }
        if bytes_max / 2 >= self.merge_bytes_tried {
            ledger.changed_tiers.extend(ledger.fragments.values().map(Fragment::tier));
            self.merge_bytes_tried = bytes_max;
        }
        let is_allowed =
            |ledger: &CatalogCache, file| !self.postponed.contains_key(&file) && !work.is_costly_to_copy(ledger, file);
        while let Some(&tier) = ledger.changed_tiers.first() {
            let is_allowed = |file| is_allowed(ledger, file);
            if let Some((files, _)) = files_to_merge(work, ledger, MergeScope::Tier(tier), &is_allowed, bytes_max)? {
                return Ok(files);
            }
            ledger.changed_tiers.remove(&tier);
            self.merge_bytes_tried = self.merge_bytes_tried.min(bytes_max);
        }
        if !has_room {
            return Ok(Vec::new());
        }
        let is_allowed = |file| is_allowed(ledger, file);
        if self.last_fragment.is_some_and(|last| now >= last + quiet * 3 / 2) {
            let bytes_max = bytes_max.min((2 * work.file_bytes()).saturating_sub(self.spent));
            if let Some((files, bytes)) = files_to_merge(work, ledger, MergeScope::All, &is_allowed, bytes_max)? {
                self.spent += bytes;
                return Ok(files);
            }
            self.last_fragment = None;
        }
        let has_ended = |last| work.seals_early() && work.burst_ended().is_some_and(|ended| last < ended);
        let is_calm =
            work.rules.may_arrange && self.last_pressure.is_some_and(|last| now >= last + quiet || has_ended(last));
        let unsorted = if is_calm { files_to_sort(work, ledger, &is_allowed) } else { Vec::new() };
        Ok(if unsorted.is_empty() { self.files_to_rewrite(work, ledger, true) } else { unsorted })
    }
}

/// True if a file is not rewritten because a backup has a hard link to it: the copy would use space and free none. An
/// overdue file (`is_late`) is still rewritten while the disk has space to spare, and a damaged file always is.
fn is_pinned_by_backup(work: &MaintenanceContext<'_>, ledger: &CatalogCache, file: FileNumber, is_late: bool) -> bool {
    let files = &work.store.files;
    !files.damage().contains(file) && if is_late { work.is_costly_to_copy(ledger, file) } else { files.is_linked(file) }
}

/// The maximum bytes of one rewrite. Sealing waits for the rewrite, so the batches that arrive in the meantime must fit
/// into memory.
fn job_bytes_max(work: &MaintenanceContext<'_>) -> u64 {
    if work.is_saturated() {
        return work.file_bytes().min(work.rules.room_bytes);
    }
    let by_memory = work.store.capacity.lock().job_bytes_max(work.load().write_rate);
    // The average rate takes seconds to follow the end of a burst.
    let by_memory = if work.burst_ended().is_some() { by_memory.max(2 * work.file_bytes()) } else { by_memory };
    let is_limited_by_memory = work.sorts_from_memory() && work.store.has_threads();
    if is_limited_by_memory { by_memory.min(work.window_bytes()) } else { work.window_bytes() }
}

/// The newest files that are waiting to be sorted, because they will live longest. While producers are busy, files that
/// expire soon are skipped.
fn files_to_sort(
    work: &MaintenanceContext<'_>,
    ledger: &CatalogCache,
    is_allowed: &dyn Fn(FileNumber) -> bool,
) -> Vec<FileNumber> {
    let now_ms = work.env.wall_ms();
    let is_busy = work.is_busy();
    let mut left = job_bytes_max(work);
    let unsorted = ledger.unsorted.iter().rev().filter(|(file, _)| is_allowed(**file));
    let fitting = unsorted.filter(|(_, row)| !(is_busy && expires_soon(row, now_ms))).map_while(|(file, row)| {
        // The last commit of a file can exceed the file size limit.
        left = left.checked_sub(row.live.min(work.file_bytes()))?;
        Some(*file)
    });
    fitting.take(REWRITTEN_FILES_MAX).collect()
}
