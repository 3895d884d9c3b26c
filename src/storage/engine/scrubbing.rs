//! The scrubber, which reads every byte of a data directory at a limited rate, and reports damaged files.
//!
//! A pass checks the index, looks for missing files, and then reads each file from start to end, bypassing every cache.
//! It verifies the same checksums as `ottla verify`.
//!
//! Invariant: the scrubber changes nothing. A file that storage maintenance deletes during the pass is not reported.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::batch_rows::ID_END;
use super::catalog::{self, FileRow};
use super::direct;
use super::disk::ignore_not_found;
use super::groups::StoredFile;
use super::inspection::is_intact_block;
use super::io_budget::IoClass;
use super::plan::next_batch_rows;
use super::sealed_file::verify_sealed_file;
use super::store::Store;
use super::value_format::{self, FileNumber, SEALED, VALUES, directory_of};
use super::windowed_file::WindowedFile;
use super::write::{StorageFailure, io_failure};
use super::write_queue::WriteQueue;
use ottla_base::pacing::time_at_rate;
use ottla_base::sabotage::{self, RepairSabotage};

/// While clients use the disk, the rate is divided by this.
const BUSY_DIVISOR: f64 = 4.0;
/// A long pass looks for missing files again after this many files.
const FILES_PER_RESCAN: usize = 8;
/// A long pass checks the index again after this interval, but spends at most `1 / INDEX_TIME_DIVISOR` of its time on
/// it.
const INDEX_INTERVAL: Duration = Duration::from_secs(6 * 3600);
const INDEX_TIME_DIVISOR: u32 = 10;
/// The bytes that are charged for reading the row of an unsealed batch.
const ROW_BYTES: u64 = 48;

/// The progress of the scrubber in one data directory.
#[derive(Default)]
pub(super) struct Scrubber {
    /// The files that remain in this pass, in reverse order.
    files: Vec<FileNumber>,
    index_due: Option<Instant>,
}

/// Limits the rate of one step.
pub(super) struct ScrubThrottle {
    pub write_queue: Arc<WriteQueue>,
    pub store: Arc<Store>,
    /// `None` on a simulated disk, where nothing may block.
    pub bytes_per_second: Option<u64>,
    /// The bytes read so far, and the counter of client disk activity at the last pause.
    pub progress: Mutex<(u64, u64)>,
}

impl Scrubber {
    /// Begins a pass, or checks its next file. Returns true if the pass is complete. Blocking.
    pub(super) fn step(&mut self, pace: &Arc<ScrubThrottle>) -> Result<bool, StorageFailure> {
        let store = &*pace.store;
        match self.files.pop() {
            None => {
                store.files.damage().locate_again();
                self.check_index(pace);
                self.files = value_files(pace)?;
                self.files.extend(cataloged_files(store)?.into_iter().filter(|file| file & SEALED != 0).rev());
                // On a large disk a pass can take longer than a node's uptime, so each pass starts at a random file.
                let first = store.files.env().random_below(self.files.len().max(1) as u64);
                self.files.rotate_left(first as usize);
            }
            Some(file) => {
                if self.files.len() % FILES_PER_RESCAN == FILES_PER_RESCAN - 1 {
                    cataloged_files(store)?;
                }
                if self.index_due.is_some_and(|at| store.files.env().now() >= at) {
                    self.check_index(pace);
                }
                check_file(pace, file)?;
            }
        }
        Ok(self.files.is_empty())
    }

    fn check_index(&mut self, pace: &ScrubThrottle) {
        let begun = pace.store.files.env().now();
        pace.store.rows.scrub(&|bytes| pace.wait(bytes).is_ok());
        let now = pace.store.files.env().now();
        self.index_due = Some(now + INDEX_INTERVAL.max((now - begun) * INDEX_TIME_DIVISOR));
    }
}

impl ScrubThrottle {
    /// Waits for the time that `bytes` take at the scrub rate. Fails once the engine is closed.
    fn wait(&self, bytes: u64) -> io::Result<()> {
        let used = self.store.client_activity();
        let (read, before) = *self.progress.lock();
        *self.progress.lock() = (read + bytes, used);
        let Some(rate) = self.bytes_per_second else { return Ok(()) };
        let pause = time_at_rate(bytes, rate.max(1) as f64 / if used == before { 1.0 } else { BUSY_DIVISOR });
        // The limit keeps a step short enough for a change of the rate to take effect.
        let is_open = self.write_queue.sleep_unless_closed(pause.min(Duration::from_secs(10)));
        if is_open { Ok(()) } else { Err(io::ErrorKind::ConnectionAborted.into()) }
    }
}

