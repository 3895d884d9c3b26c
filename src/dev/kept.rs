//! The directory of `ottla dev --data-dir`, whose data outlives the process.
//!
//! Invariants: only an empty directory, or one that `ottla dev` has initialized, is used. One process uses it at a
//! time, and always with the same number of nodes, because they are the voters of the metadata quorum.

use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

/// Marks a data directory of `ottla dev`.
pub const IDENTITY_FILE: &str = "ottla-dev.json";
const NEW_IDENTITY_FILE: &str = ".ottla-dev.json.new";

/// What must stay the same from one run to the next.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct DevIdentity {
    pub cluster_id: String,
    pub nodes: u16,
}

/// Locked until it is dropped.
pub(crate) struct PersistentDir {
    pub path: PathBuf,
    /// `None` until the first cluster is about to start here.
    pub identity: Option<DevIdentity>,
    lock: File,
}

impl PersistentDir {
    /// Creates the directory if it is missing. The error names the flag.
    pub(crate) fn open(path: &Path) -> Result<PersistentDir, String> {
        let failed = |why: &dyn std::fmt::Display| format!("--data-dir {}: {why}", path.display());
        let opened = fs::create_dir_all(path).and_then(|()| Ok((std::path::absolute(path)?, File::open(path)?)));
        let (absolute, lock) = opened.map_err(|why| failed(&why))?;
        // Where directories cannot be locked, as on NFS, the nodes still lock their own data directories.
        if let Err(TryLockError::WouldBlock) = lock.try_lock() {
            return Err(failed(&"another `ottla dev` is using this directory"));
        }
        let identity = match fs::read(path.join(IDENTITY_FILE)) {
            Ok(json) => Some(serde_json::from_slice(&json).map_err(|why| failed(&format!("{IDENTITY_FILE}: {why}")))?),
            Err(why) if why.kind() != ErrorKind::NotFound => return Err(failed(&why)),
            Err(_) if is_unused(path).map_err(|why| failed(&why))? => None,
            Err(_) => {
                let why = "the directory is not empty, and was not created by `ottla dev`. Specify a new or empty \
                           directory. If this is the data directory of a regular broker, start that broker with \
                           `ottla --data-dir`";
                return Err(failed(&why));
            }
        };
        Ok(PersistentDir { path: absolute, identity, lock })
    }

    /// Stores the identity of a new cluster, before any of its nodes writes.
    pub(crate) fn initialize(&self, identity: &DevIdentity) -> Result<(), String> {
        let store = || {
            let mut file = File::create(self.path.join(NEW_IDENTITY_FILE))?;
            file.write_all(&serde_json::to_vec(identity)?)?;
            file.sync_all()?;
            fs::rename(self.path.join(NEW_IDENTITY_FILE), self.path.join(IDENTITY_FILE))?;
            self.lock.sync_all()
        };
        match self.identity {
            Some(_) => Ok(()),
            None => store().map_err(|why| format!("--data-dir {}: {why}", self.path.display())),
        }
    }
}

/// True if the directory is empty, ignoring hidden files such as `.gitignore` and a volume's `lost+found`.
fn is_unused(path: &Path) -> io::Result<bool> {
    let names = fs::read_dir(path)?.map(|entry| Ok(entry?.file_name())).collect::<io::Result<Vec<_>>>()?;
    Ok(names.iter().all(|name| name.as_encoded_bytes().starts_with(b".") || name == "lost+found"))
}
