//! The body of a ShareFetch response, encoded by hand so that record batches are never copied.
//!
//! Invariant: the bytes equal what the protocol crate would encode; a test compares them.

use std::collections::BTreeMap;

use bytes::{BufMut, Bytes};

use super::acknowledgements::AcknowledgedPartitions;
use crate::context::Context;
use crate::fetch_body::BodyWriter;
use crate::redirects::{Node, Redirects};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::{BrokerId, LeaderEpoch, TopicIdPartition};
use ottla_broker::share::SharedReads;
use ottla_partitions::share::AcquiredRange;
use ottla_partitions::{DeferredBatches, DeferredReads};
use ottla_wire::reply::Body;

/// A Fetch version that encodes lengths and tags the same way as ShareFetch.
const EQUIVALENT_FETCH_VERSION: i16 = 17;

/// The response for one partition.
#[derive(Default)]
pub struct SharePartitionAnswer {
    pub error: Option<ErrorCode>,
    pub acknowledge_error: Option<ErrorCode>,
    /// The current leader and its epoch, if this broker does not lead.
    pub leader: Option<(BrokerId, LeaderEpoch)>,
    pub batches: Vec<Bytes>,
    pub acquired: Vec<AcquiredRange>,
}

/// A complete ShareFetch response.
pub struct ShareFetchReply {
    pub throttle_time_ms: i32,
    pub error: ApiError,
    /// How long records are locked.
    pub lock_ms: i32,
    /// The partitions, sorted by topic ID and partition index.
    pub partitions: Vec<(TopicIdPartition, SharePartitionAnswer)>,
    pub nodes: Vec<Node>,
}

impl ShareFetchReply {
    /// Builds the response from the acquired records and the acknowledgement results. The partitions in `named` are
    /// always included. The two times are the client's throttle time and the record lock duration.
    pub fn new(
        ctx: &Context,
        named: Vec<TopicIdPartition>,
        acknowledged: AcknowledgedPartitions,
        shared: SharedReads,
        (throttle_time_ms, lock_ms): (i32, i32),
    ) -> ShareFetchReply {
        let mut partitions: BTreeMap<TopicIdPartition, SharePartitionAnswer> =
            named.into_iter().map(|id| (id, SharePartitionAnswer::default())).collect();
        for (id, records) in shared {
            let response = partitions.entry(id).or_default();
            match records {
                Ok(records) => (response.batches, response.acquired) = (records.batches, records.acquired),
                Err(code) => response.error = Some(code),
            }
        }
        for (id, outcome) in acknowledged {
            partitions.entry(id).or_default().acknowledge_error = outcome.err();
        }
        let image = ctx.services.metadata.image();
        let mut redirects = Redirects::new(&image, &ctx.connection.listener);
        for (id, response) in &mut partitions {
            response.error.into_iter().chain(response.acknowledge_error).for_each(|code| ctx.count_error(code));
            if [response.error, response.acknowledge_error].contains(&Some(ErrorCode::NotLeaderOrFollower)) {
                response.leader = Some(redirects.leader(id.topic, id.partition).unwrap_or((BrokerId(-1), -1)));
            }
        }
        let partitions = partitions.into_iter().collect();
        let nodes = redirects.nodes();
        ShareFetchReply { throttle_time_ms, error: ErrorCode::None.into(), lock_ms, partitions, nodes }
    }

    /// Builds an error response, which has no records.
    pub fn refused(error: ApiError) -> ShareFetchReply {
        ShareFetchReply { throttle_time_ms: 0, error, lock_ms: 0, partitions: Vec::new(), nodes: Vec::new() }
    }

    pub fn encode(self) -> Body {
        self.encode_with(DeferredReads::new())
    }

    /// Encodes the response, including the batches that some partitions have deferred.
    pub(crate) fn encode_streamed(self, mut deferred: BTreeMap<TopicIdPartition, DeferredBatches>) -> Body {
        let places = self.partitions.iter().enumerate();
        let deferred = places.filter_map(|(at, (id, _))| Some((at, deferred.remove(id)?))).collect();
        self.encode_with(deferred)
    }

