//! `ottla topics create`, `alter`, `delete`, `delete-records`, `pause-delivery` and `resume-delivery`.
//!
//! Invariant: each topic is reported as soon as it is changed, so after an error the output lists what was done.

use std::collections::BTreeMap;

use clap::{ArgGroup, Args, value_parser};
use serde_json::{Value, json};

use super::configs::{configs_of, key_and_value};
use super::grammar::TopicListArgs;
use super::output::{confirm, confirm_warnings, preview, print_json, print_table, print_warnings};
use super::print_line;
use super::streaming::warn;
use super::topic_verbs::find_all;
use ottla_base::error::ErrorCode;
use ottla_base::phrases::{counted, printable};
use ottla_client::{
    ClientError, ConfigChange, ConfigResource, IsolationLevel, KafkaClient, NewPartitions, PartitionName,
    TopicDescription, TopicPlan, TopicSubscription,
};
use ottla_config::queues::DELAY_TARGET;
use ottla_tools::change_warnings::PlannedChange;
use ottla_tools::delay_routes::set_paused;
use ottla_tools::groups::log_ends;
use ottla_tools::records::{LogPosition, RangePlan, RangeStart};

/// Create topics.
#[derive(Args)]
pub(super) struct CreateTopicsArgs {
    #[command(flatten)]
    topics: TopicListArgs,

    /// The number of partitions [default: the broker's num.partitions]
    #[arg(long, short = 'p', value_name = "N", value_parser = value_parser!(i32).range(1..))]
    partitions: Option<i32>,

    /// The number of replicas per partition [default: the broker's default.replication.factor]
    #[arg(long, short = 'r', value_name = "N", value_parser = value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,

    /// A topic setting, such as retention.ms=7d; can be repeated.
    #[arg(long = "config", short = 'c', value_name = "KEY=VALUE", value_parser = key_and_value)]
    settings: Vec<(String, String)>,

    /// Succeed without changes if a topic already exists.
    #[arg(long)]
    if_not_exists: bool,

    /// Do not ask for confirmation after a warning.
    #[arg(long, short = 'y')]
    yes: bool,
}

/// Add partitions to topics, or change their settings.
///
/// If the change deletes records at once, or breaks a delay topic or a dead-letter topic, the command prints a warning.
/// On a terminal, it also asks for confirmation.
#[derive(Args)]
#[command(group = ArgGroup::new("change").required(true).multiple(true))]
pub(super) struct AlterTopicsArgs {
    #[command(flatten)]
    topics: TopicListArgs,

    /// The new total number of partitions. Adding partitions cannot be undone, and can change the partition that a key
    /// maps to.
    #[arg(group = "change")]
    #[arg(long, short = 'p', value_name = "N", value_parser = value_parser!(i32).range(1..))]
    partitions: Option<i32>,

    /// A topic setting, such as retention.ms=7d; can be repeated.
    #[arg(long = "config", short = 'c', value_name = "KEY=VALUE", value_parser = key_and_value, group = "change")]
    settings: Vec<(String, String)>,

    /// Remove a topic-level override, so that the broker's default applies; can be repeated.
    #[arg(long, value_name = "KEY", group = "change")]
    delete_config: Vec<String>,

    /// Do not ask for confirmation after a warning.
    #[arg(long, short = 'y')]
    yes: bool,
}

/// Delete topics and all their records.
#[derive(Args)]
pub(super) struct DeleteTopicsArgs {
    #[command(flatten)]
    topics: TopicListArgs,

    /// Do not ask for confirmation.
    #[arg(long, short = 'y')]
    yes: bool,
}

/// Delete the oldest records of topics, up to an offset or a time.
///
/// Shows the new start offset of each partition, and asks for confirmation. Requires the Delete permission on the
/// topics. To delete records by key, use `ottla erase`.
#[derive(Args)]
pub(super) struct DeleteRecordsArgs {
    #[command(flatten)]
    topics: TopicListArgs,

    /// Delete the records before this position: an offset, a time such as -2d or 2026-02-05, or end for all records.
    #[arg(long, value_name = "POSITION", allow_hyphen_values = true, value_parser = position_text)]
    before: String,

