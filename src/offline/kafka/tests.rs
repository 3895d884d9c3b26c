//! Tests import and export with hand-built directories, like those that Kafka leaves when it is killed at a bad moment.
//!
//! The suite `import` in compat-tests does the same with real Kafka.

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};

use bytes::{BufMut, Bytes};
use tempfile::TempDir;

use super::export::reject_mirroring;
use super::log_dir::{
    CLEAN_SHUTDOWN, KafkaDir, LOG_START_CHECKPOINT, METADATA_LOG, RECOVERY_POINTS, UNFINISHED_EXPORT,
};
use super::metadata_log::read_metadata;
use super::metadata_records::{
    ConfigRecord, EmptyRecord, FeatureLevelRecord, IdRecord, KraftRecord, PartitionChangeRecord, PartitionRecord,
    TopicRecord,
};
use super::segment_writer::write_checkpoint;
use super::segments::{SegmentReader, segments_in};
use super::{Transfer, TransferProgress, TransferReport, export, import};
use ottla_base::env::Env;
use ottla_base::ids::{BrokerId, KafkaUuid, LeaderEpoch, Offset};
use ottla_config::{Config, Sources};
use ottla_metadata::{MetadataRecord, ResourceKind};
use ottla_records::{BatchBuilder, EndMarker, Timestamps, checksum, stamp};
use ottla_storage::dirs::{DataDir, DirOptions, LockedDir};
use ottla_storage::engine::EngineOptions;
use ottla_storage::log::PartitionLog;
use ottla_storage::survey::UNFINISHED_IMPORT;

mod zookeeper;

const ORDERS: KafkaUuid = KafkaUuid(1 << 100);

/// The directories of a cluster with the partition `orders-0`. Directory `n` is of broker `n / 10`, or else `n`.
struct Cluster(TempDir);

fn batch(offsets: Range<Offset>, epoch: LeaderEpoch) -> Bytes {
    filled(BatchBuilder::new(5), offsets, epoch)
}

fn filled(mut builder: BatchBuilder, offsets: Range<Offset>, epoch: LeaderEpoch) -> Bytes {
    offsets.clone().for_each(|offset| builder.push(5, None, Some(&offset.to_be_bytes()), &[]));
    stamp(builder.build(), offsets.start, epoch, Timestamps::Keep)
}

fn topic(name: &str, id: KafkaUuid) -> KraftRecord {
    KraftRecord::Topic(TopicRecord { name: name.into(), id })
}

fn setting(kind: ResourceKind, name: &str, key: &str, value: &str) -> KraftRecord {
    let kind = kind.code() as i8;
    let value = Some(value.into());
    KraftRecord::Config(ConfigRecord { kind, name: name.into(), key: key.into(), value })
}

fn elected(leader: i32, isr: &[i32]) -> KraftRecord {
    let change = PartitionChangeRecord { topic: ORDERS, leader, isr: Some(isr.to_vec()), ..Default::default() };
    KraftRecord::PartitionChange(change)
}

fn directory_id(dir: i32) -> KafkaUuid {
    KafkaUuid(1000 + dir as u128)
}

impl Cluster {
    /// Brokers 1 to 3 are in sync, and broker 1 leads in epoch 0, until `more` happens.
    fn new(more: Vec<KraftRecord>) -> Cluster {
        let cluster = Cluster(tempfile::tempdir().unwrap());
        let replicas = vec![1, 2, 3];
        let directories = [1, 2, 3].map(directory_id).to_vec();
        let partition = PartitionRecord {
            topic: ORDERS,
            isr: replicas.clone(),
            replicas,
            directories,
            leader: 1,
            ..Default::default()
        };
        let version = KraftRecord::FeatureLevel(FeatureLevelRecord { name: "metadata.version".into(), level: 21 });
        let mut log = BatchBuilder::new(0);
        for record in [version, topic("orders", ORDERS), KraftRecord::Partition(partition)].into_iter().chain(more) {
            let has_versions = matches!(record, KraftRecord::Partition(_) | KraftRecord::PartitionChange(_));
            log.push(0, None, Some(&record.encode(if has_versions { 2 } else { 0 })), &[]);
        }
        let log = stamp(log.build(), 0, 1, Timestamps::Keep);
        cluster.write(1, METADATA_LOG, 0, ".log", &[log]);
        cluster
    }

