//! `ottla recover`: the way back from a lost quorum.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;

use super::client::run_client;
use super::storage::controller_endpoints;
use super::{CLOSE_TIMEOUT, print_error, print_line, refuse};
use ottla_base::env::Env;
use ottla_base::ids::BrokerId;
use ottla_config::Config;
use ottla_offline::{RecoverRequest, Rescue, RescueKind};

/// Make this stopped node the only voter of its cluster, after most controllers are lost or all have new addresses.
///
/// Give the settings that the node will start with (--config), and stop every other controller first. If several have
/// their disks, choose the one whose metadata ends at the highest offset (--dry-run shows it). The command shows what
/// will be kept and what may be lost, and asks before it changes anything. Epochs and producer ids continue far above
/// the old ones. The other voters are refused until they run `ottla recover --rejoin`, or have a new disk.
///
/// Exit code: 0 done (or shown, with --dry-run), 1 refused, not confirmed or failed, 2 a flag or a setting is wrong.
#[derive(Args)]
pub(super) struct Recover {
    /// Also leave the other brokers: serve every partition of this node with one replica. For a restored copy.
    #[arg(long)]
    alone: bool,

    /// For the other nodes: set this node's metadata aside and keep its partitions, so that it joins the recovered one.
    #[arg(long, conflicts_with = "alone")]
    rejoin: bool,

    /// Show the plan, and change nothing.
    #[arg(long, conflicts_with = "yes")]
    dry_run: bool,

    /// Confirm the plan without a question.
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
        let rescue = Rescue::examine_with_keys(env, self.request(config), &ottla_offline::key_settings(config))?;
        print_line(rescue.plan());
        if self.dry_run {
            return Ok(());
        }
        if !self.yes && !is_confirmed() {
            return Err("not confirmed, and nothing was changed. Answer yes, or give --yes".into());
        }
        rescue.carry_out(|step| print_error(&format!("recover: {step}"))).map(print_line)
    }

    fn request(&self, config: &Config) -> RecoverRequest {
        RecoverRequest {
            kind: match (self.alone, self.rejoin) {
                (true, _) => RescueKind::Alone,
                (_, true) => RescueKind::Rejoin,
                _ => RescueKind::OnlyVoter,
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
    print_error("Are all other controllers stopped, or cut off from this node? Type yes to go on:");
    let mut answer = String::new();
    std::io::stdin().read_line(&mut answer).is_ok() && answer.trim().eq_ignore_ascii_case("yes")
}
