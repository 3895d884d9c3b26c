//! Jobs from the archive topic, for logs that were unavailable or were restored while those jobs ran (decision 31).

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;

use ottla_base::ids::TopicId;
use ottla_metadata::Job;

/// A job ID, and all archived erasure jobs of a topic that follow it.
pub(crate) type LoadedJobs = (u32, Vec<Arc<Job>>);

/// What the logs of this broker need from the archive.
#[derive(Default)]
pub struct ArchivedJobs {
    /// For each topic, the newest job that all of its logs have completed.
    pub(crate) wanted: Mutex<BTreeMap<TopicId, u32>>,
    requested: Notify,
    pub(crate) loaded: Mutex<BTreeMap<TopicId, LoadedJobs>>,
}

impl ArchivedJobs {
    /// The topics whose logs are waiting for jobs, each with the job ID after which all jobs are needed.
    pub fn wanted(&self) -> BTreeMap<TopicId, u32> {
        self.wanted.lock().clone()
    }

    /// Resolves when a log has started waiting for jobs.
    pub async fn asked(&self) {
        self.requested.notified().await;
    }

    pub(crate) fn request(&self, topic: TopicId, after: u32) {
        let loaded_after = self.loaded.lock().get(&topic).map_or(after, |(loaded_after, _)| *loaded_after);
        let mut wanted = self.wanted.lock();
        let least = wanted.entry(topic).or_insert(after);
        *least = after.min(loaded_after).min(*least);
        self.requested.notify_one();
    }

    /// The loaded jobs of a topic. Empty unless they include every job after the job `reached`.
    pub(crate) fn loaded(&self, topic: TopicId, reached: u32) -> Vec<Arc<Job>> {
        let loaded = self.loaded.lock();
        loaded.get(&topic).filter(|(after, _)| *after <= reached).map(|(_, jobs)| jobs.clone()).unwrap_or_default()
    }
}
