//! The delay state of a partition of a delay topic: its settings, and the records that retention must keep.
//!
//! Invariant: retention deletes no record until delivery on the leader has released it. Followers release nothing, and
//! follow the leader's log start offset.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use super::Partition;
use ottla_base::ids::Offset;
use ottla_config::queues::DelaySettings;

pub(super) struct DelayHold {
    settings: Arc<DelaySettings>,
    /// No record before this offset is waiting for delivery.
    released_to: AtomicI64,
}

/// The delay settings of the partition's topic, if it is a delay topic.
pub fn delay_of(partition: &Partition) -> Option<Arc<DelaySettings>> {
    partition.delay.load().as_ref().map(|hold| Arc::clone(&hold.settings))
}

/// Lets retention delete the records before `offset`, which have been delivered.
pub fn release_delivered(partition: &Partition, offset: Offset) {
    partition.delay.load().iter().for_each(|hold| hold.released_to.store(offset, Ordering::Relaxed));
}

impl Partition {
    /// Sets the delay settings, and holds all records again until delivery releases them.
    pub(crate) fn configure_delay(&self, settings: Option<&Arc<DelaySettings>>) {
        self.delay.store(settings.map(|it| Arc::new(DelayHold { settings: Arc::clone(it), released_to: 0.into() })));
    }

    /// Retention must keep the records from this offset on.
    pub(super) fn held_from(&self) -> Offset {
        match &*self.delay.load() {
            Some(hold) if self.leader_epoch().is_some() => hold.released_to.load(Ordering::Relaxed),
            Some(_) => 0,
            None => Offset::MAX,
        }
    }
}
