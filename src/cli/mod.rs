//! The command line. Flags are turned into configuration layers, and errors into a one-sentence message and an exit
//! code.
//!
//! Exit codes: 0 clean shutdown, 1 the broker could not start or run, 2 invalid command line or setting. Each command
//! other than the broker has its own file. If its exit codes have additional meanings, its `--help` lists them.

use std::ffi::OsString;
use std::fmt::Display;
use std::io::Write;
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};

mod acls;
mod apply;
mod apply_at_startup;
mod backup;
mod balance;
mod balancing_view;
mod brokers;
mod client;
mod clients;
mod cluster_mirrors;
mod commands;
mod configs;
mod connect;
mod console_consumer;
mod console_producer;
mod console_properties;
mod console_schemas;
mod consume;
mod denials;
mod dev;
mod doctor;
mod drain;
mod dump;
mod encryption;
mod erase;
mod export_config;
mod fault;
mod get;
mod grammar;
mod group_tables;
mod groups;
mod help;
mod jobs;
mod kafka_acls;
mod kafka_configs;
mod kafka_consumer_groups;
mod kafka_dirs;
mod kafka_grammar;
mod kafka_inspection;
mod keys;
mod librdkafka_properties;
mod logging;
mod migrate;
mod mirror_commands;
mod mirror_failback;
mod mirror_view;
mod offline_keys;
mod output;
mod password;
mod policies;
mod policy_rules;
mod produce;
mod profiles;
mod progress;
mod proof;
mod proto_choice;
mod recover;
mod redrive;
mod refusals;
mod registry_access;
mod restore_cluster;
mod restore_topic;
mod roles;
mod schema_changes;
mod schemas;
mod serving;
mod signals;
mod skip_damaged;
mod stalls;
mod status;
mod storage;
mod streaming;
mod tier;
mod tier_view;
mod topic_changes;
mod topic_verbs;
mod topics;
mod transactions;
mod unused_flags;
mod upgrade;
mod users;
mod verify;

use ottla_base::env;
use ottla_config::{Config, ExternalReaders, LoadedConfig, Sources};
use ottla_peer::kubernetes;
use ottla_server::check_security;
use signals::Signals;

/// What `--version` prints after the name.
const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), " (", env!("OTTLA_COMMIT"), ")");

/// How long the process waits at exit for tasks and blocking work that use the disks.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

/// The functions that read the files and Kubernetes objects that settings refer to.
const MACHINE: ExternalReaders =
    ExternalReaders { read_text: Some(read_text), is_file: Path::is_file, read_kubernetes: Some(kubernetes::read) };

/// A durable, drop-in Apache Kafka broker.
///
/// Without arguments, Ottla starts a broker on port 9092, stores its data in ./ottla-data, and serves metrics on
/// 127.0.0.1:9404.
///
/// Settings are read in this order, and later sources override earlier ones: defaults, --config, KAFKA_* environment
/// variables (as in Kafka's Docker image), --override. KAFKA_CFG_* variables are also accepted, but KAFKA_* takes
/// precedence. The ID of a new cluster is read from CLUSTER_ID or, if that is not set, from KAFKA_KRAFT_CLUSTER_ID.
#[derive(Parser)]
#[command(name = "ottla", version = VERSION, max_term_width = 100)]
struct Cli {
    /// A Kafka server.properties file, in UTF-8, Latin-1 or UTF-16.
    #[arg(long, short = 'c', value_name = "FILE", global = true)]
    config: Option<PathBuf>,

    /// Override a setting, such as num.partitions=3; can be repeated.
    #[arg(long = "override", short = 'o', value_name = "KEY=VALUE", global = true)]
    overrides: Vec<String>,

    /// The data directory; short for --override log.dirs=DIR. With `ottla dev`, data in this directory is kept between
    /// runs.
    #[arg(long, value_name = "DIR", global = true)]
    data_dir: Option<PathBuf>,

    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Subcommand)]
enum Command {
    /// Run the broker (the default).
    Start {
        /// Once the broker runs, apply the files in this directory as `ottla apply` does, with the broker's own
        /// permissions. Nothing is deleted. A failure is logged, and the broker keeps running.
        #[arg(long, value_name = "DIR")]
        apply: Option<PathBuf>,
    },
    Dev(dev::DevArgs),
    /// Validate the configuration, and print each setting with its value and source.
    ///
    /// Runs the same checks as broker startup, without opening listeners or touching the data: it opens key stores,
    /// trust stores and credential files, and contacts identity providers. Exits with code 2 if the broker would fail
    /// to start with this configuration.
    ///
    /// To show or change the settings of a running cluster, use `ottla configs`.
    Config,
    /// Print reference documentation: apis, configuration or metrics.
    Docs {
        /// The reference to print: apis, configuration or metrics.
        document: String,
    },
    /// Helper for scripts: print a text file, such as a configuration file, as UTF-8 with LF line endings.
    #[command(hide = true)]
    Text {
        file: PathBuf,
    },
    Storage(storage::Storage),
    Verify(verify::Verify),
    Dump(dump::DumpArgs),
    Backup(backup::Backup),
    Restore(backup::Restore),
    RestoreTopic(restore_topic::RestoreTopic),
    RestoreCluster(restore_cluster::RestoreClusterArgs),
    Recover(recover::Recover),
    Import(kafka_dirs::ImportArgs),
    Export(kafka_dirs::ExportArgs),
    Doctor(doctor::Doctor),
    Redrive(redrive::Redrive),
    Schemas(Box<schemas::SchemasArgs>),
    Completion(help::CompletionArgs),
}

