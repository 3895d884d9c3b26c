//! `ottla tier`: tiered storage maintenance.

use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, Subcommand};

use super::client::{ClientArgs, run_command};
use super::output::{confirm, print_json};
use super::print_line;
use super::progress::ProgressLine;
use ottla_admin::tier::RebuildTier;
use ottla_base::ids::BrokerId;
use ottla_base::phrases::counted;
use ottla_client::Destination;

const POLL_INTERVAL: Duration = Duration::from_millis(300);

/// Maintain tiered storage.
#[derive(Args)]
pub(super) struct TierArgs {
    #[command(subcommand)]
    verb: TierSubcommand,
}

#[derive(Subcommand)]
enum TierSubcommand {
    /// Rebuild the tiered storage manifest from the objects in the bucket.
    ///
    /// The manifest is the cluster's list of the data in tiered storage. Rebuild it if `ottla status` reports missing
    /// objects or offsets although the bucket still has the records. This can happen after all restore points
    /// (snapshots of the cluster metadata) are lost.
    ///
    /// The cluster reads the index at the end of every object, and modifies no objects. Until the rebuild completes,
    /// tiered topics reject writes and serve only the records on local disks. The rebuild continues if this command is
    /// interrupted.
    ///
    /// Requires the Alter permission on the cluster.
    #[command(
        after_help = "Exit codes: 0 success, 1 offsets are missing or the rebuild failed, 2 invalid command line."
    )]
    Rebuild {
        /// Do not ask for confirmation
        #[arg(long, short = 'y')]
        yes: bool,

        /// Print the result as one line of JSON
        #[arg(long)]
        json: bool,

        #[command(flatten)]
        client: ClientArgs,
    },
}

impl TierArgs {
    pub(super) fn run(self) -> ExitCode {
        let TierSubcommand::Rebuild { yes, json, client: connection } = self.verb;
        run_command(async |env| {
            let client = connection.connect(&env).await?;
            let cluster = connection.cluster_name();
            confirm(
                &format!(
                    "Rebuild the tiered storage manifest of {cluster}? Tiered topics reject writes until the \
                     rebuild completes."
                ),
                yes,
            )?;
            // Send all requests to the same broker, because another broker may not know yet that the rebuild has
            // started.
            let brokers = client.metadata(Some(&[])).await?.brokers;
            let node =
                Destination::Node(BrokerId(brokers.first().ok_or("the cluster has no active broker")?.node_id.0));
            let mut progress = client.ask(node, &RebuildTier { starts: true }).await?;
            let mut line = ProgressLine::new("tier rebuild", env.now());
            while progress.is_running {
                line.show(
                    env.now(),
                    "reading the bucket (if this stalls, `ottla status` shows any errors)",
                    Vec::new(),
                );
                env.sleep(POLL_INTERVAL).await;
                progress = client.ask(node, &RebuildTier { starts: false }).await?;
            }
            if json {
                print_json(&serde_json::json!({"missing_ranges": progress.missing_ranges}));
            }
            if progress.missing_ranges > 0 {
                let ranges = counted(progress.missing_ranges, "offset range");
                return Err(format!(
                    "the manifest was rebuilt, but some records are missing from the bucket ({ranges}). Search \
                     the broker logs for details.\nRestore the missing objects. Alternatively, delete all records up \
                     to and including the last missing offset"
                ));
            }
            if !json {
                print_line("The manifest was rebuilt. No offsets are missing.");
            }
            Ok(())
        })
    }
}
