//! Writers schedule records in a delay topic, on a cluster that meets the usual faults and whose clocks jump.
//!
//! Invariants checked: a `read_committed` reader of the target receives no record twice, and none before the clock of
//! some node has reached its due time. It receives every acknowledged record, although retention runs all the time and
//! some records are not due for a week.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use bytes::Bytes;
use futures_util::future::join;
use kafka_protocol::messages::CreateTopicsRequest;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::fetch_response::PartitionData;
use ottla::records::{BatchBuilder, Header};
use rand::{Rng, SeedableRng};
use rand_chacha::ChaCha12Rng;
use uuid::Uuid;

use super::plan::{Fault, HOSTS, Plan, Target, pick};
use super::{DRAIN_MS, World};
use crate::checkers::{Verdict, ensure};
use crate::client::{Client, WALL_START_MS};
use crate::report::{BrokenInvariant, Report, report};
use crate::requests::{self, FetchHow, Named, code, text, topic_name, version};
use crate::run_state::{RunState, note};

const LATER: &str = "later";
const TARGET: &str = "target";
const PARTITIONS: i32 = 2;
/// The delay of records without a header.
const DELAY_MS: i64 = 2_000;
const WEEK_MS: i64 = 604_800_000;
const MARKER_BYTES: usize = 6;

/// What the clients of a run know.
#[derive(Default)]
struct Books {
    /// The due time of each value that was sent. No value is sent twice.
    sent: BTreeMap<Bytes, i64>,
    /// The values that were acknowledged, are due within the run, and have not arrived.
    awaited: BTreeSet<Bytes>,
    arrived: BTreeSet<Bytes>,
    /// The next offset of each partition of the target.
    positions: [i64; PARTITIONS as usize],
    writers: usize,
    /// The latest time that the clock of any node has shown.
    latest_ms: i64,
}

/// Plays one seed to its end. With `prints_trace` the trace is printed.
pub fn run_delays(seed: u64, prints_trace: bool) -> Result<Report, BrokenInvariant> {
    let mut rng = ChaCha12Rng::seed_from_u64(seed ^ 0xde1a_0000);
    let plan = draw(&mut rng);
    let run = Rc::new(RunState::new(plan.load_ends_ms, prints_trace));
    report("delay_seeds", seed, &run, || World::new(seed, plan, run.clone(), rng).schedule())
}

fn draw(rng: &mut ChaCha12Rng) -> Plan {
    let mut plan = Plan { own_topic: Some(LATER), load_ends_ms: 30_000, ..Plan::draw_three(rng) };
    plan.draw_episodes(rng, 8_000);
    plan.faults.retain(|(_, fault)| !matches!(fault, Fault::Wipe(_)));
    let at = rng.random_range(9_000..22_000);
    let down_ms = pick(rng, &[20, 300, 1_500]);
    plan.crash(rng, at, Target::Leader, down_ms);
    for _ in 0..rng.random_range(1..5) {
        let at = rng.random_range(6_000..28_000);
        let node = Target::Node(rng.random_range(0..3));
        let jump = Fault::ClockJump(pick(rng, &[Target::Leader, node]), rng.random_range(-7_000..7_000));
        plan.faults.push((at, jump));
    }
    plan.heal()
}

impl World {
    /// After the load with faults and a power cut, a short load shows that delivery continues and repeats nothing.
    fn schedule(&mut self) -> Result<u64, String> {
        let books: Rc<RefCell<Books>> = Rc::default();
        self.load(&HOSTS, self.cluster.plan.load_ends_ms, &books)?;
        self.heal()?;
        self.cluster.checker.borrow_mut().expect_faults();
        self.power_cut()?;
        self.heal()?;
        self.load(&["auditor-1"], self.cluster.run.now_ms() + 4_000, &books)?;
        let count = books.borrow().arrived.len();
        ensure(count >= 20, || format!("a workload that writes nothing proves nothing: {count} records"))?;
        Ok(self.cluster.run.now_ms())
    }

