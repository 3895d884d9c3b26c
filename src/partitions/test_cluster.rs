//! Three replicas of one partition, for tests. The tests decide when a follower fetches and what the controller does.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::fetch::{Fetch, FetchParams, PartitionFetch};
use super::partition::Partition;
use super::partition::appending::{Acks, Origin};
use super::partition::following::FetchedRecords;
use super::partition::reading::{Isolation, Read, ReadRequest};
use super::replicas::ActiveBrokers;
use super::replication::ReplicationContext;
use ottla_base::env::Env;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{BrokerId, KafkaUuid, Offset, TopicIdPartition};
use ottla_config::TopicSettings;
use ottla_metadata::{AlteredPartition, PartitionRegistration};
use ottla_records::BatchBuilder;
use ottla_storage::dirs::{DataDir, DirOptions};
use ottla_storage::engine::{EngineOptions, MemoryDisk, VALUE_FILE_BYTES_MAX};

pub(super) const ID: TopicIdPartition = TopicIdPartition { topic: KafkaUuid(5), partition: 0 };

pub(super) struct Replica {
    pub(super) replication: Arc<ReplicationContext>,
    disk: MemoryDisk,
    pub(super) partition: Arc<Partition>,
}

fn open(
    env: &Env,
    disk: &MemoryDisk,
    replication: &Arc<ReplicationContext>,
    settings: &Arc<TopicSettings>,
) -> Arc<Partition> {
    let directory = data_dir(env, disk, KafkaUuid(9));
    let log = directory.logs().unwrap().pop().unwrap_or_else(|| directory.create_log(ID, |_| {}).unwrap());
    Arc::new(Partition::host(env, replication, (ID, "t".into()), Some(log), settings.clone()))
}

pub(super) fn data_dir(env: &Env, disk: &MemoryDisk, id: KafkaUuid) -> DataDir {
    let engine = EngineOptions {
        sync: true,
        value_file_bytes_max: VALUE_FILE_BYTES_MAX,
        direct: false,
        preallocate: true,
        read_cache_bytes: 2 << 20,
    };
    let options = DirOptions { engine, tail_bytes: 1 << 20, idle_memory_percent: 0, reserve_bytes: 0 };
    DataDir::in_memory(env, disk, id, &options).unwrap()
}

/// Brokers 1, 2 and 3, each with a replica.
pub(super) struct TestCluster {
    pub(super) env: Env,
    settings: Arc<TopicSettings>,
    pub(super) replicas: Vec<Replica>,
    pub(super) registration: PartitionRegistration,
}

pub(super) fn ids(numbers: &[i32]) -> Vec<BrokerId> {
    numbers.iter().copied().map(BrokerId).collect()
}

impl TestCluster {
    pub(super) fn new(min_isr: i32) -> TestCluster {
        TestCluster::in_env(Env::real(), min_isr)
    }

    pub(super) fn in_env(env: Env, min_isr: i32) -> TestCluster {
        let mut settings = TopicSettings::read(&|_| None);
        settings.min_insync_replicas = min_isr;
        let settings = Arc::new(settings);
        let replicas = [1, 2, 3].map(|id| {
            let replication = ReplicationContext::new(&env, BrokerId(id), Duration::from_secs(30));
            replication.set_active(ActiveBrokers::new([1, 2, 3].map(|id| (BrokerId(id), i64::from(id) * 10))));
            let disk = MemoryDisk::new();
            let partition = open(&env, &disk, &replication, &settings);
            Replica { replication, disk, partition }
        });
        let registration = PartitionRegistration {
            replicas: ids(&[1, 2, 3]),
            isr: ids(&[1, 2, 3]),
            leader: None,
            leader_epoch: 0,
            ..PartitionRegistration::default()
        };
        TestCluster { env, settings, replicas: replicas.into(), registration }
    }

    pub(super) fn partition(&self, id: i32) -> &Arc<Partition> {
        &self.replicas[id as usize - 1].partition
    }

    /// The controller elects `leader`; the replicas in `informed` learn of it.
    pub(super) fn elect(&mut self, leader: i32, isr: &[i32], informed: &[i32]) {
        self.registration.leader = Some(BrokerId(leader));
        self.registration.isr = ids(isr);
        self.registration.leader_epoch += 1;
        self.registration.partition_epoch += 1;
        for &id in informed {
            self.partition(id).apply_registration(&self.registration);
        }
    }

    pub(super) async fn produce(&self, leader: i32, records: usize) -> Result<Offset, ErrorCode> {
        let partition = self.partition(leader);
        let appended =
            partition.append(batch(records), Origin::Client, Acks::Leader).map_err(|refused| refused.code)?;
        partition.synced(appended.end_offset).await?;
        Ok(appended.end_offset)
    }

