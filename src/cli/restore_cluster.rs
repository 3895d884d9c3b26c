//! `ottla restore-cluster`: restores a cluster from nothing but its tiered storage bucket.

use std::process::ExitCode;

use clap::Args;

use super::output::{confirm, print_json, print_table};
use super::progress::with_progress;
use super::storage::controller_endpoints;
use super::streaming::report_error;
use super::{CLOSE_TIMEOUT, print_error, print_line, refuse};
use ottla_api::supported_features;
use ottla_base::env::Env;
use ottla_base::ids::BrokerId;
use ottla_base::phrases::byte_size;
use ottla_base::timestamps::timestamp_text;
use ottla_config::Config;
use ottla_offline::{
    ClusterRestore, ClusterRestoreOptions, ListedPoint, RestoreSummary, Transfer, TransferProgress,
    examine_restore_point, list_restore_points,
};

/// Restore a cluster from tiered storage after all of its disks are lost.
///
/// Run this on every new broker and controller, with the configuration that the node will start with, including
/// ottla.tier.url and the root key if one was used. On the first node, the command asks for confirmation and takes over
/// the bucket from the lost cluster. On the other nodes, it joins the same restore, even if some nodes have already
/// started.
///
/// Topics, settings, users, ACLs and groups are restored from the newest restore point (a snapshot of the cluster
/// metadata in the bucket). Tiered topics and compacted topics are restored with the records that are in the bucket.
/// Other topics start empty.
///
/// The command reports what was restored and what is missing. If the command is interrupted, run it again: a broker
/// does not start on an incomplete restore.
///
/// Exit codes: 0 success, 1 failed or not confirmed, 2 invalid command line or configuration.
#[derive(Args)]
#[command(after_help = "\
Examples:
  ottla restore-cluster --config server.properties --dry-run
  ottla restore-cluster --config server.properties                  # on each node
  ottla restore-cluster --config server.properties --brokers 4,5    # different IDs, or fewer brokers")]
pub(super) struct RestoreClusterArgs {
    /// The IDs of all brokers in the new cluster [default: the lost cluster's broker IDs]
    #[arg(long, value_name = "ID,...", value_delimiter = ',', value_parser = clap::value_parser!(i32).range(0..))]
    brokers: Vec<i32>,

    /// The cluster to restore, if the bucket contains several.
    #[arg(long, value_name = "ID", allow_hyphen_values = true)]
    cluster_id: Option<String>,

    /// The number that identifies a restore attempt. Use this flag only if an error message asks for it, for example
    /// after an unfinished restore. The message gives the number to use.
    #[arg(long, value_name = "NUMBER")]
    generation: Option<i64>,

    /// Restore this topic without its records, and delete all its data from the bucket after the cluster starts; can be
    /// repeated. Use this flag if, for example, some of the topic's data is missing from the bucket.
    #[arg(long, value_name = "NAME")]
    skip_topic: Vec<String>,

    /// List the restore points (snapshots of the cluster metadata) in the bucket without changing anything.
    #[arg(long, conflicts_with_all = ["yes", "dry_run", "restore_point"])]
    list: bool,

    /// The restore point to use, as shown by --list. For example, choose a point before a topic was deleted [default:
    /// the newest]
    #[arg(long, value_name = "NAME")]
    restore_point: Option<String>,

    /// Show what would be restored and what would be missing. Read-only, and safe while the cluster is running.
    #[arg(long, conflicts_with = "yes")]
    dry_run: bool,

    /// Print the report as one line of JSON, including the offsets of every partition.
    #[arg(long)]
    json: bool,

    /// Do not ask for confirmation.
    #[arg(long, short = 'y')]
    yes: bool,
}

impl RestoreClusterArgs {
    pub(super) fn run(&self, config: &Config) -> ExitCode {
        let progress = &TransferProgress::default();
        let supported = supported_features().iter().map(|it| (it.name.to_owned(), (it.min, it.max))).collect();
        let endpoints = controller_endpoints(config);
        let transfer = Transfer { sources: Vec::new(), config, endpoints, supported, progress };
        let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => runtime,
            Err(failure) => return refuse(&format!("cannot initialize asynchronous I/O: {failure}"), 1),
        };
        let env = runtime.block_on(async { Env::real() });
        let outcome = self.restore(&runtime, &env, &transfer);
        env.join_threads(CLOSE_TIMEOUT);
        outcome.map_or_else(|why| report_error(&why), |()| ExitCode::SUCCESS)
    }

    /// Runs the restore. Progress is shown only after the confirmation prompt.
    fn restore(&self, runtime: &tokio::runtime::Runtime, env: &Env, transfer: &Transfer<'_>) -> Result<(), String> {
        let brokers = self.brokers.iter().copied().map(BrokerId).collect();
        let cluster_id = self.cluster_id.clone();
        let generation = self.generation;
        let skipped = self.skip_topic.iter().cloned().collect();
        let choices =
            ClusterRestoreOptions { cluster_id, brokers, generation, skipped, is_dry_run: self.dry_run || self.list };
        if self.list {
            self.print_points(&runtime.block_on(list_restore_points(env, transfer, &choices))?);
            return Ok(());
        }
        let restore = match &self.restore_point {
            Some(name) => runtime.block_on(examine_restore_point(env, transfer, &choices, name))?,
            None => runtime.block_on(ClusterRestore::examine(env, transfer, &choices))?,
        };
        if self.dry_run {
            self.print(&restore.statement(), "Nothing was changed.");
            return runtime.block_on(restore.check_packs());
        }
        restore.question().map_or(Ok(()), |request| confirm(&request, self.yes))?;
        let progress = transfer.progress;
        let work = || runtime.block_on(Box::pin(restore.carry_out()));
        let (statement, next_steps) = with_progress("restore-cluster", || progress.read(), work)?;
        self.print(&statement, &next_steps);
        Ok(())
    }

    fn print_points(&self, points: &[ListedPoint]) {
        let row = |point: &ListedPoint| {
            let topics = point.topics.map(|count| count.to_string());
            let cells =
                [point.written_ms.map(timestamp_text), topics, point.tier_bytes.map(byte_size), point.error.clone()];
            [point.name.clone()].into_iter().chain(cells.map(|cell| cell.unwrap_or_else(|| "-".into()))).collect()
        };
        match self.json {
            true => print_json(&points),
            false => {
                print_table(&["RESTORE POINT", "WRITTEN", "TOPICS", "IN THE TIER", "ERROR"], points.iter().map(row))
            }
        }
    }

    fn print(&self, statement: &RestoreSummary, last: &str) {
        if self.json {
            print_json(statement);
            print_error(last);
        } else {
            print_line(format_args!("{statement}\n{last}"));
        }
    }
}
