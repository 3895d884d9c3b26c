//! Rebuilding producer state after a log truncation (Kafka's `ProducerStateManager.truncateAndReload`). Pure.
//!
//! Invariant: a producer without truncated batches is unchanged. The state of any other producer comes from the batches
//! before the truncation point, as far back as they were replayed.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::{Producer, Producers};
use ottla_base::ids::{Offset, ProducerId};
use ottla_records::NO_TIMESTAMP;

impl Producers {
    /// Rewinds to `to`, the new log end. `touched` are the producers with truncated batches. `replayed` is the state
    /// from replaying the batches before `to`, not necessarily from the log start.
    pub fn rewind(&mut self, to: Offset, touched: &BTreeSet<ProducerId>, mut replayed: Producers) {
        for &id in touched {
            let held = self.producers.remove(&id).map(|held| held.before(to));
            if let Some(next) = merged(held, replayed.producers.remove(&id).map(|producer| *producer)) {
                self.producers.insert(id, Box::new(next));
            }
        }
        self.unreplicated.retain(|_, marker| *marker < to);
        let open = self.producers.iter().filter_map(|(&id, producer)| Some((producer.txn_first_offset?, id)));
        self.ongoing = open.collect();
    }

    /// Encodes the producer state as far as it is known before `offset`: each producer's row, prefixed with its length
    /// as a u32.
    pub fn encode_before(&self, offset: Offset) -> Bytes {
        let is_touched = |producer: &Producer| {
            producer.last_offset().max(producer.ended.map(|ended| ended.marker_offset)) >= Some(offset)
        };
        let touched = self.iter().filter(|(_, producer)| is_touched(producer)).map(|(id, _)| id).collect();
        let mut before = self.clone();
        let mut out = Vec::new();
        before.rewind(offset, &touched, Producers::new());
        for row in before.iter().filter_map(|(id, _)| before.encode_one(id)) {
            out.extend((row.len() as u32).to_be_bytes().into_iter().chain(row));
        }
        out.into()
    }

    /// Decodes the output of [`Producers::encode_before`].
    pub fn decode_all(mut bytes: &[u8]) -> Result<Producers, String> {
        let mut producers = Producers::new();
        while !bytes.is_empty() {
            let split =
                |(length, rest): (&[u8; 4], _)| <[u8]>::split_at_checked(rest, u32::from_be_bytes(*length) as usize);
            let (row, rest) = bytes.split_first_chunk().and_then(split).ok_or("a producer state entry is truncated")?;
            producers.decode_one(row)?;
            bytes = rest;
        }
        Ok(producers)
    }
}

impl Producer {
    /// The state without the batches at or after `to`, which include the producer's last one.
    fn before(mut self, to: Offset) -> Producer {
        self.last_timestamp = NO_TIMESTAMP;
        if let Some(ended) = self.ended.take_if(|ended| ended.marker_offset >= to) {
            // Its marker was truncated, so the transaction is open again.
            self.txn_first_offset = Some(ended.first_offset);
        }
        self.batches.retain(|batch| batch.last_offset < to);
        self.txn_first_offset = self.txn_first_offset.filter(|&first| first < to);
        self
    }
}

