//! Compares the topics of a seed with those of a cluster, and creates, changes and deletes topics.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use kafka_protocol::messages::list_partition_reassignments_response::OngoingPartitionReassignment;

use super::batches::{BatchedRequests, PendingSettings, fail_with};
use super::change::{Action, PlanSummary};
use super::files::{Seed, SeedTopic};
use super::record_rules::RECORD_SETTINGS;
use super::settings::{ENCRYPT, PARTITIONS, REPLICATION_FACTOR, SettingsFile, assignment, is_enabled};
use super::target::{ApplyError, ApplyMode, ApplyTarget, ManagedKind};
use crate::migrate::extents;
use crate::policies::ClusterPolicies;
use crate::retention_settings::RETENTION_MS;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{JOB_ARCHIVE_TOPIC, Offset, internal_topics};
use ottla_base::phrases::{counted, grouped};
use ottla_client::migration::{denied_topics, stored_topics};
use ottla_client::{
    ConfigDescription, ConfigResource, ConfigSource, KafkaClient, PartitionName, Refusal, TopicDescription, TopicPlan,
};
use ottla_config::queues::{DELAY_PAUSED, DELAY_TARGET};

const TOPICS_PER_REQUEST: usize = 500;
/// The longest chain of delay topics that a cluster accepts.
pub(super) const DELAY_CHAIN_MAX: usize = 16;

/// The requests that make the topics match their files.
#[derive(Default)]
pub(super) struct TopicSteps {
    /// The topics of the seed that exist.
    pub live: BTreeMap<String, ExistingTopic>,
    /// The topics to create, each after its delay target.
    pub create: Vec<TopicPlan>,
    /// The topics to add partitions to, each with its new partition count.
    pub grow: Vec<(String, i32)>,
    pub alter: Vec<PendingSettings>,
    pub delete: Vec<String>,
}

/// A topic in the cluster.
pub(super) struct ExistingTopic {
    pub partitions: i32,
    pub replicas: usize,
    /// The topic's own settings, and the inherited ones that were requested.
    pub settings: Vec<ConfigDescription>,
}

impl TopicSteps {
    pub(super) async fn compare(
        seed: &Seed,
        target: &ApplyTarget<'_>,
        summary: &mut PlanSummary,
    ) -> Result<TopicSteps, ApplyError> {
        let names = Vec::from_iter(seed.topics.keys().map(String::as_str));
        let is_needed = |topic: &str, key: &str| {
            key == RETENTION_MS
                || RECORD_SETTINGS.contains(&key)
                || seed.topics.get(topic).is_some_and(|topic| topic.settings.values.contains_key(key))
        };
        let mut steps = TopicSteps { live: read_topics(target, &names, is_needed).await?, ..TopicSteps::default() };
        for (name, topic) in &seed.topics {
            let is_internal = internal_topics::is_internal(name) || [JOB_ARCHIVE_TOPIC, "_schemas"].contains(&&**name);
            match steps.live.contains_key(name) {
                true if target.options.is_dev() => {}
                _ if is_internal && !target.options.is_dev() => {
                    summary
                        .errors
                        .push(topic.settings.blame("", "this is an internal topic, which the cluster manages"));
                }
                true => steps.update(name, topic, target, summary),
                false => steps.add(name, topic, summary),
            }
        }
        steps.create.sort_by_cached_key(|plan| delay_depth(seed, &plan.name));
        if target.options.is_dev() && steps.create.iter().any(|plan| plan.replicas > Some(1)) {
            // Files for production also work on a smaller development cluster.
            let nodes = target.client.describe_cluster().await?.brokers.len() as i16;
            let mut larger = steps.create.iter_mut().filter(|plan| plan.replicas > Some(nodes)).peekable();
            if larger.peek().is_some() {
                summary.warnings.push(format!("{REPLICATION_FACTOR} is limited to {nodes}, the number of nodes"));
            }
            larger.for_each(|plan| plan.replicas = Some(nodes));
        }
        if !seed.topics.is_empty() && target.options.mode == ApplyMode::Command {
            steps.add_extra(seed, target, summary).await?;
        }
        Ok(steps)
    }

