//! The requests that a restore sends to the cluster for its target topic.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use ottla_base::error::ErrorCode;
use ottla_base::ids::{Offset, PartitionIndex, TopicId};
use ottla_client::{ClientError, CommittedOffset, IsolationLevel, KafkaClient, RetryPolicy, TopicPlan, is_retriable};
use ottla_records::{BatchHeader, batches};

/// A topic of the live cluster, which need not exist yet.
pub(super) struct LiveTopic<'a> {
    pub client: KafkaClient,
    pub name: &'a str,
}

/// A topic that exists.
pub(super) struct LiveTopicLayout {
    pub id: TopicId,
    pub partitions: usize,
    pub replication_factor: usize,
}

/// The size of a topic that is yet to be created.
#[derive(Clone, Copy)]
pub(super) struct PlannedTopicLayout {
    pub partitions: usize,
    pub replication_factor: usize,
}

impl LiveTopic<'_> {
    /// The topic, if it exists.
    pub(super) async fn describe(&self) -> Result<Option<LiveTopicLayout>, ClientError> {
        Ok(self.client.topic(self.name).await?.map(|topic| LiveTopicLayout {
            id: topic.topic_id.into(),
            partitions: topic.partitions.len(),
            replication_factor: topic.partitions.iter().map(|it| it.replica_nodes.len()).min().unwrap_or(0),
        }))
    }

    /// The request that creates the topic. It gets no more replicas than the cluster has brokers.
    pub(super) async fn plan(
        &self,
        PlannedTopicLayout { partitions, replication_factor }: PlannedTopicLayout,
        settings: &BTreeMap<String, String>,
    ) -> Result<TopicPlan, ClientError> {
        let brokers = self.client.metadata(Some(&[])).await?.brokers.len();
        Ok(TopicPlan {
            name: self.name.to_owned(),
            partitions: Some(i32::try_from(partitions).unwrap_or(i32::MAX)),
            replicas: Some(i16::try_from(replication_factor.min(brokers).max(1)).unwrap_or(i16::MAX)),
            assignment: Vec::new(),
            settings: settings.clone().into_iter().collect(),
        })
    }

    /// Creates the topic, unless another client does so first, and waits until it appears in the metadata.
    pub(super) async fn create(&self, plan: &TopicPlan) -> Result<LiveTopicLayout, ClientError> {
        let name = self.name;
        if let Err(error) = self.client.create_topic(plan).await
            && error.code() != ErrorCode::TopicAlreadyExists
        {
            return Err(error.about(format_args!("cannot create topic {name}")));
        }
        let code = ErrorCode::UnknownTopicOrPartition;
        let unknown =
            || ClientError::Unavailable { code, why: format!("topic {name} is not in the cluster metadata yet") };
        self.client.retry(|| async { self.describe().await?.ok_or_else(unknown) }).await
    }

    /// Gives the topic these settings and no others.
    pub(super) async fn configure(&self, settings: &BTreeMap<String, String>) -> Result<(), ClientError> {
        let set = self.client.set_topic_settings(self.name, settings).await;
        set.map_err(|error| error.about(format_args!("cannot configure topic {}", self.name)))
    }

    /// Fetches complete batches, starting with the one that contains `from`.
    pub(super) async fn fetch(
        &self,
        partition: PartitionIndex,
        from: Offset,
    ) -> Result<Vec<(BatchHeader, Bytes)>, ClientError> {
        let fetched = self.client.fetch(self.name, partition, from, IsolationLevel::Everything).await?;
        Ok(batches(fetched.unwrap_or_default().records).map_while(Result::ok).collect())
    }

    /// Appends restored batches to all in-sync replicas. Returns false if the log does not end where they begin.
    pub(super) async fn append(&self, partition: PartitionIndex, batches: Bytes) -> Result<bool, String> {
        let Err(error) = self.client.produce(self.name, partition, batches).await else { return Ok(true) };
        let advice = match error.code() {
            ErrorCode::OffsetOutOfRange => return Ok(false),
            ErrorCode::InvalidRecord => "the partition leader must run a version of Ottla that supports restore-topic",
            ErrorCode::TopicAuthorizationFailed => "restoring requires Write and Alter on the topic",
            ErrorCode::MessageTooLarge => "use --set to increase ottla.max.decompressed.batch.bytes",
            _ => return Err(error.into()),
        };
        Err(format!("{}: {advice}", String::from(error)))
    }

    /// Sets the log start offset of a partition to `start`.
    pub(super) async fn set_log_start(&self, partition: PartitionIndex, start: Offset) -> Result<(), String> {
        // The leader may not know yet that compaction is off, and a new leader may not know yet what is committed.
        let is_retriable = |code| is_retriable(code) || code == ErrorCode::OffsetOutOfRange;
        let client = self.client.with_retries(RetryPolicy { is_retriable, ..RetryPolicy::DEFAULT });
        let is_retriable = |code| code == ErrorCode::PolicyViolation;
        let briefly = RetryPolicy { is_retriable, attempts_max: 8, ..RetryPolicy::DEFAULT };
        let deleted = briefly.run(client.env(), || client.delete_records(self.name, partition, start)).await;
        deleted.map_err(|error| {
            let advice = match error.code() {
                ErrorCode::PolicyViolation => {
                    ". The topic probably has deletion protection. Exclude it from that policy, and restore again"
                }
                _ => "",
            };
            let what = format!("cannot set the start offset of {}-{partition} to {start}", self.name);
            String::from(error.about(format_args!("{what}"))) + advice
        })
    }

    /// Commits offsets for a group without members. They have no leader epoch, because the new topic's epochs start
    /// over.
    pub(super) async fn commit(
        &self,
        group: &str,
        offsets: &BTreeMap<PartitionIndex, (Offset, Arc<str>)>,
    ) -> Result<(), String> {
        let offsets = offsets.iter().map(|(&partition, (offset, metadata))| CommittedOffset {
            partition,
            offset: *offset,
            metadata: metadata.to_string(),
        });
        let committed = self.client.commit(group, self.name, &offsets.collect::<Vec<_>>(), None).await;
        committed.map_err(|error| match error.code() {
            ErrorCode::UnknownMemberId => "the group has active members".into(),
            _ => error.about("the coordinator rejected the commit").into(),
        })
    }
}
