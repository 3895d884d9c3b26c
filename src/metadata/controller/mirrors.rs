//! Changes to mirrors: requests from users, and what brokers have learned about a source cluster (decision 28).
//!
//! ```text
//! MIRRORING <─> PAUSED ──stop──> STOPPING ──all together, under a new leader epoch──> STOPPED
//!     ^─────────────resume──────────┘
//! ```
//!
//! Invariants: a topic is a mirror from its creation, and after its cutover becomes one again only through a failback.
//! Its leader epochs start above the source's, and this cluster's producer ids far above the source's. Every change is
//! idempotent. Pure.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::controller::balancing::requests::draining;
use crate::controller::jobs::{ChangeJobs, JobRequest, NewJob, check_adoption_ended};
use crate::controller::leader_epochs::{EpochRaise, next_epochs};
use crate::controller::partitions::new_partition;
use crate::controller::placement::place_in;
use crate::controller::policy_checks;
use crate::controller::round::{ControllerRequest, REQUEST_RECORDS_MAX, Round};
use crate::controller::topics::{NewTopic, create};
use crate::gate::capabilities::ReplicaRequirements;
use crate::mirror_notes::{
    CutoverPoint, Failback, MirrorDefinition, MirrorFailure, MirrorRemedy, MirroredTopic, ProducerIdSpace,
    copies_record,
};
use ottla_admin::jobs::JobAction;
use ottla_admin::mirrors::{MirrorSource, MirrorState, TopicPatterns};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::{KafkaUuid, LeaderEpoch, Offset, PartitionIndex, ProducerId, TopicId, WallMillis};
use ottla_base::sabotage;
use ottla_image::ClusterImage;
use ottla_image::partitions::replication_factor;
use ottla_image::record::MetadataRecord;
use ottla_image::settings::ResourceKind;
use ottla_image::topics::Topic;

/// How far a leader epoch is set above the source's. The gap stays small, because Kafka has to exceed it when migrating
/// back.
pub const MIRROR_EPOCH_LEAD: LeaderEpoch = 10;
/// The highest source epoch that a mirror follows, so that later elections cannot overflow the epoch.
const SOURCE_EPOCH_MAX: LeaderEpoch = LeaderEpoch::MAX / 2;

/// A change to one mirror. Topics are identified by name, and `None` means all topics.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum MirrorChange {
    Define {
        source: MirrorSource,
        cluster_id: String,
        is_new: bool,
    },
    Start(TopicPatterns),
    /// Requests a state change. `state` must be neither `Stopped` nor `Failed`.
    Order {
        topics: Option<Vec<String>>,
        state: MirrorState,
        is_forced: bool,
    },
    Recover(Option<Vec<String>>),
    Delete,
    /// Creates these topics, or adds their missing partitions. The response lists the topics that were rejected.
    Adopt(Vec<SourceTopic>),
    /// Raises the leader epochs of partitions to at least the given values.
    RaiseEpochs(Vec<(String, PartitionIndex, LeaderEpoch)>),
    /// Announces that a batch from this producer is about to be stored.
    AvoidProducer(ProducerId),
    /// Records or clears failures of the topic with this id.
    Fail {
        topic: u128,
        failures: BTreeMap<PartitionIndex, Option<MirrorFailure>>,
    },
    CaughtUp(Vec<(String, WallMillis)>),
    /// Makes all topics in cutover writable. `ends` holds the end offsets of each topic's partitions.
    Promote {
        ends: BTreeMap<String, Vec<Offset>>,
        is_forced: bool,
    },
    Late(Vec<(String, BTreeMap<PartitionIndex, Offset>)>),
    /// See `mirrored_copies`.
    Copies(Vec<String>),
}

/// A topic as it exists on the source cluster.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SourceTopic {
    pub name: String,
    pub id: u128,
    /// The leader epoch of each partition.
    pub epochs: Vec<LeaderEpoch>,
    pub factor: usize,
    /// Used only when the topic is created.
    pub settings: BTreeMap<String, String>,
}

/// A [`MirrorChange`], with the random id and the current time that it needs.
pub struct ChangeMirror {
    pub mirror: String,
    pub change: MirrorChange,
    /// Topics that cannot use the id of their source get consecutive ids starting at this one.
    pub fresh_id: TopicId,
    pub now_ms: WallMillis,
}

/// Topic names, each with an error message if the topic was rejected.
pub type MirrorOutcome = Vec<(String, Option<String>)>;

impl ControllerRequest for ChangeMirror {
    type Answer = Result<MirrorOutcome, ApiError>;

