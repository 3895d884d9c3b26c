//! DescribeLogDirs (35): the partitions in this broker's data directories, and the free space (KIP-113).
//!
//! v1: the oldest supported version. v2: flexible. v3: a top-level error code. v4: total and usable bytes of the file
//! system (KIP-827). v5: whether a directory is cordoned (KIP-1066). A null topic list means all partitions. Sizes are
//! those of the record batches as producers sent them. A future replica is listed separately, with its lag behind the
//! current log. An offline directory reports only KAFKA_STORAGE_ERROR.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use kafka_protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use kafka_protocol::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse};

use crate::context::Context;
use crate::reply::Reply;
use crate::translate::{text, topic_name};
use ottla_base::error::ErrorCode;
use ottla_base::ids::{PartitionIndex, TopicName};
use ottla_partitions::{HostedLog, LogDir, is_cordoned};
use ottla_wire::bridge;

/// A volume of unknown size (`DescribeLogDirsResponse.UNKNOWN_VOLUME_BYTES`).
const UNKNOWN_BYTES: i64 = -1;
const CORDONED_SINCE: i16 = 5;
/// A log with an unknown lag (`DescribeLogDirsResponse.INVALID_OFFSET_LAG`).
const UNKNOWN_LAG: i64 = -1;

/// The requested partitions. `None` means all partitions.
type PartitionFilter<'a> = Option<BTreeSet<(&'a str, PartitionIndex)>>;

/// Describes every directory.
pub async fn handle(ctx: &Context, request: DescribeLogDirsRequest) -> Reply<DescribeLogDirsResponse> {
    let wanted = request.topics.as_deref().map(wanted);
    let config = ctx.services.config.load_full();
    let log_dirs = ctx.services.partitions.describe_log_dirs(&ctx.services.env).await;
    let is_told = ctx.request.version >= CORDONED_SINCE && ctx.services.metadata.image().features.has_cordoned_dirs();
    let results =
        log_dirs.iter().map(|log_dir| result(log_dir, &wanted, is_told && is_cordoned(&config, &log_dir.path)));
    Reply::Now(DescribeLogDirsResponse::default().with_results(results.collect()))
}

fn wanted(topics: &[DescribableLogDirTopic]) -> BTreeSet<(&str, PartitionIndex)> {
    let partitions = topics.iter().map(|topic| (topic.topic.as_str(), &topic.partitions));
    partitions.flat_map(|(topic, indexes)| indexes.iter().map(move |index| (topic, *index))).collect()
}

fn result(log_dir: &LogDir, wanted: &PartitionFilter<'_>, is_cordoned: bool) -> DescribeLogDirsResult {
    let path = log_dir.path.to_string_lossy();
    let result = DescribeLogDirsResult::default().with_log_dir(text(&path));
    if !log_dir.online {
        return result.with_error_code(ErrorCode::KafkaStorageError.code());
    }
    let mut topics: BTreeMap<TopicName, Vec<DescribeLogDirsPartition>> = BTreeMap::new();
    for log in &log_dir.logs {
        let topic = log.partition.topic();
        let index = log.partition.index();
        if wanted.as_ref().is_none_or(|wanted| wanted.contains(&(&**topic, index))) {
            topics.entry(topic.clone()).or_default().push(partition(log, index));
        }
    }
    let topic = |(name, partitions): (TopicName, Vec<DescribeLogDirsPartition>)| {
        DescribeLogDirsTopic::default().with_name(topic_name(&name)).with_partitions(partitions)
    };
    let bytes = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
    let mut result = result
        .with_topics(topics.into_iter().map(topic).collect())
        .with_total_bytes(log_dir.space.map_or(UNKNOWN_BYTES, |space| bytes(space.total_bytes)))
        .with_usable_bytes(log_dir.space.map_or(UNKNOWN_BYTES, |space| bytes(space.usable_bytes)));
    if is_cordoned {
        bridge::carry_bool(&mut result.unknown_tagged_fields, bridge::IS_CORDONED, true);
    }
    result
}

fn partition(log: &HostedLog, index: PartitionIndex) -> DescribeLogDirsPartition {
    DescribeLogDirsPartition::default()
        .with_partition_index(index)
        .with_partition_size(i64::try_from(log.bytes).unwrap_or(i64::MAX))
        .with_offset_lag(log.lag.unwrap_or(UNKNOWN_LAG))
        .with_is_future_key(log.is_future)
}
