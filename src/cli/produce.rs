//! `ottla produce`: reads lines and produces them as records.

use std::fs::File;
use std::io::{self, IsTerminal, Read};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;

use super::client::{ClientArgs, with_schema_stack};
use super::grammar::TopicArg;
use super::print_error;
use super::registry_access::RecordRegistryArgs;
use super::signals::Signals;
use super::stalls::{INTERRUPTIBLE, watching_stalls};
use super::streaming::{CODECS, codec_named, report_error, run_stream, separator, until_signal, warn};
use ottla_base::env::Env;
use ottla_base::phrases::counted;
use ottla_client::diagnostics::delay_overview;
use ottla_client::{ConfigResource, KafkaClient};
use ottla_config::queues::DELAY_TARGET;
use ottla_records::Header;
use ottla_schemas::JsonStyle;
use ottla_tools::quantities::parse_duration_ms;
use ottla_tools::records::{
    InputChecks, KeyOrValue, LineContent, LineFormat, LinePipeline, LineRules, PartSchema, Partitioner, RecordEncoder,
    StopRequest, TopicProducer, produce_lines,
};

const SCHEMAS: &str = "Schema options";
/// How long the check for a missing `--encode` flag may delay the first record.
const SUBJECT_CHECK_TIMEOUT: Duration = Duration::from_secs(1);

/// Produce records to a topic, one per line of standard input or a file.
///
/// Each record is written exactly once and acknowledged by all in-sync replicas. Keys are partitioned as in Kafka's
/// Java producer. A missing topic is created if the broker allows it.
///
/// CRLF line endings, byte order marks and UTF-16 input are handled automatically. Blank lines are skipped and trailing
/// whitespace is trimmed, unless you use --exact. Bytes that are not valid UTF-8 are kept unchanged.
///
/// Exit codes: 0 all records were written, 1 failure (the error reports the first line that was not written), 2 invalid
/// command line.
#[derive(Args)]
#[command(after_help = r#"Examples:
  echo hello | ottla produce greetings
  ottla produce orders --file orders.txt --key-separator : --header source=import
  echo '{"key":"o-17","value":{"total":12.50},"headers":{"trace":"a1"}}' | ottla produce orders --json
  echo '{"amount":12.50,"day":"2026-02-05"}' | ottla produce payments --encode
  echo reminder | ottla produce orders.later --delay 10m
  echo o-17 | ottla produce orders --tombstones
  ottla consume orders --until end --json | ottla produce orders-copy --json"#)]
pub(super) struct ProduceArgs {
    #[command(flatten)]
    topic: TopicArg,

    /// Read this file instead of standard input.
    #[arg(long, short)]
    file: Option<PathBuf>,

    /// Use this key for every record.
    #[arg(long, short, conflicts_with_all = ["key_separator", "tombstones", "json"])]
    key: Option<String>,

    /// Split each line into a key and a value at this separator; \t means a tab.
    #[arg(long, short = 'K', value_name = "TEXT", value_parser = separator, conflicts_with = "json")]
    key_separator: Option<String>,

    /// Add this header to every record; can be repeated.
    #[arg(long, short = 'H', value_name = "NAME=VALUE", value_parser = header)]
    header: Vec<Header>,

    /// Deliver each record after this duration, such as 30s or 2h. The topic must be a delay topic, which means that it
    /// has the setting ottla.delay.target. Adds the header ottla.deliver.at.
    #[arg(long, value_name = "DURATION", value_parser = delay_ms)]
    delay: Option<i64>,

    /// Produce every record to this partition.
    #[arg(long, short, value_name = "N", value_parser = clap::value_parser!(i32).range(0..))]
    partition: Option<i32>,

    /// Treat each line as a key, and produce a tombstone for it. With --key-separator, only lines with an empty value
    /// become tombstones.
    #[arg(long, conflicts_with = "json")]
    tombstones: bool,

    /// The compression codec.
    #[arg(long, short = 'z', value_name = "CODEC", value_parser = CODECS, default_value = "none")]
    compression: String,

    /// Read each line as a JSON object, in the format of `ottla consume --json`.
    ///
    /// The fields are value, key, headers, partition and timestamp. Only value is required, and a null value produces a
    /// tombstone. A key or value that is not a string is stored as its JSON text. For binary data, use key_base64 and
    /// value_base64. Headers are an object, or an array of objects with key and value. The topic and offset fields are
    /// ignored.
    #[arg(long)]
    json: bool,

    /// With --json: choose each record's partition from its key, ignoring the partition field. Without this flag, a
    /// partition field that names a nonexistent partition is an error.
    #[arg(long, requires = "json")]
    ignore_partitions: bool,

    /// Produce each line exactly as it is, without the line feed. By default, empty lines and trailing whitespace are
    /// dropped.
    #[arg(long, conflicts_with = "json")]
    exact: bool,

