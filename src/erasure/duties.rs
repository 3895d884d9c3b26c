//! The steps that follow the log rewrite passes: purging, updating the key ring, and reporting to the controller.
//!
//! Invariant: a job that erases records or retires keys is not reported while a data directory is offline, or holds a
//! log of the job's topic that no partition uses, because the records may still be there.

use std::collections::{BTreeMap, BTreeSet};

use tokio::time::Instant;

use crate::FAILURE_BACKOFF;
use crate::passes::ErasurePasses;
use ottla_base::env::{Env, SupervisedProgress};
use ottla_base::ids::{KafkaUuid, TopicId};
use ottla_config::Config;
use ottla_encryption::KeyError;
use ottla_metadata::maintenance_broker;
use ottla_metadata::{ClusterImage, DELETED_MAX, Job, JobKind, JobState, JobWork, Metadata, awaited_by, previous_ids};
use ottla_partitions::{DiskMaintenance, Partitions};

pub(crate) struct ErasureTasks {
    env: Env,
    metadata: Metadata,
    is_broker: bool,
    has_tier: bool,
    partitions: Partitions,
    /// The id of the newest job that has been examined.
    seen: u32,
    /// The jobs that this node must still run and, in `done`, those that it has completed but not yet reported.
    owed: BTreeSet<u32>,
    done: BTreeMap<u32, JobWork>,
    /// A job for which this broker must still report that tiered storage is no longer configured.
    given_up: Option<u32>,
    /// After a failure, when to try again.
    retry_at: Instant,
    progress: SupervisedProgress,
}

impl ErasureTasks {
    pub(crate) fn new(env: &Env, metadata: Metadata, config: &Config, partitions: &Partitions) -> ErasureTasks {
        let is_broker = config.has_role("broker");
        let has_tier = config.has_tier();
        let partitions = partitions.clone();
        let retry_at = env.now();
        let (owed, done) = Default::default();
        ErasureTasks {
            env: env.clone(),
            metadata,
            is_broker,
            has_tier,
            partitions,
            seen: 0,
            owed,
            done,
            given_up: None,
            retry_at,
            progress: SupervisedProgress::new(env, "an erasure or key rotation job"),
        }
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.owed.is_empty() && self.done.is_empty() && self.given_up.is_none()
    }

    /// Does all the work that the completed passes allow. `image` must already be in effect on this node.
    pub(crate) async fn run_pending(&mut self, image: &ClusterImage, passes: &mut ErasurePasses) {
        let new = image.orders.iter().rev().take_while(|state| state.order.id > self.seen);
        let owed: Vec<u32> = new.filter(|state| self.must_report(state)).map(|state| state.order.id).collect();
        self.owed.extend(owed);
        self.seen = image.orders.latest();
        if self.env.now() >= self.retry_at {
            match self.carry_out(image, passes).await {
                Err(why) if !DiskMaintenance(&self.partitions).is_closed() => {
                    tracing::error!(why, "cannot complete an erasure or key rotation job, retrying");
                    self.progress.fail(why);
                    self.retry_at = self.env.now() + FAILURE_BACKOFF;
                }
                _ => self.progress.finish(),
            }
        }
        self.report(image).await;
        self.abandon_tier(image).await;
    }

    /// True if this node must still run and report the job. A broker that had left the cluster also reports jobs that
    /// completed without it. A controller has only a key ring.
    fn must_report(&self, state: &JobState) -> bool {
        let node = self.partitions.node();
        let is_concerned = match self.is_broker {
            true => state.completed_ms.is_none() || state.order.brokers.contains(&node),
            false => state.order.kind == JobKind::RotateRoot,
        };
        is_concerned && !state.nodes.contains_key(&node)
    }

    async fn carry_out(&mut self, image: &ClusterImage, passes: &mut ErasurePasses) -> Result<(), String> {
        let owed = self.owed.iter().filter_map(|id| image.orders.by_id(*id)).map(|state| &*state.order);
        let mut ready: Vec<(&Job, JobWork)> = owed.filter_map(|job| Some((job, self.work_in_logs(job)?))).collect();
        let removes = |job: &Job| !matches!(job.kind, JobKind::Rotate | JobKind::RotateRoot);
        let mut topics = passes.finished();
        for (job, _) in ready.iter().filter(|(job, _)| removes(job)) {
            topics.extend(previous_ids(&image.topics, &job.topic_name, job.topic).into_iter().chain([job.topic]));
        }
        // A failed job does not block other jobs.
        let mut outcome = if topics.is_empty() { Ok(()) } else { self.purge(image, &topics).await };
        match outcome {
            Ok(()) => passes.note_purged(&topics),
            Err(_) => ready.retain(|(job, _)| !removes(job)),
        }
        for (job, work) in ready {
            match self.change_keys(image, job).await {
                Ok(keys_destroyed) => {
                    let root = self.partitions.key_ring().map(|ring| ring.note().root).unwrap_or_default();
                    self.owed.remove(&job.id);
                    self.done.insert(job.id, JobWork { keys_destroyed, root, ..work });
                }
                Err(error) => outcome = Err(format!("job {}: {error}", job.id)),
            }
        }
        let (stuck, _) = self.partitions.log_dirs().offline();
        if stuck > 0 && !self.owed.is_empty() {
            return Err(
                "a data directory is offline: bring it back online, or remove it from log.dirs and wipe it".into()
            );
        }
        outcome
    }

