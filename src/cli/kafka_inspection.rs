//! The read-only Kafka tools that readiness checks call: `kafka-log-dirs`, `kafka-get-offsets`, and the `describe`
//! actions of `kafka-metadata-quorum` and `kafka-features`.
//!
//! Invariant: an action that only Kafka's Java tool supports fails with an error that names it, before any connection
//! is opened.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{ArgGroup, Args, Subcommand};

use super::client::{connect_to_controller, connect_with, run_command};
use super::{print_error, print_line};
use ottla_base::env::Env;
use ottla_base::ids::BrokerId;
use ottla_client::{Destination, KafkaClient};
use ottla_tools::ToolError;
use ottla_tools::kafka_tools::{PartitionRule, QuorumReport, describe_features, describe_log_dirs, list_offsets};

/// The names of the special timestamps -1, -2 and so on. The last one requires ListOffsets version 11, which the client
/// does not support.
const OFFSET_SPECS: [&str; 6] =
    ["latest", "earliest", "max-timestamp", "earliest-local", "latest-tiered", "earliest-pending-upload"];

/// Describe the log directories of brokers as JSON, like kafka-log-dirs.sh.
///
/// Example: kafka-log-dirs.sh --bootstrap-server localhost:9092 --describe --topic-list orders
#[derive(Args)]
#[command(infer_long_args = true)]
pub(super) struct KafkaLogDirsArgs {
    #[command(flatten)]
    brokers: BrokerConnectionArgs,
    /// Describe the log directories.
    #[arg(long, required = true)]
    describe: bool,
    /// The brokers to query [default: all]
    #[arg(long, value_name = "ID,...")]
    broker_list: Option<String>,
    /// The topics to list [default: all]
    #[arg(long, value_name = "TOPIC,...")]
    topic_list: Option<String>,
}

/// Print the offsets of partitions, like kafka-get-offsets.sh.
///
/// Example: kafka-get-offsets.sh --bootstrap-server localhost:9092 --topic orders --time earliest
#[derive(Args)]
#[command(infer_long_args = true, allow_negative_numbers = true)]
pub(super) struct KafkaGetOffsetsArgs {
    #[command(flatten)]
    brokers: BrokerConnectionArgs,
    /// The topic, or a regular expression [default: all topics]
    #[arg(long)]
    topic: Option<String>,
    /// The partitions [default: all]
    #[arg(long, value_name = "INDEX,...")]
    partitions: Option<String>,
    /// Topic patterns with partitions, such as a:1,b:0-3,c,d:5-. The end of a range is exclusive.
    #[arg(long, value_name = "PATTERN,...", conflicts_with_all = ["topic", "partitions"])]
    topic_partitions: Option<String>,
    /// A timestamp in milliseconds, or latest (-1), earliest (-2), max-timestamp (-3), earliest-local (-4) or
    /// latest-tiered (-5).
    #[arg(long, default_value = "latest")]
    time: String,
    /// Omit internal topics.
    #[arg(long)]
    exclude_internal_topics: bool,
}

/// Describe the controller quorum, like kafka-metadata-quorum.sh describe.
///
/// Example: kafka-metadata-quorum.sh --bootstrap-server localhost:9092 describe --status
///
/// The actions add-controller and remove-controller require Kafka's Java tool.
#[derive(Args)]
#[command(infer_long_args = true)]
pub(super) struct KafkaMetadataQuorumArgs {
    #[command(flatten)]
    nodes: NodeConnectionArgs,
    #[command(subcommand)]
    action: QuorumAction,
}

/// Describe the feature levels of a cluster, like kafka-features.sh describe.
///
/// Example: kafka-features.sh --bootstrap-server localhost:9092 describe
///
/// The other actions, such as upgrade, require Kafka's Java tool. `ottla upgrade finalize` raises ottla.version.
#[derive(Args)]
#[command(infer_long_args = true)]
pub(super) struct KafkaFeaturesArgs {
    #[command(flatten)]
    nodes: NodeConnectionArgs,
    #[command(subcommand)]
    action: FeaturesAction,
}

