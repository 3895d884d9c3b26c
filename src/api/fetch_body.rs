//! The body of a Fetch response. It is encoded by hand so that large record batches are never copied: the encoded
//! fields are interleaved with slices of the batches.
//!
//! Invariant: for every version the bytes equal what the protocol crate would encode; a test compares them.

use bytes::{BufMut, Bytes, BytesMut};

use super::redirects::Node;
use ottla_base::deferred_records::ResponsePart;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{BrokerId, LeaderEpoch, Offset};
use ottla_base::varint::put_varint;
use ottla_broker::fetch_session::FetchKey;
use ottla_partitions::private_fields::DURABLE_ENDS_TAG;
use ottla_partitions::{DeferredReads, Divergence, Read};
use ottla_wire::reply::{Body, streamed_body};

/// The first version in which a response includes the current leader of partitions that this broker does not lead
/// (KIP-951).
pub const CURRENT_LEADER_SINCE: i16 = 16;

/// Up to this many bytes of batches are copied into a response, which is cheaper than a slice for each.
const COPIED_BYTES_MAX: usize = 3 << 10;

/// The response for one partition.
pub struct FetchedPartition {
    pub key: FetchKey,
    pub error: ErrorCode,
    pub high_watermark: Offset,
    pub last_stable: Offset,
    pub log_start: Offset,
    /// Aborted transactions as (producer id, first offset); `None` unless read_committed.
    pub aborted: Option<Vec<(i64, Offset)>>,
    pub diverging: Option<Divergence>,
    /// The preferred read replica for a consumer (KIP-392).
    pub preferred: Option<BrokerId>,
    /// The current leader and its epoch, if this broker does not lead (KIP-951).
    pub leader: Option<(BrokerId, LeaderEpoch)>,
    pub batches: Vec<Bytes>,
}

impl FetchedPartition {
    /// Builds the response for a partition that was read successfully.
    pub(crate) fn of(key: FetchKey, read: Read) -> FetchedPartition {
        FetchedPartition {
            high_watermark: read.offsets.high_watermark,
            last_stable: read.offsets.last_stable,
            log_start: read.offsets.log_start,
            aborted: read.aborted,
            diverging: read.diverging,
            preferred: read.preferred_replica,
            batches: read.batches,
            ..FetchedPartition::refused(key, ErrorCode::None)
        }
    }

    /// Builds the error response for a partition that cannot be read.
    pub fn refused(key: FetchKey, error: ErrorCode) -> FetchedPartition {
        FetchedPartition {
            key,
            error,
            high_watermark: -1,
            last_stable: -1,
            log_start: -1,
            aborted: None,
            diverging: None,
            preferred: None,
            leader: None,
            batches: Vec::new(),
        }
    }
}

/// A complete Fetch response.
pub struct FetchResponseBody {
    pub throttle_time_ms: i32,
    pub error: ErrorCode,
    pub session_id: i32,
    /// The partitions in order. Adjacent partitions of the same topic are grouped.
    pub partitions: Vec<FetchedPartition>,
    /// The endpoints of the leaders that the partitions refer to.
    pub nodes: Vec<Node>,
}

/// Writes a body as consecutive slices.
pub(super) struct BodyWriter {
    version: i16,
    done: Vec<Bytes>,
    pub(super) current: BytesMut,
    copied_bytes_left: usize,
    /// The parts that follow `done`, starting with the first deferred records.
    streamed: Vec<ResponsePart>,
    /// The deferred records, keyed by the partition's position in the response. `partitions` is the position of the
    /// next one.
    pub(super) deferred: DeferredReads,
    partitions: usize,
}

impl FetchResponseBody {
    /// Encodes the response as consecutive slices.
    pub fn encode(self, version: i16) -> Vec<Bytes> {
        self.encode_for(version, false)
    }

