//! `kafka-console-consumer`: the flags of Kafka's tool, on top of the implementation of `ottla consume`.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, IsTerminal};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;

use super::client::{connect_with, with_schema_stack};
use super::console_properties::{check_fixed, check_known, merged, pair};
use super::console_schemas::SchemaProperties;
use super::consume::{ISOLATION_LEVELS, visible};
use super::signals::Signals;
use super::streaming::{record_output, report_error, run_stream, until_signal, warn};
use super::{print_error, print_line};
use ottla_base::env::Env;
use ottla_client::{GroupConsumerSettings, IsolationLevel, KafkaClient, OffsetResetPolicy, TopicSubscription};
use ottla_tools::records::{
    ConsumeEnd, ConsumeSession, LogPosition, PrintFormat, RangePlan, RangeStart, RecordPrinter, StopRequest,
    fetch_or_create_topic, kafka_layout,
};

/// The class names of the default formatter: since Kafka 3.8, and in earlier versions.
const FORMATTERS: [&str; 2] =
    ["org.apache.kafka.tools.consumer.DefaultMessageFormatter", "kafka.tools.DefaultMessageFormatter"];
const FIXED: [(&str, &str); 3] =
    [("group.protocol", "classic"), ("group.instance.id", ""), ("interceptor.classes", "")];

/// Print the records of a topic, like kafka-console-consumer.sh.
///
/// Example: kafka-console-consumer --topic orders --from-beginning --formatter-property print.key=true
///
/// Unlike Kafka's tool, it joins a consumer group only if you specify one.
#[derive(Args)]
#[command(infer_long_args = true)]
pub(super) struct ConsoleConsumerArgs {
    /// The bootstrap servers to connect to [default: localhost:9092]
    #[arg(long, value_name = "HOST:PORT,...")]
    bootstrap_server: Option<String>,

    /// The topic to consume. A missing topic is created if the broker allows automatic topic creation. Otherwise, the
    /// command waits until the topic exists.
    #[arg(long, required_unless_present = "include")]
    topic: Option<String>,

    /// Consume all topics that match this Java regular expression.
    #[arg(long, alias = "whitelist", value_name = "PATTERN", conflicts_with_all = ["topic", "partition"])]
    include: Option<String>,

    /// Start from the earliest record if the group has no committed offset.
    #[arg(long)]
    from_beginning: bool,

    /// Consume only this partition.
    #[arg(long, value_name = "N", conflicts_with = "group")]
    partition: Option<i32>,

    /// With --partition, the offset to start from: a number, earliest or latest.
    #[arg(long, requires = "partition", conflicts_with = "from_beginning", value_parser = offset)]
    offset: Option<LogPosition>,

    /// Join this consumer group, resume from its committed offsets, and commit the offsets of printed records.
    #[arg(long)]
    group: Option<String>,

    /// Exit after this many records.
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    max_messages: Option<i64>,

    /// Exit if no record arrives for this many milliseconds.
    #[arg(long, value_name = "MS", allow_negative_numbers = true)]
    timeout_ms: Option<i64>,

    /// The isolation level. read_committed omits records of open and aborted transactions [default: read_uncommitted]
    #[arg(long, value_name = "LEVEL", value_parser = ISOLATION_LEVELS)]
    isolation_level: Option<String>,

    /// A formatter property: print.timestamp, print.partition, print.offset, print.headers, print.key, print.value,
    /// key.separator, line.separator, headers.separator, null.literal, key.deserializer, value.deserializer,
    /// headers.deserializer
    #[arg(long, value_name = "KEY=VALUE", value_parser = pair)]
    formatter_property: Vec<(String, String)>,

    /// A file of formatter properties.
    #[arg(long, value_name = "FILE")]
    formatter_config: Option<PathBuf>,

    /// The formatter class. Only the default formatter is supported.
    #[arg(long, value_name = "CLASS", value_parser = FORMATTERS, hide_possible_values = true)]
    formatter: Option<String>,

    /// The key deserializer class. Kafka's String, Long, Integer, Short, Double and Float deserializers are supported.
    #[arg(long, value_name = "CLASS")]
    key_deserializer: Option<String>,

    /// The value deserializer class. Kafka's String, Long, Integer, Short, Double and Float deserializers are
    /// supported.
    #[arg(long, value_name = "CLASS")]
    value_deserializer: Option<String>,

    /// Skip records that cannot be deserialized instead of exiting.
    #[arg(long)]
    skip_message_on_error: bool,

    /// A client properties file: security.protocol, sasl.*, ssl.*, client.id, group.id, auto.offset.reset,
    /// isolation.level, enable.auto.commit, allow.auto.create.topics
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,

