//! `ottla kafka-consumer-groups`: the flags and the output of Kafka's tool, on top of the implementation of
//! `ottla groups`.
//!
//! Like Kafka's tool, it exits with code 0 after reporting that a group is missing or still active. Unlike Kafka's
//! tool, it exits with code 1 if the cluster does not respond, or rejects a request to describe or reset a group.

use std::collections::BTreeSet;
use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::{ArgGroup, Args};

use super::client::{connect_with, run_command};
use super::output::record_write;
use super::{print_error, print_line, read_text};
use ottla_base::error::ErrorCode;
use ottla_base::ids::WallMillis;
use ottla_base::phrases::printable;
use ottla_base::timestamps::parse_timestamp;
use ottla_client::{GroupMembership, KafkaClient, PartitionName, RetryPolicy};
use ottla_tools::groups::plan_file::{read_plans, write_plans};
use ottla_tools::groups::{
    GroupChangeError, ResetPlan, ResetTarget, TopicSelector, apply_reset, is_rebalancing, kafka_text, log_ends,
    plan_reset,
};

const STATES: [&str; 7] =
    ["PreparingRebalance", "CompletingRebalance", "Stable", "Dead", "Empty", "Assigning", "Reconciling"];
const TYPES: [&str; 2] = ["Classic", "Consumer"];
const FAILED: &str = "Executing consumer group command failed due to";

/// List, describe and delete consumer groups, and reset their offsets, like kafka-consumer-groups.sh.
///
/// Example: kafka-consumer-groups.sh --bootstrap-server localhost:9092 --describe --group billing
///
/// `ottla groups` also shows share and streams groups, time lag, and why a group rebalanced.
#[derive(Args)]
#[command(infer_long_args = true, allow_negative_numbers = true)]
#[command(group = ArgGroup::new("action").required(true), group = ArgGroup::new("scenario").requires("reset_offsets"))]
#[command(group = ArgGroup::new("groups"), group = ArgGroup::new("view"))]
#[command(group = ArgGroup::new("scope").args(["topic", "all_topics", "from_file"]).multiple(true))]
pub(super) struct KafkaConsumerGroupsArgs {
    /// The bootstrap servers to connect to.
    #[arg(long, value_name = "HOST:PORT,...")]
    bootstrap_server: String,
    /// A client properties file: security.protocol, sasl.*, ssl.*
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// The timeout for each request, including retries.
    #[arg(long, value_name = "MS", default_value_t = 30_000)]
    timeout: u32,

    /// List the consumer groups.
    #[arg(long, group = "action", conflicts_with_all = ["group", "topic", "members", "offsets", "verbose"])]
    list: bool,
    /// Describe groups: offsets and lag by default, or --members or --state.
    #[arg(long, group = "action", requires = "groups", conflicts_with = "topic")]
    describe: bool,
    /// Delete groups that have no active members.
    #[arg(long, group = "action", requires = "groups", conflicts_with = "topic")]
    delete: bool,
    /// Reset the offsets of groups that have no active members. Nothing is changed without --execute.
    #[arg(long, group = "action", requires_all = ["groups", "scenario", "scope"])]
    reset_offsets: bool,
    /// Delete one group's offsets for the given topics.
    #[arg(long, group = "action", requires_all = ["group", "topic"])]
    delete_offsets: bool,

    /// A consumer group; can be repeated.
    #[arg(long, group = "groups")]
    group: Vec<String>,
    /// Apply to all consumer groups.
    #[arg(long, group = "groups")]
    all_groups: bool,
    /// A topic, optionally with partitions; can be repeated.
    #[arg(long, value_name = "TOPIC[:0,1]")]
    topic: Vec<TopicSelector>,
    /// With --reset-offsets: reset all partitions for which the group has committed offsets.
    #[arg(long)]
    all_topics: bool,

    /// With --describe: show offsets (the default).
    #[arg(long, group = "view")]
    offsets: bool,
    /// With --describe: show members.
    #[arg(long, group = "view")]
    members: bool,
    /// With --describe: show the group state. With --list: show each group's state. If you specify states, only those
    /// groups are listed.
    #[arg(long, group = "view", value_name = "STATE,...", num_args = 0..=1, default_missing_value = "")]
    state: Option<String>,
    /// With --list: show each group's type. If you specify types (classic, consumer), only those groups are listed.
    #[arg(long = "type", value_name = "TYPE,...", num_args = 0..=1, default_missing_value = "")]
    types: Option<String>,
    /// With --describe: also show epochs and assignments.
    #[arg(long)]
    verbose: bool,

