//! `ottla import` and `ottla export`: from Apache Kafka's own data directories, and back.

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
use ottla_offline::{Transfer, TransferProgress, TransferReport};

/// Copy the data directories of a stopped Apache Kafka into those of one node.
///
/// Topics, records, groups, transactions, settings, quotas, ACLs and SCRAM users stay as they are, with their ids and
/// offsets, so running clients go on when the node starts on Kafka's address. Kafka's directories are only read. Give
/// the settings that the node will start with (--config), and an empty directory (--data-dir). If the command is
/// interrupted, no broker starts on that directory: run it again.
///
/// Exit code: 0 done, 1 refused or failed, 2 a flag or a setting is wrong.
#[derive(Args)]
#[command(after_help = "\
Example:
  ottla import /var/lib/kafka --config server.properties --data-dir /var/lib/ottla
  ottla --config server.properties --data-dir /var/lib/ottla")]
pub(super) struct ImportArgs {
    /// All log.dirs and each metadata.log.dir of all nodes, controllers included. For a cluster with ZooKeeper, also
    /// the dataDir and the dataLogDir of one ZooKeeper server.
    #[arg(required = true, value_name = "KAFKA_DIR")]
    sources: Vec<PathBuf>,
}

/// Copy the data directories of a stopped cluster into one that Apache Kafka starts from.
///
/// Topics, records, groups, transactions, settings, quotas, ACLs and SCRAM users stay as they are, with their ids and
/// offsets. The result is a Kafka cluster of one node, and needs no formatting. Ottla's directories are only read. Give
/// the settings that Kafka will start with (--config); --data-dir, or else their log.dirs, names the empty directory
/// that is written. If the command is interrupted, Kafka does not start on that directory: run it again.
///
/// Exit code: 0 done, 1 refused or failed, 2 a flag or a setting is wrong.
#[derive(Args)]
#[command(after_help = "\
Example:
  ottla export /var/lib/ottla --config server.properties --data-dir /var/lib/kafka-again
  kafka-server-start.sh server.properties --override log.dirs=/var/lib/kafka-again")]
pub(super) struct ExportArgs {
    /// All data directories of all nodes, controllers included.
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
            print_line(format!("Start node {} with the same settings and --data-dir.", config.broker().node_id));
            if let factor @ 2.. = report.replication_factor {
                print_line(format!(
                    "Every partition has one replica now. Format empty directories for the other nodes with `ottla \
                     storage format --cluster-id {}`, start them, and run `ottla balance --replication-factor \
                     {factor}`.",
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
            let (node, path) = (config.broker().node_id, config.broker().log_dirs.join(","));
            print_line(format!("Start Kafka as node {node} with log.dirs={path}, and without metadata.log.dir."));
            if report.replication_factor > 1 {
                print_line("Every partition has one replica now. Add brokers, then run kafka-reassign-partitions.");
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
