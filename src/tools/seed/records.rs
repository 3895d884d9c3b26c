//! Checks the record files of a seed, and produces their records.
//!
//! Invariant: records go only into a topic that has never had one, so a second run stores no record twice.

use std::collections::BTreeSet;
use std::fs::File;
use std::sync::Arc;
use std::time::Duration;

use super::change::{Action, PlanSummary};
use super::files::{Seed, SeedRecords, SeedTopic};
use super::journal::ApplyJournal;
use super::record_rules::{RecordRules, read_broker_settings};
use super::schemas::{parse, schema_type};
use super::settings::effective_value;
use super::target::{ApplyError, ApplyMode, ApplyTarget};
use super::topics::{TopicSteps, offset_sums};
use crate::records::preflight::{InputRequirements, RecordCheck, scan_lines};
use crate::records::{
    InputChecks, KeyOrValue, LineContent, LineFormat, LinePipeline, LineRules, LoadedSchema, PartSchema, RecordEncoder,
    StopRequest, TopicProducer, produce_lines,
};
use crate::retention_settings::{CLEANUP_POLICY, RETENTION_MS, has_policy};
use ottla_base::phrases::{counted, grouped};
use ottla_client::KafkaClient;
use ottla_records::Codec;
use ottla_schemas::{JsonStyle, Strictness};

const POLL_INTERVAL: Duration = Duration::from_millis(5);
const METADATA_TIMEOUT: Duration = Duration::from_secs(30);

/// The topics whose records are to be produced.
pub(super) struct RecordSteps(Vec<String>);

/// The record file of one topic.
struct RecordFile<'a> {
    name: &'a str,
    topic: &'a SeedTopic,
    records: &'a SeedRecords,
}

impl RecordSteps {
    /// Plans which record files to load. May add a retention setting to the topics that `topics` creates.
    /// `unregistered` are the subjects that will change.
    pub(super) async fn plan(
        seed: &Seed,
        topics: &mut TopicSteps,
        unregistered: &BTreeSet<String>,
        target: &ApplyTarget<'_>,
        summary: &mut PlanSummary,
    ) -> Result<RecordSteps, ApplyError> {
        let existing = files(seed).filter_map(|file| Some((file.name, topics.live.get(file.name)?.partitions)));
        let sums = offset_sums(&target.client, &Vec::from_iter(existing)).await;
        let mut steps = Vec::new();
        let mut broker = None;
        for file in files(seed) {
            (target.progress)(&format!("checking the records of topic {}", file.name));
            let written = sums.get(file.name).cloned().transpose().map_err(|why| file.blame(&why))?.map(|sum| sum.end);
            let is_foreign =
                matches!(target.options.mode, ApplyMode::Startup { created } if !created.borrow().contains(file.name));
            if written.is_some_and(|written| written > 0 || is_foreign) {
                file.check_complete(written.unwrap_or_default(), target, summary).await;
                continue;
            }
            let encoder = file.encoder(seed, unregistered, target).await?;
            if let Err(why) = &target.schemas.0 {
                summary.warnings.push(file.blame(&format!("the records are not serialized with a schema: {why}")));
            }
            if broker.is_none() {
                broker = read_broker_settings(&target.client).await;
            }
            if broker.is_none() && !topics.live.contains_key(file.name) {
                let why = "the records are not checked against the broker's defaults, which could not be read";
                summary.warnings.push(file.blame(why));
            }
            let defaults = broker.as_deref().unwrap_or_default();
            let rules = Box::pin(RecordRules::read(file.name, seed, topics, defaults, target)).await;
            let checked = match Box::pin(file.survey(encoder, Some(&|record| rules.check(record)))).await {
                Ok(survey) => file.check(&survey, topics, target, summary).await.map(|()| survey.records),
                // A schema has no ID until it is registered.
                Err(why) => Err(why.replacen("match schema 0:", "match its schema file:", 1)),
            };
            match checked {
                Ok(0) => {}
                Ok(count) => {
                    summary.add(Action::Create, "records", file.name, vec![counted(count, "record")]);
                    steps.push(file.name.to_owned());
                }
                Err(why) => summary.errors.push(file.blame(&why)),
            }
        }
        Ok(RecordSteps(steps))
    }

