//! Admin requests: topic operations are in this file, the rest in the submodules. Any broker accepts the requests in
//! this file and forwards those that the controller must decide.
//!
//! A change that got no response is retried like any other request, and the retry may be rejected because the change
//! was already applied. A caller that must distinguish the two cases uses [`crate::RetryPolicy::NEVER`].

mod acls;
mod cluster;
pub(crate) mod commits;
mod configs;
mod group_offsets;
mod groups;
mod nodes;
mod producers;
mod quotas;
mod share_groups;
mod streams_groups;
mod users;

use std::collections::BTreeMap;

use kafka_protocol::messages::alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::create_partitions_request::{CreatePartitionsAssignment, CreatePartitionsTopic};
use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_topic_partitions_request::{Cursor, TopicRequest};
use kafka_protocol::messages::describe_topic_partitions_response::DescribeTopicPartitionsResponseTopic;
use kafka_protocol::messages::list_partition_reassignments_response::OngoingPartitionReassignment;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::{
    AlterConfigsRequest, BrokerId, CreatePartitionsRequest, CreateTopicsRequest, DeleteRecordsRequest,
    DeleteTopicsRequest, DescribeConfigsRequest, DescribeTopicPartitionsRequest, ListPartitionReassignmentsRequest,
    MetadataResponse,
};

use crate::client::KafkaClient;
use crate::error::{ClientError, Refusal};
use crate::leaders::{PartitionName, by_topic};
use crate::metadata::{METADATA_VERSIONS, metadata_request};
use crate::routes::Destination;
use crate::text::text;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{Offset, PartitionIndex};

pub use cluster::{BrokerDescription, ClusterDescription, PartitionDescription, ReplicationHealth, TopicDescription};
pub use commits::{StoredCommit, StoredCommits};
pub use configs::{ConfigChange, ConfigDescription, ConfigResource, ConfigSource, ConfigValue, ListChange};
pub use group_offsets::{GroupPartitionOffset, PartitionCodes};
pub use groups::{GroupListing, GroupMembership, ListedGroupType, MemberDescription};
pub use nodes::QuorumDescription;
pub use producers::{CoordinatedTransaction, PartitionProducer};
pub use quotas::{ClientQuotaEntity, QuotaEntityType, QuotaRates};
pub use users::{UserChange, UserDescription};

const PARTITIONS_PER_PAGE: i32 = 2000;
/// Codes in DescribeConfigs and AlterConfigs: the topic resource type, and the config source of a default value.
const TOPIC: i8 = 2;
const DEFAULT_SOURCE: i8 = 5;

/// A topic that is to be created.
#[derive(Clone, Default, Debug)]
pub struct TopicPlan {
    pub name: String,
    /// `None` uses the cluster default.
    pub partitions: Option<i32>,
    pub replicas: Option<i16>,
    /// The replica brokers of each partition. If empty, the controller chooses them.
    pub assignment: Vec<Vec<i32>>,
    pub settings: Vec<(String, String)>,
}

/// The partition and replica counts of a new topic. Since Kafka 2.4, the controller returns them to a client that may
/// describe the topic's settings.
#[derive(Clone, Copy, Debug)]
pub struct TopicSize {
    pub partitions: i32,
    pub replicas: i16,
}

/// Partitions to add to a topic.
#[derive(Clone, Debug)]
pub struct NewPartitions {
    pub topic: String,
    /// The number of partitions afterwards.
    pub total: i32,
    /// The replica brokers of each new partition. If `None`, the controller chooses them.
    pub assignment: Option<Vec<Vec<i32>>>,
}

/// One setting of a topic.
#[derive(Clone, Debug)]
pub struct TopicSetting {
    pub name: String,
    pub value: Option<String>,
    /// False if the value is Kafka's default.
    pub is_set: bool,
}

impl KafkaClient {
    /// Returns the cluster's brokers and the given topics, or all topics for `None`. Each topic has its own error code.
    pub async fn metadata(&self, topics: Option<&[&str]>) -> Result<MetadataResponse, ClientError> {
        let response = self.call(Destination::Any, METADATA_VERSIONS, &metadata_request(topics), Ok).await?;
        if let Some(cache) = &self.cache {
            cache.invalidate_stale(&response);
        }
        Ok(response)
    }

    /// A topic with its partitions; `None` if it does not exist.
    pub async fn topic(&self, name: &str) -> Result<Option<MetadataResponseTopic>, ClientError> {
        let request = metadata_request(Some(&[name]));
        let found = self.call(Destination::Any, METADATA_VERSIONS, &request, |response| {
            let topic = response.topics.into_iter().next().ok_or_else(|| Refusal::missing(name))?;
            match ErrorCode::from_code(topic.error_code) {
                ErrorCode::UnknownTopicOrPartition => Ok(None),
                ErrorCode::ReplicaNotAvailable => Ok(Some(topic)),
                _ => Refusal::check(topic.error_code, name).map(|()| Some(topic)),
            }
        });
        found.await
    }