    /// One fetch of `follower`, applied to its log. True if there were no records.
    pub(super) async fn fetch(&self, follower: i32) -> Result<bool, ErrorCode> {
        let partition = self.partition(follower);
        partition.all_synced().await?;
        let at = partition.fetch_position().ok_or(ErrorCode::NotLeaderOrFollower)?;
        let wanted = PartitionFetch {
            offset: at.from,
            bytes_max: 1 << 20,
            leader_epoch: at.epoch,
            last_fetched_epoch: at.last_epoch,
            log_start: at.log_start,
            high_watermark: at.high_watermark,
            durable_end: None,
        };
        let broker = (BrokerId(follower), i64::from(follower) * 10);
        let read = fetch_as_follower(&self.env, self.partition(at.leader.0), broker, wanted, Duration::ZERO).await?;
        if let Some(diverging) = read.diverging {
            partition.truncate_to_divergence(&at, diverging).await.unwrap();
            return Ok(false);
        }
        let is_empty = read.batches.is_empty();
        let sent = FetchedRecords {
            batches: read.batches.concat().into(),
            high_watermark: read.offsets.high_watermark,
            log_start: read.offsets.log_start,
        };
        partition.append_from_leader(&at, sent).await.unwrap();
        Ok(is_empty)
    }

    pub(super) async fn catch_up(&self, followers: &[i32]) {
        for follower in followers.iter().chain(followers) {
            while !self.fetch(*follower).await.unwrap() {}
        }
    }

    /// The controller accepts the proposal of `leader`.
    pub(super) fn accept_proposal(&mut self, leader: i32) {
        let proposal = self.partition(leader).isr_proposal().unwrap();
        self.registration.isr = proposal.isr.iter().map(|(id, _)| *id).collect();
        self.registration.partition_epoch += 1;
        let response = AlteredPartition {
            leader: Some(BrokerId(leader)),
            leader_epoch: proposal.leader_epoch,
            isr: self.registration.isr.clone(),
            recovering: false,
            partition_epoch: self.registration.partition_epoch,
        };
        assert!(!self.partition(leader).isr_answered(&proposal, &Ok(response)));
    }

    /// Simulates a power failure and a restart of a broker.
    pub(super) fn crash(&mut self, id: i32) {
        let replica = &mut self.replicas[id as usize - 1];
        let disk = replica.disk.clone();
        disk.crash(0);
        // The old engine may still write to the old disk, which is not used any more.
        let copy = disk.copy();
        replica.partition = open(&self.env, &copy, &replica.replication, &self.settings);
        replica.disk = copy;
    }

    pub(super) fn ends(&self, id: i32) -> (Offset, Offset) {
        let offsets = self.partition(id).offsets_if_any().unwrap();
        (offsets.high_watermark, offsets.log_end)
    }

    pub(super) async fn bytes(&self, id: i32) -> Bytes {
        let log_start = self.partition(id).offsets_if_any().unwrap().log_start;
        let ask = read_request(log_start, Isolation::LogEnd);
        self.partition(id).read(ask).await.unwrap().batches.concat().into()
    }
}

/// The Fetch API's response to a follower with this id and broker epoch.
pub(super) async fn fetch_as_follower(
    env: &Env,
    leader: &Arc<Partition>,
    follower: (BrokerId, i64),
    wanted: PartitionFetch,
    wait_max: Duration,
) -> Result<Read, ErrorCode> {
    let params = FetchParams {
        follower: Some(follower),
        isolation: Isolation::LogEnd,
        leader_only: true,
        rack_brokers: Vec::new(),
        bytes_min: 1,
        bytes_max: 1 << 20,
        wait_max,
    };
    Fetch::new(env, params, vec![(Ok(leader.clone()), wanted)]).run().await.remove(0)
}

pub(super) fn batch(records: usize) -> Bytes {
    let mut builder = BatchBuilder::new(1);
    (0..records).for_each(|_| builder.push(1, None, Some(b"value"), &[]));
    builder.build()
}

/// Reads from any replica, whatever its epoch.
pub(super) fn read_request(from: Offset, isolation: Isolation) -> ReadRequest {
    let leader_epoch = -1;
    let last_fetched_epoch = -1;
    let leader_only = false;
    let bytes_max = 1 << 20;
    let at_least_one = true;
    ReadRequest { from, bytes_max, at_least_one, isolation, leader_epoch, last_fetched_epoch, leader_only }
}
