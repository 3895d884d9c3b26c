//! Adapters that are compiled into `ottla-partitions`.

#![allow(deprecated)]

use std::ops::Deref;
use std::path::Path;

use tokio::sync::Notify;

use crate::{DirRegistration, LogDirs, Partitions, ReplicationContext};
use ottla_base::ids::KafkaUuid;
use ottla_storage::dirs::LastRegistration;

/// The removed field of [`ReplicationContext`].
#[deprecated(note = "the storage engine reclaims the space of deleted logs without a notification")]
pub struct ReplicationContextFields {
    /// The broker neither waits for this nor notifies it.
    pub log_deleted: Notify,
}

impl Deref for ReplicationContext {
    type Target = ReplicationContextFields;

    fn deref(&self) -> &ReplicationContextFields {
        static FIELDS: ReplicationContextFields = ReplicationContextFields { log_deleted: Notify::const_new() };
        &FIELDS
    }
}

impl LogDirs {
    #[deprecated(note = "use `last_registration`")]
    pub fn remembered_life(&self) -> Option<LastRegistration> {
        self.last_registration()
    }

    #[deprecated(note = "use `registrations`")]
    pub fn lives(&self) -> Vec<DirRegistration> {
        self.registrations()
    }

    #[deprecated(note = "use `put_pending_registration`")]
    pub async fn begin_life(&self, registration: LastRegistration) {
        self.put_pending_registration(registration).await;
    }
}

impl Partitions {
    #[deprecated(note = "use `log_dirs().paths()`")]
    pub fn directories(&self) -> impl Iterator<Item = (KafkaUuid, &Path)> {
        self.log_dirs().paths()
    }

    #[deprecated(note = "use `log_dirs().offline()`")]
    pub fn offline_directories(&self) -> (usize, usize) {
        self.log_dirs().offline()
    }

    #[deprecated(note = "use `log_dirs().failed()`")]
    pub fn failed_directories(&self) -> Vec<KafkaUuid> {
        self.log_dirs().failed()
    }

    #[deprecated(note = "use `log_dirs().full()`")]
    pub fn full_directories(&self) -> Vec<&Path> {
        self.log_dirs().full()
    }
}
