//! `ottla balance`: prints the plan that balances replicas and leaders across the brokers, and runs it once.

use std::process::ExitCode;

use clap::Args;

use super::balancing_view::{BalancingArgs, reasons, unless_interrupted, wait_until};
use super::signals::Signals;
use super::streaming::run_stream;
use ottla_admin::balancing::{BALANCE_ENABLE, BalancingReport, BalancingRequest};
use ottla_base::phrases::counted;
use ottla_client::KafkaClient;
use ottla_tools::balancing::{self, BalancingError, BalancingRequests};

const GOES_ON: &str =
    "Balancing continues. Check it with `ottla balance --status`, or stop it with `ottla balance --cancel`.";

/// Balance replicas and leaders across the brokers.
///
/// Prints a plan and starts a balancing run, in which the active controller reassigns a few partitions at a time at a
/// throttled rate. The goals, in order of priority, are to spread replicas across racks, relieve full disks, even out
/// each topic's replicas, and even out leaders. With ottla.balance.enable=true, the controller balances continuously.
///
/// Requires the Describe and AlterConfigs permissions on the cluster.
#[derive(Args)]
#[command(after_help = "\
Exit codes:
  0  the run started; with --wait, it completed
  1  the request was rejected, or (with --wait) the run was cancelled or left the cluster unbalanced
  2  invalid command line

Examples:
  ottla balance --dry-run                        # show the plan and its estimated duration
  ottla balance --wait                           # after adding brokers
  ottla balance --wait --replication-factor 3    # after growing from one node to three
  ottla balance --status
  ottla configs set --cluster ottla.balance.enable=true")]
pub(super) struct BalanceArgs {
    /// Show progress until balancing completes. Ctrl-C does not cancel balancing
    #[arg(long)]
    wait: bool,

    /// Raise the replication factor of all topics, including internal topics, to at least N
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=i64::from(i16::MAX)))]
    replication_factor: Option<u16>,

    /// Show the balancing status without starting to balance
    #[arg(long, conflicts_with_all = ["wait", "replication_factor", "dry_run", "throttle", "cancel"])]
    status: bool,

    /// Cancel the balancing run and its reassignments. Completed reassignments are not reverted
    #[arg(long, conflicts_with_all = ["wait", "replication_factor", "dry_run", "throttle"])]
    cancel: bool,

    #[command(flatten)]
    shared: BalancingArgs,
}

impl BalanceArgs {
    pub(super) fn run(self, signals: &Signals) -> ExitCode {
        run_stream(async |env| {
            let client = self.shared.connect(&env).await?;
            match (self.status, self.cancel) {
                (true, _) => self.show(&client).await.map(|()| ExitCode::SUCCESS),
                (_, true) => self.cancel(&client).await.map(|()| ExitCode::SUCCESS),
                _ => self.balance(&client, signals).await,
            }
        })
    }

    async fn show(&self, client: &KafkaClient) -> Result<(), String> {
        let report = self.current_report(client).await?;
        let continuous = report.is_continuous.then(|| format!("Continuous balancing is enabled ({BALANCE_ENABLE})"));
        let sentences =
            Vec::from_iter(BalancingRequests::from_report(&report).sentence().into_iter().chain(continuous));
        if sentences.is_empty() {
            self.shared
                .say("No balancing run or drain is in progress. Preview the plan with `ottla balance --dry-run`");
            self.shared.print_if_json(&report);
        } else {
            self.shared.print_plan(&report, false, &[]);
            self.shared.say(sentences.join(". "));
        }
        Ok(())
    }

    async fn cancel(&self, client: &KafkaClient) -> Result<(), String> {
        let report = self.current_report(client).await?;
        let continuous = match report.is_continuous {
            true => format!(". To stop continuous balancing, run `ottla configs set --cluster {BALANCE_ENABLE}=false`"),
            false => String::new(),
        };
        if !report.is_running_once {
            return Err(format!("No balancing run is in progress, so nothing was changed{continuous}"));
        }
        balancing::cancel_run(client).await?;
        self.shared.say(format!("Balancing cancelled{continuous}"));
        self.shared.print_if_json(&self.current_report(client).await?);
        Ok(())
    }

    async fn balance(&self, client: &KafkaClient, signals: &Signals) -> Result<ExitCode, String> {
        let plan = self.plan(client).await?;
        self.shared.print_plan(&plan, self.wait && !self.shared.dry_run, &[]);
        if self.shared.dry_run {
            super::balancing_view::check_gate(&plan)?;
            self.shared.say("Nothing was changed");
            return Ok(ExitCode::SUCCESS);
        }
        self.shared.set_throttle(client).await?;
        balancing::start_run(client, self.replication_factor).await?;
        if self.wait {
            return unless_interrupted(signals, GOES_ON, Box::pin(self.finish(client))).await;
        }
        if plan.partitions_left > 0 {
            self.shared.say("Balancing started. Check its progress with `ottla balance --status`");
        }
        Ok(ExitCode::SUCCESS)
    }

    async fn finish(&self, client: &KafkaClient) -> Result<(), String> {
        self.shared.say("Balancing started");
        let ended = wait_until("balance", client, |report| !report.is_running_once).await;
        ended.map_err(|why| format!("{why}\n{GOES_ON}"))?;
        // A cancelled run ends just like a completed one, so only the plan for the next run can distinguish them.
        let next = self.plan(client).await?;
        self.shared.print_if_json(&next);
        if next.partitions_left > 0 {
            return Err(format!(
                "The balancing run ended with {} still to move. Either it was cancelled, or the cluster changed in \
                 the meantime. Run `ottla balance` again.",
                counted(next.partitions_left, "partition")
            ));
        }
        if !next.obstacles.is_empty() {
            return Err(format!(
                "The balancing run ended, but could not fully balance the cluster.{}",
                reasons(&next.obstacles)
            ));
        }
        self.shared.say("The cluster is balanced");
        Ok(())
    }

    async fn plan(&self, client: &KafkaClient) -> Result<BalancingReport, BalancingError> {
        balancing::plan_run(client, self.replication_factor, self.shared.moves_named()).await
    }

    async fn current_report(&self, client: &KafkaClient) -> Result<BalancingReport, BalancingError> {
        let request = BalancingRequest { moves_named: self.shared.moves_named(), ..BalancingRequest::default() };
        balancing::report(client, &request).await
    }
}