    /// Encodes the response as consecutive slices. `confirms_durable_ends` signals to a follower that it may fetch
    /// while it syncs.
    pub fn encode_for(self, version: i16, confirms_durable_ends: bool) -> Vec<Bytes> {
        let mut body = self.write(BodyWriter::new(version), confirms_durable_ends);
        body.cut();
        body.done
    }

    /// Like `encode_for`, but includes the batches that some partitions have deferred.
    pub(crate) fn encode_streamed(self, version: i16, confirms_durable_ends: bool, deferred: DeferredReads) -> Body {
        self.write(BodyWriter { deferred, ..BodyWriter::new(version) }, confirms_durable_ends).finish()
    }

    fn write(self, mut body: BodyWriter, confirms_durable_ends: bool) -> BodyWriter {
        body.current.put_i32(self.throttle_time_ms);
        if body.version >= 7 {
            body.current.put_i16(self.error.code());
            body.current.put_i32(self.session_id);
        }
        let topics = group(self.partitions);
        body.count(topics.len());
        for partitions in topics {
            body.topic(partitions);
        }
        body.write_top_level_tags(&self.nodes, confirms_durable_ends);
        body
    }
}

/// Splits into runs of the same topic.
fn group(partitions: Vec<FetchedPartition>) -> Vec<Vec<FetchedPartition>> {
    let mut topics: Vec<Vec<FetchedPartition>> = Vec::new();
    for partition in partitions {
        match topics.last_mut() {
            Some(run) if same_topic(&run[0].key, &partition.key) => run.push(partition),
            _ => topics.push(vec![partition]),
        }
    }
    topics
}

fn same_topic(one: &FetchKey, other: &FetchKey) -> bool {
    one.topic_id == other.topic_id && one.topic == other.topic
}

impl BodyWriter {
    /// Creates a writer that uses the length and tag encoding of this Fetch version.
    pub(super) fn new(version: i16) -> BodyWriter {
        let current = BytesMut::with_capacity(256 + COPIED_BYTES_MAX);
        BodyWriter {
            version,
            done: Vec::new(),
            current,
            copied_bytes_left: COPIED_BYTES_MAX,
            streamed: Vec::new(),
            deferred: DeferredReads::new(),
            partitions: 0,
        }
    }

    fn flexible(&self) -> bool {
        self.version >= 12
    }

    fn varint(&mut self, value: u32) {
        put_varint(&mut self.current, value.into());
    }

    /// Writes the length of an array.
    pub(super) fn count(&mut self, length: usize) {
        if self.flexible() {
            self.varint(length as u32 + 1);
        } else {
            self.current.put_i32(length as i32);
        }
    }

    /// Writes an empty set of tagged fields.
    pub(super) fn tags(&mut self) {
        if self.flexible() {
            self.current.put_u8(0);
        }
    }

    fn topic(&mut self, partitions: Vec<FetchedPartition>) {
        let key = &partitions[0].key;
        if self.version >= 13 {
            self.current.put_slice(key.topic_id.as_bytes());
        } else {
            let name = key.topic.clone();
            if self.flexible() {
                self.varint(name.len() as u32 + 1);
            } else {
                self.current.put_i16(name.len() as i16);
            }
            self.current.put_slice(name.as_bytes());
        }
        self.count(partitions.len());
        for partition in partitions {
            self.partition(partition);
        }
        self.tags();
    }

    fn partition(&mut self, part: FetchedPartition) {
        self.current.put_i32(part.key.partition);
        self.current.put_i16(part.error.code());
        self.current.put_i64(part.high_watermark);
        self.current.put_i64(part.last_stable);
        if self.version >= 5 {
            self.current.put_i64(part.log_start);
        }
        self.aborted(part.aborted.as_deref());
        if self.version >= 11 {
            self.current.put_i32(part.preferred.map_or(-1, |id| id.0));
        }
        self.records(part.batches);
        if self.flexible() {
            let leader = part.leader.filter(|_| self.version >= CURRENT_LEADER_SINCE);
            self.current.put_u8(u8::from(part.diverging.is_some()) + u8::from(leader.is_some()));
            if let Some(diverging) = part.diverging {
                // Tag 0, then its size (epoch, end offset, no nested tags).
                self.current.put_slice(&[0, 13]);
                self.current.put_i32(diverging.epoch);
                self.current.put_i64(diverging.end_offset);
                self.current.put_u8(0);
            }
            if let Some((id, epoch)) = leader {
                // Tag 1, then its size (leader, epoch, no nested tags).
                self.current.put_slice(&[1, 9]);
                self.current.put_i32(id.0);
                self.current.put_i32(epoch);
                self.current.put_u8(0);
            }
        }
    }

