//! `ottla restore-cluster`: a cluster comes back from its bucket alone.

use std::process::ExitCode;

use clap::Args;

use super::output::{confirm, print_json, print_table};
use super::progress::with_progress;
use super::storage::controller_endpoints;
use super::streaming::complain;
use super::{CLOSE_TIMEOUT, print_error, print_line, refuse};
use ottla_api::supported_features;
use ottla_base::env::Env;
use ottla_base::ids::BrokerId;
use ottla_base::phrases::byte_size;
use ottla_base::timestamps::timestamp_text;
use ottla_config::Config;
use ottla_offline::{
    ClusterRestore, ListedPoint, RestoreChoices, RestoreStatement, Transfer, TransferProgress, examine_restore_point,
    list_restore_points,
};

/// Make the data directories of a new node from the tier, after all disks of a cluster are lost.
///
/// Run it on every new node, brokers and controllers, with the settings that the node will start with: ottla.tier.url,
/// and the root key if there was one. The first run takes the bucket from the lost cluster, and asks before; the others
/// join it, also after some nodes have started. Topics, settings, users, ACLs and groups come back as of the newest
/// restore point, tiered and compacted topics with what the bucket has of them, and other topics empty. It prints what
/// is restored and what is missing. If it is interrupted, no broker starts on the directories: run it again.
///
/// Exit code: 0 done (or shown, with --dry-run), 1 refused, not confirmed or failed, 2 a flag or a setting is wrong.
#[derive(Args)]
#[command(after_help = "\
Examples:
  ottla restore-cluster --config server.properties --dry-run
  ottla restore-cluster --config server.properties                  # on each node
  ottla restore-cluster --config server.properties --brokers 4,5    # other ids, or fewer brokers")]
pub(super) struct RestoreClusterArgs {
    /// The node.id of every broker of the new cluster [default: those of the lost one]
    #[arg(long, value_name = "ID,...", value_delimiter = ',', value_parser = clap::value_parser!(i32).range(0..))]
    brokers: Vec<i32>,

    /// Which cluster, if the bucket holds several.
    #[arg(long, value_name = "ID", allow_hyphen_values = true)]
    cluster_id: Option<String>,

    /// The restore to join or to begin. The command names the numbers when it needs one.
    #[arg(long, value_name = "NUMBER")]
    generation: Option<i64>,

    /// Let this topic come back empty, for example because objects of it are missing. What the bucket has of it is
    /// deleted after the start. May be given often.
    #[arg(long, value_name = "NAME")]
    skip_topic: Vec<String>,

    /// Print the restore points that the bucket holds, and change nothing.
    #[arg(long, conflicts_with_all = ["yes", "dry_run", "restore_point"])]
    list: bool,

    /// Restore this point, as --list names it, for example one from before a topic was deleted [default: the newest]
    #[arg(long, value_name = "NAME")]
    restore_point: Option<String>,

    /// Show what would be restored and what would be missing. It only reads, and works beside a running cluster.
    #[arg(long, conflicts_with = "yes")]
    dry_run: bool,

    /// Print the statement as one line of JSON, with the offsets of every partition.
    #[arg(long)]
    json: bool,

    /// Do not ask.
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
            Err(failure) => return refuse(&format!("cannot start the runtime: {failure}"), 1),
        };
        let env = runtime.block_on(async { Env::real() });
        let outcome = self.restore(&runtime, &env, &transfer);
        env.join_threads(CLOSE_TIMEOUT);
        outcome.map_or_else(|why| complain(&why), |()| ExitCode::SUCCESS)
    }

    /// The progress is shown only after the question.
    fn restore(&self, runtime: &tokio::runtime::Runtime, env: &Env, transfer: &Transfer<'_>) -> Result<(), String> {
        let brokers = self.brokers.iter().copied().map(BrokerId).collect();
        let (cluster_id, generation) = (self.cluster_id.clone(), self.generation);
        let skipped = self.skip_topic.iter().cloned().collect();
        let choices =
            RestoreChoices { cluster_id, brokers, generation, skipped, is_dry_run: self.dry_run || self.list };
        if self.list {
            return runtime.block_on(list_restore_points(env, transfer, &choices)).map(|it| self.print_points(&it));
        }
        let restore = match &self.restore_point {
            Some(name) => runtime.block_on(examine_restore_point(env, transfer, &choices, name))?,
            None => runtime.block_on(ClusterRestore::examine(env, transfer, &choices))?,
        };
        if self.dry_run {
            self.print(&restore.statement(), "Nothing was changed.");
            return runtime.block_on(restore.check_packs());
        }
        restore.question().map_or(Ok(()), |question| confirm(&question, self.yes))?;
        let (progress, work) = (transfer.progress, || runtime.block_on(Box::pin(restore.carry_out())));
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

    fn print(&self, statement: &RestoreStatement, last: &str) {
        if self.json {
            print_json(statement);
            print_error(last);
        } else {
            print_line(format_args!("{statement}\n{last}"));
        }
    }
}
