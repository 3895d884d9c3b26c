//! The files that storage maintenance copies batches from.
//!
//! Batches come from memory if they are held. Otherwise they are read through the page cache, because they are needed
//! in a different order than they have in the file. The pages stay cached, for the consumers that a copy yields to.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use super::work::MaintenanceContext;
use crate::engine::disk::{DiskFile, OpenMode};
use crate::engine::held::HeldFile;
use crate::engine::io_budget::IoClass;
use crate::engine::value_format::{FileNumber, ValueLocation};
use crate::engine::watched_file::WatchedFile;
use crate::engine::write::StorageFailure;

/// Bytes of a file that are read into the page cache in one step.
const PREFETCH_BYTES: usize = 1 << 20;

#[derive(Default)]
pub(super) struct CopySources {
    pub held: BTreeMap<FileNumber, HeldFile>,
    files: BTreeMap<FileNumber, Arc<WatchedFile>>,
    /// The files that were prefetched, so that reading them does not reach the disk.
    prefetched: BTreeSet<FileNumber>,
    bytes: Vec<u8>,
}

impl CopySources {
    /// Reads a whole file into the page cache sequentially, which takes far fewer reads than reading its batches
    /// separately. Returns false if `is_abandoned` has stopped the prefetch.
    pub(super) async fn prefetch(
        &mut self,
        work: &mut MaintenanceContext<'_>,
        number: FileNumber,
        is_abandoned: &(dyn Fn(&MaintenanceContext<'_>) -> bool + Sync),
    ) -> Result<bool, StorageFailure> {
        // Errors are ignored, because only the batches have to be readable.
        let Ok((length, file)) = self.open(work, number).and_then(|file| Ok((file.length()?, file))) else {
            return Ok(true);
        };
        for at in (0..length).step_by(PREFETCH_BYTES) {
            let _ = work.class.run(|| file.load(at, PREFETCH_BYTES));
            work.end_step().await?;
            if is_abandoned(work) {
                return Ok(false);
            }
        }
        self.prefetched.insert(number);
        Ok(true)
    }

    /// Reads the bytes at `place`, and returns whether `is_intact` accepts them. If it rejects them, they are read once
    /// more from disk.
    pub(super) fn read(
        &mut self,
        work: &MaintenanceContext<'_>,
        place: ValueLocation,
        is_intact: &dyn Fn(&[u8]) -> bool,
    ) -> Result<(&[u8], bool), StorageFailure> {
        let failed = |error| StorageFailure(format!("{}: {error}", work.store.files.path(place.file).display()));
        let class = if self.prefetched.contains(&place.file) { IoClass::Immediate } else { work.class };
        let file = self.open(work, place.file).map_err(failed)?;
        self.bytes.resize(self.bytes.len().max(place.length as usize), 0);
        let bytes = &mut self.bytes[..place.length as usize];
        class.run(|| file.read_exact(bytes, place.at)).map_err(failed)?;
        if is_intact(bytes) {
            return Ok((bytes, true));
        }
        work.store.files.clear_verifications();
        file.forget_cached().and_then(|()| file.read_exact(bytes, place.at)).map_err(failed)?;
        Ok((bytes, is_intact(bytes)))
    }

    fn open(&mut self, work: &MaintenanceContext<'_>, number: FileNumber) -> io::Result<Arc<WatchedFile>> {
        if let Some(file) = self.files.get(&number) {
            return Ok(file.clone());
        }
        let file = Arc::new(work.store.files.open_watched(number, OpenMode::Cached)?);
        Ok(self.files.entry(number).or_insert(file).clone())
    }
}