    fn decide(self, round: &mut Round) -> Self::Answer {
        let ChangeMirror { mirror, change, fresh_id, now_ms } = self;
        let known = MirrorDefinition::of(round.image(), &mirror);
        let is_new = matches!(change, MirrorChange::Define { is_new: true, .. });
        if known.is_none() && !is_new {
            return Err(ApiError::new(ErrorCode::ResourceNotFound, format!("mirror {mirror:?} does not exist")));
        }
        let mut of = MirrorRound { round, name: &mirror, definition: known.clone().unwrap_or_default() };
        match change {
            MirrorChange::Define { source, cluster_id, is_new } => of.define(known, source, cluster_id, is_new)?,
            MirrorChange::Start(patterns) => of.start(patterns)?,
            MirrorChange::Order { topics, state, is_forced } => return of.set_state(topics, state, is_forced),
            MirrorChange::Recover(topics) => return of.recover(topics, fresh_id, now_ms),
            MirrorChange::Delete => of.delete()?,
            MirrorChange::Adopt(topics) => return Ok(of.adopt(topics, fresh_id, now_ms)),
            MirrorChange::RaiseEpochs(epochs) => of.raise_epochs(epochs),
            MirrorChange::AvoidProducer(id) => skip_producer_ids(of.round, id),
            MirrorChange::Fail { topic, failures } => of.fail(KafkaUuid(topic), failures),
            MirrorChange::CaughtUp(times) => {
                times.into_iter().for_each(|(name, at_ms)| of.amend(&name, |note| note.caught_up_ms = at_ms));
            }
            MirrorChange::Promote { ends, is_forced } => return of.promote(&ends, is_forced),
            MirrorChange::Late(late) => late.into_iter().for_each(|(name, ends)| of.amend(&name, |it| it.late = ends)),
            MirrorChange::Copies(copies) => of.round.accept(vec![copies_record(&mirror, &copies)]),
        }
        Ok(Vec::new())
    }
}

struct MirrorRound<'a> {
    round: &'a mut Round,
    name: &'a str,
    definition: MirrorDefinition,
}

