//! The subcommands of `ottla topics`, and the implementation of the read-only ones. Sizes come from Ottla's
//! diagnostics, and are omitted for Kafka brokers.

use std::collections::BTreeMap;

use clap::Subcommand;
use serde_json::json;

use super::client::ClientArgs;
use super::grammar::TopicListArgs;
use super::output::{print_json, print_table, warn_unresponsive};
use super::topic_changes::{AlterTopicsArgs, CreateTopicsArgs, DeleteRecordsArgs, DeleteTopicsArgs, TopicChange};
use super::{denials, print_error, print_line};
use ottla_base::env::Env;
use ottla_base::ids::{BrokerId, PartitionIndex};
use ottla_base::phrases::{byte_size, format_duration, printable};
use ottla_base::timestamps::timestamp_text;
use ottla_client::diagnostics::{DelayOverview, delay_overview};
use ottla_client::{ClientError, IsolationLevel, KafkaClient, PartitionName, TopicDescription};

#[derive(Subcommand)]
pub(super) enum TopicSubcommand {
    /// List topics with their partition count, health and size.
    List {
        /// Include topics whose names start with an underscore.
        #[arg(long)]
        internal: bool,
    },
    Create(CreateTopicsArgs),
    /// Show the partitions of topics. For a topic's settings, use `ottla configs --topic NAME`.
    Describe(TopicListArgs),
    Alter(AlterTopicsArgs),
    Delete(DeleteTopicsArgs),
    DeleteRecords(DeleteRecordsArgs),
    /// Pause the delivery from delay topics. Their waiting records and their progress are kept.
    PauseDelivery(TopicListArgs),
    /// Resume the delivery from delay topics where it was paused.
    ResumeDelivery(TopicListArgs),
}

impl TopicSubcommand {
    pub(super) async fn run(&self, env: &Env, cluster: &ClientArgs, json: bool) -> Result<(), String> {
        let client = cluster.connect(env).await?;
        denials::require(match self {
            TopicSubcommand::List { .. } | TopicSubcommand::Describe(_) => "Describe",
            TopicSubcommand::Create(_) => "Create and Describe",
            TopicSubcommand::Alter(_) => "Describe, and AlterConfigs (for settings) or Alter (for partitions)",
            TopicSubcommand::Delete(_) | TopicSubcommand::DeleteRecords(_) => "Delete",
            TopicSubcommand::PauseDelivery(_) | TopicSubcommand::ResumeDelivery(_) => {
                "Describe, DescribeConfigs and AlterConfigs"
            }
        });
        let change = TopicChange { client: &client, cluster: cluster.cluster_name(), json };
        match self {
            TopicSubcommand::List { internal } => list(&client, *internal, json).await,
            TopicSubcommand::Describe(names) => {
                let topics = find_all(&client, names).await?;
                for (place, topic) in topics.iter().enumerate() {
                    if topics.len() > 1 && !json {
                        print_line(format!("{}Topic {}", if place > 0 { "\n" } else { "" }, printable(&topic.name)));
                    }
                    describe(&client, topic, json).await;
                }
                Ok(())
            }
            TopicSubcommand::Create(args) => change.create(args).await,
            TopicSubcommand::Alter(args) => change.alter(args).await,
            TopicSubcommand::Delete(args) => change.delete(args).await,
            TopicSubcommand::DeleteRecords(args) => Box::pin(change.delete_records(args)).await,
            TopicSubcommand::PauseDelivery(names) => Box::pin(change.set_delivery_paused(names, true)).await,
            TopicSubcommand::ResumeDelivery(names) => Box::pin(change.set_delivery_paused(names, false)).await,
        }
    }
}

/// Describes the topics in the given order. The error names the first topic that does not exist.
pub(super) async fn find_all(client: &KafkaClient, names: &TopicListArgs) -> Result<Vec<TopicDescription>, String> {
    let mut topics = Vec::new();
    for name in names.names() {
        let found = client.describe_topics(Some(&[name]), false).await?.pop();
        topics.push(found.ok_or_else(|| format!("topic {name} does not exist"))?);
    }
    Ok(topics)
}

