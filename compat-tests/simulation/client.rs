//! A client of the brokers, be it one or many: a connection to each, and which of them leads which partition.
//!
//! Invariants: as real clients do, it never believes metadata with an older leader epoch than it has heard of. It draws
//! from a generator of its own, so that what one client does changes nothing in what another draws.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use kafka_protocol::protocol::Request;
use rand::{Rng, SeedableRng};
use rand_chacha::ChaCha12Rng;
use uuid::Uuid;

use crate::checkers::log::Floor;
use crate::checkers::transactions::ledger_partitions;
use crate::checkers::{TopicPartition, Verdict, topic_partitions};
use crate::cluster::Cluster;
use crate::connection::Connection;
use crate::requests::{self, Named, code, version};
use crate::run_state::{RunState, note};

/// How long an answer may take before the client gives up.
pub const TIMEOUT: Duration = Duration::from_millis(2_500);
/// The wall clock at the beginning of a run.
pub const WALL_START_MS: i64 = 1_750_000_000_000;
/// Clients of a single broker rest for this part of the time that those of a cluster rest.
const SINGLE_BROKER_HASTE: u64 = 4;
/// For so long after a partition has fallen silent its leader is cut off.
const SILENCE_YOUNG_MS: u64 = 8_000;

/// Errors of a broker that does not lead the partition, has not heard of it yet, or has lost its disk while no other
/// leads.
pub const NOT_LEADING: [i16; 7] = [
    code::STORAGE,
    code::UNKNOWN_TOPIC,
    code::LEADER_NOT_AVAILABLE,
    code::NOT_LEADER,
    code::FENCED_EPOCH,
    code::UNKNOWN_EPOCH,
    code::UNKNOWN_TOPIC_ID,
];

/// Errors that the only broker never has a reason for.
const ONLY_OF_CLUSTERS: [i16; 10] = [
    code::OFFSET_OUT_OF_RANGE,
    code::UNKNOWN_TOPIC,
    code::LEADER_NOT_AVAILABLE,
    code::STORAGE,
    code::NOT_ENOUGH_REPLICAS,
    code::NOT_ENOUGH_AFTER_APPEND,
    code::INVALID_REPLICATION_FACTOR,
    code::INVALID_REPLICA_ASSIGNMENT,
    code::PREFERRED_NOT_AVAILABLE,
    code::UNKNOWN_TOPIC_ID,
];

/// A client of all brokers.
pub struct Client {
    pub name: String,
    pub cluster: Rc<Cluster>,
    pub run: Rc<RunState>,
    pub rng: ChaCha12Rng,
    connections: BTreeMap<usize, Connection>,
    /// The leader of each partition with its epoch.
    leaders: BTreeMap<TopicPartition, (Option<usize>, i32)>,
}

