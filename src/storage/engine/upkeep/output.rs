//! Writing sealed files, for sealing and for reclaiming: which logs share a file, and the commit that makes one count.
//!
//! Invariants: logs come by class of lifetime, then by topic, then by number, and the batches of each in order. A file
//! holds one class. A topic with much data gets files of its own, so that they die whole when it does.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use super::rules::{Lifetime, Lifetimes};
use super::work::{Edits, Ledger, Work};
use crate::engine::batch_rows::{BatchFrame, BatchId, key_of};
use crate::engine::blocks::{BLOCK_BYTES_MAX, SealedBlock};
use crate::engine::catalog::{self, FileRow};
use crate::engine::disk::{DiskFile, OpenMode};
use crate::engine::sealed_file::SealedWriter;
use crate::engine::value_format::{FileNumber, ValuePlace};
use crate::engine::write::{Op, StorageFailure, io_failed};
use crate::keys::{Family, LogNumber};
use ottla_base::ids::{KafkaUuid, WallMillis};
use ottla_base::sabotage;

/// The most blocks in a file: their rows are one commit, which producers may queue behind.
const BLOCKS_MAX: usize = 8192;

/// What the logs that share a file have in common: the class of their lifetimes, and a large topic.
type FileGroup = ((bool, bool, Option<u32>), Option<KafkaUuid>);

/// The logs with their bytes, in the order in which they are written, each with its group and lifetime.
pub(super) fn in_order(
    work: &Work<'_>,
    lifetimes: &Lifetimes,
    logs: impl Iterator<Item = (LogNumber, u64)>,
) -> Vec<(FileGroup, LogNumber, Lifetime)> {
    let logs: Vec<_> =
        logs.map(|(log, bytes)| (log, bytes, *lifetimes.get(&log).unwrap_or(&Lifetime::UNKNOWN))).collect();
    let mut topics: BTreeMap<KafkaUuid, u64> = BTreeMap::new();
    logs.iter().for_each(|(_, bytes, lifetime)| *topics.entry(lifetime.topic).or_default() += bytes);
    let large = (topics.values().sum::<u64>() / 32).max(work.file_bytes() / 16);
    let group = |lifetime: &Lifetime| (lifetime.class(), Some(lifetime.topic).filter(|topic| topics[topic] >= large));
    let mut ordered: Vec<_> = logs.into_iter().map(|(log, _, lifetime)| (group(&lifetime), log, lifetime)).collect();
    ordered.sort_by_key(|(group, log, lifetime)| (*group, lifetime.topic, *log));
    ordered
}

/// When retention by time will have deleted a block; never if it does not.
pub(super) fn expiry(block: &SealedBlock, lifetime: &Lifetime, now_ms: WallMillis) -> WallMillis {
    let is_known = (0..WallMillis::MAX).contains(&block.max_timestamp);
    let newest = if is_known { block.max_timestamp } else { now_ms };
    if lifetime.retention_ms < 0 { WallMillis::MAX } else { newest.saturating_add(lifetime.retention_ms) }
}

/// The files that batches are copied from. They are read through the page cache, because the order is not theirs.
#[derive(Default)]
pub(super) struct CopySources {
    files: BTreeMap<FileNumber, Arc<dyn DiskFile>>,
    bytes: Vec<u8>,
}

impl CopySources {
    pub(super) fn file(&mut self, work: &Work<'_>, number: FileNumber) -> io::Result<Arc<dyn DiskFile>> {
        if let Some(file) = self.files.get(&number) {
            return Ok(file.clone());
        }
        let file = work.store.files.open_watched(number, OpenMode::Cached)?;
        Ok(self.files.entry(number).or_insert(file).clone())
    }

    /// Reads a place, and says whether `is_sound` accepts the bytes. If not, they are read from the disk once more.
    pub(super) fn read(
        &mut self,
        work: &Work<'_>,
        place: ValuePlace,
        is_sound: impl Fn(&[u8]) -> bool,
    ) -> Result<(&[u8], bool), StorageFailure> {
        let failed = |error| StorageFailure(format!("{}: {error}", work.store.files.path(place.file).display()));
        let file = self.file(work, place.file).map_err(failed)?;
        self.bytes.resize(self.bytes.len().max(place.length as usize), 0);
        let bytes = &mut self.bytes[..place.length as usize];
        file.read_exact(bytes, place.at).map_err(failed)?;
        if is_sound(bytes) {
            return Ok((bytes, true));
        }
        file.forget_cached().and_then(|()| file.read_exact(bytes, place.at)).map_err(failed)?;
        Ok((bytes, is_sound(bytes)))
    }
}

impl Drop for CopySources {
    fn drop(&mut self) {
        // If this fails, the kernel drops the pages when it needs the memory.
        self.files.values().for_each(|file| _ = file.forget_cached());
    }
}

/// The sealed files of one copying.
#[derive(Default)]
pub(super) struct SealedOutput {
    writer: Option<SealedWriter>,
    group: FileGroup,
    expires_ms: WallMillis,
    /// The last block may take more batches.
    is_open: bool,
    /// What the blocks of this file replace: ranges of rows, and other blocks.
    rows: Vec<Range<BatchId>>,
    replaced: Vec<SealedBlock>,
    /// A damaged batch was copied into this file as it is, so that it holds up no other.
    pub has_damage: bool,
}