    /// The work that this node's logs have done for a job; `None` unless all of them have finished.
    fn work_in_logs(&self, job: &Job) -> Option<JobWork> {
        let log_dirs = self.partitions.log_dirs();
        let mut work = JobWork::default();
        let has_unreached = || log_dirs.offline().0 > 0 || log_dirs.has_unclaimed(job.topic);
        match job.kind {
            // The reconciler has already given the logs their keys.
            JobKind::Rotate | JobKind::RotateRoot => return Some(work),
            _ if has_unreached() => return None,
            _ => {}
        }
        for partition in self.partitions.of_topic(job.topic) {
            let progress = partition.rewritten().filter(|progress| progress.reached.order >= job.id)?;
            work.records_removed += progress.removed.get(&job.id).copied().unwrap_or(0);
            work.places += 1;
        }
        Some(work)
    }

    async fn purge(&self, image: &ClusterImage, topics: &BTreeSet<TopicId>) -> Result<(), String> {
        self.partitions.log_dirs().purge(topics).await?;
        for topic in topics.iter().filter_map(|id| image.topics.by_id(*id)) {
            let hosted = self.partitions.of_topic(topic.id);
            let is_whole = || hosted.iter().all(|it| it.rewritten().is_some_and(|it| it.is_wholly_encrypted));
            let was_whole = is_whole();
            hosted.iter().for_each(|partition| partition.note_purged());
            if !was_whole && is_whole() {
                tracing::info!(topic = %topic.name, "the topic is fully encrypted on this node");
            }
        }
        Ok(())
    }

    /// Applies a job to the key ring. Returns the ids of the destroyed keys.
    async fn change_keys(&self, image: &ClusterImage, job: &Job) -> Result<Vec<u64>, KeyError> {
        let Some(ring) = self.partitions.key_ring().cloned() else { return Ok(Vec::new()) };
        let retired = match job.kind {
            JobKind::Erase | JobKind::Rotate => return Ok(Vec::new()),
            JobKind::RotateRoot => {
                let rewrap = move || ring.root().reload().and_then(|()| ring.rewrap());
                return self.env.blocking(rewrap).await.map(|()| Vec::new());
            }
            JobKind::EraseAndRetire | JobKind::Retire => {
                // The operator specifies a topic by name, and older backups may hold that name under other topic ids.
                let earlier = previous_ids(&image.topics, &job.topic_name, job.topic);
                earlier.into_iter().map(|topic| (topic, u32::MAX)).chain([(job.topic, job.id)]).collect()
            }
            JobKind::RetireDeleted => {
                // The image is read second, so that it includes every topic that has just received a key.
                let with_keys = ring.topics();
                let image = self.metadata.image();
                let is_listed = |KafkaUuid(id)| job.hashes.binary_search(&id).is_ok();
                // If the oldest deletion that the image still lists precedes the job, so does every deletion that it no
                // longer lists.
                let covers_forgotten =
                    job.hashes.len() >= DELETED_MAX && image.topics.deletions().next().is_some_and(is_listed);
                let is_forgotten = |topic| {
                    image.topics.by_id(topic).is_none()
                        && !image.topics.was_deleted(topic)
                        && !self.partitions.log_dirs().has_unclaimed(topic)
                };
                let is_deleted = |topic: &TopicId| is_listed(*topic) || (covers_forgotten && is_forgotten(*topic));
                with_keys.into_iter().filter(is_deleted).map(|topic| (topic, u32::MAX)).collect()
            }
        };
        self.env.blocking(move || ring.retire_all(&retired)).await
    }

    /// The manifest remains after `ottla.tier.url` is unset. The broker that would be the tier maintainer then reports
    /// that no broker maintains the tier.
    async fn abandon_tier(&mut self, image: &ClusterImage) {
        let maintainer = || maintenance_broker(&image.brokers);
        let is_due =
            !self.has_tier && ottla_metadata::has_bucket(image) && maintainer() == Some(self.partitions.node());
        self.given_up = image.orders.open_in_tier().next().filter(|_| is_due).map(|state| state.order.id);
        let Some(job) = self.given_up else { return };
        let work = JobWork { is_given_up: true, ..JobWork::default() };
        if let Err(error) = self.metadata.report_order_of_tier(job, work).await {
            tracing::debug!(order = job, ?error, "cannot report job progress to the controller, retrying");
        }
    }

    async fn report(&mut self, image: &ClusterImage) {
        // A report also completes a job that was waiting for a broker that has since left the cluster.
        let is_overdue = |state: &&JobState| {
            state.nodes.contains_key(&self.partitions.node()) && awaited_by(state, image) == (Vec::new(), false)
        };
        for state in image.orders.open().filter(is_overdue) {
            self.done.entry(state.order.id).or_default();
        }
        while let Some((&job, work)) = self.done.first_key_value() {
            if let Err(error) = self.metadata.report_order(job, work.clone()).await {
                tracing::debug!(order = job, ?error, "cannot report job progress to the controller, retrying");
                return;
            }
            if work.places > 0 || !work.root.is_empty() {
                let records_removed = work.records_removed;
                let keys_destroyed = work.keys_destroyed.len();
                tracing::info!(
                    order = job,
                    records_removed,
                    keys_destroyed,
                    "erasure or encryption job completed on this node"
                );
            }
            self.done.remove(&job);
        }
    }
}
