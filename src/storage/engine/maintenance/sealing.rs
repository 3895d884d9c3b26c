//! Sealing: the batches of closed value files become blocks. They are either copied into sealed files, sorted by log,
//! or stay in place ([`super::placement`]).
//!
//! Invariant: every range tombstone that was created before these files were closed has been applied, so no block
//! overlaps their rows.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::atomic::Ordering;

use bytes::Bytes;

use super::in_place::{InPlaceCandidate, InPlaceFiles};
use super::output::{SealedOutput, in_order};
use super::placement::{FilePlacement, InPlaceReason, PlacementContext, busy_shares, is_most};
use super::rules::Lifetimes;
use super::sources::CopySources;
use super::survey::{IN_ROWS, LogShare, SealableBatch, SealableRows, UnsealedSurvey};
use super::work::{CatalogCache, CopyJob, MaintenanceContext};
use crate::engine::batch_rows::{BatchFrame, BatchId, BatchRow, ID_END, key_of, log_of_id};
use crate::engine::blocks::BLOCK_BYTES_MAX;
use crate::engine::inspection::is_intact_batch;
use crate::engine::io_budget::IoClass;
use crate::engine::reads::is_near;
use crate::engine::value_format::{FileNumber, ValueLocation};
use crate::engine::values::UnsealedFile;
use crate::engine::write::{StorageFailure, io_failure};
use crate::keys::LogNumber;
use ottla_base::sabotage;

/// A file that is being sealed.
struct SealingFile {
    file: UnsealedFile,
    shares: Vec<LogShare>,
    placement: FilePlacement,
}

/// The files that are sealed together.
struct SealingWindow {
    files: BTreeMap<FileNumber, SealingFile>,
    lifetimes: Lifetimes,
}

/// Seals `files`, the oldest unsealed ones, and deletes those that were copied. If `is_needed` is set, the copy keeps
/// the I/O class of `work` instead of running as optional work.
pub(super) async fn seal_files(
    work: &mut MaintenanceContext<'_>,
    ledger: &mut CatalogCache,
    files: &[UnsealedFile],
    is_needed: bool,
    holdings: &mut UnsealedSurvey,
) -> Result<(), StorageFailure> {
    let mut sources = CopySources::default();
    sources.held = files.iter().map(|file| (file.number, work.store.held.take(file.number))).collect();
    let mut window = SealingWindow::plan(work, ledger, files, holdings, &sources);
    if !window.copy(work, ledger, sources, is_needed).await? {
        for SealingFile { placement, .. } in window.files.values_mut().filter(|it| it.is_copied_whole()) {
            *placement = FilePlacement::InPlace { reason: InPlaceReason::Saturated, copied: BTreeSet::new() };
        }
    }
    work.store.held.set_skipped(window.in_place_logs());
    let mut in_place = InPlaceFiles::default();
    let mut copied = Vec::new();
    for SealingFile { file, shares, placement } in window.files.values() {
        match placement {
            FilePlacement::Copied { .. } => copied.push(*file),
            FilePlacement::InPlace { reason, .. } => {
                let staying = InPlaceCandidate { file, shares, is_unsorted: *reason != InPlaceReason::Needless };
                in_place.add(work, ledger, staying, &window.lifetimes).await?;
            }
        }
    }
    in_place.commit(work, ledger).await?;
    window.check_copied(work)?;
    remove_value_files(work, ledger, &copied).await
}

impl SealingFile {
    fn is_copied_whole(&self) -> bool {
        matches!(self.placement, FilePlacement::Copied { .. }) && !self.shares.is_empty()
    }

    fn is_copied(&self, log: LogNumber) -> bool {
        match &self.placement {
            FilePlacement::Copied { .. } => true,
            FilePlacement::InPlace { copied, .. } => copied.contains(&log),
        }
    }
}

