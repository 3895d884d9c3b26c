//! `ottla redrive`: dead letters go back to where they come from.

use std::process::ExitCode;

use clap::Args;

use super::client::{ClientArgs, run_client};
use super::{print_error, print_line, refuse};
use ottla_base::phrases::printable;
use ottla_client::Address;
use ottla_tools::redrive::{self, Filter, RedrivePlan};

/// Send records of a dead-letter topic back to the topics that they come from, in any Kafka cluster.
///
/// It knows the dead letters of share groups, Kafka Connect, Kafka Streams and Spring by their headers. Each record
/// goes to its original partition with the headers that it had, and with ottla.redrive.attempts, which counts how often
/// it was sent back. Dead letters stay in their topic; a consumer group remembers which ones were sent, so that the
/// next run goes on after them. A run that is stopped can be started again.
///
/// Exit code: 0 everything that was picked was sent, 1 some records were refused or the run ended early, 2 the command
/// line or a setting is wrong.
#[derive(Args)]
pub(super) struct Redrive {
    #[command(flatten)]
    client: ClientArgs,

    /// The topic with the dead letters.
    #[arg(long)]
    topic: String,

    /// Say what would be sent, and send nothing.
    #[arg(long)]
    dry_run: bool,

    /// Send at most this many records a second.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    rate: Option<u32>,

    /// End after this many records.
    #[arg(long, value_name = "N")]
    max_records: Option<u64>,

    /// Only records that come from this topic; may be repeated. It also confirms a topic that is rejected because a
    /// writer of the dead-letter topic has no access to it.
    #[arg(long, value_name = "TOPIC")]
    from: Vec<String>,

    /// Only records that this group, or connector, gave up; may be given often.
    #[arg(long, value_name = "GROUP")]
    group: Vec<String>,

    /// Only records whose error has this text.
    #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    error: String,

    /// Leave records that were sent back this often already.
    #[arg(long, value_name = "N")]
    max_attempts: Option<u32>,

    /// Send everything to this topic instead.
    #[arg(long, value_name = "TOPIC")]
    to: Option<String>,

    /// Also send what an earlier run has sent.
    #[arg(long)]
    again: bool,

    /// The consumer group that remembers what was sent [default: redrive-TOPIC].
    #[arg(long, value_name = "GROUP")]
    memory: Option<String>,
}

impl Redrive {
    pub(super) fn run(&self) -> ExitCode {
        run_client(async |env| {
            let (connector, bootstrap) = match self.client.read(&env) {
                Ok(read) => read,
                Err(why) => return refuse(&format!("redrive: {why}"), 2),
            };
            let mut note = |line: &str| print_error(line);
            let (report, ended) = redrive::run(connector, &self.plan(bootstrap), &mut note).await;
            if ended.is_ok() || report.sent() + report.refused() > 0 {
                print_line(&report);
            }
            match ended {
                Err(why) => refuse(&format!("redrive: {}", printable(&why)), 1),
                Ok(()) => ExitCode::from(u8::from(report.refused() > 0)),
            }
        })
    }

    fn plan(&self, bootstrap: Vec<Address>) -> RedrivePlan {
        RedrivePlan {
            bootstrap,
            memory: self.memory.clone().unwrap_or_else(|| format!("redrive-{}", self.topic)),
            topic: self.topic.clone(),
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
