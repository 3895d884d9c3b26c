//! Batches that a response refers to without holding them in memory. They are read again when it is time to send them.
//!
//! Invariant: the second read returns either the same batches or none. It never reads anything that the first one did
//! not.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::gaps::BatchSelection;
use crate::partition::Partition;
use crate::partition::reading::{Isolation, Read, ReadRequest};
use crate::partition::withdrawing::unless_abandoned;
use ottla_base::deferred_records::{DeferredRecords, RecordSource, ResponsePart};
use ottla_base::env::{BoxFuture, delayable_blocking};
use ottla_base::error::ErrorCode;
use ottla_base::ids::Offset;
use ottla_records::{BatchHeader, BatchSummary};
use ottla_storage::engine::{IoClass, SummarizedRange, VerifiedBatches};

/// How many bytes of batches are read again at a time, unless a single batch is larger.
const PIECE_BYTES: u32 = 128 << 10;
/// After this time, a client with the default `request.timeout.ms` has given up.
const TIER_TIMEOUT: Duration = Duration::from_secs(30);

/// The batches of one partition in one response.
#[derive(Default)]
pub struct DeferredBatches {
    pub pieces: Vec<ResponsePart>,
    pub(super) records: u64,
    pub(super) next_offset: Offset,
}

struct LoggedBatches {
    partition: Arc<Partition>,
    summary: BatchSummary,
    selection: BatchSelection,
}

impl DeferredBatches {
    /// Defers a subset of the batches that `partition` has just returned, in order. `None` if one of them is not in its
    /// log.
    pub fn of_subset(partition: &Arc<Partition>, batches: &[Bytes]) -> Option<DeferredBatches> {
        let follows = |last: &BatchSummary, next: &BatchHeader| last.next_offset == next.base_offset;
        DeferredBatches::group(partition, BatchSelection::Stored, batches, follows)
    }

    /// Defers all batches that a read with this selection has returned.
    pub(super) fn of_read(
        partition: &Arc<Partition>,
        selection: BatchSelection,
        batches: &[Bytes],
    ) -> Option<DeferredBatches> {
        DeferredBatches::group(partition, selection, batches, |_, _| true)
    }

    pub(super) fn of_ranges(partition: &Arc<Partition>, ranges: Vec<SummarizedRange>) -> DeferredBatches {
        let mut deferred = DeferredBatches::default();
        for (summary, range) in ranges {
            deferred.push(partition, BatchSelection::Stored, summary, Some(range));
        }
        deferred
    }

    /// The size of the batches on the wire.
    pub fn bytes(&self) -> usize {
        self.pieces.iter().map(ResponsePart::bytes).sum()
    }

    fn group(
        partition: &Arc<Partition>,
        selection: BatchSelection,
        batches: &[Bytes],
        follows: impl Fn(&BatchSummary, &BatchHeader) -> bool,
    ) -> Option<DeferredBatches> {
        let mut deferred = DeferredBatches::default();
        let mut open: Option<BatchSummary> = None;
        for batch in batches {
            // An empty batch that a consumer gets was synthesized to span a gap.
            let header = BatchHeader::parse(batch).ok().filter(|_| selection.includes(batch))?;
            if let Some(full) = open.take_if(|open| open.bytes >= PIECE_BYTES || !follows(open, &header)) {
                deferred.push(partition, selection, full, None);
            }
            open = Some(BatchSummary::with(open, &header));
        }
        deferred.push(partition, selection, open?, None);
        Some(deferred)
    }

    fn push(
        &mut self,
        partition: &Arc<Partition>,
        selection: BatchSelection,
        summary: BatchSummary,
        verified: Option<VerifiedBatches>,
    ) {
        self.records += summary.records;
        self.next_offset = summary.next_offset;
        let range = match verified {
            Some(VerifiedBatches::InBuffer(bytes)) => return self.pieces.push(ResponsePart::Bytes(bytes)),
            Some(VerifiedBatches::InFile(range)) => Some(range),
            None => None,
        };
        let source = Arc::new(LoggedBatches { partition: partition.clone(), summary, selection });
        self.pieces.push(ResponsePart::Deferred(DeferredRecords { bytes: summary.bytes as usize, source, range }));
    }
}

impl RecordSource for LoggedBatches {
    fn load(&self, is_follower: bool) -> BoxFuture<'_, Option<Vec<Bytes>>> {
        Box::pin(async move {
            let mut batches = Vec::new();
            let mut found: Option<BatchSummary> = None;
            // The log may start inside the first batch.
            let mut from = self.summary.first_last_offset;
            while from < self.summary.next_offset {
                let bytes_max = self.summary.bytes.checked_sub(found.map_or(0, |found| found.bytes))?;
                let read = self
                    .read(from, bytes_max as usize, is_follower)
                    .await
                    .ok()
                    .filter(|read| !read.batches.is_empty())?;
                for batch in read.batches {
                    let header = BatchHeader::parse(&batch).ok().filter(|header| header.next_offset() > from)?;
                    from = header.next_offset();
                    if from <= self.summary.next_offset && self.selection.includes(&batch) {
                        found = Some(BatchSummary::with(found, &header));
                        batches.push(batch);
                    }
                }
            }
            (found == Some(self.summary)).then_some(batches)
        })
    }
}

impl LoggedBatches {
    async fn read(&self, from: Offset, bytes_max: usize, is_follower: bool) -> Result<Read, ErrorCode> {
        // The first read already decided what the client may see, and whether this replica may serve it.
        let request = ReadRequest {
            from,
            bytes_max,
            at_least_one: true,
            isolation: Isolation::LogEnd,
            leader_epoch: -1,
            last_fetched_epoch: -1,
            leader_only: false,
        };
        let env = &self.partition.env;
        if self.partition.is_only_in_tier(from) {
            let read = env.timeout(TIER_TIMEOUT, self.partition.reread_tier(request)).await;
            return read.unwrap_or(Err(ErrorCode::RequestTimedOut));
        }
        if let Some(read) = self.partition.read_now(&request) {
            return read;
        }
        let partition = self.partition.clone();
        let read = move || IoClass::Consumer.run(|| partition.read_blocking(&request));
        // Replication never queues behind consumers.
        let read = async { if is_follower { env.blocking(read).await } else { delayable_blocking(env, read).await } };
        unless_abandoned(env, read, || self.partition.is_suspended_by_disk()).await?
    }
}
