//! Builds one replica's log from its partition's data in the bucket.
//!
//! Invariants: all replicas get the same batches, including those that are added here. No transaction is open at the
//! end of a log, and no record covered by an erasure job is loaded. Only one run is in memory at a time.

use std::ops::ControlFlow;

use bytes::Bytes;

use super::image::in_bucket;
use super::journals::{JournalState, RestoredEnds};
use crate::kafka::TransferProgress;
use ottla_base::ids::{LeaderEpoch, Offset, ProducerId, TopicIdPartition, WallMillis};
use ottla_metadata::jobs::{erasures_in_tier, newest_archived};
use ottla_metadata::tier::{RemoteKind, RemoteLog, Run};
use ottla_metadata::{ClusterImage, Topic};
use ottla_records::clean::AbortedRanges;
use ottla_records::{BatchBuilder, BatchHeader, BatchRecordSelection, EndMarker, Record, Timestamps};
use ottla_storage::dirs::DataDir;
use ottla_storage::log::{FollowerAppendError, FollowerBatches, PartitionLog};
use ottla_storage::rewrite_progress::RewriteTarget;
use ottla_tier_format::{Packs, RunHeader, TierError};

/// Records in one batch of corrections.
const CORRECTIONS_MAX: usize = 1000;

const IF_REPLACED: &str = "If other nodes of the restored cluster are already running, they may have replaced this \
    object. In that case, empty this node's data directories and run `ottla storage format`, so that the node \
    replicates from the other brokers. If no node is running, use --skip-topic to restore the topic without its \
    records";

/// The inputs for loading one replica.
pub(super) struct ReplicaLoader<'a> {
    pub packs: &'a Packs,
    pub image: &'a ClusterImage,
    pub ends: &'a RestoredEnds,
    pub progress: &'a TransferProgress,
    pub target: &'a DataDir,
    pub topic: &'a Topic,
    pub id: TopicIdPartition,
    /// The leader epoch and the time of the batches that are added.
    pub epoch: LeaderEpoch,
    pub now_ms: WallMillis,
    pub segment_ms: i64,
}

