//! Adding partitions to a topic (CreatePartitions), and the logic that this shares with topic creation.
//!
//! Error messages match Kafka's (`ReplicationControlManager`), because the tools print them. Pure, except for the
//! [`MutationQuota`] that a request carries: it is not in the image, so replay never sees it.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::controller::balancing::requests::draining;
use crate::controller::mirrored::check_not_mirrored;
use crate::controller::placement;
use crate::controller::policy_checks;
use crate::controller::round::{ControllerRequest, Round};
use crate::gate::capabilities::ReplicaRequirements;
use ottla_admin::balancing::DRAIN_BROKERS;
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::{BrokerId, PartitionIndex, TopicId};
use ottla_image::ClusterImage;
use ottla_image::partitions::directory::UNASSIGNED;
use ottla_image::partitions::{PartitionRegistration, replication_factor};
use ottla_image::record::MetadataRecord;

/// The maximum number of partitions that one request may create (`ReplicationControlManager.MAX_PARTITIONS_PER_BATCH`).
const PARTITIONS_PER_REQUEST_MAX: i64 = 10_000;

/// How many partitions the sender of a request may still create or delete (KIP-599). Unlimited by default.
#[derive(Clone, Default)]
pub struct MutationQuota(Option<Arc<dyn Fn(usize) -> bool + Send + Sync>>);

impl MutationQuota {
    /// `take` receives a number of partitions and charges them to the quota, or returns false if the quota is exceeded.
    pub fn new(take: impl Fn(usize) -> bool + Send + Sync + 'static) -> MutationQuota {
        MutationQuota(Some(Arc::new(take)))
    }

    /// Charges partitions that are about to be created or deleted to the quota, or rejects them.
    pub fn take(&self, partitions: usize) -> Result<(), ApiError> {
        match &self.0 {
            Some(take) if !take(partitions) => Err(ErrorCode::ThrottlingQuotaExceeded.into()),
            _ => Ok(()),
        }
    }
}

/// A topic to add partitions to, as specified in a CreatePartitions request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NewPartitionsSpec {
    pub topic: String,
    /// The desired total number of partitions.
    pub count: i32,
    /// Replicas of the new partitions, if the client chose them.
    pub assignments: Option<Vec<Vec<BrokerId>>>,
}

/// Adds partitions to topics.
pub struct CreatePartitions {
    pub additions: Vec<NewPartitionsSpec>,
    /// The seed that selects the initial leaders.
    pub seed: u64,
    /// Validate the request only, without changing anything.
    pub validate: bool,
    pub quota: MutationQuota,
}

impl ControllerRequest for CreatePartitions {
    /// The results, in request order.
    type Answer = Vec<Result<(), ApiError>>;

    fn decide(self, round: &mut Round) -> Self::Answer {
        if let Err(refused) = check_added_total(round.image(), &self.additions) {
            return self.additions.iter().map(|_| Err(refused.clone())).collect();
        }
        round.each(self.additions, self.validate, |round, growth| grow(round, &growth, self.seed, &self.quota))
    }
}

/// Rejects a CreatePartitions request as a whole if it would create too many partitions.
fn check_added_total(image: &ClusterImage, additions: &[NewPartitionsSpec]) -> Result<(), ApiError> {
    let wanted = |growth: &NewPartitionsSpec| {
        let current = image.topics.by_name(&growth.topic).map_or(0, |topic| topic.partitions.len() as i64);
        (i64::from(growth.count) - current).max(0)
    };
    check_count(additions.iter().map(wanted).sum())
}

/// Rejects a request that would create too many partitions.
pub fn check_count(partitions: i64) -> Result<(), ApiError> {
    if partitions > PARTITIONS_PER_REQUEST_MAX {
        let message = "Excessively large number of partitions per request.";
        return Err(ApiError::new(ErrorCode::PolicyViolation, message));
    }
    Ok(())
}

