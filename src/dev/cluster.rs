//! The nodes of a development cluster, and the faults that affect a whole node or a partition leader.
//!
//! Invariants: faults are injected one at a time. Each call returns once every running node reflects the fault,
//! provided that the cluster has a majority to agree on it, so that tests do not need to wait themselves.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use tokio::sync::{Mutex, MutexGuard, watch};

use crate::node::{DevNodeHandles, NodeRun, NodeStopMode};
use crate::plan::{DevPlan, TopicSpec};
use ottla_api::faults::{FaultEffect, RequestFault, RequestFaults};
use ottla_api::{Services, in_process_client};
use ottla_base::env::Env;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{BrokerId, PartitionIndex, internal_topics};
use ottla_broker::principal::Principal;
use ottla_client::KafkaClient;
use ottla_config::{Config, LoadedConfig};
use ottla_metadata::{ClusterImage, Election, MutationQuota, NewTopic, PartitionRegistration, Reassignment};
use ottla_server::Start;

/// How long to wait for a change to become visible.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The minimum polling interval. Otherwise the interval is a tenth of the time waited so far.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(1);

pub(crate) struct DevCluster {
    env: Env,
    faults: Arc<RequestFaults>,
    failure: watch::Sender<Option<String>>,
    size: usize,
    nodes: Mutex<DevNodes>,
}

/// The nodes, in the order of their ids.
pub(crate) struct DevNodes {
    env: Env,
    cluster_id: String,
    nodes: Vec<DevNode>,
}

struct DevNode {
    id: BrokerId,
    address: String,
    config: Config,
    run: Option<NodeRun>,
    links: DevNodeHandles,
}

/// A node's state, as reported by the fault injection API.
#[derive(Serialize)]
pub(crate) struct DevNodeState {
    id: i32,
    address: String,
    running: bool,
    disk_full: bool,
}

/// Why a fault was not injected, as a message for the user.
#[derive(Debug)]
pub(crate) enum FaultRejection {
    /// The fault is invalid, or impossible in the cluster's current state.
    Invalid(String),
    Failed(String),
}

impl From<FaultRejection> for String {
    fn from(refusal: FaultRejection) -> String {
        match refusal {
            FaultRejection::Invalid(why) | FaultRejection::Failed(why) => why,
        }
    }
}

impl DevCluster {
    /// Creates the cluster without starting any node.
    pub(crate) fn new(env: &Env, plan: &DevPlan) -> DevCluster {
        let faults = Arc::default();
        let failure = watch::Sender::default();
        let nodes = plan.addresses.nodes.iter().zip(&plan.configs).map(|(node, config)| DevNode {
            id: BrokerId(node.id),
            address: node.address.clone(),
            config: config.clone(),
            run: None,
            links: DevNodeHandles {
                is_persistent: plan.is_persistent,
                faults: Arc::clone(&faults),
                disk: Arc::default(),
                failure: failure.clone(),
            },
        });
        let nodes = DevNodes { env: env.clone(), cluster_id: plan.identity.cluster_id.clone(), nodes: nodes.collect() };
        DevCluster { env: env.clone(), faults, failure, size: plan.configs.len(), nodes: Mutex::new(nodes) }
    }

    pub(crate) fn faults(&self) -> &RequestFaults {
        &self.faults
    }

    /// Checks that `id` identifies a node of this cluster.
    pub(crate) fn node(&self, id: i32) -> Result<BrokerId, FaultRejection> {
        match usize::try_from(id) {
            Ok(number) if (1..=self.size).contains(&number) => Ok(BrokerId(id)),
            _ if self.size == 1 => {
                Err(FaultRejection::Invalid(format!("node {id} does not exist: the only node is 1")))
            }
            _ => Err(FaultRejection::Invalid(format!("node {id} does not exist: the nodes are 1 to {}", self.size))),
        }
    }