impl MirrorRound<'_> {
    fn define(
        &mut self,
        known: Option<MirrorDefinition>,
        source: MirrorSource,
        cluster_id: String,
        is_new: bool,
    ) -> Result<(), ApiError> {
        match known {
            Some(known) if is_new && known.source != source => Err(invalid(format!(
                "mirror {} already exists with different settings; use --alter to replace them",
                self.name
            ))),
            Some(known) if known.cluster_id != cluster_id => Err(invalid(format!(
                "the specified source is cluster {cluster_id}, but the mirror copies from cluster {}",
                known.cluster_id
            ))),
            _ => {
                self.redefine(|it| (it.source, it.cluster_id) = (source, cluster_id));
                Ok(())
            }
        }
    }

    fn start(&mut self, patterns: TopicPatterns) -> Result<(), ApiError> {
        if self.definition.state == MirrorState::Stopping {
            return Err(invalid(
                "a cutover is in progress: wait for it to finish, or use --resume to go back to mirroring",
            ));
        }
        self.redefine(|definition| {
            definition.started.retain(|started| *started != patterns);
            definition.started.push(patterns);
            definition.state = MirrorState::Mirroring;
        });
        Ok(())
    }

    fn set_state(
        &mut self,
        topics: Option<Vec<String>>,
        state: MirrorState,
        force: bool,
    ) -> Result<MirrorOutcome, ApiError> {
        if matches!(state, MirrorState::Stopped | MirrorState::Failed) {
            return Err(invalid(format!("a mirror cannot be set to state {} directly", state.word())));
        }
        if topics.is_none() {
            self.redefine(|definition| (definition.state, definition.is_forced) = (state, force));
        }
        let chosen = self.closed(topics);
        chosen.iter().for_each(|(name, _)| self.amend(name, |note| (note.state, note.is_forced) = (state, force)));
        Ok(chosen.into_iter().map(|(name, _)| (name, None)).collect())
    }

    fn recover(
        &mut self,
        topics: Option<Vec<String>>,
        fresh_id: TopicId,
        now_ms: WallMillis,
    ) -> Result<MirrorOutcome, ApiError> {
        let mut failed = self.closed(topics);
        failed.retain(|(_, note)| !note.failures.is_empty());
        let is_renewed = |note: &MirroredTopic| note.failures.values().any(|it| it.cure == MirrorRemedy::CopyAnew);
        // All are checked first: a copy must not be deleted if a policy would reject its replacement, or if its
        // erasures could not be repeated.
        for (name, _) in failed.iter().filter(|(_, note)| is_renewed(note)) {
            check_adoption_ended(self.round.image())?;
            if let Some(topic) = self.round.image().topics.by_name(name) {
                policy_checks::check_replacement(self.round, topic, mirror_factor_max(self.round.image()))?;
            }
        }
        for (number, (name, note)) in (0..).zip(&failed) {
            if is_renewed(note) {
                self.renew(note, KafkaUuid(fresh_id.0.wrapping_add(number)), now_ms);
                continue;
            }
            self.amend(name, |note| {
                let lost = std::mem::take(&mut note.failures).into_iter();
                note.accepted
                    .extend(lost.filter(|(_, it)| it.cure == MirrorRemedy::AcceptLoss).map(|(at, it)| (at, it.at)));
            });
        }
        Ok(failed.into_iter().map(|(name, _)| (name, None)).collect())
    }

    /// Atomically replaces a topic with an empty one, so that it remains part of its cutover and no client can take its
    /// name.
    fn renew(&mut self, note: &MirroredTopic, fresh_id: TopicId, now_ms: WallMillis) {
        let image = self.round.image();
        let Some(topic) = image.topics.by_id(KafkaUuid(note.id)) else { return };
        let source = SourceTopic {
            name: topic.name.to_string(),
            id: note.source_id,
            epochs: topic.partitions.iter().map(|it| it.leader_epoch).collect(),
            factor: topic.partitions.iter().map(replication_factor).min().unwrap_or(1),
            settings: (*image.settings.of(ResourceKind::Topic, &topic.name)).clone(),
        };
        let erasures = Vec::from_iter(image.orders.of_topic(topic.id).map(|it| it.order.clone()));
        let removal = MetadataRecord::RemoveTopic { id: topic.id };
        self.round.accept(vec![removal, MirroredTopic::record(&source.name, None)]);
        // If the creation is rejected, the topic is later rediscovered on the source.
        let records = self.creation(&source, note.state, note.is_forced, fresh_id, now_ms).unwrap_or_default();
        self.round.accept(records.into_iter().map(|it| with_epoch_ahead(&source, it)).collect());
        let Some(topic) = self.round.image().topics.by_name(&source.name).map(|topic| topic.id.0) else { return };
        // The source may still have what was erased here.
        for order in erasures.iter().filter(|order| order.kind.erases() && !order.hashes.is_empty()) {
            let salt = order.salt;
            let hashes = order.hashes.to_vec();
            let mut ends = order.ends.clone();
            ends.resize(source.epochs.len(), (0, -1));
            let request = JobRequest::Give(NewJob { action: JobAction::Erase, salt, topic, hashes, ends });
            if let Err(why) = (ChangeJobs { request, now_ms }).decide(self.round) {
                tracing::error!(
                    topic = source.name, order = order.id, %why,
                    "erased records may reappear: an earlier erasure job could not be applied to the newly mirrored \
                     topic. Run the erasure again on this cluster"
                );
            }
        }
    }

    fn delete(&mut self) -> Result<(), ApiError> {
        if let [(first, _), others @ ..] = &self.closed(None)[..] {
            let more = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
            return Err(invalid(format!(
                "the mirror is still copying {first}{more}. Stop mirroring with --stop first. If the source is \
                 permanently lost, use --stop --force, which skips the records that have not been copied"
            )));
        }
        let image = self.round.image();
        let mut records = vec![MirrorDefinition::record(self.name, None), copies_record(self.name, &[])];
        for (name, note) in MirroredTopic::all(image, self.name) {
            // Every later leader needs to know where the mirrored records end.
            let exists = image.topics.by_id(KafkaUuid(note.id)).is_some();
            let kept = MirroredTopic { mirror: String::new(), late: BTreeMap::new(), ..note };
            records.push(MirroredTopic::record(name, exists.then_some(&kept)));
            records.extend((!exists).then(|| Failback::record(name, None)));
        }
        self.round.accept(records);
        Ok(())
    }

    fn adopt(&mut self, topics: Vec<SourceTopic>, fresh_id: TopicId, now_ms: WallMillis) -> MirrorOutcome {
        skip_producer_ids(self.round, 0);
        let mut refused = Vec::new();
        for (number, source) in (0..).zip(topics) {
            let fresh_id = KafkaUuid(fresh_id.0.wrapping_add(number));
            let records = match MirroredTopic::named(self.round.image(), &source.name) {
                Some(note) if note.mirror == self.name => self.growth(&source, &note),
                _ if self.definition.started.is_empty() => continue,
                _ => self.creation(&source, self.definition.state, self.definition.is_forced, fresh_id, now_ms),
            };
            let records = records.map(|records| records.into_iter().map(|it| with_epoch_ahead(&source, it)).collect());
            if let Err(why) = records.and_then(|records| self.round.gated(|round| round.accept(records))) {
                refused.push((source.name, Some(why.message)));
            }
        }
        refused
    }

    fn creation(
        &self,
        source: &SourceTopic,
        state: MirrorState,
        is_forced: bool,
        fresh_id: TopicId,
        now_ms: WallMillis,
    ) -> Result<Vec<MetadataRecord>, ApiError> {
        let image = self.round.image();
        let mirror = self.name.to_owned();
        // A broker that was unavailable may still have a log under the id of a deleted topic.
        let own = KafkaUuid(source.id);
        let is_free = !own.is_zero() && image.topics.by_id(own).is_none() && !image.topics.was_deleted(own);
        let id = if is_free { own } else { fresh_id };
        let brokers = mirror_factor_max(image);
        let topic = NewTopic {
            name: source.name.clone(),
            partitions: i32::try_from(source.epochs.len()).unwrap_or(0),
            replication_factor: i16::try_from(source.factor.min(brokers).max(1)).unwrap_or(1),
            assignments: Vec::new(),
            configs: source.settings.iter().map(|(key, value)| (key.clone(), Some(value.clone()))).collect(),
        };
        let (mut records, _) = create(self.round, &topic, id, fresh_id.0 as u64)?;
        let note = MirroredTopic { mirror, state, is_forced, caught_up_ms: now_ms, ..MirroredTopic::default() };
        records
            .push(MirroredTopic::record(&source.name, Some(&MirroredTopic { id: id.0, source_id: source.id, ..note })));
        Ok(records)
    }

    fn growth(&self, source: &SourceTopic, note: &MirroredTopic) -> Result<Vec<MetadataRecord>, ApiError> {
        let image = self.round.image();
        let topic = image.topics.by_id(KafkaUuid(note.id)).filter(|_| note.is_closed() && note.source_id == source.id);
        let Some((topic, first)) = topic.and_then(|topic| Some((topic, topic.partitions.first()?))) else {
            return Ok(Vec::new());
        };
        let missing = topic.partitions.len() as PartitionIndex..source.epochs.len() as PartitionIndex;
        let factor = replication_factor(first) as i16;
        let required = ReplicaRequirements::of_new_partitions(image, topic);
        let placed = place_in(image, &required, missing.clone(), factor, note.id as u64).map_err(invalid)?;
        if !missing.is_empty() {
            policy_checks::check_partition_increase(self.round, topic, source.epochs.len())?;
        }
        missing.zip(placed).map(|(index, replicas)| new_partition(image, topic.id, index, replicas, false)).collect()
    }

    /// Raises leader epochs. The mirror repeats its request for whatever does not fit into one round.
    fn raise_epochs(&mut self, epochs: Vec<(String, PartitionIndex, LeaderEpoch)>) {
        let image = self.round.image();
        let mut records = Vec::new();
        let mut closed = BTreeMap::new();
        let raise = EpochRaise::of(self.round);
        for (name, index, wanted) in &epochs {
            let is_closed = |topic: &Topic| MirroredTopic::of(image, topic).is_some_and(|note| note.is_closed());
            let topic = closed.entry(name).or_insert_with(|| image.topics.by_name(name).filter(|it| is_closed(it)));
            let Some(topic) = topic else { continue };
            let wanted = (*wanted).min(SOURCE_EPOCH_MAX + MIRROR_EPOCH_LEAD);
            records.extend(raise.records(topic, *index, wanted).take(REQUEST_RECORDS_MAX - records.len()));
        }
        self.round.accept_any(records);
    }

    fn fail(&mut self, topic: TopicId, failures: BTreeMap<PartitionIndex, Option<MirrorFailure>>) {
        let Some(name) = self.round.image().topics.by_id(topic).map(|topic| topic.name.clone()) else { return };
        self.amend(&name, |note| {
            for (partition, failure) in failures.into_iter().filter(|_| note.state != MirrorState::Stopped) {
                note.accepted.remove(&partition);
                match failure {
                    Some(failure) => note.failures.insert(partition, failure),
                    None => note.failures.remove(&partition),
                };
            }
        });
    }

    fn promote(&mut self, ends: &BTreeMap<String, Vec<Offset>>, is_forced: bool) -> Result<MirrorOutcome, ApiError> {
        let image = self.round.image().clone();
        let is_meant = |note: &MirroredTopic| note.state == MirrorState::Stopping && note.is_forced == is_forced;
        let stopping: Vec<_> = MirroredTopic::existing(&image, self.name).filter(|(_, note)| is_meant(note)).collect();
        let fits = |(topic, note): &(&Topic, MirroredTopic)| {
            ends.get(&*topic.name).is_some_and(|ends| ends.len() == topic.partitions.len())
                && (is_forced || note.failures.is_empty())
        };
        if stopping.len() != ends.len() || !stopping.iter().all(fits) {
            return Err(invalid(
                "cannot complete the cutover: the mirrored topics changed while it was in progress (a topic failed, \
                 gained partitions, or was added or removed)",
            ));
        }
        let most = if sabotage::on(sabotage::StoppedOneByOne) { 1 } else { usize::MAX };
        for (topic, _) in stopping.iter().take(most) {
            let stops = topic.partitions.iter().zip(&ends[&*topic.name]);
            let stops =
                stops.map(|(it, offset)| CutoverPoint { offset: *offset, epoch: it.leader_epoch + 1 }).collect();
            self.amend(&topic.name, |note| {
                note.state = MirrorState::Stopped;
                note.stops = stops;
                note.failures = BTreeMap::new();
                note.accepted = BTreeMap::new();
            });
            self.round.accept(next_epochs(topic).collect());
        }
        if self.definition.state == MirrorState::Stopping && self.definition.is_forced == is_forced {
            self.redefine(|it| (it.started, it.state, it.is_forced) = (Vec::new(), MirrorState::Mirroring, false));
        }
        Ok(ends.keys().map(|name| (name.clone(), None)).collect())
    }

    /// Returns those of the named topics that have not been cut over.
    fn closed(&self, names: Option<Vec<String>>) -> Vec<(String, MirroredTopic)> {
        let mut names = names;
        names.iter_mut().for_each(|names| names.sort_unstable());
        let closed = MirroredTopic::existing(self.round.image(), self.name).filter(|(_, note)| note.is_closed());
        let closed = closed.map(|(topic, note)| (topic.name.to_string(), note));
        closed.filter(|(name, _)| names.as_ref().is_none_or(|names| names.binary_search(name).is_ok())).collect()
    }

    fn amend(&mut self, name: &str, change: impl FnOnce(&mut MirroredTopic)) {
        let Some(before) = MirroredTopic::named(self.round.image(), name).filter(|it| it.mirror == self.name) else {
            return;
        };
        let mut note = before.clone();
        change(&mut note);
        if note != before {
            self.round.accept(vec![MirroredTopic::record(name, Some(&note))]);
        }
    }

    fn redefine(&mut self, change: impl FnOnce(&mut MirrorDefinition)) {
        change(&mut self.definition);
        if MirrorDefinition::of(self.round.image(), self.name).as_ref() != Some(&self.definition) {
            self.round.accept(vec![MirrorDefinition::record(self.name, Some(&self.definition))]);
        }
    }
}

