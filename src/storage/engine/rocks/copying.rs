//! Copying batches to new value files, outside the lane: the steps of `engine/arranging`.

use std::io;

use super::{Store, io_failed};
use crate::engine::copy_sources::{CopiedBatch, CopySources, GiveWay, PlacedBatch};
use crate::engine::pending::LiveBatches;
use crate::engine::value_format::{FileNumber, ValuePlace};
use crate::engine::values::NewValue;
use crate::engine::write::StorageFailure;

/// Bytes of copies that are in memory at a time.
const GROUP_BYTES: usize = 4 << 20;

impl Store {
    /// See [`super::super::values::ValueLog::unarranged`].
    pub(in crate::engine) fn unarranged(&self, after: FileNumber, counts: (u64, u64)) -> Vec<(FileNumber, u64)> {
        self.0.values.unarranged(after, counts)
    }

    /// Opens closed files to copy from.
    pub(in crate::engine) fn sources(&self, numbers: &[FileNumber]) -> Result<CopySources, StorageFailure> {
        let open = |number: &FileNumber| Ok((*number, self.0.values.stored(*number)?));
        numbers
            .iter()
            .map(open)
            .collect::<io::Result<_>>()
            .map(CopySources::new)
            .map_err(io_failed("open a value file"))
    }

    /// See [`super::super::values::ValueLog::want_numbers`].
    pub(in crate::engine) fn want_numbers(&self, count: u32) {
        self.0.values.want_numbers(count);
    }

    /// How many files `bytes` bytes of copies need.
    pub(in crate::engine) fn files_for(&self, bytes: u64) -> u32 {
        self.0.values.files_for(bytes)
    }

    /// The first reserved file number, once the lane has skipped the reserved numbers.
    pub(in crate::engine) fn spare_numbers(&self) -> Option<FileNumber> {
        self.0.values.spare_numbers()
    }

    /// Copies live batches, in order, to the new file `number` until it is full. Returns how many of `batches` were
    /// handled, and the ones that were copied.
    pub(in crate::engine) fn copy(
        &self,
        batches: &[PlacedBatch],
        number: FileNumber,
        sources: &CopySources,
        give_way: &mut GiveWay<'_>,
    ) -> Result<(usize, Vec<CopiedBatch>), StorageFailure> {
        let failed = io_failed("copy batches");
        let mut file = self.0.values.begin_copies(number).map_err(&failed)?;
        let (mut done, mut copied) = (0, Vec::new());
        while done < batches.len() && !self.0.values.is_full(file.bytes()) {
            let (mut values, mut live, mut bytes) = (Vec::new(), Vec::new(), 0);
            while let Some((key, place)) = batches.get(done)
                && bytes < GROUP_BYTES
            {
                done += 1;
                if self.points_to(key, *place)?
                    && let Some(source) = sources.file(place.file)
                {
                    bytes += place.length as usize;
                    values.push(NewValue::owned(source.read(place.at, place.length as usize).map_err(&failed)?));
                    live.push((*key, *place));
                }
            }
            if values.is_empty() {
                break;
            }
            let mut at = file.append(&values).map_err(&failed)?;
            for (key, from) in live {
                copied.push((key, from, ValuePlace { file: number, at, length: from.length }));
                at += u64::from(from.length);
            }
            give_way()?;
        }
        if !copied.is_empty() {
            self.0.values.add_copies(&file).map_err(&failed)?;
        }
        Ok((done, copied))
    }

    /// Deletes the files `numbers`. `batches` lists all their batches, each of which must be copied or dead.
    pub(in crate::engine) fn drop_copied(
        &self,
        numbers: &[FileNumber],
        batches: &[PlacedBatch],
    ) -> Result<(), StorageFailure> {
        // After this flush recovery replays no commit of these files, and finds no row that points to them.
        self.flush(true)?;
        for (key, place) in batches {
            if self.points_to(key, *place)? {
                return Err(StorageFailure(format!("a batch still lies in value file {}", place.file)));
            }
        }
        numbers.iter().try_for_each(|number| self.0.values.delete(*number)).map_err(io_failed("delete a value file"))
    }
}
