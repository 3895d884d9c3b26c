//! Reconstructs an erasure job from the details stored in the archive of completed jobs. Pure.

use ottla_admin::jobs::{JobAction, JobDetails, from_hex};
use ottla_base::ids::KafkaUuid;
use ottla_image::jobs::{Job, JobKind};

/// Returns the job stored in an archive record, if it is an erasure job and can be parsed.
pub fn erasure_in_record(value: &[u8]) -> Option<Job> {
    erasure_of(&serde_json::from_slice(value).ok()?)
}

/// Returns the job that `facts` describes, if it is an erasure job.
pub fn erasure_of(facts: &JobDetails) -> Option<Job> {
    let kind = match facts.action {
        JobAction::Erase => JobKind::Erase,
        JobAction::EraseAndRetire => JobKind::EraseAndRetire,
        _ => return None,
    };
    let hashes: Vec<u128> = facts.hashes.iter().map(|hash| from_hex(hash)).collect::<Option<_>>()?;
    Some(Job {
        id: facts.id,
        kind,
        given_ms: facts.given_ms,
        salt: from_hex(&facts.salt).filter(|_| hashes.is_sorted())?,
        topic: KafkaUuid::parse(&facts.topic_id)?,
        topic_name: facts.topic.clone(),
        hashes: hashes.into(),
        ends: facts.ends.iter().map(|it| (it.end, it.epoch)).collect(),
        brokers: Vec::new(),
    })
}
