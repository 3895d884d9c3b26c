//! Ordinary accidents with data directories: their order changes, one is missing, empty or an old copy, a byte of
//! metadata flips, a directory belongs to a real Kafka. A start serves all that was acknowledged, or says what is
//! wrong; nothing is deleted, and undoing the accident brings everything back.
//!
//! `OTTLA_ACCIDENTS` is the number of accidents: 60 unless it says otherwise.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{Rng, SeedableRng};

use super::broker::{Broker, PROGRAM};
use super::groups;
use crate::asks::code;
use crate::batch::{Batch, batches};
use crate::client::Client;

const NAMES: [&str; 3] = ["a", "b", "c"];
const PARTITIONS: i32 = 6;
const LOST: &str = "ottla.unclean.start.enable=true";

/// Number of batches in every partition of every topic, and a committed offset.
type Content = BTreeMap<(String, i32), usize>;

fn content(client: &mut Client, topics: &[&str]) -> Content {
    let mut found = Content::new();
    for name in topics {
        let topic = client.describe(name);
        if topic.error_code != code::NONE {
            continue;
        }
        let topic = client.known(name);
        for partition in 0..PARTITIONS {
            let records = client.fetch(&topic, partition, 0).records.unwrap_or_default();
            found.insert(((*name).to_owned(), partition), batches(&records).len());
        }
    }
    found
}

fn log_dirs(root: &Path, order: &[&str]) -> PathBuf {
    let paths: Vec<String> = order.iter().map(|name| root.join(name).display().to_string()).collect();
    PathBuf::from(paths.join(","))
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("a folder");
    for entry in fs::read_dir(from).expect("a folder") {
        let entry = entry.expect("an entry");
        match entry.file_type().expect("a type") {
            kind if kind.is_dir() => copy(&entry.path(), &to.join(entry.file_name())),
            kind if kind.is_file() => _ = fs::copy(entry.path(), to.join(entry.file_name())).expect("a copy"),
            _ => {}
        }
    }
}

/// Data directories of a stopped broker as they are, and as they were one life earlier.
struct Stored {
    root: tempfile::TempDir,
    content: Content,
}

const TOPICS: [&str; 2] = ["early", "late"];

impl Stored {
    fn new() -> Stored {
        let root = tempfile::tempdir().expect("a directory");
        let now = root.path().join("now");
        for (life, name) in TOPICS.into_iter().enumerate() {
            let broker = Broker::with(&log_dirs(&now, &NAMES), &[]);
            let mut client = broker.client();
            let mut topics = vec![client.topic(name, PARTITIONS, &[])];
            if life > 0 {
                topics.push(client.known(TOPICS[0]));
            }
            for topic in &topics {
                for partition in 0..PARTITIONS {
                    client.append(topic, partition, Batch::sized(700).bytes());
                }
            }
            client.coordinator("readers");
            groups::commit(&mut client, "readers", &topics[0], 1);
            if life == 0 {
                broker.stop();
                copy(&now, &root.path().join("before"));
            } else {
                let content = content(&mut client, &TOPICS);
                broker.kill();
                assert_eq!(content.values().sum::<usize>(), 3 * PARTITIONS as usize);
                return Stored { root, content };
            }
        }
        unreachable!("the second life returns")
    }

    /// A copy of the directories as they are, to have an accident with.
    fn scene(&self) -> tempfile::TempDir {
        let scene = tempfile::tempdir().expect("a directory");
        copy(&self.root.path().join("now"), scene.path());
        scene
    }
}

/// Serves everything, or has said which directory or file is wrong.
fn attempt(stored: &Stored, scene: &Path, order: &[&str], accident: &str) -> bool {
    match Broker::of(&PROGRAM, &log_dirs(scene, order), &[]) {
        Ok(broker) => {
            assert_eq!(content(&mut broker.client(), &TOPICS), stored.content, "{accident}");
            broker.stop();
            true
        }
        Err(why) => {
            // A directory that is missing is named as it was when it was last there.
            let places = [scene, stored.root.path()].map(|place| place.display().to_string());
            assert!(places.iter().any(|place| why.contains(place)), "{accident}: no path in: {why}");
            false
        }
    }
}

fn flip(random: &mut StdRng, folder: &Path) -> String {
    let mut files: Vec<PathBuf> = fs::read_dir(folder).expect("a folder").map(|entry| entry.unwrap().path()).collect();
    files.retain(|file| fs::metadata(file).expect("a file").len() > 0);
    files.sort();
    let file = &files[random.random_range(0..files.len())];
    let mut bytes = fs::read(file).expect("a file");
    let at = random.random_range(0..bytes.len());
    bytes[at] ^= 1 << random.random_range(0..8);
    fs::write(file, bytes).expect("a file");
    format!("byte {at} of {} changed", file.display())
}

#[test]
fn every_accident_is_survived_and_can_be_undone() {
    let accidents = std::env::var("OTTLA_ACCIDENTS").ok().and_then(|count| count.parse().ok()).unwrap_or(60);
    let stored = Stored::new();
    let mut random = StdRng::seed_from_u64(14);
    let mut served = 0;
    let mut refused = 0;
    for _ in 0..accidents {
        let scene = stored.scene();
        let mut order = NAMES;
        order.shuffle(&mut random);
        let name = NAMES[random.random_range(0..NAMES.len())];
        let place = scene.path().join(name);
        let aside = scene.path().join("aside");
        let home = scene.path().join(NAMES[0]).join("metadata");
        let mut undone = place.clone();
        let accident = match random.random_range(0..6) {
            0 => format!("only another order: {order:?}"),
            1 => {
                fs::rename(&place, &aside).unwrap();
                format!("{name} is missing, {order:?}")
            }
            2 => {
                fs::rename(&place, &aside).unwrap();
                fs::create_dir(&place).unwrap();
                format!("{name} is empty, {order:?}")
            }
            3 => {
                fs::rename(&place, &aside).unwrap();
                copy(&stored.root.path().join("before").join(name), &place);
                format!("{name} is an old copy, {order:?}")
            }
            _ => {
                undone = home.clone();
                copy(&home, &aside);
                flip(&mut random, &home)
            }
        };
        if attempt(&stored, scene.path(), &order, &accident) {
            served += 1;
        } else {
            refused += 1;
            let place = undone;
            if place.exists() {
                fs::remove_dir_all(&place).unwrap();
            }
            fs::rename(&aside, &place).unwrap();
        }
        assert!(attempt(&stored, scene.path(), &order, &format!("{accident}, undone")), "{accident}");
    }
    assert!(served > 0 && refused > 0, "{served} served, {refused} refused");
}