impl SealingWindow {
    fn plan(
        work: &MaintenanceContext<'_>,
        ledger: &CatalogCache,
        files: &[UnsealedFile],
        holdings: &mut UnsealedSurvey,
        sources: &CopySources,
    ) -> SealingWindow {
        let lifetimes = (work.rules.lifetimes)();
        let mut logs = BTreeMap::<LogNumber, u64>::new();
        for share in files.iter().filter_map(|file| holdings.shares.get(&file.number)).flatten() {
            *logs.entry(share.log()).or_default() += share.bytes;
        }
        let window_bytes = logs.values().sum();
        let windows = work.store.values.backlog().1 as f64 / files.iter().map(|file| file.bytes as f64).sum::<f64>();
        // Batches that are retained almost until the reclaim deadline would be rewritten anyway, and are often
        // replayed.
        let consumed_bytes = |(log, bytes): (&LogNumber, &u64)| {
            let lifetime = lifetimes.get(log)?.at_rate(work.write_rate_of(*bytes, window_bytes));
            let is_brief =
                (0..=work.rules.reclaim_delay_max.as_millis() as i64 / 4 * 3).contains(&lifetime.retention_ms);
            is_brief.then_some(work.store.tail_reads.take(*log, *bytes, windows - 1.0))
        };
        let placing = PlacementContext {
            rules: work.rules,
            lifetimes: &lifetimes,
            file_bytes: work.file_bytes(),
            may_pack: work.store.may_pack.load(Ordering::Relaxed),
            is_saturated: work.is_saturated(),
            is_memory_filling: work.sorts_from_memory() && work.is_busy() && work.burst_ended().is_none(),
            is_consumed: is_most(logs.iter().filter_map(consumed_bytes).sum(), window_bytes),
        };
        let plan = |file: &UnsealedFile| {
            let shares = holdings.shares.remove(&file.number).unwrap_or_default();
            let is_costly = || ledger.sealing.is_converted && work.is_costly_to_copy(ledger, file.number);
            let placement = match !shares.is_empty() && (ledger.unreadable.contains(&file.number) || is_costly()) {
                true => FilePlacement::InPlace { reason: InPlaceReason::Needless, copied: BTreeSet::new() },
                false => placing.place(&shares, &sources.held[&file.number]),
            };
            (file.number, SealingFile { file: *file, shares, placement })
        };
        SealingWindow { files: files.iter().map(plan).collect(), lifetimes }
    }

    /// The range and the size of each log, over the shares that `is_wanted` accepts.
    fn logs(&self, is_wanted: fn(&SealingFile, LogNumber) -> bool) -> BTreeMap<LogNumber, (Range<BatchId>, u64)> {
        let mut logs = BTreeMap::new();
        for share in self.files.values().flat_map(|file| file.shares.iter().filter(|it| is_wanted(file, it.log()))) {
            let (ids, bytes) = logs.entry(share.log()).or_insert((share.ids.clone(), 0));
            *ids = ids.start.min(share.ids.start)..ids.end.max(share.ids.end);
            *bytes += share.bytes;
        }
        logs
    }

