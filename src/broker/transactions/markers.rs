//! Transaction markers, which record the end of a transaction in each of its partitions (WriteTxnMarkers).
//!
//! Invariant: a marker counts as written once the in-sync replicas have it and, for consumer offsets partitions, once
//! the group coordinator has applied it. It may be written again at any time. After a restore, a commit marker that
//! might apply to a different transaction is written as an abort.

use futures_util::future::join_all;
use kafka_protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use kafka_protocol::messages::{ProducerId as WireProducerId, WriteTxnMarkersRequest};

use super::{TransactionManager, partitions_of};
use crate::translate::topic_name;
use ottla_base::env::BoxFuture;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{BrokerId, PartitionIndex, internal_topics};
use ottla_client::Destination;
use ottla_coordinator::TransactionMarker;
use ottla_coordinator::transaction::{EPOCH_PER_TRANSACTION, TransactionTopic};
use ottla_metadata::is_restored_producer;
use ottla_partitions::Origin;
use ottla_wire::bridge;

/// The first version that includes `transaction.version`.
const VERSION: i16 = 2;

impl TransactionManager {
    /// Requests that the leader of these partitions write a marker. Returns one code for each partition, in order.
    pub(super) async fn write_at_leader(
        &self,
        leader: BrokerId,
        marker: TransactionMarker,
        topics: &[TransactionTopic],
    ) -> Vec<ErrorCode> {
        if leader == self.node {
            return self.write_here(marker, topics).await;
        }
        let count = partitions_of(topics).count();
        let response = match self.leaders.send(Destination::Node(leader), VERSION, &request(marker, topics)).await {
            Ok(response) => response,
            Err(why) => {
                tracing::debug!(%why, "cannot send transaction markers");
                return vec![why.code(); count];
            }
        };
        let topics = response.markers.into_iter().flat_map(|marker| marker.topics);
        let codes = topics.flat_map(|topic| topic.partitions).map(|result| ErrorCode::from_code(result.error_code));
        let mut codes: Vec<_> = codes.collect();
        codes.resize(count, ErrorCode::UnknownServerError);
        codes
    }

    /// Writes a marker to partitions that this broker leads. One code for each partition, in order, when all are
    /// committed.
    pub async fn write_here(&self, marker: TransactionMarker, topics: &[TransactionTopic]) -> Vec<ErrorCode> {
        // Append all markers before waiting for the first, so that they share a sync.
        let written: Vec<_> = partitions_of(topics).map(|(topic, index)| self.write(marker, topic, index)).collect();
        join_all(written).await.into_iter().map(|written| written.err().unwrap_or(ErrorCode::None)).collect()
    }

    fn write(
        &self,
        mut marker: TransactionMarker,
        topic: &str,
        index: PartitionIndex,
    ) -> BoxFuture<'static, Result<(), ErrorCode>> {
        marker.end.committed &= !self.may_commit_other_transaction(&marker, topic, index);
        if topic == internal_topics::CONSUMER_OFFSETS {
            let written = self.groups.write_marker(index, marker);
            return Box::pin(async move {
                written.await.map_err(|code| match code {
                    // The sender looks for the leader of the partition, and not for a coordinator.
                    ErrorCode::CoordinatorLoadInProgress
                    | ErrorCode::CoordinatorNotAvailable
                    | ErrorCode::NotCoordinator => ErrorCode::NotLeaderOrFollower,
                    code => code,
                })
            });
        }
        let image = self.metadata.image();
        let appended = match image.topics.by_name(topic) {
            None => Err(ErrorCode::UnknownTopicOrPartition),
            Some(topic) => self.partitions.of(topic, index).and_then(|partition| {
                let appended = partition.append_marker(&marker, Origin::Client)?;
                Ok(partition.committed(appended.epoch, appended.end_offset))
            }),
        };
        match appended {
            Ok(committed) => Box::pin(committed),
            Err(code) => Box::pin(std::future::ready(Err(code))),
        }
    }

    /// True if the partition and the coordinator come from different backups, and the transaction that is open here may
    /// not be the one that the marker commits. Without an epoch per transaction, that can never be ruled out.
    fn may_commit_other_transaction(&self, marker: &TransactionMarker, topic: &str, index: PartitionIndex) -> bool {
        let image = self.metadata.image();
        if !is_restored_producer(&image, marker.producer_id) {
            return false;
        }
        if marker.transaction_version < EPOCH_PER_TRANSACTION {
            return true;
        }
        let partition = image.topics.by_name(topic).and_then(|topic| self.partitions.of(topic, index).ok());
        let producers = partition.map(|partition| partition.active_producers()).unwrap_or_default();
        let open = producers.iter().find(|it| it.id == marker.producer_id && it.txn_first_offset.is_some());
        open.is_some_and(|open| open.epoch < marker.producer_epoch.saturating_sub(1))
    }
}

fn request(marker: TransactionMarker, topics: &[TransactionTopic]) -> WriteTxnMarkersRequest {
    let topic = |topic: &TransactionTopic| {
        let name = topic_name(&topic.topic);
        WritableTxnMarkerTopic::default().with_name(name).with_partition_indexes(topic.partitions.clone())
    };
    let mut written = WritableTxnMarker::default()
        .with_producer_id(WireProducerId(marker.producer_id))
        .with_producer_epoch(marker.producer_epoch)
        .with_transaction_result(marker.end.committed)
        .with_coordinator_epoch(marker.end.coordinator_epoch)
        .with_topics(topics.iter().map(topic).collect());
    let version = i8::try_from(marker.transaction_version).unwrap_or(0);
    bridge::carry_i8(&mut written.unknown_tagged_fields, bridge::TRANSACTION_VERSION, version);
    WriteTxnMarkersRequest::default().with_markers(vec![written])
}
