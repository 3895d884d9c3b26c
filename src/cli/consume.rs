//! `ottla consume`: consumes records and prints them as lines.

use std::io::{self, IsTerminal, Write};
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;

use super::client::{ClientArgs, with_schema_stack};
use super::grammar::TopicListArgs;
use super::proto_choice::ProtoSchemaArgs;
use super::registry_access::RecordRegistryArgs;
use super::signals::Signals;
use super::streaming::{output_closed, record_output, report_error, run_stream, separator, until_signal, warn};
use super::{print_error, refuse};
use ottla_base::env::Env;
use ottla_base::ids::WallMillis;
use ottla_client::{IsolationLevel, KafkaClient, OffsetResetPolicy, TopicSubscription};
use ottla_tools::quantities::parse_duration_ms;
use ottla_tools::records::{
    ConsumeEnd, ConsumeSession, CsvLayout, LineLayout, LogPosition, PrintFormat, PrintedColumn, RangePlan, RangeStart,
    RecordCondition, RecordPrinter, RecordView, StopRequest, field_path,
};

pub(super) const ISOLATION_LEVELS: [&str; 2] = ["read_committed", "read_uncommitted"];
const RANGE: &str = "Record selection";
const OUTPUT: &str = "Output options";

/// Consume records from topics and print them.
///
/// Prints new records as they arrive, or a range selected by offset or time. Records are in order within each
/// partition. Without --group, the command joins no consumer group and commits no offsets.
///
/// A POSITION is start, end, an offset, a relative time (-90s, -15m, -2h, -7d), a timestamp with a time zone
/// (2026-02-05T19:14:00Z), a date or time in UTC, or @ followed by Unix time in milliseconds. The position applies to
/// each partition. An out-of-range offset is clamped to the start or end of the partition.
///
/// Exit codes: 0 success, 1 failure, 2 invalid command line, 130 or 143 interrupted before the end of the range.
#[derive(Args)]
#[command(after_help = "Examples:
  ottla consume orders --from-beginning --keys
  ottla consume orders --last 10
  ottla consume orders --from -2h --until -1h --timestamps
  ottla consume orders --partition 3 --from 1200 -n 1 --headers
  ottla consume orders --until end --json | jq -r .key
  ottla consume payments --until end --decode --where 'amount > 100'
  ottla consume payments --until end --where 'created > -1h' --csv --columns amount,customer.name >payments.csv
  ottla consume events --last 10 --proto events.proto --message OrderPlaced
  ottla consume customers --latest --decode --keys
  ottla consume orders --group billing --from-beginning --timeout 5s")]
pub(super) struct ConsumeArgs {
    #[command(flatten)]
    topics: TopicListArgs,

    /// Start from the earliest record. With --group, this applies only to partitions without a committed offset.
    #[arg(long, short = 'b', conflicts_with_all = ["from", "last"], help_heading = RANGE)]
    from_beginning: bool,

    /// Start from this position [default: end, or start if --until is set]
    #[arg(long, value_name = "POSITION", allow_hyphen_values = true, conflicts_with = "last", help_heading = RANGE)]
    from: Option<String>,

    /// Stop before this offset or time, or at the current end of the partition if that comes first.
    #[arg(long, visible_alias = "to", value_name = "POSITION", allow_hyphen_values = true, help_heading = RANGE)]
    until: Option<String>,

    /// Print the last N records of each partition and exit.
    #[arg(long, value_name = "N", help_heading = RANGE)]
    last: Option<u64>,

    /// With --last: keep printing new records as they arrive.
    #[arg(long, short, requires = "last", conflicts_with = "until", help_heading = RANGE)]
    follow: bool,

    /// Consume only these partitions.
    #[arg(long, short, value_name = "N,...", value_delimiter = ',', help_heading = RANGE)]
    partition: Vec<i32>,

    /// Exit after this many records.
    #[arg(long, short = 'n', value_name = "N", help_heading = RANGE)]
    max_messages: Option<u64>,

    /// Exit if no record arrives within this time, such as 500ms, 10s or 5m.
    #[arg(long, value_name = "DURATION", value_parser = span, help_heading = RANGE)]
    timeout: Option<Duration>,

