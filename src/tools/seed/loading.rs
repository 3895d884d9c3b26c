//! Applies a seed to a cluster: registers its schemas, creates its topics, and produces their records.
//!
//! Invariants: a topic that exists is left unchanged, so loading twice stores no record twice. The exception is the
//! topic that an earlier load did not finish, which the journal file names. It is deleted and loaded again.

use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;

use super::files::{Seed, SeedRecords, SeedSchema, SeedTopic};
use crate::records::{
    InputChecks, KeyOrValue, LineFormat, LineHandling, LineMeaning, LineRules, PartSchema, RecordEncoder, SchemaLoader,
    StopRequest, TopicProducer, produce_lines,
};
use crate::remote_registry::RemoteRegistry;
use ottla_base::phrases::counted;
use ottla_client::KafkaClient;
use ottla_records::Codec;
use ottla_schemas::JsonStyle;

const POLL_INTERVAL: Duration = Duration::from_millis(5);
const METADATA_TIMEOUT: Duration = Duration::from_secs(30);

/// The cluster that a seed is loaded into.
pub struct SeedTarget<'a> {
    pub client: KafkaClient,
    pub registry: Arc<RemoteRegistry>,
    /// Names the topic that is being loaded. It lasts as long as the cluster's data.
    pub journal: &'a Path,
    pub report: fn(&str),
    pub warn: fn(&str),
}

/// The error names the file. An empty seed only settles what an earlier load has left unfinished.
pub async fn load_seed(seed: &Seed, target: &SeedTarget<'_>) -> Result<(), String> {
    target.settle_unfinished(seed).await?;
    for schema in &seed.schemas {
        let (file, subject) = (schema.file.display(), &schema.subject);
        target
            .register(seed, schema)
            .await
            .map_err(|why| format!("{file}: cannot register subject {subject}: {why}"))?;
    }
    if !seed.schemas.is_empty() {
        (target.report)(&format!("Registered {}.", counted(seed.schemas.len(), "schema")));
    }
    for (name, topic) in &seed.topics {
        if target.client.topic(name).await?.is_some() {
            (target.report)(&format!("Topic {name} already exists, and is left unchanged."));
            continue;
        }
        let write = |mut file: File| file.write_all(name.as_bytes()).and_then(|()| file.sync_all());
        File::create(target.journal).and_then(write).map_err(|why| target.journal_failure(&why))?;
        let stored = target.load_topic(topic).await?;
        target.clear_journal()?;
        (target.report)(&format!("Created topic {name} with {}.", counted(stored, "record")));
    }
    Ok(())
}