fn grow(round: &mut Round, growth: &NewPartitionsSpec, seed: u64, quota: &MutationQuota) -> Result<(), ApiError> {
    let image = round.image();
    let Some(topic) = image.topics.by_name(&growth.topic) else {
        let message = "This server does not host this topic-partition.";
        return Err(ApiError::new(ErrorCode::UnknownTopicOrPartition, message));
    };
    check_not_mirrored(round, topic)?;
    let current = topic.partitions.len() as i32;
    if growth.count == current {
        let message = format!("Topic already has {current} partition(s).");
        return Err(ApiError::new(ErrorCode::InvalidPartitions, message));
    }
    if growth.count < current {
        let message = format!(
            "The topic {} currently has {current} partition(s); {} would not be an increase.",
            topic.name, growth.count
        );
        return Err(ApiError::new(ErrorCode::InvalidPartitions, message));
    }
    let factor = topic.partitions.first().map_or(1, replication_factor);
    let required = ReplicaRequirements::of_new_partitions(image, topic);
    let replicas = match &growth.assignments {
        Some(assignments) => assigned_additions(image, assignments, growth.count - current, factor)?,
        None => placement::place_in(image, &required, current..growth.count, factor as i16, seed)
            .map_err(|why| ApiError::new(ErrorCode::InvalidReplicationFactor, why))?,
    };
    required.check(image, replicas.iter().flatten().copied()).map_err(invalid_assignment)?;
    let assigned = growth.assignments.is_some();
    let partitions = (current..).zip(replicas);
    let records = partitions.map(|(index, replicas)| new_partition(image, topic.id, index, replicas, assigned));
    let records = records.collect::<Result<Vec<_>, _>>()?;
    policy_checks::check_partition_increase(round, topic, growth.count as usize)?;
    quota.take(records.len())?;
    round.accept(records);
    Ok(())
}

fn assigned_additions(
    image: &ClusterImage,
    assignments: &[Vec<BrokerId>],
    additional: i32,
    factor: usize,
) -> Result<Vec<Vec<BrokerId>>, ApiError> {
    if assignments.len() != additional as usize {
        return Err(invalid_assignment(format!(
            "Attempted to add {additional} additional partition(s), but only {} assignment(s) were specified.",
            assignments.len()
        )));
    }
    for replicas in assignments {
        check_assignment(image, replicas, Some(factor))?;
    }
    Ok(assignments.to_vec())
}

/// Rejects a manual replica assignment that is not valid for any partition.
pub fn check_assignment(image: &ClusterImage, replicas: &[BrokerId], factor: Option<usize>) -> Result<(), ApiError> {
    let refuse = |why: String| Err(invalid_assignment(format!("The manual partition assignment includes {why}")));
    if replicas.is_empty() {
        return refuse("an empty replica list.".into());
    }
    let mut seen = BTreeSet::new();
    for id in replicas {
        let Some(broker) = image.brokers.by_id(*id) else {
            return refuse(format!("broker {id}, but no such broker is registered."));
        };
        if !broker.takes_partitions() {
            return refuse(format!("broker {id}, but all its log directories are cordoned."));
        }
        if !seen.insert(id) {
            return refuse(format!("the broker {id} more than once."));
        }
    }
    match factor {
        Some(factor) if factor != replicas.len() => refuse(format!(
            "a partition with {} replica(s), but this is not consistent with previous partitions, which have {factor} \
             replica(s).",
            replicas.len()
        )),
        _ => Ok(()),
    }
}

/// Rejects a manual assignment that puts new replicas on draining brokers.
pub fn check_not_draining(image: &ClusterImage, replicas: &[BrokerId]) -> Result<(), ApiError> {
    let Some(id) = draining(image).into_iter().find(|id| replicas.contains(id)) else { return Ok(()) };
    Err(invalid_assignment(format!(
        "The manual partition assignment includes broker {id}, but that broker is listed in {DRAIN_BROKERS}."
    )))
}

/// Returns the error for an invalid manual replica assignment.
pub fn invalid_assignment(message: String) -> ApiError {
    ApiError::new(ErrorCode::InvalidReplicaAssignment, message)
}

/// Returns the record for a new partition, whose ISR consists of the active brokers in `replicas`. `assigned` is true
/// if a client chose the replicas.
pub fn new_partition(
    image: &ClusterImage,
    topic: TopicId,
    index: PartitionIndex,
    replicas: Vec<BrokerId>,
    assigned: bool,
) -> Result<MetadataRecord, ApiError> {
    if assigned {
        check_not_draining(image, &replicas)?;
    }
    let isr: Vec<BrokerId> = replicas.iter().copied().filter(|id| image.brokers.is_active(*id)).collect();
    let Some(leader) = isr.first().copied() else {
        return Err(if assigned {
            invalid_assignment(format!(
                "All brokers specified in the manual partition assignment for partition {index} are fenced or in \
                 controlled shutdown."
            ))
        } else {
            let message = format!(
                "Unable to replicate the partition {} time(s): All brokers are currently fenced or in controlled \
                 shutdown.",
                replicas.len()
            );
            ApiError::new(ErrorCode::InvalidReplicationFactor, message)
        });
    };
    let directories = replicas.iter().map(|id| image.brokers.by_id(*id).map_or(UNASSIGNED, |b| b.default_directory()));
    let directories = directories.collect();
    let registration = PartitionRegistration { replicas, directories, isr, leader: Some(leader), ..Default::default() };
    Ok(MetadataRecord::Partition { topic, index, registration })
}
