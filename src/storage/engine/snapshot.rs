//! A point-in-time snapshot of several engines, made of hard links.
//!
//! Invariant: the snapshot is equivalent to the state after a power failure. If it contains a write, it contains every
//! write that was acknowledged before that one began, in any directory.

use std::path::PathBuf;

use super::store::Store;
use super::value_format::{SEALED, path_of};
use super::write::{StorageFailure, io_failure};
use crate::backups::{self, FilePrefix};

/// Populates a new `records` directory for each engine. Returns the links to the value files that are still being
/// written, with the prefix of each that belongs to the snapshot. Blocking; no file is added or removed during the
/// call.
pub(super) fn link(directories: &[(&Store, &PathBuf)]) -> Result<Vec<FilePrefix>, StorageFailure> {
    let stores = || directories.iter().copied();
    let _unchanged: Vec<_> = stores().map(|(store, _)| store.files.hold()).collect();
    stores().try_for_each(|(store, to)| store.checkpoint(to))?;
    // Recovery replays the commits after a checkpoint, so the snapshot may end at any later commit.
    let paused: Vec<_> = stores().map(|(store, _)| store.pause_publishing()).collect();
    let ends: Vec<_> = stores().map(|(store, _)| store.values.end()).collect();
    drop(paused);
    let failed = io_failure("cannot back up the data files");
    let mut growing = Vec::new();
    for ((store, to), end) in stores().zip(ends) {
        for file in store.files.list().map_err(&failed)? {
            if file & SEALED != 0 || file < end.file {
                backups::link_or_copy(&store.files.path(file), &path_of(to, file)).map_err(&failed)?;
            } else if file == end.file {
                let link = FilePrefix { path: path_of(to, file), bytes: end.at };
                link.link_or_copy_from(&store.files.path(file)).map_err(&failed)?;
                growing.push(link);
            }
        }
    }
    Ok(growing)
}
