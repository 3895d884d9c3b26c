//! Tracks which producers may begin a transaction in a partition (Kafka's `VerificationStateEntry`, KIP-890). Pure.
//!
//! A producer may write in its transaction only if the coordinator knows that the partition is part of it; otherwise
//! the coordinator would never end the transaction here. The coordinator is queried before the first batch. Between its
//! response and the append, a marker may end that transaction, and the batch would then begin another one. So each
//! verification has an id, which the marker invalidates.
//!
//! Invariant: there is at most one verification per producer. It is removed when the first batch is appended.

use std::collections::BTreeMap;

use ottla_base::error::ErrorCode;
use ottla_base::ids::{ProducerId, ProducerIdentity, WallMillis};
use ottla_base::verified::{TxnVerificationState, VerificationId};
use ottla_records::{BatchHeader, TransactionMarker};
use ottla_storage::append_origin::AppendOrigin;
use ottla_storage::producers::{Producers, SequenceCheck};

#[derive(Clone, Copy, Debug)]
struct Verification {
    id: VerificationId,
    began_ms: WallMillis,
    epoch: i16,
    /// The lowest sequence number that the producer tried to append. A batch with a higher one must not be appended
    /// first.
    lowest_sequence: i32,
    /// The coordinator adds the partition to the transaction. Used for clients whose epoch is bumped with every
    /// transaction.
    adds: bool,
}

/// The pending verifications of transactions that have not yet begun in a partition.
#[derive(Default)]
pub struct Verifications {
    producers: BTreeMap<ProducerId, Verification>,
    last_id: u64,
}

impl Verifications {
    /// Begins a verification, or joins the pending one.
    pub fn begin(
        &mut self,
        producer: ProducerIdentity,
        sequence: i32,
        adds: bool,
        now_ms: WallMillis,
    ) -> Result<VerificationId, ErrorCode> {
        match self.producers.get_mut(&producer.id) {
            Some(known) if known.epoch > producer.epoch => return Err(ErrorCode::InvalidProducerEpoch),
            Some(known) if known.epoch == producer.epoch => {
                known.lowest_sequence = known.lowest_sequence.min(sequence);
                return Ok(known.id);
            }
            _ => {}
        }
        self.last_id += 1;
        let id = VerificationId(self.last_id);
        let begun = Verification { id, began_ms: now_ms, epoch: producer.epoch, lowest_sequence: sequence, adds };
        self.producers.insert(producer.id, begun);
        Ok(id)
    }

    /// Rejects a batch that would begin a transaction that its coordinator has not verified.
    pub fn admit(
        &self,
        producers: &Producers,
        header: &BatchHeader,
        origin: AppendOrigin,
        verified: TxnVerificationState,
    ) -> Result<(), ErrorCode> {
        if verified == TxnVerificationState::Unchecked
            || producers.has_open_txn(header.producer_id, header.producer_epoch)
        {
            return Ok(());
        }
        // A duplicate batch is acknowledged again, and a stale epoch has its own error.
        if matches!(
            producers.check(header, origin),
            Ok(SequenceCheck::Duplicate { .. }) | Err(ErrorCode::InvalidProducerEpoch)
        ) {
            return Ok(());
        }
        let known =
            self.producers.get(&header.producer_id).filter(|known| verified == TxnVerificationState::By(known.id));
        let known = known.ok_or(ErrorCode::InvalidTxnState)?;
        if known.adds {
            producers.check_first(header)?;
        }
        if header.base_sequence > known.lowest_sequence {
            return Err(ErrorCode::OutOfOrderSequenceNumber);
        }
        Ok(())
    }

    /// A batch of data was appended.
    pub fn used(&mut self, header: &BatchHeader) {
        if header.is_transactional() {
            self.producers.remove(&header.producer_id);
        }
    }

    /// A marker was appended. If the epoch is bumped with every transaction, the marker carries the epoch of the next
    /// transaction, which may already have begun its verification.
    pub fn ended(&mut self, marker: &TransactionMarker) {
        let is_next = |known: &Verification| known.adds && known.epoch == marker.producer_epoch;
        if self.producers.get(&marker.producer_id).is_some_and(|known| !is_next(known)) {
            self.producers.remove(&marker.producer_id);
        }
    }

