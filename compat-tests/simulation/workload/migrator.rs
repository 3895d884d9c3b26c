//! The operator of a mirror: creates topics at the source, mirrors them, accepts what the source loses, orders the
//! stop, and moves the clients. Beside that it writes to the fragile topic on both sides.
//!
//! Invariants checked: the copy takes no client's record before the stop. After a forced stop no group is beyond the
//! end of a copy. A producer of the copy is not taken for the source's with the same id.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join4;
use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use kafka_protocol::messages::{BrokerId, InitProducerIdRequest};
use ottla::client::{Address, Connector, Destination, KafkaClient, PartitionName, RetryPolicy};
use ottla::env::Env;
use ottla::metadata::MirroredTopic;
use ottla::records::BatchBuilder;
use ottla_admin::mirrors::{MirrorAction, MirrorCommand, MirrorSource, TopicPatterns};

use super::admin::{allow_internal_topics, create, create_as, elect, reassign_to};
use super::committer::{Membership, commit, find_coordinator};
use crate::checkers::transactions::LEDGER;
use crate::checkers::{TOPICS, Verdict, ensure, topic_partitions};
use crate::client::{Client, TIMEOUT, WALL_START_MS};
use crate::cluster::Cluster;
use crate::cluster::copies::checked_partitions;
use crate::cluster::mirroring::{CutoverCommand, FRAGILE, MIRROR, Migration, SourceLoss};
use crate::net::SimulatedNet;
use crate::requests::{code, text, version};

/// The host whose clients only read, and do so at the copy from the beginning.
pub const READERS: usize = 2;
/// The group that commits at the source.
pub const GROUP: &str = "solo-a";
/// How long clients write to the copy.
const COPY_LOAD_MS: u64 = 6_000;
/// More than the lead of the copy's leader epochs.
const ELECTIONS: usize = 30;
/// The records of the fragile topic that a deletion leaves.
const RECORDS_KEPT: i64 = 10;
const PAUSE: Duration = Duration::from_millis(100);
const FRAGILE_SETTINGS: [(&str, &str); 2] = [("unclean.leader.election.enable", "true"), ("min.insync.replicas", "1")];

struct Migrator {
    migration: Rc<Migration>,
    env: Env,
}

/// The clients of one host, before and after the stop.
pub async fn play_host(migration: Rc<Migration>, host: usize) -> turmoil::Result {
    let first = if host == READERS { &migration.copy } else { &migration.source };
    super::play(first.clone(), migration.seed, host).await?;
    migration.hosts_busy.set(migration.hosts_busy.get() - 1);
    wait_until(|| migration.has_moved.get()).await;
    super::play(migration.copy.clone(), migration.seed, host).await
}

/// Runs until the clients have moved.
pub async fn run(migration: Rc<Migration>) -> turmoil::Result {
    let env = Env::simulated(migration.seed, WALL_START_MS, Arc::new(SimulatedNet));
    let has_native = migration.plan.has_native;
    let migrator = Migrator { migration, env };
    migrator.create_topics().await;
    let producer = if has_native { migrator.producer_of_copy().await } else { 0 };
    Box::pin(join4(migrator.mirror(), migrator.write_fragile(producer), migrator.intrude(), migrator.elect())).await;
    migrator.move_clients().await?;
    if has_native {
        migrator.write_native(producer).await?;
    }
    Ok(())
}

impl Migrator {
    async fn create_topics(&self) {
        let mut client = self.client(&self.migration.source, "operator");
        allow_internal_topics(&client);
        for (name, partitions) in TOPICS.into_iter().chain([LEDGER]) {
            while !create(&mut client, name, partitions).await {
                client.rest(20).await;
            }
        }
        let placed = CreatableReplicaAssignment::default().with_broker_ids(vec![BrokerId(1), BrokerId(2)]);
        let config = |(key, value)| CreatableTopicConfig::default().with_name(text(key)).with_value(Some(text(value)));
        let topic = CreatableTopic::default().with_num_partitions(-1).with_replication_factor(-1);
        let topic = topic.with_assignments(vec![placed]).with_configs(FRAGILE_SETTINGS.map(config).into());
        while !create_as(&mut client, FRAGILE, 1, topic.clone()).await {
            client.rest(20).await;
        }
    }

    async fn producer_of_copy(&self) -> i64 {
        let mut client = self.client(&self.migration.copy, "native");
        loop {
            let node = client.any_broker();
            let request = InitProducerIdRequest::default().with_transactional_id(None);
            match client.ask(node, version::INIT_PRODUCER_ID, request).await {
                Some(response) if response.error_code == code::NONE => return response.producer_id.0,
                _ => client.rest(20).await,
            }
        }
    }

