//! `ottla recover`: recovers from the loss of the controller quorum.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;

use super::client::run_client;
use super::storage::controller_endpoints;
use super::{CLOSE_TIMEOUT, print_error, print_line, refuse};
use ottla_base::env::Env;
use ottla_base::ids::BrokerId;
use ottla_config::Config;
use ottla_offline::{NodeRecoveryKind, PreparedRecovery, RecoverRequest};

/// Recover from a lost controller quorum by making this stopped node the only voter.
///
/// Use this after a majority of the controllers is permanently lost, or after all controllers have changed their
/// addresses. Stop every other controller first, and specify the configuration that this node will start with
/// (--config). If several controllers still have their disks, choose the one with the highest metadata end offset,
/// which --dry-run shows.
///
/// The command shows what will be kept and what may be lost, and asks for confirmation. Epochs and producer IDs are
/// advanced far beyond their previous values, so that none is reused.
///
/// Each of the other voters can rejoin the cluster only after you run `ottla recover --rejoin` on it or start it with a
/// new disk.
///
/// Exit codes: 0 success, 1 failed or not confirmed, 2 invalid command line or configuration.
#[derive(Args)]
pub(super) struct Recover {
    /// Also remove all other brokers from the cluster. This node becomes the only replica of its partitions. Use this
    /// flag to run a restored backup as a standalone node.
    #[arg(long)]
    alone: bool,

    /// Prepare this node to rejoin the cluster after you ran `ottla recover` on another node. This node keeps its
    /// partitions, but stops using its old copy of the cluster metadata.
    #[arg(long, conflicts_with = "alone")]
    rejoin: bool,

    /// Show the plan without changing anything.
    #[arg(long, conflicts_with = "yes")]
    dry_run: bool,

    /// Do not ask for confirmation.
    #[arg(long, short = 'y')]
    yes: bool,
}

impl Recover {
    pub(super) fn run(&self, config: &Config) -> ExitCode {
        run_client(async |env| {
            let outcome = self.recover(&env, config);
            env.join_threads(CLOSE_TIMEOUT);
            outcome.map_or_else(|why| refuse(&why, 1), |()| ExitCode::SUCCESS)
        })
    }

    fn recover(&self, env: &Env, config: &Config) -> Result<(), String> {
        let rescue =
            PreparedRecovery::examine_with_keys(env, self.request(config), &ottla_offline::key_settings(config))?;
        print_line(rescue.plan());
        if self.dry_run {
            return Ok(());
        }
        if !self.yes && !is_confirmed() {
            return Err("not confirmed, so nothing was changed. Rerun the command and type yes, or use --yes".into());
        }
        rescue.carry_out(|step| print_error(&format!("recover: {step}"))).map(print_line)
    }

    fn request(&self, config: &Config) -> RecoverRequest {
        RecoverRequest {
            kind: match (self.alone, self.rejoin) {
                (true, _) => NodeRecoveryKind::Alone,
                (_, true) => NodeRecoveryKind::Rejoin,
                _ => NodeRecoveryKind::OnlyVoter,
            },
            node: BrokerId(config.broker().node_id),
            log_dirs: config.broker().log_dirs.iter().map(PathBuf::from).collect(),
            is_controller: config.has_role("controller"),
            is_broker: config.has_role("broker"),
            static_voters: config.voters().into_iter().map(|(id, ..)| id).collect(),
            has_bootstrap_servers: !(config.bootstrap_controllers().is_empty()
                && config.initial_controllers().is_empty()),
            endpoints: controller_endpoints(config),
        }
    }
}

fn is_confirmed() -> bool {
    print_error("Are all other controllers stopped or isolated from this node? Type yes to continue:");
    let mut response = String::new();
    std::io::stdin().read_line(&mut response).is_ok() && response.trim().eq_ignore_ascii_case("yes")
}
