//! `ottla topics`, `api-versions` and `cluster-id`: the lines and exit codes of Kafka's tools.

use super::broker::{Broker, run, text};

/// Runs one of them; gives its exit code and what it printed.
fn tool(broker: &Broker, arguments: &[&str]) -> (i32, String) {
    let address = format!("PLAINTEXT://{}", broker.address());
    let output = run(&[arguments, &["--bootstrap-server", &address]].concat());
    (output.status.code().unwrap_or(-1), text(&output.stdout) + &text(&output.stderr))
}

#[test]
fn topics_are_created_described_and_deleted() {
    let root = tempfile::tempdir().unwrap();
    let broker = Broker::start(root.path());
    let topics = |arguments: &[&str]| tool(&broker, &[&["topics"], arguments].concat());
    let done = |said: &str| (0, said.to_owned());
    let refused = |said: &str| (1, format!("Error while executing topic command : {said}\n"));
    let create = ["--create", "--topic", "orders", "--partitions", "2", "--config", "retention.ms=5000"];
    assert_eq!(topics(&create), done("Created topic orders.\n"));
    assert_eq!(topics(&create), refused("Topic 'orders' already exists."));
    assert_eq!(topics(&[&create[..], &["--if-not-exists"]].concat()), done(""));
    assert_eq!(topics(&["--create", "--topic", "orders.eu", "--replica-assignment", "1,1,1"]).0, 0);
    assert_eq!(topics(&["--list"]), done("orders\norders.eu\n"));
    assert_eq!(topics(&["--list", "--topic", "ord.*u,x"]), done("orders.eu\n"));
    assert_eq!(topics(&["--alter", "--topic", "orders", "--partitions", "3"]), done(""));
    assert_eq!(topics(&["--alter", "--topic", "orders", "--partitions", "2"]).0, 1);

    let (code, said) = topics(&["--describe", "--topic", "orders"]);
    let lines: Vec<&str> = said.lines().collect();
    assert_eq!((code, lines.len()), (0, 4), "{said}");
    assert!(lines[0].starts_with("Topic: orders\tTopicId: "), "{said}");
    // The cluster has min.insync.replicas=1 as a setting, because eligible leader replicas are on.
    let counts = "\tPartitionCount: 3\tReplicationFactor: 1\tConfigs: min.insync.replicas=1,retention.ms=5000";
    assert!(lines[0].ends_with(counts), "{said}");
    let last = "\tTopic: orders\tPartition: 2\tLeader: 1\tReplicas: 1\tIsr: 1\tElr: \tLastKnownElr: ";
    assert_eq!(lines[3], last);
    assert_eq!(topics(&["--describe", "--under-replicated-partitions"]), done(""));
    assert_eq!(topics(&["--describe", "--at-min-isr-partitions"]).1.lines().count(), 6);
    let overridden = topics(&["--describe", "--topics-with-overrides"]).1;
    assert_eq!((overridden.lines().count(), overridden.lines().next()), (2, Some(lines[0])));

    assert_eq!(topics(&["--delete", "--topic", "orders"]), done(""));
    assert_eq!(topics(&["--delete", "--topic", "orders"]), refused("Topic 'orders' does not exist as expected"));
    assert_eq!(topics(&["--delete", "--topic", "orders", "--if-exists"]), done(""));
    assert_eq!(topics(&["--list"]), done("orders.eu\n"));
    for wrong in [&["--list", "--create"][..], &["--create"], &["--alter", "--topic", "orders.eu"]] {
        assert_eq!(topics(wrong).0, 1, "{wrong:?}");
    }
}

#[test]
fn health_checks_are_answered() {
    let root = tempfile::tempdir().unwrap();
    let broker = Broker::start(root.path());
    let (code, said) = tool(&broker, &["api-versions"]);
    let node = format!("{} (id: 1 rack: null isFenced: false) -> (\n\tProduce(0): ", broker.address());
    assert!(code == 0 && said.starts_with(&node) && said.ends_with("\n)\n"), "{code} {said}");
    let (code, said) = tool(&broker, &["cluster-id"]);
    assert!(code == 0 && said.starts_with("Cluster ID: "), "{code} {said}");
    // Port 1 of this machine: nothing listens there.
    let output = run(&["api-versions", "--bootstrap-server", "127.0.0.1:1"]);
    assert_eq!(output.status.code(), Some(1));
    assert!(text(&output.stderr).contains("127.0.0.1:1"), "{}", text(&output.stderr));
}
