//! The value files and sealed files of a data directory: opening them for readers, and removing them for storage
//! maintenance.
//!
//! Invariants: files are opened on demand, and at most [`OPEN_MAX`] unused files stay open. The contents of a file stay
//! valid while a reader holds it: only a file without readers is truncated or overwritten. A file that has been used
//! for zero-copy sends is never overwritten, because a socket may hold its pages long after the last reader is done.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

use super::cached_file::CachedFile;
use super::damaged_files::DamagedFiles;
use super::disk::{Disk, DiskFile, OpenMode, ignore_not_found};
use super::io_budget::IoClass;
use super::io_watch::IoWatchdog;
use super::scheduled_file::ScheduledFile;
use super::scheduler::IoScheduler;
use super::value_format::{
    self, COMPLETE, FileNumber, SEALED, SPARE, TEMP_SUFFIX, VALUES, directory_of, path_in, path_of,
};
use super::verifications::{BlockVerifications, VALID_MAX};
use super::volume::shrink_in_steps;
use super::watched_file::{ReadWatch, WatchedFile};
use ottla_base::env::Env;

/// The maximum number of files that stay open without a reader.
const OPEN_MAX: usize = 128;

#[derive(Default)]
struct OpenFiles {
    /// The open files, each with the value of `uses` at its last use.
    files: BTreeMap<FileNumber, (Arc<CachedFile>, u64)>,
    uses: u64,
    /// `uses` at the last call of [`DataFiles::close_idle`].
    uses_seen: u64,
    removals: u64,
    /// The value files that were used for zero-copy sends, and the newest one that an earlier process may have used
    /// that way.
    sent: BTreeSet<FileNumber>,
    inherited: FileNumber,
    /// Deleted files that responses still use, each with the time of its deletion.
    deleted: Vec<(Arc<CachedFile>, Instant)>,
}

/// The data files in one `records` directory.
pub(super) struct DataFiles {
    pub disk: Arc<dyn Disk>,
    folder: PathBuf,
    direct: bool,
    open: Mutex<OpenFiles>,
    /// Held while a file is added or removed, and while a backup links the files.
    names: Mutex<()>,
    watch: Arc<ReadWatch>,
}

impl DataFiles {
    /// `inherited` is the newest value file that exists.
    pub(super) fn new(
        disk: Arc<dyn Disk>,
        folder: &Path,
        direct: bool,
        scheduler: IoScheduler,
        inherited: FileNumber,
    ) -> DataFiles {
        let sorting_bytes = ottla_base::memory::sorting_bytes(&scheduler.env.memory().shares());
        let watch = Arc::new(ReadWatch {
            pending: IoWatchdog::new(&scheduler.env),
            damage: DamagedFiles::new(folder),
            scheduler: Arc::new(scheduler),
            verifications: Mutex::new(BlockVerifications::new(sorting_bytes)),
            senders: Arc::default(),
        });
        let open = Mutex::new(OpenFiles { inherited, ..OpenFiles::default() });
        DataFiles { disk, folder: folder.to_owned(), direct, open, names: Mutex::default(), watch }
    }

    pub(super) fn watch(&self) -> &Arc<ReadWatch> {
        &self.watch
    }

    /// True if [`DataFiles::open_direct`] bypasses the page cache.
    pub(super) fn is_direct(&self) -> bool {
        self.direct
    }

    pub(super) fn env(&self) -> &Env {
        &self.watch.scheduler.env
    }

    /// The reads that are in progress.
    pub(super) fn reading(&self) -> &IoWatchdog {
        &self.watch.pending
    }

    pub(super) fn scheduler(&self) -> &IoScheduler {
        &self.watch.scheduler
    }

    pub(super) fn damage(&self) -> &DamagedFiles {
        &self.watch.damage
    }

    /// The value files and the sealed files that exist, ascending.
    pub(super) fn list(&self) -> io::Result<Vec<FileNumber>> {
        let mut numbers = value_format::list(&*self.disk, &directory_of(&self.folder, 0), VALUES)?;
        let sealed = value_format::list(&*self.disk, &directory_of(&self.folder, SEALED), COMPLETE)?;
        numbers.extend(sealed.into_iter().map(|number| number | SEALED));
        Ok(numbers)
    }