impl Client {
    pub fn new(cluster: &Rc<Cluster>, seed: u64, name: &str) -> Client {
        let number = name.bytes().fold(seed, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3));
        Client {
            name: name.to_owned(),
            cluster: cluster.clone(),
            run: cluster.run.clone(),
            rng: ChaCha12Rng::seed_from_u64(number),
            connections: BTreeMap::new(),
            leaders: BTreeMap::new(),
        }
    }

    /// The name of a node.
    pub fn host(&self, node: usize) -> &'static str {
        self.cluster.nodes[node].name()
    }

    pub fn connection(&mut self, node: usize) -> &mut Connection {
        let name = &self.name;
        let run = &self.run;
        let host = self.host(node);
        self.connections.entry(node).or_insert_with(|| Connection::new(name, run, (host, 9092)))
    }

    /// Closes the connections to all other nodes.
    pub fn keep_connection(&mut self, node: usize) {
        self.connections.retain(|other, _| *other == node);
    }

    /// Sends a request to one node and waits for the answer.
    pub async fn ask<R: Request>(&mut self, node: usize, version: i16, request: R) -> Option<R::Response> {
        self.connection(node).ask(version, request, TIMEOUT).await
    }

    pub fn any_broker(&mut self) -> usize {
        let brokers: Vec<usize> = self.cluster.plan.brokers().collect();
        brokers[self.rng.random_range(0..brokers.len())]
    }

    /// Asks any broker for the leaders.
    pub async fn refresh(&mut self) {
        let node = self.any_broker();
        self.refresh_from(node).await;
    }

    /// True if some broker knows that another one than `node` leads the partition.
    pub async fn has_other_leader(&mut self, tp: TopicPartition, node: usize) -> bool {
        for broker in self.cluster.plan.brokers().collect::<Vec<_>>() {
            self.refresh_from(broker).await;
        }
        self.leaders.get(&tp).is_some_and(|(leader, _)| *leader != Some(node))
    }

    async fn refresh_from(&mut self, node: usize) {
        let Some(response) = self.ask(node, version::METADATA, requests::all_metadata()).await else { return };
        for (tp, partition) in requests::found(&response, topic_partitions().chain(ledger_partitions())) {
            let changes = (usize::try_from(partition.leader_id.0 - 1).ok(), partition.leader_epoch);
            if changes.1 >= self.leader_epoch(tp) && self.leaders.insert(tp, changes) != Some(changes) {
                note!(self, "{tp:?} is led by {:?} in epoch {}, says {}", changes.0, changes.1, self.host(node));
            }
        }
    }

    /// The leader as far as this client knows; asks for it if it does not know.
    pub async fn leader(&mut self, tp: TopicPartition) -> Option<usize> {
        if self.leaders.get(&tp).is_none_or(|(leader, _)| leader.is_none()) {
            self.refresh().await;
        }
        self.leaders.get(&tp).and_then(|(leader, _)| *leader)
    }

    /// The newest leader epoch that this client knows; -1 if it knows none.
    pub fn leader_epoch(&self, tp: TopicPartition) -> i32 {
        self.leaders.get(&tp).map_or(-1, |(_, epoch)| *epoch)
    }

    /// What no later answer may fall below. Of several brokers one may know less than another.
    pub fn floor(&self, tp: TopicPartition) -> Floor {
        if self.cluster.is_single() { self.run.checkers().log(tp).floor() } else { Floor::default() }
    }

    /// Rests for up to `most_ms`.
    pub async fn rest(&mut self, most_ms: u64) {
        let most_ms = if self.cluster.is_single() { most_ms / SINGLE_BROKER_HASTE } else { most_ms };
        let pause = self.rng.random_range(0..=most_ms * self.cluster.plan.leisure);
        tokio::time::sleep(Duration::from_millis(pause)).await;
    }

    pub fn any_partition(&mut self) -> TopicPartition {
        let all: Vec<TopicPartition> = topic_partitions().collect();
        all[self.rng.random_range(0..all.len())]
    }

    /// The partition to which no client writes at present.
    fn silent_partition(&self) -> Option<TopicPartition> {
        let silence = self.cluster.plan.silence.filter(|(_, from_ms)| self.run.now_ms() >= *from_ms);
        silence.and_then(|(silent, _)| topic_partitions().nth(silent))
    }

    /// True while a partition gets no more records and its leader is cut off.
    pub fn has_fallen_silent(&self) -> bool {
        let is_young = |from_ms| (from_ms..from_ms + SILENCE_YOUNG_MS).contains(&self.run.now_ms());
        self.cluster.plan.silence.is_some_and(|(_, from_ms)| is_young(from_ms))
    }

    pub fn partition_to_write(&mut self) -> TopicPartition {
        let silent = self.silent_partition();
        let all: Vec<TopicPartition> = topic_partitions().filter(|tp| Some(*tp) != silent).collect();
        all[self.rng.random_range(0..all.len())]
    }

    /// A partition to delete records of: often the silent one, because no later record would hide that a replica did
    /// not hear of it.
    pub fn partition_to_trim(&mut self) -> TopicPartition {
        let silent = self.silent_partition().filter(|_| self.rng.random_bool(0.7));
        silent.unwrap_or_else(|| self.any_partition())
    }

    /// `topic` as the next request may name it.
    pub fn named(&mut self, topic: &'static str) -> Named {
        let id = self.run.checkers().topics.known(topic).map_or(Uuid::nil(), |topic| topic.id);
        Named { name: topic, id, by_id: self.rng.random() }
    }

    /// Ends the run if `verdict` is an error.
    pub fn judge(&self, verdict: Verdict) {
        self.run.judge(&self.name, verdict);
    }

    /// Ends the run if `verdict`, which is about one partition, is an error.
    pub fn judge_partition(&self, tp: TopicPartition, verdict: Verdict) {
        self.judge(verdict.map_err(|message| format!("{tp:?}: {message}")));
    }

    /// Ends the run if `code` is not among those that a client has to live with.
    pub fn expect(&self, what: &str, code: i16, allowed: &[i16]) {
        let is_possible = !(self.cluster.is_single() && ONLY_OF_CLUSTERS.contains(&code));
        if !(is_possible && allowed.contains(&code)) {
            self.judge(Err(format!("{what} was answered with error {code}")));
        }
    }

    /// Waits for the topics; false if the load is over before.
    pub async fn topics_exist(&mut self) -> bool {
        while self.run.is_loading() {
            if topic_partitions().all(|(topic, _)| self.run.checkers().topics.known(topic).is_some()) {
                return true;
            }
            self.rest(20).await;
        }
        false
    }

    pub fn wall_ms(&self) -> i64 {
        WALL_START_MS + self.run.now_ms() as i64
    }
}
