//! Creating and deleting topics. Error messages match Kafka's (`ReplicationControlManager`), because the tools print
//! them.

use std::collections::BTreeMap;

use crate::controller::delay_checks::check_delay_settings;
use crate::controller::mirrored::on_deletion;
use crate::controller::partitions::{MutationQuota, check_assignment, check_count, invalid_assignment, new_partition};
use crate::controller::placement;
use crate::controller::policy_checks;
use crate::controller::round::{ControllerRequest, Round};
use crate::controller::rules::{ControllerRules, TopicDefaults};
use crate::controller::tiered_settings;
use crate::controller::topic_encryption;
use crate::gate::capabilities::{Capability, ReplicaRequirements, follows_root_key};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::{BrokerId, PartitionIndex, TopicId, TopicName, check_topic_name};
use ottla_config::topic_policies::TopicPolicyInput;
use ottla_image::ClusterImage;
use ottla_image::record::MetadataRecord;
use ottla_image::settings::ResourceKind;

/// A topic to create, as specified in a CreateTopics request.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct NewTopic {
    pub name: String,
    /// The partition count. -1 means the default, or the number of assignments.
    pub partitions: i32,
    /// The replication factor. -1 means the default, or the factor of the assignments.
    pub replication_factor: i16,
    /// Replicas by partition index; empty if the controller places them.
    pub assignments: Vec<(PartitionIndex, Vec<BrokerId>)>,
    /// The topic's settings. A null value is rejected, as in Kafka.
    pub configs: Vec<(String, Option<String>)>,
}

/// A topic that was created, or would be.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CreatedTopic {
    pub id: TopicId,
    pub name: TopicName,
    pub partitions: i32,
    pub replication_factor: i16,
}

pub struct CreateTopics {
    /// The topics, each with the id to assign to it.
    pub topics: Vec<(NewTopic, TopicId)>,
    /// The seed that selects the initial leaders.
    pub seed: u64,
    /// Validate the request only, without changing anything.
    pub validate: bool,
    pub quota: MutationQuota,
}

impl ControllerRequest for CreateTopics {
    /// The results, in request order.
    type Answer = Vec<Result<CreatedTopic, ApiError>>;

    fn decide(self, round: &mut Round) -> Self::Answer {
        let wanted = self.topics.iter().map(|(topic, _)| topic);
        if let Err(refused) = check_total(wanted, round.rules().topic_defaults) {
            return self.topics.iter().map(|_| Err(refused.clone())).collect();
        }
        let mut seed = self.seed;
        round.each(self.topics, self.validate, |round, (topic, id)| {
            let (records, created) = create(round, &topic, id, seed)?;
            seed = seed.wrapping_add(1);
            self.quota.take(created.partitions as usize)?;
            round.accept(records);
            Ok(created)
        })
    }
}

/// Deletes topics by id.
pub struct DeleteTopics {
    pub ids: Vec<TopicId>,
    pub quota: MutationQuota,
}

impl ControllerRequest for DeleteTopics {
    /// The results, in request order.
    type Answer = Vec<Result<(), ApiError>>;

    fn decide(self, round: &mut Round) -> Self::Answer {
        round.each(self.ids, false, |round, id| {
            let Some(topic) = round.image().topics.by_id(id) else {
                return Err(ApiError::new(ErrorCode::UnknownTopicId, "This server does not host this topic ID."));
            };
            policy_checks::check_deletion(round, topic)?;
            self.quota.take(topic.partitions.len())?;
            let mirrored = on_deletion(round, topic);
            round.accept(mirrored.into_iter().chain([MetadataRecord::RemoveTopic { id }]).collect());
            Ok(())
        })
    }
}

/// Rejects a CreateTopics request as a whole if it would create too many partitions.
fn check_total<'a>(topics: impl Iterator<Item = &'a NewTopic>, defaults: TopicDefaults) -> Result<(), ApiError> {
    let wanted = |topic: &NewTopic| match topic.partitions {
        _ if !topic.assignments.is_empty() => topic.assignments.len() as i64,
        -1 => i64::from(defaults.partitions),
        count => i64::from(count.max(0)),
    };
    check_count(topics.map(wanted).sum())
}

/// The records of a new topic; `seed` chooses its first leader.
pub fn create(
    round: &Round,
    topic: &NewTopic,
    id: TopicId,
    seed: u64,
) -> Result<(Vec<MetadataRecord>, CreatedTopic), ApiError> {
    let image = round.image();
    let rules = round.rules();
    check_new_name(image, &topic.name)?;
    let mut configs = checked_configs(image, topic, rules)?;
    topic_encryption::inherit(round, &topic.name, &mut configs);
    let required = ReplicaRequirements::of_new_topic(image, &topic.name, &configs);
    let assigned = !topic.assignments.is_empty();
    let replicas = if assigned {
        assigned_replicas(image, topic)?
    } else {
        placed_replicas(image, topic, &required, seed, rules.topic_defaults)?
    };
    required.check(image, replicas.iter().flatten().copied()).map_err(invalid_assignment)?;
    let created = CreatedTopic {
        id,
        name: topic.name.as_str().into(),
        partitions: replicas.len() as i32,
        replication_factor: replicas.first().map_or(0, |replicas| replicas.len() as i16),
    };
    let mut records = Vec::with_capacity(1 + configs.len() + replicas.len());
    records.push(MetadataRecord::Topic { id, name: topic.name.clone() });
    records.extend(configs.iter().map(|(key, value)| MetadataRecord::Config {
        kind: ResourceKind::Topic,
        name: topic.name.clone(),
        key: key.clone(),
        value: Some(value.clone()),
    }));
    for (index, replicas) in replicas.into_iter().enumerate() {
        records.push(new_partition(image, id, index as PartitionIndex, replicas, assigned)?);
    }
    let partitions = created.partitions as usize;
    let replication_factor = created.replication_factor as usize;
    check_delay_settings(image, &topic.name, partitions, &Default::default(), &configs)?;
    let outline = TopicPolicyInput { partitions, replication_factor, settings: configs };
    policy_checks::check_creation(round, &topic.name, outline)?;
    Ok((records, created))
}

