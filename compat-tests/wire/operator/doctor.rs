//! `ottla doctor` on a broker of our own.

use std::net::TcpListener;

use super::broker::{Broker, run, text};

#[test]
fn a_healthy_broker_behaves_as_kafka_does() {
    let root = tempfile::tempdir().unwrap();
    let broker = Broker::start(root.path());
    let address = broker.address().to_string();
    let looked = run(&["doctor", &address]);
    let said = text(&looked.stdout);
    assert!(said.contains(&address) && said.contains("ApiVersions") && said.contains("metadata.version"), "{said}");
    let written = run(&["doctor", "--write", &address]);
    let said = text(&written.stdout);
    for line in said.lines().skip_while(|line| *line != "Behaviours").skip(1).take_while(|line| !line.is_empty()) {
        assert!(line.starts_with("  ok "), "{line}");
    }
    for probe in ["Produce and Fetch, Zstd", "Idempotent producer", "DeleteTopics"] {
        assert!(said.contains(probe), "{said}");
    }
    assert_eq!(written.status.code(), Some(0), "{said}");
    assert!(!said.contains(" 0-0        1"), "a feature lacks its levels: {said}");
}

#[test]
fn every_broker_of_a_cluster_passes_the_probes_that_write() {
    let brokers = crate::in_process::Brokers::start(3);
    for broker in &brokers.0 {
        let [(_, with_sasl), (_, plaintext), ..] = broker.server().addresses()[..] else { panic!("two listeners") };
        let output = run(&["doctor", "--write", &plaintext.to_string()]);
        assert_eq!(output.status.code(), Some(0), "{}", text(&output.stdout));
        let output = run(&["doctor", &with_sasl.to_string()]);
        assert!(output.status.code() == Some(2) && text(&output.stderr).contains("--command-config"), "{output:?}");
    }
}

#[test]
fn what_is_no_broker_is_said() {
    let nobody = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string();
    let output = run(&["doctor", &nobody]);
    assert_eq!(output.status.code(), Some(2), "{}", text(&output.stderr));
    assert_eq!(run(&["doctor", "nonsense"]).status.code(), Some(2));
}

#[test]
fn a_listener_with_tls_and_sasl_is_probed_with_a_properties_file() {
    const MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
    let root = tempfile::tempdir().unwrap();
    let samples = concat!(env!("CARGO_MANIFEST_DIR"), "/../../src/security/samples");
    let trust = format!("ssl.truststore.location={samples}/ca.pem");
    let settings = [
        // The listener keeps the name by which its address is found.
        "listener.security.protocol.map=PLAINTEXT:SASL_SSL",
        "inter.broker.listener.name=PLAINTEXT",
        "sasl.enabled.mechanisms=PLAIN",
        "sasl.mechanism.inter.broker.protocol=PLAIN",
        &format!("listener.name.plaintext.plain.sasl.jaas.config={MODULE} username=a password=secret user_a=secret;"),
        "ssl.keystore.type=PEM",
        &format!("ssl.keystore.location={samples}/server.pem"),
        "ssl.truststore.type=PEM",
        &trust,
    ];
    let broker = Broker::with(&root.path().join("data"), &settings);
    let address = broker.address().to_string();
    let file = root.path().join("client.properties");
    let doctor = |password: &str| {
        let login = format!("sasl.mechanism=PLAIN\nsasl.jaas.config={MODULE} username=a password={password};");
        let properties = format!("security.protocol=SASL_SSL\nssl.truststore.type=PEM\n{trust}\n{login}\n");
        std::fs::write(&file, properties).unwrap();
        let output = run(&["doctor", "--write", "--command-config", file.to_str().unwrap(), &address]);
        (output.status.code(), text(&output.stdout) + &text(&output.stderr))
    };
    let (_, said) = doctor("secret");
    assert!(said.contains("  ok      Idempotent producer") && said.contains("Checks failed: 0 of "), "{said}");
    let (code, said) = doctor("wrong");
    assert!(code == Some(2) && said.contains("login failed"), "{said}");
    assert_eq!(run(&["doctor", &address]).status.code(), Some(2), "plaintext");
    assert_eq!(run(&["doctor", "--command-config", "/nowhere", &address]).status.code(), Some(2));
}
