//! Produce (0), versions 3–13.
//!
//! * v3–8 use the classic encoding, and v9+ the flexible one. v7 adds zstd, which earlier versions reject
//!   (UNSUPPORTED_COMPRESSION_TYPE, KIP-110). v8 adds record errors and an error message. v10 adds the current leader
//!   of partitions that this broker does not lead (tagged, KIP-951). v13 identifies topics by ID only.
//! * acks=0 gets no response. An error closes the connection, so that the client refreshes its metadata.
//! * The timeout applies to the request as a whole.
//! * The byte rate quota mutes the connection as soon as the bytes are accepted, regardless of acks. The response still
//!   waits for the commit.
//! * Magic 0 and 1 batches are rejected (INVALID_RECORD), as in Kafka 4. Transactional batches need a transactional ID
//!   (TRANSACTIONAL_ID_AUTHORIZATION_FAILED) and a single producer (INVALID_PRODUCER_ID_MAPPING). Idempotent producers
//!   may share a request, because a client whose producer ID was reset resends old batches alongside new ones.
//! * The first batch of a transaction in a partition waits until the transaction coordinator has verified the partition
//!   (KIP-890). From v12 on the coordinator adds the partition; in earlier versions the client does. In v11
//!   TRANSACTION_ABORTABLE replaces INVALID_TXN_STATE.
//! * An error message is sent only if the records are at fault. For other errors, clients have their own messages.
//! * Not in Kafka: the client ID of `ottla restore-topic` sends [`restored`] batches, and needs Alter on the topic. A
//!   topic may require that keys or values refer to a registered schema (INVALID_RECORD). A delay topic requires a
//!   valid due time (INVALID_RECORD). A batch that follows a temporarily rejected one gets the same error, and the
//!   first batch of a new partition must have sequence 0 (see `sequence_gaps`).

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::produce_response::TopicProduceResponse;
use kafka_protocol::messages::{ProduceRequest, ProduceResponse, TopicName};

use crate::authorizer::{Operation, ResourceType};
use crate::context::Context;
use crate::delay_topics;
use crate::new_state::admit_producer;
use crate::produce_response::{PendingAppendResult, TopicAppends, defer_to_new_leader, respond, wait_for_acks};
use crate::reply::Reply;
use crate::sent_batch::SentBatch;
use crate::sequence_gaps::{Gap, check_first_batch};
use crate::transactional_batches::verify_produced;
use crate::translate::text;
use ottla_base::error::ErrorCode;
use ottla_base::ids::internal_topics;
use ottla_broker::deadlines::write_timeout;
use ottla_metadata::{ClusterImage, Topic};
use ottla_partitions::{Acks, AppendRejected, TxnVerificationState, delay_of};
use ottla_records::{BatchHeader, Codec, restored};
use ottla_wire::frame::SMALL_FRAME_BYTES;

/// The client id that may write to internal topics (Kafka's `AdminUtils.ADMIN_CLIENT_ID`).
const ADMIN_CLIENT_ID: &str = "__admin_client";
/// From this version on a producer may use zstd (KIP-110).
const ZSTD_SINCE: i16 = 7;
/// An upper bound for what a topic or a partition of a waiting request holds in memory.
const RETAINED_BYTES_PER_ITEM: usize = 512;

pub async fn handle(ctx: &Context, request: ProduceRequest) -> Reply<ProduceResponse> {
    let acks = check_request(&request);
    let timeout = write_timeout(request.timeout_ms);
    let image = ctx.services.metadata.image();
    let found: Vec<_> = request.topic_data.iter().map(|data| topic_of(ctx, &image, data)).collect();
    let mut verified = match &acks {
        Ok(_) => verify_produced(ctx, &request, &found).await,
        Err(_) => BTreeMap::new(),
    };
    let mut topics = Vec::with_capacity(request.topic_data.len());
    let batches = request.topic_data.iter().flat_map(|topic| &topic.partition_data);
    let is_large = batches.map(|data| data.records.as_ref().map_or(0, Bytes::len)).sum::<usize>() > SMALL_FRAME_BYTES;
    let gaps = &ctx.connection.sequence_gaps;
    gaps.expire();
    for (mut topic_data, topic) in request.topic_data.into_iter().zip(found) {
        let mut partitions = Vec::with_capacity(topic_data.partition_data.len());
        for data in std::mem::take(&mut topic_data.partition_data) {
            let index = data.index;
            let sent = SentBatch::of(&data);
            let gap = gaps.take_before(&topic_data, &sent);
            let mut outcome = match (acks, topic) {
                (Ok(acks), Ok(topic)) => {
                    let verified = verified.remove(&(topic.id, index)).unwrap_or(Ok(TxnVerificationState::Open));
                    append(ctx, &image, topic, PartitionAppend { data, gap, acks, verified }).await
                }
                (Err(code), _) | (Ok(_), Err(code)) => Err(code.into()),
            };
            if let Err(refused) = &mut outcome {
                defer_to_new_leader(&ctx.services, refused);
                gaps.note(&topic_data, &sent, gap, refused);
            }
            match (&outcome, topic, ctx.registered()) {
                (Ok(_), Ok(topic), Some(client)) => client.wrote(topic.id, sent.bytes, ctx.received),
                (Err(refused), Ok(topic), _) => ctx.record_rejected_batch(topic, sent, refused),
                _ => {}
            }
            partitions.push((index, outcome));
        }
        // The name is a slice of the frame, and would keep the connection's read buffer from being reused.
        let name = TopicName(text(topic_data.name.as_str()));
        let response = TopicProduceResponse::default().with_name(name).with_topic_id(topic_data.topic_id);
        topics.push(TopicAppends { response, id: topic.ok().map(|topic| topic.id), partitions });
    }
    let wait_ms = ctx.throttle_produce();
    if request.acks == 0 {
        let outcomes = topics.iter().flat_map(|topic| &topic.partitions);
        let refusals = outcomes.filter_map(|(_, outcome)| outcome.as_ref().err());
        let failed = refusals.inspect(|refused| ctx.count_error(refused.code)).count();
        return if failed > 0 { Reply::Close } else { Reply::Silent };
    }
    if is_large {
        // The write queue accounts for the batches now. A wait for a slow follower must not hold up other producers.
        let items: usize = topics.iter().map(|topic| 1 + topic.partitions.len()).sum();
        ctx.connection.retained_bytes.store(items * RETAINED_BYTES_PER_ITEM, Ordering::Relaxed);
    }
    let services = ctx.services.clone();
    let connection = ctx.connection.clone();
    Reply::Later(Box::pin(async move {
        connection.timeout(timeout, wait_for_acks(&mut topics)).await;
        respond(&services, &connection.listener, topics).with_throttle_time_ms(wait_ms)
    }))
}