impl ReplicaLoader<'_> {
    /// Creates the log, and returns its size in bytes.
    pub(super) async fn run(&self) -> Result<u64, String> {
        let mut log = self.target.create_log(self.id, |_| {}).map_err(|failure| failure.0)?;
        // The archived jobs have already been applied in the tier, and the copy of the archive may lack the newest
        // ones.
        let goal = RewriteTarget { order: newest_archived(&self.image.orders, self.id.topic), is_encrypted: false };
        log.aim_at(goal).map_err(|failure| failure.0)?;
        if let Some((kind, remote)) = in_bucket(self.image, self.id) {
            let start = if kind == RemoteKind::Tiered { remote.end } else { remote.start };
            if start > 0 {
                log.restart_at(start, |_| {}).map_err(|failure| failure.0)?;
            }
            if kind == RemoteKind::Copy {
                self.load_copy(&mut log, remote).await?;
            }
        }
        self.target.engine().wait_for_capacity().await;
        Ok(log.bytes())
    }

    async fn load_copy(&self, log: &mut PartitionLog, copy: &RemoteLog) -> Result<(), String> {
        let mut journal = JournalState::of(&self.topic.name);
        // The producers whose last transaction was aborted by a marker that the copy lacks.
        let mut aborting = Vec::new();
        for run in copy.runs.iter() {
            let (head, blocks) = self.fetch(run).await?;
            aborting.extend(head.aborted.iter().filter(|it| it.last_offset >= copy.end).map(|it| it.producer_id));
            let erasures = erasures_in_tier(&self.image.orders, self.id, run.order);
            for mut batches in blocks {
                batches.retain(|batch| BatchHeader::parse(batch).is_ok_and(|it| it.next_offset() > copy.start));
                erasures.filter_all(&mut batches).map_err(|error| error.to_string())?;
                if let Some(journal) = &mut journal {
                    replay(journal, &head, &batches, copy.start)?;
                }
                self.append(log, batches.concat().into())?;
                self.target.engine().wait_for_capacity().await;
            }
            self.progress.add(run.bytes as usize);
            forget_producers(log)?;
        }
        self.end_transactions(log, &aborting)?;
        let corrections = journal.map(|it| it.corrections(&self.image.topics, self.ends)).unwrap_or_default();
        for records in corrections.chunks(CORRECTIONS_MAX) {
            let mut batch = BatchBuilder::new(self.now_ms);
            records.iter().for_each(|(key, value)| batch.push(self.now_ms, Some(key), value.as_deref(), &[]));
            self.add(log, batch.build())?;
            self.target.engine().wait_for_capacity().await;
        }
        forget_producers(log)
    }

    async fn fetch(&self, run: &Run) -> Result<(RunHeader, Vec<Vec<Bytes>>), String> {
        self.packs.whole(self.id, run).await.map_err(|error| match error {
            TierError::Missing(_) => format!("{error}. {IF_REPLACED}"),
            _ => error.to_string(),
        })
    }

    /// Ends the open transactions. Only decided transactions reach the bucket, so one that no run lists as aborted was
    /// committed.
    fn end_transactions(&self, log: &mut PartitionLog, aborting: &[ProducerId]) -> Result<(), String> {
        let open = log.producers().iter().filter(|(_, producer)| producer.txn_first_offset.is_some());
        let mut open: Vec<_> = open.map(|(id, producer)| (id, producer.epoch)).collect();
        open.sort_unstable();
        open.into_iter().try_for_each(|(id, epoch)| {
            let marker = EndMarker { committed: !aborting.contains(&id), coordinator_epoch: 0 };
            self.add(log, marker.batch(id, epoch, self.now_ms))
        })
    }

    /// Appends a new batch.
    fn add(&self, log: &mut PartitionLog, batch: Bytes) -> Result<(), String> {
        self.append(log, ottla_records::stamp(batch, log.log_end(), self.epoch, Timestamps::Keep))
    }

    fn append(&self, log: &mut PartitionLog, batches: Bytes) -> Result<(), String> {
        let appended = FollowerBatches::check(batches, LeaderEpoch::MAX)
            .and_then(|batches| log.append_follower(batches, (Offset::MAX, self.now_ms, self.segment_ms), |_| {}));
        let end = appended.map_err(|refused| match refused {
            FollowerAppendError::Unsound(why) => why,
            FollowerAppendError::Overlap { base, .. } => format!("the copy in the bucket contains offset {base} twice"),
            FollowerAppendError::Storage(_) => {
                let why = self.target.engine().failure().map_or("the disk is full".into(), |it| it.0);
                format!("{}: {why}", self.target.path.display())
            }
        })?;
        log.note_high_watermark(end);
        Ok(())
    }
}

/// Clears the producer state. A producer that outlived the cluster continues with a later sequence number, which is
/// accepted only from an unknown producer.
fn forget_producers(log: &mut PartitionLog) -> Result<(), String> {
    log.keep_only_producers(|_| false).map_err(|failure| failure.0)
}

fn replay(journal: &mut JournalState, head: &RunHeader, batches: &[Bytes], start: Offset) -> Result<(), String> {
    let mut aborted = AbortedRanges::default();
    head.aborted.iter().for_each(|it| aborted.add(it.producer_id, it.first_offset, it.last_offset));
    for batch in batches {
        let header = BatchHeader::parse(batch).map_err(|error| error.to_string())?;
        if header.is_control() || aborted.has(&header) {
            continue;
        }
        let malformed = ottla_records::visit_records(batch, &BatchRecordSelection::since(start), |record: Record| {
            let replayed = journal.replay(record.key.as_deref().unwrap_or_default(), record.value.as_deref());
            replayed.map_or_else(ControlFlow::Break, ControlFlow::Continue)
        });
        if let Some(why) = malformed.unwrap_or_else(|error| Some(error.to_string())) {
            return Err(format!("batch at offset {}: {why}", header.base_offset));
        }
    }
    Ok(())
}