    /// The isolation level. read_uncommitted includes records of open and aborted transactions.
    #[arg(long, value_name = "LEVEL", value_parser = ISOLATION_LEVELS, default_value = "read_committed")]
    #[arg(help_heading = RANGE)]
    isolation_level: String,

    /// Join this consumer group, resume from its committed offsets, and commit the offsets of printed records.
    #[arg(long, short, conflicts_with_all = ["from", "until", "last", "partition"], help_heading = RANGE)]
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    group: Option<String>,

    /// Print only records that match this condition, such as 'amount > 100'; can be repeated.
    ///
    /// A condition is FIELD OPERATOR VALUE. FIELD is key, value, header.NAME, or a field of the value such as
    /// customer.email or items.0.sku. To select a field of the key, use a path such as key.id.
    ///
    /// OPERATOR is =, !=, <, <=, >, >=, contains, ~ (matches a regular expression) or !~ (does not match it).
    /// Records with a schema are deserialized for the comparison.
    ///
    /// VALUE is text, a number (99.50, 1,000) or a time (2026-02-05 19:14:00 in UTC, -1h, now). Numbers are compared
    /// without rounding. A time can be compared with a date-time field or a Unix time. Records whose field cannot be
    /// compared with VALUE are skipped, with a warning.
    #[arg(long = "where", value_name = "CONDITION", value_parser = condition, help_heading = RANGE)]
    conditions: Vec<String>,

    /// Print only the newest record of each key, and exit. Deleted keys and records without a key are omitted.
    ///
    /// The whole topic is read unless you use --from or --until. --where tests only the newest record of each key.
    #[arg(long, conflicts_with_all = ["group", "follow", "timeout"], help_heading = RANGE)]
    latest: bool,

    /// Deserialize Avro, Protobuf and JSON Schema keys and values, and print them as JSON.
    ///
    /// With --json, each output line holds the key and value as nested JSON, plus their schema IDs and Protobuf message
    /// types. Data that cannot be deserialized is printed as it is stored, with a warning.
    #[arg(long, short, help_heading = OUTPUT)]
    decode: bool,

    /// Print CSV for a spreadsheet: topic, partition, offset, timestamp, key, value and headers. Implies --decode.
    ///
    /// Text that a spreadsheet would run as a formula gets a leading apostrophe, and a cell is truncated after 32,000
    /// characters. For an exact copy, use --json.
    #[arg(long, conflicts_with_all = ["json", "separator", "timestamps", "offsets", "headers", "keys"])]
    #[arg(help_heading = OUTPUT)]
    csv: bool,

    /// With --csv: add a column for each of these fields of the value, such as amount,customer.name.
    #[arg(long, value_name = "FIELD,...", value_delimiter = ',', value_parser = column, help_heading = OUTPUT)]
    columns: Vec<String>,

    #[command(flatten)]
    output: RecordOutputArgs,

    #[command(flatten)]
    proto: ProtoSchemaArgs,

    #[command(flatten)]
    registry: RecordRegistryArgs,

    #[command(flatten)]
    client: ClientArgs,
}

// Options that control how a record is printed. Not a doc comment, because clap would use it as the command's help
// text.
#[derive(Args)]
pub(super) struct RecordOutputArgs {
    /// Print each record's timestamp, in UTC.
    #[arg(long, help_heading = OUTPUT)]
    timestamps: bool,

    /// Print PARTITION:OFFSET.
    #[arg(long, help_heading = OUTPUT)]
    offsets: bool,

    /// Print the headers as NAME=VALUE,...
    #[arg(long, help_heading = OUTPUT)]
    headers: bool,

    /// Print the key before the value. If either is null, it is printed as "null".
    #[arg(long, short, help_heading = OUTPUT)]
    keys: bool,

    /// The separator between the printed fields [default: tab]
    #[arg(long, value_name = "TEXT", value_parser = separator, help_heading = OUTPUT)]
    separator: Option<String>,

    /// Print each record as a JSON object, which `ottla produce --json` can read back losslessly.
    ///
    /// The fields are topic, partition, offset, timestamp, key, value and headers. A key or value that is not valid
    /// UTF-8 is printed as key_base64 or value_base64 instead.
    #[arg(long, conflicts_with = "separator", help_heading = OUTPUT)]
    json: bool,
}

