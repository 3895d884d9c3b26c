//! AlterReplicaLogDirs (34): moves partitions to other data directories of this broker (KIP-113).
//!
//! v1: the oldest supported version. v2: flexible. The move continues in the background, and DescribeLogDirs shows its
//! progress. A request for the replica's current directory cancels an ongoing move. An unknown directory gets
//! LOG_DIR_NOT_FOUND, an offline directory or replica KAFKA_STORAGE_ERROR, and a cordoned directory
//! INVALID_REPLICA_ASSIGNMENT. A replica that this broker does not host gets REPLICA_NOT_AVAILABLE, or
//! UNKNOWN_TOPIC_OR_PARTITION if the cluster does not know it; if it is assigned to this broker later, it is created in
//! the requested directory.

use std::collections::BTreeMap;

use kafka_protocol::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use kafka_protocol::messages::{AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse, TopicName as WireTopicName};

use crate::context::Context;
use crate::reply::Reply;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{PartitionIndex, TopicName};

/// Returns a separate result for each partition.
pub async fn handle(ctx: &Context, request: AlterReplicaLogDirsRequest) -> Reply<AlterReplicaLogDirsResponse> {
    let image = ctx.services.metadata.image();
    let config = ctx.services.config.load_full();
    // If a partition is listed under two directories, the last one wins, as in Kafka.
    let mut outcomes: BTreeMap<WireTopicName, BTreeMap<PartitionIndex, ErrorCode>> = BTreeMap::new();
    for directory in request.dirs {
        for topic in directory.topics {
            for index in topic.partitions {
                let hosted = ctx.services.hosted_by_name(&image, &topic.name, index).map_err(known);
                let name: TopicName = topic.name.as_str().into();
                let requested =
                    ctx.services.partitions.log_dirs().move_replica((&name, index), hosted, &directory.path, &config);
                let log = ctx.admin_log().unless(requested.is_err());
                log.note(format_args!("moving {name}-{index} to directory {:?}", directory.path.as_str()));
                let code = requested.err().unwrap_or(ErrorCode::None);
                outcomes.entry(topic.name.clone()).or_default().insert(index, code);
            }
        }
    }
    let result = |(index, code): (PartitionIndex, ErrorCode)| {
        AlterReplicaLogDirPartitionResult::default().with_partition_index(index).with_error_code(code.code())
    };
    let topic = |(name, partitions): (WireTopicName, BTreeMap<PartitionIndex, ErrorCode>)| {
        let partitions = partitions.into_iter().map(result).collect();
        AlterReplicaLogDirTopicResult::default().with_topic_name(name).with_partitions(partitions)
    };
    Reply::Now(AlterReplicaLogDirsResponse::default().with_results(outcomes.into_iter().map(topic).collect()))
}

/// Clients of this API expect `ReplicaNotAvailable` for a partition that the broker does not host.
fn known(code: ErrorCode) -> ErrorCode {
    if code == ErrorCode::NotLeaderOrFollower { ErrorCode::ReplicaNotAvailable } else { code }
}
