//! Open transactions, as seen by partition leaders and by transaction coordinators. Pure.

use serde::{Deserialize, Serialize};

use crate::AdminRequest;
use ottla_base::ids::{Offset, PartitionIndex, ProducerId};

/// The maximum number of open writes that a leader lists. It prefers those that have been idle longest.
pub const UNSTABLE_WRITES_MAX: usize = 5000;

/// Requests the open transactions in the partitions that a broker leads. The client needs Read on a topic, as for
/// DescribeProducers, or Describe on both the topic and the cluster.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct UnstableWritesRequest {
    /// `None`: all topics.
    pub topics: Option<Vec<String>>,
}

/// One leader's response.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct UnstableWrites {
    pub writes: Vec<UnstableWrite>,
    pub left_out: usize,
}

/// What one producer has written to one partition in a transaction that is open.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct UnstableWrite {
    pub topic: String,
    pub partition: PartitionIndex,
    pub producer_id: ProducerId,
    pub producer_epoch: i16,
    /// The coordinator epoch of the producer's last marker in this partition; -1 before the first marker.
    pub coordinator_epoch: i32,
    pub first_offset: Offset,
    /// The time since the producer's last batch here, by the leader's clock.
    pub idle_ms: i64,
    /// The last stable offset and the high watermark of the partition.
    pub last_stable: Offset,
    pub end: Offset,
}

/// Queries which of these producers have an ongoing transaction that the broker coordinates.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct TransactionOwnersRequest {
    pub producer_ids: Vec<ProducerId>,
}

/// One coordinator's response.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct TransactionOwners {
    pub owners: Vec<TransactionOwner>,
    /// The partitions of `__transaction_state` for which the response is complete. `shard_count` is that topic's
    /// partition count.
    pub shards: Vec<PartitionIndex>,
    pub shard_count: usize,
}

/// A transaction that its coordinator has not completed.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct TransactionOwner {
    pub producer_id: ProducerId,
    /// `None` for a client without Describe on the transactional id.
    pub transactional_id: Option<String>,
    /// Kafka's name for the state: `Ongoing`, `PrepareCommit` or `PrepareAbort`.
    pub state: String,
    /// The time since it began, by the coordinator's clock.
    pub age_ms: i64,
    /// `None` if the transaction has no timeout because it takes part in a two-phase commit.
    pub timeout_ms: Option<i64>,
    /// The transaction's partitions by topic, limited to the topics that the client may describe.
    pub topics: Vec<(String, Vec<PartitionIndex>)>,
}

impl AdminRequest for UnstableWritesRequest {
    const NAME: &'static str = "unstable-writes";
    type Answer = UnstableWrites;
}

impl AdminRequest for TransactionOwnersRequest {
    const NAME: &'static str = "transaction-owners";
    type Answer = TransactionOwners;
}