    /// Makes every change but the deletions. Returns the topics that another client has created in the meantime.
    pub(super) async fn execute(
        &self,
        seed: &Seed,
        batches: &BatchedRequests<'_>,
    ) -> Result<BTreeSet<String>, ApplyError> {
        // A delay topic is compared with its target, which therefore comes first.
        let rejected = batches.add_partitions(&self.grow).await?;
        fail_with(rejected.iter().map(|it| rejection(seed, "add partitions to topic", it)))?;
        let rejected = batches.create_topics(&self.create).await?;
        if let ApplyMode::Startup { created } = batches.target.options.mode {
            let failed = BTreeSet::from_iter(rejected.iter().map(|refusal| &refusal.subject));
            let names = self.create.iter().map(|plan| &plan.name);
            created.borrow_mut().extend(names.filter(|name| !failed.contains(name)).cloned());
        }
        let (existing, rejected): (Vec<_>, Vec<_>) =
            rejected.into_iter().partition(|it| it.code == ErrorCode::TopicAlreadyExists);
        fail_with(rejected.iter().map(|it| rejection(seed, "create topic", it)))?;
        let rejected = batches.alter_settings(&self.alter).await?;
        fail_with(rejected.iter().map(|it| rejection(seed, "change topic", it)))?;
        Ok(existing.into_iter().map(|refusal| refusal.subject).collect())
    }

    pub(super) async fn execute_deletions(&self, client: &KafkaClient) -> Result<(), ApplyError> {
        for topics in self.delete.chunks(TOPICS_PER_REQUEST) {
            let deleted = client.delete_topics(topics).await;
            deleted.map_err(|error| format!("cannot delete topic {}", String::from(error)))?;
        }
        Ok(())
    }

    fn add(&mut self, name: &str, topic: &SeedTopic, summary: &mut PlanSummary) {
        let SeedTopic { partitions, replicas, settings, .. } = topic;
        let mut details = Vec::from_iter(partitions.map(|count| format!("{PARTITIONS}={count}")));
        details.extend(replicas.map(|count| format!("{REPLICATION_FACTOR}={count}")));
        details.extend(settings.values.iter().map(|(key, value)| assignment(key, value)));
        summary.add(Action::Create, "topic", name, details);
        self.create.push(TopicPlan {
            name: name.to_owned(),
            partitions: *partitions,
            replicas: *replicas,
            assignment: Vec::new(),
            settings: settings.values.clone().into_iter().collect(),
        });
    }

    fn update(&mut self, name: &str, topic: &SeedTopic, target: &ApplyTarget<'_>, summary: &mut PlanSummary) {
        let ExistingTopic { partitions, replicas, settings } = &self.live[name];
        let mut details = Vec::new();
        match topic.partitions {
            Some(count) if count < *partitions => {
                let why = format!("topic {name} has {partitions} partitions, which cannot be reduced to {count}");
                summary.conflicts.push(topic.settings.blame(PARTITIONS, &why));
            }
            Some(count) if count > *partitions => {
                details.push(format!("{PARTITIONS}: {partitions} -> {count}"));
                self.grow.push((name.to_owned(), count));
            }
            _ => {}
        }
        if let Some(count) = topic.replicas.filter(|count| *count as usize != *replicas) {
            let why = format!(
                "topic {name} has replication factor {replicas}, not {count}. Correct the file, or reassign the \
                 partitions with `ottla balance --replication-factor` or kafka-reassign-partitions.sh"
            );
            summary.conflicts.push(topic.settings.blame(REPLICATION_FACTOR, &why));
        }
        add_warnings(name, &topic.settings, settings, summary);
        let resource = ConfigResource::Topic(name.to_owned());
        let prunes = target.options.prunes(ManagedKind::Settings);
        let is_kept = |it: &ConfigDescription| match (it.effective.name.as_str(), it.effective.value.as_deref()) {
            // Loading the records may have set this value.
            (RETENTION_MS, Some("-1")) => topic.records.is_some() || topic.skips_records,
            // The controller copies this from the brokers, and only an explicit value may end the encryption.
            (ENCRYPT, Some("true")) => true,
            _ => false,
        };
        let diff = topic.settings.diff(&resource, settings, prunes, is_kept, summary);
        details.extend(diff.details);
        if !details.is_empty() {
            summary.add(Action::Update, "topic", name, details);
        }
        if !diff.extra.is_empty() {
            summary.add_extra(prunes, "topic settings", name, diff.extra);
        }
        if !diff.changes.is_empty() {
            self.alter.push((resource, diff.changes));
        }
    }