    fn load(&mut self, hosts: &[&'static str], end_ms: u64, books: &Rc<RefCell<Books>>) -> Verdict {
        self.cluster.run.load_until(end_ms);
        books.borrow_mut().writers = hosts.len();
        for (index, host) in hosts.iter().enumerate() {
            let client = |role: &str| Client::new(&self.cluster, self.seed, &format!("{role}-{host}"));
            let writer = write(client("writer"), books.clone());
            let reader = read(client("reader"), books.clone());
            self.sim().client(*host, async move {
                join(writer, async {
                    if index == 0 {
                        reader.await
                    }
                })
                .await;
                Ok(())
            });
        }
        let ended = self.until(end_ms + DRAIN_MS, "the clients do not come to an end", |world, is_done| {
            let now_ms = WALL_START_MS + world.sim().elapsed().as_millis() as i64;
            let clocks = world.cluster.nodes.iter().map(|node| now_ms + node.skew_ms.get());
            let latest_ms = &mut books.borrow_mut().latest_ms;
            *latest_ms = clocks.fold(*latest_ms, i64::max);
            Ok(is_done)
        });
        let awaited = &books.borrow().awaited;
        ended.map_err(|why| format!("{why}; {} records have not arrived, such as {:?}", awaited.len(), awaited.first()))
    }
}

async fn create(client: &mut Client, name: &str, settings: &[(&str, &str)]) {
    let config = |(key, value): &(&str, &str)| {
        CreatableTopicConfig::default().with_name(text(key)).with_value(Some(text(value)))
    };
    let topic =
        CreatableTopic::default().with_name(topic_name(name)).with_configs(settings.iter().map(config).collect());
    let topic = topic.with_num_partitions(PARTITIONS).with_replication_factor(3);
    let request = CreateTopicsRequest::default().with_timeout_ms(2_000).with_topics(vec![topic]);
    while client.run.is_loading() {
        let node = client.any_broker();
        let response = client.ask(node, version::CREATE_TOPICS, request.clone()).await;
        if response.is_some_and(|it| matches!(it.topics[0].error_code, code::NONE | code::TOPIC_EXISTS)) {
            return;
        }
        client.rest(200).await;
    }
}

fn leader(client: &mut Client, topic: &'static str, partition: i32) -> (usize, Named) {
    let leader = client.cluster.plan.brokers().find(|node| client.cluster.leads(*node, (topic, partition)));
    (leader.unwrap_or_else(|| client.any_broker()), Named { name: topic, id: Uuid::nil(), by_id: false })
}

async fn write(mut client: Client, books: Rc<RefCell<Books>>) {
    let delay_ms = DELAY_MS.to_string();
    create(&mut client, TARGET, &[]).await;
    let settings = [("ottla.delay.target", TARGET), ("ottla.delay.ms", &delay_ms), ("retention.ms", "1")];
    create(&mut client, LATER, &settings).await;
    while client.run.is_loading() {
        client.rest(600).await;
        let now_ms = client.wall_ms();
        let partition = client.rng.random_range(0..PARTITIONS);
        let mut batch = BatchBuilder::new(now_ms);
        let mut values = Vec::new();
        for _ in 0..client.rng.random_range(1..6) {
            let delay_ms = match client.rng.random_range(0..100) {
                0 if partition == 1 => Some(WEEK_MS),
                ..20 => None,
                _ => Some(client.rng.random_range(-2_000..8_000)),
            };
            let due_ms = now_ms + delay_ms.unwrap_or(DELAY_MS);
            let value = Bytes::from(format!("record {}", books.borrow().sent.len()));
            let header = Header { key: "ottla.deliver.at".into(), value: Some(due_ms.to_string().into()) };
            batch.push(now_ms, None, Some(&value), delay_ms.map(|_| header).as_slice());
            books.borrow_mut().sent.insert(value.clone(), due_ms);
            values.extend((delay_ms != Some(WEEK_MS)).then_some(value));
        }
        let (node, topic) = leader(&mut client, LATER, partition);
        let request = requests::produce(topic, partition, -1, batch.build());
        let response = client.ask(node, topic.produce_version(), request).await;
        let error = response.map(|response| response.responses[0].partition_responses[0].error_code);
        note!(client, "{values:?} to partition {partition}: {error:?}");
        let books = &mut *books.borrow_mut();
        books.awaited.extend(values.into_iter().filter(|it| error == Some(code::NONE) && !books.arrived.contains(it)));
    }
    books.borrow_mut().writers -= 1;
}

async fn read(mut client: Client, books: Rc<RefCell<Books>>) {
    let how = FetchHow { wait_ms: 50, bytes_max: 1 << 20, isolation: 1, session: (0, -1), leader_epoch: -1 };
    let is_over = |books: &Books| books.writers == 0 && books.awaited.is_empty();
    while !is_over(&books.borrow()) {
        client.rest(50).await;
        let partition = client.rng.random_range(0..PARTITIONS);
        let (node, topic) = leader(&mut client, TARGET, partition);
        let request = requests::fetch(how, &[(topic, partition, books.borrow().positions[partition as usize])]);
        let response = client.ask(node, topic.fetch_version(), request).await;
        let fetched = response.and_then(|mut response| response.responses.pop()?.partitions.pop());
        if let Some(fetched) = fetched.filter(|fetched| fetched.error_code == code::NONE) {
            client.judge_partition((TARGET, partition), books.borrow_mut().receive(fetched));
        }
    }
}

impl Books {
    fn receive(&mut self, mut fetched: PartitionData) -> Verdict {
        let mut aborted = fetched.aborted_transactions.take().unwrap_or_default();
        let partition = fetched.partition_index as usize;
        for record in requests::fetched(fetched)?.records {
            let offset = record.offset;
            let value = record.value;
            self.positions[partition] = offset + 1;
            let begun = aborted.iter().position(|it| it.producer_id.0 == record.producer && it.first_offset <= offset);
            if value.len() == MARKER_BYTES {
                _ = begun.map(|index| aborted.remove(index));
            } else if begun.is_none() {
                let due_ms = *self.sent.get(&value).ok_or_else(|| format!("{value:?} was never sent"))?;
                let early_ms = due_ms - self.latest_ms.min(record.timestamp);
                ensure(early_ms <= 0, || format!("{value:?} arrives {early_ms} ms early, at offset {offset}"))?;
                ensure(self.arrived.insert(value.clone()), || format!("{value:?} arrives again, at offset {offset}"))?;
                self.awaited.remove(&value);
            }
        }
        Ok(())
    }
}