    /// A client property. It takes precedence over the --command-config file.
    #[arg(long, value_name = "KEY=VALUE", value_parser = pair)]
    command_property: Vec<(String, String)>,

    /// Deprecated alias for --formatter-property.
    #[arg(long, value_name = "KEY=VALUE", value_parser = pair, conflicts_with = "formatter_property")]
    property: Vec<(String, String)>,

    /// Deprecated alias for --command-config.
    #[arg(long = "consumer.config", value_name = "FILE", conflicts_with = "command_config")]
    consumer_config: Option<PathBuf>,

    /// Deprecated alias for --command-property.
    #[arg(long, value_name = "KEY=VALUE", value_parser = pair, conflicts_with = "command_property")]
    consumer_property: Vec<(String, String)>,
}

/// The effective options, combined from the flags and the client properties.
struct ConsoleConsumerOptions {
    group: Option<String>,
    reset: OffsetResetPolicy,
    visible: IsolationLevel,
    commits: bool,
    creates: bool,
}

impl ConsoleConsumerArgs {
    /// Runs the consumer. With `has_schemas`, it behaves like one of Confluent's schema-aware console consumers.
    pub(super) fn run(&self, signals: &Signals, has_schemas: bool) -> ExitCode {
        for (is_given, old, new) in [
            (!self.consumer_property.is_empty(), "consumer-property", "command-property"),
            (self.consumer_config.is_some(), "consumer.config", "command-config"),
            (!self.property.is_empty(), "property", "formatter-property"),
        ] {
            if is_given && !has_schemas {
                let fate = "is deprecated and will be removed in a future version";
                print_line(format!("Option --{old} {fate}. Use --{new} instead."));
            }
        }
        let run = || run_stream(async |env| self.consume(&env, signals, has_schemas).await);
        if has_schemas { with_schema_stack(run) } else { run() }
    }

    async fn consume(&self, env: &Env, signals: &Signals, has_schemas: bool) -> Result<ExitCode, String> {
        let printer = self.printer(env, has_schemas)?;
        let given = [&*self.consumer_property, &*self.command_property].concat();
        check_known(&given)?;
        let topics = match &self.include {
            Some(pattern) => {
                TopicSubscription::matching(pattern).map_err(|why| format!("--include {pattern}: {why}"))?
            }
            None => TopicSubscription::Listed(self.topic.iter().cloned().collect()),
        };
        let file = self.command_config.as_deref().or(self.consumer_config.as_deref());
        let (client, properties) = connect_with(env, self.bootstrap_server.as_deref(), file, &given).await?;
        let ConsoleConsumerOptions { group, reset, visible, commits, creates } = self.choices(&properties)?;
        let stop = StopRequest::default();
        let timeout_ms = self.timeout_ms.and_then(|ms| u64::try_from(ms).ok());
        let mut consumption = ConsumeSession::new(env, printer, timeout_ms.map(Duration::from_millis), &stop);
        self.find_topic(&client, creates).await?;
        let (end, signal) = if let Some(group) = group {
            let properties = Vec::from_iter(properties);
            let (second, _) = connect_with(env, self.bootstrap_server.as_deref(), None, &properties).await?;
            let settings = ConsumeSession::member_settings(&group, reset, visible);
            let settings = GroupConsumerSettings { commits_itself: commits, ..settings };
            until_signal(env, signals, &stop, Box::pin(consumption.of_group([client, second], settings, topics))).await
        } else {
            let from = RangeStart::At(self.start(&client, reset).await?);
            let plan = RangePlan { topics, partitions: Vec::from_iter(self.partition), from, until: None, visible };
            until_signal(env, signals, &stop, Box::pin(consumption.of_ranges(&client, &plan, warn))).await
        };
        match end {
            Ok(ConsumeEnd::TimedOut) => print_error(
                "ERROR Error processing message, terminating consumer process:\n\
                 org.apache.kafka.common.errors.TimeoutException",
            ),
            Ok(ConsumeEnd::OutputClosed) => print_error("Unable to write to standard out, closing consumer."),
            _ => {}
        }
        print_error(&format!("Processed a total of {} messages", consumption.printed()));
        let code = end.map_or_else(|why| report_error(&why.0), |_| ExitCode::SUCCESS);
        Ok(signal.unwrap_or(code))
    }

