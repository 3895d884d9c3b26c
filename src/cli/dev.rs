//! `ottla dev`: its flags, its output, and the conditions that shut it down.
//!
//! Invariant: standard output contains the addresses and, except with `--json`, the `--demo` tour. The log goes to
//! standard error.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::future::pending;
use std::io::Write;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;

use clap::{Args, value_parser};
use tokio::signal::unix::{SignalKind, signal};

use super::client::{run_client, with_schema_stack};
use super::registry_access::registry_of;
use super::streaming::warn;
use super::{MACHINE, logging, print_error, read_text, refuse};
use ottla_base::env::Env;
use ottla_client::{Address, KafkaClient};
use ottla_config::Sources;
use ottla_dev::{
    ContainerAccess, DevAddresses, DevFailure, DevOptions, FAULTS_PORT, NODES_MAX, TopicSpec, WatchedProcess,
};
use ottla_tools::demo::{DEAD_LETTERS, DemoShop, LAGGING_GROUP, ORDERS, QUEUE_GROUP};
use ottla_tools::seed::{Seed, SeedTarget, load_seed};

/// Run a broker for development and tests, with schema registry, REST proxy and console.
///
/// By default, data is stored in a temporary directory without fsync, and deleted on exit. With --data-dir, data is
/// synced to that directory and kept for the next run.
///
/// Settings are read from --config and --override, not from environment variables. The broker listens only on 127.0.0.1
/// unless you use --advertise. A group's first rebalance is not delayed.
///
/// Use `ottla fault` to inject faults. Stop the broker with Ctrl-C, SIGTERM or SIGHUP.
#[derive(Args)]
#[command(after_help = "\
Examples:
  ottla dev --demo                                     # a small live shop to look around in
  ottla dev orders payments:6                          # localhost:9092, with two topics
  ottla dev --data-dir .ottla --seed seed              # keeps its data; starts with the files in ./seed
  ottla dev --advertise host.docker.internal           # containers connect to host.docker.internal:29092
  ottla dev --nodes 3 -o auto.create.topics.enable=false
  ottla dev --free-ports --json --exit-with-parent     # for tests: prints the addresses as JSON")]
pub(super) struct DevArgs {
    /// The topics to create at startup.
    #[arg(value_name = "TOPIC[:PARTITIONS]", value_delimiter = ',')]
    topics: Vec<TopicSpec>,

    /// A topic to create at startup, as an alternative to the TOPIC argument.
    #[arg(long, alias = "topics", value_delimiter = ',', hide = true)]
    topic: Vec<TopicSpec>,

    /// The number of nodes. With 3 or more, topics have three replicas and survive the loss of one node
    /// [default: 1, or the number that --data-dir was created with]
    #[arg(long, value_name = "N")]
    #[arg(value_parser = value_parser!(u16).range(1..=i64::from(NODES_MAX)))]
    nodes: Option<u16>,

    /// Load topics, schemas and records from the files in this directory.
    ///
    /// TOPIC.properties holds partitions, replication.factor and topic settings. TOPIC.jsonl holds records in the
    /// format of `ottla produce --json`, and TOPIC.txt holds one value per line.
    ///
    /// The schemas in SUBJECT.avsc, SUBJECT.proto and SUBJECT.schema.json are registered under SUBJECT. Records are
    /// serialized if the subject TOPIC-value or TOPIC-key exists. A topic that already exists is left unchanged.
    ///
    /// groups/GROUP.properties holds group settings. For the other files, see `ottla apply --help`.
    #[arg(long, value_name = "DIR")]
    seed: Option<PathBuf>,

    /// Run a small live shop: orders with schemas, a consumer group that lags, and a job queue with retries and dead
    /// letters.
    ///
    /// The shop produces two orders per second, and its topics keep records for one hour. It uses the topics shop.* and
    /// dlq.shop.emails, and the groups shop-*.
    #[arg(long)]
    demo: bool,

    /// Also accept connections from containers. HOST is the name or IP address that they use to reach this machine.
    ///
    /// Adds a Kafka listener on port 29092 (one port per node) that advertises HOST, and makes the registry and the
    /// REST proxy reachable too. These ports have no authentication; use --bind to limit who can reach them.
    #[arg(long, value_name = "HOST", value_parser = advertised_host)]
    advertise: Option<String>,

