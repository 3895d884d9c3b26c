//! The tables and errors of `kafka-consumer-groups`, exactly as Kafka 4.4's tool prints them, including whitespace.
//! Pure.
//!
//! Rows that the tool prints in hash map order are sorted here. Control characters are escaped.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::FindCoordinatorRequest;
use kafka_protocol::protocol::Request;

use super::choice::partition_list;
use super::reset::ResetPlan;
use ottla_base::error::ErrorCode;
use ottla_base::ids::Offset;
use ottla_base::phrases::printable;
use ottla_client::{
    BrokerDescription, ClientError, GroupListing, GroupMembership, GroupPartitionOffset, MemberDescription,
    PartitionName,
};

const MISSING: &str = "-";

/// The Java exceptions that the tool quotes, by class and message.
const EXCEPTIONS: [(ErrorCode, &str, &str); 7] = [
    (ErrorCode::GroupIdNotFound, "GroupIdNotFound", "The group id does not exist."),
    (ErrorCode::InvalidGroupId, "InvalidGroupId", "The group id is invalid."),
    (ErrorCode::NonEmptyGroup, "GroupNotEmpty", "The group is not empty."),
    (ErrorCode::GroupAuthorizationFailed, "GroupAuthorization", "Group authorization failed."),
    (ErrorCode::TopicAuthorizationFailed, "TopicAuthorization", "Topic authorization failed."),
    (ErrorCode::UnknownTopicOrPartition, "UnknownTopicOrPartition", "This server does not host this topic-partition."),
    (
        ErrorCode::GroupSubscribedToTopic,
        "GroupSubscribedToTopic",
        "Deleting offsets of a topic is forbidden while the consumer group is actively subscribed to it.",
    ),
];

/// A table that is built column by column.
struct ToolTable<'a, T> {
    rows: &'a [T],
    /// The headings, and then the rows. Each cell ends with a space.
    lines: Vec<String>,
}

/// A row of `--describe --offsets`.
type OffsetRow<'a> = (&'a PartitionName, Option<&'a MemberDescription>);

/// The output of `--list` with `--type` or `--state`.
pub fn listed(groups: &[(GroupListing, String)], with_type: bool, with_state: bool) -> String {
    let width = groups.iter().map(|(group, _)| printable(&group.id).chars().count()).fold(15, usize::max) + 10;
    let capitalised = |name: &str| name[..1].to_uppercase() + &name[1..];
    ToolTable::new(groups)
        .fixed("GROUP", width, |(group, _)| group.id.clone())
        .when(with_type, |table| table.fixed("TYPE", 20, |(group, _)| capitalised(group.family.name())))
        .when(with_state, |table| table.fixed("STATE", 20, |(_, state)| state.clone()))
        .text()
}

/// The output of `--describe --offsets`; empty for a group without partitions.
pub fn offsets(
    group: &GroupMembership,
    committed: &BTreeMap<PartitionName, GroupPartitionOffset>,
    ends: &BTreeMap<PartitionName, Offset>,
    is_verbose: bool,
) -> String {
    let mut members: Vec<_> = group.members.iter().collect();
    members.sort_by_key(|member| Reverse(member.assignment.len()));
    let assigned =
        members.into_iter().flat_map(|member| member.assignment.iter().map(move |name| (name, Some(member))));
    let mut rows: Vec<OffsetRow<'_>> = assigned.collect();
    let assigned: BTreeSet<_> = rows.iter().map(|(name, _)| *name).collect();
    rows.extend(committed.keys().filter(|name| !assigned.contains(name)).map(|name| (name, None)));
    if rows.is_empty() {
        return String::new();
    }
    let lag = |name: &PartitionName| Some(ends.get(name)?.saturating_sub(committed.get(name)?.offset));
    let epoch = |name: &PartitionName| committed.get(name)?.leader_epoch;
    let table = ToolTable::new(&rows)
        .fitted_column("GROUP", 15, |_| group.listing.id.clone())
        .fitted_column("TOPIC", 15, |(name, _)| name.topic.clone())
        .fixed("PARTITION", 10, |(name, _)| name.partition.to_string())
        .when(is_verbose, |table| table.fixed("LEADER-EPOCH", 15, |(name, _)| known(epoch(name))))
        .fixed("CURRENT-OFFSET", 15, |(name, _)| known(committed.get(*name).map(|kept| kept.offset)))
        .fixed("LOG-END-OFFSET", 15, |(name, _)| known(ends.get(*name)))
        .fixed("LAG", 15, |(name, _)| known(lag(name)))
        .fitted_column("CONSUMER-ID", 15, |(_, member)| known(member.map(|member| &member.id)))
        .fitted_column("HOST", 15, |(_, member)| known(member.map(|member| &member.client_host)))
        .fixed("CLIENT-ID", 0, |(_, member)| known(member.map(|member| &member.client_id)));
    format!("\n{}", table.text())
}