    /// Writes the top-level tagged fields: the node endpoints, if there are any, and the private field for a follower.
    fn write_top_level_tags(&mut self, nodes: &[Node], confirms_durable_ends: bool) {
        if !self.flexible() {
            return;
        }
        let has_nodes = self.version >= CURRENT_LEADER_SINCE && !nodes.is_empty();
        self.current.put_u8(u8::from(has_nodes) + u8::from(confirms_durable_ends));
        if has_nodes {
            let mut field = BodyWriter::new(self.version);
            field.write_nodes(nodes);
            // Tag 0, then its size.
            self.current.put_u8(0);
            self.varint(field.current.len() as u32);
            self.current.put_slice(&field.current);
        }
        if confirms_durable_ends {
            self.varint(DURABLE_ENDS_TAG);
            self.varint(0);
        }
    }

    /// Writes an array of nodes.
    pub(super) fn write_nodes(&mut self, nodes: &[Node]) {
        self.count(nodes.len());
        for node in nodes {
            self.current.put_i32(node.id.0);
            self.string(Some(&node.host));
            self.current.put_i32(i32::from(node.port));
            self.string(node.rack.as_deref());
            self.tags();
        }
    }

    /// Writes a nullable string in the encoding of the flexible versions.
    pub(super) fn string(&mut self, text: Option<&str>) {
        self.varint(text.map_or(0, |text| text.len() as u32 + 1));
        self.current.put_slice(text.unwrap_or_default().as_bytes());
    }

    fn aborted(&mut self, aborted: Option<&[(i64, Offset)]>) {
        match aborted {
            None if self.flexible() => self.current.put_u8(0),
            None => self.current.put_i32(-1),
            Some(transactions) => {
                self.count(transactions.len());
                for (producer, first) in transactions {
                    self.current.put_i64(*producer);
                    self.current.put_i64(*first);
                    self.tags();
                }
            }
        }
    }

    pub(super) fn records(&mut self, batches: Vec<Bytes>) {
        let deferred = self.deferred.remove(&self.partitions).unwrap_or_default();
        self.partitions += 1;
        let length = batches.iter().map(Bytes::len).sum::<usize>() + deferred.bytes();
        if self.flexible() {
            self.varint(length as u32 + 1);
        } else {
            self.current.put_i32(length as i32);
        }
        if length <= self.copied_bytes_left && deferred.pieces.is_empty() {
            self.copied_bytes_left -= length;
            return batches.iter().for_each(|batch| self.current.put_slice(batch));
        }
        self.cut();
        self.add(batches);
        for piece in deferred.pieces {
            match piece {
                ResponsePart::Bytes(bytes) => self.add([bytes]),
                ResponsePart::Deferred(_) => self.streamed.push(piece),
            }
        }
    }

    fn cut(&mut self) {
        if !self.current.is_empty() {
            let piece = self.current.split().freeze();
            self.add([piece]);
        }
    }

    fn add(&mut self, pieces: impl IntoIterator<Item = Bytes>) {
        match self.streamed.is_empty() {
            true => self.done.extend(pieces),
            false => self.streamed.extend(pieces.into_iter().map(ResponsePart::Bytes)),
        }
    }