/// The value files, newest first. Reports those that are missing, and those with a placeholder for lost batches.
fn value_files(pace: &ScrubThrottle) -> Result<Vec<FileNumber>, StorageFailure> {
    let Store { files, values, .. } = &*pace.store;
    let last = values.end().file;
    let listed = value_format::list(&*files.disk, &directory_of(files.folder(), 0), VALUES);
    let mut listed = listed.map_err(io_failure("cannot list the data files (value log)"))?;
    // A row that is read after the listing points to a file that maintenance had not deleted at the time of the
    // listing.
    let is_missing = |file: FileNumber| file <= last && listed.binary_search(&file).is_err();
    if last > 0 && is_missing(last) && values.end().file == last {
        report(&pace.store, last, "the file is missing");
    }
    let mut ids = 0..ID_END;
    while !ids.is_empty() {
        let rows = next_batch_rows(&*pace.store.view()?, &mut ids)?;
        for (_, row) in &rows {
            match row.place() {
                Some(place) if is_missing(place.file) => report(&pace.store, place.file, "the file is missing"),
                Some(place) if row.frame().is_none() && row.bytes() < ottla_records::HEADER_BYTES as u64 => {
                    report(&pace.store, place.file, "some batches are lost because their index entries are missing");
                }
                _ => {}
            }
        }
        pace.wait(rows.len() as u64 * ROW_BYTES).map_err(io_failure("scrub"))?;
    }
    listed.retain(|file| *file <= last);
    listed.reverse();
    Ok(listed)
}

/// The files that hold live blocks. Reports those that are missing.
fn cataloged_files(store: &Store) -> Result<Vec<FileNumber>, StorageFailure> {
    let mut live = Vec::new();
    catalog::visit_files(&*store.view()?, |file, row| live.extend((row.live > 0).then_some(file)))?;
    let listed = store.files.list().map_err(io_failure("list the data files"))?;
    for file in live.iter().filter(|file| listed.binary_search(file).is_err()) {
        if FileRow::read(&*store.view()?, *file).is_ok_and(|row| row.live > 0) {
            report(store, *file, "the file is missing");
        }
    }
    Ok(live)
}

fn check_file(pace: &Arc<ScrubThrottle>, number: FileNumber) -> Result<(), StorageFailure> {
    let files = &pace.store.files;
    if files.damage().contains(number) {
        return Ok(());
    }
    let wrong = match examine(pace, number) {
        Ok(wrong) => wrong,
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Some("the file is too short".into()),
        // The read has already reported any disk error.
        Err(error) if error.kind() == io::ErrorKind::NotFound || files.damage().contains(number) => None,
        Err(error) => return Err(io_failure("scrub")(error)),
    };
    if let Some(reason) = wrong
        && ignore_not_found(files.open_direct(number)).is_ok_and(|file| file.is_some())
    {
        report(&pace.store, number, &reason);
    }
    Ok(())
}

/// Checks a file and describes the first defect, if any.
fn examine(pace: &Arc<ScrubThrottle>, number: FileNumber) -> io::Result<Option<String>> {
    let Store { files, values, .. } = &*pace.store;
    let end = values.end();
    let file = files.open_direct(number)?;
    let length = if number == end.file { end.at } else { file.length()? };
    let pace = pace.clone();
    let read_window = move |at, bytes| {
        let window = IoClass::Optional.run(|| direct::read_exact(&*file, at, bytes))?;
        pace.wait(bytes as u64).map(|()| window)
    };
    let file = WindowedFile::new(length, Box::new(read_window));
    if number & SEALED == 0 {
        let findings = StoredFile::over(Arc::new(file), files.path(number), number)?.walk(0, false, &mut |_, _| Ok(()));
        return Ok(findings?.first().map(|it| format!("at byte {}: {}", it.at.unwrap_or(0), it.what)));
    }
    // Sealing copies a damaged batch unchanged, so the checksum of its block may still be valid.
    let wrong = verify_sealed_file(&file, number, &|_| {}, &is_intact_block)?;
    Ok(wrong.first().map(|(at, what)| format!("at byte {at}: {what}")))
}

fn report(store: &Store, file: FileNumber, reason: &str) {
    if !sabotage::on_in_repair(RepairSabotage::ScrubberBlind) {
        store.files.damage().report(file, &reason);
    }
}
