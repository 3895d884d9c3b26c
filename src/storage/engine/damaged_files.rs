//! Tracks the value files and sealed files of a data directory that are known to be damaged.
//!
//! Readers, the scrubber and storage maintenance report damaged files. Maintenance locates the affected live batches,
//! and replaces the file once no row points to any of them ([`super::maintenance`]).
//!
//! Invariant: this state is not persisted. After a restart, the scrubber finds the damage again.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::ops::Range;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;

use super::batch_rows::BatchId;
use super::value_format::{FileNumber, path_of};

/// The damaged files of one data directory.
pub(super) struct DamagedFiles {
    folder: PathBuf,
    state: Mutex<KnownDamage>,
}

#[derive(Default)]
struct KnownDamage {
    files: BTreeMap<FileNumber, FileDamage>,
    found: u64,
    unreadable: u64,
}

#[derive(Default)]
struct FileDamage {
    /// The damaged batches that rows point to; `None` until they are located.
    batches: Option<Vec<Range<BatchId>>>,
    /// True once [`DamagedFiles::take_batches`] has returned the batches.
    is_taken: bool,
    is_unreadable: bool,
}

/// Counts of a data directory's damaged files.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct DamageCounts {
    /// Damaged files that have not been replaced yet.
    pub current: usize,
    /// Damaged files found since startup.
    pub found: u64,
    /// Damaged files on which a read returned an I/O error, plus the I/O errors of the index and of health probes.
    pub unreadable: u64,
}

impl DamagedFiles {
    pub(super) fn new(folder: &Path) -> DamagedFiles {
        DamagedFiles { folder: folder.to_owned(), state: Mutex::default() }
    }

    /// Reports a file with wrong or missing bytes.
    pub(super) fn report(&self, file: FileNumber, reason: &dyn Display) {
        let state = &mut *self.state.lock();
        state.files.entry(file).or_insert_with(|| {
            let path = path_of(&self.folder, file);
            tracing::error!(file = %path.display(), %reason, "found a damaged data file");
            state.found += 1;
            FileDamage::default()
        });
    }

    /// Reports a file on which a read returned an I/O error.
    pub(super) fn report_unreadable(&self, file: FileNumber, error: &dyn Display) {
        self.report(file, error);
        let state = &mut *self.state.lock();
        if let Some(damage) = state.files.get_mut(&file).filter(|damage| !damage.is_unreadable) {
            damage.is_unreadable = true;
            state.unreadable += 1;
        }
    }

    /// Counts an I/O error that shows that the disk is still failing.
    pub(super) fn count_io_error(&self) {
        self.state.lock().unreadable += 1;
    }

    /// Every damaged file, with its damaged batches if they have been located.
    pub(super) fn all(&self) -> Vec<(FileNumber, Option<Vec<Range<BatchId>>>)> {
        self.state.lock().files.iter().map(|(file, damage)| (*file, damage.batches.clone())).collect()
    }

    pub(super) fn contains(&self, file: FileNumber) -> bool {
        self.state.lock().files.contains_key(&file)
    }

    pub(super) fn set_batches(&self, file: FileNumber, batches: Vec<Range<BatchId>>) {
        if let Some(damage) = self.state.lock().files.get_mut(&file) {
            damage.batches = Some(batches);
        }
    }

    /// The damaged batches that were located since the last call.
    pub(super) fn take_batches(&self) -> Vec<Range<BatchId>> {
        let mut taken = Vec::new();
        for damage in self.state.lock().files.values_mut().filter(|damage| !damage.is_taken) {
            damage.is_taken = damage.batches.is_some();
            taken.extend(damage.batches.iter().flatten().cloned());
        }
        taken
    }

    /// Causes the damaged batches to be located again, because a read failure may have been transient.
    pub(super) fn locate_again(&self) {
        for damage in self.state.lock().files.values_mut().filter(|damage| damage.is_taken) {
            if damage.batches.take_if(|batches| !batches.is_empty()).is_some() {
                damage.is_taken = false;
            }
        }
    }

    /// Forgets a file that was deleted.
    pub(super) fn forget(&self, file: FileNumber) {
        self.state.lock().files.remove(&file);
    }

    pub(super) fn counts(&self) -> DamageCounts {
        let state = self.state.lock();
        DamageCounts { current: state.files.len(), found: state.found, unreadable: state.unreadable }
    }
}
