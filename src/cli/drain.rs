//! `ottla drain`: moves all replicas and leaders off brokers, and optionally removes those brokers from the cluster.

use std::process::ExitCode;

use clap::{ArgGroup, Args};

use super::balancing_view::{BalancingArgs, reasons, unless_interrupted, wait_until};
use super::signals::Signals;
use super::streaming::run_stream;
use ottla_admin::balancing::{BalancingReport, BalancingRequest, ReassignmentBlocker};
use ottla_client::{Destination, KafkaClient};
use ottla_tools::balancing::words::{id_list, named, subject};
use ottla_tools::balancing::{self, BalancingError, BalancingRequests, DepartingNodes, DrainStatus};

/// The flags that require a node ID.
const REQUEST_FLAGS: [&str; 5] = ["wait", "remove", "cancel", "dry_run", "throttle"];

/// Move all replicas and leaders off brokers, and optionally remove the brokers.
///
/// The active controller reassigns a few partitions at a time, at a throttled rate, and continues after this command
/// exits. No new replicas are assigned to a drained broker unless you cancel the drain. Without a broker ID, the
/// command shows the active drains.
///
/// Requires the Describe and AlterConfigs permissions on the cluster. --remove also requires the Alter permission.
#[derive(Args)]
#[command(group(ArgGroup::new("order").args(REQUEST_FLAGS).multiple(true).requires("ids")))]
#[command(after_help = "\
Exit codes:
  0  the drain started; with --wait, it completed
  1  the drain was rejected or cancelled, or is stuck and needs your action; a stuck drain stays active
  2  invalid command line

Examples:
  ottla drain 4 --dry-run                # show the plan and its estimated duration
  ottla drain 4 --wait --throttle 100MB
  ottla drain 4 5 --remove               # afterwards, stop their processes
  ottla drain                            # show progress
  ottla drain 4 --cancel")]
pub(super) struct DrainArgs {
    /// The IDs of the brokers to drain
    #[arg(value_name = "ID", value_delimiter = ',', allow_negative_numbers = true)]
    #[arg(value_parser = clap::value_parser!(i32).range(0..))]
    ids: Vec<i32>,

    /// Show progress until the brokers are empty. Ctrl-C does not cancel the drain
    #[arg(long)]
    wait: bool,

    /// Wait for the drain to complete, then unregister the brokers and remove them from the controller quorum. If the
    /// command is interrupted, you can safely rerun it
    #[arg(long)]
    remove: bool,

    /// Cancel the drain and its reassignments. Completed reassignments are not reverted
    #[arg(long, conflicts_with_all = ["wait", "remove", "dry_run", "throttle"])]
    cancel: bool,

    #[command(flatten)]
    shared: BalancingArgs,
}

impl DrainArgs {
    pub(super) fn run(self, signals: &Signals) -> ExitCode {
        run_stream(async |env| {
            let client = self.shared.connect(&env).await?;
            match self.ids.as_slice() {
                [] => self.show(&client).await.map(|()| ExitCode::SUCCESS),
                _ if self.cancel => self.cancel(&client).await.map(|()| ExitCode::SUCCESS),
                _ => self.drain(&client, signals).await,
            }
        })
    }

    async fn show(&self, client: &KafkaClient) -> Result<(), String> {
        let report = self.plan(client, &[]).await?;
        match BalancingRequests::from_report(&report).draining.as_slice() {
            [] => {
                self.shared.say("No broker is draining");
                self.shared.print_if_json(&report);
            }
            draining => {
                self.shared.print_plan(&report, false, &[]);
                self.shared.say(format!("{} draining", subject(draining)));
            }
        }
        Ok(())
    }

    async fn cancel(&self, client: &KafkaClient) -> Result<(), String> {
        let draining = BalancingRequests::from_report(&self.plan(client, &[]).await?).draining;
        let ended = Vec::from_iter(draining.iter().copied().filter(|id| self.ids.contains(id)));
        if ended.is_empty() {
            let requested = subject(&self.ids);
            let draining = named("broker", &draining);
            return Err(format!("{requested} not draining, so nothing was changed. Currently draining: {draining}"));
        }
        balancing::cancel_drain(client, &ended).await?;
        self.shared.say(format!("{} no longer draining. Run `ottla balance` to move replicas back", subject(&ended)));
        self.shared.print_if_json(&self.plan(client, &[]).await?);
        Ok(())
    }

