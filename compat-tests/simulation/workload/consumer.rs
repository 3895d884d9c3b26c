//! A consumer that follows the logs, at the leader or at any other replica, jumps back into them, and asks where things
//! are.
//!
//! What one replica says never goes back while its broker runs. Between brokers a high watermark may: a new leader
//! learns it anew. What it answers to ListOffsets may not (KIP-207).

use std::collections::BTreeMap;
use std::sync::Weak;

use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use kafka_protocol::messages::{BrokerId, OffsetForLeaderEpochRequest};
use ottla::partitions::Partition;
use rand::Rng;

use crate::checkers::log::{Floor, RequestedFetch};
use crate::checkers::{TopicPartition, ensure};
use crate::client::{Client, NOT_LEADING};
use crate::requests::{self, FetchHow, code, topic_name, version};
use crate::run_state::note;

const LATEST: i64 = -1;
const EARLIEST: i64 = -2;

struct Consumer {
    client: Client,
    /// What each replica has said so far.
    said: BTreeMap<(usize, TopicPartition), (Weak<Partition>, Floor)>,
    positions: BTreeMap<TopicPartition, i64>,
}

/// Runs until the load is over.
pub async fn run(mut client: Client) {
    if !client.topics_exist().await {
        return;
    }
    let is_single = client.cluster.is_single();
    let mut consumer = Consumer { client, said: BTreeMap::new(), positions: BTreeMap::new() };
    while consumer.client.run.is_loading() {
        let tp = consumer.client.any_partition();
        let any = consumer.client.any_broker();
        let leader = consumer.client.leader(tp).await;
        match (consumer.client.rng.random_range(0..100), leader) {
            (0..60, Some(leader)) => consumer.follow(leader, tp).await,
            (60..75, _) => consumer.follow(any, tp).await,
            (75..85, Some(leader)) => {
                let end = consumer.positions.get(&tp).copied().unwrap_or(0);
                let from = consumer.client.rng.random_range(0..=end);
                consumer.fetch(leader, tp, from).await;
            }
            (85..89, Some(leader)) if is_single => consumer.look_up(leader, tp).await,
            (89..94, Some(leader)) if is_single => consumer.query_epoch_end(leader, tp).await,
            (_, Some(leader)) => consumer.list(leader, tp).await,
            (_, None) => {}
        }
        consumer.client.rest(80).await;
    }
}

/// Has a fetched partition checked and returns the offset to go on with; `None` if another broker is to be asked.
pub fn check(
    client: &Client,
    tp: TopicPartition,
    requested: RequestedFetch,
    partition: PartitionData,
) -> Result<Option<i64>, String> {
    let mut checkers = client.run.checkers();
    let log = checkers.log(tp);
    match partition.error_code {
        code::NONE => {}
        code::OFFSET_OUT_OF_RANGE => {
            log.out_of_range(requested)?;
            return Ok(Some(log.delete_requested().max(requested.from)));
        }
        code::OFFSET_NOT_AVAILABLE => return Ok(Some(requested.from)),
        code => {
            client.expect("a fetch of a partition", code, &NOT_LEADING);
            return Ok(None);
        }
    }
    let response = requests::fetched(partition)?;
    let next = response.records.last().map_or(requested.from, |last| last.offset + 1);
    note!(client, "{tp:?} read {}..{next} below {}", requested.from, response.high_watermark);
    log.fetched(requested, &response)?;
    Ok(Some(next))
}

impl Consumer {
    /// What the replica that `node` has now has said. Another replica, or one after a restart, may know less.
    fn said(&mut self, node: usize, tp: TopicPartition) -> &mut Floor {
        let replica = self.client.cluster.replica(node, tp);
        let said = self.said.entry((node, tp)).or_default();
        if !said.0.ptr_eq(&replica) {
            *said = (replica, Floor::default());
        }
        &mut said.1
    }

    async fn follow(&mut self, node: usize, tp: TopicPartition) {
        let from = self.positions.get(&tp).copied().unwrap_or(0);
        let next = self.fetch(node, tp, from).await;
        self.positions.insert(tp, next.max(from));
    }

    /// Fetches one partition and returns where to go on.
    async fn fetch(&mut self, node: usize, tp: TopicPartition, from: i64) -> i64 {
        let known = self.client.leader_epoch(tp);
        let rng = &mut self.client.rng;
        let how = FetchHow {
            wait_ms: rng.random_range(0..300),
            bytes_max: [1, 400, 5_000, 200_000][rng.random_range(0..4)],
            isolation: rng.random_range(0..=1),
            session: (0, -1),
            // Some say which leader epoch they know, be it the present one or not (KIP-320).
            leader_epoch: match rng.random_range(0..10) {
                0..4 => -1,
                4..8 => known,
                8 => (known - 1).max(-1),
                _ => known + 1,
            },
        };
        let replica = self.client.cluster.replica(node, tp);
        let mut floor = self.client.floor(tp);
        let epoch = || replica.upgrade().and_then(|replica| replica.epoch());
        let epoch_then = epoch();
        let topic = self.client.named(tp.0);
        let request = requests::fetch(how, &[(topic, tp.1, from)]);
        let Some(response) = self.client.ask(node, topic.fetch_version(), request).await else { return from };
        self.client.expect("a fetch", response.error_code, &[&[code::NONE][..], &NOT_LEADING].concat());
        let partition = response.responses.into_iter().next().and_then(|topic| topic.partitions.into_iter().next());
        let Some(partition) = partition else {
            let verdict =
                ensure(response.error_code != code::NONE, || "a fetch was answered without a partition".into());
            self.client.judge_partition(tp, verdict);
            return from;
        };
        let is_same = self.client.cluster.replica(node, tp).ptr_eq(&replica);
        if let (true, Some(then), Some(now)) = (is_same, epoch_then, epoch())
            && how.leader_epoch >= 0
            && !NOT_LEADING.contains(&partition.error_code)
            && !(then..=now).contains(&how.leader_epoch)
        {
            let requested = how.leader_epoch;
            let message = format!("a client that knows epoch {requested} was served in epoch {then} to {now}");
            self.client.judge_partition(tp, Err(message));
        }
        if !self.client.cluster.is_single() {
            floor = *self.said(node, tp);
        }
        let high_watermark = partition.high_watermark;
        let log_start = partition.log_start_offset;
        match check(&self.client, tp, RequestedFetch { from, floor, alone: true }, partition) {
            Ok(Some(next)) => {
                let said = self.said(node, tp);
                said.high_watermark = said.high_watermark.max(high_watermark);
                said.log_start = said.log_start.max(log_start);
                next
            }
            Ok(None) => {
                self.client.refresh().await;
                from
            }
            Err(message) => {
                self.client.judge_partition(tp, Err(format!("at {}: {message}", self.client.host(node))));
                from
            }
        }
    }