    /// Reset to the earliest offset.
    #[arg(long, group = "scenario")]
    to_earliest: bool,
    /// Reset to the latest offset.
    #[arg(long, group = "scenario")]
    to_latest: bool,
    /// Reset to the current offset. Use with --export to save the group's offsets.
    #[arg(long, group = "scenario")]
    to_current: bool,
    /// Reset to this offset. If it is out of range for a partition, the nearest valid offset is used.
    #[arg(long, group = "scenario", value_name = "OFFSET")]
    to_offset: Option<i64>,
    /// Reset to a timestamp such as 2026-02-05T19:14:00.000, in UTC unless it includes a time zone.
    #[arg(long, group = "scenario", value_name = "TIME", value_parser = datetime)]
    to_datetime: Option<WallMillis>,
    /// Reset to the current time minus this ISO 8601 duration, such as PT2H or P1DT30M.
    #[arg(long, group = "scenario", value_name = "DURATION", value_parser = duration_ms)]
    by_duration: Option<i64>,
    /// Shift the offsets forward by N, or backward if N is negative.
    #[arg(long, group = "scenario", value_name = "N")]
    shift_by: Option<i64>,
    /// Reset to the offsets in a CSV file written by --export.
    #[arg(long, group = "scenario", value_name = "FILE")]
    from_file: Option<PathBuf>,

    /// With --reset-offsets: show the new offsets without committing them (the default).
    #[arg(long, conflicts_with = "execute")]
    dry_run: bool,
    /// With --reset-offsets: commit the new offsets.
    #[arg(long)]
    execute: bool,
    /// With --reset-offsets: print the new offsets as CSV.
    #[arg(long)]
    export: bool,
}

impl KafkaConsumerGroupsArgs {
    pub(super) fn run(&self) -> ExitCode {
        run_command(async |env| {
            self.check()?;
            let file = self.command_config.as_deref();
            let (client, _) = connect_with(&env, Some(&self.bootstrap_server), file, &[]).await?;
            let timeout = Duration::from_millis(self.timeout.into());
            let retries = RetryPolicy { timeout, ..RetryPolicy::DEFAULT };
            let client = client.with_retries(retries).with_request_timeout(timeout);
            match () {
                () if self.list => self.print_list(&client).await,
                () if self.describe => self.print_descriptions(&client).await,
                () if self.delete => self.delete_groups(&client).await,
                () if self.delete_offsets => self.delete_some_offsets(&client).await,
                () => self.reset(&client).await,
            }
        })
    }

    /// Rejects flags that the action would ignore.
    fn check(&self) -> Result<(), String> {
        let has_states = self.state.as_ref().is_some_and(|states| !states.is_empty());
        let rules = [
            (self.types.is_some() && !self.list, "--type requires --list"),
            (has_states && !self.list, "--state accepts a value only with --list"),
            (self.state.is_some() && !self.list && !self.describe, "--state requires --list or --describe"),
            ((self.members || self.offsets) && !self.describe, "--members and --offsets require --describe"),
            (self.verbose && !self.describe, "--verbose requires --describe"),
            (self.dry_run && (self.delete || self.delete_offsets), "--dry-run requires --reset-offsets"),
            (self.delete_offsets && self.group.len() != 1, "--delete-offsets requires exactly one --group"),
        ];
        rules.iter().find(|(is_broken, _)| *is_broken).map_or(Ok(()), |(_, rule)| Err(rule.to_string()))
    }

    async fn print_list(&self, client: &KafkaClient) -> Result<(), String> {
        let states = chosen("--state", &self.state, &STATES)?;
        let types = chosen("--type", &self.types, &TYPES)?;
        let is_among = |names: &[&str], name: &str| names.iter().any(|it| it.eq_ignore_ascii_case(name));
        let mut groups = client.list_group_states().await?;
        groups.retain(|(group, state)| {
            group.is_of_consumers()
                && (states.is_empty() || is_among(&states, state))
                && (types.is_empty() || is_among(&types, group.family.name()))
        });
        match self.state.is_some() || self.types.is_some() {
            true => print_text(&kafka_text::listed(&groups, self.types.is_some(), self.state.is_some())),
            false => groups.iter().for_each(|(group, _)| print_line(printable(&group.id))),
        }
        Ok(())
    }

