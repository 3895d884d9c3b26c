//! Reading a range of a partition from another replica, whether it is the leader or a follower.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::{BrokerId as WireBrokerId, FetchRequest};
use parking_lot::Mutex;

use crate::fetcher::address;
use crate::partition::following::FetchPosition;
use crate::private_fields;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{BrokerId, LeaderEpoch, Offset, TopicIdPartition};
use ottla_config::Config;
use ottla_metadata::ClusterImage;
use ottla_peer::{Connector, Peer};

const VERSION: i16 = 18;
/// Kafka's `FetchRequest.DEBUGGING_CONSUMER_ID`, which followers also respond to.
const DEBUGGING_CONSUMER: i32 = -2;
const FETCH_BYTES: i32 = 1 << 20;
/// How long to wait for records that the other replica has to get from the tier.
const WAIT_MS: i32 = 1000;
const TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum number of bytes that may replace one extent. If the other replica has more in that range, the whole log
/// is fetched again.
const COPY_BYTES_MAX: usize = 64 << 20;

/// Why another replica has not provided a range.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ReplicaCopyError {
    Unreachable,
    Refused(ErrorCode),
    /// Its log ends before the range does.
    Incomplete,
    /// Its batches do not match the damaged log.
    Different,
}

impl ReplicaCopyError {
    /// True if retrying cannot help.
    pub(super) fn is_final(self) -> bool {
        matches!(
            self,
            ReplicaCopyError::Refused(ErrorCode::CorruptMessage | ErrorCode::OffsetOutOfRange)
                | ReplicaCopyError::Incomplete
        )
    }

    /// True if the replica's log differs from this one, and may still be intact.
    pub(super) fn has_divergent_log(self) -> bool {
        matches!(
            self,
            ReplicaCopyError::Different
                | ReplicaCopyError::Incomplete
                | ReplicaCopyError::Refused(ErrorCode::OffsetOutOfRange)
        )
    }

    pub(super) fn describe(self, broker: BrokerId) -> String {
        match self {
            ReplicaCopyError::Unreachable => format!("broker {broker} is unavailable"),
            ReplicaCopyError::Refused(ErrorCode::CorruptMessage) => {
                format!("the copy on broker {broker} is also damaged")
            }
            ReplicaCopyError::Refused(ErrorCode::OffsetOutOfRange) | ReplicaCopyError::Incomplete => {
                format!("the replica on broker {broker} does not have the records needed for the repair")
            }
            ReplicaCopyError::Refused(code) => format!("broker {broker} returned {}", code.name()),
            ReplicaCopyError::Different => {
                format!("the copy on broker {broker} has batches that do not match this replica's log")
            }
        }
    }
}

/// The connections of one round of repairs. A broker that fails to respond is not contacted again in that round.
pub(super) struct RepairPeers(pub Mutex<BTreeMap<BrokerId, Peer>>);

impl RepairPeers {
    /// Prepares a connection to every registered broker but `node`.
    pub(super) fn connect(connector: &Connector, image: &ClusterImage, config: &Config, node: BrokerId) -> Self {
        let listener = config.inter_broker_listener();
        let client_id = format!("broker-{node}-repair");
        let peer = |id| Some((id, connector.peer(address(image, id, &listener)?, &client_id)));
        let others = image.brokers.iter().filter(|broker| broker.id != node);
        RepairPeers(others.filter_map(|broker| peer(broker.id)).collect::<BTreeMap<_, _>>().into())
    }

    /// The batches that continue this log on the replica at `at.leader`, and that replica's high watermark. No batches
    /// are returned if the two logs diverge.
    pub(super) async fn continuation(
        &self,
        id: TopicIdPartition,
        at: &FetchPosition,
    ) -> Result<(Bytes, Offset), ReplicaCopyError> {
        let data = self.call(at.leader, &request(id, at.from, at.last_epoch).with_max_wait_ms(0)).await?;
        Ok((data.records.unwrap_or_default(), data.high_watermark))
    }

