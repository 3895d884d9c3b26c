//! `ottla status`: the sentence and the tables of the console's overview.

use std::process::ExitCode;

use clap::Args;
use serde::Serialize;

use super::client::{ClientArgs, run_command};
use super::output::{print_json, print_table};
use super::print_line;
use super::tier_view::print_tier;
use ottla_admin::nodes::QuorumFacts;
use ottla_admin::upgrade::UpgradeStatus;
use ottla_base::phrases::{byte_size, counted, grouped, printable, time_span};
use ottla_client::facts::{ClusterGrade, ClusterStatus, NodeOverview, StatusSource, TierOverview, disk_state};
use ottla_tools::balancing::BalancingRequests;
use ottla_tools::upgrade;

/// Show the cluster's health, nodes, disks and controller quorum.
///
/// With tiered storage or encryption, the command also shows local and tiered data sizes, upload lag, and which topics
/// are encrypted.
///
/// The full status requires the Describe permission on the cluster; without that permission, only basic cluster
/// metadata is shown. On Apache Kafka, the status is limited to what the Admin API provides.
#[derive(Args)]
#[command(after_help = "\
Exit codes:
  0  the cluster is healthy
  1  no broker responded, authentication failed, or the topic does not exist
  2  invalid command line
  3  degraded: clients are served, but something needs attention, such as under-replicated partitions
  4  impaired: some requests fail, because partitions are offline, the quorum is lost or a disk is full

Examples:
  ottla status
  ottla status --topic orders
  ottla status --json | jq '.problems[].sentence'")]
pub(super) struct StatusArgs {
    /// Print the output as one line of JSON
    #[arg(long)]
    json: bool,

    /// With --json: include the last hour of metrics, at 10-second intervals
    #[arg(long, requires = "json")]
    history: bool,

    /// Show how much data is on local disk and in tiered storage for each partition of this topic
    #[arg(long, value_name = "TOPIC")]
    topic: Option<String>,

    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Serialize)]
struct StatusWithBalancing<'a> {
    #[serde(flatten)]
    status: &'a ClusterStatus,
    /// `None` if the client may not see the settings of the cluster.
    balancing: Option<BalancingRequests>,
    #[serde(skip_serializing_if = "Option::is_none")]
    tier: Option<TierOverview>,
    /// `None` without Describe on the cluster, or if no broker runs version 0.2 or later.
    upgrade: Option<UpgradeStatus>,
}

impl StatusArgs {
    pub(super) fn run(self) -> ExitCode {
        let mut grade = ClusterGrade::Well;
        let code = run_command(async |env| {
            let client = self.client.connect(&env).await?;
            let topic = self.topic.as_deref();
            let (status, tier, upgrade) = tokio::join!(
                client.cluster_status(self.history),
                client.tier_overview(topic),
                upgrade::status(&client)
            );
            let upgrade = upgrade.ok();
            let status = status?;
            let tier = match topic {
                Some(topic) if client.describe_topics(Some(&[topic]), false).await?.is_empty() => {
                    return Err(format!("topic {} does not exist", printable(topic)));
                }
                Some(_) => Some(tier?),
                None => tier.ok().filter(|tier| !tier.is_empty()),
            };
            let orders = match status.source {
                StatusSource::Facts => BalancingRequests::of_settings(&client).await,
                _ => None,
            };
            if self.json {
                print_json(&StatusWithBalancing { status: &status, balancing: orders, tier, upgrade })
            } else {
                print_status(&status, orders, upgrade.as_ref());
                tier.iter().for_each(|tier| print_tier(tier, topic));
            }
            grade = status.grade;
            Ok(())
        });
        match grade {
            ClusterGrade::Well => code,
            ClusterGrade::Degraded => ExitCode::from(3),
            ClusterGrade::Impaired => ExitCode::from(4),
        }
    }
}

