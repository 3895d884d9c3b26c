//! A backup of a broker under load, restored elsewhere: nothing acknowledged before it is missing, groups go on.

use std::fs;
use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::broker::{Broker, PROGRAM, run, text};
use super::groups::{commit, committed};
use crate::asks::Topic;
use crate::batch::{Batch, base_offset, batches};
use crate::client::Client;

/// Appends until it is told to stop; gives the offsets that were acknowledged.
fn load(address: SocketAddr, topic: Topic, partition: i32, stop: Arc<AtomicBool>) -> std::thread::JoinHandle<i64> {
    std::thread::spawn(move || {
        let mut client = Client::connect(address);
        let mut last = -1;
        while !stop.load(Ordering::Relaxed) {
            last = client.append(&topic, partition, Batch::sized(2000).bytes());
        }
        last
    })
}

fn read_all(client: &mut Client, topic: &Topic, partition: i32) -> i64 {
    let mut next = 0;
    loop {
        let records = client.fetch(topic, partition, next).records.unwrap_or_default();
        let found = batches(&records);
        if found.is_empty() {
            return next;
        }
        for batch in found {
            assert_eq!(base_offset(&batch), next, "one record per batch, without a gap");
            next += 1;
        }
    }
}

#[test]
fn a_backup_under_load_has_everything_acknowledged_before_it() {
    let root = tempfile::tempdir().unwrap();
    let at = |name: &str| root.path().join(name).to_str().unwrap().to_owned();
    let broker = Broker::start(&root.path().join("data"));
    let mut client = broker.client();
    client.coordinator("group");
    let topic = client.topic("t", 2, &[("retention.ms", "123456789")]);
    let stop = Arc::new(AtomicBool::new(false));
    let loads: Vec<_> = (0..2).map(|p| load(broker.address(), topic.clone(), p, stop.clone())).collect();
    let mut before = Vec::new();
    for (round, option) in ["--", "--copy"].into_iter().enumerate() {
        commit(&mut client, "group", &topic, 40 + round as i64);
        let ends: Vec<i64> = (0..2).map(|partition| client.offset_at(&topic, partition, -1).1).collect();
        let mut arguments = vec!["backup", "--data-dir"];
        let data = at("data");
        let name = at(&format!("backup-{round}"));
        arguments.push(&data);
        if option != "--" {
            arguments.push(option);
        }
        arguments.push(&name);
        let made = run(&arguments);
        assert!(made.status.success(), "{}", text(&made.stderr));
        before.push(ends);
    }
    stop.store(true, Ordering::Relaxed);
    let last: Vec<i64> = loads.into_iter().map(|load| load.join().unwrap()).collect();
    assert!(last.iter().all(|last| *last > 0));
    let again = run(&["backup", "--data-dir", &at("data"), &at("backup-0")]);
    assert!(!again.status.success() && text(&again.stderr).contains("is not empty"), "{}", text(&again.stderr));
    broker.kill();

    for (round, ends) in before.iter().enumerate() {
        let backup = at(&format!("backup-{round}"));
        let restored = at(&format!("restored-{round}"));
        let verified = run(&["verify", &backup]);
        assert_eq!(verified.status.code(), Some(0), "{}{}", text(&verified.stdout), text(&verified.stderr));
        let done = run(&["restore", &backup, &restored]);
        assert!(done.status.success(), "{}", text(&done.stderr));
        let refused = run(&["restore", &backup, &restored]);
        assert!(!refused.status.success() && text(&refused.stderr).contains("is not empty"));
        let broker = Broker::start(restored.as_ref());
        let mut client = broker.client();
        client.coordinator("group");
        assert_eq!(committed(&mut client, "group", &topic), 40 + round as i64);
        for (partition, end) in ends.iter().enumerate() {
            let read = read_all(&mut client, &topic, partition as i32);
            assert!(read >= *end, "partition {partition}: {read} of {end}");
            assert_eq!(client.append(&topic, partition as i32, Batch::of(&["on"]).bytes()), read, "it goes on");
        }
        broker.stop();
        assert_eq!(run(&["verify", &backup]).status.code(), Some(0), "the backup stays as it was");
    }
}

/// The files and folders from `path` downwards that other users have a right to.
fn open_to_others(path: &Path) -> Vec<PathBuf> {
    let inside = fs::read_dir(path).into_iter().flatten().flat_map(|entry| open_to_others(&entry.unwrap().path()));
    let is_open = fs::metadata(path).unwrap().permissions().mode() & 0o007 != 0;
    inside.chain(is_open.then(|| path.to_owned())).collect()
}

