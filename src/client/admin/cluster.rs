//! A cluster's brokers and topics, as reported by the Metadata API.
//!
//! Invariant: every list is sorted, so the result does not depend on which broker responded.

use std::collections::BTreeMap;

use kafka_protocol::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};
use kafka_protocol::messages::{
    BrokerId as WireBrokerId, DescribeClusterRequest, DescribeLogDirsRequest, MetadataResponse,
};

use crate::client::KafkaClient;
use crate::error::{ClientError, Refusal};
use crate::leaders::PartitionName;
use crate::metadata::{METADATA_VERSIONS, metadata_request};
use crate::routes::Destination;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{BrokerId, PartitionIndex};
use ottla_security::acl::Operation;

/// A cluster and its live brokers.
#[derive(Clone, Debug)]
pub struct ClusterDescription {
    pub id: String,
    /// The broker that accepts requests for the controller. With a controller quorum, this may be any broker.
    pub controller: Option<BrokerId>,
    pub brokers: Vec<BrokerDescription>,
}

/// A live broker, with its address on the listener that this client uses.
#[derive(Clone, Debug)]
pub struct BrokerDescription {
    pub id: BrokerId,
    pub host: String,
    pub port: i32,
    pub rack: Option<String>,
}

/// A topic with its partitions.
#[derive(Clone, Debug)]
pub struct TopicDescription {
    pub name: String,
    pub is_internal: bool,
    pub partitions: Vec<PartitionDescription>,
    /// This client's authorized operations on the topic. Empty unless they were requested.
    pub operations: Vec<Operation>,
}

/// Partition health, ordered so that a worse state compares greater.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum ReplicationHealth {
    Healthy,
    /// A replica is not in sync.
    UnderReplicated,
    /// There is no leader.
    Offline,
}

/// Where a partition is stored.
#[derive(Clone, Debug)]
pub struct PartitionDescription {
    pub index: PartitionIndex,
    pub leader: Option<BrokerId>,
    /// The preferred leader comes first.
    pub replicas: Vec<BrokerId>,
    pub isr: Vec<BrokerId>,
}

impl KafkaClient {
    /// Returns the cluster ID and the live brokers. Requires no ACL.
    pub async fn describe_cluster(&self) -> Result<ClusterDescription, ClientError> {
        let MetadataResponse { cluster_id, controller_id, brokers, .. } = self.metadata(Some(&[])).await?;
        let brokers = brokers.into_iter().map(|broker| BrokerDescription {
            id: BrokerId(broker.node_id.0),
            host: broker.host.to_string(),
            port: broker.port,
            rack: broker.rack.map(|rack| rack.to_string()),
        });
        let mut brokers: Vec<_> = brokers.collect();
        brokers.sort_by_key(|broker| broker.id);
        Ok(ClusterDescription {
            id: cluster_id.unwrap_or_default().to_string(),
            controller: node(controller_id),
            brokers,
        })
    }

    /// Returns whether this client is authorized for an operation on the cluster. The broker records no refusal for a
    /// negative result. Without Describe on the cluster, the result is always false.
    pub async fn may_on_cluster(&self, operation: Operation) -> Result<bool, ClientError> {
        let request = DescribeClusterRequest::default().with_include_cluster_authorized_operations(true);
        let allowed = self.call(Destination::Any, 0..=1, &request, |response| {
            Refusal::check_with(response.error_code, "the cluster", response.error_message.as_ref())?;
            Ok(response.cluster_authorized_operations & (1 << operation.code()) != 0)
        });
        allowed.await
    }

    /// Returns the size in bytes of each replica on a broker's disks. Requires Describe on the cluster.
    pub async fn replica_sizes(&self, broker: BrokerId) -> Result<BTreeMap<PartitionName, u64>, ClientError> {
        let request = DescribeLogDirsRequest::default().with_topics(None);
        let described = self.call(Destination::Node(broker), 1..=4, &request, |response| {
            let subject = format_args!("the log directories of broker {broker}");
            // Before version 3, a client that is denied gets an empty list of directories.
            let is_denied = response.error_code == 0 && response.results.is_empty();
            let code = if is_denied { ErrorCode::ClusterAuthorizationFailed.code() } else { response.error_code };
            Refusal::check(code, subject)?;
            let mut sizes = BTreeMap::new();
            for topic in response.results.iter().flat_map(|directory| &directory.topics) {
                for log in topic.partitions.iter().filter(|log| !log.is_future_key) {
                    let bytes = log.partition_size.max(0).unsigned_abs();
                    sizes.insert(PartitionName::new(&topic.name, log.partition_index), bytes);
                }
            }
            Ok(sizes)
        });
        described.await
    }

