//! The journal of a shard: one hosted partition of an internal topic, during one leader epoch.
//!
//! Invariant: once this broker leads the partition in another epoch, or no longer leads it, nothing is appended or read
//! through this journal. Pending appends then count as committed only if this broker has led the partition without
//! interruption.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};

use ottla_base::env::BoxFuture;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{LeaderEpoch, Offset};
use ottla_base::sabotage;
use ottla_coordinator::shard::{Journal, TransactionMarker};
use ottla_partitions::{Acks, Isolation, Origin, Partition, ReadRequest, TxnVerificationState};

/// A partition as a journal.
pub struct PartitionJournal {
    partition: Arc<Partition>,
    epoch: LeaderEpoch,
}

impl PartitionJournal {
    /// The journal of `partition` while it is led in `epoch`.
    pub fn new(partition: Arc<Partition>, epoch: LeaderEpoch) -> PartitionJournal {
        PartitionJournal { partition, epoch }
    }
}

impl Journal for PartitionJournal {
    fn append(&self, batch: Bytes, verified: TxnVerificationState) -> Result<Offset, ErrorCode> {
        // As with acks=all, the append is rejected while it could not be committed, so that nothing ends up waiting for
        // it.
        let appended = self.partition.append_verified(batch, Origin::Coordinator(self.epoch), Acks::All, verified);
        appended.map(|appended| appended.end_offset).map_err(|refused| refused.code)
    }

    fn append_marker(&self, marker: &TransactionMarker) -> Result<Option<Offset>, ErrorCode> {
        let appended = self.partition.append_marker(marker, Origin::Coordinator(self.epoch))?;
        Ok((!appended.duplicate).then_some(appended.base_offset))
    }

    fn committed(&self, end: Offset) -> BoxFuture<'static, Result<(), ErrorCode>> {
        if sabotage::on(sabotage::CommitAnsweredEarly) {
            return Box::pin(std::future::ready(Ok(())));
        }
        Box::pin(self.partition.committed(self.epoch, end))
    }

    fn log_start(&self) -> Offset {
        self.partition.offsets_if_any().map_or(0, |offsets| offsets.log_start)
    }

    fn log_end(&self) -> Offset {
        self.partition.offsets_if_any().map_or(0, |offsets| offsets.log_end)
    }

    fn read(&self, from: Offset, max_bytes: usize) -> BoxFuture<'static, Result<Bytes, ErrorCode>> {
        let partition = self.partition.clone();
        let epoch = self.epoch;
        Box::pin(async move {
            let ask = ReadRequest {
                from,
                bytes_max: max_bytes,
                at_least_one: true,
                isolation: Isolation::LogEnd,
                leader_epoch: epoch,
                last_fetched_epoch: -1,
                leader_only: true,
            };
            let read = partition.read(ask).await?;
            let mut bytes = BytesMut::with_capacity(read.batches.iter().map(Bytes::len).sum());
            for batch in read.batches {
                bytes.extend_from_slice(&batch);
            }
            Ok(bytes.freeze())
        })
    }

    fn max_batch_bytes(&self) -> usize {
        self.partition.settings().max_message_bytes.max(0) as usize
    }
}
