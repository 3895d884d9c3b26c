//! The operator of a cluster that balances: creates uneven topics, then orders drains and runs and calls them off. In
//! some seeds it is also a user who reassigns partitions and cancels moves, as Kafka's tool does.
//!
//! Invariant: when it ends, no pause that a user has caused is in force.

use std::time::Duration;

use kafka_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::{BrokerId as WireBrokerId, IncrementalAlterConfigsRequest};
use ottla::ids::BrokerId;
use ottla_admin::balancing::{BALANCE_ONCE, BALANCE_ONCE_FACTOR, DRAIN_BROKERS};
use rand::Rng;
use rand::seq::{IndexedRandom, IteratorRandom};

use super::admin::{AGAIN, allow_internal_topics, create_as, reassign_to};
use crate::client::Client;
use crate::cluster::balancing::{Balances, BalancingPlan};
use crate::cluster::moves::{MoveChecker, UserRequest, draining, held, partitions, takers};
use crate::requests::{code, text, version};
use crate::run_state::note;

/// The type of a broker in requests about settings, and their operations.
const BROKER_RESOURCE: i8 = 4;
const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

/// After the load, the requests without an answer take effect within this time.
const LAST_REQUESTS: Duration = Duration::from_secs(3);

/// The key, operation and value of a change of the cluster's settings.
type Order = (&'static str, i8, String);

struct Operator {
    client: Client,
    plan: BalancingPlan,
    /// A user may have cancelled a move of the controller.
    may_have_paused: bool,
}

/// Runs until the load is over and the last order is accepted.
pub async fn run(client: Client) {
    let Some(plan) = client.cluster.plan.balancing.clone() else { return };
    let mut operator = Operator { client, plan, may_have_paused: false };
    operator.create_topics().await;
    while operator.client.run.is_loading() {
        operator.act().await;
        operator.client.rest(1_000).await;
    }
    if operator.may_have_paused || operator.plan.balances == Balances::InRuns {
        tokio::time::sleep(LAST_REQUESTS).await;
        while !operator.give_last_order().await {
            operator.client.rest(50).await;
        }
    }
}

impl Operator {
    async fn create_topics(&mut self) {
        allow_internal_topics(&self.client);
        for (name, assignment) in &self.plan.topics {
            let placed = (0..).zip(assignment).map(|(index, replicas)| {
                CreatableReplicaAssignment::default().with_partition_index(index).with_broker_ids(on_wire(replicas))
            });
            let topic = CreatableTopic::default().with_num_partitions(-1).with_replication_factor(-1);
            let topic = topic.with_assignments(placed.collect());
            while !create_as(&mut self.client, name, assignment.len() as i32, topic.clone()).await {
                self.client.rest(20).await;
            }
        }
    }

    async fn act(&mut self) {
        let image = self.client.cluster.checker.borrow().newest();
        let rng = &mut self.client.rng;
        // The internal topics need three brokers that take replicas, whenever they are created.
        let has_internal =
            ["__consumer_offsets", "__transaction_state"].map(|name| image.topics.by_name(name).is_some());
        let takers = Some(takers(&image)).filter(|takers| takers.len() > if has_internal == [true; 2] { 2 } else { 3 });
        let taker = takers.and_then(|all| all.choose(rng).copied());
        let drained = draining(&image).choose(rng).copied();
        let has_runs = self.plan.balances != Balances::Never;
        let is_rare = self.plan.balances == Balances::Continuously && rng.random_bool(0.8);
        match (rng.random_range(0..100), taker, drained) {
            (0..25, _, Some(id)) => _ = self.order(vec![(DRAIN_BROKERS, SUBTRACT, id.0.to_string())]).await,
            (10..30, Some(id), _) => _ = self.order(vec![(DRAIN_BROKERS, APPEND, id.0.to_string())]).await,
            (30..55, ..) if has_runs && !is_rare => _ = self.order_run().await,
            (55..60, ..) if has_runs => _ = self.order(vec![(BALANCE_ONCE, DELETE, String::new())]).await,
            (60..90, ..) if self.plan.has_user => self.reassign(taker).await,
            (90.., ..) if self.plan.has_user => self.cancel().await,
            _ => {}
        }
    }

    /// True once it is accepted. Any order ends a pause. A run would end without a broker that is not back yet.
    async fn give_last_order(&mut self) -> bool {
        let image = self.client.cluster.checker.borrow().newest();
        if !self.client.cluster.nodes.iter().all(|node| image.brokers.is_active(BrokerId(node.id()))) {
            return false;
        }
        if self.plan.balances != Balances::InRuns {
            let ids = draining(&image);
            let ids: Vec<String> = ids.iter().map(|id| id.0.to_string()).collect();
            return self.order(vec![(DRAIN_BROKERS, SET, ids.join(","))]).await;
        }
        self.order_run().await
    }

    async fn order_run(&mut self) -> bool {
        let mut orders = vec![(BALANCE_ONCE, SET, "true".to_owned())];
        if self.client.rng.random_bool(0.2) {
            orders.push((BALANCE_ONCE_FACTOR, SET, self.client.rng.random_range(2..=3).to_string()));
        }
        let requested_ms = self.client.run.now_ms();
        self.tell(|moves| moves.run_asked(requested_ms));
        let is_accepted = self.order(orders).await;
        if is_accepted {
            self.tell(|moves| moves.run_accepted(requested_ms));
        }
        is_accepted
    }

    /// True if it is accepted.
    async fn order(&mut self, orders: Vec<Order>) -> bool {
        let client = &mut self.client;
        note!(client, "orders {orders:?}");
        let config = |(key, operation, value): Order| {
            let config = AlterableConfig::default().with_name(text(key)).with_config_operation(operation);
            config.with_value((operation != DELETE).then(|| text(&value)))
        };
        let resource = AlterConfigsResource::default().with_resource_type(BROKER_RESOURCE);
        let resource = resource.with_configs(orders.into_iter().map(config).collect());
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        let node = client.any_broker();
        let Some(response) = client.ask(node, version::INCREMENTAL_ALTER_CONFIGS, request).await else { return false };
        let code = response.responses.first().map_or(-1, |result| result.error_code);
        note!(client, "the order is answered with {code}");
        client.expect("an order", code, &[&AGAIN[..], &[code::NONE]].concat());
        code == code::NONE
    }

    /// Moves a partition to any brokers, also to those that are down or draining. Its replication factor stays.
    /// If the `taker` is among them, it is drained at once: the controller plans while the reassignment runs.
    async fn reassign(&mut self, taker: Option<BrokerId>) {
        let image = self.client.cluster.checker.borrow().newest();
        let rng = &mut self.client.rng;
        let Some((topic, assignment)) = self.plan.topics.choose(rng) else { return };
        let index = rng.random_range(0..assignment.len() as i32);
        let Some(partition) = image.topics.by_name(topic).and_then(|topic| topic.partition(index)) else { return };
        let replicas = image.brokers.iter().map(|broker| broker.id).choose_multiple(rng, held(partition).len());
        let drained = taker.filter(|id| replicas.contains(id));
        self.ask(((*topic, index), Some(replicas))).await;
        if let Some(id) = drained {
            self.order(vec![(DRAIN_BROKERS, APPEND, id.0.to_string())]).await;
        }
    }

    /// Cancels a reassignment that is under way, be it the controller's or a user's.
    async fn cancel(&mut self) {
        let image = self.client.cluster.checker.borrow().newest();
        let known = |name: &str| self.plan.topics.iter().map(|(topic, _)| *topic).find(|topic| *topic == name);
        let moving = partitions(&image).filter(|(.., partition)| partition.is_reassigning());
        let moving = moving.filter_map(|(id, topic, _)| Some((known(topic)?, id.partition)));
        let Some(tp) = moving.choose(&mut self.client.rng) else { return };
        self.may_have_paused = true;
        self.ask((tp, None)).await;
    }

    async fn ask(&mut self, request: UserRequest) {
        self.tell(|moves| moves.user_asks(&request));
        let code = reassign_to(&mut self.client, request.0, request.1.as_deref().map(on_wire)).await;
        if code.is_some_and(|code| code != code::REQUEST_TIMED_OUT) {
            self.tell(MoveChecker::user_was_answered);
        }
    }

    /// Tells the checker something, after it has seen all that has happened.
    fn tell(&self, changes: impl FnOnce(&mut MoveChecker)) {
        let cluster = &self.client.cluster;
        let mut checker = cluster.checker.borrow_mut();
        self.client.judge(checker.check_nodes(cluster, false));
        changes(&mut checker.moves);
    }
}

fn on_wire(brokers: &[BrokerId]) -> Vec<WireBrokerId> {
    brokers.iter().map(|id| WireBrokerId(id.0)).collect()
}