/// Returns the maximum replication factor that a new mirrored topic can currently get.
pub fn mirror_factor_max(image: &ClusterImage) -> usize {
    let draining = draining(image);
    image.brokers.iter().filter(|it| it.takes_partitions() && !draining.contains(&it.id)).count()
}

/// Moves this cluster's producer ids far above the source's producer id `mirrored`, unless they are already clear of
/// it.
pub(super) fn skip_producer_ids(round: &mut Round, mirrored: ProducerId) {
    let mut space = ProducerIdSpace::of(round.image());
    let next = round.image().producer_ids;
    if space.is_clear_of(mirrored) {
        return;
    }
    space.given.extend(Some(space.floor..next).filter(|given| !given.is_empty()));
    space.floor = next.max(mirrored).saturating_add(ProducerIdSpace::DISTANCE);
    let ids = MetadataRecord::ProducerIds { next: space.floor };
    round.accept(
        [space.record()].into_iter().chain(Some(ids).filter(|_| !sabotage::on(sabotage::ProducerIdsCollide))).collect(),
    );
}

/// Starts a new partition at a leader epoch above that of its source.
fn with_epoch_ahead(source: &SourceTopic, mut record: MetadataRecord) -> MetadataRecord {
    if let MetadataRecord::Partition { index, registration, .. } = &mut record {
        let of_source = source.epochs.get(*index as usize).map_or(0, |epoch| (*epoch).clamp(0, SOURCE_EPOCH_MAX));
        registration.leader_epoch = of_source + MIRROR_EPOCH_LEAD;
    }
    record
}

pub(super) fn invalid(why: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, why)
}

#[cfg(test)]
mod tests;
