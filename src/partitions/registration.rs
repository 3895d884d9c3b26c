//! The broker's last registration, as stored in the data directories. At startup, it shows whether acknowledged records
//! may be missing.
//!
//! Invariant: a registration is trusted only if every data directory stores the same one.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures_util::future::join_all;

use super::log_dirs::{LogDirs, OfflineLogDir, absolute};
use ottla_base::env::Env;
use ottla_base::ids::KafkaUuid;
use ottla_storage::dirs::{DataDir, LastRegistration, Siblings};
use ottla_storage::engine::StorageFailure;

/// The last registration that one data directory stores.
pub struct DirRegistration {
    pub id: KafkaUuid,
    pub path: PathBuf,
    /// `None` if the directory stores none, or was restored from a backup.
    pub epoch: Option<i64>,
    pub siblings: Option<Siblings>,
}

impl LogDirs {
    /// The registration that every data directory stores; `None` if they differ, one directory is lost, or none stores
    /// any. Everything that was acknowledged under it is still there. Blocking.
    pub fn last_registration(&self) -> Option<LastRegistration> {
        if !self.lost.is_empty() {
            return None;
        }
        let mut registrations = self.open.iter().map(|directory| directory.last_registration().ok().flatten());
        let first = registrations.next()??;
        if first.begun.is_some() {
            self.has_pending_registration.store(true, Ordering::Relaxed);
        }
        registrations.all(|registration| registration == Some(first)).then_some(first)
    }

    /// Identifies the lock of the first data directory: see [`DataDir::lock_id`].
    pub fn lock_id(&self) -> Option<u64> {
        self.open.first()?.lock_id()
    }

    /// The registration that each data directory stores. Blocking.
    pub fn registrations(&self) -> Vec<DirRegistration> {
        let registration = |directory: &Arc<DataDir>| DirRegistration {
            id: directory.id,
            path: absolute(&directory.path),
            epoch: directory.last_registration().ok().flatten().map(|registration| registration.epoch),
            siblings: directory.siblings().ok().flatten(),
        };
        self.open.iter().map(registration).collect()
    }

    /// The ids of data directories that were lost before startup; `None` if any of the ids is unknown.
    pub fn lost_ids(&self) -> Option<Vec<KafkaUuid>> {
        let id = |lost: &OfflineLogDir| Some(lost.lock.as_ref()?.identity.as_ref()?.directory_id);
        self.lost.iter().map(id).collect()
    }

    /// Stores a pending registration in every data directory, before the broker registers. If one directory is full,
    /// none stores it, because startup would have to wait for space.
    pub async fn put_pending_registration(&self, registration: LastRegistration) {
        if !self.full().is_empty() {
            return;
        }
        self.has_pending_registration.store(true, Ordering::Relaxed);
        join_all(self.open.iter().map(|directory| async move {
            report(directory, directory.put_registration(registration).await);
        }))
        .await;
    }

    /// Stores the broker epoch in every data directory. The write precedes everything that is acknowledged in that
    /// epoch. If the directories hold a pending registration, this returns only once it is overwritten.
    pub async fn note_broker_epoch(self: &Arc<Self>, env: &Env, epoch: i64) {
        let note = |directory: Arc<DataDir>| {
            env.spawn(async move { report(&directory, directory.note_broker_epoch(epoch).await) })
        };
        let notes = join_all(self.open.iter().cloned().map(note));
        let log_dirs = self.clone();
        let all_noted = env.spawn(async move {
            notes.await;
            if epoch >= 0 && log_dirs.offline().0 == 0 {
                log_dirs.note_siblings(epoch);
            }
        });
        if self.has_pending_registration.load(Ordering::Relaxed) {
            // A panic of the task is logged where it happens.
            drop(all_noted.await);
        }
    }

    /// Stores the list of the broker's directories in each of them, now that all have stored `epoch`.
    fn note_siblings(&self, epoch: i64) {
        let directories = self.open.iter().map(|directory| (directory.id, absolute(&directory.path))).collect();
        let siblings = Siblings { epoch, directories };
        for directory in &self.open {
            report(directory, directory.note_siblings(&siblings));
        }
    }
}

/// Logs a failed write. Without that write, the next startup does not trust this run. The engine has logged the reason.
fn report(directory: &DataDir, outcome: Result<(), StorageFailure>) {
    if let Err(failure) = outcome {
        tracing::warn!(
            path = %directory.path.display(), %failure,
            "cannot save the broker epoch to disk, so the next startup may assume an unclean shutdown"
        );
    }
}