    /// Expires verifications that have not led to an append within `idle_ms_max`.
    pub fn expire(&mut self, now_ms: WallMillis, idle_ms_max: i64) {
        self.producers.retain(|_, known| now_ms.saturating_sub(known.began_ms) < idle_ms_max);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_records::{BatchBuilder, EndMarker};

    const PRODUCER: ProducerIdentity = ProducerIdentity { id: 7, epoch: 3 };

    fn header(epoch: i16, sequence: i32) -> BatchHeader {
        let mut builder = BatchBuilder::new(0).producer(PRODUCER.id, epoch, sequence).transactional();
        builder.push(0, None, Some(b"value"), &[]);
        BatchHeader::parse(&builder.build()).unwrap()
    }

    fn marker(producer_epoch: i16) -> TransactionMarker {
        let end = EndMarker { committed: true, coordinator_epoch: 0 };
        TransactionMarker { producer_id: PRODUCER.id, producer_epoch, end, transaction_version: 2 }
    }

    /// One partition that knows its producers and its verification requests.
    #[derive(Default)]
    struct Log {
        producers: Producers,
        verifications: Verifications,
        end: i64,
    }

    impl Log {
        fn request(&mut self, epoch: i16, sequence: i32, adds: bool) -> Result<TxnVerificationState, ErrorCode> {
            let producer = ProducerIdentity { epoch, ..PRODUCER };
            self.verifications.begin(producer, sequence, adds, 0).map(TxnVerificationState::By)
        }

        fn append(&mut self, epoch: i16, sequence: i32, verified: TxnVerificationState) -> Result<(), ErrorCode> {
            let header = header(epoch, sequence);
            self.verifications.admit(&self.producers, &header, AppendOrigin::Client, verified)?;
            if self.producers.check(&header, AppendOrigin::Client)? != SequenceCheck::New {
                return Ok(());
            }
            self.producers.note(&header, self.end, None, 0);
            self.verifications.used(&header);
            self.end += 1;
            Ok(())
        }

        fn end(&mut self, epoch: i16) {
            let marker = marker(epoch);
            let header = BatchHeader::parse(&marker.batch(0)).unwrap();
            self.producers.note_marker(&header, marker.end, self.end, 0);
            self.verifications.ended(&marker);
            self.end += 1;
        }
    }

    #[test]
    fn a_transaction_begins_with_the_word_of_its_coordinator() {
        let mut log = Log::default();
        assert_eq!(log.append(3, 0, TxnVerificationState::Open), Err(ErrorCode::InvalidTxnState));
        let verified = log.request(3, 0, false).unwrap();
        assert_eq!(log.append(3, 0, verified), Ok(()));
        assert_eq!(log.append(3, 1, TxnVerificationState::Open), Ok(()), "it is open now");
        log.end(3);
        assert_eq!(log.append(3, 1, TxnVerificationState::Open), Ok(()), "a repeated batch is acknowledged");
        assert_eq!(log.append(3, 2, TxnVerificationState::Open), Err(ErrorCode::InvalidTxnState));
        assert_eq!(log.append(2, 0, TxnVerificationState::Open), Err(ErrorCode::InvalidProducerEpoch));
        assert_eq!(log.append(3, 2, verified), Err(ErrorCode::InvalidTxnState), "that was another transaction");
        assert_eq!(log.append(3, 2, TxnVerificationState::Unchecked), Ok(()));
    }

    #[test]
    fn a_marker_makes_an_answer_worthless() {
        let mut log = Log::default();
        let verified = log.request(3, 0, false).unwrap();
        log.end(3);
        assert_eq!(log.append(3, 0, verified), Err(ErrorCode::InvalidTxnState));

        // The marker of the transaction before has the epoch of this one.
        let verified = log.request(4, 0, true).unwrap();
        log.end(4);
        assert_eq!(log.append(4, 0, verified), Ok(()));
    }

    #[test]
    fn the_first_batch_comes_first() {
        let mut log = Log::default();
        let first = log.request(3, 5, false).unwrap();
        assert_eq!(log.request(3, 9, false), Ok(first));
        assert_eq!(log.append(3, 9, first), Err(ErrorCode::OutOfOrderSequenceNumber));
        assert_eq!(log.append(3, 5, first), Ok(()), "the state before may be lost to retention");

        let mut log = Log::default();
        let added = log.request(3, 5, true).unwrap();
        assert_eq!(log.append(3, 5, added), Err(ErrorCode::OutOfOrderSequenceNumber));
        assert_eq!(log.request(2, 0, true), Err(ErrorCode::InvalidProducerEpoch));
        let next = log.request(4, 0, true).unwrap();
        assert_ne!(next, added);
        log.verifications.expire(1000, 1000);
        assert_eq!(log.append(4, 0, next), Err(ErrorCode::InvalidTxnState));
    }
}