    /// The local IP address to bind the --advertise ports to, such as the container bridge address [default: all
    /// interfaces]
    #[arg(long, value_name = "IP", requires = "advertise")]
    bind: Option<IpAddr>,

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
    pub(super) fn run(&self, sources: Sources, data_dir: Option<PathBuf>) -> ExitCode {
        let watched = self.exit_with_parent.map(WatchedProcess::new);
        let mut seed = match self.seed.as_deref().map(|directory| Seed::read(directory, read_text)).transpose() {
            Ok(seed) => seed.unwrap_or_default(),
            Err(why) => return refuse(&format!("--seed: {why}"), 2),
        };
        seed.warnings.iter().for_each(|warning| warn(warning));
        let mut topics = Vec::new();
        for spec in self.topics.iter().chain(&self.topic) {
            if !topics.contains(spec) && !seed.adopt(&spec.name, spec.partitions) {
                topics.push(spec.clone());
            }
        }
        let nodes = self.nodes;
        let port = self.port;
        let free_ports = self.free_ports;
        let containers = self.containers();
        let options = DevOptions { nodes, data_dir, containers, port, free_ports, topics, sources, machine: MACHINE };
        let run = || run_client(async |env| self.serve(&env, options, &seed, watched).await);
        if self.seed.is_some() || self.demo { with_schema_stack(run) } else { run() }
    }

    fn containers(&self) -> Option<ContainerAccess> {
        let advertised = self.advertise.clone()?;
        let all = if advertised.contains(':') { Ipv6Addr::UNSPECIFIED.into() } else { Ipv4Addr::UNSPECIFIED.into() };
        if self.bind.is_none() {
            warn(
                "--advertise opens the broker, registry and REST proxy on all interfaces, without authentication; \
                  use --bind to listen on a single address",
            );
        }
        Some(ContainerAccess { advertised, bound: self.bind.unwrap_or(all) })
    }

    async fn serve(&self, env: &Env, options: DevOptions, seed: &Seed, watched: Option<WatchedProcess>) -> ExitCode {
        let end_log = logging::start_on_stderr();
        let is_kept = options.data_dir.is_some();
        let end = match end(env, watched) {
            // Stop logging at shutdown. Otherwise, each node would warn that the other nodes are unavailable.
            Ok(end) => {
                async {
                    end.await;
                    end_log();
                }
            }
            Err(failure) => return refuse(&format!("cannot handle signals: {failure}"), 1),
        };
        let shop = Cell::new(None::<DemoShop>);
        let prepare = async |client: KafkaClient, addresses: &DevAddresses| {
            Box::pin(load(client.clone(), seed, addresses)).await.map_err(|why| format!("--seed: {why}"))?;
            if self.demo {
                shop.set(Some(
                    Box::pin(prepare_demo(&client, addresses)).await.map_err(|why| format!("--demo: {why}"))?,
                ));
            }
            Ok(())
        };
        let ready = |addresses: &DevAddresses| {
            let Some(shop) = shop.take() else { return print(addresses, self.json, is_kept, "") };
            shop.start(env, &broker_addresses(addresses));
            print(addresses, self.json, is_kept, &tour(addresses))
        };
        let steps = ((is_kept || self.seed.is_some() || self.demo).then_some(prepare), ready);
        match Box::pin(ottla_dev::run(env, options, steps, end)).await {
            Ok(()) => ExitCode::SUCCESS,
            Err(DevFailure::Usage(why)) => refuse(&why, 2),
            Err(DevFailure::Failed(why)) => refuse(&why, 1),
        }
    }
}

async fn load(client: KafkaClient, seed: &Seed, addresses: &DevAddresses) -> Result<(), String> {
    let target = SeedTarget {
        registry: Arc::new(registry_of(client.env(), &addresses.registry_url, &BTreeMap::new())?),
        client,
        journal: &addresses.data_dir.join("unfinished-seed"),
        report: print_error,
        warn,
    };
    Ok(load_seed(seed, &target).await?)
}