fn succeeds(arguments: &[&str]) {
    let done = run(arguments);
    assert!(done.status.success(), "{arguments:?}: {}", text(&done.stderr));
}

#[test]
fn copies_are_closed_to_other_users() {
    let root = tempfile::tempdir().unwrap();
    let at = |name: &str| root.path().join(name).to_str().unwrap().to_owned();
    let broker = Broker::start(at("data").as_ref());
    let mut client = broker.client();
    let topic = client.topic("t", 1, &[]);
    client.append(&topic, 0, Batch::sized(2000).bytes());
    for name in ["backup-made", "restored-made"] {
        fs::create_dir(at(name)).unwrap();
        fs::set_permissions(at(name), fs::Permissions::from_mode(0o755)).unwrap();
    }
    for (kind, options) in [("new", &[][..]), ("made", &["--copy"])] {
        let backup = at(&format!("backup-{kind}"));
        let restored = at(&format!("restored-{kind}"));
        succeeds(&[&["backup", "--data-dir", &at("data"), &backup], options].concat());
        assert_eq!(open_to_others(backup.as_ref()), Vec::<PathBuf>::new());
        // As an earlier release left it.
        for file in ["1/meta.properties", "1/metadata/CURRENT"] {
            fs::set_permissions(Path::new(&backup).join(file), fs::Permissions::from_mode(0o644)).unwrap();
        }
        succeeds(&["restore", &backup, &restored]);
        assert_eq!(open_to_others(restored.as_ref()), Vec::<PathBuf>::new());
    }
}

#[test]
fn a_new_volume_counts_as_empty() {
    let root = tempfile::tempdir().unwrap();
    let at = |name: &str| root.path().join(name).to_str().unwrap().to_owned();
    let broker = Broker::start(at("data").as_ref());
    broker.client().topic("t", 1, &[]);
    for volume in ["backup", "restored"] {
        fs::create_dir_all(root.path().join(volume).join("lost+found")).unwrap();
    }
    succeeds(&["backup", "--copy", "--data-dir", &at("data"), &at("backup")]);
    broker.stop();
    succeeds(&["verify", &at("backup")]);
    succeeds(&["restore", &at("backup"), &at("restored")]);
    Broker::start(at("restored").as_ref()).client().known("t");
}

#[test]
#[cfg(target_os = "linux")]
fn a_backup_that_only_the_broker_sees_is_a_failure() {
    let root = tempfile::tempdir().unwrap();
    let data = root.path().join("data");
    let backup = root.path().join("backup");
    let broker = Broker::start(&data);
    // As with a private /tmp, this path leads somewhere in the broker's process alone.
    let private = format!("/proc/self/task/{}/root{}", broker.process_id(), backup.display());
    let made = run(&["backup", "--data-dir", data.to_str().unwrap(), &private]);
    assert!(backup.join("backup.json").exists(), "{}", text(&made.stderr));
    assert_eq!(made.status.code(), Some(1));
    assert!(text(&made.stderr).contains("backup not found"), "{}", text(&made.stderr));
}

#[test]
fn nobody_to_ask_is_said() {
    let root = tempfile::tempdir().unwrap();
    let path = root.path().to_str().unwrap();
    let requested = run(&["backup", "--data-dir", path, "/nonexistent/backup"]);
    assert_eq!(requested.status.code(), Some(2));
    assert!(text(&requested.stderr).contains("cannot connect to a broker at"), "{}", text(&requested.stderr));
}

#[test]
fn a_long_backup_says_how_far_it_is() {
    let root = tempfile::tempdir().unwrap();
    let at = |name: &str| root.path().join(name).to_str().unwrap().to_owned();
    let broker = Broker::start(at("data").as_ref());
    broker.signal("STOP");
    let mut command = Command::new(&*PROGRAM);
    command.env_clear().args(["backup", "--data-dir", &at("data"), &at("backup")]);
    let mut backup = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let line = BufReader::new(backup.stderr.take().unwrap()).lines().next().unwrap().unwrap();
    broker.signal("CONT");
    let done = backup.wait_with_output().unwrap();
    assert!(line.starts_with("backup: 0 %, 0 of about "), "{line}");
    assert!(done.status.success() && text(&done.stdout).lines().count() == 1, "{done:?}");
}
