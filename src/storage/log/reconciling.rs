//! Making the logs of a directory consistent after their index was salvaged ([`crate::dirs::open_repaired`]).
//!
//! Invariant: afterwards a chunk has exactly the batches that it had, or a marker where some are missing. The marker is
//! not a batch, so reads fail at it instead of skipping offsets, and the replica repairs it like any other damage.

use std::ops::{Range, RangeInclusive};

use bytes::Bytes;

use super::{PartitionLog, deletion};
use crate::engine::{StorageFailure, StoredBatch, Write};
use crate::index_loss::IndexLoss;
use crate::keys::{self, Family, LogNumber, RowKind};
use crate::producers::Producers;
use crate::retention::Chunk;
use crate::state;
use ottla_base::ids::Offset;
use ottla_records::{BatchHeader, EndMarker};

const MARKER: Bytes = Bytes::from_static(b"lost");

/// A range of batches by log and base offset.
pub(crate) type BatchRange = RangeInclusive<(LogNumber, u64)>;

/// Adds every state row of `log` that it has in memory: all but those of aborted transactions.
pub(crate) fn put_rows(log: &PartitionLog, write: &mut Write) {
    log.put_state(write);
    log.put_epochs(write);
    log.closed.iter().for_each(|chunk| log.put_chunk(chunk, write));
    log.producers.iter().for_each(|(id, _)| log.put_producer(id, write));
    let rows = [
        (RowKind::Cleaned, log.compacted.then(|| state::encode_cleaned(log.cleaned_to))),
        (RowKind::Role, log.role.encode()),
        (RowKind::Rewritten, log.rewritten.as_ref().map(|progress| progress.encode())),
    ];
    for (kind, row) in rows {
        row.into_iter().for_each(|row| write.put(Family::State, keys::of_log(kind, log.number), row));
    }
}

/// The write that makes `logs`, which are in the order of their numbers, consistent. The batches in `affected` may be
/// incomplete or obsolete. Blocking.
pub(crate) fn reconcile(
    logs: &[PartitionLog],
    affected: &[BatchRange],
    loss: &IndexLoss,
) -> Result<Write, StorageFailure> {
    let mut write = Write::new();
    let mut unused_from = 0;
    for log in logs {
        let is_lost = |kind| loss.gaps.iter().any(|gap| gap.overlaps(Family::State, keys::log_range(kind, log.number)));
        let kinds = [RowKind::Epochs, RowKind::Chunk, RowKind::Producer, RowKind::Cleaned];
        if !loss.restored_logs.contains(&log.number) && kinds.into_iter().any(is_lost) {
            // No partition uses this log, or its state would have been in memory.
            tracing::error!(
                partition = ?log.id(),
                "deleting an unused partition log because its index entries were lost"
            );
            write.ops.extend(deletion(log.number).ops);
            continue;
        }
        if is_lost(RowKind::Aborted) {
            restore_aborted(log, loss, &mut write)?;
        }
        let is_affected = |from: (LogNumber, u64), to| affected.iter().any(|it| *it.start() <= to && from <= *it.end());
        let first = log.closed.front().unwrap_or(&log.state.open).base_offset;
        let end = log.state.log_end;
        if is_affected((unused_from, 0), (log.number, first as u64)) {
            write.delete_range(Family::Batches, (keys::batch(unused_from, 0), keys::batch(log.number, first)));
        }
        for chunk in log.closed.iter().chain([&log.state.open]) {
            if is_affected((log.number, chunk.base_offset as u64), (log.number, chunk.next_offset as u64)) {
                mark_missing(log, chunk, &mut write)?;
            }
        }
        if is_affected((log.number, end as u64), (log.number, u64::MAX)) {
            write.delete_range(Family::Batches, (keys::batch(log.number, end), keys::batches_end(log.number)));
        }
        unused_from = log.number + 1;
    }
    write.delete_range(Family::Batches, (keys::batch(unused_from, 0), keys::all_batches().1));
    Ok(write)
}

