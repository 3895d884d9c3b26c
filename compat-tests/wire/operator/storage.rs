//! `ottla storage`: what Kafka's tool says and does, and that a broker takes up what was chosen.

use std::path::Path;

use kafka_protocol::messages::ApiVersionsRequest;

use super::broker::{Broker, run, text};
use crate::asks;

const ID: &str = "5L6g3nShT-eMCtK--X86sw";

/// Exit code and output, errors after the rest.
fn storage(arguments: &[&str]) -> (i32, String) {
    let output = run(&[&["storage"], arguments].concat());
    (output.status.code().unwrap_or(-1), text(&output.stdout) + &text(&output.stderr))
}

fn settings(root: &Path, name: &str, lines: &str) -> String {
    let file = root.join(name);
    let directories = format!("log.dirs={0}/b,{0}/a\n", root.display());
    std::fs::write(&file, format!("process.roles=broker,controller\nnode.id=1\n{directories}{lines}")).unwrap();
    file.to_str().unwrap().to_owned()
}

#[test]
fn formats_once_and_says_so_as_kafka_does() {
    let root = tempfile::tempdir().unwrap();
    let shown = root.path().display();
    let file = settings(root.path(), "static", "controller.quorum.voters=1@localhost:9093\n");
    let (code, said) = storage(&["info", "--config", &file]);
    assert_eq!(
        (code, said.as_str()),
        (1, &*format!("Found problems:\n  {shown}/a does not exist\n  {shown}/b does not exist\n\n"))
    );
    let (code, said) = storage(&["format", "--config", &file, "-t", ID, "--standalone"]);
    assert!(code == 1 && said.starts_with("You cannot specify controller.quorum.voters and format"), "{said}");
    let (code, said) = storage(&["format", "--config", &file, "-t", ID]);
    let lines: Vec<&str> = said.lines().collect();
    assert_eq!(code, 0, "{said}");
    assert!(lines[0].starts_with(
        "Bootstrap metadata: BootstrapMetadata(records=[ApiMessageAndVersion(FeatureLevelRecord(\
         name='metadata.version', featureLevel=33) at version 0)"
    ));
    assert!(lines[0].ends_with("metadataVersionLevel=33, source=format command)"));
    assert_eq!(lines[1], format!("Formatting data directory {shown}/a with metadata.version 4.4-IV2."));
    assert_eq!(lines[2], format!("Formatting metadata directory {shown}/b with metadata.version 4.4-IV2."));
    let (code, said) = storage(&["format", "--config", &file, "-t", ID]);
    let refused = format!(
        "Log directory {shown}/a is already formatted. Use --ignore-formatted to ignore this directory and format the \
         others.\n"
    );
    assert_eq!((code, said), (1, refused));
    let again = storage(&["format", "--config", &file, "-t", ID, "-g"]);
    assert_eq!(again, (0, "All of the log directories are already formatted.\n".to_owned()));
    let (code, said) = storage(&["format", "--config", &file, "-t", "AAAAAAAAAAAAAAAAAAAAAQ", "-g"]);
    assert!(code == 1 && said.contains(&format!("Expected AAAAAAAAAAAAAAAAAAAAAQ, but read {ID}")), "{said}");
    let (code, said) = storage(&["info", "--config", &file]);
    assert!(code == 0 && said.contains(&format!("Found metadata: {{cluster.id={ID}, directory.id=")), "{said}");
    assert!(said.ends_with(", node.id=1, version=1}\n\n"), "{said}");
}

#[test]
fn a_broker_begins_with_the_levels_that_were_chosen() {
    let root = tempfile::tempdir().unwrap();
    let file = settings(root.path(), "dynamic", "");
    let (code, said) = storage(&["format", "--config", &file, "-t", ID]);
    assert!(code == 1 && said.starts_with("Because controller.quorum.voters is not set on this controller"), "{said}");
    let (code, said) = storage(&["format", "--config", &file, "-t", ID, "-s", "--release-version", "4.0"]);
    assert!(code == 0 && said.contains("Formatting dynamic metadata voter directory"), "{said}");
    let both = format!("{0}/b,{0}/a", root.path().display());
    let broker = Broker::start(Path::new(&both));
    let mut client = broker.client();
    let request = ApiVersionsRequest::default()
        .with_client_software_name(asks::text("operator"))
        .with_client_software_version(asks::text("1"));
    let response = client.call(4, &request);
    let level = response.finalized_features.iter().find(|feature| &*feature.name == "metadata.version").unwrap();
    assert_eq!(level.max_version_level, 25, "4.0-IV3");
    assert_eq!(client.call(12, &asks::metadata(12, &[])).cluster_id.as_deref(), Some(ID));
    broker.stop();
    let verified = run(&["verify", &format!("{}/b", root.path().display()), &format!("{}/a", root.path().display())]);
    assert_eq!(verified.status.code(), Some(0), "{}", text(&verified.stdout));
}

