//! Reads batches from disk, bypassing every cache, to distinguish intact batches from damaged ones.
//!
//! Invariant: a batch is considered damaged only if a second read also fails and its row has not changed in between,
//! because storage maintenance may delete or reuse a file at any time.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::batch_rows::{BatchFrame, BatchId, BatchRow};
use super::blocks::SealedBlock;
use super::direct;
use super::disk::DiskFile;
use super::full::is_full;
use super::plan::{self, BatchSource, PlanLimits};
use super::store::Store;
use super::value_format::{FileNumber, ValueLocation};
use super::write::{StorageFailure, io_failure};

/// The bytes that one plan covers.
const STEP: PlanLimits = PlanLimits::of(1 << 20);

/// The result of inspecting the data that starts at one key.
#[derive(Clone, Debug)]
pub(crate) enum StoredBatch {
    Sound(Bytes),
    /// One damaged batch, or all batches of a damaged block, with the stored size if it is known.
    Damaged(Option<u64>),
}

/// Reads batches and blocks. It keeps the last file open.
pub(super) struct Inspector<'a> {
    store: &'a Store,
    open: Option<(FileNumber, Arc<dyn DiskFile>)>,
}

impl Inspector<'_> {
    pub(super) fn new(store: &Store) -> Inspector<'_> {
        Inspector { store, open: None }
    }

    /// Visits the batches in `ids` in order until `visit` returns false. Starts with a batch at or before `at`, if
    /// there is one.
    pub(super) fn visit(
        &mut self,
        mut ids: Range<BatchId>,
        at: BatchId,
        visit: &mut dyn FnMut(BatchId, StoredBatch) -> bool,
    ) -> Result<(), StorageFailure> {
        let floor = plan::floor(&*self.store.view()?, ids.start..(at + 1).min(ids.end))?;
        ids.start = floor.unwrap_or(at.max(ids.start));
        while !ids.is_empty() {
            let next = plan::plan(&*self.store.view()?, ids.clone(), STEP)?;
            ids.start = next.end;
            for source in &next.located {
                let Some(batches) = self.confirmed(source)? else {
                    ids.start = source.ids().start;
                    break;
                };
                if !batches.into_iter().all(|(id, batch)| visit(id, batch)) {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// True if a batch of `source` is damaged, or if its row has changed, so that its remainder must be checked again.
    pub(super) fn is_suspect(&mut self, source: &BatchSource) -> Result<bool, StorageFailure> {
        Ok(self.confirmed(source)?.is_none_or(|batches| !is_intact(&batches)))
    }

    /// Reads the batches of `source`; `None` if its row has changed. Reports the file if it is damaged.
    fn confirmed(&mut self, source: &BatchSource) -> Result<Option<Vec<(BatchId, StoredBatch)>>, StorageFailure> {
        let mut batches = self.read(source)?;
        if !is_intact(&batches) {
            self.open = None;
            batches = self.read(source)?;
        }
        let Some(place) = source.place().filter(|_| !is_intact(&batches)) else { return Ok(Some(batches)) };
        let now = plan::plan(&*self.store.view()?, source.ids(), STEP)?;
        let is_current = now.located.first().is_some_and(|it| it.ids() == source.ids() && it.place() == Some(place));
        if is_current {
            self.store.files.damage().report(place.file, &format_args!("the batch at byte {} is unreadable", place.at));
        }
        Ok(is_current.then_some(batches))
    }

    fn read(&mut self, source: &BatchSource) -> Result<Vec<(BatchId, StoredBatch)>, StorageFailure> {
        let judge = |id, known, bytes: Bytes| match is_intact_batch(id, known, &bytes) {
            true => (id, StoredBatch::Sound(bytes)),
            false => (id, StoredBatch::Damaged(Some(bytes.len() as u64))),
        };
        let block = match source {
            BatchSource::Batch(id, BatchRow::Inline(bytes)) => return Ok(vec![judge(*id, None, bytes.clone())]),
            BatchSource::Batch(id, BatchRow::At(place, known)) => {
                let damaged = (*id, StoredBatch::Damaged(Some(source.bytes())));
                return Ok(vec![self.bytes_at(*place)?.map_or(damaged, |bytes| judge(*id, *known, bytes))]);
            }
            BatchSource::Block(block) => block,
        };
        let bytes = self.bytes_at(block.place)?;
        let Some((batches, bytes)) = bytes.and_then(|bytes| Some((checked_batches(block, &bytes)?, bytes))) else {
            return Ok(vec![(block.ids.start, StoredBatch::Damaged(block.is_whole().then(|| source.bytes())))]);
        };
        let live = batches.into_iter().filter(|(id, _)| block.ids.contains(id));
        Ok(live.map(|(id, range)| judge(id, None, bytes.slice(range))).collect())
    }

    /// Reads the bytes at `place`; `None` if they are unreadable. Returns an error if the failure is not caused by the
    /// file.
    fn bytes_at(&mut self, place: ValueLocation) -> Result<Option<Bytes>, StorageFailure> {
        let mut read = || -> io::Result<Bytes> {
            let file = match self.open.take().filter(|(number, _)| *number == place.file) {
                Some((_, file)) => file,
                None => {
                    let file = self.store.files.open_direct(place.file)?;
                    // A faulty read may have left wrong bytes in the page cache.
                    file.forget_cached()?;
                    file
                }
            };
            direct::read_exact(&*self.open.insert((place.file, file)).1, place.at, place.length as usize)
        };
        match read() {
            Err(error) if is_full(&error) => Err(io_failure("read a batch")(error)),
            outcome => Ok(outcome.ok()),
        }
    }
}

fn is_intact(batches: &[(BatchId, StoredBatch)]) -> bool {
    batches.iter().all(|(_, batch)| matches!(batch, StoredBatch::Sound(_)))
}

/// True if all batch headers in the `bytes` of a block are intact, and so are its live batches.
pub(super) fn is_intact_block(block: &SealedBlock, bytes: &[u8]) -> bool {
    let is_fine = |(id, range)| !block.ids.contains(&id) || is_intact_batch(id, None, &bytes[range]);
    checked_batches(block, bytes).is_some_and(|batches| batches.into_iter().all(is_fine))
}

/// The batches in the bytes of a block; `None` if a batch header is damaged.
fn checked_batches(block: &SealedBlock, bytes: &[u8]) -> Option<Vec<(BatchId, Range<usize>)>> {
    let is_unframed = block.max_timestamp == BatchFrame::UNKNOWN.max_timestamp;
    if is_unframed { block.batches(bytes) } else { block.framed_batches(bytes) }
}

/// True if `bytes` are the intact batch `id`, as far as can be verified from the bytes and the `known` header fields.
pub(super) fn is_intact_batch(id: BatchId, known: Option<BatchFrame>, bytes: &[u8]) -> bool {
    BatchFrame::of(id, bytes).is_some_and(|found| known.is_none_or(|known| known == found))
        && ottla_records::crc_matches(bytes)
}
