//! Filters name modules by their public paths, and must reach the lines that the crates behind them write.

use kafka_protocol::messages::IncrementalAlterConfigsRequest;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};

use super::broker::Broker;
use crate::asks::text;

const BROKER_LOGGER: i8 = 8;

fn count(log: &[String], words: &str) -> usize {
    log.iter().filter(|line| line.contains(words)).count()
}

#[test]
fn the_filter_takes_public_paths_and_names_of_crates() {
    for (directive, expected) in [
        ("ottla=info", 1),
        ("ottla::api=info", 1),
        ("ottla::api::admin_log=info", 1),
        ("ottla_broker=info", 1),
        ("ottla::storage=info", 0),
        ("ottla=info,ottla::api=warn", 0),
    ] {
        let root = tempfile::tempdir().unwrap();
        let broker = Broker::logging(root.path(), &format!("off,ottla::server=info,{directive}"));
        broker.client().topic("orders", 1, &[]);
        assert_eq!(count(&broker.into_log(), "administrative change"), expected, "{directive}");
    }
}

#[test]
fn a_logger_of_kafka_changes_what_is_logged() {
    let root = tempfile::tempdir().unwrap();
    let broker = Broker::logging(root.path(), "info");
    let mut client = broker.client();
    let node = client.call(12, &crate::asks::metadata(12, &[])).brokers[0].node_id.0;
    let level = AlterableConfig::default().with_name(text("kafka.request.logger")).with_value(Some(text("DEBUG")));
    let loggers = AlterConfigsResource::default()
        .with_resource_type(BROKER_LOGGER)
        .with_resource_name(text(&node.to_string()))
        .with_configs(vec![level]);
    let response = client.call(1, &IncrementalAlterConfigsRequest::default().with_resources(vec![loggers]));
    assert_eq!(response.responses[0].error_code, 0);
    client.topic("orders", 1, &[]);
    let log = broker.into_log();
    let (before, after) = log.split_at(log.iter().position(|line| line.contains("log level changed")).unwrap());
    assert_eq!(count(before, "DEBUG response"), 0, "{before:#?}");
    assert!(count(after, "DEBUG response") > 0, "{after:#?}");
}