    fn dir(&self, dir: i32) -> PathBuf {
        let path = self.0.path().join(format!("kafka-{dir}"));
        let node = if dir < 10 { dir } else { dir / 10 };
        if fs::create_dir(&path).is_ok() {
            let text = format!("version=1\ncluster.id=c\nnode.id={node}\ndirectory.id={}\n", directory_id(dir));
            fs::write(path.join("meta.properties"), text).unwrap();
        }
        path
    }

    fn write(&self, dir: i32, folder: &str, base: Offset, suffix: &str, parts: &[Bytes]) {
        let folder = self.dir(dir).join(folder);
        fs::create_dir_all(&folder).unwrap();
        fs::write(folder.join("partition.metadata"), format!("version: 0\ntopic_id: {ORDERS}")).unwrap();
        fs::write(folder.join(format!("{base:020}{suffix}")), parts.concat()).unwrap();
    }

    fn segment(&self, dir: i32, base: Offset, batches: &[Bytes]) {
        self.write(dir, "orders-0", base, ".log", batches);
    }

    fn checkpoint(&self, dir: i32, name: &str, offset: Offset) {
        write_checkpoint(&self.dir(dir).join(name), &[format!("orders 0 {offset}")]).unwrap();
    }

    fn stop_cleanly(&self, dir: i32) {
        fs::write(self.dir(dir).join(CLEAN_SHUTDOWN), "").unwrap();
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn transfer(&self, sources: Vec<PathBuf>, targets: &[&str], is_import: bool) -> Result<TransferReport, String> {
        let targets: Vec<String> = targets.iter().map(|name| self.path(name).display().to_string()).collect();
        let overrides = vec![("log.dirs".into(), targets.join(",")), ("node.id".into(), "1".into())];
        let config = &Config::load(Sources { overrides, ..Sources::default() }).unwrap().config;
        let endpoints = vec![("CONTROLLER".into(), "localhost".into(), 1)];
        let progress = &TransferProgress::default();
        let supported = [("metadata.version".into(), (7, 33))].into();
        let env = Env::real();
        let transfer = Transfer { sources, config, endpoints, supported, progress };
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let outcome = if is_import { runtime.block_on(import(&env, &transfer)) } else { export(&env, &transfer) };
        env.join_threads(std::time::Duration::from_secs(60));
        outcome
    }

    fn import(&self, dirs: &[i32]) -> Result<TransferReport, String> {
        self.transfer(dirs.iter().map(|dir| self.dir(*dir)).collect(), &["ottla"], true)
    }

    fn export(&self) -> Result<TransferReport, String> {
        assert!(!crate::verify(&[self.path("ottla")]).unwrap().is_damaged());
        self.transfer(vec![self.path("ottla")], &["back"], false)
    }

    /// Imports and exports, checks that the result has `expected`, and returns the notes of the import.
    #[track_caller]
    fn check(&self, dirs: &[i32], expected: &[Bytes]) -> String {
        let notes = self.import(dirs).unwrap().notes.join("\n");
        self.export().unwrap();
        assert_eq!(entries(&self.path("back/orders-0"), Offset::MAX), Ok(expected.concat()));
        ["ottla", "back"].iter().for_each(|name| fs::remove_dir_all(self.path(name)).unwrap());
        notes
    }

    #[track_caller]
    fn refuses(&self, dirs: &[i32], why: &str) {
        let refusal = self.import(dirs).unwrap_err();
        assert!(refusal.contains(why), "{refusal}");
        assert!(!self.path("ottla").exists() || self.path("ottla").join(UNFINISHED_IMPORT).exists());
    }

    fn imported_log(&self) -> PartitionLog {
        let options =
            DirOptions { engine: EngineOptions::default(), tail_bytes: 0, idle_memory_percent: 0, reserve_bytes: 0 };
        let directory = DataDir::open(&Env::real(), &LockedDir::take(&self.path("ottla")).unwrap(), &options).unwrap();
        let log = directory.logs().unwrap().remove(0);
        directory.engine().close(true);
        log
    }
}

fn entries(folder: &Path, synced_to: Offset) -> Result<Vec<u8>, String> {
    let segments = segments_in(folder)?;
    let mut reader = SegmentReader::new(&segments, synced_to);
    let mut entries = Vec::new();
    while let Some(more) = reader.read()? {
        entries.extend_from_slice(&more);
    }
    Ok(entries)
}

#[test]
fn a_tail_of_every_length_is_torn_above_the_recovery_point_and_damage_below() {
    let cluster = Cluster::new(vec![]);
    let whole = batch(0..2, 0);
    let torn = batch(2..5, 0);
    let folder = cluster.dir(1).join("orders-0");
    cluster.segment(1, 5, &[batch(5..6, 0)]);
    for (length, zeros) in (1..torn.len()).flat_map(|length| [(length, 0), (length, 4096)]) {
        // The last byte of a batch is a zero.
        let length = if zeros > 0 { length - 1 } else { length };
        cluster.segment(1, 0, &[whole.clone(), torn.slice(..length), vec![0; zeros].into()]);
        assert_eq!(entries(&folder, 2), Ok(whole.to_vec()), "{length} bytes and {zeros} zeros");
        assert!(entries(&folder, 3).unwrap_err().contains("corrupt at byte"));
    }
    assert!(cluster.check(&[1], &[whole]).contains("incomplete write"));
}

#[test]
fn a_compaction_counts_once_all_its_files_are_swap_files() {
    let cluster = Cluster::new(vec![]);
    let old = [batch(0..2, 0), batch(2..4, 0), batch(4..6, 0)];
    let compacted = [batch(3..4, 0), old[2].clone()];
    old.iter().zip([0, 2, 4]).for_each(|(batch, base)| cluster.segment(1, base, std::slice::from_ref(batch)));
    let rename = |base: Offset, from: &str, to: &str| {
        let file = |suffix| cluster.dir(1).join(format!("orders-0/{base:020}{suffix}"));
        fs::rename(file(from), file(to)).unwrap();
    };
    let check = |expected: &[Bytes]| assert_eq!(entries(&cluster.dir(1).join("orders-0"), 6), Ok(expected.concat()));
    cluster.write(1, "orders-0", 0, ".log.cleaned", &compacted[..1]);
    cluster.write(1, "orders-0", 0, ".index.cleaned", &[]);
    check(&old);
    rename(0, ".log.cleaned", ".log.swap");
    check(&old);
    rename(0, ".index.cleaned", ".index.swap");
    cluster.check(&[1], &compacted);
    for (base, from, to) in [(0, ".log", ".log.deleted"), (2, ".log", ".log.deleted"), (0, ".log.swap", ".log")] {
        rename(base, from, to);
        check(&compacted);
    }
}

#[test]
fn of_replicas_that_diverge_the_one_is_taken_that_kafka_would_keep() {
    let cluster = Cluster::new(vec![elected(2, &[2, 3])]);
    let shared = batch(0..2, 0);
    let new = [batch(2..3, 1), batch(3..4, 1)];
    cluster.segment(1, 0, &[shared.clone(), batch(2..9, 0)]);
    cluster.segment(2, 0, &[shared.clone(), new[0].clone()]);
    cluster.segment(3, 0, &[shared.clone(), batch(2..7, 0)]);
    cluster.refuses(&[1], "no in-sync replica of 1 partition (orders-0 on broker 2 or 3)");
    cluster.check(&[1, 2, 3], &[shared.clone(), new[0].clone()]);
    // The leader has lost its page cache.
    let all = [shared, new[0].clone(), new[1].clone()];
    cluster.segment(3, 0, &all);
    cluster.check(&[1, 2, 3], &all);
    assert!(cluster.check(&[1, 3], &all).contains("produced with acks=1. Affected partitions: orders-0"));
    cluster.stop_cleanly(2);
    cluster.check(&[1, 2, 3], &all[..2]);
}

#[test]
fn a_damaged_replica_gives_way_to_another() {
    let cluster = Cluster::new(vec![]);
    let sound = [batch(0..2, 0), batch(2..4, 0)];
    let mut damaged = sound[1].to_vec();
    damaged[70] ^= 1;
    cluster.stop_cleanly(1);
    cluster.segment(1, 0, &[sound[0].clone(), damaged.into()]);
    cluster.segment(2, 0, &sound);
    cluster.refuses(&[1], "orders-0: no in-sync replica is intact");
    assert!(cluster.check(&[1, 2], &sound).contains("where offset 2 was expected); orders-0 was imported from"));
    cluster.segment(1, 0, &sound[..1]);
    cluster.checkpoint(1, RECOVERY_POINTS, 4);
    cluster.refuses(&[1], "ends at offset 2, but its recovery point is 4");
}

#[test]
fn a_future_log_counts_once_the_metadata_names_its_directory() {
    let future = "ord-0.0123456789abcdef0123456789abcdef-future";
    let log = [batch(0..2, 0), batch(2..4, 0)];
    let cluster = Cluster::new(vec![]);
    cluster.write(11, future, 0, ".log", &log[..1]);
    cluster.refuses(&[1, 11], "no in-sync replica");
    cluster.segment(1, 0, &log);
    assert!(cluster.check(&[1, 11], &log).contains("an unfinished copy"));
    let directories = Some([11, 2, 3].map(directory_id).to_vec());
    let moved = PartitionChangeRecord { topic: ORDERS, leader: -2, directories, ..Default::default() };
    let cluster = Cluster::new(vec![KraftRecord::PartitionChange(moved)]);
    cluster.write(11, future, 0, ".log", &log[..1]);
    cluster.check(&[1, 11], &log[..1]);
    cluster.segment(1, 0, &log);
    cluster.check(&[1, 11], &log);
}

#[test]
fn a_deleted_topic_does_not_come_back_under_its_name() {
    let again = KafkaUuid(2 << 100);
    let partition = PartitionRecord { topic: again, replicas: vec![1], isr: vec![1], leader: 1, ..Default::default() };
    let mut records = vec![
        setting(ResourceKind::Topic, "orders", "retention.ms", "1"),
        KraftRecord::RemoveTopic(IdRecord { id: ORDERS }),
        topic("orders", again),
    ];
    records.push(KraftRecord::Partition(partition));
    let cluster = Cluster::new(records);
    cluster.segment(1, 0, &[batch(0..2, 0)]);
    cluster.refuses(&[1], "no in-sync replica");
    fs::create_dir(cluster.dir(11).join("orders-0")).unwrap();
    cluster.write(11, "orders-0.0123456789abcdef0123456789abcdef-delete", 0, ".log", &[batch(0..2, 0)]);
    let TransferReport { image, bytes, notes, .. } = cluster.import(&[1, 11]).unwrap();
    assert_eq!((image.topics.by_name("orders").unwrap().id, bytes, notes.len()), (again, 0, 2));
    assert!(image.settings.of(ResourceKind::Topic, "orders").is_empty());
}

#[test]
fn a_metadata_transaction_counts_at_its_end() {
    let begin = || KraftRecord::BeginTransaction(EmptyRecord {});
    let end = KraftRecord::EndTransaction(EmptyRecord {});
    let abort = KraftRecord::AbortTransaction(EmptyRecord {});
    let [ended, aborted, open] =
        [("ended", 7), ("aborted", 8), ("open", 9)].map(|(name, id)| topic(name, KafkaUuid(id)));
    let cluster = Cluster::new(vec![begin(), aborted, abort, begin(), ended, end, begin(), open]);
    let image = read_metadata(&KafkaDir::open(&cluster.dir(1)).unwrap(), &mut Vec::new()).unwrap().unwrap().image;
    assert_eq!(image.topics.iter().map(|topic| &*topic.name).collect::<Vec<_>>(), ["ended", "orders"]);
}

#[test]
fn metadata_that_may_be_old_or_is_torn_is_reported() {
    let cluster = Cluster::new(vec![]);
    let log = [batch(0..2, 0)];
    let metadata = cluster.dir(1).join(METADATA_LOG);
    fs::write(metadata.join("quorum-state"), r#"{"currentVoters":[{"voterId":1},{"voterId":2},{"voterId":3}]}"#)
        .unwrap();
    cluster.segment(1, 0, &log);
    assert!(cluster.check(&[1, 2], &log).contains("controllers (missing node IDs: 2, 3)"));
    let whole = Bytes::from(fs::read(metadata.join("00000000000000000000.log")).unwrap());
    cluster.write(2, METADATA_LOG, 0, ".log", &[whole.clone(), whole.slice(..9)]);
    let torn = cluster.dir(2).join(METADATA_LOG);
    assert_eq!(
        cluster.check(&[2, 1], &log),
        format!("{}: skipped 9 bytes of an incomplete write at the end of the log", torn.display())
    );
}

#[test]
fn starts_gaps_ends_and_epochs_survive_both_ways() {
    let cluster = Cluster::new(vec![elected(2, &[1, 2]), elected(1, &[1])]);
    let far = 1_000_000_000_000;
    let kept = [batch(2..5, 1), batch(far..far + 1, 2), super::batches::empty_batch(far + 6, 2)];
    cluster.segment(1, 0, &[batch(0..2, 0), kept[0].clone()]);
    cluster.segment(1, far, &kept[1..2]);
    cluster.segment(1, far + 7, &[]);
    cluster.checkpoint(1, LOG_START_CHECKPOINT, 3);
    cluster.check(&[1], &kept);
    let imported = cluster.import(&[1]).unwrap().image;
    let exported = cluster.export().unwrap().image;
    let epoch = |image: &ottla_metadata::ClusterImage| image.topics.by_id(ORDERS).unwrap().partitions[0].leader_epoch;
    assert_eq!((epoch(&imported), epoch(&exported)), (3, 4));
    let back = KafkaDir::open(&cluster.path("back")).unwrap();
    let read = read_metadata(&back, &mut Vec::new()).unwrap().unwrap();
    assert_eq!((read.image, read.voters), (exported, vec![BrokerId(1)]));
    let log = back.logs(&mut Vec::new()).unwrap().remove(0);
    let segments = segments_in(&cluster.path("back/orders-0"));
    assert_eq!((log.start(segments.as_ref().unwrap()), log.end()), (3, Ok((2, far + 7))));
    assert_eq!(segments.unwrap().iter().map(|segment| segment.base).collect::<Vec<_>>(), [2, far]);
}

#[test]
fn a_batch_without_an_epoch_gets_that_of_the_one_before() {
    let cluster = Cluster::new(vec![]);
    cluster.segment(1, 0, &[batch(0..1, -1), batch(1..2, 4), batch(2..3, -1)]);
    cluster.check(&[1], &[batch(0..1, 0), batch(1..2, 4), batch(2..3, 4)]);
}

#[test]
fn the_producers_are_those_of_the_snapshot_and_of_the_batches_behind_it() {
    let cluster = Cluster::new(vec![]);
    let of = |id, offsets| filled(BatchBuilder::new(5).producer(id, 0, 0), offsets, 0);
    let marker = EndMarker { committed: true, coordinator_epoch: 0 }.batch(3, 0, 5);
    cluster.segment(1, 10, &[of(2, 10..11), stamp(marker, 11, 0, Timestamps::Keep), of(40, 12..13)]);
    let mut entries = 2_i32.to_be_bytes().to_vec();
    for (id, open_since) in [(1, 4), (3, -1)] {
        entries.put_i64(id);
        entries.put_i16(0);
        entries.put_i32(77);
        entries.put_i64(4);
        entries.put_bytes(0, 16);
        entries.put_i64(open_since);
    }
    let snapshot = [&[0, 1], &checksum::of(&entries).to_be_bytes()[..], &entries].concat();
    cluster.write(1, "orders-0", 12, ".snapshot", &[snapshot.into()]);
    cluster.checkpoint(1, RECOVERY_POINTS, 12);
    assert_eq!(cluster.import(&[1]).unwrap().image.producer_ids, 41);
    let log = cluster.imported_log();
    let sequences: Vec<_> = log.producers().iter().map(|(id, producer)| (id, producer.last_sequence())).collect();
    assert_eq!((sequences, log.first_unstable()), (vec![(1, 77), (3, 77), (40, 0)], Some(10)));
}

#[test]
fn settings_that_mean_nothing_on_the_other_side_are_left_out() {
    let cluster = Cluster::new(vec![
        setting(ResourceKind::Topic, "orders", "message.format.version", "3.0"),
        setting(ResourceKind::Topic, "orders", "leader.replication.throttled.replicas", "0:2"),
        setting(ResourceKind::Topic, "orders", "ottla.ack.from.memory", "true"),
        setting(ResourceKind::Topic, "orders", "retention.ms", "-1"),
        setting(ResourceKind::Broker, "2", "log.cleaner.threads", "2"),
    ]);
    cluster.segment(1, 0, &[]);
    assert_eq!(cluster.import(&[1]).unwrap().notes.len(), 3);
    let TransferReport { image, notes, .. } = cluster.export().unwrap();
    assert_eq!(notes, ["skipped setting ottla.ack.from.memory of topic orders"]);
    assert_eq!(*image.settings.of(ResourceKind::Topic, "orders"), [("retention.ms".into(), "-1".into())].into());
    assert_eq!(image.settings.names(ResourceKind::Broker).count(), 0);
}

#[test]
fn what_cannot_be_imported_whole_is_refused() {
    let tiered = Cluster::new(vec![setting(ResourceKind::Topic, "orders", "remote.storage.enable", "true")]);
    tiered.refuses(&[1], "topic orders uses Kafka's tiered storage (remote.storage.enable)");
    let feature = KraftRecord::FeatureLevel(FeatureLevelRecord { name: "other.version".into(), level: 1 });
    let cluster = Cluster::new(vec![feature]);
    cluster.refuses(&[1], "feature other.version at level 1");
    cluster.refuses(&[2], "none of the directories contains Kafka's metadata");
    fs::write(cluster.dir(2).join("meta.properties"), "version=1\ncluster.id=d\nnode.id=2\n").unwrap();
    cluster.refuses(&[1, 2], "belong to different clusters");
    let mut unknown = BatchBuilder::new(0);
    unknown.push(0, None, Some(&[1, 99, 0, 0]), &[]);
    cluster.write(1, METADATA_LOG, 4, ".log", &[stamp(unknown.build(), 4, 1, Timestamps::Keep)]);
    cluster.refuses(&[1], "offset 4: record type 99");
}

#[test]
fn a_topic_that_a_mirror_still_copies_is_not_exported() {
    let cluster = Cluster::new(vec![]);
    let image = read_metadata(&KafkaDir::open(&cluster.dir(1)).unwrap(), &mut Vec::new()).unwrap().unwrap().image;
    let with_note_of = |id: u128| {
        let name = "mirror.topic.orders".into();
        let value = Some(format!(r#"{{"id":{id}}}"#));
        image.replay(&[MetadataRecord::Config { kind: ResourceKind::Broker, name, key: "value".into(), value }])
    };
    assert!(reject_mirroring(&with_note_of(ORDERS.0)).unwrap_err().contains("still replicating orders"));
    assert_eq!(reject_mirroring(&with_note_of(7)), Ok(()));
}

#[test]
fn only_an_unfinished_target_is_written_again() {
    let cluster = Cluster::new(vec![]);
    cluster.segment(1, 0, &[batch(0..2, 0)]);
    let import = |targets: &[&str]| cluster.transfer(vec![cluster.dir(1)], targets, true).map(|report| report.bytes);
    let bytes = import(&["ottla", "second"]).unwrap();
    assert!(import(&["ottla", "second"]).unwrap_err().contains("is not empty"));
    assert!(import(&["kafka-1/inside"]).unwrap_err().contains("overlaps the source directory"));
    // A kill between the removal of the two marks.
    fs::write(cluster.path("ottla").join(UNFINISHED_IMPORT), "").unwrap();
    assert!(import(&["ottla", "second"]).unwrap_err().contains("second is not empty"));
    fs::copy(cluster.path("second/meta.properties"), cluster.path("ottla").join(UNFINISHED_IMPORT)).unwrap();
    assert_eq!(import(&["ottla", "second"]), Ok(bytes));
    cluster.export().unwrap();
    assert!(cluster.export().unwrap_err().contains("is not empty"));
    fs::create_dir(cluster.path("back").join(UNFINISHED_EXPORT)).unwrap();
    assert_eq!(cluster.export().unwrap().bytes, bytes);
}
