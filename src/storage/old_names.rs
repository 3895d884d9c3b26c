//! Earlier names of public methods, kept for users of the library.

use super::dirs::{DataDir, LastRegistration};
use super::engine::{Engine, StorageFailure};
use super::reserve::{Reserve, ReserveChange, Space};

#[doc(hidden)]
impl DataDir {
    pub fn broker_life(&self) -> Result<Option<LastRegistration>, StorageFailure> {
        self.last_registration()
    }

    pub async fn put_broker_life(&self, registration: LastRegistration) -> Result<(), StorageFailure> {
        self.put_registration(registration).await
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
