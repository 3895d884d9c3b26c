//! `kafka-topics`: lists, creates, describes, alters and deletes topics.

use std::collections::BTreeMap;
use std::fmt::Write;

use kafka_protocol::messages::create_partitions_request::{CreatePartitionsAssignment, CreatePartitionsTopic};
use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_topic_partitions_request::{Cursor, TopicRequest};
use kafka_protocol::messages::describe_topic_partitions_response::{
    DescribeTopicPartitionsResponsePartition, DescribeTopicPartitionsResponseTopic,
};
use kafka_protocol::messages::list_partition_reassignments_response::OngoingPartitionReassignment;
use kafka_protocol::messages::{
    BrokerId, CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest, DescribeConfigsRequest,
    DescribeTopicPartitionsRequest, ListPartitionReassignmentsRequest,
};
use regex::Regex;

use super::{Entry, check, text};
use ottla_base::error::ErrorCode;
use ottla_base::ids::KafkaUuid;

const TIMEOUT_MS: i32 = 30_000;
const PARTITIONS_A_PAGE: i32 = 2000;
/// Of DescribeConfigs: the resource is a topic; nothing sets the value.
const TOPIC: i8 = 2;
const DEFAULT_SOURCE: i8 = 5;

/// A topic that is to exist, or to have more partitions.
#[derive(Default)]
pub struct TopicPlan {
    pub name: String,
    /// `None`: as many as the cluster's default.
    pub partitions: Option<i32>,
    pub replicas: Option<i16>,
    /// The brokers of each partition; empty: the controller chooses.
    pub assignment: Vec<Vec<i32>>,
    pub settings: Vec<(String, String)>,
}

/// Which partitions are described; all, unless one of these is set.
#[derive(Clone, Copy, Default)]
pub struct DescribeFilter {
    pub under_replicated: bool,
    pub unavailable: bool,
    pub under_min_isr: bool,
    pub at_min_isr: bool,
    /// Topics with settings of their own, without their partitions.
    pub overridden: bool,
}

impl Entry {
    /// The names of the topics that match a pattern, sorted.
    pub async fn topics(&self, pattern: Option<&str>, without_internal: bool) -> Result<Vec<String>, String> {
        let pattern = pattern.map(whole_name).transpose()?;
        let all = self.metadata(None).await?.topics.into_iter();
        let listed = all.filter(|topic| !(without_internal && topic.is_internal));
        let names = listed.filter_map(|topic| topic.name.map(|name| name.to_string()));
        let mut names: Vec<String> =
            names.filter(|name| pattern.as_ref().is_none_or(|pattern| pattern.is_match(name))).collect();
        names.sort();
        Ok(names)
    }

    /// Creates a topic. A topic that is there already is an error, unless `may_exist`; true if it was created.
    pub async fn create_topic(&self, plan: &TopicPlan, may_exist: bool) -> Result<bool, String> {
        let assignment = plan.assignment.iter().zip(0..).map(|(brokers, partition)| {
            let brokers = brokers.iter().map(|id| BrokerId(*id)).collect();
            CreatableReplicaAssignment::default().with_partition_index(partition).with_broker_ids(brokers)
        });
        let settings = plan
            .settings
            .iter()
            .map(|(key, value)| CreatableTopicConfig::default().with_name(text(key)).with_value(Some(text(value))));
        let topic = CreatableTopic::default()
            .with_name(text(&plan.name).into())
            .with_num_partitions(plan.partitions.unwrap_or(-1))
            .with_replication_factor(plan.replicas.unwrap_or(-1))
            .with_assignments(assignment.collect())
            .with_configs(settings.collect());
        let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(TIMEOUT_MS);
        for created in self.ask(5, &request).await?.topics {
            if may_exist && created.error_code == ErrorCode::TopicAlreadyExists.code() {
                return Ok(false);
            }
            check(created.error_code, created.error_message.as_ref())?;
        }
        Ok(true)
    }

