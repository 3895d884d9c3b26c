//! What every step of the upkeep has: the catalog, commits, and pauses that leave the disk to clients.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::rules::{StorageFigures, UpkeepRules};
use crate::engine::catalog::{self, FileRow, Sealing};
use crate::engine::lane::Lane;
use crate::engine::store::Store;
use crate::engine::value_format::{FileNumber, SEALED};
use crate::engine::write::{Op, StorageFailure, Write, io_failed};
use ottla_base::env::Env;

/// While clients use the disk and nothing is late, each step is followed by a pause of this many times its duration.
const LEFT_TO_CLIENTS: f64 = 4.0;
const STEP_MIN: Duration = Duration::from_millis(2);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// The part of the catalog that is kept in memory.
pub(super) struct Ledger {
    pub sealing: Sealing,
    /// The files that hold deleted batches.
    pub garbage: BTreeMap<FileNumber, FileRow>,
    /// Value files that could not be read. They are sealed in place, so that they hold up no other.
    pub unreadable: BTreeSet<FileNumber>,
    /// How many dead value files are kept as spares.
    pub spares_wanted: usize,
}

/// One run of the upkeep.
pub(in crate::engine) struct Work<'a> {
    pub env: &'a Env,
    pub lane: &'a Lane,
    pub store: &'a Store,
    pub rules: &'a UpkeepRules,
    pub figures: &'a Mutex<StorageFigures>,
    /// Pauses block the thread; otherwise they are timers.
    pub has_thread: bool,
    /// When the last pause ended, and what clients had read and written then.
    pub resumed: (Instant, u64),
}

/// The changes of one commit.
#[derive(Default)]
pub(super) struct Edits {
    pub ops: Vec<Op>,
    /// The new rows of files; `None` deletes one.
    pub files: BTreeMap<FileNumber, Option<FileRow>>,
}

impl Ledger {
    /// Reads the rows of the files, and finds the value files that are not sealed.
    pub(super) fn load(work: &Work<'_>) -> Result<Ledger, StorageFailure> {
        let (mut garbage, mut in_place, mut files) = (BTreeMap::new(), BTreeSet::new(), 0);
        catalog::visit_files(&*work.store.view()?, |file, row| {
            files += 1;
            in_place.extend((file & SEALED == 0).then_some(file));
            garbage.extend(row.has_garbage().then_some((file, row)));
        })?;
        work.store.values.find_unsealed(&|file| in_place.contains(&file)).map_err(io_failed("value log"))?;
        let mut figures = work.figures.lock();
        (figures.files, figures.dead_bytes) = (files, garbage.values().map(FileRow::dead).sum());
        let sealing = *work.store.first_sealing.lock();
        Ok(Ledger { sealing, garbage, unreadable: BTreeSet::new(), spares_wanted: 0 })
    }
}

impl Edits {
    /// The row of `file`, to be changed.
    pub(super) fn file(&mut self, work: &Work<'_>, file: FileNumber) -> Result<&mut FileRow, StorageFailure> {
        let row = self.files.entry(file).or_default();
        match row {
            Some(row) => Ok(row),
            None => Ok(row.insert(FileRow::read(&*work.store.view()?, file)?)),
        }
    }
}

impl Work<'_> {
    pub(super) fn file_bytes(&self) -> u64 {
        self.store.options.value_file_bytes_max
    }

    /// The most bytes that are copied in one go.
    pub(super) fn window_bytes(&self) -> u64 {
        self.rules.sort_bytes.clamp(self.file_bytes(), 8 * self.file_bytes()).min(self.rules.room_bytes)
    }

    pub(super) fn note_rows(&self, rows: usize) {
        self.figures.lock().rows_read += rows as u64;
    }

    /// Writes `edits`, and waits until they are on stable storage.
    pub(super) async fn commit(&self, ledger: &mut Ledger, edits: Edits) -> Result<(), StorageFailure> {
        let Edits { mut ops, files } = edits;
        for (file, row) in &files {
            match row {
                Some(row) => ops.push(row.put(*file)),
                None => ops.extend(catalog::delete_file(*file)),
            }
        }
        if self.lane.is_full() {
            return Err(StorageFailure("the disk is full".into()));
        }
        self.lane.write(Write { ops, ..Write::default() }).await?;
        self.store.values.sync().map_err(io_failed("value log"))?;
        let mut figures = self.figures.lock();
        for (file, row) in files {
            figures.dead_bytes -= ledger.garbage.remove(&file).map_or(0, |row| row.dead());
            if let Some(row) = row.filter(FileRow::has_garbage) {
                figures.dead_bytes += row.dead();
                ledger.garbage.insert(file, row);
            }
        }
        Ok(())
    }

    /// Removes a file that no row points to, and that recovery does not need.
    pub(super) fn remove_file(&self, ledger: &Ledger, file: FileNumber, bytes: u64) -> Result<(), StorageFailure> {
        let Store { values, files, .. } = self.store;
        let as_spare = file & SEALED == 0 && bytes >= self.file_bytes() / 4 && values.spares() < ledger.spares_wanted;
        if files.remove(file, as_spare).map_err(io_failed("delete a file"))? {
            values.add_spare(file);
        }
        values.forget(file);
        Ok(())
    }

    /// Leaves the disk to clients for a while, less the later sealing is. Fails once the engine is closed.
    pub(super) async fn pause(&mut self) -> Result<(), StorageFailure> {
        let (worked, used) = (self.env.now() - self.resumed.0, self.store.used_by_clients());
        if !self.has_thread {
            self.env.sleep(Duration::from_millis(self.env.random_below(8))).await;
        } else if worked < STEP_MIN {
            return Ok(());
        } else {
            let share =
                if used == self.resumed.1 || self.rules.is_short_of_space { 0.0 } else { self.left_to_clients() };
            self.lane.sleep_unless_closed(worked.mul_f64(share).min(PAUSE_MAX));
            self.resumed = (self.env.now(), used);
        }
        if self.lane.is_closed() { Err(StorageFailure("closed".into())) } else { Ok(()) }
    }

    /// True if a background writer waits for free space, so that every dead byte is worth reclaiming.
    pub(super) fn is_space_wanted(&self) -> bool {
        self.store.is_space_wanted.load(Ordering::Relaxed)
    }

    /// Falls from [`LEFT_TO_CLIENTS`] to nothing while the oldest unsealed file ages from one to three delays. What an
    /// earlier run has left may be terabytes, and never gets more than half of the time.
    fn left_to_clients(&self) -> f64 {
        let (Some(oldest), _) = self.store.values.backlog() else { return LEFT_TO_CLIENTS };
        let delays = (self.env.now() - oldest.begun).as_secs_f64() / self.rules.seal_delay.as_secs_f64().max(0.001);
        let least = if oldest.values_bytes.is_none() { 1.0 } else { 0.0 };
        (LEFT_TO_CLIENTS * (3.0 - delays) / 2.0).clamp(least, LEFT_TO_CLIENTS)
    }
}
