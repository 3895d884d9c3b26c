//! The temporary directory of a development cluster, and the cleanup of directories left by killed processes.
//!
//! Invariants: a process locks its directory before it creates the marker file, and keeps the lock. The cleanup removes
//! only directories that have the marker, belong to this user and are not locked. It never follows symlinks.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};

use ottla_base::env::Env;

const PREFIX: &str = "ottla-dev-";
const MARKER: &str = "throw-away";

/// A temporary directory that is removed on drop at the latest.
pub(crate) struct DevTempDir {
    path: PathBuf,
    _lock: File,
}

impl DevTempDir {
    /// Creates a directory in `parent` that only this user can access.
    pub(crate) fn create(env: &Env, parent: &Path) -> Result<DevTempDir, String> {
        let create = || {
            let path = std::path::absolute(parent)?.join(format!("{PREFIX}{:016x}", env.random_u64()));
            DirBuilder::new().mode(0o700).create(&path)?;
            let lock = File::open(&path)?;
            // Where directories cannot be locked, as on NFS, omit the marker so that the cleanup skips this directory.
            if lock.try_lock().is_ok() {
                File::create(path.join(MARKER))?;
            }
            io::Result::Ok(DevTempDir { path, _lock: lock })
        };
        create().map_err(|failure| format!("TMPDIR: cannot create a directory in {}: {failure}", parent.display()))
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) fn remove(&self) -> Result<(), String> {
        match fs::remove_dir_all(&self.path) {
            Err(failure) if failure.kind() != io::ErrorKind::NotFound => {
                Err(format!("cannot remove {}: {failure}", self.path.display()))
            }
            _ => Ok(()),
        }
    }
}

impl Drop for DevTempDir {
    fn drop(&mut self) {
        // Either another failure is being reported, or this one has already been reported.
        let _ = self.remove();
    }
}

/// Removes the directories in `parent` that killed processes have left. Blocking.
pub(crate) fn sweep(parent: &Path) {
    let user = rustix::process::geteuid().as_raw();
    for entry in fs::read_dir(parent).into_iter().flatten().flatten() {
        let path = entry.path();
        if entry.file_name().as_encoded_bytes().starts_with(PREFIX.as_bytes())
            && entry.metadata().is_ok_and(|found| found.is_dir() && found.uid() == user)
            && path.join(MARKER).exists()
            && File::open(&path).is_ok_and(|lock| lock.try_lock().is_ok())
            && let Err(failure) = fs::remove_dir_all(&path)
        {
            tracing::debug!(path = %path.display(), %failure, "cannot remove a leftover `ottla dev` directory");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sweep_takes_only_what_a_killed_process_has_left() {
        let parent = tempfile::tempdir().unwrap();
        let at = |name: &str| parent.path().join(name);
        let in_use = DevTempDir::create(&Env::real(), parent.path()).unwrap();
        for (name, file) in [("ottla-dev-killed", MARKER), ("ottla-dev-notes", "notes"), ("other", MARKER)] {
            fs::create_dir(at(name)).unwrap();
            File::create(at(name).join(file)).unwrap();
        }
        std::os::unix::fs::symlink(at("other"), at("ottla-dev-link")).unwrap();
        sweep(parent.path());
        assert!(!at("ottla-dev-killed").exists());
        assert!(in_use.path().join(MARKER).exists() && at("ottla-dev-notes").exists() && at("ottla-dev-link").exists());
        let path = in_use.path().to_owned();
        drop(in_use);
        assert!(!path.exists());
    }
}
