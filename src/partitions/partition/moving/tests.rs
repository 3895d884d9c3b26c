//! Tests of a partition that moves between three disks while clients use it, disks fail or are missing, and the power
//! fails at arbitrary times.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use proptest::prelude::*;

use super::*;
use crate::partition::appending::{Acks, Origin};
use crate::partition::following::{FetchPosition, FetchedRecords, FollowerError};
use crate::partition::reading::Isolation;
use crate::stored_logs::{KnownDirs, StoredLogs};
use crate::test_cluster::read_request;
use ottla_base::env::memory::MemoryNetwork;
use ottla_base::ids::{BrokerId, LeaderEpoch, Offset, ProducerId, TopicIdPartition};
use ottla_metadata::PartitionRegistration;
use ottla_records::{BatchBuilder, BatchHeader, EndMarker};
use ottla_storage::dirs::DirOptions;
use ottla_storage::engine::{EngineOptions, MemoryDisk, VALUE_FILE_BYTES_MAX};
use ottla_storage::producers::TransactionMarker;

const ID: TopicIdPartition = TopicIdPartition { topic: KafkaUuid(5), partition: 0 };
const ME: BrokerId = BrokerId(1);
const DISKS: usize = 3;

fn directory_id(index: usize) -> KafkaUuid {
    KafkaUuid(1000 + index as u128)
}

fn numbered(disks: &[MemoryDisk]) -> Vec<(usize, MemoryDisk)> {
    disks.iter().cloned().enumerate().collect()
}

/// One life of a broker.
struct Life {
    env: Env,
    directories: Vec<DataDir>,
    partition: Arc<Partition>,
    movers: Vec<tokio::task::JoinHandle<()>>,
}

fn settings() -> Arc<TopicSettings> {
    let mut settings = TopicSettings::read(&|_| None);
    // Many chunks.
    settings.segment_ms = 2;
    Arc::new(settings)
}

impl Life {
    /// Starts with these disks, by number; the controller believes the replica to be in `assigned`. `None` if the log
    /// is on none of them, or may be on a missing one. With `alone`, the disks must say which log is the partition's.
    fn begin(env: &Env, disks: &[(usize, MemoryDisk)], assigned: KafkaUuid, alone: bool) -> Option<Life> {
        let engine = EngineOptions {
            sync: true,
            value_file_bytes_max: VALUE_FILE_BYTES_MAX,
            direct: false,
            preallocate: true,
            read_cache_bytes: 1 << 20,
        };
        let options = DirOptions { engine, tail_bytes: 2000, idle_memory_percent: 0, reserve_bytes: 0 };
        let open = |(index, disk): &(usize, MemoryDisk)| {
            DataDir::in_memory(env, disk, directory_id(*index), &options).unwrap()
        };
        let directories: Vec<DataDir> = disks.iter().map(open).collect();
        let has_missing_dirs = directories.len() < DISKS;
        let found = |assigned| {
            let logs: Vec<PartitionLog> = directories.iter().flat_map(|directory| directory.logs().unwrap()).collect();
            let settled = logs.iter().filter(|log| log.role() == LogRole::Settled).count();
            assert!(settled <= 1, "two logs say that they are the partition's");
            let all = directories.iter().map(|directory| directory.id).collect();
            StoredLogs::sort(logs, &KnownDirs { directories: all, has_missing_dirs, assigned })
        };
        let assigned_is_here = directories.iter().any(|one| one.id == assigned);
        let found_as = &found;
        let found = found_as(assigned);
        let home = |found: &StoredLogs| found.log.as_ref().map(PartitionLog::directory);
        if alone {
            let whatever = (0..DISKS).map(|index| home(&found_as(directory_id(index))));
            assert_eq!(whatever.collect::<BTreeSet<_>>().len(), 1, "the disks do not say which log is the last");
        }
        if found.unknown || (found.log.is_none() && !assigned_is_here) {
            assert!(has_missing_dirs);
            return None;
        }
        found.obsolete.into_iter().for_each(|log| log.destroy().unwrap());
        // Without a log on disk, its copy is useless.
        let begin_log = || directories.iter().find(|one| one.id == assigned)?.create_log(ID, |_| {}).ok();
        let log = found.log.or_else(begin_log).unwrap();
        let replication = ReplicationContext::new(env, ME, Duration::from_secs(30));
        let logs = (log, found.future, found.replaced);
        let partition = Arc::new(Partition::host_stored(env, &replication, "t".into(), logs, settings()));
        partition.set_assigned_directory(assigned);
        let mut life = Life { env: env.clone(), directories, partition, movers: Vec::new() };
        life.look_for_moves();
        Some(life)
    }

