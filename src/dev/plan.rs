//! Derives each node's ports and settings from the options of `ottla dev`.
//!
//! In increasing order of precedence, settings come from [`DEFAULTS`], `--config`, `--override`, and the values that
//! the plan itself sets: addresses, ids and directories. Environment variables are not read as settings.

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::str::FromStr;

use crate::kept::DevIdentity;
use crate::{AdvertisedAddresses, DevAddresses, DevFailure, NodeAddress};
use ottla_base::env::Env;
use ottla_base::ids::check_topic_name;
use ottla_base::system::{ReservedPort, reserve_port};
use ottla_config::{Config, ExternalReaders, Sources, parse_properties};

pub(crate) const HOST: &str = "127.0.0.1";
pub const NODES_MAX: u16 = 9;
pub const FAULTS_PORT: u16 = 9490;
const KAFKA_PORT: u16 = 9092;
const CONTAINER_PORT: u16 = 29092;

/// The non-Kafka listeners of node 1, with their default ports. `--advertise` exposes the first two.
const SERVICES: [(&str, u16); 4] = [
    ("ottla.registry.listener", 8081),
    ("ottla.rest.listener", 8082),
    ("ottla.console.listener", 9480),
    ("ottla.metrics.listener", 9404),
];

/// Settings that duplicate or contradict a setting that the plan controls.
const CONFLICTING_KEYS: [&str; 4] =
    ["broker.id", "log.dir", "controller.quorum.bootstrap.servers", "ottla.initial.controllers"];

/// This setting keeps its normal default if the data directory is persistent.
const SYNC: &str = "ottla.sync.before.ack";

/// Defaults that remove delays, so that tests do not have to wait.
const DEFAULTS: [(&str, &str); 18] = [
    (SYNC, "false"),
    ("ottla.direct.io", "false"),
    ("ottla.log.preallocate", "false"),
    // A laptop with a few hundred megabytes left has enough free space for a test.
    ("ottla.disk.reserve.bytes", "16777216"),
    ("group.initial.rebalance.delay.ms", "0"),
    ("group.streams.initial.rebalance.delay.ms", "0"),
    ("group.consumer.assignment.interval.ms", "0"),
    ("group.share.assignment.interval.ms", "0"),
    ("group.streams.assignment.interval.ms", "0"),
    // Members of these groups receive their assignments through heartbeats.
    ("group.consumer.heartbeat.interval.ms", "200"),
    ("group.consumer.min.heartbeat.interval.ms", "100"),
    ("group.share.heartbeat.interval.ms", "200"),
    ("group.share.min.heartbeat.interval.ms", "100"),
    ("group.streams.heartbeat.interval.ms", "200"),
    ("group.streams.min.heartbeat.interval.ms", "100"),
    // A controlled shutdown waits for a heartbeat of every other node.
    ("broker.heartbeat.interval.ms", "250"),
    // Nodes that start together may split their first vote, and then wait for an election timeout.
    ("controller.quorum.fetch.timeout.ms", "1000"),
    // A node that starts before a majority is running waits for that majority.
    ("initial.broker.registration.timeout.ms", "2147483647"),
];

const REPLICATION_FACTORS: [&str; 5] = [
    "default.replication.factor",
    "offsets.topic.replication.factor",
    "transaction.state.log.replication.factor",
    "share.coordinator.state.topic.replication.factor",
    "ottla.registry.topic.replication.factor",
];
const MIN_ISRS: [&str; 3] =
    ["min.insync.replicas", "transaction.state.log.min.isr", "share.coordinator.state.topic.min.isr"];
const PARTITION_COUNTS: [&str; 3] = [
    "offsets.topic.num.partitions",
    "transaction.state.log.num.partitions",
    "share.coordinator.state.topic.num.partitions",
];

/// The user's command-line options.
pub struct DevOptions {
    /// From 1 to [`NODES_MAX`]. Defaults to 1, or to the node count of an existing data directory.
    pub nodes: Option<u16>,
    /// Where the data is kept; `None` for a temporary directory.
    pub data_dir: Option<PathBuf>,
    pub containers: Option<ContainerAccess>,
    /// The port of node 1; the other nodes use the following ports.
    pub port: Option<u16>,
    pub free_ports: bool,
    pub topics: Vec<TopicSpec>,
    /// `--config` and `--override`.
    pub sources: Sources,
    pub machine: ExternalReaders,
}

/// A second Kafka listener, because a client connects to the address that its listener advertises, and 127.0.0.1 means
/// something else inside a container.
pub struct ContainerAccess {
    /// A host name, or an IP address without brackets.
    pub advertised: String,
    pub bound: IpAddr,
}

