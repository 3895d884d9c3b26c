//! `kafka-console-producer`: the flags of Kafka's tool, on top of the implementation of `ottla produce`.

use std::io::{self, IsTerminal, Read, Write};
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;

use super::client::{connect_with, with_schema_stack};
use super::console_properties::{check_fixed, check_known, merged, pair};
use super::console_schemas::SchemaProperties;
use super::signals::Signals;
use super::streaming::{CODECS, codec_named, report_error, run_stream, until_signal, warn};
use super::{print_error, print_line};
use ottla_base::env::Env;
use ottla_base::phrases::printable;
use ottla_schemas::SchemaType;
use ottla_tools::records::{
    KafkaLineReader, LineContent, LineFormat, LinePipeline, LineRules, StopRequest, TopicProducer, produce_lines,
};

const ROUND_ROBIN: &str = "org.apache.kafka.clients.producer.RoundRobinPartitioner";
const FIXED: [(&str, &str); 4] = [
    ("partitioner.class", ""),
    ("partitioner.ignore.keys", "false"),
    ("transactional.id", ""),
    ("interceptor.classes", ""),
];

/// Produce each line of standard input as a record, like kafka-console-producer.sh.
///
/// Example: kafka-console-producer --topic orders --reader-property parse.key=true --reader-property key.separator=:
///
/// As in Kafka, a record that the broker rejects for its size or content is reported and skipped, and the exit code is
/// still 0. With --sync, a rejected record makes the command exit with code 1, like `ottla produce`.
#[derive(Args)]
#[command(infer_long_args = true)]
pub(super) struct ConsoleProducerArgs {
    /// The bootstrap servers to connect to [default: localhost:9092]
    #[arg(long, alias = "broker-list", value_name = "HOST:PORT,...")]
    bootstrap_server: Option<String>,

    /// The topic to produce to.
    #[arg(long)]
    topic: String,

    /// Exit at the first record that the broker rejects.
    #[arg(long)]
    sync: bool,

    /// The compression codec. If the flag is given without a value, gzip is used.
    #[arg(long, value_name = "CODEC", value_parser = CODECS, num_args = 0..=1, default_missing_value = "gzip")]
    compression_codec: Option<String>,

    /// A line reader property: parse.key, key.separator, parse.headers, headers.delimiter, headers.separator,
    /// headers.key.separator, null.marker, ignore.error
    #[arg(long, value_name = "KEY=VALUE", value_parser = pair)]
    reader_property: Vec<(String, String)>,

    /// A file of line reader properties.
    #[arg(long, value_name = "FILE")]
    reader_config: Option<PathBuf>,

    /// A client properties file: security.protocol, sasl.*, ssl.*, client.id, partitioner.class (only Kafka's
    /// RoundRobinPartitioner)
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,

    /// A client property. It takes precedence over the --command-config file.
    #[arg(long, value_name = "KEY=VALUE", value_parser = pair)]
    command_property: Vec<(String, String)>,

    /// Deprecated name of --reader-property.
    #[arg(long, value_name = "KEY=VALUE", value_parser = pair, conflicts_with = "reader_property")]
    property: Vec<(String, String)>,

    /// Deprecated name of --command-config.
    #[arg(long = "producer.config", value_name = "FILE", conflicts_with = "command_config")]
    producer_config: Option<PathBuf>,

    /// Deprecated name of --command-property.
    #[arg(long, value_name = "KEY=VALUE", value_parser = pair, conflicts_with = "command_property")]
    producer_property: Vec<(String, String)>,

    /// Ignored: records are always produced with acks=all.
    #[arg(long, value_name = "ACKS", value_parser = ["all", "-1", "0", "1"], allow_hyphen_values = true)]
    request_required_acks: Option<String>,

    /// Ignored: these flags tune the timeouts and buffers of the Java producer.
    #[arg(long, value_name = "N", visible_aliases = [
        "timeout", "request-timeout-ms", "message-send-max-retries", "retry-backoff-ms", "metadata-expiry-ms",
        "max-block-ms", "max-memory-bytes", "max-partition-memory-bytes", "socket-buffer-size",
    ])]
    batch_size: Vec<u64>,
}

/// Standard input, with Kafka's prompt before each line.
struct PromptedInput;

impl ConsoleProducerArgs {
    /// Runs the producer. With a `schema_type`, it behaves like Confluent's console producer for that format.
    pub(super) fn run(&self, signals: &Signals, schema_type: Option<SchemaType>) -> ExitCode {
        for (is_given, old, new) in [
            (!self.producer_property.is_empty(), "producer-property", "command-property"),
            (self.producer_config.is_some(), "producer.config", "command-config"),
            (!self.property.is_empty(), "property", "reader-property"),
        ] {
            if is_given && schema_type.is_none() {
                let fate = "is deprecated and will be removed in a future version";
                print_line(format!("Warning: --{old} {fate}. Use --{new} instead."));
            }
        }
        let run = || run_stream(async |env| self.produce(&env, signals, schema_type).await);
        if schema_type.is_some() { with_schema_stack(run) } else { run() }
    }

    async fn produce(&self, env: &Env, signals: &Signals, schema_type: Option<SchemaType>) -> Result<ExitCode, String> {
        let mut reader = merged(self.reader_config.as_deref(), &[&*self.property, &*self.reader_property].concat())?;
        let encoder = match schema_type {
            Some(schema_type) => Some(SchemaProperties(&mut reader).encoder(env, &self.topic, schema_type).await?),
            None => None,
        };
        let meaning = LineContent::Kafka(Box::new(KafkaLineReader::new(reader, warn)?));
        let format = LineFormat { rules: LineRules::Java, meaning, partition: None, headers: Vec::new(), delay: None };
        let given = [&*self.producer_property, &*self.command_property].concat();
        check_known(&given)?;
        let file = self.command_config.as_deref().or(self.producer_config.as_deref());
        let (client, mut properties) = connect_with(env, self.bootstrap_server.as_deref(), file, &given).await?;
        let is_round_robin = properties.get("partitioner.class").is_some_and(|class| class.trim() == ROUND_ROBIN);
        if is_round_robin {
            properties.remove("partitioner.class");
        }
        check_fixed(&properties, &FIXED)?;
        let codec = codec_named(self.compression_codec.as_deref().unwrap_or_default());
        let mut producer = TopicProducer::open(&client, &self.topic, codec).await?;
        if is_round_robin {
            producer.use_round_robin();
        }
        if !self.sync {
            producer.skip_rejected(|line, why| {
                print_error(&format!("ERROR Error when sending message of line {line}: {}", printable(why)));
            });
        }
        let is_typed = io::stdin().is_terminal() && io::stdout().is_terminal();
        let input: Box<dyn Read + Send> = if is_typed { Box::new(PromptedInput) } else { Box::new(io::stdin()) };
        let stop = StopRequest::default();
        let produced = produce_lines(env, &mut producer, LinePipeline { format, encoder, checks: None }, input, &stop);
        let (produced, signal) = until_signal(env, signals, &stop, produced).await;
        let code = produced.map_or_else(|why| report_error(&why.0), |()| ExitCode::SUCCESS);
        Ok(signal.unwrap_or(code))
    }
}

impl Read for PromptedInput {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        io::stdout().write_all(b">").and_then(|()| io::stdout().flush())?;
        io::stdin().read(buffer)
    }
}
