//! Writes sealed files, for both sealing and space reclamation: decides which logs share a file, and makes the commit
//! that puts a file into use.
//!
//! Invariants: logs are ordered by lifetime class, then by topic, then by number, and the batches of each log are in
//! order. A file holds one class. A topic with much data gets its own files, so that they can be deleted as a whole
//! when its data is. Logs with little data also get separate files, so that their blocks can be merged without copying
//! the other logs.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use tokio::time::Instant;

use super::rules::{Lifetime, Lifetimes};
use super::survey::SealableBatch;
use super::work::{CatalogCache, CatalogEdits, Fragment, MaintenanceContext};
use crate::engine::batch_rows::{BatchFrame, BatchId, key_of, log_of_id};
use crate::engine::block_rows::BlockRow;
use crate::engine::blocks::{BLOCK_BYTES_MAX, SealedBlock};
use crate::engine::catalog::{self, FileRow};
use crate::engine::sealed_file::SealedWriter;
use crate::engine::value_format::FileNumber;
use crate::engine::verifications::BlockVerification;
use crate::engine::write::{Op, StorageFailure, io_failure};
use crate::keys::{Family, Key, LogNumber};
use ottla_base::ids::{KafkaUuid, WallMillis};
use ottla_base::sabotage;

/// The maximum number of blocks in a file. Their rows form one commit, which producers may have to wait behind.
const BLOCKS_MAX: usize = 8192;

/// The key that determines which logs share a file: their lifetime class, whether they have little data, and their
/// topic if it is large.
pub(super) type FileGroup = ((bool, bool, Option<u32>), bool, Option<KafkaUuid>);

/// Sorts `logs`, given with their sizes, into the order in which they are written. Returns each with its group and
/// lifetime.
pub(super) fn in_order(
    work: &MaintenanceContext<'_>,
    lifetimes: &Lifetimes,
    logs: impl Iterator<Item = (LogNumber, u64)>,
) -> Vec<(FileGroup, LogNumber, Lifetime)> {
    let lifetime = |log| *lifetimes.get(&log).unwrap_or(&Lifetime::UNKNOWN);
    // Each additional file uses up some disk blocks.
    let is_small = |bytes| work.is_small_run(bytes) && !work.rules.is_short_of_space;
    let logs: Vec<_> = logs.map(|(log, bytes)| (log, bytes, lifetime(log), is_small(bytes))).collect();
    let mut topics: BTreeMap<(KafkaUuid, bool), u64> = BTreeMap::new();
    logs.iter().for_each(|(_, bytes, it, is_small)| *topics.entry((it.topic, *is_small)).or_default() += bytes);
    let large = (topics.values().sum::<u64>() / 32).max(work.file_bytes() / 16);
    let with_group = |(log, _, lifetime, is_small): (_, _, Lifetime, _)| {
        let own_files = Some(lifetime.topic).filter(|topic| topics[&(*topic, is_small)] >= large);
        ((lifetime.class(), is_small, own_files), log, lifetime)
    };
    let mut ordered: Vec<_> = logs.into_iter().map(with_group).collect();
    ordered.sort_by_key(|(group, log, lifetime)| (*group, lifetime.topic, *log));
    ordered
}

/// The time by which time-based retention will have deleted a block; `WallMillis::MAX` if there is no such retention.
pub(super) fn expiry(block: &SealedBlock, lifetime: &Lifetime, now_ms: WallMillis) -> WallMillis {
    let is_known = (0..WallMillis::MAX).contains(&block.max_timestamp);
    let newest = if is_known { block.max_timestamp } else { now_ms };
    if lifetime.retention_ms < 0 { WallMillis::MAX } else { newest.saturating_add(lifetime.retention_ms) }
}

/// The sealed files that one copy job writes.
#[derive(Default)]
pub(super) struct SealedOutput {
    writer: Option<SealedWriter>,
    group: FileGroup,
    expires_ms: WallMillis,
    /// True if more batches may be added to the last block.
    is_open: bool,
    /// What the blocks of this file replace: ranges of unsealed batches, and block rows with their file and size.
    rows: Vec<Range<BatchId>>,
    replaced: Vec<(Key, FileNumber, u64)>,
    /// True if a damaged batch was copied into this file unchanged, so that it does not hold up the other batches.
    pub has_damage: bool,
    /// When the file was created, if all its batches are verified as they are copied.
    verified_at: Option<Instant>,
}

