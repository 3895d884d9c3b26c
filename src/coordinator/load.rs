//! Loads a state machine from its journal, which a new leader does before it serves requests.
//!
//! Invariants: records and transaction markers are replayed in offset order, as they were applied originally. Only
//! records of unknown types are skipped: a shard whose journal cannot be read completely does not serve requests.

use std::fmt;
use std::ops::ControlFlow;

use bytes::Bytes;

use super::shard::{Journal, Shard};
use ottla_base::error::ErrorCode;
use ottla_base::ids::Offset;
use ottla_records::{BatchHeader, BatchRecordSelection, EndMarker, Record};

/// How much of the journal is read at once.
const READ_BYTES: usize = 1 << 20;

/// Why a shard could not be loaded.
#[derive(Debug)]
pub(super) enum LoadFailure {
    /// Reading the journal failed.
    Journal(ErrorCode),
    /// The journal contains malformed data. The message gives the location.
    Unreadable(String),
}

impl fmt::Display for LoadFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LoadFailure::Journal(code) => {
                write!(f, "cannot read the partition of the coordinator's internal topic: {code}")
            }
            LoadFailure::Unreadable(what) => f.write_str(what),
        }
    }
}

/// Replays the whole journal into `shard`, which is new.
pub(super) async fn load<S: Shard>(journal: &dyn Journal, mut shard: S) -> Result<S, LoadFailure> {
    let mut next = journal.log_start();
    while next < journal.log_end() {
        let chunk = journal.read(next, READ_BYTES).await.map_err(LoadFailure::Journal)?;
        // Compaction may have removed the last records.
        if chunk.is_empty() {
            break;
        }
        let reached = replay_batches(&mut shard, next, chunk).map_err(LoadFailure::Unreadable)?;
        if reached <= next {
            return Err(LoadFailure::Unreadable(format!(
                "loading made no progress: a read from offset {next} ended at offset {reached}"
            )));
        }
        next = reached;
    }
    Ok(shard)
}

/// Replays whole batches, skipping records before `from`, and returns the offset after them.
fn replay_batches<S: Shard>(shard: &mut S, from: Offset, batches: Bytes) -> Result<Offset, String> {
    let mut next = from;
    for batch in ottla_records::batches(batches) {
        let (header, batch) = batch.map_err(|error| format!("batch after offset {next}: {error}"))?;
        replay_batch(shard, from, &header, &batch)
            .map_err(|reason| format!("batch at offset {}: {reason}", header.base_offset))?;
        next = header.next_offset();
    }
    Ok(next)
}

fn replay_batch<S: Shard>(shard: &mut S, from: Offset, header: &BatchHeader, batch: &Bytes) -> Result<(), String> {
    if header.is_control() {
        if let Some(marker) = EndMarker::read(batch).map_err(|error| error.to_string())? {
            shard.end_transaction(header.base_offset, header.producer_id, marker.committed);
        }
        return Ok(());
    }
    let transaction = header.is_transactional().then_some(header.producer_id);
    let mut replay = |offset, record: Record| {
        let key = record.key.ok_or_else(|| format!("the record at offset {offset} has no key"))?;
        let decoded = S::decode(key, record.value);
        if let Some(record) = decoded.map_err(|reason| format!("the record at offset {offset}: {reason}"))? {
            shard.replay(offset, record, transaction);
        }
        Ok(())
    };
    let failure = ottla_records::visit_records(batch, &BatchRecordSelection::since(from), |record| {
        replay(record.offset(header), record).map_or_else(ControlFlow::Break, ControlFlow::Continue)
    });
    failure.map_err(|error| error.to_string())?.map_or(Ok(()), Err)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::toy::{MemoryJournal, START_MS, Toy, batch};
    use ottla_base::ids::ProducerId;

    async fn loaded(batches: impl IntoIterator<Item = Bytes>) -> Result<String, String> {
        let journal = MemoryJournal::committing();
        for batch in batches {
            journal.write(batch);
        }
        let toy = load(&*journal, Toy::default()).await.map_err(|failure| failure.to_string())?;
        Ok(toy.print())
    }

    fn marker(producer: ProducerId, committed: bool) -> Bytes {
        EndMarker { committed, coordinator_epoch: 0 }.batch(producer, 0, START_MS)
    }

    #[tokio::test]
    async fn transactions_count_from_their_markers_on() {
        let batches = [
            batch(None, &[("a", Some("old"))]),
            batch(Some(7), &[("a", Some("new")), ("c", Some("superseded"))]),
            batch(Some(8), &[("b", Some("aborted"))]),
            batch(Some(9), &[("d", Some("open"))]),
            batch(None, &[("c", None)]),
            marker(7, true),
            marker(8, false),
        ];
        assert_eq!(loaded(batches).await, Ok("a@1=new 9:d@4=open".to_owned()));
    }

    #[tokio::test]
    async fn of_two_transactions_the_later_write_stays() {
        let batches = [
            batch(Some(7), &[("a", Some("first"))]),
            batch(Some(8), &[("a", Some("second"))]),
            marker(8, true),
            marker(7, true),
        ];
        assert_eq!(loaded(batches).await, Ok("a@1=second".to_owned()));
    }

    #[tokio::test]
    async fn unknown_records_are_skipped_and_broken_ones_are_not() {
        let skipped = loaded([batch(None, &[("a", Some("1")), ("?", Some("of a type to come"))])]).await;
        assert_eq!(skipped, Ok("a@0=1".to_owned()));
        let broken = loaded([batch(None, &[("a", Some("1"))]), batch(None, &[("!", Some("broken"))])]).await;
        assert_eq!(broken, Err("batch at offset 1: the record at offset 1: a broken word".to_owned()));
    }
}