    /// Opens a file for block-aligned reads. Unlike a file from [`DataFiles::get`], it may be truncated or overwritten
    /// once it holds no live data.
    pub(super) fn open_direct(&self, number: FileNumber) -> io::Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(self.open_watched(number, OpenMode::Read(self.direct))?))
    }

    pub(super) fn open_watched(&self, number: FileNumber, mode: OpenMode) -> io::Result<WatchedFile> {
        let file = self.watch.run(number, || self.disk.open(&self.path(number), mode))?;
        Ok(WatchedFile { number, file, watch: self.watch.clone() })
    }

    pub(super) fn folder(&self) -> &Path {
        &self.folder
    }

    pub(super) fn path(&self, number: FileNumber) -> PathBuf {
        path_of(&self.folder, number)
    }

    fn path_as(&self, number: FileNumber, suffix: &str) -> PathBuf {
        path_in(&directory_of(&self.folder, number), number, suffix)
    }

    /// Returns a shared file for a reader; `None` if it does not exist.
    pub(super) fn get(&self, number: FileNumber) -> io::Result<Option<Arc<CachedFile>>> {
        loop {
            let removals = {
                let open = &mut *self.open.lock();
                open.uses += 1;
                if let Some((file, used)) = open.files.get_mut(&number) {
                    *used = open.uses;
                    return Ok(Some(file.clone()));
                }
                open.removals
            };
            let Some(file) = ignore_not_found(self.open_watched(number, OpenMode::Cached))? else { return Ok(None) };
            let file = Arc::new(CachedFile::new(file)?);
            let open = &mut *self.open.lock();
            // If a file was removed in the meantime, it may have been this one.
            if open.removals == removals {
                open.close_unused(OPEN_MAX - 1);
                return Ok(Some(open.files.entry(number).or_insert((file, open.uses)).0.clone()));
            }
        }
    }

    /// Like [`DataFiles::get`], for a response that refers to ranges of the file; `None` if it must not. With
    /// `is_zero_copy`, the file's pages may be given to a socket.
    pub(super) fn open_for_sending(&self, number: FileNumber, is_zero_copy: bool) -> Option<Arc<CachedFile>> {
        let file = self.get(number).ok()?.filter(|file| file.can_send() && !self.damage().contains(number))?;
        let open = &mut *self.open.lock();
        // Stalled responses must not exhaust the file descriptors.
        (open.files.len() + open.deleted.len() <= 2 * OPEN_MAX || Arc::weak_count(&file) > 0).then_some(())?;
        if is_zero_copy && number & SEALED == 0 {
            open.sent.extend(open.files.contains_key(&number).then_some(number));
            open.sent.get(&number)?;
        }
        Some(file)
    }

    /// True if a backup has a hard link to the file, so that deleting it would free no space.
    pub(super) fn is_linked(&self, number: FileNumber) -> bool {
        self.disk.open(&self.path(number), OpenMode::Cached).and_then(|file| file.is_linked()).unwrap_or(false)
    }

    /// A number that changes whenever a file is read.
    pub(super) fn uses(&self) -> u64 {
        self.open.lock().uses
    }

    /// Closes the files that have no reader, if no file was read since the last call.
    pub(super) fn close_idle(&self) {
        let open = &mut *self.open.lock();
        if std::mem::replace(&mut open.uses_seen, open.uses) == open.uses {
            open.close_unused(0);
        }
    }

    /// Closes the deleted files that responses no longer use, or have used for a minute. Those responses then look for
    /// their batches in other files. If `is_urgent` is set, closes all deleted files, and the connections that are
    /// waiting to send from them. Blocking.
    pub(super) fn close_deleted(&self, is_urgent: bool) {
        let now = self.env().now();
        let is_due =
            |(file, at): &mut (Arc<CachedFile>, Instant)| is_urgent || !is_used(file) || now >= *at + VALID_MAX;
        let closed: Vec<_> = self.open.lock().deleted.extract_if(.., is_due).collect();
        closed.iter().for_each(|(file, _)| file.is_revoked.store(is_urgent, Ordering::Relaxed));
    }

    /// Prevents files from being added or removed while the returned guard is held.
    pub(super) fn hold(&self) -> MutexGuard<'_, ()> {
        self.names.lock()
    }

    /// Creates the draft of a sealed file. It is written through the page cache, where its readers find it. A draft
    /// that is made from a `spare` has its old bytes until they are overwritten or truncated.
    pub(super) fn draft(
        &self,
        number: FileNumber,
        class: IoClass,
        spare: Option<FileNumber>,
    ) -> io::Result<ScheduledFile> {
        let path = self.path_as(number, TEMP_SUFFIX);
        if let Some(spare) = spare {
            self.disk.rename(&self.path_as(spare, SPARE), &path).or_else(|_| self.remove_spare(spare))?;
            // Without a journal, a power failure could otherwise leave the file with both names, or with neither.
            [number, spare]
                .into_iter()
                .try_for_each(|file| self.disk.sync_folder(&directory_of(&self.folder, file)))?;
        }
        let file = self.disk.open(&path, OpenMode::Write(false))?;
        Ok(ScheduledFile { file, scheduler: self.watch.scheduler.clone(), class, syncing: Mutex::default() })
    }

    /// Durably renames a complete draft to its final name.
    pub(super) fn add(&self, number: FileNumber) -> io::Result<()> {
        let _changing = self.hold();
        self.disk.rename(&self.path_as(number, TEMP_SUFFIX), &self.path(number))?;
        self.disk.sync_folder(&directory_of(&self.folder, number))
    }

    /// Removes a file that no row points to, or its draft. With `as_spare`, a value file that nothing else uses is kept
    /// as a spare to be overwritten, and the result is true. Blocks for a fraction of a second.
    pub(super) fn remove(&self, number: FileNumber, as_spare: bool) -> io::Result<bool> {
        let folder = directory_of(&self.folder, number);
        let path = self.path(number);
        let removed = self.path_as(number, if number & SEALED == 0 { SPARE } else { TEMP_SUFFIX });
        let renamed = {
            let _changing = self.hold();
            ignore_not_found(self.disk.rename(&path, &removed))?
        };
        let (shared, was_sent) = {
            let mut open = self.open.lock();
            open.removals += 1;
            (open.files.remove(&number), open.sent.remove(&number) || number <= open.inherited)
        };
        let used = shared.map(|(file, _)| file).filter(is_used);
        let is_read = used.is_some();
        self.open.lock().deleted.extend(used.map(|file| (file, self.env().now())));
        // The sectors of a damaged file are not reused.
        let as_spare = as_spare && !was_sent && !self.damage().contains(number);
        self.damage().forget(number);
        if renamed.is_none() && number & SEALED == 0 {
            // An earlier call has removed it, and it may be a spare by now.
            return Ok(false);
        }
        let Some(file) = ignore_not_found(self.disk.open(&removed, OpenMode::Read(false)))? else { return Ok(false) };
        if as_spare && !is_read && !file.is_linked()? {
            // Cached pages speed up a draft, but the write queue would have to evict them.
            if self.scheduler().has_producers() {
                file.forget_cached()?;
            }
            return self.disk.sync_folder(&folder).map(|()| true);
        }
        self.delete(&removed, &folder, is_read).map(|()| false)
    }

    /// Deletes a spare file.
    pub(super) fn remove_spare(&self, number: FileNumber) -> io::Result<()> {
        self.delete(&self.path_as(number, SPARE), &directory_of(&self.folder, number), false)
    }

    fn delete(&self, path: &Path, folder: &Path, is_read: bool) -> io::Result<()> {
        let file = self.disk.open(path, OpenMode::Write(false))?;
        let is_shared = is_read || file.is_linked()?;
        self.disk.remove(path)?;
        // The file's row is deleted next, so a file that reappeared after a power failure would never be cleaned up.
        self.disk.sync_folder(folder)?;
        if !is_shared && let Err(error) = shrink_in_steps(&*file, 0, self.scheduler()) {
            tracing::debug!(
                %error, file = %path.display(),
                "cannot shrink a deleted file in steps, so its disk space will be freed in one operation"
            );
        }
        Ok(())
    }

    /// Forces every block to be verified again before it is sent, even by responses that already reference a range of
    /// it.
    pub(super) fn clear_verifications(&self) {
        self.watch.verifications.lock().clear();
        self.open.lock().files.values().for_each(|(file, _)| _ = file.misses.fetch_add(1, Ordering::Relaxed));
    }
}

/// True if a reader holds the file, or a response references a range of it.
fn is_used(file: &Arc<CachedFile>) -> bool {
    Arc::strong_count(file) > 1 || Arc::weak_count(file) > 0
}

impl OpenFiles {
    /// Closes the least recently used files that have no reader, until at most `count` are open.
    fn close_unused(&mut self, count: usize) {
        while self.files.len() > count {
            let unused = self.files.iter().filter(|(_, (file, _))| !is_used(file));
            let Some(oldest) = unused.min_by_key(|(_, (_, used))| *used).map(|(number, _)| *number) else { return };
            self.files.remove(&oldest);
        }
    }
}
