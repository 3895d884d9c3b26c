//! A member of a group whose coordinator assigns: a consumer with partitions (KIP-848), or an instance of a streams
//! application with tasks (KIP-1071). It says what it has, takes what it is given, leaves or vanishes.
//!
//! The application has one subtopology for each topic, of the same name: a task is named as its partition is.

use std::collections::BTreeSet;

use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use kafka_protocol::messages::consumer_group_heartbeat_response::Assignment;
use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, GroupId};
use ottla::api::streams_messages::{NullableStruct, StreamsGroupHeartbeatRequest};
use ottla::coordinator::group::streams_records::{SubtopologyTasks, SubtopologyValue, TopologyValue};
use rand::Rng;

use super::committer::{self, COORDINATOR_ERRORS};
use crate::checkers::{TOPICS, TopicPartition, topic_partitions};
use crate::client::Client;
use crate::requests::{code, text, topic_name, version};
use crate::run_state::note;

/// As the nodes have it in their settings.
pub const SESSION_TIMEOUT_MS: u64 = 3_000;
/// Members give back at once, and are not removed for being slow.
const REBALANCE_TIMEOUT_MS: i32 = 60_000;
const JOINS: i32 = 0;
const LEAVES: i32 = -1;

/// The type of a group.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Assigns {
    Partitions,
    Tasks,
}

/// The answer to a heartbeat, of either type.
struct Beat {
    code: i16,
    epoch: i32,
    /// `None` if nothing has changed.
    assigned: Option<BTreeSet<TopicPartition>>,
}

struct Member {
    client: Client,
    group: &'static str,
    assigns: Assigns,
    coordinator: usize,
    id: String,
    epoch: i32,
    owned: BTreeSet<TopicPartition>,
}

/// Runs until the load is over.
pub async fn run(mut client: Client, group: &'static str, assigns: Assigns) {
    if !client.topics_exist().await {
        return;
    }
    let id = new_id(&mut client);
    let mut member = Member { client, group, assigns, coordinator: 0, id, epoch: JOINS, owned: BTreeSet::new() };
    let mut has_coordinator = false;
    while member.client.run.is_loading() {
        if !has_coordinator {
            let any = member.client.any_broker();
            if let Some(node) = committer::find_coordinator(&mut member.client, any, group).await {
                member.coordinator = node;
                has_coordinator = true;
            }
        } else {
            match member.client.rng.random_range(0..100) {
                0 if member.epoch != JOINS => {
                    member.own(BTreeSet::new(), 0);
                    member.epoch = LEAVES;
                    member.heartbeat().await;
                    member.begin_anew();
                }
                0 | 1 => member.begin_anew(),
                _ => has_coordinator = member.heartbeat().await,
            }
        }
        member.client.rest(250).await;
    }
}

fn new_id(client: &mut Client) -> String {
    format!("{}-{}", client.name, client.rng.random::<u32>())
}

impl Member {
    /// It vanishes, and comes back as another member.
    fn begin_anew(&mut self) {
        self.own(BTreeSet::new(), 0);
        self.id = new_id(&mut self.client);
        self.epoch = JOINS;
    }

    /// Has exactly these partitions from now on.
    fn own(&mut self, assigned: BTreeSet<TopicPartition>, until_ms: u64) {
        let now_ms = self.client.run.now_ms();
        for tp in self.owned.difference(&assigned) {
            self.client.run.checkers().owners(self.group).give_back(*tp, &self.id);
        }
        for tp in assigned.difference(&self.owned) {
            let verdict = self.client.run.checkers().owners(self.group).take(*tp, &self.id, (now_ms, until_ms));
            self.client.judge(verdict);
        }
        self.owned = assigned;
    }

    /// False if another broker may be the coordinator.
    async fn heartbeat(&mut self) -> bool {
        let sent_ms = self.client.run.now_ms();
        let epoch_then = self.client.cluster.coordinator_epoch(self.coordinator, self.group);
        let beat = match self.assigns {
            Assigns::Partitions => self.request_partitions().await,
            Assigns::Tasks => self.request_tasks().await,
        };
        let Some(beat) = beat else { return false };
        match beat.code {
            code::NONE if self.epoch == LEAVES => return true,
            code::NONE => self.epoch = beat.epoch,
            code::UNKNOWN_MEMBER | code::FENCED_MEMBER_EPOCH => {
                self.own(BTreeSet::new(), 0);
                self.epoch = JOINS;
                return true;
            }
            code => {
                self.client.expect("a heartbeat", code, &COORDINATOR_ERRORS);
                return false;
            }
        }
        let until_ms = sent_ms + SESSION_TIMEOUT_MS;
        // A deposed coordinator that has not heard of it may answer, and keeps nobody's session alive.
        let epoch = self.client.cluster.coordinator_epoch(self.coordinator, self.group);
        if epoch.is_some() && epoch == epoch_then {
            self.client.run.checkers().owners(self.group).alive(&self.id, until_ms);
        }
        if let Some(assigned) = beat.assigned {
            note!(self.client, "has {assigned:?} in epoch {}", self.epoch);
            self.own(assigned, until_ms);
        }
        true
    }

