//! Settings as people save them, and the program as shells and containers run it.

use std::io::{BufRead, BufReader};
use std::process::{Command, Output, Stdio};

use ottla::env::canonical_host_name;

use super::broker::{Broker, PROGRAM, run, text};
use crate::asks;

/// What `ottla config` prints of this file.
fn config_of(bytes: &[u8]) -> Output {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), bytes).unwrap();
    run(&["config", "--config", file.path().to_str().unwrap()])
}

#[test]
fn a_file_is_read_however_an_editor_saved_it() {
    let plain = "# Größe “fünf”\r\nnum.partitions=7\r\nbroker.rack=zürich\r\n";
    let latin_1: Vec<u8> = plain.replace(['“', '”'], "\"").chars().map(|c| c as u8).collect();
    let utf16: Vec<u8> = format!("\u{feff}{plain}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [plain.as_bytes().to_vec(), format!("\u{feff}{plain}").into_bytes(), latin_1, utf16] {
        let output = config_of(&bytes);
        let said = text(&output.stdout);
        assert!(said.contains("num.partitions=7  # set\n") && said.contains("broker.rack=zürich  # set\n"), "{said}");
        assert!(!said.contains("# warning"), "{said}");
    }
}

#[test]
fn an_error_names_the_file_the_line_and_the_setting() {
    let output = config_of(b"node.id=1\n\nnum.partitions=many\n");
    let said = text(&output.stderr);
    assert_eq!(output.status.code(), Some(2));
    assert!(said.contains("many for configuration num.partitions") && said.contains("set on line 3 of /"), "{said}");
}

#[test]
fn variables_of_bitnamis_images_are_settings() {
    let mut command = Command::new(&*PROGRAM);
    command.env_clear().env("KAFKA_CFG_NUM_PARTITIONS", "5").env("KAFKA_CFG_NODE_ID", "3").env("KAFKA_NODE_ID", "2");
    let said = text(&command.arg("config").output().unwrap().stdout);
    assert!(said.contains("num.partitions=5  # set\n") && said.contains("node.id=2  # set\n"), "{said}");
}

#[test]
fn a_reader_that_has_seen_enough_is_no_failure() {
    let commands: [&[&str]; 6] = [
        &["config"],
        &["docs", "apis"],
        &["docs", "configuration"],
        &["storage", "version-mapping"],
        &["storage", "random-uuid"],
        &["--help"],
    ];
    for arguments in commands {
        let mut command = Command::new(&*PROGRAM);
        command.env_clear().args(arguments).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut process = command.spawn().unwrap();
        drop(process.stdout.take());
        let output = process.wait_with_output().unwrap();
        assert_eq!((output.status.code(), text(&output.stderr).as_str()), (Some(0), ""), "{arguments:?}");
    }
}

#[test]
fn a_start_that_waits_for_its_quorum_can_be_stopped() {
    let root = tempfile::tempdir().unwrap();
    let log_dirs = format!("log.dirs={}", root.path().display());
    let mut command = Command::new(&*PROGRAM);
    command.env_clear().env("CLUSTER_ID", "5L6g3nShT-eMCtK--X86sw").stdout(Stdio::piped());
    let settings = [
        log_dirs.as_str(),
        "process.roles=broker",
        // Port 1 of this machine: nothing listens there.
        "controller.quorum.voters=2@127.0.0.1:1",
        "listeners=PLAINTEXT://127.0.0.1:0",
        "ottla.metrics.listener=",
    ];
    for setting in settings {
        command.args(["--override", setting]);
    }
    let mut process = command.spawn().unwrap();
    let mut lines = BufReader::new(process.stdout.take().unwrap()).lines();
    assert!(lines.any(|line| line.unwrap().contains("listening")), "it starts");
    let id = process.id().to_string();
    assert!(Command::new("sh").args(["-c", "kill \"$0\"", &id]).status().unwrap().success());
    // A signal without a handler, which process 1 would not get, leaves no exit code.
    assert_eq!(process.wait().unwrap().code(), Some(0));
}

#[test]
fn a_signal_right_after_startup_leads_to_a_controlled_shutdown() {
    let root = tempfile::tempdir().unwrap();
    let log_dirs = format!("log.dirs={}", root.path().display());
    for _ in 0..10 {
        let mut command = Command::new(&*PROGRAM);
        for setting in [log_dirs.as_str(), "listeners=PLAINTEXT://127.0.0.1:0", "ottla.metrics.listener="] {
            command.args(["--override", setting]);
        }
        let mut process = command.env_clear().stdout(Stdio::piped()).spawn().unwrap();
        // The shell is started beforehand, so that its signal arrives within a millisecond.
        let arguments = ["-c", "read -r _; kill \"$0\"", &process.id().to_string()];
        let mut sender = Command::new("sh").args(arguments).stdin(Stdio::piped()).spawn().unwrap();
        let mut lines = BufReader::new(process.stdout.take().unwrap()).lines().map(Result::unwrap);
        assert!(lines.any(|line| line.contains("data in ")), "the first line of a completed startup");
        drop(sender.stdin.take());
        let log: Vec<_> = lines.collect();
        assert!(sender.wait().unwrap().success() && process.wait().unwrap().success());
        assert!(log.iter().any(|line| line.contains("shutting down")), "{log:#?}");
    }
}

#[test]
fn clients_are_told_the_name_of_the_machine() {
    let told = |settings: &[&str]| {
        let root = tempfile::tempdir().unwrap();
        let broker = Broker::with(root.path(), settings);
        broker.client().call(12, &asks::metadata(12, &[])).brokers[0].host.to_string()
    };
    let name = canonical_host_name().unwrap_or_else(|_| "localhost".into());
    assert_eq!(told(&["listeners=PLAINTEXT://:0"]), name);
    assert_eq!(told(&["listeners=PLAINTEXT://:0", "advertised.listeners=PLAINTEXT://a.example:0"]), "a.example");
}