/// `NAME` or `NAME:PARTITIONS`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TopicSpec {
    pub name: String,
    pub partitions: Option<i32>,
}

impl FromStr for TopicSpec {
    type Err = String;

    fn from_str(text: &str) -> Result<TopicSpec, String> {
        let (name, count) = text.split_once(':').map_or((text, None), |(name, count)| (name, Some(count.trim())));
        check_topic_name(name.trim()).map_err(|why| format!("invalid topic name: {why}"))?;
        let parse =
            |count: &str| count.parse().ok().filter(|count| *count > 0).ok_or("expected NAME or NAME:PARTITIONS");
        Ok(TopicSpec { name: name.trim().to_owned(), partitions: count.map(parse).transpose()? })
    }
}

/// Everything that is decided before a node starts.
pub(crate) struct DevPlan {
    pub addresses: DevAddresses,
    pub identity: DevIdentity,
    pub is_persistent: bool,
    /// The settings of the nodes, in the order of their ids.
    pub configs: Vec<Config>,
    pub topics: Vec<TopicSpec>,
    pub faults_port: u16,
    /// The ports that `--free-ports` would replace.
    pub default_ports: Vec<u16>,
    /// Held for the lifetime of the cluster, so that a stopped node can restart on the same ports.
    _reserved: Vec<ReservedPort>,
}

/// The ports of a cluster.
struct DevPorts {
    clients: Vec<u16>,
    controllers: Vec<u16>,
    /// Empty without `--advertise`.
    containers: Vec<u16>,
    /// In the order of [`SERVICES`].
    services: Vec<u16>,
    faults: u16,
    reserved: Vec<ReservedPort>,
}

impl DevPlan {
    /// `kept` is the identity of the cluster that `directory` already holds.
    pub(crate) fn of(
        env: &Env,
        options: DevOptions,
        directory: &Path,
        kept: Option<DevIdentity>,
    ) -> Result<DevPlan, DevFailure> {
        let is_persistent = options.data_dir.is_some();
        let shown = directory.display();
        let data = directory.to_str().filter(|path| !path.contains(',')).ok_or_else(|| {
            let source = if is_persistent { "--data-dir" } else { "TMPDIR" };
            DevFailure::Usage(format!("{source}: {shown} contains a comma or is not valid UTF-8"))
        })?;
        let new = || DevIdentity { cluster_id: env.random_uuid().to_string(), nodes: options.nodes.unwrap_or(1) };
        let identity = kept.unwrap_or_else(new);
        let nodes = identity.nodes;
        if options.nodes.is_some_and(|wanted| wanted != nodes) || !(1..=NODES_MAX).contains(&nodes) {
            return Err(DevFailure::Usage(format!(
                "--data-dir {shown} was created with --nodes {nodes}, which cannot be changed. Omit --nodes, or \
                 specify another directory"
            )));
        }
        let ports = DevPorts::of(&options, nodes)?;
        let mut configs = Vec::new();
        for id in 1..=usize::from(nodes) {
            let fixed_settings = fixed_settings(id, &ports, data, options.containers.as_ref());
            let (config, warnings) = config(&options, nodes, fixed_settings).map_err(DevFailure::Usage)?;
            warnings.iter().filter(|_| id == 1).for_each(|warning| tracing::warn!("{warning}"));
            configs.push(config);
        }
        let all_ports = ports.clients.iter().chain(&ports.containers).chain(&ports.services).chain([&ports.faults]);
        Ok(DevPlan {
            addresses: ports.addresses(directory, options.containers.as_ref()),
            identity,
            is_persistent,
            configs,
            default_ports: all_ports.copied().filter(|_| !options.free_ports).collect(),
            topics: options.topics,
            faults_port: ports.faults,
            _reserved: ports.reserved,
        })
    }
}

impl ContainerAccess {
    fn advertised_at(&self, port: u16) -> String {
        let host = &self.advertised;
        if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
    }

    fn bound_at(&self, port: u16) -> String {
        SocketAddr::new(self.bound, port).to_string()
    }
}