    async fn request_partitions(&mut self) -> Option<Beat> {
        let topics = || TOPICS.iter().map(|(name, _)| topic_name(name)).collect();
        let request = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(GroupId(text(self.group)))
            .with_member_id(text(&self.id))
            .with_member_epoch(self.epoch)
            .with_rebalance_timeout_ms(REBALANCE_TIMEOUT_MS)
            .with_subscribed_topic_names((self.epoch == JOINS).then(topics))
            .with_topic_partitions(Some(self.said()));
        let response = self.client.ask(self.coordinator, version::CONSUMER_GROUP_HEARTBEAT, request).await?;
        let assigned = response.assignment.map(|assigned| self.read(&assigned));
        Some(Beat { code: response.error_code, epoch: response.member_epoch, assigned })
    }

    async fn request_tasks(&mut self) -> Option<Beat> {
        let joins = self.epoch == JOINS;
        let subtopologies = || TOPICS.iter().map(|(name, _)| subtopology(name)).collect();
        let of_topic = |name: &str| {
            let partitions: Vec<i32> = self.owned.iter().filter(|tp| tp.0 == name).map(|tp| tp.1).collect();
            SubtopologyTasks { subtopology: name.into(), partitions, assignment_epochs: Vec::new() }
        };
        let tasks = TOPICS.iter().map(|(name, _)| of_topic(name)).filter(|tasks| !tasks.partitions.is_empty());
        let request = StreamsGroupHeartbeatRequest {
            group_id: self.group.into(),
            member_id: self.id.as_str().into(),
            member_epoch: self.epoch,
            endpoint_information_epoch: 0,
            instance_id: None,
            rack_id: None,
            rebalance_timeout_ms: if joins { REBALANCE_TIMEOUT_MS } else { -1 },
            topology: NullableStruct(joins.then(|| TopologyValue { epoch: 0, subtopologies: subtopologies() })),
            active_tasks: Some(tasks.collect()),
            standby_tasks: Some(Vec::new()),
            warmup_tasks: Some(Vec::new()),
            process_id: joins.then(|| self.id.as_str().into()),
            user_endpoint: NullableStruct(None),
            client_tags: joins.then(Vec::new),
            task_offsets: None,
            task_end_offsets: None,
            shutdown_application: false,
        };
        let response = self.client.ask(self.coordinator, version::STREAMS_GROUP_HEARTBEAT, request).await?;
        let assigned = response.active_tasks.map(|active| {
            let is_in = |tp: &TopicPartition| {
                active.iter().any(|tasks| &*tasks.subtopology == tp.0 && tasks.partitions.contains(&tp.1))
            };
            topic_partitions().filter(is_in).collect()
        });
        Some(Beat { code: response.error_code, epoch: response.member_epoch, assigned })
    }

    fn topic_id(&self, name: &str) -> uuid::Uuid {
        self.client.run.checkers().topics.known(name).map_or_else(uuid::Uuid::nil, |topic| topic.id)
    }

    /// What it has, as the protocol says it.
    fn said(&self) -> Vec<TopicPartitions> {
        let of_topic = |name: &'static str| {
            let partitions: Vec<i32> = self.owned.iter().filter(|tp| tp.0 == name).map(|tp| tp.1).collect();
            TopicPartitions::default().with_topic_id(self.topic_id(name)).with_partitions(partitions)
        };
        TOPICS.iter().map(|(name, _)| of_topic(name)).filter(|topic| !topic.partitions.is_empty()).collect()
    }

    fn read(&self, assigned: &Assignment) -> BTreeSet<TopicPartition> {
        let is_in = |tp: &TopicPartition| {
            let id = self.topic_id(tp.0);
            assigned.topic_partitions.iter().any(|topic| topic.topic_id == id && topic.partitions.contains(&tp.1))
        };
        topic_partitions().filter(is_in).collect()
    }
}

/// The part of the application that reads one topic.
fn subtopology(topic: &str) -> SubtopologyValue {
    SubtopologyValue {
        id: topic.into(),
        sources: vec![topic.into()],
        source_regexes: Vec::new(),
        changelogs: Vec::new(),
        repartition_sinks: Vec::new(),
        repartition_sources: Vec::new(),
        copartitioned: Vec::new(),
    }
}
