//! Removes completed jobs from the image once a broker has stored them in the archive topic (decision 31).
//!
//! Invariant: the state derived from jobs does not change: the newest job id, and each topic's key generation and
//! newest erasure. Pure.

use crate::controller::round::{ControllerRequest, Round};
use crate::mirror_notes::MirroredTopic;
use ottla_base::error::ApiError;
use ottla_image::jobs::{JobState, is_summary};
use ottla_image::{ClusterImage, ClusterRecord, MetadataRecord, ResourceKind};

/// The controller note that holds the id up to which all jobs are archived.
const NOTE: (&str, &str) = ("orders", "archived");
/// The controller note that holds the ids of the jobs that mirrors have repeated from their source.
const REPEATED: &str = "mirror.orders";

/// Reports that the archive topic contains all jobs up to this id.
pub struct ArchiveJobs(pub u32);

/// The id up to which the archive topic has all jobs; 0 if there is no archive.
pub fn archived_up_to(image: &ClusterImage) -> u32 {
    image.settings.of(ResourceKind::Broker, NOTE.0).get(NOTE.1).and_then(|id| id.parse().ok()).unwrap_or(0)
}

impl ControllerRequest for ArchiveJobs {
    type Answer = Result<(), ApiError>;

    fn decide(self, round: &mut Round) -> Self::Answer {
        let image = round.image();
        let up_to = archived_up_to(image).max(self.0);
        let stored = image.orders.iter().take_while(|it| it.order.id <= up_to && it.completed_ms.is_some());
        let mut records = Vec::new();
        for (id, record) in stored.filter_map(|state| Some((state.order.id, archived(image, state, up_to)?))) {
            records.push(record);
            records.extend(is_repeated(image, id).then(|| repeated_job_record(id, false).into()));
        }
        let name = NOTE.0.to_owned();
        let key = NOTE.1.to_owned();
        let value = Some(up_to.to_string());
        records.push(MetadataRecord::Config { kind: ResourceKind::Broker, name, key, value }.into());
        round.accept_any(records);
        Ok(())
    }
}

/// Returns the record that marks a job as repeating a job of a mirror's source, or that clears the mark.
pub(super) fn repeated_job_record(id: u32, is_noted: bool) -> MetadataRecord {
    let name = REPEATED.to_owned();
    let key = id.to_string();
    let value = is_noted.then(String::new);
    MetadataRecord::Config { kind: ResourceKind::Broker, name, key, value }
}

fn is_repeated(image: &ClusterImage, id: u32) -> bool {
    image.settings.of(ResourceKind::Broker, REPEATED).contains_key(&id.to_string())
}

fn archived(image: &ClusterImage, state: &JobState, up_to: u32) -> Option<ClusterRecord> {
    let job = &state.order;
    let topic = image.topics.by_id(state.order.topic);
    // A mirror's source still has the records unless the job originated there, and so does a tier that could not be
    // reached.
    let is_mirror = topic.and_then(|topic| MirroredTopic::of(image, topic)).is_some_and(|it| it.is_closed());
    let is_mirror = is_mirror && !is_repeated(image, job.id) && !is_summary(job);
    let is_in_tier = state.tier.as_ref().is_some_and(|it| it.is_given_up) && image.tier.has_runs(job.topic);
    // A later job that stays in the image does not let a log detect that it has missed this one.
    let newest = image.orders.of_topic(job.topic).rfind(|it| it.order.kind == job.kind && it.order.id <= up_to);
    let is_needed = (topic.is_some() || job.topic.is_zero()) && newest.is_some_and(|it| it.order.id == job.id);
    let keeps_summary = is_needed || job.id == image.orders.latest();
    let is_unchanged = keeps_summary && (!job.kind.erases() || is_summary(job));
    (!is_mirror && !is_in_tier && !is_unchanged).then_some(ClusterRecord::JobArchived { id: job.id, keeps_summary })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::controller::rules::ControllerRules;
    use ottla_base::ids::KafkaUuid;
    use ottla_image::jobs::{Job, JobChange, JobKind, newest_archived};

    #[test]
    fn a_mirror_keeps_only_the_jobs_that_its_source_lacks() {
        let topic = KafkaUuid(7);
        let kind = JobKind::Erase;
        let note = MirroredTopic::record("t", Some(&MirroredTopic { id: 7, ..MirroredTopic::default() }));
        let mut records = vec![MetadataRecord::Topic { id: topic, name: "t".into() }, note];
        for id in 1..=3 {
            let topic_name = "t".into();
            let hashes = [5].into();
            let ends = vec![(9, 0)];
            let brokers = Vec::new();
            let job = Job { id, kind, given_ms: 0, salt: id.into(), topic, topic_name, hashes, ends, brokers };
            let changes = [JobChange::Given(Arc::new(job)), JobChange::Completed { id, at_ms: 1 }];
            records.extend(changes.map(MetadataRecord::Order).into_iter().chain([repeated_job_record(id, id > 1)]));
        }
        let round = &mut Round::new(ClusterImage::default().replay(&records), ControllerRules::plain());
        ArchiveJobs(3).decide(round).unwrap();
        let kept = round.image().orders.iter().map(|it| (it.order.id, it.order.hashes.len()));
        assert_eq!(kept.collect::<Vec<_>>(), [(1, 1), (3, 0)]);
        assert!(round.image().settings.of(ResourceKind::Broker, REPEATED).is_empty());
    }

    #[test]
    fn a_summary_stays_also_while_a_later_job_is_open() {
        let topic = KafkaUuid(7);
        let kind = JobKind::Erase;
        let mut records = vec![MetadataRecord::Topic { id: topic, name: "t".into() }];
        for id in 1..=3 {
            let topic_name = "t".into();
            let hashes = [5].into();
            let ends = vec![(9, 0)];
            let brokers = Vec::new();
            let job = Job { id, kind, given_ms: 0, salt: id.into(), topic, topic_name, hashes, ends, brokers };
            records.push(MetadataRecord::Order(JobChange::Given(Arc::new(job))));
            records.extend((id < 3).then_some(MetadataRecord::Order(JobChange::Completed { id, at_ms: 1 })));
        }
        let round = &mut Round::new(ClusterImage::default().replay(&records), ControllerRules::plain());
        ArchiveJobs(2).decide(round).unwrap();
        let jobs = &round.image().orders;
        assert_eq!(jobs.iter().map(|it| (it.order.id, it.order.hashes.len())).collect::<Vec<_>>(), [(2, 0), (3, 1)]);
        assert_eq!((newest_archived(jobs, topic), archived_up_to(round.image())), (2, 2));
    }
}