impl DevPorts {
    fn of(options: &DevOptions, nodes: u16) -> Result<DevPorts, DevFailure> {
        let first = options.port.or((!options.free_ports).then_some(KAFKA_PORT));
        if let Some(first) = first.filter(|first| first.checked_add(nodes - 1).is_none()) {
            let why = format!("--port {first}: with {nodes} nodes, the highest port would exceed 65535");
            return Err(DevFailure::Usage(why));
        }
        let mut reserved = Vec::new();
        let mut port = |fixed: Option<u16>| match fixed {
            Some(port) => Ok(port),
            None => {
                let free = reserve_port()
                    .map_err(|failure| DevFailure::Failed(format!("cannot find a free port: {failure}")))?;
                let port = free.port();
                reserved.push(free);
                Ok(port)
            }
        };
        let usual = |port: u16| (!options.free_ports).then_some(port);
        Ok(DevPorts {
            clients: (0..nodes).map(|n| port(first.map(|first| first + n))).collect::<Result<_, _>>()?,
            controllers: (0..nodes).map(|_| port(None)).collect::<Result<_, _>>()?,
            containers: (0..nodes)
                .filter(|_| options.containers.is_some())
                .map(|n| port(usual(CONTAINER_PORT + n)))
                .collect::<Result<_, _>>()?,
            services: SERVICES.iter().map(|(_, number)| port(usual(*number))).collect::<Result<_, _>>()?,
            faults: port(usual(FAULTS_PORT))?,
            reserved,
        })
    }

    fn addresses(&self, directory: &Path, containers: Option<&ContainerAccess>) -> DevAddresses {
        let node = |(port, id): (&u16, i32)| NodeAddress { id, address: format!("{HOST}:{port}") };
        let nodes: Vec<NodeAddress> = self.clients.iter().zip(1..).map(node).collect();
        let url = |port: u16| format!("http://{HOST}:{port}");
        let shared_url = |port| match containers.filter(|access| !access.bound.is_unspecified()) {
            Some(access) => format!("http://{}", access.bound_at(port)),
            None => url(port),
        };
        let advertised = |access: &ContainerAccess| AdvertisedAddresses {
            bootstrap_servers: Vec::from_iter(self.containers.iter().map(|port| access.advertised_at(*port))).join(","),
            registry_url: format!("http://{}", access.advertised_at(self.services[0])),
            rest_url: format!("http://{}", access.advertised_at(self.services[1])),
        };
        DevAddresses {
            bootstrap_servers: nodes.iter().map(|node| &*node.address).collect::<Vec<_>>().join(","),
            registry_url: shared_url(self.services[0]),
            rest_url: shared_url(self.services[1]),
            console_url: url(self.services[2]),
            metrics_url: url(self.services[3]) + "/metrics",
            faults_url: url(self.faults),
            data_dir: directory.to_owned(),
            pid: std::process::id(),
            nodes,
            advertised: containers.map(advertised),
        }
    }
}

/// The settings of node `id` that the user cannot change.
fn fixed_settings(
    id: usize,
    ports: &DevPorts,
    data: &str,
    containers: Option<&ContainerAccess>,
) -> Vec<(&'static str, String)> {
    let client = ports.clients[id - 1];
    let controller = ports.controllers[id - 1];
    let voters: Vec<String> =
        ports.controllers.iter().zip(1..).map(|(port, id)| format!("{id}@{HOST}:{port}")).collect();
    let second = |address: fn(&ContainerAccess, u16) -> String| {
        containers
            .map(|access| format!(",CONTAINERS://{}", address(access, ports.containers[id - 1])))
            .unwrap_or_default()
    };
    let bound = second(ContainerAccess::bound_at);
    let advertised = second(ContainerAccess::advertised_at);
    let protocol = if containers.is_some() { ",CONTAINERS:PLAINTEXT" } else { "" };
    let mut settings = vec![
        ("node.id", id.to_string()),
        ("process.roles", "broker,controller".into()),
        ("listeners", format!("PLAINTEXT://{HOST}:{client},CONTROLLER://{HOST}:{controller}{bound}")),
        ("advertised.listeners", format!("PLAINTEXT://{HOST}:{client}{advertised}")),
        ("listener.security.protocol.map", format!("PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT{protocol}")),
        ("inter.broker.listener.name", "PLAINTEXT".into()),
        ("controller.listener.names", "CONTROLLER".into()),
        ("controller.quorum.voters", voters.join(",")),
        ("ottla.confirmed.directory.id", "any".into()),
        ("log.dirs", format!("{data}/node-{id}")),
    ];
    for (place, ((key, _), port)) in SERVICES.iter().zip(&ports.services).enumerate() {
        let address =
            containers.filter(|_| place < 2).map_or(format!("{HOST}:{port}"), |access| access.bound_at(*port));
        settings.push((key, if id == 1 { address } else { String::new() }));
    }
    settings
}