    /// The hash function that maps keys to partitions: murmur2 (Java), crc32 (librdkafka) or fnv1a (Sarama) [default:
    /// the client property `partitioner`, or murmur2]
    #[arg(long, value_name = "NAME", value_parser = Partitioner::named)]
    partitioner: Option<Partitioner>,

    /// Serialize JSON keys and values with the latest schemas of the subjects TOPIC-key and TOPIC-value.
    ///
    /// If one of these subjects does not exist, the corresponding keys or values are stored as plain text. With --json,
    /// input from `ottla consume --decode --json` is serialized with its original schema ID and message type. The
    /// options below imply --encode.
    #[arg(long, short, help_heading = SCHEMAS)]
    encode: bool,

    /// Serialize values with the schema of this subject.
    #[arg(long, visible_alias = "value-subject", help_heading = SCHEMAS)]
    subject: Option<String>,

    /// Serialize values with this version of the subject instead of the latest.
    #[arg(long, value_name = "N", help_heading = SCHEMAS)]
    schema_version: Option<u32>,

    /// The Protobuf message type of the values [default: the first in the file]
    #[arg(long, value_name = "TYPE", help_heading = SCHEMAS)]
    message: Option<String>,

    /// Serialize keys with the latest schema of this subject.
    #[arg(long, value_name = "SUBJECT", help_heading = SCHEMAS)]
    key_subject: Option<String>,

    /// The Protobuf message type of the keys [default: the first in the file]
    #[arg(long, value_name = "TYPE", help_heading = SCHEMAS)]
    key_message: Option<String>,

    #[command(flatten)]
    registry: RecordRegistryArgs,

    #[command(flatten)]
    client: ClientArgs,
}

impl ProduceArgs {
    pub(super) fn run(&self, signals: &Signals) -> ExitCode {
        let run = || run_stream(async |env| self.produce(&env, signals).await);
        if self.encodes() { with_schema_stack(run) } else { run() }
    }

    fn encodes(&self) -> bool {
        let names = [&self.subject, &self.message, &self.key_subject, &self.key_message];
        self.encode || self.schema_version.is_some() || names.iter().any(|name| name.is_some())
    }

    async fn produce(&self, env: &Env, signals: &Signals) -> Result<ExitCode, String> {
        let file = self.file.as_deref().filter(|path| *path != Path::new("-"));
        let input: Box<dyn Read + Send> = match file {
            Some(path) => Box::new(File::open(path).map_err(|error| format!("--file {}: {error}", path.display()))?),
            None => Box::new(io::stdin()),
        };
        let client = self.client.connect(env).await?.with_retries(INTERRUPTIBLE);
        if self.delay.is_some() {
            Box::pin(check_delay_topic(&client, self.topic.name())).await?;
        }
        let handling = Box::pin(self.handling(&client)).await?;
        let is_new = client.topic(self.topic.name()).await.is_ok_and(|found| found.is_none());
        let mut producer = TopicProducer::open(&client, self.topic.name(), codec_named(&self.compression)).await?;
        if is_new {
            warn(&format!("topic {} did not exist and was created", self.topic.name()));
        }
        producer.set_partitioner(self.partitioner()?);
        if let Some(partition) = self.partition.filter(|partition| *partition >= producer.partitions()) {
            let has = counted(producer.partitions(), "partition");
            return Err(format!("--partition {partition}: topic {} has {has}, numbered from 0", self.topic.name()));
        }
        if file.is_none() && io::stdin().is_terminal() {
            print_error("Enter one record per line. Press Ctrl-D to finish.");
        }
        let stop = StopRequest::default();
        let produced = watching_stalls(&client, &stop, produce_lines(env, &mut producer, handling, input, &stop));
        if let (Err(why), signal) = until_signal(env, signals, &stop, produced).await {
            let failed = report_error(&why.0);
            return Ok(signal.unwrap_or(failed));
        }
        print_error(&format!("Stored {} in {}.", counted(producer.stored(), "record"), self.topic.name()));
        Ok(ExitCode::SUCCESS)
    }

    fn partitioner(&self) -> Result<Partitioner, String> {
        if self.partitioner.is_some() && self.partition.is_some() {
            warn("--partitioner has no effect with --partition");
        }
        let of_profile = self.client.properties()?.get("partitioner").and_then(|name| Partitioner::named(name).ok());
        Ok(self.partitioner.or(of_profile).unwrap_or_default())
    }

