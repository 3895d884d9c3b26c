//! `ottla status`: prints the same health summary and tables as the console's overview page.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::process::ExitCode;

use clap::Args;
use serde::Serialize;

use super::client::{ClientArgs, run_command};
use super::output::{print_json, print_table};
use super::print_line;
use super::tier_view::print_tier;
use ottla_admin::nodes::{LastBackup, LastBackupRequest, QuorumDiagnostics};
use ottla_admin::upgrade::UpgradeStatus;
use ottla_base::phrases::{byte_size, counted, format_duration, grouped, printable};
use ottla_client::diagnostics::{
    ClusterHealthLevel, ClusterStatus, NodeOverview, StatusSource, TierOverview, disk_state,
};
use ottla_tools::balancing::BalancingRequests;
use ottla_tools::upgrade;

const MINUTE_MS: i64 = 60_000;

/// Show the cluster's health, nodes, disks, last backup and controller quorum.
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
    /// `None` if the client is not authorized to read the cluster's settings.
    balancing: Option<BalancingRequests>,
    #[serde(skip_serializing_if = "Option::is_none")]
    tier: Option<TierOverview>,
    /// `None` without Describe permission on the cluster, or if no broker runs version 0.2 or later.
    upgrade: Option<UpgradeStatus>,
    /// Only the brokers that have reported their last backup.
    backups: Vec<NodeBackup>,
}

#[derive(Serialize)]
struct NodeBackup {
    node: i32,
    #[serde(flatten)]
    last: LastBackup,
}

impl StatusArgs {
    pub(super) fn run(self) -> ExitCode {
        let mut grade = ClusterHealthLevel::Well;
        let code = run_command(async |env| {
            let client = self.client.connect(&env).await?;
            let topic = self.topic.as_deref();
            let (status, tier, upgrade, backups) = tokio::join!(
                client.cluster_status(self.history),
                client.tier_overview(topic),
                upgrade::status(&client),
                client.ask_all(&LastBackupRequest {})
            );
            let backups = backups.into_iter().flat_map(|gathered| gathered.answers);
            let backups: Vec<_> = backups.map(|(node, last)| NodeBackup { node, last }).collect();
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
                print_json(&StatusWithBalancing { status: &status, balancing: orders, tier, upgrade, backups })
            } else {
                print_status(&status, orders, upgrade.as_ref(), &backups);
                tier.iter().for_each(|tier| print_tier(tier, topic));
            }
            grade = status.grade;
            Ok(())
        });
        match grade {
            ClusterHealthLevel::Well => code,
            ClusterHealthLevel::Degraded => ExitCode::from(3),
            ClusterHealthLevel::Impaired => ExitCode::from(4),
        }
    }
}

fn print_status(
    status: &ClusterStatus,
    orders: Option<BalancingRequests>,
    upgrade: Option<&UpgradeStatus>,
    backups: &[NodeBackup],
) {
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
    let topics = counted(status.topics, "topic");
    let partitions = counted(status.partitions, "partition");
    let traffic = status
        .now
        .map(|now| format!("; {}/s in, {}/s out", byte_size(now.bytes_in as u64), byte_size(now.bytes_out as u64)));
    let id = printable(&status.cluster_id);
    let traffic = traffic.unwrap_or_default();
    print_line(format_args!("\nCluster {id}: {topics}, {partitions}{traffic}"));
    if status.source == StatusSource::Facts {
        // A dedicated controller takes no requests from clients.
        let brokers = status.nodes.iter().filter(|node| node.broker.is_some()).map(|node| node.id);
        print_line(format_args!("Last backup: {}", describe_backups(brokers, backups)));
    }
    print_line("");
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

/// Describes the age of each node's last backup, oldest first. Nodes with the same description are grouped together.
fn describe_backups(nodes: impl Iterator<Item = i32>, backups: &[NodeBackup]) -> String {
    let ages: BTreeMap<_, _> = backups.iter().map(|backup| (backup.node, backup.last.age_ms)).collect();
    let mut nodes: Vec<_> = nodes.collect();
    nodes.sort_by_key(|node| Reverse(ages.get(node).map(|age_ms| age_ms.map(|age_ms| age_ms / MINUTE_MS))));
    let text = |node: &i32| match ages.get(node) {
        Some(Some(..MINUTE_MS)) => "less than a minute ago".to_owned(),
        Some(Some(age_ms)) => format!("{} ago", format_duration(age_ms - age_ms % MINUTE_MS)),
        Some(None) => "none recorded".to_owned(),
        None => "unknown".to_owned(),
    };
    let parts = nodes.chunk_by(|one, next| text(one) == text(next)).map(|alike| {
        let ids: Vec<_> = alike.iter().map(ToString::to_string).collect();
        match ids.len() {
            count if count == nodes.len() => text(&alike[0]),
            1 => format!("{} (node {})", text(&alike[0]), ids[0]),
            _ => format!("{} (nodes {})", text(&alike[0]), ids.join(", ")),
        }
    });
    parts.collect::<Vec<_>>().join("; ")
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
        let broker = node.broker.as_ref();
        let facts = node.facts.as_ref();
        let cells = [
            Some(node.id.to_string()),
            node.address.clone(),
            Some(node.roles().into()),
            Some(node.state().into()),
            broker.map(|broker| grouped(broker.led as u64)),
            broker.map(|broker| grouped(broker.hosted as u64)),
            upgrade.and_then(|upgrade| upgrade.build_of(node.id)).or(facts.map(|facts| facts.version.clone())),
            facts.map(|facts| format_duration(facts.uptime_ms)),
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

fn print_quorum(quorum: &QuorumDiagnostics) {
    let rows = quorum.members.iter().map(|member| {
        let role = match member.is_voter {
            true if member.node == quorum.leader => "leader",
            true => "voter",
            false => "observer",
        };
        let heard =
            member.heard_ms.map_or("no contact since the last election".into(), |ms| format_duration(ms) + " ago");
        vec![member.node.to_string(), role.into(), or_dash(member.behind.map(grouped)), heard]
    });
    print_line("");
    print_table(&["NODE", "QUORUM", "BEHIND", "LAST HEARD"], rows);
}

fn or_dash(cell: Option<String>) -> String {
    cell.unwrap_or_else(|| "-".into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_without_a_response_is_not_one_without_a_backup() {
        let backup = |node, age_ms| NodeBackup { node, last: LastBackup { begun_ms: None, age_ms } };
        let backups = [backup(1, Some(61_000)), backup(2, None), backup(3, Some(119_000)), backup(5, Some(93_600_000))];
        assert_eq!(
            describe_backups(1..=5, &backups),
            "1 d 2 h ago (node 5); 1 min ago (nodes 1, 3); none recorded (node 2); unknown (node 4)"
        );
        assert_eq!(describe_backups(1..=2, &[]), "unknown");
    }
}
