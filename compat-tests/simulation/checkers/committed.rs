//! Every committed batch of one tiered partition, kept for ever, and what answers about it must say.
//!
//! Invariants checked: a consumer gets the batches that were committed, byte for byte and without a gap, from whichever
//! tier; the aborted transactions of an answer are those that the markers say; nothing is out of range, and no log
//! starts, beyond what retention and DeleteRecords allow; a lookup by time passes no record.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::{Buf, Bytes};
use kafka_protocol::messages::fetch_response::PartitionData;

use super::{Verdict, ensure};

const HEADER_BYTES: usize = 61;
const TRANSACTIONAL: i16 = 0x10;
const CONTROL: i16 = 0x20;

/// What is known of one partition.
#[derive(Default)]
pub struct CommittedLog {
    batches: BTreeMap<i64, Bytes>,
    /// Whether the marker of a producer at an offset aborts.
    markers: BTreeMap<(i64, i64), bool>,
    /// Offset and last sequence of the newest batch of each producer and epoch.
    sequences: BTreeMap<(i64, i16), (i64, i32)>,
    /// Where the open transaction of each producer begins.
    open: BTreeMap<i64, i64>,
    /// What lies below may be gone.
    pub deletable: i64,
    /// What lies below is gone for good.
    pub deleted: i64,
}

/// The fields of a batch's header.
struct BatchFields {
    offsets: Range<i64>,
    attributes: i16,
    timestamp: i64,
    producer: (i64, i16),
    sequence: i32,
}

impl CommittedLog {
    /// The offset behind the last batch.
    pub fn end(&self) -> i64 {
        self.batches.last_key_value().map_or(0, |(_, batch)| fields(batch).offsets.end)
    }

    /// Where the first open transaction begins that may not be gone, or the end.
    pub fn last_stable(&self) -> i64 {
        self.open.values().copied().filter(|first| *first >= self.deletable).min().unwrap_or_else(|| self.end())
    }

    /// The next batch is committed.
    pub fn push(&mut self, batch: Bytes) -> Verdict {
        let BatchFields { offsets, attributes, producer, sequence, .. } = fields(&batch);
        let base = offsets.start;
        let end = self.end();
        ensure(base == end || (end..=self.deletable).contains(&base), || {
            format!("the committed batch behind {end} is at {base}")
        })?;
        if attributes & CONTROL != 0 {
            // The type of a marker ends its key, behind five bytes of the record and two of the version.
            self.markers.insert((producer.0, base), batch.get(HEADER_BYTES + 7..HEADER_BYTES + 9) == Some(&[0, 0]));
            self.open.remove(&producer.0);
        } else if producer.0 >= 0 {
            if attributes & TRANSACTIONAL != 0 {
                self.open.entry(producer.0).or_insert(base);
            }
            let last = sequence + (offsets.end - base - 1) as i32;
            let before = self.sequences.insert(producer, (base, last)).filter(|(at, _)| *at >= self.deletable);
            ensure(before.is_none_or(|(_, before)| before + 1 == sequence), || {
                format!("producer {producer:?} has sequence {sequence} at {base}, and before it {before:?}")
            })?;
        }
        self.batches.insert(base, batch);
        Ok(())
    }

    /// Retention may take the batches before `oldest_ms`, and those that have `bytes_kept` behind them.
    pub fn expire(&mut self, oldest_ms: Option<i64>, bytes_kept: Option<usize>) {
        let first = self.batches.range(..=self.deletable).next_back().map_or(0, |(base, _)| *base);
        let living = || self.batches.range(first..).map(|(_, batch)| batch);
        let old = living().map(fields).take_while(|batch| oldest_ms.is_some_and(|oldest| batch.timestamp < oldest));
        let mut behind = 0;
        let surplus = living().rev().find(|batch| {
            behind += batch.len();
            bytes_kept.is_some_and(|kept| behind - batch.len() >= kept)
        });
        let ends = old.last().into_iter().chain(surplus.map(fields)).map(|batch| batch.offsets.end);
        self.deletable = ends.fold(self.deletable, i64::max);
    }

    /// The log is said to start at `start`, and `floor` was deleted for good when that was asked.
    pub fn starts_at(&self, start: i64, floor: i64) -> Verdict {
        ensure(start <= self.deletable, || format!("the log starts at {start}; only {} may be gone", self.deletable))?;
        ensure(start >= floor, || format!("the log starts at {start}, though all below {floor} was deleted"))
    }