    /// Creates a topic. Other brokers learn of it a moment later.
    pub async fn create_topic(&self, plan: &TopicPlan) -> Result<(), ClientError> {
        self.propose_topic(plan, false).await.map(drop)
    }

    /// Creates a topic, or only validates the request. Returns the topic's size if the controller reports it.
    pub async fn propose_topic(&self, plan: &TopicPlan, validate_only: bool) -> Result<Option<TopicSize>, ClientError> {
        let assignment = plan.assignment.iter().zip(0..).map(|(brokers, partition)| {
            CreatableReplicaAssignment::default().with_partition_index(partition).with_broker_ids(ids(brokers))
        });
        let settings = plan
            .settings
            .iter()
            .map(|(key, value)| CreatableTopicConfig::default().with_name(text(key)).with_value(Some(text(value))));
        let topic = CreatableTopic::default()
            .with_name(text(&plan.name).into())
            .with_num_partitions(plan.partitions.unwrap_or(-1))
            .with_replication_factor(plan.replicas.unwrap_or(-1))
            .with_assignments(assignment.collect())
            .with_configs(settings.collect());
        let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(self.timeout_ms());
        let request = request.with_validate_only(validate_only);
        // Since version 6, a client over its quota is rejected instead of throttled.
        let created = self.call(Destination::Any, 4..=5, &request, |response| {
            let topic = response.topics.first().ok_or_else(|| Refusal::missing(&plan.name))?;
            Refusal::check_with(topic.error_code, &plan.name, topic.error_message.as_ref())?;
            let size = TopicSize { partitions: topic.num_partitions, replicas: topic.replication_factor };
            Ok(Some(size).filter(|size| size.partitions > 0))
        });
        created.await
    }

    /// Adds partitions to topics.
    pub async fn create_partitions(&self, topics: &[NewPartitions]) -> Result<(), ClientError> {
        let assigned = |brokers: &Vec<i32>| CreatePartitionsAssignment::default().with_broker_ids(ids(brokers));
        let topics = topics.iter().map(|new| {
            CreatePartitionsTopic::default()
                .with_name(text(&new.topic).into())
                .with_count(new.total)
                .with_assignments(new.assignment.as_ref().map(|partitions| partitions.iter().map(assigned).collect()))
        });
        let request = CreatePartitionsRequest::default().with_topics(topics.collect());
        let request = request.with_timeout_ms(self.timeout_ms());
        let created = self.call(Destination::Any, 0..=3, &request, |response| {
            let mut topics = response.results.iter();
            topics.try_for_each(|it| Refusal::check_with(it.error_code, it.name.as_str(), it.error_message.as_ref()))
        });
        created.await
    }

    /// Deletes topics.
    pub async fn delete_topics(&self, topics: &[String]) -> Result<(), ClientError> {
        let names = topics.iter().map(|name| text(name).into()).collect();
        let request = DeleteTopicsRequest::default().with_topic_names(names).with_timeout_ms(self.timeout_ms());
        let deleted = self.call(Destination::Any, 1..=5, &request, |response| {
            response.responses.iter().try_for_each(|topic| {
                let name = topic.name.as_ref().map_or("", |name| name.as_str());
                Refusal::check_with(topic.error_code, name, topic.error_message.as_ref())
            })
        });
        deleted.await
    }

    /// Describes topics with all their partitions, following pagination. Requires Kafka 3.7 or later.
    pub async fn describe_partitions(
        &self,
        topics: &[String],
    ) -> Result<Vec<DescribeTopicPartitionsResponseTopic>, ClientError> {
        let names = topics.iter().map(|name| TopicRequest::default().with_name(text(name).into())).collect();
        let mut request = DescribeTopicPartitionsRequest::default()
            .with_topics(names)
            .with_response_partition_limit(PARTITIONS_PER_PAGE);
        let mut found: Vec<DescribeTopicPartitionsResponseTopic> = Vec::new();
        loop {
            let page = self.call(Destination::Any, 0..=0, &request, |page| {
                for topic in &page.topics {
                    Refusal::check(topic.error_code, topic.name.as_ref().map_or("", |name| name.as_str()))?;
                }
                Ok(page)
            });
            let page = page.await?;
            for topic in page.topics {
                match found.last_mut().filter(|last| last.name == topic.name) {
                    Some(begun) => begun.partitions.extend(topic.partitions),
                    None => found.push(topic),
                }
            }
            let Some(next) = page.next_cursor else { return Ok(found) };
            let next = Cursor::default().with_topic_name(next.topic_name).with_partition_index(next.partition_index);
            if request.cursor.as_ref() == Some(&next) {
                return Err(ClientError::Invalid(
                    "cannot describe topics: the broker returned the same page of partitions twice".into(),
                ));
            }
            request.cursor = Some(next);
        }
    }