    async fn print_descriptions(&self, client: &KafkaClient) -> Result<(), String> {
        let mut groups = Vec::new();
        for id in self.group_ids(client).await? {
            let why = match client.describe_any_group(&id).await? {
                Some(group) if group.is_classic || group.listing.is_of_consumers() => {
                    groups.push(group);
                    continue;
                }
                Some(_) => format!("Group {id} is not a consumer group."),
                None => format!("Group {id} not found."),
            };
            print_failure(&format!("{FAILED} {}", kafka_text::exception(ErrorCode::GroupIdNotFound, Some(&why))));
            return Ok(());
        }
        let brokers = client.describe_cluster().await?.brokers;
        for group in &groups {
            let text = match () {
                () if self.members => kafka_text::members(group, self.verbose),
                () if self.state.is_some() => kafka_text::state(group, &brokers, self.verbose),
                () => {
                    let committed = client.committed_offsets(&group.listing.id).await?;
                    let assigned = group.members.iter().flat_map(|member| &member.assignment);
                    let ends = log_ends(client, committed.keys().chain(assigned)).await?;
                    kafka_text::offsets(group, &committed, &ends, self.verbose)
                }
            };
            warn_about_state(group);
            print_text(&text);
        }
        Ok(())
    }

    async fn delete_groups(&self, client: &KafkaClient) -> Result<(), String> {
        let mut deleted = Vec::new();
        let mut failed = Vec::new();
        let mut unexpected = None;
        for id in self.group_ids(client).await? {
            let Err(error) = client.delete_group(&id).await else {
                deleted.push(format!("'{}'", printable(&id)));
                continue;
            };
            let why = kafka_text::request_exception(&id, &error);
            failed.push(format!("* Group '{}' could not be deleted due to: {why}", printable(&id)));
            unexpected = unexpected.or(kafka_text::message(error.code()).is_none().then_some(error));
        }
        if failed.is_empty() {
            print_line(format!("Deletion of requested consumer groups ({}) was successful.", deleted.join(", ")));
        } else {
            print_failure("Deletion of some consumer groups failed:");
            failed.iter().for_each(print_line);
            if !deleted.is_empty() {
                print_line(format!("\nThese consumer groups were deleted successfully: {}", deleted.join(", ")));
            }
        }
        unexpected.map_or(Ok(()), |error| Err(error.into()))
    }

    async fn delete_some_offsets(&self, client: &KafkaClient) -> Result<(), String> {
        let whole = self.topic.iter().filter(|choice| choice.partitions.is_none());
        let topics = Vec::from_iter(whole.map(|choice| choice.topic.as_str()));
        let group = &self.group[0];
        let topics = client.describe_topics(Some(&topics), false).await?;
        let thrown = |code: ErrorCode| code.is_error().then(|| kafka_text::exception(code, None));
        let mut names = BTreeSet::new();
        let mut rows = Vec::new();
        for choice in &self.topic {
            match choice.among(&topics) {
                Some(found) => names.extend(found),
                None => rows.push((PartitionName::new(&choice.topic, -1), thrown(ErrorCode::UnknownTopicOrPartition))),
            }
        }
        let names = Vec::from_iter(names);
        match client.delete_offsets(group, &names).await {
            Ok(codes) => {
                if codes.values().any(|code| code.is_error()) {
                    print_failure("Encountered some partition-level error, see the follow-up details.");
                } else {
                    print_line(format!("Request succeeded for deleting offsets from group {}.", printable(group)));
                }
                rows.extend(codes.into_iter().map(|(name, code)| (name, thrown(code))));
            }
            Err(error) => {
                print_failure(kafka_text::message(error.code()).ok_or_else(|| error.clone())?);
                rows.extend(names.into_iter().map(|name| (name, Some(kafka_text::request_exception(group, &error)))));
            }
        }
        print_text(&kafka_text::deleted_offsets(rows));
        Ok(())
    }

    async fn reset(&self, client: &KafkaClient) -> Result<(), String> {
        if !self.dry_run && !self.execute {
            print_error("WARN: No action will be performed as the --execute option is missing.");
        }
        let only_group = self.group.first().filter(|_| self.group.len() == 1).map(String::as_str);
        let read = |path: &PathBuf| {
            read_plans(&read_text(path)?, only_group).map_err(|why| format!("{}: {why}", path.display()))
        };
        let mut filed = self.from_file.as_ref().map(read).transpose()?;
        let mut plans = Vec::new();
        for group in self.group_ids(client).await? {
            let target = match &mut filed {
                Some(filed) => ResetTarget::Each(filed.remove(&group).unwrap_or_default()),
                None => self.target(client.env().wall_ms()),
            };
            let why = match self.reset_one(client, &group, &target).await {
                Ok(plan) => {
                    plans.push(plan);
                    continue;
                }
                Err(why) => why,
            };
            if !self.explain(&group, why)? {
                return Ok(());
            }
            plans.push(ResetPlan { group, family: None, partitions: Vec::new() });
        }
        match self.export {
            true => print_line(write_plans(&plans, only_group.is_none())),
            false => print_text(&kafka_text::resets(&plans)),
        }
        Ok(())
    }