impl SealedOutput {
    /// Ensures that a file for `group` is open and is not full.
    pub(super) async fn prepare(
        &mut self,
        work: &mut MaintenanceContext<'_>,
        ledger: &mut CatalogCache,
        group: FileGroup,
    ) -> Result<(), StorageFailure> {
        let is_full = |file: &SealedWriter| file.bytes() >= work.file_bytes() || file.blocks.len() >= BLOCKS_MAX;
        if group != self.group || self.writer.as_ref().is_some_and(is_full) {
            self.finish(work, ledger).await?;
        }
        if self.writer.is_none() {
            let number = ledger.sealing.next_file;
            ledger.sealing.next_file += 1;
            let edits =
                CatalogEdits { ops: vec![ledger.sealing.put()], files: [(number, Some(FileRow::EMPTY))].into() };
            work.commit(ledger, edits).await?;
            work.figures.lock().files += 1;
            // Overwriting a file that was just read back needs no new pages and no new disk blocks.
            let spare =
                if work.store.files.scheduler().has_producers() { None } else { work.store.values.take_spare() };
            let file = work.store.files.draft(number, work.class, spare).map_err(io_failure("create a data file"))?;
            let writer = Some(SealedWriter::new(number, Arc::new(file)));
            *self = SealedOutput { writer, group, ..SealedOutput::default() };
            self.verified_at = ledger.sealing.is_converted.then(|| work.env.now());
        }
        Ok(())
    }

    /// Adds a batch that has a row of its own.
    pub(super) fn push_row(
        &mut self,
        work: &MaintenanceContext<'_>,
        sealable: &SealableBatch,
        batch: &[u8],
    ) -> io::Result<()> {
        let SealableBatch { id, follows, .. } = *sealable;
        match self.rows.last_mut().filter(|_| follows) {
            Some(rows) => rows.end = id + 1,
            None => self.rows.push(id..id + 1),
        }
        // The batch's CRC does not cover its first bytes. If they are damaged, readers detect that through the frame
        // from the row.
        let Some(known) = sealable.row.frame().filter(|known| BatchFrame::of(id, batch) != Some(*known)) else {
            return self.push_batch(work, id, batch, follows);
        };
        self.is_open = false;
        self.writer.as_mut().ok_or(io::ErrorKind::NotFound)?.push(id, batch, known, false)
    }

    fn push_batch(
        &mut self,
        work: &MaintenanceContext<'_>,
        id: BatchId,
        batch: &[u8],
        follows: bool,
    ) -> io::Result<()> {
        let writer = self.writer.as_mut().ok_or(io::ErrorKind::NotFound)?;
        let frame = BatchFrame::of(id, batch);
        let bytes_max = block_bytes_max(work);
        let fits =
            writer.blocks.last().is_some_and(|last| u64::from(last.place.length) + batch.len() as u64 <= bytes_max);
        let joins = follows && fits && self.is_open && frame.is_some();
        self.is_open = frame.is_some();
        writer.push(id, batch, frame.unwrap_or(BatchFrame::UNKNOWN), joins)
    }

    /// True if the first batches of `block` might be added to the last block.
    pub(super) fn block_has_capacity(&self, work: &MaintenanceContext<'_>, block: &SealedBlock) -> bool {
        let last = self.writer.as_ref().and_then(|writer| writer.blocks.last());
        last.is_some_and(|last| u64::from(last.place.length) + block.live_bytes() <= block_bytes_max(work))
    }

    /// Adds the live batches of a row. `read` holds the bytes of each block, and whether they are intact. `follows`
    /// means that no other row or block lies between the previous row and this one.
    pub(super) fn push_blocks(
        &mut self,
        work: &MaintenanceContext<'_>,
        row: BlockRow,
        read: &[(Vec<u8>, bool)],
        mut follows: bool,
    ) -> io::Result<()> {
        for (block, (bytes, is_sound)) in row.blocks().iter().zip(read) {
            self.has_damage |= !is_sound;
            // A damaged block keeps its checksum, so that readers still detect the damage.
            let Some(batches) = block.batches(bytes).filter(|_| *is_sound || !block.is_whole()) else {
                self.writer.as_mut().ok_or(io::ErrorKind::NotFound)?.push_block(block, bytes, None)?;
                self.is_open = false;
                continue;
            };
            let live = batches.into_iter().filter(|(id, _)| block.ids.contains(id));
            for (id, range) in live.skip((sabotage::on(sabotage::TrimmedTooFar) && !block.is_whole()).into()) {
                self.push_batch(work, id, &bytes[range], std::mem::replace(&mut follows, true))?;
            }
        }
        // A part of a block may hold no batch, and then the next row does not follow the last block.
        self.is_open &= follows;
        self.replaced.push((row.key(), row.file(), row.live_bytes()));
        Ok(())
    }

