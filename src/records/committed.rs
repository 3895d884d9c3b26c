//! Selects the batches that a `read_committed` consumer sees, given the aborted transactions that a fetch returned.
//! Pure.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use bytes::Bytes;

use super::batch::{BatchError, BatchHeader, EndMarker};
use ottla_base::ids::{Offset, ProducerId};

/// Picks out the committed batches from batches that are visited in log order.
pub struct CommittedBatches {
    /// The producer and first offset of each aborted transaction not yet reached, sorted so that the next one is last.
    ahead: Vec<(ProducerId, Offset)>,
    open: BTreeSet<ProducerId>,
}

impl CommittedBatches {
    /// Creates a filter from the aborted transactions, each given by its producer and first offset.
    pub fn new(mut aborted: Vec<(ProducerId, Offset)>) -> CommittedBatches {
        aborted.sort_by_key(|(_, first)| Reverse(*first));
        CommittedBatches { ahead: aborted, open: BTreeSet::new() }
    }

    /// True if the next batch has visible records, that is, it is neither a control batch nor aborted.
    pub fn is_data(&mut self, header: &BatchHeader, batch: &Bytes) -> Result<bool, BatchError> {
        while let Some((producer, _)) = self.ahead.pop_if(|(_, first)| *first <= header.last_offset()) {
            self.open.insert(producer);
        }
        if header.is_control() {
            if EndMarker::read(batch)?.is_some_and(|marker| !marker.committed) {
                self.open.remove(&header.producer_id);
            }
            return Ok(false);
        }
        Ok(!header.is_transactional() || !self.open.contains(&header.producer_id))
    }
}