    /// Locks the nodes, waiting for the previous fault injection to finish.
    pub(crate) async fn nodes(&self) -> MutexGuard<'_, DevNodes> {
        self.nodes.lock().await
    }

    /// Starts all nodes, and creates any of the topics that do not exist yet.
    pub(crate) async fn found(&self, topics: &[TopicSpec]) -> Result<(), String> {
        let mut nodes = self.nodes().await;
        nodes.start(None).await?;
        let controller = nodes.controller().await?;
        let image = controller.metadata.image();
        let is_missing = |spec: &&TopicSpec| {
            let Some(topic) = image.topics.by_name(&spec.name) else { return true };
            let name = &spec.name;
            let count = topic.partitions.len();
            if spec.partitions.is_some_and(|wanted| usize::try_from(wanted) != Ok(count)) {
                tracing::warn!(
                    "topic {name} already exists with a partition count of {count}; the requested count is ignored"
                );
            }
            false
        };
        let topics: Vec<TopicSpec> = topics.iter().filter(is_missing).cloned().collect();
        let new = |spec: &TopicSpec| NewTopic {
            name: spec.name.clone(),
            partitions: spec.partitions.unwrap_or(-1),
            replication_factor: -1,
            ..NewTopic::default()
        };
        let requested =
            controller.metadata.create_topics(topics.iter().map(new).collect(), false, MutationQuota::default());
        let created = self.env.timeout(TIMEOUT, requested).await.ok_or("timed out creating the topics")?;
        for (spec, created) in
            topics.iter().zip(created.map_err(|refused| format!("cannot create the topics: {refused}"))?)
        {
            created.map_err(|refused| format!("cannot create topic {}: {refused}", spec.name))?;
        }
        // Otherwise the first consumer has to wait for this topic. If the user's settings prevent its creation, that is
        // logged.
        let _ = controller.topics.ensure_internal_topic(internal_topics::CONSUMER_OFFSETS).await;
        Ok(nodes.catch_up_with(&controller).await?)
    }

    /// Returns retriable errors to clients that try to create or write to a topic, until the faults are cleared.
    pub(crate) fn block_client_writes(&self) {
        use ErrorCode::{LeaderNotAvailable, NotController, NotLeaderOrFollower};
        let produce = 0;
        let metadata = 3;
        let create_topics = 19;
        for (api_key, code) in
            [(produce, NotLeaderOrFollower), (metadata, LeaderNotAvailable), (create_topics, NotController)]
        {
            let effect = FaultEffect::Error { code, topic: None };
            self.faults.add(RequestFault { api_key, effect, node: None, client_id: None, left: None });
        }
    }

    /// An in-process client, which is not affected by injected faults.
    pub(crate) async fn client(&self) -> Result<KafkaClient, String> {
        let controller = self.nodes().await.controller().await?;
        let address = (Ipv4Addr::LOCALHOST, 0).into();
        Ok(in_process_client(&controller, Principal::anonymous(), address, "ottla-dev"))
    }

    /// Waits until a node that was ready stops unexpectedly, and returns the reason.
    pub(crate) async fn failed(&self) -> String {
        let mut failure = self.failure.subscribe();
        failure.wait_for(Option::is_some).await.ok().and_then(|why| why.clone()).unwrap_or_default()
    }

    /// Stops all nodes abruptly.
    pub(crate) async fn end(&self) {
        let nodes = self.nodes().await;
        nodes.runs().for_each(|run| run.end(NodeStopMode::Abrupt));
        for run in nodes.runs() {
            run.ended().await;
        }
    }
}

impl DevNodes {
    pub(crate) fn states(&self) -> Vec<DevNodeState> {
        let state = |node: &DevNode| DevNodeState {
            id: node.id.0,
            address: node.address.clone(),
            running: node.is_running(),
            disk_full: node.is_disk_full(),
        };
        self.nodes.iter().map(state).collect()
    }

    /// Starts the given node, or all nodes, unless already running. Returns when they are in sync, or immediately if no
    /// majority is running.
    pub(crate) async fn start(&mut self, only: Option<BrokerId>) -> Result<(), FaultRejection> {
        for node in self.nodes.iter_mut().filter(|node| node.is_targeted(only) && !node.is_running()) {
            let loaded = LoadedConfig { config: node.config.clone(), warnings: Vec::new() };
            let start = Start { loaded, cluster_id: Some(self.cluster_id.clone()), announce: false };
            node.run = Some(NodeRun::begin(&self.env, start, node.links.clone()).map_err(FaultRejection::Failed)?);
        }
        if !self.has_majority() {
            return Ok(());
        }
        let failure = || self.nodes.iter().find_map(|node| Some((node.id, node.run.as_ref()?.failure()?)));
        let are_ready = || self.runs().all(|run| run.services().is_some());
        self.until("the nodes are ready", || (failure().is_some() || are_ready()).then_some(())).await?;
        if let Some((id, why)) = failure() {
            self.nodes.iter_mut().filter(|node| !node.is_running()).for_each(|node| node.run = None);
            return Err(FaultRejection::Failed(format!("node {id}: {why}")));
        }
        // A node with a full disk does not replicate records.
        let healthy = self.nodes.iter().filter(|node| node.is_running() && !node.is_disk_full());
        let healthy: Vec<BrokerId> = healthy.map(|node| node.id).collect();
        self.wait_for_metadata("the nodes are in sync", |image| {
            self.are_stopped_fenced(image) && are_in_sync(image, &healthy)
        })
        .await
    }