    async fn handling(&self, client: &KafkaClient) -> Result<LinePipeline, String> {
        let mut checks = InputChecks::new(warn);
        let encoder = if self.encodes() { Some(self.encoder(client).await?) } else { None };
        if encoder.is_none() {
            if self.registry.registry_url.is_some() {
                warn("records will not be serialized: add --encode to use the schemas at --registry-url");
            }
            let subject = KeyOrValue::Value.subject(self.topic.name());
            let exists = async {
                let schemas = self.registry.schemas(&self.client, client).await.ok()?;
                schemas.registry().ok()?.versions(&subject, false).await.ok()
            };
            let found = client.env().timeout(SUBJECT_CHECK_TIMEOUT, exists).await.flatten();
            checks.subject = found.map(|_| subject);
        }
        Ok(LinePipeline { format: self.format(client.env()), encoder, checks: Some(checks) })
    }

    async fn encoder(&self, client: &KafkaClient) -> Result<RecordEncoder, String> {
        let schemas = self.registry.schemas(&self.client, client).await?;
        let mut encoder = RecordEncoder::new(schemas.clone(), self.topic.name(), JsonStyle::Readable);
        let has_keys = self.json || self.tombstones || self.key.is_some() || self.key_separator.is_some();
        if !has_keys && (self.key_subject.is_some() || self.key_message.is_some()) {
            warn("--key-subject and --key-message have no effect, because the records have no key");
        }
        let has_values = !self.tombstones || self.key_separator.is_some();
        let parts = [
            (KeyOrValue::Key, &self.key_subject, None, &self.key_message, has_keys),
            (KeyOrValue::Value, &self.subject, self.schema_version, &self.message, has_values),
        ];
        for (part, given, version, message, _) in parts.into_iter().filter(|(.., is_present)| *is_present) {
            let subject = given.clone().unwrap_or_else(|| part.subject(self.topic.name()));
            let is_chosen = given.is_some() || version.is_some();
            let Some(schema) = schemas.load_by_subject(&subject, version).await? else {
                let is_last = part == KeyOrValue::Value || !has_values;
                if is_chosen || message.is_some() || is_last && !self.json && encoder.parts[0].is_none() {
                    return Err(format!("subject {subject} does not exist; list subjects with `ottla schemas list`"));
                }
                continue;
            };
            if let Some(name) = message {
                schema.parsed.message_named(name).map_err(|why| format!("subject {subject}: {why}"))?;
            }
            if is_chosen || !self.json {
                let version = schema.version.unwrap_or_default();
                print_error(&format!(
                    "Serializing {}s with subject {subject}, version {version} (ID {}).",
                    part.name(),
                    schema.id
                ));
            }
            encoder.parts[part as usize] = Some(PartSchema { schema, message: message.clone(), is_chosen });
        }
        Ok(encoder)
    }

    fn format(&self, env: &Env) -> LineFormat {
        let meaning = match self.key_separator.clone() {
            Some(separator) => LineContent::KeyAndValue { separator, empty_is_tombstone: self.tombstones },
            None if self.json => LineContent::Json { keeps_partition: !self.ignore_partitions },
            None if self.tombstones => LineContent::DeletedKey,
            None => LineContent::Value(self.key.clone().map(Into::into)),
        };
        let rules = if self.exact { LineRules::Exact } else { LineRules::Saved };
        LineFormat {
            rules,
            meaning,
            partition: self.partition,
            headers: self.header.clone(),
            delay: self.delay.map(|ms| (env.clone(), ms)),
        }
    }
}

/// Fails unless `topic` is a delay topic, because any other topic would deliver the records to consumers immediately.
async fn check_delay_topic(client: &KafkaClient, topic: &str) -> Result<(), String> {
    let no_target = format!("--delay: topic {topic} is not a delay topic, because it has no {DELAY_TARGET}");
    client.topic(topic).await?.ok_or_else(|| format!("--delay: topic {topic} does not exist"))?;
    match client.describe_configs(&ConfigResource::Topic(topic.to_owned())).await {
        Ok(settings) => {
            let target = settings.iter().flatten().find(|it| it.effective.name == DELAY_TARGET);
            target
                .and_then(|it| it.effective.value.as_deref())
                .filter(|it| !it.trim().is_empty())
                .map(drop)
                .ok_or(no_target)
        }
        Err(_) if delay_overview(client, topic, 0).await.is_ok_and(|found| found.is_some()) => Ok(()),
        Err(why) => Err(format!("--delay: cannot verify that {topic} is a delay topic: {}", String::from(why))),
    }
}

fn delay_ms(text: &str) -> Result<i64, &'static str> {
    let has_unit = text == "0" || text.parse::<i64>().is_err();
    parse_duration_ms(text)
        .filter(|ms| *ms >= 0 && has_unit)
        .ok_or("expected a duration with a unit, such as 30s or 2h")
}

fn header(text: &str) -> Result<Header, &'static str> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE")?;
    Ok(Header { key: name.to_owned().into(), value: Some(value.to_owned().into()) })
}
