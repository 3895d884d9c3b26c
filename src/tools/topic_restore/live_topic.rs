//! What a restore asks of the cluster about the topic that it fills.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::messages::alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    AlterConfigsRequest, CreateTopicsRequest, DeleteRecordsRequest, GroupId, MetadataRequest, OffsetCommitRequest,
    ProduceRequest,
};
use kafka_protocol::protocol::StrBytes;

use crate::redrive::cluster::{AskFailure, Cluster, Visible, check, text, topic_name, unanswered};
use ottla_base::error::ErrorCode;
use ottla_base::ids::{Offset, PartitionIndex, TopicId};
use ottla_records::{BatchHeader, batches};

/// Below the client's own timeout, so that the broker's answer comes first.
const TIMEOUT_MS: i32 = 20_000;
/// Of AlterConfigs: the resource is a topic.
const TOPIC: i8 = 2;

/// A topic of the live cluster, which need not exist yet.
pub(super) struct LiveTopic<'a> {
    pub cluster: Cluster,
    pub name: &'a str,
}

/// A topic that exists.
pub(super) struct TopicShape {
    pub id: TopicId,
    pub partitions: usize,
    pub replication_factor: usize,
}

impl LiveTopic<'_> {
    /// The number of brokers, and the topic if it exists.
    pub(super) async fn describe(&mut self) -> Result<(usize, Option<TopicShape>), String> {
        let name = self.name;
        self.cluster.insist(async |cluster| describe(cluster, name).await).await
    }

    /// Creates the topic, unless another client is faster, and waits until it is known.
    pub(super) async fn create(
        &mut self,
        (partitions, replication_factor): (usize, usize),
        settings: &BTreeMap<String, String>,
    ) -> Result<TopicShape, String> {
        let name = self.name;
        let setting = |(key, value): (&String, &String)| {
            CreatableTopicConfig::default().with_name(text(key)).with_value(Some(text(value)))
        };
        let topic = CreatableTopic::default()
            .with_name(topic_name(name))
            .with_num_partitions(i32::try_from(partitions).unwrap_or(i32::MAX))
            .with_replication_factor(i16::try_from(replication_factor).unwrap_or(i16::MAX))
            .with_configs(settings.iter().map(setting).collect());
        let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(TIMEOUT_MS);
        let created = self.cluster.insist(async |cluster| {
            let answer = cluster.ask_any(5, &request).await?;
            for topic in answer.topics.iter().filter(|it| it.error_code != ErrorCode::TopicAlreadyExists.code()) {
                check_said(topic.error_code, &format!("{name} cannot be created"), topic.error_message.as_ref())?;
            }
            describe(cluster, name).await?.1.ok_or_else(|| AskFailure::Passing(format!("{name} is not known yet")))
        });
        created.await
    }

    /// Gives the topic these settings and no others.
    pub(super) async fn configure(&mut self, settings: &BTreeMap<String, String>) -> Result<(), String> {
        let name = self.name;
        let setting = |(key, value): (&String, &String)| {
            AlterableConfig::default().with_name(text(key)).with_value(Some(text(value)))
        };
        let resource = AlterConfigsResource::default()
            .with_resource_type(TOPIC)
            .with_resource_name(text(name))
            .with_configs(settings.iter().map(setting).collect());
        let request = AlterConfigsRequest::default().with_resources(vec![resource]);
        let altered = self.cluster.insist(async |cluster| {
            let answer = cluster.ask_any(2, &request).await?;
            let what = format!("the settings of {name} cannot be set");
            answer.responses.iter().try_for_each(|it| check_said(it.error_code, &what, it.error_message.as_ref()))
        });
        altered.await
    }

    /// Some whole batches, from the one that holds `from` on.
    pub(super) async fn fetch(
        &mut self,
        partition: PartitionIndex,
        from: Offset,
    ) -> Result<Vec<(BatchHeader, Bytes)>, String> {
        let fetched = self.cluster.fetch(self.name, partition, from, Visible::Everything).await?;
        Ok(batches(fetched.unwrap_or_default().records).map_while(Result::ok).collect())
    }

    /// Stores restored batches on all replicas in sync. False if the log does not end where they begin.
    pub(super) async fn append(&mut self, partition: PartitionIndex, batches: Bytes) -> Result<bool, String> {
        let name = self.name;
        let data = PartitionProduceData::default().with_index(partition).with_records(Some(batches));
        let data = TopicProduceData::default().with_name(topic_name(name)).with_partition_data(vec![data]);
        let request = ProduceRequest::default()
            .with_transactional_id(None)
            .with_acks(-1)
            .with_timeout_ms(TIMEOUT_MS)
            .with_topic_data(vec![data]);
        let stored = self.cluster.insist(async |cluster| {
            let answer = cluster.ask_leader((name, partition), 8, &request).await?;
            let found = answer.responses.iter().flat_map(|topic| &topic.partition_responses).next();
            let code = ErrorCode::from_code(found.ok_or_else(|| unanswered(name, partition))?.error_code);
            let refused = |advice: &str| AskFailure::Lasting(format!("{name}-{partition}: {}: {advice}", code.name()));
            match code {
                ErrorCode::OffsetOutOfRange => Ok(false),
                ErrorCode::InvalidRecord => Err(refused("its leader must be an Ottla that has restore-topic")),
                ErrorCode::TopicAuthorizationFailed => Err(refused("this takes the rights Write and Alter")),
                ErrorCode::MessageTooLarge => Err(refused("--set a larger ottla.max.decompressed.batch.bytes")),
                _ => check(code, &format!("{name}-{partition}")).map(|()| true),
            }
        });
        stored.await
    }

    /// Makes `start` the first offset of a partition.
    pub(super) async fn start_at(&mut self, partition: PartitionIndex, start: Offset) -> Result<(), String> {
        let name = self.name;
        let asked = DeleteRecordsPartition::default().with_partition_index(partition).with_offset(start);
        let asked = DeleteRecordsTopic::default().with_name(topic_name(name)).with_partitions(vec![asked]);
        let request = DeleteRecordsRequest::default().with_topics(vec![asked]).with_timeout_ms(TIMEOUT_MS);
        let deleted = self.cluster.insist(async |cluster| {
            let answer = cluster.ask_leader((name, partition), 1, &request).await?;
            let found = answer.topics.iter().flat_map(|topic| &topic.partitions).next();
            let what = format!("{name}-{partition} cannot start at offset {start}");
            match ErrorCode::from_code(found.ok_or_else(|| unanswered(name, partition))?.error_code) {
                // The leader does not know yet that compaction is off, or a new one what is committed.
                code @ (ErrorCode::PolicyViolation | ErrorCode::OffsetOutOfRange) => {
                    Err(AskFailure::Passing(format!("{what}: {}", code.name())))
                }
                code => check(code, &what),
            }
        });
        deleted.await
    }

    /// Commits offsets for a group without members. They have no leader epoch: those of the new topic begin anew.
    pub(super) async fn commit(
        &mut self,
        group: &str,
        offsets: &BTreeMap<PartitionIndex, (Offset, Arc<str>)>,
    ) -> Result<(), String> {
        let committed = |(partition, (offset, metadata)): (&PartitionIndex, &(Offset, Arc<str>))| {
            OffsetCommitRequestPartition::default()
                .with_partition_index(*partition)
                .with_committed_offset(*offset)
                .with_committed_leader_epoch(-1)
                .with_committed_metadata(Some(text(metadata)))
        };
        let topic = OffsetCommitRequestTopic::default()
            .with_name(topic_name(self.name))
            .with_partitions(offsets.iter().map(committed).collect());
        let request = OffsetCommitRequest::default()
            .with_group_id(GroupId(text(group)))
            .with_generation_id_or_member_epoch(-1)
            .with_topics(vec![topic]);
        let committed = self.cluster.insist(async |cluster| {
            let answer = cluster.ask_coordinator(group, 7, &request).await?;
            let mut codes = answer.topics.iter().flat_map(|topic| &topic.partitions).map(|it| it.error_code);
            codes.try_for_each(|code| match ErrorCode::from_code(code) {
                ErrorCode::UnknownMemberId => Err(AskFailure::Lasting("it has active members".into())),
                code => check(code, "its coordinator refuses"),
            })
        });
        committed.await
    }
}

