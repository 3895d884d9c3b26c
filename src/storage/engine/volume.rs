//! What the engine asks the file system itself.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;

use rustix::fs::{Advice, AtFlags, FallocateFlags, StatxFlags, fadvise, fallocate, statx};

use ottla_base::env::Env;

/// What every disk and file system in use accepts as a unit, in bytes.
pub(super) const BLOCK: usize = 4096;

/// More than one flush of rows and the compaction after it write.
const FLUSH_BYTES: u64 = 32 << 20;
/// Bytes of a deleted file that are freed at a time.
const FREED_BYTES: u64 = 2 << 20;
/// After each such step the disk is left to others for so many times as long.
const LEFT_TO_OTHERS: u32 = 2;
/// After so long the rest of a file is freed at once: deletions have to keep up with producers.
const FREEING_MAX: Duration = Duration::from_millis(250);

/// Fails if a quota leaves no room for a flush of rows. RocksDB takes a used-up quota for a broken disk, so it is not
/// asked to write before there is room.
pub(super) fn check_quota(folder: &Path) -> io::Result<()> {
    let path = folder.join("quota.probe");
    let allocated = File::create(&path)
        .and_then(|probe| Ok(fallocate(&probe, FallocateFlags::empty(), 0, FLUSH_BYTES)?))
        .or_else(|error| if error.kind() == io::ErrorKind::QuotaExceeded { Err(error) } else { Ok(()) });
    match fs::remove_file(&path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => allocated,
    }
}

/// Frees the blocks of a file that was deleted from `folder`, a few at a time: a disk that discards a whole value file
/// holds up every sync for tens of milliseconds. A file that a backup links to is left as it is.
pub(super) fn free_in_steps(env: &Env, file: &File, folder: &Path) -> io::Result<()> {
    let metadata = file.metadata()?;
    if metadata.nlink() > 0 || metadata.len() <= FREED_BYTES {
        return Ok(());
    }
    // A power cut must not bring the name back for a part of the file.
    File::open(folder)?.sync_all()?;
    let deadline = env.now() + FREEING_MAX;
    for steps_left in (1..metadata.len().div_ceil(FREED_BYTES)).rev() {
        let begun = env.now();
        file.set_len(steps_left * FREED_BYTES)?;
        let pause = (env.now() - begun) * LEFT_TO_OTHERS;
        if env.now() + pause > deadline {
            break;
        }
        env.sleep_blocking(pause);
    }
    Ok(())
}

/// True if direct I/O works on `file` in units of [`BLOCK`]. An older kernel does not tell; its file systems do.
pub(super) fn takes_blocks(file: &File) -> bool {
    match statx(file, "", AtFlags::EMPTY_PATH, StatxFlags::DIOALIGN) {
        Ok(told) if told.stx_mask & StatxFlags::DIOALIGN.bits() != 0 => {
            let unit = told.stx_dio_offset_align as usize;
            unit != 0 && unit <= BLOCK && told.stx_dio_mem_align as usize <= BLOCK
        }
        _ => true,
    }
}

/// Drops what the page cache holds of `file`, so that it is read from the disk. After a failed write the cache may hold
/// pages that the disk does not have, and takes them for written.
pub(super) fn forget_cached(file: &File) -> io::Result<()> {
    Ok(fadvise(file, 0, None, Advice::DontNeed)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_probe_leaves_nothing_behind() {
        let root = tempfile::tempdir().unwrap();
        check_quota(root.path()).unwrap();
        assert_eq!(fs::read_dir(root.path()).unwrap().count(), 0);
    }
}
