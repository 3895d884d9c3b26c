//! `kafka-topics`: lists, creates, describes, alters and deletes topics.

use std::fmt::Write;

use kafka_protocol::messages::BrokerId;
use kafka_protocol::messages::describe_topic_partitions_response::{
    DescribeTopicPartitionsResponsePartition, DescribeTopicPartitionsResponseTopic,
};
use kafka_protocol::messages::list_partition_reassignments_response::OngoingPartitionReassignment;
use regex::Regex;

use super::entry::{Entry, message_of};
use crate::error::ToolError;
use ottla_base::error::ErrorCode;
use ottla_base::ids::KafkaUuid;
use ottla_client::{NewPartitions, TopicPlan, TopicSetting};

/// Selects which partitions are described. If no field is set, all of them are.
#[derive(Clone, Copy, Default)]
pub struct DescribeFilter {
    pub under_replicated: bool,
    pub unavailable: bool,
    pub under_min_isr: bool,
    pub at_min_isr: bool,
    /// Shows only topics with configuration overrides, and omits their partitions.
    pub overridden: bool,
}

impl Entry {
    /// The names of the topics that match a pattern, sorted.
    pub async fn topics(&self, pattern: Option<&str>, without_internal: bool) -> Result<Vec<String>, ToolError> {
        let pattern = pattern.map(whole_name_regex).transpose()?;
        let all = self.client.metadata(None).await?.topics.into_iter();
        let listed = all.filter(|topic| !(without_internal && topic.is_internal));
        let names = listed.filter_map(|topic| topic.name.map(|name| name.to_string()));
        let mut names: Vec<String> =
            names.filter(|name| pattern.as_ref().is_none_or(|pattern| pattern.is_match(name))).collect();
        names.sort();
        Ok(names)
    }

    /// Creates a topic, and returns true if it was created. An existing topic is an error, unless `may_exist`.
    pub async fn create_topic(&self, plan: &TopicPlan, may_exist: bool) -> Result<bool, ToolError> {
        match self.client.create_topic(plan).await {
            Err(error) if may_exist && error.code() == ErrorCode::TopicAlreadyExists => Ok(false),
            created => created.map(|()| true).map_err(message_of),
        }
    }

    /// Raises the topics' partition counts to that of the plan. The plan's assignment starts at the first partition, so
    /// it includes existing ones.
    pub async fn add_partitions(&self, topics: &[String], plan: &TopicPlan) -> Result<(), ToolError> {
        let described = self.client.describe_partitions(topics).await?;
        let plans = described.into_iter().map(|topic| {
            let new = plan.assignment.iter().skip(topic.partitions.len()).cloned();
            NewPartitions {
                topic: topic.name.unwrap_or_default().to_string(),
                total: plan.partitions.unwrap_or_default(),
                assignment: (!plan.assignment.is_empty()).then(|| new.collect()),
            }
        });
        self.client.create_partitions(&plans.collect::<Vec<_>>()).await.map_err(message_of)
    }

    /// Deletes topics.
    pub async fn delete_topics(&self, topics: &[String]) -> Result<(), ToolError> {
        self.client.delete_topics(topics).await.map_err(message_of)
    }

    /// Describes topics with their settings and partitions, in the output format of Kafka's tool.
    pub async fn describe_topics(&self, topics: &[String], filter: DescribeFilter) -> Result<String, ToolError> {
        let live: Vec<i32> =
            self.client.metadata(Some(&[])).await?.brokers.iter().map(|broker| broker.node_id.0).collect();
        let settings = self.client.topic_settings(topics).await.map_err(message_of)?;
        // This client may lack the permission to list reassignments.
        let moves = self.client.reassignments().await.unwrap_or_default();
        let mut said = String::new();
        for topic in self.client.describe_partitions(topics).await? {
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
}

/// A pattern for whole names; commas separate alternatives (`IncludeList`).
pub(super) fn whole_name_regex(pattern: &str) -> Result<Regex, String> {
    let alternatives = pattern.trim().replace(',', "|").replace(' ', "");
    let alternatives = alternatives.trim_matches(['"', '\'']);
    Regex::new(&format!("^(?:{alternatives})$")).map_err(|_| format!("{alternatives} is an invalid regex."))
}

struct DescribedTopic<'a> {
    name: &'a str,
    topic: &'a DescribeTopicPartitionsResponseTopic,
    settings: &'a [TopicSetting],
    moves: &'a [OngoingPartitionReassignment],
    live: &'a [i32],
}

impl DescribedTopic<'_> {
    fn print(&self, filter: DescribeFilter, said: &mut String) {
        let some = filter.under_replicated || filter.unavailable || filter.under_min_isr || filter.at_min_isr;
        let own = self.settings.iter().filter(|setting| setting.is_set);
        let own: Vec<String> = own.map(|it| format!("{}={}", it.name, it.value.as_deref().unwrap_or("null"))).collect();
        if !some && (!filter.overridden || !own.is_empty()) {
            let replicas = self.topic.partitions.first().map_or(0, |first| self.replicas(first));
            // Writing to a string cannot fail, here and below.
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
            let picked = self.topic.partitions.iter().filter(|partition| !some || self.is_selected(partition, filter));
            picked.for_each(|partition| self.print_partition(partition, said));
        }
    }

    fn is_selected(&self, partition: &DescribeTopicPartitionsResponsePartition, filter: DescribeFilter) -> bool {
        let setting = self.settings.iter().find(|setting| setting.name == "min.insync.replicas");
        let least = setting.and_then(|setting| setting.value.as_ref()?.parse().ok()).unwrap_or(1);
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

    /// The partition's replica count, excluding replicas that a reassignment is adding.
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
            let adding = ids(&moving.adding_replicas);
            let removing = ids(&moving.removing_replicas);
            let _ = write!(said, "\tAdding Replicas: {adding}\tRemoving Replicas: {removing}");
        }
        let elr = known(&partition.eligible_leader_replicas);
        let last = known(&partition.last_known_elr);
        let _ = writeln!(said, "\tElr: {elr}\tLastKnownElr: {last}");
    }
}