    /// Gives topics as many partitions as the plan says; its assignment counts from the first partition on.
    pub async fn add_partitions(&self, topics: &[String], plan: &TopicPlan) -> Result<(), String> {
        let mut asked = Vec::new();
        for topic in self.described(topics).await? {
            let new = plan.assignment.iter().skip(topic.partitions.len()).map(|brokers| {
                CreatePartitionsAssignment::default().with_broker_ids(brokers.iter().map(|id| BrokerId(*id)).collect())
            });
            let new = (!plan.assignment.is_empty()).then(|| new.collect());
            let count = plan.partitions.unwrap_or_default();
            let name = topic.name.unwrap_or_default();
            asked.push(CreatePartitionsTopic::default().with_name(name).with_count(count).with_assignments(new));
        }
        let request = CreatePartitionsRequest::default().with_topics(asked).with_timeout_ms(TIMEOUT_MS);
        let answer = self.ask(3, &request).await?;
        answer.results.iter().try_for_each(|one| check(one.error_code, one.error_message.as_ref()))
    }

    /// Deletes topics.
    pub async fn delete_topics(&self, topics: &[String]) -> Result<(), String> {
        let names = topics.iter().map(|name| text(name).into()).collect();
        let request = DeleteTopicsRequest::default().with_topic_names(names).with_timeout_ms(TIMEOUT_MS);
        let answer = self.ask(5, &request).await?;
        answer.responses.iter().try_for_each(|one| check(one.error_code, one.error_message.as_ref()))
    }

    /// Topics with their settings and partitions, in the lines of Kafka's tool.
    pub async fn describe_topics(&self, topics: &[String], filter: DescribeFilter) -> Result<String, String> {
        let live: Vec<i32> = self.metadata(Some(&[])).await?.brokers.iter().map(|broker| broker.node_id.0).collect();
        let settings = self.settings(topics).await?;
        let moves = self.reassignments().await;
        let mut said = String::new();
        for topic in self.described(topics).await? {
            let name = topic.name.as_ref().map_or("", |name| name.0.as_str());
            let described = DescribedTopic {
                name,
                topic: &topic,
                settings: settings.get(name).map_or(&[][..], Vec::as_slice),
                moves: moves.get(name).map_or(&[][..], Vec::as_slice),
                live: &live,
            };
            described.print(filter, &mut said);
        }
        Ok(said)
    }

    /// Topics with all their partitions, page by page.
    async fn described(&self, topics: &[String]) -> Result<Vec<DescribeTopicPartitionsResponseTopic>, String> {
        let names = topics.iter().map(|name| TopicRequest::default().with_name(text(name).into())).collect();
        let mut request = DescribeTopicPartitionsRequest::default()
            .with_topics(names)
            .with_response_partition_limit(PARTITIONS_A_PAGE);
        let mut found: Vec<DescribeTopicPartitionsResponseTopic> = Vec::new();
        loop {
            let page = self.ask(0, &request).await?;
            for topic in page.topics {
                let name = topic.name.as_ref().map_or("", |name| name.0.as_str());
                check(topic.error_code, None).map_err(|why| format!("{name}: {why}"))?;
                match found.last_mut().filter(|last| last.name == topic.name) {
                    Some(begun) => begun.partitions.extend(topic.partitions),
                    None => found.push(topic),
                }
            }
            let Some(next) = page.next_cursor else { return Ok(found) };
            let next = Cursor::default().with_topic_name(next.topic_name).with_partition_index(next.partition_index);
            if request.cursor.as_ref() == Some(&next) {
                return Err("the broker sends the same page of partitions again".into());
            }
            request.cursor = Some(next);
        }
    }

    /// The settings of each topic: name, value, and whether something sets it.
    async fn settings(&self, topics: &[String]) -> Result<BTreeMap<String, Vec<Setting>>, String> {
        let resource =
            |name: &String| DescribeConfigsResource::default().with_resource_type(TOPIC).with_resource_name(text(name));
        let request = DescribeConfigsRequest::default().with_resources(topics.iter().map(resource).collect());
        let mut found = BTreeMap::new();
        for result in self.ask(4, &request).await?.results {
            check(result.error_code, result.error_message.as_ref())?;
            let settings = result.configs.into_iter().map(|config| Setting {
                name: config.name.to_string(),
                value: config.value.map_or_else(|| "null".to_owned(), |value| value.to_string()),
                is_set: config.config_source != DEFAULT_SOURCE,
            });
            found.insert(result.resource_name.to_string(), settings.collect());
        }
        Ok(found)
    }

    /// The partitions that move between brokers; none if this client may not know.
    async fn reassignments(&self) -> BTreeMap<String, Vec<OngoingPartitionReassignment>> {
        let request = ListPartitionReassignmentsRequest::default().with_topics(None).with_timeout_ms(TIMEOUT_MS);
        let answer = self.ask(0, &request).await.map(|answer| answer.topics).unwrap_or_default();
        answer.into_iter().map(|topic| (topic.name.to_string(), topic.partitions)).collect()
    }
}