    fn look_for_moves(&mut self) {
        if !self.partition.claim_move() {
            return;
        }
        let partition = self.partition.clone();
        let env = self.env.clone();
        self.movers.push(env.clone().spawn(async move {
            let turn = Semaphore::new(1);
            loop {
                match partition.continue_move(&turn).await {
                    Ok(MoveProgress::Ended | MoveProgress::Finished(_)) => return,
                    Ok(MoveProgress::Copied(_)) => {}
                    // A disk has failed.
                    Ok(MoveProgress::Waiting) | Err(_) => env.sleep(Duration::from_millis(1)).await,
                }
            }
        }));
    }

    fn apply_registration(&self, leader: i32, epoch: LeaderEpoch) {
        let registration = PartitionRegistration {
            replicas: vec![ME],
            isr: vec![ME],
            leader: Some(BrokerId(leader)),
            leader_epoch: epoch,
            partition_epoch: epoch,
            ..PartitionRegistration::default()
        };
        self.partition.apply_registration(&registration);
    }
}

/// Batches that are in the log, and the offsets around them.
#[derive(Default)]
struct Model {
    batches: Vec<(BatchHeader, Bytes)>,
    start: Offset,
    end: Offset,
    /// A crash must not lose anything below.
    safe: Offset,
    epoch: LeaderEpoch,
    /// The producers follow from the batches: no batch was deleted before a truncation.
    producers_known: bool,
    deleted: bool,
}

impl Model {
    /// Appends a batch.
    fn note(&mut self, batch: Bytes) {
        let batch = ottla_records::stamp(batch, self.end, self.epoch, ottla_records::Timestamps::Keep);
        let header = BatchHeader::parse(&batch).unwrap();
        self.end = header.next_offset();
        self.batches.push((header, batch));
    }

    fn cut(&mut self, to: Offset) {
        self.batches.retain(|(header, _)| header.next_offset() <= to);
        self.end = to;
        self.safe = self.safe.min(to);
        self.producers_known &= !self.deleted;
    }

    async fn check(&self, partition: &Arc<Partition>) {
        let offsets = partition.offsets_if_any().unwrap();
        assert_eq!((offsets.log_start, offsets.log_end), (self.start, self.end));
        let mut from = offsets.log_start;
        let mut found = Vec::new();
        while from < offsets.log_end {
            let ask = read_request(from, Isolation::LogEnd);
            let batches = partition.read(ask).await.unwrap().batches;
            from = BatchHeader::parse(batches.last().expect("there are more")).unwrap().next_offset();
            found.extend(batches);
        }
        let live = self.batches.iter().filter(|(header, _)| header.next_offset() > self.start);
        assert!(found.iter().eq(live.map(|(_, batch)| batch)), "other batches than were written");
        if self.producers_known {
            let mut last: BTreeMap<ProducerId, (i32, Offset)> = BTreeMap::new();
            for (header, _) in &self.batches {
                last.insert(header.producer_id, (header.last_sequence(), header.last_offset()));
            }
            let core = partition.core.lock();
            let producers = core.log.as_ref().unwrap().producers();
            let known = producers.iter().map(|(id, one)| (id, (one.last_sequence(), one.last_offset().unwrap())));
            assert_eq!(known.collect::<BTreeMap<_, _>>(), last);
        }
    }
}

