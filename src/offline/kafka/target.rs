//! The target directories of an import, an export, or a restore from the bucket.
//!
//! Invariants: a directory is used only if it is empty, or holds the leftovers of an unfinished run of the same
//! command. Its marker is synced to disk before anything else, and is removed after everything else is synced.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use super::log_dir::UNFINISHED_EXPORT;
use super::transfer::{Transfer, at};
use crate::directory::{IGNORED_ENTRIES, remove};
use ottla_base::env::Env;
use ottla_base::memory::MemoryShares;
use ottla_base::system::volume_space;
use ottla_config::Config;
use ottla_encryption::KeyRing;
use ottla_storage::dirs::{DataDir, DirOptions, Identity, LockedDir, NotTaken};
use ottla_storage::engine::{EngineOptions, StorageFailure};
use ottla_storage::survey::UNFINISHED_IMPORT;

/// The bytes of batches that may be queued for each target disk. More would use memory without keeping the disk any
/// busier.
const WRITE_QUEUE_BYTES: usize = 32 << 20;

/// A marker which shows that a run has not finished.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum UnfinishedMarker {
    /// A file that lists the IDs of all the run's directories, because their markers cannot be removed atomically.
    Import,
    Export,
}

/// Locked and marked directories. Each has an identity, which is not written yet.
pub(crate) struct TargetDirs {
    pub directories: Vec<LockedDir>,
    mark: UnfinishedMarker,
}

impl UnfinishedMarker {
    fn name(self) -> &'static str {
        match self {
            UnfinishedMarker::Import => UNFINISHED_IMPORT,
            UnfinishedMarker::Export => UNFINISHED_EXPORT,
        }
    }

    /// Fails unless every directory may be written. Nothing is changed.
    pub(crate) fn check(self, transfer: &Transfer<'_>) -> Result<(), String> {
        let paths = transfer.targets();
        let marks = paths.iter().filter_map(|path| fs::read_to_string(path.join(self.name())).ok());
        let ids: String = marks.collect();
        for path in &paths {
            let shown = path.display();
            let is_listed = || Identity::read(path).ok().flatten().is_some_and(|it| ids.contains(&id_line(&it)));
            if !path.join(self.name()).exists() && !is_listed() && !contents(path, self).map_err(at(path))?.is_empty() {
                return Err(format!(
                    "log.dirs: {shown} is not empty, so nothing was changed. Specify an empty directory with \
                     --data-dir. If this command has already succeeded for this directory, just start the broker"
                ));
            }
            if let Some(source) = transfer.sources.iter().find(|source| overlap(source, path)) {
                let source = source.display();
                return Err(format!(
                    "log.dirs: {shown} overlaps the source directory {source}. Specify a different directory"
                ));
            }
        }
        Ok(())
    }

    fn write(self, path: &Path, ids: &str) -> io::Result<()> {
        let mark = path.join(self.name());
        match self {
            UnfinishedMarker::Import => fs::write(&mark, ids)?,
            UnfinishedMarker::Export => fs::create_dir_all(&mark)?,
        }
        File::open(mark)?.sync_all()?;
        File::open(path)?.sync_all()
    }
}

impl TargetDirs {
    /// Locks, marks and empties the directories, which must have about `bytes` of free space.
    pub(crate) fn take(
        env: &Env,
        transfer: &Transfer<'_>,
        mark: UnfinishedMarker,
        cluster_id: &str,
        bytes: u64,
    ) -> Result<TargetDirs, String> {
        let mut directories = Vec::new();
        for path in transfer.targets() {
            let mut locked = LockedDir::take(&path).map_err(NotTaken::why)?;
            let cluster_id = cluster_id.to_owned();
            let node_id = transfer.node().0;
            locked.identity = Some(Identity { cluster_id, node_id, directory_id: env.random_uuid() });
            directories.push(locked);
        }
        // Another run may have finished before the locks were taken.
        mark.check(transfer)?;
        let ids: String = directories.iter().filter_map(|locked| locked.identity.as_ref()).map(id_line).collect();
        // Handle the first directory last: its old marker may be the only evidence that the others belong to an
        // unfinished run.
        for LockedDir { path, .. } in directories.iter().rev() {
            mark.write(path, &ids).map_err(at(path))?;
            contents(path, mark).and_then(|old| old.iter().try_for_each(|it| remove(it))).map_err(at(path))?;
        }
        let room: Option<u64> = directories.iter().map(|it| Some(volume_space(&it.path)?.usable_bytes)).sum();
        if let Some(room) = room.filter(|room| *room < bytes) {
            let room = room / 1_000_000;
            let bytes = bytes.div_ceil(1_000_000);
            return Err(format!(
                "log.dirs: not enough free space: {room} MB available, {bytes} MB required. Use a larger disk"
            ));
        }
        transfer.progress.expect(bytes);
        Ok(TargetDirs { directories, mark })
    }