    /// Gives the orders, until the topics are stopped.
    async fn mirror(&self) {
        let migration = &self.migration;
        let copy = self.kafka_client(&self.migration.copy);
        tokio::time::sleep(Duration::from_millis(migration.plan.starts_ms)).await;
        let all = TopicPatterns { include: vec![".*".into()], exclude: Vec::new() };
        for action in [MirrorAction::Create(self.source()), MirrorAction::Start(all.clone())] {
            while !self.order(&copy, action.clone()).await {
                tokio::time::sleep(PAUSE).await;
            }
        }
        let mut has_committed = false;
        let mut is_ordered = false;
        while !self.is_stopped() {
            tokio::time::sleep(PAUSE).await;
            let Some(notes) = migration.notes() else { continue };
            for failure in notes.iter().flat_map(|note| note.failures.values()) {
                self.note(format_args!("sees a failure: {}", failure.why));
                self.order(&copy, MirrorAction::Recover(all.clone())).await;
            }
            let (is_due, force) = match migration.plan.stop {
                CutoverCommand::AfterClients => (migration.hosts_busy.get() == 0, false),
                CutoverCommand::Early(at) => (migration.copy.run.now_ms() >= at, false),
                CutoverCommand::Forced(at) => (migration.copy.run.now_ms() >= at, true),
            };
            if is_due && !is_ordered {
                if migration.plan.stop == CutoverCommand::AfterClients && !std::mem::replace(&mut has_committed, true) {
                    self.commit_last().await;
                }
                migration.checker.borrow_mut().stop_requested(&migration.source);
                is_ordered = self.order(&copy, MirrorAction::Stop { topics: all.clone(), force }).await;
            }
        }
        self.note(format_args!("the mirror has stopped"));
    }

    /// A consumer commits as it closes, so that only the stop can copy this offset.
    async fn commit_last(&self) {
        let mut client = self.client(&self.migration.source, "closer");
        let any = client.any_broker();
        let tp = client.any_partition();
        let Some(coordinator) = find_coordinator(&mut client, any, GROUP).await else { return };
        commit(&mut client, GROUP, tp, &Membership { coordinator, generation: -1, member_id: String::new() }).await;
    }

    fn source(&self) -> MirrorSource {
        let servers = Vec::from_iter(self.migration.source.nodes.iter().map(|node| format!("{}:9092", node.name())));
        let settings = [
            ("bootstrap.servers", servers.join(",")),
            ("request.timeout.ms", "1500".to_owned()),
            ("fetch.max.bytes", "8000".to_owned()),
            ("topic.properties.exclude", FRAGILE_SETTINGS.map(|(key, _)| key).join(",")),
        ];
        MirrorSource { settings: settings.map(|(key, value)| (key.to_owned(), value)).into(), ..Default::default() }
    }

    /// True if it is accepted.
    async fn order(&self, copy: &KafkaClient, action: MirrorAction) -> bool {
        self.note(format_args!("orders {action:?}"));
        let response = copy.ask(Destination::Any, &MirrorCommand { mirror: MIRROR.to_owned(), action }).await;
        self.note(format_args!("the order is answered with {response:?}"));
        response.is_ok()
    }