#[derive(Clone, Debug)]
enum Step {
    /// Appends so many records; the producer may wait for the response.
    Produce(usize, bool),
    NewEpoch,
    /// In 1/16ths of the log.
    Delete(i64),
    Cut(i64),
    MoveTo(usize),
    /// Follows another leader, which sends so many records.
    Follow(usize),
    /// Milliseconds.
    Time(u64),
    /// A disk is slow until the next crash.
    Slow(usize),
    /// The controller learns the replica's directory, and the broker may learn that it has.
    Report(bool),
    /// A disk fails; a crash follows soon.
    Fail(usize, Kept),
    Crash(Kept),
    /// After a crash a disk is missing for a while; then the power fails again.
    Miss(usize, Kept, Kept),
}

/// How many unsynced writes each disk keeps.
type Kept = [usize; DISKS];

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        6 => (1usize..4, any::<bool>()).prop_map(|(records, waits)| Step::Produce(records, waits)),
        1 => Just(Step::NewEpoch),
        1 => (1i64..=16).prop_map(Step::Delete),
        1 => (0i64..16).prop_map(Step::Cut),
        4 => (0usize..3).prop_map(Step::MoveTo),
        1 => (1usize..4).prop_map(Step::Follow),
        6 => (0u64..12).prop_map(Step::Time),
        1 => (0usize..3).prop_map(Step::Slow),
        2 => any::<bool>().prop_map(Step::Report),
        1 => (0usize..3, kept()).prop_map(|(disk, kept)| Step::Fail(disk, kept)),
        2 => kept().prop_map(Step::Crash),
        1 => (0usize..3, kept(), kept()).prop_map(|(disk, kept, then)| Step::Miss(disk, kept, then)),
    ]
}

fn kept() -> impl Strategy<Value = Kept> {
    proptest::array::uniform3(prop_oneof![4 => 0usize..4, 1 => Just(usize::MAX)])
}

struct World {
    env: Env,
    disks: Vec<MemoryDisk>,
    life: Life,
    model: Model,
    /// The directory in which the controller believes the replica to be.
    assigned: KafkaUuid,
    /// The broker ran without one of the disks: it may have a log that was replaced meanwhile.
    missed: bool,
}

impl World {
    fn new(seed: u64) -> World {
        let env = Env::simulated(seed, 1_000_000, MemoryNetwork::new().host("broker"));
        let disks: Vec<MemoryDisk> = (0..DISKS).map(|_| MemoryDisk::new()).collect();
        disks.iter().for_each(|disk| disk.set_delay_max(Duration::from_millis(3)));
        let assigned = directory_id(0);
        let life = Life::begin(&env, &numbered(&disks), assigned, true).unwrap();
        let model = Model { producers_known: true, ..Model::default() };
        let mut world = World { env, disks, life, model, assigned, missed: false };
        world.become_leader();
        world
    }

    fn become_leader(&mut self) {
        self.model.epoch += 1;
        self.life.apply_registration(ME.0, self.model.epoch);
    }

    fn batch(&self, count: usize) -> Bytes {
        let id = self.model.end % 3;
        let core = self.life.partition.core.lock();
        let producer = core.log.as_ref().unwrap().producers().by_id(id);
        let sequence = producer.map_or(0, |producer| producer.last_sequence() + 1);
        let mut builder = BatchBuilder::new(self.env.wall_ms()).producer(id, 0, sequence);
        (0..count).for_each(|_| builder.push(self.env.wall_ms(), None, Some(&[7; 100]), &[]));
        builder.build()
    }

    async fn produce(&mut self, count: usize, waits: bool) {
        let batch = self.batch(count);
        let partition = &self.life.partition;
        let failed = || self.life.directories.iter().any(|one| one.engine().failure().is_some());
        let appended = match partition.append(batch.clone(), Origin::Client, Acks::Leader) {
            Ok(appended) => appended,
            Err(refused) => return assert!(failed(), "{refused:?}"),
        };
        let model = &mut self.model;
        assert_eq!(appended.base_offset, model.end);
        model.note(batch);
        assert_eq!(appended.end_offset, model.end);
        if waits {
            match partition.acknowledged((appended.epoch, model.end), Acks::All, Duration::from_secs(60)).await {
                Ok(()) => model.safe = model.end,
                Err(code) => assert!(failed(), "{code}"),
            }
        }
    }

