//! The engine's file system calls for checking quotas and freeing disk blocks.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::time::Duration;

use super::disk::{BLOCK, DiskFile};
use super::scheduler::IoScheduler;
use ottla_base::system;

/// An upper bound for the bytes that one flush and the following compaction write.
const FLUSH_BYTES: u64 = 32 << 20;
/// Bytes of a file that are freed at a time.
const FREE_STEP_BYTES: u64 = 2 << 20;
/// While producers are active, each step is followed by a pause of this many times its duration, as far as the deadline
/// permits.
const FREE_PAUSE_FACTOR: u32 = 2;
/// After this time the rest of a file is freed at once: deletions have to keep up with producers.
const FREE_TIME_MAX: Duration = Duration::from_millis(400);

/// Fails if a disk quota leaves no space for a flush. RocksDB treats an exceeded quota as a fatal error, so it must not
/// be asked to write until there is space.
pub(super) fn check_quota(folder: &Path) -> io::Result<()> {
    let path = folder.join("quota.probe");
    let allocated = File::create(&path)
        .and_then(|probe| system::allocate(&probe, FLUSH_BYTES))
        .or_else(|error| if error.kind() == io::ErrorKind::QuotaExceeded { Err(error) } else { Ok(()) });
    match fs::remove_file(&path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => allocated,
    }
}

/// Shrinks a file towards `length`, a few blocks at a time: discarding a whole value file at once stalls every fsync
/// for tens of milliseconds. The caller frees the rest.
///
/// A socket may still hold pages of the file, and truncation inside a folio would zero them. With pages of 4 KiB, no
/// folio crosses a multiple of [`FREE_STEP_BYTES`].
pub(super) fn shrink_in_steps(file: &dyn DiskFile, length: u64, scheduler: &IoScheduler) -> io::Result<()> {
    if file.kernel_file().is_none() || rustix::param::page_size() > BLOCK {
        return Ok(());
    }
    let env = &scheduler.env;
    let deadline = env.now() + FREE_TIME_MAX;
    let kept_steps = length / FREE_STEP_BYTES;
    for steps_left in (1..file.length()?.div_ceil(FREE_STEP_BYTES).saturating_sub(kept_steps)).rev() {
        let begun = env.now();
        file.set_length((kept_steps + steps_left) * FREE_STEP_BYTES)?;
        let (taken, Some(left)) = (env.now() - begun, deadline.checked_duration_since(env.now())) else { break };
        let spare = left.div_f64(steps_left as f64).saturating_sub(taken);
        if scheduler.has_producers() {
            env.sleep_blocking(spare.min(taken * FREE_PAUSE_FACTOR));
        }
    }
    Ok(())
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

    #[test]
    fn shrinking_keeps_the_wanted_length_and_leaves_at_most_one_step() {
        const STEP: u64 = FREE_STEP_BYTES;
        let scheduler = IoScheduler::new(&ottla_base::env::Env::real(), true);
        for (from, to) in [(3 * STEP + 1, 0), (3 * STEP, STEP), (3 * STEP, STEP + 1), (STEP + 9, STEP + 1), (9, 9)] {
            let file = tempfile::tempfile().unwrap();
            file.set_len(from).unwrap();
            shrink_in_steps(&file, to, &scheduler).unwrap();
            let left = file.length().unwrap();
            assert!((to..=from).contains(&left), "{from} to {to}: {left}");
            assert!(left <= to + STEP || rustix::param::page_size() > BLOCK, "{from} to {to}: {left}");
        }
    }
}