    /// Copies what does not stay in place. Returns false if that fell behind the producers, and was abandoned.
    async fn copy(
        &self,
        work: &mut MaintenanceContext<'_>,
        ledger: &mut CatalogCache,
        mut sources: CopySources,
        is_needed: bool,
    ) -> Result<bool, StorageFailure> {
        let logs = self.logs(SealingFile::is_copied);
        let mut output = SealedOutput::default();
        let whole: Vec<_> = self.files.values().filter(|file| file.is_copied_whole()).collect();
        // A small remainder is always copied, so it does not affect this decision.
        let is_optional = |it: &&SealingFile| it.placement == FilePlacement::Copied { may_stay: true };
        let is_small =
            |it: &&SealingFile| it.file.bytes < work.file_bytes() / 4 && it.shares.iter().all(|s| s.is_framed);
        let may_abandon = whole.iter().any(is_optional) && whole.iter().all(|it| is_optional(it) || is_small(it));
        work.class = if may_abandon && !is_needed { IoClass::Optional } else { work.class };
        let job = CopyJob::begin(work, logs.values().map(|(_, bytes)| bytes).sum());
        let is_behind = |work: &MaintenanceContext<'_>| may_abandon && job.shows_saturation(work);
        for SealingFile { file, shares, .. } in &whole {
            let held = &sources.held[&file.number];
            let missing: u64 = shares.iter().map(|share| share.bytes.saturating_sub(held.bytes_of(share.log()))).sum();
            if missing >= file.bytes / 8 && !sources.prefetch(work, file.number, &is_behind).await? {
                return Ok(false);
            }
        }
        let window_bytes = self.files.values().map(|it| it.file.bytes).sum();
        for (group, log, lifetime) in in_order(work, &self.lifetimes, logs.iter().map(|(log, it)| (*log, it.1))) {
            let (ids, bytes) = logs[&log].clone();
            let lifetime = lifetime.at_rate(work.write_rate_of(bytes, window_bytes));
            // Small batches of storage format 1 are copied together with their neighbours.
            let wanted = |file| file == IN_ROWS || self.files.get(&file).is_some_and(|file| file.is_copied(log));
            let mut rows = SealableRows::new(ids);
            while let Some(batches) = rows.next(work, &wanted)? {
                for run in runs(&batches) {
                    if is_behind(work) {
                        return output.finish(work, ledger).await.map(|()| false);
                    }
                    output.prepare(work, ledger, group).await?;
                    copy(work, ledger, &mut sources, &mut output, run)?;
                    output.record_lifetime(work, &lifetime);
                    work.end_step().await?;
                }
            }
        }
        // Frees the memory for the next window while the last file is being synced.
        drop(sources);
        output.finish(work, ledger).await?;
        job.complete(work);
        Ok(true)
    }

    /// The logs that need not be held in memory, judging by the newest file.
    fn in_place_logs(&self) -> BTreeSet<LogNumber> {
        match self.files.values().rfind(|file| !file.shares.is_empty()) {
            Some(SealingFile { shares, placement: FilePlacement::InPlace { reason, copied }, .. })
                if *reason != InPlaceReason::NotHeld =>
            {
                busy_shares(shares).map(LogShare::log).filter(|log| !copied.contains(log)).collect()
            }
            _ => BTreeSet::new(),
        }
    }

    /// Fails if a row still points to a file that is about to be deleted.
    fn check_copied(&self, work: &MaintenanceContext<'_>) -> Result<(), StorageFailure> {
        for (ids, _) in self.logs(|file, _| file.is_copied_whole()).into_values() {
            let mut rows = SealableRows::new(ids);
            while let Some(left) =
                rows.next(work, &|file| self.files.get(&file).is_some_and(|it| it.is_copied_whole()))?
            {
                if let Some(place) = left.first().and_then(|left| left.row.place()) {
                    return Err(StorageFailure(format!(
                        "storage maintenance cannot free data file {} (value log), because one of its batches was not \
                         copied to a new file",
                        place.file
                    )));
                }
            }
        }
        Ok(())
    }
}

/// Removes closed value files that no row points to.
pub(super) async fn remove_value_files(
    work: &mut MaintenanceContext<'_>,
    ledger: &CatalogCache,
    files: &[UnsealedFile],
) -> Result<(), StorageFailure> {
    if !files.is_empty() && !sabotage::on(sabotage::DeletedUnflushed) {
        work.store.flush()?;
    }
    for file in files {
        work.remove_file(ledger, file.number, file.bytes)?;
        work.end_step().await?;
    }
    Ok(())
}

