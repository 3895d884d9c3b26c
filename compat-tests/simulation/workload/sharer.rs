//! A member of a share group (KIP-932): it fetches from the leaders of its partitions, and accepts, releases or rejects
//! what it gets.

use std::collections::BTreeMap;

use kafka_protocol::messages::share_acknowledge_request::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch,
};
use kafka_protocol::messages::share_fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{GroupId, ShareAcknowledgeRequest, ShareFetchRequest, ShareGroupHeartbeatRequest};
use rand::Rng;

use super::committer::{self, COORDINATOR_ERRORS};
use crate::checkers::deliveries::Deliveries;
use crate::checkers::{TOPICS, TopicPartition, topic_partitions};
use crate::client::{Client, NOT_LEADING};
use crate::requests::{code, text, topic_name, version};
use crate::run_state::note;

/// How long a record is locked, and how often it is delivered at most.
pub const LOCK_MS: u64 = 2000;
const DELIVERIES_MAX: i16 = 5;
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;
/// Errors after which a member begins a new session.
const SESSION_ERRORS: [i16; 2] = [code::SHARE_SESSION_NOT_FOUND, code::SHARE_SESSION_EPOCH];

struct Sharer {
    client: Client,
    group: &'static str,
    id: String,
    epoch: i32,
    coordinator: Option<usize>,
    assigned: Vec<TopicPartition>,
    /// The epoch of the next request in the session with each broker.
    sessions: BTreeMap<usize, i32>,
    /// When the latest fetch was sent.
    fetched_ms: u64,
}

/// Runs until the load is over.
pub async fn run(mut client: Client, group: &'static str) {
    if !client.topics_exist().await {
        return;
    }
    let id = format!("{}-{}", client.name, client.rng.random::<u32>());
    let coordinator = None;
    let assigned = Vec::new();
    let sessions = BTreeMap::new();
    let mut sharer = Sharer { client, group, id, epoch: 0, coordinator, assigned, sessions, fetched_ms: 0 };
    while sharer.client.run.is_loading() {
        sharer.heartbeat().await;
        for tp in sharer.assigned.clone() {
            sharer.fetch(tp).await;
        }
        sharer.client.rest(200).await;
    }
}

impl Sharer {
    async fn heartbeat(&mut self) {
        let Some(node) = self.coordinator else {
            let any = self.client.any_broker();
            self.coordinator = committer::find_coordinator(&mut self.client, any, self.group).await;
            return;
        };
        let topics = (self.epoch == 0).then(|| TOPICS.iter().map(|(name, _)| topic_name(name)).collect());
        let request = ShareGroupHeartbeatRequest::default()
            .with_group_id(GroupId(text(self.group)))
            .with_member_id(text(&self.id))
            .with_member_epoch(self.epoch)
            .with_subscribed_topic_names(topics);
        let Some(response) = self.client.ask(node, version::SHARE_GROUP_HEARTBEAT, request).await else {
            self.coordinator = None;
            return;
        };
        match response.error_code {
            code::NONE => self.epoch = response.member_epoch,
            code::UNKNOWN_MEMBER | code::FENCED_MEMBER_EPOCH => self.epoch = 0,
            code => {
                self.client.expect("ShareGroupHeartbeat", code, &COORDINATOR_ERRORS);
                self.coordinator = None;
            }
        }
        if let Some(assigned) = response.assignment {
            let is_in = |tp: &TopicPartition| {
                let id = self.topic_id(tp.0);
                assigned.topic_partitions.iter().any(|topic| topic.topic_id == id && topic.partitions.contains(&tp.1))
            };
            self.assigned = topic_partitions().filter(is_in).collect();
            note!(self.client, "shares {:?}", self.assigned);
        }
    }

    fn topic_id(&self, name: &str) -> uuid::Uuid {
        self.client.run.checkers().topics.known(name).map_or_else(uuid::Uuid::nil, |topic| topic.id)
    }

