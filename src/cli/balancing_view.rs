//! Code shared by `ottla drain` and `ottla balance`: their flags, printing the plan as tables or JSON, and waiting for
//! completion.
//!
//! Invariant: with `--json`, standard output has exactly one line, and human-readable messages go to standard error.

use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use serde::Serialize;
use signal_hook::consts::{SIGINT, SIGTERM};

use super::client::ClientArgs;
use super::output::{print_json, print_table};
use super::progress::ProgressLine;
use super::signals::Signals;
use super::{print_error, print_line, refuse};
use ottla_admin::balancing::{
    BALANCE_THROTTLE, BalancingReport, BrokerBalance, MOVES_LISTED_MAX, PartitionMove, ReassignmentBlocker,
};
use ottla_base::env::Env;
use ottla_base::phrases::{byte_size, counted, grouped, printable};
use ottla_client::KafkaClient;
use ottla_tools::balancing::{self, words};

/// The number of planned moves that are printed without `--all-moves`.
const MOVES_SHOWN: usize = 10;
/// How long to wait for an unresponsive broker before trying the next one.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);

// Not a doc comment, because clap would use it as the command's help text.
#[derive(Args)]
pub(super) struct BalancingArgs {
    /// Print the plan without changing anything
    #[arg(long)]
    pub dry_run: bool,

    /// Limit reassignment traffic per broker, in bytes per second, such as 20MB or 1GiB. The limit applies separately
    /// to incoming and outgoing traffic. It is saved as a cluster setting, so it also applies to future balancing and
    /// drains
    #[arg(long, value_name = "RATE", value_parser = balancing::parse_rate, allow_negative_numbers = true)]
    throttle: Option<u64>,

    /// Print all reassignments, not only the first ten
    #[arg(long)]
    all_moves: bool,

    /// Print the full plan, or the final state after waiting, as one line of JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Serialize)]
struct TimedReport<'a> {
    #[serde(flatten)]
    report: &'a BalancingReport,
    least_time_ms: i64,
}

impl BalancingArgs {
    /// Connects a client that fails over to other brokers if its bootstrap broker becomes unavailable.
    pub(super) async fn connect(&self, env: &Env) -> Result<KafkaClient, String> {
        Ok(self.client.connect(env).await?.with_request_timeout(REQUEST_TIMEOUT).rotating().await?)
    }

    pub(super) fn moves_named(&self) -> usize {
        if self.all_moves || self.json { MOVES_LISTED_MAX } else { MOVES_SHOWN }
    }

    /// Prints a sentence, and appends a period.
    pub(super) fn say(&self, sentence: impl AsRef<str>) {
        let line = format!("{}.", printable(sentence.as_ref()));
        if self.json { print_error(&line) } else { print_line(line) }
    }

    /// Prints a plan, with its estimated duration at the `--throttle` rate. With `--json`, nothing is printed if
    /// `is_followed`, because the final state is printed instead. The tables omit the obstacles in `in_error`, which
    /// the command's error message lists.
    pub(super) fn print_plan(&self, plan: &BalancingReport, is_followed: bool, in_error: &[ReassignmentBlocker]) {
        let throttle_bytes_per_second = self.throttle.unwrap_or(plan.throttle_bytes_per_second);
        let plan = &BalancingReport { throttle_bytes_per_second, ..plan.clone() };
        if !self.json {
            print_tables(plan, in_error);
        } else if !is_followed {
            self.print_if_json(plan);
        }
    }

    pub(super) fn print_if_json(&self, report: &BalancingReport) {
        if self.json {
            print_json(&TimedReport { report, least_time_ms: balancing::least_time_ms(report) });
        }
    }

    /// Sets `--throttle`, if it is given.
    pub(super) async fn set_throttle(&self, client: &KafkaClient) -> Result<(), String> {
        if let Some(rate) = self.throttle {
            balancing::set_throttle(client, rate).await?;
            self.say(format!("Set the throttle to {}/s ({BALANCE_THROTTLE})", byte_size(rate)));
        }
        Ok(())
    }
}

