//! Tests of transactions in a leader's log: what `read_committed` consumers see, before and after a restart.

use std::sync::Arc;

use super::*;
use crate::engine::{Engine, EngineOptions, MemoryDisk};
use crate::reserve::Reserve;
use crate::rewrite_progress::RewriteTarget;
use crate::tail::TailCache;
use ottla_base::env::Env;
use ottla_records::BatchBuilder;

const OPTIONS: EngineOptions =
    EngineOptions { sync: true, value_file_bytes_max: 1 << 20, direct: false, preallocate: true, read_cache_bytes: 0 };

/// A time span of chunks that closes one with each batch.
const EACH_BATCH: i64 = -1;

struct Rig {
    disk: MemoryDisk,
    log: PartitionLog,
    high_watermark: Offset,
}

fn home(disk: &MemoryDisk) -> Arc<LogDirContext> {
    let engine = Engine::in_memory(&Env::real(), disk, &OPTIONS);
    let tail = Arc::new(TailCache::new(1 << 20));
    let reserve = Arc::new(Reserve::new(0));
    Arc::new(LogDirContext { directory: KafkaUuid(1), engine, tail, reserve })
}

impl Rig {
    fn new() -> Rig {
        let disk = MemoryDisk::new();
        let mut write = Write::new();
        let id = TopicIdPartition { topic: KafkaUuid(1), partition: 0 };
        let log = PartitionLog::create(home(&disk), 1, id, &mut write);
        log.home.engine.submit(write).unwrap();
        Rig { disk, log, high_watermark: 0 }
    }

    /// Appends a record of this producer's transaction, or outside of any.
    async fn data(&mut self, producer: Option<ProducerId>) -> Offset {
        let mut builder = BatchBuilder::new(0);
        if let Some(producer) = producer {
            builder = builder.producer(producer, 0, 0).transactional();
        }
        builder.push(0, Some(b"k"), Some(b"v"), &[]);
        self.append(builder.build()).await
    }

    /// Appends a batch as a coordinator does.
    async fn append(&mut self, batch: Bytes) -> Offset {
        let checked = Checked::as_is(BatchHeader::parse(&batch).unwrap());
        let origin = AppendOrigin::Coordinator;
        let incoming = Incoming { batch, checked, now_ms: 0, epoch: 0, chunk_ms_max: EACH_BATCH, origin };
        let (done, outcome) = completion();
        let appended = self.log.append_leader(incoming, self.high_watermark, done).unwrap();
        outcome.await.unwrap().unwrap();
        appended.base_offset
    }

    async fn end(&mut self, producer_id: ProducerId, committed: bool) -> Offset {
        let end = EndMarker { committed, coordinator_epoch: 0 };
        let marker = TransactionMarker { producer_id, producer_epoch: 0, end, transaction_version: 0 };
        let (done, outcome) = completion();
        let appended = self.log.append_marker(&marker, (0, 0, EACH_BATCH), self.high_watermark, done).unwrap();
        outcome.await.unwrap().unwrap();
        appended.base_offset
    }

    fn commit(&mut self, high_watermark: Offset) {
        self.high_watermark = high_watermark;
        self.log.note_high_watermark(high_watermark);
    }

    fn reopen(self) -> Rig {
        self.log.home.engine.close(true);
        let log = PartitionLog::open_all(&home(&self.disk)).unwrap().remove(0);
        Rig { log, ..self }
    }
}

type OutcomeReceiver = tokio::sync::oneshot::Receiver<Result<(), StorageFailure>>;

fn completion() -> (impl FnOnce(Result<(), StorageFailure>) + Send + 'static, OutcomeReceiver) {
    let (sender, receiver) = tokio::sync::oneshot::channel();
    (move |outcome| drop(sender.send(outcome)), receiver)
}

#[tokio::test]
async fn the_last_stable_offset_is_right_after_a_restart() {
    let mut rig = Rig::new();
    assert_eq!((rig.data(None).await, rig.data(Some(1)).await, rig.data(Some(2)).await), (0, 1, 2));
    rig.commit(3);
    assert_eq!(rig.end(1, true).await, 3);
    let mut rig = rig.reopen();
    assert_eq!(rig.log.first_unstable(), Some(1), "the marker is not committed");
    rig.commit(4);
    assert_eq!(rig.log.first_unstable(), Some(2));
    assert_eq!(rig.end(2, false).await, 4);
    let mut rig = rig.reopen();
    assert_eq!(rig.log.first_unstable(), Some(2));
    rig.commit(5);
    assert_eq!(rig.log.first_unstable(), None);
    rig.data(None).await;
    assert_eq!(rig.reopen().log.first_unstable(), None);
}

