//! Three nodes under load whose disks hang, and whose data files are damaged or disappear, one episode after the other.
//!
//! Invariants checked: a partition always has a leader. A short hang moves nothing, and writes resume during a long
//! one. Every member of an ISR or an ELR has what is committed. After each episode the cluster returns to full strength
//! without a client or an operator, and every replica has every acknowledged record.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use ottla::ids::{BrokerId, TopicIdPartition};
use ottla::metadata::{MutationQuota, NewTopic, PartitionRegistration};
use ottla::partitions::Partition;
use ottla::records::{BatchBuilder, BatchHeader};
use ottla_partitions::DiskMaintenance;
use ottla_storage::engine::DiskFaults;
use rand::{Rng, SeedableRng};
use rand_chacha::ChaCha12Rng;

use super::checker::read;
use super::node::Node;
use super::plan::{BOTH, Fault, HOSTS, NODES, Plan, Target, pick};
use super::{Cluster, World};
use crate::checkers::{TOPICS, TopicPartition, Verdict, ensure, topic_partitions};
use crate::client::Client;
use crate::report::{BrokenInvariant, Report, report};
use crate::requests::{self, Named};
use crate::run_state::RunState;

const STALL_TIMEOUT_MS: u64 = 1_500;
/// Detection, the election, a client's timeout and its search for the leader.
const FAILOVER_MS: u64 = STALL_TIMEOUT_MS + 4_500;
const FETCH_TIMEOUT_MS: u64 = 2_000;
/// Each replica may resign and be elected again, once for its fault and once after its probation.
const ELECTIONS_MAX: i32 = 12;
const EPISODES: usize = 3;
const COMPACTED: &str = TOPICS[1].0;

/// What the nodes of a plan with sick disks are configured with.
pub fn settings() -> [(&'static str, String); 3] {
    [
        ("ottla.disk.stall.timeout.ms", STALL_TIMEOUT_MS.to_string()),
        ("ottla.scrub.interval.ms", "1000".to_owned()),
        ("log.cleaner.backoff.ms", "300".to_owned()),
    ]
}

type KeyAndValue = (Bytes, Bytes);
/// The name, the partitions and the settings of a topic.
type TopicPlan<'a> = (&'a str, i32, Vec<(&'a str, &'a str)>);

/// What the writers were told.
#[derive(Default)]
struct Acknowledged {
    /// By offset.
    records: RefCell<BTreeMap<TopicPartition, BTreeMap<i64, KeyAndValue>>>,
    /// The topic that needs all three replicas.
    demanding: Cell<Option<&'static str>>,
}

struct SickWorld {
    world: World,
    rng: ChaCha12Rng,
    acknowledged: Rc<Acknowledged>,
}

/// Plays one seed to its end. With `prints_trace` the trace is printed.
pub fn run_sick_disks(seed: u64, prints_trace: bool) -> Result<Report, BrokenInvariant> {
    let mut rng = ChaCha12Rng::seed_from_u64(seed ^ 0x51c4_0000);
    let plan = Plan::draw_large(&mut rng, vec![BOTH; 3], 0);
    let plan = Plan { has_sick_disks: true, fetch_timeout_ms: FETCH_TIMEOUT_MS, ..plan };
    let plan = Plan { latency_max: plan.latency_max.min(Duration::from_millis(10)), ..plan };
    let run = Rc::new(RunState::new(0, prints_trace));
    let acknowledged = Rc::new(Acknowledged::default());
    let played = report("sick_disk_seeds", seed, &run, || {
        let world = World::new(seed, plan, run.clone(), ChaCha12Rng::seed_from_u64(rng.random()));
        SickWorld { world, rng, acknowledged: acknowledged.clone() }.play()
    });
    let acknowledged = acknowledged.records.borrow().values().map(BTreeMap::len).sum();
    played.map(|report| Report { acknowledged, ..report })
}

