//! Producers: idempotent ones that repeat what was not answered at the present leader, and plain ones.
//!
//! An idempotent producer keeps up to three batches in flight and repeats them in order until they are answered. On
//! purpose it also sends a batch a second time that was acknowledged, and to a single broker one beyond a gap in its
//! sequence. After a gap without an answer it takes a new id: the request may arrive when the gap is closed, and would
//! then be in sequence.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use kafka_protocol::messages::{InitProducerIdRequest, ProduceResponse};
use rand::Rng;

use crate::checkers::TopicPartition;
use crate::checkers::log::Kind;
use crate::client::{Client, NOT_LEADING, TIMEOUT};
use crate::cluster::DRAIN_MS;
use crate::requests::{self, code, version};
use crate::run_state::note;

/// The only broker must have answered everything this long after the load; a cluster may take half of [`DRAIN_MS`].
const SINGLE_BROKER_DRAIN_MS: u64 = 8_000;

/// A batch under way.
#[derive(Clone)]
struct Batch {
    bytes: Bytes,
    values: Vec<Bytes>,
    /// Its place among the batches for its partition.
    number: u64,
    /// The life of the only broker in which it was made.
    life: Option<u32>,
}

/// What a producer knows of one partition.
#[derive(Default)]
struct PartitionSequence {
    next_number: u64,
    next_sequence: i32,
    pending: VecDeque<Batch>,
    last: Option<Batch>,
    /// The end of what was acknowledged last.
    acknowledged_end: i64,
}

/// The answer about one batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Answer {
    At(i64),
    Refused(i16),
    Lost,
}

fn answer(response: Option<ProduceResponse>) -> Answer {
    let Some(response) = response else { return Answer::Lost };
    let partition = response.responses.first().and_then(|topic| topic.partition_responses.first());
    match partition.map(|partition| (partition.error_code, partition.base_offset)) {
        Some((code::NONE, base)) => Answer::At(base),
        Some((code, _)) => Answer::Refused(code),
        None => Answer::Refused(-1),
    }
}

/// Errors after which a batch is sent again.
fn retriable() -> Vec<i16> {
    let own = [code::REQUEST_TIMED_OUT, code::NOT_ENOUGH_REPLICAS, code::NOT_ENOUGH_AFTER_APPEND];
    [&NOT_LEADING[..], &own].concat()
}

/// Gets a producer id that no other producer has.
pub async fn init_producer_id(client: &mut Client) -> Option<i64> {
    let request = InitProducerIdRequest::default().with_transactional_id(None);
    let node = client.any_broker();
    let response = client.ask(node, version::INIT_PRODUCER_ID, request).await?;
    if response.error_code != code::NONE {
        let allowed = [code::COORDINATOR_LOADING, code::REQUEST_TIMED_OUT, code::COORDINATOR_NOT_AVAILABLE];
        client.expect("InitProducerId", response.error_code, &allowed);
        return None;
    }
    let verdict = client.run.checkers().producer_id(response.producer_id.0);
    client.judge(verdict);
    Some(response.producer_id.0)
}

/// What producers of all kinds do.
struct Producer {
    client: Client,
    sent: u64,
}

impl Producer {
    /// A batch of up to five values, each unique; of an idempotent producer if it has an id and a first sequence.
    fn batch(&mut self, tp: TopicPartition, kind: Kind, producer: Option<(i64, i32)>) -> Batch {
        let mut values = Vec::new();
        for _ in 0..self.client.rng.random_range(1..=5) {
            self.sent += 1;
            let padding = match self.client.rng.random_range(0..20) {
                0 => self.client.rng.random_range(0..6_000),
                _ => self.client.rng.random_range(0..200),
            };
            let value = Bytes::from(format!("{}:{}.{}", self.client.name, self.sent, "x".repeat(padding)));
            self.client.run.checkers().log(tp).attempt(value.clone(), kind);
            values.push(value);
        }
        let bytes = requests::batch(self.client.wall_ms(), producer, &values);
        Batch { bytes, values, number: 0, life: self.client.cluster.life() }
    }

    fn acknowledged(&self, tp: TopicPartition, base: i64, batch: &Batch) {
        let Client { cluster, run, .. } = &self.client;
        let count = batch.values.len();
        note!(self.client, "{tp:?} has {count} at {base}");
        let life = batch.life.filter(|life| cluster.life() == Some(*life));
        let verdict = run.checkers().log(tp).acknowledge(base, &batch.values, life);
        let end = base + count as i64;
        let verdict = verdict.and_then(|()| cluster.checker.borrow_mut().acknowledged(cluster, tp, end));
        self.client.judge_partition(tp, verdict);
    }