    /// Starts the storage engines, for writing only. Logs that are configured for encryption use `ring`.
    pub(crate) fn open(&self, env: &Env, config: &Config, ring: Option<&KeyRing>) -> Result<Vec<DataDir>, String> {
        env.divide_memory(MemoryShares { write_queue_bytes: WRITE_QUEUE_BYTES, ..env.memory().shares() });
        let direct = config.broker().ottla_direct_io;
        let engine = EngineOptions { direct, preallocate: false, read_cache_bytes: 0, ..EngineOptions::default() };
        let options = DirOptions { engine, tail_bytes: 0, idle_memory_percent: 0, reserve_bytes: 0 };
        let mut opened = Vec::new();
        let outcome = self.directories.iter().try_for_each(|locked| {
            opened.push(DataDir::open(env, locked, &options)?);
            ring.zip(opened.last()).map_or(Ok(()), |(ring, it)| it.use_key_ring(ring).map_err(at(&locked.path)))
        });
        if outcome.is_err() { TargetDirs::close(&opened, outcome).map(|()| Vec::new()) } else { Ok(opened) }
    }

    /// Closes the storage engines, whether or not everything was `written`.
    pub(crate) fn close<'a>(
        directories: impl IntoIterator<Item = &'a DataDir>,
        written: Result<(), String>,
    ) -> Result<(), String> {
        let mut outcome = written;
        for directory in directories {
            if let Err(why) = &outcome {
                // Otherwise, a write would wait for free space forever.
                directory.engine().give_up(StorageFailure(why.clone()));
            }
            directory.engine().close(outcome.is_ok());
            outcome = outcome.and(directory.engine().failure().map_or(Ok(()), Err).map_err(at(&directory.path)));
        }
        outcome
    }

    /// Writes the identities, and removes the marks. Everything else must be synced.
    pub(crate) fn finish(mut self) -> Result<(), String> {
        for locked in self.directories.iter_mut().rev() {
            if let Some(identity) = locked.identity.take() {
                locked.identify(identity).map_err(NotTaken::why)?;
            }
            let path = &locked.path;
            remove(&path.join(self.mark.name())).and_then(|()| File::open(path)?.sync_all()).map_err(at(path))?;
        }
        Ok(())
    }
}

fn id_line(identity: &Identity) -> String {
    format!("directory.id={}\n", identity.directory_id)
}

/// Lists a directory's entries, other than its marker and the harmless ones.
fn contents(path: &Path, mark: UnfinishedMarker) -> io::Result<Vec<PathBuf>> {
    let entries = match fs::read_dir(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let mut paths = entries.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
    paths.retain(|path| !path.ends_with(mark.name()) && !IGNORED_ENTRIES.iter().any(|name| path.ends_with(name)));
    Ok(paths)
}

/// True if one directory is the other, or below it. The target need not exist.
fn overlap(source: &Path, target: &Path) -> bool {
    let (Ok(source), Ok(target)) = (source.canonicalize(), std::path::absolute(target)) else { return false };
    let nearest = target.ancestors().find_map(|folder| folder.canonicalize().ok());
    nearest.is_some_and(|nearest| nearest.starts_with(&source) || (target.exists() && source.starts_with(&nearest)))
}
