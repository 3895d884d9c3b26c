//! WriteTxnMarkers (27): sent by a transaction coordinator to write commit or abort markers to partitions that this
//! broker leads.
//!
//! v1: flexible. v2: the transaction version. `kafka-transactions.sh abort` also sends it, to end a transaction that
//! its coordinator no longer knows.

use futures_util::future::join_all;
use kafka_protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use kafka_protocol::messages::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use kafka_protocol::messages::{WriteTxnMarkersRequest, WriteTxnMarkersResponse};

use crate::context::{Context, Services};
use crate::reply::Reply;
use ottla_base::error::ErrorCode;
use ottla_broker::deadlines::millis;
use ottla_coordinator::TransactionMarker;
use ottla_coordinator::transaction::TransactionTopic;
use ottla_records::EndMarker;
use ottla_wire::bridge;

/// Writes every marker, and responds once all of them are committed.
pub async fn handle(ctx: &Context, request: WriteTxnMarkersRequest) -> Reply<WriteTxnMarkersResponse> {
    let services = ctx.services.clone();
    Reply::Later(Box::pin(async move {
        let written = request.markers.into_iter().map(|marker| write(&services, marker));
        WriteTxnMarkersResponse::default().with_markers(join_all(written).await)
    }))
}

async fn write(services: &Services, written: WritableTxnMarker) -> WritableTxnMarkerResult {
    let version = bridge::carried_i8(&written.unknown_tagged_fields, bridge::TRANSACTION_VERSION);
    let marker = TransactionMarker {
        producer_id: written.producer_id.0,
        producer_epoch: written.producer_epoch,
        end: EndMarker { committed: written.transaction_result, coordinator_epoch: written.coordinator_epoch },
        transaction_version: version.unwrap_or(0).into(),
    };
    let topic = |topic: &WritableTxnMarkerTopic| TransactionTopic {
        topic: topic.name.as_str().into(),
        partitions: topic.partition_indexes.clone(),
    };
    let topics: Vec<_> = written.topics.iter().map(topic).collect();
    let timeout = millis(services.config.load().broker().request_timeout_ms);
    let codes = services.env.timeout(timeout, services.transactions.write_here(marker, &topics)).await;
    let mut codes = codes.unwrap_or_default().into_iter();
    let mut answered = Vec::with_capacity(written.topics.len());
    for topic in written.topics {
        let partitions = topic.partition_indexes.iter().map(|index| {
            let code = codes.next().unwrap_or(ErrorCode::RequestTimedOut).code();
            WritableTxnMarkerPartitionResult::default().with_partition_index(*index).with_error_code(code)
        });
        let partitions = partitions.collect();
        answered.push(WritableTxnMarkerTopicResult::default().with_name(topic.name).with_partitions(partitions));
    }
    WritableTxnMarkerResult::default().with_producer_id(written.producer_id).with_topics(answered)
}