#[test]
fn a_new_disk_in_front_leaves_the_metadata_where_it_is() {
    let root = tempfile::tempdir().unwrap();
    let file = settings(root.path(), "two", "");
    assert_eq!(storage(&["format", "--config", &file, "-t", ID, "-s"]).0, 0);
    let three = format!("{0}/c,{0}/a,{0}/b", root.path().display());
    let lines = format!("process.roles=broker,controller\nnode.id=1\nlog.dirs={three}\n");
    std::fs::write(&file, lines).unwrap();
    let (code, said) = storage(&["format", "--config", &file, "-t", ID, "-s", "-g"]);
    assert!(code == 0 && said.contains("Formatting data directory"), "{said}");
    let broker = Broker::start(Path::new(&three));
    assert_eq!(broker.client().call(12, &asks::metadata(12, &[])).cluster_id.as_deref(), Some(ID));
    // The broker listens for orders in only one of its directories.
    for (first, then) in [("a", "c"), ("c", "a")] {
        let directories = format!("{0}/{first},{0}/{then}", root.path().display());
        let copy = root.path().join(format!("backup-{first}"));
        let done = run(&["backup", "--data-dir", &directories, copy.to_str().unwrap()]);
        assert_eq!(done.status.code(), Some(0), "{}", text(&done.stderr));
    }
    broker.stop();
}

#[test]
fn any_text_is_a_cluster_id() {
    // The last has bits that no id has; all of them are found in compose files.
    let ids =
        ["my-cluster", "ciWo7IWazngRchmPES6q5A==", "6f0e1c1c-3b0c-4c0e-9f57-0d3e0f9f3a11", "MkU3OEVBNTcwNTJENTM2Qk"];
    for id in ids {
        let root = tempfile::tempdir().unwrap();
        let file = settings(root.path(), "static", "controller.quorum.voters=1@localhost:9093\n");
        let (code, said) = storage(&["format", "--config", &file, "-t", id]);
        assert_eq!(code, 0, "{said}");
        let written = std::fs::read_to_string(root.path().join("a/meta.properties")).unwrap();
        assert!(written.contains(&format!("\ncluster.id={id}\n")), "{written}");
        let (code, said) = storage(&["format", "--config", &file, "-t", id, "--ignore-formatted"]);
        assert_eq!(code, 0, "{said}");
    }
}

#[test]
fn a_node_that_is_only_a_broker_need_not_name_the_quorum() {
    let root = tempfile::tempdir().unwrap();
    let directory = root.path().join("data");
    let file = root.path().join("broker.properties");
    let lines = "process.roles=broker\nnode.id=4\ncontroller.quorum.bootstrap.servers=localhost:9093\n";
    std::fs::write(&file, format!("{lines}log.dirs={}\n", directory.display())).unwrap();
    let (code, said) = storage(&["format", "--config", file.to_str().unwrap(), "-t", ID]);
    assert_eq!(code, 0, "{said}");
    assert!(said.contains(&format!("Formatting metadata directory {}", directory.display())), "{said}");
}

#[test]
fn refusals_write_nothing() {
    let root = tempfile::tempdir().unwrap();
    let file = settings(root.path(), "dynamic", "");
    let cases: [(&[&str], &str); 6] = [
        (&["-t", ID, "-f", "foo=1"], "Unsupported feature: foo. Supported features are: "),
        (&["-t", ID, "-f", "metadata.version=34"], "metadata.version 4.5-IV0 is not yet stable."),
        (&["-t", ID, "-f", "metadata.version=20", "-r", "3.9"], "Use --release-version instead of --feature"),
        (&["-t", ID, "-f", "group.version=9"], "No feature:group.version with feature level 9"),
        (&["-t", ID, "-r", "9.9"], "Unknown metadata.version '9.9'. Supported metadata.version are: 3.3-IV3, "),
        (&["-t", ID, "-S", "SCRAM-SHA-256=[name=a]"], "--add-scram: specify either password"),
    ];
    for (arguments, expected) in cases {
        let (code, said) = storage(&[&["format", "--config", &file, "-s"], arguments].concat());
        assert!(code == 1 && said.starts_with(expected), "{arguments:?}: {code} {said}");
    }
    let (code, _) = storage(&["format", "--config", &file]);
    assert_eq!(code, 1, "the cluster id is missing");
    assert!(!root.path().join("a").exists() && !root.path().join("b").exists());
}