    /// Each batch begins a new epoch of its producer, so it fits whatever the source has lost.
    async fn write_fragile(&self, producer: i64) {
        let source = self.kafka_client(&self.migration.source);
        let mut epoch = 0;
        while self.migration.source.run.is_loading() {
            epoch += 1;
            let written = source.produce(FRAGILE, 0, self.batch(producer, epoch)).await;
            if let (Ok(offset), SourceLoss::Deletion, 0) = (written, self.migration.plan.loss, epoch % 10) {
                let _ = source.delete_records(FRAGILE, 0, (offset - RECORDS_KEPT).max(0)).await;
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Tries to write to the copy until the stop.
    async fn intrude(&self) {
        let cluster = &self.migration.copy;
        let copy = self.kafka_client(&self.migration.copy);
        while !self.is_stopped() {
            let batch = crate::requests::batch(self.env.wall_ms(), None, &[Bytes::from_static(b"intruder")]);
            if let Ok(offset) = copy.produce(FRAGILE, 0, batch).await {
                let verdict = cluster.checker.borrow_mut().check_nodes(cluster, false);
                let taken = || format!("the copy has taken a client's record at {offset} before the stop");
                cluster.run.judge("intruder", verdict.and_then(|()| ensure(self.is_stopped(), taken)));
            }
            tokio::time::sleep(5 * PAUSE).await;
        }
    }

    /// Has the replicas of a partition at the source lead in turn, once the mirror has it.
    async fn elect(&self) {
        wait_until(|| self.migration.notes().is_some()).await;
        let mut client = self.client(&self.migration.source, "elector");
        let mut replicas = [1, 2, 3].map(BrokerId);
        for _ in 0..ELECTIONS {
            if !(self.migration.plan.elects_often && client.run.is_loading()) {
                return;
            }
            replicas.rotate_left(1);
            reassign_to(&mut client, (TOPICS[0].0, 0), Some(replicas.into())).await;
            elect(&mut client).await;
            client.rest(100).await;
        }
    }

    async fn move_clients(&self) -> Verdict {
        let Migration { copy, plan, hosts_busy, has_moved, .. } = &*self.migration;
        // A broker that has not heard of the stop refuses producers for good.
        let has_heard = || {
            let mut images = copy.nodes.iter().filter_map(|node| Some(node.services()?.metadata.image()));
            images.all(|image| MirroredTopic::named(&image, FRAGILE).is_some_and(|note| !note.is_closed()))
        };
        wait_until(|| hosts_busy.get() == 0 && has_heard()).await;
        if plan.stop != CutoverCommand::AfterClients {
            self.forget_uncopied()?;
        }
        if matches!(plan.stop, CutoverCommand::Forced(_)) {
            self.check_group().await?;
        }
        self.note(format_args!("the clients move"));
        copy.run.load_until(copy.run.now_ms() + COPY_LOAD_MS);
        has_moved.set(true);
        Ok(())
    }

    /// The copy need not keep what the source has promised beyond the stop.
    fn forget_uncopied(&self) -> Verdict {
        let mut checkers = self.migration.copy.run.checkers();
        for tp in topic_partitions() {
            let stop = self.migration.note(tp.0).and_then(|note| Some(note.stops.get(tp.1 as usize)?.offset));
            checkers.log(tp).forget_from(stop.ok_or("a stopped partition has no end")?.max(0));
        }
        checkers.transactions.may_be_torn();
        checkers.groups.abandon(GROUP);
        Ok(())
    }

    async fn check_group(&self) -> Verdict {
        let cluster = &self.migration.copy;
        let copy = self.kafka_client(&self.migration.copy);
        let offsets = copy.with_retries(RetryPolicy::DEFAULT).group_offsets(GROUP).await?;
        let mut checker = cluster.checker.borrow_mut();
        checker.check_nodes(cluster, true)?;
        checked_partitions().try_for_each(|tp| {
            let offset = offsets.get(&PartitionName::new(tp.0, tp.1));
            let end = checker.committed_end(tp);
            ensure(offset <= Some(&end), || format!("{GROUP} is at {offset:?} in {tp:?}, which ends at {end}"))
        })
    }

    /// The first batch of a producer that has had its id since before the mirror.
    async fn write_native(&self, producer: i64) -> Verdict {
        let copy = self.kafka_client(&self.migration.copy).with_retries(RetryPolicy::DEFAULT);
        let written = copy.produce(FRAGILE, 0, self.batch(producer, 0)).await;
        let offset = written.map_err(|why| format!("producer {producer} of the copy is refused: {why}"))?;
        let stop = self.migration.note(FRAGILE).and_then(|note| Some(note.stops.first()?.offset));
        ensure(Some(offset) >= stop, || format!("a new record is acknowledged at {offset}, below the stop at {stop:?}"))
    }

    fn is_stopped(&self) -> bool {
        self.migration.note(FRAGILE).is_some_and(|note| !note.is_closed())
    }

    fn batch(&self, producer: i64, epoch: i16) -> Bytes {
        let mut batch = BatchBuilder::new(self.env.wall_ms()).producer(producer, epoch, 0);
        batch.push(self.env.wall_ms(), None, Some(&b"fragile"[..]), &[]);
        batch.build()
    }

    fn client(&self, cluster: &Rc<Cluster>, name: &str) -> Client {
        Client::new(cluster, self.migration.seed, name)
    }

    /// The client of the commands, which repeats nothing.
    fn kafka_client(&self, cluster: &Cluster) -> KafkaClient {
        let bootstrap = cluster.nodes.iter().map(|node| Address { host: node.name().to_owned(), port: 9092 });
        let client = KafkaClient::new(Connector::new(&self.env, &Default::default()), bootstrap.collect(), "operator");
        client.with_retries(RetryPolicy::NEVER).with_request_timeout(TIMEOUT)
    }

    fn note(&self, event: std::fmt::Arguments<'_>) {
        self.migration.copy.run.note("operator", event);
    }
}

async fn wait_until(holds: impl Fn() -> bool) {
    while !holds() {
        tokio::time::sleep(PAUSE).await;
    }
}
