//! `ottla dev`: its flags, what it prints, and what ends it.
//!
//! Invariant: standard output has the addresses and nothing else. The log goes to standard error.

use std::future::pending;
use std::io::Write;
use std::process::ExitCode;

use clap::{Args, value_parser};
use tokio::signal::unix::{SignalKind, signal};

use super::client::run_client;
use super::{MACHINE, logging, refuse};
use ottla_base::env::Env;
use ottla_config::Sources;
use ottla_dev::{DevAddresses, DevFailure, DevOptions, FAULTS_PORT, NODES_MAX, TopicWish, WatchedProcess};

/// Run a temporary broker for tests, with schema registry, REST proxy and console.
///
/// Data is stored in a temporary directory that is deleted on exit. The broker listens only on 127.0.0.1, does not
/// fsync, and does not delay a group's first rebalance. Use `ottla fault` to inject faults. Settings are read from
/// --config and --override, not from environment variables. Stop it with Ctrl-C, SIGTERM or SIGHUP.
#[derive(Args)]
#[command(after_help = "\
Examples:
  ottla dev orders payments:6                          # localhost:9092, with two topics
  ottla dev --nodes 3 -o auto.create.topics.enable=false
  ottla dev --free-ports --json --exit-with-parent     # for tests: prints the addresses as JSON")]
pub(super) struct DevArgs {
    /// The topics to create at startup.
    #[arg(value_name = "TOPIC[:PARTITIONS]", value_delimiter = ',')]
    topics: Vec<TopicWish>,

    /// A topic to create at startup, as an alternative to the TOPIC argument.
    #[arg(long, alias = "topics", value_delimiter = ',', hide = true)]
    topic: Vec<TopicWish>,

    /// The number of nodes. With 3 or more, topics have three replicas and survive the loss of one node.
    #[arg(long, value_name = "N", default_value_t = 1)]
    #[arg(value_parser = value_parser!(u16).range(1..=i64::from(NODES_MAX)))]
    nodes: u16,

    /// Use free ports instead of 9092, 8081 (registry), 8082 (proxy), 9480 (console), 9404 (metrics) and 9490 (faults).
    #[arg(long)]
    free_ports: bool,

    /// The port for Kafka clients; takes precedence over --free-ports. Additional nodes use consecutive ports.
    #[arg(long, value_parser = value_parser!(u16).range(1..))]
    port: Option<u16>,

    /// Print the addresses as one line of JSON: bootstrap_servers, registry_url, rest_url, console_url, faults_url, …
    #[arg(long)]
    json: bool,

    /// Exit when the parent process exits for any reason. With a PID, watch that process instead.
    #[arg(long, value_name = "PID", require_equals = true, value_parser = value_parser!(i32).range(1..))]
    exit_with_parent: Option<Option<i32>>,
}

impl DevArgs {
    pub(super) fn run(&self, sources: Sources) -> ExitCode {
        let watched = self.exit_with_parent.map(WatchedProcess::new);
        let end_log = logging::start_on_stderr();
        let mut topics = Vec::new();
        for wish in self.topics.iter().chain(&self.topic) {
            if !topics.contains(wish) {
                topics.push(wish.clone());
            }
        }
        let (nodes, port, free_ports) = (self.nodes, self.port, self.free_ports);
        let options = DevOptions { nodes, port, free_ports, topics, sources, machine: MACHINE };
        run_client(async |env| {
            let end = match end(&env, watched) {
                // Each node would warn that the others are gone.
                Ok(end) => {
                    async {
                        end.await;
                        end_log();
                    }
                }
                Err(failure) => return refuse(&format!("cannot handle signals: {failure}"), 1),
            };
            let ready = |addresses: &DevAddresses| print(addresses, self.json);
            match Box::pin(ottla_dev::run(&env, options, ready, end)).await {
                Ok(()) => ExitCode::SUCCESS,
                Err(DevFailure::Usage(why)) => refuse(&why, 2),
                Err(DevFailure::Failed(why)) => refuse(&why, 1),
            }
        })
    }
}

/// Handles the signals from now on. The future is ready at the first of them, or when the watched process has ended.
fn end(env: &Env, watched: Option<WatchedProcess>) -> std::io::Result<impl Future<Output = ()>> {
    let (mut term, mut int) = (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
    let mut hangup = signal(SignalKind::hangup())?;
    Ok(async move {
        let orphaned = async {
            match watched {
                Some(process) => process.ended(env).await,
                None => pending().await,
            }
        };
        tokio::select! {
            _ = term.recv() => {}
            _ = int.recv() => {}
            _ = hangup.recv() => {}
            () = orphaned => {}
        }
    })
}

/// A closed pipe is an error here: the test that waited for the addresses has ended, perhaps before it was watched.
fn print(addresses: &DevAddresses, as_json: bool) -> Result<(), String> {
    let text =
        if as_json { serde_json::to_string(addresses).map_err(|e| e.to_string())? } else { described(addresses) };
    std::io::stdout()
        .write_all((text + "\n").as_bytes())
        .map_err(|failure| format!("cannot print the addresses: {failure}"))
}

fn described(addresses: &DevAddresses) -> String {
    let DevAddresses { bootstrap_servers, registry_url, rest_url, console_url, metrics_url, faults_url, .. } =
        addresses;
    let is_usual = faults_url.ends_with(&format!(":{FAULTS_PORT}"));
    let url = if is_usual { String::new() } else { format!(" --url {faults_url}") };
    format!(
        "\
Bootstrap servers  {bootstrap_servers}
Schema registry    {registry_url}
REST proxy         {rest_url}
Console            {console_url}
Metrics            {metrics_url}
Faults             {faults_url} (ottla fault{url} --help)
Ready. Ctrl-C ends it and removes {}",
        addresses.data_dir.display()
    )
}