/// The replayed state takes precedence; without one, the remaining old state is used. If nothing remains, the producer
/// counts as new to the log.
fn merged(held: Option<Producer>, replayed: Option<Producer>) -> Option<Producer> {
    match (held, replayed) {
        (Some(held), Some(mut replayed)) => {
            // Only a marker was replayed if the batches before it are in the tier, or deleted.
            if replayed.batches.is_empty() && replayed.epoch == held.epoch {
                replayed.batches = held.batches;
            }
            // A transaction may have begun before the replayed range.
            let began = held.txn_first_offset.or(replayed.txn_first_offset);
            let ended = held.ended.or(replayed.ended);
            Some(Producer { last_seen_ms: held.last_seen_ms, txn_first_offset: began, ended, ..replayed })
        }
        (None, replayed) => replayed,
        (Some(held), None) => Some(held).filter(|held| !held.batches.is_empty() || held.txn_first_offset.is_some()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_records::{BatchBuilder, BatchHeader, EndMarker, attributes};

    fn batch(id: ProducerId, epoch: i16, sequence: i32, transactional: bool) -> BatchHeader {
        let mut builder = BatchBuilder::new(0).producer(id, epoch, sequence);
        builder.push(0, None, Some(b"v"), &[]);
        let header = BatchHeader::parse(&builder.build()).unwrap();
        let flag = if transactional { attributes::TRANSACTIONAL } else { 0 };
        BatchHeader { attributes: header.attributes | flag, ..header }
    }

    /// One batch per offset: producer, epoch, sequence, transactional; a negative sequence is a marker.
    fn noted(log: &[(ProducerId, i16, i32, bool)]) -> Producers {
        noted_from(log, 0)
    }

    fn noted_from(log: &[(ProducerId, i16, i32, bool)], from: usize) -> Producers {
        let mut producers = Producers::new();
        for (offset, &(id, epoch, sequence, transactional)) in log.iter().enumerate().skip(from) {
            if sequence < 0 {
                let marker = EndMarker { committed: true, coordinator_epoch: 1 };
                let header = BatchHeader::parse(&marker.batch(id, epoch, 0)).unwrap();
                producers.note_marker(&header, marker, offset as Offset, 0);
            } else {
                producers.note(&batch(id, epoch, sequence, transactional), offset as Offset, None, 0);
            }
        }
        producers
    }

    fn check(log: &[(ProducerId, i16, i32, bool)], to: usize) {
        let mut producers = noted(log);
        let touched = log[to..].iter().map(|batch| batch.0).collect();
        producers.rewind(to as Offset, &touched, noted(&log[..to]));
        assert_eq!(producers, noted(&log[..to]), "cut at {to} of {log:?}");
    }

    #[test]
    fn a_replica_that_starts_behind_the_tier_knows_the_producers_before_it() {
        let log =
            [(1, 0, 0, false), (2, 0, 0, true), (3, 0, 0, false), (2, 0, -1, true), (3, 0, 1, false), (4, 0, 0, false)];
        let field = noted(&log).encode_before(3);
        let before = Producers::decode_all(&field).unwrap();
        let known: Vec<_> = before.iter().map(|(id, it)| (id, it.last_offset(), it.txn_first_offset)).collect();
        assert_eq!(known, [(1, Some(0), None), (2, Some(1), Some(1)), (3, Some(2), None)]);
        assert_eq!(before.first_unstable(), Some(1));
        assert!(Producers::decode_all(&field[..field.len() - 1]).is_err());
    }

    #[test]
    fn a_marker_whose_batches_have_left_the_disk_keeps_their_sequence() {
        let log = [(1, 0, 0, true), (1, 0, 1, true), (1, 0, -1, true), (1, 0, 2, true)];
        let mut producers = noted(&log);
        producers.rewind(3, &BTreeSet::from([1]), noted_from(&log[..3], 2));
        assert_eq!(producers.by_id(1).map(Producer::last_sequence), Some(1));
    }

    #[test]
    fn what_is_read_again_from_the_start_is_exact() {
        let log = [
            (1, 0, 0, false),
            (2, 0, 0, true),
            (1, 0, 1, false),
            (2, 0, 1, true),
            (2, 0, -1, true),
            (1, 1, 0, false),
            (3, 0, 7, false),
            (2, 0, 2, true),
        ];
        for to in 0..=log.len() {
            check(&log, to);
        }
    }

    #[test]
    fn a_transaction_whose_marker_is_cut_is_open_again_from_its_beginning() {
        let log = [(1, 0, 0, true), (1, 0, 1, true), (2, 0, 0, false), (1, 0, -1, true)];
        for read_from in [1, 3] {
            let mut producers = noted(&log);
            producers.rewind(3, &BTreeSet::from([1]), noted_from(&log[..3], read_from));
            assert_eq!(producers.first_unstable(), Some(0), "read again from {read_from}");
            assert_eq!(producers.by_id(1).unwrap().last_sequence(), 1);
        }
    }

    #[test]
    fn without_reading_again_the_batches_before_the_cut_stay_known() {
        let mut producers = noted(&[(1, 0, 0, false), (1, 0, 1, false), (2, 0, 0, false), (1, 0, 2, false)]);
        producers.rewind(2, &BTreeSet::from([1, 2]), Producers::new());
        let mut known = noted(&[(1, 0, 0, false), (1, 0, 1, false)]);
        known.producers.get_mut(&1).unwrap().last_timestamp = NO_TIMESTAMP;
        assert_eq!(producers, known);
    }
}
