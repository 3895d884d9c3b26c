//! Closed value files that batches are copied from.

use std::collections::BTreeMap;
use std::io;

use super::groups::StoredFile;
use super::pending::place_of;
use super::row_changes::{self, RowChange};
use super::value_format::{FileNumber, ValuePlace};
use super::write::StorageFailure;
use crate::keys::{Family, Key};

/// The key of a batch, and its current or former place in the value log.
pub(super) type PlacedBatch = (Key, ValuePlace);

/// The key of a batch, the place of the original and the place of the copy.
pub(super) type CopiedBatch = (Key, ValuePlace, ValuePlace);

/// Called after each step of background I/O, to yield the disk to foreground work. An error aborts the work.
pub(super) type GiveWay<'a> = dyn FnMut() -> Result<(), StorageFailure> + 'a;

/// Closed value files. They are read through the page cache, because copying reads them in random order.
pub(super) struct CopySources(BTreeMap<FileNumber, StoredFile>);

impl CopySources {
    pub(super) fn new(files: BTreeMap<FileNumber, StoredFile>) -> CopySources {
        CopySources(files)
    }

    pub(super) fn file(&self, number: FileNumber) -> Option<&StoredFile> {
        self.0.get(&number)
    }

    /// The batches that the lane wrote to file `number`, in file order, up to the commit that reaches byte `end`. Some
    /// may be dead.
    pub(super) fn batches(
        &self,
        number: FileNumber,
        end: u64,
        give_way: &mut GiveWay<'_>,
    ) -> Result<Vec<PlacedBatch>, StorageFailure> {
        let mut batches = Vec::new();
        let file = self.0.get(&number).ok_or_else(|| StorageFailure(format!("no value file {number}")))?;
        let visited = file.visit_rows(end, &mut |rows| {
            for change in row_changes::read(rows).map_err(io::Error::other)? {
                if let RowChange::Put(Family::Batches, key, row) = change
                    && let (Some(key), Some(place)) = (Key::from_slice(key), place_of(row))
                    && place.file == number
                {
                    batches.push((key, place));
                }
            }
            give_way().map_err(io::Error::other)
        });
        visited.map_err(|failure| StorageFailure(format!("read a value file: {failure}")))?;
        Ok(batches)
    }
}

impl Drop for CopySources {
    fn drop(&mut self) {
        for file in self.0.values() {
            // If this fails, the kernel drops the pages when it needs the memory.
            let _ = file.forget_cached();
        }
    }
}
