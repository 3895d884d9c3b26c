//! A round: a batch of requests that the controller decides together and proposes as one Raft entry.
//!
//! Every request implements its own decision logic. It decides on the round's image, so it sees the effects of the
//! requests before it. Invariants: random values (ids, seeds) are generated before the request is made; a rejected
//! request leaves no records in the round; nothing here waits; no record is kept that a node of the cluster does not
//! support.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::controller::partition_change::Plan;
use crate::controller::rules::ControllerRules;
use crate::gate::features::GatedFeature;
use crate::gate::levels::{NodeLevels, declared_level};
use crate::policies::{ActivePolicies, PolicyCache};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::{BrokerId, PartitionIndex, TopicId};
use ottla_image::brokers::Broker;
use ottla_image::record::MetadataRecord;
use ottla_image::{ClusterImage, ClusterRecord, replay_records};

/// The maximum number of records that one client request may produce (`QuorumController.MAX_RECORDS_PER_USER_OP`).
pub const REQUEST_RECORDS_MAX: usize = 10_000;

/// A request to the active controller.
pub trait ControllerRequest: Send + 'static {
    type Answer: Send + 'static;

    /// Decides the request on the round's image and adds the resulting records to the round.
    fn decide(self, round: &mut Round) -> Self::Answer;
}

/// The records that the requests of one proposal have produced so far.
pub struct Round {
    image: ClusterImage,
    records: Vec<MetadataRecord>,
    /// The records of types newer than the base records, each with its position among all records of the round.
    later: Vec<(usize, ClusterRecord)>,
    rules: ControllerRules,
    voters: Vec<BrokerId>,
    policies: Arc<PolicyCache>,
    /// The image before the round, and which gated features it was found to use.
    before: ClusterImage,
    used: Mutex<BTreeMap<&'static str, bool>>,
    violation: Option<GateViolation>,
}

/// The first feature gate error in a decision, with the state of the round before the rejected records. No image is
/// saved in other cases, because each later change would then copy all partitions of its topic.
struct GateViolation {
    error: ApiError,
    image: ClusterImage,
    records: usize,
}

impl Round {
    pub fn new(image: ClusterImage, rules: ControllerRules) -> Round {
        Round {
            before: image.clone(),
            image,
            records: Vec::new(),
            later: Vec::new(),
            rules,
            voters: Vec::new(),
            policies: Arc::default(),
            used: Mutex::default(),
            violation: None,
        }
    }

    /// Provides the feature gate with the quorum's voters, which are not in the image.
    pub(crate) fn with_voters(self, voters: Vec<BrokerId>) -> Round {
        Round { voters, ..self }
    }

    /// Gives the round the node's static policies, and the policies that earlier rounds have parsed.
    pub(crate) fn with_policies(self, policies: Arc<PolicyCache>) -> Round {
        Round { policies, ..self }
    }

    pub(crate) fn policy_cache(&self) -> &PolicyCache {
        &self.policies
    }

    /// The topic policies in the round's image; `None` if the setting is empty.
    pub(crate) fn policies(&self) -> Option<Arc<ActivePolicies>> {
        self.policies.active(&self.image)
    }

    /// The levels of all nodes. `None` if this controller declares no level itself, and so enforces no gate.
    pub(crate) fn node_levels(&self) -> Option<NodeLevels> {
        let level = declared_level(&self.rules.controller.features)?;
        Some(NodeLevels::of(&self.image, &self.voters, self.image.controller.map(|active| (active.node, level))))
    }

    /// Rejects a feature that a node does not support.
    pub(crate) fn check_feature(&self, feature: &GatedFeature) -> Result<(), ApiError> {
        let is_used = || *self.used.lock().entry(feature.name).or_insert_with(|| feature.is_used(&self.before));
        self.node_levels().map_or(Ok(()), |nodes| feature.check(&nodes, is_used))
    }

    /// Makes a decision, and drops all its records if one of them needs a feature that a node does not support. Every
    /// request passes through here.
    pub(crate) fn gated<T>(&mut self, decide: impl FnOnce(&mut Round) -> T) -> Result<T, ApiError> {
        let start = self.record_count();
        let of_enclosing = self.violation.take();
        let outcome = decide(self);
        let Some(violation) = std::mem::replace(&mut self.violation, of_enclosing) else { return Ok(outcome) };
        self.truncate(start);
        let kept = || merged(self.records.clone(), self.later.clone());
        self.image = if violation.records == start { violation.image } else { replayed(self.before.clone(), &kept()) };
        Err(violation.error)
    }