    /// Adds the topics without a file.
    async fn add_extra(
        &mut self,
        seed: &Seed,
        target: &ApplyTarget<'_>,
        summary: &mut PlanSummary,
    ) -> Result<(), ApplyError> {
        let prunes = target.options.prunes(ManagedKind::Topics);
        let mut topics = target.client.describe_topics(None, false).await?;
        if prunes {
            check_listing(target, topics.iter().map(|topic| topic.name.as_str()).collect()).await?;
        }
        topics.retain(|topic| !seed.topics.contains_key(&topic.name) && !target.options.excludes(&topic.name));
        if prunes && let Ok(settings) = ClusterPolicies::read(&target.client).await {
            topics.retain(|topic| !settings.is_registry(&topic.name));
        }
        for topic in topics {
            if summary.add_extra(prunes, "topic", &topic.name, Vec::new()) {
                self.delete.push(topic.name);
            }
        }
        Ok(())
    }
}

/// Warns if the file ends the encryption of a topic, or does not show that its delivery is paused.
fn add_warnings(name: &str, file: &SettingsFile, live: &[ConfigDescription], summary: &mut PlanSummary) {
    if is_enabled(live, ENCRYPT) && file.value(ENCRYPT).is_some_and(|value| value.eq_ignore_ascii_case("false")) {
        let why = format!("{ENCRYPT}=false turns off encryption for topic {name}: new records are stored unencrypted");
        summary.warnings.push(file.blame(ENCRYPT, &why));
    }
    if is_enabled(live, DELAY_PAUSED) && file.value(DELAY_PAUSED).is_none() {
        summary.warnings.push(format!(
            "the delivery from topic {name} is paused, and stays paused. To resume it, run `ottla topics \
             resume-delivery {name}`"
        ));
    }
}

/// Those of the named topics that exist. `is_needed` selects inherited settings by topic and key. Fails if the client
/// may not describe a topic or its settings.
pub(super) async fn read_topics(
    target: &ApplyTarget<'_>,
    names: &[&str],
    is_needed: impl Fn(&str, &str) -> bool,
) -> Result<BTreeMap<String, ExistingTopic>, ApplyError> {
    let mut live = BTreeMap::new();
    if names.is_empty() {
        return Ok(live);
    }
    // The client may lack the permission to list reassignments.
    let moves = target.client.reassignments().await.unwrap_or_default();
    for (index, chunk) in names.chunks(TOPICS_PER_REQUEST).enumerate() {
        let done = grouped((index * TOPICS_PER_REQUEST) as u64);
        (target.progress)(&format!("reading topics: {done} of {}", grouped(names.len() as u64)));
        let topics = target.client.describe_topics(Some(chunk), false).await;
        let topics = topics.map_err(|error| format!("cannot describe topic {}", String::from(error)))?;
        let resources = Vec::from_iter(topics.iter().map(|topic| ConfigResource::Topic(topic.name.clone())));
        for (topic, settings) in topics.into_iter().zip(target.client.describe_many_configs(&resources).await?) {
            let mut settings = settings.map_err(|refusal| format!("cannot read the settings of topic {refusal}"))?;
            settings
                .retain(|it| it.effective.source == ConfigSource::Topic || is_needed(&topic.name, &it.effective.name));
            settings.shrink_to_fit();
            let partitions = topic.partitions.len() as i32;
            let replicas = final_replication_factor(&topic, moves.get(&topic.name).map_or(&[], Vec::as_slice));
            live.insert(topic.name, ExistingTopic { partitions, replicas, settings });
        }
    }
    Ok(live)
}