    fn printer(&self, env: &Env, has_schemas: bool) -> Result<RecordPrinter, String> {
        let flags = [("key.deserializer", &self.key_deserializer), ("value.deserializer", &self.value_deserializer)];
        let flags = flags.into_iter().filter_map(|(key, class)| Some((key.to_owned(), class.clone()?)));
        let given: Vec<_> = flags.chain(self.property.iter().chain(&self.formatter_property).cloned()).collect();
        let mut properties = merged(self.formatter_config.as_deref(), &given)?;
        let view = has_schemas.then(|| SchemaProperties(&mut properties).view(env)).transpose()?;
        let layout = kafka_layout(properties, io::stdout().is_terminal(), warn)?;
        let records_max = self.max_messages.filter(|count| *count != -1).map(|count| count.max(0).unsigned_abs());
        let mut printer = RecordPrinter::new(PrintFormat::Text(Box::new(layout)), record_output()?, records_max);
        if let Some((view, id_separator)) = view {
            printer.view = Some(view);
            printer.id_separator = id_separator;
        }
        if self.skip_message_on_error {
            printer.skip_undecodable(|why| {
                print_error(&format!("ERROR Error processing message, skipping this message: {why}"));
            });
        }
        Ok(printer)
    }

    fn choices(&self, properties: &BTreeMap<String, String>) -> Result<ConsoleConsumerOptions, String> {
        check_fixed(properties, &FIXED)?;
        if self.include.is_some() {
            check_fixed(properties, &[("exclude.internal.topics", "true")])?;
        }
        // The first of the allowed values is the default.
        let choice = |key: &str, words: &[&'static str]| match properties.get(key) {
            None => Ok(words[0]),
            Some(value) => (words.iter().copied().find(|word| word.eq_ignore_ascii_case(value.trim())))
                .ok_or_else(|| format!("invalid client property {key}={value}: expected {}", words.join(" or "))),
        };
        let groups: BTreeSet<&String> = self.group.iter().chain(properties.get("group.id")).collect();
        if groups.len() > 1 {
            return Err("--group and the client property group.id do not match".into());
        } else if !groups.is_empty() && self.partition.is_some() {
            return Err("--partition and the client property group.id cannot be used together".into());
        }
        let resets = if self.from_beginning { &["earliest"][..] } else { &["latest", "earliest", "none"] };
        let because = |why| if self.from_beginning { format!("{why} when --from-beginning is set") } else { why };
        let level = choice("isolation.level", &["read_uncommitted", "read_committed"])?;
        Ok(ConsoleConsumerOptions {
            group: groups.first().map(|group| group.trim().to_owned()),
            reset: match choice("auto.offset.reset", resets).map_err(because)? {
                "earliest" => OffsetResetPolicy::Earliest,
                "latest" => OffsetResetPolicy::Latest,
                _ => OffsetResetPolicy::Fail,
            },
            visible: visible(self.isolation_level.as_deref().unwrap_or(level)),
            commits: choice("enable.auto.commit", &["true", "false"])? == "true",
            creates: choice("allow.auto.create.topics", &["true", "false"])? == "true",
        })
    }

    async fn find_topic(&self, client: &KafkaClient, creates: bool) -> Result<(), String> {
        let Some(topic) = &self.topic else { return Ok(()) };
        let found = if creates { fetch_or_create_topic(client, topic).await? } else { client.topic(topic).await? };
        match (found, self.partition) {
            (None, Some(_)) => return Err(format!("topic {topic} does not exist")),
            (None, None) => warn(&format!("topic {topic} does not exist; waiting for it")),
            (Some(_), _) => {}
        }
        Ok(())
    }

    /// Returns the start position for a consumer without a group. As in Kafka, `reset` applies if the offset is out of
    /// range.
    async fn start(&self, client: &KafkaClient, reset: OffsetResetPolicy) -> Result<LogPosition, String> {
        if let (Some(topic), Some(partition)) = (&self.topic, self.partition) {
            let default = if self.from_beginning { LogPosition::Start } else { LogPosition::End };
            match self.offset.unwrap_or(default) {
                LogPosition::Offset(at)
                    if client.fetch(topic, partition, at, IsolationLevel::Everything).await?.is_none() => {}
                position => return Ok(position),
            }
        }
        match reset {
            OffsetResetPolicy::Earliest => Ok(LogPosition::Start),
            OffsetResetPolicy::Latest => Ok(LogPosition::End),
            OffsetResetPolicy::Fail => {
                Err("there is no valid offset to start from, and auto.offset.reset is none".into())
            }
        }
    }
}

fn offset(text: &str) -> Result<LogPosition, &'static str> {
    match text.to_lowercase().as_str() {
        "earliest" => Ok(LogPosition::Start),
        "latest" => Ok(LogPosition::End),
        number => (number.parse().ok().filter(|offset| *offset >= 0).map(LogPosition::Offset))
            .ok_or("expected earliest, latest, or an offset"),
    }
}
