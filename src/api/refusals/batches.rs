//! Records refusals for rejected produce batches, including the values and limits that caused the rejection.

use kafka_protocol::messages::produce_response::TopicProduceResponse;

use super::reason_of;
use crate::context::Context;
use crate::sent_batch::SentBatch;
use ottla_admin::refusals::RefusalRemedy;
use ottla_base::error::ErrorCode;
use ottla_base::ids::PartitionIndex;
use ottla_base::phrases::{counted, grouped};
use ottla_broker::diagnostics::refusals::RefusalExplanation;
use ottla_broker::diagnostics::remedies::flag;
use ottla_metadata::Topic;
use ottla_partitions::{AppendRejected, Partition};
use ottla_records::BatchHeader;
use ottla_security::acl::ResourceType;

/// A partition with more producers than this is not searched for the rejected producer.
const PRODUCERS_SEARCHED_MAX: usize = 1000;

impl Context {
    /// Records a refusal for a rejected batch, unless the producer only needs to find the leader or retry shortly.
    #[cold]
    pub(crate) fn record_rejected_batch(&self, topic: &Topic, sent: SentBatch, refused: &AppendRejected) {
        let Ok(partition) = self.services.partitions.of(topic, sent.partition) else { return };
        let explain: fn(&Topic, &Partition, SentBatch, &AppendRejected) -> RefusalExplanation = match refused.code {
            ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge => too_large,
            ErrorCode::NotEnoughReplicas | ErrorCode::NotEnoughReplicasAfterAppend => too_few_replicas,
            ErrorCode::OutOfOrderSequenceNumber | ErrorCode::InvalidProducerEpoch => out_of_sequence,
            ErrorCode::InvalidRecord
            | ErrorCode::CorruptMessage
            | ErrorCode::InvalidTimestamp
            | ErrorCode::InvalidRequiredAcks
            | ErrorCode::InvalidTxnState
            | ErrorCode::TransactionAbortable
            | ErrorCode::InvalidProducerIdMapping
            | ErrorCode::TransactionalIdAuthorizationFailed
            | ErrorCode::UnsupportedCompressionType => invalid,
            _ => return,
        };
        let resource = Some((ResourceType::Topic, &*topic.name));
        self.record_refusal(resource, refused.code.name(), || explain(topic, &partition, sent, refused));
    }

    /// Records that a batch was appended but then had too few replicas to be acknowledged.
    pub(crate) fn record_under_replicated(&self, response: &TopicProduceResponse, partition: PartitionIndex) {
        let image = self.services.metadata.image();
        if let Some(topic) = image.topics.by_id(response.topic_id.into()).or(image.topics.by_name(&response.name)) {
            let sent = SentBatch { partition, bytes: 0, header: None };
            self.record_rejected_batch(topic, sent, &ErrorCode::NotEnoughReplicasAfterAppend.into());
        }
    }
}

fn too_large(topic: &Topic, partition: &Partition, sent: SentBatch, refused: &AppendRejected) -> RefusalExplanation {
    let settings = partition.settings();
    let (setting, limit) = match refused.code {
        ErrorCode::MessageTooLarge => ("max.message.bytes", settings.max_message_bytes),
        _ => ("segment.bytes", settings.segment_bytes),
    };
    let (name, Some(header)) = (&topic.name, sent.header) else { return invalid(topic, partition, sent, refused) };
    if usize::try_from(limit).is_ok_and(|limit| header.size_bytes() <= limit) {
        let bytes = grouped(sent.bytes as u64);
        let why = refused.message.trim_end_matches('.');
        let reason = format!("A batch of {bytes} bytes for {name} is too large after decoding or recompression: {why}");
        return reason.into();
    }
    let reason = format!(
        "A batch of {} bytes with {} is too large for topic {name}, where {setting} is {}",
        grouped(header.size_bytes() as u64),
        counted(header.records_count, "record"),
        grouped(limit)
    );
    let enough = header.size_bytes().next_power_of_two().min(i32::MAX as usize);
    let remedy = flag("--topic", name).map(|topic| RefusalRemedy {
        purpose: "To accept batches of this size".into(),
        commands: vec![format!("ottla configs set {topic} {setting}={enough}")],
    });
    RefusalExplanation { remedies: remedy.into_iter().collect(), ..reason.into() }
}

