//! Sealing: the batches of closed value files become blocks. Most are copied into sealed files, sorted by log. Those
//! that lie together already, or that will soon expire, become blocks where they are.
//!
//! Invariant: every cut that was made before these files were closed has been applied, so no block overlaps their rows.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::output::{CopySources, SealedOutput, add_blocks, expiry, in_order};
use super::rules::{Lifetime, Lifetimes};
use super::survey::{Holdings, IN_ROWS, LogShare, Sealable, SealableRows};
use super::work::{Edits, Ledger, Work};
use crate::engine::batch_rows::{BatchFrame, BatchId, BatchRow, ID_END, key_of, log_of_id};
use crate::engine::blocks::{BLOCK_BYTES_MAX, SealedBlock};
use crate::engine::inspection::is_sound_batch;
use crate::engine::value_format::ValuePlace;
use crate::engine::values::UnsealedFile;
use crate::engine::write::{StorageFailure, io_failed};
use crate::keys::LogNumber;
use ottla_base::ids::KafkaUuid;
use ottla_base::sabotage;

/// Batches with a retention of at most this time are not worth copying.
pub(super) const SOON_MS: i64 = 10 * 60_000;
/// Bytes of a file that are read into the page cache between two pauses.
const PREFETCH_BYTES: u64 = 1 << 20;
/// Up to this many logs in a file, each reader uses much of what it reads.
const FEW_LOGS: usize = 4;

/// Seals `files`, the oldest unsealed ones, and deletes those that were copied.
pub(super) async fn seal_files(
    work: &mut Work<'_>,
    ledger: &mut Ledger,
    files: &[UnsealedFile],
    holdings: &mut Holdings,
) -> Result<(), StorageFailure> {
    let lifetimes = (work.rules.lifetimes)();
    let (mut copied, mut sources) = (BTreeSet::new(), CopySources::default());
    let mut logs: BTreeMap<LogNumber, (Range<BatchId>, u64)> = BTreeMap::new();
    for file in files {
        let shares = holdings.shares.remove(&file.number).unwrap_or_default();
        if stays_in_place(work, &lifetimes, &shares) || (ledger.unreadable.contains(&file.number) && !shares.is_empty())
        {
            seal_in_place(work, ledger, file, &shares, &lifetimes).await?;
            continue;
        }
        copied.insert(file.number);
        for share in &shares {
            let (ids, bytes) = logs.entry(log_of_id(share.ids.start)).or_insert((share.ids.clone(), 0));
            (*ids, *bytes) = (ids.start.min(share.ids.start)..ids.end.max(share.ids.end), *bytes + share.bytes);
        }
        if shares.iter().map(|share| share.bytes).sum::<u64>() >= file.bytes / 8 {
            prefetch(work, &mut sources, file).await?;
        }
    }
    // Small batches of storage format 1 go with their neighbours.
    let wanted = |file| file == IN_ROWS || copied.contains(&file);
    let mut output = SealedOutput::default();
    for (group, log, lifetime) in in_order(work, &lifetimes, logs.iter().map(|(log, (_, bytes))| (*log, *bytes))) {
        let mut rows = SealableRows::new(logs[&log].0.clone());
        while let Some(batches) = rows.next(work, &wanted)? {
            for run in runs(&batches) {
                output.prepare(work, ledger, group).await?;
                copy(work, ledger, &mut sources, &mut output, run)?;
                output.note_lifetime(work, &lifetime);
                work.pause().await?;
            }
        }
    }
    output.finish(work, ledger).await?;
    drop(sources);
    for (ids, _) in logs.into_values() {
        let mut rows = SealableRows::new(ids);
        while let Some(left) = rows.next(work, &|file| copied.contains(&file))? {
            if let Some(place) = left.first().and_then(|left| left.row.place()) {
                return Err(StorageFailure(format!("a batch still lies in value file {}", place.file)));
            }
        }
    }
    let copied: Vec<_> = files.iter().filter(|file| copied.contains(&file.number)).copied().collect();
    remove_value_files(work, ledger, &copied).await
}