    /// Delete records only from these partitions.
    #[arg(long, short, value_name = "N,...", value_delimiter = ',')]
    partition: Vec<i32>,

    /// Show the change without applying it.
    #[arg(long, conflicts_with = "yes")]
    dry_run: bool,

    /// Do not ask for confirmation.
    #[arg(long, short = 'y')]
    yes: bool,
}

/// The cluster in which topics are changed, and the output format for reporting the changes.
pub(super) struct TopicChange<'a> {
    pub client: &'a KafkaClient,
    /// The cluster's description, for the confirmation prompt.
    pub cluster: String,
    pub json: bool,
}

impl TopicChange<'_> {
    pub(super) async fn create(&self, args: &CreateTopicsArgs) -> Result<(), String> {
        let plans = Vec::from_iter(args.topics.names().into_iter().map(|name| TopicPlan {
            name: name.to_owned(),
            partitions: args.partitions,
            replicas: args.replication_factor,
            settings: args.settings.clone(),
            assignment: Vec::new(),
        }));
        self.confirm_creation(&plans, args.yes).await?;
        for plan in &plans {
            let name = &plan.name;
            let (sentence, is_created) = match self.client.create_topic(plan).await {
                Ok(()) => (format!("Created topic {name}."), true),
                Err(error) if error.code() != ErrorCode::TopicAlreadyExists => {
                    return Err(failure("create", name, error));
                }
                Err(_) if args.if_not_exists => (format!("Topic {name} already exists."), false),
                Err(_) => return Err(format!("topic {name} already exists; to ignore this, use --if-not-exists")),
            };
            self.report(&sentence, &json!({"topic": name, "created": is_created}));
        }
        Ok(())
    }

    async fn confirm_creation(&self, plans: &[TopicPlan], yes: bool) -> Result<(), String> {
        let planned = Vec::from_iter(plans.iter().cloned().map(PlannedChange::CreateTopic));
        let warnings = preview(self.client, &planned).await;
        if warnings.is_empty() {
            return Ok(());
        }
        // Validate first, so that the user is not asked to confirm a topic that the broker would reject.
        for plan in plans {
            match self.client.propose_topic(plan, true).await {
                Err(error) if error.code() != ErrorCode::TopicAlreadyExists => {
                    return Err(failure("create", &plan.name, error));
                }
                _ => {}
            }
        }
        confirm_warnings(&warnings, yes)
    }

    pub(super) async fn alter(&self, args: &AlterTopicsArgs) -> Result<(), String> {
        let set =
            args.settings.iter().map(|(key, value)| ConfigChange { name: key.clone(), value: Some(value.clone()) });
        let deleted = args.delete_config.iter().map(|key| ConfigChange { name: key.clone(), value: None });
        let changes = Vec::from_iter(set.chain(deleted));
        let topics = find_all(self.client, &args.topics).await?;
        let mut planned = Vec::new();
        for topic in &topics {
            self.validate(topic, args, &changes).await?;
            planned.push(PlannedChange::AlterConfigs(ConfigResource::Topic(topic.name.clone()), changes.clone()));
            if let Some(total) = args.partitions.filter(|total| *total as usize > topic.partitions.len()) {
                planned.push(PlannedChange::AddPartitions { topic: topic.name.clone(), total });
            }
        }
        confirm_warnings(&preview(self.client, &planned).await, args.yes)?;
        for TopicDescription { name, partitions, .. } in &topics {
            let total = args.partitions.unwrap_or(partitions.len() as i32);
            if total as usize > partitions.len() {
                let growth = [NewPartitions { topic: name.clone(), total, assignment: None }];
                self.client.create_partitions(&growth).await.map_err(|error| failure("alter", name, error))?;
                warn(&format!(
                    "keys of topic {name} may now map to different partitions; existing records do not move"
                ));
            }
            if !changes.is_empty() {
                let resource = ConfigResource::Topic(name.clone());
                self.client.alter_configs(&resource, &changes, false).await.map_err(|it| failure("alter", name, it))?;
            }
            let keys = Vec::from_iter(changes.iter().map(|change| &change.name));
            self.report(&format!("Altered topic {name}."), &json!({"topic": name, "partitions": total, "keys": keys}));
        }
        Ok(())
    }

    /// Checks everything that can fail before any partition is added, because partitions cannot be removed.
    async fn validate(
        &self,
        topic: &TopicDescription,
        args: &AlterTopicsArgs,
        changes: &[ConfigChange],
    ) -> Result<(), String> {
        let name = &topic.name;
        let resource = ConfigResource::Topic(topic.name.clone());
        if let Some(total) = args.partitions.filter(|total| (*total as usize) < topic.partitions.len()) {
            let has = counted(topic.partitions.len(), "partition");
            return Err(format!("--partitions {total}: topic {name} has {has}, and partitions cannot be removed"));
        }
        if !args.delete_config.is_empty() {
            let known = configs_of(self.client, &resource).await?;
            if let Some(key) = args.delete_config.iter().find(|key| !known.iter().any(|it| it.effective.name == **key))
            {
                return Err(format!("unknown setting {key} for topic {name}"));
            }
        }
        if !changes.is_empty() {
            self.client.alter_configs(&resource, changes, true).await.map_err(|error| failure("alter", name, error))?;
        }
        Ok(())
    }

    pub(super) async fn set_delivery_paused(&self, names: &TopicListArgs, is_paused: bool) -> Result<(), String> {
        let topics = find_all(self.client, names).await?;
        for TopicDescription { name, .. } in &topics {
            let settings = configs_of(self.client, &ConfigResource::Topic(name.clone())).await?;
            let target = settings.into_iter().find(|it| it.effective.name == DELAY_TARGET);
            if target.and_then(|it| it.effective.value).is_none_or(|target| target.trim().is_empty()) {
                return Err(format!("topic {name} is not a delay topic, because it has no {DELAY_TARGET}"));
            }
        }
        for TopicDescription { name, .. } in &topics {
            if !set_paused(self.client, name, is_paused).await.map_err(|error| failure("alter", name, error))? {
                warn(&format!("not all leaders of {name} have confirmed the change yet; see `ottla topics describe`"));
            }
            let sentence = format!("{} the delivery from {name}.", if is_paused { "Paused" } else { "Resumed" });
            self.report(&sentence, &json!({"topic": name, "paused": is_paused}));
        }
        Ok(())
    }

    pub(super) async fn delete(&self, args: &DeleteTopicsArgs) -> Result<(), String> {
        let topics = find_all(self.client, &args.topics).await?;
        let listed = topics.iter().map(|it| format!("{} ({})", it.name, counted(it.partitions.len(), "partition")));
        let listed = Vec::from_iter(listed).join(", ");
        let cluster = &self.cluster;
        let (noun, whose) = if topics.len() == 1 { ("topic", "its") } else { ("topics", "their") };
        let planned = Vec::from_iter(topics.iter().map(|topic| PlannedChange::DeleteTopic(topic.name.clone())));
        print_warnings(&preview(self.client, &planned).await);
        confirm(&format!("Delete {noun} {listed} and all {whose} records from {cluster}?"), args.yes)?;
        for TopicDescription { name, .. } in &topics {
            let deleted = self.client.delete_topics(std::slice::from_ref(name)).await;
            deleted.map_err(|error| failure("delete", name, error))?;
            self.report(&format!("Deleted topic {name}."), &json!({"topic": name, "deleted": true}));
        }
        Ok(())
    }

    pub(super) async fn delete_records(&self, args: &DeleteRecordsArgs) -> Result<(), String> {
        let topics = find_all(self.client, &args.topics).await?;
        let before = LogPosition::parse(&args.before, self.client.env().wall_ms())?;
        for topic in &topics {
            self.check_deletable(topic, &args.partition, before).await?;
        }
        let plan = RangePlan {
            topics: TopicSubscription::Listed(topics.into_iter().map(|it| it.name).collect()),
            partitions: args.partition.clone(),
            from: RangeStart::At(LogPosition::Start),
            until: Some(before),
            visible: IsolationLevel::Everything,
        };
        let ranges = plan.stored_ranges(self.client).await?;
        let offsets = counted(ranges.values().map(|range| i128::from(range.end - range.start)).sum::<i128>(), "offset");
        let amount = format!("{offsets} in {}", counted(ranges.len(), "partition"));
        if !self.json && !ranges.is_empty() {
            let rows = ranges.iter().map(|(name, range)| {
                vec![name.topic.clone(), name.partition.to_string(), range.start.to_string(), range.end.to_string()]
            });
            print_table(&["TOPIC", "PARTITION", "START", "NEW START"], rows);
        }
        let sentence = if ranges.is_empty() {
            format!("There are no records before {}, so nothing was deleted.", args.before)
        } else if args.dry_run {
            "This was a dry run: nothing was deleted.".to_owned()
        } else {
            confirm(&format!("Permanently delete the records at {amount} from {}?", self.cluster), args.yes)?;
            let starts = BTreeMap::from_iter(ranges.iter().map(|(name, range)| (name.clone(), range.end)));
            let mut failures = self.client.delete_records_before(&starts).await;
            let failed = failures.len();
            let all = counted(ranges.len(), "partition");
            if let Some((_, error)) = failures.pop() {
                let hint = if error.code() == ErrorCode::PolicyViolation {
                    ". The topic must have no deletion protection (see `ottla policies`), and its cleanup.policy must \
                     include delete"
                } else {
                    ""
                };
                return Err(format!("cannot delete records from {failed} of {all}: {}{hint}", String::from(error)));
            }
            format!("Deleted the records at {amount}.")
        };
        let partitions = ranges.iter().map(|(name, range)| {
            json!({"topic": name.topic, "partition": name.partition, "start": range.start, "new_start": range.end})
        });
        self.report(&sentence, &json!({"applied": !args.dry_run, "partitions": Vec::from_iter(partitions)}));
        Ok(())
    }

    /// Rejects an offset beyond the log end, which is more likely a timestamp than a request to delete everything.
    async fn check_deletable(
        &self,
        topic: &TopicDescription,
        chosen: &[i32],
        before: LogPosition,
    ) -> Result<(), String> {
        // Without DescribeConfigs, the broker still enforces the policy.
        let settings = configs_of(self.client, &ConfigResource::Topic(topic.name.clone())).await.unwrap_or_default();
        let policy = settings.iter().find(|it| it.effective.name == "cleanup.policy");
        if policy.and_then(|it| it.effective.value.as_deref()).is_some_and(|policy| !policy.contains("delete")) {
            return Err(format!("cannot delete records from topic {}: cleanup.policy must include delete", topic.name));
        }
        let LogPosition::Offset(offset) = before else { return Ok(()) };
        let indexes = topic.partitions.iter().map(|it| it.index).filter(|it| chosen.is_empty() || chosen.contains(it));
        let names = Vec::from_iter(indexes.map(|index| PartitionName::new(&topic.name, index)));
        match log_ends(self.client, &names).await?.into_iter().find(|(_, end)| *end < offset) {
            None => Ok(()),
            Some((PartitionName { topic, partition }, end)) => Err(format!(
                "--before {offset}: partition {topic}-{partition} ends at offset {end}, so nothing was deleted. Use \
                 --partition to select partitions, or `--before end` to delete all records. If you meant a Unix time \
                 in milliseconds, use `--before @{offset}`"
            )),
        }
    }

    fn report(&self, sentence: &str, value: &Value) {
        if self.json { print_json(value) } else { print_line(printable(sentence)) }
    }
}

/// Validates a position and returns its text. It is parsed later, because its meaning depends on the current time.
fn position_text(text: &str) -> Result<String, String> {
    Ok(LogPosition::parse(text, 0).map(|_| text.to_owned())?)
}

fn failure(verb: &str, topic: &str, error: ClientError) -> String {
    let cause = match error {
        ClientError::Refused { refusal, .. } if refusal.message.is_empty() => refusal.code.to_string(),
        ClientError::Refused { refusal, .. } => format!("{} ({})", refusal.message.trim_end_matches('.'), refusal.code),
        other => other.into(),
    };
    format!("cannot {verb} topic {topic}: {cause}")
}
