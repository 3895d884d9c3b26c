//! `ottla storage`: Kafka's storage tool, with its arguments, output and exit codes.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, Subcommand};

use super::{print_error, print_line, refuse};
use ottla_api::supported_features;
use ottla_base::env::Env;
use ottla_config::{Config, LoadedConfig};
use ottla_offline::{FormatRequest, Quorum, features};

/// Format and inspect data directories, like kafka-storage.sh.
///
/// Formatting is optional: a broker formats empty directories at first startup. Use this command in existing scripts,
/// or to choose the cluster ID and feature levels.
///
/// Exit codes: 0 success, 1 failure.
#[derive(Args)]
#[command(infer_long_args = true, args_override_self = true)]
pub(super) struct Storage {
    #[command(subcommand)]
    command: StorageCommand,
}

#[derive(Subcommand)]
enum StorageCommand {
    Format(Format),
    /// Show information about the configured data directories.
    Info,
    /// Print the default feature levels of a Kafka release.
    VersionMapping {
        /// The release, such as 4.0 or 4.0-IV3 [default: the latest stable release]
        #[arg(long, short = 'r', value_name = "RELEASE")]
        release_version: Option<String>,
    },
    /// Print the dependencies of feature levels.
    FeatureDependencies {
        /// A feature level, such as group.version=1; can be repeated.
        #[arg(long, short = 'f', value_name = "FEATURE=LEVEL", required = true)]
        feature: Vec<String>,
    },
    /// Print a random UUID.
    RandomUuid,
}

/// Format the configured data directories.
#[derive(Args)]
struct Format {
    /// The cluster ID: any string, identical on all nodes. Generate one with random-uuid.
    #[arg(long, short = 't', value_name = "ID")]
    cluster_id: String,

    /// Skip directories that are already formatted instead of failing.
    #[arg(long, short = 'g')]
    ignore_formatted: bool,

    /// The Kafka release that determines the initial feature levels.
    #[arg(long, short = 'r', value_name = "RELEASE")]
    release_version: Option<String>,

    /// The initial level of a feature; can be repeated. Unsupported levels are rejected.
    #[arg(long, short = 'f', value_name = "FEATURE=LEVEL")]
    feature: Vec<String>,

    /// Make this node the only initial voter. controller.quorum.voters must not be set.
    #[arg(long, short = 's', group = "quorum")]
    standalone: bool,

    /// Format this node without initial voters, so that it can join a quorum formed by other nodes.
    /// controller.quorum.voters should not be set.
    #[arg(long, short = 'N', group = "quorum")]
    no_initial_controllers: bool,

    /// The initial voters, including this node, as a comma-separated list of id@host:port:directory-id.
    #[arg(long, short = 'I', value_name = "VOTERS", group = "quorum")]
    initial_controllers: Option<String>,

    /// An initial SCRAM credential, such as SCRAM-SHA-256=[name=admin,password=secret]; can be repeated.
    #[arg(long, short = 'S', value_name = "CREDENTIAL")]
    add_scram: Vec<String>,
}

impl Storage {
    /// Returns true if the subcommand needs the broker's settings.
    pub(super) fn needs_settings(&self) -> bool {
        matches!(self.command, StorageCommand::Format(_) | StorageCommand::Info)
    }

    /// Runs a subcommand that does not need the broker's settings.
    pub(super) fn run_standalone(&self) -> ExitCode {
        match &self.command {
            StorageCommand::RandomUuid => print(Ok(format!("{}\n", Env::real().random_uuid()))),
            StorageCommand::VersionMapping { release_version } => {
                print(features::version_mapping(release_version.as_deref()))
            }
            StorageCommand::FeatureDependencies { feature } => {
                let texts = feature.iter().map(|feature| features::dependencies(feature));
                for text in texts {
                    if text.is_err() {
                        return print(text);
                    }
                    _ = print(text);
                }
                ExitCode::SUCCESS
            }
            StorageCommand::Format(_) | StorageCommand::Info => refuse("cannot read the configuration", 1),
        }
    }

    pub(super) fn run(&self, loaded: &LoadedConfig) -> ExitCode {
        let log_dirs: Vec<PathBuf> = loaded.config.broker().log_dirs.iter().map(PathBuf::from).collect();
        match &self.command {
            StorageCommand::Info => {
                let (text, problems) = ottla_offline::info(&log_dirs);
                text.lines().for_each(print_line);
                ExitCode::from(u8::from(problems))
            }
            StorageCommand::Format(format) => print(format.run(loaded, log_dirs)),
            _ => self.run_standalone(),
        }
    }
}

impl Format {
    fn run(&self, loaded: &LoadedConfig, log_dirs: Vec<PathBuf>) -> Result<String, String> {
        let broker = loaded.config.broker();
        let quorum = match (&self.initial_controllers, self.standalone, self.no_initial_controllers) {
            (Some(voters), ..) => Quorum::Initial(voters.clone()),
            (None, true, _) => Quorum::Standalone,
            (None, false, true) => Quorum::NoInitialControllers,
            (None, false, false) => Quorum::Unsaid,
        };
        let supported = supported_features().iter().map(|f| (f.name.to_owned(), (f.min, f.max))).collect();
        let request = FormatRequest {
            cluster_id: self.cluster_id.clone(),
            node_id: broker.node_id,
            log_dirs,
            is_controller: loaded.config.has_role("controller"),
            static_voters: !broker.controller_quorum_voters.is_empty(),
            release_version: self.release_version.clone(),
            features: self.feature.clone(),
            credentials: self.add_scram.clone(),
            quorum,
            ignore_formatted: self.ignore_formatted,
            supported,
            endpoints: controller_endpoints(&loaded.config),
        };
        ottla_offline::format_with_keys(&Env::real(), &request, &ottla_offline::key_settings(&loaded.config))
    }
}

/// Returns this node's controller endpoints, in the order of `controller.listener.names`. A port that the operating
/// system assigns is not known until startup, when it is reported to the quorum.
pub(super) fn controller_endpoints(config: &Config) -> Vec<(String, String, u16)> {
    let names = config.broker().controller_listener_names.iter().map(|name| name.to_uppercase());
    let endpoint = |name: String| {
        let listener = config.listeners().iter().find(|listener| listener.controller && listener.name == name)?;
        let (host, port) = listener.advertised.clone()?;
        Some((name, host, port))
    };
    names.filter_map(endpoint).collect()
}

/// Prints the text or the error. As in Kafka's tool, the error is not prefixed with the program name.
fn print(text: Result<String, String>) -> ExitCode {
    match text {
        Ok(text) => {
            text.lines().for_each(print_line);
            ExitCode::SUCCESS
        }
        Err(why) => {
            print_error(&why);
            ExitCode::from(1)
        }
    }
}