impl ConsumeArgs {
    pub(super) fn run(&self, signals: &Signals) -> ExitCode {
        let run = || {
            run_stream(async |env| match self.plan(env.wall_ms()) {
                Ok(plan) => self.consume(&env, signals, plan).await,
                Err(why) => Ok(refuse(&why, 2)),
            })
        };
        if self.uses_schemas() { with_schema_stack(run) } else { run() }
    }

    fn uses_schemas(&self) -> bool {
        self.decodes() || !self.conditions.is_empty()
    }

    fn decodes(&self) -> bool {
        self.decode || self.csv || self.proto.is_used()
    }

    async fn printer(&self, env: &Env, client: &KafkaClient) -> Result<RecordPrinter, String> {
        let view = if self.uses_schemas() { Some(Box::pin(self.view(env, client)).await?) } else { None };
        if view.is_none() && self.registry.registry_url.is_some() {
            warn("--registry-url has no effect without --decode or --where");
        }
        let is_terminal = io::stdout().is_terminal();
        let mut output = record_output()?;
        let format = if self.csv {
            let layout = CsvLayout::new(&Vec::from_iter(self.columns.iter().map(String::as_str)), is_terminal);
            output.write_all(&layout.header()).map_err(|error| format!("cannot write the output: {error}"))?;
            PrintFormat::Csv(layout)
        } else {
            self.output.format()
        };
        let mut printer = RecordPrinter::new(format, output, self.max_messages);
        printer.view = view;
        if is_terminal && !self.decodes() {
            printer.on_serialized = Some(warn);
        }
        Ok(printer)
    }

    async fn view(&self, env: &Env, client: &KafkaClient) -> Result<RecordView, String> {
        let schemas = self.registry.schemas(&self.client, client).await?;
        let proto_decoders = self.proto.decoders(&schemas, &self.topics.names()).await?;
        let conditions = self.conditions.iter().map(|text| RecordCondition::parse(text, env.wall_ms()));
        let mut view = RecordView::new(env, schemas, warn);
        view.decodes = self.output.printed_parts().map(|is_printed| self.csv || is_printed && self.decodes());
        view.proto_decoders = proto_decoders;
        view.expect_columns(&self.columns);
        view.filter_by(&conditions.collect::<Result<Vec<_>, _>>()?);
        Ok(view)
    }

    async fn consume(&self, env: &Env, signals: &Signals, plan: RangePlan) -> Result<ExitCode, String> {
        if let Some(address) = self.topics.names().iter().find(|name| self.from_beginning && name.contains(':')) {
            return Err(format!("invalid topic {address}: -b means --from-beginning; to specify a broker, use -B"));
        }
        let client = self.client.connect(env).await?;
        // A group member needs a second connection that is not blocked by a waiting Fetch request.
        let second = if self.group.is_some() { self.client.connect(env).await? } else { client.clone() };
        for topic in self.topics.names() {
            let missing = || format!("topic {topic} does not exist; list topics with `ottla topics`");
            client.topic(topic).await?.ok_or_else(missing)?;
        }
        let is_at_end = matches!(plan.from, RangeStart::At(LogPosition::End)) && self.group.is_none();
        if is_at_end && plan.until.is_none() && io::stdout().is_terminal() {
            print_error(
                "Waiting for new records (use --from-beginning to include existing ones). Press Ctrl-C to exit.",
            );
        }
        let stop = StopRequest::default();
        let has_end = plan.until.is_some() || self.max_messages.is_some();
        let printer = self.printer(env, &client).await?;
        let mut consumption = ConsumeSession::new(env, printer, self.timeout, &stop);
        let closed = stop.clone();
        env.spawn(async move {
            output_closed().await;
            closed.make();
        });
        let consumed = Box::pin(async {
            if self.latest {
                return consumption.print_latest_per_key(&client, &plan, warn).await;
            }
            let Some(group) = &self.group else { return consumption.of_ranges(&client, &plan, warn).await };
            let reset = if self.from_beginning { OffsetResetPolicy::Earliest } else { OffsetResetPolicy::Latest };
            let settings = ConsumeSession::member_settings(group, reset, plan.visible);
            consumption.of_group([client, second], settings, plan.topics).await
        });
        let outcome = until_signal(env, signals, &stop, consumed).await;
        consumption.warn_of_missing_fields();
        Ok(match outcome {
            (Ok(ConsumeEnd::Stopped), Some(signal)) if has_end => signal,
            (Ok(_), _) => ExitCode::SUCCESS,
            (Err(why), _) => report_error(&why.0),
        })
    }