/// Runs the `ottla` command line, and returns its exit code.
pub fn main() -> ExitCode {
    ottla_base::version::set_commit(env!("OTTLA_COMMIT"));
    let words = grammar::with_options_last(std::env::args_os().collect(), || help::with_clients(Cli::command()));
    output::settle(commands::run_named(&words).unwrap_or_else(|| run_with_broker_flags(&words)))
}

/// Runs the broker, or a command that accepts the broker's flags.
fn run_with_broker_flags(words: &[OsString]) -> ExitCode {
    let matches = help::with_clients(Cli::command()).try_get_matches_from(words);
    let name = matches.as_ref().ok().and_then(|matches| matches.subcommand_name());
    // `Cli` would parse the name of a client command as no command at all, which starts the broker.
    if let Some(name) = name.filter(|name| !Command::has_subcommand(name)) {
        return refuse(&format!("{name} does not accept the broker's flags --config, --override and --data-dir"), 2);
    }
    let cli = match matches.inspect(unused_flags::warn_unused_flags).and_then(|matches| Cli::from_arg_matches(&matches))
    {
        Ok(cli) => cli,
        Err(wrong) => return explain(&wrong, words.iter().any(|word| word == "storage")),
    };
    let is_broker = matches!(cli.command, None | Some(Command::Start { .. }));
    if let Some(Command::Dev(dev)) = &cli.command {
        // Here, --data-dir is not log.dirs, but the parent of each node's directory.
        return match sources(&cli, None, Vec::new()) {
            Ok(sources) => dev.run(sources, cli.data_dir.clone()),
            Err(refusal) => refuse(&refusal, 2),
        };
    }
    unused_flags::resolve_broker_flags(&cli);
    let signals = Signals::exit_on_signal(is_broker);
    let load = || {
        Ok(Config::load_on(sources(&cli, cli.data_dir.as_deref(), environment())?, MACHINE)
            .map_err(|e| e.to_string())?
            .config)
    };
    match &cli.command {
        Some(Command::Docs { document }) => return print_document(document),
        Some(Command::Text { file }) => return print_file(file),
        Some(Command::Verify(verify)) => return verify.run(&load),
        Some(Command::Dump(dump)) => return dump.run(&load),
        Some(Command::Restore(restore)) => return restore.run(),
        Some(Command::RestoreTopic(restore)) => return restore.run(&load),
        Some(Command::Doctor(doctor)) => return doctor.run(),
        Some(Command::Redrive(redrive)) => return redrive.run(),
        Some(Command::Schemas(schemas)) => return schemas.run(),
        Some(Command::Completion(completion)) => return completion.run(Cli::command()),
        Some(Command::Storage(storage)) if !storage.needs_settings() => return storage.run_standalone(),
        Some(Command::Start { .. } | Command::Dev(_) | Command::Config) | None => {}
        Some(Command::Backup(_) | Command::Recover(_) | Command::Storage(_)) => {}
        Some(Command::Import(_) | Command::Export(_) | Command::RestoreCluster(_)) => {}
    }
    let environment = environment();
    let cluster_id = ottla_config::cluster_id(&environment);
    let sources = sources(&cli, cli.data_dir.as_deref(), environment);
    let loaded = match sources.and_then(|sources| Config::load_on(sources, MACHINE).map_err(|e| e.to_string())) {
        Ok(loaded) => loaded,
        Err(refusal) if matches!(cli.command, Some(Command::Storage(_))) => return refuse(&refusal, 1),
        Err(refusal) => return refuse(&refusal, 2),
    };
    match cli.command {
        Some(Command::Config) => client::run_client(async |env| match check_security(&env, &loaded.config).await {
            Ok(warnings) => print_config(&loaded, &warnings),
            Err(refusal) => refuse(&refusal, 2),
        }),
        Some(Command::Backup(backup)) => backup.run(&loaded),
        Some(Command::Recover(recover)) => recover.run(&with_host_name(loaded).config),
        Some(Command::RestoreCluster(restore)) => restore.run(&with_host_name(loaded).config),
        Some(Command::Import(import)) => import.run(&with_host_name(loaded).config),
        Some(Command::Export(export)) => export.run(&with_host_name(loaded).config),
        Some(Command::Storage(storage)) => storage.run(&with_host_name(loaded)),
        Some(Command::Start { apply: Some(directory) }) => {
            client::with_schema_stack(|| serving::serve(with_host_name(loaded), cluster_id, Some(&directory), &signals))
        }
        _ => serving::serve(with_host_name(loaded), cluster_id, None, &signals),
    }
}

