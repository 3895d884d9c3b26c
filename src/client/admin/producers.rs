//! Describes open transactions with Kafka's own APIs (KIP-664), as seen by partition leaders and by transaction
//! coordinators.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::describe_producers_response::ProducerState;
use kafka_protocol::messages::{DescribeProducersRequest, DescribeTransactionsRequest, ListTransactionsRequest};

use crate::client::KafkaClient;
use crate::error::{ClientError, Refusal};
use crate::leaders::{PartitionName, by_topic};
use crate::routes::Destination;
use crate::text::text;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{Offset, ProducerId, WallMillis};

/// A producer whose state is tracked by a partition leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PartitionProducer {
    pub id: ProducerId,
    pub epoch: i32,
    /// The timestamp of its last batch, which the producer may have chosen.
    pub last_timestamp_ms: WallMillis,
    /// The first offset of its open transaction.
    pub transaction_start: Option<Offset>,
}

/// A producer's transaction, as seen by its coordinator.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CoordinatedTransaction {
    pub transactional_id: String,
    /// The state as Kafka names it, such as `Ongoing` or `CompleteCommit`.
    pub state: String,
    /// The partitions in which the transaction has not ended yet.
    pub partitions: BTreeSet<PartitionName>,
}

impl KafkaClient {
    /// Describes the producers of the given partitions, with one request per leader. Requires Read on their topics, and
    /// Kafka 2.8.
    pub async fn describe_producers(
        &self,
        partitions: Vec<PartitionName>,
    ) -> BTreeMap<PartitionName, Result<Vec<PartitionProducer>, ClientError>> {
        let request = |names: &[PartitionName]| {
            let topics = by_topic(names).map(|(topic, names)| {
                let requested = TopicRequest::default().with_name(text(topic).into());
                requested.with_partition_indexes(names.iter().map(|name| name.partition).collect())
            });
            DescribeProducersRequest::default().with_topics(topics.collect())
        };
        let described = self.query_leaders(partitions, 0..=0, request, |response| {
            let mut found = BTreeMap::new();
            for topic in &response.topics {
                for one in &topic.partitions {
                    let name = PartitionName::new(&topic.name, one.partition_index);
                    let checked = Refusal::check_with(one.error_code, &name, one.error_message.as_ref());
                    found.insert(name, checked.map(|()| one.active_producers.iter().map(producer).collect()));
                }
            }
            found
        });
        described.await.into_iter().map(|(name, outcome)| (name, outcome.result)).collect()
    }

    /// Returns the transactions of these producers, limited to the transactional IDs that this client may describe.
    /// Requires Kafka 3.0.
    pub async fn transactions_of(
        &self,
        producers: &[ProducerId],
    ) -> Result<BTreeMap<ProducerId, CoordinatedTransaction>, ClientError> {
        // A broker interprets an empty list as all producers.
        if producers.is_empty() {
            return Ok(BTreeMap::new());
        }
        let ids = producers.iter().map(|id| (*id).into()).collect();
        let request = ListTransactionsRequest::default().with_producer_id_filters(ids);
        self.retry(|| self.transactions_once(&request)).await
    }

    async fn transactions_once(
        &self,
        request: &ListTransactionsRequest,
    ) -> Result<BTreeMap<ProducerId, CoordinatedTransaction>, ClientError> {
        let mut found = BTreeMap::new();
        for broker in self.describe_cluster().await?.brokers {
            let to = Destination::Node(broker.id);
            let listed = self.attempt(to, 0..=1, request, |response| {
                Refusal::check(response.error_code, "transactions").map(|()| response.transaction_states)
            });
            let ids = listed.await?.into_iter().map(|listed| listed.transactional_id).collect();
            let request = DescribeTransactionsRequest::default().with_transactional_ids(ids);
            let described = self.attempt(to, 0..=0, &request, |response| {
                let mut states = response.transaction_states;
                states.retain(|it| it.error_code != ErrorCode::TransactionalIdNotFound.code());
                states.iter().try_for_each(|it| Refusal::check(it.error_code, it.transactional_id.as_str()))?;
                Ok(states)
            });
            for one in described.await? {
                let partitions = one.topics.iter().flat_map(|topic| {
                    topic.partitions.iter().map(|partition| PartitionName::new(&topic.topic, *partition))
                });
                let transactional_id = one.transactional_id.to_string();
                let state = one.transaction_state.to_string();
                let partitions = partitions.collect();
                found.insert(one.producer_id.0, CoordinatedTransaction { transactional_id, state, partitions });
            }
        }
        Ok(found)
    }
}

fn producer(state: &ProducerState) -> PartitionProducer {
    PartitionProducer {
        id: state.producer_id.0,
        epoch: state.producer_epoch,
        last_timestamp_ms: state.last_timestamp,
        transaction_start: Some(state.current_txn_start_offset).filter(|offset| *offset >= 0),
    }
}