    fn plan(&self, now_ms: WallMillis) -> Result<RangePlan, String> {
        let position = |flag: &str, text: &Option<String>| {
            let parse = |text: &String| LogPosition::parse(text, now_ms).map_err(|why| format!("{flag} {text}: {why}"));
            text.as_ref().map(parse).transpose()
        };
        let from = position("--from", &self.from)?;
        let until = position("--until", &self.until)?;
        if let (Some(LogPosition::Offset(first)), Some(LogPosition::Offset(end)))
        | (Some(LogPosition::Time(first)), Some(LogPosition::Time(end))) = (from, until)
            && first > end
        {
            return Err("--from must not be after --until".into());
        }
        if !self.csv && !self.columns.is_empty() {
            return Err("--columns requires --csv".into());
        }
        if self.latest && self.topics.names().len() > 1 {
            return Err("--latest accepts only one topic".into());
        }
        let until = until.or(self.latest.then_some(LogPosition::End));
        let default = if self.from_beginning || until.is_some() { LogPosition::Start } else { LogPosition::End };
        Ok(RangePlan {
            topics: TopicSubscription::Listed(self.topics.names().into_iter().map(str::to_owned).collect()),
            partitions: self.partition.clone(),
            from: self.last.map_or(RangeStart::At(from.unwrap_or(default)), RangeStart::Last),
            until: until.or((self.last.is_some() && !self.follow).then_some(LogPosition::End)),
            visible: visible(&self.isolation_level),
        })
    }
}

impl RecordOutputArgs {
    /// Whether the key and the value are printed.
    pub(super) fn printed_parts(&self) -> [bool; 2] {
        [self.json || self.keys, true]
    }

    pub(super) fn format(&self) -> PrintFormat {
        if self.json {
            return PrintFormat::Json;
        }
        let columns = [
            self.timestamps.then_some(PrintedColumn::Time),
            self.offsets.then_some(PrintedColumn::Place),
            self.headers.then_some(PrintedColumn::Headers { between: "=", if_none: "" }),
            self.keys.then_some(PrintedColumn::Key),
            Some(PrintedColumn::Value),
        ];
        let mut layout = LineLayout::new(columns.into_iter().flatten().collect(), io::stdout().is_terminal());
        layout.separator = self.separator.clone().unwrap_or(layout.separator);
        PrintFormat::Text(Box::new(layout))
    }
}

/// Validates a condition and returns its text. It is parsed later, because a relative time needs the clock.
fn condition(text: &str) -> Result<String, String> {
    Ok(RecordCondition::parse(text, 0).map(|_| text.to_owned())?)
}

fn column(text: &str) -> Result<String, &'static str> {
    let name = text.trim();
    field_path(name).map(|_| name.to_owned()).ok_or("expected a field such as customer.name, or a JSON pointer")
}

/// Returns which records are visible at `level`, which is one of the [`ISOLATION_LEVELS`].
pub(super) fn visible(level: &str) -> IsolationLevel {
    if level == ISOLATION_LEVELS[0] { IsolationLevel::Committed } else { IsolationLevel::Everything }
}

pub(super) fn span(text: &str) -> Result<Duration, &'static str> {
    duration_or_zero(text)
        .ok()
        .filter(|span| !span.is_zero())
        .ok_or("expected a duration with a unit, such as 500ms or 10s")
}

/// Parses a duration, which may be zero. A number without a unit is in seconds.
pub(super) fn duration_or_zero(text: &str) -> Result<Duration, &'static str> {
    let of_units = || Some(Duration::from_millis(parse_duration_ms(text)?.unsigned_abs()));
    let span = text.parse::<u32>().ok().map(|seconds| Duration::from_secs(seconds.into())).or_else(of_units);
    span.ok_or("expected a duration, such as 90s or 5m")
}