    async fn reset_one(
        &self,
        client: &KafkaClient,
        group: &str,
        target: &ResetTarget,
    ) -> Result<ResetPlan, GroupChangeError> {
        let chosen = if self.all_topics || self.from_file.is_some() { &[] } else { self.topic.as_slice() };
        let plan = plan_reset(client, group, chosen, target).await?;
        for planned in plan.partitions.iter().filter(|it| it.is_clamped && matches!(target, ResetTarget::Time(_))) {
            let index = planned.change.partition;
            let topic = &planned.change.topic;
            let warning =
                format!("Partition {index} from topic {topic} is empty. Falling back to latest known offset.");
            print_line(format!("\nWarn: {warning}"));
        }
        if self.execute {
            apply_reset(client, group, &plan.changes()).await?;
        }
        Ok(plan)
    }

    /// Prints why a group was not reset. Returns true if Kafka's tool would continue with the next group.
    fn explain(&self, group: &str, why: GroupChangeError) -> Result<bool, String> {
        let listed = |names: Vec<PartitionName>| Vec::from_iter(names.iter().map(PartitionName::to_string)).join(",");
        let (failure, goes_on) = match why {
            GroupChangeError::HasMembers { state, .. } => {
                let rule = format!("Assignments can only be reset if the group '{group}' is inactive");
                (format!("{rule}, but the current state is {state}."), true)
            }
            GroupChangeError::NoOffsets if self.from_file.is_none() => return Ok(true),
            GroupChangeError::NoOffsets => (format!("No reset plan for group {group} found."), true),
            GroupChangeError::NoSuchTopic(_) => {
                let why = kafka_text::message(ErrorCode::UnknownTopicOrPartition).unwrap_or_default();
                (format!("{FAILED} {why}"), false)
            }
            GroupChangeError::NoSuchPartitions(names) => {
                (format!("{FAILED} The partitions \"{}\" do not exist", listed(names)), false)
            }
            GroupChangeError::NoLeader(names) => {
                (format!("{FAILED} The partitions \"{}\" have no leader", listed(names)), false)
            }
            other => return Err(format!("group {group}: {other}")),
        };
        print_failure(&failure);
        Ok(goes_on)
    }

    fn target(&self, now_ms: WallMillis) -> ResetTarget {
        let at_ms = self.to_datetime.or(self.by_duration.map(|ago_ms| now_ms.saturating_sub(ago_ms)));
        let targets = [
            self.to_earliest.then_some(ResetTarget::Earliest),
            self.to_latest.then_some(ResetTarget::Latest),
            self.to_offset.map(ResetTarget::Offset),
            self.shift_by.map(ResetTarget::Shift),
            at_ms.map(ResetTarget::Time),
        ];
        targets.into_iter().flatten().next().unwrap_or(ResetTarget::Current)
    }

    async fn group_ids(&self, client: &KafkaClient) -> Result<BTreeSet<String>, String> {
        if !self.all_groups {
            return Ok(self.group.iter().cloned().collect());
        }
        Ok(client.list_groups().await?.into_iter().filter(|it| it.is_of_consumers()).map(|group| group.id).collect())
    }
}

/// Parses the comma-separated names in a flag's value. Each must match one of `known`, ignoring case.
fn chosen<'a>(flag: &str, value: &'a Option<String>, known: &[&str]) -> Result<Vec<&'a str>, String> {
    let names = value.iter().flat_map(|list| list.split(',')).map(str::trim).filter(|name| !name.is_empty());
    let check = |name: &'a str| match known.iter().any(|known| known.eq_ignore_ascii_case(name)) {
        true => Ok(name),
        false => Err(format!("{flag} {name}: expected one of {}", known.join(", "))),
    };
    names.map(check).collect()
}

fn datetime(text: &str) -> Result<WallMillis, &'static str> {
    let found = parse_timestamp(text).or_else(|| parse_timestamp(&format!("{text}Z")));
    found.filter(|_| text.contains('T')).ok_or("expected a time such as 2026-02-05T19:14:00.000")
}

fn duration_ms(text: &str) -> Result<i64, &'static str> {
    ottla_config::duration_ms(text).ok_or("expected a duration such as PT2H or P1DT30M")
}

fn warn_about_state(group: &GroupMembership) {
    let id = printable(&group.listing.id);
    if group.state == "Empty" {
        print_error(&format!("\nConsumer group '{id}' has no active members."));
    } else if is_rebalancing(&group.state) {
        print_error(&format!("\nWarning: Consumer group '{id}' is rebalancing."));
    }
}

/// Prints an error on standard output, as Kafka's tool does.
fn print_failure(sentence: &str) {
    print_line(format!("\nError: {}", printable(sentence)));
}

fn print_text(text: &str) {
    record_write(std::io::stdout().write_all(text.as_bytes()));
}