fn too_few_replicas(topic: &Topic, partition: &Partition, sent: SentBatch, _: &AppendRejected) -> RefusalExplanation {
    let name = format!("{}-{}", topic.name, sent.partition);
    let wanted = partition.settings().min_insync_replicas;
    let counts = topic.partition(sent.partition).map(|it| (it.isr.len(), it.replicas.len()));
    let reason = match counts {
        Some((in_sync, all)) if in_sync < usize::try_from(wanted).unwrap_or(0).min(all) => {
            format!("Only {in_sync} of {all} replicas of {name} are in sync, but min.insync.replicas is {wanted}")
        }
        _ => format!(
            "The broker temporarily rejected a batch for {name}. Possible causes: too few in-sync replicas, or an \
             unavailable transaction coordinator or schema registry"
        ),
    };
    let remedy = RefusalRemedy { purpose: "To see which nodes are down".into(), commands: vec!["ottla status".into()] };
    RefusalExplanation { remedies: vec![remedy], ..reason.into() }
}

fn out_of_sequence(
    topic: &Topic,
    partition: &Partition,
    sent: SentBatch,
    refused: &AppendRejected,
) -> RefusalExplanation {
    let Some(BatchHeader { producer_id: id, producer_epoch: epoch, base_sequence, .. }) = sent.header else {
        return invalid(topic, partition, sent, refused);
    };
    let producers = (partition.producer_count() <= PRODUCERS_SEARCHED_MAX).then(|| partition.active_producers());
    let known = producers.into_iter().flatten().find(|producer| producer.id == id);
    let name = format!("{}-{}", topic.name, sent.partition);
    if refused.code == ErrorCode::InvalidProducerEpoch {
        let newer = known.filter(|known| known.epoch > epoch).map(|known| {
            format!(", but the partition already has records from this producer with epoch {}", known.epoch)
        });
        let why = reason_of(refused.code).map_or("", |(_, why)| why);
        let newer = newer.unwrap_or_default();
        return format!("Producer {id} sent a batch with epoch {epoch} to {name}{newer}. {why}").into();
    }
    let expected = known.map(|known| if known.epoch == epoch { known.last_sequence.wrapping_add(1).max(0) } else { 0 });
    let expected = expected.map_or("a different number".into(), |expected| expected.to_string());
    format!(
        "Producer {id} sent sequence number {base_sequence} to {name}, which expected {expected}. An earlier batch was \
         rejected or lost"
    )
    .into()
}

fn invalid(topic: &Topic, _: &Partition, sent: SentBatch, refused: &AppendRejected) -> RefusalExplanation {
    let of_record = refused.records.iter().find_map(|(_, message)| message.as_deref());
    let why = match refused.code {
        ErrorCode::InvalidRequiredAcks => "acks must be 0, 1 or -1",
        ErrorCode::UnsupportedCompressionType => "its compression type is unknown or requires a newer Produce version",
        ErrorCode::TransactionalIdAuthorizationFailed => {
            "the batch is transactional, but the request has no transactional ID"
        }
        ErrorCode::InvalidTxnState | ErrorCode::TransactionAbortable => {
            "it is not part of the producer's current transaction"
        }
        code => of_record.or(reason_of(code).map(|(_, why)| why)).unwrap_or(&refused.message),
    };
    let why = if why.is_empty() { "it is malformed" } else { why.trim_end_matches('.') };
    format!("A batch for {}-{} is invalid: {why}", topic.name, sent.partition).into()
}
