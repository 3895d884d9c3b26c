//! `ottla upgrade`: shows the state of a rolling upgrade, and finalizes it.

use std::process::ExitCode;

use clap::{Args, Subcommand};

use super::client::{ClientArgs, run_command};
use super::output::{print_json, print_table};
use super::print_line;
use ottla_admin::upgrade::UpgradeStatus;
use ottla_base::error::ErrorCode;
use ottla_base::ids::BrokerId;
use ottla_base::version::OTTLA_VERSION;
use ottla_client::{ClientError, KafkaClient};
use ottla_metadata::gate::levels::NodeLevels;
use ottla_tools::upgrade;

/// Show the version of each node, and finalize a rolling upgrade.
///
/// Restart the nodes one at a time with the new binary. Until you finalize the upgrade, the cluster writes nothing that
/// the previous release cannot read, so every node can roll back. Finalizing raises the feature level ottla.version and
/// cannot be undone.
///
/// `status` requires the Describe permission on the cluster. `finalize` also requires the Alter permission.
#[derive(Args)]
#[command(after_help = "\
Exit codes: 0 success, 1 the request failed or was rejected, 2 invalid command line.

Examples:
  ottla upgrade status
  ottla upgrade finalize --dry-run
  ottla upgrade finalize")]
pub(super) struct UpgradeArgs {
    #[command(subcommand)]
    verb: Option<UpgradeSubcommand>,

    /// Print the status as one line of JSON
    #[arg(long, global = true)]
    json: bool,

    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Subcommand)]
enum UpgradeSubcommand {
    /// Show each node's version, feature level and capabilities, and whether a rollback is possible (the default)
    Status,
    /// Raise ottla.version to the latest level. No node can roll back afterwards
    Finalize {
        /// Check that the upgrade can be finalized, and change nothing
        #[arg(long)]
        dry_run: bool,
    },
}

impl UpgradeArgs {
    pub(super) fn run(self) -> ExitCode {
        run_command(async |env| {
            let client = self.client.connect(&env).await?;
            let mut status = upgrade::status(&client).await.map_err(|error| match error.lacks_facts() {
                true => "cannot read the upgrade status: no available broker runs Ottla 0.2 or later".to_owned(),
                false => error.into(),
            })?;
            let outcome = match self.verb {
                None | Some(UpgradeSubcommand::Status) => None,
                Some(UpgradeSubcommand::Finalize { dry_run }) => Some(finalize(&client, &mut status, dry_run).await?),
            };
            match outcome {
                _ if self.json => print_json(&status),
                Some(outcome) => print_line(outcome),
                None => print_status(&status),
            }
            Ok(())
        })
    }
}

/// Finalizes the upgrade, updates `status`, and returns the message for the operator.
async fn finalize(client: &KafkaClient, status: &mut UpgradeStatus, is_dry_run: bool) -> Result<String, String> {
    let level = status.latest_level;
    if status.finalized {
        return Ok(format!("{OTTLA_VERSION} {level} is already finalized."));
    }
    // Check all nodes here, because an older controller would name only itself in its error.
    let nodes = status.nodes.iter().map(|node| (BrokerId(node.id), node.level)).collect();
    let supported = NodeLevels { finalized: status.finalized_level, nodes }.check_nodes(level);
    supported.map_err(|why| format!("cannot finalize {OTTLA_VERSION} {level}: {why}"))?;
    upgrade::finalize(client, level, is_dry_run).await.map_err(|error| match error.code() {
        ErrorCode::ClusterAuthorizationFailed => {
            format!("finalizing the upgrade requires Alter permission on the cluster: {error}")
        }
        _ if !is_dry_run && matches!(error, ClientError::TimedOut { .. } | ClientError::NoResponse { .. }) => format!(
            "{}. The upgrade may still become finalized. Do not roll back a node until a controller is active and \
             `ottla upgrade status` allows it",
            String::from(error)
        ),
        _ => error.into(),
    })?;
    if is_dry_run {
        return Ok(format!("Dry run succeeded: {OTTLA_VERSION} {level} can be finalized. Nothing was changed."));
    }
    status.finalized_level = level;
    status.finalized = true;
    status.can_roll_back = false;
    status.lacks_controller = false;
    Ok(format!("Finalized {OTTLA_VERSION} {level}. You can no longer roll back the nodes to an earlier version."))
}

fn print_status(status: &UpgradeStatus) {
    print_line(status.pending().unwrap_or_else(|| "The upgrade is finalized.".to_owned()));
    print_line(format_args!("{OTTLA_VERSION}: finalized {}, latest {}\n", status.finalized_level, status.latest_level));
    let rows = status.nodes.iter().map(|node| {
        let capabilities = node.capabilities.as_ref().map(|all| match all.is_empty() {
            true => "none".to_owned(),
            false => all.join(", "),
        });
        let cells = [status.build_of(node.id), node.level.map(|level| level.to_string()), capabilities];
        [node.id.to_string()].into_iter().chain(cells.map(|cell| cell.unwrap_or_else(|| "-".to_owned()))).collect()
    });
    print_table(&["NODE", "VERSION", "LEVEL", "CAPABILITIES"], rows);
}