fn check_new_name(image: &ClusterImage, name: &str) -> Result<(), ApiError> {
    if let Err(why) = check_topic_name(name) {
        return Err(ApiError::new(ErrorCode::InvalidTopicException, format!("Topic name is invalid: {why}")));
    }
    if image.topics.by_name(name).is_some() {
        return Err(ApiError::new(ErrorCode::TopicAlreadyExists, format!("Topic '{name}' already exists.")));
    }
    match image.topics.lookalike(name) {
        None => Ok(()),
        Some(other) => {
            let message = format!("Topic '{name}' collides with existing topic: {other}");
            Err(ApiError::new(ErrorCode::InvalidTopicException, message))
        }
    }
}

fn checked_configs(
    image: &ClusterImage,
    topic: &NewTopic,
    rules: &ControllerRules,
) -> Result<BTreeMap<String, String>, ApiError> {
    let absent: Vec<&str> =
        topic.configs.iter().filter(|(_, value)| value.is_none()).map(|(key, _)| key.as_str()).collect();
    if !absent.is_empty() {
        let message = format!("Null value not supported for topic configs: {}", absent.join(","));
        return Err(ApiError::new(ErrorCode::InvalidConfig, message));
    }
    let configs: BTreeMap<String, String> =
        topic.configs.iter().filter_map(|(key, value)| Some((key.clone(), value.clone()?))).collect();
    if !configs.is_empty() {
        tiered_settings::check_topic(image, rules, &topic.name, &configs)?;
    }
    Ok(configs)
}

fn placed_replicas(
    image: &ClusterImage,
    topic: &NewTopic,
    required: &ReplicaRequirements,
    seed: u64,
    defaults: TopicDefaults,
) -> Result<Vec<Vec<BrokerId>>, ApiError> {
    if topic.replication_factor < -1 || topic.replication_factor == 0 {
        let message = "Replication factor must be larger than 0, or -1 to use the default value.";
        return Err(ApiError::new(ErrorCode::InvalidReplicationFactor, message));
    }
    if topic.partitions < -1 || topic.partitions == 0 {
        let message = "Number of partitions was set to an invalid non-positive value.";
        return Err(ApiError::new(ErrorCode::InvalidPartitions, message));
    }
    let partitions = if topic.partitions == -1 { defaults.partitions } else { topic.partitions };
    let factor = if topic.replication_factor == -1 { defaults.replication_factor } else { topic.replication_factor };
    let place = |required: &ReplicaRequirements| placement::place_in(image, required, 0..partitions, factor, seed);
    // An internal topic prefers brokers that encrypt it, but groups must also work while root keys are rolled out.
    if follows_root_key(image, &topic.name)
        && Capability::RootKey.is_declared_by_any(image)
        && let Ok(replicas) = place(&ReplicaRequirements([&required.0[..], &[Capability::RootKey]].concat()))
    {
        return Ok(replicas);
    }
    place(required).map_err(|why| {
        let message = format!("Unable to replicate the partition {factor} time(s): {why}");
        ApiError::new(ErrorCode::InvalidReplicationFactor, message)
    })
}

fn assigned_replicas(image: &ClusterImage, topic: &NewTopic) -> Result<Vec<Vec<BrokerId>>, ApiError> {
    let refuse = |what: &str| {
        let message = format!("A manual partition assignment was specified, but {what} was not set to -1.");
        Err(ApiError::new(ErrorCode::InvalidRequest, message))
    };
    if topic.replication_factor != -1 {
        return refuse("replication factor");
    }
    if topic.partitions != -1 {
        return refuse("numPartitions");
    }
    let mut by_index = BTreeMap::new();
    let mut factor = None;
    for (index, replicas) in &topic.assignments {
        if by_index.contains_key(index) {
            return Err(invalid_assignment(format!(
                "Found multiple manual partition assignments for partition {index}"
            )));
        }
        check_assignment(image, replicas, factor)?;
        factor = Some(replicas.len());
        by_index.insert(*index, replicas.clone());
    }
    if by_index.keys().copied().ne(0..by_index.len() as PartitionIndex) {
        return Err(invalid_assignment("partitions should be a consecutive 0-based integer sequence".into()));
    }
    Ok(by_index.into_values().collect())
}