#[derive(Subcommand)]
enum QuorumAction {
    /// Describe the controller quorum.
    #[command(group = ArgGroup::new("view").required(true))]
    Describe {
        /// Print a summary of the quorum.
        #[arg(long, group = "view")]
        status: bool,
        /// Print how far each voter and observer has replicated.
        #[arg(long, group = "view")]
        replication: bool,
        /// With --replication, print ages instead of timestamps.
        #[arg(long, conflicts_with = "status")]
        human_readable: bool,
    },
    #[command(external_subcommand)]
    Other(Vec<String>),
}

#[derive(Subcommand)]
enum FeaturesAction {
    /// Print the supported and finalized levels of each feature.
    Describe {
        /// The node to query [default: any]
        #[arg(long, value_name = "ID", value_parser = clap::value_parser!(i32).range(0..))]
        node_id: Option<i32>,
    },
    #[command(external_subcommand)]
    Other(Vec<String>),
}

// This struct and the next have no doc comment, because clap would use it as the command's help text.
#[derive(Args)]
struct BrokerConnectionArgs {
    /// The bootstrap servers to connect to.
    #[arg(long, value_name = "HOST:PORT,...")]
    bootstrap_server: String,
    /// A client properties file: security.protocol, sasl.*, ssl.*
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
}

#[derive(Args)]
struct NodeConnectionArgs {
    /// The bootstrap servers to connect to.
    #[arg(long, value_name = "HOST:PORT,...")]
    bootstrap_server: Option<String>,
    /// The controllers to connect to, instead of brokers.
    #[arg(long, value_name = "HOST:PORT,...", conflicts_with = "bootstrap_server")]
    bootstrap_controller: Option<String>,
    /// A client properties file: security.protocol, sasl.*, ssl.*
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
}

impl KafkaLogDirsArgs {
    pub(super) fn run(&self) -> ExitCode {
        run_command(async |env| {
            let client = self.brokers.connect(&env).await?;
            let live: Vec<i32> = client.describe_cluster().await?.brokers.iter().map(|broker| broker.id.0).collect();
            let brokers = select_brokers(&items(self.broker_list.as_deref()), &live)?;
            print_line("Querying brokers for log directories information");
            let json = describe_log_dirs(&client, &brokers, &items(self.topic_list.as_deref())).await?;
            print_line(format!("Received log directory information from brokers {}", joined(&brokers)));
            print_line(json);
            Ok(())
        })
    }
}

impl KafkaGetOffsetsArgs {
    pub(super) fn run(&self) -> ExitCode {
        run_command(async |env| {
            let time = parse_time(&self.time)?;
            let rules = self.rules()?;
            let client = self.brokers.connect(&env).await?;
            let listing = list_offsets(&client, &rules, time, self.exclude_internal_topics).await?;
            listing.errors.iter().for_each(|error| print_error(error));
            listing.lines.iter().for_each(print_line);
            Ok(())
        })
    }

    fn rules(&self) -> Result<Vec<PartitionRule>, ToolError> {
        match &self.topic_partitions {
            Some(rules) => rules.trim_end_matches(',').split(',').map(PartitionRule::parse).collect(),
            None => {
                PartitionRule::of_topic(self.topic.as_deref().unwrap_or(".*"), self.partitions.as_deref().unwrap_or(""))
            }
        }
    }
}

impl KafkaMetadataQuorumArgs {
    pub(super) fn run(&self) -> ExitCode {
        run_command(async |env| match &self.action {
            QuorumAction::Other(words) => Err(unsupported_action(words, &["add-controller", "remove-controller"])),
            QuorumAction::Describe { status, human_readable, .. } => {
                let (client, cluster_id) = self.nodes.connect(&env, None).await?;
                let report = QuorumReport::fetch(&client).await?;
                let now_ms = human_readable.then(|| env.wall_ms());
                let lines = if *status { report.status(&cluster_id) } else { report.replication(now_ms) };
                lines.iter().for_each(print_line);
                Ok(())
            }
        })
    }
}