/// Removes closed value files that no row points to.
pub(super) async fn remove_value_files(
    work: &mut Work<'_>,
    ledger: &Ledger,
    files: &[UnsealedFile],
) -> Result<(), StorageFailure> {
    if !files.is_empty() && !sabotage::on(sabotage::DeletedUnflushed) {
        work.store.flush()?;
    }
    for file in files {
        work.remove_file(ledger, file.number, file.bytes)?;
        work.pause().await?;
    }
    Ok(())
}

/// Seals some of the batches that storage format 1 keeps in their rows. Returns true if none is left.
pub(super) async fn seal_rows(
    work: &mut Work<'_>,
    ledger: &mut Ledger,
    shares: &mut Vec<LogShare>,
) -> Result<bool, StorageFailure> {
    let (lifetimes, mut left) = ((work.rules.lifetimes)(), work.window_bytes());
    let mut bytes = 0;
    let count = 1 + shares.iter().take_while(|share| (bytes += share.bytes, bytes < left).1).count();
    let first = shares.first().map_or(0, |share| share.ids.start);
    let (mut output, mut sources) = (SealedOutput::default(), CopySources::default());
    let logs = shares.iter().take(count).map(|share| (log_of_id(share.ids.start), share.bytes));
    for (group, log, lifetime) in in_order(work, &lifetimes, logs) {
        let index = shares.partition_point(|share| log_of_id(share.ids.start) < log);
        let mut rows = SealableRows::new(shares[index].ids.clone());
        while let Some(batches) = rows.next(work, &|file| file == IN_ROWS)? {
            for run in runs(&batches) {
                output.prepare(work, ledger, group).await?;
                copy(work, ledger, &mut sources, &mut output, run)?;
                output.note_lifetime(work, &lifetime);
                left = left.saturating_sub(run[0].row.bytes());
            }
            work.pause().await?;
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

/// True if the batches of a file become blocks without being copied. The limits are parts of the size of a file: 4, 16,
/// 64 and 256 KiB by default.
fn stays_in_place(work: &Work<'_>, lifetimes: &Lifetimes, shares: &[LogShare]) -> bool {
    let (mut topics, mut short_lived) = (BTreeMap::<KafkaUuid, u64>::new(), 0);
    for share in shares {
        let lifetime = lifetimes.get(&log_of_id(share.ids.start)).unwrap_or(&Lifetime::UNKNOWN);
        *topics.entry(lifetime.topic).or_default() += share.bytes;
        let is_small = u64::try_from(lifetime.retention_bytes).is_ok_and(|kept| kept <= 8 * share.bytes);
        short_lived += if is_small || (0..=SOON_MS).contains(&lifetime.retention_ms) { share.bytes } else { 0 };
    }
    let bytes: u64 = topics.values().sum();
    let is_most = |part: u64| 10 * part >= 9 * bytes;
    let run = bytes / shares.iter().map(|share| share.runs).sum::<u64>().max(1);
    let has_runs = |parts: u64| run > 0 && run >= (work.file_bytes() / parts).max(512);
    let lies_together =
        topics.into_values().any(is_most) && has_runs(if shares.len() <= FEW_LOGS { 2048 } else { 512 });
    let is_worth_keeping = bytes >= work.file_bytes() / 8 && !work.rules.is_short_of_space;
    let is_unwanted = !work.rules.may_arrange && has_runs(32_768);
    let is_framed = shares.iter().all(|share| share.is_framed);
    is_unwanted || (is_framed && is_worth_keeping && (lies_together || (is_most(short_lived) && has_runs(8192))))
}

async fn seal_in_place(
    work: &mut Work<'_>,
    ledger: &mut Ledger,
    file: &UnsealedFile,
    shares: &[LogShare],
    lifetimes: &Lifetimes,
) -> Result<(), StorageFailure> {
    let (mut blocks, mut ranges, mut expires_ms) = (Vec::<SealedBlock>::new(), Vec::<Range<BatchId>>::new(), 0);
    let now_ms = work.env.wall_ms();
    for share in shares {
        let (first, mut rows, mut is_open) = (blocks.len(), SealableRows::new(share.ids.clone()), false);
        while let Some(batches) = rows.next(work, &|number| number == file.number)? {
            for Sealable { id, row, follows } in batches {
                let BatchRow::At(place, frame) = row else { continue };
                let is_next = |block: &&mut SealedBlock| {
                    let fits = u64::from(block.place.length) + u64::from(place.length) <= BLOCK_BYTES_MAX;
                    follows && is_open && fits && block.place.end() == place.at
                };
                match (blocks.last_mut().filter(is_next), frame) {
                    (Some(block), Some(frame)) => block.push(id, place.length, frame),
                    _ => blocks.push(SealedBlock::of(id, place, frame.unwrap_or(BatchFrame::UNKNOWN))),
                }
                is_open = frame.is_some();
                match ranges.last_mut().filter(|_| follows) {
                    Some(range) => range.end = id + 1,
                    None => ranges.push(id..id + 1),
                }
            }
        }
        let lifetime = lifetimes.get(&log_of_id(share.ids.start)).unwrap_or(&Lifetime::UNKNOWN);
        expires_ms = blocks[first..].iter().map(|block| expiry(block, lifetime, now_ms)).fold(expires_ms, i64::max);
    }
    let mut edits = Edits::default();
    let row = add_blocks(&mut edits, file.number, &blocks, &ranges, expires_ms);
    if file.values_bytes != Some(row.live) {
        row.stored = row.live.max(file.values_bytes.unwrap_or(file.bytes));
        // The deletion may be as old as the file.
        row.note_deletion(now_ms - (work.env.now() - file.begun).as_millis() as i64);
    }
    work.commit(ledger, edits).await?;
    work.figures.lock().files += 1;
    work.store.values.forget(file.number);
    work.pause().await
}

/// Reads a file into the page cache from its start to its end, which takes far fewer reads than its batches would.
async fn prefetch(work: &mut Work<'_>, sources: &mut CopySources, file: &UnsealedFile) -> Result<(), StorageFailure> {
    for at in (0..file.bytes).step_by(PREFETCH_BYTES as usize) {
        let length = PREFETCH_BYTES.min(file.bytes - at) as u32;
        // Only the batches have to be readable.
        let _ = sources.read(work, ValuePlace { file: file.number, at, length }, |_| true);
        work.pause().await?;
    }
    Ok(())
}

/// Splits batches into runs that lie side by side, of at most the size of a block.
fn runs(mut batches: &[Sealable]) -> impl Iterator<Item = &[Sealable]> + Send {
    std::iter::from_fn(move || {
        let mut last = batches.first()?.row.place();
        let limit = last.map_or(0, |first| first.at + BLOCK_BYTES_MAX);
        let is_next = |next: &&Sealable| match (std::mem::replace(&mut last, next.row.place()), last) {
            (Some(last), Some(next)) => last.file == next.file && last.end() == next.at && next.end() <= limit,
            _ => false,
        };
        let (run, rest) = batches.split_at(1 + batches[1..].iter().take_while(is_next).count());
        batches = rest;
        Some(run)
    })
}

fn copy(
    work: &Work<'_>,
    ledger: &mut Ledger,
    sources: &mut CopySources,
    output: &mut SealedOutput,
    run: &[Sealable],
) -> Result<(), StorageFailure> {
    let parts = || {
        run.iter().scan(0, |at, batch| {
            let from = std::mem::replace(at, *at + batch.row.bytes() as usize);
            Some((batch, from..*at))
        })
    };
    let bytes = match &run[0].row {
        BatchRow::Inline(batch) => batch,
        BatchRow::At(first, _) => {
            let place = ValuePlace { length: run.iter().map(|batch| batch.row.bytes() as u32).sum(), ..*first };
            let read = sources.read(work, place, |bytes| {
                parts().all(|(batch, range)| is_sound_batch(batch.id, batch.row.frame(), &bytes[range]))
            });
            let (bytes, is_sound) = read.inspect_err(|failure| {
                ledger.unreadable.insert(place.file);
                work.store.files.damage().report(place.file, &failure.0);
            })?;
            output.has_damage |= !is_sound;
            bytes
        }
    };
    let pushed = parts().try_for_each(|(batch, range)| output.push_row(work, batch.id, &bytes[range], batch.follows));
    pushed.map_err(io_failed("write a sealed file"))
}
