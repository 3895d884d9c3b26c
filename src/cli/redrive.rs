//! `ottla redrive`: sends dead-letter records back to their original topics.

use std::process::ExitCode;

use clap::Args;
use serde_json::{Value, json};

use super::client::{ClientArgs, run_client};
use super::grammar::TopicArg;
use super::output::print_json;
use super::{print_error, print_line, refuse};
use ottla_base::phrases::printable;
use ottla_tools::redrive::{self, Filter, RedrivePlan, RedriveReport};

/// Send records from a dead-letter topic back to their original topics.
///
/// Works with any Kafka cluster, and recognizes the dead-letter headers of share groups, Kafka Connect, Kafka Streams
/// and Spring. Each record is sent to its original partition with its original headers, plus ottla.redrive.attempts,
/// which counts how many times the record was sent back (redriven).
///
/// Records stay in the dead-letter topic. A consumer group tracks which records were sent, so the command skips them
/// the next time. If the command is interrupted, you can run it again.
///
/// Exit codes: 0 all selected records were sent, 1 some records were rejected or the command stopped early, 2 invalid
/// command line or configuration.
#[derive(Args)]
pub(super) struct Redrive {
    #[command(flatten)]
    pub client: ClientArgs,

    #[command(flatten)]
    topic: TopicArg,

    /// Print the counts as one line of JSON.
    #[arg(long)]
    json: bool,

    /// Show what would be sent without sending anything.
    #[arg(long)]
    dry_run: bool,

    /// The maximum number of records to send per second.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    rate: Option<u32>,

    /// Exit after this many records.
    #[arg(long, value_name = "N")]
    max_records: Option<u64>,

    /// Send back only records that came from this topic; can be repeated.
    ///
    /// A header names each record's original topic, and anyone who can write to the dead-letter topic could forge that
    /// header. The command therefore checks that all such users also have access to the original topic. This check is
    /// skipped for topics that you specify with --from.
    #[arg(long, value_name = "TOPIC")]
    from: Vec<String>,

    /// Send back only records that this group or connector failed to process; can be repeated.
    #[arg(long, value_name = "GROUP")]
    group: Vec<String>,

    /// Send only records whose error contains this text.
    #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    error: String,

    /// Skip records that were already redriven this many times.
    #[arg(long, value_name = "N")]
    max_attempts: Option<u32>,

    /// Send all records to this topic instead of their original topics.
    #[arg(long, value_name = "TOPIC")]
    to: Option<String>,

    /// Include records that an earlier redrive already sent.
    #[arg(long)]
    again: bool,

    /// The consumer group that tracks which records were sent [default: redrive-TOPIC].
    #[arg(long, value_name = "GROUP")]
    memory: Option<String>,
}

impl Redrive {
    pub(super) fn run(&self) -> ExitCode {
        run_client(async |env| {
            let client = match self.client.client_as(&env, "ottla-redrive") {
                Ok(client) => client,
                Err(why) => return refuse(&format!("redrive: {why}"), 2),
            };
            let mut note = |line: &str| print_error(line);
            let (report, ended) = redrive::run(&client, &self.plan(), &mut note).await;
            if ended.is_ok() || report.sent() + report.refused() > 0 {
                if self.json { print_json(&self.report_json(&report)) } else { print_line(&report) }
            }
            match ended {
                Err(why) => refuse(&format!("redrive: {}", printable(&why.0)), 1),
                Ok(()) => ExitCode::from(u8::from(report.refused() > 0)),
            }
        })
    }

    fn report_json(&self, report: &RedriveReport) -> Value {
        let topics = report.topics().iter().map(|(topic, counts)| {
            json!({"topic": topic, "sent": counts.sent, "skipped": counts.left_out, "rejected": counts.refused})
        });
        let reasons = report.reasons().iter().map(|(reason, count)| json!({"reason": reason, "count": count}));
        json!({
            "dry_run": self.dry_run, "sent": report.sent(), "rejected": report.refused(),
            "topics": Vec::from_iter(topics), "rejections": Vec::from_iter(reasons),
        })
    }

    fn plan(&self) -> RedrivePlan {
        RedrivePlan {
            is_from_console: false,
            memory: self.memory.clone().unwrap_or_else(|| format!("redrive-{}", self.topic.name())),
            topic: self.topic.name().to_owned(),
            to: self.to.clone(),
            again: self.again,
            is_dry_run: self.dry_run,
            rate: self.rate,
            records_max: self.max_records,
            filter: Filter {
                origins: self.from.clone(),
                readers: self.group.clone(),
                error: self.error.clone(),
                attempts_max: self.max_attempts,
            },
        }
    }
}