    async fn drain(&self, client: &KafkaClient, signals: &Signals) -> Result<ExitCode, String> {
        let plan = self.plan(client, &self.ids).await?;
        let departing_brokers = self.departing_brokers(client, &plan).await?;
        let brokers = &departing_brokers.brokers;
        let obstacles = departing_brokers.permanent_obstacles(&plan);
        if !departing_brokers.absent.is_empty() {
            self.shared.say(format!("{} already removed", subject(&departing_brokers.absent)));
        }
        let waits = (self.wait || self.remove) && !self.shared.dry_run && obstacles.is_empty();
        match brokers.is_empty() {
            true => self.shared.print_if_json(&plan),
            false => self.shared.print_plan(&plan, waits, &obstacles),
        }
        if self.shared.dry_run {
            super::balancing_view::check_gate(&plan)?;
            return self.report_dry_run(&departing_brokers, &obstacles).map(|()| ExitCode::SUCCESS);
        }
        if !brokers.is_empty() {
            self.shared.set_throttle(client).await?;
            balancing::start_drain(client, brokers).await?;
        }
        if !obstacles.is_empty() {
            return Err(blocked_message(brokers, &obstacles));
        }
        if !waits {
            self.shared.say(format!("{} draining. Run `ottla drain` to check progress", subject(brokers)));
            return Ok(ExitCode::SUCCESS);
        }
        let again = if self.remove { "finish the removal" } else { "keep waiting" };
        let goes_on = format!("The drain continues. Rerun this command to {again}, or stop the drain with --cancel.");
        unless_interrupted(signals, &goes_on, Box::pin(self.finish(client, &departing_brokers, &goes_on))).await
    }

    async fn plan(&self, client: &KafkaClient, drain: &[i32]) -> Result<BalancingReport, BalancingError> {
        let drain = drain.to_vec();
        let moves_named = self.shared.moves_named();
        balancing::report(client, &BalancingRequest { drain, moves_named, ..BalancingRequest::default() }).await
    }

    async fn departing_brokers(
        &self,
        client: &KafkaClient,
        plan: &BalancingReport,
    ) -> Result<DepartingNodes, BalancingError> {
        match self.remove {
            true => DepartingNodes::to_remove(&self.ids, plan, &client.describe_quorum(Destination::Any).await?),
            false => DepartingNodes::to_drain(&self.ids, plan),
        }
    }

    fn report_dry_run(
        &self,
        departing_brokers: &DepartingNodes,
        obstacles: &[ReassignmentBlocker],
    ) -> Result<(), String> {
        if !obstacles.is_empty() {
            return Err(format!(
                "The drain cannot complete in the cluster's current state. Nothing was changed.{}",
                reasons(obstacles)
            ));
        }
        if !departing_brokers.voters.is_empty() {
            self.shared.say(format!(
                "Dry run: after the drain, {} would be removed from the quorum",
                named("voter", &departing_brokers.voters)
            ));
        }
        if self.remove && !departing_brokers.brokers.is_empty() {
            self.shared.say(format!(
                "Dry run: after the drain, {} would be unregistered",
                named("broker", &departing_brokers.brokers)
            ));
        }
        self.shared.say("Nothing was changed");
        Ok(())
    }

    /// Waits until the brokers are drained, and then removes the nodes if `--remove` was given.
    async fn finish(
        &self,
        client: &KafkaClient,
        departing_brokers: &DepartingNodes,
        goes_on: &str,
    ) -> Result<(), String> {
        let brokers = &departing_brokers.brokers;
        let interrupted = |why: String| format!("{why}\n{goes_on}");
        if !brokers.is_empty() {
            self.shared.say(format!("{} draining", subject(brokers)));
            let is_over = |report: &BalancingReport| departing_brokers.standing(report) != DrainStatus::Moving;
            let last = wait_until("drain", client, is_over).await.map_err(interrupted)?;
            self.shared.print_if_json(&last);
            match departing_brokers.standing(&last) {
                DrainStatus::Stuck(obstacles) => return Err(blocked_message(brokers, &obstacles)),
                DrainStatus::Cancelled(ids) => {
                    return Err(format!("The drain of {} was cancelled", named("broker", &ids)));
                }
                DrainStatus::Empty | DrainStatus::Moving => self.shared.say(format!("{} empty", subject(brokers))),
            }
        }
        if self.remove {
            let removed = balancing::remove_nodes(client, departing_brokers, |step| self.shared.say(step)).await;
            removed.map_err(|why| interrupted(why.into()))?;
        }
        Ok(())
    }
}

fn blocked_message(brokers: &[i32], obstacles: &[ReassignmentBlocker]) -> String {
    let reasons = reasons(obstacles);
    let ids = id_list(brokers, " ");
    format!(
        "The drain cannot move every replica.{reasons}\nIt stays active: it moves the other replicas now, and the \
         blocked replicas once you fix the problem.\nMeanwhile, a new topic's replication factor cannot exceed the \
         number of brokers that are not draining.\nTo cancel the drain, run `ottla drain {ids} --cancel`."
    )
}
