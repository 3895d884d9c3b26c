//! Passes jobs from the archive topic to the hosted logs that are waiting for them, and frees the jobs afterwards.

use std::sync::Arc;

use crate::archived_jobs::{ArchivedJobs, LoadedJobs};
use crate::registry::Partitions;
use ottla_base::ids::TopicId;
use ottla_metadata::Job;

impl ArchivedJobs {
    pub fn of(partitions: &Partitions) -> &ArchivedJobs {
        &partitions.replication().archive
    }

    /// Passes a topic's archived erasure jobs that follow the job `after` to the topic's logs, in ascending order.
    pub fn provide(partitions: &Partitions, (topic, after): (TopicId, u32), jobs: Vec<Arc<Job>>) {
        let archive = ArchivedJobs::of(partitions);
        {
            let mut wanted = archive.wanted.lock();
            // In the meantime, a log that is further behind has requested jobs.
            if wanted.get(&topic) != Some(&after) {
                return;
            }
            wanted.remove(&topic);
            archive.loaded.lock().insert(topic, (after, jobs.clone()));
        }
        partitions.of_topic(topic).iter().for_each(|partition| partition.apply_archived_jobs(after, &jobs));
    }

    /// Frees the jobs that every log of their topic has completed. Returns false if some are still needed.
    pub fn free_unneeded(partitions: &Partitions) -> bool {
        let archive = ArchivedJobs::of(partitions);
        let newest = |(topic, (_, jobs)): (&TopicId, &LoadedJobs)| (*topic, jobs.last().map_or(0, |it| it.id));
        let loaded: Vec<(TopicId, u32)> = archive.loaded.lock().iter().map(newest).collect();
        for (topic, newest) in loaded {
            let hosted = partitions.of_topic(topic);
            if hosted.iter().filter_map(|it| it.rewritten()).all(|progress| progress.reached.order >= newest) {
                archive.loaded.lock().remove(&topic);
            }
        }
        archive.loaded.lock().is_empty()
    }
}
