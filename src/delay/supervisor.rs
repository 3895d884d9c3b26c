//! Keeps one delivery running for each partition of a delay topic that this broker leads.
//!
//! Invariants: without a delay topic, a new metadata image costs only a comparison of the topic settings. A delivery is
//! replaced when its topic gets an erasure job, because it may hold erased records in memory.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::delivery::{DelayRoute, Delivery};
use ottla_admin::delays::DelayedPartition;
use ottla_base::env::Env;
use ottla_base::ids::{LeaderEpoch, PartitionIndex, TopicIdPartition};
use ottla_client::KafkaClient;
use ottla_config::Config;
use ottla_config::queues::{DelaySettings, delay_target};
use ottla_metadata::delay_topics::{check_target, partition_mismatch};
use ottla_metadata::{ClusterImage, Metadata, MirroredTopic, ResourceKind, Settings, Topic};
use ottla_partitions::{Partition, Partitions};

/// The waiting records of all partitions may take about a tenth of the node's memory, and at most this much.
const BUDGET_BYTES_MAX: usize = 256 << 20;
const MEMORY_DIVISOR: usize = 16;
const PARTITION_BUDGET_BYTES_MIN: usize = 64 << 10;
/// Limits a broker to about 200 transactions per second, unless it leads more partitions than that.
const STEP_PAUSE_PER_PARTITION: Duration = Duration::from_millis(5);
const STEP_PAUSE_MAX: Duration = Duration::from_secs(1);
const BATCH_BYTES_MAX: usize = 1 << 20;
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(30);

/// The broker components that delayed delivery depends on.
pub struct DelayDependencies {
    pub env: Env,
    pub config: Arc<ArcSwap<Config>>,
    pub metadata: Metadata,
    pub partitions: Partitions,
    /// Creates a client with full permissions. Returns `None` once the broker has stopped.
    pub client: Box<dyn Fn() -> Option<KafkaClient> + Send + Sync>,
}

/// The delayed deliveries running on one broker.
pub struct DelaySupervisor {
    parts: DelayDependencies,
    running: Mutex<BTreeMap<TopicIdPartition, RunningDelivery>>,
}

struct RunningDelivery {
    /// The leader epoch, and the newest erasure job of the topic.
    started_in: (LeaderEpoch, u32),
    route: watch::Sender<DelayRoute>,
    status: Arc<Mutex<DelayedPartition>>,
}

/// A partition that needs a delivery on this broker.
struct LedPartition {
    partition: Arc<Partition>,
    started_in: (LeaderEpoch, u32),
    route: DelayRoute,
}

impl DelaySupervisor {
    pub fn new(parts: DelayDependencies) -> Arc<DelaySupervisor> {
        Arc::new(DelaySupervisor { parts, running: Mutex::default() })
    }

    /// The state of every delivery on this broker.
    pub fn report(&self) -> Vec<DelayedPartition> {
        let now_ms = self.parts.env.wall_ms();
        let current = |running: &RunningDelivery| {
            let status = running.status.lock().clone();
            let late_ms = |_| status.next_due_ms.map_or(0, |due_ms| now_ms.saturating_sub(due_ms).max(0));
            DelayedPartition { lateness_ms: status.waiting.map(late_ms), ..status }
        };
        self.running.lock().values().map(current).collect()
    }

    /// Follows the cluster metadata for as long as the broker runs.
    pub async fn run(self: Arc<Self>) {
        let mut images = self.parts.metadata.watch();
        let mut settings = Settings::default();
        let mut topics = BTreeSet::new();
        loop {
            let image = images.borrow_and_update().clone();
            for name in image.settings.changed_since(&settings, ResourceKind::Topic) {
                if delay_target(&image.settings.of(ResourceKind::Topic, &name)).is_some() {
                    topics.insert(name);
                } else if topics.remove(&name) && image.topics.by_name(&name).is_some() {
                    self.warn_of_waiting(&name);
                }
            }
            settings = image.settings.clone();
            if !topics.is_empty() {
                self.parts.partitions.reconciled_to(image.index.next_offset).await;
            }
            let delay_topics = topics.iter().filter_map(|name| image.topics.by_name(name));
            self.keep(delay_topics.flat_map(|topic| self.led_partitions(&image, topic)).collect());
            drop(image);
            if images.changed().await.is_err() {
                return;
            }
        }
    }

    fn warn_of_waiting(&self, topic: &str) {
        let waiting: i64 = self.report().iter().filter(|it| it.topic == topic).filter_map(|it| it.waiting).sum();
        if waiting > 0 {
            tracing::warn!(topic, waiting, "delayed delivery has ended, retention can delete the waiting records");
        }
    }

