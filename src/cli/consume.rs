//! `ottla consume`: records become lines.

use std::io::{self, IsTerminal};
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;

use super::client::ClientArgs;
use super::signals::Signals;
use super::streaming::{complain, output_closed, record_output, run_stream, separator, until_signal, warn};
use super::{print_error, refuse};
use ottla_base::env::Env;
use ottla_base::ids::WallMillis;
use ottla_client::{ResetPolicy, TopicInterest, Visible};
use ottla_tools::records::{
    ConsumeEnd, Consumption, LineLayout, LogPosition, PrintFormat, PrintedColumn, RangePlan, RangeStart, RecordPrinter,
    StopRequest, parse_span_ms,
};

pub(super) const ISOLATION_LEVELS: [&str; 2] = ["read_committed", "read_uncommitted"];
const RANGE: &str = "Which records";
const OUTPUT: &str = "How they are printed";

/// Print the records of a topic: new ones as they come, or a range by offset or time.
///
/// It joins no group and commits nothing, unless --group names one. Records of one partition come in their order.
///
/// A POSITION is start, end, an offset, a span before now (-90s, -15m, -2h, -7d), a time with its zone
/// (2026-02-05T19:14:00Z), a date in UTC, or @ and milliseconds since 1970. It holds for each partition; an offset
/// outside a partition stands for its nearer end.
///
/// Exit code: 0 done, 1 an error, 2 the command line is wrong. A signal before the end of a range gives 130 or 143.
#[derive(Args)]
#[command(after_help = "Examples:
  ottla consume orders --from-beginning --keys
  ottla consume orders --last 10
  ottla consume orders --from -2h --until -1h --timestamps
  ottla consume orders --partition 3 --from 1200 -n 1 --headers
  ottla consume orders --until end --json | jq -r .key
  ottla consume orders --group billing --from-beginning --timeout 5s")]
pub(super) struct ConsumeArgs {
    /// The topic to read.
    topic: String,

    /// Begin with the oldest record. With --group: where the group has no offset.
    #[arg(long, short = 'b', conflicts_with_all = ["from", "last"], help_heading = RANGE)]
    from_beginning: bool,

    /// Begin here [default: end; with --until: start]
    #[arg(long, value_name = "POSITION", allow_hyphen_values = true, conflicts_with = "last", help_heading = RANGE)]
    from: Option<String>,

    /// End before this position, and at the present end at the latest.
    #[arg(long, visible_alias = "to", value_name = "POSITION", allow_hyphen_values = true, help_heading = RANGE)]
    until: Option<String>,

    /// Print the last N records of each partition, and end.
    #[arg(long, value_name = "N", help_heading = RANGE)]
    last: Option<u64>,

    /// With --last: go on with new records.
    #[arg(long, short, requires = "last", conflicts_with = "until", help_heading = RANGE)]
    follow: bool,

    /// Only these partitions.
    #[arg(long, short, value_name = "N,...", value_delimiter = ',', help_heading = RANGE)]
    partition: Vec<i32>,

    /// End after this many records.
    #[arg(long, short = 'n', value_name = "N", help_heading = RANGE)]
    max_messages: Option<u64>,

    /// End when no record has come for so long: 500ms, 10s, 5m.
    #[arg(long, value_name = "SPAN", value_parser = span, help_heading = RANGE)]
    timeout: Option<Duration>,

    /// With read_uncommitted, records of open and aborted transactions are printed too.
    #[arg(long, value_name = "LEVEL", value_parser = ISOLATION_LEVELS, default_value = "read_committed")]
    #[arg(help_heading = RANGE)]
    isolation_level: String,

    /// Join this consumer group, go on from its offsets, and commit what is printed.
    #[arg(long, short, conflicts_with_all = ["from", "until", "last", "partition"], help_heading = RANGE)]
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    group: Option<String>,

    /// Print the time of each record, in UTC.
    #[arg(long, help_heading = OUTPUT)]
    timestamps: bool,

    /// Print PARTITION:OFFSET.
    #[arg(long, help_heading = OUTPUT)]
    offsets: bool,

    /// Print the headers as NAME=VALUE,...
    #[arg(long, help_heading = OUTPUT)]
    headers: bool,

    /// Print the key. A missing key, and the value of a tombstone, are printed as null.
    #[arg(long, short, help_heading = OUTPUT)]
    keys: bool,