    /// Fetches from one partition, and says what becomes of the records.
    async fn fetch(&mut self, tp: TopicPartition) {
        let Some(leader) = self.client.leader(tp).await else { return };
        let epoch = self.sessions.get(&leader).copied().unwrap_or(0);
        self.fetched_ms = self.client.run.now_ms();
        let wanted = FetchTopic::default().with_topic_id(self.topic_id(tp.0));
        let wanted = wanted.with_partitions(vec![FetchPartition::default().with_partition_index(tp.1)]);
        let request = ShareFetchRequest::default()
            .with_group_id(Some(GroupId(text(self.group))))
            .with_member_id(Some(text(&self.id)))
            .with_share_session_epoch(epoch)
            .with_max_wait_ms(self.client.rng.random_range(0..200))
            .with_min_bytes(1)
            .with_max_bytes(50_000)
            .with_max_records(self.client.rng.random_range(1..20))
            .with_batch_size(10)
            .with_topics(vec![wanted]);
        let certain = self.client.run.checkers().deliveries.certain(tp);
        let Some(response) = self.client.ask(leader, version::SHARE_FETCH, request).await else {
            self.sessions.remove(&leader);
            return self.client.refresh().await;
        };
        if response.error_code != code::NONE {
            self.client.expect("ShareFetch", response.error_code, &[&SESSION_ERRORS[..], &NOT_LEADING].concat());
            self.sessions.remove(&leader);
            return;
        }
        self.sessions.insert(leader, epoch + 1);
        // The session fetches its other partitions, too.
        let mut acquired = Vec::new();
        for topic in &response.responses {
            for partition in &topic.partitions {
                let is_it =
                    |tp: &TopicPartition| self.topic_id(tp.0) == topic.topic_id && tp.1 == partition.partition_index;
                let Some(of) = topic_partitions().find(is_it) else { continue };
                if partition.error_code != code::NONE {
                    let allowed = [&NOT_LEADING[..], &COORDINATOR_ERRORS, &[code::OFFSET_NOT_AVAILABLE]].concat();
                    self.client.expect("a share partition", partition.error_code, &allowed);
                    self.client.refresh().await;
                }
                for range in &partition.acquired_records {
                    acquired.push((of, range.first_offset, range.last_offset, range.delivery_count));
                }
            }
        }
        for (of, first, last, count) in acquired {
            note!(self.client, "{of:?} delivers {first}..={last} for the {count}. time");
            if of == tp {
                let verdict = (first..=last).try_for_each(|offset| Deliveries::delivered(&certain, offset, count));
                // A leader that was cut off does not know yet what its successor has delivered.
                if verdict.is_ok() || !self.client.has_other_leader(tp, leader).await {
                    self.client.judge_partition(of, verdict);
                }
            }
            self.acknowledge(leader, of, (first, last, count)).await;
        }
    }

    async fn acknowledge(&mut self, leader: usize, tp: TopicPartition, (first, last, count): (i64, i64, i16)) {
        let says = match self.client.rng.random_range(0..100) {
            0..75 => ACCEPT,
            75..90 => RELEASE,
            90..97 => REJECT,
            // It forgets, and the lock ends.
            _ => return,
        };
        let Some(epoch) = self.sessions.get(&leader).copied() else { return };
        let batch = AcknowledgementBatch::default().with_first_offset(first).with_last_offset(last);
        let partition = AcknowledgePartition::default().with_partition_index(tp.1);
        let partition = partition.with_acknowledgement_batches(vec![batch.with_acknowledge_types(vec![says])]);
        let topic = AcknowledgeTopic::default().with_topic_id(self.topic_id(tp.0)).with_partitions(vec![partition]);
        let request = ShareAcknowledgeRequest::default()
            .with_group_id(Some(GroupId(text(self.group))))
            .with_member_id(Some(text(&self.id)))
            .with_share_session_epoch(epoch)
            .with_topics(vec![topic]);
        let Some(response) = self.client.ask(leader, version::SHARE_ACKNOWLEDGE, request).await else {
            self.sessions.remove(&leader);
            return;
        };
        if response.error_code != code::NONE {
            self.client.expect("ShareAcknowledge", response.error_code, &[&SESSION_ERRORS[..], &NOT_LEADING].concat());
            self.sessions.remove(&leader);
            return;
        }
        self.sessions.insert(leader, epoch + 1);
        let outcome = response.responses.first().and_then(|topic| topic.partitions.first()).map(|one| one.error_code);
        note!(self.client, "{tp:?} {first}..={last} says {says}: {outcome:?}");
        if outcome != Some(code::NONE) {
            let allowed = [&NOT_LEADING[..], &COORDINATOR_ERRORS, &[code::INVALID_RECORD_STATE, -1]].concat();
            return self.client.expect("an acknowledgement", outcome.unwrap_or(0), &allowed);
        }
        // As in Kafka, the end of the last lock archives a record before that is written, and an acknowledgement below
        // the start offset succeeds without a write.
        if count == DELIVERIES_MAX && self.client.run.now_ms() >= self.fetched_ms + LOCK_MS {
            return;
        }
        let mut checkers = self.client.run.checkers();
        for offset in first..=last {
            match says {
                RELEASE => checkers.deliveries.released(tp, offset, count),
                _ => checkers.deliveries.done(tp, offset),
            }
        }
    }
}
