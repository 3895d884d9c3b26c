//! `ottla groups`: lists, describes and deletes groups of all four types, and resets their offsets.

use std::collections::BTreeMap;
use std::process::ExitCode;

use clap::{ArgGroup, Args, Subcommand};
use serde_json::json;

use super::client::{ClientArgs, run_command};
use super::group_tables::{print_overviews, print_plan, print_report};
use super::output::{confirm, print_json, warn_unresponsive};
use super::{print_error, print_line};
use ottla_base::phrases::{counted, printable};
use ottla_client::KafkaClient;
use ottla_client::diagnostics::{GroupOverviews, share_problems};
use ottla_tools::groups::{
    GroupFinding, GroupHealth, GroupReport, IdleGroup, ResetTarget, TopicSelector, apply_reset, delete_group,
    delete_offsets, finding, overviews_by_admin_api, plan_reset,
};

const NO_DIAGNOSTICS: &str = "ottla: time lag, lag trends and rebalance history are unavailable: the group \
    coordinator is not an Ottla broker, or its version is too old.";

/// List, describe and delete consumer groups, and reset their offsets.
///
/// Supports classic, consumer, share and streams groups on any Kafka cluster. Time lag, trends and rebalance history
/// require Ottla brokers. Without a subcommand, the groups are listed.
#[derive(Args)]
#[command(after_help = "Examples:
  ottla groups
  ottla groups describe billing
  ottla groups reset billing --to -2h
  ottla groups delete billing")]
pub(super) struct GroupsArgs {
    #[command(subcommand)]
    action: Option<GroupAction>,

    /// Print the output as JSON.
    #[arg(long, global = true)]
    json: bool,

    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Subcommand)]
enum GroupAction {
    /// List the groups with their type, state, members and lag.
    List {
        /// Show only groups that consume this topic, with their lag for it.
        #[arg(long)]
        topic: Option<String>,
    },
    /// Show a group's lag per partition, its members, and why it lags or rebalanced.
    ///
    /// For a group that is stalled or falling behind, the output names the partition, its consumer, and the record or
    /// the hot key. For a share group, it also reports expired locks, redeliveries and failed dead-letter writes.
    Describe {
        /// The group ID.
        group: String,
    },
    Seek(SeekArgs),
    Delete(DeleteGroupArgs),
}

/// Reset the offsets of a group that has no active members.
///
/// Shows the change and asks for confirmation. An out-of-range offset is clamped to the start or end of the partition.
/// If the group does not exist and you specify --topic, the group is created, so that its consumers start at the given
/// position.
#[derive(Args)]
#[command(group = ArgGroup::new("target").required(true), after_help = "Examples:
  ottla groups seek billing --to earliest
  ottla groups seek billing --to 2026-02-05T19:00:00Z --topic orders
  ottla groups seek billing --shift-by 1 --topic orders:3    # skip a record that cannot be processed
  ottla groups seek billing-v2 --to-group billing --yes")]
struct SeekArgs {
    /// The group ID.
    group: String,

    /// Reset to earliest, latest, an offset, a timestamp such as 2026-02-05T19:00:00Z, or a relative time such as -2h.
    #[arg(long, group = "target", value_name = "POSITION", allow_hyphen_values = true)]
    to: Option<String>,

    /// Shift the offsets forward by N, or backward if N is negative.
    #[arg(long, group = "target", value_name = "N", allow_negative_numbers = true)]
    shift_by: Option<i64>,

    /// Copy the offsets of another group.
    #[arg(long, group = "target", value_name = "GROUP")]
    to_group: Option<String>,

    /// A topic, optionally with partitions; can be repeated [default: all partitions with committed offsets]
    #[arg(long, value_name = "TOPIC[:0,1]")]
    topic: Vec<TopicSelector>,

    /// Show the change without applying it.
    #[arg(long, conflicts_with = "yes")]
    dry_run: bool,

    /// Do not ask for confirmation.
    #[arg(long, short)]
    yes: bool,
}

/// Delete a group that has no active members, or delete a group's offsets for a topic that it no longer consumes.
#[derive(Args)]
struct DeleteGroupArgs {
    /// The group ID.
    group: String,

    /// Delete only the group's offsets for this topic; can be repeated.
    #[arg(long)]
    topic: Vec<String>,

    /// Do not ask for confirmation.
    #[arg(long, short)]
    yes: bool,
}

impl GroupsArgs {
    pub(super) fn run(&self) -> ExitCode {
        run_command(async |env| {
            let connect = async || self.client.connect(&env).await;
            match &self.action {
                None => self.list(&connect().await?, None).await,
                Some(GroupAction::List { topic }) => self.list(&connect().await?, topic.as_deref()).await,
                Some(GroupAction::Describe { group }) => self.describe(&connect().await?, group).await,
                Some(GroupAction::Seek(seek)) => {
                    let target = seek.target(env.wall_ms())?;
                    self.seek(&connect().await?, seek, &target).await
                }
                Some(GroupAction::Delete(it)) if it.topic.is_empty() => self.delete(&connect().await?, it).await,
                Some(GroupAction::Delete(it)) => self.delete_topics(&connect().await?, it).await,
            }
        })
    }