    pub(super) fn finish(mut self) -> Body {
        self.cut();
        streamed_body(self.done, self.streamed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kafka_protocol::messages::FetchResponse;
    use kafka_protocol::messages::fetch_response::{
        AbortedTransaction, EpochEndOffset, FetchableTopicResponse, LeaderIdAndEpoch, NodeEndpoint, PartitionData,
    };
    use kafka_protocol::protocol::{Encodable, StrBytes};
    use uuid::Uuid;

    fn part(topic: &str, partition: i32, version: i16) -> FetchedPartition {
        let topic_id = if version >= 13 { Uuid::from_u128(9) } else { Uuid::nil() };
        FetchedPartition {
            key: FetchKey { topic: topic.into(), topic_id, partition },
            error: ErrorCode::None,
            high_watermark: 10,
            last_stable: 9,
            log_start: 1,
            aborted: (partition == 1).then(|| vec![(5, 6), (7, 8)]),
            diverging: (partition == 2).then_some(Divergence { epoch: 3, end_offset: 4 }),
            preferred: (partition == 1).then_some(BrokerId(6)),
            leader: (partition != 1).then_some((BrokerId(300), 7)),
            batches: vec![Bytes::from_static(b"one"), Bytes::from(vec![7u8; COPIED_BYTES_MAX / 2])],
        }
    }

    fn nodes() -> Vec<Node> {
        let far = Node { id: BrokerId(301), host: "h".repeat(200), port: 65535, rack: None };
        vec![Node { id: BrokerId(300), host: "h".into(), port: 9092, rack: Some("r".into()) }, far]
    }

    fn endpoint(node: &Node) -> NodeEndpoint {
        let text = |text: &str| StrBytes::from_string(text.to_owned());
        NodeEndpoint::default()
            .with_node_id(node.id.0.into())
            .with_host(text(&node.host))
            .with_port(i32::from(node.port))
            .with_rack(node.rack.as_deref().map(text))
    }

    fn by_crate(version: i16) -> Bytes {
        let partitions = [0, 1, 2].map(|index| {
            let mut data = PartitionData::default()
                .with_partition_index(index)
                .with_high_watermark(10)
                .with_last_stable_offset(9)
                .with_preferred_read_replica((-1).into())
                .with_records(Some(Bytes::from([b"one".as_slice(), &[7u8; COPIED_BYTES_MAX / 2]].concat())));
            data.log_start_offset = if version >= 5 { 1 } else { -1 };
            let aborted = [(5, 6), (7, 8)].map(|(producer, first)| {
                AbortedTransaction::default().with_producer_id(producer.into()).with_first_offset(first)
            });
            data.aborted_transactions = (index == 1).then(|| aborted.to_vec());
            if index == 1 && version >= 11 {
                data.preferred_read_replica = 6.into();
            }
            if index == 2 && version >= 12 {
                data.diverging_epoch = EpochEndOffset::default().with_epoch(3).with_end_offset(4);
            }
            if index != 1 && version >= 16 {
                data.current_leader = LeaderIdAndEpoch::default().with_leader_id(300.into()).with_leader_epoch(7);
            }
            data
        });
        let mut topic = FetchableTopicResponse::default().with_partitions(partitions.to_vec());
        if version >= 13 {
            topic.topic_id = Uuid::from_u128(9);
        } else {
            topic.topic = StrBytes::from_static_str("t").into();
        }
        let mut response = FetchResponse::default().with_responses(vec![topic]).with_throttle_time_ms(8);
        if version >= 7 {
            response.session_id = 42;
        }
        if version >= 16 {
            response.node_endpoints = nodes().iter().map(endpoint).collect();
        }
        let mut bytes = BytesMut::new();
        response.encode(&mut bytes, version).unwrap();
        bytes.freeze()
    }

    #[test]
    fn every_version_equals_the_crates_encoding() {
        for version in 4..=18 {
            let partitions = (0..3).map(|index| part("t", index, version)).collect();
            let error = ErrorCode::None;
            let fetched = FetchResponseBody { throttle_time_ms: 8, error, session_id: 42, partitions, nodes: nodes() };
            assert_eq!(fetched.encode(version).concat(), by_crate(version), "version {version}");
        }
    }
}
