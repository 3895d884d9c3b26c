//! `ottla produce`: lines become records.

use std::fs::File;
use std::io::{self, IsTerminal, Read};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Args;

use super::client::ClientArgs;
use super::print_error;
use super::signals::Signals;
use super::streaming::{CODECS, codec_named, complain, run_stream, separator, until_signal};
use ottla_base::env::Env;
use ottla_base::phrases::counted;
use ottla_records::Header;
use ottla_tools::records::{LineFormat, LineMeaning, LineRules, StopRequest, TopicProducer, produce_lines};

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
  echo o-17 | ottla produce orders --tombstones
  ottla consume orders --until end --json | ottla produce orders-copy --json"#)]
pub(super) struct ProduceArgs {
    /// The topic to produce to.
    topic: String,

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

    #[command(flatten)]
    client: ClientArgs,
}

impl ProduceArgs {
    pub(super) fn run(&self, signals: &Signals) -> ExitCode {
        run_stream(async |env| self.produce(&env, signals).await)
    }

    async fn produce(&self, env: &Env, signals: &Signals) -> Result<ExitCode, String> {
        let file = self.file.as_deref().filter(|path| *path != Path::new("-"));
        let input: Box<dyn Read + Send> = match file {
            Some(path) => Box::new(File::open(path).map_err(|error| format!("--file {}: {error}", path.display()))?),
            None => Box::new(io::stdin()),
        };
        let client = self.client.connect(env).await?;
        let mut producer = TopicProducer::open(&client, &self.topic, codec_named(&self.compression)).await?;
        if let Some(partition) = self.partition.filter(|partition| *partition >= producer.partitions()) {
            let has = counted(producer.partitions(), "partition");
            return Err(format!("--partition {partition}: topic {} has {has}, numbered from 0", self.topic));
        }
        if file.is_none() && io::stdin().is_terminal() {
            print_error("Enter one record per line. Press Ctrl-D to finish.");
        }
        let (format, stop) = (self.format(), StopRequest::default());
        let produced = produce_lines(env, &mut producer, &format, input, &stop);
        if let (Err(why), signal) = until_signal(env, signals, &stop, produced).await {
            let failed = complain(&why);
            return Ok(signal.unwrap_or(failed));
        }
        print_error(&format!("Stored {} in {}.", counted(producer.stored(), "record"), self.topic));
        Ok(ExitCode::SUCCESS)
    }

    fn format(&self) -> LineFormat {
        let meaning = match self.key_separator.clone() {
            Some(separator) => LineMeaning::KeyAndValue { separator, empty_is_tombstone: self.tombstones },
            None if self.json => LineMeaning::Json { keeps_partition: !self.ignore_partitions },
            None if self.tombstones => LineMeaning::DeletedKey,
            None => LineMeaning::Value(self.key.clone().map(Into::into)),
        };
        let rules = if self.exact { LineRules::Exact } else { LineRules::Saved };
        LineFormat { rules, meaning, partition: self.partition, headers: self.header.clone() }
    }
}

fn header(text: &str) -> Result<Header, &'static str> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE")?;
    Ok(Header { key: name.to_owned().into(), value: Some(value.to_owned().into()) })
}
