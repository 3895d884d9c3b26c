//! Adapters that are compiled into `ottla-storage`.

#![allow(deprecated)]

use std::io;
use std::path::{Path, PathBuf};

use crate::backups::sync_files;
use crate::dirs::{DataDir, LastRegistration};
use crate::engine::{Arrangement, Engine, MaintenanceRules, StorageFailure};
use crate::keys::Key;
use crate::reserve::{Reserve, ReserveChange, Space};
use ottla_base::env::Env;

impl DataDir {
    #[deprecated(note = "use `last_registration`")]
    pub fn broker_life(&self) -> Result<Option<LastRegistration>, StorageFailure> {
        self.last_registration()
    }

    #[deprecated(note = "use `put_registration`")]
    pub async fn put_broker_life(&self, registration: LastRegistration) -> Result<(), StorageFailure> {
        self.put_registration(registration).await
    }

    #[deprecated(note = "use `Engine::maintain_blocking`")]
    pub fn arrange(&self, env: &Env, _idle: bool) -> Result<bool, StorageFailure> {
        let bytes_max = self.space().map_or(u64::MAX, |space| space.usable_bytes / 4);
        self.engine().arrange(env, &Arrangement::default(), bytes_max)
    }

    #[deprecated(note = "use `check_free_space`")]
    pub fn look(&self) {
        self.check_free_space();
    }

    #[deprecated(note = "use `free_space_check_due`")]
    pub async fn look_due(&self) {
        self.free_space_check_due().await;
    }
}

impl Engine {
    /// Seals everything now. Returns whether there was anything to seal.
    #[deprecated(note = "use `maintain_blocking`")]
    pub fn arrange(&self, _env: &Env, _rules: &Arrangement, bytes_max: u64) -> Result<bool, StorageFailure> {
        self.maintain_blocking(&MaintenanceRules {
            room_bytes: bytes_max,
            seals_all: true,
            ..MaintenanceRules::default()
        })
    }

    #[deprecated(note = "use `figures`")]
    pub fn arranged_bytes(&self) -> u64 {
        self.figures().arranged_bytes
    }

    /// The engine notices deleted batches by itself.
    #[deprecated(note = "no longer needed")]
    pub fn note_garbage(&self, _range: (Key, Key)) {}

    #[deprecated(note = "use `wait_for_capacity`")]
    pub async fn room(&self) {
        self.wait_for_capacity().await;
    }
}

impl Reserve {
    #[deprecated(note = "use `note_free_space`")]
    pub fn look(&self, space: Space, queued_bytes: u64) -> Option<ReserveChange> {
        self.note_free_space(space, queued_bytes)
    }

    #[deprecated(note = "use `check_due`")]
    pub async fn look_due(&self) {
        self.check_due().await;
    }
}

/// Syncs everything below `folder`. Returns each file's path and size, sorted.
#[deprecated(note = "use `close_and_sync`, which also denies other users access")]
pub fn sync_tree(folder: &Path) -> io::Result<Vec<(PathBuf, u64)>> {
    sync_files(folder, |_| Ok(()))
}
