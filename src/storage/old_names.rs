//! Earlier names of public methods, kept for users of the library.

use super::dirs::{DataDir, LastRegistration};
use super::engine::{Arrangement, Engine, StorageFailure, UpkeepRules};
use super::keys::Key;
use super::reserve::{Reserve, ReserveChange, Space};
use ottla_base::env::Env;

#[doc(hidden)]
impl DataDir {
    pub fn broker_life(&self) -> Result<Option<LastRegistration>, StorageFailure> {
        self.last_registration()
    }

    pub async fn put_broker_life(&self, registration: LastRegistration) -> Result<(), StorageFailure> {
        self.put_registration(registration).await
    }

    pub fn arrange(&self, env: &Env, _idle: bool) -> Result<bool, StorageFailure> {
        let bytes_max = self.space().map_or(u64::MAX, |space| space.usable_bytes / 4);
        self.engine().arrange(env, &Arrangement::default(), bytes_max)
    }

    pub fn look(&self) {
        self.check_free_space();
    }

    pub async fn look_due(&self) {
        self.free_space_check_due().await;
    }
}

#[doc(hidden)]
impl Engine {
    /// Seals everything now. Returns whether there was anything to seal.
    pub fn arrange(&self, _env: &Env, _rules: &Arrangement, bytes_max: u64) -> Result<bool, StorageFailure> {
        self.keep_up_blocking(&UpkeepRules { room_bytes: bytes_max, seals_all: true, ..UpkeepRules::default() })
    }

    pub fn arranged_bytes(&self) -> u64 {
        self.figures().arranged_bytes
    }

    /// The engine notices deleted batches by itself.
    pub fn note_garbage(&self, _range: (Key, Key)) {}

    pub async fn room(&self) {
        self.wait_for_capacity().await;
    }
}

#[doc(hidden)]
impl Reserve {
    pub fn look(&self, space: Space, queued_bytes: u64) -> Option<ReserveChange> {
        self.note_free_space(space, queued_bytes)
    }

    pub async fn look_due(&self) {
        self.check_due().await;
    }
}