    /// Returns the settings of each topic, keyed by topic name.
    pub async fn topic_settings(&self, topics: &[String]) -> Result<BTreeMap<String, Vec<TopicSetting>>, ClientError> {
        let resource =
            |name: &String| DescribeConfigsResource::default().with_resource_type(TOPIC).with_resource_name(text(name));
        let request = DescribeConfigsRequest::default().with_resources(topics.iter().map(resource).collect());
        let described = self.call(Destination::Any, 1..=4, &request, |response| {
            let mut found = BTreeMap::new();
            for result in response.results {
                Refusal::check_with(result.error_code, &result.resource_name, result.error_message.as_ref())?;
                let settings = result.configs.into_iter().map(|config| TopicSetting {
                    name: config.name.to_string(),
                    value: config.value.map(|value| value.to_string()),
                    is_set: config.config_source != DEFAULT_SOURCE,
                });
                found.insert(result.resource_name.to_string(), settings.collect());
            }
            Ok(found)
        });
        described.await
    }

    /// Replaces all of a topic's settings with the given ones.
    pub async fn set_topic_settings(
        &self,
        topic: &str,
        settings: &BTreeMap<String, String>,
    ) -> Result<(), ClientError> {
        let setting = |(key, value): (&String, &String)| {
            AlterableConfig::default().with_name(text(key)).with_value(Some(text(value)))
        };
        let resource = AlterConfigsResource::default()
            .with_resource_type(TOPIC)
            .with_resource_name(text(topic))
            .with_configs(settings.iter().map(setting).collect());
        let request = AlterConfigsRequest::default().with_resources(vec![resource]);
        let altered = self.call(Destination::Any, 0..=2, &request, |response| {
            let mut results = response.responses.iter();
            results.try_for_each(|it| Refusal::check_with(it.error_code, topic, it.error_message.as_ref()))
        });
        altered.await
    }

    /// Returns the ongoing partition reassignments, keyed by topic name.
    pub async fn reassignments(&self) -> Result<BTreeMap<String, Vec<OngoingPartitionReassignment>>, ClientError> {
        let request = ListPartitionReassignmentsRequest::default().with_topics(None).with_timeout_ms(self.timeout_ms());
        let listed = self.call(Destination::Any, 0..=0, &request, |response| {
            Refusal::check_with(response.error_code, "reassignments", response.error_message.as_ref())?;
            Ok(response.topics.into_iter().map(|topic| (topic.name.to_string(), topic.partitions)).collect())
        });
        listed.await
    }

    /// Sets a partition's log start offset to `start`. The request is sent to the partition leader.
    pub async fn delete_records(
        &self,
        topic: &str,
        partition: PartitionIndex,
        start: Offset,
    ) -> Result<(), ClientError> {
        let requested = DeleteRecordsPartition::default().with_partition_index(partition).with_offset(start);
        let requested = DeleteRecordsTopic::default().with_name(text(topic).into()).with_partitions(vec![requested]);
        let request = DeleteRecordsRequest::default().with_topics(vec![requested]).with_timeout_ms(self.timeout_ms());
        let deleted = self.call(Destination::Leader(topic, partition), 0..=2, &request, |response| {
            let subject = format_args!("{topic}-{partition}");
            let found = response.topics.iter().flat_map(|topic| &topic.partitions).next();
            Refusal::check(found.ok_or_else(|| Refusal::missing(subject))?.error_code, subject)
        });
        deleted.await
    }

    /// As [`KafkaClient::delete_records`] for many partitions, with one request to each leader. Returns the failures.
    pub async fn delete_records_before(
        &self,
        starts: &BTreeMap<PartitionName, Offset>,
    ) -> Vec<(PartitionName, ClientError)> {
        let request = |names: &[PartitionName]| {
            let partition = |name: &PartitionName| {
                DeleteRecordsPartition::default().with_partition_index(name.partition).with_offset(starts[name])
            };
            let topics = by_topic(names).map(|(topic, names)| {
                let requested = DeleteRecordsTopic::default().with_name(text(topic).into());
                requested.with_partitions(names.iter().map(partition).collect())
            });
            DeleteRecordsRequest::default().with_topics(topics.collect()).with_timeout_ms(self.timeout_ms())
        };
        let deleted = self.query_leaders(starts.keys().cloned().collect(), 0..=2, request, |response| {
            let results = response.topics.iter().flat_map(|topic| {
                topic.partitions.iter().map(|one| {
                    let name = PartitionName::new(&topic.name, one.partition_index);
                    (name.clone(), Refusal::check(one.error_code, name))
                })
            });
            results.collect()
        });
        deleted.await.into_iter().filter_map(|(name, outcome)| Some((name, outcome.result.err()?))).collect()
    }

    fn timeout_ms(&self) -> i32 {
        i32::try_from(self.broker_timeout().as_millis()).unwrap_or(i32::MAX)
    }
}

fn ids(brokers: &[i32]) -> Vec<BrokerId> {
    brokers.iter().map(|id| BrokerId(*id)).collect()
}