/// A pattern for whole names; commas separate alternatives (`IncludeList`).
fn whole_name(pattern: &str) -> Result<Regex, String> {
    let alternatives = pattern.trim().replace(',', "|").replace(' ', "");
    let alternatives = alternatives.trim_matches(['"', '\'']);
    Regex::new(&format!("^(?:{alternatives})$")).map_err(|_| format!("{alternatives} is an invalid regex."))
}

struct Setting {
    name: String,
    value: String,
    is_set: bool,
}

struct DescribedTopic<'a> {
    name: &'a str,
    topic: &'a DescribeTopicPartitionsResponseTopic,
    settings: &'a [Setting],
    moves: &'a [OngoingPartitionReassignment],
    live: &'a [i32],
}

impl DescribedTopic<'_> {
    fn print(&self, filter: DescribeFilter, said: &mut String) {
        let some = filter.under_replicated || filter.unavailable || filter.under_min_isr || filter.at_min_isr;
        let own = self.settings.iter().filter(|setting| setting.is_set);
        let own: Vec<String> = own.map(|setting| format!("{}={}", setting.name, setting.value)).collect();
        if !some && (!filter.overridden || !own.is_empty()) {
            let replicas = self.topic.partitions.first().map_or(0, |first| self.replicas(first));
            // Writing to a text does not fail, here and below.
            let _ = writeln!(
                said,
                "Topic: {}\tTopicId: {}\tPartitionCount: {}\tReplicationFactor: {replicas}\tConfigs: {}",
                self.name,
                KafkaUuid::from(self.topic.topic_id),
                self.topic.partitions.len(),
                own.join(",")
            );
        }
        if !filter.overridden {
            let picked = self.topic.partitions.iter().filter(|partition| !some || self.is_picked(partition, filter));
            picked.for_each(|partition| self.print_partition(partition, said));
        }
    }

    fn is_picked(&self, partition: &DescribeTopicPartitionsResponsePartition, filter: DescribeFilter) -> bool {
        let setting = self.settings.iter().find(|setting| setting.name == "min.insync.replicas");
        let least = setting.and_then(|setting| setting.value.parse().ok()).unwrap_or(1);
        let in_sync = partition.isr_nodes.len();
        let leader = partition.leader_id.0;
        filter.under_replicated && self.replicas(partition) > in_sync
            || filter.unavailable && !self.live.contains(&leader)
            || filter.under_min_isr && (leader < 0 || in_sync < least)
            || filter.at_min_isr && in_sync == least
    }

    fn moving(&self, partition: &DescribeTopicPartitionsResponsePartition) -> Option<&OngoingPartitionReassignment> {
        self.moves.iter().find(|one| one.partition_index == partition.partition_index)
    }

    /// How many replicas it has, without those that a reassignment adds.
    fn replicas(&self, partition: &DescribeTopicPartitionsResponsePartition) -> usize {
        let moving =
            self.moving(partition).map(|moving| moving.replicas.len().saturating_sub(moving.adding_replicas.len()));
        moving.unwrap_or(partition.replica_nodes.len())
    }

    fn print_partition(&self, partition: &DescribeTopicPartitionsResponsePartition, said: &mut String) {
        let ids = |ids: &[BrokerId]| ids.iter().map(|id| id.0.to_string()).collect::<Vec<_>>().join(",");
        let known = |nodes: &Option<Vec<BrokerId>>| nodes.as_deref().map_or_else(|| "N/A".to_owned(), ids);
        let leader = partition.leader_id.0;
        let leader = if leader < 0 { "none".to_owned() } else { leader.to_string() };
        let _ = write!(
            said,
            "\tTopic: {}\tPartition: {}\tLeader: {leader}\tReplicas: {}\tIsr: {}",
            self.name,
            partition.partition_index,
            ids(&partition.replica_nodes),
            ids(&partition.isr_nodes)
        );
        if let Some(moving) = self.moving(partition) {
            let (adding, removing) = (ids(&moving.adding_replicas), ids(&moving.removing_replicas));
            let _ = write!(said, "\tAdding Replicas: {adding}\tRemoving Replicas: {removing}");
        }
        let (elr, last) = (known(&partition.eligible_leader_replicas), known(&partition.last_known_elr));
        let _ = writeln!(said, "\tElr: {elr}\tLastKnownElr: {last}");
    }
}