impl SealedOutput {
    /// Makes sure that there is a file of `group` with room.
    pub(super) async fn prepare(
        &mut self,
        work: &mut Work<'_>,
        ledger: &mut Ledger,
        group: FileGroup,
    ) -> Result<(), StorageFailure> {
        let is_full = |file: &SealedWriter| file.bytes() >= work.file_bytes() || file.blocks.len() >= BLOCKS_MAX;
        if group != self.group || self.writer.as_ref().is_some_and(is_full) {
            self.finish(work, ledger).await?;
        }
        if self.writer.is_none() {
            let number = ledger.sealing.next_file;
            ledger.sealing.next_file += 1;
            let edits = Edits { ops: vec![ledger.sealing.put()], files: [(number, Some(FileRow::EMPTY))].into() };
            work.commit(ledger, edits).await?;
            work.figures.lock().files += 1;
            let file = work.store.files.draft(number).map_err(io_failed("create a sealed file"))?;
            *self = SealedOutput { writer: Some(SealedWriter::new(number, file)), group, ..SealedOutput::default() };
        }
        Ok(())
    }

    /// Adds a batch that has a row of its own. If it `follows` the last one, no other row or block lies between them.
    pub(super) fn push_row(&mut self, work: &Work<'_>, id: BatchId, batch: &[u8], follows: bool) -> io::Result<()> {
        match self.rows.last_mut().filter(|_| follows) {
            Some(rows) => rows.end = id + 1,
            None => self.rows.push(id..id + 1),
        }
        self.push_batch(work, id, batch, follows)
    }

    fn push_batch(&mut self, work: &Work<'_>, id: BatchId, batch: &[u8], follows: bool) -> io::Result<()> {
        let writer = self.writer.as_mut().ok_or(io::ErrorKind::NotFound)?;
        let (frame, bytes_max) = (BatchFrame::of(id, batch), BLOCK_BYTES_MAX.min(work.file_bytes() / 8));
        let fits =
            writer.blocks.last().is_some_and(|last| u64::from(last.place.length) + batch.len() as u64 <= bytes_max);
        let joins = follows && fits && self.is_open && frame.is_some();
        self.is_open = frame.is_some();
        writer.push(id, batch, frame.unwrap_or(BatchFrame::UNKNOWN), joins)
    }

    /// Adds the batches of a block that still count.
    pub(super) fn push_block(&mut self, work: &Work<'_>, block: SealedBlock, bytes: &[u8]) -> io::Result<()> {
        match block.batches(bytes).filter(|_| !block.is_whole()) {
            Some(batches) => {
                let live = batches.into_iter().filter(|(id, _)| block.ids.contains(id));
                let live = live.skip(sabotage::on(sabotage::TrimmedTooFar).into());
                live.enumerate()
                    .try_for_each(|(index, (id, range))| self.push_batch(work, id, &bytes[range], index > 0))?;
            }
            None => self.writer.as_mut().ok_or(io::ErrorKind::NotFound)?.push_block(&block, bytes)?,
        }
        self.replaced.push(block);
        Ok(())
    }

    /// Records the lifetime of the last block.
    pub(super) fn note_lifetime(&mut self, work: &Work<'_>, lifetime: &Lifetime) {
        if let Some(block) = self.writer.as_ref().and_then(|writer| writer.blocks.last()) {
            self.expires_ms = self.expires_ms.max(expiry(block, lifetime, work.env.wall_ms()));
        }
    }

    /// Completes the file, if there is one, and points the rows to it.
    pub(super) async fn finish(&mut self, work: &mut Work<'_>, ledger: &mut Ledger) -> Result<(), StorageFailure> {
        let Some(mut writer) = self.writer.take() else { return Ok(()) };
        let failed = io_failed("write a sealed file");
        let written = writer.finish().map_err(&failed)?;
        work.pause().await?;
        if !sabotage::on(sabotage::SealedUnsynced) {
            writer.sync().map_err(&failed)?;
        }
        work.store.files.add(writer.number).map_err(&failed)?;
        let mut edits = Edits::default();
        for block in self.replaced.drain(..) {
            let source = edits.file(work, block.place.file)?;
            source.live = source.live.saturating_sub(block.live_bytes());
            edits.ops.push(Op::Delete(Family::Blocks, block.key()));
        }
        let stored = add_blocks(&mut edits, writer.number, &writer.blocks, &self.rows, self.expires_ms).stored;
        work.commit(ledger, edits).await?;
        if self.has_damage {
            work.store.files.damage().report(writer.number, &"a corrupt batch was copied into it");
        }
        let mut figures = work.figures.lock();
        figures.sealed_bytes += written;
        figures.arranged_bytes += stored;
        Ok(())
    }
}

/// Adds the rows of a file with `blocks`, which replace the rows of the batches in `rows`. Returns the file's row.
pub(super) fn add_blocks<'a>(
    edits: &'a mut Edits,
    file: FileNumber,
    blocks: &[SealedBlock],
    rows: &[Range<BatchId>],
    expires_ms: WallMillis,
) -> &'a mut FileRow {
    edits.ops.extend(rows.iter().map(|ids| Op::Sealed(key_of(ids.start), key_of(ids.end))));
    edits.ops.extend(blocks.iter().map(SealedBlock::put).chain([catalog::put_ranges(file, blocks)]));
    let live = blocks.iter().map(SealedBlock::live_bytes).sum();
    edits.files.entry(file).or_default().insert(FileRow { stored: live, live, expires_ms, ..FileRow::EMPTY })
}