/// The settings of a node, and the warnings about them.
fn config(
    options: &DevOptions,
    nodes: u16,
    fixed_settings: Vec<(&'static str, String)>,
) -> Result<(Config, Vec<String>), String> {
    let Sources { file, overrides, read_text, .. } = &options.sources;
    let of_file = file.as_ref().and_then(|(_, text)| parse_properties(text).ok()).unwrap_or_default();
    let is_decided =
        |key: &&String| CONFLICTING_KEYS.contains(&key.as_str()) || fixed_settings.iter().any(|(own, _)| own == key);
    let given = || overrides.iter().map(|(key, _)| key).chain(of_file.keys());
    let refused: Vec<&str> = given().filter(is_decided).map(String::as_str).collect();
    if !refused.is_empty() {
        return Err(format!(
            "{}: `ottla dev` sets listeners, node IDs and directories itself. Use --port or --free-ports to change the \
             ports, --advertise to accept connections from containers, and --data-dir to choose the directory. For \
             full control, start a regular broker with `ottla`",
            refused.join(", ")
        ));
    }
    let is_waived = |key: &str| options.data_dir.is_some() && key == SYNC;
    let defaults = defaults(nodes).filter(|(key, _)| given().all(|given| given != key) && !is_waived(key));
    let own = defaults.chain(fixed_settings).map(|(key, value)| (key.to_owned(), value));
    let overrides = overrides.iter().cloned().chain(own).collect();
    let sources = Sources { file: file.clone(), env: Vec::new(), overrides, read_text: *read_text };
    let loaded = Config::load_on(sources, options.machine).map_err(|refusal| refusal.to_string())?;
    Ok((loaded.config, loaded.warnings))
}

/// The default settings for a cluster size. With three nodes or more, topics survive the loss of one node. Every node
/// coordinates some groups.
fn defaults(nodes: u16) -> impl Iterator<Item = (&'static str, String)> {
    let all = |keys: &'static [&'static str], value: u16| keys.iter().map(move |key| (*key, value.to_string()));
    let replicas = nodes.min(3);
    let fixed = DEFAULTS.into_iter().map(|(key, value)| (key, value.to_owned()));
    let by_size = all(&REPLICATION_FACTORS, replicas).chain(all(&MIN_ISRS, replicas.div_ceil(2)));
    fixed.chain(by_size).chain(all(&PARTITION_COUNTS, nodes))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn planned(file: &str, overrides: &[(&str, &str)]) -> Result<DevPlan, DevFailure> {
        let overrides = overrides.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect();
        let sources = Sources { file: Some(("file".into(), file.into())), overrides, ..Sources::default() };
        let machine = ExternalReaders { read_text: None, is_file: |_| false, read_kubernetes: None };
        let options = DevOptions {
            nodes: Some(3),
            data_dir: None,
            containers: None,
            port: None,
            free_ports: false,
            topics: Vec::new(),
            sources,
            machine,
        };
        DevPlan::of(&Env::real(), options, Path::new("/data"), None)
    }

    #[test]
    fn the_file_wins_over_the_defaults_and_an_override_over_the_file() {
        let file = "min.insync.replicas=3\ngroup.initial.rebalance.delay.ms=5";
        let plan = planned(file, &[("group.initial.rebalance.delay.ms", "7")]).unwrap();
        let settings = plan.configs[2].broker();
        assert_eq!((settings.min_insync_replicas, settings.group_initial_rebalance_delay_ms), (3, 7));
        assert_eq!((settings.node_id, settings.default_replication_factor), (3, 3));
        assert_eq!(plan.addresses.bootstrap_servers, "127.0.0.1:9092,127.0.0.1:9093,127.0.0.1:9094");
    }

    #[test]
    fn a_directory_of_the_user_is_never_taken() {
        for refused in [planned("log.dirs=/var/lib/kafka", &[]), planned("", &[("log.dir", "/var/lib/kafka")])] {
            assert!(matches!(refused, Err(DevFailure::Usage(why)) if why.starts_with("log.dir")));
        }
    }

    #[test]
    fn topics_are_named_with_or_without_their_partitions() {
        let parsed = |text: &str| text.parse::<TopicSpec>().ok().map(|spec| (spec.name, spec.partitions));
        assert_eq!(parsed("orders"), Some(("orders".into(), None)));
        assert_eq!(parsed(" orders:12 "), Some(("orders".into(), Some(12))));
        assert_eq!(["", "a b", "a:", "a:0", "a:-1", "a:3:1"].map(parsed), [const { None }; 6]);
    }
}
