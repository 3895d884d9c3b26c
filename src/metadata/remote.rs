//! Requests from this broker to the active controller on any node, made as an in-process call or as the corresponding
//! Kafka request.
//!
//! Invariants: every request is bounded by its deadline, and none is retried here. `NOT_CONTROLLER` means that it had
//! no effect and can be retried. `REQUEST_TIMED_OUT` means that it may have taken effect.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use kafka_protocol::messages::{
    AllocateProducerIdsRequest, AlterPartitionRequest, AssignReplicasToDirsRequest, BrokerHeartbeatRequest,
    BrokerId as WireBrokerId, BrokerRegistrationRequest, CreateTopicsRequest, TopicName as WireTopicName,
    alter_partition_request, alter_partition_response, assign_replicas_to_dirs_request, broker_registration_request,
};
use kafka_protocol::protocol::{Request, StrBytes};

use crate::controller::directories::DirectoryAssignment;
use crate::controller::heartbeats::HeartbeatReply;
use crate::controller::isr::{AlterPartition, AlterPartitionResult, AlteredPartition};
use crate::controller::partitions::MutationQuota;
use crate::controller::queue::not_controller;
use crate::controller::registrations::Registration;
use crate::controller::sessions::Heartbeat;
use crate::controller::topics::{CreatedTopic, NewTopic};
use crate::controller_connections::ControllerConnection;
use crate::node::Metadata;
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::{BrokerId, KafkaUuid, PartitionIndex, ProducerId, TopicId};
use ottla_image::brokers::Endpoint;
use ottla_peer::PeerRequestError;
use ottla_wire::bridge;

/// The maximum time that a controller may take to respond.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The security protocols, indexed by Kafka's ids (`SecurityProtocol`).
const PROTOCOLS: [&str; 4] = ["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"];

/// The Kafka name of a security protocol; `None` for a number that Kafka does not have.
pub fn protocol_name(number: i16) -> Option<&'static str> {
    PROTOCOLS.get(usize::try_from(number).ok()?).copied()
}

fn protocol_number(name: &str) -> i16 {
    PROTOCOLS.iter().position(|known| *known == name).unwrap_or(0) as i16
}

impl Metadata {
    /// Registers a broker and returns its epoch. Fails with `DUPLICATE_BROKER_REGISTRATION` while an earlier
    /// incarnation has a session.
    pub async fn register_broker(&self, registration: Registration) -> Result<i64, ApiError> {
        if let Ok(tasks) = self.active_tasks() {
            return tasks.register(registration, None, true).await;
        }
        let cluster_id = self.cluster_id().to_string();
        let request = registration_request(&registration, &cluster_id);
        let response = self.call(&self.connections.others, 4, &request).await?;
        refused(response.error_code)?;
        Ok(response.broker_epoch)
    }

    /// Sends the controller a heartbeat of this broker.
    pub async fn heartbeat(&self, heartbeat: Heartbeat) -> Result<HeartbeatReply, ApiError> {
        let sent = self.env.now();
        let response = self.send_heartbeat(heartbeat).await;
        if let Ok(response) = &response {
            *self.last_heartbeat.lock() = Some((sent, response.fenced));
        }
        response
    }

    /// True if other brokers may have taken over the partitions that this broker believes it leads: it is fenced, or no
    /// controller has responded to it for a whole session timeout.
    pub fn may_be_replaced(&self, session: Duration) -> bool {
        let last = *self.last_heartbeat.lock();
        last.is_some_and(|(sent, fenced)| fenced || self.env.now() > sent + session)
    }