/// Validates the request as a whole, and returns its acks setting.
fn check_request(request: &ProduceRequest) -> Result<Acks, ErrorCode> {
    let acks = Acks::parse(request.acks).ok_or(ErrorCode::InvalidRequiredAcks)?;
    let batches = request.topic_data.iter().flat_map(|topic| &topic.partition_data);
    let headers = batches.filter_map(|data| BatchHeader::parse(data.records.as_deref()?).ok());
    let mut transactional = headers.filter(BatchHeader::is_transactional).peekable();
    if request.transactional_id.is_none() && transactional.peek().is_some() {
        return Err(ErrorCode::TransactionalIdAuthorizationFailed);
    }
    let mut producers =
        transactional.filter(|header| header.has_producer()).map(|header| (header.producer_id, header.producer_epoch));
    match producers.next() {
        Some(first) if producers.any(|other| other != first) => Err(ErrorCode::InvalidProducerIdMapping),
        _ => Ok(acks),
    }
}

fn topic_of<'a>(ctx: &Context, image: &'a ClusterImage, data: &TopicProduceData) -> Result<&'a Topic, ErrorCode> {
    let topic = match ctx.request.version {
        13.. => image.topics.by_id(data.topic_id.into()).ok_or(ErrorCode::UnknownTopicId)?,
        _ => image.topics.by_name(&data.name).ok_or(ErrorCode::UnknownTopicOrPartition)?,
    };
    if internal_topics::is_internal(&topic.name) && &*ctx.request.client_id != ADMIN_CLIENT_ID {
        return Err(ErrorCode::InvalidTopicException);
    }
    Ok(topic)
}

/// The records that a request has for one partition, and the conditions for appending them.
struct PartitionAppend {
    data: PartitionProduceData,
    gap: Option<Gap>,
    acks: Acks,
    verified: Result<TxnVerificationState, ErrorCode>,
}

async fn append(ctx: &Context, image: &ClusterImage, topic: &Topic, request: PartitionAppend) -> PendingAppendResult {
    let PartitionAppend { data, gap, acks, verified } = request;
    let partition = ctx.services.partitions.of(topic, data.index)?;
    ctx.services.partitions.room_for(&partition).await;
    gap.map_or(Ok(()), |gap| gap.check_producer(&partition))?;
    let records = data.records.unwrap_or_default();
    if &*ctx.request.client_id == restored::CLIENT_ID {
        if !ctx.rights().may(Operation::Alter.on(ResourceType::Topic), &topic.name) {
            return Err(ErrorCode::TopicAuthorizationFailed.into());
        }
        // Boxed, because this future would otherwise enlarge the future of every produce request.
        return Box::pin(partition.append_restored(records, acks)).await;
    }
    let codec = || BatchHeader::parse(&records).ok().and_then(|header| header.codec().ok());
    if ctx.request.version < ZSTD_SINCE && codec() == Some(Codec::Zstd) {
        return Err(ErrorCode::UnsupportedCompressionType.into());
    }
    if let Err(rejected) = admit_producer(ctx, &partition, &records) {
        return Err(AppendRejected { code: rejected.code, message: rejected.message, records: Vec::new() });
    }
    if let Some(delay) = delay_of(&partition) {
        Box::pin(delay_topics::check_produced(&ctx.services, &partition, &delay, &records)).await?;
    }
    if let Some(strategies) = partition.schema_validation() {
        let check_schemas = ctx.services.schema_check.get().ok_or(ErrorCode::NotEnoughReplicas)?;
        Box::pin(partition.check_format(&records)).await?;
        check_schemas(topic.name.to_string(), strategies, records.clone()).await?;
    }
    let verified = verified?;
    check_first_batch(image, &partition, &records)?;
    partition.append_produced(records, acks, verified).await
}