async fn prepare_demo(client: &KafkaClient, addresses: &DevAddresses) -> Result<DemoShop, String> {
    let registry = Arc::new(registry_of(client.env(), &addresses.registry_url, &BTreeMap::new())?);
    DemoShop::prepare(client, registry).await.map_err(|error| error.to_string())
}

fn broker_addresses(addresses: &DevAddresses) -> Vec<Address> {
    let sockets = addresses.nodes.iter().filter_map(|node| node.address.parse::<SocketAddr>().ok());
    sockets.map(|socket| Address { host: socket.ip().to_string(), port: socket.port() }).collect()
}

/// Returns the text that suggests what to look at in the demo shop.
fn tour(addresses: &DevAddresses) -> String {
    let console = &addresses.console_url;
    let broker = addresses.nodes.first().map_or("", |node| &node.address);
    let ottla = if broker.ends_with(":9092") { "ottla".to_owned() } else { format!("ottla -B {broker}") };
    format!(
        "
A demo shop is running. Open it in the console:
  Live orders, with an Avro schema   {console}/topics/{ORDERS}/records
  A consumer group that lags         {console}/groups/group?id={LAGGING_GROUP}
  A job queue with retries           {console}/groups/group?id={QUEUE_GROUP}
  The jobs that failed               {console}/dead-letters

Or, in another terminal:
  {ottla} topics
  {ottla} consume {ORDERS} --decode --last 5
  {ottla} groups describe {LAGGING_GROUP}
  {ottla} consume {DEAD_LETTERS} --last 5

"
    )
}

/// Parses a host name or an IP address, and removes the brackets from an IPv6 address.
fn advertised_host(text: &str) -> Result<String, &'static str> {
    let bare = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(text);
    let is_name = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
    match bare.parse::<IpAddr>() {
        Ok(address) if address.is_unspecified() => {
            Err("clients cannot connect to a wildcard address; to listen on it, use --bind")
        }
        Err(_) if !is_name => Err("expected a host name or IP address without a port, such as host.docker.internal"),
        _ => Ok(bare.to_owned()),
    }
}

/// Installs the signal handlers. The returned future completes on the first signal, or when the watched process exits.
fn end(env: &Env, watched: Option<WatchedProcess>) -> std::io::Result<impl Future<Output = ()>> {
    let mut term = signal(SignalKind::terminate())?;
    let mut int = signal(SignalKind::interrupt())?;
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

/// Prints the addresses. A closed pipe is an error here: it means that the test that was waiting for the addresses has
/// exited, possibly before its process was being watched.
fn print(addresses: &DevAddresses, as_json: bool, is_kept: bool, tour: &str) -> Result<(), String> {
    let text = if as_json {
        tour.lines().for_each(print_error);
        serde_json::to_string(addresses).map_err(|e| e.to_string())?
    } else {
        described(addresses, is_kept, tour)
    };
    std::io::stdout()
        .write_all((text + "\n").as_bytes())
        .map_err(|failure| format!("cannot print the addresses: {failure}"))
}

fn described(addresses: &DevAddresses, is_kept: bool, tour: &str) -> String {
    let DevAddresses { bootstrap_servers, registry_url, rest_url, console_url, metrics_url, faults_url, .. } =
        addresses;
    let is_usual = faults_url.ends_with(&format!(":{FAULTS_PORT}"));
    let url = if is_usual { String::new() } else { format!(" --url {faults_url}") };
    let advertised = addresses.advertised.as_ref().map_or_else(String::new, |to| {
        format!(
            "From containers    {}, {} (registry), {} (proxy)\n",
            to.bootstrap_servers, to.registry_url, to.rest_url
        )
    });
    let fate = if is_kept { "keeps" } else { "removes" };
    format!(
        "\
Bootstrap servers  {bootstrap_servers}
Schema registry    {registry_url}
REST proxy         {rest_url}
Console            {console_url}
Metrics            {metrics_url}
Faults             {faults_url} (ottla fault{url} --help)
{advertised}{tour}Ready. Ctrl-C ends it and {fate} {}",
        addresses.data_dir.display()
    )
}