impl World {
    /// Starts the cluster, and creates topics.
    pub(super) fn start_with(&mut self, topics: &[TopicPlan<'_>]) -> Verdict {
        self.watch("the cluster does not start", |world| Ok(world.cluster.nodes.iter().all(|node| node.is_ready())))?;
        let services = self.node(Target::Controller).and_then(|node| node.services()).ok_or("no active controller")?;
        let new = topics.iter().map(|(name, partitions, settings)| NewTopic {
            name: (*name).to_owned(),
            partitions: *partitions,
            replication_factor: self.cluster.nodes.len() as i16,
            configs: settings.iter().map(|(key, value)| ((*key).to_owned(), Some((*value).to_owned()))).collect(),
            ..NewTopic::default()
        });
        let new = new.collect();
        let count = topics.iter().map(|topic| topic.1 as usize).sum::<usize>();
        self.sim().client("operator", async move {
            let created = services.metadata.create_topics(new, false, MutationQuota::default()).await;
            let all = created.and_then(|created| created.into_iter().collect::<Result<Vec<_>, _>>());
            Ok(all.map(drop).map_err(|refused| refused.to_string())?)
        });
        let hosts_all = |node: &Rc<Node>| node.services().is_some_and(|it| it.partitions.all().len() == count);
        self.watch("the topics do not reach every node", |world| Ok(world.cluster.nodes.iter().all(hosts_all)))
    }
}

impl SickWorld {
    fn play(&mut self) -> Result<u64, String> {
        // With a minimum of three, a replica that leaves the ISR stays eligible.
        let min_isr = pick(&mut self.rng, &["2", "3"]);
        self.acknowledged.demanding.set((min_isr == "3").then_some(COMPACTED));
        let compacted = vec![
            ("cleanup.policy", "compact"),
            ("segment.ms", "400"),
            ("min.cleanable.dirty.ratio", pick(&mut self.rng, &["0.01", "0.5"])),
            ("min.insync.replicas", min_isr),
        ];
        self.world.start_with(&[(TOPICS[0].0, TOPICS[0].1, Vec::new()), (COMPACTED, TOPICS[1].1, compacted)])?;
        for (host, tp) in HOSTS.into_iter().zip(topic_partitions()) {
            let client = Client::new(&self.world.cluster, self.world.seed, host);
            self.world.sim().client(host, write(client, tp, self.acknowledged.clone()));
        }
        let warm_up_ms = self.rng.random_range(2_000..5_000);
        self.pass(warm_up_ms)?;
        for _ in 0..EPISODES {
            let node = self.rng.random_range(0..NODES[..3].len());
            match self.rng.random_range(0..10) {
                0 => self.hang_briefly(node),
                1 | 2 => self.hang(node),
                3 => self.hang_all(),
                _ => self.damage(node),
            }?;
            self.recover()?;
        }
        Ok(self.world.cluster.run.now_ms())
    }

    fn note(&self, what: std::fmt::Arguments<'_>) {
        self.world.cluster.run.note("world", what);
    }

    fn set_hung(&self, node: usize, is_hung: bool) {
        self.note(format_args!("the disk of {} hangs: {is_hung}", NODES[node]));
        DiskFaults(&self.world.cluster.nodes[node].disks().records).set_hung(is_hung);
    }

    fn pass(&mut self, duration_ms: u64) -> Verdict {
        self.pass_while(duration_ms, |_| Ok(()))
    }

    fn pass_while(&mut self, duration_ms: u64, holds: impl Fn(&Cluster) -> Verdict) -> Verdict {
        let end_ms = self.world.cluster.run.now_ms() + duration_ms;
        self.world.watch("time stands still", |world| {
            check_eligible(&world.cluster).and_then(|()| holds(&world.cluster))?;
            Ok(world.cluster.run.now_ms() >= end_ms)
        })
    }

    fn hang_briefly(&mut self, node: usize) -> Verdict {
        let all_in_sync = |cluster: &Cluster| {
            let left = registrations(cluster).into_iter().find(|(.., it)| it.isr.len() < it.replicas.len());
            left.map_or(Ok(()), |(tp, ..)| Err(format!("a short hang has changed the ISR of {tp:?}")))
        };
        // A fetch that was lost in an earlier network partition may still cost its follower the ISR.
        self.pass(FETCH_TIMEOUT_MS)?;
        self.recover()?;
        self.set_hung(node, true);
        self.pass_while(STALL_TIMEOUT_MS * 2 / 3, all_in_sync)?;
        self.set_hung(node, false);
        self.pass_while(STALL_TIMEOUT_MS, all_in_sync)
    }

    fn hang(&mut self, node: usize) -> Verdict {
        let counts = |of: &Acknowledged| topic_partitions().map(|tp| of.count(tp)).collect::<Vec<_>>();
        self.set_hung(node, true);
        // What was on its way is acknowledged by now.
        self.pass(STALL_TIMEOUT_MS / 2)?;
        let before = counts(&self.acknowledged);
        self.pass(FAILOVER_MS)?;
        for ((tp, before), after) in topic_partitions().zip(before).zip(counts(&self.acknowledged)) {
            ensure(after > before || self.acknowledged.demanding.get() == Some(tp.0), || {
                format!("{tp:?} takes no write beside two good replicas while the disk of {} hangs", NODES[node])
            })?;
        }
        self.set_hung(node, false);
        Ok(())
    }

