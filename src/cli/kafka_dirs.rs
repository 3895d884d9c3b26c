//! `ottla import` and `ottla export`: convert Apache Kafka's data directories to Ottla's format, and back.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;

use super::client::run_client;
use super::offline_keys::KeyRingArgs;
use super::progress::with_progress;
use super::storage::controller_endpoints;
use super::{CLOSE_TIMEOUT, print_error, print_line, refuse};
use ottla_api::supported_features;
use ottla_base::env::Env;
use ottla_config::Config;
use ottla_metadata::state_table::RecoveryPath;
use ottla_offline::{Transfer, TransferProgress, TransferReport};

/// Import the data directories of a stopped Apache Kafka cluster into one node.
///
/// Topics, records, groups, transactions, settings, quotas, ACLs and SCRAM users are preserved, including IDs and
/// offsets. If the Ottla node starts at the address that Kafka used, running clients resume. Kafka's directories are
/// not modified.
///
/// Specify the configuration that the node will start with (--config) and an empty directory (--data-dir). If the
/// import is interrupted, run it again: a broker does not start on an incomplete import.
///
/// Exit codes: 0 success, 1 failure, 2 invalid command line or configuration.
#[derive(Args)]
#[command(after_help = "\
Example:
  ottla import /var/lib/kafka --config server.properties --data-dir /var/lib/ottla
  ottla --config server.properties --data-dir /var/lib/ottla")]
pub(super) struct ImportArgs {
    /// The log.dirs and metadata.log.dir of every node, including controllers. For a ZooKeeper-based cluster, also
    /// specify the dataDir and dataLogDir of one ZooKeeper server.
    #[arg(required = true, value_name = "KAFKA_DIR")]
    sources: Vec<PathBuf>,
}

/// Export the data directories of a stopped cluster to Apache Kafka's format.
///
/// Topics, records, groups, transactions, settings, quotas, ACLs and SCRAM users are preserved, including IDs and
/// offsets. The result is a single-node Kafka cluster; you do not need to run `kafka-storage.sh format`. Ottla's
/// directories are not modified.
///
/// Specify the configuration that Kafka will start with (--config). The output is written to --data-dir or, without
/// that flag, to log.dirs. The destination must be empty. If the export is interrupted, run it again: Kafka does not
/// start on an incomplete export.
///
/// Exit codes: 0 success, 1 failure, 2 invalid command line or configuration.
#[derive(Args)]
#[command(after_help = "\
Example:
  ottla export /var/lib/ottla --config server.properties --data-dir /var/lib/kafka-again
  kafka-server-start.sh server.properties --override log.dirs=/var/lib/kafka-again")]
pub(super) struct ExportArgs {
    /// The data directories of every node, including controllers.
    #[arg(required = true, value_name = "OTTLA_DIR")]
    sources: Vec<PathBuf>,

    #[command(flatten)]
    rings: KeyRingArgs,
}

impl ImportArgs {
    pub(super) fn run(&self, config: &Config) -> ExitCode {
        let import = async |env: &Env, transfer: &Transfer<'_>| ottla_offline::import(env, transfer).await;
        run("import", &self.sources, config, import, |report| {
            print_line(format!("Imported {report}."));
            print_line(format!(
                "Start node {} with the same settings and --data-dir that you used for this import.",
                config.broker().node_id
            ));
            if let factor @ 2.. = report.replication_factor {
                print_line(format!(
                    "Every partition now has one replica. To restore replication:\n  1. On each other node, format an \
                     empty directory with `ottla storage format --cluster-id {}`.\n  2. Start those nodes.\n  3. Run \
                     `ottla balance --replication-factor {factor}`.",
                    report.image.cluster_id
                ));
            }
        })
    }
}

impl ExportArgs {
    pub(super) fn run(&self, config: &Config) -> ExitCode {
        let keys = self.rings.with(config);
        let export = async |env: &Env, transfer: &Transfer<'_>| ottla_offline::export_with_keys(env, transfer, &keys);
        run("export", &self.sources, config, export, |report| {
            print_line(format!("Exported {report}."));
            RecoveryPath::Export.losses().into_iter().for_each(print_line);
            let node = config.broker().node_id;
            let path = config.broker().log_dirs.join(",");
            print_line(format!("Start Kafka as node {node} with log.dirs={path}. Do not set metadata.log.dir."));
            if report.replication_factor > 1 {
                print_line(
                    "Every partition now has one replica. To restore replication, add brokers and run \
                    kafka-reassign-partitions.",
                );
            }
        })
    }
}

fn run(
    command: &str,
    sources: &[PathBuf],
    config: &Config,
    work: impl AsyncFnOnce(&Env, &Transfer<'_>) -> Result<TransferReport, String>,
    tell: impl FnOnce(&TransferReport),
) -> ExitCode {
    let progress = &TransferProgress::default();
    let supported = supported_features().iter().map(|it| (it.name.to_owned(), (it.min, it.max))).collect();
    let endpoints = controller_endpoints(config);
    let transfer = Transfer { sources: sources.to_vec(), config, endpoints, supported, progress };
    let mut outcome = None;
    let in_runtime = async |env: Env| {
        outcome = Some(work(&env, &transfer).await);
        env.join_threads(CLOSE_TIMEOUT);
        ExitCode::SUCCESS
    };
    let code = with_progress(command, || progress.read(), || run_client(in_runtime));
    match outcome {
        Some(Ok(report)) => {
            report.notes.iter().for_each(|note| print_error(&format!("{command}: {note}")));
            tell(&report);
            code
        }
        Some(Err(why)) => refuse(&why, 1),
        None => code,
    }
}