    async fn send_heartbeat(&self, heartbeat: Heartbeat) -> Result<HeartbeatReply, ApiError> {
        if self.is_active() {
            return self.on_heartbeat(heartbeat, None).await;
        }
        let mut request = BrokerHeartbeatRequest::default()
            .with_broker_id(WireBrokerId(heartbeat.id.0))
            .with_broker_epoch(heartbeat.epoch)
            .with_current_metadata_offset(heartbeat.metadata_offset)
            .with_want_fence(heartbeat.want_fence)
            .with_want_shut_down(heartbeat.want_shut_down)
            .with_offline_log_dirs(heartbeat.offline_dirs.iter().map(|id| (*id).into()).collect());
        if let Some(ids) = &heartbeat.cordoned_dirs {
            bridge::put_cordoned_dirs(&mut request.unknown_tagged_fields, ids);
        }
        let response = self.call(&self.connections.heartbeats, 2, &request).await?;
        refused(response.error_code)?;
        Ok(HeartbeatReply {
            caught_up: response.is_caught_up,
            fenced: response.is_fenced,
            shut_down: response.should_shut_down,
        })
    }

    /// Proposes ISRs for partitions that this broker leads. The results are in the order of `changes`.
    pub async fn alter_partitions(&self, changes: Vec<AlterPartition>) -> Result<Vec<AlterPartitionResult>, ApiError> {
        let sender = self.registration.id;
        let epoch = self.broker_epoch();
        if self.is_active() {
            return self.on_alter_partitions(sender, epoch, changes).await;
        }
        let request = AlterPartitionRequest::default()
            .with_broker_id(WireBrokerId(sender.0))
            .with_broker_epoch(epoch)
            .with_topics(proposals(&changes));
        let response = self.call(&self.connections.others, 3, &request).await?;
        refused(response.error_code)?;
        let mut responses: BTreeMap<(TopicId, PartitionIndex), AlterPartitionResult> = BTreeMap::new();
        for topic in response.topics {
            for partition in topic.partitions {
                responses.insert((topic.topic_id.into(), partition.partition_index), altered(&partition));
            }
        }
        let reply = |change: &AlterPartition| {
            responses.get(&(change.topic, change.index)).cloned().unwrap_or(Err(ErrorCode::UnknownServerError))
        };
        Ok(changes.iter().map(reply).collect())
    }

    /// Reports the directories of this broker's replicas. The results are in the order of `assignments`.
    pub async fn assign_directories(
        &self,
        assignments: Vec<DirectoryAssignment>,
    ) -> Result<Vec<Result<(), ErrorCode>>, ApiError> {
        let broker = self.registration.id;
        let epoch = self.broker_epoch();
        if self.is_active() {
            return self.on_assign_directories(broker, epoch, assignments).await;
        }
        let request = AssignReplicasToDirsRequest::default()
            .with_broker_id(WireBrokerId(broker.0))
            .with_broker_epoch(epoch)
            .with_directories(by_directory(&assignments));
        let response = self.call(&self.connections.others, 0, &request).await?;
        refused(response.error_code)?;
        let mut responses: BTreeMap<(TopicId, PartitionIndex), ErrorCode> = BTreeMap::new();
        for topic in response.directories.into_iter().flat_map(|directory| directory.topics) {
            for partition in topic.partitions {
                let code = ErrorCode::from_code(partition.error_code);
                responses.insert((topic.topic_id.into(), partition.partition_index), code);
            }
        }
        let reply = |assignment: &DirectoryAssignment| match responses.get(&(assignment.topic, assignment.index)) {
            Some(ErrorCode::None) => Ok(()),
            Some(code) => Err(*code),
            None => Err(ErrorCode::UnknownServerError),
        };
        Ok(assignments.iter().map(reply).collect())
    }

    /// Reserves a block of producer ids for this broker.
    pub async fn allocate_producer_ids(&self) -> Result<Range<ProducerId>, ApiError> {
        let broker = self.registration.id;
        let epoch = self.broker_epoch();
        if self.is_active() {
            return self.on_allocate_producer_ids(broker, epoch).await;
        }
        let request =
            AllocateProducerIdsRequest::default().with_broker_id(WireBrokerId(broker.0)).with_broker_epoch(epoch);
        let response = self.call(&self.connections.others, 0, &request).await?;
        refused(response.error_code)?;
        let first = response.producer_id_start.0;
        let count = i64::from(response.producer_id_len);
        match first.checked_add(count) {
            Some(end) if first >= 0 && count > 0 => Ok(first..end),
            _ => Err(ErrorCode::UnknownServerError.into()),
        }
    }