    /// The image with everything this round has accepted.
    pub fn image(&self) -> &ClusterImage {
        &self.image
    }

    pub fn rules(&self) -> &ControllerRules {
        &self.rules
    }

    /// How many records were accepted so far.
    pub fn record_count(&self) -> usize {
        self.records.len() + self.later.len()
    }

    fn truncate(&mut self, count: usize) {
        self.later.retain(|(position, _)| *position < count);
        self.records.truncate(count - self.later.len());
    }

    /// The base records accepted so far.
    pub fn records(&self) -> &[MetadataRecord] {
        &self.records
    }

    /// The base records of the whole round.
    pub fn into_records(self) -> Vec<MetadataRecord> {
        self.records
    }

    /// All records of the round.
    pub(crate) fn into_cluster_records(self) -> Vec<ClusterRecord> {
        merged(self.records, self.later)
    }

    /// Adds decided base records to the round.
    pub fn accept(&mut self, records: Vec<MetadataRecord>) {
        self.accept_any(records.into_iter().map(ClusterRecord::Base).collect());
    }

    /// Adds decided records of any kind to the round.
    pub fn accept_any(&mut self, records: Vec<ClusterRecord>) {
        if self.violation.is_none() {
            let mut features = records.iter().filter_map(GatedFeature::of_cluster_record);
            let error = features.find_map(|feature| self.check_feature(feature).err());
            self.violation =
                error.map(|error| GateViolation { error, image: self.image.clone(), records: self.record_count() });
        }
        self.image = replayed(std::mem::take(&mut self.image), &records);
        for record in records {
            match record {
                ClusterRecord::Base(record) => self.records.push(record),
                record => self.later.push((self.record_count(), record)),
            }
        }
    }

    /// The broker, if it is registered under this epoch.
    pub fn broker(&self, id: BrokerId, epoch: i64) -> Result<Arc<Broker>, ApiError> {
        let stale = |message: String| ApiError::new(ErrorCode::StaleBrokerEpoch, message);
        let broker = self.image.brokers.by_id(id);
        let broker = broker.ok_or_else(|| stale(format!("No broker registration found for broker id {id}")))?;
        if broker.epoch == epoch {
            return Ok(broker.clone());
        }
        Err(stale(format!("Expected broker epoch {}, but got broker epoch {epoch}", broker.epoch)))
    }

    /// Returns a new plan for a partition, which initially changes nothing.
    pub fn plan(&self, topic: TopicId, index: PartitionIndex) -> Result<Plan<'_>, ErrorCode> {
        let topic = self.image.topics.by_id(topic).ok_or(ErrorCode::UnknownTopicId)?;
        let partition = topic.partition(index).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        Ok(Plan::new(topic, index, partition, self.rules.elections(&self.image, topic)))
    }

    /// Decides the items of a request in order and returns an outcome for each. If `validate` is true, all accepted
    /// records are discarded. They are also discarded if the request produces more than `REQUEST_RECORDS_MAX` records:
    /// it is then rejected as a whole, as soon as the limit is exceeded.
    pub fn each<T, R>(
        &mut self,
        items: Vec<T>,
        validate: bool,
        mut decide: impl FnMut(&mut Round, T) -> Result<R, ApiError>,
    ) -> Vec<Result<R, ApiError>> {
        let image = self.image.clone();
        let records = self.record_count();
        let count = items.len();
        let mut outcomes = Vec::with_capacity(count);
        let mut excessive = false;
        for item in items {
            outcomes.push(self.gated(|round| decide(round, item)).flatten());
            excessive = self.record_count() - records > REQUEST_RECORDS_MAX;
            if excessive {
                let message = "Unable to perform excessively large batch operation.";
                outcomes.clear();
                outcomes.resize_with(count, || Err(ApiError::new(ErrorCode::PolicyViolation, message)));
                break;
            }
        }
        if validate || excessive {
            self.image = image;
            self.truncate(records);
        }
        outcomes
    }
}

/// Replays `records` on `image`. Panics if one does not apply, because they were decided from that image.
fn replayed(image: ClusterImage, records: &[ClusterRecord]) -> ClusterImage {
    replay_records(image, records).unwrap_or_else(|misfit| panic!("{misfit}"))
}

fn merged(base: Vec<MetadataRecord>, later: Vec<(usize, ClusterRecord)>) -> Vec<ClusterRecord> {
    let mut all = Vec::new();
    let mut base = base.into_iter().map(ClusterRecord::Base);
    for (position, record) in later {
        all.extend(base.by_ref().take(position - all.len()));
        all.push(record);
    }
    all.extend(base);
    all
}
