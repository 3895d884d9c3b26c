//! The transactional batches in a Produce request: each must be verified by its coordinator before it may begin a
//! transaction in its partition.

use std::collections::BTreeMap;

use kafka_protocol::messages::ProduceRequest;

use crate::context::Context;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{PartitionIndex, ProducerIdentity, TopicId};
use ottla_broker::transactions::TransactionClient;
use ottla_metadata::Topic;
use ottla_partitions::TxnVerificationState;
use ottla_records::BatchHeader;

const ABORTABLE_ERROR_SINCE: i16 = 11;
/// From this version on the broker adds partitions to the transaction.
const ADDS_PARTITIONS_SINCE: i16 = 12;

/// Returns whether each transactional batch of a request may be appended. Other batches are omitted.
pub async fn verify_produced(
    ctx: &Context,
    request: &ProduceRequest,
    topics: &[Result<&Topic, ErrorCode>],
) -> BTreeMap<(TopicId, PartitionIndex), Result<TxnVerificationState, ErrorCode>> {
    let version = ctx.request.version;
    let partitions = &ctx.services.partitions;
    let Some(id) = &request.transactional_id else { return BTreeMap::new() };
    let mut producer = None;
    let mut writes = Vec::new();
    for (data, topic) in request.topic_data.iter().zip(topics) {
        for batch in &data.partition_data {
            let header = batch.records.as_deref().and_then(|records| BatchHeader::parse(records).ok());
            let Some(header) = header.filter(BatchHeader::is_transactional) else { continue };
            let Some(partition) = topic.as_ref().ok().and_then(|topic| partitions.of(topic, batch.index).ok()) else {
                continue;
            };
            producer = Some(ProducerIdentity { id: header.producer_id, epoch: header.producer_epoch });
            writes.push((partition, header.base_sequence));
        }
    }
    let Some(producer) = producer else { return BTreeMap::new() };
    let client = TransactionClient {
        id: id.as_str().into(),
        producer,
        adds: version >= ADDS_PARTITIONS_SINCE,
        knows_abortable: version >= ABORTABLE_ERROR_SINCE,
        retriable: ErrorCode::NotEnoughReplicas,
    };
    // Boxed, because this future would otherwise enlarge the future of every produce request and be copied with it.
    let verified = Box::pin(ctx.services.transactions.verify(&client, &writes)).await;
    writes.iter().map(|(partition, _)| (partition.topic_id(), partition.index())).zip(verified).collect()
}