    /// Describes those of the named topics that exist. With `None`, returns all topics that this client may describe.
    pub async fn describe_topics(
        &self,
        names: Option<&[&str]>,
        with_operations: bool,
    ) -> Result<Vec<TopicDescription>, ClientError> {
        let request = metadata_request(names).with_include_topic_authorized_operations(with_operations);
        let described = self.call(Destination::Any, METADATA_VERSIONS, &request, |response| {
            let mut topics = Vec::with_capacity(response.topics.len());
            for found in response.topics {
                let code = found.error_code;
                let found = topic(found);
                match ErrorCode::from_code(code) {
                    ErrorCode::UnknownTopicOrPartition => continue,
                    ErrorCode::ReplicaNotAvailable => {}
                    _ => Refusal::check(code, &found.name)?,
                }
                topics.push(found);
            }
            topics.sort_by(|a, b| a.name.cmp(&b.name));
            Ok(topics)
        });
        described.await
    }
}

impl TopicDescription {
    /// The partition with this number.
    pub fn partition(&self, index: PartitionIndex) -> Option<&PartitionDescription> {
        self.partitions.get(self.partitions.binary_search_by_key(&index, |partition| partition.index).ok()?)
    }

    /// The health of the topic's least healthy partition.
    pub fn health(&self) -> ReplicationHealth {
        self.partitions.iter().map(PartitionDescription::health).max().unwrap_or(ReplicationHealth::Healthy)
    }

    /// The smallest replica count of any partition. A partition that is being reassigned has more replicas.
    pub fn replication_factor(&self) -> usize {
        self.partitions.iter().map(|partition| partition.replicas.len()).min().unwrap_or(0)
    }

    /// True for Kafka's internal topics and for service topics such as `_schemas`. Listings hide them by default.
    pub fn looks_internal(&self) -> bool {
        self.is_internal || self.name.starts_with('_')
    }
}

impl PartitionDescription {
    pub fn health(&self) -> ReplicationHealth {
        match self.leader {
            None => ReplicationHealth::Offline,
            Some(_) if self.isr.len() < self.replicas.len() => ReplicationHealth::UnderReplicated,
            Some(_) => ReplicationHealth::Healthy,
        }
    }
}

impl ReplicationHealth {
    /// The label shown in command output and console pages.
    pub fn word(self) -> &'static str {
        ["healthy", "under-replicated", "offline"][self as usize]
    }
}

fn topic(found: MetadataResponseTopic) -> TopicDescription {
    let mut partitions: Vec<_> = found.partitions.iter().map(partition).collect();
    partitions.sort_by_key(|partition| partition.index);
    // An operation's code is its bit position. If operations were not requested, the broker sets only the highest bit.
    let is_allowed = |operation: &Operation| found.topic_authorized_operations & (1 << operation.code()) != 0;
    TopicDescription {
        operations: Operation::ALL_VALUES.iter().copied().filter(is_allowed).collect(),
        name: found.name.as_ref().map(|name| name.to_string()).unwrap_or_default(),
        is_internal: found.is_internal,
        partitions,
    }
}

fn partition(found: &MetadataResponsePartition) -> PartitionDescription {
    let ids = |ids: &[WireBrokerId]| ids.iter().map(|id| BrokerId(id.0)).collect();
    PartitionDescription {
        index: found.partition_index,
        leader: node(found.leader_id),
        replicas: ids(&found.replica_nodes),
        isr: ids(&found.isr_nodes),
    }
}

/// The protocol writes -1 for no broker.
fn node(id: WireBrokerId) -> Option<BrokerId> {
    (id.0 >= 0).then_some(BrokerId(id.0))
}