/// Compares the batches of a chunk with its row, and replaces missing or obsolete batches with a marker.
fn mark_missing(log: &PartitionLog, chunk: &Chunk, write: &mut Write) -> Result<(), StorageFailure> {
    let start = chunk.base_offset.max(log.state.log_start);
    let mut bytes = 0;
    let mut next = start;
    let mut holes = Vec::<Range<Offset>>::new();
    let mut is_ordered = true;
    let mut sizes = Vec::new();
    log.home.engine.inspect(log.number, chunk.base_offset..chunk.next_offset, &mut |base, stored| {
        let header = match stored {
            StoredBatch::Sound(batch) if base >= chunk.base_offset => BatchHeader::parse(&batch).ok(),
            _ => None,
        };
        let is_current =
            |it: &BatchHeader| log.epochs.epoch_of(it.last_offset()).is_none_or(|own| own == it.leader_epoch);
        let Some(header) = header.filter(is_current) else { return true };
        bytes += header.size_bytes() as u64;
        sizes.push((base, header.size_bytes() as u64));
        is_ordered &= base >= next || base < start;
        holes.extend((base > next).then_some(next..base));
        next = next.max(header.next_offset());
        true
    })?;
    holes.extend((next < chunk.next_offset).then_some(next..chunk.next_offset));
    // Matching offsets and epochs prove that the batches are the right ones only if the log was never rewritten.
    let is_verbatim =
        !log.compacted && log.rewritten.as_ref().is_none_or(|it| it.reached.order == 0 && it.pass.is_none());
    if !is_verbatim && bytes > chunk.bytes && delete_superseded(log, chunk, &sizes, write)? {
        return Ok(());
    }
    let is_explained = is_verbatim && bytes < chunk.bytes && (!holes.is_empty() || chunk.base_offset < start);
    let missing = match is_ordered && next <= chunk.next_offset {
        true if bytes == chunk.bytes => Vec::new(),
        true if is_explained => holes,
        _ => std::iter::once(chunk.base_offset..chunk.next_offset).collect(),
    };
    for offsets in missing.into_iter().filter(|offsets| !offsets.is_empty()) {
        let from = keys::batch(log.number, offsets.start);
        let to = keys::batch(log.number, offsets.end);
        write.delete_range(Family::Batches, (from, to));
        write.put(Family::Batches, from, MARKER);
    }
    Ok(())
}

/// Deletes the batches that compaction had dropped from a chunk, and that were restored from older files. Returns false
/// if the newest files do not add up to the size of the chunk. `sizes` has the sizes of the chunk's intact batches, by
/// base offset.
fn delete_superseded(
    log: &PartitionLog,
    chunk: &Chunk,
    sizes: &[(Offset, u64)],
    write: &mut Write,
) -> Result<bool, StorageFailure> {
    let place = |offset: Offset| sizes.partition_point(|(base, _)| *base < offset);
    let bytes_in = |run: &Range<Offset>| sizes[place(run.start)..place(run.end)].iter().map(|it| it.1).sum::<u64>();
    let mut files = log.home.engine.runs_by_file(log.number, chunk.base_offset..chunk.next_offset)?.into_iter();
    let mut bytes = 0;
    while bytes < chunk.bytes
        && let Some(newest) = files.next()
    {
        bytes += newest.iter().map(bytes_in).sum::<u64>();
    }
    for run in files.flatten().filter(|_| bytes == chunk.bytes) {
        write.delete_range(Family::Batches, (keys::batch(log.number, run.start), keys::batch(log.number, run.end)));
    }
    Ok(bytes == chunk.bytes)
}

/// Derives the lost rows of aborted transactions from the batches.
fn restore_aborted(log: &PartitionLog, loss: &IndexLoss, write: &mut Write) -> Result<(), StorageFailure> {
    let mut producers = Producers::new();
    log.home.engine.inspect(log.number, 0..log.state.log_end, &mut |_, stored| {
        let StoredBatch::Sound(batch) = stored else { return true };
        let Ok(header) = BatchHeader::parse(&batch) else { return true };
        let marker = header.is_control().then(|| EndMarker::read(&batch).ok().flatten()).flatten();
        if let Some(aborted) = header.is_transactional().then(|| producers.note_stored(&header, marker, 0)).flatten() {
            let key = keys::numbered(RowKind::Aborted, log.number, aborted.last_offset);
            if loss.gaps.iter().any(|gap| gap.overlaps(Family::State, (key, key))) {
                write.put(Family::State, key, aborted.encode());
            }
        }
        producers.release_completed(header.next_offset());
        true
    })
}
