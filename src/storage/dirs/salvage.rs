//! Recovery of a data directory whose index is damaged.
//!
//! The rows that can be read are copied into a new index, which replaces the damaged one at the next startup. Rows of
//! batches are then restored from the data files. The state rows of logs exist nowhere else: a running broker has them
//! in memory, but if they are found damaged at startup, all records of the directory are set aside and fetched again.
//!
//! Invariant: records that were set aside are deleted only after the verdict [`QuarantineDecision::Replaced`].

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use super::{DataDir, DirBacking, DirMaintenance, DirOptions, LockedDir, format_row};
use crate::durable::create_durably;
use crate::engine::{Engine, StorageFailure, Write, is_damage};
use crate::index_loss::{IndexLoss, KeyGap};
use crate::keys::{self, Family, RowKind};
use crate::log::{PartitionLog, reconciling};
use ottla_base::env::Env;

const INDEX: &str = "records/rows";
const NEW_INDEX: &str = "records/rows.new";
const OLD_INDEX: &str = "records/rows.old";
/// An empty directory that marks a rebuild as failed.
const FAILED: &str = "records/rows.failed";
/// Holds one numbered subdirectory for each time that records were set aside. The verdict is added to its name as an
/// extension.
const QUARANTINE: &str = "damaged-records";
const REPLACED: &str = "replaced";

ottla_base::message_error! {
    /// Why a data directory could not be opened, or its index could not be rebuilt.
    pub struct SalvageError;
}

/// The decision about records that were set aside.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum QuarantineDecision {
    /// Every replica that had a log there has been fetched from another broker, or deleted.
    Replaced,
    /// They may be the only copy. Only an operator deletes them.
    Kept,
}

/// Opens a directory, and repairs its index if necessary. With `has_peers`, records that cannot be opened are set
/// aside, and the directory starts empty. Blocking.
pub fn open_repaired(
    env: &Env,
    locked: &LockedDir,
    options: &DirOptions,
    has_peers: bool,
) -> Result<DataDir, SalvageError> {
    let path = &locked.path;
    let mut outcome = open_checked(env, locked, options);
    if let Some(why) = outcome.as_ref().err().filter(|why| is_salvageable(why)) {
        match salvage_stored(path) {
            Ok(()) => outcome = open_checked(env, locked, options),
            // A later attempt may succeed.
            Err(reason)
                if ["No space left", "quota exceeded", "Input/output error"].iter().any(|it| reason.contains(it)) =>
            {
                return Err(format!("{why}; cannot rebuild the index: {reason}").into());
            }
            Err(_) => {}
        }
    }
    match outcome {
        Err(why) if has_peers && is_damage(&StorageFailure(why.clone())) => {
            let moved_to = set_aside(path).map_err(|error| {
                format!("{why}; cannot move the damaged files to the damaged-records directory: {error}")
            })?;
            tracing::error!(
                path = %path.display(), reason = why, moved_to,
                "cannot open the records in a log directory, re-replicating its partitions"
            );
            Ok(DataDir::open(env, locked, options)?)
        }
        outcome => Ok(outcome?),
    }
}

/// True if the error reports corrupt index tables. A missing file does not qualify because it may reappear, and the
/// value log is not part of the index.
fn is_salvageable(why: &str) -> bool {
    why.contains("Corruption:") && !["No such file", "value log"].iter().any(|sign| why.contains(sign))
}

/// Completes a rebuild that is pending, opens the directory, and reads its state rows once.
fn open_checked(env: &Env, locked: &LockedDir, options: &DirOptions) -> Result<DataDir, String> {
    let failed =
        |why: &dyn std::fmt::Display| format!("log.dirs: cannot open the log data in {}: {why}", locked.path.display());
    let loss = install_index(&locked.path).map_err(|error| failed(&error))?;
    let directory = DataDir::open_unchecked(env, locked, options)?;
    let checked =
        read_state(directory.engine()).and_then(|()| loss.map_or(Ok(()), |loss| reconcile(&directory, &loss)));
    if let Err(failure) = checked {
        directory.engine().close_and_release();
        return Err(failed(&failure.0));
    }
    Ok(directory)
}

