//! The operators' port: it answers whatever hangs on it, and its page is one that Prometheus can read.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};

use crate::broker::Broker;
use crate::client::PATIENCE;
use crate::versions::{Lab, served_share_group};

/// More than may be open at a time.
const IDLE_CONNECTIONS: usize = 400;

fn start() -> Broker {
    Broker::with(&[("ottla.metrics.listener", "127.0.0.1:0")])
}

fn connect(address: SocketAddr) -> TcpStream {
    let stream = TcpStream::connect(address).expect("it accepts");
    stream.set_read_timeout(Some(PATIENCE)).expect("a socket");
    stream
}

/// The answer to a request on a connection of its own.
pub fn get(address: SocketAddr, path: &str) -> String {
    let mut stream = connect(address);
    write!(stream, "GET {path} HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n").expect("it reads");
    let mut response = String::new();
    stream.read_to_string(&mut response).expect("an answer");
    response
}

#[test]
fn idle_and_half_dead_connections_hold_up_no_probe() {
    let broker = start();
    let address = broker.metrics_address();
    let mut idle = Vec::new();
    for count in 0..IDLE_CONNECTIONS {
        let mut stream = connect(address);
        if count % 2 == 1 {
            write!(stream, "GET /metrics HT").expect("it reads");
        }
        idle.push(stream);
    }
    assert!(get(address, "/health/live").ends_with("\r\n\r\nlive\n"));
    assert!(get(address, "/metrics").contains("\nottla_build_info{"));
}

#[test]
fn the_page_shows_how_far_a_share_group_has_come() {
    let mut lab = Lab::with(start());
    let (topic, group) = served_share_group(&mut lab);
    let page = get(lab.broker.metrics_address(), "/metrics");
    let of_partition = |name: &str, label: &str| {
        let labels = format!("{label}=\"{group}\",topic=\"{}\",partition=\"0\"", topic.name);
        value(&page, &format!("{name}{{{labels}}}"))
    };
    assert_eq!(of_partition("kafka_consumergroup_current_offset", "consumergroup"), "2");
    assert_eq!(of_partition("kafka_consumergroup_lag", "consumergroup"), "1");
    let seconds = format!("ottla_consumergroup_lag_seconds{{consumergroup=\"{group}\",topic=\"{}\"}}", topic.name);
    assert!(value(&page, &seconds).parse::<f64>().is_ok_and(|seconds| seconds >= 0.0));
    assert_eq!(of_partition("kafka_server_sharepartitionmetrics_inflightmessagecount", "group"), "1");
    assert_eq!(of_partition("ottla_share_locked_records", "group"), "1");
    assert_eq!(of_partition("ottla_share_delivered_records_total", "group"), "3");
    assert_eq!(of_partition("ottla_share_archived_records_total", "group"), "1");
    for (says, records) in [("Accept", "1"), ("Reject", "1"), ("Release", "0")] {
        let name = format!("kafka_server_sharegroupmetrics_recordacknowledgements_total{{ackType=\"{says}\"}}");
        assert_eq!(value(&page, &name), records, "{says}");
    }
}

fn value<'a>(page: &'a str, series: &str) -> &'a str {
    let lines = page.lines().filter_map(|line| line.strip_prefix(series));
    let values: Vec<&str> = lines.map(str::trim).collect();
    let [value] = values[..] else { panic!("{series}: {values:?} of {page}") };
    value
}