impl SeedTarget<'_> {
    async fn settle_unfinished(&self, seed: &Seed) -> Result<(), String> {
        let name = match fs::read_to_string(self.journal) {
            Err(why) if why.kind() == ErrorKind::NotFound => return Ok(()),
            read => read.map_err(|why| self.journal_failure(&why))?,
        };
        if !name.is_empty() && self.client.topic(&name).await?.is_some() {
            if seed.topics.contains_key(&name) {
                (self.report)(&format!(
                    "Topic {name} was only partially seeded by an earlier run. Deleting it and seeding it again."
                ));
                self.client.delete_topics(std::slice::from_ref(&name)).await?;
                self.until_listed(&name, false).await?;
            } else {
                (self.warn)(&format!("topic {name} was not seeded completely; to seed it again, delete it first"));
            }
        }
        self.clear_journal()
    }

    /// The subject of a topic that is about to be created ends with this schema, whatever versions it had.
    async fn register(&self, seed: &Seed, SeedSchema { subject, draft, .. }: &SeedSchema) -> Result<(), String> {
        let topic = subject.strip_suffix("-value").or(subject.strip_suffix("-key"));
        let topic = topic.filter(|topic| seed.topics.contains_key(*topic));
        let is_replaceable = match topic {
            Some(topic) => self.client.topic(topic).await?.is_none(),
            None => false,
        };
        let is_latest =
            async |id: &Value| self.registry.version(subject, None, false).await.is_ok_and(|it| it["id"] == *id);
        match self.registry.register(subject, draft).await {
            Ok(registered) if is_latest(&registered["id"]).await => return Ok(()),
            Ok(_) if !is_replaceable => {
                (self.warn)(&format!(
                    "the seed's schema for {subject} is an older version of that subject, so the latest version is \
                     unchanged. To remove newer versions, use `ottla schemas delete`"
                ));
                return Ok(());
            }
            Err(why) if why.status != 409 => return Err(why.message),
            Err(why) if !is_replaceable => {
                let stale = topic.map_or("the subject".to_owned(), |topic| format!("topic {topic}"));
                return Err(format!("{}. To replace the schema, start without --seed and delete {stale}", why.message));
            }
            _ => {}
        }
        self.registry.delete(subject, None, false).await.map_err(|why| why.message)?;
        self.registry.register(subject, draft).await.map(drop).map_err(|why| why.message)
    }

    /// Returns the number of records.
    async fn load_topic(&self, SeedTopic { plan, file, records }: &SeedTopic) -> Result<u64, String> {
        let created = self.client.create_topic(plan).await;
        created.map_err(|why| format!("{}: cannot create the topic: {why}", file.display()))?;
        self.until_listed(&plan.name, true).await?;
        let Some(records) = records else { return Ok(0) };
        self.produce(&plan.name, records).await.map_err(|why| format!("{}: {why}", records.file.display()))
    }

    async fn produce(&self, topic: &str, SeedRecords { file, is_json }: &SeedRecords) -> Result<u64, String> {
        let input = Box::new(File::open(file).map_err(|why| why.to_string())?);
        let schemas = SchemaLoader(Ok(Arc::clone(&self.registry)));
        let mut encoder = RecordEncoder::new(schemas.clone(), topic, JsonStyle::Readable);
        for part in KeyOrValue::BOTH.into_iter().filter(|part| *is_json || *part == KeyOrValue::Value) {
            let schema = schemas.of_subject(&part.subject(topic), None).await?;
            encoder.parts[part as usize] = schema.map(|schema| PartSchema { schema, message: None, is_chosen: true });
        }
        let meaning = if *is_json { LineMeaning::Json { keeps_partition: true } } else { LineMeaning::Value(None) };
        let handling = LineHandling {
            format: LineFormat { rules: LineRules::Saved, meaning, partition: None, headers: Vec::new(), delay: None },
            encoder: encoder.parts.iter().any(Option::is_some).then_some(encoder),
            checks: Some(InputChecks::new(self.warn)),
        };
        let mut producer = TopicProducer::open(&self.client, topic, Codec::None).await?;
        produce_lines(self.client.env(), &mut producer, handling, input, &StopRequest::default()).await?;
        Ok(producer.stored())
    }

    /// A broker learns of a new or deleted topic a moment after the controller has responded.
    async fn until_listed(&self, topic: &str, is_listed: bool) -> Result<(), String> {
        let env = self.client.env();
        let waiting = async {
            while self.client.topic(topic).await?.is_some() != is_listed {
                env.sleep(POLL_INTERVAL).await;
            }
            Ok(())
        };
        let late = || Err(format!("timed out waiting for the metadata of topic {topic}"));
        env.timeout(METADATA_TIMEOUT, waiting).await.unwrap_or_else(late)
    }

    /// The removal is synced: an entry that came back after a power failure would delete later records.
    fn clear_journal(&self) -> Result<(), String> {
        let sync = |()| self.journal.parent().map_or(Ok(()), |directory| File::open(directory)?.sync_all());
        fs::remove_file(self.journal).and_then(sync).map_err(|why| self.journal_failure(&why))
    }

    fn journal_failure(&self, why: &std::io::Error) -> String {
        format!("{}: {why}", self.journal.display())
    }
}