/// Reads the rows that loading the logs will read.
fn read_state(engine: &Engine) -> Result<(), StorageFailure> {
    let first = keys::format();
    let (aborted, after_aborted) = keys::kind_range(RowKind::Aborted);
    let ranges = [(first, aborted), (after_aborted, keys::kind_range(RowKind::Rewritten).1)];
    ranges.into_iter().try_for_each(|range| engine.check_rows(Family::State, range))
}

/// Replaces the damaged index with the new one. Returns what the new index lacks; `None` if no rebuild is pending.
fn install_index(path: &Path) -> io::Result<Option<IndexLoss>> {
    let Some(mut loss) = IndexLoss::read(path)? else { return remove(&path.join(NEW_INDEX)).map(|()| None) };
    let Some(replaced) = loss.replaces.take() else { return Ok(Some(loss)) };
    if path.join(NEW_INDEX).exists() {
        if path.join(INDEX).exists() {
            if replaced != generation(path) {
                // An older version of Ottla has used the damaged index since the new one was prepared.
                IndexLoss::remove(path)?;
                return remove(&path.join(NEW_INDEX)).map(|()| None);
            }
            remove(&path.join(OLD_INDEX))?;
            fs::rename(path.join(INDEX), path.join(OLD_INDEX))?;
        }
        fs::rename(path.join(NEW_INDEX), path.join(INDEX))?;
        File::open(path.join("records"))?.sync_all()?;
    }
    remove(&path.join(OLD_INDEX))?;
    loss.write(path)?;
    Ok(Some(loss))
}

/// A string that changes whenever the index is opened for writing.
fn generation(path: &Path) -> String {
    String::from_utf8_lossy(&fs::read(path.join(INDEX).join("CURRENT")).unwrap_or_default()).into_owned()
}

fn reconcile(directory: &DataDir, loss: &IndexLoss) -> Result<(), StorageFailure> {
    if !loss.gaps.is_empty() {
        let affected = directory.engine().reindex(&loss.gaps)?;
        let write = reconciling::reconcile(&PartitionLog::open_all(&directory.home)?, &affected, loss)?;
        directory.engine().write_flushed(write)?;
    }
    IndexLoss::remove(&directory.path).map_err(|error| StorageFailure(error.to_string()))?;
    tracing::info!(path = %directory.path.display(), gaps = loss.gaps.len(), "rebuilt the index (RocksDB) for a log \
        directory");
    Ok(())
}

/// Prepares a new index for a directory that cannot be opened. Fails if state rows are lost.
fn salvage_stored(path: &Path) -> Result<(), String> {
    let copy = |to: &Path| Engine::salvage_stored_rows(&path.join("records"), to);
    prepare_index(path, None, copy)
}

/// Copies the index, and records what the copy lacks. `restored`: the logs whose state rows `copy` adds.
fn prepare_index(
    path: &Path,
    restored: Option<BTreeSet<keys::LogNumber>>,
    copy: impl FnOnce(&Path) -> Result<Vec<KeyGap>, StorageFailure>,
) -> Result<(), String> {
    let prepare = || {
        let mut loss = IndexLoss::read(path).map_err(|error| error.to_string())?.unwrap_or_default();
        remove(&path.join(NEW_INDEX)).map_err(|error| error.to_string())?;
        let gaps = copy(&path.join(NEW_INDEX)).map_err(|failure| failure.0)?;
        match restored {
            Some(restored) => loss.restored_logs = restored,
            None if gaps.iter().all(|gap| gap.places(Family::State).is_none()) => {}
            None => return Err("the stored state of some partition logs is corrupt".to_owned()),
        }
        loss.gaps.extend(gaps);
        loss.replaces = Some(generation(path));
        loss.write(path).map_err(|error| error.to_string())
    };
    prepare().inspect_err(|_| drop(remove(&path.join(NEW_INDEX))))
}

/// Moves the `records` directory aside, and returns its new path.
fn set_aside(path: &Path) -> io::Result<String> {
    create_durably(&path.join(QUARANTINE))?;
    let number = |folder: &PathBuf| folder.file_stem()?.to_str()?.parse::<u32>().ok();
    let next = quarantine_dirs(path).iter().filter_map(number).max().map_or(0, |last| u64::from(last) + 1);
    let to = path.join(QUARANTINE).join(next.to_string());
    fs::rename(path.join("records"), &to)?;
    File::open(path.join(QUARANTINE))?.sync_all()?;
    if IndexLoss::read(path).is_ok_and(|loss| loss.is_some()) {
        IndexLoss::remove(path)?;
    }
    create_durably(&path.join("records"))?;
    Ok(to.display().to_string())
}

