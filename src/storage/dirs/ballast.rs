//! The ballast of a data directory: a file that is deleted when a completely full disk blocks startup or a deletion.
//!
//! The reserve keeps the broker's own writers from filling the disk, but not other programs. Deleting a topic writes
//! metadata and index rows before it frees anything, so it needs some space that nobody else can take.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use crate::reserve::Space;
use ottla_base::system;

/// Enough to open both RocksDB databases, to start a value file and to flush.
const BALLAST_BYTES: u64 = 12 << 20;
/// A disk with more free space than this needs no ballast yet.
const NEEDED_BELOW_BYTES: u64 = 4 << 30;

fn path_in(directory: &Path) -> PathBuf {
    directory.join("records").join("ballast")
}

/// Creates the ballast file of `directory` if free space is getting low but is still sufficient.
pub(super) fn create_if_needed(directory: &Path, space: Space, reserve_bytes: u64) {
    let path = path_in(directory);
    let enough = reserve_bytes.saturating_add(2 * BALLAST_BYTES);
    let is_needed =
        reserve_bytes > 0 && (enough..NEEDED_BELOW_BYTES.saturating_add(enough)).contains(&space.usable_bytes);
    if !is_needed || fs::metadata(&path).is_ok_and(|file| file.len() >= BALLAST_BYTES) {
        return;
    }
    let create = || -> io::Result<()> {
        let file = File::create(&path)?;
        system::allocate(&file, BALLAST_BYTES)?;
        file.set_len(BALLAST_BYTES)
    };
    if let Err(error) = create() {
        tracing::debug!(path = %path.display(), %error, "cannot create the placeholder file that reserves emergency \
            disk space");
    }
}

/// Deletes the ballast of `directory` if less than its size is free.
pub(super) fn release_if_full(directory: &Path, space: Space) {
    if space.usable_bytes < BALLAST_BYTES && fs::remove_file(path_in(directory)).is_ok() {
        tracing::warn!(path = %directory.display(), "the disk is full, deleted the ballast file to free space (the \
            file is only a placeholder and contains no records)");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ballast_exists_from_low_free_space_until_the_disk_is_full() {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir(root.path().join("records")).unwrap();
        let free = |mebibytes: u64| Space { total_bytes: 1 << 40, usable_bytes: mebibytes << 20 };
        let exists_after = |mebibytes, reserve| {
            create_if_needed(root.path(), free(mebibytes), reserve);
            release_if_full(root.path(), free(mebibytes));
            path_in(root.path()).exists()
        };
        assert!(!exists_after(100_000, 1 << 20), "the disk is large");
        assert!(!exists_after(100, 0), "the reserve is disabled");
        assert!(!exists_after(24, 1 << 20), "it would take the reserve");
        assert!(exists_after(100, 1 << 20) && exists_after(12, 1 << 20));
        assert!(!exists_after(11, 1 << 20));
    }
}