    /// What stands between those parts and the value [default: a tab]
    #[arg(long, value_name = "TEXT", value_parser = separator, help_heading = OUTPUT)]
    separator: Option<String>,

    /// Print each record whole as a JSON object, which `ottla produce --json` reads back without loss.
    ///
    /// The fields are topic, partition, offset, timestamp, key, value and headers. Bytes that are not UTF-8 stand in
    /// key_base64 or value_base64 instead.
    #[arg(long, conflicts_with = "separator", help_heading = OUTPUT)]
    json: bool,

    #[command(flatten)]
    client: ClientArgs,
}

impl ConsumeArgs {
    pub(super) fn run(&self, signals: &Signals) -> ExitCode {
        run_stream(async |env| match self.plan(env.wall_ms()) {
            Ok(plan) => self.consume(&env, signals, plan).await,
            Err(why) => Ok(refuse(&why, 2)),
        })
    }

    async fn consume(&self, env: &Env, signals: &Signals, plan: RangePlan) -> Result<ExitCode, String> {
        let [client, second] = match self.group {
            Some(_) => self.client.connect_twice(env).await?,
            None => self.client.connect(env).await.map(|client| [client.clone(), client])?,
        };
        if client.topic(&self.topic).await?.is_none() {
            return Err(format!("topic {} does not exist; ottla topics --list shows those that do", self.topic));
        }
        let is_at_end = matches!(plan.from, RangeStart::At(LogPosition::End)) && self.group.is_none();
        if is_at_end && plan.until.is_none() && io::stdout().is_terminal() {
            print_error("Waiting for new records; --from-beginning prints the older ones too. Ctrl-C ends.");
        }
        let (stop, has_end) = (StopRequest::default(), plan.until.is_some() || self.max_messages.is_some());
        let printer = RecordPrinter::new(self.format(), record_output()?, self.max_messages);
        let mut consumption = Consumption::new(env, printer, self.timeout, &stop);
        let closed = stop.clone();
        env.spawn(async move {
            output_closed().await;
            closed.make();
        });
        let consumed = Box::pin(async {
            let Some(group) = &self.group else { return consumption.of_ranges(&client, &plan, warn).await };
            let reset = if self.from_beginning { ResetPolicy::Earliest } else { ResetPolicy::Latest };
            let settings = Consumption::member_settings(group, reset, plan.visible);
            consumption.of_group([client, second], settings, plan.topics).await
        });
        Ok(match until_signal(env, signals, &stop, consumed).await {
            (Ok(ConsumeEnd::Stopped), Some(signal)) if has_end => signal,
            (Ok(_), _) => ExitCode::SUCCESS,
            (Err(why), _) => complain(&why),
        })
    }

    fn plan(&self, now_ms: WallMillis) -> Result<RangePlan, String> {
        let position = |flag: &str, text: &Option<String>| {
            let parse = |text: &String| LogPosition::parse(text, now_ms).map_err(|why| format!("{flag} {text}: {why}"));
            text.as_ref().map(parse).transpose()
        };
        let (from, until) = (position("--from", &self.from)?, position("--until", &self.until)?);
        if let (Some(LogPosition::Offset(first)), Some(LogPosition::Offset(end)))
        | (Some(LogPosition::Time(first)), Some(LogPosition::Time(end))) = (from, until)
            && first > end
        {
            return Err("--from lies behind --until".into());
        }
        let default = if self.from_beginning || until.is_some() { LogPosition::Start } else { LogPosition::End };
        Ok(RangePlan {
            topics: TopicInterest::Listed([self.topic.clone()].into()),
            partitions: self.partition.clone(),
            from: self.last.map_or(RangeStart::At(from.unwrap_or(default)), RangeStart::Last),
            until: until.or((self.last.is_some() && !self.follow).then_some(LogPosition::End)),
            visible: visible(&self.isolation_level),
        })
    }

    fn format(&self) -> PrintFormat {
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

/// What one of the [`ISOLATION_LEVELS`] sees.
pub(super) fn visible(level: &str) -> Visible {
    if level == ISOLATION_LEVELS[0] { Visible::Committed } else { Visible::Everything }
}

pub(super) fn span(text: &str) -> Result<Duration, &'static str> {
    let ms = parse_span_ms(text).filter(|ms| *ms > 0).ok_or("expected a span with its unit, such as 500ms or 10s")?;
    Ok(Duration::from_millis(ms.unsigned_abs()))
}