fn quarantine_dirs(path: &Path) -> Vec<PathBuf> {
    fs::read_dir(path.join(QUARANTINE)).into_iter().flatten().flatten().map(|entry| entry.path()).collect()
}

fn remove(folder: &Path) -> io::Result<()> {
    fs::remove_dir_all(folder)
        .or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

impl DirMaintenance<'_> {
    /// Prepares a new index for the next startup. The engine must be closed, and `logs` must not have changed since.
    /// Blocking.
    pub fn rebuild_index(self, logs: &[PartitionLog]) -> Result<(), SalvageError> {
        let DataDir { id, path, version, next_number, .. } = self.0;
        let logs: Vec<&PartitionLog> = logs.iter().filter(|log| log.directory() == *id).collect();
        // After a failed write, memory is ahead of the disk.
        let is_memory_exact = self.0.engine().failure().is_none();
        let mut known = Write::new();
        if is_memory_exact {
            known = format_row(version.load(std::sync::atomic::Ordering::Relaxed), *next_number.lock());
            logs.iter().for_each(|log| reconciling::put_rows(log, &mut known));
        }
        let restored = is_memory_exact.then(|| logs.iter().map(|log| log.number()).collect());
        let rebuilt = prepare_index(path, restored, |to| self.0.engine().salvage_rows(to, known.ops));
        rebuilt.inspect_err(|_| drop(create_durably(&path.join(FAILED)))).map_err(SalvageError)
    }

    /// True if the last rebuild failed. Clears the failure marker. Blocking.
    pub fn take_failed_rebuild(self) -> bool {
        matches!(self.0.holder, DirBacking::Disk { .. }) && fs::remove_dir(self.0.path.join(FAILED)).is_ok()
    }

    /// True if the disk has enough free space for a second copy of the index. Blocking.
    pub fn has_space_for_rebuild(self) -> bool {
        let files = fs::read_dir(self.0.path.join(INDEX)).into_iter().flatten().flatten();
        let bytes: u64 = files.filter_map(|file| file.metadata().ok()).map(|file| file.len()).sum();
        self.0.space().is_none_or(|space| space.usable_bytes > 2 * bytes + (4 << 20))
    }

    /// True if records of this directory were set aside, and still exist. Blocking.
    pub fn has_quarantined(self) -> bool {
        matches!(self.0.holder, DirBacking::Disk { .. }) && self.0.path.join(QUARANTINE).exists()
    }

    /// True if some set-aside records have no verdict yet, so a replica without a log may have had one among them.
    /// Blocking.
    pub fn awaits_decision(self) -> bool {
        self.has_quarantined() && quarantine_dirs(&self.0.path).iter().any(|folder| folder.extension().is_none())
    }

    /// Records the verdict for all set-aside records that do not have one yet. Blocking.
    pub fn resolve_quarantine(self, verdict: QuarantineDecision) -> io::Result<()> {
        for folder in quarantine_dirs(&self.0.path).into_iter().filter(|folder| folder.extension().is_none()) {
            let to = folder.with_extension(if verdict == QuarantineDecision::Replaced { REPLACED } else { "kept" });
            fs::rename(folder, &to)?;
            File::open(self.0.path.join(QUARANTINE))?.sync_all()?;
            if verdict == QuarantineDecision::Kept {
                tracing::warn!(
                    path = %to.display(),
                    "keeping damaged records because they may be the only copy; delete them manually when no longer \
                     needed"
                );
            }
        }
        Ok(())
    }

    /// Deletes the set-aside records that have been replaced. Blocking.
    pub fn delete_replaced(self) -> io::Result<()> {
        let folders = quarantine_dirs(&self.0.path);
        let (replaced, left): (Vec<_>, Vec<_>) =
            folders.into_iter().partition(|folder| folder.extension().is_some_and(|it| it == REPLACED));
        for folder in replaced {
            remove(&folder)?;
            tracing::info!(path = %folder.display(), "deleted damaged data files because their partitions have been \
                re-replicated");
        }
        if left.is_empty() { remove(&self.0.path.join(QUARANTINE)) } else { Ok(()) }
    }
}