/// Prints the help, the version or a usage error, and returns the exit code. Scripts that call Kafka's tools expect
/// exit code 1 for a usage error.
fn explain(wrong: &clap::Error, is_kafkas: bool) -> ExitCode {
    output::record_write(wrong.print());
    match wrong.exit_code() {
        0 => ExitCode::SUCCESS,
        _ if is_kafkas => ExitCode::from(1),
        _ => ExitCode::from(2),
    }
}

fn sources(cli: &Cli, log_dirs: Option<&Path>, env: Vec<(String, String)>) -> Result<Sources, String> {
    let mut overrides = Vec::new();
    if let Some(directory) = log_dirs {
        if directory.join(ottla_dev::IDENTITY_FILE).exists() && !directory.join("meta.properties").exists() {
            let shown = directory.display();
            return Err(format!(
                "--data-dir {shown} belongs to `ottla dev`. Run `ottla dev --data-dir {shown}`, or specify one node's \
                 directory, such as {shown}/node-1"
            ));
        }
        let text = directory.to_str().ok_or_else(|| format!("--data-dir {}: not valid UTF-8", directory.display()))?;
        overrides.push(("log.dirs".to_owned(), text.to_owned()));
    }
    for pair in &cli.overrides {
        let (key, value) = pair.split_once('=').ok_or_else(|| format!("--override {pair}: expected KEY=VALUE"))?;
        overrides.push((key.trim().to_owned(), value.to_owned()));
    }
    let file = match &cli.config {
        None => None,
        Some(path) => Some((path.clone(), read_text(path).map_err(|why| format!("--config {why}"))?)),
    };
    Ok(Sources { file, env, overrides, read_text: Some(read_text) })
}

/// Reads a text file that a user wrote, detecting its encoding.
fn read_text(path: &Path) -> Result<String, String> {
    let bytes = std::fs::read(path).map_err(|e| format!("{}: {e}", path.display()))?;
    ottla_config::decode(&bytes).map_err(|why| format!("{}: {why}", path.display()))
}

/// Returns the environment variables as text. Values are decoded like files, because one may come from a Latin-1
/// script.
fn environment() -> Vec<(String, String)> {
    let text = |value: OsString| ottla_config::decode(&value.into_vec()).ok();
    std::env::vars_os().filter_map(|(name, value)| Some((name.into_string().ok()?, text(value)?))).collect()
}

/// Fills in this machine's host name in the advertised listeners that need it.
fn with_host_name(LoadedConfig { config, mut warnings }: LoadedConfig) -> LoadedConfig {
    if !config.needs_host_name() {
        return LoadedConfig { config, warnings };
    }
    let config = match env::canonical_host_name() {
        Ok(name) => config.with_host_name(&name),
        Err(why) => {
            warnings.push(format!(
                "{why}; the broker advertises `localhost`, so only clients on this machine can connect. To allow \
                 remote clients, set advertised.listeners"
            ));
            config
        }
    };
    LoadedConfig { config, warnings }
}

fn refuse(reason: &str, code: u8) -> ExitCode {
    print_error(&format!("ottla: {reason}"));
    ExitCode::from(code)
}

fn print_error(line: &str) {
    // The pipe may be closed.
    let _ = writeln!(std::io::stderr(), "{line}");
}

/// Prints one line of the command's output on standard output.
fn print_line(line: impl Display) {
    output::record_write(writeln!(std::io::stdout(), "{line}"));
}

fn print_document(document: &str) -> ExitCode {
    let text = match document {
        "apis" => ottla_api::apis_markdown(),
        "configuration" => ottla_config::configuration_markdown(),
        "metrics" => ottla_metrics::metrics_markdown(),
        other => {
            return refuse(&format!("unknown document `{other}`: expected `apis`, `configuration` or `metrics`"), 2);
        }
    };
    text.lines().for_each(print_line);
    ExitCode::SUCCESS
}

fn print_file(path: &Path) -> ExitCode {
    match read_text(path) {
        Err(why) => refuse(&why, 2),
        Ok(text) => {
            text.replace("\r\n", "\n").split_terminator(['\n', '\r']).for_each(print_line);
            ExitCode::SUCCESS
        }
    }
}

fn print_config(loaded: &LoadedConfig, of_security: &[String]) -> ExitCode {
    for setting in loaded.config.describe_broker() {
        let value = if setting.sensitive { "(hidden)" } else { setting.value.as_deref().unwrap_or("null") };
        let origin = match setting.source {
            5 => "default",
            4 => "set",
            _ => "dynamic",
        };
        print_line(format!("{}={value}  # {origin}", setting.name));
    }
    for warning in loaded.warnings.iter().chain(of_security) {
        print_line(format!("# warning: {warning}"));
    }
    ExitCode::SUCCESS
}