fn print_status(status: &ClusterStatus, orders: Option<BalancingRequests>, upgrade: Option<&UpgradeStatus>) {
    if status.problems.is_empty() {
        print_line(format_args!("{}.", status.sentence));
    }
    for problem in &status.problems {
        print_line(format_args!("{}.", printable(&problem.sentence)));
        let partitions = problem.partitions.iter().map(|it| format!("{}-{}: {}", it.topic, it.partition, it.why));
        for line in problem.details.iter().cloned().chain(partitions).chain([format!("{}.", problem.advice)]) {
            print_line(format_args!("  {}", printable(&line)));
        }
    }
    if let Some(sentence) = orders.and_then(|orders| orders.sentence()) {
        print_line(format_args!("{sentence}. Check progress with `ottla balance --status`."));
    }
    upgrade.and_then(UpgradeStatus::pending).iter().for_each(print_line);
    let (topics, partitions) = (counted(status.topics, "topic"), counted(status.partitions, "partition"));
    let traffic = status
        .now
        .map(|now| format!("; {}/s in, {}/s out", byte_size(now.bytes_in as u64), byte_size(now.bytes_out as u64)));
    let (id, traffic) = (printable(&status.cluster_id), traffic.unwrap_or_default());
    print_line(format_args!("\nCluster {id}: {topics}, {partitions}{traffic}\n"));
    print_nodes(status, upgrade);
    print_disks(&status.nodes);
    status.quorum.iter().for_each(print_quorum);
    match status.source {
        StatusSource::Facts => {}
        StatusSource::AdminApi => {
            print_line("\nOnly data from Kafka's Admin API is shown. These brokers do not support Ottla's diagnostics.")
        }
        StatusSource::Metadata => print_line(
            "\nOnly basic metadata is shown. The full status requires the Describe permission on the cluster.",
        ),
    }
}

fn print_nodes(status: &ClusterStatus, upgrade: Option<&UpgradeStatus>) {
    const HEADINGS: [&str; 11] = [
        "NODE",
        "ADDRESS",
        "ROLES",
        "STATE",
        "LEADERS",
        "REPLICAS",
        "VERSION",
        "UPTIME",
        "CONNECTIONS",
        "MEMORY",
        "RESTART",
    ];
    let columns = if status.source == StatusSource::Facts { HEADINGS.len() } else { 6 };
    let row = |node: &NodeOverview| {
        let (broker, facts) = (node.broker.as_ref(), node.facts.as_ref());
        let cells = [
            Some(node.id.to_string()),
            node.address.clone(),
            Some(node.roles().into()),
            Some(node.state().into()),
            broker.map(|broker| grouped(broker.led as u64)),
            broker.map(|broker| grouped(broker.hosted as u64)),
            upgrade.and_then(|upgrade| upgrade.build_of(node.id)).or(facts.map(|facts| facts.version.clone())),
            facts.map(|facts| time_span(facts.uptime_ms)),
            facts.map(|facts| grouped(facts.connections)),
            facts.and_then(|facts| facts.memory_bytes).map(byte_size),
            node.restart().map(|word| match facts.and_then(|facts| facts.restart_notes.first()) {
                Some(note) => format!("{word} ({note})"),
                None => word.into(),
            }),
        ];
        cells.into_iter().take(columns).map(or_dash).collect()
    };
    print_table(&HEADINGS[..columns], status.nodes.iter().map(row));
}

fn print_disks(nodes: &[NodeOverview]) {
    let disks = nodes.iter().flat_map(|node| node.disks.iter().map(|disk| (node.id, disk)));
    let rows = disks.map(|(node, disk)| {
        let [free, size] = [disk.free_bytes, disk.total_bytes].map(|bytes| or_dash(bytes.map(byte_size)));
        vec![node.to_string(), disk.path.clone(), disk_state(disk).0.into(), byte_size(disk.log_bytes), free, size]
    });
    let rows: Vec<_> = rows.collect();
    if !rows.is_empty() {
        print_line("");
        print_table(&["NODE", "DIRECTORY", "STATE", "STORED", "FREE", "SIZE"], rows);
    }
}

fn print_quorum(quorum: &QuorumFacts) {
    let rows = quorum.members.iter().map(|member| {
        let role = match member.is_voter {
            true if member.node == quorum.leader => "leader",
            true => "voter",
            false => "observer",
        };
        let heard = member.heard_ms.map_or("no contact since the last election".into(), |ms| time_span(ms) + " ago");
        vec![member.node.to_string(), role.into(), or_dash(member.behind.map(grouped)), heard]
    });
    print_line("");
    print_table(&["NODE", "QUORUM", "BEHIND", "LAST HEARD"], rows);
}

fn or_dash(cell: Option<String>) -> String {
    cell.unwrap_or_else(|| "-".into())
}