#[tokio::test]
async fn readers_of_committed_records_are_told_what_was_aborted() {
    let mut rig = Rig::new();
    assert_eq!((rig.data(Some(1)).await, rig.data(Some(2)).await, rig.end(1, false).await), (0, 1, 2));
    assert_eq!((rig.data(Some(1)).await, rig.end(2, false).await, rig.end(1, true).await), (3, 4, 5));
    let reported = |rig: &Rig, from, to| -> Vec<(ProducerId, Offset, Offset)> {
        let reported = match rig.log.read(from, to, 1 << 20, true) {
            Ok(_) => rig.log.aborted(from, to),
            Err(cold) => cold.run_committed().unwrap().1,
        };
        reported.iter().map(|aborted| (aborted.producer_id, aborted.first_offset, aborted.last_offset)).collect()
    };
    for _ in ["in memory", "on disk"] {
        assert_eq!(reported(&rig, 0, 1), [(1, 0, 2)]);
        assert_eq!(reported(&rig, 0, 6), [(1, 0, 2), (2, 1, 4)]);
        assert_eq!(reported(&rig, 3, 4), [(2, 1, 4)]);
        assert_eq!(reported(&rig, 5, 6), []);
        rig = rig.reopen();
    }
    let cold = rig.log.read(0, 6, 1 << 20, true).unwrap_err();
    let (done, deleted) = completion();
    rig.log.delete_before(3, done).unwrap();
    deleted.await.unwrap().unwrap();
    assert_eq!(cold.run_committed().unwrap(), (vec![], vec![]), "its records were deleted meanwhile");
    assert_eq!(reported(&rig, 3, 6), [(2, 1, 4)]);
    let mut rows = 0;
    let mut count = |_| {
        rows += 1;
        true
    };
    visit_aborted(&rig.log.home.engine, 1, 0..Offset::MAX, &mut count).unwrap();
    assert_eq!(rows, 1);
}

#[tokio::test]
async fn a_marker_that_a_coordinator_appends_ends_the_transaction() {
    let mut rig = Rig::new();
    rig.data(Some(1)).await;
    let abort = EndMarker { committed: false, coordinator_epoch: 0 };
    assert_eq!(rig.append(abort.batch(1, 0, 0)).await, 1);
    rig.commit(2);
    assert_eq!(rig.log.first_unstable(), None);
    assert_eq!(rig.log.aborted(0, 2).len(), 1);
}

#[tokio::test]
async fn the_log_start_may_lie_in_an_open_transaction() {
    let mut rig = Rig::new();
    rig.data(Some(1)).await;
    rig.data(None).await;
    rig.log.delete_before(1, |_| {}).unwrap();
    assert_eq!(rig.log.first_unstable(), Some(1));
}

#[tokio::test]
async fn a_repeated_marker_is_not_written_again() {
    let mut rig = Rig::new();
    rig.data(Some(1)).await;
    let end = EndMarker { committed: true, coordinator_epoch: 0 };
    let marker = TransactionMarker { producer_id: 1, producer_epoch: 1, end, transaction_version: 2 };
    let mut append = || rig.log.append_marker(&marker, (0, 0, 0), 0, |_| {}).map(|at| (at.end_offset, at.duplicate));
    assert_eq!([append(), append()], [Ok((2, false)), Ok((2, true))]);
    let late = TransactionMarker { producer_epoch: 0, ..marker };
    assert_eq!(rig.log.append_marker(&late, (0, 0, 0), 0, |_| {}), Err(ErrorCode::InvalidProducerEpoch));
    assert_eq!(rig.log.log_end(), 2);
}

#[tokio::test]
async fn a_marker_leaves_a_log_fully_encrypted_and_a_plaintext_record_does_not() {
    let mut rig = Rig::new();
    rig.log.aim_at(RewriteTarget { is_encrypted: true, ..rig.log.rewritten().reached }).unwrap();
    rig.end(1, true).await;
    let mut rig = rig.reopen();
    assert!(rig.log.rewritten().is_wholly_encrypted);
    rig.data(None).await;
    assert!(!rig.log.rewritten().is_wholly_encrypted);
}