    /// Asks for the offset of `timestamp`; the answer is offset, timestamp and leader epoch.
    async fn offset_of(&mut self, node: usize, tp: TopicPartition, timestamp: i64) -> Option<(i64, i64, i32)> {
        let request = requests::list_offsets(tp, timestamp);
        let response = self.client.ask(node, version::LIST_OFFSETS, request).await?;
        let found = response.topics.first().and_then(|topic| topic.partitions.first())?;
        match found.error_code {
            code::NONE => {
                note!(self.client, "{tp:?} has {} at {timestamp} in epoch {}", found.offset, found.leader_epoch);
                Some((found.offset, found.timestamp, found.leader_epoch))
            }
            code::OFFSET_NOT_AVAILABLE => None,
            code => {
                self.client.expect("ListOffsets", code, &NOT_LEADING);
                self.client.refresh().await;
                None
            }
        }
    }

    /// Asks where the log ends; a single broker also where it starts.
    async fn list(&mut self, node: usize, tp: TopicPartition) {
        let is_single = self.client.cluster.is_single();
        let timestamp = if is_single && self.client.rng.random() { EARLIEST } else { LATEST };
        let floor = self.client.run.checkers().log(tp).floor();
        let newest = self.client.cluster.checker.borrow().leader_epoch(tp);
        let Some((offset, _, epoch)) = self.offset_of(node, tp, timestamp).await else { return };
        let mut checkers = self.client.run.checkers();
        let log = checkers.log(tp);
        let verdict = match timestamp {
            EARLIEST => log.at_log_start(floor, offset),
            _ if is_single => log.at_high_watermark(floor, offset).and(log.at_leader_epoch(floor, epoch)),
            // What is committed may be at the source only.
            _ if self.client.cluster.plan.is_copy() => Ok(()),
            // A deposed leader that has not heard of it may know less.
            _ => ensure(epoch < newest || offset >= floor.high_watermark, || {
                format!("the log ends at {offset} in epoch {epoch}, but {} is committed", floor.high_watermark)
            }),
        };
        drop(checkers);
        self.client.judge_partition(tp, verdict);
    }

    /// Looks up a time at which, or shortly before or after which, there is a record.
    async fn look_up(&mut self, node: usize, tp: TopicPartition) {
        let (seen, known) = {
            let mut checkers = self.client.run.checkers();
            let log = checkers.log(tp);
            let from = self.client.rng.random_range(0..=log.seen_end());
            (log.seen_at_or_after(from).map(|seen| seen.timestamp), log.seen_end())
        };
        let Some(timestamp) = seen else { return };
        let timestamp = timestamp + self.client.rng.random_range(-2..=2);
        let Some((offset, at, _)) = self.offset_of(node, tp, timestamp).await else { return };
        let found = (offset >= 0).then_some((offset, at));
        let verdict = self.client.run.checkers().log(tp).at_timestamp(timestamp, known, found);
        self.client.judge_partition(tp, verdict);
    }

    /// Asks where a past epoch ended.
    async fn query_epoch_end(&mut self, node: usize, tp: TopicPartition) {
        let current = self.client.run.checkers().log(tp).floor().leader_epoch;
        if current == 0 {
            return;
        }
        let requested = self.client.rng.random_range(0..current);
        let partition = OffsetForLeaderPartition::default()
            .with_partition(tp.1)
            .with_current_leader_epoch(current)
            .with_leader_epoch(requested);
        let topic = OffsetForLeaderTopic::default().with_topic(topic_name(tp.0)).with_partitions(vec![partition]);
        let request = OffsetForLeaderEpochRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![topic]);
        let Some(response) = self.client.ask(node, version::OFFSET_FOR_LEADER_EPOCH, request).await else { return };
        let Some(end) = response.topics.first().and_then(|topic| topic.partitions.first()) else { return };
        if end.error_code != code::NONE {
            let allowed = [code::NOT_LEADER, code::FENCED_EPOCH];
            return self.client.expect("OffsetForLeaderEpoch", end.error_code, &allowed);
        }
        note!(self.client, "{tp:?} epoch {requested} ended with {} at {}", end.leader_epoch, end.end_offset);
        let mut checkers = self.client.run.checkers();
        let log = checkers.log(tp);
        let deleted_to = log.delete_requested();
        let verdict = log.epochs.answered(requested, end.leader_epoch, end.end_offset, deleted_to);
        drop(checkers);
        self.client.judge_partition(tp, verdict);
    }
}
