//! `ottla topics`, `api-versions` and `cluster-id`: the functions of Kafka's tools that health checks and startup
//! scripts use.

use std::process::ExitCode;
use std::time::Duration;

use clap::Args;

use super::client::{ClientArgs, KAFKA_TOOL_TIMEOUT, run_client, run_command};
use super::output::{preview, print_warnings};
use super::topic_verbs::TopicSubcommand;
use super::{print_error, print_line, refuse};
use ottla_base::env::Env;
use ottla_client::{Connector, TopicPlan};
use ottla_tools::change_warnings::PlannedChange;
use ottla_tools::kafka_tools::{DescribeFilter, Entry, api_versions};

/// List, create, describe, alter and delete topics, and delete records.
///
/// Without a subcommand, the topics are listed. The flags of kafka-topics.sh are accepted in place of a subcommand.
/// With those flags, the output matches that of kafka-topics.sh, and the command waits up to a minute for a broker to
/// respond.
///
/// Exit codes: 0 success, 1 failure or invalid command line. The `alter` and `delete-records` subcommands exit with
/// code 2 for an invalid command line.
#[derive(Args)]
#[command(infer_long_args = true, after_help = EXAMPLES)]
pub(super) struct TopicsArgs {
    #[command(subcommand)]
    verb: Option<TopicSubcommand>,

    /// Print the output as JSON.
    #[arg(long, global = true)]
    json: bool,

    #[command(flatten)]
    client: ClientArgs,

    #[command(flatten)]
    flags: KafkaTopicFlags,
}

const EXAMPLES: &str = "\
Examples:
  ottla topics
  ottla topics create orders --partitions 3 --config retention.ms=7d
  ottla topics describe orders payments
  ottla topics alter orders --partitions 6
  ottla topics delete-records orders --before -2d
  ottla topics --bootstrap-server kafka:9092 --create --if-not-exists --topic orders --partitions 3";

#[derive(Args, Default, PartialEq)]
#[command(next_help_heading = "kafka-topics.sh options")]
struct KafkaTopicFlags {
    #[command(flatten)]
    action: TopicAction,

    /// The topic name. All actions except --create also accept a regular expression or a comma-separated list.
    #[arg(long)]
    topic: Option<String>,

    /// The number of partitions.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,

    /// The number of replicas per partition.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,

    /// A manual replica assignment. For example, 1:2,2:3 is two partitions with two replicas each.
    #[arg(long, value_name = "ID:ID,...", conflicts_with = "replication_factor")]
    replica_assignment: Option<String>,

    /// A setting for the new topic; can be repeated.
    #[arg(long = "config", value_name = "KEY=VALUE")]
    settings: Vec<String>,

    /// With --create: succeed even if the topic already exists.
    #[arg(long)]
    if_not_exists: bool,

    /// With --alter, --delete or --describe: succeed even if the topic does not exist.
    #[arg(long)]
    if_exists: bool,

    /// With --list or --describe: exclude internal topics.
    #[arg(long)]
    exclude_internal: bool,

    /// With --describe: show only under-replicated partitions.
    #[arg(long)]
    under_replicated_partitions: bool,

    /// With --describe: show only partitions without a leader.
    #[arg(long)]
    unavailable_partitions: bool,

    /// With --describe: show only partitions with fewer in-sync replicas than min.insync.replicas.
    #[arg(long)]
    under_min_isr_partitions: bool,

    /// With --describe: show only partitions with exactly min.insync.replicas in-sync replicas.
    #[arg(long)]
    at_min_isr_partitions: bool,

    /// With --describe: show only topics that override settings.
    #[arg(long)]
    topics_with_overrides: bool,
}

#[derive(Args, Default, PartialEq)]
#[group(multiple = false)]
struct TopicAction {
    /// List topic names.
    #[arg(long)]
    list: bool,
    /// Create a topic.
    #[arg(long, requires = "topic")]
    create: bool,
    /// Describe topics and their partitions.
    #[arg(long)]
    describe: bool,
    /// Increase the number of partitions.
    #[arg(long, requires = "topic", requires = "partitions")]
    alter: bool,
    /// Delete topics without asking for confirmation.
    #[arg(long, requires = "topic")]
    delete: bool,
}

impl TopicsArgs {
    pub(super) fn run(&self) -> ExitCode {
        if self.flags == KafkaTopicFlags::default() {
            let verb = self.verb.as_ref().unwrap_or(&TopicSubcommand::List { internal: false });
            run_command(async |env| verb.run(&env, &self.client, self.json).await)
        } else if self.verb.is_some() || self.json {
            refuse("kafka-topics.sh flags cannot be used with a subcommand or --json; see `ottla topics --help`", 1)
        } else if self.flags.action == TopicAction::default() {
            refuse("specify one of --list, --create, --describe, --alter or --delete", 1)
        } else {
            self.flags.run(&self.client)
        }
    }
}

impl KafkaTopicFlags {
    fn run(&self, client: &ClientArgs) -> ExitCode {
        run_client(async |env| match self.act(&env, client).await {
            Ok(said) => {
                said.lines().for_each(print_line);
                ExitCode::SUCCESS
            }
            Err(why) => {
                print_line(format!("Error while executing topic command : {why}"));
                ExitCode::from(1)
            }
        })
    }