/// The output of `--describe --members`.
pub fn members(group: &GroupMembership, is_verbose: bool) -> String {
    let instance = |member: &MemberDescription| member.instance_id.clone().unwrap_or_default();
    let has_instances = group.members.iter().any(|member| !instance(member).is_empty());
    let is_migrating = [true, false].iter().all(|wanted| group.members.iter().any(|it| it.is_classic == *wanted));
    let partitions = |names: &[PartitionName]| known((!names.is_empty()).then(|| partition_list(names, ";")));
    let table = ToolTable::new(&group.members)
        .fitted_column("GROUP", 15, |_| group.listing.id.clone())
        .fitted_column("CONSUMER-ID", 15, |member| member.id.clone())
        .when(has_instances, |table| table.fitted_column("GROUP-INSTANCE-ID", 17, instance))
        .fitted_column("HOST", 15, |member| member.client_host.clone())
        .fitted_column("CLIENT-ID", 15, |member| member.client_id.clone())
        .fixed("#PARTITIONS", 15, |member| member.assignment.len().to_string());
    let table = match is_verbose {
        false => table.fixed("", 0, |_| String::new()),
        true => table
            .fixed("CURRENT-EPOCH", 15, |member| known(member.epoch))
            .fitted_column("CURRENT-ASSIGNMENT", 20, |member| partitions(&member.assignment))
            .fixed("TARGET-EPOCH", 15, |_| known(group.epochs.map(|(_, target)| target)))
            .fitted_column("TARGET-ASSIGNMENT", 20, |member| partitions(&member.target))
            .when(is_migrating, |table| table.fixed("UPGRADED", 0, |member| (!member.is_classic).to_string())),
    };
    format!("\n{}", table.text())
}

/// The output of `--describe --state`.
pub fn state(group: &GroupMembership, brokers: &[BrokerDescription], is_verbose: bool) -> String {
    let coordinator = brokers.iter().find(|broker| broker.id == group.listing.coordinator);
    let table = ToolTable::new(std::slice::from_ref(group))
        .fitted_column("GROUP", 15, |group| group.listing.id.clone())
        .fitted_column("COORDINATOR (ID)", 25, |_| {
            known(coordinator.map(|it| format!("{}:{}  ({})", it.host, it.port, it.id)))
        })
        .fixed("ASSIGNMENT-STRATEGY", 20, |group| known(Some(&group.assignor).filter(|name| !name.is_empty())))
        .fixed("STATE", 20, |group| group.state.clone())
        .when(is_verbose, |table| {
            let table = table.fixed("GROUP-EPOCH", 15, |group| known(group.epochs.map(|(epoch, _)| epoch)));
            table.fixed("TARGET-ASSIGNMENT-EPOCH", 25, |group| known(group.epochs.map(|(_, target)| target)))
        })
        .fixed("#MEMBERS", 0, |group| group.members.len().to_string());
    format!("\n{}", table.text())
}