    fn hang_all(&mut self) -> Verdict {
        let before = registrations(&self.world.cluster);
        let is_steady = |cluster: &Cluster| {
            let mut both = before.iter().zip(registrations(cluster));
            let flapping =
                both.find(|((.., before), (.., now))| now.leader_epoch > before.leader_epoch + ELECTIONS_MAX);
            flapping.map_or(Ok(()), |((tp, ..), _)| Err(format!("the leader of {tp:?} flaps while all disks hang")))
        };
        (0..3).for_each(|node| self.set_hung(node, true));
        for node in 0..3 {
            let duration_ms = self.rng.random_range(if node == 0 { 2_500..5_000 } else { 0..1_000 });
            self.pass_while(duration_ms, is_steady)?;
            self.set_hung(node, false);
        }
        Ok(())
    }

    /// Damages one node or two, and often disturbs the repair.
    fn damage(&mut self, node: usize) -> Verdict {
        let other = (node + 1) % 3;
        let disturbance = self.rng.random_range(0..6);
        // A value file that is damaged before its rows are flushed fails startup, and a simulated disk is not set aside.
        let folder = if disturbance == 0 { "sealed" } else { pick(&mut self.rng, &["sealed", "values"]) };
        self.damage_files(node, folder);
        let delay_ms = self.rng.random_range(0..2_500);
        match disturbance {
            0 => {
                self.pass(delay_ms)?;
                self.world.apply(Fault::Crash { target: Target::Node(node), records_kept: 0, metadata_kept: 0 })?;
                self.pass(100)?;
                self.world.apply(Fault::Restart)
            }
            1 => {
                self.damage_files(other, folder);
                Ok(())
            }
            2 => {
                self.world.apply(Fault::Cut(NODES[node], NODES[other]))?;
                self.pass(2_500)?;
                self.world.apply(Fault::Mend(NODES[node], NODES[other]))
            }
            3 => {
                self.set_hung(other, true);
                self.pass(delay_ms + STALL_TIMEOUT_MS)?;
                self.set_hung(other, false);
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn damage_files(&mut self, node: usize, folder: &str) {
        let disks = self.world.cluster.nodes[node].disks();
        let is_chosen = |path: &Path| path.starts_with(folder);
        for _ in 0..self.rng.random_range(1..6) {
            let Some(path) = DiskFaults(&disks.records).flip_among(self.rng.random(), &is_chosen) else { return };
            let is_removed = folder == "sealed" && self.rng.random_bool(0.15);
            self.note(format_args!("{} of {} is damaged, removed: {is_removed}", path.display(), NODES[node]));
            if is_removed {
                DiskFaults(&disks.records).remove(&path);
            }
        }
    }

    /// Waits until every disk was scrubbed and the cluster is at full strength, and then reads every replica.
    fn recover(&mut self) -> Verdict {
        let passes =
            |node: &Node| node.services().map_or(0, |it| DiskMaintenance(&it.partitions).counters().scrub_passes);
        let before: Vec<u64> = self.world.cluster.nodes.iter().map(|node| passes(node)).collect();
        let why = RefCell::new(String::new());
        let recovered = self.world.watch("", |world| {
            check_eligible(&world.cluster)?;
            let is_scrubbed = world.cluster.nodes.iter().zip(&before).all(|(node, before)| passes(node) > *before);
            let strength =
                ensure(is_scrubbed, || "a disk is not scrubbed".into()).and_then(|()| is_strong(&world.cluster));
            Ok(strength.map_err(|reason| why.replace(reason)).is_ok())
        });
        recovered
            .map_err(|message| if message.is_empty() { format!("no recovery: {}", why.take()) } else { message })?;
        self.note(format_args!("the cluster is at full strength"));
        for node in &self.world.cluster.nodes {
            let wrong = node.services().ok_or("a node is gone")?.partitions.log_dirs().audit();
            ensure(wrong.is_empty(), || format!("the storage engine of {} miscounts: {wrong:?}", node.name()))?;
        }
        for (tp, id, _) in registrations(&self.world.cluster) {
            for node in &self.world.cluster.nodes {
                let hosted = node.services().and_then(|services| services.partitions.hosted(id).ok());
                let checked = self.acknowledged.check(tp, &*hosted.ok_or("a replica is gone")?);
                checked.map_err(|message| format!("{tp:?} on {}: {message}", node.name()))?;
            }
        }
        Ok(())
    }
}

impl Acknowledged {
    fn count(&self, tp: TopicPartition) -> usize {
        self.records.borrow().get(&tp).map_or(0, BTreeMap::len)
    }

    /// A replica has every acknowledged record, unless compaction has left a later one with its key.
    fn check(&self, tp: TopicPartition, replica: &Partition) -> Verdict {
        let end = replica.offsets_if_any().ok_or("it has no log")?.log_end;
        let mut stored = BTreeMap::new();
        let mut latest = BTreeMap::new();
        for batch in read(replica, 0, end).unwrap_or_default() {
            let base = BatchHeader::parse(&batch).map_err(|why| why.to_string())?.base_offset;
            if let Some(record) = ottla::records::records(&batch).map_err(|why| why.to_string())?.pop() {
                latest.insert(record.key.clone(), base);
                stored.insert(base, (record.key, record.value));
            }
        }
        for (offset, (key, value)) in self.records.borrow().get(&tp).into_iter().flatten() {
            let is_replaced = tp.0 == COMPACTED && latest.get(&Some(key.clone())).is_some_and(|at| at > offset);
            let expected = (Some(key.clone()), Some(value.clone()));
            ensure(stored.get(offset).map_or(is_replaced, |found| *found == expected), || {
                format!("the acknowledged record at {offset} cannot be read")
            })?;
        }
        Ok(())
    }
}

/// Writes batches of one record for ever.
async fn write(mut client: Client, tp: TopicPartition, acknowledged: Rc<Acknowledged>) -> turmoil::Result {
    for number in 0_u64.. {
        client.rest(15).await;
        let Some(leader) = client.leader(tp).await else { continue };
        let key = Bytes::from(format!("key-{}", client.rng.random_range(0..40)));
        let value = Bytes::from(format!("{number}-").repeat(client.rng.random_range(1..200)));
        let mut batch = BatchBuilder::new(client.wall_ms());
        batch.push(client.wall_ms(), Some(&key), Some(&value), &[]);
        match append(&mut client, (leader, tp), -1, batch.build()).await {
            Some(offset) => drop(acknowledged.records.borrow_mut().entry(tp).or_default().insert(offset, (key, value))),
            None => client.refresh().await,
        }
    }
    Ok(())
}

/// Sends a batch. Returns its offset if it was acknowledged.
pub(super) async fn append(
    client: &mut Client,
    (node, tp): (usize, TopicPartition),
    acks: i16,
    batch: Bytes,
) -> Option<i64> {
    let topic = Named { name: tp.0, id: uuid::Uuid::nil(), by_id: false };
    let response = client.ask(node, 9, requests::produce(topic, tp.1, acks, batch)).await?;
    let outcome = response.responses.first()?.partition_responses.first()?;
    (outcome.error_code == 0).then_some(outcome.base_offset)
}

/// The partitions in the newest metadata that any node has.
fn registrations(cluster: &Cluster) -> Vec<(TopicPartition, TopicIdPartition, PartitionRegistration)> {
    let images = cluster.nodes.iter().filter_map(|node| Some(node.services()?.metadata.image()));
    let image = images.max_by_key(|image| image.index.next_offset).unwrap_or_default();
    let find = |tp: TopicPartition| {
        let topic = image.topics.by_name(tp.0)?;
        Some((tp, TopicIdPartition { topic: topic.id, partition: tp.1 }, topic.partition(tp.1)?.clone()))
    };
    topic_partitions().filter_map(find).collect()
}

/// Every partition has a leader, and whoever may lead it has what is committed.
fn check_eligible(cluster: &Cluster) -> Verdict {
    let are_all_up = cluster.nodes.iter().all(|node| node.is_ready() && node.life() == 1);
    for (tp, id, registration) in registrations(cluster) {
        let is_any_fenced = || {
            let images = cluster.nodes.iter().filter_map(|node| Some(node.services()?.metadata.image()));
            images.into_iter().any(|image| image.brokers.iter().any(|broker| broker.fenced))
        };
        ensure(registration.leader.is_some() || !are_all_up || is_any_fenced(), || format!("{tp:?} has no leader"))?;
        let replicas =
            cluster.nodes.iter().filter_map(|node| Some((node, node.services()?.partitions.hosted(id).ok()?)));
        let replicas: Vec<_> = replicas.collect();
        let committed = replicas.iter().filter_map(|(_, it)| it.offsets_if_any()).map(|it| it.high_watermark).max();
        for (node, replica) in replicas {
            let may_lead = registration.isr.iter().chain(&registration.elr).any(|id| *id == BrokerId(node.id()));
            ensure(!may_lead || Some(replica.durable_end()) >= committed, || {
                format!(
                    "{} may lead {tp:?} and ends at {}, but {committed:?} is committed",
                    node.name(),
                    replica.durable_end()
                )
            })?;
        }
    }
    Ok(())
}

/// Every replica is in sync, and no node knows of a fault or of damage.
fn is_strong(cluster: &Cluster) -> Verdict {
    for node in &cluster.nodes {
        let services = node.services().filter(|_| node.is_ready()).ok_or("a node is not ready")?;
        let found = DiskMaintenance(&services.partitions).report();
        let is_sound = found.faults.is_empty() && found.replicas.is_empty() && found.damaged_files == 0;
        ensure(is_sound, || format!("{} reports {found:?}", node.name()))?;
    }
    let behind = registrations(cluster).into_iter().find(|(.., it)| it.isr.len() < it.replicas.len());
    behind.map_or(Ok(()), |(tp, _, registration)| Err(format!("{tp:?} is {registration:?}")))
}