    async fn act(&self, env: &Env, client: &ClientArgs) -> Result<String, String> {
        let (connector, bootstrap) = client.read(env)?;
        let plan = self.plan()?;
        let entry = Entry::find(&connector, &bootstrap, KAFKA_TOOL_TIMEOUT).await?;
        if self.action.create {
            let warnings = preview(&entry.client, &[PlannedChange::CreateTopic(plan.clone())]).await;
            let created = entry.create_topic(&plan, self.if_not_exists).await?;
            print_warnings(&warnings);
            return Ok(if created { format!("Created topic {}.", plan.name) } else { String::new() });
        }
        let without_internal = self.exclude_internal && (self.action.list || self.action.describe);
        let topics = entry.topics(self.topic.as_deref(), without_internal).await?;
        if self.action.list {
            return Ok(topics.join("\n"));
        }
        if topics.is_empty() {
            return match &self.topic {
                Some(topic) if !self.if_exists => Err(format!("Topic '{topic}' does not exist as expected")),
                _ => Ok(String::new()),
            };
        }
        if self.action.describe {
            return Ok(entry.describe_topics(&topics, self.filter()).await?);
        }
        let planned = topics.iter().cloned().map(|topic| match plan.partitions.filter(|_| self.action.alter) {
            Some(total) => PlannedChange::AddPartitions { topic, total },
            None => PlannedChange::DeleteTopic(topic),
        });
        let warnings = preview(&entry.client, &Vec::from_iter(planned)).await;
        let done = if self.action.delete {
            entry.delete_topics(&topics).await
        } else {
            entry.add_partitions(&topics, &plan).await
        };
        done?;
        print_warnings(&warnings);
        Ok(String::new())
    }

    fn plan(&self) -> Result<TopicPlan, String> {
        let brokers = |partition: &str| {
            let ids = partition.split(':').map(|id| id.trim().parse::<i32>());
            ids.collect::<Result<Vec<_>, _>>().map_err(|_| format!("--replica-assignment {partition}: expected ID:ID"))
        };
        let setting = |pair: &String| {
            let (key, value) = pair.split_once('=').ok_or_else(|| format!("--config {pair}: expected KEY=VALUE"))?;
            Ok::<_, String>((key.trim().to_owned(), value.trim().to_owned()))
        };
        let assignment = self.replica_assignment.as_deref().filter(|text| !text.is_empty());
        Ok(TopicPlan {
            name: self.topic.clone().unwrap_or_default(),
            partitions: self.partitions,
            replicas: self.replication_factor,
            assignment: assignment
                .into_iter()
                .flat_map(|text| text.split(','))
                .map(brokers)
                .collect::<Result<_, _>>()?,
            settings: self.settings.iter().map(setting).collect::<Result<_, _>>()?,
        })
    }

    fn filter(&self) -> DescribeFilter {
        DescribeFilter {
            under_replicated: self.under_replicated_partitions,
            unavailable: self.unavailable_partitions,
            under_min_isr: self.under_min_isr_partitions,
            at_min_isr: self.at_min_isr_partitions,
            overridden: self.topics_with_overrides,
        }
    }
}

/// Print each broker's supported API versions, like kafka-broker-api-versions.sh.
///
/// Exit codes: 0 a broker responded, 1 no broker responded.
#[derive(Args)]
#[command(infer_long_args = true)]
pub(super) struct ApiVersionsArgs {
    #[command(flatten)]
    client: ClientArgs,
}

impl ApiVersionsArgs {
    pub(super) fn run(&self) -> ExitCode {
        print_response(&self.client, Duration::ZERO, async |connector, entry| Ok(api_versions(connector, entry).await?))
    }
}

/// Print the cluster ID, like kafka-cluster.sh cluster-id.
#[derive(Args)]
#[command(infer_long_args = true)]
pub(super) struct ClusterIdArgs {
    /// Print the output as JSON.
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    client: ClientArgs,
}

impl ClusterIdArgs {
    pub(super) fn run(&self) -> ExitCode {
        print_response(&self.client, KAFKA_TOOL_TIMEOUT, async |_, entry| {
            let id = entry.cluster_id().await?;
            Ok(if self.json { serde_json::json!({"cluster_id": id}).to_string() } else { format!("Cluster ID: {id}") })
        })
    }
}

/// Runs one query against a cluster, and prints the response.
fn print_response(
    client: &ClientArgs,
    timeout: Duration,
    query: impl AsyncFnOnce(&Connector, &Entry) -> Result<String, String>,
) -> ExitCode {
    run_client(async |env| {
        let requested = async {
            let (connector, bootstrap) = client.read(&env)?;
            let entry = Entry::find(&connector, &bootstrap, timeout).await?;
            query(&connector, &entry).await
        };
        match requested.await {
            Ok(said) => {
                said.lines().for_each(print_line);
                ExitCode::SUCCESS
            }
            Err(why) => {
                print_error(&why);
                ExitCode::from(1)
            }
        }
    })
}