/// The output of `--reset-offsets`. A group that was not reset has a plan without partitions.
pub fn resets(plans: &[ResetPlan]) -> String {
    if plans.is_empty() {
        return "\n".into();
    }
    let width = plans.iter().map(|plan| printable(&plan.group).chars().count()).fold(15, usize::max);
    let rows = plans.iter().flat_map(|plan| plan.partitions.iter().map(|planned| (&plan.group, &planned.change)));
    let rows: Vec<_> = rows.collect();
    let table = ToolTable::new(&rows)
        .fixed("GROUP", width, |(group, _)| group.to_string())
        .fitted_column("TOPIC", 15, |(_, change)| change.topic.clone())
        .fixed("PARTITION", 10, |(_, change)| change.partition.to_string())
        .fixed("NEW-OFFSET", 0, |(_, change)| change.to.to_string());
    format!("\n{}", table.text())
}

/// The output of `--delete-offsets`, showing the Java exception for each partition that failed. Partition -1 stands for
/// a topic that does not exist.
pub fn deleted_offsets(mut rows: Vec<(PartitionName, Option<String>)>) -> String {
    rows.sort_by_cached_key(|(name, _)| format!("{}{}", name.topic, name.partition));
    let table = ToolTable::new(&rows)
        .fitted_column("TOPIC", 15, |(name, _)| name.topic.clone())
        .fixed("PARTITION", 10, |(name, _)| known(Some(name.partition).filter(|index| *index >= 0)))
        .fixed("STATUS", 15, |(_, why)| why.as_ref().map_or("Successful".into(), |why| format!("Error: {why}")));
    format!("\n{}", table.text())
}

/// The Java client's message for an error code; `None` for a code that the tool does not expect.
pub fn message(code: ErrorCode) -> Option<&'static str> {
    EXCEPTIONS.iter().find(|(known, ..)| *known == code).map(|(.., message)| *message)
}

/// Formats the Java exception for an error code, with `message` or else its default message.
pub fn exception(code: ErrorCode, message: Option<&str>) -> String {
    let Some((_, class, usual)) = EXCEPTIONS.iter().find(|(known, ..)| *known == code) else { return code.to_string() };
    format!("org.apache.kafka.common.errors.{class}Exception: {}", message.unwrap_or(usual))
}

/// Formats the Java exception for a failed group request. A client that may not describe the group already fails at the
/// coordinator lookup.
pub fn request_exception(group: &str, error: &ClientError) -> String {
    let is_unseen = error.code() == ErrorCode::GroupAuthorizationFailed
        && matches!(error, ClientError::Refused { api: FindCoordinatorRequest::KEY, .. });
    let key = format!("CoordinatorKey(idValue='{}', type=GROUP)", printable(group));
    let why = format!("FindCoordinator request for groupId `{key}` failed due to authorization failure");
    exception(error.code(), is_unseen.then_some(&why))
}

impl<'a, T> ToolTable<'a, T> {
    fn new(rows: &'a [T]) -> Self {
        ToolTable { rows, lines: vec![String::new(); rows.len() + 1] }
    }

    /// Adds a fixed-width column. A longer cell shifts the rest of its row to the right.
    fn fixed(mut self, heading: &str, width: usize, cell: impl Fn(&T) -> String) -> Self {
        for (line, cell) in
            self.lines.iter_mut().zip([heading.to_owned()].into_iter().chain(self.rows.iter().map(cell)))
        {
            let cell = printable(&cell);
            // `format!` cannot be used for padding, because its widths are limited to 65,535.
            line.extend([&*cell, &" ".repeat(width.saturating_sub(cell.chars().count()) + 1)]);
        }
        self
    }

    /// Adds a column that is as wide as its longest cell.
    fn fitted_column(self, heading: &str, width_min: usize, cell: impl Fn(&T) -> String) -> Self {
        let width = self.rows.iter().map(|row| printable(&cell(row)).chars().count()).fold(width_min, usize::max);
        self.fixed(heading, width, cell)
    }

    fn when(self, is_wanted: bool, add: impl FnOnce(Self) -> Self) -> Self {
        if is_wanted { add(self) } else { self }
    }

    fn text(self) -> String {
        self.lines.iter().flat_map(|line| [line.strip_suffix(' ').unwrap_or(line), "\n"]).collect()
    }
}

fn known(value: Option<impl ToString>) -> String {
    value.map_or_else(|| MISSING.to_owned(), |value| value.to_string())
}
