//! DescribeQuorum (55): the leader of the metadata quorum, and the log end offsets of its voters (KIP-595, KIP-836).
//!
//! v0: initial version. v1: when each voter last fetched and was last caught up with the leader. v2: directory IDs, the
//! voters' endpoints, error messages (KIP-853). The quorum is addressed as one topic with one partition; any other
//! partition gets UNKNOWN_TOPIC_OR_PARTITION. Voters' directory IDs are zero below `kraft.version` 1, the level from
//! which they identify voters; observers always report theirs. Only the leader serves this request.

use kafka_protocol::messages::describe_quorum_request::TopicData as RequestedTopic;
use kafka_protocol::messages::describe_quorum_response::{Listener, Node, PartitionData, ReplicaState, TopicData};
use kafka_protocol::messages::{BrokerId as WireBrokerId, DescribeQuorumRequest, DescribeQuorumResponse};

use crate::context::Context;
use crate::reply::Reply;
use crate::translate::{text, topic_name};
use ottla_base::error::ErrorCode;
use ottla_base::ids::BrokerId;
use ottla_metadata::{ClusterImage, MemberEndpoint, QuorumReplica};

const METADATA_TOPIC: &str = "__cluster_metadata";
const METADATA_PARTITION: i32 = 0;
const KRAFT_VERSION: &str = "kraft.version";
/// The first version in which the response includes each voter's last fetch time.
const TIMESTAMPS_SINCE: i16 = 1;
/// From this version on there are directory ids, endpoints and error messages.
const DIRECTORY_IDS_SINCE: i16 = 2;

/// The message of `Errors.UNKNOWN_TOPIC_OR_PARTITION`. Without an error, the message is empty rather than null.
const UNKNOWN_TOPIC_MESSAGE: &str = "This server does not host this topic-partition.";

/// Responds with the quorum state if this node is the leader.
pub async fn handle(ctx: &Context, request: DescribeQuorumRequest) -> Reply<DescribeQuorumResponse> {
    let version = ctx.request.version;
    let image = ctx.services.metadata.image();
    if !requests_metadata(&request.topics) {
        return Reply::Now(refused(&request.topics));
    }
    let Some(state) = ctx.services.metadata.quorum_state() else {
        return Reply::Now(DescribeQuorumResponse::default().with_error_code(ErrorCode::NotLeaderOrFollower.code()));
    };
    let are_voters_identified = image.features.level(KRAFT_VERSION) >= 1;
    let voters = state.voters.iter().map(|known| replica(version, known, are_voters_identified));
    let observers = state.observers.iter().map(|known| replica(version, known, true));
    let partition = PartitionData::default()
        .with_partition_index(METADATA_PARTITION)
        .with_leader_id(WireBrokerId(state.leader.0))
        .with_leader_epoch(state.leader_epoch)
        .with_high_watermark(state.high_watermark)
        .with_current_voters(voters.collect())
        .with_observers(observers.collect());
    let topic = TopicData::default().with_topic_name(topic_name(METADATA_TOPIC)).with_partitions(vec![partition]);
    let response = DescribeQuorumResponse::default().with_topics(vec![topic]);
    if version < DIRECTORY_IDS_SINCE {
        return Reply::Now(response);
    }
    let nodes = state.nodes.iter().map(|(id, endpoints)| node(ctx, &image, *id, endpoints));
    Reply::Now(response.with_nodes(nodes.collect()))
}

fn requests_metadata(topics: &[RequestedTopic]) -> bool {
    let [topic] = topics else { return false };
    let [partition] = topic.partitions.as_slice() else { return false };
    topic.topic_name.as_str() == METADATA_TOPIC && partition.partition_index == METADATA_PARTITION
}

fn refused(topics: &[RequestedTopic]) -> DescribeQuorumResponse {
    let topic = |topic: &RequestedTopic| {
        let partitions = topic.partitions.iter().map(|partition| {
            PartitionData::default()
                .with_partition_index(partition.partition_index)
                .with_error_code(ErrorCode::UnknownTopicOrPartition.code())
                .with_error_message(Some(text(UNKNOWN_TOPIC_MESSAGE)))
        });
        TopicData::default().with_topic_name(topic.topic_name.clone()).with_partitions(partitions.collect())
    };
    DescribeQuorumResponse::default().with_topics(topics.iter().map(topic).collect())
}

fn replica(version: i16, known: &QuorumReplica, is_identified: bool) -> ReplicaState {
    let replica = ReplicaState::default().with_replica_id(WireBrokerId(known.id.0)).with_log_end_offset(known.log_end);
    if version < TIMESTAMPS_SINCE {
        return replica;
    }
    let replica = replica.with_last_fetch_timestamp(known.fetched_ms).with_last_caught_up_timestamp(known.caught_up_ms);
    if version < DIRECTORY_IDS_SINCE || !is_identified {
        return replica;
    }
    replica.with_replica_directory_id(known.directory.into())
}

/// Returns a voter's endpoints. It uses those that the quorum knows, then this controller's own listeners if the voter
/// is this node, and finally the voter's broker listeners.
fn node(ctx: &Context, image: &ClusterImage, id: BrokerId, endpoints: &[MemberEndpoint]) -> Node {
    let known = endpoints.iter().map(|known| listener(&known.listener, &known.address.host, known.address.port));
    let mut listeners: Vec<Listener> = known.collect();
    if listeners.is_empty() && id == ctx.services.node {
        let config = ctx.services.config.load();
        let own = config.listeners().iter().filter(|listener| listener.controller);
        let own = own.filter_map(|listener| Some((&*listener.name, listener.advertised.as_ref()?)));
        listeners = own.map(|(name, (host, port))| listener(name, host, *port)).collect();
    }
    if listeners.is_empty() {
        let broker = image.brokers.by_id(id);
        let endpoints = broker.iter().flat_map(|broker| &broker.endpoints);
        listeners = endpoints.map(|endpoint| listener(&endpoint.listener, &endpoint.host, endpoint.port)).collect();
    }
    Node::default().with_node_id(WireBrokerId(id.0)).with_listeners(listeners)
}

fn listener(name: &str, host: &str, port: u16) -> Listener {
    Listener::default().with_name(text(name)).with_host(text(host)).with_port(port)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_base::ids::KafkaUuid;

    #[test]
    fn directory_ids_are_those_that_kafka_shows() {
        let known =
            QuorumReplica { id: BrokerId(3), directory: KafkaUuid(7), log_end: 70, fetched_ms: 5, caught_up_ms: 4 };
        let shown = |version, is_identified| replica(version, &known, is_identified).replica_directory_id.as_u128();
        assert_eq!([shown(1, true), shown(2, true), shown(2, false)], [0, 7, 0]);
    }
}