    /// Stops a node if it is running. Returns when its partitions have new leaders, or immediately if no majority
    /// remains.
    pub(crate) async fn stop(&mut self, id: BrokerId, ending: NodeStopMode) -> Result<(), FaultRejection> {
        for node in self.nodes.iter_mut().filter(|node| node.id == id) {
            if let Some(run) = &node.run {
                run.end(ending);
                run.ended().await;
            }
            node.run = None;
        }
        if !self.has_majority() {
            return Ok(());
        }
        self.wait_for_metadata(&format!("node {id} is fenced"), |image| self.are_stopped_fenced(image)).await
    }

    /// Fills or frees the disk of this node, or of all.
    pub(crate) fn fill_disks(&self, only: Option<BrokerId>, is_full: bool) {
        for node in self.nodes.iter().filter(|node| node.is_targeted(only)) {
            node.links.disk.lock().fill(is_full);
        }
    }

    /// Makes `to`, or the next in-sync replica, the preferred leader of a partition, and elects it.
    pub(crate) async fn move_leader(
        &self,
        topic: &str,
        index: PartitionIndex,
        to: Option<BrokerId>,
    ) -> Result<BrokerId, FaultRejection> {
        if !self.has_majority() {
            return Err(FaultRejection::Invalid(
                "cannot move the leader: a majority of the nodes must be running".into(),
            ));
        }
        let controller = self.controller().await?;
        let metadata = &controller.metadata;
        let name = format!("{topic}-{index}");
        let registered = |image: &ClusterImage| image.topics.by_name(topic)?.partition(index).cloned();
        let partition = registered(&metadata.image());
        let partition = partition.ok_or_else(|| FaultRejection::Invalid(format!("partition {name} does not exist")))?;
        let leader = next_leader(&partition, to).map_err(|why| FaultRejection::Invalid(format!("{name}: {why}")))?;
        let others = partition.replicas.iter().copied().filter(|id| *id != leader);
        let target = Some(std::iter::once(leader).chain(others).collect());
        let moved = async {
            let reassignment = Reassignment { topic: topic.to_owned(), index, target };
            metadata.reassign(vec![reassignment], false).await?.into_iter().collect::<Result<(), _>>()?;
            metadata.elect_leaders(Election::Preferred, Some(vec![(topic.to_owned(), index)])).await
        };
        let moved = self.env.timeout(TIMEOUT, moved).await.ok_or_else(|| late(&format!("{name} has moved")))?;
        moved.map_err(|refused| FaultRejection::Failed(format!("{name}: {refused}")))?;
        if registered(&metadata.image()).and_then(|partition| partition.leader) != Some(leader) {
            return Err(FaultRejection::Failed(format!("{name}: the controller did not elect node {leader}")));
        }
        self.catch_up_with(&controller).await.map(|()| leader)
    }

    fn runs(&self) -> impl Iterator<Item = &NodeRun> {
        self.nodes.iter().filter_map(|node| node.run.as_ref())
    }

    fn has_majority(&self) -> bool {
        2 * self.runs().count() > self.nodes.len()
    }

    fn are_stopped_fenced(&self, image: &ClusterImage) -> bool {
        let mut stopped = self.nodes.iter().filter(|node| !node.is_running());
        stopped.all(|node| image.brokers.by_id(node.id).is_none_or(|broker| broker.fenced))
    }

    /// The services of the active controller.
    async fn controller(&self) -> Result<Arc<Services>, FaultRejection> {
        let active = || self.runs().filter_map(NodeRun::services).find(|services| services.metadata.is_active());
        self.until("a controller is elected", active).await
    }