    /// Sends one batch to the leader and waits for its answer.
    async fn send(&mut self, tp: TopicPartition, acks: i16, batch: &Batch) -> Answer {
        let Some(node) = self.client.leader(tp).await else { return Answer::Lost };
        let topic = self.client.named(tp.0);
        let request = requests::produce(topic, tp.1, acks, batch.bytes.clone());
        let answer = answer(self.client.ask(node, topic.produce_version(), request).await);
        self.heed(answer).await;
        answer
    }

    /// Asks for the leader anew if an answer says that it is another broker, or does not come.
    async fn heed(&mut self, response: Answer) {
        match response {
            Answer::At(_) => {}
            Answer::Refused(code) if !NOT_LEADING.contains(&code) => {}
            Answer::Refused(_) | Answer::Lost => self.client.refresh().await,
        }
    }
}

/// Runs a producer without an id. With acks=all it repeats a batch at most once, and both may be appended. What a
/// cluster acknowledges with acks=1 may get lost, and must do no other harm.
pub async fn run_plain(client: Client, acks: i16) {
    let mut producer = Producer { client, sent: 0 };
    if !producer.client.topics_exist().await {
        return;
    }
    let is_certain = acks == -1 || producer.client.cluster.is_single();
    while producer.client.run.is_loading() {
        let tp = producer.client.partition_to_write();
        let batch = producer.batch(tp, Kind::Plain, None);
        let attempts = if acks == -1 { producer.client.rng.random_range(1..=2) } else { 1 };
        for _ in 0..attempts {
            match producer.send(tp, acks, &batch).await {
                Answer::At(base) if is_certain => {
                    producer.acknowledged(tp, base, &batch);
                    break;
                }
                Answer::Refused(code) => producer.client.expect("a plain batch", code, &retriable()),
                Answer::At(_) | Answer::Lost => {}
            }
        }
        producer.client.rest(150).await;
    }
}

struct IdempotentProducer {
    producer: Producer,
    /// -1 if it has none.
    id: i64,
    sequences: BTreeMap<TopicPartition, PartitionSequence>,
}

/// Runs an idempotent producer.
pub async fn run_idempotent(client: Client) {
    let mut idempotent =
        IdempotentProducer { producer: Producer { client, sent: 0 }, id: -1, sequences: BTreeMap::new() };
    if !idempotent.producer.client.topics_exist().await {
        return;
    }
    while idempotent.producer.client.run.is_loading() {
        match idempotent.id {
            -1 => idempotent.begin().await,
            _ => idempotent.act().await,
        }
        idempotent.producer.client.rest(120).await;
    }
    idempotent.drain().await;
}

impl IdempotentProducer {
    /// Gets an id, and with it new sequences.
    async fn begin(&mut self) {
        let Some(id) = init_producer_id(&mut self.producer.client).await else { return };
        self.id = id;
        note!(self.producer.client, "is producer {id}");
        self.sequences.clear();
    }

    async fn act(&mut self) {
        let tp = self.producer.client.partition_to_write();
        let sequence = self.sequences.entry(tp).or_default();
        let last = sequence.last.clone().filter(|_| sequence.pending.is_empty());
        match (self.producer.client.rng.random_range(0..100), last) {
            (0..8, Some(last)) => self.send_again(tp, last).await,
            (8..10, _) if self.sequences.values().all(|sequence| sequence.pending.is_empty()) => self.id = -1,
            (10..16, Some(_)) if self.producer.client.cluster.is_single() => self.send_beyond_gap(tp).await,
            _ => {
                for _ in 0..self.producer.client.rng.random_range(1..=3) {
                    self.add(tp);
                }
                self.flush(tp).await;
            }
        }
    }

    /// Adds a batch to what is under way, if there is room. Brokers know the last five of a producer: one that is not
    /// answered must not fall out of those.
    fn add(&mut self, tp: TopicPartition) {
        let sequence = self.sequences.entry(tp).or_default();
        let since = sequence.pending.front().map_or(0, |oldest| sequence.next_number - oldest.number);
        if sequence.pending.len() >= 3 || since >= 5 {
            return;
        }
        let batch = self.producer.batch(tp, Kind::Idempotent, Some((self.id, sequence.next_sequence)));
        sequence.next_sequence += batch.values.len() as i32;
        sequence.pending.push_back(Batch { number: sequence.next_number, ..batch });
        sequence.next_number += 1;
    }

