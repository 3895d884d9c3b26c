//! Erasure and key rotation jobs, and each node's progress on them (decision 31).
//!
//! Invariants: IDs increase from 1, with gaps after a recovery. A job holds hashes of record keys, never the keys.
//! Reports and completion are never reverted. A replica may return at any time, so a completed job is removed from the
//! image only by moving it to the archive topic, and the newest job of each topic and kind remains as a *summary*
//! without hashes. Pure.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};

use crate::fields::{FieldReader, FieldWriter, MalformedMetadata};
use ottla_base::ids::{
    BrokerId, KafkaUuid, LeaderEpoch, Offset, PartitionIndex, TopicId, TopicIdPartition, WallMillis,
};
use ottla_records::{Erasure, Erasures};

/// The operation that a job performs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum JobKind {
    /// Remove the records with certain keys from the topic.
    Erase,
    /// `Erase`, followed by `Retire`.
    EraseAndRetire,
    /// New data of the topic gets a new key.
    Rotate,
    /// All data of the topic gets a new key, and the old keys are destroyed.
    Retire,
    /// Reread the root key source, and rewrap all keys under the first key that it returns. This job has no topic.
    RotateRoot,
    /// Destroy the keys of the topics that were deleted before the job started. This job has no topic.
    RetireDeleted,
}

/// In the order of their codes.
const KINDS: [JobKind; 6] = [
    JobKind::Erase,
    JobKind::EraseAndRetire,
    JobKind::Rotate,
    JobKind::Retire,
    JobKind::RotateRoot,
    JobKind::RetireDeleted,
];

impl JobKind {
    pub fn erases(self) -> bool {
        matches!(self, JobKind::Erase | JobKind::EraseAndRetire)
    }

    /// True if the older keys of its topic are destroyed.
    pub fn retires(self) -> bool {
        matches!(self, JobKind::EraseAndRetire | JobKind::Retire)
    }
}

/// The definition of a job, fixed when it starts.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Job {
    pub id: u32,
    pub kind: JobKind,
    pub given_ms: WallMillis,
    /// A random value that salts the hashes, and distinguishes a retried request from a new one.
    pub salt: u128,
    /// Zero if the job has no topic.
    pub topic: TopicId,
    pub topic_name: String,
    /// The hashes of the record keys to erase, in ascending order. For `RetireDeleted`, the topic IDs instead.
    pub hashes: Arc<[u128]>,
    /// For an erasure, the log end offset and the leader epoch of each partition when the job started.
    pub ends: Vec<(Offset, LeaderEpoch)>,
    /// The brokers that were registered when the job started.
    pub brokers: Vec<BrokerId>,
}

/// The report of a node, or of the tier, that has completed all of its work for a job.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct JobReport {
    pub at_ms: WallMillis,
    pub records_removed: u64,
    /// The number of logs that a node processed, or of packs that were rewritten in the tier.
    pub places: u64,
    /// The ids of the keys that were destroyed.
    pub keys_destroyed: Vec<u64>,
    /// For the tier only: `ottla.tier.url` is no longer set, so nothing was done there.
    pub is_given_up: bool,
    /// The fingerprint of the current root key; empty without one.
    pub root: String,
}

/// A job and its progress.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct JobState {
    pub order: Arc<Job>,
    pub nodes: BTreeMap<BrokerId, JobReport>,
    pub tier: Option<JobReport>,
    /// When all registered brokers had reported, and the tier if it is used.
    pub completed_ms: Option<WallMillis>,
}

/// The body of the metadata record for jobs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum JobChange {
    Given(Arc<Job>),
    /// Without a node, it is the report of the tier.
    Reported {
        id: u32,
        node: Option<BrokerId>,
        report: JobReport,
    },
    Completed {
        id: u32,
        at_ms: WallMillis,
    },
}

/// The jobs that are not archived, and the summaries.
#[derive(Clone, PartialEq, Default, Debug)]
pub struct Jobs {
    by_id: OrdMap<u32, Arc<JobState>>,
    by_topic: OrdMap<TopicId, Arc<Vec<u32>>>,
    open: OrdSet<u32>,
}

impl Jobs {
    /// The id of the newest job; 0 before the first.
    pub fn latest(&self) -> u32 {
        self.by_id.get_max().map_or(0, |(id, _)| *id)
    }

    pub fn by_id(&self, id: u32) -> Option<&JobState> {
        self.by_id.get(&id).map(|state| &**state)
    }