async fn list(client: &KafkaClient, with_internal: bool, json: bool) -> Result<(), String> {
    let mut topics = client.describe_topics(None, false).await?;
    topics.retain(|topic| with_internal || !topic.looks_internal());
    let loads = optional(client.topic_loads().await);
    loads.iter().for_each(|loads| warn_unresponsive(&loads.silent));
    let bytes = |topic: &TopicDescription| Some(loads.as_ref()?.topics.get(&topic.name)?.bytes);
    if json {
        let topics = topics.iter().map(|topic| {
            json!({
                "topic": topic.name, "partitions": topic.partitions.len(), "health": topic.health().word(),
                "replication_factor": topic.replication_factor(), "bytes": bytes(topic),
            })
        });
        print_json(&topics.collect::<Vec<_>>());
    } else if topics.is_empty() {
        print_error(
            "No topics found. Only topics that you are authorized to describe are listed. To create a topic: \
             ottla topics create NAME",
        );
    } else {
        let rows = topics.iter().map(|topic| {
            let partitions = topic.partitions.len().to_string();
            let replicas = topic.replication_factor().to_string();
            let size = loads.is_some().then(|| or_dash(bytes(topic).map(byte_size)));
            [topic.name.clone(), partitions, replicas, topic.health().word().into()].into_iter().chain(size).collect()
        });
        print_table(&["TOPIC", "PARTITIONS", "REPLICAS", "HEALTH", "SIZE"][..4 + usize::from(loads.is_some())], rows);
    }
    Ok(())
}

async fn describe(client: &KafkaClient, topic: &TopicDescription, json: bool) {
    let loads = optional(client.partition_loads(&topic.name).await);
    loads.iter().for_each(|loads| warn_unresponsive(&loads.silent));
    let bytes = |index| Some(loads.as_ref()?.partitions.get(&index)?.bytes);
    let offsets: BTreeMap<_, _> = match &loads {
        Some(loads) => loads.partitions.iter().map(|(index, load)| (*index, (load.start, load.end))).collect(),
        None => listed_offsets(client, topic).await,
    };
    let start = |index| Some(offsets.get(&index)?.0);
    let end = |index| Some(offsets.get(&index)?.1);
    let delay = delay_overview(client, &topic.name, topic.partitions.len()).await.ok().flatten();
    if json {
        let partitions = topic.partitions.iter().map(|it| {
            json!({
                "partition": it.index, "leader": it.leader, "replicas": it.replicas, "isr": it.isr,
                "start": start(it.index), "end": end(it.index), "bytes": bytes(it.index),
            })
        });
        let partitions: Vec<_> = partitions.collect();
        let health = topic.health().word();
        return print_json(&json!({"topic": topic.name, "health": health, "partitions": partitions, "delay": delay}));
    }
    let ids = |ids: &[BrokerId]| ids.iter().map(BrokerId::to_string).collect::<Vec<_>>().join(",");
    let rows = topic.partitions.iter().map(|it| {
        let mut row = vec![it.index.to_string(), or_dash(it.leader), ids(&it.replicas), ids(&it.isr)];
        row.extend([or_dash(start(it.index)), or_dash(end(it.index))]);
        row.extend(loads.is_some().then(|| or_dash(bytes(it.index).map(byte_size))));
        row
    });
    let headings = ["PARTITION", "LEADER", "REPLICAS", "ISR", "START", "END", "SIZE"];
    print_table(&headings[..6 + usize::from(loads.is_some())], rows);
    delay.iter().for_each(print_delay);
}

fn print_delay(delay: &DelayOverview) {
    print_line(format!("\nDelivers to {} when records are due:", printable(&delay.target)));
    let rows = delay.partitions.iter().map(|it| {
        let next_due = it.next_due_ms.map(timestamp_text);
        let lateness = it.lateness_ms.map(format_duration);
        vec![it.partition.to_string(), or_dash(it.waiting), or_dash(next_due), or_dash(lateness)]
    });
    print_table(&["PARTITION", "WAITING", "NEXT DUE", "LATENESS"], rows);
    if delay.paused {
        print_line("The delivery is paused. To resume it, run `ottla topics resume-delivery`.");
    }
    delay.problems.iter().for_each(|problem| print_line(format!("Problem: {}.", printable(problem))));
}

/// Returns the start and end offsets of the partitions whose leaders respond.
async fn listed_offsets(client: &KafkaClient, topic: &TopicDescription) -> BTreeMap<PartitionIndex, (i64, i64)> {
    let led = topic.partitions.iter().filter(|partition| partition.leader.is_some());
    let at = |time| led.clone().map(|partition| (PartitionName::new(&topic.name, partition.index), time)).collect();
    let starts = client.offsets_at(&at(-2), IsolationLevel::Everything).await;
    let ends = client.offsets_at(&at(-1), IsolationLevel::Everything).await;
    let both = starts.into_iter().zip(ends.into_values());
    both.filter_map(|((name, start), end)| Some((name.partition, (start.ok()?, end.ok()?)))).collect()
}

/// Returns diagnostics that the output can omit. An error causes a warning, unless the broker does not support them.
fn optional<T>(diagnostics: Result<T, ClientError>) -> Option<T> {
    if let Some(error) = diagnostics.as_ref().err().filter(|error| !error.lacks_facts()) {
        print_error(&format!("ottla: warning: cannot get topic sizes: {error}"));
    }
    diagnostics.ok()
}

fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}