    /// Sends everything under way in order, without waiting in between, and then reads the answers.
    ///
    /// A broker that knows nothing of a producer takes any sequence for its first, as Kafka's do: as long as that may
    /// be so only one batch is sent at a time, or the second may come in before the first.
    async fn flush(&mut self, tp: TopicPartition) {
        let Some(node) = self.producer.client.leader(tp).await else { return };
        let deleted_to = self.producer.client.run.checkers().log(tp).delete_requested();
        let sequence = self.sequences.entry(tp).or_default();
        let at_once = if sequence.acknowledged_end > deleted_to { sequence.pending.len() } else { 1 };
        let batches: Vec<Batch> = sequence.pending.iter().take(at_once).cloned().collect();
        let responses = self.exchange(node, tp, &batches).await;
        let mut unsettled: VecDeque<Batch> = VecDeque::new();
        for (batch, response) in batches.into_iter().zip(&responses) {
            match *response {
                Answer::At(base) => {
                    self.producer.acknowledged(tp, base, &batch);
                    let sequence = self.sequences.entry(tp).or_default();
                    sequence.acknowledged_end = sequence.acknowledged_end.max(base + batch.values.len() as i64);
                    sequence.last = Some(batch);
                }
                // A replica that began anew behind deleted records may have taken a late retry for the newest batch.
                Answer::Refused(code::OUT_OF_ORDER)
                    if deleted_to > 0 && self.producer.client.cluster.plan.tier.is_some() =>
                {
                    self.id = -1;
                }
                Answer::Refused(code) => {
                    let mut allowed = retriable();
                    // Only behind one that was not appended may there be a gap; and a deposed leader that has not heard
                    // of it may lack what was acknowledged since.
                    if !unsettled.is_empty() || !self.producer.client.cluster.leads(node, tp) {
                        allowed.push(code::OUT_OF_ORDER);
                    }
                    let what =
                        format!("batch {} in sequence for {tp:?} at {}", batch.number, self.producer.client.host(node));
                    self.producer.client.expect(&what, code, &allowed);
                    unsettled.push_back(batch);
                }
                Answer::Lost => unsettled.push_back(batch),
            }
        }
        let sequence = self.sequences.entry(tp).or_default();
        sequence.pending.drain(..responses.len());
        unsettled.append(&mut sequence.pending);
        sequence.pending = unsettled;
        if let Some(refused) = responses.into_iter().find(|response| !matches!(response, Answer::At(_))) {
            self.producer.heed(refused).await;
        }
    }

    /// Sends batches one behind the other, and reads the answer to each.
    async fn exchange(&mut self, node: usize, tp: TopicPartition, batches: &[Batch]) -> Vec<Answer> {
        let topic = self.producer.client.named(tp.0);
        let connection = self.producer.client.connection(node);
        let mut sent = Vec::new();
        let mut responses = Vec::new();
        for batch in batches {
            let request = requests::produce(topic, tp.1, -1, batch.bytes.clone());
            match connection.send(topic.produce_version(), &request, TIMEOUT).await {
                Some(request) => sent.push(request),
                None => return vec![Answer::Lost; batches.len()],
            }
        }
        for request in sent {
            responses.push(answer(connection.receive(request, TIMEOUT).await));
            if responses.last() == Some(&Answer::Lost) {
                break;
            }
        }
        responses.resize(batches.len(), Answer::Lost);
        responses
    }

    /// The same batch once more must get the same offset once more, whichever broker leads now.
    async fn send_again(&mut self, tp: TopicPartition, last: Batch) {
        match self.producer.send(tp, -1, &last).await {
            Answer::At(base) => self.producer.acknowledged(tp, base, &last),
            Answer::Refused(code) => self.producer.client.expect("a repeated batch", code, &retriable()),
            Answer::Lost => {}
        }
    }

    async fn send_beyond_gap(&mut self, tp: TopicPartition) {
        let gap = self.producer.client.rng.random_range(1..4);
        let sequence = self.sequences.entry(tp).or_default().next_sequence + gap;
        let batch = self.producer.batch(tp, Kind::Forbidden, Some((self.id, sequence)));
        match self.producer.send(tp, -1, &batch).await {
            Answer::At(base) => self.producer.acknowledged(tp, base, &batch),
            Answer::Refused(code) => {
                let allowed = [code::OUT_OF_ORDER, code::NOT_LEADER];
                self.producer.client.expect("a batch beyond a gap", code, &allowed);
            }
            Answer::Lost => self.id = -1,
        }
    }

    /// Everything is answered in the end.
    async fn drain(&mut self) {
        let Client { run, cluster, .. } = &self.producer.client;
        let run = run.clone();
        let cluster = cluster.clone();
        let limit_ms = run.now_ms() + if cluster.is_single() { SINGLE_BROKER_DRAIN_MS } else { DRAIN_MS / 2 };
        while self.id >= 0 && run.broken().is_none() {
            let Some((&tp, _)) = self.sequences.iter().find(|(_, sequence)| !sequence.pending.is_empty()) else {
                return;
            };
            self.flush(tp).await;
            self.producer.client.rest(50).await;
            if run.now_ms() > limit_ms {
                if cluster.checker.borrow().is_lost(tp) {
                    self.sequences.remove(&tp);
                    continue;
                }
                let registration = cluster.checker.borrow().registration(tp);
                let message = "the faults are over, and a batch is still not acknowledged";
                self.producer.client.judge_partition(tp, Err(format!("{message}; it is {registration:?}")));
            }
        }
    }
}
