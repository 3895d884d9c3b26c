//! Tests of loading and layering settings.

use super::*;

fn pairs(settings: &[(&str, &str)]) -> Vec<(String, String)> {
    settings.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

fn from_file(text: &str) -> Result<LoadedConfig, ConfigError> {
    let file = Some((PathBuf::from("server.properties"), text.to_owned()));
    Config::load(Sources { file, ..Sources::default() })
}

#[test]
fn nothing_at_all_starts() {
    let LoadedConfig { config, warnings } = Config::load(Sources::default()).unwrap();
    assert!(warnings.is_empty(), "{warnings:?}");
    assert_eq!((config.broker().node_id, config.broker().broker_id), (1, 1));
    assert_eq!(config.broker().log_dirs, ["./ottla-data"]);
    assert_eq!(config.inter_broker_listener(), "PLAINTEXT");
    assert!(!config.is_set("offsets.topic.replication.factor"));
}

// What the file says that Kafka ships for a node of both roles, and the one of its container image.
const SHIPPED: &str = "
    process.roles=broker,controller
    node.id=1
    controller.quorum.bootstrap.servers=localhost:9093
    listeners=PLAINTEXT://:9092,CONTROLLER://:9093
    inter.broker.listener.name=PLAINTEXT
    advertised.listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093
    controller.listener.names=CONTROLLER
    listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,\\
        SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL
    num.network.threads=3
    socket.request.max.bytes=104857600
    log.dirs=/var/lib/kafka
    offsets.topic.replication.factor=1
    transaction.state.log.min.isr=1
    log.retention.hours=168
    log.segment.bytes=1073741824
";

#[test]
fn the_files_that_kafka_ships_start() {
    let LoadedConfig { config, warnings } = from_file(SHIPPED).unwrap();
    assert_eq!(config.listeners().len(), 2);
    assert!(config.listeners()[1].controller);
    assert_eq!(config.broker().log_dirs, ["/var/lib/kafka"]);
    assert_eq!(config.broker().broker_id, 1);
    assert!(config.is_set("offsets.topic.replication.factor"));
    let line = "`num.network.threads` (set on line 11 of server.properties) has no effect: Ottla has one \
                shared thread pool instead of Kafka's separate pools";
    assert!(warnings.iter().any(|warning| warning == line), "{warnings:?}");
    let voters = "controller.quorum.voters=1@localhost:9093";
    let image = SHIPPED.replace("controller.quorum.bootstrap.servers=localhost:9093", voters);
    assert!(from_file(&image).is_ok());
}

#[test]
fn later_layers_win() {
    let sources = Sources {
        file: Some((PathBuf::from("f"), "num.partitions=2\nfetch.max.bytes=2048\nbroker.rack=a".into())),
        env: pairs(&[("KAFKA_NUM_PARTITIONS", "3"), ("KAFKA_FETCH_MAX_BYTES", "4096"), ("HOME", "/")]),
        overrides: pairs(&[("num.partitions", "4"), ("num.partitions", "5")]),
        ..Sources::default()
    };
    let config = Config::load(sources).unwrap().config;
    assert_eq!(config.broker().num_partitions, 5);
    assert_eq!(config.source_of("num.partitions"), SettingSource::Override);
    assert_eq!(config.broker().fetch_max_bytes, 4096);
    assert_eq!(config.source_of("fetch.max.bytes"), SettingSource::Environment);
    assert_eq!(config.source_of("broker.rack"), SettingSource::File);
    assert_eq!(config.source_of("delete.topic.enable"), SettingSource::Default);
}

#[test]
fn unknown_keys_are_tolerated_with_a_guess() {
    let warnings = from_file("num.partitons=3\ntopics.wanted=a:1:1").unwrap().warnings;
    assert_eq!(
        warnings,
        [
            "`num.partitons` (set on line 1 of server.properties) is ignored: it is not a setting in Ottla; did \
             you mean `num.partitions`?",
            "`topics.wanted` (set on line 2 of server.properties) is ignored: it is not a setting in Ottla",
        ]
    );
}

#[test]
fn bad_values_are_all_named() {
    let error = from_file("num.partitions=0\nlog.cleanup.policy=keep\nnode.id=x").unwrap_err();
    assert_eq!(
        error.problems,
        [
            "Invalid value keep for configuration log.cleanup.policy: String must be one of: compact, delete \
             (allowed: list [compact, delete]; set on line 2 of server.properties)",
            "Invalid value x for configuration node.id: Not a number of type INT (allowed: int [0,...]; set on \
             line 3 of server.properties)",
            "Invalid value 0 for configuration num.partitions: Value must be at least 1 (allowed: int [1,...]; set \
             on line 1 of server.properties)",
        ]
    );
    assert!(from_file("a=\\u00").unwrap_err().to_string().starts_with("server.properties: line 1:"));
}

#[test]
fn repeated_entries_count_once() {
    let text = "log.dirs=/b,/a,/b\nprocess.roles=broker,controller,broker\nlog.cleanup.policy=delete,delete\n\
                listeners=PLAINTEXT://:9092,PLAINTEXT://:9092";
    let LoadedConfig { config, warnings } = from_file(text).unwrap();
    assert_eq!(config.broker().log_dirs, ["/b", "/a"]);
    assert_eq!(config.broker().process_roles, ["broker", "controller"]);
    assert_eq!(config.listeners().len(), 1);
    assert_eq!(warnings.len(), 4, "{warnings:?}");
    let first = "`listeners` (set on line 4 of server.properties) has duplicate entries, which are ignored: \
                 PLAINTEXT://:9092,PLAINTEXT://:9092";
    assert!(warnings.iter().any(|warning| warning.contains(first)), "{warnings:?}");
}

#[test]
fn quotes_are_part_of_a_value_and_said_to_be() {
    let LoadedConfig { config, warnings } = from_file("log.dirs=\"/data\"").unwrap();
    assert_eq!(config.broker().log_dirs, ["\"/data\""]);
    let warning = "`log.dirs` (set on line 1 of server.properties) is quoted; the quotes become part of the value";
    assert_eq!(warnings, [warning]);
}

#[test]
fn contradictions_name_the_places_of_the_settings() {
    let sources = Sources {
        file: Some((PathBuf::from("f"), "# x\nnode.id=1\ncontroller.quorum.voters=2@a:9093".into())),
        env: pairs(&[("KAFKA_CFG_PROCESS_ROLES", "broker,controller")]),
        overrides: pairs(&[("listeners", "PLAINTEXT")]),
        ..Sources::default()
    };
    let problems = Config::load(sources).unwrap_err().problems;
    let places = "(process.roles is set by the variable KAFKA_CFG_PROCESS_ROLES; controller.quorum.voters is set \
                  on line 3 of f)";
    assert!(problems[0].ends_with(places), "{problems:?}");
    assert!(problems[1].ends_with("(listeners is set on the command line)"), "{problems:?}");
}

#[test]
fn a_value_that_is_hidden_is_not_checked() {
    let sources = Sources {
        file: Some((PathBuf::from("f"), "num.partitions=none".into())),
        env: pairs(&[("KAFKA_NUM_PARTITIONS", "3")]),
        overrides: Vec::new(),
        ..Sources::default()
    };
    assert_eq!(Config::load(sources).unwrap().config.broker().num_partitions, 3);
}

#[test]
fn the_name_of_this_machine_is_put_where_it_belongs() {
    let config = from_file(
        "listeners=PLAINTEXT://:9092,OUT://a:1\nlistener.security.protocol.map=\
                            PLAINTEXT:PLAINTEXT,OUT:PLAINTEXT",
    )
    .unwrap()
    .config;
    assert!(config.needs_host_name() && !from_file("").unwrap().config.needs_host_name());
    let config = config.with_host_name("broker-1.example");
    let advertised: Vec<_> = config.listeners().iter().filter_map(|listener| listener.advertised.clone()).collect();
    assert_eq!(advertised, [("broker-1.example".to_owned(), 9092), ("a".to_owned(), 1)]);
}

#[test]
fn older_names_still_count() {
    let config = from_file("broker.id=7\nlog.dir=/data").unwrap().config;
    assert_eq!((config.broker().node_id, config.broker().broker_id), (7, 7));
    assert_eq!(config.broker().log_dirs, ["/data"]);
    assert!(from_file("broker.id=7\nnode.id=8").is_err());
}

#[test]
fn a_negative_broker_id_never_becomes_the_node_id() {
    let id = |text: &str| from_file(text).map(|loaded| loaded.config.broker().node_id).map_err(|e| e.to_string());
    assert_eq!(id("broker.id=-1"), Ok(1));
    assert_eq!(id("broker.id=-1\nnode.id=2\ncontroller.quorum.voters=1@a:1,2@b:1"), Ok(2));
    assert!(id("broker.id=-1\ncontroller.quorum.voters=1@a:1,2@b:1").unwrap_err().contains("set node.id"));
    assert!(id("broker.id=-2").unwrap_err().contains("must not be negative"));
}

#[test]
fn keys_of_one_listener_are_accepted() {
    let warned = |text: &str| from_file(text).unwrap().warnings.len();
    assert_eq!(warned("listener.name.plaintext.ssl.client.auth=none"), 0);
    assert_eq!(warned("listener.name.plaintext.queued.max.requests=7"), 1);
    let wrong = from_file("listener.name.plaintext.ssl.client.auth=maybe").unwrap_err();
    assert_eq!(warned("listener.name.PLAINTEXT.ssl.client.auth=required"), 1);
    assert_eq!(warned("listener.name.other.ssl.client.auth=required"), 1);
    let beside_sasl =
        "listeners=PLAINTEXT://:1,SASL_SSL://:2\ncontroller.listener.names=SSL\nssl.client.auth=required\n";
    assert_eq!(warned(beside_sasl), 1);
    assert_eq!(warned(&format!("{beside_sasl}listener.name.sasl_ssl.ssl.client.auth=none")), 0);
    let start = "Invalid value maybe for configuration listener.name.plaintext.ssl.client.auth:";
    assert!(wrong.to_string().starts_with(start), "{wrong}");
}
