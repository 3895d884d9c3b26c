//! Transactions across brokers: a coordinator decides in its shard, while the partitions may be on any broker.
//!
//! ```text
//!  membership   leader → coordinator: is this partition part of the transaction? add it
//!  markers      coordinator → leaders: the transaction has ended
//!  completion   the task of each led shard that has the markers written
//! ```
//!
//! Invariants: a request to this broker itself uses no connection. Every request that another broker may not have
//! received is sent again, or its failure is reported to a client that retries it.

mod completion;
#[path = "../../legacy/transactions.rs"]
pub(crate) mod legacy;
mod markers;
mod membership;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use tokio::task::AbortHandle;

pub use self::membership::{TransactionClient, TxnPartitionsQuery};
use crate::handles::BrokerHandles;
use crate::producer_ids::ProducerIds;
use ottla_base::env::Env;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{BrokerId, PartitionIndex, ProducerId, ProducerIdentity, TopicName};
use ottla_client::KafkaClient;
use ottla_config::Config;
use ottla_coordinator::transaction::{TransactionShard, TransactionTopic};
use ottla_coordinator::{GroupCoordinator, TransactionCoordinator, TypedRequest};
use ottla_metadata::Metadata;
use ottla_partitions::Partitions;

const CLIENT_ID: &str = "ottla-transactions";

/// Coordinates transactions, verifies transactional writes, and writes markers.
pub struct TransactionManager {
    env: Env,
    node: BrokerId,
    config: Arc<ArcSwap<Config>>,
    metadata: Metadata,
    partitions: Partitions,
    groups: GroupCoordinator,
    /// The transactional ids that this broker coordinates.
    pub coordinator: TransactionCoordinator,
    producer_ids: ProducerIds,
    /// The client for coordinators on other brokers.
    coordinators: KafkaClient,
    /// Sends markers to other brokers. It has connections of its own, because a marker may wait long for its commit.
    leaders: KafkaClient,
    /// Partitions that a coordinator did not confirm, for metrics.
    pub failed_verifications: AtomicU64,
    /// The tasks that complete transactions, by partition of `__transaction_state`.
    pub completing: Mutex<BTreeMap<PartitionIndex, AbortHandle>>,
    legacy: legacy::TransactionManagerSlot,
}

impl TransactionManager {
    /// Creates a manager, which completes no transactions until it is notified of a leadership.
    pub fn new(handles: &BrokerHandles, coordinator: TransactionCoordinator) -> TransactionManager {
        TransactionManager {
            env: handles.env.clone(),
            node: handles.node,
            config: handles.config.clone(),
            metadata: handles.metadata.clone(),
            partitions: handles.partitions.clone(),
            groups: handles.groups.clone(),
            coordinator,
            producer_ids: ProducerIds::default(),
            coordinators: handles.client(CLIENT_ID),
            leaders: handles.client(CLIENT_ID),
            failed_verifications: AtomicU64::new(0),
            completing: Mutex::default(),
            legacy: handles.into(),
        }
    }

    /// A producer id that was never used; `CoordinatorLoadInProgress` if the controller reserves none.
    pub async fn next_producer_id(&self) -> Result<ProducerId, ErrorCode> {
        self.producer_ids.next(&self.metadata).await
    }

    /// Sends the coordinator a request that may need an unused producer ID. That is rare, so the request is first sent
    /// without one.
    pub async fn decide<R>(
        &self,
        transactional_id: &str,
        request: impl Fn(Option<ProducerId>) -> R,
    ) -> Result<ProducerIdentity, ErrorCode>
    where
        R: TypedRequest<TransactionShard, Answer = Option<ProducerIdentity>>,
    {
        if let Some(producer) = self.coordinator.send(transactional_id, request(None)).await? {
            return Ok(producer);
        }
        let id = self.next_producer_id().await?;
        let producer = self.coordinator.send(transactional_id, request(Some(id))).await?;
        producer.ok_or(ErrorCode::UnknownServerError)
    }
}

/// Appends a partition to a list that is grouped by topic, preserving the order.
pub fn push_partition(topics: &mut Vec<TransactionTopic>, topic: &TopicName, partition: PartitionIndex) {
    match topics.last_mut().filter(|last| last.topic == *topic) {
        Some(last) => last.partitions.push(partition),
        None => topics.push(TransactionTopic { topic: topic.clone(), partitions: vec![partition] }),
    }
}

/// Every partition of a list that is grouped by topic, in order.
pub fn partitions_of(topics: &[TransactionTopic]) -> impl Iterator<Item = (&TopicName, PartitionIndex)> {
    topics.iter().flat_map(|topic| topic.partitions.iter().map(|partition| (&topic.topic, *partition)))
}