    /// The topics in `foreign` already existed when they were to be created. Another broker may load their records.
    pub(super) async fn execute(
        &self,
        seed: &Seed,
        foreign: &BTreeSet<String>,
        target: &ApplyTarget<'_>,
    ) -> Result<(), ApplyError> {
        let journal =
            if let ApplyMode::Dev { journal } = target.options.mode { Some(ApplyJournal(journal)) } else { None };
        for file in files(seed).filter(|file| self.0.binary_search_by_key(&file.name, String::as_str).is_ok()) {
            match target.options.mode {
                _ if !foreign.contains(file.name) => {}
                ApplyMode::Startup { .. } => continue,
                _ => return Err(file.blame("not loaded, because another client may have created the topic").into()),
            }
            (target.progress)(&format!("loading the records of topic {}", file.name));
            await_topic_listing(&target.client, file.name, true).await?;
            journal.iter().try_for_each(|journal| journal.write(file.name))?;
            file.produce(seed, target).await?;
            journal.iter().try_for_each(ApplyJournal::clear)?;
        }
        Ok(())
    }
}

impl RecordFile<'_> {
    async fn survey(
        &self,
        encoder: Option<RecordEncoder>,
        check: Option<RecordCheck<'_>>,
    ) -> Result<InputRequirements, String> {
        let input = File::open(&self.records.file).map_err(|why| why.to_string())?;
        scan_lines(&self.format(), encoder, check, input).await
    }

    /// Warns if an earlier run was interrupted.
    async fn check_complete(&self, written: i64, target: &ApplyTarget<'_>, summary: &mut PlanSummary) {
        if !target.options.is_dev()
            && let Ok(InputRequirements { records, .. }) = self.survey(None, None).await
            && records > written.unsigned_abs()
        {
            let remedy = if written == 0 { "run `ottla apply`" } else { "delete the topic first" };
            summary.warnings.push(self.blame(&format!(
                "this file has {}, but topic {} has received only {}. To load the file, {remedy}",
                counted(records, "record"),
                self.name,
                grouped(written)
            )));
        }
    }

    /// Checks the partitions of the records, and keeps retention from deleting records with a timestamp.
    async fn check(
        &self,
        survey: &InputRequirements,
        topics: &mut TopicSteps,
        target: &ApplyTarget<'_>,
        summary: &mut PlanSummary,
    ) -> Result<(), String> {
        let live = topics.live.get(self.name);
        let setting = |key| self.topic.settings.value(key).or_else(|| effective_value(&live?.settings, key));
        let policy = setting(CLEANUP_POLICY).unwrap_or("delete");
        let plan = topics.create.iter_mut().find(|plan| plan.name == self.name);
        if let Some((partition, line)) = survey.highest_partition.filter(|(partition, _)| *partition > 0) {
            let mut count = self.topic.partitions.or(live.map(|live| live.partitions));
            if let Some(plan) = plan.as_deref().filter(|_| count.is_none()) {
                count = target.client.propose_topic(plan, true).await.ok().flatten().map(|size| size.partitions);
            }
            if let Some(count) = count.filter(|count| partition >= *count) {
                let has = counted(count, "partition");
                return Err(format!("line {line}: partition {partition} does not exist: the topic has {has}"));
            }
        }
        let Some((oldest_ms, line)) = survey.oldest.filter(|_| has_policy(policy, "delete")) else { return Ok(()) };
        let age_ms = target.client.env().wall_ms().saturating_sub(oldest_ms);
        match (setting(RETENTION_MS), plan) {
            (None, Some(plan)) => {
                plan.settings.push((RETENTION_MS.to_owned(), "-1".to_owned()));
                let change = summary.changes.iter_mut().find(|it| it.kind == "topic" && it.name == self.name);
                let detail = format!("{RETENTION_MS}=-1, because its records have timestamps");
                change.into_iter().for_each(|change| change.details.push(detail.clone()));
            }
            (Some(retention), _) if retention.parse().is_ok_and(|ms: i64| (0..age_ms).contains(&ms)) => {
                summary.warnings.push(self.blame(&format!(
                    "line {line}: the timestamp is older than {RETENTION_MS}={retention}, so the record will be \
                     deleted. To keep it, set {RETENTION_MS}=-1 in {}.properties",
                    self.name
                )));
            }
            _ => {}
        }
        Ok(())
    }

    async fn produce(&self, seed: &Seed, target: &ApplyTarget<'_>) -> Result<(), ApplyError> {
        let encoder = self.encoder(seed, &BTreeSet::new(), target).await?;
        let handling = LinePipeline { format: self.format(), encoder, checks: Some(InputChecks::new(target.warn)) };
        let input = Box::new(File::open(&self.records.file).map_err(|why| self.blame(&why.to_string()))?);
        let opened = Box::pin(TopicProducer::open(&target.client, self.name, Codec::None)).await;
        let mut producer = opened.map_err(|why| self.blame(&why.0))?;
        let stop = StopRequest::default();
        let produced = Box::pin(produce_lines(target.client.env(), &mut producer, handling, input, &stop)).await;
        produced.map_err(|why| {
            let mut message = self.blame(&why.0);
            // `ottla dev` deletes the topic itself.
            let is_partial_load = producer.stored() > 0 && !target.options.is_dev();
            if is_partial_load {
                message += &format!(
                    "\nTopic {} is partially loaded, and no later run completes it. Delete the topic, and then apply \
                     the files again.",
                    self.name
                );
            }
            ApplyError { message, is_partial_load }
        })
    }

    /// The schemas of the `unregistered` subjects are read from their files. `None` if the topic has no subject.
    async fn encoder(
        &self,
        seed: &Seed,
        unregistered: &BTreeSet<String>,
        target: &ApplyTarget<'_>,
    ) -> Result<Option<RecordEncoder>, String> {
        let mut encoder = RecordEncoder::new(target.schemas.clone(), self.name, JsonStyle::Readable);
        for part in KeyOrValue::BOTH.into_iter().filter(|part| self.records.is_json || *part == KeyOrValue::Value) {
            let subject = part.subject(self.name);
            let schema = match seed.schemas.iter().find(|it| it.subject == subject && unregistered.contains(&subject)) {
                Some(file) => {
                    let parsed = parse(seed, file, Strictness::Stored)?;
                    Some(Arc::new(
                        LoadedSchema::unregistered(schema_type(file), parsed).map_err(|why| self.blame(&why.0))?,
                    ))
                }
                None if target.schemas.0.is_err() => None,
                None => target
                    .schemas
                    .load_by_subject(&subject, None)
                    .await
                    .map_err(|why| self.blame(&String::from(why)))?,
            };
            encoder.parts[part as usize] = schema.map(|schema| PartSchema { schema, message: None, is_chosen: true });
        }
        Ok(encoder.parts.iter().any(Option::is_some).then_some(encoder))
    }

    fn format(&self) -> LineFormat {
        let meaning =
            if self.records.is_json { LineContent::Json { keeps_partition: true } } else { LineContent::Value(None) };
        LineFormat { rules: LineRules::Saved, meaning, partition: None, headers: Vec::new(), delay: None }
    }

    fn blame(&self, why: &str) -> String {
        format!("{}: {why}", self.records.file.display())
    }
}

/// Waits until the metadata shows a topic as present or absent. A broker learns of a new or deleted topic shortly after
/// the controller has responded.
pub(super) async fn await_topic_listing(client: &KafkaClient, topic: &str, is_listed: bool) -> Result<(), String> {
    let waiting = async {
        while client.topic(topic).await?.is_some() != is_listed {
            client.env().sleep(POLL_INTERVAL).await;
        }
        Ok(())
    };
    let late = || Err(format!("timed out waiting for the metadata of topic {topic}"));
    client.env().timeout(METADATA_TIMEOUT, waiting).await.unwrap_or_else(late)
}

/// The record files of a seed, sorted by topic.
fn files(seed: &Seed) -> impl Iterator<Item = RecordFile<'_>> {
    seed.topics.iter().filter_map(|(name, topic)| Some(RecordFile { name, topic, records: topic.records.as_ref()? }))
}