#[test]
fn a_refused_start_does_not_wait_for_its_disks() {
    /// How long the program waits for threads that do not end.
    const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);
    let stored = Stored::new();
    let accidents: [fn(&Path); 2] = [
        |scene| fs::remove_dir_all(scene.join("b")).unwrap(),
        |scene| fs::write(scene.join("a/metadata/CURRENT"), "damaged").unwrap(),
    ];
    for accident in accidents {
        let scene = stored.scene();
        accident(scene.path());
        let began = Instant::now();
        let why = Broker::of(&PROGRAM, &log_dirs(scene.path(), &NAMES), &[]).err().expect("a refusal");
        assert!(began.elapsed() < CLOSE_TIMEOUT, "{why}");
    }
}

#[test]
fn the_first_client_after_a_crash_sees_every_acknowledged_record() {
    // So many that it takes a moment until the last one leads.
    const LAST: i32 = 9000;
    let root = tempfile::tempdir().unwrap();
    let mut broker = Broker::start(root.path());
    let topic = broker.client().topic("t", LAST + 1, &[]);
    for appended in 1..=5 {
        broker.client().append(&topic, LAST, Batch::sized(700).bytes());
        broker.kill();
        broker = Broker::start(root.path());
        let records = broker.client().fetch(&topic, LAST, 0).records.unwrap_or_default();
        assert_eq!(batches(&records).len(), appended);
    }
}

#[test]
fn a_disk_that_is_lost_for_good_costs_only_what_was_on_it() {
    let stored = Stored::new();
    for lost in NAMES {
        let scene = stored.scene();
        fs::remove_dir_all(scene.path().join(lost)).unwrap();
        let broker = Broker::with(&log_dirs(scene.path(), &NAMES), &[LOST]);
        let found = content(&mut broker.client(), &TOPICS);
        // The first one has the metadata, and so the names of the topics.
        assert_eq!(found.is_empty(), lost == NAMES[0], "{found:?}");
        assert!(found.iter().all(|(partition, batches)| [0, stored.content[partition]].contains(batches)));
        broker.stop();
        // Nothing was deleted: with the metadata of a copy, the other directories are served.
        if lost == NAMES[0] {
            fs::remove_dir_all(scene.path().join(lost)).unwrap();
            copy(&stored.root.path().join("now").join(lost), &scene.path().join(lost));
            for name in &NAMES[1..] {
                let metadata = scene.path().join(name).join("metadata");
                if metadata.exists() {
                    fs::remove_dir_all(metadata).unwrap();
                }
            }
            let broker = Broker::with(&log_dirs(scene.path(), &NAMES), &[LOST]);
            assert_eq!(content(&mut broker.client(), &TOPICS), stored.content);
        }
    }
}

#[test]
fn the_data_of_a_real_kafka_is_left_alone() {
    let root = tempfile::tempdir().unwrap();
    fs::write(root.path().join("meta.properties"), "version=1\ncluster.id=c\nnode.id=1\ndirectory.id=x\n").unwrap();
    let partition = root.path().join("orders-0");
    fs::create_dir(&partition).unwrap();
    fs::write(partition.join("00000000000000000000.log"), "records").unwrap();
    let names = || {
        let mut names: Vec<_> = fs::read_dir(root.path()).unwrap().map(|entry| entry.unwrap().file_name()).collect();
        names.sort();
        names
    };
    let before = names();
    let refused = Broker::of(&PROGRAM, root.path(), &[]).err().expect("a refusal");
    assert!(refused.contains("contains Apache Kafka data") && refused.contains("orders-0"), "{refused}");
    assert_eq!(names(), before, "no file was created");
}

/// More clients than the process may have descriptors: some of them wait, and the data directory goes on.
#[test]
fn connections_leave_file_descriptors_to_the_disk() {
    let root = tempfile::tempdir().unwrap();
    let script = root.path().join("limited");
    let text = root.path().join("text");
    fs::write(&text, format!("#!/bin/sh\nulimit -n 256\nexec '{}' \"$@\"\n", *PROGRAM)).unwrap();
    // A file that this process writes could not be run while a child of another test has it open.
    assert!(Command::new("install").args([&text, &script]).status().unwrap().success());
    let broker = Broker::of(script.to_str().unwrap(), &root.path().join("data"), &[]).unwrap();
    let mut client = broker.client();
    let topic = client.topic("t", 1, &[("max.message.bytes", "10000000")]);
    let clients: Vec<_> = (0..350).map(|_| std::net::TcpStream::connect(broker.address()).unwrap()).collect();
    // More than one value file holds, so that another has to be opened.
    for batch in 0..30 {
        assert_eq!(client.append(&topic, 0, Batch::sized(5_000_000).bytes()), batch);
    }
    drop(clients);
    client.topic("later", 1, &[]);
    broker.stop();
}