    /// The batches that `broker` has in `offsets`.
    pub(super) async fn copy(
        &self,
        broker: BrokerId,
        id: TopicIdPartition,
        offsets: Range<Offset>,
    ) -> Result<Vec<Bytes>, ReplicaCopyError> {
        let mut copy = Vec::new();
        let mut bytes = 0;
        let mut next = offsets.start;
        while next < offsets.end {
            let (batches, _) = self.fetch(broker, id, next).await?;
            next = batches.last().ok_or(ReplicaCopyError::Incomplete)?.0.end;
            for (_, batch) in batches.into_iter().filter(|(batch, _)| batch.start < offsets.end) {
                bytes += batch.len();
                copy.push(batch);
            }
            if bytes > COPY_BYTES_MAX {
                return Err(ReplicaCopyError::Different);
            }
        }
        Ok(copy)
    }

    /// Checks whether `broker` can read all of its committed records from `next` on, advancing `next` as it goes.
    /// Returns `None` if the check is unfinished when `may_continue` returns false.
    pub(super) async fn continue_reading(
        &self,
        broker: BrokerId,
        id: TopicIdPartition,
        next: &mut Offset,
        may_continue: impl Fn() -> bool,
    ) -> Option<bool> {
        let mut end = None;
        while may_continue() {
            let Ok((batches, high_watermark)) = self.fetch(broker, id, *next).await else { return Some(false) };
            let end = *end.get_or_insert(high_watermark);
            *next = batches.last().map_or(*next, |(last, _)| last.end);
            if *next >= end || batches.is_empty() {
                return Some(*next >= end);
            }
        }
        None
    }

    /// The next batches with their offsets, and the high watermark.
    async fn fetch(
        &self,
        broker: BrokerId,
        id: TopicIdPartition,
        from: Offset,
    ) -> Result<(Vec<(Range<Offset>, Bytes)>, Offset), ReplicaCopyError> {
        let data = self.call(broker, &request(id, from, -1)).await?;
        let batches = ottla_records::batches(data.records.unwrap_or_default()).map_while(Result::ok);
        let batches = batches.map(|(header, batch)| (header.base_offset..header.next_offset(), batch));
        Ok((batches.filter(|(offsets, _)| offsets.end > from).collect(), data.high_watermark))
    }

    async fn call(&self, broker: BrokerId, request: &FetchRequest) -> Result<PartitionData, ReplicaCopyError> {
        let peer = self.0.lock().get(&broker).cloned().ok_or(ReplicaCopyError::Unreachable)?;
        let response = peer.call(VERSION, request, TIMEOUT).await.map_err(|failed| {
            tracing::debug!(%broker, %failed, "repair fetch failed");
            self.0.lock().remove(&broker);
            ReplicaCopyError::Unreachable
        })?;
        let data = response.responses.into_iter().flat_map(|topic| topic.partitions).next();
        let data = data.ok_or(ReplicaCopyError::Refused(ErrorCode::from_code(response.error_code)))?;
        if data.error_code != 0 {
            return Err(ReplicaCopyError::Refused(ErrorCode::from_code(data.error_code)));
        }
        Ok(data)
    }
}

fn request(id: TopicIdPartition, from: Offset, last_epoch: LeaderEpoch) -> FetchRequest {
    let wanted = FetchPartition::default()
        .with_partition(id.partition)
        .with_fetch_offset(from)
        .with_last_fetched_epoch(last_epoch)
        .with_partition_max_bytes(FETCH_BYTES);
    let mut request = FetchRequest::default()
        .with_replica_state(ReplicaState::default().with_replica_id(WireBrokerId(DEBUGGING_CONSUMER)))
        .with_topics(vec![FetchTopic::default().with_topic_id(id.topic.into()).with_partitions(vec![wanted])])
        .with_max_wait_ms(WAIT_MS)
        .with_min_bytes(1)
        .with_max_bytes(FETCH_BYTES)
        .with_session_epoch(-1);
    private_fields::mark_as_repair(&mut request);
    request
}