    /// Waits until every running node has applied the current metadata of `controller`.
    async fn catch_up_with(&self, controller: &Services) -> Result<(), FaultRejection> {
        let decided = controller.metadata.image().index.next_offset;
        self.wait_for_metadata("all nodes have the latest metadata", |image| image.index.next_offset >= decided).await
    }

    /// Waits until the metadata of every running node satisfies `shows`, and its partitions have taken their roles.
    async fn wait_for_metadata(&self, what: &str, shows: impl Fn(&ClusterImage) -> bool) -> Result<(), FaultRejection> {
        let has_shown = |services: Arc<Services>| {
            let image = services.metadata.image();
            services.partitions.reconciled() >= image.index.next_offset && shows(&image)
        };
        self.until(what, || self.runs().filter_map(NodeRun::services).all(&has_shown).then_some(())).await
    }

    async fn until<T>(&self, what: &str, look: impl Fn() -> Option<T>) -> Result<T, FaultRejection> {
        let began = self.env.now();
        loop {
            match (look(), self.env.now() - began) {
                (Some(found), _) => return Ok(found),
                (None, waited) if waited > TIMEOUT => return Err(late(what)),
                (None, waited) => self.env.sleep(POLL_INTERVAL_MIN.max(waited / 10)).await,
            }
        }
    }
}

impl DevNode {
    fn is_running(&self) -> bool {
        self.run.as_ref().is_some_and(NodeRun::is_alive)
    }

    fn is_targeted(&self, only: Option<BrokerId>) -> bool {
        only.is_none_or(|id| id == self.id)
    }

    fn is_disk_full(&self) -> bool {
        self.links.disk.lock().is_full()
    }
}

fn late(what: &str) -> FaultRejection {
    FaultRejection::Failed(format!("timed out after {} s waiting until {what}", TIMEOUT.as_secs()))
}

/// True if `nodes` are unfenced, and in the ISR of each of their partitions that has a leader.
fn are_in_sync(image: &ClusterImage, nodes: &[BrokerId]) -> bool {
    let mut led =
        image.topics.iter().flat_map(|topic| &topic.partitions).filter(|partition| partition.leader.is_some());
    nodes.iter().all(|id| image.brokers.is_active(*id))
        && led.all(|led| led.replicas.iter().all(|id| led.isr.contains(id) || !nodes.contains(id)))
}

/// Returns `wanted` if it can lead. Without `wanted`, returns the in-sync replica with the next id after the leader's.
fn next_leader(partition: &PartitionRegistration, wanted: Option<BrokerId>) -> Result<BrokerId, String> {
    let mut in_sync = partition.isr.clone();
    in_sync.sort_by_key(|id| (Some(*id) <= partition.leader, *id));
    let listed = || partition.isr.iter().map(BrokerId::to_string).collect::<Vec<_>>().join(", ");
    match wanted {
        Some(id) if in_sync.contains(&id) => Ok(id),
        Some(id) => Err(format!("node {id} is not among the in-sync replicas ({})", listed())),
        None if partition.replicas.len() == 1 => Err("the partition has only one replica; start with --nodes 3".into()),
        None => {
            let other = in_sync.into_iter().find(|id| Some(*id) != partition.leader);
            other.ok_or_else(|| "no other replica is in sync".into())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leadership_goes_round_the_replicas_in_sync() {
        let next = |leader: i32, isr: &[i32], wanted: Option<i32>| {
            let replicas = [3, 1, 2].map(BrokerId).to_vec();
            let isr = isr.iter().copied().map(BrokerId).collect();
            let partition =
                PartitionRegistration { replicas, isr, leader: Some(BrokerId(leader)), ..Default::default() };
            next_leader(&partition, wanted.map(BrokerId)).ok().map(|id| id.0)
        };
        assert_eq!([1, 2, 3].map(|leader| next(leader, &[3, 1, 2], None)), [Some(2), Some(3), Some(1)]);
        assert_eq!([next(1, &[1, 3], None), next(1, &[1], None)], [Some(3), None]);
        assert_eq!([next(1, &[1, 3], Some(2)), next(1, &[1, 3], Some(1))], [None, Some(1)]);
    }
}