impl KafkaFeaturesArgs {
    pub(super) fn run(&self) -> ExitCode {
        let java_actions = ["upgrade", "downgrade", "disable", "version-mapping", "feature-dependencies"];
        run_command(async |env| match &self.action {
            FeaturesAction::Other(words) => Err(unsupported_action(words, &java_actions)),
            FeaturesAction::Describe { node_id } => {
                let (client, _) = self.nodes.connect(&env, *node_id).await?;
                let to = node_id.map_or(Destination::Any, |id| Destination::Node(BrokerId(id)));
                describe_features(&client, to).await?.iter().for_each(print_line);
                Ok(())
            }
        })
    }
}

impl BrokerConnectionArgs {
    async fn connect(&self, env: &Env) -> Result<KafkaClient, String> {
        Ok(connect_with(env, Some(&self.bootstrap_server), self.command_config.as_deref(), &[]).await?.0)
    }
}

impl NodeConnectionArgs {
    /// Returns a client and the cluster ID. With `--bootstrap-controller`, the client sends its requests to
    /// `controller`, or else to the active controller.
    async fn connect(&self, env: &Env, controller: Option<i32>) -> Result<(KafkaClient, String), String> {
        let file = self.command_config.as_deref();
        if let Some(bootstrap) = &self.bootstrap_controller {
            return connect_to_controller(env, bootstrap, file, controller).await;
        }
        let bootstrap =
            self.bootstrap_server.as_deref().ok_or("specify --bootstrap-server or --bootstrap-controller")?;
        let (client, _) = connect_with(env, Some(bootstrap), file, &[]).await?;
        let cluster_id = client.describe_cluster().await?.id;
        Ok((client, cluster_id))
    }
}

/// Returns the brokers in `--broker-list` in the order of `live`, or all live brokers if the list is empty.
fn select_brokers(listed: &[&str], live: &[i32]) -> Result<Vec<i32>, String> {
    let parse = |id: &&str| id.parse().map_err(|_| format!("invalid value {id:?} for --broker-list: expected an ID"));
    let listed = listed.iter().map(parse).collect::<Result<Vec<i32>, String>>()?;
    let unknown: Vec<i32> = listed.iter().copied().filter(|id| !live.contains(id)).collect();
    if !unknown.is_empty() {
        let unknown = joined(&unknown);
        let live = joined(live);
        return Err(format!(
            "ERROR: The given brokers do not exist from --broker-list: {unknown}. Current existent brokers: {live}"
        ));
    }
    Ok(live.iter().copied().filter(|id| listed.is_empty() || listed.contains(id)).collect())
}

fn parse_time(text: &str) -> Result<i64, String> {
    let named = OFFSET_SPECS.iter().zip(1..).find(|(name, _)| **name == text).map(|(_, position): (_, i64)| -position);
    match named.or_else(|| text.parse().ok()) {
        Some(-6) => Err(requires_java(&format!("--time {text}"))),
        Some(time) => Ok(time),
        None => {
            Err(format!("Malformed time argument {text}. Use a timestamp, or one of {}", OFFSET_SPECS[..5].join(", ")))
        }
    }
}

fn unsupported_action(words: &[String], java_actions: &[&str]) -> String {
    match words.first().map_or("", String::as_str) {
        action if java_actions.contains(&action) => requires_java(action),
        action => format!("unknown action {action:?}: expected describe"),
    }
}

fn requires_java(what: &str) -> String {
    format!("{what} requires Kafka's Java tool. Use a Kafka distribution, or build the image with --target with-tools")
}

fn items(list: Option<&str>) -> Vec<&str> {
    list.unwrap_or("").split(',').filter(|item| !item.is_empty()).collect()
}

fn joined(ids: &[i32]) -> String {
    ids.iter().map(i32::to_string).collect::<Vec<_>>().join(",")
}