    /// Creates topics that this broker needs itself, within `quota`. The results are in the order of `topics`. Returns
    /// once this broker's image has the topics that were created.
    pub async fn create_own_topics(
        &self,
        topics: Vec<NewTopic>,
        quota: MutationQuota,
    ) -> Result<Vec<Result<CreatedTopic, ApiError>>, ApiError> {
        if self.is_active() {
            return self.create_topics(topics, false, quota).await;
        }
        for topic in &topics {
            quota.take(usize::try_from(topic.partitions).unwrap_or(1))?;
        }
        let request = CreateTopicsRequest::default()
            .with_timeout_ms(TIMEOUT.as_millis() as i32)
            .with_topics(topics.iter().map(creatable).collect());
        let response = self.call(&self.connections.others, 7, &request).await?;
        let mut responses = Vec::with_capacity(topics.len());
        for topic in &topics {
            let result = response.topics.iter().find(|result| *result.name == *topic.name);
            let result = result.ok_or_else(|| ApiError::from(ErrorCode::UnknownServerError));
            responses.push(result.and_then(|result| {
                let message = result.error_message.as_deref().unwrap_or_default();
                let code = ErrorCode::from_code(result.error_code);
                if code.is_error() {
                    return Err(ApiError::new(code, message));
                }
                let id = result.topic_id.into();
                let name = topic.name.as_str().into();
                let partitions = result.num_partitions;
                let replication_factor = result.replication_factor;
                Ok(CreatedTopic { id, name, partitions, replication_factor })
            }));
        }
        for created in responses.iter().flatten() {
            self.await_topic(created.id).await;
        }
        Ok(responses)
    }

    /// Waits for a topic to be in this broker's image, for no longer than a call may take.
    async fn await_topic(&self, id: TopicId) {
        let mut images = self.watch();
        let seen = images.wait_for(|image| image.topics.by_id(id).is_some());
        // The caller looks for the topic anyway.
        let _ = self.env.timeout(TIMEOUT, seen).await;
    }

    /// Sends a request to the active controller. It fails early when another controller becomes active, because the
    /// first may never respond.
    async fn call<Q: Request>(
        &self,
        connection: &ControllerConnection,
        version: i16,
        request: &Q,
    ) -> Result<Q::Response, ApiError> {
        let (node, address) = self.active_controller().ok_or_else(not_controller)?;
        let peer = connection.to(&self.connector, address, &format!("broker-{}-to-controller", self.registration.id));
        let mut images = self.watch();
        let active = images.borrow_and_update().controller.filter(|active| active.node == node);
        let deposed = images.wait_for(|image| active.is_some() && image.controller != active);
        tokio::select! {
            biased;
            answer = peer.call(version, request, TIMEOUT) => answer.map_err(|failed| match failed {
                PeerRequestError::NotSent(why) => ApiError::new(ErrorCode::NotController, why),
                PeerRequestError::Unanswered(why) => ApiError::new(ErrorCode::RequestTimedOut, why),
            }),
            _ = deposed => Err(ApiError::new(ErrorCode::RequestTimedOut, "the active controller changed")),
        }
    }
}

fn refused(code: i16) -> Result<(), ApiError> {
    match ErrorCode::from_code(code) {
        ErrorCode::None => Ok(()),
        code => Err(code.into()),
    }
}

fn text(value: &str) -> StrBytes {
    StrBytes::from_string(value.to_owned())
}

fn registration_request(registration: &Registration, cluster_id: &str) -> BrokerRegistrationRequest {
    let listener = |endpoint: &Endpoint| {
        broker_registration_request::Listener::default()
            .with_name(text(&endpoint.listener))
            .with_host(text(&endpoint.host))
            .with_port(endpoint.port)
            .with_security_protocol(protocol_number(&endpoint.protocol))
    };
    let feature = |(name, (min, max)): (&String, &(i16, i16))| {
        broker_registration_request::Feature::default()
            .with_name(text(name))
            .with_min_supported_version(*min)
            .with_max_supported_version(*max)
    };
    BrokerRegistrationRequest::default()
        .with_broker_id(WireBrokerId(registration.id.0))
        .with_cluster_id(text(cluster_id))
        .with_incarnation_id(registration.incarnation.into())
        .with_listeners(registration.endpoints.iter().map(listener).collect())
        .with_features(registration.features.iter().map(feature).collect())
        .with_rack(registration.rack.as_deref().map(text))
        .with_log_dirs(registration.log_dirs.iter().map(|id| (*id).into()).collect())
        .with_previous_broker_epoch(registration.previous_epoch)
}