async fn describe(cluster: &mut Cluster, name: &str) -> Result<(usize, Option<TopicShape>), AskFailure> {
    let topics = vec![MetadataRequestTopic::default().with_name(Some(topic_name(name)))];
    let request = MetadataRequest::default().with_topics(Some(topics)).with_allow_auto_topic_creation(false);
    let answer = cluster.ask_any(12, &request).await?;
    let found = answer.topics.iter().find(|topic| topic.error_code != ErrorCode::UnknownTopicOrPartition.code());
    let Some(topic) = found else { return Ok((answer.brokers.len(), None)) };
    check(ErrorCode::from_code(topic.error_code), name)?;
    let replication_factor = topic.partitions.iter().map(|partition| partition.replica_nodes.len()).min().unwrap_or(0);
    let shape = TopicShape { id: topic.topic_id.into(), partitions: topic.partitions.len(), replication_factor };
    Ok((answer.brokers.len(), Some(shape)))
}

/// As [`check`], with the broker's own words.
fn check_said(code: i16, what: &str, said: Option<&StrBytes>) -> Result<(), AskFailure> {
    let what = said.filter(|said| !said.is_empty()).map_or(what.to_owned(), |said| format!("{what} ({said})"));
    check(ErrorCode::from_code(code), &what)
}