    /// Iterates over the jobs oldest first, as do all other iterators of this type.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &JobState> {
        self.by_id.values().map(|state| &**state)
    }

    /// The jobs with an id above this one.
    pub fn after(&self, id: u32) -> impl Iterator<Item = &JobState> {
        self.by_id.range((Bound::Excluded(id), Bound::Unbounded)).map(|(_, state)| &**state)
    }

    pub fn of_topic(&self, topic: TopicId) -> impl DoubleEndedIterator<Item = &JobState> {
        self.by_topic.get(&topic).into_iter().flat_map(|ids| ids.iter()).filter_map(|id| self.by_id(*id))
    }

    /// The jobs that are not complete.
    pub fn open(&self) -> impl Iterator<Item = &JobState> {
        self.open.iter().filter_map(|id| self.by_id(*id))
    }

    /// The jobs that are not complete, and that the tier has not reported.
    pub fn open_in_tier(&self) -> impl Iterator<Item = &JobState> {
        self.open().filter(|state| state.tier.is_none())
    }

    /// The generation of the key with which a topic is written: the id of its newest job that rotates or retires.
    pub fn key_generation(&self, topic: TopicId) -> u32 {
        self.newest(topic, |kind| kind.retires() || kind == JobKind::Rotate)
    }

    /// The keys of a topic with a lower generation than this are to be destroyed.
    pub fn retired_below(&self, topic: TopicId) -> u32 {
        self.newest(topic, JobKind::retires)
    }

    /// What the jobs with an ID above `after` erase from a partition.
    pub fn erasures(&self, topic: TopicId, partition: PartitionIndex, after: u32) -> Erasures {
        let later = self.of_topic(topic).rev().take_while(|state| state.order.id > after);
        let mut erasures: Vec<Erasure> = later.filter_map(|state| state.order.erasure(partition)).collect();
        erasures.reverse();
        erasures.into_iter().collect()
    }

    /// The topics of the jobs that were started or completed since `before`.
    pub fn changed_since<'a>(&'a self, before: &'a Jobs) -> impl Iterator<Item = TopicId> + 'a {
        let completed = before.open.iter().copied().filter(|id| !self.open.contains(id));
        completed.filter_map(|id| self.by_id(id)).chain(self.after(before.latest())).map(|state| state.order.topic)
    }

    fn newest(&self, topic: TopicId, is_chosen: impl Fn(JobKind) -> bool) -> u32 {
        self.of_topic(topic).rfind(|state| is_chosen(state.order.kind)).map_or(0, |state| state.order.id)
    }

    pub(super) fn apply(&mut self, change: &JobChange) -> Result<(), String> {
        match change {
            JobChange::Given(job) => {
                if job.id <= self.latest() {
                    return Err(format!("job ID {} is not greater than the latest job ID, {}", job.id, self.latest()));
                }
                let state = JobState { order: job.clone(), nodes: BTreeMap::new(), tier: None, completed_ms: None };
                self.by_id.insert(job.id, Arc::new(state));
                Arc::make_mut(self.by_topic.entry(job.topic).or_default()).push(job.id);
                self.open.insert(job.id);
            }
            JobChange::Reported { id, node: Some(node), report } => {
                self.state(*id)?.nodes.insert(*node, report.clone());
            }
            JobChange::Reported { id, node: None, report } => self.state(*id)?.tier = Some(report.clone()),
            JobChange::Completed { id, at_ms } => {
                self.state(*id)?.completed_ms = Some(*at_ms);
                self.open.remove(id);
            }
        }
        Ok(())
    }

    pub(super) fn archive(&mut self, id: u32, keeps_summary: bool) -> Result<(), String> {
        let state = self.state(id)?;
        if state.completed_ms.is_none() {
            return Err(format!("job {id} is not complete"));
        }
        state.order = Arc::new(Job { hashes: Arc::default(), ends: Vec::new(), ..(*state.order).clone() });
        if !keeps_summary {
            let topic = state.order.topic;
            self.by_id.remove(&id);
            let ids = Arc::make_mut(self.by_topic.entry(topic).or_default());
            ids.retain(|other| *other != id);
            if ids.is_empty() {
                self.by_topic.remove(&topic);
            }
        }
        Ok(())
    }

    fn state(&mut self, id: u32) -> Result<&mut JobState, String> {
        self.by_id.get_mut(&id).map(Arc::make_mut).ok_or_else(|| format!("job {id} does not exist"))
    }

    /// The changes that rebuild this state from scratch.
    pub(super) fn changes(&self) -> Vec<JobChange> {
        let mut changes = Vec::new();
        for state in self.iter() {
            let id = state.order.id;
            changes.push(JobChange::Given(state.order.clone()));
            let reports = state.nodes.iter().map(|(node, report)| (Some(*node), report));
            let reports = reports.chain(state.tier.iter().map(|report| (None, report)));
            changes.extend(reports.map(|(node, report)| JobChange::Reported { id, node, report: report.clone() }));
            changes.extend(state.completed_ms.map(|at_ms| JobChange::Completed { id, at_ms }));
        }
        changes
    }
}