/// Seals some of the batches that storage format 1 stores inline in their rows. Returns true if none is left.
pub(super) async fn seal_rows(
    work: &mut MaintenanceContext<'_>,
    ledger: &mut CatalogCache,
    shares: &mut Vec<LogShare>,
) -> Result<bool, StorageFailure> {
    let lifetimes = (work.rules.lifetimes)();
    let mut left = work.window_bytes();
    let mut bytes = 0;
    let count = 1 + shares.iter().take_while(|share| (bytes += share.bytes, bytes < left).1).count();
    let first = shares.first().map_or(0, |share| share.ids.start);
    let mut output = SealedOutput::default();
    let mut sources = CopySources::default();
    let logs = shares.iter().take(count).map(|share| (log_of_id(share.ids.start), share.bytes));
    for (group, log, lifetime) in in_order(work, &lifetimes, logs) {
        let index = shares.partition_point(|share| log_of_id(share.ids.start) < log);
        let mut rows = SealableRows::new(shares[index].ids.clone());
        while let Some(batches) = rows.next(work, &|file| file == IN_ROWS)? {
            for run in runs(&batches) {
                output.prepare(work, ledger, group).await?;
                copy(work, ledger, &mut sources, &mut output, run)?;
                output.record_lifetime(work, &lifetime);
                left = left.saturating_sub(run[0].row.bytes());
            }
            work.end_step().await?;
            if left == 0 {
                break;
            }
        }
        shares[index].ids = rows.ids;
    }
    output.finish(work, ledger).await?;
    let last = shares.get(count - 1).map_or(ID_END, |share| share.ids.start);
    shares.retain(|share| !share.ids.is_empty());
    // The last pass also drops the batches that were deleted from their rows before they could be sealed.
    let purged = if shares.is_empty() { 0..ID_END } else { first..last };
    work.store.flush()?;
    work.store.rows.purge((key_of(purged.start), key_of(purged.end)));
    Ok(shares.is_empty())
}

/// Splits batches into contiguous runs that are no larger than a block.
fn runs(mut batches: &[SealableBatch]) -> impl Iterator<Item = &[SealableBatch]> + Send {
    std::iter::from_fn(move || {
        let limit = batches.first()?.row.place().map_or(0, |first| first.at + BLOCK_BYTES_MAX);
        let joins = |(last, next): (ValueLocation, ValueLocation)| is_near(&last, &next, 0) && next.end() <= limit;
        let is_next = |pair: &&[SealableBatch]| pair[0].row.place().zip(pair[1].row.place()).is_some_and(joins);
        let (run, rest) = batches.split_at(1 + batches.windows(2).take_while(is_next).count());
        batches = rest;
        Some(run)
    })
}

fn copy(
    work: &MaintenanceContext<'_>,
    ledger: &mut CatalogCache,
    sources: &mut CopySources,
    output: &mut SealedOutput,
    run: &[SealableBatch],
) -> Result<(), StorageFailure> {
    let parts = || {
        run.iter().scan(0, |at, batch| {
            let from = std::mem::replace(at, *at + batch.row.bytes() as usize);
            Some((batch, from..*at))
        })
    };
    let failed = io_failure("write a data file");
    let place = match &run[0].row {
        BatchRow::Inline(batch) => return output.push_row(work, &run[0], batch).map_err(failed),
        BatchRow::At(first, _) => ValueLocation { length: run.iter().map(|it| it.row.bytes() as u32).sum(), ..*first },
    };
    // Held batches have never left memory, so their CRCs are not recomputed.
    let held = sources.held.get(&place.file).and_then(|held| held.starting_at(place.at).get(..run.len()));
    let is_same = |(it, (at, bytes)): (&SealableBatch, &(u64, Bytes))| {
        let place = ValueLocation { at: *at, length: bytes.len() as u32, ..place };
        it.row.place() == Some(place) && it.row.frame().is_some_and(|own| BatchFrame::of(it.id, bytes) == Some(own))
    };
    if let Some(held) = held.filter(|held| run.iter().zip(*held).all(is_same)) {
        return run.iter().zip(held).try_for_each(|(it, (_, bytes))| output.push_row(work, it, bytes)).map_err(failed);
    }
    let is_intact = |bytes: &[u8]| parts().all(|(it, range)| is_intact_batch(it.id, it.row.frame(), &bytes[range]));
    let (bytes, is_intact) = sources.read(work, place, &is_intact).inspect_err(|failure| {
        ledger.unreadable.insert(place.file);
        work.store.files.damage().report(place.file, &failure.0);
    })?;
    output.has_damage |= !is_intact;
    parts().try_for_each(|(batch, range)| output.push_row(work, batch, &bytes[range])).map_err(failed)
}
