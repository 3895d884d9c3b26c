//! DeleteRecords (21): advances the log start offset of partitions (KIP-107).
//!
//! v0-1: identical. v2: flexible. Offset -1 means the high watermark. The response contains the low watermark, or -1 on
//! error. Compact-only topics are rejected with POLICY_VIOLATION, and internal topics with INVALID_TOPIC_EXCEPTION. Not
//! in Kafka: a topic that a topic policy protects against deletion also gets POLICY_VIOLATION.

use std::time::Duration;

use futures_util::future::join_all;
use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_protocol::messages::delete_records_response::{DeleteRecordsPartitionResult, DeleteRecordsTopicResult};
use kafka_protocol::messages::{DeleteRecordsRequest, DeleteRecordsResponse};

use crate::context::Context;
use crate::reply::Reply;
use ottla_base::error::ErrorCode;
use ottla_base::ids::Offset;
use ottla_base::ids::internal_topics::is_internal;
use ottla_broker::deadlines::write_timeout;
use ottla_metadata::{ClusterImage, active_policies};

const NO_LOW_WATERMARK: Offset = -1;

/// Deletes records in all partitions concurrently, each within the request's timeout.
pub async fn handle(ctx: &Context, request: DeleteRecordsRequest) -> Reply<DeleteRecordsResponse> {
    let image = ctx.services.metadata.image();
    let requested = RecordDeletion { ctx, image: &image, timeout: write_timeout(request.timeout_ms) };
    let topics = join_all(request.topics.iter().map(|topic| requested.topic(topic))).await;
    Reply::Now(DeleteRecordsResponse::default().with_topics(topics))
}

/// The state shared by all partitions of a request.
struct RecordDeletion<'a> {
    ctx: &'a Context,
    image: &'a ClusterImage,
    timeout: Duration,
}

impl RecordDeletion<'_> {
    async fn topic(&self, topic: &DeleteRecordsTopic) -> DeleteRecordsTopicResult {
        let partitions =
            join_all(topic.partitions.iter().map(|requested| self.partition(&topic.name, requested))).await;
        DeleteRecordsTopicResult::default().with_name(topic.name.clone()).with_partitions(partitions)
    }

    async fn partition(&self, topic: &str, requested: &DeleteRecordsPartition) -> DeleteRecordsPartitionResult {
        let deleted = self.ctx.services.env.timeout(self.timeout, self.delete(topic, requested)).await;
        let (low_watermark, code) = match deleted.unwrap_or(Err(ErrorCode::RequestTimedOut)) {
            Ok(low_watermark) => (low_watermark, ErrorCode::None),
            Err(code) => (NO_LOW_WATERMARK, code),
        };
        DeleteRecordsPartitionResult::default()
            .with_partition_index(requested.partition_index)
            .with_low_watermark(low_watermark)
            .with_error_code(code.code())
    }

    async fn delete(&self, topic: &str, requested: &DeleteRecordsPartition) -> Result<Offset, ErrorCode> {
        let partition = self.ctx.services.hosted_by_name(self.image, topic, requested.partition_index);
        // A nonexistent internal topic is reported as unknown. Any other internal topic is rejected, wherever it is
        // hosted.
        if is_internal(topic) && !matches!(partition, Err(ErrorCode::UnknownTopicOrPartition)) {
            return Err(ErrorCode::InvalidTopicException);
        }
        let partition = partition?;
        let settings = partition.settings();
        if settings.cleanup_policy.compact && !settings.cleanup_policy.delete {
            return Err(ErrorCode::PolicyViolation);
        }
        if let Some(Err(why)) = active_policies(&self.ctx.services.metadata).map(|it| it.check_deletion(topic)) {
            self.ctx.record_policy_violation(topic, &why);
            return Err(why.code);
        }
        let name = format!("{topic}-{}", requested.partition_index);
        let before = requested.offset;
        let deletion = self.ctx.administer(|_, log| async move {
            let log_start = || partition.offsets_if_any().map(|offsets| offsets.log_start);
            let old_start = log_start();
            let outcome = partition.delete_records(before).await;
            // The records were deleted on the leader even if waiting for the other replicas failed.
            if let Some(start) = log_start().filter(|start| Some(*start) > old_start) {
                log.note(format_args!("records deleted from {name} before offset {start}"));
            }
            outcome
        });
        deletion.await
    }
}