    async fn list(&self, client: &KafkaClient, topic: Option<&str>) -> Result<(), String> {
        let (found, has_facts) = match client.group_overviews(topic).await {
            Err(error) if error.lacks_facts() => {
                (GroupOverviews { groups: overviews_by_admin_api(client, topic).await?, silent: Vec::new() }, false)
            }
            found => (found?, true),
        };
        warn_unresponsive(&found.silent);
        let mut problems = BTreeMap::new();
        if has_facts && found.groups.iter().any(|group| group.group_type == "share") {
            problems = share_problems(client, topic).await?;
        }
        match topic {
            _ if self.json => {
                let mut listed = json!(found);
                for (place, group) in found.groups.iter().enumerate() {
                    listed["groups"][place]["problem"] = json!(problems.get(&group.group));
                }
                print_json(&listed);
            }
            _ if !found.groups.is_empty() => print_overviews(&found.groups, &problems, has_facts),
            Some(topic) => print_error(&format!(
                "No group consumes {}. Only groups that you are authorized to describe were checked.",
                printable(topic)
            )),
            None => print_error("There are no groups that you are authorized to describe."),
        }
        Ok(())
    }

    async fn describe(&self, client: &KafkaClient, group: &str) -> Result<(), String> {
        let mut report = GroupReport::of(client, group).await?.ok_or_else(|| group_not_found(group))?;
        report.backlog_keys = report.sample_keys(client).await;
        let mut findings = report.findings(client.env().wall_ms());
        match report.counted_since_ms {
            Some(_) => findings.extend(blocking_transactions(client, &report.topics()).await),
            None => print_error(NO_DIAGNOSTICS),
        }
        if self.json {
            let mut described = json!(report);
            described["findings"] = json!(findings);
            print_json(&described);
        } else {
            print_report(&report, &findings, client.env().wall_ms());
        }
        Ok(())
    }

    async fn seek(&self, client: &KafkaClient, seek: &SeekArgs, target: &ResetTarget) -> Result<(), String> {
        let group = &seek.group;
        let plan = plan_reset(client, group, &seek.topic, target).await?;
        if !self.json {
            print_plan(&plan);
        }
        if !seek.dry_run {
            let verb = if plan.family.is_some() { "Reset" } else { "Create" };
            let count = counted(plan.partitions.len(), "partition");
            let cluster = self.client.cluster_name();
            confirm(&format!("{verb} the offsets of group {group} for {count} in {cluster}?"), seek.yes)?;
            apply_reset(client, group, &plan.changes()).await?;
        }
        match (self.json, seek.dry_run) {
            (true, _) => print_json(&json!({"applied": !seek.dry_run, "plan": plan})),
            (false, true) => print_line("This was a dry run: nothing was changed."),
            (false, false) => print_line(format!("Reset the offsets of {}.", printable(group))),
        }
        Ok(())
    }

    async fn delete(
        &self,
        client: &KafkaClient,
        DeleteGroupArgs { group, yes, .. }: &DeleteGroupArgs,
    ) -> Result<(), String> {
        let idle = IdleGroup::find(client, group).await?;
        idle.family.ok_or_else(|| group_not_found(group))?;
        let count = counted(idle.offsets.len(), "partition");
        let cluster = self.client.cluster_name();
        confirm(&format!("Delete group {group} and its offsets for {count} from {cluster}?"), *yes)?;
        delete_group(client, group).await?;
        match self.json {
            true => print_json(&json!({"deleted": group})),
            false => print_line(format!("Deleted group {}.", printable(group))),
        }
        Ok(())
    }

    async fn delete_topics(&self, client: &KafkaClient, delete: &DeleteGroupArgs) -> Result<(), String> {
        let DeleteGroupArgs { group, topic: topics, yes } = delete;
        let found = client.describe_any_group(group).await?.ok_or_else(|| group_not_found(group))?.listing;
        let mut names = Vec::from_iter(client.offsets_of_group(&found).await?.into_keys());
        names.retain(|name| topics.contains(&name.topic));
        if let Some(topic) = topics.iter().find(|topic| !names.iter().any(|name| name.topic == **topic)) {
            return Err(format!("--topic {topic}: group {group} has no offsets for this topic"));
        }
        let count = counted(names.len(), "partition");
        let cluster = self.client.cluster_name();
        confirm(
            &format!(
                "Group {group} in {cluster} has committed offsets for {count} in the specified topics. Delete \
                 these offsets?"
            ),
            *yes,
        )?;
        delete_offsets(client, &found, &names).await?;
        match self.json {
            true => print_json(&json!({"group": group, "deleted_offsets": topics})),
            false => print_line(format!("Group {}: deleted the committed offsets for {count}.", printable(group))),
        }
        Ok(())
    }
}

impl SeekArgs {
    fn target(&self, now_ms: i64) -> Result<ResetTarget, String> {
        match (&self.to, &self.to_group) {
            (Some(to), _) => ResetTarget::position(to, now_ms).map_err(|why| format!("--to {to}: {why}")),
            (_, Some(other)) => Ok(ResetTarget::Group(other.clone())),
            _ => Ok(ResetTarget::Shift(self.shift_by.unwrap_or(0))),
        }
    }
}

/// Returns the open transactions that block consumers of these topics. If they cannot be listed, only prints a warning.
async fn blocking_transactions(client: &KafkaClient, topics: &[&str]) -> Vec<GroupFinding> {
    let open = client.open_transactions(Some(topics)).await.unwrap_or_else(|error| {
        print_error(&format!("ottla: warning: cannot list open transactions: {}", printable(&String::from(error))));
        Default::default()
    });
    warn_unresponsive(&open.silent);
    let holding = open.transactions.iter().filter(|transaction| transaction.holds_back());
    holding.map(|it| finding(GroupHealth::Troubled, &it.to_string(), &(it.advice() + "."))).collect()
}

fn group_not_found(group: &str) -> String {
    format!("group {group} does not exist; list groups with `ottla groups`")
}