    /// Follows another leader from now on, and returns the fetch position.
    async fn position(&mut self) -> FetchPosition {
        self.model.epoch += 1;
        self.life.apply_registration(2, self.model.epoch);
        loop {
            self.life.partition.all_synced().await.unwrap();
            // The end of a log that has just moved, or a truncation, may not be on the new disk yet.
            match self.life.partition.fetch_position() {
                Some(at) => return at,
                None => self.env.sleep(Duration::from_millis(1)).await,
            }
        }
    }

    async fn follow(&mut self, count: usize) {
        let at = self.position().await;
        let batch = self.batch(count);
        self.model.note(batch);
        let batches = self.model.batches.last().unwrap().1.clone();
        let sent = FetchedRecords { batches, high_watermark: at.from, log_start: 0 };
        self.life.partition.append_from_leader(&at, sent).await.unwrap();
        // The next fetch acknowledges it.
        self.model.safe = self.model.end;
        self.become_leader();
    }

    async fn cut(&mut self, part: i64) {
        let to = self.model.start + (self.model.end - self.model.start) * part / 16;
        loop {
            let at = self.position().await;
            match self.life.partition.truncate_to(&at, to).await {
                Err(FollowerError::Outdated) => {}
                done => break done.unwrap(),
            }
        }
        let model = &mut self.model;
        let end = self.life.partition.offsets_if_any().unwrap();
        assert!(end.log_end <= to.max(model.start));
        if end.log_start == end.log_end && end.log_end != model.end {
            // The log restarted, without producers.
            model.batches.clear();
            model.start = end.log_start;
            model.safe = end.log_start;
            model.producers_known = true;
            model.deleted = false;
        }
        model.cut(end.log_end);
        self.become_leader();
    }

    async fn crash(&mut self, kept: Kept) {
        self.power_cut(kept);
        self.life = Life::begin(&self.env, &numbered(&self.disks), self.assigned, !self.missed).unwrap();
        self.look_what_is_left().await;
    }

    /// Runs the broker without one of the disks, if the partition can be served then.
    async fn live_without(&mut self, disk: usize) {
        let mut others = numbered(&self.disks);
        others.remove(disk);
        let Some(life) = Life::begin(&self.env, &others, self.assigned, false) else { return };
        self.life = life;
        self.missed = true;
        self.look_what_is_left().await;
        self.produce(1, true).await;
        self.report(true);
        self.env.sleep(Duration::from_millis(4)).await;
        self.produce(1, false).await;
    }

    fn report(&mut self, heard: bool) {
        self.assigned = self.life.partition.confirmed_directory().unwrap_or(self.assigned);
        if heard {
            self.life.partition.set_assigned_directory(self.assigned);
        }
    }

    fn power_cut(&mut self, kept: Kept) {
        self.life.movers.drain(..).for_each(|mover| mover.abort());
        self.disks.iter().zip(kept).for_each(|(disk, kept)| disk.crash(kept));
        // The old engines may still write to the old disks, which are not used any more.
        self.disks = self.disks.iter().map(MemoryDisk::copy).collect();
        self.disks.iter().for_each(|disk| disk.set_delay_max(Duration::from_millis(3)));
    }

    async fn look_what_is_left(&mut self) {
        let offsets = self.life.partition.offsets_if_any().unwrap();
        assert!(offsets.log_end >= self.model.safe, "{} is gone, of {}", offsets.log_end, self.model.safe);
        self.model.batches.retain(|(header, _)| header.next_offset() <= offsets.log_end);
        self.model.end = offsets.log_end;
        self.become_leader();
        self.model.check(&self.life.partition).await;
    }