    fn encode_with(self, deferred: DeferredReads) -> Body {
        let mut body = BodyWriter::new(EQUIVALENT_FETCH_VERSION);
        body.deferred = deferred;
        body.current.put_i32(self.throttle_time_ms);
        body.current.put_i16(self.error.code.code());
        body.string((!self.error.message.is_empty()).then_some(self.error.message.as_str()));
        body.current.put_i32(self.lock_ms);
        let mut partitions = self.partitions.into_iter().peekable();
        let mut topics = Vec::new();
        while let Some((id, response)) = partitions.next() {
            let mut topic = vec![(id, response)];
            while let Some(next) = partitions.next_if(|(next, _)| next.topic == id.topic) {
                topic.push(next);
            }
            topics.push(topic);
        }
        body.count(topics.len());
        for topic in topics {
            body.current.put_u128(topic[0].0.topic.0);
            body.count(topic.len());
            for (id, response) in topic {
                put_partition(&mut body, id, response);
            }
            body.tags();
        }
        body.write_nodes(&self.nodes);
        body.tags();
        body.finish()
    }
}

fn put_partition(body: &mut BodyWriter, id: TopicIdPartition, response: SharePartitionAnswer) {
    let code = |error: Option<ErrorCode>| error.map_or(0, ErrorCode::code);
    body.current.put_i32(id.partition);
    body.current.put_i16(code(response.error));
    body.string(None);
    body.current.put_i16(code(response.acknowledge_error));
    body.string(None);
    let (leader, epoch) = response.leader.map_or((0, 0), |(leader, epoch)| (leader.0, epoch));
    body.current.put_i32(leader);
    body.current.put_i32(epoch);
    body.tags();
    body.records(response.batches);
    body.count(response.acquired.len());
    for range in response.acquired {
        body.current.put_i64(range.first);
        body.current.put_i64(range.last);
        body.current.put_i16(range.count);
        body.tags();
    }
    body.tags();
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use kafka_protocol::messages::ShareFetchResponse;
    use kafka_protocol::messages::share_fetch_response::{
        AcquiredRecords, LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareFetchableTopicResponse,
    };
    use kafka_protocol::protocol::Encodable;
    use uuid::Uuid;

    use super::*;
    use crate::translate::text;
    use ottla_base::ids::KafkaUuid;

    #[test]
    fn an_answer_equals_the_crates_encoding() {
        let id = |topic, partition| TopicIdPartition { topic: KafkaUuid(topic), partition };
        let records = SharePartitionAnswer {
            batches: vec![Bytes::from_static(b"one"), Bytes::from(vec![7; 200])],
            acquired: vec![AcquiredRange { first: 5, last: 7, count: 2 }],
            ..SharePartitionAnswer::default()
        };
        let moved = SharePartitionAnswer {
            error: Some(ErrorCode::NotLeaderOrFollower),
            acknowledge_error: Some(ErrorCode::InvalidRecordState),
            leader: Some((BrokerId(3), 4)),
            ..SharePartitionAnswer::default()
        };
        let response = ShareFetchReply {
            throttle_time_ms: 8,
            error: ApiError::new(ErrorCode::InvalidRequest, "no"),
            lock_ms: 30_000,
            partitions: vec![(id(1, 0), records), (id(1, 1), moved), (id(2, 0), SharePartitionAnswer::default())],
            nodes: vec![Node { id: BrokerId(3), host: "h".into(), port: 9092, rack: None }],
        };

        let range = AcquiredRecords::default().with_first_offset(5).with_last_offset(7).with_delivery_count(2);
        let records = PartitionData::default()
            .with_records(Some(Bytes::from([b"one".as_slice(), &[7; 200]].concat())))
            .with_acquired_records(vec![range]);
        let moved = PartitionData::default()
            .with_partition_index(1)
            .with_error_code(6)
            .with_acknowledge_error_code(121)
            .with_current_leader(LeaderIdAndEpoch::default().with_leader_id(3).with_leader_epoch(4));
        let topic = |id, partitions| {
            ShareFetchableTopicResponse::default().with_topic_id(Uuid::from_u128(id)).with_partitions(partitions)
        };
        let expected = ShareFetchResponse::default()
            .with_throttle_time_ms(8)
            .with_error_code(42)
            .with_error_message(Some(text("no")))
            .with_acquisition_lock_timeout_ms(30_000)
            .with_responses(vec![topic(1, vec![records, moved]), topic(2, vec![PartitionData::default()])])
            .with_node_endpoints(vec![
                NodeEndpoint::default().with_node_id(3.into()).with_host(text("h")).with_port(9092).with_rack(None),
            ]);
        let mut bytes = BytesMut::new();
        expected.encode(&mut bytes, 1).unwrap();
        assert_eq!(response.encode().to_bytes(), bytes.freeze());
    }
}