/// The replication factor of a topic once its reassignments complete. Until then, its partitions have more replicas.
fn final_replication_factor(topic: &TopicDescription, moves: &[OngoingPartitionReassignment]) -> usize {
    let leaving = BTreeMap::from_iter(moves.iter().map(|it| (it.partition_index, &it.removing_replicas)));
    let factors = topic.partitions.iter().map(|partition| {
        let leaving = leaving.get(&partition.index).map_or(&[][..], |ids| ids.as_slice());
        partition.replicas.iter().filter(|id| leaving.iter().all(|it| it.0 != id.0)).count()
    });
    factors.min().unwrap_or(0)
}

/// Fails unless `listed` has every topic that is not excluded. A listing omits what the client may not describe.
pub(super) async fn check_listing(target: &ApplyTarget<'_>, listed: BTreeSet<&str>) -> Result<(), ApplyError> {
    let stored = stored_topics(&target.client).await.map_err(|error| {
        format!(
            "cannot verify that all topics are listed, which requires Describe on the cluster: {}",
            String::from(error)
        )
    })?;
    let unlisted = stored.iter().map(String::as_str).filter(|it| !listed.contains(it) && !target.options.excludes(it));
    match &denied_topics(&target.client, &Vec::from_iter(unlisted)).await?[..] {
        [] => Ok(()),
        denied => Err(ApplyError::from(format!(
            "the list of topics is incomplete: you are not authorized to describe {}, such as {}. Use a principal with \
             Describe on all topics, or omit them with --exclude",
            counted(denied.len(), "topic"),
            denied[0]
        ))),
    }
}

/// For each topic with this many partitions, the sums of their start and end offsets, if all are known.
pub(super) async fn offset_sums(
    client: &KafkaClient,
    topics: &[(&str, i32)],
) -> BTreeMap<String, Result<Range<Offset>, String>> {
    let names = topics.iter().flat_map(|(topic, count)| (0..*count).map(|index| PartitionName::new(topic, index)));
    let mut sums: BTreeMap<String, Result<Range<Offset>, String>> =
        topics.iter().map(|(topic, _)| ((*topic).to_owned(), Ok(0..0))).collect();
    for (name, extent) in extents(client, &Vec::from_iter(names)).await {
        if let Some(sum) = sums.get_mut(&name.topic) {
            *sum = sum.clone().and_then(|sum| extent.map(|it| sum.start + it.start..sum.end + it.end));
        }
    }
    sums
}

pub(super) fn rejection(seed: &Seed, operation: &str, refusal: &Refusal) -> String {
    match seed.topics.get(&refusal.subject) {
        Some(topic) => topic.settings.rejection(operation, refusal),
        None => format!("cannot {operation} {refusal}"),
    }
}

/// The number of the seed's delay topics that a record passes through, starting at this topic. `None` if they form a
/// cycle.
pub(super) fn delay_depth(seed: &Seed, topic: &str) -> Option<usize> {
    let next = |name: &&str| seed.topics.get(*name)?.settings.value(DELAY_TARGET);
    let depth = std::iter::successors(Some(topic), next).skip(1).take(DELAY_CHAIN_MAX + 1).count();
    (depth <= DELAY_CHAIN_MAX).then_some(depth)
}