    pub(super) fn limit_expiry(&mut self, expires_ms: WallMillis) {
        self.expires_ms = self.expires_ms.min(expires_ms);
    }

    /// Records the lifetime of the last block.
    pub(super) fn record_lifetime(&mut self, work: &MaintenanceContext<'_>, lifetime: &Lifetime) {
        if let Some(block) = self.writer.as_ref().and_then(|writer| writer.blocks.last()) {
            self.expires_ms = self.expires_ms.max(expiry(block, lifetime, work.env.wall_ms()));
        }
    }

    /// Completes the file, if there is one, and points the rows to it.
    pub(super) async fn finish(
        &mut self,
        work: &mut MaintenanceContext<'_>,
        ledger: &mut CatalogCache,
    ) -> Result<(), StorageFailure> {
        let Some(mut writer) = self.writer.take() else { return Ok(()) };
        let failed = io_failure("write a data file");
        let written = writer.finish().map_err(&failed)?;
        work.end_step().await?;
        if !sabotage::on(sabotage::SealedUnsynced) {
            writer.sync().map_err(&failed)?;
        }
        work.store.files.add(writer.number).map_err(&failed)?;
        if let Some(at) = self.verified_at.filter(|_| !self.has_damage) {
            let mut verifications = work.store.files.watch().verifications.lock();
            for (block, summary) in writer.blocks.iter().zip(&writer.summaries) {
                summary.inspect(|summary| verifications.add(block.place, BlockVerification { summary: *summary, at }));
            }
        }
        let mut edits = CatalogEdits::default();
        for (key, file, bytes) in self.replaced.drain(..) {
            let source = edits.file(work, file)?;
            source.live = source.live.saturating_sub(bytes);
            if !source.has_garbage() {
                source.record_deletion(work.env.wall_ms());
            }
            edits.ops.push(Op::Delete(Family::Blocks, key));
        }
        edits.ops.extend(writer.blocks.iter().map(SealedBlock::put));
        let stored = add_file(&mut edits, writer.number, &writer.blocks, &self.rows, self.expires_ms).stored;
        work.commit(ledger, edits).await?;
        let logs = writer.blocks.chunk_by(|one, next| log_of_id(one.first) == log_of_id(next.first)).count();
        ledger.stored_bytes += stored;
        // A file that is full of blocks that could not be joined is not a merge candidate, because it would be copied
        // repeatedly for no gain.
        if writer.blocks.len() < BLOCKS_MAX.max(2 * logs) {
            ledger.record_sealed(work, writer.number, Fragment { bytes: stored, logs: logs as u64 });
        }
        if self.has_damage {
            work.store.files.damage().report(
                writer.number,
                &"this data file is damaged: a corrupt batch was copied into it during storage maintenance",
            );
        }
        let mut figures = work.figures.lock();
        figures.sealed_bytes += written;
        figures.arranged_bytes += stored;
        Ok(())
    }
}

fn block_bytes_max(work: &MaintenanceContext<'_>) -> u64 {
    BLOCK_BYTES_MAX.min(work.file_bytes() / 8)
}

/// Adds the catalog rows of a file with `blocks`, and deletes those of the batches in `rows`. Returns the file's row.
pub(super) fn add_file<'a>(
    edits: &'a mut CatalogEdits,
    file: FileNumber,
    blocks: &[SealedBlock],
    rows: &[Range<BatchId>],
    expires_ms: WallMillis,
) -> &'a mut FileRow {
    edits.ops.extend(rows.iter().map(|ids| Op::Sealed(key_of(ids.start), key_of(ids.end))));
    edits.ops.push(catalog::put_ranges(file, blocks));
    let live = blocks.iter().map(SealedBlock::live_bytes).sum();
    edits.files.entry(file).or_default().insert(FileRow { stored: live, live, expires_ms, ..FileRow::EMPTY })
}
