//! `ottla verify --receipt`: checks whether any data that is still readable contains a record that a job erased.
//!
//! Invariants: nothing is written. Only the receipt determines which keys to look for; the metadata of the examined
//! data only adds other topic IDs with the same name. Data counts as permanently unreadable only if its key is known to
//! be destroyed. Anything else that cannot be read is a finding.

mod directories;
mod loose_batches;
mod tier;
mod topic_names;

use std::collections::BTreeSet;

use bytes::Bytes;

pub use directories::verify_directories;
use ottla_admin::jobs::{JobDetails, JobEndOffset, from_hex};
use ottla_base::ids::{KafkaUuid, LeaderEpoch, Offset, TopicId, TopicIdPartition, WallMillis};
use ottla_base::phrases::{counted, printable};
use ottla_records::{BatchHeader, Erasure, Erasures, RemovedRecords};
pub use tier::{prove_tier, tier_keeps_versions};
use topic_names::{TopicNames, TopicRelation};

/// What a receipt claims was erased.
pub struct ErasureClaim {
    cluster_id: String,
    topic: TopicId,
    topic_name: String,
    given_ms: WallMillis,
    /// By partition.
    erasures: Vec<Erasures>,
    /// The union of all partitions' erasures, for data whose partition is unknown.
    all_partitions: Erasures,
    /// The erased keys at any offset, for other topics with the same name.
    unbounded: Erasures,
    destroyed_keys: Vec<u64>,
}

/// What was found in data directories, or in the tier.
#[derive(Default, Debug)]
pub struct Proof {
    /// The number of logs searched (including those of other topic IDs with the same name), or of objects searched.
    pub places: u64,
    /// The number of the topic's batches that were read.
    pub opened: u64,
    /// The number of batches or runs whose key was destroyed.
    pub closed: u64,
    /// Findings that contradict the receipt.
    pub findings: Vec<String>,
}

impl ErasureClaim {
    /// The error explains why the receipt's job cannot be verified.
    pub fn new(cluster_id: &str, job: &JobDetails) -> Result<ErasureClaim, String> {
        if job.keys == 0 {
            return Err(format!("job {} has no record keys to erase, so there is no erasure to verify", job.id));
        }
        if job.hashes.is_empty() {
            return Err(
                "the erasure receipt omits the hashes of the erased keys. Download the receipt again as a user who has \
                 Delete permission on the topic"
                    .into(),
            );
        }
        let read = || {
            let mut hashes: Vec<u128> = job.hashes.iter().map(|hash| from_hex(hash)).collect::<Option<_>>()?;
            hashes.sort_unstable();
            let is_whole = hashes.len() == job.keys && job.ends.iter().zip(0..).all(|(it, at)| it.partition == at);
            let end = job.ends.iter().map(|it| it.end).max()?;
            let epoch = job.ends.iter().map(|it| it.epoch).max()?;
            let all_partitions =
                Erasure { order: job.id, salt: from_hex(&job.salt)?, hashes: hashes.into(), end, epoch };
            let up_to = |&JobEndOffset { end, epoch, .. }| {
                Erasures::from_iter([Erasure { end, epoch, ..all_partitions.clone() }])
            };
            let work = job.nodes.iter().map(|(_, work)| work).chain(&job.tier);
            Some(ErasureClaim {
                cluster_id: cluster_id.to_owned(),
                topic: KafkaUuid::parse(&job.topic_id).filter(|_| is_whole)?,
                topic_name: job.topic.clone(),
                given_ms: job.given_ms,
                erasures: job.ends.iter().map(up_to).collect(),
                all_partitions: Erasures::from_iter([all_partitions.clone()]),
                unbounded: Erasures::from_iter([Erasure {
                    end: Offset::MAX,
                    epoch: LeaderEpoch::MAX,
                    ..all_partitions.clone()
                }]),
                destroyed_keys: work.flat_map(|work| work.keys_destroyed.iter().copied()).collect(),
            })
        };
        read().ok_or_else(|| {
            "the erasure receipt is corrupt: a required field (topic, salt, hashes or end offsets) is missing or \
             invalid"
                .into()
        })
    }

    /// What the job removes from a partition.
    pub(crate) fn erasures_of(&self, id: TopicIdPartition) -> Option<&Erasures> {
        self.erasures.get(usize::try_from(id.partition).ok().filter(|_| id.topic == self.topic)?)
    }

    fn names(&self) -> TopicNames<'_> {
        TopicNames::new(self.topic, &self.topic_name)
    }

    /// How many erased records a plain batch of a partition holds.
    fn count_in(&self, relation: TopicRelation, id: TopicIdPartition, batch: &Bytes) -> Result<u64, String> {
        match relation {
            TopicRelation::Same => self.erasures_of(id).map_or(Ok(0), |erasures| count(erasures, batch)),
            TopicRelation::Earlier | TopicRelation::Unnamed => count(&self.unbounded, batch),
            TopicRelation::Later if self.predates_job(batch) => count(&self.unbounded, batch),
            TopicRelation::Later | TopicRelation::Unrelated => Ok(0),
        }
    }

    /// True if a batch begins before the job did. A restore keeps timestamps.
    fn predates_job(&self, batch: &Bytes) -> bool {
        BatchHeader::parse(batch).map_or(true, |it| it.base_timestamp.min(it.max_timestamp) <= self.given_ms)
    }

    /// Returns the outcome of a search. `unnamed` are the topics without a known name that contain erased keys. A
    /// finding takes precedence over them.
    fn conclude(&self, proof: Proof, unnamed: &BTreeSet<TopicId>, remedy: &str) -> Result<Proof, String> {
        match unnamed.first().filter(|_| proof.findings.is_empty()) {
            None => Ok(proof),
            Some(id) => Err(format!(
                "NOT PROVED: topic ID {id} contains records whose keys match the erased keys. Its name is unknown, so \
                 it could be a deleted topic that had the same name as the erased topic, {}. {remedy}",
                printable(&self.topic_name)
            )),
        }
    }
}

impl Proof {
    /// Adds a finding if this place contains any erased `records`.
    fn note(&mut self, place: impl std::fmt::Display, records: u64) {
        if records > 0 {
            self.findings.push(format!("{place}: {} still readable", counted(records, "erased record")));
        }
    }
}

fn count(erasures: &Erasures, batch: &Bytes) -> Result<u64, String> {
    let mut removed = RemovedRecords::new();
    erasures.filter(batch, &mut removed).map_err(|error| error.to_string())?;
    Ok(removed.values().sum())
}