    async fn run(&mut self, step: &Step) {
        match step {
            Step::Produce(records, waits) => self.produce(*records, *waits).await,
            Step::NewEpoch => self.become_leader(),
            Step::Delete(part) => {
                let offsets = self.life.partition.offsets_if_any().unwrap();
                let before = offsets.log_start + (offsets.high_watermark - offsets.log_start) * part / 16;
                let low = self.life.partition.delete_records(before).await.unwrap();
                assert_eq!(low, before);
                self.model.start = before;
                self.model.deleted = true;
            }
            Step::Cut(part) => self.cut(*part).await,
            Step::MoveTo(to) => {
                self.life.partition.move_to(&self.life.directories[*to], Ok(())).unwrap();
                self.life.look_for_moves();
            }
            Step::Follow(records) => self.follow(*records).await,
            Step::Slow(disk) => self.disks[*disk].set_delay_max(Duration::from_millis(40)),
            Step::Time(ms) => self.env.sleep(Duration::from_millis(*ms)).await,
            Step::Report(heard) => self.report(*heard),
            Step::Fail(disk, kept) => {
                self.disks[*disk].break_with("input/output error");
                for waits in [false, true, true] {
                    self.produce(1, waits).await;
                    self.env.sleep(Duration::from_millis(2)).await;
                }
                self.report(true);
                self.crash(*kept).await;
            }
            Step::Crash(kept) => self.crash(*kept).await,
            Step::Miss(disk, kept, then) => {
                self.power_cut(*kept);
                self.live_without(*disk).await;
                self.crash(*then).await;
            }
        }
    }

    /// Waits for the end of the move. Then only the partition's directory may have a log.
    async fn arrive(&mut self) {
        while self.life.partition.future().is_some() || self.life.partition.core.lock().moving.replaced.is_some() {
            self.report(true);
            self.env.sleep(Duration::from_millis(1)).await;
        }
        self.life.partition.all_synced().await.unwrap();
        self.model.check(&self.life.partition).await;
        self.env.sleep(Duration::from_secs(1)).await;
        let home = self.life.partition.directory().unwrap();
        for directory in &self.life.directories {
            let logs = directory.logs().unwrap();
            assert_eq!(logs.len(), usize::from(directory.id == home), "logs in {}", directory.id);
            assert!(logs.iter().all(|log| log.role() == LogRole::Settled));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn no_reader_misses_an_abort_that_the_new_disk_has_yet_to_write() {
    let world = World::new(1);
    let partition = &world.life.partition;
    let turn = Semaphore::new(1);
    let mut builder = BatchBuilder::new(1).producer(7, 0, 0).transactional();
    builder.push(1, None, Some(&[7; 5000]), &[]); // Too large for the tail cache.
    partition.append(builder.build(), Origin::Client, Acks::All).unwrap();
    partition.all_synced().await.unwrap();
    partition.move_to(&world.life.directories[1], Ok(())).unwrap();
    while partition.core.lock().log.as_ref().unwrap().role() == LogRole::Settled {
        partition.continue_move(&turn).await.unwrap();
    }
    let end = EndMarker { committed: false, coordinator_epoch: 0 };
    let marker = TransactionMarker { producer_id: 7, producer_epoch: 0, end, transaction_version: 0 };
    partition.append_marker(&marker, Origin::Client).unwrap();
    partition.all_synced().await.unwrap();
    let range = partition.stable_range().unwrap();
    let ask = read_request(0, Isolation::ReadCommitted);
    let meanwhile = async {
        assert_eq!((partition.directory(), partition.durable_end()), (Some(directory_id(1)), 1));
        assert!(partition.read_blocking(&ask).unwrap().batches.is_empty());
        assert_eq!(partition.read_for_upload(&range, 0, 1 << 20).await.err(), Some(ErrorCode::OffsetNotAvailable));
    };
    let (progress, ()) = tokio::join!(biased; partition.continue_move(&turn), meanwhile);
    assert!(matches!(progress, Ok(MoveProgress::Finished(_))));
    assert_eq!(partition.read(ask).await.unwrap().aborted, Some(vec![(7, 0)]));
    let (batches, aborted) = partition.read_for_upload(&range, 0, 1 << 20).await.unwrap();
    assert_eq!((batches.len(), aborted.len()), (2, 1));
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_moving_partition_is_one_that_stays(seed in any::<u64>(), steps in proptest::collection::vec(step(), 1..40)) {
        let runtime =
            tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        runtime.block_on(async {
            let mut world = World::new(seed);
            for step in &steps {
                world.run(step).await;
            }
            world.arrive().await;
            world.crash([0; 3]).await;
        });
    }
}