    /// A fetch from `from` was answered without an error; returns the offset to go on with. Where no replica
    /// says what is committed, the batches below `settled` count as they are first read. Others are left unread.
    pub fn fetched(&mut self, from: i64, settled: Option<i64>, response: &PartitionData) -> Result<i64, String> {
        let mut next = from;
        for batch in split(response.records.clone().unwrap_or_default())? {
            let Range { start: base, end } = fields(&batch).offsets;
            // An unanswered DeleteRecords from before the topic was tiered may have reached only some replicas.
            let is_deleted = (next..=self.deletable).contains(&base);
            ensure(base == next || is_deleted || (next == from && (base..end).contains(&from)), || {
                format!("a fetch from {from} skips from {next} to {base}..{end}")
            })?;
            if Some(end) <= settled {
                self.batches.entry(base).or_insert_with(|| batch.clone());
            }
            let Some(committed) = self.batches.get(&base) else {
                ensure(settled.is_some() || base >= self.end(), || format!("no batch was committed at {base}"))?;
                break;
            };
            ensure(*committed == batch, || format!("the batch {base}..{end} is not what was committed there"))?;
            next = end;
        }
        Ok(next)
    }

    /// A consumer of committed records, which has read `offsets` with this answer, leaves out what was aborted.
    pub fn filtered(&self, offsets: Range<i64>, response: &PartitionData) -> Verdict {
        let listed = response.aborted_transactions.iter().flatten();
        let mut listed: BTreeSet<_> = listed.map(|aborted| (aborted.first_offset, aborted.producer_id.0)).collect();
        let mut skipped = BTreeSet::new();
        for batch in self.batches.range(offsets).map(|(_, batch)| fields(batch)) {
            let base = batch.offsets.start;
            let id = batch.producer.0;
            while listed.first().is_some_and(|(first, _)| *first < batch.offsets.end) {
                skipped.extend(listed.pop_first().map(|(_, producer)| producer));
            }
            let aborts = self.markers.range((id, base)..(id, i64::MAX)).next().map(|(_, aborts)| *aborts);
            if batch.attributes & CONTROL != 0 {
                skipped.retain(|producer| *producer != id || aborts == Some(false));
            } else if batch.attributes & TRANSACTIONAL != 0 {
                ensure(aborts == Some(skipped.contains(&id)), || {
                    format!("the answer has the aborted producers {skipped:?} at {base}, where {id} aborts: {aborts:?}")
                })?;
            }
        }
        Ok(())
    }

    /// The time of the first batch from `offset` on.
    pub fn timestamp_at(&self, offset: i64) -> Option<i64> {
        self.batches.range(offset..).next().map(|(_, batch)| fields(batch).timestamp)
    }

    /// The first record from `timestamp` on is said to be at `found`, by a leader that had all below `end`.
    pub fn looked_up(&self, timestamp: i64, end: i64, found: i64) -> Verdict {
        let holder = self.batches.range(..=found).next_back().map(|(_, batch)| fields(batch).timestamp);
        ensure(holder.is_none_or(|time| time >= timestamp), || format!("{found} is older than {timestamp}"))?;
        let later = self.batches.range(self.deletable..).map(|(_, batch)| fields(batch));
        let mut passed = later.take_while(|batch| batch.offsets.end <= if found < 0 { end } else { found });
        let missed = passed.find(|batch| batch.timestamp >= timestamp && batch.attributes & CONTROL == 0);
        missed.map_or(Ok(()), |missed| Err(format!("{timestamp} is found at {found}, behind {:?}", missed.offsets)))
    }
}

fn fields(batch: &Bytes) -> BatchFields {
    let at = |position: usize| &batch[position..];
    let base = at(0).get_i64();
    BatchFields {
        offsets: base..base.wrapping_add(i64::from(at(23).get_i32()) + 1),
        attributes: at(21).get_i16(),
        timestamp: at(35).get_i64(),
        producer: (at(43).get_i64(), at(51).get_i16()),
        sequence: at(53).get_i32(),
    }
}

/// The batches of an answer.
fn split(mut bytes: Bytes) -> Result<Vec<Bytes>, String> {
    let mut batches = Vec::new();
    while !bytes.is_empty() {
        let size = bytes.get(8..12).map(|mut length| length.get_u32() as usize + 12);
        let size = size.filter(|size| (HEADER_BYTES..=bytes.len()).contains(size));
        batches.push(bytes.split_to(size.ok_or("a batch of the answer is cut")?));
    }
    Ok(batches)
}