/// Groups the ISR proposals by topic.
fn proposals(changes: &[AlterPartition]) -> Vec<alter_partition_request::TopicData> {
    let mut topics: BTreeMap<TopicId, Vec<alter_partition_request::PartitionData>> = BTreeMap::new();
    for change in changes {
        let member = |(id, epoch): &(BrokerId, i64)| {
            alter_partition_request::BrokerState::default().with_broker_id(WireBrokerId(id.0)).with_broker_epoch(*epoch)
        };
        let partition = alter_partition_request::PartitionData::default()
            .with_partition_index(change.index)
            .with_leader_epoch(change.leader_epoch)
            .with_new_isr_with_epochs(change.isr.iter().map(member).collect())
            .with_leader_recovery_state(i8::from(change.recovering))
            .with_partition_epoch(change.partition_epoch);
        topics.entry(change.topic).or_default().push(partition);
    }
    let topic = |(id, partitions): (TopicId, _)| {
        alter_partition_request::TopicData::default().with_topic_id(id.into()).with_partitions(partitions)
    };
    topics.into_iter().map(topic).collect()
}

fn altered(partition: &alter_partition_response::PartitionData) -> AlterPartitionResult {
    let code = ErrorCode::from_code(partition.error_code);
    if code.is_error() {
        return Err(code);
    }
    Ok(AlteredPartition {
        leader: (partition.leader_id.0 >= 0).then_some(BrokerId(partition.leader_id.0)),
        leader_epoch: partition.leader_epoch,
        isr: partition.isr.iter().map(|id| BrokerId(id.0)).collect(),
        recovering: partition.leader_recovery_state == 1,
        partition_epoch: partition.partition_epoch,
    })
}

/// Groups the assignments by directory and topic.
fn by_directory(assignments: &[DirectoryAssignment]) -> Vec<assign_replicas_to_dirs_request::DirectoryData> {
    use assign_replicas_to_dirs_request::{DirectoryData, PartitionData, TopicData};
    let mut directories: BTreeMap<KafkaUuid, BTreeMap<TopicId, Vec<PartitionData>>> = BTreeMap::new();
    for assignment in assignments {
        let partition = PartitionData::default().with_partition_index(assignment.index);
        directories.entry(assignment.directory).or_default().entry(assignment.topic).or_default().push(partition);
    }
    let topic =
        |(id, partitions): (TopicId, _)| TopicData::default().with_topic_id(id.into()).with_partitions(partitions);
    let directory = |(id, topics): (KafkaUuid, BTreeMap<TopicId, Vec<PartitionData>>)| {
        DirectoryData::default().with_id(id.into()).with_topics(topics.into_iter().map(topic).collect())
    };
    directories.into_iter().map(directory).collect()
}

fn creatable(topic: &NewTopic) -> CreatableTopic {
    let assignment = |(index, replicas): &(PartitionIndex, Vec<BrokerId>)| {
        CreatableReplicaAssignment::default()
            .with_partition_index(*index)
            .with_broker_ids(replicas.iter().map(|id| WireBrokerId(id.0)).collect())
    };
    let config = |(key, value): &(String, Option<String>)| {
        CreatableTopicConfig::default().with_name(text(key)).with_value(value.as_deref().map(text))
    };
    CreatableTopic::default()
        .with_name(WireTopicName(text(&topic.name)))
        .with_num_partitions(topic.partitions)
        .with_replication_factor(topic.replication_factor)
        .with_assignments(topic.assignments.iter().map(assignment).collect())
        .with_configs(topic.configs.iter().map(config).collect())
}

#[cfg(test)]
mod tests;
