//! `ottla tier`: maintenance of the tier.

use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, Subcommand};

use super::client::{ClientArgs, run_command};
use super::output::confirm;
use super::print_line;
use super::progress::ProgressLine;
use ottla_admin::tier::RebuildTier;
use ottla_base::ids::BrokerId;
use ottla_base::phrases::counted;
use ottla_client::Destination;

const POLL_PAUSE: Duration = Duration::from_millis(300);

/// Maintain tiered storage.
#[derive(Args)]
pub(super) struct TierArgs {
    #[command(subcommand)]
    verb: TierVerb,
}

#[derive(Subcommand)]
enum TierVerb {
    /// Rebuild the manifest of the tier from the objects in the bucket.
    ///
    /// Use it when `ottla status` reports that objects or offsets are missing although the bucket still has the
    /// records, for example after all restore points were lost. The cluster reads the table at the end of every object
    /// and changes none. Until that is done, tiered topics accept no records and serve only those on local disks. The
    /// rebuild continues if this command is interrupted.
    ///
    /// Requires Alter on the cluster.
    #[command(
        after_help = "Exit codes: 0 nothing is missing, 1 offsets are missing or it failed, 2 invalid command line."
    )]
    Rebuild {
        /// Do not ask for confirmation
        #[arg(long, short = 'y')]
        yes: bool,

        #[command(flatten)]
        client: ClientArgs,
    },
}

impl TierArgs {
    pub(super) fn run(self) -> ExitCode {
        let TierVerb::Rebuild { yes, client: connection } = self.verb;
        run_command(async |env| {
            let (client, cluster) = (connection.connect(&env).await?, connection.cluster_name());
            confirm(&format!("Rebuild the manifest of {cluster}? Tiered topics accept no records meanwhile."), yes)?;
            // One broker answers throughout, because another may not have heard of the start yet.
            let brokers = client.metadata(Some(&[])).await?.brokers;
            let node =
                Destination::Node(BrokerId(brokers.first().ok_or("the cluster has no active broker")?.node_id.0));
            let mut progress = client.ask(node, &RebuildTier { starts: true }).await?;
            let mut line = ProgressLine::new("tier rebuild", env.now());
            while progress.is_running {
                line.show(env.now(), "reading the bucket; `ottla status` reports failures", Vec::new());
                env.sleep(POLL_PAUSE).await;
                progress = client.ask(node, &RebuildTier { starts: false }).await?;
            }
            if progress.missing_ranges > 0 {
                let ranges = counted(progress.missing_ranges, "range");
                return Err(format!(
                    "the manifest was rebuilt, but no object holds {ranges} of offsets. The log of the broker that \
                     maintains the tier names them. Restore the objects, or delete the records up to there"
                ));
            }
            print_line("The manifest was rebuilt. No offsets are missing.");
            Ok(())
        })
    }
}