    fn led_partitions(&self, image: &ClusterImage, topic: &Topic) -> Vec<LedPartition> {
        let config = self.parts.config.load();
        let own = image.settings.of(ResourceKind::Topic, &topic.name);
        let is_mirrored = MirroredTopic::of(image, topic).is_some_and(|note| note.is_closed());
        let Some(delay) = DelaySettings::of(&config, &own).filter(|_| !is_mirrored) else { return Vec::new() };
        let jobs = image.orders.iter().filter(|state| state.order.topic == topic.id);
        let last_job = jobs.map(|state| state.order.id).max().unwrap_or(0);
        let of_target = config.topic(&image.settings.of(ResourceKind::Topic, &delay.target));
        let limit_bytes = usize::try_from(of_target.max_message_bytes).unwrap_or(0);
        let route = DelayRoute {
            // Recompression with the target's codec may enlarge a batch.
            batch_bytes_max: (limit_bytes / 2).min(BATCH_BYTES_MAX),
            budget_bytes: 0,
            step_pause: Duration::ZERO,
            obstacle: check_target(image, &config, &topic.name, &own).err().map(String::from),
            warning: partition_mismatch(image, (&topic.name, topic.partitions.len()), &delay.target),
            delay_ms: delay.delay_ms,
            is_paused: delay.is_paused,
            target: delay.target,
        };
        let led = |partition: Arc<Partition>| {
            let obstacle = route.obstacle.clone().or_else(|| missing(image, &route.target, partition.index()));
            // The target of a paused topic may be missing on purpose, for example during its restore.
            let obstacle = obstacle.filter(|_| !route.is_paused);
            let started_in = (partition.leader_epoch()?, last_job);
            Some(LedPartition { partition, started_in, route: DelayRoute { obstacle, ..route.clone() } })
        };
        self.parts.partitions.of_topic(topic.id).into_iter().filter_map(led).collect()
    }

    /// Starts, updates and stops deliveries so that exactly those in `wanted` are running.
    fn keep(&self, wanted: Vec<LedPartition>) {
        let total_bytes = (self.parts.env.memory().shares().limit_bytes / MEMORY_DIVISOR).min(BUDGET_BYTES_MAX);
        let budget_bytes = (total_bytes / wanted.len().max(1)).max(PARTITION_BUDGET_BYTES_MIN);
        let step_pause = (STEP_PAUSE_PER_PARTITION * (wanted.len() as u32 + 1)).min(STEP_PAUSE_MAX);
        let mut running = self.running.lock();
        let mut before = std::mem::take(&mut *running);
        for LedPartition { partition, started_in, route } in wanted {
            let id = partition.id();
            let route = DelayRoute { budget_bytes, step_pause, ..route };
            let delivery = match before.remove(&id).filter(|delivery| delivery.started_in == started_in) {
                Some(delivery) => {
                    delivery.route.send_replace(route);
                    Some(delivery)
                }
                None => self.start(LedPartition { partition, started_in, route }),
            };
            running.extend(delivery.map(|delivery| (id, delivery)));
        }
    }

    fn start(&self, LedPartition { partition, started_in, route }: LedPartition) -> Option<RunningDelivery> {
        let status = Arc::new(Mutex::new(DelayedPartition {
            topic: partition.topic().to_string(),
            partition: partition.index(),
            target: route.target.clone(),
            problem: route.obstacle.clone(),
            ..DelayedPartition::default()
        }));
        let timeout_ms_max = self.parts.config.load().broker().transaction_max_timeout_ms.unsigned_abs();
        let transaction_timeout = TRANSACTION_TIMEOUT.min(Duration::from_millis(timeout_ms_max.into()));
        let client = (self.parts.client)()?;
        let (sender, route) = watch::channel(route);
        let delivery =
            Delivery { client, partition, route, status: Arc::clone(&status), transaction_timeout, failure: None };
        self.parts.env.spawn(delivery.run());
        Some(RunningDelivery { started_in, route: sender, status })
    }
}

fn missing(image: &ClusterImage, target: &str, partition: PartitionIndex) -> Option<String> {
    match image.topics.by_name(target) {
        None => Some(format!("the target topic {target} does not exist. Create it, or change ottla.delay.target")),
        Some(topic) if topic.partition(partition).is_none() => {
            Some(format!("the target topic {target} has no partition {partition}. Add partitions to it"))
        }
        Some(_) => None,
    }
}