/// The id of the newest erasure of `topic` whose hashes are only in the archive; 0 if there is none.
pub fn newest_archived(jobs: &Jobs, topic: TopicId) -> u32 {
    jobs.of_topic(topic).rfind(|state| is_summary(&state.order)).map_or(0, |state| state.order.id)
}

/// True for an erasure whose hashes are only in the archive.
pub fn is_summary(job: &Job) -> bool {
    job.kind.erases() && job.hashes.is_empty()
}

/// `jobs` with completed erasures from the archive, in place of their summaries.
pub fn with_archived(jobs: &Jobs, archived: &[Arc<Job>]) -> Jobs {
    let mut jobs = jobs.clone();
    for job in archived.iter().cloned() {
        let ids = Arc::make_mut(jobs.by_topic.entry(job.topic).or_default());
        if let Err(at) = ids.binary_search(&job.id) {
            ids.insert(at, job.id);
        }
        let id = job.id;
        let completed_ms = Some(job.given_ms);
        jobs.by_id.insert(id, Arc::new(JobState { order: job, nodes: BTreeMap::new(), tier: None, completed_ms }));
    }
    jobs
}

/// What must still be removed from a run of the tier that was written after the job `after`. Jobs that the tier has
/// reported were applied to every run, or matched nothing in it.
pub fn erasures_in_tier(jobs: &Jobs, id: TopicIdPartition, after: u32) -> Erasures {
    let is_pending = |state: &&JobState| state.order.id > after && state.tier.as_ref().is_none_or(|it| it.is_given_up);
    jobs.of_topic(id.topic).filter(is_pending).filter_map(|state| state.order.erasure(id.partition)).collect()
}

impl Job {
    /// What the job erases from a partition; `None` if it erases nothing, or is older than the partition.
    pub fn erasure(&self, partition: PartitionIndex) -> Option<Erasure> {
        let (end, epoch) = *self.ends.get(usize::try_from(partition).ok()?)?;
        Some(Erasure { order: self.id, salt: self.salt, hashes: self.hashes.clone(), end, epoch })
    }

    fn encode(&self, out: &mut FieldWriter) {
        out.u32(self.id);
        out.u8(self.kind as u8);
        out.i64(self.given_ms);
        out.uuid(KafkaUuid(self.salt));
        out.uuid(self.topic);
        out.str(&self.topic_name);
        out.list(self.hashes.iter(), |out, hash| out.uuid(KafkaUuid(*hash)));
        out.list(self.ends.iter(), |out, (end, epoch)| {
            out.i64(*end);
            out.i32(*epoch);
        });
        out.brokers(&self.brokers);
    }

    fn decode(body: &mut FieldReader<'_>) -> Result<Job, MalformedMetadata> {
        Ok(Job {
            id: body.u32()?,
            kind: *KINDS.get(usize::from(body.u8()?)).ok_or(MalformedMetadata("unknown job type"))?,
            given_ms: body.i64()?,
            salt: body.uuid()?.0,
            topic: body.uuid()?,
            topic_name: body.string()?,
            hashes: body.uuids()?.into_iter().map(|hash| hash.0).collect(),
            ends: body.list(12, |body| Ok((body.i64()?, body.i32()?)))?,
            brokers: body.brokers()?,
        })
    }
}

impl JobChange {
    pub(super) fn encode(&self, out: &mut FieldWriter) {
        match self {
            JobChange::Given(job) => {
                out.u8(0);
                job.encode(out);
            }
            JobChange::Reported { id, node, report } => {
                out.u8(1);
                out.u32(*id);
                out.optional(*node, FieldWriter::broker);
                out.i64(report.at_ms);
                out.u64(report.records_removed);
                out.u64(report.places);
                out.list(report.keys_destroyed.iter(), |out, key| out.u64(*key));
                out.str(&report.root);
                out.bool(report.is_given_up);
            }
            JobChange::Completed { id, at_ms } => {
                out.u8(2);
                out.u32(*id);
                out.i64(*at_ms);
            }
        }
    }

    pub(super) fn decode(body: &mut FieldReader<'_>) -> Result<JobChange, MalformedMetadata> {
        Ok(match body.u8()? {
            0 => JobChange::Given(Arc::new(Job::decode(body)?)),
            1 => JobChange::Reported {
                id: body.u32()?,
                node: body.optional(FieldReader::broker)?,
                report: JobReport {
                    at_ms: body.i64()?,
                    records_removed: body.u64()?,
                    places: body.u64()?,
                    keys_destroyed: body.list(8, FieldReader::u64)?,
                    root: body.string()?,
                    is_given_up: body.bool()?,
                },
            },
            2 => JobChange::Completed { id: body.u32()?, at_ms: body.i64()? },
            _ => return Err(MalformedMetadata("unknown job update type")),
        })
    }
}