/// Shows progress, labeled with `command`, and returns the first report for which `is_over` returns true.
pub(super) async fn wait_until(
    command: &'static str,
    client: &KafkaClient,
    is_over: impl Fn(&BalancingReport) -> bool,
) -> Result<BalancingReport, String> {
    let env = client.env();
    let mut line = ProgressLine::new(command, env.now());
    let last = balancing::follow(client, is_over, |changes| match changes {
        Ok(report) => {
            // While partitions are moving, the numbers in the obstacles change with every report, so they are not
            // shown.
            let obstacles = report.obstacles.iter().filter(|_| report.partitions_left == 0).map(words::obstacle);
            let notes = words::rest(report).into_iter().chain(obstacles).map(|note| note + ".");
            line.show(env.now(), &words::progress(report), notes.collect());
        }
        Err(error) => line.show(env.now(), "waiting for the controller", vec![error.clone().into()]),
    });
    Ok(last.await?)
}

/// Runs `work`. If SIGINT or SIGTERM arrives first, prints `parting` and returns the shell's exit code for that signal.
pub(super) async fn unless_interrupted(
    signals: &Signals,
    parting: &str,
    work: impl Future<Output = Result<(), String>>,
) -> Result<ExitCode, String> {
    let signal = tokio::select! {
        biased;
        name = signals.next() => if name == "SIGINT" { SIGINT } else { SIGTERM },
        outcome = work => return outcome.map(|()| ExitCode::SUCCESS),
    };
    Ok(refuse(parting, 128 + signal as u8))
}

/// Formats the obstacles for an error message, each on a new line.
pub(super) fn reasons(obstacles: &[ReassignmentBlocker]) -> String {
    String::from_iter(obstacles.iter().map(|obstacle| format!("\n  {}.", words::obstacle(obstacle))))
}

fn print_tables(plan: &BalancingReport, in_error: &[ReassignmentBlocker]) {
    print_table(&["BROKER", "RACK", "STATE", "REPLICAS", "LEADERS", "STORED", "DISK"], plan.brokers.iter().map(row));
    let under_way = plan.under_way.iter().map(|it| move_row(it, format!("{} copied", byte_size(it.copied_bytes))));
    let moves = Vec::from_iter(under_way.chain(plan.planned.iter().map(|it| move_row(it, "planned".into()))));
    let unnamed = plan.partitions_left.saturating_sub(moves.len());
    if !moves.is_empty() {
        print_line("");
        print_table(&["TOPIC", "PARTITION", "FROM", "TO", "SIZE", "STATE"], moves);
        if unnamed > 0 {
            let hint = if plan.planned.len() == MOVES_SHOWN { " (--all-moves)" } else { "" };
            print_line(format_args!("and {}{hint}", counted(unnamed, "other partition")));
        }
    }
    print_line(format_args!("\n{}.", words::remaining_work_text(plan)));
    let pinned = Some(plan.pinned_topics.join(", ")).filter(|topics| !topics.is_empty());
    let pinned = pinned.map(|topics| {
        format!(
            "These topics were reassigned manually and will not be moved until you start a \
            new balancing run: {topics}"
        )
    });
    let obstacles = plan.obstacles.iter().filter(|obstacle| !in_error.contains(obstacle)).map(words::obstacle);
    for sentence in words::rest(plan).into_iter().chain(obstacles).chain(pinned) {
        print_line(format_args!("{}.", printable(&sentence)));
    }
}

fn row(broker: &BrokerBalance) -> Vec<String> {
    let change = |now: usize, planned: usize| match now == planned {
        true => grouped(now as u64),
        false => format!("{} -> {}", grouped(now as u64), grouped(planned as u64)),
    };
    let cells = [
        Some(broker.id.to_string()),
        broker.rack.clone(),
        Some(words::broker_state(broker)),
        Some(change(broker.replicas, broker.planned_replicas)),
        Some(change(broker.leaders, broker.planned_leaders)),
        broker.log_bytes.map(byte_size),
        broker.disk_percent.map(|percent| format!("{percent} %")),
    ];
    cells.map(|cell| cell.unwrap_or_else(|| "-".into())).into()
}

fn move_row(moved: &PartitionMove, state: String) -> Vec<String> {
    let [from, to] = [&moved.from, &moved.to].map(|ids| words::id_list(ids, ","));
    let size = words::size(moved).map_or("-".into(), byte_size);
    vec![moved.topic.clone(), moved.partition.to_string(), from, to, size, state]
}

/// Fails a dry run if the feature gate would reject the real run.
pub(super) fn check_gate(plan: &BalancingReport) -> Result<(), String> {
    plan.resting.clone().filter(|_| plan.is_gated).map_or(Ok(()), Err)
}
